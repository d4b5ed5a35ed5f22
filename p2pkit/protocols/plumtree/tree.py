"""One broadcast tree: eager links carry payloads, lazy links only announcements.

What it shows: flooding finds the fastest paths. A node that receives a duplicate prunes
the slower link, and the remaining links form a tree. Pruned links still carry
announcements, so a node that misses an announced message grafts a link back in.
Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
algorithms 1 to 3.
Differs: there is one tree per topic. A leaf that is not subscribed leaves the tree,
as in multicast (RFC 1075), and rejoins when it subscribes or is grafted.
Read next: ``messages.py``, then ``node.py``.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from p2pkit.core import Address
from p2pkit.core.delivery import next_hop
from p2pkit.protocols.plumtree import messages as m

if TYPE_CHECKING:
    from p2pkit.protocols.plumtree.node import Trees


class Tree:
    """One node's state for the tree of one topic.

    `eager`: neighbors that get payloads. `left_peers`: neighbors that left the topic,
    with the time that expires; all others are lazy. `left_until_s`: when this node's
    own leave expires; None while it is part of the tree.
    """

    def __init__(self, trees: Trees, topic: str) -> None:
        self.trees = trees
        self.topic = topic
        self.config = trees.config
        self.ctx = trees.ctx
        self.send = trees.send
        self.eager: dict[Address, None] = dict.fromkeys(trees.active)
        self.left_peers: dict[Address, float] = {}
        self.left_until_s: float | None = None
        self.missing = m.MissingMessages(self)

    @property
    def lazy(self) -> list[Address]:
        """The neighbors that get only announcements."""
        known = self.eager.keys() | self.left_peers.keys()
        return [peer for peer in self.trees.active if peer not in known]

    def on_gossip(self, sender: Address, number: bytes, message: m.Gossip) -> None:
        """Handle a payload: the link that delivers it first becomes eager."""
        if self.trees.seen.is_duplicate(number, message.nonce):
            self.eager.pop(sender, None)
            self.send(sender, m.Prune(self.topic))
            return
        if self.left_until_s is not None and self.ctx.now() < self.left_until_s:
            self.send(sender, m.Leave(self.topic))
            return
        if self.left_until_s is not None:  # our leave has expired: flood again
            self.left_until_s = None
            self.eager = dict.fromkeys(self.trees.active)
            self.left_peers.clear()
        self.left_peers.pop(sender, None)  # a peer that sends a payload has rejoined
        self.eager[sender] = None
        self.trees.deliver(number, message, sender)
        self.push(number, message, sender)
        self._optimize(self.missing.pop(number), message.hops, sender)
        if self.topic not in self.trees.topics and len(self.eager) < 2:
            self._leave()

    def push(self, number: bytes, message: m.Gossip, sender: Address | None) -> None:
        """Send the payload to eager neighbors, and announce it to the lazy ones."""
        for peer in [
            peer for peer, s in self.left_peers.items() if s <= self.ctx.now()
        ]:
            del self.left_peers[peer]
            self.eager[peer] = None
        hops = next_hop(message.hops)
        further = m.Gossip(self.topic, message.nonce, hops, message.payload)
        for peer in self.eager:
            if peer != sender:
                self.send(peer, further)
        for peer in self.lazy:
            if peer != sender:
                self.trees.announce(peer, self.topic, number, further.hops)

    def on_prune(self, sender: Address) -> None:
        """Make the link to `sender` lazy: it gets its payloads from another peer."""
        self.eager.pop(sender, None)

    def on_leave(self, sender: Address) -> None:
        """Stop sending the topic to `sender` for `away_s` seconds."""
        self.eager.pop(sender, None)
        self.left_peers[sender] = self.ctx.now() + self.config.away_s

    def on_graft(self, sender: Address) -> None:
        """Make the link to `sender` eager, and rejoin the tree if we had left."""
        self.left_peers.pop(sender, None)
        self.eager[sender] = None
        if self.left_until_s is not None:
            self.rejoin()

    def rejoin(self) -> None:
        """Rejoin the tree by grafting every neighbor; duplicates will prune links."""
        self.left_until_s = None
        self.graft(self.trees.active)

    def on_ihave(self, sender: Address, number: bytes, hops: int) -> None:
        """Record an announcement; graft if its payload does not arrive in time."""
        if self.left_until_s is None and number not in self.trees.seen:
            self.missing.add(sender, number, hops)

    def on_up(self, peer: Address) -> None:
        """Add a new neighbor as an eager peer."""
        if self.left_until_s is None:
            self.eager[peer] = None

    def on_down(self, peer: Address) -> None:
        """Remove a neighbor; if it was eager, graft the peers that left the topic."""
        was_eager = peer in self.eager
        self.eager.pop(peer, None)
        self.left_peers.pop(peer, None)
        self.missing.forget(peer)
        if was_eager:
            self.graft(self.left_peers)

    def graft(self, peers: Iterable[Address], missing: bytes | None = None) -> None:
        """Make the links to `peers` eager, and request `missing` if given."""
        for peer in [peer for peer in peers if missing or peer not in self.eager]:
            self.left_peers.pop(peer, None)
            self.eager[peer] = None
            self.send(peer, m.Graft(self.topic, missing))

    def _optimize(
        self, announcers: dict[Address, int], hops: int, sender: Address
    ) -> None:
        """Replace the eager link with a lazy one whose path is much shorter in hops."""
        peer = min(announcers, key=announcers.__getitem__, default=None)
        least = self.config.optimize_hops
        if peer is not None and least and hops - announcers[peer] >= least:
            self.graft([peer])
            self.eager.pop(sender, None)
            self.send(sender, m.Prune(self.topic))

    def _leave(self) -> None:
        self.left_until_s = self.ctx.now() + self.config.away_s
        self.eager.clear()
        self.missing.stop()
        for peer in self.trees.active:
            self.send(peer, m.Leave(self.topic))
