"""The TCP transport: listening, connecting, accepting and closing streams."""

import asyncio
import errno
import socket
import time
from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from p2pkit.core import (
    Address,
    Codec,
    Contact,
    FrameTooLarge,
    NodeState,
    RemoteProtocolError,
    TransportError,
)
from p2pkit.core.driver import MAX_STREAMS, WRITE_QUEUE_BYTES, framing_of
from p2pkit.core.errors import close_on_error
from p2pkit.faults.retransmission import Retransmitter
from p2pkit.net.datagrams import DatagramContext, DatagramNode
from p2pkit.net.node import (
    SIOCINQ,
    SIOCOUTQNSD,
    NetContext,
    NetNode,
    StreamTotals,
    TimerWheel,
    WireCount,
    address_of,
    datagram_socket,
    stream_bytes,
    stream_socket,
)

if TYPE_CHECKING:
    from p2pkit.net.network import Network


CONNECT_TIMEOUT_S = 10.0
"""Timeout for opening a stream."""

ACCEPT_BACKOFF_S = 0.1
"""How long to stop accepting connections when the process runs out of sockets."""


class StreamNode(NetNode):
    """One node that listens for streams and opens them."""

    __slots__ = (
        "_codec", "_connecting", "_held_calls", "_owner", "framing", "streams",
        "totals",
    )  # fmt: skip

    def __init__(
        self, network: "Network", name: str, me: Contact, sock: socket.socket, kind: Any
    ) -> None:
        super().__init__(network, name, me, sock)
        self._codec: Codec = kind.codec
        self.framing = framing_of(kind)
        self.streams: dict[Address, NetStream] = {}
        self._connecting: set[Address] = set()
        self._owner: NetNode = self  # the whole node, if this is only its TCP side
        self._held_calls: deque[Callable[[], None]] = deque()
        self.totals = StreamTotals()

    def wire_count(self) -> WireCount:
        """Return counts of the node's traffic to and from the kernel."""
        ours = (
            stream.wire_count()
            for stream in self.network.streams
            if stream.node is self
        )
        count = sum(ours, self.totals.ended + WireCount(lives=0))  # a copy
        count.lives = 1
        count.is_there = self.state is not NodeState.DEAD
        return count

    def connect(self, to: Address) -> None:
        """Open a stream; on failure the protocol's `on_closed` is called."""
        if to in self.streams or to in self._connecting:
            return
        self._connecting.add(to)
        self._owner._connect_causes[to] = self._owner.cause
        there_s = self.link_delay_s(self.me.address, to, 0)
        back_s = self.link_delay_s(to, self.me.address, 0)
        refused = partial(self.run_or_defer, partial(self._on_refused, to))
        gate = self.network.gate
        streams = len(self.streams) + len(self._connecting)
        there = gate.admit(to)
        if there is None or streams > MAX_STREAMS:
            self.count_drop("too many streams" if there else gate.drop_reason)
            self.network.loop.call_soon(refused)
        elif there_s is None or back_s is None:
            self.network.loop.call_soon(refused)
        elif there_s + back_s > 0:
            self.network.wheel.add(there_s + back_s, self._start_connect, there)
        else:
            self._start_connect(there)

    def link_delay_s(self, source: Address, to: Address, size: int) -> float | None:
        """Return the delay that the fault plan adds; None if it blocks the packet."""
        fixed_s = self.network.faults.fixed_delay_s
        if fixed_s is not None:
            return fixed_s
        deliveries = self.judge(source, to, size, True).deliveries
        return deliveries[0] if deliveries else None

    def run_or_defer(self, call: Callable[[], None]) -> None:
        """Run a callback now, or queue it behind those deferred by a pause."""
        if self.state is NodeState.ALIVE and not self._held_calls:
            call()
        elif self.state is not NodeState.DEAD:
            self._held_calls.append(call)

    def on_open(self, stream: NetStream) -> None:
        self._connecting.discard(stream.peer)
        if self.state is NodeState.DEAD or stream.peer in self.streams:
            stream.abort()
            return
        self.streams[stream.peer] = stream
        stream.set_reading(self.state is NodeState.ALIVE)
        self.run_or_defer(partial(self._notify_connected, stream))

    def on_stream_closed(self, stream: NetStream) -> None:
        """Remove a closed stream, and notify the protocol."""
        stream.is_delivering = False
        if self.streams.get(stream.peer) is stream:
            del self.streams[stream.peer]
            self._notify("closed", stream.peer, stream._client)

    def on_payload(self, stream: NetStream, payload: bytes) -> None:
        """Decode one message and deliver it to the protocol."""
        if stream.is_delivering:
            self.guard(self._receive, stream.peer, payload)

    def on_readable(self) -> None:
        """Accept the pending connections."""
        while self.state is NodeState.ALIVE:
            try:
                sock, _ = self.sock.accept()
            except BlockingIOError:
                return
            except OSError:
                self._on_accept_error()
                return
            self._accept(sock)

    async def pump(self) -> None:
        """Accept connections forever, on loops without `add_reader` (proactor)."""
        while await self.awake.wait():
            try:
                sock, _ = await self.network.loop.sock_accept(self.sock)
            except OSError:
                if self.state is NodeState.DEAD:
                    return
                self._on_accept_error()
                await self.awake.wait()
            else:
                self._accept(sock)

    def _open_streams(self) -> Mapping[Address, NetStream]:
        return self.streams

    def _receive(self, peer: Address, payload: bytes) -> None:
        try:
            message = self._codec.decode(payload)
            tally = self.received[message.__class__]
            tally.messages += 1
            tally.payload_bytes += len(payload)
            self.totals.received_messages += 1
            tap = self.network.tap
            if tap is not None and tap.hears:
                tap.heard(self, peer, message, payload)
            self._deliver(peer, message)
        except RemoteProtocolError as error:
            self.log_refusal(peer, payload, error.reason)
            raise

    def log_refusal(self, peer: Address, data: bytes, reason: str) -> None:
        """Tell a cause log that this node rejects what a stream has brought."""
        tap: Any = self.network.tap
        if hasattr(tap, "on_refusal"):
            tap.on_refusal(self, peer, data, reason)

    def _deliver(self, peer: Address, message: Any) -> None:
        self.protocol.receive(peer, message)
        if self._expedited:
            self._run_expedited()

    def _accept(self, sock: socket.socket) -> None:
        if len(self.streams) >= MAX_STREAMS:
            self.count_drop("too many streams")
            sock.close()
            return
        if not self.network.can_open_socket():
            self.network.report_no_socket(self)
            sock.close()
            return
        sock.setblocking(False)
        stream = NetStream(self, None)
        task = self.network.start(
            self._attach_accepted(stream, sock), f"{self.name} accepts"
        )
        # A task that is cancelled before its first step cannot close anything itself.
        task.add_done_callback(lambda _: None if stream.has_transport else sock.close())

    async def _attach_accepted(self, stream: NetStream, sock: socket.socket) -> None:
        try:
            await self.network.loop.connect_accepted_socket(lambda: stream, sock)
        except OSError:
            pass  # the peer has disconnected
        except asyncio.CancelledError:
            stream.connection_lost(None)  # uvloop closes it silently
            raise

    def _on_accept_error(self) -> None:
        """Pause accepting: with no socket left, the listener would busy-loop."""
        self.network.report_no_socket(self)
        self._stop_reading()
        self.network.wheel.add(ACCEPT_BACKOFF_S, self._listen_again)

    def _listen_again(self) -> None:
        if self.state is NodeState.ALIVE:
            self._start_reading()

    def _start_connect(self, to: Address) -> None:
        if self.network.gate.is_blocked(to):
            self.run_or_defer(partial(self._on_refused, to))
        elif self.state is not NodeState.DEAD:
            self.network.start(self._open(to), f"{self.name} connects")

    async def _open(self, to: Address) -> None:
        """Connect from this node's own IP address, so the peer can identify it."""
        if not self.network.can_open_socket():
            self.network.report_no_socket(self)
            self.run_or_defer(partial(self._on_refused, to))
            return
        stream = NetStream(self, to)
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await self._dial(stream, to)
        except (OSError, TimeoutError) as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self.network.report_no_socket(self)
            if stream.is_open:  # it connected just as the timeout expired
                stream.connection_lost(None)
            else:
                self.run_or_defer(partial(self._on_refused, to))
        except asyncio.CancelledError:
            stream.connection_lost(None)  # uvloop closes it silently
            raise

    async def _dial(self, stream: NetStream, to: Address) -> None:
        loop = self.network.loop
        host = self.me.address[0]
        if host not in self.network.namespaces:
            await loop.create_connection(lambda: stream, *to, local_addr=(host, 0))
            return
        with self.network.namespaces[host]():
            sock = socket.socket()
        with close_on_error(sock):
            sock.setblocking(False)
            sock.bind((host, 0))
            await loop.sock_connect(sock, to)
        await loop.create_connection(lambda: stream, sock=sock)

    def _on_refused(self, to: Address) -> None:
        self._connecting.discard(to)
        self._notify("closed", to, None)

    def _notify_connected(self, stream: NetStream) -> None:
        if stream.is_delivering:
            self._notify("open", stream.peer, stream._client)

    def _notify(self, change: str, peer: Address, client: Address | None) -> None:
        self._owner.cause = self._owner._connect_causes.pop(peer, 0)
        self._report_stream(change, peer, client)
        protocol = self.protocol
        self.guard(
            protocol.on_connected if change == "open" else protocol.on_closed, peer
        )

    def _release_address(self, *, abrupt: bool) -> None:
        super()._release_address(abrupt=abrupt)
        for stream in list(self.streams.values()):
            (stream.abort if abrupt else stream.close)()
        self.streams.clear()
        self._held_calls.clear()

    def _on_pause(self) -> None:
        super()._on_pause()
        for stream in self.streams.values():
            stream.set_reading(False)

    def _on_resume(self) -> None:
        super()._on_resume()
        for stream in self.streams.values():
            stream.set_reading(True)
        self.network.loop.call_soon(self._drain)

    def _drain(self) -> None:
        while self._held_calls and self.state is NodeState.ALIVE:
            self._held_calls.popleft()()


