"""Messages, settings and the base class of the nodes of lab 10."""

from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Annotated, Any

import msgspec

from p2pkit.classroom.labs._protocol import LabProtocol
from p2pkit.core import (
    Address,
    Context,
    Event,
    Message,
    MsgpackCodec,
    Recent,
    Rng,
    Settings,
    brief,
)
from p2pkit.harness import ProtocolSpec

GENESIS = bytes(8)
MAX_ORPHANS = 200


def pair_hash(left: bytes, right: bytes) -> bytes:
    """Return the parent of two nodes of a Merkle tree; their order matters."""
    return sha256(left + right).digest()


def level_above(level: Sequence[bytes]) -> list[bytes]:
    """Return the parents of a tree level; an odd last node is paired with itself."""
    padded = [*level, level[-1]]
    return [pair_hash(padded[i], padded[i + 1]) for i in range(0, len(level), 2)]


class Payment(msgspec.Struct, frozen=True):
    """A payment that spends a coin; each coin can be spent only once."""

    coin: int
    to: str


class Block(Message, frozen=True):
    """A block of payments that extends a parent. Assume that its `work` is valid."""

    parent: bytes
    work: int
    payments: tuple[Payment, ...] = ()

    @property
    def id(self) -> bytes:
        """The block's hash, which covers the parent's hash."""
        return sha256(msgspec.msgpack.encode(self)).digest()[:8]


class Have(Message, frozen=True):
    """An announcement of the sender's chain tip."""

    id: bytes


class Get(Message, frozen=True):
    """A request for a block, by id."""

    id: bytes


class Moved(Event, frozen=True):
    """A node switched to a new tip, rolling back `undone` blocks."""

    tip: bytes
    undone: int


class Config(Settings, frozen=True, kw_only=True):
    """Settings of a node."""

    # Seconds after which a node repeats its tip, in case of packet loss
    round_s: Annotated[float, msgspec.Meta(gt=0.0)] = 1.0


class Ledger(LabProtocol):
    """Base class for your nodes: you add the fork choice and the double-spend test."""

    codec = MsgpackCodec(Have, Get, Block)
    Config = Config
    description = "p2pkit.classroom._lab_descriptions:CHAIN"
    _decisions: tuple[object, ...] = ()  # of `spends_twice` and `is_better`, last time

    def __init__(self, ctx: Context, config: Any) -> None:
        super().__init__(ctx, config)
        self.blocks: dict[bytes, Block] = {}  # by id, of all branches
        self.tip = GENESIS  # the id of the last block of the chain that we follow
        self._orphans = Recent[bytes, Block](MAX_ORPHANS)  # orphans: parent unknown

    def is_better(self, block: Block) -> bool:
        """Return whether a newly stored block should become the tip (exercise 2)."""
        raise NotImplementedError

    def spends_twice(self, block: Block) -> bool:
        """Return whether to reject a new block as a double spend (exercise 3)."""
        return False

    def branch(self, block_id: bytes) -> list[Block]:
        """Return a stored block and all its ancestors, newest first."""
        branch = []
        while block_id != GENESIS:
            branch.append(self.blocks[block_id])
            block_id = branch[-1].parent
        return branch

    def bootstrap(self, contacts: Iterable[Address]) -> None:
        """Store the neighbors and start the round timer."""
        super().bootstrap(tuple(contacts))
        self.ctx.after(self.config.round_s, self._on_round)

    def mine(self, work: int, coin: int, to: str) -> None:
        """Mine a block with one payment on top of the current tip."""
        self._add_block(Block(self.tip, work, (Payment(coin, to),)))

    def best(self) -> bytes:
        """Return the tip of the chain that this node currently follows."""
        return self.tip

    def receive(self, sender: Address, message: Any) -> None:
        """Serve block requests; fetch an unknown branch back to a known ancestor."""
        self._decisions = ()
        if isinstance(message, Get):
            if message.id in self.blocks:
                self.ctx.send(sender, self.blocks[message.id])
        elif isinstance(message, Block) and self._has(message.parent):
            self._add_block(message)
        else:
            missing = message.id
            if isinstance(message, Block):
                self._orphans.put(missing, message)
            while missing in self._orphans:
                missing = self._orphans[missing].parent
            if not self._has(missing):
                self.ctx.send(sender, Get(missing))

    def _answers_for_check(self) -> list[str]:
        """Return to a check what the exercises said of the last block."""
        return [brief(answer) for answer in self._decisions]

    def _has(self, block_id: bytes) -> bool:
        return block_id == GENESIS or block_id in self.blocks

    def _add_block(self, block: Block) -> None:
        if (new := block.id) in self.blocks:
            return
        self._decisions = (is_double := self.spends_twice(block),)
        if is_double:
            return
        self.blocks[new] = block
        self._decisions = is_double, (is_better := self.is_better(block))
        if is_better:
            undone = set(self.branch(self.tip)) - set(self.branch(new))
            self.tip = new
            self.ctx.emit(Moved(new, len(undone)))
            self._announce_tip()
        for child in [
            orphan for orphan in self._orphans.values() if orphan.parent == new
        ]:
            self._add_block(self._orphans.pop(child.id))

    def _on_round(self) -> None:
        self._announce_tip()
        self.ctx.after(self.config.round_s, self._on_round)

    def _announce_tip(self) -> None:
        for peer in self.view:
            self.ctx.send(peer, Have(self.tip))


class Parameters(Settings, frozen=True, kw_only=True):
    """The parameters that differ per student."""

    nodes: int
    blocks: int  # mined per run
    leaves: int  # of the largest Merkle tree
    seed: int  # of the run that the questions are about


def draw(rng: Rng) -> Parameters:
    """Draw the parameters of one student."""
    return Parameters(
        nodes=rng.randint(8, 12),
        blocks=rng.randint(20, 30),
        leaves=2 * rng.randint(9, 15) + 1,
        seed=rng.randrange(1_000_000),
    )


SPEC = ProtocolSpec(
    codec=Ledger.codec,
    config=Config,
    verbs=("mine", "best", "_answers_for_check"),
    events=(Moved,),
    messages=(Have, Get, Block),
)
