"""A single BitTorrent node; the test plays all its peers."""

import random
from typing import Any

from p2pkit.core import Address
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import MemoryStore
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes
from tests.support.recorder import Recorder

CONTENT = random.Random(7).randbytes(100_000)
META = describe_bytes("lecture.txt", CONTENT, piece_length=1 << 15)
"""Four pieces: three of two blocks each, and one that is short."""

THEIR_ID = b"-XX0001-abcdefghijkl"
OTHER = ("127.0.0.2", 6881)


class Streams(Recorder):
    """A recording context that also records dialed and closed streams."""

    def __init__(self) -> None:
        super().__init__(codec=BitTorrent.codec)
        self.dialed: list[Address] = []
        self.closed: list[Address] = []

    def connect(self, to: Address) -> None:
        self.dialed.append(to)

    def send_stream(self, to: Address, message: Any) -> None:
        self.send(to, message)

    def close(self, to: Address) -> None:
        self.closed.append(to)


def greet(ctx: Streams, node: BitTorrent, stream: Address = OTHER) -> None:
    """Open an inbound stream or complete the node's dial, then exchange handshakes."""
    node.on_connected(stream)
    node.receive(stream, m.Handshake(META.infohash, THEIR_ID))
    assert ctx.take(m.Handshake)[1].infohash == META.infohash


def seeder() -> tuple[Streams, BitTorrent]:
    """Return a seeder with one connected peer."""
    ctx = Streams()
    node = BitTorrent(ctx)
    node.take_part(META, MemoryStore(CONTENT), (1 << META.count) - 1)
    greet(ctx, node)
    ctx.take(m.HaveAll)
    ctx.take(m.Extended)
    return ctx, node


def leecher() -> tuple[Streams, BitTorrent]:
    """Return a leecher that has no pieces and has dialed one peer."""
    ctx = Streams()
    node = BitTorrent(ctx)
    node.take_part(META, MemoryStore(META.length))
    node.meet([OTHER])
    assert ctx.dialed == [OTHER]
    greet(ctx, node)
    ctx.take(m.HaveNone)
    ctx.take(m.Extended)
    return ctx, node
