"""Repair: a node that loses a neighbor tries the peers of its passive view in turn.

What it shows: a broken connection signals a failure at once, so no heartbeats are
needed, and a node that has lost most of its peers reconnects within a few round trips.
A node with neighbors may be refused; an isolated one must be accepted, and the peer
that it displaces finds another neighbor.
Source: J. Leitao, J. Pereira, L. Rodrigues, "HyParView", DSN 2007, section 4.3.
Differences: two nodes that ask each other simultaneously both accept; a slot is
reserved for a pending request; after several refusals we wait for a shuffle to bring
new peers. A peer that hangs is noticed only when its stream's send queue overflows.
Read next: ``node.py``.
"""

from functools import partial
from typing import TYPE_CHECKING

from p2pkit.core import Address, RemoteProtocolError, Timer
from p2pkit.protocols.hyparview.messages import (
    Disconnect,
    Join,
    Neighbor,
    NeighborReply,
)
from p2pkit.protocols.rejoining import Rejoiner

if TYPE_CHECKING:
    from p2pkit.protocols.hyparview.node import HyParView

MAX_PENDING = 16
"""Maximum pending requests: a forged walk must not make us contact many peers."""


class Repair:
    """Refills a node's active view by sending neighbor requests."""

    def __init__(self, node: HyParView) -> None:
        self.node = node
        self.config = node.config
        self.views = node.views
        self.is_on = True
        self.pending: dict[Address, tuple[Join | Neighbor, Timer]] = {}
        self._tried: set[Address] = set()
        self._refusals = 0

    def ask(self, peer: Address, message: Join | Neighbor) -> None:
        """Send a peer a join or neighbor request."""
        if peer in self.pending:
            return
        if len(self.pending) >= MAX_PENDING and not isinstance(message, Join):
            raise RemoteProtocolError("too many pending neighbor requests")
        failed = partial(self.on_failure, peer)
        self.pending[peer] = message, self.node.ctx.after(self.config.answer_s, failed)
        self.node.links.send(peer, message)

    def begin(self) -> None:
        """Restart the search for neighbors: peers that refused may have a free slot."""
        self._tried.clear()
        self._refusals = 0
        self.seek()

    def seek(self) -> None:
        """Ask a passive peer to be our neighbor, if an active slot is unreserved."""
        if not self.is_on or self.views.free_slots <= len(self.pending):
            return
        spare = [peer for peer in self.views.passive if peer not in self._tried]
        if spare and self._refusals < self.config.refusals:
            peer = self.node.ctx.rng.choice(spare)
            self._tried.add(peer)
            self.ask(peer, Neighbor(urgent=not self.views.active))
        elif not self.views.active and not self.pending and self.node.joining.contacts:
            self.node.joining.restart()

    def on_neighbor(self, peer: Address, message: Neighbor) -> None:
        """Accept a neighbor if it is isolated or we have a free slot."""
        views = self.views
        free = views.free_slots > (0 if peer in self.pending else len(self.pending))
        accepted = message.urgent or free or peer in views.active
        self.node.links.send(peer, NeighborReply(accepted))
        if accepted:
            self.views.add_active(peer)

    def on_neighbor_reply(self, peer: Address, message: NeighborReply) -> None:
        """Link to a peer that accepted; after a refusal, try another."""
        if peer not in self.pending:
            raise RemoteProtocolError("unsolicited response")
        request, timer = self.pending.pop(peer)
        timer.cancel()
        if message.accepted:
            self.node.healing.rejoiner.forget(peer)
            self._on_accepted(peer, request)
        else:
            self._refusals += 1
        self._after_request(peer, request)

    def on_disconnect(self, peer: Address, _: Disconnect) -> None:
        """Move a former neighbor to the passive view, and look for another."""
        if peer not in self.views.active:
            raise RemoteProtocolError("disconnect from a non-neighbor")
        self.node.links.close(peer)
        self.views.remove_active(peer)
        self.views.add_passive(peer)
        self.begin()

    def on_failure(self, peer: Address) -> None:
        """Remove a failed or unresponsive peer, and replace it if needed."""
        was_active = peer in self.views.active
        request, timer = self.pending.pop(peer, (None, None))
        if timer is not None:
            timer.cancel()
        self.node.links.close(peer)
        self.views.forget(peer)
        if was_active or isinstance(request, Join):
            self.node.healing.record_lost(peer)
        if was_active:
            self.node.joining.on_request_end(peer)
            self.begin()
        elif request is not None:
            self._after_request(peer, request)

    def stop(self) -> None:
        for _, timer in self.pending.values():
            timer.cancel()
        self.pending.clear()

    def _on_accepted(self, peer: Address, request: Join | Neighbor) -> None:
        urgent = isinstance(request, Join) or request.urgent
        if urgent or self.views.free_slots > 0 or peer in self.views.active:
            self.views.add_active(peer)
        else:
            self.views.disconnect(peer)  # the slot was filled in the meantime

    def _after_request(self, peer: Address, request: Join | Neighbor) -> None:
        self.node.joining.on_request_end(peer)
        if not isinstance(request, Join):
            self.seek()


