"""A deterministic discrete-event simulation of a network, in virtual time.

`Scheduler` is the event queue. `SimNode` and `SimContext` are a node and its context,
with variants for datagrams, streams and both. `net` does the same on sockets.
"""

import itertools
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from heapq import heapify, heappop, heappush
from math import inf
from numbers import Real
from typing import Any
from zlib import crc32

from p2pkit.core import (
    Address,
    Contact,
    Event,
    FrameTooLarge,
    LocalProtocolError,
    Node,
    NodeState,
    Operation,
    RemoteProtocolError,
    RequestTimeout,
    Tap,
    Targets,
    TransportError,
    format_address,
)
from p2pkit.core.addresses import OUTSIDE_CLUSTER, require_confined
from p2pkit.core.driver import (
    MAX_DATAGRAM_BYTES,
    MAX_STREAMS,
    RECEIVE_BUFFER_BYTES,
    USE_ADDRESS,
    WRITE_QUEUE_BYTES,
    LazyRng,
    NodeTimer,
    OnRecord,
    Socket,
    Tallies,
    framing_of,
    infrequent_gc,
)
from p2pkit.core.errors import brief
from p2pkit.core.field_errors import encoder_of
from p2pkit.core.hashing import stable_hash
from p2pkit.faults import Constant, Link, Packet, Plan, flip_one_bit
from p2pkit.faults.model import DISCARDED
from p2pkit.faults.retransmission import Retransmitter
from p2pkit.introspection.attributes import note_initial_attributes
from p2pkit.introspection.own_settings import DriverSettings
from p2pkit.sim import interrupts
from p2pkit.sim.storms import StormGuard

DATAGRAM_OVERHEAD_BYTES = 700
"""Overhead that Linux charges to a receive buffer for each small datagram."""

DEAD = NodeState.DEAD

Entry = tuple[float, int, Any, Address, bytes | None]
"""A queued event: time, sequence number, target, sender and data. The target is an
address, a `StreamEnd` if the sender is `NO_ADDRESS`, or a timer if the data is None."""

NO_ADDRESS: Address = ("", 0)

DEFAULT_LINK = Link(latency=Constant(0.010))
"""The link used if the fault plan has none: 10 ms, typical within a country."""

FIRST_FREE_PORT = 49_152
"""The first ephemeral port (RFC 6335, section 6)."""

LAST_PORT = 65_535

BATCH_EVENTS = 2_000
"""Maximum events between two calls of `between_batches`; tens of milliseconds of
work."""


