"""Telemetry: reports the changes at one driver's nodes, at a bounded cost.

Each node's state is compared with its last report, a few nodes at a time: first the
active nodes, then all others in round-robin order.
"""

import pickle
import sys
import time
from array import array
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

import msgspec

from p2pkit.cluster.telemetry.default_drawing import look_function
from p2pkit.core import Address, Contact, Counters, Edge, Node, Observation, Tally
from p2pkit.core.complete_graph import Members, Others, as_others
from p2pkit.core.description import Look
from p2pkit.core.driver import NodeState
from p2pkit.core.state import shown_state
from p2pkit.observe import NodeSnapshot
from p2pkit.observe.frames import DownloadProgress, Fields, fields_of
from p2pkit.observe.matching import Fit, Matcher

# Updates: the changes at a host's nodes, as sent to the frame builder.
#
# Contacts are stored once in a table and edges are indexes into it, so the 90,000 edges
# of a thousand nodes take half a megabyte.


class NodeUpdate(msgspec.Struct, array_like=True):
    """An update of one node: whether it is a new incarnation, its role and totals."""

    name: str
    is_fresh: bool
    role: str
    sent: int
    sent_bytes: int
    received: int
    received_bytes: int
    unlisted: int = 0  # its edges in a large complete graph, which are not reported


class SampledMessage(msgspec.Struct, array_like=True):
    """One sampled message; `ok` and `took_s` are filled in once they are known."""

    source: str
    to: Address
    kind: str
    at_s: float
    size_bytes: int
    took_s: float = 0.0
    ok: bool = True
    data: bytes = b""
    fields: Fields = ()
    is_stream: bool = False


class HostUpdate(msgspec.Struct, array_like=True):
    """The changes since the previous update.

    `linked` and `unlinked` are packed triples of indexes into `nodes`, `kinds` and
    `contacts`.
    """

    nodes: list[NodeUpdate] = []
    contacts: list[tuple[bytes, str, int]] = []
    kinds: list[str] = []
    linked: bytes = b""
    unlinked: bytes = b""
    marks: list[SampledMessage] = []
    let_go: int = 0
    observations: list[Observation] = []
    holdings: dict[str, DownloadProgress] = {}
    looks: dict[str, bytes] = {}  # from `read_look`

    def edges(self, flat: bytes) -> Iterator[tuple[str, str, Contact]]:
        """Yield (node name, edge kind, contact) for each index triple in `flat`."""
        contacts = _unpack_contacts(self.contacts)
        numbers = array("I", flat)
        triples = zip(numbers[::3], numbers[1::3], numbers[2::3], strict=True)
        for node, kind, contact in triples:
            yield self.nodes[node].name, self.kinds[kind], contacts[contact]


class UpdateBuilder:
    """Collects changes into `HostUpdate`."""

    def __init__(self) -> None:
        self._nodes: list[NodeUpdate] = []
        self._contacts: dict[Contact, int] = {}
        self._kinds: dict[str, int] = {}
        self._linked = array("I")
        self._unlinked = array("I")
        self.holdings: dict[str, DownloadProgress] = {}
        self.looks: dict[str, bytes] = {}

    @property
    def changes_picture(self) -> bool:
        """Whether an edge, a look or a download has changed."""
        return bool(self._linked or self._unlinked or self.looks or self.holdings)

    @property
    def count(self) -> int:
        """The number of changes so far."""
        return len(self._nodes) + len(self.looks)

    def add(
        self, node: NodeUpdate, linked: Iterable[Edge], unlinked: Iterable[Edge]
    ) -> None:
        """Add one node with its added and removed out-edges."""
        number = len(self._nodes)
        self._nodes.append(node)
        for flat, edges in ((self._linked, linked), (self._unlinked, unlinked)):
            for edge in edges:
                kind = self._kinds.setdefault(edge.kind, len(self._kinds))
                contact = self._contacts.setdefault(edge.to, len(self._contacts))
                flat.extend((number, kind, contact))

    def build(
        self, marks: list[SampledMessage], let_go: int, observations: list[Observation]
    ) -> HostUpdate | None:
        """Return the collected update; None if it is empty."""
        if not (self._nodes or self.looks or marks or let_go or observations):
            return None
        contacts = _pack_contacts(self._contacts)
        kinds = list(self._kinds)
        graph = contacts, kinds, self._linked.tobytes(), self._unlinked.tobytes()
        return HostUpdate(
            self._nodes, *graph, marks, let_go, observations, self.holdings, self.looks
        )


