"""Chain selection: of all valid branches, follow the one with the most work.

What it shows: without any vote, nodes that hold the same blocks choose the same chain,
ties aside. The price is that no block is ever final.
Source: Nakamoto 2008, section 5, which calls this the "longest" chain.
Read next: ``mempool.py``.
"""

from collections.abc import Iterable
from itertools import takewhile

from p2pkit.core import RemoteProtocolError
from p2pkit.systems.bitcoin.protocol.block import GENESIS, Block
from p2pkit.systems.bitcoin.protocol.coins import Coins
from p2pkit.systems.bitcoin.protocol.config import BitcoinConfig
from p2pkit.systems.bitcoin.protocol.encoding import require
from p2pkit.systems.bitcoin.protocol.rules import check_block
from p2pkit.systems.bitcoin.protocol.tree import ROOT, Entry, extend

MAX_AHEAD_S = 2 * 3600
"""How far a block's time may be ahead of our clock."""

TipChange = tuple[list[Block], list[Block]]
"""The blocks disconnected from and connected to the best chain, oldest first."""


class Chain:
    def __init__(self, config: BitcoinConfig) -> None:
        self.config = config
        self.coins = Coins(config)
        self.entries = {ROOT.hash: ROOT}
        self.blocks = {ROOT.hash: GENESIS}
        self.best = [ROOT]  # the best chain, by height
        self.tip = ROOT
        self.stale: dict[bytes, Entry] = {}  # entries not on the best chain

    def add(self, block: Block, now: float) -> TipChange:
        """Validate and add a block whose parent we have; raise if it breaks a rule."""
        parent = self.entries[block.header.parent]
        config = self.config
        entry = extend(parent, block.header, config)
        require(block.header.time <= now + MAX_AHEAD_S, "time-too-new")
        check_block(block, entry.height, parent.median_time, config.max_block_bytes)
        self.entries[entry.hash] = self.stale[entry.hash] = entry
        self.blocks[entry.hash] = block
        if parent is self.tip:
            return [], [self._connect(entry)]
        if entry.work > self.tip.work:  # in a tie, the first seen wins
            return self._reorganize(entry)
        return [], []

    def _reorganize(self, tip: Entry) -> TipChange:
        """Disconnect blocks back to the fork point, then connect the new branch."""
        branch = [*takewhile(lambda entry: entry.hash in self.stale, tip.ancestors())][
            ::-1
        ]
        fork = branch[0].height
        old = self.best[fork:]
        self._rewind(fork)
        try:
            joined = [self._connect(entry) for entry in branch]
        except RemoteProtocolError:  # payments are checked only on connecting
            self._rewind(fork)
            for entry in old:
                self._connect(entry)
            raise
        return [self.blocks[entry.hash] for entry in old], joined

    def _connect(self, entry: Entry) -> Block:
        block = self.blocks[entry.hash]
        try:
            self.coins.connect(block, entry.height)
        except RemoteProtocolError:
            self.drop_stale({entry.hash})
            raise
        self.tip = self.stale.pop(entry.hash)
        self.best.append(entry)
        return block

    def _rewind(self, length: int) -> None:
        while len(self.best) > length:
            entry = self.best.pop()
            self.coins.disconnect(self.blocks[entry.hash], entry.height)
            self.stale[entry.hash] = entry
        self.tip = self.best[-1]

    def drop_stale(self, hashes: set[bytes]) -> None:
        """Drop some stale blocks and all their descendants."""
        for entry in sorted(self.stale.values(), key=lambda entry: entry.height):
            if entry.hash in hashes or entry.header.parent not in self.entries:
                del (
                    self.entries[entry.hash],
                    self.blocks[entry.hash],
                    self.stale[entry.hash],
                )

    def locator(self) -> tuple[bytes, ...]:
        """Return a block locator: the last ten hashes, then in doubling steps."""
        hashes = list[bytes]()
        height = self.tip.height
        while height > 0:
            hashes.append(self.best[height].hash)
            height -= 1 << max(0, len(hashes) - 9)
        return (*hashes, ROOT.hash)

    def entries_after(self, locator: Iterable[bytes], most: int) -> list[Entry]:
        """Return up to `most` entries after the last block shared with a locator."""
        shared = (x for x in locator if x in self.entries and x not in self.stale)
        first = self.entries[next(shared, ROOT.hash)].height + 1
        return self.best[first : first + most]

    def confirmations(self, txid: bytes) -> int:
        """Return a transaction's confirmations: its block plus those on top of it."""
        for depth, entry in enumerate(reversed(self.best), 1):
            if any(tx.txid == txid for tx in self.blocks[entry.hash].transactions):
                return depth
        return 0
