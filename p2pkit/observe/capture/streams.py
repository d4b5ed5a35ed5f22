"""TCP stream reassembly: the connections of a capture and their messages.

Packets are processed in file order. A `Reassembler` reorders the bytes that one
endpoint sent, a `MessageSplitter` splits them into messages with the protocol's
framing, and a `Connection` has two of each. A new handshake between the same two ports
starts a new connection. After a gap, splitting resumes at the first segment from which
all messages decode, and for BitTorrent also at the header of a block inside a segment.
Source: RFC 9293, section 3.4. Read next: ``messages.py``.
"""

import heapq
import struct
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import numpy as np

from p2pkit.core import FrameTooLarge, Framing, RemoteProtocolError
from p2pkit.observe.capture.headers import ACK, FIN, RST, SYN, TCP
from p2pkit.observe.capture.reading import Reading
from p2pkit.observe.capture.wires import Wire

TCP_FIELDS = struct.Struct("!4xIIxB")
"""The sequence number, acknowledgment number and flags of a TCP header."""


class TcpPacket(NamedTuple):
    """The fields of a captured TCP segment that reassembly needs."""

    packet: int
    source: int
    destination: int
    sequence: int
    acknowledged: int
    flags: int
    length: int


class StreamMessage(NamedTuple):
    """A message on a stream, with its sender and receiver (see `Endpoints`)."""

    source: int
    destination: int
    cut: FramedMessage


class HalfStream:
    """One direction of a stream, with the messages in it."""

    def __init__(self) -> None:
        self.direction = Reassembler()
        self.splitter: MessageSplitter | None = None

    @property
    def unread_bytes(self) -> int:
        """Bytes that were skipped or belong to an incomplete message."""
        if self.splitter is None:
            return self.direction.stream_bytes
        return self.splitter.unread_bytes + self.splitter.buffered_bytes


class Connection:
    """One TCP connection.

    `ends`: the sender and receiver of its first captured packet; see `Endpoints`.
    `first`, `last`: its first and last packet. `opened`, `closed`: whether its
    handshake and its teardown are in the file. `halves`: each endpoint's direction.
    `messages`: its messages, in order.
    """

    def __init__(self, first: TcpPacket, wire: Wire | None) -> None:
        self.ends = (first.source, first.destination)
        self.first = self.last = first.packet
        self.opened = self.closed = False
        self.halves = {end: HalfStream() for end in self.ends}
        self.messages: list[StreamMessage] = []
        self._wire = wire if wire is not None and wire.framing is not None else None
        self._has_data = False

    def is_replaced_by(self, segment: TcpPacket) -> bool:
        """Return whether a segment is a SYN that starts a new connection."""
        opens = segment.flags & SYN and not segment.flags & ACK
        return bool(opens and (self.closed or self._has_data))

    def add_segment(self, segment: TcpPacket, data: bytes) -> None:
        """Process the next segment and its captured payload."""
        self.last = segment.packet
        source = segment.source
        other = segment.destination
        way = self.halves[source]
        start = segment.sequence
        if segment.flags & SYN:
            self.opened = True
            way.direction.begin(start)
            start += 1
        if segment.flags & ACK:
            freed = self.halves[other].direction.on_ack(segment.acknowledged)
            self._deliver(other, freed)
        if segment.length:
            self._has_data = True
            pieces = way.direction.add_segment(
                segment.packet, start, data, segment.length
            )
            self._deliver(source, pieces)
        if segment.flags & (FIN | RST):
            self.closed = True

    def end(self) -> None:
        """Flush both directions at the end of the file."""
        for end, way in self.halves.items():
            self._deliver(end, way.direction.end())

    def _deliver(self, source: int, pieces: Iterable[OrderedChunk]) -> None:
        for piece in pieces:
            if self._wire is None:
                continue
            for cut in self._splitter(source).feed(piece):
                other = self.ends[source == self.ends[0]]
                self.messages.append(StreamMessage(source, other, cut))
                self._splitter(other).on_peer_message(cut.data)

    def _splitter(self, source: int) -> MessageSplitter:
        way = self.halves[source]
        if way.splitter is None:
            assert self._wire is not None
            way.splitter = MessageSplitter(self._wire, is_whole=way.direction.has_syn)
        return way.splitter


def read_streams(reading: Reading) -> list[Connection]:
    """Return the connections of a capture, in the order in which they begin."""
    connections: list[Connection] = []
    open_connections: dict[tuple[int, int], Connection] = {}
    segments = heapq.merge(whole_segments(reading), _defrag_segments(reading))
    for packet, data in segments:
        ends = packet.source, packet.destination
        key = ends if ends[0] < ends[1] else ends[::-1]
        connection = open_connections.get(key)
        if connection is None or connection.is_replaced_by(packet):
            connection = open_connections[key] = Connection(packet, reading.wire)
            connections.append(connection)
        connection.add_segment(packet, data)
    for connection in connections:
        connection.end()
    return connections


