"""Block download: headers first, then the bodies of a branch with enough work.

What it shows: headers prove their work before a body is fetched. Bodies come in order,
each from one peer, so a block without a parent need never be kept. The older way,
``sync="blocks"``, gets bare hashes by ``getblocks`` and must fetch them to judge them.
Source: Bitcoin Core 0.10's headers-first synchronization; BIP 130.
Read next: ``upload.py``.
"""

from typing import TYPE_CHECKING

from p2pkit.core import Timer
from p2pkit.core.causes import as_maintenance
from p2pkit.systems.bitcoin.protocol import messages as m
from p2pkit.systems.bitcoin.protocol.block import Block
from p2pkit.systems.bitcoin.protocol.encoding import require
from p2pkit.systems.bitcoin.protocol.peers import Handlers, Peer
from p2pkit.systems.bitcoin.protocol.relay import MAX_ANNOUNCED
from p2pkit.systems.bitcoin.protocol.tree import ROOT, extend
from p2pkit.systems.bitcoin.protocol.work import is_proven

if TYPE_CHECKING:
    from p2pkit.systems.bitcoin.protocol.node import Bitcoin

MAX_BLOCKS_IN_FLIGHT = 16
"""Maximum blocks requested from one peer at a time, as in Bitcoin Core."""


class Download:
    def __init__(self, node: Bitcoin) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.chain = node.chain
        self.entries = node.chain.entries
        self.requested: dict[bytes, Peer] = {}
        self._unannounced: list[Block] = []  # newly connected, not yet announced
        self._timer: Timer | None = None
        self.handlers: Handlers = {m.Headers: self.on_headers, Block: self.on_block}

    def request_chain(self, peer: Peer) -> None:
        """Request the headers or block hashes that follow our best chain."""
        request = m.GetHeaders if self.config.sync == "headers" else m.GetBlocks
        self.ctx.send(peer.stream, request((peer.resume or ()) + self.chain.locator()))
        peer.resume = None
        peer.questions = peer.questions + 1

    def on_headers(self, peer: Peer, message: m.Headers) -> None:
        if not (headers := message.headers):
            return
        peer.newest = headers[-1].hash
        is_full = len(headers) == m.MAX_HEADERS
        if peer.newest in self.entries and not is_full:
            return
        entry = self.entries.get(headers[0].parent, peer.last)
        if entry.hash != headers[0].parent:
            peer.resume = peer.resume or ()  # the headers in between are missing
            self.fetch(peer)
            return
        for header in headers:
            entry = extend(entry, header, self.config)
        if entry.work >= self.chain.tip.work or is_full:
            peer.last = entry
            self.want(peer, [header.hash for header in headers], has_more=is_full)

    def want(self, peer: Peer, hashes: list[bytes], *, has_more: bool) -> None:
        if len(peer.wanted) >= m.MAX_HEADERS:
            peer.resume = peer.resume or ()
        else:
            peer.wanted += hashes
            peer.resume = (hashes[-1],) if has_more else peer.resume
        self.fetch(peer)

    def fetch(self, peer: Peer) -> None:
        """Request a peer's next blocks; stop at one requested from another peer."""
        if peer.in_flight > MAX_BLOCKS_IN_FLIGHT // 2:  # batch the requests
            return
        wanted = peer.wanted
        asked = self.requested
        items = []
        while (
            wanted
            and peer.in_flight < MAX_BLOCKS_IN_FLIGHT
            and asked.get(wanted[0], peer) is peer
        ):
            if (block := wanted.popleft()) not in self.entries and block not in asked:
                is_new_tip = peer.compact and not wanted and not peer.in_flight
                kind = m.COMPACT_BLOCK if is_new_tip else m.BLOCK | peer.witness
                items.append((kind, block))
                self.expect(peer, block)
        if items:
            self.ctx.send(peer.stream, m.GetData(tuple(items)))
        elif peer.resume is not None and not (wanted or peer.in_flight):
            self.request_chain(peer)

    def expect(self, peer: Peer, block: bytes) -> None:
        if not peer.in_flight:
            peer.due_s = self.ctx.now() + self.config.timeout_s
        self.requested[block] = peer
        peer.in_flight += 1
        if self._timer is None:
            self._timer = as_maintenance(
                self.ctx.after(self.config.timeout_s, self._on_timeout)
            )

    def on_block(self, peer: Peer, block: Block) -> None:
        header = block.header
        if source := self.requested.pop(header.hash, None):
            source.in_flight -= 1
            source.due_s = self.ctx.now() + self.config.timeout_s
        if header.hash in self.entries:
            pass
        elif header.parent in self.entries:
            self._queue_announcement(self.node.relay.accept(block, peer.address), peer)
        else:  # an orphan: drop it, and fetch it again after its ancestors
            require(is_proven(header), "high-hash")
            peer.wanted.clear()
            peer.last = ROOT
            peer.resume = ()
        # A competing branch may need to grow as long as our chain before it wins.
        if len(self.chain.stale) > self.config.max_stale + self.chain.tip.height:
            self.chain.drop_stale(set(self.chain.stale))
        self._resume_all()

    def _queue_announcement(self, blocks: list[Block], source: Peer) -> None:
        """Announce blocks that arrive together in one batch, without delay."""
        burst = self._unannounced
        if burst and blocks and blocks[0].header.parent != burst[-1].header.hash:
            self._announce()
        if source.in_flight and blocks and not self._unannounced:
            self.ctx.after(0, self._announce)
        self._unannounced += blocks
        if not source.in_flight or len(self._unannounced) >= MAX_ANNOUNCED:
            self._announce(but=source if blocks else None)

    def _announce(self, but: Peer | None = None) -> None:
        blocks, self._unannounced = self._unannounced, []
        self.node.relay.announce(blocks, but)

    def forget(self, peer: Peer) -> None:
        """Request a departed peer's outstanding blocks from other peers."""
        self.requested = {k: x for k, x in self.requested.items() if x is not peer}
        self._resume_all()

    def _resume_all(self) -> None:
        for peer in self.node.peers.ready.values():
            if peer.wanted or peer.resume is not None:
                self.fetch(peer)

    def _on_timeout(self) -> None:
        """Disconnect peers that withhold a requested block and stall the rest."""
        for peer in dict.fromkeys(self.requested.values()):
            if peer.due_s <= self.ctx.now():
                self.node.peers.drop(peer, "block-download-timeout")
        self._timer = None
        if self.requested:
            self._timer = as_maintenance(
                self.ctx.after(self.config.timeout_s / 4, self._on_timeout)
            )
