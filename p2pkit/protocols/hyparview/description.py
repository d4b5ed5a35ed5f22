"""HyParView: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator

from p2pkit.core.description import (
    Chart,
    Description,
    Drawing,
    Look,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    Trail,
)
from p2pkit.protocols.hyparview.node import HyParView
from p2pkit.protocols.scripts import BROADCAST_CONTRACT, broadcast, random_workload
from p2pkit.protocols.useful import of_class

ACTIVE = "active view"
PASSIVE = "passive view"
REPAIR = "asks to be a neighbor"
VIEWER = "this node"
OTHER = "in neither view"


def views(node: HyParView) -> Iterator[PanelTable]:
    """Yield the active and the passive view."""
    both = ("active", node.views.active), ("passive", node.views.passive)
    rows = ((name, [Peer(peer) for peer in view]) for name, view in both)
    yield PanelTable("Views", ("view", "peers"), rows)


def _let_views_settle(_: Stage) -> Script:
    yield 2.0  # joins evict neighbors, and a broadcast would miss those being replaced


def _look(node: HyParView) -> Look:
    me = node.ctx.me.address
    active = node.views.active
    passive = node.views.passive
    sees = dict.fromkeys(passive, PASSIVE) | dict.fromkeys(active, ACTIVE)
    return Look(
        OTHER,
        values={ACTIVE: len(active), PASSIVE: len(passive)},
        trails=[Trail((me, peer), "", REPAIR, True) for peer in node.repair.pending],
        sees=sees | {me: VIEWER},
    )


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
            "Kill a neighbor of a node, and select that node again: a passive peer "
            "becomes active.",
        ),
        actions=(broadcast,),
        scene=Scene(
            random_workload(broadcast),
            _let_views_settle,
            latency_s=0.1,
            period_s=3.0,
            nodes=14,
            options={"active": 4, "passive": 6, "shuffle_s": 5.0},
        ),
        drawing=Drawing(
            _look,
            Chart("Membership: mean size of the views", "mean"),
            colors={
                VIEWER: "blue",
                ACTIVE: "green",
                PASSIVE: "yellow",
                OTHER: "gray",
                REPAIR: "red",
            },
            edges={"active": "green", "passive": "selected"},
        ),
        tables=views,
        useful=of_class("Flooded"),
        colors=("Flooded", "Neighbor", "Shuffle", "Disconnect"),
        contracts=(BROADCAST_CONTRACT,),
        _maintenance=("p2pkit.protocols.hyparview",),
    )
}
