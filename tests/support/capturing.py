"""Helpers for capture tests: opening a packet socket and reading capture files."""

from __future__ import annotations

import socket
from pathlib import Path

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


def packets_in(path: Path) -> list[bytes]:
    """Return the bytes of every packet in a p2pkit capture file."""
    data = path.read_bytes()
    blocks = [one for one in pcapng.blocks(data) if one.kind == pcapng.PACKET]
    return [pcapng.packet_at(data, one.start)[2] for one in blocks]


def payloads_in(path: Path) -> list[bytes]:
    """Return the UDP payloads in a p2pkit capture file."""
    return [one[42:] for one in packets_in(path) if endpoints_of(one)]
