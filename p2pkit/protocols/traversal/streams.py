"""Reliable streams over datagrams, since a punched hole passes only UDP.

What it shows: the core of TCP. Segments are numbered and kept until they are
acknowledged; the window grows while all arrive, and is halved by a loss. BitTorrent
traverses NATs the same way with uTP (BEP 29), whose wire format differs.
Source: RFC 5681 (slow start, fast retransmit), RFC 6582 (partial acknowledgments).
Read next: ``layer.py``.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import cycle
from typing import Any

from p2pkit.core import Address, Contact, Context, FrameTooLarge, RemoteProtocolError
from p2pkit.core.driver import MAX_STREAMS, WRITE_QUEUE_BYTES, framing_of
from p2pkit.protocols.traversal.messages import Segment, StreamReset

SEGMENT_BYTES = 1200
MAX_WINDOW = 64

# Stream timers; keep-alives after `IDLE_S` hold NAT mappings and find dead peers.
MIN_RESEND_S = 0.2
MAX_RESEND_S = 2.0
IDLE_S = 8.0
TIMEOUT_S = 30.0


class Stream:
    """One end of a reliable stream, known to the protocol as `address`."""

    def __init__(
        self, owner: Streams, peer: Address, number: int, address: Address
    ) -> None:
        self.owner = owner
        self.ctx = owner.ctx
        self.peer = peer
        self.number = number
        self.address = address
        self.framing = owner.framing.start()
        self.unsent = bytearray()
        self.inbox = bytearray()
        self.unacked: deque[tuple[bytes, bool, float]] = deque()  # data, last, sent at
        self.out_of_order: dict[int, Segment] = {}
        self.acked = self.expected = self.duplicate_acks = self.recover = 0
        self.window = 4.0
        self.threshold = float(MAX_WINDOW)
        self.round_trip_s = MIN_RESEND_S
        self.received_s = self.ctx.now()
        self.is_closing = self.has_sent_last = False
        self.timer = self.ctx.after(IDLE_S, self._on_timer)
        self._push(b"")

    def flush(self) -> None:
        while self.unsent and len(self.unacked) < self.window:
            self._push(bytes(self.unsent[:SEGMENT_BYTES]))
            del self.unsent[:SEGMENT_BYTES]
        if self.is_closing and not self.unsent and not self.has_sent_last:
            self.has_sent_last = True
            self._push(b"")

    def receive(self, segment: Segment) -> None:
        self.received_s = self.ctx.now()
        self._on_ack(segment)
        if segment.data is not None:
            if 0 <= segment.number - self.expected <= MAX_WINDOW:
                self.out_of_order[segment.number] = segment
            while (ready := self.out_of_order.pop(self.expected, None)) is not None:
                self.expected += 1
                self.ctx.after(0.0, partial(self.owner.read, self, ready))
            self.owner.transmit(self.peer, Segment(self.number, 0, self.expected))
        if self.has_sent_last and not self.unacked:
            self.owner.forget(self)

    def _on_ack(self, segment: Segment) -> None:
        if 0 < segment.ack - self.acked <= len(self.unacked):
            if self.acked >= self.recover:  # the ack of a resend is ambiguous (Karn)
                took_s = self.ctx.now() - self.unacked[0][2]
                self.round_trip_s += (took_s - self.round_trip_s) / 4
            for _ in range(segment.ack - self.acked):
                self.unacked.popleft()
                growth = 1 if self.window < self.threshold else 1 / self.window
                self.window = min(self.window + growth, MAX_WINDOW)
            self.acked = segment.ack
            self.duplicate_acks = 0
            if self.acked < self.recover:
                self._transmit(0)
            self._reset_timer()
            self.flush()
        elif self.unacked and segment.data is None and segment.ack == self.acked:
            self.duplicate_acks += 1
            if self.duplicate_acks == 3 and self.acked >= self.recover:
                self._on_loss()

    def _on_loss(self) -> None:
        self.window = self.threshold = max(2.0, self.window / 2)
        self.recover = self.acked + len(self.unacked)
        self._transmit(0)

    def _on_timer(self) -> None:
        if self.ctx.now() - self.received_s > TIMEOUT_S:
            self.owner.forget(self)
        elif self.unacked:
            self.round_trip_s = min(1.5 * self.round_trip_s, MAX_RESEND_S)
            self._on_loss()
            self._reset_timer()
        else:
            self._push(b"")

    def _push(self, data: bytes) -> None:
        self.unacked.append((data, self.has_sent_last, self.ctx.now()))
        self._transmit(len(self.unacked) - 1)
        if len(self.unacked) == 1:
            self._reset_timer()

    def _transmit(self, index: int) -> None:
        data, is_last, _ = self.unacked[index]
        segment = Segment(self.number, self.acked + index, self.expected, data, is_last)
        self.owner.transmit(self.peer, segment)

    def _reset_timer(self) -> None:
        resend_s = min(MIN_RESEND_S + 2 * self.round_trip_s, MAX_RESEND_S)
        self.timer.cancel()
        wait_s = resend_s if self.unacked else IDLE_S
        self.timer = self.ctx.after(wait_s, self._on_timer)


class Streams:
    """The streams of one node, offered to its protocol with a driver's interface."""

    protocol: Any  # set after construction

    def __init__(
        self, ctx: Context, kind: Any, put: Callable[[Address, Any], None]
    ) -> None:
        self.ctx = ctx
        self.transmit = put
        self.codec = kind.codec
        self.framing = framing_of(kind)
        self.open: dict[Address, Stream] = {}  # streams visible to the protocol
        # Including those still draining
        self.ends: dict[tuple[Address, int], Stream] = {}
        self._ports = cycle(range(49_152, 65_536))

    def connect(self, to: Address) -> None:
        if to in self.open:
            return
        if len(self.ends) >= MAX_STREAMS:
            self.ctx.after(0.0, lambda: self.protocol.on_closed(to))
        else:  # mix in the clock: a restarted node draws the same numbers again
            number = self.ctx.rng.getrandbits(31) ^ int(self.ctx.now() * 1000) % 2**31
            self._add(to, 2 * number, to)

    def send(self, to: Address | Contact, message: Any) -> None:
        if isinstance(to, Contact):
            to = to.address
        stream = self.open.get(to)
        if stream is not None and stream.expected:
            stream.unsent += stream.framing.wrap(self.codec.encode(message))
            stream.flush()
            if len(stream.unsent) > WRITE_QUEUE_BYTES:
                self.forget(stream)

    def close(self, to: Address) -> None:
        if stream := self.open.pop(to, None):
            stream.is_closing = True
            stream.flush()
            self.ctx.after(0.0, partial(self.protocol.on_closed, to))

    def receive(self, peer: Address, message: Segment | StreamReset) -> None:
        number = message.stream ^ 1
        stream = self.ends.get((peer, number))
        if isinstance(message, StreamReset):
            if stream is not None:  # after the segments still to be read
                self.ctx.after(0.0, partial(self.forget, stream))
            return
        is_opening = number & 1 and message.number == message.ack == 0
        if stream is not None:
            stream.receive(message)
        elif is_opening and len(self.ends) < MAX_STREAMS:
            port = next(
                port for port in self._ports if (peer[0], port) not in self.open
            )
            self._add(peer, number, (peer[0], port)).receive(message)
        else:
            self.transmit(peer, StreamReset(number))

    def read(self, stream: Stream, segment: Segment) -> None:
        """Deliver a segment's messages; a rejected one does not affect the rest."""
        if segment.is_last:
            self.forget(stream)
        if self.open.get(stream.address) is not stream:
            return
        if segment.number == 0:
            self.protocol.on_connected(stream.address)
        stream.inbox += segment.data or b""
        try:
            payloads = stream.framing.split(stream.inbox)
        except (FrameTooLarge, RemoteProtocolError) as error:
            self.close(stream.address)
            raise RemoteProtocolError("malformed frame") from error
        refused = None
        for payload in payloads:
            try:
                if self.open.get(stream.address) is stream:
                    message = self.codec.decode(payload)
                    self.protocol.receive_stream(stream.address, message)
            except RemoteProtocolError as error:
                refused = error
        if refused is not None:
            raise refused

    def on_unreachable(self, peer: Address) -> None:
        stream = self.open.get(peer)
        if stream is not None and not stream.expected:
            self.forget(stream)

    def forget(self, stream: Stream) -> None:
        stream.timer.cancel()
        self.ends.pop((stream.peer, stream.number), None)
        if self.open.get(stream.address) is stream:
            del self.open[stream.address]
            self.ctx.after(0.0, partial(self.protocol.on_closed, stream.address))

    def _add(self, peer: Address, number: int, address: Address) -> Stream:
        stream = Stream(self, peer, number, address)
        self.open[address] = self.ends[peer, number] = stream
        return stream