class Simulation:
    """A network of nodes that runs in virtual time.

    Parameters
    ----------
    seed : int
        Seeds every random generator: the same seed gives a byte-identical run.
    faults : Plan, optional
        The faults to inject; a plan without a link gets `DEFAULT_LINK`.
    on_record : callable, optional
        Called with the `Record` of each event, in order.

    Attributes
    ----------
    nodes : dict of str to SimNode
        All nodes by name; a dead node stays until its name is reused.
    between_batches : callable or None
        Called after every batch of up to `BATCH_EVENTS` events. This is the only point
        at which other code may use the simulation while it runs.
    """

    def __init__(
        self,
        *,
        seed: int,
        faults: Plan | None = None,
        on_record: OnRecord | None = None,
    ) -> None:
        self.seed = seed
        self.on_record = on_record
        self._settings = DriverSettings()
        self._on_lost_answer: Callable[..., None] | None = None  # set by a cluster
        self.epoch_s = 1_735_689_600.0  # a run begins on 1 January 2025
        self.faults = Plan() if faults is None else faults
        if self.faults.link is None:
            self.faults.link = DEFAULT_LINK
        self.scheduler = Scheduler(self.faults)
        self.nodes: dict[str, SimNode] = {}
        self.stream_listeners: dict[Address, SimStreamNode] = {}
        self.between_batches: Callable[[], None] | None = None
        self._ports: dict[str, int] = {}
        self.is_running = False
        self._storms = StormGuard()
        self._cut_short_s = inf  # when a second Ctrl-C first ended a node's code
        self._node_code: interrupts.NodeCode | None = None  # while it runs
        self._observer: interrupts.Observer | None = None

    def add(
        self,
        name: str,
        protocol_class: Any,
        listen: Address,
        *,
        config: Any = None,
        node_id: int | None = None,
        saved: bytes | None = None,
        _identity: str = "",  # seeds its id and keys in place of the name
        _is_own: bool = False,  # whether `config` is this node's copy already
    ) -> SimNode:
        """Add a node; port 0 picks a free port.

        A dead node's name may be reused. Without a `node_id` the protocol chooses one.
        `saved` is the state that its `save` returned before a restart. Raises
        `TransportError` if the address or name is in use, and `ForbiddenTarget` if the
        class is an attacker and this simulation is not confined.
        """
        require_confined(protocol_class, self.confined)
        address = _claim_address(self, name, listen, protocol_class.carrier)
        config = protocol_class.Config() if config is None else config
        if node_id is None:
            rng = LazyRng(self.seed, _identity or name, "id")
            node_id = protocol_class.choose_id(rng, address, config)
        me = Contact(node_id, address)
        node, context = _make_node(self, name, protocol_class, me)
        if _identity:
            node.rng.seed(f"{self.seed}/{_identity}")
        if not _is_own:
            nodes = len(self.nodes) + 1
            config = self._settings.for_node(name, protocol_class, config, nodes)
        node.run(protocol_class(context, config))
        if saved is not None:
            node.protocol.restore(saved)
        for listeners in self._listeners(protocol_class.carrier):
            listeners[address] = node
        self.nodes[name] = node
        return node

    def advance(self, seconds: float) -> None:
        """Advance virtual time by `seconds`."""
        self._run_batches(self.scheduler.now_s + seconds, lambda: False)

    def run_until(self, condition: Callable[[], bool], limit_s: float) -> bool:
        """Run until `condition` holds, checking it after every event.

        Returns whether it held within `limit_s` seconds of virtual time.
        """
        until_s = self.scheduler.now_s + limit_s
        with interrupts.deferred(self):
            while not condition():
                if not self._run(until_s, most=1):
                    self.scheduler.now_s = until_s
                    return condition()
        return True

    def run[T](self, operation: Operation[T], limit_s: float) -> T:
        """Run until an operation has ended, and return its result.

        Raises
        ------
        RequestTimeout
            If it has not ended after `limit_s` seconds of virtual time.
        """
        until_s = self.scheduler.now_s + limit_s
        # This may also stop a later run, which then rechecks its condition and resumes.
        operation.then(lambda _: self.scheduler.stop())
        self._run_batches(until_s, lambda: operation.done)
        if not operation.done:
            reason = (
                f"{operation.verb} has not ended after {limit_s:g} s of "
                "virtual time: allow more time, or check the trace for the "
                "peer it is waiting for"
            )
            raise RequestTimeout(reason)
        return operation.result

    def close(self) -> None:
        """End the run: nodes that own a resource release it, in `on_lifecycle`."""
        for node in list(self.nodes.values()):
            node.release()
        if self._observer is not None:
            self._observer.end()

    def forget(self, node: SimNode) -> None:
        """Free a dead node's address; called by the node."""
        for listeners in self._listeners("both"):
            if listeners.get(node.me.address) is node:
                del listeners[node.me.address]

    def affected_nodes(self) -> Iterable[SimNode]:
        """Return the nodes the latest event may have changed; for `after_event`."""
        to = self.scheduler.latest
        if type(to) is tuple:
            node = self.scheduler.listeners.get(to)
        else:
            node = to.node if type(to) is StreamEnd else to._node
        return self.nodes.values() if node is None else (self.nodes[node.name],)

    def free_address(self, host: str) -> Address:
        """Return an unused address with an ephemeral port on `host`."""
        port = self._ports.get(host, FIRST_FREE_PORT)
        while any((host, port) in taken for taken in self._listeners("both")):
            port += 1
        self._ports[host] = port + 1 if port < LAST_PORT else FIRST_FREE_PORT
        return host, port

    def _listeners(self, carrier: str) -> tuple[dict[Address, Any], ...]:
        """Return the listener tables, by address, of the given transport."""
        datagrams = self.scheduler.listeners
        streams = self.stream_listeners
        if carrier == "both":
            return datagrams, streams
        return (streams,) if carrier == "stream" else (datagrams,)

    def _run_batches(self, until_s: float, is_done: Callable[[], bool]) -> None:
        """Run until `until_s` or `is_done`, with `between_batches` between batches."""
        with interrupts.deferred(self), infrequent_gc():
            while not is_done():
                if not (events := self._run(until_s, BATCH_EVENTS)):
                    # Another caller may have advanced time during `between_batches`.
                    self.scheduler.now_s = max(until_s, self.scheduler.now_s)
                    return
                self._storms.count(self, events)
                if self.between_batches is not None:
                    self.between_batches()

    def _run(self, until_s: float, most: float) -> int:
        """Run up to `most` events; return their number, which is 0 if none is due."""
        if self.is_running:
            reason = (
                "virtual time cannot be moved from inside a node's call: use "
                "ctx.after, or move it from where the simulation was made"
            )
            raise LocalProtocolError(reason)
        scheduler = self.scheduler
        while True:  # again only if Ctrl-C stopped it before the first event
            scheduler.is_stopping = False
            interrupts.checkpoint(self)
            self.is_running = True
            try:
                with interrupts.NodeCode(self):
                    events = scheduler.run(until_s, most)
            finally:
                self.is_running = False
            if events or not scheduler.is_stopping:
                return events

    def _timers(self) -> Iterator[tuple[float, NodeTimer]]:
        """Yield each timer that is set, with the time at which it is due."""
        yield from self.scheduler.pending_timers()

    @property
    def wire_digest(self) -> int:
        """CRC-32 over the times and bytes of everything delivered so far."""
        return self.scheduler.digest

    @property
    def tap(self) -> Tap | None:
        """The observer of every message; may be set or removed at any time."""
        return self.scheduler.tap

    @tap.setter
    def tap(self, tap: Tap | None) -> None:
        self.scheduler.tap = tap

    @property
    def confined(self) -> Targets | None:
        """The only allowed destinations; None until `confine` is called."""
        return self.scheduler.confined

    def confine(self, targets: Targets) -> None:
        """Restrict all further traffic to these addresses; see `net.Network`."""
        self.scheduler.confined = targets

    @property
    def unheard(self) -> int:
        """The number of datagrams that arrived at an address without a listener."""
        return self.scheduler.unheard

    def now(self) -> float:
        return self.scheduler.now_s


