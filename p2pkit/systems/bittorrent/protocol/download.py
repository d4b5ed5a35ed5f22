"""Downloading: requesting blocks from neighbors and verifying them.

What it shows: pipelining keeps a link busy, by sending the next request before the last
response arrives. A hash per piece makes it safe to download from untrusted peers.
Source: BEP 3; B. Cohen, "Incentives Build Robustness in BitTorrent", 2003, section 2.3.
Read first: ``picking.py``. Read next: ``choking.py``.
"""

from collections.abc import Callable, Sequence
from functools import partial

from p2pkit.core import Address, Context, Event
from p2pkit.core.causes import current_cause, working_for
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.messages import BitTorrentConfig
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.picking import Picker
from p2pkit.systems.bittorrent.protocol.pieces import Content, blocks

# Data prioritized after a playback position: the larger of these two limits.
READ_AHEAD_BYTES = 1 << 20
READ_AHEAD_PIECES = 4


class PieceVerified(Event, frozen=True):
    """A piece arrived and passed its hash check; `missing` pieces remain."""

    index: int
    missing: int


class PieceRefused(Event, frozen=True):
    """A piece from `senders` failed its hash check and will be downloaded again."""

    index: int
    senders: tuple[Address, ...]


class Downloader:
    """The download side of one peer: it requests blocks and verifies pieces.

    `ctx` and `config` are the node's driver and settings, `content` its data, and
    `neighbors` its peers by stream. `ban` is called with one that sends corrupt data.
    """

    def __init__(
        self,
        ctx: Context,
        config: BitTorrentConfig,
        content: Content,
        neighbors: dict[Address, Neighbor],
        ban: Callable[[Neighbor], None],
    ) -> None:
        self.ctx = ctx
        self.config = config
        self.content = content
        self.neighbors = neighbors
        self._ban = ban
        self._cause = current_cause(ctx)  # the call that wants the content
        ask_for = partial(blocks, content.metainfo)
        self.picker = Picker(
            content.missing, content.metainfo.count, ask_for, config.picking, ctx.rng
        )
        self._senders: dict[int, dict[m.Request, Neighbor]] = {}  # per partial piece
        # For corrupt pieces from several peers: each block's sender, request and hash.
        self._evidence: dict[int, list[tuple[Neighbor, m.Request, bytes]]] = {}
        self._duplicated: set[m.Request] = set()  # requested twice, as in endgame mode

    def request_blocks(self, peer: Neighbor) -> None:
        """Fill a neighbor's request pipeline, unless it is choking us."""
        while not peer.peer_choking and len(peer.outstanding) < peer.depth:
            if (request := self.picker.next(peer)) is None:
                return
            if not peer.outstanding:
                peer.last_block_s = self.ctx.now()  # its timeout starts now
                if self._is_requested(request):
                    self._duplicated.add(request)
            peer.outstanding[request] = self.ctx.now()
            with working_for(self.ctx, self._cause):
                self.ctx.send(peer.stream, request)

    def seek(self, places: Sequence[int]) -> None:
        """Prioritize pieces after these playback offsets; retry overdue blocks."""
        size = self.content.metainfo.piece_length
        missing = self.content.missing
        heads = [offset // size for offset in places]
        ahead = range(max(READ_AHEAD_PIECES, READ_AHEAD_BYTES // size))
        near = (head + step for head in heads for step in ahead)
        self.picker.urgent = [index for index in near if missing >> index & 1]
        late_s = self.ctx.now() - 3 * self.config.queue_s
        for peer in self.neighbors.values():
            for request, asked_s in peer.outstanding.items():
                is_late = asked_s < late_s and request not in self._duplicated
                if is_late and request.index in heads:
                    self._duplicated.add(request)
                    self.picker.release(request)
        self._request_from_idle()

    def _is_requested(self, request: m.Request) -> bool:
        return any(
            request in neighbor.outstanding for neighbor in self.neighbors.values()
        )

    def on_piece(self, peer: Neighbor, message: m.Piece) -> bool:
        """Store a missing block; return whether it completes a verified piece."""
        request = m.Request(message.index, message.begin, len(message.block))
        asked_s = peer.outstanding.pop(request, None)
        is_whole = False
        is_accepted = asked_s is not None or request.index not in self.picker.suspect
        if is_accepted and self.picker.mark_received(request):
            peer.received += request.length
            peer.last_block_s = self.ctx.now()
            self.content.write(request, message.block)
            self._senders.setdefault(request.index, {})[request] = peer
            if request in self._duplicated:
                self._cancel(request)
            if self.picker.has_all_blocks(request.index):
                is_whole = self._verify_piece(request.index)
        if asked_s is not None:
            self._adjust_depth(peer, self.ctx.now() - asked_s)
            self.request_blocks(peer)
        return is_whole

    def _adjust_depth(self, peer: Neighbor, waited_s: float) -> None:
        """Deepen the pipeline after a fast response; shorten it after a slow one."""
        if waited_s < self.config.queue_s:
            most = min(peer.max_requests, self.config.max_requests)
            peer.depth = min(peer.depth + 1, most)
        elif waited_s > 2 * self.config.queue_s:
            peer.depth = max(peer.depth - 1, 2)

    def _cancel(self, request: m.Request) -> None:
        self._duplicated.discard(request)
        for other in self.neighbors.values():
            if other.outstanding.pop(request, None) is not None:
                cancel = m.Cancel(request.index, request.begin, request.length)
                self.ctx.send(other.stream, cancel)

    def on_choke(self, peer: Neighbor) -> None:
        """Handle being choked by a neighbor."""
        peer.peer_choking = True
        self.picker.release_peer(peer)
        if not peer.is_fast:  # with BEP 6, each request is rejected explicitly
            self._release(peer)

    def on_round(self) -> None:
        """Time out the outstanding requests to neighbors that have gone silent."""
        for peer in self.neighbors.values():
            silent_s = self.ctx.now() - peer.last_block_s
            if peer.outstanding and silent_s > self.config.patience_s:
                peer.depth = 2
                self._release(peer)
            peer.last_received = peer.received
            peer.received = 0
            self.request_blocks(peer)

    def forget(self, peer: Neighbor) -> None:
        """Handle a disconnection: request its outstanding blocks from others."""
        peer.peer_choking = True  # in case a caller still holds a reference
        self._release(peer)
        self.picker.update_copies(peer.pieces, -1)

    def on_reject(self, peer: Neighbor, request: m.Request) -> None:
        """Handle a rejected request by making the block available to other peers."""
        # Ask this peer again only after its next block, or in the next round. An
        # immediate retry would loop forever with a peer that always rejects.
        if peer.outstanding.pop(request, None) is not None:
            self.picker.release(request)
            self._request_from_idle(peer)

    def _release(self, peer: Neighbor) -> None:
        """Return a neighbor's outstanding requests to the picker."""
        self.picker.release_peer(peer)
        for request in peer.outstanding:
            self.picker.release(request)
        peer.outstanding.clear()
        self._request_from_idle(peer)

    def _request_from_idle(self, but: Neighbor | None = None) -> None:
        """Send requests to the neighbors that have none outstanding."""
        for other in self.neighbors.values():
            if other is not but and not other.outstanding:
                self.request_blocks(other)

    def _verify_piece(self, index: int) -> bool:
        """Verify a complete piece; restart its download if it is corrupt."""
        is_good = self.content.verify(index)
        self.picker.end(index, is_good=is_good)
        sent = self._senders.pop(index)
        if is_good:
            self.ctx.emit(PieceVerified(index, self.content.missing.bit_count()))
            for peer, request, digest in self._evidence.pop(index, ()):
                if digest != self.content.digest(request):
                    self._ban(peer)
        else:
            self._blame_senders(index, sent)
            self._request_from_idle()
        return is_good

    def _blame_senders(self, index: int, sent: dict[m.Request, Neighbor]) -> None:
        """Ban a corrupt piece's sole sender, or save block hashes to find it later."""
        senders = list(dict.fromkeys(sent.values()))
        self.ctx.emit(PieceRefused(index, tuple(sender.stream for sender in senders)))
        if len(senders) == 1:
            self._ban(senders[0])
            return
        self.picker.suspect.add(index)
        digest = self.content.digest
        self._evidence[index] = [(peer, x, digest(x)) for x, peer in sent.items()]
