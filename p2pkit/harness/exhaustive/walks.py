"""Random walks: they reach deeper than a breadth-first search, but not everywhere.

With equal weights for all steps, every walk would make its calls first and then deliver
the messages about in order. So each walk draws its weights (swarm testing), and makes
some messages much slower than the rest. With each call or timeout other links may
become the slow ones, so that operations meet different majorities.

Source: A. Groce et al., "Swarm Testing", ISSTA 2012.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from contextlib import suppress
from itertools import product

from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.harness.exhaustive import clocks
from p2pkit.harness.exhaustive.explorer import Explorer
from p2pkit.harness.exhaustive.limits import CutOff, Limits
from p2pkit.harness.exhaustive.narration import decoded
from p2pkit.harness.exhaustive.node import Message
from p2pkit.harness.exhaustive.properties import fails
from p2pkit.harness.exhaustive.replay import Diverged, Replayed, replay
from p2pkit.harness.exhaustive.setup import Setup
from p2pkit.harness.exhaustive.system import Move, State, Transition
from p2pkit.harness.exhaustive.table import NodeTable

LENGTHS = 40, 70, 100
"""The numbers of steps after which a walk may end."""

WEIGHTS = {
    "call": (0.02, 0.05, 0.3),
    "timer": (0.001, 0.01, 0.1),
    "restart": (0.0, 0.02, 0.1),
    "crash": (0.003, 0.03, 0.1),
    "join": (0.03, 0.1, 0.5),
    "clock": (0.03, 0.1, 0.5),
    "hold": (0.03, 0.1, 0.5),
    "receive late": (0.01, 0.1),
}
"""The weights that a walk may give to all steps of a kind; a message has 1."""

SLOW = 0.003
"""The weight of a slow message."""

STALL_PROBABILITIES = 0.0, 0.1, 0.3
"""How many of a walk's steps may send only slow messages, whatever their links."""

FRESH_PROBABILITY = 0.75
"""How many walks give each call new arguments, which tell one write from another."""

NEW_LINKS_PROBABILITY = 0.85
"""How often a call or a timeout changes which links are slow."""

CATCH_UP_PROBABILITIES = 0.0, 0.0, 0.5
"""How many of a walk's slow messages may become fast with such a change."""

DUPLICATE_PROBABILITIES = 0.0, 0.0, 0.1, 0.3
"""How many of a walk's deliveries may leave a copy in flight."""

ISOLATION_PROBABILITY = 0.7
"""How often the slow links are those of one node."""

PUNCTUAL_PROBABILITY = 0.75
"""How many walks fire the timers of all nodes in the order of one clock."""


class _Weights:
    """The weights of the steps of one walk."""

    def __init__(self, rng: Rng, first: State) -> None:
        self._rng = rng
        self._started = list(first.nodes)  # to restart these would change little
        self._kinds = {kind: rng.choice(weights) for kind, weights in WEIGHTS.items()}
        self._slow_links = self._draw_links()
        self._catch_up = rng.choice(CATCH_UP_PROBABILITIES)
        self._stalls = rng.choice(STALL_PROBABILITIES)
        self._is_fresh = rng.random() < FRESH_PROBABILITY
        self._is_punctual = rng.random() < PUNCTUAL_PROBABILITY
        self._is_slow: dict[Message, bool] = {}
        self._now_s = 0.0
        self._due_s: dict[tuple[int, int], float] = {}  # by node and serial number

    def choose(self, state: State, moves: list[Move]) -> Move | None:
        """Return one of the steps, unless this walk takes none of them."""
        self._due_s = {
            (node, timer.serial): self._due_s.get(
                (node, timer.serial), self._now_s + timer.due_s - own.now_s
            )
            for node, own in enumerate(state.nodes)
            for timer in own.timers
        }
        next_s = min(self._due_s.values(), default=self._now_s)
        if self._is_punctual:
            moves = [x for x in moves if self._time_of(state, x) <= next_s + 1e-9]
        moves = [
            x for x in moves if x.kind != "restart" or self._has_run(state, x.node)
        ]
        if self._is_fresh:  # a workload lists the newest arguments last
            newest = {(x.node, x.stimulus[1]): x for x in moves if x.kind == "call"}
            moves = [x for x in moves if x.kind != "call"] + list(newest.values())
        kinds = [_kind_of(state, move) for move in moves]
        counts = Counter(kinds)
        weights = [
            self._kinds[kind] / counts[kind]
            if kind in WEIGHTS
            else self._speed_of(move)
            for kind, move in zip(kinds, moves, strict=True)
        ]
        if not any(weights):
            return None
        return self._rng.choices(moves, weights)[0]

    def note(self, step: Transition) -> None:
        """Adapt the weights to a step that was taken."""
        rng = self._rng
        before, move, reaction, after = step
        self._now_s = self._time_of(before, move)
        if move.kind == "restart":
            self._started[move.node] = after.nodes[move.node]
        is_new_round = _kind_of(before, move) in ("call", "timer")
        if is_new_round and rng.random() < NEW_LINKS_PROBABILITY:
            self._slow_links = self._draw_links(move.node)
            self._is_slow = {
                message: is_slow and rng.random() >= self._catch_up
                for message, is_slow in self._is_slow.items()
            }
        if reaction is not None and reaction.sent:
            # Lone messages, mostly replies, are many: few operations would get through.
            probability = self._stalls if len(reaction.sent) > 1 else self._stalls / 4
            stalls = rng.random() < probability
            for message in reaction.sent:
                self._is_slow[message] = stalls or message[:2] in self._slow_links

    def _has_run(self, state: State, node: int) -> bool:
        return state.nodes[node] is not self._started[node]

    def _draw_links(self, active: int | None = None) -> set[tuple[int, int]]:
        """Return the links of a node that is not `active`, or a quarter of all."""
        nodes = range(len(self._started))
        links = product(nodes, nodes)
        others = [node for node in nodes if node != active]
        if others and self._rng.random() < ISOLATION_PROBABILITY:
            isolated = self._rng.choice(others)
            return {link for link in links if isolated in link}
        return {link for link in links if self._rng.random() < 1 / 4}

    def _time_of(self, state: State, move: Move) -> float:
        if move.kind != "timer":
            return self._now_s
        timer = state.nodes[move.node].timers[move.stimulus[1]]
        return self._due_s[move.node, timer.serial]

    def _speed_of(self, move: Move) -> float:
        if move.kind != "receive":
            return 1.0
        _, sender, data = move.stimulus
        return SLOW if self._is_slow.get((sender, move.node, data)) else 1.0