class StreamContext(NetContext):
    """The `Context` of a stream protocol on TCP."""

    __slots__ = ()
    _node: StreamNode

    def send(self, to: Address | Contact, message: Any) -> None:
        """Send one message on the stream to `to`; dropped if none is open."""
        if isinstance(to, Contact):
            to = to.address
        node = self._node
        data = self._encode(message)
        tally = self._sent[message.__class__]
        tally.messages += 1
        tally.payload_bytes += len(data)
        node.totals.sent_messages += 1
        node.totals.sent_bytes += len(data)
        tap = self._network.tap
        if tap is not None and tap.sends:
            node._report_stream_send(tap, to, message, data)
        stream = node.streams.get(to)
        if stream is None or not stream.is_open:
            node.lose(to, data, "no stream")
        else:
            stream.send(stream.framing.wrap(data))

    def connect(self, to: Address) -> None:
        self._node.connect(to)

    def close(self, to: Address) -> None:
        if (stream := self._node.streams.get(to)) is not None and stream.is_open:
            self._node._report_stream("close", to, stream._client)
            stream.close()


# One stream: framed TCP with bounded queues and order-preserving fault injection.


class DelayQueue:
    """One direction of a stream under faults: delayed, but lossless and ordered.

    `wheel` schedules the deliveries. `deliver` is called with each message's bytes in
    order, and with None at the end of the stream.
    """

    def __init__(
        self, wheel: TimerWheel, deliver: Callable[[bytes | None], None]
    ) -> None:
        self._wheel = wheel
        self._deliver = deliver
        self._waiting: deque[bytes | None] = deque()
        self.waiting_bytes = 0
        self._due_s = 0.0  # of the last entry

    def put(self, delay_s: float, data: bytes | None) -> None:
        """Deliver `data` after `delay_s` seconds, and after all earlier data."""
        if delay_s <= 0 and not self._waiting:
            self._deliver(data)
            return
        self._waiting.append(data)
        self.waiting_bytes += len(data or b"")
        # Each timer releases the oldest entry, which preserves the order.
        now_s = self._wheel.clock()
        self._due_s = max(self._due_s, now_s + delay_s)
        self._wheel.add(self._due_s - now_s, self._release)

    def discard(self, before_s: float) -> None:
        """Drop the newest message; the one before it is due at `before_s`."""
        is_ended = False
        data = None
        while self._waiting and (data := self._waiting.pop()) is None:
            is_ended = True
        self.waiting_bytes -= len(data or b"")
        self._due_s = before_s
        if is_ended:
            self.put(0.0, None)

    def _release(self) -> None:
        if self._waiting:  # `discard` leaves timers behind
            data = self._waiting.popleft()
            self.waiting_bytes -= len(data or b"")
            self._deliver(data)


