"""Model checking: every interleaving of a few joins and failures on a small ring.

Tests sample some runs, and proofs cover a model of the protocol. This module explores
*all* runs of the protocol itself, on rings small enough to enumerate: starting from an
ideal ring, it takes every enabled step from every new state. It checks in each state
that there is still exactly one ring, and at the end that every state can be repaired. A
violation is reported with a shortest counterexample.

A step is one *exchange*: the atomic delivery of a request and its reply. A request
times out only if the peer is dead. Zave's proofs make both assumptions too. Steps of
all nodes interleave in every order, with up to `at_once` concurrent joins and repairs.

Source: P. Zave, "Using Lightweight Modeling to Understand Chord", ACM SIGCOMM CCR
42(2), 2012, which found that no published version was correct.
"""

from __future__ import annotations

import io
import pickle
import random  # noqa: TID251  # the port wants a generator; this one is none
from array import array
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import blake2b
from operator import attrgetter
from types import CellType, CodeType, FunctionType
from typing import Any, NamedTuple

from p2pkit import core
from p2pkit.core import Address, Contact, Event, LocalProtocolError, Requests
from p2pkit.observe.ring import cycles_of

MODEL_SETTINGS = {
    "id_bits": 4, "hashed_ids": False, "resend_s": 1.0, "timeout_s": 1.0,
    "stabilize_s": 1e3, "fix_fingers_s": 1e12, "replicate_s": 1e12, "rejoin": False,
}  # fmt: skip
"""Settings that reduce repair to stabilization: fingers and replicas affect routing and
storage, but never the structure of the ring."""


# The invariants of a ring, and the ideal state that repair must reach.
#
# They use only routing state, so they apply to any protocol with successors.
# Source: P. Zave, "Reasoning about Identifier Spaces: How to Make Chord Correct", IEEE
# TSE 43(12), 2017, section 4: the properties of a ring.


class MemberState(NamedTuple):
    """A member's successors and predecessor, by name; they may include dead nodes."""

    name: str
    id: int
    successors: tuple[str, ...]
    predecessor: str | None


Ring = tuple[MemberState, ...]
"""All live members, sorted by id."""

Step = tuple[str, ...]
"""A transition: its kind, followed by the names of the nodes involved."""


class TraceStep(NamedTuple):
    """One step of a counterexample, and the ring after it."""

    step: Step
    ring: Ring
    gone: frozenset[str]

    def __str__(self) -> str:
        word, *names = self.step
        return f"{word} {' to '.join(names)}".strip()


@dataclass(frozen=True)
class Violation:
    """A violated property, with a shortest counterexample."""

    reason: str
    story: tuple[TraceStep, ...]


@dataclass
class Exploration:
    """The result of a model check; true if it is complete and found no violation."""

    layout: str
    states: int = 0
    transitions: int = 0  # steps between them
    spared: int = 0  # failures skipped because the assumption forbids them
    complete: bool = False  # false if `limit` or a violation ended the search
    violation: Violation | None = None  # the first one found, by a shortest path

    def __str__(self) -> str:
        seen = f"{self.layout}: {self.states:,} states, {self.transitions:,} steps"
        if self.violation:
            return f"{seen}; violation: {self.violation.reason}"
        return f"{seen}; {'all in order' if self.complete else 'not all there are'}"

    def __bool__(self) -> bool:
        return self.complete and self.violation is None


