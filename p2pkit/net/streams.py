"""The TCP transport: listening, connecting, accepting and closing streams."""

from __future__ import annotations

import asyncio
import errno
import socket
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from p2pkit.core import (
    Address,
    Codec,
    Contact,
    FrameTooLarge,
    Framing,
    NodeState,
    RemoteProtocolError,
    TransportError,
)
from p2pkit.core.driver import MAX_STREAMS, WRITE_QUEUE_BYTES
from p2pkit.net.datagrams import DatagramContext, DatagramNode
from p2pkit.net.node import (
    SIOCINQ,
    SIOCOUTQNSD,
    NetContext,
    NetNode,
    StreamSums,
    Wheel,
    WireCount,
    address_of,
    datagram_socket,
    stream_bytes,
    stream_socket,
)

if TYPE_CHECKING:
    from p2pkit.net.network import Network


CONNECT_S = 10.0
"""Timeout for opening a stream."""

OUT_OF_SOCKETS_S = 0.1
"""How long to stop accepting connections when the process runs out of sockets."""


class StreamNode(NetNode):
    """One node that listens for streams and opens them."""

    __slots__ = ("_codec", "_connecting", "_held_calls", "framing", "streams", "sums")

    def __init__(
        self,
        network: Network,
        name: str,
        me: Contact,
        sock: socket.socket,
        codec: Codec,
        framing: Framing,
    ) -> None:
        super().__init__(network, name, me, sock)
        self._codec, self.framing = codec, framing
        self.streams: dict[Address, NetStream] = {}
        self._connecting: set[Address] = set()
        self._held_calls: deque[Callable[[], None]] = deque()
        self.sums = StreamSums()

    def wire_count(self) -> WireCount:
        """Return counts of the node's traffic to and from the kernel."""
        ours = (one.wire_count() for one in self.network.streams if one.node is self)
        return self.sums.total(ours, is_there=self.state is not NodeState.DEAD)

    def connect(self, to: Address) -> None:
        """Open a stream; on failure the protocol's `on_closed` is called."""
        if to in self.streams or to in self._connecting:
            return
        self._connecting.add(to)
        there_s = self.travel_s(self.me.address, to, 0)
        back_s = self.travel_s(to, self.me.address, 0)
        refused = partial(self.take, partial(self._on_refused, to))
        gate, streams = self.network.gate, len(self.streams) + len(self._connecting)
        there = gate.admit(to)
        if there is None or streams > MAX_STREAMS:
            self._counters.drop("too many streams" if there else gate.refusal)
            self.network.soon(refused)
        elif there_s is None or back_s is None:
            self.network.soon(refused)
        elif there_s + back_s > 0:
            self.network.wheel.add(there_s + back_s, self._start, there)
        else:
            self._start(there)

    def travel_s(self, source: Address, to: Address, size: int) -> float | None:
        """Return the delay that the fault plan adds; None if it blocks the packet."""
        fixed_s = self.network.faults.fixed_delay_s
        if fixed_s is not None:
            return fixed_s
        deliveries = self.judge(source, to, size, True).deliveries
        return deliveries[0] if deliveries else None

    def take(self, call: Callable[[], None]) -> None:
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
        self.take(partial(self._tell_open, stream))

    def on_gone(self, stream: NetStream) -> None:
        """Remove a closed stream, and notify the protocol."""
        stream.is_heard = False
        if self.streams.get(stream.peer) is stream:
            del self.streams[stream.peer]
            self.guard(self.protocol.on_closed, stream.peer)

    def hear_payload(self, stream: NetStream, payload: bytes) -> None:
        """Decode one message and deliver it to the protocol."""
        if stream.is_heard:
            self.guard(self._hear, stream.peer, payload)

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

    def _hear(self, peer: Address, payload: bytes) -> None:
        message = self._codec.decode(payload)
        tally = self.received[message.__class__]
        tally.messages += 1
        tally.payload_bytes += len(payload)
        self.sums.heard_messages += 1
        tap = self.network.tap
        if tap is not None and tap.hears:
            tap.heard(self, peer, message, payload)
        self._hand_over(peer, message)

    def _hand_over(self, peer: Address, message: Any) -> None:
        self.protocol.receive(peer, message)

    def _accept(self, sock: socket.socket) -> None:
        if len(self.streams) >= MAX_STREAMS:
            self._counters.drop("too many streams")
            sock.close()
            return
        if not self.network.has_room():
            self.network.lack_socket(self)
            sock.close()
            return
        sock.setblocking(False)
        stream = NetStream(self, None)
        task = self.network.start(self._welcome(stream, sock), f"{self.name} accepts")
        # A task that is cancelled before its first step cannot close anything itself.
        task.add_done_callback(lambda _: None if stream.is_made else sock.close())

    async def _welcome(self, stream: NetStream, sock: socket.socket) -> None:
        try:
            await self.network.loop.connect_accepted_socket(lambda: stream, sock)
        except OSError:
            pass  # the peer has disconnected
        except asyncio.CancelledError:
            stream.connection_lost(None)  # uvloop closes it silently
            raise

    def _on_accept_error(self) -> None:
        """Back off: out of sockets, the listener stays readable and would spin."""
        self.network.lack_socket(self)
        self._turn_away()
        self.network.wheel.add(OUT_OF_SOCKETS_S, self._listen_again)

    def _listen_again(self) -> None:
        if self.state is NodeState.ALIVE:
            self._listen()

    def _start(self, to: Address) -> None:
        if self.network.gate.holds_back(to):
            self.take(partial(self._on_refused, to))
        elif self.state is not NodeState.DEAD:
            self.network.start(self._open(to), f"{self.name} connects")

    async def _open(self, to: Address) -> None:
        """Connect from this node's own IP address, so the peer can identify it."""
        if not self.network.has_room():
            self.network.lack_socket(self)
            self.take(partial(self._on_refused, to))
            return
        stream = NetStream(self, to)
        try:
            async with asyncio.timeout(CONNECT_S):
                await self._dial(stream, to)
        except (OSError, TimeoutError) as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self.network.lack_socket(self)
            if stream.is_open:  # it connected just as the timeout expired
                stream.connection_lost(None)
            else:
                self.take(partial(self._on_refused, to))
        except asyncio.CancelledError:
            stream.connection_lost(None)  # uvloop closes it silently
            raise

    async def _dial(self, stream: NetStream, to: Address) -> None:
        loop, host = self.network.loop, self.me.address[0]
        if host not in self.network.namespaces:
            await loop.create_connection(lambda: stream, *to, local_addr=(host, 0))
            return
        with self.network.namespaces[host]():
            sock = socket.socket()
        try:
            sock.setblocking(False)
            sock.bind((host, 0))
            await loop.sock_connect(sock, to)
        except BaseException:
            sock.close()
            raise
        await loop.create_connection(lambda: stream, sock=sock)

    def _on_refused(self, to: Address) -> None:
        self._connecting.discard(to)
        self.guard(self.protocol.on_closed, to)

    def _tell_open(self, stream: NetStream) -> None:
        if stream.is_heard:
            self.guard(self.protocol.on_connected, stream.peer)

    def _leave(self, *, abrupt: bool) -> None:
        super()._leave(abrupt=abrupt)
        for stream in list(self.streams.values()):
            (stream.abort if abrupt else stream.close)()
        self.streams.clear()
        self._held_calls.clear()

    def _hold(self) -> None:
        super()._hold()
        for stream in self.streams.values():
            stream.set_reading(False)

    def _go_on(self) -> None:
        super()._go_on()
        for stream in self.streams.values():
            stream.set_reading(True)
        self.network.soon(self._drain)

    def _drain(self) -> None:
        while self._held_calls and self.state is NodeState.ALIVE:
            self._held_calls.popleft()()