def whole_segments(reading: Reading) -> Iterator[tuple[TcpPacket, bytes]]:
    """Yield the unfragmented segments, each with its captured payload."""
    headers = reading.headers
    ends = reading.endpoints
    some = np.flatnonzero(headers.carried == TCP)
    columns = (
        some, ends.source[some], ends.destination[some], headers.sequence[some],
        headers.acknowledged[some], headers.flags[some], headers.payload_bytes[some],
    )  # fmt: skip
    for packet in map(TcpPacket, *(column.tolist() for column in columns)):
        yield packet, headers.payload.piece(packet.packet) if packet.length else b""


def _defrag_segments(reading: Reading) -> Iterator[tuple[TcpPacket, bytes]]:
    """Yield the segments reassembled from IP fragments."""
    ends = reading.endpoints
    for whole in sorted(reading.headers.wholes, key=lambda whole: whole.last):
        if whole.carried == TCP:
            sequence, acknowledged, flags = TCP_FIELDS.unpack_from(whole.transport)
            packet = TcpPacket(
                whole.last,
                int(ends.source[whole.last]),
                int(ends.destination[whole.last]),
                sequence,
                acknowledged,
                flags,
                len(whole.data),
            )
            yield packet, whole.data


# --- one direction -------------------------------------------------------------------

MAX_OUT_OF_ORDER = 512
"""Maximum out-of-order segments buffered per direction; then the gap counts as lost."""

SEQ_MODULUS = 1 << 32
"""The modulus at which sequence numbers wrap around."""


class OrderedChunk(NamedTuple):
    """Bytes of a stream that are new and in order."""

    # The index of the packet that completed the stream up to these bytes
    packet: int
    data: bytes  # the bytes
    missing_bytes: int = 0  # size of the gap in the stream just before these bytes


class Reassembler:
    """Reassembles the bytes that one endpoint sent.

    Segments may be reordered, duplicated, overlapping or lost. New bytes are delivered
    in order; retransmitted and missing bytes are counted.

    `is_whole`: whether the SYN was captured. `resent_bytes`: retransmitted payload.
    `missing_bytes`: payload that the receiver has but no captured packet carried.
    `truncated_bytes`: payload lost because the capture truncated its packet.
    `stream_bytes`: payload delivered, each byte once.
    """

    def __init__(self) -> None:
        self.has_syn = False
        self.resent_bytes = self.missing_bytes = self.truncated_bytes = 0
        self.stream_bytes = 0
        self._last_packet = 0  # the highest packet index delivered so far
        self._next: int | None = None  # the next expected sequence number, unwrapped
        self._waiting: dict[int, tuple[int, bytes, int]] = {}
        self._starts: list[int] = []  # the keys of `_waiting`, as a heap

    def begin(self, sequence: int) -> None:
        """Record the initial sequence number from a SYN."""
        if self._next is None:
            self.has_syn = True
            self._next = sequence + 1

    def add_segment(
        self, packet: int, sequence: int, data: bytes, length: int
    ) -> Iterator[OrderedChunk]:
        """Process a segment, and yield the bytes that are now in order.

        `length` is its payload length on the wire; `data` may be truncated.
        """
        if self._next is None:
            self._next = sequence
        start = self._unwrap(sequence)
        if start > self._next:
            self._buffer(start, packet, data, length)
            if len(self._waiting) > MAX_OUT_OF_ORDER:
                yield from self._skip_gap()
            return
        yield from self._deliver(start, packet, data, length)
        yield from self._release()

    def on_ack(self, number: int) -> Iterator[OrderedChunk]:
        """Process an ACK: skip any gaps below `number`, and yield the freed bytes."""
        if self._next is None:
            return
        reached = self._unwrap(number)
        while self._starts and self._starts[0] < reached:
            yield from self._skip_gap()

    def end(self) -> Iterator[OrderedChunk]:
        """Flush the buffered segments at the end of the stream."""
        while self._waiting:
            yield from self._skip_gap()

    def _unwrap(self, sequence: int) -> int:
        """Unwrap a 32-bit sequence number to the value nearest the expected one."""
        assert self._next is not None
        half = SEQ_MODULUS // 2
        return self._next + (sequence - self._next + half) % SEQ_MODULUS - half

    def _buffer(self, start: int, packet: int, data: bytes, length: int) -> None:
        known = self._waiting.get(start)
        if known is None:
            heapq.heappush(self._starts, start)
        else:
            self.resent_bytes += min(known[2], length)
        if known is None or known[2] < length:
            self._waiting[start] = (packet, data, length)

    def _deliver(
        self, start: int, packet: int, data: bytes, length: int, gap: int = 0
    ) -> Iterator[OrderedChunk]:
        assert self._next is not None
        old = min(max(self._next - start, 0), length)
        self.resent_bytes += old
        if old == length:
            return
        new = data[old:]
        self._next = start + length
        self.stream_bytes += len(new)
        self._last_packet = max(self._last_packet, packet)
        yield OrderedChunk(self._last_packet, new, gap)
        cut = length - max(old, len(data))
        if cut > 0:  # truncated by the capture
            self.truncated_bytes += cut
            yield OrderedChunk(self._last_packet, b"", cut)

    def _release(self) -> Iterator[OrderedChunk]:
        """Yield the buffered segments that are now in order."""
        assert self._next is not None
        while self._starts and self._starts[0] <= self._next:
            start = heapq.heappop(self._starts)
            yield from self._deliver(start, *self._waiting.pop(start))

    def _skip_gap(self) -> Iterator[OrderedChunk]:
        """Count the next gap as missing, and resume at the first buffered segment."""
        assert self._next is not None
        start = heapq.heappop(self._starts)
        gap = max(start - self._next, 0)
        self.missing_bytes += gap
        yield from self._deliver(start, *self._waiting.pop(start), gap)
        yield from self._release()


