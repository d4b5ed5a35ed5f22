"""The application messages of a capture, from both datagrams and streams.

Read first: ``reading.py``, ``streams.py``. Read next: ``ledger.py``.
"""

from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING

import msgspec
import numpy as np
from numpy.typing import NDArray

from p2pkit.core import Codec
from p2pkit.core.libraries import CAPTURES, load
from p2pkit.observe.capture import headers as h
from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Ints, Mask, ints, read_only
from p2pkit.observe.capture.headers import host_of, to_categorical
from p2pkit.observe.capture.reading import (
    PROTOCOL_NAMES,
    Datagrams,
    Reading,
    types_column,
)
from p2pkit.observe.capture.streams import Connection, StreamMessage, read_streams
from p2pkit.observe.capture.wires import Types, wire_of
from p2pkit.observe.capture.wires.wire import UNDECODED
from p2pkit.observe.frames import MessageTransit, decoded

if TYPE_CHECKING:
    import pandas as pd


DATAGRAM = "datagram"
STREAM = "stream"

COLUMNS = 5
"""Number of columns per message: packet, source, destination, payload bytes and framing
bytes."""


class Messages:
    """The messages of a capture, in the order in which their last bytes were seen.

    `packet`: the packet in which each message ends. `source`, `destination`: its sender
    and receiver; see `Endpoints`. `is_stream`: whether it came on a stream.
    `payload_bytes`, `framing_bytes`: its size, and the stream's framing overhead for
    it. `types`: its class.
    """

    def __init__(self, reading: Reading) -> None:
        self.reading = reading
        self.streams: list[Connection] = read_streams(reading)
        framed = [message for stream in self.streams for message in stream.messages]
        plain, joined = map(self._known_datagrams, reading.datagrams)
        self._payloads = [message.cut.data for message in framed]
        self._payloads += [joined.payload.piece(index) for index in range(len(joined))]
        plain_rows, joined_rows = map(self._datagram_rows, (plain, joined))
        whole = np.concatenate([plain_rows, _stream_rows(framed), joined_rows], axis=1)
        # Several messages may end in one packet: they stay in order.
        order = np.argsort(whole[0], kind="stable")
        columns: tuple[Ints, ...] = tuple(whole[:, order])
        self.packet, self.source, self.destination = columns[:3]
        self.payload_bytes, self.framing_bytes = columns[3:]
        self._slot: Ints = np.where(order < len(plain), -1, order - len(plain))
        self.is_stream: Mask = (self._slot >= 0) & (self._slot < len(framed))
        self.types = read_only(self._types(framed))
        read_only(self)

    def __len__(self) -> int:
        return len(self.packet)

    def data(self, index: int) -> bytes:
        """Return the encoded bytes of one message, without framing."""
        place = int(self._slot[index])
        if place >= 0:
            return self._payloads[place]
        return self.reading.headers.payload.piece(int(self.packet[index]))

    @cached_property
    def at_s(self) -> NDArray[np.float64]:
        """When each message's last byte was seen, in seconds of the run."""
        at_s = np.asarray(self.reading.at_s[self.packet])
        at_s.flags.writeable = False
        return at_s

    def _known_datagrams(self, some: Datagrams) -> Datagrams:
        protocols = self.reading.protocols
        return some[
            protocols.codes[some.packet] != protocols.code(PROTOCOL_NAMES[h.UDP])
        ]

    def _datagram_rows(self, some: Datagrams) -> Ints:
        ends = self.reading.endpoints
        packet = some.packet
        sizes = self.reading.headers.payload_bytes[packet]
        sizes = np.where(some.is_truncated, sizes, some.payload.length)
        source = ends.source[packet]
        to = ends.destination[packet]
        return np.stack([packet, source, to, sizes, np.zeros(len(some), np.int64)])

    def _types(self, framed: list[StreamMessage]) -> Types:
        """Return each message's type; a datagram has that of its packet."""
        kinds = self.reading.types
        wire = self.reading.wire
        types = Types(kinds.codes[self.packet], list(kinds.names))
        if framed:
            assert wire is not None
            spoken = wire.types(ByteSlices.of([message.cut.data for message in framed]))
            types.put(self.is_stream, spoken[self._slot[self.is_stream]])
        return types


def _stream_rows(framed: list[StreamMessage]) -> Ints:
    rows = [
        (cut.packet, source, destination, len(cut.data), cut.framing_bytes)
        for source, destination, cut in framed
    ]
    return ints(rows).reshape(-1, COLUMNS).T


