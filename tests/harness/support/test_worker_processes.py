"""Worker processes: their errors, when they are not used, and stopping them early."""

import asyncio
import multiprocessing
import os
import signal
import threading
from concurrent.futures.process import BrokenProcessPool
from multiprocessing.connection import Connection

import pytest

from p2pkit.core import LabError
from p2pkit.harness import Trial
from p2pkit.harness.support.worker_processes import map_parallel
from tests.harness.registers import CALLS, Local


@pytest.mark.slow
def test_stopping_early_does_not_wait_for_unsent_cases():
    before = multiprocessing.active_children()
    cases = [b"", *[bytes(1 << 20)] * 9]  # more than a pipe holds
    results = map_parallel(lambda case: case and signal.pause(), cases, 1)

    assert next(results) == (0, b"")
    results.close()

    assert {*multiprocessing.active_children()} <= {*before}


class MismatchError(Exception):
    def __init__(self, got, wanted):
        super().__init__(f"{got} is not {wanted}")


def mismatch():
    raise MismatchError(1, 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("act", "kind", "said"),
    [
        (lambda: pytest.fail("lost"), RuntimeError, "lost\nRaised in a run of seed 0"),
        (mismatch, RuntimeError, "1 is not 2\nRaised in a run of seed 0"),
        (lambda: os._exit(0), LabError, "a worker crashed"),
    ],
    ids=["not picklable", "not loadable", "exit"],
)
def test_an_error_in_a_worker_names_its_cause(act, kind, said, monkeypatch):
    monkeypatch.setattr("p2pkit.harness.trials.trial.MIN_PARALLEL_S", 0)
    parent = os.getpid()

    with pytest.raises(kind, match=said):
        Trial(Local, CALLS, [lambda _: os.getpid() == parent or act()]).seeds(2, 2)


@pytest.mark.slow
def test_a_crashed_worker_gets_no_pipe_closed_twice(monkeypatch):
    closed = []
    closed_twice = threading.Event()
    close = Connection._close

    def close_slowly(pipe):
        closed.append(pipe)
        if closed.count(pipe) > 1:
            closed_twice.set()
        close(pipe)
        closed_twice.wait(0.1)  # the pipe counts as open until this returns

    monkeypatch.setattr(Connection, "_close", close_slowly)

    with pytest.raises(BrokenProcessPool):
        list(map_parallel(os._exit, [0]))

    assert closed
    assert not closed_twice.is_set()


@pytest.mark.slow
def test_a_patch_that_workers_lack_holds_for_all_seeds(monkeypatch, capsys):
    monkeypatch.setattr(
        "p2pkit.harness.trials.trial.monotonic", iter(range(999)).__next__
    )
    monkeypatch.setattr(
        "p2pkit.harness.trials.trial.MIN_PARALLEL_S", 15
    )  # after one seed
    monkeypatch.setattr(asyncio, "is_patched", True, raising=False)
    trial = Trial(Local, CALLS, [lambda _: not hasattr(asyncio, "is_patched")])

    assert list(trial.seeds(20, 2).failed) == list(range(20))
    assert "a worker gave a different result" in capsys.readouterr().out


def test_a_trial_that_cannot_be_pickled_runs_in_one_process(monkeypatch, capsys):
    monkeypatch.setattr("p2pkit.harness.trials.trial.MIN_PARALLEL_S", 0)
    numbers = (n for n in [1])

    assert Trial(Local, CALLS, [lambda _: numbers is not None]).seeds(3, processes=2)
    assert capsys.readouterr().out.count("run in one process") == 1
