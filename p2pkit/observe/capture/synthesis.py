"""Build the frames in which a datagram or the data of a stream travels.

The headers match the kernel's, as far as a sender can know them: addresses, ports,
lengths, checksums and TCP sequence numbers. Ethernet addresses are zeros, as on
loopback. Source: RFC 791, RFC 768 and RFC 9293. Read next: ``encapsulation.py``.
"""

import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from p2pkit.core import Address

SEGMENT_BYTES = 1448
"""Maximum segment payload: a 1,500-byte MTU minus IP and TCP headers with
timestamps."""

WINDOW = 65_535
TTL = 64
FIN = 0x01
SYN = 0x02
RST = 0x04
PUSH = 0x08
ACK = 0x10
_ETHERNET = bytes(12) + b"\x08\x00"
_IP = struct.Struct("!BBHHHBBH4s4s")
_PSEUDO = struct.Struct("!4s4sBBH")
_UDP = struct.Struct("!HHHH")
_TCP = struct.Struct("!HHIIBBHHH")
_DO_NOT_FRAGMENT = 0x4000

HEADER_BYTES = {
    "Ethernet": len(_ETHERNET),
    "IPv4": _IP.size,
    "UDP": _UDP.size,
    "TCP": _TCP.size,
}
"""The size of each header, without options."""


def checksum(data: bytes) -> int:
    """Return the Internet checksum, RFC 1071.

    The ones' complement sum of 16-bit words equals the remainder modulo 65,535.

    Examples
    --------
    >>> hex(checksum(bytes.fromhex("0001f203f4f5f6f7")))
    '0x220d'
    """
    if len(data) % 2:
        data += b"\0"
    return 0xFFFF - int.from_bytes(data, "big") % 0xFFFF


def datagram(source: Address, target: Address, data: bytes, number: int) -> bytes:
    """Return the frame of a UDP datagram; `number` is its IP identification."""
    ends = socket.inet_aton(source[0]), socket.inet_aton(target[0])
    length = len(data) + _UDP.size
    ports = source[1], target[1], length
    pseudo = _PSEUDO.pack(*ends, 0, socket.IPPROTO_UDP, length)
    total = checksum(pseudo + _UDP.pack(*ports, 0) + data)
    return _frame(ends, socket.IPPROTO_UDP, number, _UDP.pack(*ports, total) + data)


class Segment(NamedTuple):
    """A TCP segment before numbering: its endpoints, flags and payload."""

    source: Address
    target: Address
    flags: int
    data: bytes = b""


class Stream:
    """One TCP connection, which assigns sequence numbers to its segments.

    `is_begun`: whether it was opened before the tap, so that it has no handshake.
    """

    def __init__(self, *, is_begun: bool) -> None:
        self._next: dict[Address, int] = {}
        self._first = 1 if is_begun else 0
        self.ended: set[Address] = set()

    def segment(self, segment: Segment, number: int, options: bytes = b"") -> bytes:
        """Return the frame of a segment, and advance the sequence number."""
        ends = socket.inet_aton(segment.source[0]), socket.inet_aton(segment.target[0])
        sequence = self._next.get(segment.source, self._first)
        acked = (
            self._next.get(segment.target, self._first) if segment.flags & ACK else 0
        )
        offset = (_TCP.size + len(options)) // 4 << 4
        tcp = (
            segment.source[1],
            segment.target[1],
            sequence,
            acked,
            offset,
            segment.flags,
            WINDOW,
        )
        rest = options + segment.data
        length = _TCP.size + len(rest)
        pseudo = _PSEUDO.pack(*ends, 0, socket.IPPROTO_TCP, length)
        total = checksum(pseudo + _TCP.pack(*tcp, 0, 0) + rest)
        carried = len(segment.data) + (1 if segment.flags & (SYN | FIN) else 0)
        self._next[segment.source] = (sequence + carried) & 0xFFFF_FFFF
        tcp_bytes = _TCP.pack(*tcp, total, 0) + rest
        return _frame(ends, socket.IPPROTO_TCP, number, tcp_bytes)


def handshake(source: Address, target: Address) -> tuple[Segment, ...]:
    """Return the segments of the three-way handshake."""
    return (
        Segment(source, target, SYN),
        Segment(target, source, SYN | ACK),
        Segment(source, target, ACK),
    )


def data_segments(source: Address, target: Address, data: bytes) -> Iterator[Segment]:
    """Yield the segments that carry the data of one write."""
    for start in range(0, len(data), SEGMENT_BYTES):
        piece = data[start : start + SEGMENT_BYTES]
        last = start + SEGMENT_BYTES >= len(data)
        yield Segment(source, target, ACK | PUSH if last else ACK, piece)


def _frame(
    ends: tuple[bytes, bytes], protocol: int, number: int, inside: bytes
) -> bytes:
    length = _IP.size + len(inside)
    head = 0x45, 0, length, number & 0xFFFF, _DO_NOT_FRAGMENT, TTL, protocol
    total = checksum(_IP.pack(*head, 0, *ends))
    return _ETHERNET + _IP.pack(*head, total, *ends) + inside
