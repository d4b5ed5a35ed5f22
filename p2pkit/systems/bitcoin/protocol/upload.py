"""Answering peers: headers and hashes of our chain, then blocks and transactions.

What it shows: a locator finds where two chains fork in one round trip; and a ping is
flow control, since its pong confirms that everything before it was read.
Source: Bitcoin's peer-to-peer protocol: getheaders, getblocks, getdata; BIP 35.
Read next: ``relay.py``.
"""

from functools import partial
from itertools import islice, takewhile
from typing import TYPE_CHECKING

from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import Block
from p2pkit.systems.bitcoin.protocol.encoding import require
from p2pkit.systems.bitcoin.protocol.peers import Handlers, Peer
from p2pkit.systems.bitcoin.protocol.transaction import Transaction

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin


MAX_UNACKED_WEIGHT = 4_000_000
"""Weight (about a megabyte) sent to a peer before we wait for it to catch up."""


class Upload:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.chain = node.chain
        self.handlers: Handlers = {
            m.GetHeaders: self.on_get_headers,
            m.GetBlocks: self.on_get_blocks,
            m.Reject: node.delivery.on_reject,
            m.GetData: self.on_get_data,
            m.GetMempool: self.on_get_mempool,
        }

    def on_get_headers(self, peer: Peer, message: m.GetHeaders) -> None:
        peer.requests += 1
        entries = self.chain.entries_after(message.locator, m.MAX_HEADERS)
        last = self.chain.entries.get(message.stop)
        if not message.locator:
            entries = [last] if last else []
        elif last in entries:
            del entries[entries.index(last) + 1 :]
        self.ctx.send(peer.stream, m.Headers(tuple(entry.header for entry in entries)))

    def on_get_blocks(self, peer: Peer, message: m.GetBlocks) -> None:
        peer.requests += 1
        entries = self.chain.entries_after(message.locator, m.MAX_BLOCKS)
        hashes = [
            entry.hash
            for entry in takewhile(lambda entry: entry.hash != message.stop, entries)
        ]
        if len(hashes) == m.MAX_BLOCKS:
            peer.batch_end = hashes[-1]
        if hashes:
            self.ctx.send(
                peer.stream,
                m.Inv(tuple((m.BLOCK, block_hash) for block_hash in hashes)),
            )

    def on_get_mempool(self, peer: Peer, _: m.GetMempool) -> None:
        if txids := list(islice(self.node.mempool.entries, m.MAX_ITEMS)):
            self.ctx.send(peer.stream, m.Inv(tuple((m.TX, txid) for txid in txids)))

    def on_get_data(self, peer: Peer, message: m.GetData) -> None:
        peer.requests += 1
        peer.send_queue += message.items
        require(len(peer.send_queue) <= 2 * m.MAX_ITEMS, "too-many-requests")
        if peer.unread < MAX_UNACKED_WEIGHT:
            self._serve(peer, peer.unread)

    def _serve(self, peer: Peer, unread: int = 0) -> None:
        lacking: list[m.Item] = []
        while peer.send_queue and unread < MAX_UNACKED_WEIGHT:
            item = peer.send_queue.popleft()
            if weight := self.send(peer, *item):
                unread += weight
            else:
                lacking.append(item)
        peer.unread = unread
        if lacking:
            self.ctx.send(peer.stream, m.NotFound(tuple(lacking[: m.MAX_ITEMS])))
        if unread >= MAX_UNACKED_WEIGHT:
            self.node.peers.ping(peer, partial(self._serve, peer))

    def send(self, peer: Peer, kind: int, name: bytes) -> int:
        """Send a block or a transaction; return its weight, or 0 if we lack it."""
        block_or_tx: Block | Transaction | None = None
        if kind & ~m.WITH_WITNESS in (m.BLOCK, m.COMPACT_BLOCK):
            block_or_tx = self.chain.blocks.get(name)
        elif kind & ~m.WITH_WITNESS == m.TX and name in self.node.mempool.entries:
            block_or_tx = self.node.mempool.entries[name].tx
        if block_or_tx is None:
            return 0
        if kind == m.COMPACT_BLOCK and isinstance(block_or_tx, Block):
            self.node.compact.send(peer, block_or_tx)
        else:
            sent = block_or_tx if kind & m.WITH_WITNESS else block_or_tx.stripped()
            self.ctx.send(peer.stream, sent)
        if name == peer.batch_end:  # announce our tip, so that it asks for more
            peer.batch_end = b""
            self.ctx.send(peer.stream, m.Inv(((m.BLOCK, self.chain.tip.hash),)))
        if name in self.node.delivery.pending:
            self.node.delivery.on_fetched(peer, name)
        return block_or_tx.weight
