"""The lectures' pictures and oracles, for the classes that students write in labs.

It imports the textbook, so it lies outside the labs' package, which solutions may use.
It reads only what a lab's base class defines, and says nothing of why a node acts.
"""

from collections.abc import Iterator
from dataclasses import replace
from operator import xor
from types import SimpleNamespace
from typing import Any

from p2pkit.core import Address, Contact, Finished, short
from p2pkit.core.description import (
    Actor,
    Chart,
    Description,
    Drawing,
    Key,
    Look,
    Narration,
    Overview,
    PanelTable,
    Script,
    State,
)
from p2pkit.protocols import spread_drawing
from p2pkit.protocols.useful import of_class
from p2pkit.textbook import description as textbook
from p2pkit.textbook.guides import sentences
from p2pkit.textbook.guides.sentences import NameOf
from p2pkit.textbook.guides.wording import listed
from p2pkit.textbook.kademlia import hash_of

_LABS_PACKAGE = "p2pkit.classroom.labs"


def _narrate(source: str, target: str, message: Any, name_of: NameOf) -> str:
    """Return the sentence for a message of a search or a lookup, or an empty one."""
    match type(message).__name__:
        case "Hit":
            return f"{source} sends a hit to {target}."
        case "Find":
            return f"{source} passes the lookup to {target}."
        case "Found":
            return f"{source} names {name_of(message.owner.address)} as the owner."
        case "Value":
            return f"{source} returns the value to {target}."
        case "Nodes":
            named = listed(name_of(peer.address) for peer in message.contacts)
            return f"{source} replies to {target}, and names {named}."
    return sentences.kademlia(source, target, message, name_of)


# Labs 0 to 2.


def ping(node: Actor, place: int = 0, number: int = 1) -> Script:
    """Ping the contact at this place."""
    yield node.ping(place, number)


def publish(node: Actor, text: str = "storm") -> Script:
    """Start a rumor."""
    yield node.publish(text.encode())


_PING_ENDS = {"Answered": "got a reply", "GaveUp": "gave up"}


def _draw_pings(overview: Overview) -> dict[str, Look]:
    """Return looks with a ring that shows how each node's latest ping has ended."""
    looks = dict(overview.looks)
    for record in overview.records:
        end = _PING_ENDS.get(type(record.event).__name__)
        if end and record.node in looks:
            looks[record.node] = looks[record.node]._replace(rings=[end])
    return looks


PINGS = Description(
    actions=(ping,),
    layout="circle",
    drawing=Drawing(
        lambda node: Look(badge=f"clock {node.clock}"),
        colors={"got a reply": "green", "gave up": "red"},
        combine=_draw_pings,
    ),
)

GOSSIP = Description(
    actions=(publish,),
    layout="circle",
    drawing=Drawing(
        lambda _: Look(),
        Chart("Spread of the latest rumor"),
        colors=spread_drawing.BROADCAST_COLORS | {spread_drawing.KNEW: "cyan"},
        combine=spread_drawing.draw_broadcast,
    ),
    colors=("Tell", "Known", "Digest", "Want"),
    useful=of_class("Tell"),
    _narration=Narration(sentences.rumor),
    _maintenance=(_LABS_PACKAGE, "begin", "spread"),
)

SEARCH = Description(
    actions=("search", "share"),
    drawing=textbook.FLOODING.drawing,
    colors=("Query", "Walk", "Hit"),
    useful=of_class("Hit"),
    _narration=Narration(_narrate),
)

# Labs 3, 4 and 7: the DHTs.


def _key_of(node: Actor, text: str) -> int:
    return hash_of(text.encode()) % (1 << int(node.stage.config.id_bits))


def lookup(node: Actor, word: str = "hello") -> Script:
    """Find the nodes that are responsible for the hash of a word."""
    key = _key_of(node, word)
    responsible = yield node.lookup(key)
    contacts = [responsible] if isinstance(responsible, Contact) else responsible[:3]
    names = listed(node.stage.name_of(peer.address) for peer in contacts)
    shown = short(key, node.stage.config.id_bits)
    return f"{node} looked up {shown} and found {names}."


def put(node: Actor, value: str = "hello") -> Script:
    """Store a text under its hash."""
    yield node.put(_key_of(node, value), value.encode())


def get(node: Actor, value: str = "hello") -> Script:
    """Fetch the value stored under the hash of this text."""
    fetched = yield node.get(_key_of(node, value))
    return f"{node}'s get returned {fetched!r}."


def _successors(node: Any) -> list[Contact]:
    """Return the successor list, if the class keeps it up to date."""
    successors = list(node.successors)
    return successors if successors[:1] == [node.successor] else [node.successor]


def _fingers(node: Any) -> list[Contact]:
    return [node.fingers.get(number, node.me) for number in range(node.config.bits)]


