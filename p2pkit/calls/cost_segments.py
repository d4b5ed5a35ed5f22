"""Decides which call each TCP segment of a capture belongs to, by connection.

A handshake belongs to the call that dialed, and a FIN or a reset to the call that
closed. Data belongs to the message at its place in the stream, however often it is
sent. Any other segment acknowledges the latest one that its sender received.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from p2pkit.calls.call_log import CallLog
from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Address
from p2pkit.observe.capture.headers import ACK, FIN, RST, SYN
from p2pkit.observe.capture.packets import Packets
from p2pkit.observe.capture.streams import SEQ_MODULUS, TcpPacket, whole_segments
from p2pkit.observe.frames import MAX_SKEW_S


class _Span(NamedTuple):
    """The bytes of a stream that a call's message takes, with its framing."""

    start: int
    end: int
    call: int


@dataclass(eq=False)
class _Connection:
    """The segments between two ports, and the calls that opened and closed them."""

    began_s: float
    segments: list[TcpPacket] = field(default_factory=list)
    is_accepted: bool = False
    is_used: bool = False  # it has carried data, or has ended
    opener: int | None = None
    closer: int | None = None
    is_injected: bool = False  # all of it is the opener's


class Segments:
    """The TCP segments of some `calls`.

    `call_of` has the call of each of their messages, by its index in the capture.

    Attributes
    ----------
    owners : dict
        The call of each packet that has one.
    data_bytes : Counter
        By call, the payload of those packets; several calls may share one.
    injected : set
        The clients of the crafted streams that the capture has.
    names : list
        The name of each endpoint; also of clients that the capture cannot name.
    """

    def __init__(
        self, capture: Packets, calls: Sequence[CallLog], call_of: Mapping[int, int]
    ) -> None:
        self.owners: dict[int, int] = {}
        self.data_bytes = Counter[int]()
        self.injected = set[Address]()
        self._reading = capture.reading
        self.names = list(self._reading.hosts)
        self._at_s = self._reading.at_s
        self._addresses = self._reading.endpoints.addresses
        self._by_client = defaultdict[Address, list[_Connection]](list)
        self._refused = defaultdict[Address, list[_Connection]](list)
        connections = self._connections()
        if not connections:
            return
        # The size and the call of each message, by the packet in which it ends
        self._messages = defaultdict[int, list[tuple[int, int | None]]](list)
        said = capture.said
        sizes = (said.payload_bytes + said.framing_bytes).tolist()
        for index, packet in enumerate(said.packet.tolist()):
            self._messages[packet].append((sizes[index], call_of.get(index)))
        for call, call_log in enumerate(calls):
            self._assign_connections(call, call_log)
        for connection in connections:
            self._assign_segments(connection)

    def _connections(self) -> list[_Connection]:
        connections: list[_Connection] = []
        by_ends: dict[frozenset[int], _Connection] = {}
        for segment, _ in whole_segments(self._reading):
            ends = frozenset((segment.source, segment.destination))
            connection = by_ends.get(ends)
            is_opening = segment.flags & (SYN | ACK) == SYN
            if connection is None or (is_opening and connection.is_used):
                connection = by_ends[ends] = _Connection(self._at_s[segment.packet])
                connections.append(connection)
            connection.segments.append(segment)
            connection.is_accepted |= not is_opening and not segment.flags & RST
            connection.is_used |= bool(segment.length or segment.flags & (FIN | RST))
        for connection in connections:
            first = connection.segments[0]
            if not connection.is_accepted:
                self._refused[self._addresses[first.destination]].append(connection)
                continue
            for end in first.source, first.destination:  # either may be the client
                self._by_client[self._addresses[end]].append(connection)
        return connections

    def _assign_connections(self, call: int, call_log: CallLog) -> None:
        for act in call_log.stream_acts:
            if act.client is None:
                connection = self._take_refused(act, call_log.began_s)
            else:
                connection = self._latest(act)
            if connection and act.way == "dial":
                connection.opener = call
            elif connection and connection.closer is None:
                connection.closer = call
        for message in call_log.parents if call_log.is_attack else ():
            client = message.sent.claimed
            if client and message.sent.is_stream:
                for connection in self._by_client.get(client, ()):
                    connection.opener = connection.closer = call
                    connection.is_injected = True
                    self.injected.add(client)
                    self.names[self._addresses.index(client)] = message.source

    def _latest(self, act: LogEntry) -> _Connection | None:
        """Return the connection of an act; a client's address may be used again."""
        assert act.client is not None
        connections = self._by_client.get(act.client, [])
        begun = [x for x in connections if x.began_s <= act.at_s + MAX_SKEW_S]
        # A capture has nothing of an older connection until its close.
        return begun[-1] if begun else next(iter(connections), None)

    def _take_refused(self, dial: LogEntry, since_s: float) -> _Connection | None:
        """Return the last attempt before a dial failed; a fault may prevent any."""
        attempts = self._refused.get(dial.peer, [])
        last = bisect_right(attempts, dial.at_s + MAX_SKEW_S, key=lambda x: x.began_s)
        for index in reversed(range(last)):
            attempt = attempts[index]
            if attempt.began_s < since_s - MAX_SKEW_S:
                break
            source = attempt.segments[0].source
            name = self._reading.hosts[source]
            if name in (dial.node, self._reading.endpoints.texts[source]):
                self.names[source] = dial.node
                return attempts.pop(index)
        return None

    def _assign_segments(self, connection: _Connection) -> None:
        first = connection.segments[0]
        for source in first.source, first.destination:
            data = [x for x in connection.segments if x.length and x.source == source]
            self._assign_data(data, connection)
        received: dict[int, int | None] = {}  # the call of the latest, by its receiver
        for segment in connection.segments:
            call = self.owners.get(segment.packet)
            if segment.length:
                received[segment.destination] = call
            elif segment.flags & SYN or not connection.is_accepted:
                call = received[segment.destination] = connection.opener
            elif segment.flags & (FIN | RST):
                call = received[segment.destination] = connection.closer
            else:
                call = received.get(segment.source)
            if call is not None:
                self.owners[segment.packet] = call

    def _assign_data(self, segments: list[TcpPacket], connection: _Connection) -> None:
        """Assign the data of one direction, which may be resent or out of order."""
        starts = {x.packet: _offset(x, segments[0]) for x in segments}
        spans = list(self._spans(segments, starts))
        sent_until = min(starts.values(), default=0)
        for segment in sorted(segments, key=lambda segment: starts[segment.packet]):
            start = starts[segment.packet]
            end = start + segment.length
            place = bisect_right(spans, start, key=lambda span: span.end)
            owner = connection.opener if connection.is_injected else None
            other_bytes = segment.length  # resent, or of messages that are no call's
            while place < len(spans) and (span := spans[place]).start < end:
                owner = span.call if owner is None else owner
                new_from = max(span.start, start, sent_until)
                new_bytes = max(0, min(span.end, end) - new_from)
                self.data_bytes[span.call] += new_bytes
                other_bytes -= new_bytes
                place += 1
            if owner is not None:
                self.owners[segment.packet] = owner
                self.data_bytes[owner] += other_bytes
            sent_until = max(sent_until, end)

    def _spans(
        self, segments: list[TcpPacket], starts: Mapping[int, int]
    ) -> Iterator[_Span]:
        end = min(starts.values(), default=0)
        for segment in segments:
            for size, call in self._messages.get(segment.packet, ()):
                # It ends in this segment, also after bytes that could not be read.
                end = max(end + size, starts[segment.packet] + 1)
                if call is not None:
                    yield _Span(end - size, end, call)


def _offset(segment: TcpPacket, first: TcpPacket) -> int:
    """Return how far a segment is from the first; sequence numbers wrap around."""
    half = SEQ_MODULUS // 2
    return (segment.sequence - first.sequence + half) % SEQ_MODULUS - half
