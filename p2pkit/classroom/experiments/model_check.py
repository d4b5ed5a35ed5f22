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

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from operator import attrgetter
from typing import Any, NamedTuple

from p2pkit.core import Address, Contact, LocalProtocolError, Requests
from p2pkit.harness.exhaustive.fingerprint import Fingerprinter
from p2pkit.harness.exhaustive.graph import BreadthFirst
from p2pkit.harness.exhaustive.node import Input, ModelNode, NodeSpec
from p2pkit.harness.exhaustive.randomness import ModelRandom
from p2pkit.harness.exhaustive.table import NodeState, NodeTable
from p2pkit.introspection.own_settings import OwnSettings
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
        summary = f"{self.layout}: {self.states:,} states, {self.transitions:,} steps"
        if self.violation:
            return f"{summary}; violation: {self.violation.reason}"
        return f"{summary}; {'all in order' if self.complete else 'not all there are'}"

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
    model = RingModel(protocol, config, layout, at_once, spares)
    return _Search(model, model.initial_state(events)).run(layout, limit)


class _Search:
    """A search for a broken ring, and then for one that cannot be repaired."""

    def __init__(self, model: RingModel, first: RingState) -> None:
        self.model = model
        self.graph = BreadthFirst(first, self._successors)
        # For each state, those from which one step of repair leads to it
        self.repaired_from: dict[RingState, list[RingState]] = defaultdict(list)

    def run(self, layout: str, limit: int) -> Exploration:
        """Visit states until all are seen, or one is broken."""
        result = Exploration(layout)
        ideal = []
        for world in self.graph:
            ring = self.model.ring(world)
            alive = self.model.alive(world)
            if is_ideal(ring, alive):
                ideal.append(world)
            if reason := broken_invariant(ring, alive):
                result.violation = self._violation(reason, world)
            if reason or len(self.graph.parents) >= limit:
                break
        else:
            result.violation = self._find_unrepairable(ideal)
            result.complete = True
        result.states = len(self.graph.parents)
        result.spared = self.model.spared
        result.transitions = self.graph.transitions
        return result

    def _successors(self, world: RingState) -> Iterator[RingState]:
        for step in self.model.steps(world):
            after = self.model.apply_step(world, step)
            if step[0] not in ("join", "fail"):
                self.repaired_from[after].append(world)
            yield after

    def _find_unrepairable(self, ideal: list[RingState]) -> Violation | None:
        """Look for a state from which no sequence of repairs reaches an ideal ring."""
        repairable = set(ideal)
        todo = list(ideal)
        while todo:
            for parent in self.repaired_from[todo.pop()]:
                if parent not in repairable:
                    repairable.add(parent)
                    todo.append(parent)
        reason = "no repair ever leads back to a ring in order"
        lost = (world for world in self.graph.parents if world not in repairable)
        return next((self._violation(reason, world) for world in lost), None)

    def _violation(self, reason: str, last: RingState) -> Violation:
        model = self.model
        path = self.graph.path_to(last)
        story = [model.trace_step(("begin",), path[0])]
        for before, after in pairwise(path):
            steps = model.steps(before)
            step = next(x for x in steps if model.apply_step(before, x) == after)
            story.append(model.trace_step(step, after))
        return Violation(reason, tuple(story))


# A node of a ring: the harness's `ModelNode`, with two kinds of timers as steps.
#
# Repair is unbounded here, so the states are finite only if they forget the time. That
# is right for a protocol whose ring does not depend on its timestamps.

PERIODIC_MIN_S = 100.0
"""Timers with a longer delay count as the periodic repair; shorter ones are timeouts of
requests."""


class Reaction(NamedTuple):
    """A node's response to one input: its next state's number and the messages sent."""

    state: int
    sent: tuple[tuple[Address, Any], ...]


class NeighborTables(NamedTuple):
    """A node's neighbor ids in one state, and whether it has a repair scheduled."""

    successors: tuple[int, ...]
    predecessor: int | None
    repairs: bool


class _NoJitter(ModelRandom):
    def random(self) -> float:
        return 0.5


class _Timeless(Fingerprinter):
    """A fingerprint without timestamps, answered requests and cached routes."""

    def parts_of(self, value: Any) -> Iterable[Any]:
        if type(value) is Requests:
            return value._pending.items()
        if hasattr(value, "_routes"):
            return [
                attribute
                for attribute in vars(value).items()
                if attribute[0] != "_routes"
            ]
        return super().parts_of(value)

    def encode(self, tokens: list[Any]) -> bytes:
        return super().encode(
            [0.0 if type(token) is float else token for token in tokens]
        )


