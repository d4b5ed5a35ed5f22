"""HyParView: a membership protocol that survives the failure of most nodes.

What it shows: each node keeps connections to five peers (the active view) and knows
thirty more (the passive view). The active views form nearly a random regular graph;
when a link breaks, a passive peer replaces it.

Source: J. Leitao, J. Pereira, L. Rodrigues, "HyParView: a membership protocol for
reliable gossip-based broadcast", DSN 2007.
Read next: ``joining.py``, ``repair.py``; for broadcast, `FloodBroadcast` below, then
the ``plumtree`` package.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Annotated, Any, ClassVar

import msgspec
from msgspec import Meta

from p2pkit.core import (
    NO_TIMER,
    Address,
    Contact,
    Delivered,
    Dropped,
    Edge,
    Links,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
    RemoteProtocolError,
    StreamContext,
    message_id,
    require_payload,
)
from p2pkit.core.delivery import MAX_HOPS, next_hop
from p2pkit.protocols._saved import load
from p2pkit.protocols._seen import NONCE_BYTES, Seen
from p2pkit.protocols.hyparview import messages as m
from p2pkit.protocols.hyparview.joining import Joining
from p2pkit.protocols.hyparview.messages import HyParViewConfig
from p2pkit.protocols.hyparview.repair import Healing, Repair

# Shuffling: the periodic exchange of passive peers.
#
# What it shows: the passive view must be a fresh sample of the whole overlay, or it
# holds only dead peers when it is needed. So each node sends some of its peers on a
# random walk, and receives as many from the node where it ends. Source: J. Leitao, J.
# Pereira, L. Rodrigues, "HyParView", DSN 2007, section 4.4. Read next: `HyParView`
# below, which combines the parts.


class Shuffler:
    """A node's periodic exchange of peer samples, to refresh its passive view."""

    def __init__(self, node: HyParView) -> None:
        self.node = node
        self.config = node.config
        self.views = node.views
        self.answered = 0  # since our last shuffle
        self.sent: list[Address] | None = None  # the offer of our pending shuffle
        self._timer = NO_TIMER

    def start(self) -> None:
        """Schedule the next shuffle, up to 10 % early to desynchronize nodes."""
        self.stop()
        delay_s = self.config.shuffle_s * (1.0 - 0.1 * self.node.ctx.rng.random())
        self._timer = self.node.ctx.after(delay_s, self._on_round)

    def stop(self) -> None:
        self._timer.cancel()

    def shuffle(self) -> None:
        """Send some of our peers on a random walk."""
        self.answered = 0
        views = self.views
        if not views.active:
            return
        peer = views.choose(views.active)
        me = self.node.ctx.me.address
        self.sent = views.sample(views.passive, self.config.shuffle_passive)
        others = [neighbor for neighbor in views.active if neighbor != peer]
        active = views.sample(others, self.config.shuffle_active)
        offer = (me, *active, *self.sent)
        self.node.links.send(peer, m.Shuffle(me, self.config.active_walk, offer))

    def on_shuffle(self, sender: Address, message: m.Shuffle) -> None:
        """Forward a shuffle, or exchange peers if its walk ends here."""
        self._check_size(message.offer)
        if message.ttl > self.config.active_walk:
            raise RemoteProtocolError("walk ttl above the limit")
        self.answered += 1
        if self.answered > self.config.max_shuffles:
            raise RemoteProtocolError("too many shuffles")
        self.node.healing.record_origin(message.origin)
        ends = (sender, message.origin)
        others = [peer for peer in self.views.active if peer not in ends]
        if message.ttl and others:
            further = m.Shuffle(message.origin, message.ttl - 1, message.offer)
            self.node.links.send(self.node.ctx.rng.choice(others), further)
        elif message.origin != self.node.ctx.me.address:
            reply = self.views.sample(self.views.passive, len(message.offer))
            self.node.links.send(message.origin, m.ShuffleReply(tuple(reply)))
            self._integrate(message.offer, reply)

    def on_shuffle_reply(self, _: Address, message: m.ShuffleReply) -> None:
        """Add the peers in a shuffle reply to the passive view."""
        self._check_size(message.offer)
        if self.sent is None:
            raise RemoteProtocolError("unsolicited response")
        sent, self.sent = self.sent, None
        self._integrate(message.offer, sent)

    def _integrate(self, offer: Sequence[Address], sent: list[Address]) -> None:
        """Add new peers to the passive view, first evicting those that we sent."""
        for peer in offer:
            self.views.add_passive(peer, sent)

    def _check_size(self, offer: Sequence[Address]) -> None:
        if len(offer) > 1 + self.config.shuffle_active + self.config.shuffle_passive:
            raise RemoteProtocolError("oversized shuffle")

    def _on_round(self) -> None:
        self.start()
        self.node.look_after()


# Flooding: each node forwards a new message to all neighbors but the sender.
#
# What it shows: the simplest broadcast. With n nodes and E links it costs exactly ``2 E
# - n + 1`` messages, of which only ``n - 1`` are needed.
# Source: J. Leitao, J. Pereira, L. Rodrigues, "HyParView", DSN 2007, section 4.6.
# Read next: ``plumtree/node.py``, which sends the payload along a tree instead.


