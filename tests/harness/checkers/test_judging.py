"""How properties and invariants are judged: what they return, and when they run."""

from types import SimpleNamespace

import pytest

from p2pkit.core import LabError
from p2pkit.harness import (
    Case,
    Nemesis,
    Register,
    Step,
    Trial,
    converges,
    eventually,
    last_write,
    linearizable,
)
from p2pkit.harness.trials import run_checks
from tests.harness.registers import CALLS, Local, nothing_written, surveyed


class Forgets(Local):
    """Shows a violation from its first write until 5 s later."""

    def write(self, value):
        if self.ctx.now() < 1:
            self.value = value
            self.ctx.after(5, lambda: setattr(self, "value", 0))


def forgetful(*claims):
    plan = [Step(0.0, "call", (0, "write", 1))]
    return Trial(Forgets, CALLS, claims, chaos=Nemesis(kill=False), plan=plan)


@pytest.mark.parametrize("lasts_s", [2.0, 10.0])
def test_more_time_does_not_erase_a_safety_violation(lasts_s):
    trial = forgetful(nothing_written)

    played = surveyed(trial, lasts_s).play(0)

    assert [one.claim for one in played.wrong] == ["nothing written"]
    assert trial.play(Case.read(played.case.text())).wrong


def test_an_eventual_property_gets_more_time_which_the_summary_counts():
    def seeds(*claims):
        return surveyed(forgetful(*claims)).seeds(1, 1)

    found = seeds(eventually(nothing_written))

    assert found.outcome == "holds"
    assert "In 1 of 1 seeds, the run needed more time" in repr(found)
    assert seeds(eventually(nothing_written), nothing_written).outcome == "fails"


def test_a_run_that_may_be_too_short_names_the_setting():
    def play(*claims, **options):
        plan = [Step(0.0, "call", (0, "write", 1))]
        return Trial(Forgets, CALLS, claims, plan=plan, **options).play(0)

    slow = eventually(nothing_written)

    assert "raise the Trial's lasts_s (now 2)" in repr(play(slow))
    assert play(slow, lasts_s=4).holds
    assert "lasts_s" not in repr(play(slow, nothing_written))


@pytest.mark.parametrize("collect", [list, tuple, iter, lambda x: dict(enumerate(x))])
def test_waiting_for_several_truth_values_does_not_pass(collect):
    def waits(cluster):
        return cluster.wait_until(lambda _: collect([True, False]), timeout_s=1)

    (verdict,) = Trial(Local, CALLS, [waits]).play(0).wrong

    assert "as all(...) does" in verdict.detail


def reads_every_node(cluster):
    return all(node.read() >= 0 for node in cluster.alive)


@pytest.mark.parametrize(("nodes", "outcome"), [(1, "holds"), (3, "fails")])
def test_calls_of_an_invariant_stay_out_of_the_history(nodes, outcome):
    def play(*always):
        claims = [linearizable(Register(0))]
        played = Trial(Local, CALLS, claims, nodes=nodes, always=always).play(0)
        return played.outcome, list(map(str, played.history))

    assert play(reads_every_node) == play()
    assert play()[0] == outcome


def test_an_invariant_sees_its_own_calls():
    case = Case(0, 2, (Step(0.0, "call", (0, "write", 1)),))

    played = Trial(Local, CALLS, [], always=[last_write(Register(0))]).play(case)

    assert "n01.read() -> 0" in played.wrong[0].detail


def test_no_trial_holds_while_python_skips_asserts(monkeypatch):
    monkeypatch.setattr(
        run_checks, "sys", SimpleNamespace(flags=SimpleNamespace(optimize=1))
    )

    assert Trial(Local, CALLS, []).play(0).outcome == "inconclusive"


@pytest.mark.parametrize("recovers", [True, False])
def test_an_invariant_fails_while_a_property_waits(recovers):
    def waits(cluster):
        return cluster.wait_until(nothing_written)

    def remembers(cluster):
        return cluster.now() < 1 or cluster.details(0)["value"] == 1

    trial = Trial(Forgets, CALLS, [waits], always=[remembers], recovers=recovers)

    played = trial.play(Case(0, 1, (Step(0.0, "call", (0, "write", 1)),)))

    assert [one.claim for one in played.wrong] == ["remembers"]


def test_an_invariant_that_held_for_part_of_the_history_is_inconclusive():
    verbs = "read", "increment", "read"
    steps = tuple(Step(at, "call", (0, verb)) for at, verb in enumerate(verbs))
    trial = Trial(Local, CALLS, [], always=[linearizable(Register(0))])

    assert trial.play(Case(0, 1, steps)).outcome == "inconclusive"


@pytest.mark.parametrize(
    ("claim", "said"),
    [
        (lambda cluster: {}.get("leader"), "It returned None"),
        (converges(lambda node: node.missing()), "that all nodes agree in the end"),
    ],
)
def test_a_failure_names_its_property_and_cause(claim, said):
    assert said in Trial(Local, CALLS, [claim]).play(0).wrong[0].line()


def test_eventually_does_not_hide_an_uncalled_property_factory():
    with pytest.raises(LabError, match="converges makes a property"):
        Trial(Local, CALLS, [eventually(converges)])
