"""Publish/subscribe messages, in p2pkit's own wire format.

Source: the libp2p specifications of floodsub and gossipsub 1.0 and 1.1, which carry the
same fields in one protobuf frame.
"""

from typing import Annotated, Self

from msgspec import Meta

from p2pkit.core import Hello, Message, MsgpackCodec, Settings
from p2pkit.core.delivery import MAX_HOPS, MAX_TOPIC_LENGTH
from p2pkit.protocols._seen import NONCE_BYTES
from p2pkit.protocols.peer_sampling.messages import PeerAddress

MAX_EXCHANGED = 16
"""Maximum addresses in one peer exchange, as in go-libp2p's `Prune`."""

MAX_BYTES = 1 << 17
"""Maximum message size: fits a 64 KiB payload with header, or 5000 16-byte ids."""

Topic = Annotated[str, Meta(max_length=MAX_TOPIC_LENGTH)]
Topics = Annotated[tuple[Topic, ...], Meta(max_length=256)]
MessageId = Annotated[bytes, Meta(min_length=16, max_length=16)]
MessageIds = Annotated[tuple[MessageId, ...], Meta(max_length=5_000)]


class Subscriptions(Message, frozen=True):
    """The topics that the sender subscribes to and unsubscribes from."""

    add: Topics = ()
    remove: Topics = ()


class Publish(Message, frozen=True):
    """A message on a topic; `hops` counts the links crossed, including this one."""

    topic: Topic
    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]
    hops: Annotated[int, Meta(ge=1, le=MAX_HOPS)]
    payload: bytes


class Peers(Message, frozen=True):
    """Peer exchange: some of the sender's neighbors, to replace lost ones."""

    addresses: Annotated[tuple[PeerAddress, ...], Meta(max_length=MAX_EXCHANGED)]


class Graft(Message, frozen=True):
    """A notice that the sender has added the receiver to its mesh for a topic."""

    topic: Topic


class Prune(Message, frozen=True):
    """A notice of removal from the sender's mesh: do not graft for `backoff_s`."""

    topic: Topic
    backoff_s: Annotated[float, Meta(ge=0.0, le=3600.0)]


class IHave(Message, frozen=True):
    """Gossip: the ids of recent messages on a topic that the sender has cached."""

    topic: Topic
    ids: MessageIds


class IWant(Message, frozen=True):
    """A request for the messages with these ids."""

    ids: MessageIds


FLOODSUB_CODEC = MsgpackCodec(Hello, Subscriptions, Publish, Peers, max_bytes=MAX_BYTES)
GOSSIPSUB_CODEC = MsgpackCodec(
    Hello,
    Subscriptions,
    Publish,
    Graft,
    Prune,
    IHave,
    IWant,
    Peers,
    max_bytes=MAX_BYTES,
)

Count = Annotated[int, Meta(ge=1)]
Seconds = Annotated[float, Meta(gt=0.0)]
Share = Annotated[float, Meta(ge=0.0, le=1.0)]


class PubSubConfig(Settings, frozen=True, kw_only=True):
    """Settings common to all pub/sub routers.

    Parameters
    ----------
    rejoin, redial_s : bool, float
        Whether to reconnect to lost neighbors, and the seconds between attempts.
    grow : bool
        Whether to exchange addresses with neighbors, and replace lost neighbors with
        those peers. Otherwise the links are fixed, as in a cluster with a topology.
        A node that loses all neighbors before the first exchange is cut off until one
        returns.
    dial_s : float
        Seconds after which `bootstrap` finishes with the neighbors connected so far.
    seen_s : float
        Seconds a message is remembered, so that none is delivered twice (120). One that
        a peer forwards later than that, as after a long pause, is delivered again.
    max_links, max_topics, memory : int
        Maximum connected peers, topics per peer, and message ids remembered.
    max_payload_bytes : int
        Maximum payload size.
    """

    rejoin: bool = True
    grow: bool = True
    redial_s: Seconds = 10.0
    dial_s: Seconds = 5.0
    seen_s: Seconds = 120.0
    max_links: Count = 256
    max_topics: Annotated[int, Meta(ge=1, le=256)] = 64
    memory: Count = 65_536
    max_payload_bytes: Annotated[int, Meta(ge=1, le=65_536)] = 65_536

    def fitted(self, *, links: int, one_host: bool) -> Self:
        """Return these settings adjusted for a fixed topology."""
        return self.of(self, grow=self.grow and not links)