class Scheduler:
    """The virtual clock and its event queue, ordered by time, then by insertion.

    Attributes
    ----------
    now_s : float
        Virtual time, in seconds since the run began.
    listeners : dict of Address to SimNode
        The nodes that receive datagrams, by address.
    digest : int
        CRC-32 over the time and the bytes of everything delivered so far.
    unheard : int
        Number of datagrams that arrived at an address without a listener.
    is_stopping : bool
        Set during an event to make `run` return after that event.
    tap : Tap or None
        The observer of every message.
    confined : Targets or None
        The only allowed destinations.
    after_event : callable or None
        Called after every event; it may read the nodes' state but not call them.
    latest : Address or StreamEnd or NodeTimer
        The target of that event; valid only during a call of `after_event`.
    """

    def __init__(self, faults: Plan | None = None) -> None:
        self._faults = faults or Plan()
        self.now_s = 0.0
        self.listeners: dict[Address, SimNode] = {}
        self.digest = 0
        self.unheard = 0
        self.is_stopping = False
        self.tap: Tap | None = None
        self.confined: Targets | None = None
        self.after_event: Callable[[], None] | None = None
        self.latest: Any = None
        self._order = itertools.count()
        self._heap: list[Entry] = []
        # With constant latency, datagrams arrive in the order sent. A FIFO queue holds
        # them, and only out-of-order deliveries go to the heap.
        self._fifo: deque[Entry] = deque()
        self._last_s = 0.0  # arrival time of the queue's last entry

    def call_at(
        self, at_s: float, call: Callable[[], None], node: SimNode | None = None
    ) -> NodeTimer:
        """Schedule `call` at `at_s`, which must not be in the past; return a timer."""
        timer = NodeTimer(call, node, 0 if node is None else node.cause)
        heappush(self._heap, (at_s, next(self._order), timer, NO_ADDRESS, None))
        return timer

    def deliver_at(
        self, at_s: float, to: Address | StreamEnd, sender: Address, data: bytes
    ) -> Entry:
        entry = (at_s, next(self._order), to, sender, data)
        if at_s >= self._last_s:
            self._last_s = at_s
            self._fifo.append(entry)
        else:
            heappush(self._heap, entry)
        return entry

    @property
    def in_flight(self) -> int:
        """Number of pending deliveries and timers."""
        return len(self._heap) + len(self._fifo)

    def pending_timers(self) -> list[tuple[float, NodeTimer]]:
        """Return each scheduled timer with its time, in no particular order."""
        return [(x[0], x[2]) for x in self._heap if isinstance(x[2], NodeTimer)]

    def next_timer(self) -> Callable[[], object] | None:
        """Return the callback of the next event, if that is a node's timer."""
        first = min([*self._heap[:1], *itertools.islice(self._fifo, 1)], default=None)
        timer = first and first[2]
        return timer.call if isinstance(timer, NodeTimer) and timer.node else None

    @property
    def next_s(self) -> float:
        """When the next timer or delivery is due; infinite if there is none."""
        first = [*self._heap[:1], *itertools.islice(self._fifo, 1)]
        return min((entry[0] for entry in first), default=float("inf"))

    def deliveries(self) -> list[Entry]:
        """Return the messages that have not arrived yet, in order of arrival."""
        waiting = itertools.chain(self._fifo, self._heap)
        return sorted(entry for entry in waiting if entry[4] is not None)

    def withdraw(self, entry: Entry, reason: str = "") -> None:
        """Remove a queued message; with a `reason`, its sender counts it as lost."""
        _, _, to, sender, data = entry
        if reason and data is not None and sender in self.listeners:
            self.listeners[sender].lose(to, data, reason)
        if entry in self._fifo:
            self._fifo.remove(entry)
        elif entry in self._heap:
            self._heap.remove(entry)
            heapify(self._heap)

    def stop(self) -> None:
        """Make `run` return after the current event."""
        self.is_stopping = True

    def run(self, until_s: float, most: float = float("inf")) -> int:
        """Process the events due up to `until_s`; return their number.

        Keep it lean: apart from the codec and the protocol, this loop,
        `_deliver_datagram` and `SimContext.send` are the whole cost of a message.
        """
        heap = self._heap
        fifo = self._fifo
        after_event = self.after_event
        count = 0
        to: Any = None
        while count < most and not self.is_stopping:
            if after_event is not None and count:
                self.latest = to
                after_event()
            if fifo and (not heap or fifo[0] < heap[0]):
                if fifo[0][0] > until_s:
                    break
                self.now_s, _, to, sender, data = fifo.popleft()
            elif heap and heap[0][0] <= until_s:
                self.now_s, _, to, sender, data = heappop(heap)
            else:
                break
            count += 1
            if data is None:  # `to` is a timer
                to.fire()
            elif sender is not NO_ADDRESS:  # `to` is an address
                self._deliver_datagram(sender, to, data)
            elif to.node.is_reading:  # `to` is the end of a stream
                to.read(data)
            else:
                to.node.run_or_defer(partial(to.read, data))
        if after_event is not None and count:
            self.latest = to
            after_event()
        return count

    def _deliver_datagram(self, sender: Address, to: Address, data: bytes) -> None:
        """Decode and count a datagram, and pass it to the protocol that listens."""
        node = self.listeners.get(to)
        if node is None and (node := self._node_behind_nat(sender, to)) is None:
            self.unheard += 1
            if sender in self.listeners:
                self.listeners[sender].report_lost(to, data, "no listener")
            return
        if not node.is_listening:
            node.hold(sender, data)
            return
        stamp = stable_hash(self.now_s) & 0xFFFFFFFF
        self.digest = crc32(data, self.digest ^ stamp)
        try:
            message = node.decode(data)
            tally = node.received[type(message)]
            tally.messages += 1
            tally.payload_bytes += len(data)
            if self.tap is not None and self.tap.hears:
                self.tap.heard(node, sender, message, data)
            node.protocol.receive(sender, message)
        except RemoteProtocolError as error:
            node.refuse(sender, data, error.reason)
        except Exception as error:  # noqa: BLE001  # a bug in one protocol
            node.crash(error)
        if node._expedited:
            node._run_expedited()

    def _node_behind_nat(self, sender: Address, to: Address) -> SimNode | None:
        internet = self._faults.internet
        inside = internet.inbound(sender, to, self.now_s) if internet else None
        return self.listeners.get(inside or NO_ADDRESS)