# --- splitting a direction into messages ---

MAX_RESYNC_BYTES = 1 << 20
"""Maximum bytes buffered from one candidate boundary while resynchronizing."""


class FramedMessage(NamedTuple):
    """One message of a stream."""

    packet: int  # the packet that carried its last byte
    data: bytes  # the encoded message, without framing
    # Framing overhead, such as a length prefix. Negative if the message was compressed
    # on the wire.
    framing_bytes: int


class MessageSplitter:
    """Splits one direction of a stream into messages.

    After a gap, or if the capture began midstream, message boundaries are unknown. The
    splitter resynchronizes at the first segment from which all messages decode. A
    framing may help: its ``resume()`` returns the framing for an observer, and
    that one's ``landmark`` pattern finds a boundary inside a segment.

    `wire`: a format with a framing. `is_whole`: whether the stream is seen from its
    first byte on. `unread_bytes`: bytes skipped while resynchronizing.
    """

    def __init__(self, wire: Wire, *, is_whole: bool) -> None:
        assert wire.framing is not None
        self.wire = wire
        self.unread_bytes = 0
        self._framing = self._new_framing(b"")
        self._buffer = bytearray()
        self._is_synced = is_whole
        self._sizes: list[int] = []  # of the segments in `_buffer`, while seeking

    @property
    def buffered_bytes(self) -> int:
        """The buffered bytes of an incomplete message."""
        return len(self._buffer)

    def on_peer_message(self, data: bytes) -> None:
        """Observe a message from the other side, which may switch the framing."""
        self._framing.wrap(data)

    def feed(self, piece: OrderedChunk) -> list[FramedMessage]:
        """Add the next bytes; return the messages that they complete."""
        if piece.missing_bytes:
            self._lose_sync()
        if not piece.data:
            return []
        self._buffer += piece.data
        if not self._is_synced:
            landmark = getattr(self._new_framing(b""), "landmark", None)
            match = landmark and landmark.search(piece.data, 1)
            start = match.start() if match else 0
            self._sizes += filter(None, (start, len(piece.data) - start))
            self._resync()
        return self._split(piece.packet) if self._is_synced else []

    def _split(self, packet: int) -> list[FramedMessage]:
        before = len(self._buffer)
        try:
            messages = self._framing.split(self._buffer)
        except FrameTooLarge, RemoteProtocolError:
            # The bytes that the framing consumed before it failed are lost.
            self.unread_bytes += before - len(self._buffer)
            self._lose_sync()
            return []
        if not messages:
            return []
        extra = before - len(self._buffer) - sum(map(len, messages))
        # Every p2pkit framing adds the same overhead to each message.
        each, rest = divmod(extra, len(messages))
        return [
            FramedMessage(packet, data, each + (rest if not number else 0))
            for number, data in enumerate(messages)
        ]

    def _lose_sync(self) -> None:
        self.unread_bytes += len(self._buffer)
        self._buffer.clear()
        self._sizes.clear()
        self._is_synced = False

    def _resync(self) -> None:
        """Resynchronize: skip segments until one may start a message."""
        while self._sizes:
            begins = self._starts_message()
            if begins is not False and len(self._buffer) <= MAX_RESYNC_BYTES:
                self._is_synced = begins is True
                break
            first = self._sizes.pop(0)
            self.unread_bytes += first
            del self._buffer[:first]
        if self._is_synced:
            self._sizes.clear()

    def _starts_message(self) -> bool | None:
        """Return whether `_buffer` starts with a message; None if undecided."""
        answer: bool | None = False
        for opening in dict.fromkeys((b"", self.wire.opening)):
            framing = self._new_framing(opening)
            try:
                messages = framing.split(bytearray(self._buffer))
            except FrameTooLarge, RemoteProtocolError:
                continue
            if not messages:
                answer = None
            elif messages[0] and all(map(self.wire.is_message, messages)):
                # An empty message proves nothing: zeros in a payload look like one.
                self._framing = self._new_framing(opening)
                return True
        return answer

    def _new_framing(self, opening: bytes) -> Framing:
        assert self.wire.framing is not None
        start = getattr(self.wire.framing, "resume", self.wire.framing.start)
        framing: Framing = start()
        framing.split(bytearray(opening))
        return framing
