"""Selfish mining: withhold blocks, and publish them to orphan the most honest work.

What it shows: every block is valid, yet a pool with over a third of the hash rate earns
more than its share. A well-connected pool, which wins ties, needs less.
Source: I. Eyal, E. G. Sirer, "Majority is not Enough", 2014, algorithm 1. Its defense,
breaking ties at random, fixes gamma at one half.
"""

from p2pkit.core import Address
from p2pkit.core.context import WallClockContext
from p2pkit.systems.bitcoin.protocol import Bitcoin, BitcoinConfig, Block
from p2pkit.systems.bitcoin.protocol.peers import Peer
from p2pkit.systems.bitcoin.protocol.relay import Relay


class SelfishStrategy:
    """The withholding strategy: after each block, returns the height to publish."""

    def __init__(self) -> None:
        self.public = 0
        self.is_tied = False

    def on_own_block(self, own: int) -> int:
        """Withhold a block that we mined, unless it decides a tie."""
        if self.is_tied:
            self.public = own
            self.is_tied = False
        return self.public

    def on_honest_block(self, own: int, theirs: int) -> int:
        """Return the height to publish: the honest height, or all if we lead by one."""
        if theirs > self.public:
            self.is_tied = own == theirs
            self.public = own if own == theirs + 1 else theirs
        return self.public


class SelfishRelay(Relay):
    """A block relay that announces only blocks that `SelfishStrategy` releases."""

    def __init__(self, node: Bitcoin) -> None:
        super().__init__(node)
        self.strategy = SelfishStrategy()

    def accept(self, block: Block, sender: Address | None = None) -> list[Block]:
        """Accept a block, and announce the blocks that the strategy releases."""
        chain = self.chain
        shown = self.strategy.public
        own = self.chain.tip.height
        joined = super().accept(block, sender)
        height = chain.entries[block.header.hash].height
        if sender:
            due = self.strategy.on_honest_block(own, height)
        else:
            due = self.strategy.on_own_block(height)
        released = chain.best[shown + 1 : due + 1]
        super().announce([chain.blocks[entry.hash] for entry in released])
        return joined

    def announce(self, blocks: list[Block], but: Peer | None = None) -> None:
        """Suppress the announcement that an honest node would make."""


class SelfishMiner(Bitcoin):
    """A Bitcoin miner that withholds its blocks."""

    is_attacker = True
    relay_class = SelfishRelay

    def __init__(
        self, ctx: WallClockContext, config: BitcoinConfig | None = None
    ) -> None:
        # Headers-first sync would skip the honest blocks while their branch is weaker.
        super().__init__(ctx, BitcoinConfig.of(config, sync="blocks"))
