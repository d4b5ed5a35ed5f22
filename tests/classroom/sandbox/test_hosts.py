"""A process is reused across runs, but never hosts two nodes of the same run."""

import pytest

from p2pkit.classroom.labs.lab1_gossip import Config
from p2pkit.classroom.sandbox.isolation import Limits
from p2pkit.classroom.sandbox.sandbox import (
    MAX_IDLE_HOSTS,
    MAX_NODES,
    HostPool,
    Sandbox,
    SandboxSubject,
)
from p2pkit.harness import Run, Scenario, play_whole
from p2pkit.harness.scenarios.scenario import Fate
from tests.support.sandbox import SPEC, needs_sandbox, sandbox_of

HERE, THERE = ("127.1.0.1", 7000), ("127.1.0.2", 7000)


class FakeRemote:
    """A fake sandbox process."""

    dead, waited_s, limits = "", 0.0, Limits(cpu_s=4)

    def close(self) -> None:
        """Record that the process was closed."""
        self.dead = "closed"


class RecordingPool:
    """A `HostPool` pool, and the fake processes that it created."""

    def __init__(self) -> None:
        self.remotes: list[FakeRemote] = []
        self.hosts = HostPool(self._make)  # type: ignore[arg-type]

    def _make(self, _cells: object) -> FakeRemote:
        self.remotes.append(FakeRemote())
        return self.remotes[-1]


def test_nodes_get_separate_processes_that_the_next_run_reuses() -> None:
    pool, first, second = RecordingPool(), object(), object()

    slots = [pool.hosts.allocate((1,), at, first) for at in (HERE, THERE)]
    later = [pool.hosts.allocate((1,), at, second) for at in (HERE, THERE)]

    assert len(pool.remotes) == 2
    assert [one.host for one in later] == [one.host for one in slots]
    assert [one.number for one in later] == [2, 2]


def test_restarted_node_gets_a_different_process() -> None:
    pool, run = RecordingPool(), object()

    before, after = (pool.hosts.allocate((1,), HERE, run) for _ in range(2))

    assert before.host is not after.host


@pytest.mark.parametrize("other", [(2,), None])
def test_different_notebook_cells_get_a_different_sandbox_process(
    other: tuple[int] | None,
) -> None:
    pool = RecordingPool()

    slots = [pool.hosts.allocate(cells, HERE, object()) for cells in ((1,), other)]

    assert slots[0].host is not slots[1].host


def test_process_closes_after_its_node_limit_or_a_standalone_node() -> None:
    pool = RecordingPool()
    slots = [pool.hosts.allocate(None, HERE, object()) for _ in range(MAX_NODES + 1)]
    alone = pool.hosts.allocate(None, HERE, None)

    for room in [*slots, alone]:
        room.release()

    assert [one.dead for one in pool.remotes] == ["closed", "", "closed"]


def test_dead_process_is_not_reused() -> None:
    pool = RecordingPool()
    pool.hosts.allocate(None, HERE, object())
    pool.remotes[0].dead = "ended itself"

    pool.hosts.allocate(None, HERE, object())

    assert len(pool.remotes) == 2


def test_process_is_not_reused_after_a_quarter_of_its_time_limit() -> None:
    pool = RecordingPool()
    pool.hosts.allocate(None, HERE, object())
    pool.remotes[0].waited_s = 1.0

    pool.hosts.allocate(None, HERE, object())

    assert len(pool.remotes) == 2


def test_number_of_idle_processes_is_bounded() -> None:
    pool = RecordingPool()
    for port in range(MAX_IDLE_HOSTS + 5):
        pool.hosts.allocate(None, ("127.0.0.1", port), object()).release()

    alive = [one for one in pool.remotes if not one.dead]

    assert len(alive) == MAX_IDLE_HOSTS


MEMORY = """
from p2pkit.classroom.labs.lab1_gossip import Station
heard = []
class Node(Station):
    def begin(self):
        heard.append(self.ctx.me.address)
    def receive(self, sender, message):
        pass
    def count(self):
        return len(heard)
"""


def counts(sandbox: Sandbox, **fates: tuple[Fate, ...]) -> tuple[Run, list[int]]:
    """Run five nodes; return the run and each process's count of started nodes."""
    scenario = Scenario(nodes=5, seed=3, config=Config(), lasts_s=2.0, **fates)  # type: ignore[arg-type]
    run = play_whole(SandboxSubject(sandbox).protocol("Node", SPEC), scenario)
    return run, [run.ask(number, "count") for number in range(5)]


@needs_sandbox
def test_nodes_of_one_run_share_no_globals() -> None:
    with sandbox_of(MEMORY) as sandbox:
        first, found = counts(sandbox)
        second, found_later = counts(sandbox)

    assert (found, found_later) == ([1] * 5, [2] * 5)
    hosts = [
        [node.protocol._slot.host for node in run.nodes] for run in (first, second)
    ]
    assert hosts[0] == hosts[1]
    assert len(set(hosts[0])) == 5


@pytest.mark.slow
@needs_sandbox
def test_restarted_node_sees_no_globals_from_before_the_crash() -> None:
    fates = (Fate(0.5, 2, "kill"), Fate(1.0, 2, "start"))
    with sandbox_of(MEMORY) as sandbox:
        counts(sandbox)

        assert counts(sandbox, fates=fates)[1] == [2, 2, 1, 2, 2]
