"""Partition healing: a split overlay reconnects even though all views are full.

What it shows: repair only fills free slots, so once both sides are full, neither
contacts the other. Two signs reveal a split: neighbors that were lost silently, as in a
partition; and passive peers whose shuffles never arrive, while those of the same few
peers keep arriving. We send one of them a high-priority request. The nodes that it
displaces seek new neighbors, so more links come to cross the split.
Source: the HyParView paper has neither; serf retries lost members, see
``swim/healing.py``.
Read next: ``node.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.protocols.hyparview.messages import Neighbor

if TYPE_CHECKING:
    from p2pkit.protocols.hyparview.node import HyParView


def rounds_to_wait(others: int) -> int:
    """Return how many rounds to wait for shuffles from all of `others` nodes.

    In a clique nearly every walk passes us; otherwise some start far away.
    """
    return max(4, others * (others - 2))


class Healing:
    """Detects peers in another component of the overlay, and reconnects to them."""

    def __init__(self, node: HyParView) -> None:
        self.node, self.config, self.views = node, node.config, node.views
        self.lost: dict[Address, float] = {}  # time of loss, oldest first
        # The round in which each origin's shuffle last arrived, oldest first
        self.origins: dict[Address, int] = {}
        self.round = 0
        # In a large overlay, even a ring, a walk can reach at least this many nodes.
        self.max_origins = 2 * (self.config.active_walk + 1)

    def record_lost(self, peer: Address) -> None:
        """Record a neighbor whose link broke, evicting the oldest record if full."""
        if peer in self.views.active:
            self.lost.pop(peer, None)
            self.lost[peer] = self.node.ctx.now()
            if len(self.lost) > self.config.max_lost:
                del self.lost[next(iter(self.lost))]

    def record_origin(self, origin: Address) -> None:
        """Record the origin of a shuffle, which proves a path from it to us."""
        self.origins.pop(origin, None)
        self.origins[origin] = self.round
        if len(self.origins) > self.max_origins:
            del self.origins[next(iter(self.origins))]

    def reconnect(self) -> None:
        """Send a neighbor request to one lost or cut-off peer; called each round."""
        self.round += 1
        oldest_s = self.node.ctx.now() - self.config.forget_s
        for peer, since_s in list(self.lost.items()):
            if peer in self.views.active or since_s < oldest_s:
                del self.lost[peer]
        repair = self.node.repair
        if not (repair.is_on and self.config.max_lost):
            return
        apart = [
            one for one in (*self.lost, *self.isolated()) if one not in repair.pending
        ]
        if apart and len(repair.pending) <= self.views.free_slots:
            repair.ask(self.views.choose(apart), Neighbor(urgent=True))

    def isolated(self) -> list[Address]:
        """Return passive peers outside our component, if we seem to be partitioned."""
        if self.config.active < 2:  # components can only be pairs
            return []
        for others in range(self.max_origins):
            since = self.round - rounds_to_wait(others)
            if since < 1:
                break
            lately = [one for one, last in self.origins.items() if last >= since]
            island = {*self.views.active, *lately}
            if len(island) <= others:
                return [one for one in self.views.passive if one not in island]
        return []