class NetStream(asyncio.Protocol):
    """One node's end of a TCP connection.

    The connecting end applies the faults in both directions, since only it knows both
    nodes' listening addresses.
    """

    def __init__(self, node: StreamNode, peer: Address | None) -> None:
        self.node = node
        self.is_outgoing = peer is not None
        self.peer: Address = peer or ("", 0)
        self.is_open = False  # may be written to
        self.closed = asyncio.Event()
        self.is_delivering = False  # its data is delivered to the protocol
        self.framing = node.framing.start()
        self._transport: asyncio.Transport | None = None
        self._inbox = bytearray()
        self._unsent: list[bytes] = []  # batched during this loop iteration
        self._unsent_bytes = 0
        self._written = self._read = 0  # bytes written to and read from the transport
        self._is_broken = False
        self.local: Address = ("", 0)
        self._client = self.local
        self._requested_ns = time.perf_counter_ns()
        self._in = DelayQueue(node.network.wheel, self._on_payload)
        self._out = DelayQueue(node.network.wheel, self._write)
        self._from_peer = self._retransmitter(self._in, self.peer, node.me.address)
        self._to_peer = self._retransmitter(self._out, node.me.address, self.peer)

    @property
    def has_transport(self) -> bool:
        """Whether a transport was created, which then owns the socket."""
        return self._transport is not None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.local = transport.get_extra_info("sockname")[:2]
        if self.is_outgoing:
            self.node.network.record_endpoint(self.local, self.node.name)
        else:
            self.peer = transport.get_extra_info("peername")[:2]
        self._client = self.local if self.is_outgoing else self.peer
        self.is_open = self.is_delivering = True
        if (tap := self.node.network.wire_tap) is not None:
            ends = self.local, self.peer
            source, target = ends if self.is_outgoing else ends[::-1]
            tap.opened(source, target, self._requested_ns, is_ours=self.is_outgoing)
        self.node.network.streams.add(self)
        gate = self.node.network.gate
        if self.is_outgoing or gate.accepts_host(self.peer[0]):
            self.node.on_open(self)
        else:
            self.node.counters.drop(gate.drop_reason)
            self.abort()

    def data_received(self, data: bytes) -> None:
        """Split the received bytes into messages."""
        self._read += len(data)
        if (tap := self.node.network.wire_tap) is not None:
            tap.read(self.peer, self.local, data)
        self._inbox += data
        try:
            payloads = self.framing.split(self._inbox)
        except FrameTooLarge:
            self._reject("frame too large")
        except RemoteProtocolError as error:
            self._reject(error.reason)
        except self.node._crashes_on as error:  # a bug in the protocol's framing
            self.node.crash(error)
        else:
            for payload in payloads:
                waiting = self._in.waiting_bytes + self._from_peer.held_bytes
                if waiting > WRITE_QUEUE_BYTES:
                    self.abort()
                else:
                    self._from_peer.put(payload)

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the node of the close, once and after all earlier data."""
        if self.closed.is_set():
            return
        is_closed_by_peer, self.is_open = self.is_open, False
        self._is_broken |= exc is not None
        self.node.totals.ended += self._byte_counts()
        tap = self.node.network.wire_tap
        if tap is not None and self._transport is not None:
            tap.ended(self.local, self.peer, broken=self._is_broken)
        self.node.network.streams.discard(self)
        self.closed.set()
        if is_closed_by_peer:
            self._from_peer.put(None)
        else:
            self._in.put(0.0, None)

    def send(self, data: bytes) -> None:
        """Write one framed message; abort the stream if the write queue is full."""
        transport = self._transport
        assert transport is not None
        waiting = self._unsent_bytes + self._out.waiting_bytes + len(data)
        waiting += self._to_peer.held_bytes
        if waiting + transport.get_write_buffer_size() > WRITE_QUEUE_BYTES:
            self.node.count_drop("write queue full")
            self.abort()
        else:
            self._to_peer.put(data)

    def close(self) -> None:
        """Close the stream once all written data is sent."""
        if self.is_open:
            self.is_open = self.is_delivering = False
            self._to_peer.put(None)
            if self._to_peer.held:  # the protocol does not wait for a cut to heal
                self.node.network.loop.call_soon(partial(self._on_payload, None))

    def abort(self) -> None:
        self.is_open = self.is_delivering = False
        if self._transport is not None:
            self._is_broken = True
            self._transport.abort()

    def wire_count(self) -> WireCount:
        """Return the bytes transmitted and received on the wire so far."""
        count = self._byte_counts()
        transport = self._transport
        if transport is not None and not self._is_broken:
            sock = transport.get_extra_info("socket")
            count.stream_sent -= transport.get_write_buffer_size()
            count.stream_sent -= stream_bytes(sock, SIOCOUTQNSD)
        return count

    def _byte_counts(self) -> WireCount:
        """Return the bytes written and arrived: the totals after a clean close."""
        sent = self._written
        arrived = self._read
        if self._transport is not None and not self._is_broken:
            arrived += stream_bytes(self._transport.get_extra_info("socket"), SIOCINQ)
        broken = int(self._is_broken)
        return WireCount(stream_sent=sent, stream_received=arrived, broken=broken)

    def set_reading(self, is_reading: bool) -> None:
        """Resume or pause reading; while paused, data stays in the kernel."""
        transport = self._transport
        if transport is not None and not transport.is_closing():
            (transport.resume_reading if is_reading else transport.pause_reading)()

    def _retransmitter(
        self, lane: DelayQueue, source: Address, to: Address
    ) -> Retransmitter:
        def delay_s(size: int) -> float | None:
            if not self.is_outgoing:
                return 0.0
            if (found_s := self.node.link_delay_s(source, to, size)) is not None:
                self.node.network.faults._on_discard(lane.discard, lane._due_s)
            return found_s

        after = self.node.network.wheel.add
        return Retransmitter(delay_s, lane.put, after, self._break)

    def _break(self) -> None:
        """Abort, and notify the node even if the connection has ended already."""
        self.abort()
        self._in.put(0.0, None)

    def _write(self, data: bytes | None) -> None:
        assert self._transport is not None
        if data is None:
            self._flush()
            self._transport.close()
            return
        if not self._unsent:
            self.node.network.loop.call_soon(self._flush)
        self._unsent.append(data)
        self._unsent_bytes += len(data)

    def _flush(self) -> None:
        """Write the data of this loop iteration with a single system call."""
        assert self._transport is not None
        if self._unsent and not self._transport.is_closing():
            data = b"".join(self._unsent)
            self._written += len(data)
            if (tap := self.node.network.wire_tap) is not None:
                tap.wrote(self.local, self.peer, data)
            self._transport.write(data)
        self._unsent.clear()
        self._unsent_bytes = 0

    def _on_payload(self, payload: bytes | None) -> None:
        node = self.node
        if payload is None:
            node.run_or_defer(partial(node.on_stream_closed, self))
        else:
            node.run_or_defer(partial(node.on_payload, self, payload))

    def _reject(self, reason: str) -> None:
        self.node.counters.reject(reason)
        self.node.log_refusal(self.peer, bytes(self._inbox), reason)
        self.node._report_stream("close", self.peer, self._client)
        self.abort()


# Nodes on datagrams and streams: a UDP socket and a TCP listener at one address.

PORT_TRIES = 16
"""Maximum attempts to find a port that is free for both UDP and TCP."""


def dual_sockets(listen: Address) -> tuple[socket.socket, socket.socket]:
    """Return a UDP and a listening TCP socket at one address; port 0 is any port.

    Raises `TransportError` if one of the two is in use, or the address is not
    local.
    """
    tries = PORT_TRIES if listen[1] == 0 else 1
    while True:
        datagrams = datagram_socket(listen)
        try:
            return datagrams, stream_socket(address_of(datagrams))
        except TransportError:
            datagrams.close()
            tries -= 1
            if not tries:
                raise


class StreamHalf(StreamNode):
    """The TCP side of a `DualNode`, with which it shares state and counters."""

    __slots__ = ()

    def __init__(self, owner: DatagramNode, sock: socket.socket, kind: Any) -> None:
        super().__init__(owner.network, owner.name, owner.me, sock, kind)
        self._owner = owner
        self._counters = owner.counters
        self.sent = owner.sent
        self.received = owner.received
        self.fault_rng = owner.fault_rng

    def crash(self, error: BaseException) -> None:
        """Report an exception raised by the protocol, and kill the whole node."""
        self._owner.crash(error)

    def _deliver(self, peer: Address, message: Any) -> None:
        self.protocol.receive_stream(peer, message)
        if self._owner._expedited:
            self._owner._run_expedited()


class DualNode(DatagramNode):
    """A node that handles datagrams itself and delegates its streams to `half`.

    `half` is started, paused and terminated with this node.
    """

    __slots__ = ("half",)

    def __init__(
        self,
        network: Network,
        name: str,
        me: Contact,
        socks: tuple[socket.socket, socket.socket],
        kind: Any,
    ) -> None:
        super().__init__(network, name, me, socks[0], kind.codec)
        self.half = StreamHalf(self, socks[1], kind)

    def open(self) -> None:
        """Start receiving; called once the protocol is attached."""
        super().open()
        self.half.protocol = self.protocol
        self.half.open()

    def wire_count(self) -> WireCount:
        """Return counts of the node's socket traffic, over both UDP and TCP."""
        count = super().wire_count()
        half = self.half.wire_count()
        # The tallies cover both transports, so subtract the streams' share.
        count.sent -= self.half.totals.sent_messages
        count.sent_bytes -= self.half.totals.sent_bytes
        count.received -= self.half.totals.received_messages
        count.stream_sent = half.stream_sent
        count.stream_received = half.stream_received
        count.broken = half.broken
        return count

    def _open_streams(self) -> Mapping[Address, NetStream]:
        return self.half.streams

    def _release_address(self, *, abrupt: bool) -> None:
        super()._release_address(abrupt=abrupt)
        self.half._terminate(abrupt=abrupt)

    def _on_pause(self) -> None:
        super()._on_pause()
        self.half.pause()

    def _on_resume(self) -> None:
        super()._on_resume()
        if self.half.protocol is not None:  # not while this node is being opened
            self.half.resume()


class DualContext(DatagramContext):
    """The `Context` of a protocol on UDP, with `send_stream` for TCP."""

    __slots__ = ("close", "connect", "send_stream")

    def __init__(self, node: DualNode, encode: Callable[[Any], bytes]) -> None:
        super().__init__(node, encode)
        streams = StreamContext(node.half, encode)
        self.connect = streams.connect
        self.close = streams.close
        self.send_stream = streams.send
