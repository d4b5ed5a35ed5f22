"""Gnutella and its supernodes: actions, scene and tables, see `core.description`."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from math import inf
from typing import Any, Literal

from p2pkit.core import Address
from p2pkit.core.description import (
    Actor,
    Description,
    Inherent,
    Narration,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.protocols.gnutella import Dynamic, Flood, Rule, drawing, rules
from p2pkit.protocols.gnutella.maintenance import SLOW_ROUNDS
from p2pkit.protocols.gnutella.messages import Query, QueryHit, Vendor
from p2pkit.protocols.gnutella.random_walk import RandomWalk
from p2pkit.protocols.gnutella.servent import Gnutella
from p2pkit.protocols.gnutella.ultrapeer import Supernodes
from p2pkit.protocols.gnutella.wire import Http
from p2pkit.protocols.scripts import (
    BASE_CONTRACT,
    FIRST_HIT,
    describe_hits,
    file_keyword,
    require_between,
    share,
    share_songs,
)

MAX_WALKERS = 1024
"""As many as `RandomWalk` can number."""

Strategy = Literal["flood", "ring", "walk", "walks"]


def search(
    node: Actor,
    words: str = "birch",
    strategy: Strategy = "flood",
    ttl: int | None = None,
) -> Script:
    """Search by a flood with this TTL, by an expanding ring, or by random walks."""
    if strategy == "flood":  # it goes on after a hit, so wait for all of them
        return describe_hits(node, words, (yield node.search(words, "flood", ttl, inf)))
    hits = yield node.search(words, strategy)
    return describe_hits(node, words, hits, FIRST_HIT)


def dynamic_query(node: Actor, words: str = "birch") -> Script:
    """Search through the ultrapeers, which widen the query only as far as needed."""
    return describe_hits(node, words, (yield node.search(words)), FIRST_HIT)


def _search(stage: Stage, rule: Rule) -> Script:
    """Search for another node's song by a rule; after a miss, as far as possible."""
    node = stage.pick()
    owner = stage.pick(x for x in stage.alive if file_keyword(x) != file_keyword(node))
    word = file_keyword(owner)
    hits = yield node.search(word, rule)
    hits = hits or (yield node.search(word))
    expect(hits, f"{node} found no file that matches {word!r}")
    return describe_hits(node, word, hits, FIRST_HIT)


def walk(node: Actor, words: str = "birch", walkers: int = 3) -> Script:
    """Search with random walkers, which ask every fourth step whether to go on."""
    require_between("walkers", walkers, 1, MAX_WALKERS)
    hits = yield node.search(words, RandomWalk(walkers=walkers))
    return describe_hits(node, words, hits, FIRST_HIT)


def _thin_out_and_share(stage: Stage) -> Script:
    """Keep two links to older nodes, so that a flood takes several hops."""
    for node in stage.alive:
        peers = yield node.apply(
            lambda servent: [link.peer for link in servent.links.open()]
        )
        older = [
            peer.address for peer in stage.alive[: node.index] if peer.address in peers
        ]
        yield [node.disconnect(address) for address in older[:-2]]
    yield from share_songs(stage.alive)


def _fix_roles_and_share(stage: Stage) -> Script:
    """Freeze the elected roles, since a role change drops a node's open queries."""
    yield [node.apply(_keep_role) for node in stage.alive]
    yield from share_songs(stage.alive)


def _keep_role(node: Supernodes) -> None:
    # Not `take_role`, which closes every link.
    node.election.mode = "ultrapeer" if node.election.is_ultrapeer else "leaf"


def _tables(node: Gnutella) -> Iterator[PanelTable]:
    directions = {True: "outgoing", False: "incoming"}
    links = (
        (
            Peer(link.peer),
            "peer" if link.role == "stream" else link.role,
            directions[link.outbound],
        )
        for link in node.links.open()
    )
    yield PanelTable("Connections", ("peer", "role", "direction"), links)
    files = ((file.name, len(file.data)) for file in node.library.files.values())
    yield PanelTable("Shared files", ("name", "bytes"), files)
    cached = [Peer(address) for address in node.hosts.known()]
    yield PanelTable("Host cache", ("peers",), [(cached,)])


def _share_text(node: Actor, text: str) -> Script:
    yield node.share(text, text.encode())


def _find_text(node: Actor, text: str, _: None, *rule: RandomWalk) -> Script:
    return any(hit.name == text for hit in (yield node.search(text, *rule)))


def _find_by_walks(node: Actor, text: str, _: None) -> Script:
    # 16 such walkers visit each node 32 times on average, and a miss stays cheap.
    return _find_text(node, text, None, RandomWalk(most=2 * len(node.stage.seats)))