class Flooded(Message, frozen=True):
    """A broadcast message; `hops` counts the links that it has crossed."""

    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]
    hops: Annotated[int, Meta(ge=1, le=MAX_HOPS)]
    payload: bytes


def warn_if_isolated(node: HyParView) -> None:
    """Report a message published by a node that has peers, but no link to any."""
    if not node.views.active and (node.views.passive or node.views.had_neighbors):
        what = "a message that it published while it had no neighbor"
        node.ctx.emit(Dropped(what, "publish again once it has rejoined"))


class FloodBroadcast:
    """Broadcast over the active view."""

    def __init__(self, node: HyParView) -> None:
        self.node = node
        self.config = node.config
        self.seen = Seen(node.ctx, node.config.memory)

    def publish(self, payload: bytes) -> bytes:
        """Broadcast `payload` to all nodes; return the id of the message."""
        require_payload(payload, self.config.max_payload_bytes)
        warn_if_isolated(self.node)
        return self._spread(Flooded(self.seen.next_nonce(), 1, payload), None)

    def receive(self, sender: Address, message: Flooded) -> None:
        """Deliver and forward a message unless it is a duplicate."""
        if len(message.payload) > self.config.max_payload_bytes:
            raise RemoteProtocolError("oversized payload")
        self._spread(message, sender)

    def on_up(self, peer: Address) -> None:
        """Do nothing: flooding keeps no per-neighbor state."""

    on_down = on_up

    def stop(self) -> None:
        """Do nothing: there are no timers."""

    def _spread(self, message: Flooded, sender: Address | None) -> bytes:
        number = message_id("", message.nonce, message.payload)
        if self.seen.is_duplicate(number, message.nonce):
            return number
        self.seen.add(number, message.nonce)
        hops = message.hops if sender is not None else 0
        self.node.ctx.emit(Delivered(number, sender, hops))
        further = Flooded(message.nonce, next_hop(hops), message.payload)
        for peer in self.node.views.active:
            if peer != sender:
                self.node.links.send(peer, further)
        return number


class HyParView(Protocol):
    """A HyParView node: partial-view membership, with broadcast by flooding.

    A subclass may replace `Spreading`, which receives the neighbors' non-membership
    messages and is notified when neighbors come and go.
    """

    codec: ClassVar[MsgpackCodec] = m.codec_with(Flooded)
    carrier = "stream"
    topology = None  # it discovers peers itself
    Config: ClassVar[type[HyParViewConfig]] = HyParViewConfig
    Spreading: ClassVar[type[Any]] = FloodBroadcast

    def __init__(
        self, ctx: StreamContext, config: HyParViewConfig | None = None
    ) -> None:
        self.ctx = ctx
        self.config = self.Config.of(config)
        self.links = Links(ctx, self._on_lost, self.config.max_links)
        self.spreading = self.Spreading(self)
        self.views = Views(self)
        self.joining = Joining(self)
        self.repair = Repair(self)
        self.shuffling = Shuffler(self)
        self.healing = Healing(self)
        self._handlers: dict[type, Callable[[Address, Any], None]] = {
            m.Join: self.joining.on_join,
            m.ForwardJoin: self.joining.on_forward_join,
            m.Neighbor: self.repair.on_neighbor,
            m.NeighborReply: self.repair.on_neighbor_reply,
            m.Disconnect: self.repair.on_disconnect,
            m.Shuffle: self.shuffling.on_shuffle,
            m.ShuffleReply: self.shuffling.on_shuffle_reply,
        }
        self.saved_peers: list[Address] = []  # peers saved before a restart

    def on_connected(self, stream: Address) -> None:
        """Handle a stream that has opened."""
        self.links.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that has closed or could not be opened."""
        self.links.on_closed(stream)

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; calls never overlap."""
        sender = self.links.sender(stream, message)
        if sender is not None:
            self._dispatch(sender, message)

    def _dispatch(self, sender: Address, message: Any) -> None:
        handler = self._handlers.get(type(message))
        if handler is not None:
            handler(sender, message)
        elif sender in self.views.active:
            self.spreading.receive(sender, message)
        else:
            raise RemoteProtocolError("message from a non-neighbor")

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Join through any of these contacts; resolves to the number of neighbors."""
        operation: Operation[int] = Operation("bootstrap", began_s=self.ctx.now())
        known = dict.fromkeys([*contacts, *self.saved_peers])
        self.healing.rejoiner.start(known)
        self.joining.start(list(known), operation)
        self.shuffling.start()
        return operation

    def maintain(self) -> Operation[int]:
        """Shuffle and look for neighbors now; resolves to the number of neighbors.

        A node with few known peers also rejoins, since it may be in a small isolated
        group.
        """
        operation: Operation[int] = Operation("maintain", began_s=self.ctx.now())
        self.look_after()
        self.healing.rejoiner.retry()
        if len(self.views.passive) < self.config.passive:
            self.joining.restart()
        # Replies are not guaranteed, so report the state after one timeout.
        wait_s = self.config.answer_s
        self.ctx.after(wait_s, lambda: operation.finish(len(self.views.active)))
        return operation

    def broadcast(self, payload: bytes) -> bytes:
        """Send `payload` to every node; return the id of the message."""
        number: bytes = self.spreading.publish(payload)
        return number

    def switch_repair(self, on: bool) -> None:
        """Turn the replacement of lost neighbors on or off, to show its effect."""
        self.repair.is_on = on

    def look_after(self) -> None:
        """Close idle links, shuffle, refill the active view, and check for a split."""
        self.joining.join_count = 0
        self.links.close_idle({*self.views.active, *self.repair.pending})
        self.shuffling.shuffle()
        self.repair.begin()
        self.healing.reconnect()

    def neighbors(self) -> Iterator[Edge]:
        """Yield the peers of both views, identified by address rather than id."""
        views = (("active", self.views.active), ("passive", self.views.passive))
        for kind, view in views:
            for peer in view:
                yield Edge(kind, Contact(0, peer))

    def inspect(self) -> dict[str, Any]:
        """Return both views, the open links, pending requests and lost peers."""
        return {
            "active": list(self.views.active),
            "passive": list(self.views.passive),
            "links": list(self.links),
            "asked": list(self.repair.pending),
            "lost": list(self.healing.rejoiner.lost),
            "sizes": (self.config.active, self.config.passive),
        }

    def save(self) -> bytes:
        """Return the peers of both views and the lost ones, for a restart."""
        lost = self.healing.rejoiner.lost
        return msgspec.json.encode([*self.views.active, *self.views.passive, *lost])

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned: peers to join through."""
        self.saved_peers = load(saved, list[m.PeerAddress], msgspec.json.decode)

    def stop(self) -> None:
        """Notify the neighbors, close every link and cancel the timers."""
        for part in (self.joining, self.shuffling, self.repair, self.spreading):
            part.stop()
        self.healing.rejoiner.stop()
        self.links.stop()

    def _on_lost(self, peer: Address) -> None:
        self.repair.on_failure(peer)


