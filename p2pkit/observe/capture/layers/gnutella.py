# SPDX-License-Identifier: GPL-2.0-only
# scapy.contrib.description = Gnutella 0.4 and 0.6, with query routing
# scapy.contrib.status = loads
r"""Gnutella for scapy: blocks of text first, then messages behind a header of 23 bytes.

Field names follow RFC-Gnutella 0.6. Numbers are little-endian, addresses in
network order. The bytes distinguish binary from text: a length below 2**24 ends in a
zero byte, and text has none. An HTTP HEAD response announces a body that is never sent,
which stalls reassembly of its stream; p2pkit itself never sends HEAD.

>>> (Gnutella(MessageID=bytes(16), TTL=1) / GnutellaPing()).build().hex()
'0000000000000000000000000000000000010000000000'
"""

from typing import Any, ClassVar

from scapy import fields
from scapy.config import conf
from scapy.packet import Packet, bind_layers

from p2pkit.observe.capture.layers.binding import Layers
from p2pkit.observe.capture.layers.keyed import LastLayer
from p2pkit.observe.capture.layers.kit import StreamLayer
from p2pkit.protocols.gnutella.wire import HEADERLESS_LINES, TEXT_PREFIXES, end_of_head

HEADER_BYTES = 23
MAX_PAYLOAD_BYTES = 65_536
TYPES = {
    0x00: "Ping", 0x01: "Pong", 0x02: "Bye", 0x30: "QRP", 0x31: "Vendor",
    0x32: "StandardVendor", 0x40: "Push", 0x80: "Query", 0x81: "QueryHit",
}  # fmt: skip


class Gnutella(StreamLayer):
    """A message header; dispatches to `GnutellaText` if the bytes are text."""

    name = "Gnutella"
    fields_desc = [
        fields.XStrFixedLenField("MessageID", bytes(16), 16),
        fields.ByteEnumField("PayloadType", 0, TYPES),
        fields.ByteField("TTL", 7),
        fields.ByteField("Hops", 0),
        fields.LenField("PayloadLength", None, fmt="<I"),
    ]

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **kargs: Any) -> type[Packet]:
        """Return the layer for these bytes: a text block, a binary message, or raw."""
        if not _pkt or _pkt[HEADER_BYTES - 1 : HEADER_BYTES] == b"\0":
            return cls
        return GnutellaText if _pkt.startswith(TEXT_PREFIXES) else conf.raw_layer

    @classmethod
    def message_bytes(cls, data: bytes) -> int:
        """Return the length of the block of text, or of header and payload.

        Raises
        ------
        ValueError
            If the payload length exceeds the maximum.
        """
        if (
            data.startswith(TEXT_PREFIXES)
            and data[HEADER_BYTES - 1 : HEADER_BYTES] != b"\0"
        ):
            head = end_of_head(data)
            return 0 if head < 0 else head + body_bytes(GnutellaText(data[:head]))
        if len(data) < HEADER_BYTES:
            return 0
        length = int.from_bytes(data[HEADER_BYTES - 4 : HEADER_BYTES], "little")
        if length > MAX_PAYLOAD_BYTES:
            reason = f"no servent sends a payload of {length:,} bytes"
            raise ValueError(reason)
        return HEADER_BYTES + length

    def extract_padding(self, s: bytes) -> tuple[bytes, bytes | None]:
        """Split the payload from the messages that follow."""
        return s[: self.PayloadLength], s[self.PayloadLength :] or None

    def hashret(self) -> bytes:
        """Return the message id, which a request shares with its responses."""
        return bytes(self.MessageID)

    def answers(self, other: Packet) -> int:
        """Return whether this is a Pong for a Ping or a QueryHit for a Query."""
        if not isinstance(other, Gnutella):
            return 0
        is_pair = (other.PayloadType, self.PayloadType) in {(0x00, 0x01), (0x80, 0x81)}
        return int(is_pair and self.MessageID == other.MessageID)

    def mysummary(self) -> str:
        """Return the message type, TTL and hop count."""
        kind = TYPES.get(self.PayloadType, hex(self.PayloadType))
        return f"Gnutella {kind} ttl={self.TTL} hops={self.Hops}"


