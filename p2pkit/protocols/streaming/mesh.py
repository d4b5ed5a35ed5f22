"""Mesh and pull: neighbors show what they have, and each asks for what it lacks.

What it shows: no chunk has a fixed route, so no neighbor is missed for long. The price
is paid at every hop: a wait for the next buffer map, a request, and then the chunk.
Source: X. Zhang, J. Liu, B. Li, T. Yum, "CoolStreaming/DONet", INFOCOM 2005.
Read next: ``trees.py``.
"""

from __future__ import annotations

from operator import itemgetter
from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.protocols.streaming.buffer import Segment, indexes
from p2pkit.protocols.streaming.messages import CHUNKS, BufferMap, Pull

if TYPE_CHECKING:
    from p2pkit.protocols.streaming.node import Peer, Relay

DEPTH = 2
"""Chunks that one neighbor is asked for at a time, at first and after it was busy."""

MAX_OWED_BYTES = 2 << 20

URGENT_S = 1.0
"""With less than this left to play, the next segment goes before the rarest chunk."""


class Mesh:
    """What a viewer asks for."""

    def __init__(self, relay: Relay) -> None:
        self.relay, self.ctx, self.peers = relay, relay.ctx, relay.peers
        self.asked: dict[Pull, tuple[Peer, float]] = {}  # whom, and when
        self.answer_s = 2.5 * relay.config.round_s  # a full queue, and a round trip

    def wishes(self, peer: Peer) -> list[Pull]:
        """Return what to ask a neighbor for: the most urgent, then the rarest."""
        playback, ranked = self.relay.playback, []
        for segment in self.relay.buffer.since(playback.needed):
            number = segment.number
            if useful := peer.map.mask(number) & ~segment.mask:
                can_wait = number > playback.needed or playback.buffer_s > URGENT_S
                masks = [one.map.mask(number) for one in self.peers.values()]
                for index in indexes(useful):
                    if (pull := Pull(number, index)) not in self.asked:
                        copies = sum([mask >> index & 1 for mask in masks])
                        rank = can_wait, copies, number, self.ctx.rng.random()
                        ranked.append((rank, pull))
        return [pull for _, pull in sorted(ranked, key=itemgetter(0))]

    def on_map(self, peer: Peer) -> None:
        """Ask a neighbor for as much as it may owe us."""
        if not peer.is_resting and (wishes := self.wishes(peer)):
            owed = [one for one, _ in self.asked.values()].count(peer)
            for pull in wishes[: max(0, DEPTH + peer.credit - owed)]:
                self.asked[pull] = peer, self.ctx.now()
                self.relay.pull(peer, pull)

    def on_chunk(self, peer: Peer, segment: Segment, index: int) -> None:
        """Ask for more at a time of one who delivers: it may be far away."""
        self.asked.pop(Pull(segment.number, index), None)
        most = min(CHUNKS, MAX_OWED_BYTES * CHUNKS // max(1, segment.header.size))
        peer.credit = min(peer.credit + 1, most - DEPTH)
        if peer.rest_s > self.relay.config.round_s:  # it was late, and is not dead
            peer.rest(0)
        self.on_map(peer)

    def on_busy(self, peer: Peer, pull: Pull) -> None:
        if pull in self.asked and self.asked[pull][0] is peer:
            del self.asked[pull]
            peer.credit = 0
            peer.rest(self.relay.config.round_s)

    def on_round(self) -> None:
        """Ask others for what the dead and the slow owe us."""
        config = self.relay.config
        for pull, (peer, at_s) in list(self.asked.items()):
            # One that is slow but alive goes on sending maps, and gets more time.
            is_mute = self.relay.silent_s(peer.address) > self.answer_s
            wait_s = self.answer_s if is_mute else config.patience_s
            if pull.number < self.relay.playback.needed:
                del self.asked[pull]  # we have skipped it, so nobody will send it
            elif peer.address not in self.peers or self.ctx.now() > at_s + wait_s:
                del self.asked[pull]
                peer.rest(config.patience_s)
        for peer in self.ctx.rng.sample(list(self.peers.values()), len(self.peers)):
            self.on_map(peer)

    def shown(self, peer: Address, ours: BufferMap) -> BufferMap:
        return ours
