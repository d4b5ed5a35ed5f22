"""Calls that never end, such as those that wait for a lock that is never released.

They are named, but violate nothing: a correct call may wait for its user, or for a peer
that has crashed.
"""

from collections.abc import Callable, Hashable, Iterator
from itertools import islice

from p2pkit.harness.exhaustive import narration
from p2pkit.harness.exhaustive.node import ALIVE, NEW
from p2pkit.harness.exhaustive.replay import EVENTUAL_S
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.system import Move, State, System, Transition

MAX_WAITING_STEPS = 1_000
"""Maximum steps without faults in which a call may end by itself."""

MAX_RESCUE_STEPS = 30
"""Maximum steps in which a further call may end it."""

MAX_RESCUE_CALLS = 2
"""Maximum further calls that are tried together."""

MAX_WORK = 50_000
MAX_WORK_SHARE = 0.1
"""No more states are examined while that has taken this much, and this share of all."""

Pending = set[tuple[int, int]]
"""Calls, each as its node and its slot."""


class StuckCalls:
    """Collects, for each method, one run after which a call of it never ends."""

    def __init__(self, setup: Setup) -> None:
        self._further_calls = setup.workload
        # A client cannot go on from calls that the user has listed in its place.
        if not setup.trial.client or isinstance(setup.bounds.calls, int):
            further = setup.bounds._replace(calls=MAX_RESCUE_CALLS)
            self._further_calls = setup.within(further).workload
        self._examined: set[Hashable] = set()
        self._work = 0
        self.found: dict[str, str] = {}

    def examine(
        self,
        system: System,
        state: State,
        steps_to: Callable[[State], list[Transition]],
    ) -> None:
        """Examine a state from which the bounds allow no message and no timer."""
        waiting = {verb for own in state.nodes for _, verb in own.calls}
        if waiting <= self.found.keys() or state.nodes in self._examined:
            return
        before = system.work
        if self._work > MAX_WORK + MAX_WORK_SHARE * before:
            return
        self._examined.add(state.nodes)
        silent = state._replace(network=system.network.empty)
        with system.beyond_bounds():
            last = self._stuck_state(system, silent)
        self._work += system.work - before
        for node, own in enumerate(last.nodes if last else ()):
            for _, verb in own.calls:
                if verb not in self.found:
                    run = narration.describe(system.setup, steps_to(state))
                    self.found[verb] = _describe(system.setup.names[node], verb, run)

    def _stuck_state(self, system: System, state: State) -> State | None:
        """Return where a calm run leads, if calls still wait that nothing ends."""
        if any(own.status == NEW for own in state.nodes):
            return None
        timers_s = [x.due_s - own.now_s for own in state.nodes for x in own.timers]
        last_timer_s = state.nodes[0].now_s + max(timers_s, default=0.0)
        run = system.calm_run(state, last_timer_s + EVENTUAL_S)
        for step in islice(run, MAX_WAITING_STEPS):
            state = step.after
            if not _pending(state):
                return None
        if state.nodes[0].now_s < last_timer_s:  # which may be the call's timeout
            return None
        return None if self._can_be_ended(system, state) else state

    def _can_be_ended(self, system: System, first: State) -> bool:
        """Return whether further calls end a pending one, as a release does."""
        pending = _pending(first)
        states = [(first, self._further_calls.first)]
        for _ in range(MAX_RESCUE_CALLS):
            following = {}
            for state, left in states:
                for call, rest in self._calls(system, state, left):
                    run = [call, *islice(system.calm_run(call.after), MAX_RESCUE_STEPS)]
                    if not all(pending <= _pending(step.after) for step in run):
                        return True
                    following[run[-1].after.nodes] = run[-1].after, rest
            states = list(following.values())
        return False

    def _calls(
        self, system: System, state: State, left: Hashable
    ) -> Iterator[tuple[Transition, Hashable]]:
        for node, stimulus, rest in self._further_calls.next_calls(left, state.log):
            if state.nodes[node].status == ALIVE:
                move = Move("call", node, stimulus, state.network, state.budget)
                for outcome in system.outcomes(state, move):
                    yield Transition(state, move, *outcome), rest


def _pending(state: State) -> Pending:
    return {
        (node, slot) for node, own in enumerate(state.nodes) for slot, _ in own.calls
    }


def _describe(node: str, verb: str, run: list[str]) -> str:
    steps = (f"{number:3}. {line}" for number, line in enumerate(run, 1))
    return "\n".join([f"{node}.{verb}() still waits long after this run:", *steps])
