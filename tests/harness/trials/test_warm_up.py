"""A trial's `warm_up_s` passes before the workload: in runs, replays and searches."""

from math import inf, nan

import pytest

from p2pkit.core import LabError
from p2pkit.harness import Case, Chaos, Nemesis, Step, Trial
from tests.harness.registers import Local

SETTLES_S = 5.0


class Settling(Local):
    """Knows that it has settled from a timer, and is wrong about 7 from then on."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.is_settled = False
        ctx.after(SETTLES_S, self._settle)

    def _settle(self):
        self.is_settled = True

    def double(self, number):
        if not self.is_settled:
            return None
        return 0 if number == 7 else 2 * number


def doubles(cluster):
    done = [call for call in cluster.history if call.outcome == "ok"]
    return all(call.result == 2 * call.args[0] for call in done)


def trial_of(numbers, **options):
    calls = {"double": lambda rng: rng.randrange(numbers)}
    return Trial(Settling, calls, [doubles], **options)


@pytest.mark.parametrize(("warm_up_s", "outcome"), [(4.0, "fails"), (5.1, "holds")])
def test_the_workload_begins_after_the_warm_up(warm_up_s, outcome):
    played = trial_of(7, warm_up_s=warm_up_s).play(0)

    assert played.outcome == outcome
    assert played.began_s == pytest.approx(warm_up_s)


def test_plans_and_invariants_begin_after_the_warm_up():
    def is_settled(cluster):
        return all(node.inspect()["is_settled"] for node in cluster)

    plan = [Step(0.5, "call", (0, "double", 100))]
    played = trial_of(7, warm_up_s=6, plan=plan, always=[is_settled]).play(0)

    [planned] = [call for call in played.history if call.args == (100,)]
    assert played.holds
    assert planned.began_s == pytest.approx(0.5)


@pytest.mark.parametrize(
    "chaos", [Chaos(cut=1), pytest.param(Nemesis(), marks=pytest.mark.slow)]
)
def test_a_failure_shrinks_and_replays_with_the_warm_up(chaos):
    trial = trial_of(8, warm_up_s=6, chaos=chaos)
    plain = trial_of(8, warm_up_s=6, chaos=Chaos(cut=1)).play(0)

    small = trial.shrink(trial.play(plain.case))
    again = trial.play(Case.read(small.case.text()))

    assert [(call.args, call.result) for call in again.history] == [((7,), 0)]
    assert again.outcome == "fails"


def test_a_search_warms_up_as_its_trial_does_unless_told_otherwise():
    trial = trial_of(7, warm_up_s=6, nodes=1)

    assert trial.explore(calls=1, timers=0).outcome == "complete"
    assert trial.explore(calls=1, timers=0, warm_up_s=0).outcome == "violated"


@pytest.mark.parametrize("warm_up_s", [-1, inf, nan, "5", None])
def test_rejects_a_warm_up_that_is_no_duration(warm_up_s):
    with pytest.raises(LabError, match="warm_up_s must be seconds"):
        trial_of(7, warm_up_s=warm_up_s)
