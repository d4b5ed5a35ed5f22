"""The ledger: accounts for every byte between the nodes' messages and the wire.

It starts from the nodes' own counters and ends at the total size of the packets; each
line in between explains part of the difference. The two totals are independent, so a
residue is significant: for datagrams it is exactly 0 unless packets were lost.
On streams a message may still be queued or only partly sent, so those cases
have separate lines. Read first: ``messages.py``.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from html import escape
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from p2pkit.core import Counters, Tally
from p2pkit.core.libraries import CAPTURES, load
from p2pkit.observe.capture import headers as h
from p2pkit.observe.capture.files import Ints, Mask
from p2pkit.observe.capture.headers import host_of
from p2pkit.observe.capture.messages import Messages
from p2pkit.observe.capture.packets import Note
from p2pkit.observe.snapshot import total

if TYPE_CHECKING:
    import pandas as pd


MESSAGES = "said"
"""The ledger's first group of lines: the messages that nodes sent."""


class Line(msgspec.Struct, frozen=True):
    """One line of the ledger: a cause of bytes on the wire."""

    # Its category: `MESSAGES`, ``before the wire``, ``streams``, ``headers``,
    # ``control`` or ``others``
    group: str
    what: str  # the cause
    count: int  # number of messages or packets
    bytes: int  # bytes that it adds; negative if it removes some
    why: str = ""  # an explanatory remark; usually empty


@dataclass(eq=False, repr=False)
class Ledger:
    """An itemized account of the bytes in a capture.

    `lines`: the items, starting with the nodes' messages. `packets`, `wire_bytes`: the
    number of packets in the file, and their total size on the wire. `by_type`: for each
    message type, the tallies from the nodes and from the packets. `doubts`: why there
    may be a residue; empty if none is expected.
    """

    lines: list[Line]
    packets: int
    wire_bytes: int
    by_type: dict[str, tuple[Tally, Tally]]
    doubts: str = ""

    @property
    def said_bytes(self) -> int:
        """Payload bytes that the nodes sent, by their own counters."""
        return self.group_bytes(MESSAGES)

    @property
    def residue_bytes(self) -> int:
        """Bytes on the wire that the ledger cannot explain; negative if too few."""
        return self.wire_bytes - sum(line.bytes for line in self.lines)

    @property
    def bytes_per_useful(self) -> float:
        """Bytes on the wire per payload byte that the nodes sent."""
        return self.wire_bytes / self.said_bytes if self.said_bytes else float("nan")

    def group_bytes(self, group: str) -> int:
        """Return the total bytes of the ledger lines in one category."""
        return sum(line.bytes for line in self.lines if line.group == group)

    def to_pandas(self) -> pd.DataFrame:
        """Return a table of the ledger lines, the wire total and unexplained bytes."""
        rows = [msgspec.structs.astuple(line) for line in self._rows()]
        columns = Line.__struct_fields__
        frame: pd.DataFrame = load("pandas", CAPTURES).DataFrame(rows, columns=columns)
        frame["share"] = frame["bytes"] / max(self.wire_bytes, 1)
        return frame

    def _rows(self) -> list[Line]:
        whole = Line("", "on the wire", self.packets, self.wire_bytes)
        rest = Line("", "residue", 0, self.residue_bytes, self.doubts)
        return [*self.lines, whole, rest]

    def __str__(self) -> str:
        rows = [
            (line.group, line.what, f"{line.count:,}", f"{line.bytes:,}", line.why)
            for line in self._rows()
        ]
        wide = [max(len(row[i]) for row in rows) for i in range(4)]
        texts = []
        group = ""
        for named, what, count, size, why in rows:
            first = "" if named == group else named
            group = named
            text = f"{first:<{wide[0]}}  {what:<{wide[1]}}  {count:>{wide[2]}}"
            texts.append(f"{text}  {size:>{wide[3]}} B  {why}".rstrip())
        return "\n".join(texts)

    def _repr_html_(self) -> str:
        return f"<pre>{escape(str(self))}</pre>"

    def __repr__(self) -> str:
        return (
            f"<Ledger: {self.said_bytes:,} bytes said, {self.wire_bytes:,} on the "
            f"wire, residue {self.residue_bytes:,}>"
        )