def explore(
    protocol: type[Any],
    layout: str = "SSSN",
    events: int = 3,
    spares: bool = True,
    at_once: int = 2,
    limit: int = 1_000_000,
    **settings: Any,
) -> Exploration:
    """Model check a small ring: every interleaving of joins, failures and repair.

    Parameters
    ----------
    protocol : type
        `Chord`, its naive version, or your own class with the same routing state.
    layout : str
        The nodes, clockwise: ``S`` for a stable member, ``F`` for one that may fail at
        any time, ``N`` for a newcomer that may join at any time and then fail. The
        members start as an ordered ring. Zave's proof requires r + 1 stable members for
        successor lists of length r.
    events : int
        Maximum joins and failures per run.
    spares : bool
        Whether failures that leave a member without a living successor in its list are
        left out, as Zave's proof assumes. A protocol without lists has no spares.
    at_once : int
        Maximum concurrent joins and repair rounds. Failures and the handling of
        notifications interleave with them without limit.
    limit : int
        Maximum number of states to explore.
    **settings
        Protocol settings that override those in `MODEL_SETTINGS`.

    Raises
    ------
    LocalProtocolError
        If the layout has other letters, or the initial ring does not stabilize.
    """
    if set(layout) - set("SFN") or "S" not in layout:
        reason = f"a layout is made of S, F and N, with at least one S: {layout!r}"
        raise LocalProtocolError(reason)
    config = protocol.Config.of(**{**MODEL_SETTINGS, **settings})
    play = RingModel(protocol, config, layout, at_once, spares)
    return _Search(play, layout).run(play.initial_state(events), limit)


class _Search:
    """A breadth-first search of the state space, so counterexamples are shortest."""

    def __init__(self, play: RingModel, layout: str) -> None:
        self.model, self.result = play, Exploration(layout)
        self.states: list[RingState] = []
        self.numbers: dict[RingState, int] = {}
        self.parents: list[tuple[int, Step]] = []  # (parent, step) of each state
        self.repaired: list[array[int]] = []  # each state's predecessors by repair
        self.ideal: list[int] = []

    def run(self, first: RingState, limit: int) -> Exploration:
        """Expand states until all are visited or a violation is found."""
        self._visit(first, -1, ("begin",))
        at = 0
        while at < len(self.states) < limit and not self._has_violation():
            for step in self.model.steps(self.states[at]):
                self.result.transitions += 1
                self._visit(self.model.apply_step(self.states[at], step), at, step)
                if self._has_violation():
                    break
            at += 1
        self.result.states, self.result.spared = len(self.states), self.model.spared
        if at == len(self.states) and not self._has_violation():
            self.result.complete = True
            self._find_unrepairable()
        return self.result

    def _has_violation(self) -> bool:
        return self.result.violation is not None

    def _visit(self, world: RingState, parent: int, step: Step) -> None:
        number = self.numbers.setdefault(world, len(self.states))
        if number == len(self.states):
            self.states.append(world)
            self.parents.append((parent, step))
            self.repaired.append(array("l"))
            ring, alive = self.model.ring(world), self.model.alive(world)
            if is_ideal(ring, alive):
                self.ideal.append(number)
            if reason := broken_invariant(ring, alive):
                self.result.violation = Violation(reason, self._counterexample(number))
        if step[0] not in ("begin", "join", "fail"):
            self.repaired[number].append(parent)

    def _find_unrepairable(self) -> None:
        """Look for a state from which no sequence of repairs reaches an ideal ring."""
        repairable, todo = set(self.ideal), list(self.ideal)
        while todo:
            for parent in self.repaired[todo.pop()]:
                if parent not in repairable:
                    repairable.add(parent)
                    todo.append(parent)
        for number in range(len(self.states)):
            if number not in repairable:
                reason = "no repair ever leads back to a ring in order"
                self.result.violation = Violation(reason, self._counterexample(number))
                return

    def _counterexample(self, number: int) -> tuple[TraceStep, ...]:
        moments = []
        while number >= 0:
            parent, step = self.parents[number]
            moments.append(self.model.trace_step(step, self.states[number]))
            number = parent
        return tuple(reversed(moments))


# A node for model checking: the real protocol object as an untimed state machine.
#
# A simulation samples one random order of events. Trying *all* orders requires
# backtracking and detecting repeated states. So a node is pickled after each call,
# including its pending callbacks, and its states are numbered; states that differ only
# in timestamps are merged. Each (state, stimulus) transition is computed once, by
# running the protocol, and then cached.