class Views:
    """The two partial views of one node: the active view and the passive view.

    Messages travel over the active view. It is small and symmetric, and each of its
    peers has an open stream. The passive view is larger, needs no connections, and
    supplies replacements (algorithm 1 of the paper).

    `on_up` and `on_down` of the node's broadcast layer, `spreading`, are called when a
    peer enters or leaves the active view.
    """

    def __init__(self, node: HyParView) -> None:
        self.ctx = node.ctx
        self.links = node.links
        self.config: HyParViewConfig = node.config
        # Dicts, not sets: iteration order affects messages and must be deterministic.
        self.active: dict[Address, None] = {}
        self.passive: dict[Address, None] = {}
        self.had_neighbors = False
        self._on_up, self._on_down = node.spreading.on_up, node.spreading.on_down

    @property
    def free_slots(self) -> int:
        """The number of free slots in the active view."""
        return self.config.active - len(self.active)

    def add_active(self, peer: Address) -> None:
        """Add a connected peer to the active view, evicting a random one if full."""
        if peer in self.active or peer not in self.links:
            return
        if self.free_slots <= 0:
            self.disconnect(self.choose(self.active))
        self.passive.pop(peer, None)
        self.active[peer] = None
        self.had_neighbors = True
        self._on_up(peer)

    def disconnect(self, peer: Address) -> None:
        """Send a peer `Disconnect` and move it to the passive view."""
        self.links.send(peer, m.Disconnect())
        self.links.close(peer)
        self.remove_active(peer)
        self.add_passive(peer)

    def remove_active(self, peer: Address) -> None:
        """Remove a peer from the active view, if present."""
        if peer in self.active:
            del self.active[peer]
            self._on_down(peer)

    def add_passive(self, peer: Address, sent: Iterable[Address] = ()) -> None:
        """Add a peer to the passive view, evicting another if it is full.

        Our own address and peers already in a view are ignored. The peers in `sent` are
        evicted first, because another node now knows them.
        """
        if peer == self.ctx.me.address or peer in self.active or peer in self.passive:
            return
        if len(self.passive) >= self.config.passive:
            gone = next((offered for offered in sent if offered in self.passive), None)
            del self.passive[gone or self.choose(self.passive)]
        self.passive[peer] = None

    def forget(self, peer: Address) -> None:
        """Remove an unreachable peer from both views."""
        self.remove_active(peer)
        self.passive.pop(peer, None)

    def choose(self, view: Iterable[Address]) -> Address:
        """Return a random peer of a nonempty view."""
        return self.ctx.rng.choice(list(view))

    def sample(self, view: Iterable[Address], count: int) -> list[Address]:
        """Return up to `count` random peers of a view."""
        peers = list(view)
        return self.ctx.rng.sample(peers, min(count, len(peers)))