def _kind_of(state: State, move: Move) -> str:
    if move.kind != "timer":
        return move.kind
    timer = state.nodes[move.node].timers[move.stimulus[1]]
    return "timer" if timer.delay_s else "immediate"


class Walker(Explorer):
    """Takes one random walk after the other; `walks` counts them.

    It makes its own duplicates, as a network that keeps every message slows it down.
    """

    def __init__(self, setup: Setup, tables: list[NodeTable], limits: Limits) -> None:
        single = setup.bounds._replace(duplicates=False)
        super().__init__(setup.within(single), tables, limits)
        self.setup = setup
        self.walks = 0

    def _visit(self) -> Iterator[Replayed | None]:
        while True:
            self.walks += 1
            for table in self.system.tables:
                table.forget()
            self._reset()
            steps = list(self._walk(seeded(self.setup.bounds.seed, "walk", self.walks)))
            is_suspect = steps and self._is_suspect(steps[-1].after)
            yield self._confirmed(self._shortened(steps)) if is_suspect else None

    def _walk(self, rng: Rng) -> Iterator[Transition]:
        """Yield the steps of a walk, which ends at once if it breaks an invariant."""
        system = self.system
        state = system.first
        if not self._is_assumed(state):
            return
        weights = _Weights(rng, state)
        copies = rng.choice(DUPLICATE_PROBABILITIES) * self.setup.bounds.duplicates
        invariants = [claim for claim in self.properties if claim.is_invariant]
        for _ in range(rng.choice(LENGTHS)):
            if (move := weights.choose(state, list(system.moves(state)))) is None:
                return
            if move.kind == "receive" and rng.random() < copies:
                move = move._replace(network=state.network)
            step = Transition(state, move, *rng.choice(system.outcomes(state, move)))
            if not self._is_assumed(step.after):
                continue
            weights.note(step)
            state = step.after
            yield step
            has_crashed = any(own.crash for own in state.nodes)
            if has_crashed or any(
                fails(invariant.verdict(state)) for invariant in invariants
            ):
                return

    def _confirmed(self, steps: list[Transition]) -> Replayed | None:
        """Return the run if new nodes repeat it; a property may have changed these."""
        with suppress(Diverged):
            replayed = replay(self.setup, [step.key for step in steps])
            if replayed.verdict is not None:
                return replayed
        return None

    def _shortened(self, steps: list[Transition]) -> list[Transition]:
        """Leave out steps for as long as the rest still leads to a violation."""
        is_punctual = clocks.are_timers_punctual(steps)
        with suppress(CutOff):
            while len(steps) > 1 and self._is_suspect(steps[-1].before):
                self._limits.check()
                steps = steps[:-1]
            # First the other steps, as each takes its messages with it.
            for skips_messages in (True, False, False):
                for index in reversed(range(len(steps))):
                    self._limits.check()
                    if skips_messages and steps[index].move.kind == "receive":
                        continue
                    shorter = self._without(steps, index)
                    if not (shorter and self._is_suspect(shorter[-1].after)):
                        continue
                    if not is_punctual or clocks.are_timers_punctual(shorter):
                        steps = shorter
        return steps

    def _without(self, steps: list[Transition], index: int) -> list[Transition]:
        """Return a run without one step, and without the steps that depend on it."""
        shorter = steps[:index]
        state = steps[index].before
        for wanted in steps[index + 1 :]:
            step = self._most_like(wanted, state)
            if step is not None and self._is_assumed(step.after):
                shorter.append(step)
                state = step.after
        return shorter

    def _most_like(self, wanted: Transition, state: State) -> Transition | None:
        """Return the same step from another state, or one with other details.

        Without an earlier step, ids and ballots in the later messages may change.
        """
        subject = self._subject(wanted.before, wanted.move)
        alike = [
            move
            for move in self.system.moves(state)
            if move[:2] == wanted.move[:2] and self._subject(state, move) == subject
        ]
        same = [move for move in alike if move.stimulus == wanted.move.stimulus]
        for move in same or alike[-1:]:
            leaves_copy = wanted.move.network == wanted.before.network
            taken = move._replace(network=state.network) if leaves_copy else move
            for outcome in self.system.outcomes(state, taken):
                if (
                    step := Transition(state, taken, *outcome)
                ).choices == wanted.choices:
                    return step
        return None

    def _subject(self, state: State, move: Move) -> Hashable:
        kind, *details = move.stimulus
        if kind == "receive":
            message_type: object = type(decoded(self.setup, details[1]))
            return details[0], message_type
        if kind == "timer":
            return state.nodes[move.node].timers[details[0]].name
        return details[0] if kind == "call" else None
