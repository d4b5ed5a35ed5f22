"""Encode and decode the pcapng block types that p2pkit's captures use.

A file is a sequence of blocks; each states its type and length, so a reader can skip
unknown ones. Times are nanoseconds since 1970.

Source: the Internet draft "PCAP Now Generic (pcapng) Capture File Format".
"""

import socket
import struct
from collections.abc import Iterable
from importlib import metadata

SECTION = 0x0A0D0D0A
INTERFACE = 1
NAMES = 4
STATISTICS = 5
PACKET = 6
LOCAL_USE_BIT = 0x8000_0000
"""Block types from here up are for local use; other programs skip them."""
# Local block types: a raw block of a packet ring, and unused filler bytes.
RING_BLOCK = LOCAL_USE_BIT | 0x7032_7001
GAP_BLOCK = LOCAL_USE_BIT | 0x7032_7002

ETHERNET = 1
"""The link type of our captures."""

_COMMENT = 1
_HEAD = struct.Struct("<II")
_TAIL = struct.Struct("<I")
_PACKET_HEAD = struct.Struct("<7I")


def block(kind: int, body: bytes) -> bytes:
    """Return a block, padding `body` to a multiple of four bytes."""
    body += bytes(-len(body) % 4)
    length = len(body) + 12
    return _HEAD.pack(kind, length) + body + _TAIL.pack(length)


def section() -> bytes:
    """Return the Section Header Block that starts a file."""
    body = struct.pack("<IHHq", 0x1A2B3C4D, 1, 0, -1)
    return block(SECTION, body + options([(4, _app_name().encode())]))


def interface(name: str, link: int = ETHERNET, taken: str = "") -> bytes:
    """Return an Interface Description Block.

    `name`: such as ``lo``. `link`: its link type. `taken`: the capture filter, stored
    for information; empty means all packets.
    """
    body = struct.pack("<HHI", link, 0, 0)
    fields = [(2, name.encode()), (9, b"\x09")]  # timestamps are in nanoseconds
    if taken:
        fields.append((11, b"\0" + taken.encode()))
    return block(INTERFACE, body + options(fields))


def names(pairs: Iterable[tuple[str, str]]) -> bytes:
    """Return a Name Resolution Block for pairs of IPv4 address and name."""
    values = (socket.inet_aton(host) + name.encode() + b"\0" for host, name in pairs)
    body = b"".join(_option(1, value) for value in values)
    return block(NAMES, body + struct.pack("<HH", 0, 0))


def statistics(at_ns: int, began_ns: int, seen: int, dropped: int, kept: int) -> bytes:
    """Return an Interface Statistics Block for the first interface."""
    counts = [(4, seen), (7, dropped), (8, kept)]
    fields = [(2, _time(began_ns)), (3, _time(at_ns))]
    fields += [(kind, struct.pack("<Q", count)) for kind, count in counts]
    return block(STATISTICS, struct.pack("<I", 0) + _time(at_ns) + options(fields))


def packet(at_ns: int, wire_bytes: int, data: bytes, ending: bytes) -> bytes:
    """Return an Enhanced Packet Block for the first interface.

    `at_ns`: the capture time. `wire_bytes`: the original length, which exceeds that of
    `data` if it was truncated. `ending`: the block's options; see `comment`.
    """
    length = len(data)
    padding = -len(data) % 4
    total = 32 + length + padding + len(ending)
    head = _PACKET_HEAD.pack(
        PACKET, total, 0, at_ns >> 32, at_ns & 0xFFFF_FFFF, length, wire_bytes
    )
    return b"".join((head, data, bytes(padding), ending, _TAIL.pack(total)))


def comment(text: str) -> bytes:
    """Encode a packet comment as options; return empty bytes for empty text."""
    return options([(_COMMENT, text.encode())])


def options(pairs: Iterable[tuple[int, bytes]]) -> bytes:
    """Encode options and their end marker, omitting those with an empty value."""
    encoded = b"".join(_option(kind, value) for kind, value in pairs if value)
    return encoded + bytes(4) if encoded else b""


def packet_at(data: bytes | memoryview, start: int) -> tuple[int, int, bytes]:
    """Return time, length on the wire and bytes of the packet in a block."""
    *_, high, low, kept, wire = _PACKET_HEAD.unpack_from(data, start)
    return high << 32 | low, wire, bytes(data[start + 28 : start + 28 + kept])


def _app_name() -> str:
    try:
        return f"p2pkit {metadata.version('p2pkit')}"
    except metadata.PackageNotFoundError:
        return "p2pkit"


def _option(kind: int, value: bytes) -> bytes:
    return struct.pack("<HH", kind, len(value)) + value + bytes(-len(value) % 4)


def _time(at_ns: int) -> bytes:
    return struct.pack("<II", at_ns >> 32, at_ns & 0xFFFF_FFFF)
