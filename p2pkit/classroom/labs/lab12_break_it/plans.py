"""Plans of lab 12: calls and faults as data, and what clients observe in their runs."""

from math import inf
from typing import Annotated, Any

from msgspec import Meta, convert

from p2pkit import harness
from p2pkit.classroom.labs.lab12_break_it.systems import PROTOCOLS, lineup
from p2pkit.classroom.labs.lab12_break_it.wire import NODES, Config, Finished
from p2pkit.core import LabError
from p2pkit.faults import Link, Uniform
from p2pkit.harness import Act, Cut, Run, Scenario, plain, play_whole

MAX_STEPS = 50
MAX_S = 8.0
SETTLE_S = 2.0
CALM = Scenario(NODES, 0, Config(), link=Link(latency=Uniform(0.01, 0.02)))
Time = Annotated[float, Meta(ge=0.0, le=MAX_S)]
Node = Annotated[int, Meta(ge=0, lt=NODES)]
Side = Annotated[tuple[Node, ...], Meta(min_length=1)]


class Call(harness.Call, frozen=True):
    """A call of a history, which names its node as the run's log and view do."""

    def said(self) -> str:
        """Return the call and its result as text, without the times."""
        _, _, call = super().said().partition(".")
        return f"{CALM.name(self.node)}.{call}"


def _parse(number: int, step: Any, verbs: tuple[str, ...]) -> Act | Cut:
    problem = "check its name; a cut needs from_s < until_s and disjoint sides"
    try:
        if step[0] == "cut":
            _, from_s, until_s, a, b = convert(step, tuple[str, Time, Time, Side, Side])
            if from_s < until_s and not {*a} & {*b}:
                return Cut(from_s, until_s, (a, b))
        elif step[0] in verbs:
            verb, at_s, node = convert(step, tuple[str, Time, Node])
            args = {"restart": (), "write": (number, number)}.get(verb, (number,))
            return Act(at_s, node, verb, args)
    except (ValueError, TypeError, LookupError) as error:
        problem = str(error)
    reason = f"step {number} of a plan, {step!r:.80}, is invalid: {problem}"
    raise LabError(reason)


def scenario_of(plan: Any, family: str, seed: int, most: int = MAX_STEPS) -> Scenario:
    """Validate a plan for a family of systems, and return it as a scenario."""
    if not isinstance(plan := plain(plan), list) or len(plan) > most:
        reason = f"a plan is a list of at most {most} steps, not {plan!r:.80}"
        raise LabError(reason)
    steps = [_parse(*x, PROTOCOLS[family].spec.verbs) for x in enumerate(plan, 1)]
    acts = tuple(step for step in steps if isinstance(step, Act))
    cuts = tuple(step for step in steps if isinstance(step, Cut))
    ends_s = max([0.0, *(x.at_s for x in acts), *(x.until_s for x in cuts)]) + SETTLE_S
    return CALM.but(seed=seed, acts=acts, cuts=cuts, lasts_s=ends_s)


def run_plan(parameters: Any, system: str, plan: Any, seed: int = 0) -> Run:
    """Run a plan on one of your systems, such as ``"store A"``; `seed` sets delays."""
    for family, protocol in PROTOCOLS.items():
        if config := lineup(family, parameters.seed).get(system):
            scenario = scenario_of(plan, family, seed)
            return play_whole(protocol, scenario.but(config=config))
    reason = f"there is no system {system!r}: use store A to G, or broadcast A to H"
    raise LabError(reason)


def history_of(run: Run) -> list[Call]:
    """Return the reads and writes of a store's run, in order of invocation."""
    if odd := [
        event.call for *_, event in run.events(Finished) if type(event.call) is not int
    ]:
        reason = f"finish takes the number of the call first, not {odd[0]!r:.60}"
        raise LabError(reason)
    ends = {
        (node, event.call): (t, event.value)
        for t, node, event in run.events(Finished)[::-1]
    }
    history = []
    for act in sorted(run.scenario.acts, key=lambda act: act.at_s):
        if act.verb in ("read", "write"):
            end_s, value = ends.get((run.names[act.node], act.args[0]), (inf, None))
            kind: Any = "ok" if end_s < inf else "unknown"
            history.append(
                Call(act.node, act.verb, act.args[1:], act.at_s, end_s, kind, value)
            )
    return history


def logs_of(run: Run) -> tuple[dict[int, int], list[list[int]]]:
    """Return the node that broadcast each value, and each node's delivered values."""
    origins = {x.args[0]: x.node for x in run.scenario.acts if x.verb == "broadcast"}
    events = run.events(Finished)
    return origins, [[x.value for _, n, x in events if n == me] for me in run.names]
