"""Finds the packets of followed calls in a capture, and sums their bytes by purpose."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from heapq import merge
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from p2pkit.cluster.telemetry.causes import identify
from p2pkit.core import CaptureError
from p2pkit.core._files import replace_file
from p2pkit.core.errors import os_errors_as
from p2pkit.observe.capture import pcapng, synthesis
from p2pkit.observe.capture.balance import Balance
from p2pkit.observe.capture.headers import FIN, RST, SYN
from p2pkit.observe.capture.ledger import TAP_REMARK
from p2pkit.observe.capture.packets import Packets, checksum_of, write
from p2pkit.observe.capture.streams import TcpPacket, whole_segments
from p2pkit.protocols.wording import counted
from p2pkit.scenes.joined_log import LoggedMessage
from p2pkit.scenes.story import HEADERS, OVERHEAD, PARTS, WASTE, Account
from p2pkit.scenes.story_builder import StoryBuilder, copies_on_wire

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


class _Copy(NamedTuple):
    """One copy of a message on the wire."""

    at_s: float
    part: str
    message: LoggedMessage
    is_lost: bool


class Selection:
    """The packets of a finished capture that carry the messages of some stories.

    After `ended_s`, the capture went on only for their acknowledgments and closes.
    """

    def __init__(
        self,
        run: ClusterRun,
        capture: Packets,
        stories: Iterable[StoryBuilder],
        ended_s: float,
    ) -> None:
        self._run = run
        self._ended_s = ended_s
        self._capture = capture
        self._messages = capture.said
        self._reading = capture.reading
        self._at_s = self._reading.at_s
        self._parts: dict[int, str] = {}  # by index among the captured messages
        self._missing = 0
        self._dropped = 0
        self._rebuilt: list[_Copy] = []
        self._match(stories)
        chosen = set(self._messages.packet[list(self._parts)].tolist())
        wholes = self._reading.headers.wholes
        self._fragmented = [whole for whole in wholes if whole.last in chosen]
        for datagram in self._fragmented:
            chosen.update(datagram.packets)
        segments = [segment for segment, _ in whole_segments(self._reading)]
        chosen.update(self._data_segments(segments))
        chosen |= set(self._supporting(segments, chosen))
        self._chosen = sorted(chosen)

    def _match(self, stories: Iterable[StoryBuilder]) -> None:
        """Match each message with the equal one on its link that is nearest in time."""
        wanted = self._wanted(stories)
        captured = self._messages
        names = self._reading.hosts
        equal = defaultdict[Any, list[tuple[float, int]]](list)
        columns = captured.source, captured.destination, captured.at_s
        rows = zip(*(column.tolist() for column in columns), strict=True)
        for index, (source, target, at_s) in enumerate(rows):
            key = names[source], names[target], identify(captured.data(index))
            if key in wanted:
                equal[key].append((at_s, index))
        for key, copies in wanted.items():
            copies.sort(key=lambda copy: (copy.at_s, copy.part))
            self._rebuild_injected(copies, len(copies) - len(equal[key]))
        # If the capture shows all that arrived, what else it lacks was never sent,
        # as when a stream closes. Otherwise it may be there, but encrypted.
        is_readable = all(
            sum(not copy.is_lost for copy in copies) <= len(equal[key])
            for key, copies in wanted.items()
        )
        for key, copies in wanted.items():
            candidates = sorted(equal[key])
            if is_readable:
                self._drop_unsent(copies, len(copies) - len(candidates))
            spare = len(candidates) - len(copies)
            self._missing += max(0, -spare)
            place = 0
            for at_s, part, *_ in copies[: len(candidates)]:
                while spare > 0 and _is_next_nearer(candidates, place, at_s):
                    place += 1
                    spare -= 1
                self._parts[candidates[place][1]] = part
                place += 1

    def _rebuild_injected(self, copies: list[_Copy], missing: int) -> None:
        """Take out the injected datagrams among equal copies that the capture lacks.

        The kernel never sees one that is handed to its node, nor a tap a spoofed one.
        """
        sent = (copy for copy in copies if not copy.message.sent.is_stream)
        injected = [copy for copy in sent if copy.message.claimed]
        for copy in injected[: max(0, missing)]:
            copies.remove(copy)
            self._rebuilt.append(copy)

    def _drop_unsent(self, copies: list[_Copy], missing: int) -> None:
        """Take out the last lost ones among equal copies that the capture lacks."""
        lost = [copy for copy in reversed(copies) if copy.is_lost]
        for copy in lost[: max(0, missing)]:
            copies.remove(copy)
            self._dropped += 1

    def _wanted(self, stories: Iterable[StoryBuilder]) -> dict[Any, list[_Copy]]:
        """Return the copies on the wire, by link and payload."""
        # A round of gossip may serve several calls.
        distinct = {
            sent: story_message
            for built in stories
            for sent, story_message in built.told.items()
        }
        wanted = defaultdict[Any, list[_Copy]](list)
        for message, story_message in distinct.items():
            copies = copies_on_wire(self._run, message)
            self._dropped += not copies
            carried = message.carried()
            key = carried.source, carried.target, message.sent.what
            seen_s = message.arrived_s if message.receipts else message.due_s
            for copy in range(copies):
                part = WASTE if copy else story_message.part
                wanted[key].append(
                    _Copy(seen_s, part, message, story_message.role == "lost")
                )
        return wanted

    def _data_segments(self, segments: list[TcpPacket]) -> Iterator[int]:
        """Yield the segments of each message, from its last back to its first."""
        captured = self._messages
        sizes = captured.payload_bytes + captured.framing_bytes
        ending_bytes = Counter[int]()
        for index in self._parts:
            ending_bytes[int(captured.packet[index])] += int(sizes[index])
        left_bytes = Counter[tuple[int, int]]()
        for segment in reversed(segments):
            way = segment.source, segment.destination
            left_bytes[way] += ending_bytes[segment.packet]
            if segment.length and left_bytes[way]:
                left_bytes[way] = max(0, left_bytes[way] - segment.length)
                yield segment.packet

    def _supporting(self, segments: list[TcpPacket], chosen: set[int]) -> Iterator[int]:
        """Yield the handshakes, acknowledgments and retransmissions of chosen segments.

        A handshake belongs to the first data of its connection, and any other empty
        segment to the latest data that its sender received.
        """
        handshakes: dict[frozenset[int], list[int]] = {}
        openings: dict[frozenset[int], int] = {}  # the SYNs of the calls' connections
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
                        openings[connection] = handshake[0]
                if is_chosen:
                    sent.add((way, segment.sequence))
                    yield from (*handshake, segment.packet)
            elif segment.flags & SYN or connection in handshakes:
                handshakes.setdefault(connection, []).append(segment.packet)
            elif self._is_unrelated_close(segment, openings.get(connection)):
                answers_chosen[way] = answers_chosen[way[::-1]] = False
            elif answers_chosen.get(way):
                yield segment.packet

    def _is_unrelated_close(self, empty: TcpPacket, opening: int | None) -> bool:
        """Return whether it is a late close of an older stream, or of a dead node's."""
        at_s = self._at_s[empty.packet]
        if not empty.flags & (FIN | RST) or at_s <= self._ended_s:
            return False
        if opening is None:
            return True
        names = (self._reading.hosts[end] for end in (empty.source, empty.destination))
        nodes = filter(None, map(self._run.by_name.get, names))
        syn_s = self._at_s[opening]
        return any(node.has_failed or syn_s < node.ending_s <= at_s for node in nodes)

    def account(self) -> Account:
        """Return the number of packets, and their bytes by purpose."""
        captured = self._messages
        # A compressed message has a negative framing.
        sizes = (captured.payload_bytes + captured.framing_bytes.clip(max=0)).tolist()
        parts = dict.fromkeys(PARTS, 0)
        for index, part in self._parts.items():
            parts[part] += sizes[index]
        payload = int(self._reading.headers.payload_bytes[self._chosen].sum())
        # A first fragment's payload begins with the header of UDP or TCP.
        payload -= sum(datagram.header_bytes for datagram in self._fragmented)
        wire = int(self._reading.records.wire[self._chosen].sum())
        parts[OVERHEAD] += payload - sum(parts.values())  # framing and retransmissions
        parts[HEADERS] = wire - payload
        for copy in self._rebuilt:
            size_bytes = copy.message.sent.what[1]
            parts[copy.part] += size_bytes
            parts[HEADERS] += len(_frame(copy.message)) - size_bytes
        packets = len(self._chosen) + len(self._rebuilt)
        return Account(packets, parts, self._lacks_acknowledgments())

    def _lacks_acknowledgments(self) -> bool:
        has_streams = self._messages.is_stream[list(self._parts)].any()
        return bool(has_streams) and self._capture.source == "tap"

    def gaps(self) -> Iterator[str]:
        """Yield the reasons why the calls may have caused further packets."""
        if lost := self._capture.balance.lost:
            yield f"Incomplete: the capture lost {lost:,} packets."
        if self._missing:
            yield (
                f"Incomplete: the capture lacks {counted(self._missing, 'message')}, "
                "which may be encrypted or still queued at the sender."
            )

    def remarks(self) -> Iterator[str]:
        """Yield what was left out, and what the capture's source cannot see."""
        if self._dropped:
            dropped = counted(self._dropped, "message")
            yield f"Not counted: {dropped} dropped before the wire."
        ending = Counter(self._messages.packet.tolist())
        if shared := sum(ending[packet] for packet in self._chosen) - len(self._parts):
            yield f"Counted as overhead: {shared:,} other messages in its TCP segments."
        if self._lacks_acknowledgments():
            yield f"Note that {TAP_REMARK}."

    def save(self, packets: Packets) -> None:
        """Write the file of `packets`, and its note without the nodes' counters."""
        note = self._capture.note
        assert note is not None
        kept = len(self._chosen) + len(self._rebuilt)
        balance = Balance(seen=kept, kept=kept)
        packets.protocol = self._capture.protocol
        with os_errors_as(CaptureError, f"{packets.path} cannot be written"):
            replace_file(packets.path, b"".join(self._blocks(note.interface)))
            checksum = checksum_of(packets.records)
            packets._is_running = False
            packets.note = replace(
                note, balance=balance, before={}, after={}, checksum=checksum
            )
            write(packets.path, packets.note)

    def _blocks(self, interface: str) -> Iterator[bytes]:
        yield pcapng.section()
        yield pcapng.interface(interface)
        yield pcapng.names(self._reading.records.names.items())
        packets = merge(self._captured_packets(), self._rebuilt_packets())
        for at_ns, wire_bytes, data, link in packets:
            yield pcapng.packet(at_ns, wire_bytes, data, pcapng.comment(link))

    def _captured_packets(self) -> Iterator[tuple[int, int, bytes, str]]:
        names = self._reading.hosts
        ends = self._reading.endpoints
        for index in self._chosen:
            at_ns, wire_bytes, data, _ = self._capture.record(index)
            link = f"{names[ends.source[index]]} > {names[ends.destination[index]]}"
            yield at_ns, wire_bytes, bytes(data), link

    def _rebuilt_packets(self) -> Iterator[tuple[int, int, bytes, str]]:
        messages = (copy.message for copy in self._rebuilt)
        for message in sorted(messages, key=lambda message: message.order):
            at_ns = self._reading.began_ns + round(message.sent.at_s * 1e9)
            frame = _frame(message)
            yield at_ns, len(frame), frame, f"{message.claimed} > {message.target}"


def _frame(injected: LoggedMessage) -> bytes:
    sent = injected.sent
    assert sent.claimed is not None
    return synthesis.datagram(sent.claimed, sent.peer, sent.payload, 0)


def _is_next_nearer(
    candidates: list[tuple[float, int]], place: int, at_s: float
) -> bool:
    return abs(candidates[place + 1][0] - at_s) <= abs(candidates[place][0] - at_s)
