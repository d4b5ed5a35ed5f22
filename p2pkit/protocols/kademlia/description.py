"""Kademlia: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from p2pkit.core import Id, short
from p2pkit.core.description import Actor, Description, PanelTable, Peer, Scene, Script
from p2pkit.core.libraries import bdecode
from p2pkit.protocols.kademlia.messages import Item, encode_value
from p2pkit.protocols.kademlia.node import Kademlia
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import DHT_CONTRACT, put, put_then_get


def _key(value: str) -> Id:
    return Id(Item(encode_value(value.encode())).target)


def lookup(node: Actor, word: str = "hello") -> Script:
    """Find the nodes closest to the hash of a word."""
    found = yield node.lookup(_key(word))
    names = ", ".join(node.stage.name_of(one.id) for one in found[:3]) or "none"
    return f"{node} looked up {short(_key(word))}; the closest nodes are {names}."


def get(node: Actor, value: str = "hello") -> Script:
    """Fetch the value stored under the hash of this text."""
    found = yield node.get(_key(value))
    what = "no value" if found is None else repr(value)
    return f"{node} found {what} under key {short(_key(value))}."


def _tables(node: Kademlia) -> Iterator[PanelTable]:
    buckets = node.peers.table.buckets
    rows = (
        (
            f"{index} or more" if bucket is buckets[-1] else index,
            [Peer(one) for one in bucket.entries],
            len(bucket.replacements),
        )
        for index, bucket in enumerate(buckets)
    )
    yield PanelTable("k-buckets", ("shared bits", "contacts", "replacements"), rows)
    items = ((Id(key), held.item.value) for key, held in node.storage.items.items())
    yield PanelTable("Stored values", ("key", "value"), items)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    items: list[Item] = []
    for saved in map(bdecode, disks):
        items += (Item(*fields) for _, fields in saved[b"held"])
        items += (Item(*fields) for fields in saved[b"published"])
    newest = {one.target: one for one in sorted(items, key=lambda one: one.seq)}
    for key, one in newest.items():
        read = (
            ("get_mutable", (one.public, one.salt)) if one.public else ("get", (key,))
        )
        yield RestoreCall("put_item", (one,), read=read)


DESCRIPTIONS = {
    Kademlia: Description(
        topic="Distributed hash tables",
        title="Kademlia",
        summary="A distributed hash table: nodes store and fetch values with iterative "
        "lookups that get closer to the key, by XOR distance, at each step.",
        hints=(
            "Select a node and look up a word; follow the requests step by step.",
            "Point at a row of its k-buckets: each bucket covers half as many ids.",
            "Put a value, kill the nodes closest to it one by one, and get it again.",
        ),
        actions=(lookup, put, get),
        scene=Scene(put_then_get, latency_s=0.05),
        tables=_tables,
        colors=("Get", "Put", "FindNode", "Reply"),
        wire="p2pkit.observe.capture.wires.krpc:WIRE",
        layers="p2pkit.observe.capture.layers.krpc:KRPC",
        recovery=_recover,
        contracts=(DHT_CONTRACT,),
    )
}
