"""Mesh-pull streaming: neighbors exchange buffer maps and request missing chunks.

What it shows: no chunk has a fixed route, so a failed neighbor is quickly replaced. The
cost is delay at every hop: the next buffer map, a request, and then the chunk.
Source: X. Zhang, J. Liu, B. Li, T. Yum, "CoolStreaming/DONet", INFOCOM 2005.
Read next: ``trees.py``.
"""

from operator import itemgetter
from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.systems.streaming.protocol.buffer import Segment, chunk_indices
from p2pkit.systems.streaming.protocol.messages import CHUNKS, BufferMap, Pull

if TYPE_CHECKING:
    from p2pkit.systems.streaming.protocol.node import Peer, Relay

PIPELINE_DEPTH = 2
"""Outstanding requests per neighbor, initially and after a `Busy` reply."""

MAX_PENDING_BYTES = 2 << 20

URGENT_S = 1.0
"""Buffer level below which the next segment takes priority over the rarest chunk."""


class Mesh:
    """A viewer's chunk scheduler in the mesh-pull strategy."""

    def __init__(self, relay: Relay) -> None:
        self.relay = relay
        self.ctx = relay.ctx
        self.peers = relay.peers
        self.requests: dict[Pull, tuple[Peer, float]] = {}  # peer and time of request
        # A full queue, and a round trip
        self.reply_timeout_s = 2.5 * relay.config.round_s

    def wishes(self, peer: Peer) -> list[Pull]:
        """Return the chunks to request from a peer: urgent first, then rarest."""
        playback = self.relay.playback
        ranked = []
        for segment in self.relay.buffer.since(playback.playhead):
            number = segment.number
            if useful := peer.map.mask(number) & ~segment.mask:
                can_wait = number > playback.playhead or playback.buffer_s > URGENT_S
                masks = [neighbor.map.mask(number) for neighbor in self.peers.values()]
                for index in chunk_indices(useful):
                    if (pull := Pull(number, index)) not in self.requests:
                        copies = sum([mask >> index & 1 for mask in masks])
                        rank = can_wait, copies, number, self.ctx.rng.random()
                        ranked.append((rank, pull))
        return [pull for _, pull in sorted(ranked, key=itemgetter(0))]

    def on_map(self, peer: Peer) -> None:
        """Request chunks from a neighbor until its pipeline is full."""
        if not peer.in_backoff and (pulls := self.wishes(peer)):
            pending = [holder for holder, _ in self.requests.values()].count(peer)
            for pull in pulls[: max(0, PIPELINE_DEPTH + peer.credit - pending)]:
                self.requests[pull] = peer, self.ctx.now()
                self.relay.pull(peer, pull)

    def on_chunk(self, peer: Peer, segment: Segment, index: int) -> None:
        """Deepen the pipeline of a peer that delivers: its latency may be high."""
        self.requests.pop(Pull(segment.number, index), None)
        limit = min(CHUNKS, MAX_PENDING_BYTES * CHUNKS // max(1, segment.header.size))
        peer.credit = min(peer.credit + 1, limit - PIPELINE_DEPTH)
        if peer.backoff_s > self.relay.config.round_s:  # it was slow, not dead
            peer.back_off(0)
        self.on_map(peer)

    def on_busy(self, peer: Peer, pull: Pull) -> None:
        if pull in self.requests and self.requests[pull][0] is peer:
            del self.requests[pull]
            peer.credit = 0
            peer.back_off(self.relay.config.round_s)

    def on_round(self) -> None:
        """Time out requests to dead and slow peers, and reissue them to others."""
        config = self.relay.config
        for pull, (peer, at_s) in list(self.requests.items()):
            # A slow but live peer keeps sending buffer maps, and gets more time.
            is_silent = self.relay.silent_s(peer.address) > self.reply_timeout_s
            wait_s = self.reply_timeout_s if is_silent else config.patience_s
            if pull.number < self.relay.playback.playhead:
                del self.requests[pull]  # we skipped it, so no peer will send it
            elif peer.address not in self.peers or self.ctx.now() > at_s + wait_s:
                del self.requests[pull]
                peer.back_off(config.patience_s)
        for peer in self.ctx.rng.sample(list(self.peers.values()), len(self.peers)):
            self.on_map(peer)

    def map_for(self, peer: Address, ours: BufferMap) -> BufferMap:
        return ours