PERIODIC_MIN_S = 100.0
"""Timers with a longer delay count as the periodic repair; shorter ones are timeouts of
requests."""

DERIVED_ATTRS = frozenset({"_routes"})
"""Cached attributes that are derived from others, and so are not part of a state."""


class Reaction(NamedTuple):
    """A node's response to one input: its next state's number and the messages sent."""

    state: int
    sent: tuple[tuple[Address, Any], ...]


class NeighborTables(NamedTuple):
    """A node's neighbor ids in one state, and whether it has a repair scheduled."""

    successors: tuple[int, ...]
    predecessor: int | None
    repairs: bool


class CountingRandom(random.Random):
    """A deterministic stand-in for a generator; each node draws distinct numbers."""

    def __init__(self, node: int, next_drawn: int | None = None) -> None:
        super().__init__(0)
        self.first = node << 16
        self.next = self.first if next_drawn is None else next_drawn

    def __reduce__(self) -> Any:
        return CountingRandom, (self.first >> 16, self.next)

    def rewind(self) -> None:
        """Restart the number sequence; safe once no earlier number is still in use."""
        self.next = self.first

    def random(self) -> float:
        return 0.5

    def getrandbits(self, k: int, /) -> int:
        """Return the next number, truncated to `k` bits."""
        self.next += 1
        return (self.next - 1) % (1 << k)


@dataclass(slots=True, eq=False)
class ModelTimer:
    """A scheduled callback that fires only when the model checker chooses."""

    due_s: float
    delay_s: float
    call: Callable[[], None] | None

    def cancel(self) -> None:
        self.call = None


class ModelContext:
    """The `Context` of one model-checked node; it only records sends and timers."""

    def __init__(self, me: Contact, number: int) -> None:
        self.me, self.rng, self.clock_s = me, CountingRandom(number), 0.0
        self.timers: list[ModelTimer] = []
        self.outbox: list[tuple[Address, Any]] = []

    def now(self) -> float:
        """Return the node's local time, which advances when its timers fire."""
        return self.clock_s

    def send(self, to: Address, message: Any) -> None:
        """Queue a message in the outbox."""
        self.outbox.append((to, message))

    def after(self, delay_s: float, call: Callable[[], None]) -> ModelTimer:
        timer = ModelTimer(self.clock_s + delay_s, delay_s, call)
        self.timers.append(timer)
        return timer

    def emit(self, event: Event) -> None:
        """Discard the event: properties are checked on the routing state."""

    def advance(self, seconds: float) -> None:
        """Advance the clock and fire the timers that are due, except periodic ones.

        All fire at the end of the interval, so requests they start do not time out.
        """
        self.clock_s += seconds
        while due := [one for one in self.timers if _is_due(one, self.clock_s)]:
            self.fire(min(due, key=lambda one: one.due_s))

    def fire(self, timer: ModelTimer) -> None:
        """Fire one timer."""
        self.timers.remove(timer)
        self.clock_s = max(self.clock_s, timer.due_s)
        if timer.call is not None:
            timer.call()

    def repair_timer(self) -> ModelTimer | None:
        """Return the next periodic repair timer, if there is one."""
        long = [one for one in self.timers if one.call and one.delay_s > PERIODIC_MIN_S]
        return min(long, key=lambda one: one.due_s, default=None)


