"""The search: visit every state within the bounds, nearest first, and judge each."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from inspect import isfunction
from itertools import pairwise
from math import ceil
from pathlib import Path
from time import monotonic  # noqa: TID251  # limits the search, not a run
from types import SimpleNamespace
from typing import Any

from p2pkit.cluster.options import progress
from p2pkit.core import LabError
from p2pkit.core.driver import infrequent_gc, seeded
from p2pkit.harness.checkers import coverage, false_passes
from p2pkit.harness.exhaustive import clocks, narration
from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.exhaustive.fingerprint import hidden_state
from p2pkit.harness.exhaustive.graph import BreadthFirst
from p2pkit.harness.exhaustive.node import Unsupported
from p2pkit.harness.exhaustive.properties import (
    Untracked,
    fails,
    properties_of,
)
from p2pkit.harness.exhaustive.replay import Diverged, Replayed, fails_for_good, replay
from p2pkit.harness.exhaustive.results import Counterexample, Exploration
from p2pkit.harness.exhaustive.setup import Setup, refusal, require_searchable, setup_of
from p2pkit.harness.exhaustive.system import State, System, Tracking, tables_of
from p2pkit.harness.exhaustive.table import NodeTable, not_deterministic
from p2pkit.harness.support import validation, watchdog

WALK_SHARE = 0.2
"""Share of the time, and of the memory, that is left for random walks."""

# A random walk takes this many steps, or this multiple of the depth reached.
MIN_WALK_STEPS = 30
WALK_DEPTH_FACTOR = 3

CHECK_S = 0.1
"""Time between two checks of the memory, and two updates of the progress bar."""

BLOCK_BYTES = 150
"""Estimated size of an object, where the system does not report a process's memory."""

CLOCK_ADVICE = (
    "If the protocol relies on accurate clocks, as a lease does, pass a bound such "
    "as until_s=2. If it must be safe with any clocks, pass timers=2."
)


def explore(
    trial: Any, given: Mapping[str, Any], within_s: float, memory_bytes: float
) -> Exploration:
    """Search a trial; see `Trial.explore`."""
    validation.require_positive(within_s=within_s, memory_bytes=memory_bytes)
    require_searchable(trial)
    restarts = int(bool(getattr(trial.chaos, "kill", 0)))
    bounds = Bounds(nodes=trial.nodes, restarts=restarts).updated(given)
    tables: list[NodeTable] = []
    with guarded(trial, bounds.seed, tables), infrequent_gc():
        setup = setup_of(trial, bounds)
        tables += tables_of(setup)
        mode = trial.settings.get("progress", "auto")
        with closing(progress(mode, "Exploring", ceil(within_s), "s")) as bar:
            limits = _Limits(within_s, memory_bytes, bar)
            knows_clocks = "timers" in given or bounds.until_s is not None
            return _Search(setup, tables, limits, knows_clocks=knows_clocks).run()


@contextmanager
def guarded(trial: Any, seed: int, tables: list[NodeTable]) -> Iterator[None]:
    """Turn an endless handler or an unsupported action into a `LabError`."""
    # The watchdog looks for a clock that stands still while a handler runs.
    clock = SimpleNamespace(now=lambda: sum(table.steps_run for table in tables))
    cluster = SimpleNamespace(_run=SimpleNamespace(carrier=clock))
    with watchdog.running() as guard, guard.watch(seed, cluster, trial.max_handler_s):
        try:
            yield
        except watchdog.Stuck:
            reason = (
                f"{watchdog.acknowledge()}. If it is only slow, raise max_handler_s"
            )
            raise LabError(reason) from None
        except Unsupported as error:
            raise refusal(trial.protocol, str(error)) from None
        finally:
            guard.is_interrupted = guard.is_terminated  # a search reports Ctrl-C itself
            for table in tables:
                table.close()


class _CutOff(Exception):
    """A limit was reached; the argument names it."""


class _Limits:
    """The time and the memory of a search, and its progress bar."""

    def __init__(self, within_s: float, memory_bytes: float, bar: Any) -> None:
        self._within_s = within_s
        self._memory_bytes = memory_bytes
        self._bar = bar
        self._began_s = self._checked_s = monotonic()
        self._first_bytes = _used_bytes()

    def check(self, share: float, graph: BreadthFirst[State]) -> None:
        """Raise `_CutOff` if this share of a limit is used up."""
        now_s = monotonic()
        if now_s - self._began_s > share * self._within_s:
            reason = f"within_s={self._within_s:g}"
            raise _CutOff(reason)
        if now_s - self._checked_s < CHECK_S:
            return
        self._checked_s = now_s
        if hasattr(self._bar, "set_postfix_str"):
            seen = f"{len(graph.parents):,} states, depth {graph.depth}"
            self._bar.set_postfix_str(seen, refresh=False)
            self._bar.update(int(now_s - self._began_s) - self._bar.n)
        if _used_bytes() - self._first_bytes > share * self._memory_bytes:
            reason = f"memory_bytes={self._memory_bytes:,.0f}"
            raise _CutOff(reason)


