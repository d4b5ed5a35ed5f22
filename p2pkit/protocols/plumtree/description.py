"""Plumtree: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import Description, PanelTable, Peer, Scene
from p2pkit.protocols.hyparview.description import SMALL_VIEWS, views
from p2pkit.protocols.plumtree.node import Plumtree
from p2pkit.protocols.scripts import BROADCAST_CONTRACT, broadcast, random_workload


def _tables(node: Plumtree) -> Iterator[PanelTable]:
    rows = (
        (topic or "(all)", kind, [Peer(one) for one in peers])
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
            "Broadcast a message: IHave crosses the lazy links, which are not drawn.",
            "Kill an inner node of the tree and watch for Graft messages.",
        ),
        actions=(broadcast,),
        scene=Scene(
            random_workload(broadcast),
            latency_s=0.1,
            edges=("eager",),
            options=SMALL_VIEWS,
        ),
        tables=_tables,
        colors=("Gossip", "IHave", "Graft", "Prune"),
        contracts=(BROADCAST_CONTRACT,),
    )
}
