"""Repair: a node that loses a neighbor tries the peers of its passive view in turn.

What it shows: a broken connection signals a failure at once, so no heartbeats are
needed, and a node that has lost most of its peers reconnects within a few round trips.
A node with neighbors may be refused; an isolated one must be accepted, and the peer
that it displaces finds another neighbor.
Source: J. Leitao, J. Pereira, L. Rodrigues, "HyParView", DSN 2007, section 4.3.
Differences: two nodes that ask each other simultaneously both accept; a slot is
reserved for a pending request; after several refusals we wait for a shuffle to bring
new peers. As in the paper, a peer that hangs with its connections open is not detected.
Read next: ``node.py``.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.core import Address, RemoteProtocolError, Timer
from p2pkit.protocols.hyparview.messages import (
    Disconnect,
    Join,
    Neighbor,
    NeighborReply,
)

if TYPE_CHECKING:
    from p2pkit.protocols.hyparview.node import HyParView

MAX_ASKED = 16
"""Maximum pending requests: a forged walk must not make us contact many peers."""


class Repair:
    """Refills a node's active view by sending neighbor requests."""

    def __init__(self, node: HyParView) -> None:
        self.node, self.config, self.views = node, node.config, node.views
        self.is_on = True
        self.asked: dict[Address, tuple[Join | Neighbor, Timer]] = {}
        self._tried: set[Address] = set()
        self._refusals = 0

    def ask(self, peer: Address, message: Join | Neighbor) -> None:
        """Send a peer a join or neighbor request."""
        if peer in self.asked:
            return
        if len(self.asked) >= MAX_ASKED and not isinstance(message, Join):
            raise RemoteProtocolError("too many peers to call")
        timer = self.node.ctx.after(
            self.config.answer_s, partial(self.on_failure, peer)
        )
        self.asked[peer] = message, timer
        self.node.links.send(peer, message)

    def begin(self) -> None:
        """Restart the search for neighbors: peers that refused may have a free slot."""
        self._tried.clear()
        self._refusals = 0
        self.seek()

    def seek(self) -> None:
        """Ask a passive peer, if a slot is free and not reserved by another request."""
        if not self.is_on or self.views.room <= len(self.asked):
            return
        spare = [one for one in self.views.passive if one not in self._tried]
        if spare and self._refusals < self.config.refusals:
            peer = self.node.ctx.rng.choice(spare)
            self._tried.add(peer)
            self.ask(peer, Neighbor(urgent=not self.views.active))
        elif not self.views.active and not self.asked and self.node.joining.contacts:
            self.node.joining.again()

    def handlers(self) -> dict[type, Callable[[Address, Any], None]]:
        return {
            Neighbor: self.on_neighbor,
            NeighborReply: self.on_neighbor_reply,
            Disconnect: self.on_disconnect,
        }

    def on_neighbor(self, peer: Address, message: Neighbor) -> None:
        """Accept a neighbor if it is isolated or we have a free slot."""
        views = self.views
        free = views.room > len(self.asked) or (views.room > 0 and peer in self.asked)
        accepted = message.urgent or free or peer in views.active
        self.node.links.send(peer, NeighborReply(accepted))
        if accepted:
            self.views.admit(peer)

    def on_neighbor_reply(self, peer: Address, message: NeighborReply) -> None:
        """Link to a peer that accepted; after a refusal, try another."""
        if peer not in self.asked:
            raise RemoteProtocolError("answer to no question")
        question, timer = self.asked.pop(peer)
        timer.cancel()
        if message.accepted:
            self._on_accepted(peer, question)
        else:
            self._refusals += 1
        self._go_on(peer, question)

    def on_disconnect(self, peer: Address, _: Disconnect) -> None:
        """Move a former neighbor to the passive view, and look for another."""
        if peer not in self.views.active:
            raise RemoteProtocolError("goodbye of a stranger")
        self.node.links.close(peer)
        self.views.leave(peer)
        self.views.keep(peer)
        self.begin()

    def on_failure(self, peer: Address) -> None:
        """Remove a failed or unresponsive peer, and replace it if needed."""
        was_active = peer in self.views.active
        question, timer = self.asked.pop(peer, (None, None))
        if timer is not None:
            timer.cancel()
        self.node.links.close(peer)
        self.views.forget(peer)
        if was_active:
            self.node.joining.on_settled(peer)
            self.begin()
        elif question is not None:
            self._go_on(peer, question)

    def stop(self) -> None:
        for _, timer in self.asked.values():
            timer.cancel()
        self.asked.clear()

    def _on_accepted(self, peer: Address, question: Join | Neighbor) -> None:
        urgent = isinstance(question, Join) or question.urgent
        if urgent or self.views.room > 0 or peer in self.views.active:
            self.views.admit(peer)
        else:
            self.views.dismiss(peer)  # the slot was filled in the meantime

    def _go_on(self, peer: Address, question: Join | Neighbor) -> None:
        self.node.joining.on_settled(peer)
        if not isinstance(question, Join):
            self.seek()
