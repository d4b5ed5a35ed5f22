"""A search chooses the bounds that its user does not state."""

from collections import Counter

import pytest

from p2pkit.harness import Chaos, Nemesis, Trial
from p2pkit.harness.exhaustive import ladder, search
from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.exhaustive.explorer import Explorer
from tests.harness.exhaustive import classics, planted


@pytest.mark.parametrize(
    "given",
    [
        {"calls": 1},
        {"calls": [(0, "read")], "restarts": 0},
        {"timers": 3},
        {"late": 1},
        {"late": None},
        {"duplicates": True},
        {"duplicates": False, "crashes": 1},
        {"until_s": 2, "restarts": 1},
    ],
)
def test_every_rung_keeps_the_stated_bounds(given):
    goal = Bounds(restarts=1).updated(given)

    for rung in (*ladder.rungs(goal, given), ladder.widest(goal, given)):
        assert {name: getattr(rung, name) for name in given} == given
        assert Bounds().updated(rung.in_effect()) == rung
        assert ladder.is_open(given) or ladder.covers(goal, rung)


def test_adds_no_kind_of_fault():
    rungs = *ladder.rungs(Bounds(), {}), ladder.widest(Bounds(), {})

    assert not any(one.restarts or one.crashes for one in rungs)


class CountsStarts(planted.Replica):
    def save(self):
        return bytes([self.stamp[0]])

    def restore(self, saved):
        self.stamp = saved[0] + 1, ""
        assert self.stamp[0] < 2

    def write(self, value):
        pass


@pytest.mark.parametrize(
    ("chaos", "outcome"),
    [(Chaos(kill=1), "complete"), (Chaos(kill=2), "violated"), (Nemesis(), "violated")],
)
def test_restarts_no_more_nodes_than_the_trial_kills(chaos, outcome):
    trial = Trial(CountsStarts, {"write": lambda rng: 1}, [], nodes=1, chaos=chaos)

    assert trial.explore(within_s=1000).outcome == outcome


class FailsAtThirdWrite(planted.Replica):
    def write(self, value):
        self.value += 1
        assert self.value < 3


def test_goes_beyond_the_default_calls_unless_they_are_stated():
    trial = Trial(FailsAtThirdWrite, {"write": lambda rng: 1}, [])

    assert len(trial.explore(within_s=1000).counterexample.steps) == 3
    assert trial.explore(calls=2, within_s=1000)


def turns_of_work(monkeypatch, needed):
    """Return the turns of the default bounds, if they need so many, and of the rest."""
    turns = Counter()

    def advance(explorer, work):
        is_default = explorer.setup.bounds == Bounds(nodes=planted.correct.nodes)
        explorer.work += work
        turns[is_default] += work / search.TURN
        explorer.is_done = turns[True] >= needed and is_default

    monkeypatch.setattr(Explorer, "advance", advance)
    planted.correct.explore(within_s=1000)
    return turns[True], turns[False]


def test_the_default_bounds_get_most_of_a_long_search(monkeypatch):
    default, others = turns_of_work(monkeypatch, 1000)  # about a minute

    assert default > 5 * others


def test_longer_runs_add_little_to_a_short_search(monkeypatch):
    _, others = turns_of_work(monkeypatch, 30)

    assert 0 < others <= 40  # about two seconds


class Counting(planted.Replica):
    """Has infinitely many states if messages are duplicated."""

    def receive(self, sender, message):
        self.value += 1


@pytest.mark.slow
def test_names_the_bounds_that_it_completed_before_a_cut_off(monkeypatch):
    def interrupts(cluster):
        if cluster[0].read() > 50:
            raise KeyboardInterrupt

    monkeypatch.setattr("p2pkit.harness.exhaustive.search.HEAD_START", 1)
    monkeypatch.setattr("p2pkit.harness.exhaustive.search.TURN", 500)
    trial = Trial(Counting, {"write": lambda rng: 1}, [], always=[interrupts], nodes=2)

    result = trial.explore(calls=1, within_s=1000)

    assert (result.outcome, result.is_cut_off) == ("inconclusive", True)
    assert "Complete with: calls=1, timers=" in repr(result)
    for bounds in result.completed:
        assert trial.explore(within_s=1000, **bounds.in_effect())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "bug"),
    [
        (classics.Paxos, "ignores accepted values"),
        (classics.Abd, "forgets its stamp"),
        (classics.TwoPhaseCommit, "aborts in a restart"),
    ],
)
def test_finds_a_planted_bug_without_bounds(protocol, bug):
    found = classics.trial(protocol, bug).explore(within_s=1000).counterexample

    assert found.verdict.claim != "no node crashes"
    assert found.replay().outcome == "fails"


@pytest.mark.thorough
@pytest.mark.timeout(200)
@pytest.mark.parametrize("protocol", classics.WORKLOADS)
def test_does_not_accuse_the_correct_protocols(protocol):
    result = classics.trial(protocol).explore()

    assert (result.counterexample, result.stuck_calls) == (None, ())
    assert result.completed
