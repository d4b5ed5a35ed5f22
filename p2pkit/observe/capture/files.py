"""Index pcap and pcapng files: the offset and timestamp of each packet.

A record is an offset into the file's bytes. So a million packets open in a third of a
second, and each can be read without the others.

Source: draft-ietf-opsawg-pcap and draft-ietf-opsawg-pcapng, "PCAP Next Generation
Capture File Format". Read next: ``byte_slices.py``.
"""

import os
import socket
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from p2pkit.core import CaptureError
from p2pkit.observe._archives import archive_format
from p2pkit.observe.capture.contents import read_contents
from p2pkit.observe.capture.pcapng import (
    INTERFACE,
    NAMES,
    PACKET,
    RING_BLOCK,
    SECTION,
    STATISTICS,
)
from p2pkit.observe.capture.ring import BLOCK_HEAD, BLOCK_HEAD_AT, PACKET_HEAD
from p2pkit.runtime.files import user_path

Bytes = NDArray[np.uint8]
Ints = NDArray[np.int64]
Mask = NDArray[np.bool_]

MAX_PACKET_BYTES = 1 << 18
"""Maximum packet length, as in libpcap; a record that claims more is damaged."""

CHUNK_PACKETS = 1 << 13
"""Number of packets processed together, a few megabytes in total."""


@dataclass(frozen=True)
class Records:
    """The packets of one capture file, in the order of the file."""

    data: Bytes  # a private copy of the whole file
    start: Ints  # offset of each packet's first byte in `data`
    stored: Ints  # bytes of each packet that the file holds
    # Original length on the wire; exceeds `stored` if the capture truncated it
    wire: Ints
    at_ns: Ints  # capture time, in nanoseconds since 1970
    link: Ints  # link type of each packet, such as 1 for Ethernet
    # Host names from the file's name resolution blocks, by IP address
    names: dict[str, str] = field(default_factory=dict)
    damage: str = ""  # error message for any unreadable part; empty if there is none
    dropped: int = 0  # packets that the file says its recorder has lost

    def __len__(self) -> int:
        return len(self.start)

    def __getitem__(self, some: slice) -> Records:
        return replace(
            self,
            start=self.start[some],
            stored=self.stored[some],
            wire=self.wire[some],
            at_ns=self.at_ns[some],
            link=self.link[some],
        )

    def continues(self, earlier: Records) -> bool:
        """Return whether these are an earlier index's packets, and then more."""
        first = self[: len(earlier)]
        return (
            len(self) > len(earlier)
            and np.array_equal(first.at_ns, earlier.at_ns)
            and np.array_equal(first.stored, earlier.stored)
            and np.array_equal(first.wire, earlier.wire)
        )

    def packet(self, index: int) -> bytes:
        begin = int(self.start[index])
        return self.data[begin : begin + int(self.stored[index])].tobytes()


def chunks(count: int) -> Iterator[slice]:
    """Yield slices that cover `count` packets, each small enough for the CPU cache.

    Successive array operations on a chunk then hit the cache; on a whole large file,
    each would reload the bytes from memory.
    """
    for first in range(0, max(count, 1), CHUNK_PACKETS):
        yield slice(first, min(first + CHUNK_PACKETS, count))


def ints(values: object) -> Ints:
    """Return integers as an int64 array."""
    return np.asarray(values, dtype=np.int64)


def read_only[T](columns: T) -> T:
    """Return an object whose arrays now refuse edits, since later results use them."""
    for value in vars(columns).values():
        if isinstance(value, np.ndarray):
            value.flags.writeable = False
    return columns


def read_records(path: str | os.PathLike[str], max_rings: int = 0) -> Records:
    """Index the packets of a pcap or pcapng file, of either byte order.

    A truncated or corrupt file yields the packets before the damage, and reports the
    problem in `Records.damage`.

    `path`: the file; it may be gzipped. `max_rings`: for a capture in progress, how
    many of its last ring blocks (1 MiB each) to read; 0 means all. Raises
    `CaptureError` if the file is empty, cannot be opened, or is not a capture.
    """
    path = user_path(path)
    data, damage = read_contents(path, max_rings)
    signature = data[:SIGNATURE_BYTES].tobytes()
    _require_capture(signature, path.name)
    if signature == SIGNATURE:
        records = read_pcapng(data, path.name)
    else:
        records = read_pcap(data, path.name)
    return read_only(replace(records, damage=damage) if damage else records)


