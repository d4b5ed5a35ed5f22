"""Cyclon: actions, scene and tables, see `core.description`."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Trail,
    expect,
)
from p2pkit.protocols.peer_sampling.cyclon import Cyclon
from p2pkit.protocols.peer_sampling.messages import Exchange
from p2pkit.protocols.scripts import BASE_CONTRACT, require_between

IN_VIEW = "in the partial view"
DEAD = "entry of a dead or outside node"
SHUFFLE = "shuffle with the oldest peer"
OFFERED = "entry offered to it"


def sample(node: Actor, count: int = 1) -> Script:
    """Find random nodes, each at the end of a random walk."""
    require_between("count", count, 1, 100)
    peers = yield node.sample(count)
    expect(peers, f"no random walk of {node} returned")
    return f"{node} sampled {', '.join(node.stage.name_of(peer) for peer in peers)}."


def _look(node: Cyclon) -> Look:
    """Report the view, and the entries that a pending shuffle offers."""
    me = node.ctx.me.address
    trails = []
    for asked in node.requests:
        if isinstance(asked.message, Exchange):
            trails.append(Trail((me, asked.to), "shuffle", SHUFFLE))
            offered = (peer for peer, _ in asked.message.entries if peer != me)
            trails += [Trail((asked.to, peer), "", OFFERED, True) for peer in offered]
    sees = dict.fromkeys(node.view.ages, IN_VIEW)
    return Look("gray", trails=trails, sees=sees, data=me)


def _combine(overview: Overview) -> dict[str, Look]:
    """Count the views that list each node, and mark the entries of dead nodes."""
    listed = Counter(
        peer for look in overview.looks.values() for peer in look.sees or ()
    )
    alive = {look.data for look in overview.looks.values()}
    looks = {
        name: look._replace(
            badge=str(listed[look.data]),
            cells=[IN_VIEW if peer in alive else DEAD for peer in look.sees or ()],
        )
        for name, look in overview.looks.items()
    }
    degrees = sorted(listed[look.data] for look in looks.values())
    bars = dict(Counter(f"listed by {count}" for count in degrees))
    first = next(iter(looks))
    return looks | {first: looks[first]._replace(values=bars)}


def _tables(node: Cyclon) -> Iterator[PanelTable]:
    entries = sorted(node.view.ages.items(), key=lambda entry: entry[1])
    rows = ((Peer(address), age) for address, age in entries)
    yield PanelTable("Partial view", ("peer", "age"), rows)


def _check_view(node: Actor) -> Script:
    """Fail unless the view holds only running nodes, and random walks return."""
    stage = node.stage
    view = (yield node.inspect())["view"]
    dead = {tuple(peer) for peer, _ in view} - {peer.address for peer in stage.alive}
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
            latency_s=0.15,
            nodes=20,
            min_nodes=5,
            options={"view": 4, "shuffle": 2, "period_s": 3.0},
        ),
        drawing=Drawing(
            _look,
            Chart("Nodes by in-degree", "bars"),
            colors={IN_VIEW: "blue", DEAD: "red", SHUFFLE: "orange", OFFERED: "green"},
            edges={"view": "faint"},
            combine=_combine,
            is_state=True,
            _number="views that list it",
        ),
        tables=_tables,
        colors=("Exchange", "ExchangeReply", "Sample", "Sampled"),
        layout="circle",
        contracts=(
            replace(
                BASE_CONTRACT, check=_check_view, options={"view": 8, "shuffle": 4}
            ),
        ),
        _maintenance=("p2pkit.protocols.peer_sampling",),
    )
}
