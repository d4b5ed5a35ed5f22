"""An error reaches the verdict from any thread, callback, generator or future."""

import asyncio
import os
import sys
from contextlib import suppress

import pytest

from p2pkit.aio import AsyncioNode
from p2pkit.core import ClusterError, LabError
from p2pkit.harness import Aim, Case, Step, Trial, converges
from p2pkit.harness.reports import evidence
from tests.harness.registers import CALLS, RESTART, Local

CARRIERS = [
    "virtual",
    pytest.param("real", marks=[pytest.mark.slow, pytest.mark.sockets]),
]


def play(protocol, calls, carrier):
    options = {"processes": 1} if carrier == "real" else {}
    trial = Trial(protocol, calls, [], lasts_s=0.5, rate_hz=60, **options)
    return trial.play(0, carrier)


@pytest.mark.parametrize("carrier", CARRIERS)
def test_pytest_fail_in_a_client_ends_the_test(carrier):
    def client(rng):
        yield "read"
        pytest.fail("stale")

    with pytest.raises(pytest.fail.Exception, match="stale"):
        play(Local, client, carrier)


class Bytes:
    max_bytes, encode, decode = 100, bytes, bytes


class Fails(Local):
    codec = Bytes()

    def in_call(self):
        pytest.fail("stale")

    def in_timer(self):
        self.ctx.after(0.01, self.in_call)

    def in_receive(self):
        for peer in self.contacts:
            self.ctx.send(peer, b"x")

    def receive(self, sender, message):
        self.in_call()

    def exits(self):
        self.ctx.after(0.01, sys.exit)

    def aborts(self):
        os._exit(3)

    def scan(self):
        yield {}["missing"]


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.parametrize("verb", ["in_call", "in_timer", "in_receive"])
def test_pytest_fail_crashes_a_node_on_real_sockets(verb):
    assert "crashed: Failed: stale" in play(Fails, {verb: None}, "real").wrong[0].detail


@pytest.mark.parametrize("carrier", CARRIERS)
def test_an_error_in_a_generator_method_crashes_the_node(carrier):
    assert "crashed: KeyError" in play(Fails, {"scan": None}, carrier).wrong[0].detail


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.parametrize(("verb", "processes"), [("exits", 1), ("aborts", 3)])
def test_a_node_that_exits_python_fails_on_real_sockets(verb, processes):
    trial = Trial(Fails, {verb: None}, [], lasts_s=0.5, processes=processes)

    assert trial.play(0, "real").wrong[0].claim == "no node crashes"


@pytest.mark.sockets
@pytest.mark.slow
def test_a_process_that_a_fault_kills_is_no_crash():
    plan = [Step(0.2, "kill", (0,), 0.1), Step(0.3, "kill", (1,))]
    trial = Trial(Local, {"read": None}, [], lasts_s=1, plan=plan, processes=3)

    assert trial.play(0, "real").holds


class BrokenFraming:
    wrap = bytes

    def start(self):
        return self

    def split(self, buffer):
        raise IndexError


class Misframed(Local):
    carrier, codec, framing = "stream", Bytes(), BrokenFraming()

    def greet(self):
        for peer in self.contacts:
            self.ctx.connect(peer)

    def on_connected(self, peer):
        self.ctx.send(peer, b"x")


@pytest.mark.sockets
@pytest.mark.slow
def test_an_error_in_a_framing_crashes_the_node_on_real_sockets():
    assert "IndexError" in play(Misframed, {"greet": None}, "real").wrong[0].detail


class Submits(AsyncioNode):
    async def start(self, peers):
        pass

    def _submit(self):
        async def fail():
            raise KeyError

        return asyncio.run_coroutine_threadsafe(fail(), asyncio.get_running_loop())

    async def drops(self):
        self._submit()

    async def awaits(self):
        with suppress(KeyError):
            await asyncio.wrap_future(self._submit())

    async def asks_later(self):
        future = self._submit()
        await asyncio.sleep(1.5)
        with pytest.raises(KeyError):
            future.result(timeout=0)


@pytest.mark.parametrize(
    ("verb", "outcome"),
    [("drops", "fails"), ("awaits", "holds"), ("asks_later", "holds")],
)
def test_the_error_of_a_submitted_coroutine_must_be_retrieved(verb, outcome):
    assert Trial(Submits, {verb: None}, []).play(0).outcome == outcome


def test_a_failure_is_reported_despite_a_huge_integer(tmp_path):
    calls = {"write": lambda rng: rng.getrandbits(20_000)}
    trial = Trial(Local, calls, [converges(lambda node: node.read())])
    played = trial.play(0, watched=True)
    evidence.save(trial, played, tmp_path / "report.html", "")

    assert "n00 has <int too large to show>" in repr(played)


@pytest.mark.parametrize(
    ("error", "expected", "outcome"),
    [
        (FileNotFoundError, OSError, "inconclusive"),
        (ConnectionRefusedError, OSError, "inconclusive"),
        (FileNotFoundError, FileNotFoundError, "holds"),
        (TimeoutError, OSError, "inconclusive"),
    ],
)
@pytest.mark.parametrize("plan", [[], RESTART])
@pytest.mark.parametrize("dying", [1, 3])
def test_a_task_that_died_is_inconclusive(error, expected, outcome, plan, dying):
    class Replica(AsyncioNode):
        expected_errors = (expected,)

        async def start(self, peers):
            self.task = asyncio.create_task(self._replicate())

        async def _replicate(self):
            hosts.setdefault(self.ctx.me.address, len(hosts))
            if hosts[self.ctx.me.address] % 3 >= 3 - dying:
                raise error

        async def read(self):
            return 0

    hosts = {}
    trial = Trial(Replica, {"read": None}, [], plan=plan, accept_shared=["hosts"])
    found = trial.seeds(1, 1)

    assert found.outcome == outcome
    assert (error.__name__ in found.reason) == (outcome == "inconclusive")


class Exits(Local):
    def write(self, value):
        sys.exit()


def test_an_exit_in_a_node_is_an_error_with_its_seed_and_line():
    with pytest.raises(LabError, match=r"seed 0, \S+ exits .* in write: sys.exit"):
        Trial(Exits, CALLS, []).seeds(1, 1)


def test_a_task_that_fails_during_the_final_reads_fails_the_run():
    class Repairs(AsyncioNode):
        async def start(self, peers):
            pass

        async def read(self):
            self.task = asyncio.create_task(self._repair())

        async def _repair(self):
            raise KeyError

    trial = Trial(Repairs, {"read": None}, [converges(lambda node: node.read())])

    assert "KeyError" in trial.play(Case(0, 1, ())).wrong[0].detail


def asserting_client(_):
    assert (yield "read").result == -1


@pytest.mark.parametrize(
    ("calls", "claims"), [(asserting_client, []), (CALLS, [lambda cluster: cluster[9]])]
)
def test_an_error_of_a_client_or_a_property_names_its_seed(calls, claims):
    with pytest.raises((AssertionError, IndexError), match="in a run of seed 7"):
        Trial(Local, calls, claims).seeds([7], 1)


@pytest.mark.sockets
@pytest.mark.slow
def test_an_error_in_an_aim_ends_a_run_on_real_sockets():
    plan = [Aim("kill", node=lambda state: state["role"])]

    with pytest.raises(ClusterError, match=r"step failed: KeyError..role"):
        Trial(Local, CALLS, [], plan=plan, lasts_s=1, processes=1).play(0, "real")