class NodeMachine:
    """One node as a state machine: its numbered states and cached transitions.

    The protocol must have a repair period above `PERIODIC_MIN_S` and time requests out
    after `timeout_s`. `number`, 1 to 65,535, makes its random numbers distinct from
    others'.
    """

    def __init__(
        self, protocol: type[Any], config: Any, me: Contact, number: int
    ) -> None:
        self.me, self.timeout_s = me, config.timeout_s + 0.01
        self.pickles = [_pickle_state(protocol(ModelContext(me, number), config))]
        self.tables = [NeighborTables((), None, repairs=False)]
        self._numbers: dict[bytes, int] = {}
        self._reactions: dict[tuple[Any, ...], Reaction] = {}

    def react(self, state: int, *stimulus: Any) -> Reaction:
        """Return the node's next state and sent messages for one input (stimulus).

        A stimulus is ``"bootstrap"`` with addresses, ``"receive"`` with sender and
        message, ``"repair"``, or ``"time-out"`` (all awaited peers are dead).
        """
        asked = (state, *stimulus)
        if asked not in self._reactions:
            self._reactions[asked] = self._compute(state, stimulus)
        return self._reactions[asked]

    def _compute(self, state: int, stimulus: tuple[Any, ...]) -> Reaction:
        node = pickle.loads(self.pickles[state])  # pickled by this process itself
        context: ModelContext = node.ctx
        match stimulus:
            case "bootstrap", addresses:
                node.bootstrap(addresses)
            case "receive", sender, message:
                with suppress(core.RemoteProtocolError):  # as a driver does
                    node.receive(sender, message)
            case ("time-out",):
                context.advance(self.timeout_s)
            case ("repair",):
                context.advance(self.timeout_s)  # expires answered requests
                context.rng.rewind()
                timer = context.repair_timer()
                assert timer is not None, f"{self.me} has no repair to do"
                context.fire(timer)
        context.advance(0.0)
        sent, context.outbox = tuple(context.outbox), []
        return Reaction(self._state_number(node), sent)

    def _state_number(self, node: Any) -> int:
        mark = _fingerprint(node)
        if mark not in self._numbers:
            self._numbers[mark] = len(self.pickles)
            self.pickles.append(_pickle_state(node))
            self.tables.append(_tables(node))
        return self._numbers[mark]


def _is_due(timer: ModelTimer, upto_s: float) -> bool:
    return timer.delay_s <= PERIODIC_MIN_S and timer.due_s <= upto_s


def _tables(node: Any) -> NeighborTables:
    edges = [(edge.kind, edge.to.id) for edge in node.neighbors()]
    after = tuple(to for kind, to in edges if kind == "successor")
    before = next((to for kind, to in edges if kind == "predecessor"), None)
    return NeighborTables(after, before, node.ctx.repair_timer() is not None)


_CODE_OBJECTS: dict[int, tuple[CodeType, dict[str, Any]]] = {}
"""Code and globals of nested functions, which pickle cannot name, by id of the code."""


class _ClosurePickler(pickle.Pickler):
    """A pickler that also handles nested functions and their closures."""

    def reducer_override(self, obj: Any) -> Any:
        if isinstance(obj, CellType):
            return _new_cell, (), obj.cell_contents, None, None, _fill_cell
        if isinstance(obj, FunctionType) and "<" in obj.__qualname__:
            key = id(obj.__code__)
            _CODE_OBJECTS[key] = obj.__code__, obj.__globals__
            return _make_function, (key, obj.__defaults__, obj.__closure__)
        return NotImplemented


class _Fingerprint(_ClosurePickler):
    """A pickler by value: equal objects give equal bytes, whether shared or not."""

    fast = True  # no memo, so no back-references

    def __init__(self, buffer: io.BytesIO) -> None:
        super().__init__(buffer, protocol=5)
        self.visited: dict[int, int] = {}  # objects that may be part of a cycle

    def persistent_id(self, obj: Any) -> Any:
        kind = type(obj)
        if kind in _PLAIN_TYPES:
            return None
        if kind is float:
            return "time"
        if kind is ModelContext:
            return "port"
        if hasattr(obj, "__dict__") or kind is CellType:
            if id(obj) in self.visited:
                return self.visited[id(obj)]
            self.visited[id(obj)] = len(self.visited)
        return None

    def reducer_override(self, obj: Any) -> Any:
        if type(obj) is Requests:
            # Its queue also holds answered requests until a timer fires.
            return tuple, (list(obj._pending.items()),)
        if isinstance(obj, type | FunctionType | CellType):
            return super().reducer_override(obj)
        if type(obj).__reduce__ is _DEFAULT_REDUCE and hasattr(obj, "__dict__"):
            kept = [one for one in vars(obj).items() if one[0] not in DERIVED_ATTRS]
            return type(obj), (), kept, None, None, _fill_cell
        return NotImplemented


