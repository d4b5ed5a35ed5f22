"""Joining: random walks carry a new node's request, and it links where they end.

What it shows: the contact accepts the new node at once, and starts a random walk
through each of its neighbors. So the new node gets links all over the overlay, and a
well-known contact does not end up linked to every node.
Source: J. Leitao, J. Pereira, L. Rodrigues, "HyParView", DSN 2007, section 4.2.
Differences: a join is acknowledged; unused contacts enter the passive view; joins are
jittered, since nodes that join through one contact at once would evict each other.
Read next: ``repair.py``.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from p2pkit.core import (
    NO_TIMER,
    Address,
    Joined,
    Operation,
    PeerUnreachable,
    RemoteProtocolError,
    format_address,
)
from p2pkit.protocols.hyparview import messages

if TYPE_CHECKING:
    from p2pkit.protocols.hyparview.node import HyParView


class Joining:
    """The join protocol of one node, as a newcomer and as a contact."""

    def __init__(self, node: HyParView) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.views = node.views
        self.contacts: list[Address] = []  # bootstrap contacts, kept for rejoining
        self.operation: Operation[int] | None = None
        self.join_count = 0  # joins since our last shuffle
        self._untried: list[Address] = []
        self._asked: Address | None = None  # the contact whose reply is pending
        self._timer = NO_TIMER

    def start(self, contacts: Sequence[Address], operation: Operation[int]) -> None:
        """Try the contacts one at a time until one accepts us."""
        self.contacts = [
            contact for contact in contacts if contact != self.ctx.me.address
        ]
        self.operation = operation
        self.restart()

    def restart(self) -> None:
        """Restart the join with all contacts, after a random delay."""
        self._untried = list(self.contacts)
        self.stop()
        delay_s = self.config.join_jitter_s * self.ctx.rng.random()
        self._timer = self.ctx.after(delay_s, self.try_next)

    def try_next(self) -> None:
        """Try the next contact; if none is left, start alone or fail the join."""
        if self._untried and not self.views.active:
            self._asked = self._untried.pop(0)
            self.node.repair.ask(self._asked, messages.Join())
        elif self.views.active or not self.contacts:
            self.finish()
        elif self.operation is not None:
            where = ", ".join(map(format_address, self.contacts))
            reason = f"no node answers at {where}: check that it runs there"
            operation, self.operation = self.operation, None
            operation.fail(PeerUnreachable(reason))

    def on_request_end(self, peer: Address) -> None:
        """Continue the join once the contact has replied to a request or failed."""
        if peer == self._asked:
            self._asked = None
            self.try_next()

    def finish(self) -> None:
        """Complete the join, and add the unused contacts to the passive view."""
        for contact in self.contacts:
            self.views.add_passive(contact)
        if self.operation is not None:
            operation, self.operation = self.operation, None
            self.ctx.emit(Joined(len(self.views.active)))
            operation.finish(len(self.views.active))

    def stop(self) -> None:
        self._timer.cancel()

    def on_join(self, newcomer: Address, _: messages.Join) -> None:
        """Accept a new node, and send a `ForwardJoin` to every other neighbor."""
        self._count_join()
        self.views.add_active(newcomer)
        self.node.links.send(newcomer, messages.NeighborReply(accepted=True))
        for peer in self.views.active:
            if peer != newcomer:
                forward = messages.ForwardJoin(newcomer, self.config.active_walk)
                self.node.links.send(peer, forward)

    def on_forward_join(self, sender: Address, message: messages.ForwardJoin) -> None:
        """Forward a `ForwardJoin`, or link to the new node if the walk ends here."""
        if message.ttl > self.config.active_walk:
            raise RemoteProtocolError("walk ttl above the limit")
        self._count_join()
        newcomer = message.newcomer
        ttl = message.ttl
        views = self.views
        if ttl == self.config.passive_walk:
            views.add_passive(newcomer)
        others = [peer for peer in views.active if peer not in (sender, newcomer)]
        if ttl and others:
            peer = self.ctx.rng.choice(others)
            self.node.links.send(peer, messages.ForwardJoin(newcomer, ttl - 1))
        elif newcomer != self.ctx.me.address and newcomer not in views.active:
            self.node.repair.ask(newcomer, messages.Neighbor(urgent=True))

    def _count_join(self) -> None:
        self.join_count += 1
        if self.join_count > self.config.max_joins:
            raise RemoteProtocolError("too many joins")
