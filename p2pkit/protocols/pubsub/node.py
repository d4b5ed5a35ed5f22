"""The base of all publish/subscribe routers: neighbors, topics and seen messages.

What it shows: routers differ only in where they forward a message. A node announces its
topics to its neighbors, and knows nothing beyond that.
Source: the libp2p specification of publish and subscribe.
Read next: ``direct.py``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, ClassVar

import msgspec

from p2pkit.core import (
    NO_TIMER,
    Address,
    Contact,
    Context,
    Delivered,
    Dropped,
    Edge,
    Joined,
    Links,
    LocalProtocolError,
    MsgpackCodec,
    Operation,
    PeerUnreachable,
    Protocol,
    Recent,
    RemoteProtocolError,
    StreamContext,
    message_id,
    require_payload,
)
from p2pkit.core.delivery import require_topic
from p2pkit.core.events import PassedOn
from p2pkit.protocols._saved import load
from p2pkit.protocols._seen import Seen
from p2pkit.protocols.pubsub import messages as m
from p2pkit.protocols.pubsub.messages import PubSubConfig, Subscriptions
from p2pkit.protocols.rejoining import Rejoiner

NO_SUBSCRIBER = Dropped(
    "a message that it published: no connected neighbor subscribes to the topic",
    "subscribe first and wait for that to arrive, or choose a denser topology",
)
TOO_MANY_TOPICS = Dropped("a neighbor's subscription", "raise max_topics")


class PubSub(Protocol):
    """The base class of pub/sub routers; subclasses pick recipients in `spread`."""

    codec: ClassVar[MsgpackCodec] = m.FLOODSUB_CODEC
    carrier: ClassVar[str] = "stream"
    topology: ClassVar[str | None] = None  # a few contacts for each node
    Config: ClassVar[type[PubSubConfig]] = PubSubConfig

    def __init__(self, ctx: StreamContext, config: PubSubConfig | None = None) -> None:
        self.ctx = ctx
        self.config = self.Config.of(config)
        self.links = Links(ctx, self._on_down, self.config.max_links, self._on_up)
        self.dialing = Dialer(ctx, self.links, self.config)
        self.seen = SeenCache(ctx, self.config.seen_s, self.config.memory)
        self.topics = Topics(self.links, self.config.max_topics)

    def on_connected(self, stream: Address) -> None:
        """Handle a stream that has opened."""
        self.links.on_connected(stream)

    def on_closed(self, stream: Address) -> None:
        """Handle a stream that has closed or could not be opened."""
        self.links.on_closed(stream)

    def receive(self, stream: Address, message: Any) -> None:
        """Handle one message; calls never overlap."""
        sender = self.links.sender(stream, message)
        if sender is not None and isinstance(message, m.Peers):
            self.dialing.on_peers(message)
        elif sender is not None:
            self.hear(sender, message)

    def hear(self, sender: Address, message: m.Publish | m.Subscriptions) -> None:
        """Handle one message from a neighbor."""
        if isinstance(message, m.Publish):
            self._on_publish(sender, message)
        else:
            self.topics.on_subscriptions(sender, message)
            self.dialing.on_dial_result(sender)  # only now can we publish to it

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[int]:
        """Connect to these neighbors; resolves to the number connected."""
        return self.dialing.start(contacts)

    def maintain(self) -> Operation[int]:
        """Redial disconnected neighbors; resolves to the number connected."""
        return self.dialing.dial("maintain")

    def subscribe(self, topic: str) -> None:
        """Subscribe to a topic."""
        require_topic(topic)
        self.topics.subscribe(topic)

    def unsubscribe(self, topic: str) -> None:
        """Unsubscribe from a topic."""
        self.topics.unsubscribe(topic)

    def publish(self, topic: str, payload: bytes) -> bytes:
        """Send `payload` to the subscribers of a topic; return the message's id."""
        require_topic(topic)
        require_payload(payload, self.config.max_payload_bytes)
        has_peers = self.dialing.contacts or self.topics.had_neighbors
        if has_peers and not any(self.topics.peers(topic)):
            self.ctx.emit(NO_SUBSCRIBER)
        nonce = self.seen.next_nonce()
        number = message_id(topic, nonce, payload)
        self.seen.add(number, nonce)
        if topic in self.topics.subscribed:
            self.ctx.emit(Delivered(number, None, topic=topic))
        else:
            self.ctx.emit(PassedOn(number, None))
        self.spread(number, m.Publish(topic, nonce, 1, payload), None)
        return number

    def spread(self, number: bytes, message: m.Publish, sender: Address | None) -> None:
        """Forward a message; `sender` is None at the publisher."""
        raise NotImplementedError

    def neighbors(self) -> Iterator[Edge]:
        """Yield the linked peers."""
        return (Edge("link", Contact(0, peer)) for peer in self.links)

    def inspect(self) -> dict[str, Any]:
        """Return our topics, and those of each neighbor."""
        topics = self.topics
        return {"topics": [*topics.subscribed], "neighbors": [*topics.by_peer.items()]}

    def save(self) -> bytes:
        """Return our topics and the neighbors to link to."""
        state = SavedState([*self.topics.subscribed], self.dialing.contacts)
        return msgspec.json.encode(state)

    def restore(self, saved: bytes) -> None:
        """Restore the subscriptions and neighbors that `save` returned."""
        state = load(saved, SavedState, msgspec.json.decode)
        for topic in state.topics:
            self.subscribe(topic)
        self.dialing.saved_peers = state.neighbors

    def stop(self) -> None:
        """Close every link and cancel the timers."""
        self.dialing.stop()
        self.links.stop()

    def on_lost(self, peer: Address) -> None:
        """Handle the loss of a neighbor; a hook for subclasses."""

    def on_invalid(self, sender: Address, message: m.Publish) -> None:
        """Handle an invalid message; a hook for subclasses."""

    def on_duplicate(self, sender: Address, number: bytes, message: m.Publish) -> None:
        """Handle a duplicate message; a hook for subclasses."""

    def _on_publish(self, sender: Address, message: m.Publish) -> None:
        if len(message.payload) > self.config.max_payload_bytes:
            self.on_invalid(sender, message)
            raise RemoteProtocolError("oversized payload")
        if message.topic not in self.topics.subscribed:
            raise RemoteProtocolError("topic not subscribed")
        number = message_id(message.topic, message.nonce, message.payload)
        if self.seen.is_duplicate(number, message.nonce):
            self.on_duplicate(sender, number, message)
            return
        self.seen.add(number, message.nonce)
        self.ctx.emit(Delivered(number, sender, message.hops, message.topic))
        self.spread(number, message, sender)

    def _on_up(self, peer: Address) -> None:
        self.topics.on_up(peer)

    def _on_down(self, peer: Address) -> None:
        if peer in self.topics.by_peer:  # a link broke; otherwise a dial failed
            self.dialing.rejoiner.on_lost(peer)
        self.topics.on_down(peer)
        self.dialing.on_dial_result(peer)
        self.on_lost(peer)