def _claim_address(
    sim: Simulation, name: str, listen: Address, carrier: str
) -> Address:
    known = sim.nodes.get(name)
    if known is not None and known.state is not NodeState.DEAD:
        reason = f"{name} is already there: stop it first, or use another name"
        raise TransportError(reason)
    if listen[1] == 0:
        return sim.free_address(listen[0])
    for listeners in sim._listeners(carrier):
        if listen in listeners:
            reason = (
                f"{format_address(listen)} is taken by {listeners[listen].name}: "
                "choose another port, or 0 for one that is free"
            )
            raise TransportError(reason)
    return listen


def _make_node(
    sim: Simulation, name: str, kind: Any, me: Contact
) -> tuple[SimNode, SimContext]:
    encode = encoder_of(kind)
    if kind.carrier in ("stream", "both"):
        on_streams = SimStreamNode(sim, name, me, kind)
        context_class = SimDualContext if kind.carrier == "both" else SimStreamContext
        return on_streams, context_class(on_streams, encode)
    node = SimNode(sim, name, me, kind)
    return node, SimContext(node, encode)


class SimNode(Node):
    """One node in virtual time."""

    __slots__ = ("_held", "_held_bytes", "decode", "is_listening", "sim")

    def __init__(self, sim: Simulation, name: str, me: Contact, kind: Any) -> None:
        super().__init__(sim, name, me)
        self.sim = sim
        self.decode: Callable[[bytes], Any] = kind.codec.decode
        self.is_listening = True
        self._held: list[tuple[Address, bytes]] = []
        self._held_bytes = 0

    def run(self, protocol: Any) -> None:
        """Attach the protocol instance that receives this node's messages."""
        self.protocol = protocol
        note_initial_attributes(self.protocol)

    def send_with_faults(self, to: Address, data: bytes) -> None:
        """Send a datagram, subject to the size limit and the fault plan."""
        if self.state is DEAD:
            self.lose(to, data, "sender is dead")
            return
        if len(data) > MAX_DATAGRAM_BYTES:
            self.lose(to, data, "too long for a datagram")
            return
        sim = self.sim
        me = self.me.address
        now_s = sim.scheduler.now_s
        verdict = sim.faults.judge(Packet(me, to, len(data), now_s), self.fault_rng)
        if (tap := sim.scheduler.tap) is not None:
            self._report_delays(tap, verdict.deliveries)
        if not verdict.deliveries:
            self.lose(to, data, verdict.reason or "fault")
        if verdict.corrupt:
            self.report_lost(to, data, "corrupted")
            data = flip_one_bit(data, self.fault_rng)
        if sim.faults.internet is not None and verdict.deliveries:
            seen_as = sim.faults.internet.outbound(me, to, now_s, self.fault_rng)
            if seen_as is None:
                self.lose(to, data, "unreachable")
                return
            me = seen_as
        for delay_s in verdict.deliveries:
            entry = sim.scheduler.deliver_at(now_s + delay_s, to, me, data)
            if sim.faults._model is not None:  # saves two calls for each datagram
                sim.faults._on_discard(sim.scheduler.withdraw, entry)
                sim.faults._on_discard(self.lose, to, data, DISCARDED)

    def arrive(self, data: bytes, sender: Address) -> None:
        """Inject a datagram that arrives now, as if `sender` had sent it."""
        scheduler = self.sim.scheduler
        scheduler.deliver_at(scheduler.now_s, self.me.address, sender, data)

    def hold(self, sender: Address, data: bytes) -> None:
        """Buffer a datagram during a pause; drop it if the receive buffer is full."""
        cost_bytes = len(data) + DATAGRAM_OVERHEAD_BYTES
        if self._held_bytes + cost_bytes > RECEIVE_BUFFER_BYTES:
            self.lose(sender, data, "receive buffer full")
            return
        self._held.append((sender, data))
        self._held_bytes += cost_bytes

    def _release_address(self, *, abrupt: bool) -> None:
        self.is_listening = False
        self._held.clear()
        self.held_timers.clear()
        self.sim.forget(self)
        self.sim.faults._discard(self.me.address, self.sim.now(), abrupt=abrupt)

    def _on_pause(self) -> None:
        self.is_listening = False

    def _on_resume(self) -> None:
        self.is_listening = True
        scheduler = self.sim.scheduler
        address = self.me.address
        for timer in self.held_timers:
            scheduler.call_at(scheduler.now_s, timer.fire)
        for sender, data in self._held:
            scheduler.deliver_at(scheduler.now_s, address, sender, data)
        self.held_timers.clear()
        self._held.clear()
        self._held_bytes = 0


