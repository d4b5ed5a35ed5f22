"""The definition of a trial: what it runs and checks, as data."""

from collections.abc import Iterable, Mapping, Sequence, Set
from functools import partial
from operator import attrgetter, gt
from typing import Any, NamedTuple

from msgspec import structs

from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.faults import Link
from p2pkit.harness.checkers.judging import Claim
from p2pkit.harness.faults.aims import Aim
from p2pkit.harness.faults.chaos import Chaos
from p2pkit.harness.faults.mix import FaultMix
from p2pkit.harness.faults.nemesis import Nemesis
from p2pkit.harness.support.workload_types import Arguments, Client
from p2pkit.harness.trials.open_loop import OpenLoopWorkload
from p2pkit.harness.trials.recovery import Service, Stated
from p2pkit.harness.trials.results import Case
from p2pkit.observe.verdict import Verdict


class Baseline(NamedTuple):
    """What seed 0 of a trial shows without faults and without properties."""

    served: dict[str, Service]
    wrong: Sequence[Verdict] = ()
    undecided: Sequence[Verdict] = ()


class Definition(NamedTuple):
    """The validated arguments of a `Trial`, and what its earlier runs have shown.

    The modules that make, check and shrink runs take this in place of the trial.
    """

    protocol: type[Any]
    settings: Mapping[str, Any]
    nodes: int
    link: Link
    calls: Mapping[str, Arguments]
    client: Client | None
    rate_hz: float
    lasts_s: float
    warm_up_s: float
    patience_s: float
    chaos: Chaos | Nemesis
    plan: tuple[Step, ...]
    aims: tuple[Aim, ...]
    claims: tuple[Claim, ...]
    always: tuple[Claim, ...]
    recovers: bool | Stated
    max_events_hz: int
    max_handler_s: float
    accept_shared: tuple[str, ...]
    unset: Set[str]  # the arguments that a `Nemesis` may choose
    is_repeatable: bool
    open_loop: OpenLoopWorkload
    baseline: Baseline | None
    stuck_places: list[str]  # where a handler was last interrupted; runs update it

    def draw_case(self, empty: Case, mix: FaultMix) -> Case:
        """Fill a case with the steps that do not depend on what happens in its run."""
        steps = list(self.plan)
        ends_s = None
        rng = rng_for(empty, "trial")
        if isinstance(self.chaos, Nemesis):
            ends_s = mix.lasts_s + mix.settles_s
        else:
            steps += self.chaos.steps(rng, self.nodes, mix.lasts_s)
        goes_on = partial(gt, mix.lasts_s)
        steps += self.open_loop.draw_calls(
            rng, mix.rate_hz, 0.0, goes_on, mix.favorite, set()
        )
        return structs.replace(empty, steps=sort_steps(steps), ends_s=ends_s)


def rng_for(case: Case, *purpose: object) -> Rng:
    """Return a random generator of a case, for one purpose."""
    return seeded(case.seed, *purpose, *([case.luck] if case.luck else []))


def sort_steps(steps: Iterable[Step]) -> tuple[Step, ...]:
    """Return steps in the order of their times."""
    return tuple(sorted(steps, key=attrgetter("at_s")))
