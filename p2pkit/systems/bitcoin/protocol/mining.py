"""Mining: fill a block with the highest fee rates, and find its proof of work.

What it shows: every hash is a new lottery ticket, so the time to a miner's next block
is exponential, and nothing is lost by moving to a new tip. We sample that time instead
of hashing; the block then gets real work, at a difficulty that takes a few hashes.
Source: Nakamoto 2008, sections 5, 6 and 11.
Read next: ``messages.py``.
"""

from collections.abc import Iterator
from heapq import heappop, heappush
from math import inf
from typing import TYPE_CHECKING

from p2pkit.core import NO_TIMER, LocalProtocolError, Operation, brief
from p2pkit.systems.bitcoin.protocol.block import Block, Header, commitment, merkle_root
from p2pkit.systems.bitcoin.protocol.chain import MAX_AHEAD_S
from p2pkit.systems.bitcoin.protocol.config import Tip
from p2pkit.systems.bitcoin.protocol.encoding import NO_HASH, uint, var_bytes
from p2pkit.systems.bitcoin.protocol.mempool import Mempool, MempoolEntry
from p2pkit.systems.bitcoin.protocol.rules import height_push, subsidy
from p2pkit.systems.bitcoin.protocol.transaction import (
    NULL_OUTPOINT,
    Input,
    Output,
    Transaction,
)
from p2pkit.systems.bitcoin.protocol.tree import next_bits
from p2pkit.systems.bitcoin.protocol.work import solve, work_of

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

VERSION = 0x20000000  # BIP 9, voting for nothing
RESERVED_BYTES = 250  # for header and coinbase
SLICE_HASHES = 2_000  # hashes before the node handles messages again
MAX_BATCH = 10_000  # blocks mined by one call


def select(mempool: Mempool, room: int) -> Iterator[MempoolEntry]:
    """Yield transactions by fee rate up to weight `room`, parents before children."""
    left = dict(mempool.entries)
    age = {txid: place for place, txid in enumerate(left)}
    offers = sorted((-entry.rate, age[txid], txid) for txid, entry in left.items())
    while offers:
        entry = left.get(heappop(offers)[-1])
        if entry is None or entry.tx.weight > room:
            continue
        if not any(tx_input.spends[0] in left for tx_input in entry.tx.inputs):
            room -= entry.tx.weight
            yield left.pop(entry.tx.txid)
            for child in mempool.children(entry.tx):
                heappush(offers, (-left[child].rate, age[child], child))


def next_block(mempool: Mempool, lock: bytes, now: float, tag: bytes) -> Block:
    """Mine on the tip; `tag` distinguishes blocks of miners that share a wallet."""
    tip = mempool.chain.tip
    config = mempool.chain.config
    chosen = list(select(mempool, 4 * (config.max_block_bytes - RESERVED_BYTES)))
    payments = [entry.tx for entry in chosen]
    fees = sum(entry.fee for entry in chosen)
    source = Input(NULL_OUTPOINT, height_push(tip.height + 1) + var_bytes(tag))
    outputs = [Output(subsidy(tip.height + 1, config.halving_blocks) + fees, lock)]
    if any(tx.has_witness for tx in payments):
        source = source._replace(witness=(NO_HASH,))
        outputs.append(Output(0, commitment(payments, NO_HASH)))
    txs = (Transaction((source,), tuple(outputs)), *payments)
    time = max(int(now), tip.median_time + 1)
    bits = next_bits(tip, config)
    return Block(solve(Header(VERSION, tip.hash, merkle_root(txs), time, bits)), txs)


def require_interval(mean_s: float) -> None:
    if not (mean_s == 0 or 0.001 <= mean_s < inf):
        reason = f"cannot mine every {mean_s} s: give 0.001 or more, or 0 for never"
        raise LocalProtocolError(reason)


class Miner:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.chain = node.chain
        self._timer = NO_TIMER
        self.set_interval(node.config.mine_s)

    def set_interval(self, mean_s: float) -> None:
        require_interval(mean_s)
        self.mean_s = mean_s
        self._timer.cancel()
        if mean_s:
            wait_s = self.ctx.rng.expovariate(1 / mean_s)
            self._timer = self.ctx.after(wait_s, self._on_hash_found)

    def _on_hash_found(self) -> None:
        """Handle a simulated minimum-difficulty hash: mine if it meets the target."""
        config = self.chain.config
        probability = work_of(config.bits) / work_of(next_bits(self.chain.tip, config))
        if self.ctx.rng.random() < probability:
            self.node.relay.announce(self._mine_blocks(1))
        self.set_interval(self.mean_s)

    def mine(self, count: int, operation: Operation[Tip]) -> None:
        if type(count) is not int or not 1 <= count <= MAX_BATCH:
            reason = f"cannot mine {brief(count)} blocks: ask for 1 to {MAX_BATCH:,}"
            raise LocalProtocolError(reason)
        if not (blocks := self._mine_blocks(count)):
            reason = "the chain's time is two hours ahead of the clock: mine later"
            operation.fail(LocalProtocolError(reason))
        elif len(blocks) < count:
            self.ctx.after(0, lambda: self.mine(count - len(blocks), operation))
        else:
            self.node.delivery.begin(self.chain.tip.hash, operation, self.node.tip())
        self.node.relay.announce(blocks)

    def _mine_blocks(self, most: int) -> list[Block]:
        node = self.node
        chain = self.chain
        blocks = list[Block]()
        now = self.ctx.epoch_s + self.ctx.now()
        enough = chain.tip.work + SLICE_HASHES
        while len(blocks) < most and chain.tip.work < enough:
            if chain.tip.median_time + 1 > now + MAX_AHEAD_S:
                break
            tag = uint(self.ctx.rng.getrandbits(64) ^ node.peers.nonce, 8)
            block = next_block(node.mempool, node.wallet.lock, now, tag)
            blocks += node.relay.accept(block)
        return blocks