class Payload(LastLayer, Packet):
    """Base class of message payloads."""

    show_summary = False  # the header's summary is enough


class GnutellaPing(Payload):
    """A request to discover servents."""

    name = "Gnutella Ping"
    fields_desc = [fields.XStrField("GGEP", b"")]


class GnutellaPong(Payload):
    """A reply to a Ping, with a servent's address and how much it shares."""

    name = "Gnutella Pong"
    fields_desc = [
        fields.LEShortField("Port", 0),
        fields.IPField("IPAddress", "0.0.0.0"),
        fields.LEIntField("SharedFiles", 0),
        fields.LEIntField("SharedKilobytes", 0),
        fields.XStrField("GGEP", b""),
    ]


class GnutellaBye(Payload):
    """A notice that the sender is disconnecting, with the reason."""

    name = "Gnutella Bye"
    fields_desc = [
        fields.LEShortField("Code", 200),
        fields.StrNullField("Description", b""),
    ]


class GnutellaPush(Payload):
    """A request that a firewalled servent connect back to the downloader."""

    name = "Gnutella Push"
    fields_desc = [
        fields.XStrFixedLenField("ServentID", bytes(16), 16),
        fields.LEIntField("FileIndex", 0),
        fields.IPField("IPAddress", "0.0.0.0"),
        fields.LEShortField("Port", 0),
        fields.XStrField("GGEP", b""),
    ]


class GnutellaQuery(Payload):
    """A keyword search for file names."""

    name = "Gnutella Query"
    fields_desc = [
        fields.ShortField("MinimumSpeed", 0x8000),
        fields.StrNullField("SearchCriteria", b""),
        fields.StrField("Extensions", b""),
    ]


class GnutellaResult(LastLayer, Packet):
    """One file in a QueryHit."""

    name = "Gnutella result"
    fields_desc = [
        fields.LEIntField("FileIndex", 0),
        fields.LEIntField("FileSize", 0),
        fields.StrNullField("SharedFileName", b""),
        fields.StrNullField("Extensions", b""),
    ]