class Weights(Settings, frozen=True, kw_only=True):
    """Peer scoring parameters; the specification leaves their values open.

    Rewards are positive and penalties negative.
    """

    # Weights of P1, P2, P3, P3b, P4, P6 and P7
    time: float = 0.01
    first: float = 1.0
    deficit: float = 0.0
    deficit_past: float = 0.0
    invalid: float = -20.0
    crowd: float = -10.0
    behavior: float = -5.0
    # Time unit of P1, and the caps on the counters of P1, P2 and P3
    time_quantum_s: float = 1.0
    time_cap: float = 300.0
    first_cap: float = 20.0
    mesh_cap: float = 20.0
    # P3: the delivery threshold, and the time in the mesh after which it applies
    deliveries_wanted: float = 1.0
    activation_s: float = 30.0
    crowd_limit: int = 4  # peers per host before P6 applies
    behavior_limit: float = 2.0  # violations tolerated before P7 applies
    # Decay factor per heartbeat, and the value below which a counter becomes 0
    decay: float = 0.97
    decay_to_zero: float = 0.01
    # Scores below which gossip stops, and below which all messages are ignored
    gossip_threshold: float = -10.0
    graylist_threshold: float = -80.0


class GossipsubConfig(PubSubConfig, frozen=True, kw_only=True):
    """Settings of the mesh; the defaults are those of the gossipsub specification.

    Parameters
    ----------
    d, d_low, d_high, d_lazy : int
        The target mesh degree per topic, the bounds below which links are grafted and
        above which they are pruned, and the minimum number of gossip targets (6, 4, 12,
        6).
    d_score, d_out : int
        When pruning with scoring on, how many of the best-scored links (4) and of the
        outbound links (2) are kept.
    heartbeat_s : float
        Seconds between heartbeats (1).
    history, history_gossip : int
        Heartbeats for which a message is cached (5), and announced (3).
    gossip_factor : float
        Fraction of non-mesh peers that get gossip, if above `d_lazy` (0.25).
    fanout_s : float
        Seconds without a publication after which peers for a topic that we are not
        subscribed to are forgotten (60).
    backoff_s, unsubscribe_backoff_s : float
        Seconds before grafting a peer again after a prune (60; 10 if it unsubscribed).
    flood_publish : bool
        Send what we publish to all peers of the topic (on in version 1.1; off here,
        where the mesh is what is shown).
    max_ihave, max_ihave_ids : int
        Announcements accepted from a peer per heartbeat (10), and ids requested (5000).
    max_resends : int
        How often a peer may ask for the same message (3).
    promise_s : float
        Seconds within which an announced message has to come when asked for (3).
    keep_bytes : int
        Maximum total size of the message cache.
    scoring : bool
        Whether peer scoring is on, see ``score.py``.
    weights : Weights
        The weights of the score's terms.
    """

    d: Count = 6
    d_low: Count = 4
    d_high: Count = 12
    d_lazy: Annotated[int, Meta(ge=0)] = 6
    d_score: Annotated[int, Meta(ge=0)] = 4
    d_out: Annotated[int, Meta(ge=0)] = 2
    heartbeat_s: Seconds = 1.0
    history: Count = 5
    history_gossip: Count = 3
    gossip_factor: Share = 0.25
    fanout_s: Seconds = 60.0
    backoff_s: Seconds = 60.0
    unsubscribe_backoff_s: Seconds = 10.0
    flood_publish: bool = False
    max_ihave: Count = 10
    max_ihave_ids: Count = 5_000
    max_resends: Count = 3
    promise_s: Seconds = 3.0
    keep_bytes: Count = 16 << 20
    scoring: bool = False
    weights: Weights = Weights()

    @property
    def _address_defenses(self) -> dict[str, tuple[object, ...]]:
        """The settings that need an IP address per node, and their values for "off"."""
        return {"weights.crowd": (0,)} if self.scoring else {}

    def fitted(self, *, links: int, one_host: bool) -> Self:
        """Return fitted settings that do not penalize peers for sharing a host."""
        weights = Weights.of(self.weights, crowd=0.0) if one_host else self.weights
        return self.of(super().fitted(links=links, one_host=one_host), weights=weights)