SIGNATURE_BYTES = 4


def _require_capture(signature: bytes, name: str) -> None:
    if signature == SIGNATURE or signature in SIGNATURES:
        return
    if packer := archive_format(signature):
        reason = f"{name} is packed by {packer}: unpack it, or pack it by gzip"
        raise CaptureError(reason)
    reason = (
        f"{name} is no capture: it begins with {signature.hex(' ')}, which no pcap or "
        "pcapng file does. Wireshark's editcap makes one of captures of other kinds"
    )
    raise CaptureError(reason)


# --- classic pcap: a 24-byte file header, then a 16-byte header per packet ---

SIGNATURES = {
    bytes.fromhex("d4c3b2a1"): ("<", 1000),
    bytes.fromhex("a1b2c3d4"): (">", 1000),
    bytes.fromhex("4d3cb2a1"): ("<", 1),
    bytes.fromhex("a1b23c4d"): (">", 1),
}
"""Magic numbers, mapped to byte order and nanoseconds per timestamp unit."""

HEADER_BYTES = 24
RECORD_BYTES = 16

LINK_BITS = 0xFFFF
"""Link type mask for the header's last field; higher bits may give the FCS length."""


def read_pcap(data: Bytes, name: str) -> Records:
    """Find the packets of a pcap file called `name`.

    Raises `CaptureError` if the file header is incomplete.
    """
    order, unit_ns = SIGNATURES[data[:4].tobytes()]
    if len(data) < HEADER_BYTES:
        reason = f"{name} ends within its first {HEADER_BYTES} bytes"
        raise CaptureError(reason)
    (link,) = struct.unpack_from(order + "I", data.data, 20)
    offsets, damage = _record_offsets(data, order, name)
    fields = data[offsets[:, None] + np.arange(RECORD_BYTES)].view(order + "u4")
    seconds, parts, stored, wire = fields.astype(np.int64).T
    at_ns = seconds * 1_000_000_000 + parts * unit_ns
    links = np.full(len(offsets), link & LINK_BITS, np.int64)
    return Records(
        data,
        offsets + RECORD_BYTES,
        stored,
        np.maximum(wire, stored),
        at_ns,
        links,
        damage=damage,
    )


def _record_offsets(data: Bytes, order: str, name: str) -> tuple[Ints, str]:
    """Return each record's offset, and an error message if parsing stopped early."""
    length_at = struct.Struct(order + "I").unpack_from
    offsets: list[int] = []
    view = data.data
    offset = HEADER_BYTES
    size = len(data)
    while offset + RECORD_BYTES <= size:
        (length,) = length_at(view, offset + 8)
        if length > MAX_PACKET_BYTES:
            return ints(offsets), (
                f"{name} is damaged at byte {offset:,}: invalid packet length of "
                f"{length:,} bytes; the {len(offsets):,} packets before it are kept"
            )
        if offset + RECORD_BYTES + length > size:
            break
        offsets.append(offset)
        offset += RECORD_BYTES + length
    if offset == size:
        return ints(offsets), ""
    return ints(offsets), (
        f"{name} ends in the middle of packet {len(offsets) + 1:,}: "
        f"the {len(offsets):,} before it are kept"
    )


# --- pcapng: a sequence of blocks; unknown block types are skipped ---

SIGNATURE = bytes.fromhex("0a0d0d0a")
BYTE_ORDERS = {bytes.fromhex("4d3c2b1a"): "<", bytes.fromhex("1a2b3c4d"): ">"}
OLD_PACKET = 2
SIMPLE_PACKET = 3

FRAME_BYTES = 12
"""Bytes of a block without its body: type, length, and the length once more."""

HEAD_BYTES = 28
"""Bytes of an Enhanced Packet Block before the packet data: seven 32-bit words."""

MIN_BLOCK_BYTES = 32
"""Minimum length of an Enhanced Packet Block, with no packet data."""

STRIDE_WORDS = 1 << 18
"""Number of 32-bit words scanned together: 1 MiB, which stays in the CPU cache."""