class SimContext:
    """The `Context` of a datagram protocol in virtual time."""

    __slots__ = (
        "_address", "_encode", "_faults", "_node", "_scheduler", "_sent", "me", "rng",
    )  # fmt: skip

    def __init__(self, node: SimNode, encode: Callable[[Any], bytes]) -> None:
        self.me = node.me
        self.rng = node.rng
        self._address = node.me.address
        self._encode = encode
        self._faults = node.sim.faults
        self._node = node
        self._scheduler = node.sim.scheduler
        self._sent: Tallies = node.sent

    @property
    def epoch_s(self) -> float:
        return self._node.sim.epoch_s

    def now(self) -> float:
        """Return the virtual time in seconds, according to the node's clock."""
        node = self._node
        return self._scheduler.now_s * node.pace + node.ahead_s

    def monotonic(self) -> float:
        """Return seconds on a clock that never steps."""
        node = self._node
        return self._scheduler.now_s * node.pace + node.drift_s

    def send(self, to: Address | Contact, message: Any) -> None:
        if isinstance(to, Contact):
            to = to.address
        data = self._encode(message)
        scheduler = self._scheduler
        if type(to) is not tuple or len(to) != 2 or type(to[1]) is not int:  # type: ignore[redundant-expr]
            self._require_address(to)
        tally = self._sent[type(message)]
        tally.messages += 1
        tally.payload_bytes += len(data)
        tap = scheduler.tap
        if tap is not None and tap.sends:
            tap.sent(self._node, to, message, data)
        if scheduler.confined is not None:
            there = scheduler.confined.find(to)
            if there is None:
                self._node.lose(to, data, OUTSIDE_CLUSTER)
                return
            to = there
        delay_s = self._faults.fixed_delay_s
        if (
            delay_s is None
            or self._node.state is DEAD
            or len(data) > MAX_DATAGRAM_BYTES
        ):
            self._node.send_with_faults(to, data)
        else:
            scheduler.deliver_at(scheduler.now_s + delay_s, to, self._address, data)

    def _require_address(self, to: object) -> None:
        """Raise as a socket does; a confined node loses such a message instead."""
        is_address = isinstance(to, tuple) and len(to) == 2 and isinstance(to[1], Real)
        if not is_address and self._scheduler.confined is None:
            reason = f"{brief(to)} is not an address: {USE_ADDRESS}"
            raise TypeError(reason)

    def after(self, delay_s: float, call: Callable[[], None]) -> NodeTimer:
        scheduler = self._scheduler
        node = self._node
        if not callable(call):
            node._report_uncallable(call)  # type: ignore[unreachable]
        due_s = scheduler.now_s + (delay_s / node.pace if delay_s > 0 else 0.0)
        return scheduler.call_at(due_s, call, node)

    def emit(self, event: Event) -> None:
        self._node.emit(event)

    def bind(self, listen: Address, hear: Callable[[Address, bytes], None]) -> Socket:
        return self._node.bind(listen, hear)


