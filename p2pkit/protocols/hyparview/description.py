"""HyParView: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import Description, PanelTable, Peer, Scene
from p2pkit.protocols.hyparview.node import HyParView
from p2pkit.protocols.scripts import BROADCAST_CONTRACT, broadcast, random_workload


def views(node: HyParView) -> Iterator[PanelTable]:
    """Yield the active and the passive view."""
    rows = (
        (name, [Peer(one) for one in view])
        for name, view in (
            ("active", node.views.active),
            ("passive", node.views.passive),
        )
    )
    yield PanelTable("Views", ("view", "peers"), rows)


SMALL_VIEWS = {"active": 4, "passive": 8}
"""View sizes small enough that individual edges are visible in the live view."""

DESCRIPTIONS = {
    HyParView: Description(
        topic="Membership",
        title="HyParView",
        summary="Broadcasts flood over a small active view of open connections; a "
        "larger passive view replaces neighbors that fail.",
        hints=(
            "Broadcast a message and follow the flood.",
            "Kill a neighbor of the selected node: a passive peer becomes active.",
        ),
        actions=(broadcast,),
        scene=Scene(
            random_workload(broadcast),
            latency_s=0.1,
            edges=("active",),
            options=SMALL_VIEWS,
        ),
        tables=views,
        colors=("Flooded", "Neighbor", "Shuffle", "Disconnect"),
        contracts=(BROADCAST_CONTRACT,),
    )
}
