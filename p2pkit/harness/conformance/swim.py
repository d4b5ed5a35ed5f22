"""The rules of SWIM in memberlist's format.

Source: memberlist, as programs built on it behave.
"""

import socket
from collections.abc import Iterator
from functools import partial
from typing import Any

import msgspec

from p2pkit.harness.conformance.rules import (
    Rule,
    add_rule,
    expect,
)
from p2pkit.harness.conformance.udp_client import STREAM_TIMEOUT_S, Line
from p2pkit.protocols.swim.wire import lzw_decompress

SWIM: list[Rule] = []
_swim_must = partial(add_rule, SWIM)
_swim_should = partial(add_rule, SWIM, is_must=False)


# SWIM in memberlist's format: a type byte, then msgpack. A datagram may have a
# checksum, be compressed, or hold several messages.

PING = 0
INDIRECT_PING = 1
ACK = 2
PUSH_PULL = 6
COMPOUND = 7
COMPRESSED = 9
NACK = 11
CRC = 12


class SwimPeer:
    """A client of the memberlist node under test."""

    def __init__(self, line: Line) -> None:
        self.line = line

    def acknowledged(self, *messages: bytes, number: int) -> list[int]:
        """Send messages, then a ping; return the sequence numbers that are acked."""
        acked = list[int]()

        def read(data_in: bytes) -> bool | None:
            acked.extend(its for kind, its in _parse_probes(data_in) if kind == ACK)
            return True if number in acked else None

        for message in messages:
            self.line.socket.send(message)
        self.line.ask(_swim_ping(number), read)
        return acked


def _swim_ping(number: int, node: str = "") -> bytes:
    return _encode(PING, SeqNo=number, Node=node)


def _encode(kind: int, **body: Any) -> bytes:
    return bytes([kind]) + msgspec.msgpack.encode(body)


# Bodies are searched, not decoded: old msgpack marks bytes as text. The first byte of a
# value determines how many more hold its length, or the value itself.
_MSGPACK_SIZES = {
    0xC4: 1, 0xC5: 2, 0xC6: 4, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD9: 1, 0xDA: 2,
    0xDB: 4,
}  # fmt: skip


def _parse_probes(data: bytes) -> Iterator[tuple[int, int]]:
    """Yield the type and sequence number of each ping, ack and nack in a datagram."""
    kind = data[0]
    if kind == CRC:
        yield from _parse_probes(data[5:])
    elif kind == COMPRESSED:
        start = data.index(b"\xa3Buf") + 4
        codes = data[start + 1 + _MSGPACK_SIZES.get(data[start], 0) :]
        yield from _parse_probes(lzw_decompress(codes, 65_536))
    elif kind == COMPOUND:
        offset = 2 + 2 * data[1]
        for place in range(2, offset, 2):
            length = int.from_bytes(data[place : place + 2], "big")
            yield from _parse_probes(data[offset : offset + length])
            offset += length
    elif kind in (PING, ACK, NACK):
        start = data.index(b"\xa5SeqNo") + 6
        size = _MSGPACK_SIZES.get(data[start], 0)
        yield kind, int.from_bytes(data[start + bool(size) :][: size or 1], "big")


@_swim_must("memberlist, ping", "an ack carries the ping's sequence number")
def _acks_ping(peer: SwimPeer) -> None:
    peer.acknowledged(number=1)


@_swim_must("memberlist, ping", "a ping for another member is not acknowledged")
def _ignores_other_name(peer: SwimPeer) -> None:
    acked = peer.acknowledged(_swim_ping(2, "nobody"), number=3)
    expect(2 not in acked, "it was acknowledged")


@_swim_must("memberlist, compound", "every part of a compound message is handled")
def _handles_compound(peer: SwimPeer) -> None:
    pings = _swim_ping(4), _swim_ping(5)
    lengths = b"".join(len(ping).to_bytes(2, "big") for ping in pings)
    both = bytes([COMPOUND, len(pings)]) + lengths + b"".join(pings)
    acked = peer.acknowledged(both, number=6)
    expect({4, 5} <= {*acked}, f"pings 4 and 5 got the acks {acked[:-1]}")


@_swim_must("memberlist, messages", "the node survives malformed datagrams")
def _survives_malformed(peer: SwimPeer) -> None:
    peer.acknowledged(b"\0", b"\xff" * 50, b"\x07\xff\0", b"\x09\x80", number=7)


@_swim_must("memberlist, push/pull", "a state push is answered with the node's state")
def _answers_push_pull(peer: SwimPeer) -> None:
    with socket.create_connection(peer.line.address, STREAM_TIMEOUT_S) as stream:
        stream.sendall(_encode(PUSH_PULL, Nodes=0, UserStateLen=0, Join=False))
        data_in = stream.recv(1)
    expect(data_in in (b"\x06", b"\x09"), f"the answer begins with {data_in!r}")


@_swim_should("SWIM 3.1, ping-req", "a ping-req pings the target and forwards its ack")
def _indirect_ping(peer: SwimPeer) -> None:
    line = peer.line
    host = socket.inet_aton(line.host).decode()
    asked = {"SeqNo": 8, "Target": host, "Port": line.port, "Node": "us", "Nack": True}

    def read(data_in: bytes) -> bool | None:
        for kind, number in _parse_probes(data_in):
            if kind == PING:
                line.socket.send(_encode(ACK, SeqNo=number, Payload=""))
            elif (kind, number) == (ACK, 8):
                return True
        return None

    line.ask(_encode(INDIRECT_PING, **asked), read)
