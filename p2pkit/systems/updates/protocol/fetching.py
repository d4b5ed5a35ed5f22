"""Downloading the blocks of one file from any peers, verifying each by its hash.

What it shows: once the hashes are trusted, no peer has to be. A block comes from one
peer, so a corrupt one identifies its sender and costs only a retry. Blocks are fetched
rarest first and served as they arrive, so all downloaders of a file form a swarm.
Source: B. Cohen, "Incentives Build Robustness in BitTorrent", 2003, without choking:
the machines of one fleet have no reason to free-ride.
Read next: ``node.py``.
"""

from collections import Counter
from itertools import islice
from typing import TYPE_CHECKING

from p2pkit.core import Address, Event, Operation, PeerUnreachable, format_address
from p2pkit.core.causes import current_cause, working_for
from p2pkit.systems.updates.protocol.messages import Block, Entry, GetBlock, Liar, Want

if TYPE_CHECKING:
    from p2pkit.systems.updates.protocol.node import Repository

MAX_IDLE_ROUNDS = 5
"""Rounds of `patience_s` without a new block after which a download fails."""

RAREST_SAMPLE = 32
"""Candidates examined for the rarest block, so the cost is independent of file size."""


class Fetched(Event, frozen=True):
    """A file is complete and verified; `senders` supplied its blocks."""

    name: str
    senders: tuple[Address, ...]


class Download:
    """The download of one file, with one outstanding block request per peer."""

    def __init__(self, depot: Repository, entry: Entry) -> None:
        self.repo = depot
        self.ctx = depot.ctx
        self.entry = entry
        self.operation = Operation[int]("fetch", began_s=self.ctx.now())
        self.stored = depot.stored[entry.id][1]
        self.offers: dict[Address, dict[int, None]] = {}  # of the blocks that we lack
        self.pending: dict[Address, tuple[int, float]] = {}  # which block, and when
        self.banned: list[Address] = []
        self.senders = Counter[Address]()
        self.idle_rounds = 0
        self._cause = current_cause(self.ctx)  # the call that wants the file

    def send_wants(self, peers: list[Address]) -> None:
        for peer in peers:
            if peer not in self.banned and not self.offers.get(peer):
                self._send(peer, Want(self.entry.id))

    def on_have(self, peer: Address, blocks: tuple[int, ...]) -> None:
        if peer not in self.banned:
            count = len(self.entry.blocks)
            useful = [
                block for block in blocks if block < count and block not in self.stored
            ]
            self.offers.setdefault(peer, {}).update(dict.fromkeys(useful))
            self._request_blocks([peer])

    def on_block(self, peer: Address, block: Block) -> None:
        """Store a valid block; report and ban the sender of a corrupt one."""
        if peer not in self.pending or self.pending[peer][0] != block.index:
            return
        if not self.entry.verify_block(block.index, block.data):
            if block.data:
                self.banned.append(peer)
                self.ctx.emit(Liar(peer, self.entry.name, "sent changed bytes"))
            self.forget(peer)
            return
        del self.pending[peer]
        if block.index not in self.stored:
            self._store_block(peer, block)
        self._request_blocks([peer])

    def forget(self, peer: Address) -> None:
        """Drop a peer, and request its outstanding block from others."""
        self.offers.pop(peer, None)
        if self.pending.pop(peer, None):
            self._request_blocks(list(self.offers))

    def on_round(self) -> None:
        self.idle_rounds += 1
        self._request_blocks(list(self.offers))
        if self.idle_rounds > MAX_IDLE_ROUNDS:
            liars = ", ".join(map(format_address, self.banned))
            why = f" (changed bytes came from {liars})" if liars else ""
            name = self.entry.name
            reason = f"no peer sends {name}{why}: start a node that shares it"
            self.operation.fail(PeerUnreachable(reason))

    def _request_blocks(self, peers: list[Address]) -> None:
        """Request from each idle peer its rarest block that is not in flight."""
        lately_s = self.ctx.now() - self.repo.config.patience_s
        for peer in [peer for peer in peers if peer not in self.pending]:
            coming = {index for index, at_s in self.pending.values() if at_s > lately_s}
            free = (index for index in self.offers[peer] if index not in coming)
            if some := list(islice(free, RAREST_SAMPLE)):
                index = min(some, key=self._rarity)
                self.pending[peer] = index, self.ctx.now()
                self._send(peer, GetBlock(self.entry.id, index))

    def _send(self, peer: Address, request: Want | GetBlock) -> None:
        with working_for(self.ctx, self._cause):
            self.repo.send(peer, request)

    def _rarity(self, index: int) -> float:
        return (
            sum(index in offer for offer in self.offers.values())
            + self.ctx.rng.random()
        )

    def _store_block(self, peer: Address, block: Block) -> None:
        self.repo.store_block(self.entry, block)
        self.senders[peer] += 1
        self.idle_rounds = 0
        for offered in self.offers.values():
            offered.pop(block.index, None)
        if len(self.stored) == len(self.entry.blocks):
            self.ctx.emit(Fetched(self.entry.name, tuple(self.senders)))
            self.operation.finish(self.entry.size)
