"""Plumtree: actions, scene and tables, see `core.description`."""

from collections import Counter
from collections.abc import Iterator, Sequence

from p2pkit.core.description import (
    Chart,
    Description,
    Drawing,
    Hue,
    Look,
    Narration,
    PanelTable,
    Peer,
    Scene,
    _ArrowNames,
    _Sent,
)
from p2pkit.protocols.hyparview.description import SMALL_VIEWS, views
from p2pkit.protocols.plumtree.node import Plumtree
from p2pkit.protocols.scripts import BROADCAST_CONTRACT, broadcast, random_workload
from p2pkit.protocols.spread_drawing import BROADCAST_COLORS, draw_broadcast
from p2pkit.protocols.useful import of_class

MISSING = "has the id, waits or grafts"
_COLORS: dict[str, Hue] = {
    **BROADCAST_COLORS,
    MISSING: "yellow",
    "eager": "blue",
    "lazy": "gray",
}


def _look(node: Plumtree) -> Look:
    kinds = Counter(edge.kind for edge in node.neighbors())
    is_missing = any(len(tree.missing) for tree in node.spreading.by_topic.values())
    links = {kind: kinds[kind] / 2 for kind in ("eager", "lazy")}  # each has two ends
    return Look(MISSING if is_missing else "", values=links)


def _name_arrows(messages: Sequence[_Sent]) -> _ArrowNames:
    hues: dict[str, Hue] = {"IHave": "cyan", "Graft": "purple", "Prune": "pink"}
    named = (sent for sent in messages if sent.kind in hues)
    return {sent.number: (sent.kind, hues[sent.kind]) for sent in named}


def _tables(node: Plumtree) -> Iterator[PanelTable]:
    rows = (
        (topic or "(all)", kind, [Peer(peer) for peer in peers])
        for topic, tree in node.spreading.by_topic.items()
        for kind, peers in (("eager", tree.eager), ("lazy", tree.lazy))
    )
    yield PanelTable("Broadcast tree", ("topic", "push", "peers"), rows)
    yield from views(node)


DESCRIPTIONS = {
    Plumtree: Description(
        topic="Broadcast",
        title="Plumtree",
        summary="Payloads travel along a spanning tree of eager links; lazy links "
        "carry only message ids and repair the tree when a branch fails.",
        hints=(
            "Broadcast a message: IHave crosses the lazy links.",
            "Kill an inner node of the tree and watch for Graft messages.",
        ),
        actions=(broadcast,),
        scene=Scene(
            random_workload(broadcast),
            period_s=2.0,
            latency_s=0.1,
            edges=("eager", "lazy"),
            options=SMALL_VIEWS,
        ),
        drawing=Drawing(
            _look,
            Chart("Links: payloads (eager) or ids (lazy)", "total"),
            colors=_COLORS,
            edges={"eager": "blue", "lazy": "faint"},
            combine=draw_broadcast,
        ),
        tables=_tables,
        useful=of_class("Gossip"),
        colors=("Gossip", "IHave", "Graft", "Prune"),
        contracts=(BROADCAST_CONTRACT,),
        _narration=Narration(name_arrows=_name_arrows),
        _maintenance=("p2pkit.protocols.plumtree",),
    )
}
