"""Kademlia: actions, scene and tables, see `core.description`."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from p2pkit.core import Address, Id, short
from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Inherent,
    Look,
    Narration,
    PanelTable,
    Peer,
    Range,
    Scene,
    Script,
    Stage,
)
from p2pkit.core.libraries import bdecode
from p2pkit.protocols.kademlia import messages
from p2pkit.protocols.kademlia.messages import Item, encode_value
from p2pkit.protocols.kademlia.node import Kademlia
from p2pkit.protocols.lookup_drawing import (
    LOOKUP_COLORS,
    MAX_SMALL_NODES,
    draw_lookup,
    put_then_get_from_afar,
    recent_keys,
)
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import DHT_CONTRACT, put
from p2pkit.protocols.wording import listed


def _key(value: str) -> Id:
    return Id(Item(encode_value(value.encode())).target)


def lookup(node: Actor, word: str = "hello") -> Script:
    """Find the nodes closest to the hash of a word."""
    closest = yield node.lookup(_key(word))
    names = (
        ", ".join(node.stage.name_of(contact.id) for contact in closest[:3]) or "none"
    )
    return f"{node} looked up {short(_key(word))}; the closest nodes are {names}."


def get(node: Actor, value: str = "hello") -> Script:
    """Fetch the value stored under the hash of this text."""
    stored = yield node.get(_key(value))
    what = "no value" if stored is None else repr(value)
    return f"{node} found {what} under key {short(_key(value))}."


def _distance(node_id: int, key: int) -> float:
    return (node_id ^ key) / 2**160


def _workload(stage: Stage) -> Script:
    return put_then_get_from_afar(stage, _distance)


def _options(nodes: int) -> dict[str, int]:
    return {"k": 2, "alpha": 1} if nodes <= MAX_SMALL_NODES else {}


def _paper_number(shared_bits: int, is_last: bool) -> str:
    """Return the i of a bucket that covers the distances from 2**i to 2**(i + 1).

    The last bucket of a table stands for all nearer ones too.
    """
    number = 159 - shared_bits
    return f"0-{number}" if is_last else str(number)


def _look(node: Kademlia) -> Look:
    """Draw each bucket as a subtree, with the number that the paper gives it."""
    table = node.peers.table
    ranges = []
    for index in range(len(table.buckets)):
        is_last = index == len(table.buckets) - 1  # it covers our own subtree too
        bits = index if is_last else index + 1
        prefix = (table.own >> (160 - bits)) ^ (not is_last)
        ends = prefix / 2**bits, (prefix + 1) / 2**bits
        noun = "buckets" if is_last else "bucket"
        ranges.append(Range(*ends, f"{noun} {_paper_number(index, is_last)}"))
    return Look(ranges=ranges, data=recent_keys(node.storage.items))


def _tables(node: Kademlia) -> Iterator[PanelTable]:
    buckets = node.peers.table.buckets
    rows = (
        (
            f"{index} or more" if bucket is buckets[-1] else index,
            _paper_number(index, bucket is buckets[-1]),
            [Peer(node_id) for node_id in bucket.entries],
            len(bucket.replacements),
        )
        for index, bucket in enumerate(buckets)
    )
    columns = "shared bits", "i", "contacts", "replacements"
    yield PanelTable("k-buckets", columns, rows)
    items = ((Id(key), held.item.value) for key, held in node.storage.items.items())
    yield PanelTable("Stored values", ("key", "value"), items)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    items: list[Item] = []
    for saved in map(bdecode, disks):
        items += (Item(*fields) for _, fields in saved[b"held"])
        items += (Item(*fields) for fields in saved[b"published"])
    newest = {item.target: item for item in sorted(items, key=lambda item: item.seq)}
    for key, item in newest.items():
        read = (
            ("get_mutable", (item.public, item.salt))
            if item.public
            else ("get", (key,))
        )
        yield RestoreCall("put_item", (item,), read=read)


def _holds(node: Actor, _text: str, key: int) -> Script:
    details = yield node.inspect()
    return key in details["items"]


def _narrate(
    source: str, target: str, message: Any, name_of: Callable[[Address], str]
) -> str:
    match message:
        case messages.FindNode():
            return f"{source} asks {target} for nodes close to the key."
        case messages.Get(omit_value=True):
            return f"{source} asks {target} for closer nodes and a write token."
        case messages.Get():
            return f"{source} asks {target} for what it has under the key."
        case messages.GetPeers():
            return f"{source} asks {target} for the torrent's peers."
        case messages.Put():
            return f"{source} asks {target} to store the value."
        case messages.AnnouncePeer():
            return f"{source} asks {target} to list it as a peer of the torrent."
        case messages.Ping():
            return f"{source} pings {target}."
        case messages.Reply() if _is_useful(message):
            what = "peers" if message.item is None else "the value"
            return f"{source} returns {what} to {target}."
        case messages.Reply() if message.nodes:
            named = listed(name_of(contact.address) for contact in message.nodes)
            return f"{source} replies to {target}, and names {named}."
        case messages.Reply():
            return f"{source} replies to {target}."
    return ""


def _is_useful(message: Any) -> bool:
    if isinstance(message, messages.Reply):
        return bool(message.item or message.peers)
    return isinstance(message, messages.Put | messages.AnnouncePeer)


_NARRATION = Narration(
    _narrate,
    requests=("FindNode", "Get", "Put", "GetPeers", "AnnouncePeer"),
)


_CONTRACT = replace(
    DHT_CONTRACT,
    holds=_holds,
    copies="k",
    inherent=(
        Inherent(
            "A put that reaches few nodes has few copies until it is republished, "
            "within an hour.",
            ("nemesis",),
            claims=("copies",),
        ),
    ),
)

DESCRIPTIONS = {
    Kademlia: Description(
        topic="Distributed hash tables",
        title="Kademlia",
        summary="A distributed hash table: nodes store and fetch values with iterative "
        "lookups that get closer to the key, by XOR distance, at each step.",
        hints=(
            "Select a node and point at the rows of its k-buckets: each bucket covers "
            "half as many ids.",
            "Look up a word at that node, and follow the requests step by step.",
            "Put a value, kill the nodes closest to it one by one, and get it again.",
        ),
        actions=(lookup, put, get),
        scene=Scene(_workload, period_s=2, latency_s=0.04, options=_options),
        layout="id-tree",
        drawing=Drawing(
            _look,
            colors=LOOKUP_COLORS,
            edges={"bucket": "selected"},
            combine=lambda overview: draw_lookup(overview, _distance, keys=1),
        ),
        tables=_tables,
        guide="textbook-kademlia",
        useful=_is_useful,
        _narration=_NARRATION,
        colors=("Get", "Put", "FindNode", "Reply"),
        wire="p2pkit.observe.capture.wires.krpc:WIRE",
        layers="p2pkit.observe.capture.layers.krpc:KRPC",
        recovery=_recover,
        contracts=(_CONTRACT,),
        _maintenance=("p2pkit.protocols.kademlia",),
    )
}
