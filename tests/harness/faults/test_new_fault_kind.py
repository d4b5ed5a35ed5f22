"""A new kind of fault needs only its class and one registration."""

import pytest

from p2pkit import Cluster
from p2pkit.cluster.injection.installed_rules import partition
from p2pkit.cluster.injection.kinds import FAULTS, Cut, register
from p2pkit.core import ClusterError
from p2pkit.harness import Aim, Case, Chaos, Nemesis, Step
from p2pkit.harness.reports.timeline import Timeline
from tests.harness.planted import GivesUp, Monitor, monitored


class Shatter(Cut):
    name = "shatter"
    says = "cut {0} off, each on its own"

    def begin(self, run, *nodes):
        others = [one for one in range(len(run.records)) if one not in nodes]
        return partition(run, [others, *([one] for one in nodes)]).remove


@pytest.fixture(autouse=True)
def _registered():
    register(Shatter)
    yield
    del FAULTS["shatter"]


def faults_of(case):
    return [one for one in case.steps if one.do != "call"]


def test_it_runs_as_a_step_and_heals():
    with Cluster(Monitor, nodes=3, carrier="virtual") as cluster:
        cluster.at(1.0, "shatter", 0, 1, lasts_s=2.0)
        cluster.advance(2.0)
        [rule] = cluster.run.rules
        cluster.advance(2.0)

        assert len(rule.groups) == 3
        assert cluster.run.rules == ()


def test_its_arguments_are_validated():
    with (
        Cluster(Monitor, nodes=3, carrier="virtual") as cluster,
        pytest.raises(ClusterError, match="shatter takes some nodes"),
    ):
        cluster.at(1.0, "shatter")


@pytest.mark.parametrize("is_aimed", [False, True], ids=["step", "aim"])
def test_it_counts_as_an_outage_in_the_summary(is_aimed):
    step = Step(0.5, "shatter", (0,), lasts_s=0.25)
    aim = Aim("shatter", node=0, at_s=0.5, lasts_s=0.25)

    found = monitored(Monitor, plan=[aim if is_aimed else step]).seeds(1, processes=1)

    assert found.reached["faults"] == {"shatter": 1}
    assert "an outage of more than 0.25 s" in found.limits


def test_chaos_draws_it_among_the_cuts():
    trial = monitored(Monitor, chaos=Chaos(cut=1))

    runs = [trial.seeds([seed], processes=1) for seed in range(8)]

    assert {do for one in runs for do in one.reached["faults"]} == {"cut", "shatter"}
    assert not any("never injected" in one.limits for one in runs)


@pytest.mark.parametrize("cut", [True, False])
def test_nemesis_draws_it_unless_cuts_are_switched_off(cut):
    trial = monitored(Monitor, chaos=Nemesis(cut=cut))

    drawn = {aim.do for seed in range(100) for aim in trial.mix(seed).aims}

    assert ("shatter" in drawn) == cut


@pytest.mark.slow
def test_its_failure_shrinks_and_replays():
    needed = Step(0.5, "shatter", (0,), 8.0)
    plan = [Step(0.1, "shatter", (1,), 0.01), needed]
    trial = monitored(GivesUp, plan=plan, lasts_s=10.0, rate_hz=1)

    shrunk = trial.example(trial.seeds(1, processes=1))

    assert [one.lasts_s for one in faults_of(shrunk.case)] == [needed.lasts_s]
    assert trial.play(Case.read(shrunk.case.text())).outcome == "fails"
    assert "off, each on its own" in repr(shrunk)


def test_the_timeline_shows_it_and_does_not_highlight_its_losses():
    trial = monitored(Monitor, plan=[Step(0.5, "shatter", (0,), 2.0)], lasts_s=3.0)

    timeline = Timeline(trial.play(0, watched=True), None)

    lines = [line.text for turn in timeline.turns for line in turn.lines]
    assert any("ends (cut n00 off, each on its own)" in one for one in lines)
    assert {hop.mark for hop in timeline.hops if hop.flight.lost} == {""}


def test_a_name_cannot_be_registered_twice():
    with pytest.raises(ClusterError, match="needs a name of its own, not 'shatter'"):
        register(Shatter)
