"""Publish/subscribe: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator
from dataclasses import replace

from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
)
from p2pkit.protocols.pubsub.direct import Direct
from p2pkit.protocols.pubsub.floodsub import Floodsub
from p2pkit.protocols.pubsub.gossipsub import Gossipsub
from p2pkit.protocols.pubsub.node import PubSub
from p2pkit.protocols.scripts import (
    BROADCAST_CONTRACT,
    await_spread,
    random_workload,
    receivers,
)
from p2pkit.protocols.spread_drawing import BROADCAST_COLORS, draw_broadcast
from p2pkit.protocols.useful import of_class

TOPIC = "news"
UNSUBSCRIBED = "not subscribed"
MESH = "mesh"
GOSSIP = "gossip only"


def publish(node: Actor, text: str = "hello", topic: str = TOPIC) -> Script:
    """Send a message to the subscribers of a topic."""
    stage = node.stage
    nodes = node.stage.alive
    wants = yield [peer.apply(_is_subscribed, topic) for peer in nodes]
    subscribers = [peer for peer, is_in in zip(nodes, wants, strict=True) if is_in]
    number = yield node.publish(topic, text.encode())
    if not subscribers:
        return f"{node} published {text!r}, but no node subscribes to {topic}."
    summary = yield from await_spread(
        stage, repr(text), lambda: receivers(stage, number), subscribers
    )
    return f"{node} published {text!r} on {topic}; {summary} that subscribe."


def subscribe(node: Actor, topic: str = TOPIC) -> Script:
    """Subscribe to a topic."""
    yield node.subscribe(topic)
    return f"{node} subscribes to {topic}."


def unsubscribe(node: Actor, topic: str = TOPIC) -> Script:
    """Unsubscribe from a topic."""
    yield node.unsubscribe(topic)
    return f"{node} no longer subscribes to {topic}."


def _is_subscribed(node: PubSub, topic: str) -> bool:
    return topic in node.topics.subscribed


def _subscribe_all(stage: Stage) -> Script:
    yield [node.subscribe(TOPIC) for node in stage.alive]
    yield 1.5  # for the subscriptions to arrive, and one heartbeat of Gossipsub


def _look(node: PubSub) -> Look:
    return Look("" if node.topics.subscribed else UNSUBSCRIBED)


def _mesh_look(node: Gossipsub) -> Look:
    mesh = {peer for peers in node.mesh.links.values() for peer in peers}
    # Each end counts half of a link.
    values = {MESH: len(mesh) / 2, GOSSIP: (len(node.links) - len(mesh)) / 2}
    return _look(node)._replace(values=values)


def _tables(node: PubSub) -> Iterator[PanelTable]:
    subscribed = ((topic,) for topic in node.topics.subscribed)
    yield PanelTable("Subscriptions", ("topic",), subscribed)
    rows = ((Peer(peer), list(topics)) for peer, topics in node.topics.by_peer.items())
    yield PanelTable("Neighbors", ("peer", "topics"), rows)


def _mesh_tables(node: Gossipsub) -> Iterator[PanelTable]:
    meshes = node.mesh.links.items()
    rows = ((topic, [Peer(peer) for peer in peers]) for topic, peers in meshes)
    yield PanelTable("Mesh", ("topic", "peers"), rows)
    if node.config.scoring:
        scores = ((Peer(peer), node.score(peer)) for peer in node.links)
        yield PanelTable("Peer scores", ("peer", "score"), scores)
    yield from _tables(node)


def _publish_text(node: Actor, text: str) -> Script:
    return (yield node.publish(TOPIC, text.encode()))


_SCENE = Scene(random_workload(publish), _subscribe_all, latency_s=0.15, nodes=24)

_FLOODSUB = Description(
    topic="Broadcast",
    title="Floodsub",
    summary="Publish/subscribe by flooding: every subscriber forwards each new "
    "message to all neighbors that subscribe to its topic.",
    hints=(
        "Publish a message, and see how many of its copies are waste.",
        "Unsubscribe a node: it no longer forwards the topic either.",
    ),
    actions=(publish, subscribe, unsubscribe),
    scene=_SCENE,
    drawing=Drawing(
        _look,
        Chart("Subscribers that have the latest message"),
        colors=BROADCAST_COLORS | {UNSUBSCRIBED: "yellow", "first copy": "orange"},
        combine=draw_broadcast,
    ),
    tables=_tables,
    useful=of_class("Publish"),
    colors=("Publish", "Subscriptions"),
    _maintenance=("p2pkit.protocols.pubsub.node",),
)

DESCRIPTIONS = {
    Floodsub: _FLOODSUB,
    Direct: replace(
        _FLOODSUB,
        title="Direct publish/subscribe",
        summary="The baseline: a publisher sends its own copy to every subscriber, and "
        "no node forwards anything.",
        hints=(
            "Publish a message: the publisher carries the whole load.",
            "Cut one of the publisher's links: that subscriber misses the message.",
        ),
        scene=replace(_SCENE, nodes=12, options={"topology": "complete"}),
    ),
    Gossipsub: replace(
        _FLOODSUB,
        title="Gossipsub",
        summary="Messages travel over a sparse mesh for each topic; gossip about their "
        "ids lets other neighbors ask for what they missed.",
        hints=(
            "Select a node to see which of its neighbors are in its mesh.",
            "Pick a node with five or more neighbors, and kill all but one of its mesh "
            "peers: that is fewer than d_low, so a heartbeat grafts another.",
        ),
        scene=replace(
            _SCENE,
            period_s=3.0,
            latency_s=0.25,
            nodes=12,
            options={"d": 2, "d_low": 2, "d_high": 3, "d_score": 1, "d_out": 1},
        ),
        drawing=replace(
            _FLOODSUB.drawing,
            look=_mesh_look,
            chart=Chart("Links among a topic's subscribers", "bars"),
            colors={**_FLOODSUB.drawing.colors, MESH: "purple"},
            edges={"mesh": "purple", "link": "faint"},
        ),
        tables=_mesh_tables,
        colors=("Publish", "IHave", "IWant", "Graft", "Prune"),
        contracts=(replace(BROADCAST_CONTRACT, write=_publish_text, setup=subscribe),),
    ),
}