def _pack_contacts(contacts: Iterable[Contact]) -> list[tuple[bytes, str, int]]:
    return [(x.id.to_bytes((x.id.bit_length() + 7) // 8), *x.address) for x in contacts]


def _unpack_contacts(packed: list[tuple[bytes, str, int]]) -> list[Contact]:
    return [Contact(int.from_bytes(key), (host, port)) for key, host, port in packed]


encode = msgspec.msgpack.Encoder().encode

decode = msgspec.msgpack.Decoder(HostUpdate).decode


# The compact form in which hosts send snapshots: each contact once, edges as indexes.
#
# A thousand nodes have 90,000 edges. As pickled structs these take ten megabytes and a
# second; in this form, half a megabyte and a tenth of a second.


class PackedNode(msgspec.Struct, array_like=True):
    """One node's snapshot; `edges` are indexes into the tables of its `PackedHost`."""

    name: str
    state: str
    edges: bytes
    counters: Counters
    details: dict[str, Any] | None = None
    shared: tuple[int, int] | None = None  # which shared list, and its own index


class PackedHost(msgspec.Struct, array_like=True):
    """The snapshots of one host's nodes, with a shared table of edges."""

    contacts: list[tuple[bytes, str, int]]
    kinds: list[str]
    edges: bytes
    looks: list[PackedNode]
    shared: list[bytes] = []  # lists of edges to all nodes of a complete graph


class PackedHostBuilder:
    """Collects nodes into a `PackedHost`."""

    def __init__(self) -> None:
        self._edges: dict[Edge, int] = {}
        self._nodes: list[PackedNode] = []
        self._shared: list[Members[Edge]] = []
        self._packed_shared: list[bytes] = []

    def add(
        self,
        name: str,
        state: str,
        edges: Iterable[Any],
        counters: Counters,
        details: dict[str, Any] | None,
    ) -> None:
        """Add one node.

        Raises `TypeError` if its protocol's neighbors are not `Edge` objects.
        """
        if others := as_others(edges):
            shared = self._shared_index(others.members), others.own
            self._nodes.append(PackedNode(name, state, b"", counters, details, shared))
        else:
            numbers = self._pack(edges)
            self._nodes.append(PackedNode(name, state, numbers, counters, details))

    def _shared_index(self, members: Members[Edge]) -> int:
        for index, known in enumerate(self._shared):
            if known is members:
                return index
        self._packed_shared.append(self._pack(members))
        self._shared.append(members)
        return len(self._shared) - 1

    def _pack(self, edges: Iterable[Any]) -> bytes:
        edges = list(edges)
        for edge in edges:
            if not isinstance(edge, Edge):
                kind = type(edge).__name__
                example = "Edge('view', contact)"
                reason = f"neighbors() gives edges, as {example}, not a {kind}"
                raise TypeError(reason)
        known = self._edges
        return array("I", [known.setdefault(x, len(known)) for x in edges]).tobytes()

    def build(self) -> PackedHost:
        contacts: dict[Contact, int] = {}
        kinds: dict[str, int] = {}
        edges = array("I")
        for edge in self._edges:
            edges.append(kinds.setdefault(edge.kind, len(kinds)))
            edges.append(contacts.setdefault(edge.to, len(contacts)))
        tables = _pack_contacts(contacts), list(kinds), edges.tobytes()
        return PackedHost(*tables, self._nodes, self._packed_shared)


def edges_of(protocol: Any) -> Sequence[Edge]:
    """Return a protocol's neighbors, without listing those of a complete graph."""
    edges = protocol.neighbors()
    return as_others(edges) or list(edges)


def unpack_host(
    look: PackedHost, places: dict[str, tuple[int, Address]]
) -> dict[str, NodeSnapshot]:
    """Expand a host's compact snapshot into node snapshots, by name.

    `places` maps the name of every node in the cluster to its id and address.
    """
    contacts = _unpack_contacts(look.contacts)
    flat = array("I", look.edges)
    edges = [
        Edge(look.kinds[kind], contacts[contact])
        for kind, contact in zip(flat[::2], flat[1::2], strict=True)
    ]
    shared = [
        Members(edges[index] for index in array("I", packed)) for packed in look.shared
    ]
    snapshots = {}
    for node in look.looks:
        own: Any = tuple([edges[index] for index in array("I", node.edges)])
        if node.shared is not None:
            own = Others(shared[node.shared[0]], node.shared[1])
        who = node.name, *places[node.name]
        snapshots[node.name] = NodeSnapshot(
            *who, node.state, own, node.counters, details=node.details
        )
    return snapshots


ACTIVE_SHARE = 0.7
"""Fraction of a sweep's time budget for active nodes; the rest is for all others."""

# A timer or a call can change a node without a message. After a sweep of all nodes that
# found no such change, a host waits this many times as long as the sweep took.
PAUSE_FACTOR = 15
MAX_PAUSE_TICKS = 60

# After this many ticks with no change and only light traffic, such as maintenance, a
# host reports once in `CALM_PERIOD_TICKS`.
CALM_TICKS = 40
CALM_PERIOD_TICKS = 6

Totals = tuple[int, int, int, int]
"""Messages and bytes sent, messages and bytes received."""


class ReportedState:
    """The last reported state of one node."""

    __slots__ = ("edges", "holding", "look", "node", "role", "totals", "unlisted")

    def __init__(self, node: Node) -> None:
        self.node = node
        self.edges: Sequence[Edge] = []
        self.unlisted = 0
        self.role = ""
        self.look = b""
        self.holding: DownloadProgress | None = None
        self.totals: Totals = (-1, 0, 0, 0)  # impossible, to force a first report

    def summary(self) -> tuple[object, ...]:
        """Return what a `NodeUpdate` and its edges last said."""
        return self.edges, self.unlisted, self.totals, self.role


class Telemetry:
    """Compares the nodes of one driver with their last reported state.

    `nodes` is the driver's live mapping of nodes by name, and `sampler` observes their
    messages. `sent` counts the messages sent since watching began, as of the last time
    the counters were read. `earlier` has the counters up to each node's latest restart.
    """

    def __init__(
        self, nodes: Mapping[str, Node], sampler: Sampler, earlier: dict[str, Counters]
    ) -> None:
        self.sampler = sampler
        self._earlier = earlier
        self._nodes = nodes
        self._reported: dict[str, ReportedState] = {}
        self._builder = UpdateBuilder()
        self._visited: set[str] = set()  # each node appears once per update
        self._active_at = 0  # where the sweep of active nodes resumes
        self._idle_left: deque[str] = deque()  # of the current sweep of all nodes
        self._idle_ticks = 0  # spent on that sweep
        self._has_idle_changed = False
        self._pause_ticks = 0
        self._calm_ticks = 0
        self._has_role: dict[type, bool] = {}  # by class, after its first inspect
        self._look_of: Callable[[Any], Any] = cache(
            lambda kind: look_function(kind, len(nodes))
        )
        self._totals: dict[str, Totals] = {}
        self.sent = 0
        self._update_totals()
        self.sent = self._reported_sent = 0  # ignore messages sent before watching

    def collect_update(
        self, budget_s: float | None = None, *, rest: bool = True
    ) -> HostUpdate | None:
        """Return what changed since the last call; None if nothing did.

        `budget_s` limits the time spent comparing nodes; None compares all. With
        `rest`, idle nodes are compared too.
        """
        began_s = time.perf_counter()
        if budget_s is not None and self._skip_tick():
            return None
        self._update_totals()
        active = [name for name in self._nodes if self._is_active(name)]
        first_s = None if budget_s is None else began_s + budget_s * ACTIVE_SHARE
        self._active_at = self._sweep(active, self._active_at, first_s)
        if rest and budget_s is not None:
            self._sweep_idle(began_s + budget_s)
        elif rest:
            self._sweep(list(self._nodes), 0, None)
        self._visited.clear()
        maker = self._builder
        if maker.changes_picture:
            self._calm_ticks = 0
        self._builder = UpdateBuilder()
        marks, sampled, observations = self.sampler.take()
        let_go = self.sent - self._reported_sent - sampled
        self._reported_sent = self.sent
        return maker.build(marks, let_go, observations)

    def total(self) -> int:
        """Return the messages sent since watching began, across restarts."""
        self._update_totals()
        return self.sent

    def _update_totals(self) -> None:
        """Update the totals from the nodes' own counters, which are exact."""
        for name, node in self._nodes.items():
            old = self._earlier.get(name, _NO_TRAFFIC)
            sent = sum_tallies(node.sent, old.sent)
            known = self._totals.get(name)
            self.sent += sent[0] - (known or sum_tallies(old.sent))[0]
            self._totals[name] = (*sent, *sum_tallies(node.received, old.received))

    def _is_active(self, name: str) -> bool:
        """Return whether a node is new, has sent or received a message, or died."""
        reported = self._reported.get(name)
        node = self._nodes[name]
        if reported is None or reported.node is not node:
            return True
        has_died = node.state is NodeState.DEAD and bool(
            reported.edges or reported.unlisted
        )
        return has_died or reported.totals != self._totals[name]

    def _skip_tick(self) -> bool:
        """Count a tick; return whether its report can wait for a later one."""
        self._pause_ticks = max(0, self._pause_ticks - 1)
        self._calm_ticks = self._calm_ticks + 1 if self.sampler.is_light else 0
        if self._calm_ticks < CALM_TICKS or self._calm_ticks % CALM_PERIOD_TICKS == 0:
            return False
        if self._idle_left:
            return False
        self.sampler.renew_quotas()
        return True

    def _sweep_idle(self, until_s: float) -> None:
        """Continue the sweep of all nodes, and pause after one that found nothing."""
        if self._pause_ticks:
            return
        if not self._idle_left:
            self._idle_left.extend(self._nodes)
            self._idle_ticks = 0
            self._has_idle_changed = False
        self._idle_ticks += 1
        before = self._builder.count
        while self._idle_left:
            name = self._idle_left.popleft()
            if name in self._nodes and name not in self._visited:
                self._report(name)
                if time.perf_counter() >= until_s:
                    break
        self._has_idle_changed |= self._builder.count > before
        if not self._idle_left and not self._has_idle_changed:
            self._pause_ticks = min(PAUSE_FACTOR * self._idle_ticks, MAX_PAUSE_TICKS)

    def _sweep(self, names: list[str], begin: int, until_s: float | None) -> int:
        """Compare nodes round-robin from `begin`; return the index to resume at."""
        for step in range(len(names)):
            name = names[(begin + step) % len(names)]
            if name in self._visited:
                continue
            self._visited.add(name)
            self._report(name)
            if until_s is not None and time.perf_counter() >= until_s:
                return (begin + step + 1) % len(names)
        return 0

    def _report(self, name: str) -> None:
        """Compare one node with its last report, and record the difference."""
        node = self._nodes[name]
        reported = self._reported.get(name)
        is_fresh = reported is None or reported.node is not node
        if reported is None or is_fresh:
            reported = self._reported[name] = ReportedState(node)
        function = self._look_of(type(node.protocol))
        if function is not None and node.state is not NodeState.DEAD:
            look = read_look(function, node.protocol)
            if look != reported.look:
                self._builder.looks[name] = reported.look = look
        totals = self._totals[name]
        edges, role, has = self._read_state(node, reported)
        edges, unlisted = ([], len(edges)) if as_others(edges) else (edges, 0)
        if has is not None and has != reported.holding:
            self._builder.holdings[name] = reported.holding = has
        elif (edges, unlisted, totals, role) == reported.summary():
            return
        update = NodeUpdate(name, is_fresh, role, *totals, unlisted)
        self._builder.add(update, *_edge_changes(reported.edges, edges))
        reported.unlisted = unlisted
        reported.edges = edges
        reported.role = role
        reported.totals = totals

    def _read_state(
        self, node: Node, reported: ReportedState
    ) -> tuple[Sequence[Edge], str, DownloadProgress | None]:
        """Return a node's neighbors, its role, and the pieces it holds of a file.

        An exception from the protocol is ignored here and reported elsewhere.
        """
        if node.state is NodeState.DEAD:
            return [], reported.role, reported.holding
        try:
            edges = edges_of(node.protocol)
            role = ""
            has = None
            kind = type(node.protocol)
            if self._has_role.get(kind, True):
                inside = shown_state(node.protocol)
                self._has_role[kind] = "role" in inside
                role = str(inside.get("role", ""))
                has = DownloadProgress.of(inside)
        except Exception:  # noqa: BLE001  # a bug in the class must not end its host
            return reported.edges, reported.role, reported.holding
        return edges, role, has


def _edge_changes(
    before: Sequence[Edge], after: Sequence[Edge]
) -> tuple[list[Edge], list[Edge]]:
    """Return the added and the removed edges."""
    if before == after:
        return [], []
    old = dict.fromkeys(before)
    new = dict.fromkeys(after)
    added = [edge for edge in new if edge not in old]
    removed = [edge for edge in old if edge not in new]
    return added, removed


_NO_TRAFFIC = Counters()


def sum_tallies(*groups: Mapping[Any, Tally]) -> tuple[int, int]:
    """Return the total messages and bytes of the tallies."""
    messages = payload_bytes = 0
    for tallies in groups:
        for tally in tallies.values():
            messages += tally.messages
            payload_bytes += tally.payload_bytes
    return messages, payload_bytes


# Sampling: a driver's tap that counts all messages and inspects some of them.
#
# Sent messages are counted by (sender, peer, type), at 0.3 us each: negligible for most
# protocols, and 4 % of a ping flood. Under heavy traffic the rest of a batch is
# therefore left to the nodes' own counters, unless per-peer counts were requested. A
# bounded number per batch is sampled: these become marks, and each node's latest are
# kept.

MAX_RECENT = 50
"""Maximum recent messages kept per node for inspection."""

# Maximum payload of a sampled message kept in full; the prefix kept otherwise.
MAX_MARK_BYTES = 1_000
HEAD_BYTES = 256

MAX_PAIRS = 100_000
"""Maximum (sender, peer, type) counters per host; the rest share one per node."""

MAX_COUNTED_MESSAGES = 250
"""Maximum messages per batch that a host counts by peer: 5,000 per second."""

EXACT_COUNT_S = 60.0
"""How long all messages are counted by peer after a request for those counts."""

OTHER_PEERS: Address = ("", 0)
"""The placeholder address of all peers beyond `MAX_PAIRS`."""

MAX_IN_FLIGHT = 20_000
"""Maximum sampled messages tracked in flight, in virtual time."""

FLIGHT_TIMEOUT_S = 10.0
"""Time after which a sampled message in flight is reported as lost."""


class Sampler:
    """The tap of a driver whose nodes are watched, see `core.Tap`.

    `nodes` is the driver's live mapping of nodes, and `now` returns the seconds since
    the run began. `sample` is the number of messages sampled per batch. `pairs` holds
    message and byte counts by sender name, peer address and message class.
    """

    def __init__(
        self, nodes: Mapping[str, Node], now: Callable[[], float], sample: int
    ) -> None:
        self.sample = sample
        self.pairs: dict[tuple[str, Address, type], list[int]] = {}
        self._recent = defaultdict[str, deque[Observation]](
            lambda: deque(maxlen=MAX_RECENT)
        )
        self._nodes = nodes
        self._now = now
        self._marks: list[SampledMessage] = []
        self._observations: list[Observation] = []
        self._sampled = self._window_left = 0
        self._exact_until_s = 0.0
        self._start_batch()

    @property
    def is_light(self) -> bool:
        """Whether all messages of this tick were sampled, and no window is open."""
        has_quota = self._send_quota > 0 and self._receive_quota > 0
        return has_quota and not (self._window_left or self._observations)

    def sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        """Count a sent message, and sample it if the batch's quota allows."""
        # Hot path: the `try` costs nothing when the pair is known.
        try:
            tally = self.pairs[node.name, to, message.__class__]
        except KeyError:
            tally = self._new_pair(node.name, to, message.__class__)
        tally[0] += 1
        tally[1] += len(data)
        self._count_quota -= 1
        if self._count_quota <= 0:
            self._update_flags()
        if self._is_sampling:
            self._sample_sent(node, to, message, data)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Sample a received message."""
        kind = message.__class__.__name__
        observation = Observation(self._now(), node.name, sender, "heard", kind, data)
        self._store_observation(observation)
        self._receive_quota -= 1
        if self._receive_quota <= 0:
            self._update_flags()

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        if self._is_sampling or self._window_left:
            observation = Observation(
                self._now(), node.name, peer, "lost", "", data, reason
            )
            self._store_observation(observation)

    def take(self) -> tuple[list[SampledMessage], int, list[Observation]]:
        """Return the sampled messages, their count, and the observed events.

        They cover the time since the last call. A new batch begins.
        """
        taken = self._marks, self._sampled, self._observations
        self._marks = []
        self._observations = []
        self._start_batch()
        return taken

    def listen(self, limit: int) -> None:
        """Record every message until `limit` have been sent."""
        self._window_left = max(self._window_left, limit)
        self._update_flags()

    def unlisten(self) -> None:
        """Stop recording every message."""
        self._window_left = 0
        self._update_flags()

    def recent(self, name: str) -> list[Observation]:
        """Return the most recent sampled messages of one node."""
        return list(self._recent.get(name, ()))

    def traffic(self, name: str) -> list[tuple[Address, str, int, int]]:
        """Return what a node sent: peer, message type, message count and bytes.

        Before the first call, only `MAX_COUNTED_MESSAGES` messages per batch were
        counted by peer; each call makes the counts exact for the next `EXACT_COUNT_S`
        seconds.
        """
        self._exact_until_s = self._now() + EXACT_COUNT_S
        self._count_quota = sys.maxsize
        self._update_flags()
        return [
            (to, kind.__name__, tally[0], tally[1])
            for (source, to, kind), tally in self.pairs.items()
            if source == name
        ]

    def _new_pair(self, name: str, to: Address, kind: type) -> list[int]:
        if len(self.pairs) >= MAX_PAIRS:
            to = OTHER_PEERS
            kind = object
        return self.pairs.setdefault((name, to, kind), [0, 0])

    def _store_observation(self, observation: Observation) -> None:
        self._recent[observation.node].append(observation)
        if self._window_left:
            self._observations.append(observation)

    def _start_batch(self) -> None:
        self._sampled = 0
        self._last: bytes | None = None
        self.renew_quotas()

    def renew_quotas(self) -> None:
        """Allow another tick's messages into the batch."""
        self._send_quota = self._receive_quota = self.sample
        self._count_quota = MAX_COUNTED_MESSAGES
        if self._exact_until_s > self._now():
            self._count_quota = sys.maxsize
        self._update_flags()

    def _update_flags(self) -> None:
        self._is_sampling = self._send_quota > 0 or self._window_left > 0
        self.sends = self._is_sampling or self._count_quota > 0
        self.hears = self._receive_quota > 0 or self._window_left > 0

    def _sample_sent(self, node: Node, to: Address, message: Any, data: bytes) -> None:
        name = node.name
        kind = message.__class__.__name__
        at_s = self._now()
        self._store_observation(Observation(at_s, name, to, "sent", kind, data))
        if self._window_left:
            self._window_left -= 1
        if self._send_quota:
            self._send_quota -= 1
            self._sampled += 1
            mark = SampledMessage(name, to, kind, at_s, len(data), data=data)
            mark.is_stream = node.is_on_stream
            if len(data) > MAX_MARK_BYTES:
                mark.data = data[:HEAD_BYTES]
                mark.fields = fields_of(message)
            self._store_mark(mark, data)
        self._update_flags()

    def _store_mark(self, mark: SampledMessage, data: bytes) -> None:
        """Store a sampled message now; only the receiving host sees it arrive."""
        self._marks.append(mark)


class ArrivalSampler(Sampler):
    """A message sampler for virtual time: it reports a message when it arrives."""

    def __init__(
        self, nodes: Mapping[str, Node], now: Callable[[], float], sample: int
    ) -> None:
        self._matcher = Matcher[SampledMessage]()
        self._in_flight = self._matcher.in_flight  # looked up for every message
        super().__init__(nodes, now, sample)

    def heard(self, node: Node, sender: Address, message: Any, data: bytes) -> None:
        """Sample a received message, and record its transit time."""
        super().heard(node, sender, message, data)
        if data in self._in_flight:
            is_incoming = self._goes_between(sender, node.me.address)
            if mark := self._matcher.match_oldest(data, is_incoming):
                self._complete(mark, ok=True)

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Sample a lost message, and report it as not delivered."""
        super().lost(node, peer, data, reason)
        if data not in self._in_flight or reason in node.counters.rejected:
            return

        def is_outgoing(mark: SampledMessage) -> bool:
            return mark.source == node.name and mark.to == peer

        mark = self._matcher.match_newest(data, is_outgoing)
        if mark is None:
            is_incoming = self._goes_between(peer, node.me.address)
            mark = self._matcher.match_oldest(data, is_incoming)
        if mark is not None:
            self._complete(mark, ok=False)

    def take(self) -> tuple[list[SampledMessage], int, list[Observation]]:
        """Return the sampled messages, with overdue ones marked as lost."""
        before_s = self._now() - FLIGHT_TIMEOUT_S
        for overdue in self._matcher.expire(lambda mark: mark.at_s < before_s):
            self._complete(overdue, ok=False)
        return super().take()

    def _update_flags(self) -> None:
        super()._update_flags()
        self.sends = self.hears = True

    def _store_mark(self, mark: SampledMessage, data: bytes) -> None:
        if self._matcher.count < MAX_IN_FLIGHT:
            self._matcher.add(data, mark)
        else:
            self._marks.append(mark)

    def _goes_between(self, peer: Address, here: Address) -> Fit[SampledMessage]:
        """Return a test of whether a sampled message goes from `peer` to `here`.

        On a stream, one of the two ends is identified by its host only. Behind a NAT,
        both may be translated.
        """

        def fits(mark: SampledMessage) -> bool:
            node: Any = self._nodes[mark.source]
            source = node.me.address
            internet = node.sim.faults.internet
            if internet is not None:
                sent = _public_hosts(internet, source, mark.to)
                return sent == _public_hosts(internet, peer, here)
            return (mark.to == here and source[0] == peer[0]) or (
                source == peer and mark.to[0] == here[0]
            )

        return fits

    def _complete(self, mark: SampledMessage, *, ok: bool) -> None:
        mark.took_s = self._now() - mark.at_s
        mark.ok = ok
        self._marks.append(mark)


def _public_hosts(internet: Any, *addresses: Address) -> list[str]:
    """Return the host of each address, as it is seen from outside its NAT."""
    hosts = []
    for address in addresses:
        nat = internet.nat_of(address)
        hosts.append(nat.home.outside if nat else address[0])
    return hosts


class LossSampler(Sampler):
    """A message sampler for real sockets, which sees losses only at the sender."""

    def lost(self, node: Node, peer: Address, data: bytes, reason: str) -> None:
        """Record a lost message; if it was the latest sample, flag that as lost."""
        super().lost(node, peer, data, reason)
        if self._last is data and reason not in node.counters.rejected:
            self._marks[-1].ok = False

    def _store_mark(self, mark: SampledMessage, data: bytes) -> None:
        super()._store_mark(mark, data)
        self._last = data


# The time budget: how much of its time a host spends on telemetry.

# Fraction of the time spent comparing nodes under light and under heavy traffic: a host
# with spare time reports changes sooner.
QUIET_SHARE = 0.02
BUSY_SHARE = 0.004

QUIET_HZ = 5_000
"""Maximum messages per second of a lightly loaded host. CPU time would mislead: with
more processes than processors, a host that waits for a processor looks idle."""


class TelemetryBudget:
    """Derives a host's telemetry budget from its message rate since the last call."""

    def __init__(self) -> None:
        self._at_s = time.monotonic()
        self._sent = 0

    def budget_s(self, sent: int) -> float:
        """Return the seconds that may be spent comparing nodes now.

        `sent` is the total number of messages sent so far.
        """
        now_s = time.monotonic()
        passed_s = now_s - self._at_s
        messages = sent - self._sent
        self._at_s = now_s
        self._sent = sent
        is_quiet = messages <= QUIET_HZ * passed_s
        return (QUIET_SHARE if is_quiet else BUSY_SHARE) * passed_s


# The reporting tick: hosts report on each tick, and feeds are read just after it.
#
# Two unsynchronized periods would add their delays. So all hosts report on the ticks of
# the machine's clock, and a feed collects their reports a moment later: a change is
# reported after half a tick on average, and after one tick at most.

TICK_S = 0.05
"""Interval between the hosts' reports; a display gains nothing from a shorter one."""

SETTLE_S = 0.015
"""The delay from a tick to reading the feeds. By then nearly all hosts have reported,
even with ten busy processes on two processors."""


def next_tick_s() -> float:
    """Return the seconds until the next tick, allowing for a timer firing early."""
    left_s = TICK_S - time.monotonic() % TICK_S
    return left_s if left_s > TICK_S / 4 else left_s + TICK_S


def next_read_s() -> float:
    """Return the monotonic time at which feeds are read next."""
    now_s = time.monotonic()
    return now_s + TICK_S - (now_s - SETTLE_S) % TICK_S


def read_look(function: Callable[[Any], Look], protocol: Any) -> bytes:
    """Return a node's pickled look, or the pickled text of the function's error."""
    try:
        return pickle.dumps(checked_look(function(protocol)))
    except Exception as error:  # noqa: BLE001  # the picture shows it
        return pickle.dumps(f"{type(error).__name__}: {error}")


def checked_look(look: object) -> Look:
    """Return `look`, or raise `TypeError` if it is not a `Look`."""
    if not isinstance(look, Look):
        reason = f"expected a Look, such as Look(color='done'), not {look!r:.60}"
        raise TypeError(reason)
    return look