class SavedState(msgspec.Struct, frozen=True):
    """A node's persistent state: its topics and the neighbors to connect to."""

    topics: list[str]
    neighbors: list[Address]


class Topics:
    """The subscriptions of one node and of its neighbors."""

    def __init__(self, links: Links, limit: int) -> None:
        self.links = links
        self.limit = limit
        self.had_neighbors = False
        self.subscribed: dict[str, None] = {}
        self.by_peer: dict[Address, dict[str, None]] = {}

    def peers(self, topic: str) -> Iterator[Address]:
        """Yield the neighbors that are subscribed to a topic."""
        return (peer for peer, topics in self.by_peer.items() if topic in topics)

    def subscribe(self, topic: str) -> None:
        """Subscribe to a topic, and notify every neighbor."""
        if topic in self.subscribed:
            return
        if len(self.subscribed) >= self.limit:
            reason = f"a node has at most {self.limit} topics: raise max_topics"
            raise LocalProtocolError(reason)
        self.subscribed[topic] = None
        self._send_to_all(Subscriptions(add=(topic,)))

    def unsubscribe(self, topic: str) -> None:
        """Unsubscribe from a topic, and notify every neighbor."""
        if topic in self.subscribed:
            del self.subscribed[topic]
            self._send_to_all(Subscriptions(remove=(topic,)))

    def on_subscriptions(self, sender: Address, message: Subscriptions) -> None:
        """Update a neighbor's subscriptions; repeating a topic has no effect."""
        topics = self.by_peer.setdefault(sender, {})
        for topic in message.remove:
            topics.pop(topic, None)
        for topic in message.add:
            if topic not in topics and len(topics) >= self.limit:
                self.links.ctx.emit(TOO_MANY_TOPICS)
                raise RemoteProtocolError("too many topics")
            topics[topic] = None

    def on_up(self, peer: Address) -> None:
        """Send our subscriptions to a new neighbor, even if none: it waits for them."""
        self.by_peer[peer] = {}
        self.had_neighbors = True
        self.links.send(peer, Subscriptions(add=tuple(self.subscribed)))

    def on_down(self, peer: Address) -> None:
        """Remove the subscriptions of a disconnected neighbor."""
        self.by_peer.pop(peer, None)

    def _send_to_all(self, message: Subscriptions) -> None:
        for peer in self.links:
            self.links.send(peer, message)


