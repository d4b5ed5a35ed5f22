"""Three attacks on a BitTorrent swarm: pollution, false bitfields, request floods.

What it shows: none of them needs the content, only its magnet link. Piece hashes expose
the first, endgame mode works around the second, and round-robin uploads with a bounded
queue limit the third to one share of the upload bandwidth.
Read first: ``protocol/download.py`` and ``protocol/upload.py``, which have the
defenses.
"""

from typing import Any

from p2pkit.core import Address, Operation
from p2pkit.systems.bittorrent.protocol import BitTorrent, Magnet, MemoryStore, Metainfo
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.pieces import BLOCK_BYTES


class Polluter(BitTorrent):
    """Poses as a seeder, and sends zeros for every block."""

    is_attacker = True

    def attack(self, magnet: str) -> Operation[None]:
        """Join a swarm; completes once the metadata is known and the attack runs."""
        begun: Operation[None] = Operation("attack", began_s=self.ctx.now())

        def begin(learned: Operation[Metainfo]) -> None:
            if learned.error is not None:
                begun.fail(learned.error)
                return
            torrent = learned.result
            every_piece = (1 << torrent.count) - 1
            self.take_part(torrent, MemoryStore(torrent.length), every_piece)
            begun.finish(None)

        self.use(grow=True)
        self.learn(Magnet.read(magnet)).then(begin)
        return begun

    def _finish_if_complete(self) -> None:
        """Never finish: a finished seeder would stop connecting to peers."""


class FalseSeeder(Polluter):
    """Claims every piece in its bitfield, and leaves all requests unanswered."""

    def receive(self, stream: Address, message: Any) -> None:
        """Handle everything but requests."""
        if not isinstance(message, m.Request):
            super().receive(stream, message)


class RequestFlooder(BitTorrent):
    """Discards each block that it receives, and requests a hundred more."""

    is_attacker = True

    def attack(self, magnet: str) -> None:
        """Join a swarm as a leecher that never completes."""
        self.use(grow=True)
        self.fetch(magnet)

    def receive(self, stream: Address, message: Any) -> None:
        """Reply to each block with 100 requests, of distinct lengths so all count."""
        if not isinstance(message, m.Piece):
            super().receive(stream, message)
            return
        for length in self.ctx.rng.sample(range(1, BLOCK_BYTES), 100):
            self.ctx.send(stream, m.Request(message.index, 0, length))