# Streams in virtual time: ordered, lossless, and always closed at both ends.


class FramedBytes(bytes):
    """Framed bytes with their payload: a stateful framing cannot decode them twice."""

    payload: bytes


class StreamEnd:
    """One node's end of a stream."""

    __slots__ = (
        "_client", "due_s", "framing", "inbox", "is_open", "max_unsplit_bytes", "node",
        "other", "peer", "retransmitter", "unread_bytes",
    )  # fmt: skip

    def __init__(self, node: SimStreamNode, peer: Address) -> None:
        self.node = node
        self.peer = peer
        self._client = peer  # see `Node._open_streams`
        self.other = self  # until the two ends are paired
        self.framing = node.framing.start()
        self.inbox = bytearray()
        self.due_s = 0.0  # when the last byte sent from here arrives
        self.unread_bytes = 0  # in transit to this end
        # A write up to this size is known to be one message
        self.max_unsplit_bytes = -1
        self.is_open = True
        self.retransmitter: Retransmitter | None = None  # made when faults apply

    def pair_with(self, other: StreamEnd) -> None:
        """Pair with the other end, and decide whether its writes need splitting.

        Each simulated write arrives whole. A framing with `keeps_frames` would return
        its own codec's output unchanged, so only other senders' bytes need splitting.
        """
        self.other = other
        ours = self.node
        theirs = other.node
        if getattr(ours.framing, "keeps_frames", False):
            codec = ours.protocol.codec
            if theirs.framing is ours.framing and theirs.protocol.codec is codec:
                self.max_unsplit_bytes = codec.max_bytes

    def read(self, data: bytes) -> None:
        """Deliver complete messages to the protocol; inlined for speed."""
        node = self.node
        size = len(data)
        self.unread_bytes -= size
        if not self.is_open:
            return
        scheduler = node.sim.scheduler
        stamp = stable_hash(scheduler.now_s) & 0xFFFFFFFF
        scheduler.digest = crc32(data, scheduler.digest ^ stamp)
        payloads = (data,) if size <= self.max_unsplit_bytes else self._split(data)
        for payload in payloads:
            try:
                # Looked up each time, as on sockets: a node may replace its handler.
                receive = node.on_stream_message or node.protocol.receive
                message = node.decode(payload)
                tally = node.received[type(message)]
                tally.messages += 1
                tally.payload_bytes += len(payload)
                if scheduler.tap is not None and scheduler.tap.hears:
                    scheduler.tap.heard(node, self.peer, message, payload)
                receive(self.peer, message)
            except RemoteProtocolError as error:
                node.counters.reject(error.reason)
            except Exception as error:  # noqa: BLE001  # a bug in one protocol
                node.crash(error)
            if node._expedited:
                node._run_expedited()

    def _split(self, data: bytes) -> Iterator[bytes]:
        """Yield the complete messages, until the stream closes or the node dies."""
        self.inbox += data
        try:
            payloads = self.framing.split(self.inbox)
        except (FrameTooLarge, RemoteProtocolError) as error:
            self.node.counters.reject(
                "frame too large" if isinstance(error, FrameTooLarge) else error.reason
            )
            self.close()
            return
        for payload in payloads:
            if not self.is_open or self.node.state is DEAD:
                return
            yield payload

    def close(self) -> None:
        """Close this end now, and the other once the data in transit has arrived."""
        self.close_local()
        self.close_remote()

    def close_remote(self) -> None:
        """Close this end without notifying its node; the other end closes later."""
        self.is_open = False
        self.transmit(None)

    def transmit(self, data: bytes | None) -> None:
        """Send data, or None for the end of the stream, subject to the fault plan."""
        if self.retransmitter is None:
            if (delay_s := self.node.sim.faults.fixed_delay_s) is not None:
                self._send(delay_s, data)
                return
            clock = self.node.sim.scheduler
            self.retransmitter = Retransmitter(
                self._delay_s,
                self._send,
                lambda after_s, call: clock.call_at(clock.now_s + after_s, call),
                self.abort,
            )
        self.retransmitter.put(data)

    def abort(self) -> None:
        """Close both ends at once."""
        self.close_local()
        self.other.close_local()

    def close_local(self) -> None:
        """Remove this end from its node, and notify the protocol once."""
        if self.is_open:
            self.is_open = False
            node = self.node
            if node.streams.get(self.peer) is self:
                del node.streams[self.peer]
            node.call_soon(partial(node.notify_closed, self.peer, self._client))

    def _delay_s(self, size: int) -> float | None:
        ends = self.node.me.address, self.other.node.me.address
        return self.node.link_delay_s(*ends, size)

    def _send(self, delay_s: float, data: bytes | None) -> None:
        other = self.other
        scheduler = self.node.sim.scheduler
        before_s = self.due_s
        self.due_s = max(self.due_s, scheduler.now_s + delay_s)
        if data is None:
            close = partial(other.node.run_or_defer, other.close_local)
            scheduler.call_at(self.due_s, close)
        else:
            entry = scheduler.deliver_at(self.due_s, other, NO_ADDRESS, data)
            self.node.sim.faults._on_discard(self._discard, entry, before_s)

    def _discard(self, entry: Entry, before_s: float) -> None:
        self.node.sim.scheduler.withdraw(entry)
        self.due_s = before_s
        if not self.is_open:  # the end of the stream was waiting behind it
            self.transmit(None)