def messages_table(messages: Messages) -> pd.DataFrame:
    """Return a table with one row per message, in order of time.

    Columns
    -------
    at_s : float
        When its last byte was seen, in seconds of the run.
    source, destination : category
        Names of nodes; ``HOST:PORT`` for unnamed endpoints.
    carrier : category
        ``datagram`` or ``stream``.
    protocol, type : category
        As in the table of packets.
    answers : category
        For a KRPC response, the class of its query.
    payload_bytes, framing_bytes : int
        Its size, and the stream's framing overhead for it.
    packet : int
        The packet in which it ends: a row of the table of packets.
    """
    reading = messages.reading
    pandas = load("pandas", CAPTURES)
    kinds = reading.types
    answers = reading.answers
    of = np.where(messages.is_stream, -1, answers[messages.packet])
    answered = Types(np.where(of >= 0, kinds.codes[of], -1), kinds.names)
    protocols = reading.protocols
    protocols = Types(protocols.codes[messages.packet], list(protocols.names))
    if reading.wire is not None:
        protocols.codes[messages.is_stream] = protocols.code(reading.wire.name)
    frame: pd.DataFrame = pandas.DataFrame(
        {
            "at_s": messages.at_s,
            "source": to_categorical(messages.source, reading.hosts),
            "destination": to_categorical(messages.destination, reading.hosts),
            "carrier": pandas.Categorical.from_codes(
                messages.is_stream.astype(np.int8), categories=[DATAGRAM, STREAM]
            ),
            "protocol": types_column(protocols),
            "type": types_column(messages.types),
            "answers": types_column(answered),
            "payload_bytes": messages.payload_bytes,
            "framing_bytes": messages.framing_bytes,
            "packet": messages.packet,
        }
    )
    return frame


def streams_table(messages: Messages) -> pd.DataFrame:
    """Return a table with one row per TCP stream, in order of start time.

    Columns
    -------
    began_s, ended_s : float
        When its first and last packet were seen.
    source, destination : category
        The sender and the receiver of the first packet.
    opened, closed : bool
        Whether its handshake and its teardown are in the file.
    messages : int
        Messages, both ways.
    there_bytes, back_bytes : int
        Payload from source to destination and back, without retransmissions.
    again_bytes, missing_bytes, unread_bytes : int
        Payload that was retransmitted; that is missing from the file; and that could
        not be split into messages, or belongs to an incomplete one.
    """
    reading = messages.reading
    at_s = reading.at_s
    hosts = reading.hosts
    rows = []
    for stream in messages.streams:
        there, back = (stream.halves[end] for end in stream.ends)
        ways = there.direction, back.direction
        rows.append(
            {
                "began_s": at_s[stream.first],
                "ended_s": at_s[stream.last],
                "source": hosts[stream.ends[0]],
                "destination": hosts[stream.ends[1]],
                "opened": stream.opened,
                "closed": stream.closed,
                "messages": len(stream.messages),
                "there_bytes": there.direction.stream_bytes,
                "back_bytes": back.direction.stream_bytes,
                "again_bytes": sum(way.resent_bytes for way in ways),
                "missing_bytes": sum(x.missing_bytes + x.truncated_bytes for x in ways),
                "unread_bytes": there.unread_bytes + back.unread_bytes,
            }
        )
    columns = (
        "began_s", "ended_s", "source", "destination", "opened", "closed", "messages",
        "there_bytes", "back_bytes", "again_bytes", "missing_bytes", "unread_bytes",
    )  # fmt: skip
    frame: pd.DataFrame = load("pandas", CAPTURES).DataFrame(rows, columns=columns)
    return frame


# --- conversations: the traffic between two nodes, as text ---

DEFAULT_LIMIT = 200
"""Default number of most recent packets shown in a conversation."""

PREVIEW_BYTES = 32
"""Number of bytes shown of a payload that is not a message."""

TCP_FLAGS = ((h.SYN, "SYN"), (8, "PSH"), (h.ACK, "ACK"), (h.FIN, "FIN"), (h.RST, "RST"))


class PacketSummary(msgspec.Struct, frozen=True):
    """One packet between two nodes."""

    number: int  # its index in the capture: ``packets[number]``
    at_s: float  # capture time, in seconds of the run
    # Sender and receiver
    source: str
    destination: str
    type: str  # the message's class, or the kind of TCP segment
    wire_bytes: int  # its bytes on the wire
    layers: tuple[str, ...]  # one line per layer, from the link up
    said: str  # its decoded message; empty if it has none

    @property
    def head(self) -> str:
        """A one-line summary of the packet."""
        return (
            f"{self.at_s:.6f} s  {self.source} > {self.destination}  {self.type}  "
            f"{self.wire_bytes:,} bytes"
        )

    def __str__(self) -> str:
        lines = [f"#{self.number}  {self.head}"]
        lines += [f"  {line}" for line in self.layers]
        lines += [f"    {line}" for line in self.said.splitlines()]
        return "\n".join(lines)