# --- computing the lines ---

# The groups of lines that follow the nodes' messages.
PRE_WIRE = "before the wire"
STREAMS = "streams"
HEADERS = "headers"
CONTROL = "control"
OTHERS = "others"

TAP_REMARK = "the nodes' taps lack TCP's acknowledgments; the kernel sends more"

RECEIVER_DROPS = ("receive buffer full", "receive error")
"""Drop reasons at the receiver: these datagrams did appear on the wire."""


def ledger(messages: Messages, note: Note | None = None) -> Ledger:
    """Return the ledger of a capture.

    `messages`: the messages found in the packets. `note`: the nodes' counters. Without
    it the ledger starts from the messages in the packets.
    """
    books = _LedgerBuilder(messages, note)
    lines = [
        *books.message_lines(),
        *books.pre_wire_lines(),
        *books.streams(),
        *books.headers(),
        *books.control(),
        *books.forged(),
        *books.others(),
    ]
    lines = [line for line in lines if line.count or line.bytes]
    wire = messages.reading.records.wire
    return Ledger(lines, len(wire), int(wire.sum()), books.by_type, books.caveats())


class _LedgerBuilder:
    """Builds the ledger's lines by comparing the nodes' counters with the packets."""

    def __init__(self, messages: Messages, note: Note | None) -> None:
        self.messages = messages
        self.reading = messages.reading
        self.note = note
        self.columns = columns = self.reading.headers
        self.is_udp, self.is_tcp = (
            columns.carried == protocol for protocol in (h.UDP, h.TCP)
        )
        self.is_fragment = np.zeros(len(columns), np.bool_)
        self.reassembled = [whole for whole in columns.wholes if whole.header_bytes]
        for whole in self.reassembled:
            self.is_fragment[list(whole.packets)] = True
        self.has_data = self.is_udp | (self.is_tcp & (columns.payload_bytes > 0))
        self.has_data |= self.is_fragment
        self.is_node = _node_mask(messages, note)
        counted = counter_totals(note)
        self.is_counted = counted is not None
        dropped = {} if counted is None else counted.dropped
        self.lost = {why: n for why, n in dropped.items() if why not in RECEIVER_DROPS}
        captured = self._tally_captured()
        counted_sent = captured if counted is None else counted.sent
        self.by_type = {
            kind: (counted_sent.get(kind, Tally()), captured.get(kind, Tally()))
            for kind in dict.fromkeys([*counted_sent, *captured])
        }

    def _tally_captured(self) -> dict[str, Tally]:
        """Tally the nodes' messages by type, as found in the packets."""
        messages = self.messages
        tallies = {}
        from_nodes = self.is_node[messages.source]
        for code, kind in enumerate(messages.types.names):
            mine = from_nodes & (messages.types.codes == code)
            if mine.any():
                payload = messages.payload_bytes[mine]
                tallies[kind] = Tally(len(payload), int(payload.sum()))
        return tallies

    def caveats(self) -> str:
        """Return why the byte totals may not match; empty if they should."""
        records = self.reading.records
        lost = self.note.balance.lost if self.note is not None else records.dropped
        return records.damage or (f"the capture lost {lost:,} packets" if lost else "")

    def message_lines(self) -> list[Line]:
        """Return one ledger line per message type, most payload bytes first."""
        why = "" if self.is_counted else "from the packets; no node counters"
        tallies = [(kind, sent) for kind, (sent, _) in self.by_type.items()]
        tallies.sort(key=lambda pair: -pair[1].payload_bytes)
        return [
            Line(MESSAGES, kind, tally.messages, tally.payload_bytes, why)
            for kind, tally in tallies
        ]

    def pre_wire_lines(self) -> list[Line]:
        """Return the ledger line for messages dropped, duplicated or still queued."""
        counted_sent = _sum(counted for counted, _ in self.by_type.values())
        sent = self._sent()
        count = sent.messages - counted_sent.messages
        size = sent.payload_bytes - counted_sent.payload_bytes
        reasons = [f"{why}: {n:,}" for why, n in self.lost.items()]
        # Nodes count drops by injected faults; any excess is due to duplication.
        doubled = count + sum(self.lost.values())
        restarted = restarted_nodes(self.note) if self.note is not None else []
        if doubled > 0 and not (self.messages.streams or restarted):
            reasons.append(f"doubled: {doubled:,}")
        reasons += [f"{name} was started anew" for name in restarted]
        why = ", ".join(reasons)
        return [Line(PRE_WIRE, "lost, doubled or waiting", count, size, why)]

    def _sent(self) -> Tally:
        """Return the tally of messages that nodes put on the wire.

        Nodes count transmitted datagrams separately from protocol sends. Streams have
        no such count: a message may still be queued, or may have been queued before the
        capture began. So for streams the packets are used.
        """
        if self.note is None or not self.is_counted:
            return _sum(captured for _, captured in self.by_type.values())
        messages = self.messages
        balance = self.note.balance
        mine = messages.is_stream & self.is_node[messages.source]
        return Tally(
            balance.sent + int(mine.sum()),
            balance.sent_bytes + int(messages.payload_bytes[mine].sum()),
        )

    def streams(self) -> list[Line]:
        """Return ledger lines for TCP overhead, such as framing and retransmission."""
        messages = self.messages
        framed = messages.framing_bytes != 0
        ways = [way for stream in messages.streams for way in stream.halves.values()]
        sizes = {
            "sent again": [way.direction.resent_bytes for way in ways],
            "no message, or a part of one": [way.unread_bytes for way in ways],
            "cut short by the capture": [way.direction.truncated_bytes for way in ways],
        }
        framing_bytes = int(messages.framing_bytes.sum())
        lines = [Line(STREAMS, "framing", int(framed.sum()), framing_bytes)]
        for what, byte_counts in sizes.items():
            lines.append(
                Line(STREAMS, what, sum(map(bool, byte_counts)), sum(byte_counts))
            )
        missing = [way.direction.missing_bytes for way in ways]
        why = f"{sum(missing):,} bytes of streams are in no packet of the file"
        return [*lines, Line(STREAMS, "lacking", sum(map(bool, missing)), 0, why)]

    def headers(self) -> list[Line]:
        """Return the ledger lines for the headers of all packets with a payload."""
        columns = self.columns
        data = self.has_data
        lines = []
        for what, carried in (("UDP", h.UDP), ("TCP", h.TCP)):
            cut = [whole for whole in self.reassembled if whole.carried == carried]
            fragments = [packet for whole in cut for packet in whole.packets]
            why = f"{len(cut):,} in {len(fragments):,} fragments"
            size = int(columns.payload_bytes[fragments].sum())
            size -= sum(len(whole.data) for whole in cut)
            lines.append(Line(HEADERS, f"{what} of what was cut", len(cut), size, why))
        for what, mask, layer in (
            ("UDP", self.is_udp, columns.transport_bytes),
            ("TCP", data & self.is_tcp, columns.transport_bytes),
            ("IP", data, columns.network_bytes),
            ("link", data, columns.link_bytes),
        ):
            line = _masked_line(HEADERS, what, mask, layer)
            if what == "TCP" and self.note is not None and self.note.source == "tap":
                line = msgspec.structs.replace(line, why=TAP_REMARK)
            lines.append(line)
        return lines

    def control(self) -> list[Line]:
        """Return the ledger lines for TCP control segments, which have no payload."""
        flags = self.columns.flags
        lines = []
        left = self.is_tcp & ~self.has_data
        for what, bits in (
            ("resets", h.RST), ("openings", h.SYN), ("endings", h.FIN),
            ("acknowledgments", 0),
        ):  # fmt: skip
            mask = left & ((flags & bits != 0) if bits else True)
            left = left & ~mask
            lines.append(_masked_line(CONTROL, what, mask, self.reading.records.wire))
        return lines

    def forged(self) -> list[Line]:
        """Return the lines for datagrams from a node's address that it did not send."""
        captured_total = _sum(captured for _, captured in self.by_type.values())
        surplus = _subtract(captured_total, self._sent())
        if surplus.messages <= 0 or self.caveats():
            return []
        by_type = {
            kind: _subtract(captured, counted)
            for kind, (counted, captured) in self.by_type.items()
            if captured.messages > counted.messages
        }
        if _sum(by_type.values()) != surplus:
            # Faults or restarts blur the types' counts.
            by_type = {"datagrams": surplus}
        why = "from a node's address, but not sent by that node"
        return [
            Line(OTHERS, f"forged {kind}", tally.messages, tally.payload_bytes, why)
            for kind, tally in by_type.items()
        ]

    def others(self) -> list[Line]:
        """Return the ledger lines for traffic that no node sent."""
        messages = self.messages
        payload = self.columns.payload_bytes.copy()
        is_udp = self.is_udp.copy()
        for whole in self.reassembled:
            payload[whole.last] = len(whole.data)
            is_udp[whole.last] = whole.carried == h.UDP
        source = self.reading.endpoints.source
        is_ours = np.zeros(len(self.columns), np.bool_)
        is_ours[messages.packet[~messages.is_stream]] = True  # protocol messages
        strangers = is_udp & ~(is_ours & self.is_node[source])
        spoken = messages.is_stream & ~self.is_node[messages.source]
        lines = [
            _masked_line(OTHERS, "datagrams of others", strangers, payload),
            _masked_line(OTHERS, "messages of others", spoken, messages.payload_bytes),
        ]
        is_known = self.is_udp | self.is_tcp | self.is_fragment
        for code, name in enumerate(self.reading.protocols.names):
            mask = ~is_known & (self.reading.protocols.codes == code)
            lines.append(_masked_line(OTHERS, name, mask, self.reading.records.wire))
        return lines


