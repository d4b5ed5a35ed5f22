"""Merge the tap logs of all hosts into one capture, in time order.

Headers are synthesized to match the kernel's, as far as a tap can know them: addresses,
ports, lengths, checksums and TCP sequence numbers. Ethernet addresses are zeros, as on
loopback. Source: RFC 791, RFC 768 and RFC 9293. Read first: ``tap.py``, which is
separate so that host processes need not load this module's dependencies.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from p2pkit.core import Address
from p2pkit.observe.capture import tap
from p2pkit.observe.capture.census import Names, PacketCounts, StreamNames
from p2pkit.observe.capture.recording import append_packets


def merge(files: Iterable[Path], path: Path, names: Names) -> tuple[PacketCounts, str]:
    """Append what the hosts' taps logged to a capture; see `append_packets`.

    `files`: the output of the `TapFile`s. `path`: a file that already has its section
    and interface blocks. `names`: node names by address.
    """
    frames = _FrameSynthesizer(names).frames(merge_by_time(files))
    return append_packets(path, ((at_ns, len(x), x) for at_ns, x in frames), names)


def merge_by_time(files: Iterable[Path]) -> list[TapEntry]:
    """Return the entries of several hosts' socket I/O logs in order of time."""
    entries = (one for file in files for one in read_entries(file.read_bytes()))
    # A stable sort keeps the order of one host's notes with equal timestamps.
    return sorted(entries, key=lambda one: one.at_ns)


class _FrameSynthesizer:
    """Builds Ethernet frames from log entries, skipping those both ends logged."""

    def __init__(self, names: Names) -> None:
        self._nodes = names.nodes
        self._names = StreamNames(names)
        self._streams: dict[frozenset[Address], Stream] = {}
        self._number = 0

    def frames(self, notes: Iterable[TapEntry]) -> Iterator[tuple[int, bytes]]:
        for one in notes:
            if one.kind in (tap.SENT, tap.RECEIVED):
                if one.kind == tap.SENT or one.source not in self._nodes:
                    self._number += 1
                    frame = datagram(one.source, one.target, one.data, self._number)
                    yield one.at_ns, frame
            else:
                for segment in self._segments(one):
                    self._number += 1
                    stream = self._streams[frozenset((one.source, one.target))]
                    yield one.at_ns, stream.segment(segment, self._number)

    def _segments(self, one: TapEntry) -> Iterator[Segment]:
        ends = frozenset((one.source, one.target))
        is_inside = bool(self._names.of(one.source))
        if one.kind == tap.OPENED or (one.kind == tap.ACCEPTED and not is_inside):
            self._streams[ends] = Stream(is_begun=False)
            yield from handshake(one.source, one.target)
            return
        ended = self._streams.setdefault(ends, Stream(is_begun=True)).ended
        if one.kind in (tap.ENDED, tap.BROKEN):
            ended.add(one.source)
            flag = RST if one.kind == tap.BROKEN else FIN
            yield Segment(one.source, one.target, flag | ACK)
            if flag == FIN and one.target in ended:
                yield Segment(one.target, one.source, ACK)
        elif one.kind == tap.WROTE or (one.kind == tap.READ and not is_inside):
            yield from data_segments(one.source, one.target, one.data)
            if one.target in ended:  # a closed socket answers data with RST
                yield Segment(one.target, one.source, RST)


# --- log entries, as ``tap.py`` writes them ---


class TapEntry(NamedTuple):
    """One decoded socket I/O log entry: its kind, timestamp, endpoints and payload."""

    kind: int
    at_ns: int
    source: Address
    target: Address
    data: bytes


def read_entries(data: bytes) -> Iterator[TapEntry]:
    """Yield the entries in one host's log, possibly truncated, in the order written."""
    flows: dict[int, tuple[Address, Address]] = {}
    for at_ns, number, kind, body in _notes(data):
        if kind == tap.FLOW:  # it only defines the flow, before its first use
            flows[number] = _endpoints(body)
        else:
            yield TapEntry(kind, at_ns, *flows[number], body)


def _notes(data: bytes) -> Iterator[tap.Note]:
    decode = msgspec.msgpack.Decoder(list[tap.Note]).decode
    view = memoryview(data)
    at = 0
    while at + tap.HEAD.size <= len(data):
        (length,) = tap.HEAD.unpack_from(data, at)
        at += tap.HEAD.size
        if at + length > len(data):
            return  # the file was truncated within this batch
        yield from decode(view[at : at + length])
        at += length


def _endpoints(body: bytes) -> tuple[Address, Address]:
    host, port, other_host, other_port = tap.ENDPOINTS.unpack(body)
    source = socket.inet_ntoa(host), port
    return source, (socket.inet_ntoa(other_host), other_port)


# --- synthesized headers ---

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

    def segment(self, one: Segment, number: int) -> bytes:
        """Return the frame of a segment, and advance the sequence number."""
        ends = socket.inet_aton(one.source[0]), socket.inet_aton(one.target[0])
        sequence = self._next.get(one.source, self._first)
        acked = self._next.get(one.target, self._first) if one.flags & ACK else 0
        tcp = (one.source[1], one.target[1], sequence, acked, 5 << 4, one.flags, WINDOW)
        length = _TCP.size + len(one.data)
        pseudo = _PSEUDO.pack(*ends, 0, socket.IPPROTO_TCP, length)
        total = checksum(pseudo + _TCP.pack(*tcp, 0, 0) + one.data)
        carried = len(one.data) + (1 if one.flags & (SYN | FIN) else 0)
        self._next[one.source] = (sequence + carried) & 0xFFFF_FFFF
        segment = _TCP.pack(*tcp, total, 0) + one.data
        return _frame(ends, socket.IPPROTO_TCP, number, segment)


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
