"""Settings and events of a Bitcoin node."""

from typing import Annotated, Literal, Self

import msgspec
from msgspec import Meta

from p2pkit.core import Address, Event, Heard, Settings
from p2pkit.systems.bitcoin.protocol import work

CORE_MAGIC = "fabfb5da"
SV_MAGIC = "dab5bffa"
SHARED_WALLET = "student"

Count = Annotated[int, Meta(ge=1)]
Seconds = Annotated[float, Meta(gt=0)]


class BitcoinConfig(Settings, frozen=True, kw_only=True, cache_hash=True):
    """Settings of a node. The rules are regtest's, and must be the same for all."""

    # Rules. The magic begins each message; Bitcoin SV's also selects its signatures
    magic: Annotated[str, Meta(pattern=r"^[0-9a-fA-F]{8}\Z")] = CORE_MAGIC
    # Minimum difficulty, as a multiple of regtest's
    difficulty: Annotated[int, Meta(ge=1, le=32_768)] = 1
    # Blocks after which the difficulty is adjusted: 2016 in Bitcoin, 0 for never
    retarget_blocks: Annotated[int, Meta(ge=0)] = 0
    spacing_s: Count = 600  # target time between blocks, for retargeting
    halving_blocks: Count = 150  # after which the subsidy halves; 210,000 in Bitcoin
    maturity: Count = 100  # blocks until a reward may be spent
    max_block_bytes: Annotated[int, Meta(ge=1_000, le=1_000_000)] = 1_000_000

    # This node's mean time to mine a block at `difficulty`; 0 if it does not mine
    mine_s: Annotated[float, Meta(ge=0)] = 0.0
    # The name from which its key is derived; empty for a unique key, as in a cluster
    wallet: str = SHARED_WALLET
    sync: Literal["headers", "blocks"] = "headers"  # by getheaders, or by getblocks
    compact: bool = False  # whether new blocks travel as in BIP 152
    timeout_s: Seconds = 20.0  # for a handshake, and for requested data
    redial_s: Seconds = 2.0  # between attempts to connect to a contact
    max_peers: Count = 125  # as in Bitcoin Core
    max_mempool_bytes: Count = 5_000_000  # five full blocks
    max_orphans: Count = 100  # transactions that wait for their parents
    max_stale: Count = 1_000  # stale blocks kept, plus the best chain's length

    @property
    def fork_id(self) -> bool:
        return self.magic.lower() == SV_MAGIC

    @property
    def bits(self) -> int:
        target = work.target_of(work.EASIEST_BITS) // self.difficulty
        return max(work.HARDEST_BITS, work.target_to_bits(target))

    def fitted(self, *, links: int, one_host: bool) -> Self:
        wallet = "" if self.wallet == SHARED_WALLET else self.wallet
        return self.of(self, wallet=wallet, max_peers=max(self.max_peers, 2 * links))


class Tip(msgspec.Struct, frozen=True):
    """The last block of a node's best chain."""

    height: int
    hash: str


class BlockAccepted(Heard, frozen=True, kw_only=True, gc=False):
    """A node has added a block to its tree; without a `sender`, it mined the block."""

    block: str
    parent: str
    height: int
    is_tip: bool


class Reorganized(Event, frozen=True):
    """A node has disconnected `depth` blocks to switch to a branch with more work."""

    depth: int
    old_tip: str
    new_tip: str


class TransactionAccepted(Heard, frozen=True):
    """A node has put a transaction into its mempool."""


class Refused(Event, frozen=True):
    """A peer has sent data that violates a rule."""

    rule: str
    sender: Address
    is_dropped: bool  # false if an honest peer could have sent the same
