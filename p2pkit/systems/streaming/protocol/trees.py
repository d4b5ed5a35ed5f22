"""Tree-push streaming: each stripe of the stream flows down its own tree.

What it shows: a chunk is forwarded as soon as it arrives, so the delay is that of the
links alone. But a node that fails cuts off all below it until its children notice. In
one tree leaves upload nothing; with several, a leaf of one is a parent in another.
Source: M. Castro et al., "SplitStream", SOSP 2003, for stripes; V. Venkataraman, K.
Yoshida, P. Francis, "Chunkyspread", ICNP 2006, for trees among random neighbors.
Differs: full routes replace Bloom filters against loops; children switch unprompted.
Read next: ``source.py``.
"""

from math import inf
from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.systems.streaming.protocol import messages
from p2pkit.systems.streaming.protocol.buffer import Segment, chunk_indices

if TYPE_CHECKING:
    from p2pkit.systems.streaming.protocol.node import Peer, Relay

OVERLOAD_HOPS = 8
"""Cost, in hops, of each child beyond a parent's upload capacity."""

# Cost of an idle parent (a last resort); its backoff, in units of `patience_s`.
IDLE_HOPS = 1000
BACKOFF_FACTOR = 10

SWITCH_PROBABILITY = 0.3
"""Probability of switching parents per round; all at once would overload the best."""


class Trees:
    """A viewer's parents and children. Chunk i belongs to stripe i modulo `stripes`."""

    def __init__(self, relay: Relay, stripes: int) -> None:
        self.relay = relay
        self.peers = relay.peers
        self.stripes = stripes
        self.name = relay.ctx.me.id & 0xFFFFFFFF
        self.parents: list[Peer | None] = [None] * stripes
        self.routes: tuple[messages.Route, ...] = ((),) * stripes
        self.slots = self.children = 0

    def cost(self, peer: Peer | None, stripe: int) -> float:
        """Return a candidate parent's cost, from its depth and its load."""
        if peer is None or self.peers.get(peer.address) is not peer:
            return inf
        route = peer.route(stripe)
        theirs = peer.branches
        if not 0 < len(route) < messages.MAX_DEPTH or self.name in route:
            return inf  # it is disconnected, or our own descendant
        if len(route) == 1:
            return -inf  # the source has chosen us
        if peer.in_backoff:
            return IDLE_HOPS
        load = theirs.children + (peer is not self.parents[stripe])
        if load == 1 <= theirs.slots and self.stripes > 1:
            return 0  # without us it would be a leaf in every tree
        overload = max(0, load - theirs.slots)
        return len(route) + 2 * load / (theirs.slots + 1) + OVERLOAD_HOPS * overload

    def on_round(self) -> None:
        """Replace lost parents, and occasionally switch to a cheaper one."""
        rng = self.relay.ctx.rng
        may_move = rng.random() < SWITCH_PROBABILITY
        source = next((peer for peer in self.peers.values() if peer.is_root), None)
        self._drop_idle_parents()
        for stripe in rng.sample(range(self.stripes), self.stripes):
            now = self.cost(self.parents[stripe], stripe)
            if now >= IDLE_HOPS or may_move or (source and source.route(stripe)):
                costs = {peer: self.cost(peer, stripe) for peer in self.peers.values()}
                best = min(costs, key=costs.__getitem__, default=None)
                if best is not None and costs[best] < now:
                    self.parents[stripe] = best
                    may_move = False
                    best.received_s = self.relay.ctx.now()
                elif now == inf:
                    self.parents[stripe] = None
        self.routes = tuple(
            (*parent.route(stripe), self.name) if parent else ()
            for stripe, parent in enumerate(self.parents)
        )
        self.slots = int(self.stripes * self.relay.capacity())
        self.children = sum(x.branches.wanted.bit_count() for x in self.peers.values())

    def _drop_idle_parents(self) -> None:
        """Back off from parents that have an overdue chunk but send nothing."""
        patience_s = self.relay.config.patience_s
        long_ago_s = self.relay.ctx.now() - patience_s
        due = self.relay.buffer.get(self.relay.playback.playhead)
        if due and due.announced_s < long_ago_s:
            for index in chunk_indices(messages.FULL_MASK & ~due.mask):
                parent = self.parents[index % self.stripes]
                if (
                    parent
                    and parent.received_s < long_ago_s
                    and parent.has(due.number, index)
                ):
                    parent.back_off(BACKOFF_FACTOR * patience_s)

    def on_chunk(self, peer: Peer, segment: Segment, index: int) -> None:
        for child in self.peers.values():
            self.push(child, segment, index)

    def on_map(self, peer: Peer) -> None:
        """Push to a child the chunks that it is missing."""
        if peer.branches.wanted:
            for segment in self.relay.buffer.since(peer.map.needed):
                useful = segment.mask & peer.map.lacking(segment.number)
                for index in chunk_indices(useful):
                    self.push(peer, segment, index)

    def push(self, child: Peer, segment: Segment, index: int) -> None:
        """Send a chunk, once, to a neighbor that has asked for its stripe."""
        pushed = child.pushed.get(segment.number, 0)
        is_new = (child.map.lacking(segment.number) & ~pushed) >> index & 1
        is_wanted = child.branches.wanted >> index % self.stripes & 1
        if is_new and is_wanted:
            child.pushed.put(segment.number, pushed | 1 << index)
            self.relay.uplink.send(child, segment.chunk(index))

    def map_for(self, peer: Address, ours: messages.BufferMap) -> messages.BufferMap:
        parents = enumerate(self.parents)
        wanted = sum(
            1 << i for i, parent in parents if parent and parent.address == peer
        )
        branches = messages.Branches(self.routes, self.children, self.slots, wanted)
        return messages.BufferMap(ours.first, ours.masks, ours.needed, branches)