def _masked_line(group: str, what: str, mask: Mask, sizes: Ints) -> Line:
    return Line(group, what, int(mask.sum()), int(sizes[mask].sum()))


def _node_mask(messages: Messages, note: Note | None) -> Mask:
    """Return a mask of the endpoints that are nodes with counters; all if unknown.

    A stream's initiator uses an ephemeral port, so streams are matched by host.
    """
    ends = messages.reading.endpoints
    if note is None or not note.names:
        return np.ones(max(len(ends.texts), 1), np.bool_)
    counted = set(_counted_nodes(note))
    listening = {text for text, name in note.listening.items() if name in counted}
    hosts = {host_of(text) for text in listening}
    streams = {end for stream in messages.streams for end in stream.ends}
    endpoints = zip(ends.texts, ends.addresses, strict=True)
    is_node = [
        text in listening or (code in streams and address[0] in hosts)
        for code, (text, address) in enumerate(endpoints)
    ]
    return np.array(is_node or [False])


def _counted_nodes(note: Note) -> list[str]:
    """Return the nodes whose counters are known."""
    unasked = set(note.balance.unasked)
    return [name for name in note.names if name not in unasked]


def counter_totals(note: Note | None) -> Counters | None:
    """Return what all nodes sent and dropped during a capture; None if unknown."""
    if note is None or not note.after:
        return None
    return total(
        _counter_delta(note.before.get(name), note.after[name])
        for name in _counted_nodes(note)
        if name in note.after
    )


def restarted_nodes(note: Note) -> list[str]:
    """Return the nodes whose counters were reset during the capture."""
    known = (name for name in note.after if name in note.before)
    return [name for name in known if _was_reset(note.before[name], note.after[name])]


def _was_reset(before: Counters, after: Counters) -> bool:
    return any(
        after.sent.get(kind, Tally()).messages < tally.messages
        for kind, tally in before.sent.items()
    )


def _counter_delta(before: Counters | None, after: Counters) -> Counters:
    """Return what was sent and dropped between two readings."""
    if before is None or _was_reset(before, after):
        return after
    delta = Counters(dropped=Counter(after.dropped) - Counter(before.dropped))
    for kind, tally in after.sent.items():
        if tally != (old := before.sent.get(kind, Tally())):
            delta.sent[kind] = _subtract(tally, old)
    return delta


def _subtract(whole: Tally, part: Tally) -> Tally:
    size = whole.payload_bytes - part.payload_bytes
    return Tally(whole.messages - part.messages, size)


def _sum(tallies: Iterable[Tally]) -> Tally:
    some = list(tallies)
    return Tally(sum(x.messages for x in some), sum(x.payload_bytes for x in some))
