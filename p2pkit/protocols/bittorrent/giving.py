"""Uploading: serving the requests of unchoked peers, one at a time.

What it shows: all uploads share one link. So a peer serves few at a time, and a seeder,
which must send each piece once, suggests those that no other peer has yet.
Source: BEP 3; BEP 6 for suggestions and refusals.
Read first: ``choking.py``. Read next: ``exchange.py``.
"""

from __future__ import annotations

from collections.abc import Sequence

from p2pkit.core import Address, Context, RemoteProtocolError
from p2pkit.protocols.bittorrent import messages as m
from p2pkit.protocols.bittorrent.choking import Choker
from p2pkit.protocols.bittorrent.messages import BitTorrentConfig
from p2pkit.protocols.bittorrent.neighbor import Neighbor
from p2pkit.protocols.bittorrent.pieces import BLOCK_BYTES, Content

MOST_ASKED, ANSWERED_AT_ONCE = 2_000, 64
"""Requests that a peer may have waiting; those answered at once: a megabyte."""


AHEAD_BYTES = 4 * BLOCK_BYTES
"""What a peer asks for at once, when it may: so much is suggested, or two pieces."""

MOST_LATE_S = 0.5
"""How much a limited peer may catch up on, where a busy machine lets it wait."""


class Giving:
    """What one peer gives.

    `ctx`, `config`: the node's driver and settings. `content`: what it has.
    `neighbors`: whom it may give to, by stream. `copies`: how many neighbors have each
    piece.
    """

    def __init__(
        self,
        ctx: Context,
        config: BitTorrentConfig,
        content: Content,
        neighbors: dict[Address, Neighbor],
        copies: Sequence[int],
    ) -> None:
        self.ctx, self.config, self.content = ctx, config, content
        self.neighbors, self.copies = neighbors, copies
        self.choker = Choker(config.choking, config.slots, ctx.rng)
        self._waiting: dict[Neighbor, None] = {}  # for blocks; the next one first
        self._is_answering = False
        self._ahead = max(2, AHEAD_BYTES // content.metainfo.piece_length)
        self._due_s = 0.0  # when the next block may go, if there is a limit
        self._ungiven = [] if content.missing else list(range(len(copies)))
        ctx.rng.shuffle(self._ungiven)

    def on_request(self, peer: Neighbor, request: m.Request) -> None:
        """Put a request into the queue, or refuse it."""
        self.content.known(request.index)
        if request.length > BLOCK_BYTES or len(peer.asked) >= MOST_ASKED:
            raise RemoteProtocolError("asks for too much")
        if peer.am_choking:
            self._reject(peer, request)
            return
        # What was asked for before a choke is still given: half a piece helps nobody.
        if not peer.asked:
            self._waiting[peer] = None
        peer.asked[request] = None
        if not self._is_answering:
            self._is_answering, self._due_s = True, self.ctx.now()
            self.ctx.after(0.0, self._answer)

    def on_cancel(self, peer: Neighbor, request: m.Request) -> None:
        """Drop a queued request; with BEP 6 it must still get an answer."""
        if request in peer.asked:
            del peer.asked[request]
            self._reject(peer, request)

    def on_hash_request(self, peer: Neighbor, asked: m.HashRequest) -> None:
        """Send hashes of version 2; those of blocks only to whom we give these too."""
        found = self.content.hashes(asked, with_blocks=not peer.am_choking)
        said = asked.root, asked.base, asked.index, asked.length, asked.proofs
        answer = m.Hashes(*said, found) if found else m.HashReject(*said)
        self.ctx.send(peer.stream, answer)

    def _answer(self) -> None:
        """Answer some requests, one of each neighbor in turn, and go on a little later.

        Between two calls a stream writes: what one of them sends has to fit its queue.
        With a limit there is one block a call, and the line is never so full that our
        own requests wait in it.
        """
        limit, sent = self.config.max_upload, 0
        for _ in range(1 if limit else ANSWERED_AT_ONCE):
            peer = next(iter(self._waiting), None)
            if peer is None:
                break
            del self._waiting[peer]
            if peer.asked:
                request = next(iter(peer.asked))
                del peer.asked[request]
                sent += self._give(peer, request)
            if peer.asked:
                self._waiting[peer] = None  # as the last
        self._is_answering = bool(sent or self._waiting)
        if self._is_answering:
            now_s = self.ctx.now()
            late_s = min(max(0.0, now_s - self._due_s), MOST_LATE_S)
            self._due_s = now_s - late_s + (sent / limit if limit else 0.0)
            self.ctx.after(max(0.0, self._due_s - now_s), self._answer)

    def _give(self, peer: Neighbor, request: m.Request) -> int:
        """Send a block, or say that it will not come; return how many bytes went."""
        block = self.content.read(request)
        if not block:
            self._reject(peer, request)
            return 0
        self.ctx.send(peer.stream, m.Piece(request.index, request.begin, block))
        if not request.begin:
            peer.offered.pop(request.index, None)
            if not peer.am_choking:  # it could not ask for it
                self._suggest(peer)
        return len(block)

    def _reject(self, peer: Neighbor, request: m.Request) -> None:
        if peer.is_fast:
            no = m.RejectRequest(request.index, request.begin, request.length)
            self.ctx.send(peer.stream, no)

    def _suggest(self, peer: Neighbor) -> None:
        """Suggest a piece that nobody here has yet.

        A seeder has to send each piece once; every piece that it sends twice before
        that makes all wait. Leechers that choose by themselves often choose the same.
        """
        if not (self._ungiven and peer.is_fast):
            return
        wanted = {one.index for other in self._waiting for one in other.asked}
        while self._ungiven:
            index = self._ungiven.pop()
            if not self.copies[index] and index not in wanted:
                self.ctx.send(peer.stream, m.SuggestPiece(index))
                peer.offered[index] = None
                return

    def _take_back(self, peer: Neighbor) -> None:
        """Suggest to others what a choked peer was offered, and has not asked for."""
        asked = {request.index for request in peer.asked}
        for index in [one for one in peer.offered if one not in asked]:
            del peer.offered[index]
            self._ungiven.append(index)

    def fill_slots(self) -> None:
        """Give to whoever waits, as long as a slot is free."""
        if self.choker.rule == "free-rider":
            return
        peers = self.neighbors.values()
        free = self.config.slots - sum(
            not one.am_choking and one.peer_interested for one in peers
        )
        waiting = [one for one in peers if one.peer_interested and one.am_choking]
        for peer in waiting[: max(0, free)]:
            self._set_choking(peer, is_choking=False)

    def on_round(self) -> None:
        """Decide anew whom to give to."""
        is_seeder = not self.content.missing
        chosen = self.choker.choose(self.neighbors.values(), is_seeder=is_seeder)
        for peer in self.neighbors.values():
            self._set_choking(peer, is_choking=peer not in chosen)

    def forget(self, peer: Neighbor) -> None:
        """Hear that a neighbor is gone: its slot is free."""
        self._ungiven += peer.offered
        peer.asked.clear()
        if not peer.am_choking:
            self.fill_slots()

    def _set_choking(self, peer: Neighbor, *, is_choking: bool) -> None:
        if peer.am_choking != is_choking:
            peer.am_choking = is_choking
            if not is_choking:
                peer.unchoked_s = self.ctx.now()
                for _ in range(self._ahead):
                    self._suggest(peer)
            else:
                self._take_back(peer)
            self.ctx.send(peer.stream, m.Choke() if is_choking else m.Unchoke())