class StreamContext(NetContext):
    """The `Context` of a stream protocol on TCP."""

    __slots__ = ("_encode", "_sent")

    def __init__(self, node: StreamNode, codec: Codec) -> None:
        super().__init__(node)
        self._encode = codec.encode
        self._sent = node.sent

    def send(self, to: Address, message: Any) -> None:
        """Send one message on the stream to `to`; dropped if none is open."""
        node: Any = self._node
        data = self._encode(message)
        tally = self._sent[message.__class__]
        tally.messages += 1
        tally.payload_bytes += len(data)
        node.sums.sent_messages += 1
        node.sums.sent_bytes += len(data)
        tap = self._network.tap
        if tap is not None and tap.sends:
            tap.sent(node, to, message, data)
        stream = node.streams.get(to)
        if stream is None or not stream.is_open:
            node.lose(to, data, "no stream")
        else:
            stream.send(stream.framing.wrap(data))

    def connect(self, to: Address) -> None:
        node: Any = self._node
        node.connect(to)

    def close(self, to: Address) -> None:
        node: Any = self._node
        stream = node.streams.get(to)
        if stream is not None:
            stream.close()


# One stream: framed TCP with bounded queues and order-preserving fault injection.


class Lane:
    """One direction of a stream under faults: delayed, but lossless and ordered.

    `wheel` schedules the deliveries. `deliver` is called with each message's bytes in
    order, and with None at the end of the stream.
    """

    def __init__(self, wheel: Wheel, deliver: Callable[[bytes | None], None]) -> None:
        self._wheel, self._deliver = wheel, deliver
        self._waiting: deque[bytes | None] = deque()
        self.waiting_bytes = 0

    def put(self, delay_s: float, data: bytes | None) -> None:
        """Deliver `data` after `delay_s` seconds, and after all earlier data."""
        if delay_s <= 0 and not self._waiting:
            self._deliver(data)
            return
        self._waiting.append(data)
        self.waiting_bytes += len(data or b"")
        # Each timer releases the oldest entry, which preserves the order.
        self._wheel.add(delay_s, self._release)

    def _release(self) -> None:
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
        self.is_ours = peer is not None
        self.peer: Address = peer or ("", 0)
        self.is_open = False  # may be written to
        self.gone = asyncio.Event()
        self.is_heard = False  # its data is delivered to the protocol
        self.framing = node.framing.start()
        self._transport: asyncio.Transport | None = None
        self._inbox = bytearray()
        self._unsent: list[bytes] = []  # batched during this loop iteration
        self._unsent_bytes = 0
        self._written = self._read = 0  # bytes written to and read from the transport
        self._is_broken = False
        self.local: Address = ("", 0)
        self._asked_ns = time.time_ns()
        self._in = Lane(node.network.wheel, self._on_payload)
        self._out = Lane(node.network.wheel, self._write)

    @property
    def is_made(self) -> bool:
        """Whether a transport was created, which then owns the socket."""
        return self._transport is not None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        sock = transport.get_extra_info("socket")
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.local = transport.get_extra_info("sockname")[:2]
        if self.is_ours:
            self.node.network.note_end(self.local, self.node.name)
        else:
            self.peer = transport.get_extra_info("peername")[:2]
        self.is_open = self.is_heard = True
        if (tap := self.node.network.wire_tap) is not None:
            ends = (self.local, self.peer) if self.is_ours else (self.peer, self.local)
            tap.opened(*ends, self._asked_ns, is_ours=self.is_ours)
        self.node.network.streams.add(self)
        gate = self.node.network.gate
        if self.is_ours or gate.welcomes(self.peer[0]):
            self.node.on_open(self)
        else:
            self.node.counters.drop(gate.refusal)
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
            self._refuse("frame too large")
        except RemoteProtocolError as error:
            self._refuse(error.reason)
        else:
            for payload in payloads:
                self._on_way(self._in, self.peer, self.node.me.address, payload)

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the node once, after all earlier data was delivered."""
        if self.gone.is_set():
            return
        self.is_open = False
        self._is_broken |= exc is not None
        self.node.sums.end(self._carried())
        tap = self.node.network.wire_tap
        if tap is not None and self._transport is not None:
            tap.ended(self.local, self.peer, broken=self._is_broken)
        self.node.network.streams.discard(self)
        self.gone.set()
        self._in.put(0.0, None)

    def send(self, data: bytes) -> None:
        """Write one framed message; abort the stream if the write queue is full."""
        transport = self._transport
        assert transport is not None
        waiting = self._unsent_bytes + self._out.waiting_bytes + len(data)
        if waiting + transport.get_write_buffer_size() > WRITE_QUEUE_BYTES:
            self.node.counters.drop("write queue full")
            self.abort()
        else:
            self._on_way(self._out, self.node.me.address, self.peer, data)

    def close(self) -> None:
        """Close the stream once all written data is sent."""
        if self.is_open:
            self.is_open = self.is_heard = False
            self._out.put(0.0, None)

    def abort(self) -> None:
        self.is_open = self.is_heard = False
        if self._transport is not None:
            self._is_broken = True
            self._transport.abort()

    def wire_count(self) -> WireCount:
        """Return the bytes transmitted and received on the wire so far."""
        count, transport = self._carried(), self._transport
        if transport is not None and not self._is_broken:
            sock = transport.get_extra_info("socket")
            count.stream_sent -= transport.get_write_buffer_size()
            count.stream_sent -= stream_bytes(sock, SIOCOUTQNSD)
            count.stream_received += stream_bytes(sock, SIOCINQ)
        return count

    def _carried(self) -> WireCount:
        """Return the bytes written and read: the totals if the stream ends cleanly."""
        return WireCount(
            stream_sent=self._written,
            stream_received=self._read,
            broken=int(self._is_broken),
        )

    def set_reading(self, is_reading: bool) -> None:
        """Resume or pause reading; while paused, data stays in the kernel."""
        transport = self._transport
        if transport is not None and not transport.is_closing():
            (transport.resume_reading if is_reading else transport.pause_reading)()

    def _on_way(self, lane: Lane, source: Address, to: Address, data: bytes) -> None:
        delay_s = self.node.travel_s(source, to, len(data)) if self.is_ours else 0.0
        if delay_s is None or lane.waiting_bytes > WRITE_QUEUE_BYTES:
            self.abort()
        else:
            lane.put(delay_s, data)

    def _write(self, data: bytes | None) -> None:
        assert self._transport is not None
        if data is None:
            self._flush()
            self._transport.close()
            return
        if not self._unsent:
            self.node.network.soon(self._flush)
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
            node.take(partial(node.on_gone, self))
        else:
            node.take(partial(node.hear_payload, self, payload))

    def _refuse(self, reason: str) -> None:
        self.node.counters.reject(reason)
        self.abort()


# Nodes on datagrams and streams: a UDP socket and a TCP listener at one address.

PORT_TRIES = 16
"""Maximum attempts to find a port that is free for both UDP and TCP."""


def both_sockets(listen: Address) -> tuple[socket.socket, socket.socket]:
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
    """The TCP side of a `BothNode`, with which it shares state and counters."""

    __slots__ = ("_owner",)

    def __init__(
        self, owner: DatagramNode, sock: socket.socket, codec: Codec, framing: Framing
    ) -> None:
        network, name, me = owner.network, owner.name, owner.me
        super().__init__(network, name, me, sock, codec, framing)
        self._owner = owner
        self._counters = owner.counters
        self.sent, self.received = owner.sent, owner.received
        self.fault_rng = owner.fault_rng

    def crash(self, error: BaseException) -> None:
        """Report an exception raised by the protocol, and kill the whole node."""
        self._owner.crash(error)

    def _hand_over(self, peer: Address, message: Any) -> None:
        self.protocol.receive_stream(peer, message)


class BothNode(DatagramNode):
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
        codec: Codec,
        framing: Framing,
    ) -> None:
        super().__init__(network, name, me, socks[0], codec)
        self.half = StreamHalf(self, socks[1], codec, framing)

    def open(self) -> None:
        """Start receiving; called once the protocol is attached."""
        super().open()
        self.half.protocol = self.protocol
        self.half.open()

    def wire_count(self) -> WireCount:
        """Return the node's traffic with the kernel, on both transports."""
        count, half = super().wire_count(), self.half.wire_count()
        # The tallies cover both transports, so subtract the streams' share.
        count.sent -= self.half.sums.sent_messages
        count.sent_bytes -= self.half.sums.sent_bytes
        count.received -= self.half.sums.heard_messages
        count.stream_sent, count.stream_received = (
            half.stream_sent,
            half.stream_received,
        )
        count.broken = half.broken
        return count

    def _leave(self, *, abrupt: bool) -> None:
        super()._leave(abrupt=abrupt)
        self.half._end(abrupt=abrupt)

    def _hold(self) -> None:
        super()._hold()
        self.half.pause()

    def _go_on(self) -> None:
        super()._go_on()
        if self.half.protocol is not None:  # not while this node is being opened
            self.half.resume()


class BothContext(DatagramContext):
    """The `Context` of a protocol on UDP, with `send_stream` for TCP."""

    __slots__ = ("close", "connect", "send_stream")

    def __init__(self, node: BothNode, codec: Codec) -> None:
        super().__init__(node, codec)
        streams = StreamContext(node.half, codec)
        self.connect, self.close = streams.connect, streams.close
        self.send_stream = streams.send
