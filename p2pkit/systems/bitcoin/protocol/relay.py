"""Relay: validate new data, then announce it to the peers that may lack it.

What it shows: a flood of hashes, in which each body reaches a node once. That costs
three trips over each link (inv, getdata, body), and while a block travels, miners
work on its parent: delay makes forks.
Source: Decker, Wattenhofer, "Information Propagation in the Bitcoin Network", 2013.
Read next: ``compact.py``.
"""

from typing import TYPE_CHECKING

from p2pkit.core import Address, LocalProtocolError, Recent, RemoteProtocolError
from p2pkit.core.causes import as_maintenance
from p2pkit.systems.bitcoin.protocol import config as events
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import Block
from p2pkit.systems.bitcoin.protocol.mempool import BENIGN_REJECTIONS
from p2pkit.systems.bitcoin.protocol.peers import Handlers, Peer
from p2pkit.systems.bitcoin.protocol.transaction import Transaction

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

MAX_ANNOUNCED = 8  # beyond this only the tip is announced, as in Bitcoin Core
MAX_TX_REQUESTS = 5_000  # outstanding transaction requests that are remembered
REANNOUNCE_S = 60.0  # between announcements of our own unconfirmed payment


class Relay:
    def __init__(self, node: "Bitcoin") -> None:
        self.node = node
        self.ctx = node.ctx
        self.peers = node.peers.ready
        self.chain = node.chain
        self.mempool = node.mempool
        # Peer, deadline
        self.requested = Recent[bytes, tuple[Address, float]](MAX_TX_REQUESTS)
        self.orphans = Recent[bytes, tuple[Peer, Transaction]](node.config.max_orphans)
        self.handlers: Handlers = {m.Inv: self.on_inv, Transaction: self.on_transaction}

    def accept(self, block: Block, sender: Address | None = None) -> list[Block]:
        """Add a block to our tree; return those that joined the best chain."""
        ctx = self.ctx
        header = block.header
        parent = self.chain.entries[header.parent]
        left, joined = self.chain.add(block, ctx.epoch_s + ctx.now())
        self.mempool.on_tip_change(left, joined)
        event = events.BlockAccepted(
            header.hash[::-1],
            sender,
            block=header.name,
            parent=parent.header.name,
            height=parent.height + 1,
            is_tip=bool(joined),
        )
        ctx.emit(event)
        if left:
            ctx.emit(events.Reorganized(len(left), left[-1].header.name, header.name))
        if self.orphans:
            self._adopt_orphans()
        return joined

    def announce(self, blocks: list[Block], but: Peer | None = None) -> None:
        """Announce new tip blocks to each peer, in the form that it requested."""
        if not blocks:
            return
        tip = blocks[-1].header.hash
        are_few = len(blocks) <= MAX_ANNOUNCED
        headers = m.Headers(tuple([block.header for block in blocks]))
        for stream, peer in self.peers.items():
            if peer is but or peer.newest == tip:
                continue
            if peer.compact and peer.compact.unasked and len(blocks) == 1:
                self.node.upload.send(peer, m.COMPACT_BLOCK, tip)
            elif peer.wants_headers and are_few:
                self.ctx.send(stream, headers)
            else:
                hashes = [block.header.hash for block in blocks] if are_few else [tip]
                self.ctx.send(
                    stream, m.Inv(tuple((m.BLOCK, block_hash) for block_hash in hashes))
                )

    def on_inv(self, peer: Peer, message: m.Inv) -> None:
        blocks = list[bytes]()
        wanted = []
        now = self.ctx.now()
        for kind, name in message.items:
            if kind & ~m.WITH_WITNESS == m.BLOCK and len(blocks) < m.MAX_BLOCKS:
                blocks.append(name)
            elif kind & ~m.WITH_WITNESS == m.TX and name not in self.mempool.entries:
                source, due_s = self.requested.get(name, (None, now))
                if source not in self.peers or due_s <= now:
                    due_s = now + self.node.config.timeout_s
                    self.requested.put(name, (peer.stream, due_s))
                    wanted.append((m.TX | peer.witness, name))
        if blocks:
            peer.newest = blocks[-1]
            self.node.download.want(peer, blocks, has_more=len(blocks) == m.MAX_BLOCKS)
        if wanted:
            self.ctx.send(peer.stream, m.GetData(tuple(wanted)))

    def on_transaction(self, peer: Peer, tx: Transaction) -> None:
        if self._try_accept(peer, tx):
            self._adopt_orphans()

    def submit(self, tx: Transaction) -> None:
        try:
            self.mempool.add(tx)
        except RemoteProtocolError as error:
            reason = f"the payment is refused ({error}): pay less, or a higher fee"
            raise LocalProtocolError(reason) from error
        self.ctx.emit(events.TransactionAccepted(tx.txid[::-1], None))
        self._announce_tx(tx, None)

    def _try_accept(self, peer: Peer, tx: Transaction) -> bool:
        if tx.txid in self.mempool.entries:
            return False
        try:
            self.mempool.add(tx)
        except RemoteProtocolError as error:
            if error.reason not in BENIGN_REJECTIONS:
                raise
            if error.reason == "missing-inputs":  # its parent may be on the way
                self.orphans.put(tx.txid, (peer, tx))
            self.ctx.emit(events.Refused(error.reason, peer.address, is_dropped=False))
            return False
        self.ctx.emit(events.TransactionAccepted(tx.txid[::-1], peer.address))
        self._announce_tx(tx, peer)
        return True

    def _announce_tx(self, tx: Transaction, source: Peer | None) -> None:
        if tx.txid in self.mempool.entries:
            for stream, peer in self.peers.items():
                if peer is not source and peer.said.wants_transactions:
                    self.ctx.send(stream, m.Inv(((m.TX, tx.txid),)))
            if source is None:
                as_maintenance(
                    self.ctx.after(REANNOUNCE_S, lambda: self._announce_tx(tx, None))
                )

    def _adopt_orphans(self) -> None:
        def has_parents(txid: bytes) -> bool:
            _, tx = self.orphans[txid]
            return all(self.mempool.coin(tx_input.spends) for tx_input in tx.inputs)

        while txid := next(filter(has_parents, self.orphans), None):
            peer, tx = self.orphans.pop(txid)
            try:
                self._try_accept(peer, tx)
            except RemoteProtocolError as error:  # blame the orphan's sender
                self.node.peers.drop(peer, error.reason)
