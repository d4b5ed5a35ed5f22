"""Plumtree: broadcast along trees that repair themselves, on a HyParView overlay.

What it shows: a tree costs one payload per node and breaks when any link fails;
flooding costs one per link and survives such failures. Eager and lazy links together
cost what the tree costs, and survive what flooding survives.
Source: J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007.
Differs: recent messages are announced to a new neighbor, as links may change while a
message spreads. The trees need only the neighbors and their up and down events. Their
shared state is bounded: topics, and seen, cached and missing messages.
Read first: the ``hyparview`` package, ``tree.py``.
"""

from collections.abc import Iterable, Iterator
from itertools import islice, takewhile
from typing import Any, ClassVar

import msgspec

from p2pkit.core import (
    Address,
    Contact,
    Delivered,
    Dropped,
    Edge,
    LocalProtocolError,
    MsgpackCodec,
    RemoteProtocolError,
    Timer,
    message_id,
    require_payload,
)
from p2pkit.core.causes import as_queue_worker, current_cause, working_for
from p2pkit.core.delivery import next_hop, require_topic
from p2pkit.core.events import PassedOn
from p2pkit.protocols._saved import load
from p2pkit.protocols._seen import Seen
from p2pkit.protocols.hyparview.messages import codec_with
from p2pkit.protocols.hyparview.node import HyParView, warn_if_isolated
from p2pkit.protocols.plumtree import messages as m
from p2pkit.protocols.plumtree.messages import PlumtreeConfig
from p2pkit.protocols.plumtree.tree import Tree

BROADCAST_TOPIC = ""
"""The topic that all nodes subscribe to: a broadcast is a multicast to it."""

SAVED_TOPICS = b"topics:"
"""Begins the line of subscriptions that precedes HyParView's saved state."""

TOO_MANY_TOPICS = Dropped("a message on one topic too many", "raise max_topics")
TOO_MANY_MISSING = Dropped("the announcement of a missing message", "raise max_missing")
NOT_CACHED = Dropped(
    "a message before a neighbor that missed it could fetch it",
    "raise keep_bytes and memory",
)


