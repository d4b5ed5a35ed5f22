"""Cyclon: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator

from p2pkit.core.description import (
    Actor,
    Contract,
    Description,
    PanelTable,
    Peer,
    Scene,
    Script,
    expect,
)
from p2pkit.protocols.peer_sampling.cyclon import Cyclon
from p2pkit.protocols.scripts import require_between


def sample(node: Actor, count: int = 1) -> Script:
    """Find random nodes, each at the end of a random walk."""
    require_between("count", count, 1, 100)
    found = yield node.sample(count)
    expect(found, f"no random walk of {node} returned")
    return f"{node} sampled {', '.join(node.stage.name_of(one) for one in found)}."


def _tables(node: Cyclon) -> Iterator[PanelTable]:
    entries = sorted(node.view.ages.items(), key=lambda entry: entry[1])
    yield PanelTable(
        "Partial view", ("peer", "age"), ((Peer(a), age) for a, age in entries)
    )


def _check_view(node: Actor) -> Script:
    """Fail unless the view holds only running nodes, and random walks return."""
    stage, view = node.stage, (yield node.inspect())["view"]
    dead = {tuple(peer) for peer, _ in view} - {one.address for one in stage.alive}
    names = ", ".join(sorted(map(stage.name_of, dead)))
    expect(not dead, f"its view still holds {names}")
    yield from sample(node)


DESCRIPTIONS = {
    Cyclon: Description(
        topic="Membership",
        title="Cyclon",
        summary="Peer sampling: nodes keep swapping entries of their small views, so "
        "the overlay stays a random graph and dead peers age out.",
        hints=(
            "Select a node and watch its view change with every shuffle.",
            "Kill a node and see how long other views still list it.",
        ),
        actions=(sample,),
        scene=Scene(
            lambda stage: sample(stage.pick()),
            min_nodes=5,
            options={"view": 4, "shuffle": 2, "period_s": 3.0},
        ),
        tables=_tables,
        colors=("Exchange", "ExchangeReply", "Sample", "Sampled"),
        layout="circle",
        contracts=(Contract(check=_check_view, options={"view": 8, "shuffle": 4}),),
    )
}