MAX_BLOCK_BYTES = 1 << 26
"""Maximum block length; a block that claims more is damaged."""

NO_TIME = -1
"""Marks a packet without a timestamp; it inherits that of the previous packet."""

# Interface option codes: timestamp resolution, and timestamp offset in seconds.
RESOLUTION = 9
OFFSET = 14

DROP_COUNTERS = 5, 7
"""Statistics option codes: packets dropped by the interface, and by the system."""


def read_pcapng(data: Bytes, name: str) -> Records:
    """Index the packets of a pcapng file called `name`.

    Raises `CaptureError` if the first section header is missing or damaged.
    """
    if len(data) < 28 or bytes(data[8:12].tobytes()) not in BYTE_ORDERS:
        reason = f"{name} ends, or is damaged, within the head of its first section"
        raise CaptureError(reason)
    walk = BlockParser(data, name)
    walk.run()
    part = _concat_columns(walk.parts())
    bad = (part.interface < 0) | (part.stored < 0) | (part.stored > MAX_PACKET_BYTES)
    if bad.any() and not walk.damage:
        walk.damage = (
            f"{name} has {int(bad.sum()):,} packets with an invalid interface or "
            "length; they are skipped"
        )
    if bad.any():
        part = PacketColumns(*(column[~bad] for column in part))
    links = ints([interface.link for interface in walk.interfaces] or [0])
    return Records(
        data,
        part.start,
        part.stored,
        np.maximum(part.wire, part.stored),
        part.at_ns,
        links[part.interface],
        walk.names,
        walk.damage,
        sum(walk.dropped.values()),
    )


def _concat_columns(parts: list[PacketColumns]) -> PacketColumns:
    if not parts:
        return PacketColumns(*(ints([]) for _ in PacketColumns._fields))
    whole = parts[0]
    if len(parts) > 1:
        whole = PacketColumns(*map(np.concatenate, zip(*parts, strict=True)))
        order = np.argsort(whole.start, kind="stable")
        whole = PacketColumns(*(column[order] for column in whole))
    if not (whole.at_ns == NO_TIME).any():
        return whole
    timed = np.where(whole.at_ns == NO_TIME, 0, np.arange(len(whole.at_ns)))
    return whole._replace(at_ns=whole.at_ns[np.maximum.accumulate(timed)])


class PacketColumns(NamedTuple):
    """Columns for a group of packets parsed in the same way; see `Records`."""

    start: Ints
    stored: Ints
    wire: Ints
    at_ns: Ints
    interface: Ints


class InterfaceBlock(NamedTuple):
    """An Interface Description Block: link type, snap length and clock.

    Timestamps count units of ``10**-resolution`` seconds; if the top bit of the
    `resolution` byte is set, its other bits are a negative power of 2 instead.
    """

    link: int
    most_bytes: int
    resolution: int
    offset_s: int