_DEFAULT_REDUCE: Any = object.__reduce__
_PLAIN_TYPES = {str, bytes, int, bool, type(None), tuple, list, dict, set, type}


def _pickle_state(node: Any) -> bytes:
    buffer = io.BytesIO()
    _ClosurePickler(buffer, protocol=5).dump(node)
    return buffer.getvalue()


def _fingerprint(node: Any) -> bytes:
    """Return a 16-byte hash that is equal for states differing only in timestamps.

    Equivalent states may still hash differently; that costs time but misses nothing.
    """
    buffer = io.BytesIO()
    _Fingerprint(buffer).dump((node, node.ctx.repair_timer() is not None))
    return blake2b(buffer.getbuffer(), digest_size=16).digest()


def _new_cell() -> CellType:
    return CellType()


def _fill_cell(cell: CellType, contents: Any) -> None:
    cell.cell_contents = contents


def _make_function(
    key: int, defaults: tuple[Any, ...] | None, closure: tuple[CellType, ...] | None
) -> FunctionType:
    code, names = _CODE_OBJECTS[key]
    return FunctionType(code, names, code.co_name, defaults, closure)


# A small ring for model checking: its nodes, and the steps enabled in each state.
#
# In-flight requests form a set, not a queue: any of them may arrive next. Nodes are
# `NodeMachine`s, so a global state is a few numbers plus the in-flight requests, and
# taking a step is mostly a cache lookup.

SETTLE_ROUNDS = 12
"""Repair rounds allowed for the initial ring to stabilize."""

NOT_JOINED, DEAD = -1, -2
"""Sentinel state numbers: the node has not joined yet, or has failed."""


class PendingRequest(NamedTuple):
    """An in-flight request, with the indexes of its sender and recipient."""

    asker: int
    to: int
    request: Any


class RingState(NamedTuple):
    """A global state: each node's state number, and all in-flight requests."""

    nodes: tuple[int, ...]
    flights: tuple[PendingRequest, ...]
    busy: frozenset[int]  # nodes that are joining or repairing
    left: int  # remaining joins and failures


