"""Overlapping faults keep their effects, and a pass counts only those that struck."""

import pytest

from p2pkit import Cluster
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.harness import Aim, Chaos, DiskNode, Nemesis, Step, Trial
from p2pkit.harness.trials.trial import Inconclusive
from tests.harness import planted
from tests.harness.registers import CALLS, Local, surveyed


class Unused(Message, frozen=True):
    pass


class Cell(Protocol):
    codec = MsgpackCodec(Unused)
    value = b"empty"

    def receive(self, sender, message):
        pass

    def write(self, value):
        self.value = value

    def read(self):
        return self.value

    def clock(self):
        return self.ctx.now()

    save, restore = read, write


@pytest.fixture
def cluster():
    with Cluster(Cell, 3, carrier="virtual") as cluster:
        yield cluster


def one_seed(*plan, **options):
    return Trial(Cell, {"read": None}, [], plan=plan, **options).seeds(1)


@pytest.mark.parametrize("do", ["kill", "wipe", "pause"])
def test_the_end_of_a_fault_does_not_end_a_later_one(cluster, do):
    cluster.at(0, do, 0, lasts_s=3)
    cluster.at(2, do, 0, lasts_s=10)
    cluster.advance(1)
    (cluster.resume if do == "pause" else cluster.restart)(0)
    cluster.advance(10)
    assert cluster[0].state == ("paused" if do == "pause" else "dead")
    cluster.advance(2)
    assert cluster[0].state == "alive"


def test_the_end_of_a_power_failure_does_not_end_a_later_kill():
    with Cluster(planted.LogWithoutSync, 1, carrier="virtual") as cluster:
        cluster.at(0, "power", 0, lasts_s=3)
        cluster.at(1, "restart", 0)
        cluster.at(2, "kill", 0)
        cluster.advance(5)
        assert cluster[0].state == "dead"


@pytest.mark.parametrize(("do", "value"), [("kill", b"kept"), ("wipe", b"empty")])
def test_a_restart_step_does_not_bring_back_a_wiped_disk(cluster, do, value):
    cluster[0].write(b"kept")
    cluster.at(0, do, 0)
    cluster.at(1, "restart", 0)
    cluster.advance(2)
    assert cluster[0].read() == value


def test_the_latest_clock_rate_in_effect_applies(cluster):
    cluster.at(0, "clock", 0, 2.0, lasts_s=4)
    cluster.at(1, "clock", 0, 3.0, lasts_s=1)
    cluster.at(3, "clock", 0, 0.5, lasts_s=2)
    for rate in 2, 3, 2, 0.5, 0.5, 1:
        before_s = cluster[0].clock()
        cluster.advance(1)
        assert cluster[0].clock() - before_s == pytest.approx(rate)


@pytest.mark.parametrize(
    ("plan", "faults"),
    [
        ([(0.5, "kill", (0,), 0.25), (0.6, "wipe", (0,), 3)], ["kill"]),
        ([(0.5, "pause", (0,), 0.25), (0.6, "pause", (0,), 3)], ["pause"]),
        ([(0.5, "pause", (0,), 3), (0.75, "kill", (0,), 0)], ["kill", "pause"]),
        ([(0.5, "kill", (0,), 0.25), (0.75, "kill", (1,), 0.25)], ["kill"]),
        ([(0.5, "kill", (0,), 0.25), (0.5, "cut", (0, 1, 2), 3)], ["kill"]),
    ],
)
def test_a_pass_counts_only_the_outages_that_happened(plan, faults):
    found = one_seed(*(Step(*one) for one in plan))
    assert "an outage of more than 0.25 s; 2 nodes down at once" in found.limits
    assert list(found.reached["faults"]) == faults


def test_an_aim_that_hits_does_not_hide_a_similar_one_that_misses():
    hits = Aim("kill", node=lambda _: True, lasts_s=0.1)
    found = one_seed(hits, Aim("kill", node=lambda _: False, lasts_s=0.1))
    assert found.outcome == "inconclusive"
    assert "'kill <lambda> (aim 2)' never hit" in found.reason


def test_a_workload_that_makes_no_call_is_inconclusive():
    assert one_seed(rate_hz=1e-6).outcome == "inconclusive"
    assert Trial(Cell, lambda _: (yield from ()), []).seeds(1).outcome == "holds"


class Journal(DiskNode):
    codec, receive = Cell.codec, Cell.receive

    def add(self, syncs):
        self.disk.append("log", b"entry")
        if syncs:
            self.disk.sync("log")


@pytest.mark.parametrize(
    ("syncs", "outcome"), [(True, "holds"), (False, "inconclusive")]
)
def test_an_aimed_tear_hits_only_in_a_sync(syncs, outcome):
    plan = [Aim("tear", lasts_s=1.5)]
    trial = Trial(Journal, {"add": lambda _: syncs}, [], plan=plan)

    assert trial.seeds(3, 1).outcome == outcome


@pytest.mark.parametrize(
    ("do", "nodes"), [("restart", 3), ("delay", 3), ("repeat", 3), ("cut", 1)]
)
def test_an_aim_without_effect_does_not_pass(do, nodes):
    found = one_seed(Aim(do, at_s=0.5), nodes=nodes)

    assert found.outcome == "inconclusive"
    assert found.reached["aims"] == {do: 0}


def test_a_restart_counts_only_if_its_node_is_down():
    found = one_seed(Aim("kill", node=0), Aim("restart", node=0, at_s=1))

    assert found.reached["aims"] == {"kill 0": 1, "restart 0": 1}
    assert "faults" not in one_seed(Step(1, "restart", (0,))).reached


def test_a_failing_seed_does_not_hide_a_missed_aim_from_check_often():
    results, plan = iter([False]), [Aim("kill", after=Unused)]
    trial = Trial(Cell, {"read": None}, [lambda _: next(results, True)], plan=plan)

    with pytest.raises(Inconclusive, match="never hit"):
        trial.check_often(0.5)


def test_a_run_whose_aim_never_hit_is_false():
    played = Trial(Cell, {"read": None}, [], plan=[Aim("kill", after=Unused)]).play(0)

    assert not played
    assert "never hit" in played.undecided[0].detail


def test_a_step_after_the_end_is_not_counted_as_injected():
    plan = [Step(500.0, "wipe", (0,))]

    found = surveyed(Trial(Local, CALLS, [], chaos=Nemesis(), plan=plan)).seeds(1, 1)

    assert "wipe" not in found.reached["faults"]
    assert f"the run ended before '{plan[0]}'" in found.reason
    assert found.outcome == "inconclusive"


@pytest.mark.parametrize(
    ("protocol", "outcome"),
    [(planted.Log, "holds"), (planted.LogWithoutSync, "inconclusive")],
)
def test_tears_that_never_strike_do_not_pass(protocol, outcome):
    found = planted.stored(protocol, chaos=Chaos(tear=2)).seeds(10, 1)

    assert found.outcome == outcome
    assert ("faults" in found.reached) == (outcome == "holds")
