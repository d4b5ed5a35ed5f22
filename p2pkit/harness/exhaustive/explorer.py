"""Exploring the runs within one set of bounds, a little at a time."""

from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise

from p2pkit.harness.exhaustive.graph import BreadthFirst
from p2pkit.harness.exhaustive.limits import Limits
from p2pkit.harness.exhaustive.properties import (
    Assumption,
    Untracked,
    fails,
    properties_of,
)
from p2pkit.harness.exhaustive.replay import Diverged, Replayed, fails_for_good, replay
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.stuck_calls import StuckCalls
from p2pkit.harness.exhaustive.system import State, System, Tracking, Transition
from p2pkit.harness.exhaustive.table import NodeTable, not_deterministic

EXTERNAL_STEPS = "call", "restart", "crash", "join"


class Explorer:
    """Judges the states of a system; a subclass chooses which, in `_visit`.

    It starts again whenever the states must keep more of their past.

    Attributes
    ----------
    work : int
        A measure of its processor time that is the same in every run.
    excluded : set of State
        The states that were not followed, as an assumption is false in them.
    """

    def __init__(self, setup: Setup, tables: list[NodeTable], limits: Limits) -> None:
        self.setup = self._searched = setup
        self._tables = tables
        self._limits = limits
        self._tracking = Tracking(history=setup.workload.reads_history)
        self._tracking.arrivals = not setup.bounds.duplicates
        self.work = self._earlier_work = 0
        self.is_done = False
        self._begin()

    def _begin(self) -> None:
        self._reset()
        self._visits = self._visit()

    def _reset(self) -> None:
        self._earlier_work = self.work
        self.system = system = System(self._searched, self._tables, self._tracking)
        self.properties = {claim: set[State]() for claim in properties_of(system)}
        self.assumptions = [
            Assumption(assumption, system) for assumption in self.setup.assumptions
        ]
        self.excluded = set[State]()

    def _visit(self) -> Iterator[Replayed | None]:
        """Yield None after each piece of work, or the run that leads to a violation."""
        raise NotImplementedError

    def advance(self, work: int) -> Replayed | None:
        """Continue for about this much work; return the first violation found."""
        until = self.work + work
        while self.work < until and not self.is_done:
            self._limits.check()
            try:
                violation = next(self._visits)
            except StopIteration:
                self.is_done = True
            except Untracked:
                self._begin()
            else:
                self.work = self._earlier_work + self.system.work
                if violation is not None:
                    return violation
        return None

    def _is_assumed(self, state: State) -> bool:
        """Return whether the assumptions hold; they never excuse an exception."""
        if all(assumption.holds(state) for assumption in self.assumptions):
            return True
        return any(own.crash for own in state.nodes)

    def _is_suspect(self, state: State) -> bool:
        """Return whether a state violates a property, or may do so."""
        if any(own.crash for own in state.nodes):
            return True
        for claim, repaired in self.properties.items():
            if not fails(claim.verdict(state)):
                continue
            if claim.is_invariant:
                return True
            if not self._tracking.arrivals:  # without them, only a replay can settle
                if not self.assumptions:
                    return True
                self._track_arrivals()
            settling = fails_for_good(self.system, state, claim, repaired)
            if settling is not None and all(
                self._is_assumed(x.after) for x in settling
            ):
                return True
        return False

    def _track_arrivals(self) -> None:
        self._tracking.arrivals = True
        raise Untracked


class Exhaustive(Explorer):
    """Visits every state, nearest first; `stuck` learns of those that are at rest."""

    def __init__(
        self, setup: Setup, tables: list[NodeTable], limits: Limits, stuck: StuckCalls
    ) -> None:
        self._stuck = stuck
        super().__init__(setup, tables, limits)

    def _begin(self) -> None:
        super()._begin()
        self.graph = BreadthFirst(self.system.first, self._successors)

    def _visit(self) -> Iterator[Replayed | None]:
        for state in self.graph:
            if not self._is_assumed(state):
                self.excluded.add(state)
            elif self._is_suspect(state):
                yield self._confirm(self._steps_to(state))
                return
            yield None

    def _successors(self, state: State) -> list[State]:
        if self.excluded and state in self.excluded:
            return []
        self._limits.check()
        system = self.system
        successors = []
        is_at_rest = True  # whether only a call or a fault can change anything
        for move in system.moves(state):
            for _, after in system.outcomes(state, move):
                if after != state:
                    successors.append(after)
                    is_at_rest = is_at_rest and move.kind in EXTERNAL_STEPS
        if is_at_rest:
            self._stuck.examine(system, state, self._steps_to)
        return successors

    def _steps_to(self, state: State) -> list[Transition]:
        return [
            next(x for x in self.system.transitions(before) if x.after == after)
            for before, after in pairwise(self.graph.path_to(state))
        ]

    def _confirm(self, steps: list[Transition]) -> Replayed:
        """Repeat a suspect run on new nodes."""
        with suppress(Diverged):
            replayed = replay(self.setup, [step.key for step in steps])
            if replayed.verdict is not None:
                return replayed
            if not self._tracking.arrivals:  # the messages in flight repaired a claim
                self._track_arrivals()
        raise not_deterministic(self.setup.trial.protocol)