class RingModel:
    """The transition system of a small ring: its nodes and their possible steps."""

    def __init__(
        self, protocol: type[Any], config: Any, layout: str, at_once: int, spares: bool
    ) -> None:
        self.max_busy, self.spares, self.spared = at_once, spares, 0
        gap = (1 << config.id_bits) // len(layout)
        addresses = [(f"127.0.0.{at + 1}", 6881) for at in range(len(layout))]
        self.contacts = [Contact(at * gap, one) for at, one in enumerate(addresses)]
        self.names = [f"{letter}{at}" for at, letter in enumerate(layout)]
        self.machines = [
            NodeMachine(protocol, config, me, at)
            for at, me in enumerate(self.contacts, start=1)
        ]
        self.index_of = {me.address: at for at, me in enumerate(self.contacts)}
        self.by_id = {me.id: self.names[at] for at, me in enumerate(self.contacts)}

    def initial_state(self, events: int) -> RingState:
        """Return the initial state: members join in turn and the ring stabilizes."""
        count = len(self.names)
        world = RingState((NOT_JOINED,) * count, (), frozenset(), count)
        members = [at for at, name in enumerate(self.names) if name[0] != "N"]
        for at in members:
            world = self.settle(self.apply_step(world, ("join", self.names[at])), 3)
        world = self.settle(world, SETTLE_ROUNDS)
        ring = self.ring(world)
        if len(ring) < len(members) or not is_ideal(ring, self.alive(world)):
            reason = f"the initial ring {ring} did not stabilize; start with more nodes"
            raise LocalProtocolError(reason)
        return world._replace(left=events)

    def settle(self, world: RingState, rounds: int) -> RingState:
        """Run `rounds` repair rounds on every member, one member at a time."""
        for _ in range(rounds):
            for name in self.names:
                world = self._drain(world)
                if ("repair", name) in self.repairs(world):
                    world = self.apply_step(world, ("repair", name))
        return self._drain(world)

    def _drain(self, world: RingState) -> RingState:
        while steps := list(self.reply_steps(world)):
            world = self.apply_step(world, steps[0])
        return world

    # --- enabled steps ------------------------------------------------------------

    def steps(self, world: RingState) -> Iterator[Step]:
        """Yield every step that is enabled in a state."""
        yield from self.reply_steps(world)
        if len(world.busy) < self.max_busy:
            yield from self.repairs(world)
        if world.left:
            yield from self.events(world)

    def reply_steps(self, world: RingState) -> Iterator[Step]:
        """Yield exchanges, and timeouts of nodes that wait only for dead peers."""
        waiting, reachable = set(), set()
        for number, (asker, to, _) in enumerate(world.flights):
            waiting.add(asker)
            if world.nodes[to] >= 0:
                reachable.add(asker)
                yield "exchange", self.names[asker], self.names[to], str(number)
        for asker in sorted(waiting - reachable):
            yield "time-out", self.names[asker]

    def repairs(self, world: RingState) -> list[Step]:
        """Return the repair steps of the nodes that have no request in flight."""
        waiting = {one.asker for one in world.flights}
        return [
            ("repair", self.names[at])
            for at, state in enumerate(world.nodes)
            if state >= 0
            and at not in waiting
            and self.machines[at].tables[state].repairs
        ]

    def events(self, world: RingState) -> Iterator[Step]:
        """Yield the joins and failures that can happen."""
        for at, name in enumerate(self.names):
            if name[0] == "N" and world.nodes[at] == NOT_JOINED:
                if len(world.busy) < self.max_busy:
                    yield "join", name
            elif name[0] != "S" and world.nodes[at] >= 0:
                if self.spares and self._strands_member(world, at):
                    self.spared += 1
                else:
                    yield "fail", name

    def _strands_member(self, world: RingState, victim: int) -> bool:
        """Return whether this failure would leave a member without a live successor."""
        name = self.names[victim]
        alive = self.alive(world) - {name}
        others = [one for one in self.ring(world) if one.name != name]
        return any(first_alive(one, alive) is None for one in others)

    # --- transitions --------------------------------------------------------------

    def apply_step(self, world: RingState, step: Step) -> RingState:
        """Return the state after a step."""
        at = self.names.index(step[1])
        others = tuple(one for one in world.flights if one.asker != at)
        match step[0]:
            case "join":
                first = [i for i, state in enumerate(world.nodes) if state >= 0][:1]
                through = tuple(self.contacts[i].address for i in first)
                world = world._replace(left=world.left - 1, busy=world.busy | {at})
                world = self._with_state(world, at, 0)
                world = self._apply_input(world, at, "bootstrap", through)
            case "fail":
                world = world._replace(flights=others, left=world.left - 1)
                world = self._with_state(world, at, DEAD)
            case "exchange":
                world = self._exchange(world, int(step[3]))
            case "time-out":
                world = world._replace(flights=others)
                world = self._apply_input(world, at, "time-out")
            case "repair":
                world = world._replace(busy=world.busy | {at})
                world = self._apply_input(world, at, "repair")
        waiting = {one.asker for one in world.flights}
        return world._replace(busy=world.busy & waiting)

    def _exchange(self, world: RingState, number: int) -> RingState:
        asker, to, request = world.flights[number]
        flights = world.flights[:number] + world.flights[number + 1 :]
        ours, theirs = self.contacts[asker].address, self.contacts[to].address
        state, sent = self.machines[to].react(world.nodes[to], "receive", ours, request)
        world = self._with_state(world._replace(flights=flights), to, state)
        answers = [one for one in sent if one[0] == ours and one[1].tid == request.tid]
        world = self._send(world, to, [one for one in sent if one not in answers])
        for _, answer in answers:
            world = self._apply_input(world, asker, "receive", theirs, answer)
        return world

    def _apply_input(self, world: RingState, at: int, *stimulus: Any) -> RingState:
        state, sent = self.machines[at].react(world.nodes[at], *stimulus)
        return self._send(self._with_state(world, at, state), at, sent)

    def _with_state(self, world: RingState, at: int, state: int) -> RingState:
        return world._replace(nodes=(*world.nodes[:at], state, *world.nodes[at + 1 :]))

    def _send(self, world: RingState, asker: int, sent: Any) -> RingState:
        new = [PendingRequest(asker, self.index_of[to], what) for to, what in sent]
        # Sort into a canonical order, since any request may be delivered first.
        order = attrgetter("asker", "to", "request.tid")
        return world._replace(flights=tuple(sorted([*world.flights, *new], key=order)))

    # --- inspection ---------------------------------------------------------------

    def alive(self, world: RingState) -> frozenset[str]:
        """Return the names of the live nodes."""
        pairs = zip(self.names, world.nodes, strict=True)
        return frozenset(name for name, state in pairs if state >= 0)

    def ring(self, world: RingState) -> Ring:
        """Return each member's neighbors; a node without a successor has not joined."""
        found = []
        for at, state in enumerate(world.nodes):
            me, tables = self.contacts[at], self.machines[at].tables[max(state, 0)]
            if state >= 0 and tables.successors:
                after = tuple(self.by_id[one] for one in tables.successors)
                before = tables.predecessor
                name = None if before is None else self.by_id[before]
                found.append(MemberState(self.names[at], me.id, after, name))
        return tuple(found)

    def trace_step(self, step: Step, world: RingState) -> TraceStep:
        """Return a step and its resulting ring, as an entry of a counterexample."""
        pairs = zip(self.names, world.nodes, strict=True)
        gone = frozenset(name for name, state in pairs if state == DEAD)
        return TraceStep(step[:3], self.ring(world), gone)


