"""Compact blocks: send six bytes for each transaction that the peer has already.

What it shows: peers already have most of a block's transactions. The rest is small
enough to be sent unsolicited, which takes one trip over a link instead of three.
Source: BIP 152. Switched on by ``compact=True``.
Read next: ``joining.py``.
"""

from collections.abc import Callable, Iterable
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING

from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import Block, Header, merkle_root
from p2pkit.systems.bitcoin.protocol.crypto import siphash
from p2pkit.systems.bitcoin.protocol.encoding import require, sha256d, uint
from p2pkit.systems.bitcoin.protocol.peers import Handlers, Peer
from p2pkit.systems.bitcoin.protocol.transaction import Transaction
from p2pkit.systems.bitcoin.protocol.tree import extend

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

MAX_EAGER_PEERS = 3
"""Maximum peers in high-bandwidth mode, which may send us unsolicited blocks."""

TxSlots = list[Transaction | None]


def short_ids(header: Header, nonce: int, peer: Peer) -> Callable[[Transaction], bytes]:
    """Return a function from transaction to 6-byte id, salted against collisions."""
    key = sha256(header.pack() + uint(nonce, 8)).digest()[:16]
    return lambda tx: siphash(key, sha256d(tx.pack()) if peer.witness else tx.txid)[:6]


def decode_indices(gaps: Iterable[int], count: int) -> list[int]:
    indices = [end - 1 for end in accumulate(gap + 1 for gap in gaps)]
    require(count > max(indices, default=0), "bad-cmpctblock-index")
    return indices


class CompactRelay:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.download = node.download
        self._eager: set[Peer] = set()
        self._partial: dict[Peer, tuple[Header, TxSlots]] = {}
        self.handlers: Handlers = {
            m.SendCompact: self.on_send_compact,
            m.CompactBlock: self.on_compact_block,
            m.GetBlockTxn: self.on_get_block_txn,
            m.BlockTxn: self.on_block_txn,
        }

    def offer(self, peer: Peer) -> None:
        if self.node.config.compact:
            if is_eager := len(self._eager) < MAX_EAGER_PEERS:
                self._eager.add(peer)
            version = 2 if peer.witness else 1
            self.ctx.send(peer.stream, m.SendCompact(is_eager, version))

    def on_send_compact(self, peer: Peer, message: m.SendCompact) -> None:
        if self.node.config.compact and message.version == (2 if peer.witness else 1):
            peer.compact = message

    def send(self, peer: Peer, block: Block) -> None:
        coinbase, *payments = (block if peer.witness else block.stripped()).transactions
        header = block.header
        nonce = self.node.peers.nonce
        ids = tuple(map(short_ids(header, nonce, peer), payments))
        self.ctx.send(peer.stream, m.CompactBlock(header, nonce, ids, ((0, coinbase),)))

    def on_compact_block(self, peer: Peer, message: m.CompactBlock) -> None:
        header = message.header
        have = self.node.chain.entries
        source = self.download.requested.get(header.hash)
        can_build = header.parent in have and peer not in self._partial
        if can_build and header.hash not in have and source in (None, peer):
            extend(have[header.parent], header, self.node.config)  # check the work
            if source is None:
                self.download.expect(peer, header.hash)
            self._complete(peer, header, self._from_mempool(peer, message))
        elif source is peer:
            self._request_full_block(peer, header)
        else:
            self.download.on_headers(peer, m.Headers((header,)))

    def _from_mempool(self, peer: Peer, message: m.CompactBlock) -> TxSlots:
        name = short_ids(message.header, message.nonce, peer)
        known = {
            name(entry.tx): entry.tx for entry in self.node.mempool.entries.values()
        }
        slots = [known.get(short_id) for short_id in message.short_ids]
        prefilled = message.prefilled
        where = decode_indices(
            (gap for gap, _ in prefilled), len(slots) + len(prefilled)
        )
        for place, (_, tx) in zip(where, prefilled, strict=True):
            slots.insert(place, tx)
        return slots

    def _complete(self, peer: Peer, header: Header, slots: TxSlots) -> None:
        txs = tuple(tx for tx in slots if tx)
        if lacking := [place for place, tx in enumerate(slots) if tx is None]:
            self._partial[peer] = header, slots
            gaps = tuple(b - a - 1 for a, b in pairwise([-1, *lacking]))
            self.ctx.send(peer.stream, m.GetBlockTxn(header.hash, gaps))
        elif merkle_root(txs) == header.merkle_root:
            self.download.on_block(peer, Block(header, txs))
        else:  # a short id collision, which is not the peer's fault
            self._request_full_block(peer, header)

    def _request_full_block(self, peer: Peer, header: Header) -> None:
        self.ctx.send(peer.stream, m.GetData(((m.BLOCK | peer.witness, header.hash),)))

    def on_get_block_txn(self, peer: Peer, message: m.GetBlockTxn) -> None:
        if block := self.node.chain.blocks.get(message.block):
            txs = (block if peer.witness else block.stripped()).transactions
            wanted = tuple(
                txs[place] for place in decode_indices(message.gaps, len(txs))
            )
            self.ctx.send(peer.stream, m.BlockTxn(message.block, wanted))

    def on_block_txn(self, peer: Peer, message: m.BlockTxn) -> None:
        if peer in self._partial and self._partial[peer][0].hash == message.block:
            header, slots = self._partial.pop(peer)
            require(slots.count(None) == len(message.transactions), "bad-blocktxn")
            received = iter(message.transactions)
            self._complete(peer, header, [tx or next(received) for tx in slots])

    def forget(self, peer: Peer) -> None:
        self._eager.discard(peer)
        self._partial.pop(peer, None)