def rounds_to_wait(others: int) -> int:
    """Return how many rounds to wait for shuffles from all of `others` nodes.

    In a clique nearly every walk passes us; otherwise some start far away.
    """
    return max(4, others * (others - 2))


class Healing:
    """Reconnects a split overlay, which repair does not do once all views are full.

    Two signs reveal a split: lost neighbors; and passive peers whose shuffles never
    arrive, while those of the same few peers keep arriving. We send such a peer a
    high-priority request. The nodes that it displaces seek new neighbors, so more links
    come to cross the split. The paper has none of this.
    """

    def __init__(self, node: HyParView) -> None:
        self.node = node
        self.config = node.config
        self.views = node.views
        self.rejoiner = Rejoiner(
            node.ctx,
            self._retry,
            lambda: self.views.active,
            is_on=self.config.rejoin and self.config.max_lost > 0,
            interval_s=self.config.shuffle_s,
            limit=self.config.max_lost,
        )
        self.lost_s = 0.0  # the time of the latest loss
        # The round in which each origin's shuffle last arrived, oldest first
        self.origins: dict[Address, int] = {}
        self.round = 0
        # In a large overlay, even a ring, a walk can reach at least this many nodes.
        self.max_origins = 2 * (self.config.active_walk + 1)

    def record_lost(self, peer: Address) -> None:
        """Record a neighbor or bootstrap node that failed."""
        self.lost_s = self.node.ctx.now()
        self.rejoiner.on_lost(peer)

    def record_origin(self, origin: Address) -> None:
        """Record the origin of a shuffle, which proves a path from it to us."""
        self.origins.pop(origin, None)
        self.origins[origin] = self.round
        if len(self.origins) > self.max_origins:
            del self.origins[next(iter(self.origins))]

    def reconnect(self) -> None:
        """Send a neighbor request to one cut-off peer, if any; called each round."""
        self.round += 1
        if self.rejoiner.is_on and (apart := self.isolated()):
            self._ask(self.views.choose(apart))

    def isolated(self) -> list[Address]:
        """Return passive peers outside our component, if we seem to be partitioned."""
        if self.config.active < 2:  # components can only be pairs
            return []
        for others in range(self.max_origins):
            since = self.round - rounds_to_wait(others)
            if since < 1:
                break
            lately = [origin for origin, last in self.origins.items() if last >= since]
            island = {*self.views.active, *lately}
            if len(island) <= others:
                return [peer for peer in self.views.passive if peer not in island]
        return []

    def _retry(self, peer: Address) -> None:
        if self.node.ctx.now() - self.lost_s > self.config.forget_s:
            self.rejoiner.lost.clear()
        else:
            self._ask(peer)

    def _ask(self, peer: Address) -> None:
        repair = self.node.repair
        has_room = len(repair.pending) < min(self.views.free_slots + 1, MAX_PENDING)
        if repair.is_on and has_room:
            # A new node needs the walks of a join, or this peer is its only neighbor.
            request = Neighbor(urgent=True) if self.views.had_neighbors else Join()
            repair.ask(peer, request)