def first_alive(place: MemberState, alive: frozenset[str]) -> str | None:
    """Return the first of a member's successors that is alive."""
    return next((name for name in place.successors if name in alive), None)


def broken_invariant(ring: Ring, alive: frozenset[str]) -> str:
    """Return a description of the violated ring invariant, or "" if all hold.

    Every member has a live successor; following the first live successors leads to a
    single cycle; and that cycle goes around the id space exactly once.

    Examples
    --------
    >>> ring = MemberState("a", 1, ("b",), "b"), MemberState("b", 5, ("c",), "a")
    >>> broken_invariant(ring, frozenset("ab"))
    'b has no living successor'
    """
    following: dict[str, str] = {}
    members = {one.name: one.id for one in ring}
    for one in ring:
        if (after := first_alive(one, alive)) is None:
            return f"{one.name} has no living successor"
        if after not in members:
            return f"{one.name} follows {after}, which is no member"
        following[one.name] = after
    circles = cycles_of(following)
    if len(circles) > 1:
        return "there are two rings: " + " and ".join(map(_format_cycle, circles))
    circle = circles[0] if circles else []
    turns = sum(members[following[name]] <= members[name] for name in circle)
    if turns > 1:
        return f"the ring goes around {turns} times: {_format_cycle(circle)}"
    return ""


def is_ideal(ring: Ring, alive: frozenset[str]) -> bool:
    """Return whether every member has the correct successor and predecessor."""
    names = [one.name for one in ring]
    return all(
        one.successors[0] == names[(at + 1) % len(names)]
        and one.successors[0] in alive
        and one.predecessor == names[at - 1]
        for at, one in enumerate(ring)
    )


def _format_cycle(circle: list[str]) -> str:
    return " -> ".join([*circle, circle[0]])
