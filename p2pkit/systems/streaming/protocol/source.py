"""The source: it sends each chunk once, and again only if it fails to spread.

What it shows: a source that advertised everything would be asked by all its neighbors.
So it advertises a different part to each, and they get the rest from each other. Their
buffer maps show when a part is stuck at a peer that forwards nothing.
Source: BEP 16, super-seeding, which does the same for a file.
Read next: ``endgame.py``.
"""

from typing import TYPE_CHECKING

from p2pkit.core import Address, Recent
from p2pkit.systems.streaming.protocol import messages as m
from p2pkit.systems.streaming.protocol.mesh import Mesh
from p2pkit.systems.streaming.protocol.trees import BACKOFF_FACTOR, Trees

if TYPE_CHECKING:
    from p2pkit.systems.streaming.protocol.node import Peer, Relay


class MeshSource(Mesh):
    """The source in a mesh, which offers each neighbor different chunks."""

    def __init__(self, relay: Relay) -> None:
        super().__init__(relay)
        self.offers = Recent[int, dict[Address, int]](m.WINDOW)  # masks, by segment
        self.offered_s = Recent[tuple[int, int], float](m.WINDOW * m.CHUNKS)

    def on_round(self) -> None:
        """Offer chunks that no neighbor has, and re-offer those that are stuck."""
        relay = self.relay
        now_s = self.ctx.now()
        peers = list(self.peers.values())
        patience_s = relay.config.patience_s
        first = min((peer.map.needed for peer in peers), default=0)
        for segment in relay.buffer.since(first):
            number = segment.number
            taken = 0
            offered = 0
            self.offers.put(number, self.offers.get(number, {}))
            for peer in peers:
                taken |= peer.map.mask(number)
                offered |= self.offers[number].get(peer.address, 0)
            settled = [peer for peer in peers if now_s > peer.added_s + patience_s]
            # Near the deadline serve all: some may have no other neighbor.
            is_late = relay.playback.is_late(segment)
            for index in range(m.CHUNKS):
                age_s = now_s - self.offered_s.get((number, index), 0.0)
                wait_s = patience_s if taken >> index & 1 else self.reply_timeout_s
                if not (taken | offered) >> index & 1:
                    for _ in range(relay.copies(index)):
                        self._offer(number, index, peers)
                elif (is_late or age_s > wait_s) and relay.uplink.is_idle:
                    self._offer(number, index, settled)

    def _offer(self, number: int, index: int, peers: list[Peer]) -> None:
        """Offer a chunk to the peer with the fewest offers from its segment."""
        offers = self.offers[number]
        bit = 1 << index
        lacking = [peer.address for peer in peers if peer.map.lacking(number) & bit]
        if fit := [address for address in lacking if not offers.get(address, 0) & bit]:
            self.ctx.rng.shuffle(fit)
            chosen = min(fit, key=lambda address: offers.get(address, 0).bit_count())
            offers[chosen] = offers.get(chosen, 0) | bit
            self.offered_s.put((number, index), self.ctx.now())

    def map_for(self, peer: Address, ours: m.BufferMap) -> m.BufferMap:
        window = self.relay.buffer.window
        masks = tuple(self.offers.get(number, {}).get(peer, 0) for number in window)
        return m.BufferMap(ours.first, masks, ours.needed)


class TreeSource(Trees):
    """The root of all trees; its direct children in a tree are that stripe's heads."""

    def __init__(self, relay: Relay, stripes: int) -> None:
        super().__init__(relay, stripes)
        self.heads: list[dict[Address, float]] = [{} for _ in range(stripes)]  # since

    def on_round(self) -> None:
        """Spread the stripes evenly over the neighbors, and push their chunks."""
        self._drop_idle_heads()
        fit = [
            address for address, peer in self.peers.items() if not peer.in_backoff
        ] or self.peers
        load = self._stripe_count
        for stripe, heads in enumerate(self.heads):
            least = min(map(load, fit), default=0)
            for address in [
                head for head in heads if head not in fit or load(head) > least + 1
            ]:
                del heads[address]
            others = sorted(
                (address for address in fit if address not in heads), key=load
            )
            for address in others[: self.relay.copies(stripe) - len(heads)]:
                heads[address] = self.relay.ctx.now()
        for peer in self.peers.values():
            self.on_map(peer)

    def _drop_idle_heads(self) -> None:
        """Back off from children that did not forward their stripe in time."""
        patience_s = self.relay.config.patience_s
        long_ago_s = self.relay.ctx.now() - patience_s
        segments = self.relay.buffer.since(0)
        old = [
            segment.number for segment in segments if segment.announced_s < long_ago_s
        ]
        for stripe, heads in enumerate(self.heads if old else ()):
            others = [
                peer for address, peer in self.peers.items() if address not in heads
            ]
            if others and all(
                other.map.lacking(old[-1]) >> stripe & 1 for other in others
            ):
                for address, since_s in heads.items():
                    if since_s < long_ago_s and address in self.peers:
                        self.peers[address].back_off(BACKOFF_FACTOR * patience_s)

    def _stripe_count(self, peer: Address) -> int:
        return sum(peer in heads for heads in self.heads)

    def map_for(self, peer: Address, ours: m.BufferMap) -> m.BufferMap:
        routes = tuple((self.name,) if peer in heads else () for heads in self.heads)
        branches = m.Branches(routes, 0, 0, 0)
        return m.BufferMap(ours.first, ours.masks, ours.needed, branches)