class BlockParser:
    """The state and results of one pass over the blocks of a pcapng file."""

    def __init__(self, data: Bytes, name: str) -> None:
        self.data = data
        self.view = data.data
        self.name = name
        self.order = "<"
        self.rows = {order: BlockRuns(data, order) for order in BYTE_ORDERS.values()}
        self.first_interface = 0  # file-wide index of this section's first one
        self.interfaces: list[InterfaceBlock] = []
        self.sections: list[tuple[int, int]] = []  # each one's range of interfaces
        self.names: dict[str, str] = {}
        self.damage = ""
        self.dropped: dict[tuple[int, int], int] = {}  # by interface and counter
        # Runs of Enhanced Packet Blocks, each with its section, by byte order.
        self.packets: dict[str, list[tuple[Ints, int]]] = {
            order: [] for order in self.rows
        }
        # Other packets: their fields and section
        self.other_packets: list[tuple[int, ...]] = []
        self.rings: list[tuple[int, int, int]] = []  # offset, length, section

    def run(self) -> None:
        """Parse all blocks."""
        offset = 0
        while (
            offset < len(self.data)
            and not self.damage
            and (step := self._section(offset))
        ):
            offset = self._blocks(offset + step)
            self.sections.append((self.first_interface, len(self.interfaces)))

    def _section(self, offset: int) -> int:
        """Start a pcapng section; return its header's length, or 0 if damaged."""
        order = BYTE_ORDERS.get(bytes(self.view[offset + 8 : offset + 12]))
        if order is None:
            self._stop(offset, "a section without a byte order")
            return 0
        self.order = order
        self.first_interface = len(self.interfaces)
        (length,) = struct.unpack_from(order + "I", self.view, offset + 4)
        if length % 4 or length < 28 or offset + length > len(self.data):
            self._stop(offset, f"a section's head of {length:,} bytes")
            return 0
        return int(length)

    def _blocks(self, offset: int) -> int:
        """Index the blocks from `offset` on; return the next section's offset."""
        head = struct.Struct(self.order + "II").unpack_from
        size = len(self.data)
        rows = self.rows[self.order]
        while offset + FRAME_BYTES <= size:
            kind, length = head(self.view, offset)
            if kind == SECTION:
                return offset
            if length % 4 or not FRAME_BYTES <= length <= size - offset:
                return self._stop_at_block(offset, length)
            if kind == PACKET:
                row = rows.at(offset)
                self.packets[self.order].append((row, len(self.sections)))
                offset = int(row[-1])
                (length,) = self.field(offset + 4, "I")
            elif kind == RING_BLOCK:
                self.rings.append((offset, length, len(self.sections)))
            elif kind in READERS:
                READERS[kind](self, offset, length)
            offset += length
        if offset != size:
            self._stop_at_block(offset, FRAME_BYTES)
        return size

    def _stop_at_block(self, offset: int, length: int) -> int:
        if length % 4 or not FRAME_BYTES <= length <= MAX_BLOCK_BYTES:
            self._stop(offset, f"invalid block length of {length:,} bytes")
        else:
            self._stop(offset, "it ends in the middle of a block")
        return len(self.data)

    def _stop(self, offset: int, why: str) -> None:
        self.damage = (
            f"{self.name} is damaged at byte {offset:,}: {why}; the packets before it "
            "are kept"
        )

    def parts(self) -> list[PacketColumns]:
        """Return all packets, grouped by how they were parsed."""
        groups = [
            _read_enhanced(self, order, rows)
            for order, rows in self.packets.items()
            if rows
        ]
        for offset, length, section in self.rings:
            for packet in ring_packets(self.data, offset, length):
                self.other_packets.append((*packet, 0, section))
        if self.other_packets:
            start, stored, wire, units, interface, section = ints(self.other_packets).T
            interface = self.global_ids(interface, section)
            at_ns = _timestamps_ns(self, interface, units)
            at_ns[units == NO_TIME] = NO_TIME
            groups.append(PacketColumns(start, stored, wire, at_ns, interface))
        return groups

    def global_ids(self, interface: Ints, section: Ints) -> Ints:
        """Convert per-section interface ids to file-wide ones; -1 if invalid."""
        firsts, ends = ints(self.sections).reshape(-1, 2).T
        first = firsts[section]
        end = ends[section]
        return np.where(first + interface < end, first + interface, -1)

    def field(self, offset: int, form: str) -> tuple[int, ...]:
        """Unpack integers in the current section's byte order."""
        return struct.unpack_from(self.order + form, self.view, offset)