class _RingNode(ModelNode):
    """A node whose steps are messages, rounds of repair, and timeouts."""

    has_exact_fingerprint = False

    def __init__(self, spec: NodeSpec) -> None:
        super().__init__(spec)
        self.ctx.rng = _NoJitter(str(spec.me.address))
        self.on_start()

    def on_join(self, contacts: Any) -> None:
        super().on_join(contacts)
        self._advance(0.0)

    def on_receive(self, sender: int, data: bytes) -> None:
        super().on_receive(sender, data)
        self._advance(0.0)

    def on_timeout(self) -> None:
        self._advance(self.spec.settings.config.timeout_s + 0.01)

    def on_repair(self) -> None:
        self.on_timeout()  # expires answered requests
        self.ctx.rng.ids = 0  # no transaction id is in use
        self.on_timer(self._timers(is_periodic=True)[0][1])
        self._advance(0.0)

    def _advance(self, seconds: float) -> None:
        """Fire the timeouts that are due by then; requests that they start go on."""
        until_s = self.ctx.timers.now_s + seconds
        self.on_clock(until_s)
        while (timers := self._timers(is_periodic=False)) and timers[0][0] <= until_s:
            self.on_timer(timers[0][1])

    def _timers(self, *, is_periodic: bool) -> list[tuple[float, int]]:
        """Return when each timer of one kind is due, and its index; earliest first."""
        return sorted(
            (timer.due_s, index)
            for index, timer in enumerate(self.ctx.timers.pending)
            if timer.call and (timer.delay_s > PERIODIC_MIN_S) == is_periodic
        )

    def fingerprint(self) -> bytes:
        state = self.protocol, bool(self._timers(is_periodic=True))
        return _Timeless(
            (self, self.ctx, self.ctx.rng, self.spec.settings.config)
        ).digest(state)

    def tables(self) -> NeighborTables:
        if self.crash:
            raise LocalProtocolError(self.crash.sentence("a node"))
        edges = [(edge.kind, edge.to.id) for edge in self.protocol.neighbors()]
        after = tuple(to for kind, to in edges if kind == "successor")
        before = next((to for kind, to in edges if kind == "predecessor"), None)
        return NeighborTables(after, before, bool(self._timers(is_periodic=True)))


class NodeMachine:
    """One node as a state machine, with numbered states and decoded messages.

    The protocol must have a repair period above `PERIODIC_MIN_S` and time requests out
    after `timeout_s`. `indices` numbers the addresses of all nodes.
    """

    def __init__(
        self, protocol: Any, config: Any, me: Contact, indices: Mapping[Address, int]
    ) -> None:
        self._codec = protocol.codec
        self._indices = indices
        settings = OwnSettings(protocol, config, len(indices))
        spec = NodeSpec(protocol, settings, me, indices, 0, shares_timers=True)
        self._table = NodeTable(partial(_RingNode, spec))
        self._states = [self._table.first]
        self._numbers = dict[NodeState, int]()
        self.tables = [NeighborTables((), None, repairs=False)]
        self._reactions: dict[tuple[Any, ...], Reaction] = {}

    def react(self, state: int, *stimulus: Any) -> Reaction:
        """Return the node's next state and sent messages for one input (stimulus).

        A stimulus is ``"join"`` with addresses, ``"receive"`` with sender and message,
        ``"repair"``, or ``"timeout"`` (all awaited peers are dead).
        """
        asked = (state, *stimulus)
        if asked not in self._reactions:
            self._reactions[asked] = self._compute(self._states[state], stimulus)
        return self._reactions[asked]

    def _compute(self, state: NodeState, stimulus: Input) -> Reaction:
        if stimulus[0] == "receive":
            _, sender, message = stimulus
            stimulus = "receive", self._indices[sender], self._codec.encode(message)
        after, sent, *_ = self._table.reactions(state, stimulus)[0]
        if after not in self._numbers:
            self._numbers[after] = len(self._states)
            self._states.append(after)
            self.tables.append(self._table.read(after, _RingNode.tables))
        addresses = list(self._indices)
        decode = self._codec.decode
        messages = tuple((addresses[to], decode(data)) for _, to, data in sent)
        return Reaction(self._numbers[after], messages)


# A small ring for model checking: its nodes, and the steps enabled in each state.
#
# In-flight requests form a set, not a queue: any of them may arrive next. Nodes are
# `NodeMachine`s, so a global state is a few numbers plus the in-flight requests, and
# taking a step is mostly a cache lookup.

SETTLE_ROUNDS = 12
"""Repair rounds allowed for the initial ring to stabilize."""