class SimStreamNode(SimNode):
    """One node whose protocol runs on streams, in virtual time."""

    __slots__ = (
        "_held_calls", "connecting", "framing", "is_reading", "on_stream_message",
        "streams",
    )  # fmt: skip

    def __init__(self, sim: Simulation, name: str, me: Contact, kind: Any) -> None:
        super().__init__(sim, name, me, kind)
        self.framing = framing_of(kind)
        self.streams: dict[Address, StreamEnd] = {}
        self.connecting: set[Address] = set()
        self._held_calls: deque[Callable[[], None]] = deque()
        # Replaces `receive` if the node also has datagrams
        self.on_stream_message: Any = None
        self.is_reading = True  # alive, with no backlog from a pause

    def run(self, protocol: Any) -> None:
        super().run(protocol)
        if protocol.carrier == "both":
            self.on_stream_message = lambda *args: protocol.receive_stream(*args)

    def run_or_defer(self, call: Callable[[], None]) -> None:
        """Run a callback now, or queue it behind those deferred by a pause."""
        if self.state is NodeState.ALIVE and not self._held_calls:
            call()
        elif self.state is not NodeState.DEAD:
            self._held_calls.append(call)

    def call_soon(self, call: Callable[[], None]) -> None:
        """Schedule a callback to run after the current event."""
        scheduler = self.sim.scheduler
        scheduler.call_at(scheduler.now_s, partial(self.run_or_defer, call))

    def connect(self, to: Address) -> None:
        """Open a stream; on failure the protocol's `on_closed` is called."""
        if to in self.streams or to in self.connecting:
            return
        there_s = self.link_delay_s(self.me.address, to, 0)
        confined = self.sim.confined
        if confined is not None and to not in confined:
            self._counters.drop(OUTSIDE_CLUSTER)
            there_s = None
        if len(self.streams) + len(self.connecting) >= MAX_STREAMS:
            self.count_drop("too many streams")
            there_s = None
        self.connecting.add(to)
        self._connect_causes[to] = self.cause
        if there_s is None:
            self.call_soon(partial(self._on_refused, to))
        else:
            scheduler = self.sim.scheduler
            scheduler.call_at(scheduler.now_s + there_s, partial(self._on_syn, to))

    def notify_connected(self, end: StreamEnd) -> None:
        """Call the protocol's `on_connected`, unless the stream has closed since."""
        if end.is_open:
            self.cause = self._connect_causes.pop(end.peer, 0)
            self._report_stream("open", end.peer, end._client)
            self.guard(self.protocol.on_connected, end.peer)

    def notify_closed(self, peer: Address, client: Address | None = None) -> None:
        self.cause = self._connect_causes.pop(peer, 0)
        self._report_stream("closed", peer, client)
        self.guard(self.protocol.on_closed, peer)

    def link_delay_s(self, source: Address, to: Address, size: int) -> float | None:
        """Return the delay of `size` bytes on a link; None if the link is cut."""
        fixed_s = self.sim.faults.fixed_delay_s
        if fixed_s is not None:
            return fixed_s
        packet = Packet(source, to, size, self.sim.scheduler.now_s, stream=True)
        deliveries = self.sim.faults.judge(packet, self.fault_rng).deliveries
        return deliveries[0] if deliveries else None

    def _open_streams(self) -> dict[Address, StreamEnd]:
        return self.streams

    def _on_syn(self, to: Address) -> None:
        """Handle a connection request at the listener, and schedule the reply."""
        if self.state is NodeState.DEAD:
            return
        scheduler = self.sim.scheduler
        listener = self.sim.stream_listeners.get(to)
        back_s = self.link_delay_s(to, self.me.address, 0)
        at_s = scheduler.now_s + (back_s or 0.0)
        internet = self.sim.faults.internet
        own = self.me.address[0]
        host = internet.stream_source(own, to[0]) if internet else own
        is_full = listener is not None and len(listener.streams) >= MAX_STREAMS
        if listener is None or host is None or back_s is None or is_full:
            if listener is not None and is_full:
                listener.count_drop("too many streams")
            refused = partial(self._on_refused, to)
            scheduler.call_at(at_s, partial(self.run_or_defer, refused))
            return
        near = StreamEnd(self, to)
        far = StreamEnd(listener, self.sim.free_address(host))
        near._client = far.peer
        near.pair_with(far)
        far.pair_with(near)
        far.due_s = at_s  # no data may overtake the handshake reply
        listener.streams[far.peer] = far
        scheduler.call_at(at_s, partial(self._on_syn_ack, near, far))
        listener.run_or_defer(partial(listener.notify_connected, far))

    def _on_syn_ack(self, near: StreamEnd, far: StreamEnd) -> None:
        if self.state is NodeState.DEAD:
            far.node.run_or_defer(far.close_local)
        else:
            self.run_or_defer(partial(self._on_established, near))

    def _on_established(self, near: StreamEnd) -> None:
        self.connecting.discard(near.peer)
        if near.is_open:
            self.streams[near.peer] = near
            self.notify_connected(near)

    def _on_refused(self, to: Address) -> None:
        self.connecting.discard(to)
        self.notify_closed(to)

    def _release_address(self, *, abrupt: bool) -> None:
        super()._release_address(abrupt=abrupt)
        for end in list(self.streams.values()):
            end.close_remote()
        self.streams.clear()
        self._held_calls.clear()
        self.is_reading = False

    def _on_pause(self) -> None:
        self.is_listening = self.is_reading = False

    def _on_resume(self) -> None:
        super()._on_resume()
        self.sim.scheduler.call_at(self.sim.scheduler.now_s, self._drain)

    def _drain(self) -> None:
        while self._held_calls and self.state is NodeState.ALIVE:
            self._held_calls.popleft()()
        self.is_reading = self.is_listening