class Trailer(fields.XStrField):
    """The bytes between a QueryHit's results and its servent id."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, bytes]:
        return s[-16:], s[:-16]


class GnutellaQueryHit(Payload):
    """A reply to a Query, listing the matching files."""

    name = "Gnutella QueryHit"
    fields_desc = [
        fields.FieldLenField("NumberOfHits", None, count_of="ResultSet", fmt="B"),
        fields.LEShortField("Port", 0),
        fields.IPField("IPAddress", "0.0.0.0"),
        fields.LEIntField("Speed", 0),
        fields.PacketListField(
            "ResultSet",
            [],
            GnutellaResult,
            count_from=lambda packet: packet.NumberOfHits,
        ),
        Trailer("Trailer", b""),
        fields.XStrFixedLenField("ServentID", bytes(16), 16),
    ]


class GnutellaRouteTable(Payload):
    """A query routing message; its first byte selects RESET or PATCH."""

    name = "Gnutella route table"
    fields_desc = [fields.ByteField("Variant", 0)]

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **kargs: Any) -> type[Packet]:
        kinds = {0: GnutellaRouteReset, 1: GnutellaRoutePatch}
        return kinds.get(_pkt[0], cls) if _pkt else cls


class GnutellaRouteReset(Payload):
    """Resets the route table before a new one is sent."""

    name = "Gnutella RESET"
    fields_desc = [
        fields.ByteField("Variant", 0),
        fields.LEIntField("TableLength", 65_536),
        fields.ByteField("Infinity", 7),
    ]


class GnutellaRoutePatch(Payload):
    """One chunk of a route table update."""

    name = "Gnutella PATCH"
    fields_desc = [
        fields.ByteField("Variant", 1),
        fields.ByteField("SeqNo", 1),
        fields.ByteField("SeqSize", 1),
        fields.ByteEnumField("Compressor", 1, {0: "none", 1: "deflate"}),
        fields.ByteField("EntryBits", 4),
        fields.XStrField("Data", b""),
    ]


class GnutellaVendor(Payload):
    """A vendor-specific or standard vendor message."""

    name = "Gnutella vendor message"
    fields_desc = [
        fields.StrFixedLenField("VendorID", b"P2PK", 4),
        fields.LEShortField("Selector", 0),
        fields.LEShortField("Version", 1),
        fields.XStrField("Data", b""),
    ]


class LineField(fields.StrField):
    """A line of text, without its terminator."""

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, bytes]:
        line, _, rest = s.partition(b"\n")
        return rest, line.rstrip(b"\r")

    def addfield(self, pkt: Any, s: bytes, val: Any) -> bytes:
        return s + self.i2m(pkt, val) + _end_of_line(pkt)


class HeadersField(fields.Field[Any, Any]):
    """Header lines up to the blank line, as pairs of name and value."""

    islist = 1

    def __init__(self, name: str) -> None:
        super().__init__(name, [], "s")

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, list[tuple[bytes, bytes]]]:
        pairs: list[tuple[bytes, bytes]] = []
        while s:
            line, _, s = s.partition(b"\n")
            if not line.strip():
                break
            name, _, value = line.rstrip(b"\r").partition(b": ")
            pairs.append((name, value))
        return s, pairs

    def addfield(self, pkt: Any, s: bytes, val: Any) -> bytes:
        """Append the header lines and the blank line."""
        end = _end_of_line(pkt)
        lines = [b"%b: %b%b" % (*map(_bytes, pair), end) for pair in val or ()]
        return b"".join((s, *lines, end))


def _bytes(value: bytes | str) -> bytes:
    return value.encode() if isinstance(value, str) else value


def _end_of_line(pkt: Any) -> bytes:
    return b"\n" if pkt.StartLine.startswith(_HEADERLESS) else b"\r\n"


_HEADERLESS = tuple(line.encode() for line in HEADERLESS_LINES)


def body_bytes(text: Any) -> int:
    """Return the body length of a text block; only HTTP responses have a body."""
    if not text.StartLine.startswith(b"HTTP/"):
        return 0
    named = {_bytes(name).lower(): _bytes(value) for name, value in text.Headers}
    length = named.get(b"content-length", b"0").strip()
    return int(length) if length.isdigit() else 0


class GnutellaText(LastLayer, Packet):
    """A text block of the handshake or of an HTTP file transfer."""

    name = "Gnutella text"
    fields_desc = [
        LineField("StartLine", b"GNUTELLA CONNECT/0.6"),
        HeadersField("Headers"),
        fields.StrLenField("Body", b"", length_from=body_bytes),
    ]
    tcp_reassemble: ClassVar[Any] = Gnutella.tcp_reassemble  # streams start with text

    def hashret(self) -> bytes:
        """Return an empty key: text responses are matched by order, not by id."""
        return b""

    def answers(self, other: Packet) -> int:
        """Return whether `other` is also a text block."""
        return int(isinstance(other, GnutellaText))

    def mysummary(self) -> str:
        """Return the start line."""
        return str(self.StartLine.decode(errors="replace"))


for _type, _class in (
    (0x00, GnutellaPing), (0x01, GnutellaPong), (0x02, GnutellaBye),
    (0x30, GnutellaRouteTable), (0x30, GnutellaRouteReset), (0x30, GnutellaRoutePatch),
    (0x32, GnutellaVendor), (0x31, GnutellaVendor), (0x40, GnutellaPush),
    (0x80, GnutellaQuery), (0x81, GnutellaQueryHit),
):  # fmt: skip
    bind_layers(Gnutella, _class, PayloadType=_type)


LAYERS = Layers(Gnutella, Gnutella, mostly_streams=True)
