# SPDX-License-Identifier: GPL-2.0-only
# scapy.contrib.description = KRPC, the messages of BitTorrent's Mainline DHT
# scapy.contrib.status = loads
"""KRPC: bencoded dictionaries in datagrams, for scapy.

Field names follow the specifications: `t`, `y`, `q`, `a`, `r` and `e` in BEP 5,
`v` and `ip` in BEP 5 and 42, `ro` in BEP 43, and within `a` and `r` those of BEP 5, 32,
33, 44 and 51. Bencoding is strict here, as it is in the kit: anything but exactly one
canonical dictionary stays `Raw`.

>>> KRPC(y="q", q="ping", t="aa", a={"id": 7}).build()[:12]
b'd1:ad2:id20:'
"""

from typing import Any

from scapy.fields import IP6Field, IPField, ShortField, XStrFixedLenField
from scapy.packet import Packet, Raw

from p2pkit.core.libraries import bdecode, bencode
from p2pkit.observe.capture.layers.keyed import (
    HexField,
    KeyedField,
    KeyedPacket,
    TextField,
    keyed,
)


class CompactNode(Packet):
    """A contact: 20 bytes of id, host, port (BEP 5, "Contact Encoding")."""

    name = "compact node"
    fields_desc = [
        XStrFixedLenField("id", bytes(20), 20),
        IPField("ip", "0.0.0.0"),
        ShortField("port", 0),
    ]


class CompactNode6(Packet):
    """A contact on IPv6 (BEP 32)."""

    name = "compact node 6"
    fields_desc = [
        XStrFixedLenField("id", bytes(20), 20),
        IP6Field("ip", "::"),
        ShortField("port", 0),
    ]


class CompactPeer(Packet):
    """A peer of a torrent: host and port."""

    name = "compact peer"
    fields_desc = [IPField("ip", "0.0.0.0"), ShortField("port", 0)]


class CompactPeer6(Packet):
    """A peer of a torrent on IPv6."""

    name = "compact peer 6"
    fields_desc = [IP6Field("ip", "::"), ShortField("port", 0)]


class ContactsField(KeyedField):
    """Contacts concatenated in one string; a truncated last one is `Raw`."""

    __slots__ = ["kind", "size"]
    holds_packets = 1

    def __init__(self, name: str, kind: type[Packet], size: int) -> None:
        self.kind = kind
        self.size = size
        super().__init__(name)

    def from_wire(self, value: Any) -> list[Packet]:
        whole = len(bytes(value)) // self.size * self.size
        starts = range(0, whole, self.size)
        packets = [
            self.kind(value[start : start + self.size], _internal=1) for start in starts
        ]
        return [*packets, Raw(value[whole:])] if value[whole:] else packets

    def to_wire(self, value: list[Packet]) -> bytes:
        return b"".join(map(bytes, value))


class PeersField(KeyedField):
    """Peers in a list of strings; one of an unexpected length is `Raw`."""

    holds_packets = 1

    def from_wire(self, value: Any) -> list[Packet]:
        kinds = {6: CompactPeer, 18: CompactPeer6}
        return [kinds.get(len(peer), Raw)(peer) for peer in value]

    def to_wire(self, value: list[Packet]) -> list[bytes]:
        return [bytes(peer) for peer in value]


class DictionaryField(KeyedField):
    """A nested dictionary; also accepts a Python dict as its value."""

    __slots__ = ["kind"]
    islist = 0
    holds_packets = 1

    def __init__(self, name: str, kind: type[Packet]) -> None:
        self.kind = kind
        super().__init__(name)

    def any2i(self, pkt: Packet | None, x: Any) -> Any:
        return self.kind(**x) if isinstance(x, dict) else x

    def from_wire(self, value: Any) -> Packet:
        return self.kind(bencode(value), _internal=1)

    def to_wire(self, value: Packet) -> Any:
        return bdecode(bytes(value))


class Dictionary(KeyedPacket):
    """Base of packets that are one bencoded dictionary."""

    @classmethod
    def unpack(cls, data: bytes) -> tuple[dict[str, Any], bytes]:
        """Decode `data` as a dictionary, with its keys as lossless Latin-1.

        Raises `RemoteProtocolError` or `ValueError` if it is anything else.
        """
        decoded = bdecode(data)
        if not isinstance(decoded, dict):
            reason = f"expected a KRPC dictionary, got {type(decoded).__name__}"
            raise ValueError(reason)  # noqa: TRY004  # a peer's error, not a caller's
        return {key.decode("latin-1"): value for key, value in decoded.items()}, b""

    @classmethod
    def pack(cls, values: dict[str, Any]) -> bytes:
        """Return the dictionary in bencoding, its keys sorted."""
        return bencode({key.encode("latin-1"): value for key, value in values.items()})


class KRPCArguments(Dictionary):
    """The arguments of a query: the dictionary under `a`."""

    name = "KRPC arguments"
    fields_desc = keyed(
        HexField("id"),
        HexField("target"),
        HexField("info_hash"),
        KeyedField("want"),
        KeyedField("implied_port"),
        KeyedField("port"),
        HexField("token"),
        KeyedField("scrape"),
        KeyedField("noseed"),
        KeyedField("v"),
        HexField("k"),
        HexField("sig"),
        KeyedField("seq"),
        KeyedField("cas"),
        TextField("salt"),
    )


class KRPCReturn(Dictionary):
    """The return values of a response: the dictionary under `r`."""

    name = "KRPC return values"
    fields_desc = keyed(
        HexField("id"),
        ContactsField("nodes", CompactNode, 26),
        ContactsField("nodes6", CompactNode6, 38),
        PeersField("values"),
        HexField("token"),
        KeyedField("v"),
        HexField("k"),
        HexField("sig"),
        KeyedField("seq"),
        KeyedField("interval"),
        KeyedField("num"),
        HexField("samples"),
        HexField("BFsd"),
        HexField("BFpe"),
    )


class KRPC(Dictionary):
    """One message of the DHT, which is one datagram."""

    name = "KRPC"
    fields_desc = keyed(
        TextField("t", b"aa"),
        TextField("y", b"q"),
        TextField("q"),
        DictionaryField("a", KRPCArguments),
        DictionaryField("r", KRPCReturn),
        KeyedField("e"),
        KeyedField("ro"),
        HexField("ip"),
        TextField("v"),
    )

    def hashret(self) -> bytes:
        """Return the transaction id, which a response echoes."""
        return bytes(self.t or b"")

    def answers(self, other: Packet) -> int:
        """Return whether this is the response or error for the query `other`."""
        is_answer = isinstance(other, KRPC) and other.y == b"q" and self.y != b"q"
        return int(is_answer and self.t == other.t)

    def mysummary(self) -> str:
        """Return the message type, with its target or its number of results."""
        if self.y == b"q":
            about = getattr(self.a, "target", None) or getattr(self.a, "info_hash", b"")
            words = ["KRPC query", _text(self.q), (about or b"").hex()[:8]]
            return " ".join(filter(None, [*words, f"t={_text(self.t)}"]))
        if self.y == b"e":
            return f"KRPC error {self.e} t={_text(self.t)}"
        held = [
            f"{len(values)} {what}"
            for what in ("nodes", "nodes6", "values")
            if (values := getattr(self.r, what, None)) is not None
        ]
        return f"KRPC reply {', '.join(held)} t={_text(self.t)}".replace("  ", " ")


def _text(value: bytes | None) -> str:
    shown = value or b""
    return shown.decode() if shown.isascii() else shown.hex()