_CONTRACT = replace(
    BASE_CONTRACT,
    write=_share_text,
    read=_find_text,
    readers=2,
    age_s=SLOW_ROUNDS * Gnutella.Config().upkeep_s,  # the period of a stalled search
    inherent=(
        Inherent(
            "Files are not replicated, so they leave with the node that shares them.",
            ("bootstrap-loss", "leaves", "lost-disks", "turnover"),
        ),
    ),
)

_SCENE = Scene(
    lambda stage: _search(stage, Flood(ttl=2)),
    _thin_out_and_share,
    period_s=2.0,
    latency_s=0.15,
    options={"degree": 2},
)


def _narrate(
    source: str, target: str, message: Any, name_of: Callable[[Address], str]
) -> str:
    match message:
        case Query() if message.ext:  # its search rule may ignore the TTL
            return f"{source} passes the query to {target}."
        case Query():
            verb = "forwards" if message.hops else "sends"
            left = message.ttl - 1
            return f"{source} {verb} the query to {target}, where its TTL is {left}."
        case QueryHit():
            return f"{source} passes the hit back to {target}."
        case Vendor(selector=rules.CHECK_REQUEST):
            return f"{source} asks {target} whether the walker should go on."
        case Vendor(selector=rules.CHECK_REPLY):
            _, goes_on = rules.REPLY_FORMAT.unpack(message.data)
            order = "go on" if goes_on else "stop"
            return f"{source} tells the walker at {target} to {order}."
    return ""


def _is_useful(message: Any) -> bool:
    is_file = isinstance(message, Http) and bool(message.body)
    return is_file or isinstance(message, QueryHit)


_NARRATION = Narration(_narrate)


# Not the modules that batch updates of what a node shares.
_MAINTENANCE = [
    f"p2pkit.protocols.gnutella.{module}"
    for module in (
        "dynamic_query",
        "expanding_ring",
        "files",
        "links",
        "maintenance",
        "router",
        "rules",
        "servent",
    )
]

_GNUTELLA = Description(
    topic="Unstructured search",
    title="Gnutella",
    summary="An unstructured overlay: a query floods from neighbor to neighbor "
    "until its TTL runs out, and hits return along the reverse path.",
    hints=(
        "Search for birch with a TTL of 1, 2 and 3, and see how far the flood gets.",
        "Search with the strategy walk, which has no TTL: far fewer messages, and "
        "mostly a longer wait for the first hit.",
        "Share a file at one node, and search for its name from the other side, with "
        "a flood and a TTL of 7.",
    ),
    actions=(search, share),
    scene=replace(_SCENE, protocol=drawing.FloodScene),
    drawing=drawing.PLAIN,
    tables=_tables,
    guide="textbook-flooding",
    useful=_is_useful,
    _narration=_NARRATION,
    colors=("Query", "QueryHit", "Ping", "Pong"),
    wire="p2pkit.observe.capture.wires.gnutella:WIRE",
    layers="p2pkit.observe.capture.layers.gnutella:LAYERS",
    contracts=(
        replace(_CONTRACT, name="floods"),
        replace(_CONTRACT, name="walks", read=_find_by_walks),
    ),
    _maintenance=_MAINTENANCE,
)

DESCRIPTIONS = {
    Gnutella: _GNUTELLA,
    drawing.FloodScene: replace(_GNUTELLA, scene=_SCENE, drawing=drawing.FLOOD),
    drawing.WalkScene: replace(
        _GNUTELLA,
        title="Random walks",
        summary="A few walkers each carry the query to one random neighbor per step: "
        "far fewer messages than a flood, and a longer wait.",
        hints=(
            "Walk with 1 and with 8 walkers: more of them find the file sooner.",
            "Share a file at one node and walk to it: a rare file takes many steps.",
        ),
        actions=(walk, search, share),
        guide="textbook-random-walk",
        scene=replace(_SCENE, workload=lambda x: _search(x, RandomWalk(walkers=3))),
        drawing=drawing.WALKS,
    ),
    Supernodes: replace(
        _GNUTELLA,
        title="Supernodes (Gnutella 0.6)",
        summary="Leaves attach to a few ultrapeers, which route queries among "
        "themselves and forward them only to leaves that may have a match.",
        hints=(
            "Run a dynamic query at a leaf: most leaves never see it.",
            "Kill an ultrapeer and watch its leaves attach elsewhere.",
        ),
        actions=(dynamic_query, share),
        guide=None,
        scene=replace(
            _SCENE,
            workload=lambda stage: _search(stage, Dynamic()),
            setup=_fix_roles_and_share,
            options={"max_leaves": 10, "ultrapeers_per_leaf": 2},
        ),
        colors=("Query", "QueryHit", "RoutePatch"),
        drawing=drawing.TIERS,
        # Few leaves each, so that ten nodes need several ultrapeers
        contracts=(replace(_CONTRACT, options={"max_leaves": 6}),),
    ),
}
