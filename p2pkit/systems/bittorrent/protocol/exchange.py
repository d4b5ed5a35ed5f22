"""The piece exchange between one peer and its neighbors, in both directions.

What it shows: each message of BEP 3, and its effect on the receiver.
Read first: ``download.py``, ``upload.py``. Read next: ``node.py``.
"""

from collections.abc import Callable
from typing import Any

from p2pkit.core import Address, Context, Event
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.download import Downloader
from p2pkit.systems.bittorrent.protocol.messages import BitTorrentConfig
from p2pkit.systems.bittorrent.protocol.neighbor import Neighbor
from p2pkit.systems.bittorrent.protocol.pieces import Content, from_bits, to_bits
from p2pkit.systems.bittorrent.protocol.upload import Uploader

MAX_SUGGESTIONS = 10
"""Maximum earlier piece suggestions kept per peer, in addition to the newest."""


class Completed(Event, frozen=True):
    """The download is complete."""

    infohash: bytes
    length: int


class Exchange:
    """One peer's downloading and uploading of a torrent whose metadata it has.

    Parameters
    ----------
    ctx, config
        The node's driver and settings.
    content : Content
        The torrent's data, and which pieces we have.
    neighbors : dict of Address to Neighbor
        The connected peers, by stream; maintained by the node.
    ban : callable
        Called with a neighbor that sends corrupt data.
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
        self.content = content
        self.neighbors = neighbors
        self.downloader = Downloader(ctx, config, content, neighbors, ban)
        self.picker = self.downloader.picker
        self.uploader = Uploader(ctx, config, content, neighbors, self.picker.copies)

    def reconfigure(self, config: BitTorrentConfig) -> None:
        """Switch to new settings."""
        self.downloader.config = self.uploader.config = config
        self.picker.choose = config.picking
        self.uploader.choker.rule = config.choking

    def send_bitfield(self, peer: Neighbor) -> None:
        """Send our bitfield, as the first message after the handshake."""
        has = self.content.pieces
        count = self.content.metainfo.count
        if peer.is_fast and not (has and self.content.missing):
            self.ctx.send(peer.stream, m.HaveAll() if has else m.HaveNone())
        elif has:
            self.ctx.send(peer.stream, m.Bitfield(to_bits(has, count)))

    def receive(self, peer: Neighbor, message: Any) -> None:
        """Handle one message from a neighbor."""
        known = self.content.check_index
        count = self.content.metainfo.count
        match message:
            case m.Piece():
                if self.downloader.on_piece(peer, message):
                    self._announce_piece(message.index)
            case m.Request():
                self.uploader.on_request(peer, message)
            case m.Have(index):
                self._on_pieces(peer, 1 << known(index))
            case m.Bitfield(bits):
                self._on_pieces(peer, from_bits(bits, count))
            case m.HaveAll():
                self._on_pieces(peer, self.content.all)
            case m.Choke():
                self.downloader.on_choke(peer)
            case m.Unchoke():
                peer.peer_choking = False
                self.downloader.request_blocks(peer)
            case m.Interested():
                peer.peer_interested = True
                self.uploader.fill_slots()
            case m.NotInterested():
                peer.peer_interested = False
            case m.SuggestPiece(index):
                peer.suggested = [*peer.suggested[-MAX_SUGGESTIONS:], known(index)]
            case m.RejectRequest(index, begin, length):
                self.downloader.on_reject(peer, m.Request(index, begin, length))
            case m.Cancel(index, begin, length):
                self.uploader.on_cancel(peer, m.Request(index, begin, length))
            case m.HashRequest():
                self.uploader.on_hash_request(peer, message)
            # The remaining messages are hints, which we ignore.

    def on_round(self) -> None:
        """Run the periodic upload and download work, every ten seconds."""
        self.uploader.on_round()
        self.downloader.on_round()

    def forget(self, peer: Neighbor) -> None:
        """Handle a neighbor's disconnection."""
        self.downloader.forget(peer)
        self.uploader.forget(peer)

    def _on_pieces(self, peer: Neighbor, pieces: int) -> None:
        """Record a neighbor's pieces, and update our interest and requests."""
        self.picker.update_copies(pieces & ~peer.pieces, 1)
        peer.pieces |= pieces
        self._update_interest(peer)
        self.downloader.request_blocks(peer)

    def _announce_piece(self, index: int) -> None:
        """Announce a newly verified piece to all neighbors."""
        for peer in self.neighbors.values():
            self.ctx.send(peer.stream, m.Have(index))
            self._update_interest(peer)
        if not self.content.missing:
            metainfo = self.content.metainfo
            self.ctx.emit(Completed(metainfo.infohash, metainfo.length))

    def _update_interest(self, peer: Neighbor) -> None:
        wanted = bool(peer.pieces & self.content.missing)
        if wanted != peer.am_interested:
            peer.am_interested = wanted
            self.ctx.send(peer.stream, m.Interested() if wanted else m.NotInterested())
