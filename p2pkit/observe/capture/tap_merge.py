"""Merge the tap logs of all hosts into one capture, in time order.

Read first: ``tap.py``, which is separate so that host processes need not load this
module's dependencies; and ``synthesis.py``, which makes the headers.
"""

import socket
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from p2pkit.core import Address
from p2pkit.observe.capture import tap
from p2pkit.observe.capture.census import Names, PacketCounts, StreamNames
from p2pkit.observe.capture.recording import append_packets
from p2pkit.observe.capture.synthesis import (
    ACK,
    FIN,
    RST,
    Segment,
    Stream,
    data_segments,
    datagram,
    handshake,
)


def merge(files: Iterable[Path], path: Path, names: Names) -> tuple[PacketCounts, str]:
    """Append what the hosts' taps logged to a capture; see `append_packets`.

    `files`: the output of the `TapFile`s. `path`: a file that already has its section
    and interface blocks. `names`: node names by address.
    """
    frames = _FrameSynthesizer(names).frames(merge_by_time(files))
    return append_packets(path, ((at_ns, len(x), x) for at_ns, x in frames), names)


def merge_by_time(files: Iterable[Path]) -> list[TapEntry]:
    """Return the entries of several hosts' socket I/O logs in order of time."""
    entries = (entry for file in files for entry in read_entries(file.read_bytes()))
    # A stable sort keeps the order of one host's notes with equal timestamps.
    return sorted(entries, key=lambda entry: entry.at_ns)


class _FrameSynthesizer:
    """Builds Ethernet frames from log entries, skipping those both ends logged."""

    def __init__(self, names: Names) -> None:
        self._nodes = names.nodes
        self._names = StreamNames(names)
        self._streams: dict[frozenset[Address], Stream] = {}
        self._number = 0

    def frames(self, notes: Iterable[TapEntry]) -> Iterator[tuple[int, bytes]]:
        for note in notes:
            if note.kind in (tap.SENT, tap.RECEIVED):
                if note.kind == tap.SENT or note.source not in self._nodes:
                    self._number += 1
                    frame = datagram(note.source, note.target, note.data, self._number)
                    yield note.at_ns, frame
            else:
                for segment in self._segments(note):
                    self._number += 1
                    stream = self._streams[frozenset((note.source, note.target))]
                    yield note.at_ns, stream.segment(segment, self._number)

    def _segments(self, note: TapEntry) -> Iterator[Segment]:
        ends = frozenset((note.source, note.target))
        is_inside = bool(self._names.of(note.source))
        if note.kind == tap.OPENED or (note.kind == tap.ACCEPTED and not is_inside):
            self._streams[ends] = Stream(is_begun=False)
            yield from handshake(note.source, note.target)
            return
        ended = self._streams.setdefault(ends, Stream(is_begun=True)).ended
        if note.kind in (tap.ENDED, tap.BROKEN):
            ended.add(note.source)
            flag = RST if note.kind == tap.BROKEN else FIN
            yield Segment(note.source, note.target, flag | ACK)
            if flag == FIN and note.target in ended:
                yield Segment(note.target, note.source, ACK)
        elif note.kind == tap.WROTE or (note.kind == tap.READ and not is_inside):
            yield from data_segments(note.source, note.target, note.data)
            if note.target in ended:  # a closed socket answers data with RST
                yield Segment(note.target, note.source, RST)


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
    offset = 0
    while offset + tap.HEAD.size <= len(data):
        (length,) = tap.HEAD.unpack_from(data, offset)
        offset += tap.HEAD.size
        if offset + length > len(data):
            return  # the file was truncated within this batch
        yield from decode(view[offset : offset + length])
        offset += length


def _endpoints(body: bytes) -> tuple[Address, Address]:
    host, port, other_host, other_port = tap.ENDPOINTS.unpack(body)
    source = socket.inet_ntoa(host), port
    return source, (socket.inet_ntoa(other_host), other_port)