class BlockRuns:
    """Finds runs of consecutive Enhanced Packet Blocks with array operations.

    Stepping from block to block in Python takes half a second per million. Instead, all
    candidate offsets are found at once, and candidates that each end where the next
    begins form a run. Packet data that looks like a block breaks a run, and parsing
    resumes after the break.

    `data`: the file. `order`: the section's byte order, ``<`` or ``>``.
    """

    def __init__(self, data: Bytes, order: str) -> None:
        self.words = data[: len(data) // 4 * 4].view(order + "u4")
        self._first = self._last = 0  # the range of words that `_begins` covers
        self._begins = self._breaks = ints([])

    def at(self, offset: int) -> Ints:
        """Return the block offsets of the run that starts at `offset`."""
        word = offset // 4
        if not self._first <= word < self._last:
            self._scan(word)
        place = int(np.searchsorted(self._begins, word))
        if place == len(self._begins) or self._begins[place] != word:
            return ints([offset])  # its trailing length does not match
        end = self._breaks[np.searchsorted(self._breaks, place)]
        return self._begins[place : end + 1] * 4

    def _scan(self, first: int) -> None:
        self._first, self._last = first, min(first + STRIDE_WORDS, len(self.words))
        begins = np.flatnonzero(self.words[first : self._last] == PACKET) + first
        begins = begins[begins + 1 < len(self.words)]
        length = self.words[begins + 1].astype(np.int64)
        ends = begins + length // 4
        fits = (length % 4 == 0) & (length >= MIN_BLOCK_BYTES)
        fits &= ends <= len(self.words)
        begins = begins[fits]
        length = length[fits]
        ends = ends[fits]
        same = self.words[ends - 1] == length
        begins = begins[same]
        ends = ends[same]
        leads_on = np.append(ends[:-1] == begins[1:], False)
        self._begins = begins
        self._breaks = np.flatnonzero(~leads_on)


# --- packet blocks ---


def _read_enhanced(
    walk: BlockParser, order: str, rows: list[tuple[Ints, int]]
) -> PacketColumns:
    """Parse all Enhanced Packet Blocks at once; blocks are 4-byte aligned."""
    offsets = np.concatenate([row for row, _ in rows])
    section = np.repeat([number for _, number in rows], [len(row) for row, _ in rows])
    count = (len(walk.data) - HEAD_BYTES) // 4 + 1
    heads = np.ndarray((count,), f"V{HEAD_BYTES}", walk.data, strides=(4,))
    columns = PacketColumns(
        offsets + HEAD_BYTES, *(np.empty_like(offsets) for _ in range(4))
    )
    for some in chunks(len(offsets)):
        words = (
            heads[offsets[some] // 4].view(order + "u4").reshape(-1, HEAD_BYTES // 4)
        )
        fields = words.T[1:].astype(np.int64, order="C")
        length, interface, high, low, stored, wire = fields
        interface = walk.global_ids(interface, section[some])
        columns.stored[some] = np.where(stored > length - MIN_BLOCK_BYTES, -1, stored)
        columns.wire[some] = wire
        columns.interface[some] = interface
        columns.at_ns[some] = _timestamps_ns(walk, interface, (high << 32) | low)
    return columns


def _timestamps_ns(walk: BlockParser, interface: Ints, units: Ints) -> Ints:
    """Convert timestamps from each interface's units to nanoseconds."""
    clocks = ints([block.resolution for block in walk.interfaces] or [0])
    offsets = ints([block.offset_s for block in walk.interfaces] or [0])
    at_ns = offsets[interface] * 1_000_000_000
    mine = clocks[interface]
    for clock in np.flatnonzero(np.bincount(mine)).tolist():
        some = slice(None) if (mine == clock).all() else mine == clock
        at_ns[some] += _nanoseconds(clock & 0x7F, clock > 0x7F, units[some])
    return at_ns


def _nanoseconds(unit: int, is_binary: bool, units: Ints) -> Ints:
    whole = units.view(np.uint64)
    if is_binary:
        power = np.uint64(min(unit, 63))
        seconds = whole >> power
        rest = whole & ((np.uint64(1) << power) - np.uint64(1))
        if unit > 34:  # the product below would overflow
            rest = rest >> (power - np.uint64(34))
            power = np.uint64(34)
        ns = seconds * np.uint64(1_000_000_000)
        ns += (rest * np.uint64(1_000_000_000)) >> power
    elif unit <= 9:
        ns = whole * np.uint64(10 ** (9 - unit))
    else:
        ns = whole // np.uint64(10 ** min(unit - 9, 19))
    return ns.view(np.int64)


def _read_simple(walk: BlockParser, offset: int, length: int) -> None:
    """Parse a Simple Packet Block, which has no timestamp."""
    if length < 16:
        return
    (wire,) = walk.field(offset + 8, "I")
    stored = min(wire, length - 16)
    if len(walk.interfaces) > walk.first_interface:
        max_bytes = walk.interfaces[walk.first_interface].most_bytes
        stored = min(stored, max_bytes or stored)
    walk.other_packets.append(
        (offset + 12, stored, wire, NO_TIME, 0, len(walk.sections))
    )


def _read_obsolete(walk: BlockParser, offset: int, length: int) -> None:
    """Parse the obsolete Packet Block of the early drafts."""
    if length < 32:
        return
    interface, _, high, low, stored, wire = walk.field(offset + 8, "HHIIII")
    stored = stored if stored <= length - 32 else -1
    units = (high << 32 | low) & (1 << 63) - 1
    section = len(walk.sections)
    walk.other_packets.append((offset + 28, stored, wire, units, interface, section))


# --- metadata blocks ---


def _read_interface(walk: BlockParser, offset: int, length: int) -> None:
    if length < 20:
        return
    link, _, max_bytes = walk.field(offset + 8, "HHI")
    resolution = 6
    offset_s = 0
    for code, value in _options(walk, offset + 16, offset + length - 4):
        if code == RESOLUTION and value:
            resolution = value[0]
        elif code == OFFSET and len(value) == 8:
            (offset_s,) = struct.unpack(walk.order + "q", value)
    max_s = 1 << 33  # nanoseconds since 1970 fit 63 bits up to the year 2262
    offset_s = offset_s if -max_s < offset_s < max_s else 0
    walk.interfaces.append(InterfaceBlock(link, max_bytes, resolution, offset_s))


def _options(walk: BlockParser, offset: int, end: int) -> Iterator[tuple[int, bytes]]:
    """Yield the code and value of each option or record, up to the end marker."""
    while offset + 4 <= end:
        code, length = walk.field(offset, "HH")
        if code == 0 or offset + 4 + length > end:
            return
        yield code, bytes(walk.view[offset + 4 : offset + 4 + length])
        offset += 4 + length + -length % 4


def _read_names(walk: BlockParser, offset: int, length: int) -> None:
    """Parse a Name Resolution Block: addresses with NUL-terminated names."""
    families = {1: (socket.AF_INET, 4), 2: (socket.AF_INET6, 16)}
    for code, value in _options(walk, offset + 8, offset + length - 4):
        family, size = families.get(code, (None, 0))
        if family is not None and len(value) > size:
            name = value[size:].split(b"\0")[0].decode(errors="replace")
            walk.names.setdefault(socket.inet_ntop(family, value[:size]), name)


def _read_statistics(walk: BlockParser, offset: int, length: int) -> None:
    """Parse an Interface Statistics Block, whose counters replace earlier ones."""
    if length < 24:
        return
    (interface,) = walk.field(offset + 8, "I")
    for code, value in _options(walk, offset + 20, offset + length - 4):
        if code in DROP_COUNTERS and len(value) == 8:
            (count,) = struct.unpack(walk.order + "Q", value)
            walk.dropped[walk.first_interface + interface, code] = count


READERS: dict[int, Callable[[BlockParser, int, int], None]] = {
    INTERFACE: _read_interface,
    OLD_PACKET: _read_obsolete,
    SIMPLE_PACKET: _read_simple,
    NAMES: _read_names,
    STATISTICS: _read_statistics,
}


# --- ring blocks: from a capture in progress, or one whose recorder was killed ---

SPOOL_HEAD_BYTES = 12
"""Bytes of the pcapng block before the ring block: type, length and ring length."""

SpooledPacket = tuple[int, int, int, int]
"""A packet's offset, stored length, wire length and timestamp in nanoseconds."""


def ring_packets(
    data: Bytes, block_offset: int, length: int
) -> Iterator[SpooledPacket]:
    """Yield the complete packets in a ring block of `length` bytes."""
    view = data.data
    end = block_offset + length
    begin = block_offset + SPOOL_HEAD_BYTES
    if begin + BLOCK_HEAD_AT + BLOCK_HEAD.size > end:
        return
    count, offset, _ = BLOCK_HEAD.unpack_from(view, begin + BLOCK_HEAD_AT)
    for _ in range(count):
        packet = begin + offset
        if packet + PACKET_HEAD.size > end:
            return
        step, at_s, ns, kept, wire, _, start = PACKET_HEAD.unpack_from(view, packet)
        if kept > MAX_PACKET_BYTES or packet + start + kept > end:
            return
        yield packet + start, kept, wire, at_s * 1_000_000_000 + ns
        offset += step