def _used_bytes() -> int:
    with suppress(OSError):  # only Linux has this file
        for line in Path("/proc/self/status").read_text(errors="replace").splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
    return sys.getallocatedblocks() * BLOCK_BYTES


class _Search:
    """One search. It starts again whenever the states must keep more of their past.

    Unless it `knows_clocks`, because the user has chosen a model of them, it gives no
    verdict that depends on that choice.
    """

    def __init__(
        self,
        setup: Setup,
        tables: list[NodeTable],
        limits: _Limits,
        *,
        knows_clocks: bool,
    ) -> None:
        self._setup = setup
        self._tables = tables
        self._limits = limits
        self._knows_clocks = knows_clocks
        self._tracking = Tracking(history=setup.workload.reads_history)
        self._tracking.arrivals = not setup.bounds.duplicates
        self._class_state = false_passes.class_state(setup.trial.protocol)
        self._globals = self._global_state()
        self._cut_off = ""
        self._walks = 0
        self._is_interrupted = False
        self._begin()

    def _global_state(self) -> list[bytes]:
        bases = self._setup.trial.protocol.__mro__
        own = (base for base in bases if not base.__module__.startswith("p2pkit."))
        return hidden_state(
            x for base in own for x in vars(base).values() if isfunction(x)
        )

    def _begin(self) -> None:
        self._system = System(self._setup, self._tables, self._tracking)
        self._graph = BreadthFirst(self._system.first, self._successors)
        self._properties = {one: set[State]() for one in properties_of(self._system)}

    def run(self) -> Exploration:
        """Search until a violation, the last state or a limit."""
        found = None
        states = 0
        depth = 0
        try:
            try:
                found = self._restarting(self._breadth_first)
            except _CutOff as limit:
                self._cut_off = f"It reached the limit {limit}."
            finally:
                states = len(self._graph.parents)
                depth = self._graph.depth
            if self._cut_off:
                with suppress(_CutOff):
                    found = self._restarting(partial(self._walk, depth))
        except KeyboardInterrupt as error:
            if isinstance(error, watchdog.Stuck):
                raise
            self._cut_off = "It was interrupted."
            self._is_interrupted = True
        return self._result(found, states, depth)

    def _restarting(self, search: Any) -> Replayed | None:
        while True:
            try:
                found: Replayed | None = search()
            except Untracked:
                self._begin()
            else:
                return found

    def _successors(self, state: State) -> list[State]:
        self._limits.check(1 - WALK_SHARE, self._graph)
        outcomes = self._system.outcomes
        moves = self._system.moves(state)
        return [after for move in moves for _, after in outcomes(state, move)]

    def _breadth_first(self) -> Replayed | None:
        for state in self._graph:
            if self._is_suspect(state):
                return self._confirm(self._graph.path_to(state))
        return None

    def _walk(self, depth: int) -> Replayed | None:
        """Try random runs within the bounds; they reach deeper, but not everywhere."""
        system = self._system
        rng = seeded(self._setup.bounds.seed, "walks")
        while True:
            self._walks += 1
            path = [system.first]
            while len(path) <= max(MIN_WALK_STEPS, WALK_DEPTH_FACTOR * depth):
                self._limits.check(1.0, self._graph)
                moves = list(system.moves(path[-1]))
                rng.shuffle(moves)
                outcomes = (rng.choice(system.outcomes(path[-1], x))[1] for x in moves)
                state = next((one for one in outcomes if one != path[-1]), None)
                if state is None:
                    break
                path.append(state)
                if self._is_suspect(state):
                    return self._confirm(self._shortened(path))

    def _shortened(self, path: list[State]) -> list[State]:
        """Leave out each step of a walk without which it still ends in a violation."""
        with suppress(_CutOff):
            for skipped in reversed(range(1, len(path) - 1)):
                shorter = path[:skipped]
                for key in self._keys(path[skipped:]):
                    steps = self._system.transitions(shorter[-1])
                    shorter += [step.after for step in steps if step.key == key]
                if self._is_suspect(shorter[-1]):
                    path = shorter
        return path

    def _keys(self, path: list[State]) -> list[str]:
        return [
            next(x.key for x in self._system.transitions(before) if x.after == after)
            for before, after in pairwise(path)
        ]

    def _is_suspect(self, state: State) -> bool:
        """Return whether a state violates a property, or may do so."""
        if any(own.crash for own in state.nodes):
            return True
        for claim, repaired in self._properties.items():
            if not fails(claim.verdict(state)):
                continue
            if claim.is_invariant or not self._tracking.arrivals:
                return True
            if fails_for_good(self._system, state, claim, repaired) is not None:
                return True
            self._limits.check(1.0, self._graph)
        return False

    def _confirm(self, path: list[State]) -> Replayed:
        """Repeat a suspect run on new nodes."""
        with suppress(Diverged):
            replayed = replay(self._setup, self._keys(path))
            if replayed.verdict is not None:
                return replayed
            if not self._tracking.arrivals:  # the messages in flight repaired a claim
                self._tracking.arrivals = True
                raise Untracked
        raise not_deterministic(self._setup.trial.protocol)

    def _result(self, found: Replayed | None, states: int, depth: int) -> Exploration:
        reached = frozenset().union(*(table.reached for table in self._tables))
        reasons = [self._cut_off, *self._doubts(reached)]
        if self._walks:
            reasons.insert(1, f"Random walks after that: {self._walks:,}.")
        if found and self._needs_inaccurate_clocks(found, reached):
            reasons = [self._describe_doubtful(found)]
            found = None
        return Exploration(
            bounds=self._setup.bounds,
            states=states,
            depth=depth,
            counterexample=found and Counterexample(self._setup, found),
            is_cut_off=bool(self._cut_off),
            reason=" ".join(filter(None, reasons)),
            not_modeled=tuple(self._not_modeled(reached)),
            never_reached=tuple(self._never_reached(reached)),
            is_interrupted=self._is_interrupted,
        )

    def _needs_inaccurate_clocks(
        self, run: Replayed, reached: frozenset[tuple[str, str]]
    ) -> bool:
        """Return whether a violation may be none under the trial's own faults."""
        chaos = self._setup.trial.chaos
        if self._knows_clocks:
            return False
        if ("clock", "read") in reached:
            return clocks.time_passes(run.steps)
        may_be_late = getattr(chaos, "pause", 0) or getattr(chaos, "clock", 0)
        return not may_be_late and not clocks.are_timers_punctual(run.steps)

    def _describe_doubtful(self, run: Replayed) -> str:
        assert run.verdict is not None
        steps = narration.describe(self._setup, run.steps)
        return "\n".join(
            [
                f"The property {run.verdict.claim!r} is violated if clocks disagree:",
                *(f"{number:3}. {step}" for number, step in enumerate(steps, 1)),
                CLOCK_ADVICE,
            ]
        )

    def _doubts(self, reached: frozenset[tuple[str, str]]) -> Iterator[str]:
        """Yield the reasons why the absence of a violation shows nothing."""
        protocol = self._setup.trial.protocol
        yield from (one.unsupported or one.undecided for one in self._properties)
        yield from (
            x.detail for x in false_passes.shared_state(protocol, self._class_state)
        )
        if sys.flags.optimize:
            yield "Python skips every assert: unset PYTHONOPTIMIZE, and do not pass -O."
        if self._global_state() != self._globals:
            yield "The nodes share a global or a closure: keep their state on self."
        if ("clock", "read") in reached and not self._knows_clocks:
            yield f"The protocol reads its clock, so time matters. {CLOCK_ADVICE}"
        groups = {group for group, _ in reached}
        if self._setup.bounds.calls and "ok" not in groups:
            yield "No call succeeded: raise the bounds."
        if self._cut_off:
            for name in sorted(name for group, name in reached if group == "opaque"):
                yield f"Equal states were not merged, as a {name} cannot be compared."

    def _not_modeled(self, reached: frozenset[tuple[str, str]]) -> Iterator[str]:
        trial = self._setup.trial
        bounds = self._setup.bounds
        yield from bounds.not_modeled()
        if ("clock", "read") in reached and bounds.until_s is None:
            yield "clock readings between two timers (see until_s)"
        if ("random", "drawn") in reached:
            yield "other random numbers (see seed)"
        if ("random", "extreme") in reached:
            yield "values of rng.random() that are not near 0 or 1, with any seed"
        if self._setup.workload.not_modeled:
            yield self._setup.workload.not_modeled
        if self._setup.adjacency is None and (bounds.joins or bounds.restarts):
            yield "joins through other contacts"
        if trial.plan or trial.aims:
            yield "the trial's plan"
        if any(self._properties.values()) and not self._setup.loses_messages:
            yield "for claims that messages repair, a message that never arrives"
        if ("property", "waits") in reached:
            yield "final reads that take time"
        yield "liveness of calls"

    def _never_reached(self, reached: frozenset[tuple[str, str]]) -> Iterator[str]:
        counts = coverage.count(self._setup.trial.protocol, (), [reached])
        for names in counts.values():
            yield from (name for name, runs in names.items() if not runs)
        for verb in self._setup.workload.verbs:
            if ("ok", verb) not in reached:
                yield f"a successful {verb}()"