class SimStreamContext(SimContext):
    """The `Context` of a stream protocol in virtual time."""

    __slots__ = ()
    _node: SimStreamNode

    def send(self, to: Address | Contact, message: Any) -> None:
        """Send one message on the stream to `to`; dropped if none is open."""
        if isinstance(to, Contact):
            to = to.address
        node = self._node
        scheduler = self._scheduler
        data = self._encode(message)
        tally = self._sent[type(message)]
        tally.messages += 1
        tally.payload_bytes += len(data)
        tap = scheduler.tap
        if tap is not None and tap.sends:
            node._report_stream_send(tap, to, message, data)
        end = node.streams.get(to)
        if end is None:
            node.lose(to, data, "no stream")
            return
        payload = data
        data = end.framing.wrap(data)
        other = end.other
        if data is not payload and end.framing is not node.framing:
            data = FramedBytes(data)
            data.payload = payload
        other.unread_bytes += len(data)
        delay_s = self._faults.fixed_delay_s
        if other.unread_bytes > WRITE_QUEUE_BYTES:  # the peer is not reading
            node.count_drop("write queue full")
            end.abort()
        elif delay_s is None or (end.retransmitter and end.retransmitter.held):
            end.transmit(data)
        else:
            if (due_s := scheduler.now_s + delay_s) > end.due_s:
                end.due_s = due_s
            scheduler.deliver_at(end.due_s, other, NO_ADDRESS, data)

    def connect(self, to: Address) -> None:
        self._node.connect(to)

    def close(self, to: Address) -> None:
        if (end := self._node.streams.get(to)) is not None:
            self._node._report_stream("close", to, end._client)
            end.close()


# Datagrams and streams at one address, in virtual time.


class SimDualContext(SimContext):
    """The `Context` of a protocol with datagrams and streams, in virtual time."""

    __slots__ = ("close", "connect", "send_stream")

    def __init__(self, node: SimNode, encode: Callable[[Any], bytes]) -> None:
        super().__init__(node, encode)
        streams = SimStreamContext(node, encode)
        self.connect = streams.connect
        self.close = streams.close
        self.send_stream = streams.send
