"""Finds the packets of followed calls in a capture, and sums their bytes by purpose."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from msgspec.structs import replace

from p2pkit.cluster.telemetry.causes import _identify
from p2pkit.core import CaptureError
from p2pkit.core.errors import os_errors_as
from p2pkit.observe.capture import pcapng
from p2pkit.observe.capture.balance import Balance
from p2pkit.observe.capture.headers import SYN
from p2pkit.observe.capture.ledger import _TAP_REMARK
from p2pkit.observe.capture.packets import Packets, _checksum, write
from p2pkit.observe.capture.streams import TcpPacket, _whole_segments
from p2pkit.scenes.following import Report
from p2pkit.scenes.story import Role


class Selection:
    """The packets of a finished capture that carry the messages of some reports."""

    def __init__(self, capture: Packets, reports: Iterable[Report]) -> None:
        self._capture = capture
        self._messages = capture.said
        self._reading = capture.reading
        self._roles: dict[int, Role] = {}  # by index among the captured messages
        self._missing = 0
        self._dropped = 0
        self._match(reports)
        chosen = set(self._messages.packet[list(self._roles)].tolist())
        for datagram in self._reading.headers.wholes:
            if datagram.last in chosen:
                chosen.update(datagram.packets)  # its fragments
        segments = [segment for segment, _ in _whole_segments(self._reading)]
        chosen.update(self._data_segments(segments))
        chosen |= set(_supporting_segments(segments, chosen))
        self._chosen = sorted(chosen)

    def _match(self, reports: Iterable[Report]) -> None:
        """Match each message with the equal one on its link that is nearest in time."""
        captured = self._messages
        names = self._reading.hosts
        unmatched = defaultdict[Any, list[int]](list)
        for index in range(len(captured)):
            source = names[captured.source[index]]
            target = names[captured.destination[index]]
            unmatched[source, target, _identify(captured.data(index))].append(index)
        # By log entry, since a round of gossip may serve several calls.
        distinct = {
            id(message.sent): (message, told.role)
            for report in reports
            for message, told in zip(report.logged, report.story.messages, strict=True)
        }
        for message, role in distinct.values():
            equal = unmatched[message.sent.node, message.target, message.sent.what]
            if message.lost:
                self._dropped += 1
                continue
            if not equal:
                self._missing += 1
                continue
            seen_s = (message.heard or message.sent).at_s
            by_distance = sorted((abs(captured.at_s[i] - seen_s), i) for i in equal)
            copies = max(1, len(message.receipts))
            for copy, (_, index) in enumerate(by_distance[:copies]):
                self._roles[index] = "wasted" if copy else role
                equal.remove(index)

    def _data_segments(self, segments: list[TcpPacket]) -> Iterator[int]:
        """Yield the segments of each message, from its last back to its first."""
        captured = self._messages
        sizes = captured.payload_bytes + captured.framing_bytes
        ending_bytes = Counter[int]()
        for index in self._roles:
            ending_bytes[int(captured.packet[index])] += int(sizes[index])
        left_bytes = Counter[tuple[int, int]]()
        for segment in reversed(segments):
            way = segment.source, segment.destination
            left_bytes[way] += ending_bytes[segment.packet]
            if segment.length and left_bytes[way]:
                left_bytes[way] = max(0, left_bytes[way] - segment.length)
                yield segment.packet

    def parts(self) -> dict[str, int]:
        """Return the bytes of the packets by purpose."""
        captured = self._messages
        # A compressed message has a negative framing.
        sizes = captured.payload_bytes + captured.framing_bytes.clip(max=0)
        by_role = Counter[Role]()
        for index, role in self._roles.items():
            by_role[role] += int(sizes[index])
        useful = by_role["useful"] + by_role["result"]
        waste = by_role["wasted"] + by_role["lost"]
        payload = int(self._reading.headers.payload_bytes[self._chosen].sum())
        wire = int(self._reading.records.wire[self._chosen].sum())
        return {
            "useful": useful,
            "protocol overhead": payload - useful - waste,
            "waste": waste,
            "headers": wire - payload,
        }

    def gaps(self) -> Iterator[str]:
        """Yield the reasons why the calls may have caused further packets."""
        if lost := self._capture.balance.lost:
            yield f"Incomplete: the capture lost {lost:,} packets."
        if self._missing:
            yield (
                f"Incomplete: {self._missing:,} messages were not found in the "
                "capture; they may be encrypted, or may not have left their sender."
            )
        if not self._chosen and len(self._capture):
            yield "Nothing was sent for these calls, unless periodic timers did it."

    def remarks(self) -> Iterator[str]:
        """Yield what was left out, and what the capture's source cannot see."""
        if others := len(self._capture) - len(self._chosen):
            yield f"Not counted: {others:,} packets with other causes."
        if self._dropped:
            yield f"Not counted: {self._dropped:,} messages dropped before the wire."
        ending = Counter(self._messages.packet.tolist())
        if shared := sum(ending[packet] for packet in self._chosen) - len(self._roles):
            yield f"Counted as overhead: {shared:,} other messages in its TCP segments."
        has_streams = self._messages.is_stream[list(self._roles)].any()
        if has_streams and self._capture.source == "tap":
            yield f"Note that {_TAP_REMARK}."
        elif has_streams:
            yield "Counted here, but not in a view: TCP's acknowledgments."

    def save(self, packets: Packets) -> None:
        """Write the file of `packets`, and its note without the nodes' counters."""
        note = self._capture.note
        assert note is not None
        kept = len(self._chosen)
        balance = Balance(seen=kept, kept=kept)
        packets.protocol = self._capture.protocol
        with os_errors_as(CaptureError, f"{packets.path} cannot be written"):
            packets.path.write_bytes(b"".join(self._blocks(note.interface)))
            checksum = _checksum(packets.records)
            packets._is_running = False
            packets.note = replace(
                note, balance=balance, before={}, after={}, checksum=checksum
            )
            write(packets.path, packets.note)

    def _blocks(self, interface: str) -> Iterator[bytes]:
        yield pcapng.section()
        yield pcapng.interface(interface)
        yield pcapng.names(self._reading.records.names.items())
        names = self._reading.hosts
        ends = self._reading.endpoints
        for index in self._chosen:
            at_ns, wire_bytes, data, _ = self._capture.record(index)
            link = f"{names[ends.source[index]]} > {names[ends.destination[index]]}"
            yield pcapng.packet(at_ns, wire_bytes, data, pcapng.comment(link))


def _supporting_segments(segments: list[TcpPacket], chosen: set[int]) -> Iterator[int]:
    """Yield the handshakes, acknowledgments and retransmissions of chosen segments.

    A handshake belongs to the first data of its connection, and any other empty segment
    to the latest data that its sender received.
    """
    handshakes: dict[frozenset[int], list[int]] = {}
    answers_chosen: dict[tuple[int, int], bool] = {}
    sent = set[tuple[tuple[int, int], int]]()
    for segment in segments:
        way = segment.source, segment.destination
        connection = frozenset(way)
        if segment.length:
            is_chosen = segment.packet in chosen or (way, segment.sequence) in sent
            answers_chosen[segment.destination, segment.source] = is_chosen
            if handshake := handshakes.pop(connection, []):
                answers_chosen[way] = is_chosen
            if is_chosen:
                sent.add((way, segment.sequence))
                yield from (*handshake, segment.packet)
        elif segment.flags & SYN or connection in handshakes:
            handshakes.setdefault(connection, []).append(segment.packet)
        elif answers_chosen.get(way):
            yield segment.packet
