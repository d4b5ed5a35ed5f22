"""Partition healing: a split overlay reconnects even though all views are full.

What it shows: repair only fills free slots, so once both sides are full, neither
contacts the other. Two signs reveal a split: neighbors that were lost silently, as in a
partition; and passive peers whose shuffles never arrive, while those of the same few
peers keep arriving. We send one of them a high-priority request. The nodes that it
displaces seek new neighbors, so more links come to cross the split.
Source: the HyParView paper has neither; serf calls the lost, see ``swim/healing.py``.
Read next: ``node.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.protocols.hyparview.messages import Neighbor

if TYPE_CHECKING:
    from p2pkit.protocols.hyparview.node import HyParView


def patience(others: int) -> int:
    """Return in how many rounds the shuffles of so many nodes surely all come by.

    Where all are neighbors nearly every walk does. Elsewhere some start far away.
    """
    return max(4, others * (others - 2))


class Healing:
    """Whom one node takes to be in another part of the overlay, and calls."""

    def __init__(self, node: HyParView) -> None:
        self.node, self.config, self.views = node, node.config, node.views
        self.lost: dict[Address, float] = {}  # and when, the longest ago first
        # In which round the shuffle of each came by last, the longest ago first
        self.heard: dict[Address, int] = {}
        self.round = 0
        # In a large overlay at least so many are a walk away, even if it is a ring.
        self.most_heard = 2 * (self.config.active_walk + 1)

    def note(self, peer: Address) -> None:
        """Remember a neighbor whose link broke; the longest lost makes room."""
        if peer in self.views.active:
            self.lost.pop(peer, None)
            self.lost[peer] = self.node.ctx.now()
            if len(self.lost) > self.config.max_lost:
                del self.lost[next(iter(self.lost))]

    def hear(self, origin: Address) -> None:
        """Remember whose shuffle came by: links lead from there to us."""
        self.heard.pop(origin, None)
        self.heard[origin] = self.round
        if len(self.heard) > self.most_heard:
            del self.heard[next(iter(self.heard))]

    def call(self) -> None:
        """Ask one peer of another part to be a neighbor; once a round."""
        self.round += 1
        oldest_s = self.node.ctx.now() - self.config.forget_s
        for peer, since_s in list(self.lost.items()):
            if peer in self.views.active or since_s < oldest_s:
                del self.lost[peer]
        repair = self.node.repair
        if not (repair.is_on and self.config.max_lost):
            return
        apart = [one for one in (*self.lost, *self.ashore()) if one not in repair.asked]
        if apart and len(repair.asked) <= self.views.room:
            repair.ask(self.views.choose(apart), Neighbor(urgent=True))

    def ashore(self) -> list[Address]:
        """Return the spare peers beyond our island; none if we are not on one."""
        if self.config.active < 2:  # pairs are all that there can be
            return []
        for others in range(self.most_heard):
            since = self.round - patience(others)
            if since < 1:
                break
            lately = [one for one, last in self.heard.items() if last >= since]
            island = {*self.views.active, *lately}
            if len(island) <= others:
                return [one for one in self.views.passive if one not in island]
        return []
