import os
import threading
from functools import partial

import pytest

from p2pkit import harness
from p2pkit.classroom import experiments, one_run, sweep

pytest.importorskip("pandas")

SMALL = {"nodes": 9, "lookups": 3}


@pytest.mark.slow
def test_result_rows_are_determined_by_the_seed():
    assert one_run(1, **SMALL) == one_run(1, **SMALL)
    assert one_run(1, nodes=40, lookups=9) != one_run(2, nodes=40, lookups=9)


def test_lookups_in_a_healthy_network_are_exact():
    rows = one_run(3, **SMALL)

    assert len(rows) == 3
    assert all(row["exact"] and not row["failed"] for row in rows)


def test_dead_nodes_slow_down_lookups():
    rows = one_run(3, nodes=12, lookups=3, dead=0.5)

    assert any(row["failed"] for row in rows)
    assert max(row["took_ms"] for row in rows) >= 5000


def test_retransmissions_are_counted_as_sent():
    healthy = one_run(3, **SMALL)
    lossy = one_run(3, loss=0.5, **SMALL)

    assert all(row["sent"] == row["asked"] for row in healthy)
    assert sum(row["sent"] for row in lossy) > sum(row["asked"] for row in lossy)


def test_sweep_has_a_row_for_each_value_seed_and_lookup():
    table = sweep("alpha", [1, 3], seeds=range(2), **SMALL)

    assert len(table) == 2 * 2 * 3
    assert set(table["alpha"]) == {1, 3}
    assert set(table["seed"]) == {0, 1}
    assert (table["asked"] == 8).all()


@pytest.mark.slow
def test_sweep_gives_the_table_of_the_general_sweep():
    general = harness.sweep(partial(one_run, **SMALL), {"alpha": [1, 3]}, 2, workers=1)

    assert sweep("alpha", [1, 3], range(2), **SMALL).equals(general)


@pytest.fixture
def parallel(monkeypatch):
    """Make `each` treat all work as long and interactive."""
    monkeypatch.setattr(experiments, "MIN_PARALLEL_S", -1)
    monkeypatch.setattr(experiments, "_is_interactive", lambda: True)


@pytest.mark.slow
def test_long_work_runs_in_parallel_and_results_keep_their_order(parallel):
    found = experiments.each(lambda case: (case, os.getpid()), range(40))

    assert [case for case, _ in found] == list(range(40))
    assert os.getpid() not in {process for _, process in found[1:]}
    with pytest.raises(ZeroDivisionError):
        experiments.each(lambda case: 1 / case, [2, 1, 0])


@pytest.mark.slow
def test_a_long_sweep_runs_in_parallel_with_the_same_rows(parallel):
    def run(seed, **conditions):
        return [row | {"process": os.getpid()} for row in one_run(seed, **conditions)]

    table = experiments.sweep_rows(run, {"k": [2]}, range(2), **SMALL)

    last = table[table["seed"] == 1]
    assert os.getpid() not in set(last["process"])
    assert list(last["took_ms"]) == [row["took_ms"] for row in run(1, k=2, **SMALL)]


@pytest.mark.parametrize("part", ["function", "case", "result"])
def test_work_that_cannot_be_pickled_stays_in_this_process(parallel, part):
    held = (number for number in [1]) if part == "function" else None
    cases = [threading.Lock() if part == "case" else None] * 3

    def run(_):
        return os.getpid(), threading.Lock() if part == "result" else bool(held)

    assert [one[0] for one in experiments.each(run, cases)] == [os.getpid()] * 3
