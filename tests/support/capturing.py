"""Helpers for capture tests: opening a packet socket and reading capture files."""

import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from p2pkit.observe.capture import pcapng
from p2pkit.observe.capture.census import endpoints_of


def packet_socket() -> socket.socket:
    """Return a packet socket of this machine, or skip the test."""
    try:
        return socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    except (AttributeError, OSError) as error:
        pytest.skip(f"needs Linux and the right to open packet sockets: {error}")


def empty_capture(path: Path) -> Path:
    """Write a capture file with headers but no packets; return its path."""
    path.write_bytes(pcapng.section() + pcapng.interface("lo"))
    return path


class Block(NamedTuple):
    """The type and byte range of a block whose body has not been parsed."""

    kind: int
    start: int
    end: int


def blocks_in(path: Path) -> Iterator[Block]:
    """Yield the complete blocks of a capture file, up to the first invalid one."""
    data, start = path.read_bytes(), 0
    while start + 12 <= len(data):
        kind, length = struct.unpack_from("<II", data, start)
        if length < 12 or length % 4 or start + length > len(data):
            return
        yield Block(kind, start, start + length)
        start += length


def packets_in(path: Path) -> list[bytes]:
    """Return the bytes of every packet in a p2pkit capture file."""
    data = path.read_bytes()
    blocks = [one for one in blocks_in(path) if one.kind == pcapng.PACKET]
    return [pcapng.packet_at(data, one.start)[2] for one in blocks]


def payloads_in(path: Path) -> list[bytes]:
    """Return the UDP payloads in a p2pkit capture file."""
    return [one[42:] for one in packets_in(path) if endpoints_of(one)]