class Trees:
    """The trees of one node, by topic."""

    def __init__(self, node: Plumtree) -> None:
        self.node = node
        self.ctx = node.ctx
        self.config = node.config
        self.by_topic: dict[str, Tree] = {}
        self.topics = {BROADCAST_TOPIC: None}  # subscriptions
        self.seen = Seen(node.ctx, node.config.memory)
        self.cache = MessageCache(node.config.keep_bytes, node.config.memory)
        self.announcements = Announcements(node)
        self._used_s: dict[str, float] = {}  # by topic, the least recently used first
        # Neighbors remember for a while that we left a topic, even if we evicted its
        # tree: until when they may, and the trees created since that have not rejoined.
        self._forgotten_until_s = 0.0
        self._unsure: set[str] = set()
        self.send = node.links.send
        self.announce = self.announcements.put

    @property
    def active(self) -> Iterable[Address]:
        """The peers in the active view."""
        return self.node.views.active

    def publish(self, payload: bytes, topic: str = BROADCAST_TOPIC) -> bytes:
        """Send `payload` to the topic's subscribers; return the message id."""
        require_topic(topic)
        require_payload(payload, self.config.max_payload_bytes)
        message = m.Gossip(topic, self.seen.next_nonce(), 0, payload)
        tree = self._own_tree(topic)
        number = message_id(topic, message.nonce, payload)
        warn_if_isolated(self.node)
        self.deliver(number, message, None)
        tree.push(number, message, None)
        return number

    def subscribe(self, topic: str) -> None:
        """Subscribe to a topic, rejoining its tree if necessary."""
        require_topic(topic)
        self._own_tree(topic)
        self.topics[topic] = None

    def unsubscribe(self, topic: str) -> None:
        """Unsubscribe from a topic; the node leaves its tree at the next message."""
        if topic == BROADCAST_TOPIC:
            reason = "a broadcast goes to all nodes: only a topic can be unsubscribed"
            raise LocalProtocolError(reason)
        self.topics.pop(topic, None)

    def receive(
        self, sender: Address, message: m.Gossip | m.IHave | m.Graft | m.Prune | m.Leave
    ) -> None:
        """Handle one message from a neighbor."""
        tree = self._tree(message.topic)
        match message:
            case m.Gossip():
                if len(message.payload) > self.config.max_payload_bytes:
                    raise RemoteProtocolError("oversized payload")
                number = message_id(message.topic, message.nonce, message.payload)
                tree.on_gossip(sender, number, message)
            case m.IHave():
                for number, hops in message.news:
                    tree.on_ihave(sender, number, hops)
            case m.Graft():
                self._rejoin(tree)
                tree.on_graft(sender)
                self._resend(sender, message.missing)
            case m.Prune():
                tree.on_prune(sender)
            case m.Leave():
                tree.on_leave(sender)

    def deliver(self, number: bytes, message: m.Gossip, sender: Address | None) -> None:
        """Cache a new message, and deliver it if subscribed to its topic."""
        self.seen.add(number, message.nonce)
        self.cache.put(number, message, self.ctx.now())
        if message.topic in self.topics:
            self.ctx.emit(Delivered(number, sender, message.hops, message.topic))
        else:
            self.ctx.emit(PassedOn(number, sender, message.hops))

    def check_missing_limit(self) -> None:
        """Raise `RemoteProtocolError` if `max_missing` messages are missing."""
        missing = sum(len(tree.missing) for tree in self.by_topic.values())
        if missing >= self.config.max_missing:
            self.ctx.emit(TOO_MANY_MISSING)
            raise RemoteProtocolError("too many announcements")

    def on_up(self, peer: Address) -> None:
        """Add a new neighbor, and announce recent messages to it.

        A node that changes neighbors while a message spreads may lose the peers that
        would have sent it, and gain peers that have already forwarded it.
        """
        for tree in self.by_topic.values():
            tree.on_up(peer)
        since_s = self.ctx.now() - self.config.recall_s
        for number, message in self.cache.since(since_s):
            known = self.by_topic.get(message.topic)
            if known and known.left_until_s is None:
                self.announce(peer, message.topic, number, next_hop(message.hops))

    def on_down(self, peer: Address) -> None:
        """Remove a departed neighbor from all trees."""
        for tree in self.by_topic.values():
            tree.on_down(peer)
        self.announcements.forget(peer)

    def stop(self) -> None:
        for tree in self.by_topic.values():
            tree.missing.stop()
        self.announcements.stop()

    def _resend(self, peer: Address, number: bytes | None) -> None:
        cached = None if number is None else self.cache.get(number)
        if cached is not None:
            self.send(peer, msgspec.structs.replace(cached, hops=next_hop(cached.hops)))
        elif number in self.seen or (number and len(self.seen) == self.seen.limit):
            self.ctx.emit(NOT_CACHED)

    def _tree(self, topic: str, *, is_needed: bool = False) -> Tree:
        """Return a topic's tree; `is_needed` if this node publishes or subscribes."""
        if topic not in self.by_topic:
            if len(self.by_topic) >= self.config.max_topics:
                self._evict_tree(topic, is_needed)
            self.by_topic[topic] = Tree(self, topic)
            if self.ctx.now() < self._forgotten_until_s:
                self._unsure.add(topic)
        self._used_s.pop(topic, None)
        self._used_s[topic] = self.ctx.now()
        return self.by_topic[topic]

    def _own_tree(self, topic: str) -> Tree:
        """Return the tree to publish or subscribe on, rejoining it if necessary."""
        tree = self._tree(topic, is_needed=True)
        self._rejoin(tree)
        if tree.left_until_s is not None:
            tree.rejoin()
        return tree

    def _rejoin(self, tree: Tree) -> None:
        """Graft all neighbors if they may think that we left before an eviction."""
        if tree.topic in self._unsure:
            self._unsure.remove(tree.topic)
            tree.eager.clear()
            tree.rejoin()

    def _evict_tree(self, topic: str, is_needed: bool) -> None:
        """Make room for `topic`; an evicted tree regrows from the next message."""
        trees = self.by_topic
        now = self.ctx.now()
        config = self.config
        others = [name for name in self._used_s if name not in self.topics]
        idle_since_s = now - config.recall_s - config.graft_s  # no message is under way
        spare = [name for name in others if trees[name].left_until_s is not None]
        spare += [name for name in others if self._used_s[name] < idle_since_s]
        if is_needed or topic == BROADCAST_TOPIC:
            spare += others
        if spare:
            tree = trees.pop(spare[0])
            tree.missing.stop()
            if tree.left_until_s is not None or tree.topic in self._unsure:
                self._forgotten_until_s = now + 2 * config.away_s  # with a margin
            del self._used_s[tree.topic]
            self._unsure.discard(tree.topic)
        elif topic == BROADCAST_TOPIC:
            return  # exceeds the limit by one: every node must get broadcasts
        elif is_needed:
            reason = (
                f"no room for the topic {topic!r} beside {len(trees)} subscribed ones: "
                "unsubscribe from one, or raise max_topics"
            )
            raise LocalProtocolError(reason)
        else:
            self.ctx.emit(TOO_MANY_TOPICS)
            raise RemoteProtocolError("too many topics")