class Conversation:
    """The packets between two nodes, both ways, in order; it prints as text.

    `messages`: the capture's messages. `a`, `b`: node names, or ``HOST:PORT``. `limit`:
    the maximum number of packets, keeping the latest. `numbers`: their indices in the
    capture. `omitted`: the number of earlier packets omitted.
    """

    def __init__(
        self, messages: Messages, a: str, b: str, limit: int = DEFAULT_LIMIT
    ) -> None:
        self.messages = messages
        self.ends = (a, b)
        self.reading = reading = messages.reading
        ends = reading.endpoints
        ours, theirs = (self._endpoints(name) for name in self.ends)
        mask = np.isin(ends.source, ours) & np.isin(ends.destination, theirs)
        mask |= np.isin(ends.source, theirs) & np.isin(ends.destination, ours)
        numbers = np.flatnonzero(mask).tolist()
        self.numbers = numbers[-limit:]
        self.omitted = len(numbers) - len(self.numbers)

    def _endpoints(self, name: str) -> Ints:
        """Return a node's endpoints: its listen address and its outgoing ports."""
        ends = self.reading.endpoints
        named = self.reading.hosts
        names = {name, self.reading.names.get(name, name)}
        names.add(self.reading.names.get(host_of(name), name))
        return ints(
            [
                code
                for code, text in enumerate(ends.texts)
                if text in names or named[code] in names
            ]
        )

    def __len__(self) -> int:
        return len(self.numbers)

    def __iter__(self) -> Iterator[PacketSummary]:
        return map(self.packet, self.numbers)

    def __getitem__(self, index: int) -> PacketSummary:
        return self.packet(self.numbers[index])

    def __str__(self) -> str:
        gone = f"{self.omitted:,} packets before these\n" if self.omitted else ""
        return gone + "\n".join(map(str, self))

    def __repr__(self) -> str:
        return f"<Conversation: {len(self):,} packets of {' and '.join(self.ends)}>"

    def packet(self, number: int) -> PacketSummary:
        reading = self.reading
        ends = self.reading.endpoints
        source = int(ends.source[number])
        to = int(ends.destination[number])
        return PacketSummary(
            number,
            float(reading.at_s[number]),
            reading.hosts[source],
            reading.hosts[to],
            reading.types.name(number) or reading.protocols.name(number),
            int(reading.records.wire[number]),
            self._layers(number, ends.texts[source], ends.texts[to]),
            self._payload_text(number),
        )

    def _layers(self, number: int, source: str, to: str) -> tuple[str, ...]:
        columns = self.reading.headers
        layers = ("link", "network", "transport", "payload")
        sizes = [int(getattr(columns, f"{layer}_bytes")[number]) for layer in layers]
        network = "IPv6" if columns.is_ipv6[number] else "IPv4"
        transport = {h.UDP: "UDP", h.TCP: "TCP", h.ICMP: "ICMP", h.ICMP6: "ICMP"}
        name = transport.get(int(columns.carried[number]), "")
        lines = [
            f"link {sizes[0]} bytes",
            f"{network} {sizes[1]} bytes: {host_of(source)} > {host_of(to)}",
            f"{name} {sizes[2]} bytes{self._ports(number)}",
            f"payload {sizes[3]:,} bytes",
        ]
        return tuple(line for line, size in zip(lines, sizes, strict=True) if size)

    def _ports(self, number: int) -> str:
        columns = self.reading.headers
        source = columns.source_port[number]
        to = columns.destination_port[number]
        if columns.carried[number] == h.UDP:
            return f": {source} > {to}"
        if columns.carried[number] != h.TCP:
            return ""
        flags = [name for bit, name in TCP_FLAGS if columns.flags[number] & bit]
        return (
            f": {source} > {to}, {' '.join(flags)}, sequence "
            f"{columns.sequence[number]}, acknowledges {columns.acknowledged[number]}"
        )

    def _payload_text(self, number: int) -> str:
        """Return the messages that end in a packet, or the start of its payload."""
        messages = self.messages
        codec = self._codec(number)
        ending = range(*np.searchsorted(messages.packet, (number, number + 1)).tolist())
        readable = [
            messages.data(index)
            for index in ending
            if messages.types.name(index) not in UNDECODED
        ]
        if codec is not None and readable:
            transits = (
                MessageTransit(None, 0.0, "", "", "", payload) for payload in readable
            )
            return "\n".join(decoded(transit, codec) for transit in transits)
        data = self.reading.headers.payload.piece(number)
        more = "..." if len(data) > PREVIEW_BYTES else ""
        return f"{data[:PREVIEW_BYTES].hex(' ')}{more}"

    def _codec(self, number: int) -> Codec | None:
        wire = self.reading.wire
        protocol = self.reading.protocols.name(number)
        if wire is not None and protocol in (wire.name, PROTOCOL_NAMES[h.TCP]):
            return wire.codec
        return wire_of("kademlia").codec if protocol == "krpc" else None
