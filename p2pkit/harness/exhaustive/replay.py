"""Replaying a run on new nodes, without merged states or the search's caches."""

from collections.abc import Sequence
from itertools import islice
from typing import NamedTuple

from p2pkit.core import Event, LabError
from p2pkit.harness.exhaustive.properties import (
    Property,
    crash_verdict,
    fails,
    properties_of,
)
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.system import (
    State,
    System,
    Tracking,
    Transition,
    tables_of,
)
from p2pkit.observe.verdict import Verdict

MIN_SETTLING_STEPS, MAX_SETTLING_STEPS = 1_000, 10_000
"""Steps without faults that a claim gets to recover, unless nothing is pending."""

EVENTUAL_S = 120.0
"""Time that an eventual claim gets; any other gets that of the trial."""


class Replayed(NamedTuple):
    """A run and the property that it violates, if any.

    `settling` holds the later steps that did not repair a claim about the nodes' state.
    """

    steps: list[Transition]
    verdict: Verdict | None
    settling: list[Transition]
    unchecked: str = ""  # why a property could not be evaluated
    loses_messages: bool = False  # those in flight after the last of `steps`


class Diverged(LabError):
    """A step of a stored run is not possible."""


def replay(setup: Setup, keys: Sequence[str]) -> Replayed:
    """Take these steps, and stop at the first violation; or raise `Diverged`."""
    tables = tables_of(setup, merges=False)
    try:
        tracking = Tracking(history=True, arrivals=True, events={Event})
        return _follow(System(setup, tables, tracking), keys)
    finally:
        for table in tables:
            table.close()


def _follow(system: System, keys: Sequence[str]) -> Replayed:
    properties = properties_of(system)
    state = system.first
    steps = list[Transition]()
    invariants = [claim for claim in properties if claim.is_invariant]
    while True:
        verdicts = (
            crash_verdict(system, state),
            *(claim.verdict(state) for claim in invariants),
        )
        for verdict in filter(fails, verdicts):
            return Replayed(steps, verdict, [])
        if len(steps) == len(keys):
            break
        steps.append(_take(system, state, keys[len(steps)], len(steps) + 1))
        state = steps[-1].after
    for claim in properties[len(invariants) :]:
        if (settling := fails_for_good(system, state, claim)) is not None:
            if not claim.reads_nodes:  # later calls and events would only distract
                return Replayed(steps, claim.verdict(state), [])
            last = settling[-1].after if settling else state
            is_lossy = _loses_messages(system, state)
            return Replayed(steps, claim.verdict(last), settling, "", is_lossy)
    return Replayed(
        steps, None, [], " ".join(claim.unsupported for claim in properties).strip()
    )


def _take(system: System, state: State, key: str, number: int) -> Transition:
    for move in system.moves(state):
        if key.startswith(Transition(state, move, None, state).key.removesuffix("())")):
            for reaction, after in system.outcomes(state, move):
                if (step := Transition(state, move, reaction, after)).key == key:
                    return step
    reason = (
        f"step {number} of the counterexample is not possible, as the protocol now "
        "sends other messages or sets other timers: search again"
    )
    raise Diverged(reason)


def _loses_messages(system: System, state: State) -> bool:
    """Return whether a claim must recover without the messages that are in flight."""
    network = system.network
    can_be_lost = system.setup.loses_messages and not network.is_urgent(state.network)
    return can_be_lost and bool(network.undelivered(state.network))


def fails_for_good(
    system: System, state: State, claim: Property, repaired: set[State] | None = None
) -> list[Transition] | None:
    """Return the steps of a calm run from a state, if they do not repair a claim.

    A claim need only hold at the end of a run. `repaired` collects states from which
    a calm run is known to reach one where it does.
    """
    verdict = claim.verdict(state)
    if verdict is None or not fails(verdict):
        return None
    if _loses_messages(system, state):
        state = state._replace(network=system.network.empty)
    lasts_s = system.setup.trial.lasts_s
    wait_s = max(lasts_s, EVENTUAL_S) if "is_eventual" in verdict.evidence else lasts_s
    until_s = state.nodes[0].now_s + wait_s
    repaired = set() if repaired is None else repaired
    steps = list[Transition]()
    for step in islice(system.calm_run(state), MAX_SETTLING_STEPS):
        steps.append(step)
        after = step.after
        is_quiet = not system.network.undelivered(after.network)
        if after in repaired or (is_quiet and not fails(claim.verdict(after))):
            break
        if len(steps) >= MIN_SETTLING_STEPS and after.nodes[0].now_s >= until_s:
            break
    last = steps[-1].after if steps else state
    if last not in repaired and fails(claim.verdict(last)):
        return steps
    repaired.update(step.after for step in steps)
    return None