# Sentinel state numbers: the node has not joined yet, or has failed.
NOT_JOINED = -1
DEAD = -2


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
        self.max_busy = at_once
        self.spares = spares
        self.spared = 0
        gap = (1 << config.id_bits) // len(layout)
        addresses = [(f"127.0.0.{index + 1}", 6881) for index in range(len(layout))]
        self.contacts = [
            Contact(index * gap, address) for index, address in enumerate(addresses)
        ]
        self.names = [f"{letter}{index}" for index, letter in enumerate(layout)]
        self.index_of = {me.address: index for index, me in enumerate(self.contacts)}
        self.machines = [
            NodeMachine(protocol, config, me, self.index_of) for me in self.contacts
        ]
        self.by_id = {
            me.id: self.names[index] for index, me in enumerate(self.contacts)
        }

    def initial_state(self, events: int) -> RingState:
        """Return the initial state: members join in turn and the ring stabilizes."""
        count = len(self.names)
        world = RingState((NOT_JOINED,) * count, (), frozenset(), count)
        members = [index for index, name in enumerate(self.names) if name[0] != "N"]
        for index in members:
            world = self.settle(self.apply_step(world, ("join", self.names[index])), 3)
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
        waiting = set()
        reachable = set()
        for number, (asker, to, _) in enumerate(world.flights):
            waiting.add(asker)
            if world.nodes[to] >= 0:
                reachable.add(asker)
                yield "exchange", self.names[asker], self.names[to], str(number)
        for asker in sorted(waiting - reachable):
            yield "time-out", self.names[asker]

    def repairs(self, world: RingState) -> list[Step]:
        """Return the repair steps of the nodes that have no request in flight."""
        waiting = {flight.asker for flight in world.flights}
        return [
            ("repair", self.names[index])
            for index, state in enumerate(world.nodes)
            if state >= 0
            and index not in waiting
            and self.machines[index].tables[state].repairs
        ]

    def events(self, world: RingState) -> Iterator[Step]:
        """Yield the joins and failures that can happen."""
        for index, name in enumerate(self.names):
            if name[0] == "N" and world.nodes[index] == NOT_JOINED:
                if len(world.busy) < self.max_busy:
                    yield "join", name
            elif name[0] != "S" and world.nodes[index] >= 0:
                if self.spares and self._strands_member(world, index):
                    self.spared += 1
                else:
                    yield "fail", name

    def _strands_member(self, world: RingState, victim: int) -> bool:
        """Return whether this failure would leave a member without a live successor."""
        name = self.names[victim]
        alive = self.alive(world) - {name}
        others = [member for member in self.ring(world) if member.name != name]
        return any(first_alive(member, alive) is None for member in others)

    # --- transitions --------------------------------------------------------------

    def apply_step(self, world: RingState, step: Step) -> RingState:
        """Return the state after a step."""
        index = self.names.index(step[1])
        others = tuple(flight for flight in world.flights if flight.asker != index)
        match step[0]:
            case "join":
                first = [i for i, state in enumerate(world.nodes) if state >= 0][:1]
                through = tuple(self.contacts[i].address for i in first)
                world = world._replace(left=world.left - 1, busy=world.busy | {index})
                world = self._with_state(world, index, 0)
                world = self._apply_input(world, index, "join", through)
            case "fail":
                world = world._replace(flights=others, left=world.left - 1)
                world = self._with_state(world, index, DEAD)
            case "exchange":
                world = self._exchange(world, int(step[3]))
            case "time-out":
                world = world._replace(flights=others)
                world = self._apply_input(world, index, "timeout")
            case "repair":
                world = world._replace(busy=world.busy | {index})
                world = self._apply_input(world, index, "repair")
        waiting = {flight.asker for flight in world.flights}
        return world._replace(busy=world.busy & waiting)

    def _exchange(self, world: RingState, number: int) -> RingState:
        asker, to, request = world.flights[number]
        flights = world.flights[:number] + world.flights[number + 1 :]
        ours, theirs = self.contacts[asker].address, self.contacts[to].address
        state, sent = self.machines[to].react(world.nodes[to], "receive", ours, request)
        world = self._with_state(world._replace(flights=flights), to, state)
        answers = [
            outgoing
            for outgoing in sent
            if outgoing[0] == ours and outgoing[1].tid == request.tid
        ]
        world = self._send(
            world, to, [outgoing for outgoing in sent if outgoing not in answers]
        )
        for _, answer in answers:
            world = self._apply_input(world, asker, "receive", theirs, answer)
        return world

    def _apply_input(self, world: RingState, index: int, *stimulus: Any) -> RingState:
        state, sent = self.machines[index].react(world.nodes[index], *stimulus)
        return self._send(self._with_state(world, index, state), index, sent)

    def _with_state(self, world: RingState, index: int, state: int) -> RingState:
        return world._replace(
            nodes=(*world.nodes[:index], state, *world.nodes[index + 1 :])
        )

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
        members = []
        for index, state in enumerate(world.nodes):
            me = self.contacts[index]
            tables = self.machines[index].tables[max(state, 0)]
            if state >= 0 and tables.successors:
                after = tuple(self.by_id[successor] for successor in tables.successors)
                before = tables.predecessor
                name = None if before is None else self.by_id[before]
                members.append(MemberState(self.names[index], me.id, after, name))
        return tuple(members)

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
    members = {member.name: member.id for member in ring}
    for member in ring:
        if (after := first_alive(member, alive)) is None:
            return f"{member.name} has no living successor"
        if after not in members:
            return f"{member.name} follows {after}, which is no member"
        following[member.name] = after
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
    names = [member.name for member in ring]
    return all(
        member.successors[0] == names[(index + 1) % len(names)]
        and member.successors[0] in alive
        and member.predecessor == names[index - 1]
        for index, member in enumerate(ring)
    )


def _format_cycle(circle: list[str]) -> str:
    return " -> ".join([*circle, circle[0]])
