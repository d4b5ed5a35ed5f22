"""Finds the packets of followed calls in a capture, and sums their bytes by purpose."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from heapq import merge
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from p2pkit.calls.accounts import copies_on_wire
from p2pkit.calls.cost_segments import Segments
from p2pkit.calls.joined_log import LoggedMessage
from p2pkit.calls.measured_calls import MeasuredCall
from p2pkit.calls.packets import costs_of
from p2pkit.calls.summary import HEADERS, OVERHEAD, PARTS, WASTE, Account
from p2pkit.cluster.telemetry.causes import identify
from p2pkit.core import CaptureError
from p2pkit.core.errors import os_errors_as
from p2pkit.core.value_text import counted
from p2pkit.observe.capture import pcapng, synthesis
from p2pkit.observe.capture.balance import Balance
from p2pkit.observe.capture.ledger import TAP_REMARK
from p2pkit.observe.capture.packets import Packets, checksum_of, write
from p2pkit.runtime.files import save_file

if TYPE_CHECKING:
    from p2pkit.cluster.control.run import ClusterRun


class _Copy(NamedTuple):
    """One copy of a message on the wire."""

    at_s: float
    part: str
    message: LoggedMessage
    is_lost: bool
    call: int
    number: int  # from 0; a fault has added the later ones


class Selection:
    """The packets of a finished capture that some calls have caused.

    `accounts` also fills in the `sent_bytes` and `received_bytes` of each node.
    """

    def __init__(
        self, run: ClusterRun, capture: Packets, calls: Sequence[MeasuredCall]
    ) -> None:
        self.sent_bytes = Counter[str]()
        self.received_bytes = Counter[str]()
        self._run = run
        self._calls = calls
        self._capture = capture
        self._messages = capture.said
        self._reading = capture.reading
        self._copies: dict[int, _Copy] = {}  # by index among the captured messages
        self._missing = Counter[int]()  # by call
        self._dropped: list[tuple[int, LoggedMessage]] = []
        self._rebuilt: list[_Copy] = []
        self._crafted: list[_Copy] = []  # on streams, and no message to the capture
        self._match()
        call_of = {index: copy.call for index, copy in self._copies.items()}
        self._segments = Segments(capture, [call.call_log for call in calls], call_of)
        self._missing.update(
            copy.call
            for copy in self._crafted
            if copy.message.sent.claimed not in self._segments.injected
        )
        wholes = self._reading.headers.wholes
        self._fragments = {whole.last: list(whole.packets) for whole in wholes}
        chosen = set(self._segments.owners)
        for _, packets in self._datagrams():
            chosen.update(packets)
        self._chosen = sorted(chosen)

    def _match(self) -> None:
        """Match each message with the equal one on its link that is nearest in time."""
        wanted = self._wanted()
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
            if (missing := len(copies) - len(equal[key])) > 0:
                self._take_injected(copies, missing)
        # If the capture shows all that arrived, what else it lacks was never sent,
        # as when a stream closes. Otherwise it may be there, but encrypted.
        is_readable = all(
            sum(not copy.is_lost for copy in copies) <= len(equal[key])
            for key, copies in wanted.items()
        )
        for key, copies in wanted.items():
            candidates = sorted(equal[key])
            if is_readable and len(copies) > len(candidates):
                self._drop_unsent(copies, len(copies) - len(candidates))
            spare = len(candidates) - len(copies)
            for copy in copies[len(candidates) :]:
                self._missing[copy.call] += 1
            place = 0
            for copy in copies[: len(candidates)]:
                while spare > 0 and _is_next_nearer(candidates, place, copy.at_s):
                    place += 1
                    spare -= 1
                self._copies[candidates[place][1]] = copy
                place += 1

    def _take_injected(self, copies: list[_Copy], missing: int) -> None:
        """Take out the injected ones among equal copies that the capture lacks.

        The kernel never sees a datagram that is handed to its node, nor a tap a spoofed
        one. What is written to a stream need not be a message.
        """
        injected = [copy for copy in copies if copy.message.claimed]
        for copy in injected[:missing]:
            copies.remove(copy)
            is_stream = copy.message.sent.is_stream
            (self._crafted if is_stream else self._rebuilt).append(copy)

    def _drop_unsent(self, copies: list[_Copy], missing: int) -> None:
        """Take out the last lost ones among equal copies that the capture lacks."""
        lost = [copy for copy in reversed(copies) if copy.is_lost]
        for copy in lost[:missing]:
            copies.remove(copy)
            self._dropped.append((copy.call, copy.message))

    def _wanted(self) -> dict[Any, list[_Copy]]:
        """Return the copies on the wire, by link and payload."""
        wanted = defaultdict[Any, list[_Copy]](list)
        for number, call in enumerate(self._calls):
            for message, call_message in call.billed.items():
                copies = copies_on_wire(message)
                if not copies:
                    self._dropped.append((number, message))
                carried = message.carried()
                key = carried.source, carried.target, message.sent.what
                seen_s = message.arrived_s if message.receipts else message.due_s
                is_lost = call_message.role == "lost"
                for copy in range(copies):
                    part = WASTE if copy else call_message.part
                    wanted[key].append(
                        _Copy(seen_s, part, message, is_lost, number, copy)
                    )
        return wanted

    def _datagrams(self) -> Iterator[tuple[_Copy, list[int]]]:
        """Yield each copy that is in no TCP segment, with its packet or fragments."""
        last_packets = self._messages.packet.tolist()
        is_stream = self._messages.is_stream.tolist()
        for index, copy in self._copies.items():
            last = last_packets[index]
            if not is_stream[index]:
                yield copy, self._fragments.get(last, [last])

    def accounts(self) -> list[Account]:
        """Return the packets of each call, and their bytes by purpose."""
        accounts = [Account(parts=dict.fromkeys(PARTS, 0)) for _ in self._calls]
        wire = self._reading.records.wire.tolist()
        for copy, packets in self._datagrams():
            self._add_datagram(accounts[copy.call], copy, [wire[x] for x in packets])
        for copy in self._rebuilt:
            self._add_datagram(accounts[copy.call], copy, [len(_frame(copy.message))])
        self._add_segments(accounts, wire)
        costs = costs_of(self._run, (sent.carried() for _, sent in self._dropped))
        for (call, message), cost in zip(self._dropped, costs, strict=True):
            accounts[call].dropped_bytes += cost.wire_bytes
            self.sent_bytes[message.source] += cost.wire_bytes
        return accounts

    def _add_datagram(self, account: Account, copy: _Copy, sizes: list[int]) -> None:
        message = copy.message
        payload_bytes = message.sent.what[1]
        wire_bytes = sum(sizes)
        account.packets += len(sizes)
        account.parts[copy.part] += payload_bytes
        account.parts[HEADERS] += wire_bytes - payload_bytes
        if copy.number:
            account.duplicated_bytes += wire_bytes
        else:
            self.sent_bytes[message.source] += wire_bytes
        if copy.number < len(message.receipts):
            self.received_bytes[message.target] += wire_bytes

    def _add_segments(self, accounts: list[Account], wire: list[int]) -> None:
        payload = self._reading.headers.payload_bytes.tolist()
        names = self._segments.names
        ends = self._reading.endpoints
        for packet, call in self._segments.owners.items():
            self.sent_bytes[names[ends.source[packet]]] += wire[packet]
            self.received_bytes[names[ends.destination[packet]]] += wire[packet]
            accounts[call].packets += 1
            accounts[call].parts[HEADERS] += wire[packet] - payload[packet]
        # What is no message's payload is framing, or was retransmitted.
        for call, size_bytes in self._segments.data_bytes.items():
            accounts[call].parts[OVERHEAD] += size_bytes
        captured = self._messages
        # A compressed message has a negative framing.
        sizes = (captured.payload_bytes + captured.framing_bytes.clip(max=0)).tolist()
        is_stream = captured.is_stream.tolist()
        payloads = [(x, sizes[i]) for i, x in self._copies.items() if is_stream[i]]
        payloads += [
            (copy, copy.message.sent.what[1])
            for copy in self._crafted
            if copy.message.sent.claimed in self._segments.injected
        ]
        for copy, size_bytes in payloads:
            accounts[copy.call].parts[OVERHEAD] -= size_bytes
            accounts[copy.call].parts[copy.part] += size_bytes

    def gaps(self) -> Iterator[tuple[str, set[int]]]:
        """Yield why calls may have caused further packets, and which calls."""
        if lost := self._capture.balance.lost:
            note = f"Incomplete: the capture lost {lost:,} packets."
            yield note, set(range(len(self._calls)))
        if missing := self._missing.total():
            note = (
                f"Incomplete: the capture lacks {counted(missing, 'message')}, "
                "which may be encrypted or still queued at the sender."
            )
            yield note, set(self._missing)
        if self._capture.source == "tap":
            streamed = set(self._segments.owners.values())
            calls = enumerate(self._calls)
            streamed.update(number for number, x in calls if x.call_log.stream_acts)
            if streamed:
                yield f"Incomplete: {TAP_REMARK}.", streamed

    @property
    def dropped(self) -> int:
        """How many of the calls' messages never reached the wire."""
        return len(self._dropped)

    def remarks(self) -> Iterator[str]:
        """Yield what was counted although it is no call's."""
        ending = Counter(self._messages.packet.tolist())
        if shared := sum(ending[packet] for packet in self._chosen) - len(self._copies):
            yield f"Counted as overhead: {shared:,} other messages in its TCP segments."

    def save(self, packets: Packets) -> None:
        """Write the file of `packets`, and its note without the nodes' counters."""
        note = self._capture.note
        assert note is not None
        kept = len(self._chosen) + len(self._rebuilt)
        balance = Balance(seen=kept, kept=kept)
        packets.protocol = self._capture.protocol
        with os_errors_as(CaptureError, f"{packets.path} cannot be written"):
            save_file(packets.path, b"".join(self._blocks(note.interface)))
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