class Plumtree(HyParView):
    """A Plumtree node: epidemic broadcast trees over HyParView membership."""

    codec: ClassVar[MsgpackCodec] = codec_with(
        m.Gossip, m.IHave, m.Graft, m.Prune, m.Leave
    )
    Config = PlumtreeConfig
    Spreading = Trees
    config: PlumtreeConfig
    spreading: Trees

    def subscribe(self, topic: str) -> None:
        """Subscribe to a topic."""
        self.spreading.subscribe(topic)

    def unsubscribe(self, topic: str) -> None:
        """Unsubscribe from a topic."""
        self.spreading.unsubscribe(topic)

    def multicast(self, topic: str, payload: bytes) -> bytes:
        """Send `payload` to the subscribers of a topic; return the message's id."""
        return self.spreading.publish(payload, topic)

    def save(self) -> bytes:
        """Return the subscriptions and the peers, for a restart."""
        topics = msgspec.json.encode([*filter(None, self.spreading.topics)])
        return SAVED_TOPICS + topics + b"\n" + super().save()

    def restore(self, saved: bytes) -> None:
        """Load what `save` returned."""
        if saved.startswith(SAVED_TOPICS):
            topics, _, saved = saved.removeprefix(SAVED_TOPICS).partition(b"\n")
            for topic in load(topics, list[str], msgspec.json.decode):
                self.subscribe(topic)
        super().restore(saved)

    def neighbors(self) -> Iterator[Edge]:
        """Yield eager and lazy links of the broadcast tree, then the views' peers."""
        tree = self.spreading.by_topic.get(BROADCAST_TOPIC)
        if tree is not None:
            for kind, peers in (("eager", tree.eager), ("lazy", tree.lazy)):
                for peer in peers:
                    yield Edge(kind, Contact(0, peer))
        yield from super().neighbors()

    def inspect(self) -> dict[str, Any]:
        """Return the views and, by topic, the links of each tree."""
        trees = {
            topic: {
                "eager": [*tree.eager],
                "lazy": tree.lazy,
                "away": [*tree.left_peers],
            }
            for topic, tree in self.spreading.by_topic.items()
        }
        return {**super().inspect(), "trees": trees, "topics": [*self.spreading.topics]}


class MessageCache:
    """A cache of the newest messages for grafts, bounded by count and by bytes."""

    def __init__(self, max_bytes: int, max_count: int) -> None:
        self.max_bytes = max_bytes
        self.max_count = max_count
        self._messages: dict[bytes, tuple[m.Gossip, float]] = {}  # with arrival time
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._messages)

    def put(self, number: bytes, message: m.Gossip, at_s: float) -> None:
        """Cache a message, evicting the oldest ones if over a limit."""
        self._messages[number] = message, at_s
        self._bytes += len(message.payload)
        while self._bytes > self.max_bytes or len(self) > self.max_count:
            oldest, _ = self._messages.pop(next(iter(self._messages)))
            self._bytes -= len(oldest.payload)

    def get(self, number: bytes) -> m.Gossip | None:
        """Return a cached message, or None."""
        message, _ = self._messages.get(number, (None, 0.0))
        return message

    def since(self, at_s: float) -> list[tuple[bytes, m.Gossip]]:
        """Return up to `MAX_ANNOUNCED` messages cached since `at_s`, newest first."""
        newest = islice(reversed(self._messages.items()), m.MAX_ANNOUNCED)
        came = takewhile(lambda cached: cached[1][1] >= at_s, newest)
        return [(number, message) for number, (message, _) in came]


class Announcements:
    """The lazy push queue, which batches announcements into few messages."""

    def __init__(self, node: Plumtree) -> None:
        self.node = node
        self._queued: dict[tuple[Address, str], list[tuple[bytes, int]]] = {}
        # A batch counts for the call of its first announcement.
        self._causes: dict[tuple[Address, str], int] = {}
        self._timer: Timer | None = None

    def put(self, peer: Address, topic: str, number: bytes, hops: int) -> None:
        """Queue an announcement for the next batch to `peer`."""
        self._queued.setdefault((peer, topic), []).append((number, hops))
        self._causes.setdefault((peer, topic), current_cause(self.node.ctx))
        if self._timer is None:
            delay_s = self.node.config.announce_s
            self._timer = self.node.ctx.after(delay_s, self._flush)
            as_queue_worker(self._timer, self._causes.values)

    def forget(self, peer: Address) -> None:
        """Discard the announcements queued for a departed neighbor."""
        for key in [key for key in self._queued if key[0] == peer]:
            del self._queued[key]
            del self._causes[key]

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _flush(self) -> None:
        self._timer = None
        gathered, self._queued = self._queued, {}
        causes, self._causes = self._causes, {}
        for (peer, topic), news in gathered.items():
            for first in range(0, len(news), m.MAX_ANNOUNCED):
                part = tuple(news[first : first + m.MAX_ANNOUNCED])
                with working_for(self.node.ctx, causes[peer, topic]):
                    self.node.links.send(peer, m.IHave(topic, part))