class SeenCache(Seen):
    """The seen cache: message ids of the last `seconds`, at most `limit` of them.

    An id expires `seconds` after it was first seen, not last: a peer that repeats an
    old message must not keep it in memory forever.
    """

    def __init__(self, ctx: Context, seconds: float, limit: int) -> None:
        super().__init__(ctx, limit)
        self.seconds = seconds
        self._until_s = Recent[bytes, float](limit)

    def __contains__(self, number: object) -> bool:
        while self and next(iter(self._until_s.values())) <= self.ctx.now():
            del self[self._until_s.popitem(last=False)[0]]
        return super().__contains__(number)

    def add(self, number: bytes, nonce: bytes) -> None:
        """Remember a new message for `seconds`."""
        if number not in self:
            super().add(number, nonce)
            self._until_s.put(number, self.ctx.now() + self.seconds)


MIN_LINKS = 6
"""A node replaces lost neighbors while it has fewer: gossipsub's mesh degree."""


class Dialer:
    """Keeps a node's links: redials its contacts, and replaces lost neighbors."""

    def __init__(self, ctx: StreamContext, links: Links, config: PubSubConfig) -> None:
        self.ctx = ctx
        self.links = links
        self.config = config
        self.contacts: list[Address] = []
        self.saved_peers: list[Address] = []  # from before a restart
        self.rejoiner = Rejoiner(
            ctx, links.open, lambda: list(links), is_on=config.rejoin and config.grow
        )
        self._spare = Recent[Address, None](4 * m.MAX_EXCHANGED)  # neighbors' neighbors
        self._shared: list[Address] = []  # our neighbors at the last peer exchange
        self._wanted = 0  # the most links that we had, up to MIN_LINKS
        self._waiting: dict[Address, None] = {}  # dials pending in this round
        self._operation: Operation[int] | None = None
        self._timer = NO_TIMER

    def start(self, contacts: Sequence[Address]) -> Operation[int]:
        """Connect to these neighbors, and to those saved before a restart."""
        known = dict.fromkeys([*contacts, *self.saved_peers])
        known.pop(self.ctx.me.address, None)
        self.contacts = list(known)
        self.links.expect(len(known))  # they have our address and dial us too
        self._schedule_redial()
        return self.dial("bootstrap")

    def dial(self, verb: str) -> Operation[int]:
        """Dial all disconnected contacts; ends when all dials do, or at a timeout."""
        operation: Operation[int] = Operation(verb, began_s=self.ctx.now())
        self._waiting = dict.fromkeys(c for c in self.contacts if c not in self.links)
        self._finish()  # finish the previous round, if it is still in progress
        self._operation = operation
        for peer in list(self._waiting):
            self.links.open(peer)
        if self._waiting:
            self.ctx.after(self.config.dial_s, lambda: self._finish(operation))
        else:
            self._finish()
        return operation

    def on_dial_result(self, peer: Address) -> None:
        """Record that a dial to `peer` has succeeded or failed."""
        self._wanted = max(self._wanted, min(len(self.links), MIN_LINKS))
        if self._waiting.pop(peer, self) is None and not self._waiting:
            self._finish()

    def on_peers(self, message: m.Peers) -> None:
        """Remember a neighbor's neighbors."""
        for peer in message.addresses:
            if peer != self.ctx.me.address:
                self._spare.put(peer, None)

    def stop(self) -> None:
        self.rejoiner.stop()
        self._timer.cancel()

    def _finish(self, only: Operation[int] | None = None) -> None:
        operation = self._operation
        if operation is None or (only is not None and only is not operation):
            return
        self._operation = None
        if self.contacts and not len(self.links):
            reason = f"none of {len(self.contacts)} neighbors answers: check they run"
            operation.fail(PeerUnreachable(reason))
            return
        if operation.verb == "bootstrap":
            self.ctx.emit(Joined(len(self.links)))
        operation.finish(len(self.links))

    def _schedule_redial(self) -> None:
        delay_s = self.config.redial_s * (1.0 - 0.1 * self.ctx.rng.random())
        self._timer = self.ctx.after(delay_s, self._on_round)

    def _on_round(self) -> None:
        self._schedule_redial()
        if self.config.rejoin:
            for peer in self.contacts:
                self.links.open(peer)
        if self.rejoiner.is_on:
            self._replace_lost()

    def _replace_lost(self) -> None:
        """Dial a spare peer per missing link; tell the neighbors if ours changed."""
        linked = list(self.links)
        rng = self.ctx.rng
        spare = [peer for peer in self._spare if peer not in self.links]
        missing = max(0, self._wanted - len(linked))
        for peer in rng.sample(spare, min(missing, len(spare))):
            self.links.open(peer)
        if linked != self._shared:
            self._shared = linked
            some = tuple(rng.sample(linked, min(m.MAX_EXCHANGED, len(linked))))
            for peer in linked:
                self.links.send(peer, m.Peers(some))