def _chord_tables(node: Any) -> Iterator[PanelTable]:
    links = [("predecessor", node.predecessor), ("successors", _successors(node))]
    yield PanelTable("Ring", ("link", "nodes"), links)
    yield PanelTable("Finger table", ("finger i", "node"), sorted(node.fingers.items()))


_OWNER = "should be the result"
_KEY = "the key"


def _draw_owner(overview: Overview) -> dict[str, Look]:
    """Return the lecture's looks, with the latest lookup's key and its true owner."""
    looks = textbook._draw_ring(overview)
    events = (record.event for record in (*overview.records, *overview.upcoming))
    keys = [x.target for x in events if isinstance(x, Finished) and x.verb == "lookup"]
    if not keys or not overview.ids:
        return looks
    key = keys[-1]
    size = 1 << overview.id_bits
    owner = min(overview.ids, key=lambda name: (overview.ids[name] - key) % size)
    marker = Key(key, "key", _KEY)
    look = looks.get(owner, overview.looks[owner])
    return looks | {owner: look._replace(rings=[_OWNER], keys=[marker])}


CHORD = Description(
    actions=(lookup,),
    layout="id-ring",
    drawing=replace(
        textbook.CHORD.drawing,
        colors={_OWNER: "purple", _KEY: "red", "keys that it owns": "orange"},
        combine=_draw_owner,
    ),
    tables=_chord_tables,
    colors=("Find", "Found", "Ask", "Notify"),
    state=State(
        links={
            "successor": _successors,
            "predecessor": "predecessor",
            "finger": _fingers,
        },
        distance=lambda node_id, key: (node_id - key) % textbook.ID_SPACE,
    ),
    useful=of_class("Found", "Store"),
    _narration=Narration(_narrate, requests=("Find",)),
    _maintenance=(_LABS_PACKAGE, "stabilize_once", "fix_fingers"),
)


def _as_listing(node: Any) -> Any:
    """Return a node's state under the names and types of the textbook's Kademlia."""
    buckets = node.buckets
    if isinstance(buckets, dict):
        buckets = [buckets.get(number, []) for number in range(node.config.id_bits)]
    return SimpleNamespace(
        ctx=node.ctx, config=node.config, buckets=buckets, values=node.values, stale=()
    )


_BUCKETS = State(
    links={"bucket": "buckets"},
    keys="values",
    distance=xor,
    copies="k",
    _inspect=lambda node: textbook._kademlia_state(_as_listing(node)),
)

KADEMLIA = Description(
    actions=(lookup, put, get),
    layout="id-tree",
    drawing=replace(
        textbook.KADEMLIA.drawing,
        look=lambda node: textbook._kademlia_look(_as_listing(node)),
        edges={"bucket": "selected", "contact": "selected"},
    ),
    tables=lambda node: textbook._kademlia_tables(_as_listing(node)),
    colors=("FindValue", "Store", "FindNode", "Nodes", "Value"),
    state=_BUCKETS,
    useful=of_class("Value", "Store"),
    _narration=Narration(_narrate, requests=("FindNode", "FindValue", "Store")),
    _maintenance=(_LABS_PACKAGE, "make_room"),
)

KEEPERS = replace(
    KADEMLIA,
    actions=("publish", "read"),
    colors=("Find", "Found", "Store"),
    # A defense refuses contacts, so `wait_ready` must not wait for full buckets.
    state=replace(_BUCKETS, links={"contact": "buckets"}),
    _narration=None,
)

# Lab 5.


def _members(node: Any) -> list[Address]:
    return [peer for peer in node.others if peer not in node.down]


def _member_look(node: Any) -> Look:
    """Report what a member spreads and has declared about each of the others."""
    sees = dict.fromkeys([node.me, *node.others], "alive")
    sees |= {peer: news.state for peer, news in node._updates.items()}
    sees |= dict.fromkeys(node.down, "dead")
    states = [sees[peer] for peer in sorted(sees)]
    counts = {state: states.count(state) for state in ("suspect", "dead")}
    return Look(values=counts, cells=states, sees=sees)


MEMBERS = Description(
    actions=(),
    layout="circle",
    drawing=Drawing(
        _member_look,
        Chart("Entries in all membership lists", "total"),
        colors={"alive": "blue", "suspect": "yellow", "dead": "red"},
        edges={"member": "selected"},
    ),
    colors=("Ping", "Ack", "PingReq", "Beat"),
    state=State(links={"member": _members}),
)

# Labs 6, 8 and 10.


def _pieces_look(node: Any) -> Look:
    pieces = range(len(node.config.hashes))
    cells = ["has the piece" if piece in node.has else "" for piece in pieces]
    return Look(cells=cells, values=len(node.has))


READINGS = Description(actions=("measure", "holds"), state=State(color="board"))

SWARM = Description(
    actions=("holds",),
    drawing=Drawing(
        _pieces_look, Chart("Pieces held", "nodes"), colors={"has the piece": "green"}
    ),
)

CHAIN = Description(actions=("mine", "best"), state=State(color="tip"))
