"""Chord: actions, scene and tables, see `core.description`."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from itertools import groupby
from typing import Any

from msgspec import msgpack

from p2pkit.core import Address, Id, short
from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    Narration,
    Overview,
    PanelTable,
    Range,
    Scene,
    Script,
    Stage,
)
from p2pkit.protocols.chord import messages
from p2pkit.protocols.chord.member import Chord, SavedState
from p2pkit.protocols.lookup_drawing import (
    LOOKUP_COLORS,
    MAX_SMALL_NODES,
    draw_lookup,
    put_then_get_from_afar,
    recent_keys,
)
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.ring_drawing import draw_split_ring
from p2pkit.protocols.scripts import DHT_CONTRACT, put
from p2pkit.protocols.wording import listed


def _key(node: Chord, word: str) -> Id:
    return Id(node.ring.key_for(word.encode()))


def lookup(node: Actor, word: str = "hello") -> Script:
    """Find the successor of the hash of a word."""
    key = yield node.apply(_key, word)
    owner = node.stage.name_of((yield node.lookup(key)).address)
    return f"{node} looked up {short(key, node.stage.config.id_bits)}: {owner} owns it."


def get(node: Actor, value: str = "hello") -> Script:
    """Fetch the value stored under the hash of this text."""
    stored = yield node.get((yield node.apply(_key, value)))
    return f"{node} found {'no value' if stored is None else repr(value)}."


def _clockwise(bits: int, node_id: int, key: int) -> float:
    return (key - node_id) % (1 << bits) / (1 << bits)


def _workload(stage: Stage) -> Script:
    return put_then_get_from_afar(stage, partial(_clockwise, stage.config.id_bits))


def _options(nodes: int) -> dict[str, int]:
    return {"successors": 3, "replicas": 3} if nodes <= MAX_SMALL_NODES else {}


def _look(node: Chord) -> Look:
    ranges = [
        Range(position.predecessor.id, position.me.id, color="keys that it owns")
        for position in node.positions
        if position.predecessor is not None
    ]
    keys = [
        key
        for position in node.positions
        for key in recent_keys(position.storage.items)
    ]
    return Look(ranges=ranges, data=keys)


def _combine(overview: Overview) -> dict[str, Look]:
    distance = partial(_clockwise, overview.id_bits)
    looks = draw_lookup(overview, distance, keys=3, is_clockwise=True)
    return draw_split_ring(overview, looks)


def _tables(node: Chord) -> Iterator[PanelTable]:
    bits = node.config.id_bits
    for position in node.positions:
        suffix = f" at {short(position.me.id, bits)}" if len(node.positions) > 1 else ""
        after = list(position.successors)
        ring = [("predecessor", position.predecessor), ("successors", after)]
        yield PanelTable(f"Ring{suffix}", ("link", "nodes"), ring)
        rows = []
        for to, run in groupby(
            enumerate(position.fingers.entries), lambda finger: finger[1]
        ):
            first, *rest = (index for index, _ in run)
            start = short((position.me.id + 2**first) % 2**bits, bits)
            rows.append((f"{first} to {rest[-1]}" if rest else first, start, to))
        yield PanelTable(
            f"Finger table{suffix}", ("finger i", "id + 2^i", "node"), rows
        )
        items = position.storage.items.items()
        held = [(short(key, bits), item.value) for key, item in items]
        yield PanelTable(f"Stored values{suffix}", ("key", "value"), held)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    nodes = (msgpack.decode(disk, type=SavedState) for disk in disks)
    items = sorted(item for node in nodes for held in node.items for item in held)
    for key, value in {key: value for key, _version, value in items}.items():
        yield RestoreCall("put", (value, Id.from_bytes(key)), keys=frozenset([key]))


def _holds(node: Actor, _text: str, key: int) -> Script:
    details = yield node.inspect()
    return any(key in position["items"] for position in details["positions"])


def _narrate(
    source: str, target: str, message: Any, name_of: Callable[[Address], str]
) -> str:
    match message:
        case messages.FindSuccessor():
            return f"{source} asks {target} for the way to the key."
        case messages.Relay():
            return f"{source} passes the lookup to {target}."
        case messages.GetLinks():
            return f"{source} asks {target} for its predecessor and successors."
        case messages.Store():
            return f"{source} asks {target} to store the value."
        case messages.Fetch():
            return f"{source} asks {target} for the value."
        case messages.Held():
            what = "no value" if message.value is None else "the value"
            return f"{source} returns {what} to {target}."
        case messages.Nearer() if message.before:
            named = listed(name_of(_address_of(peer)) for peer in message.before)
            return f"{source} names {named} to {target} as closer to the key."
        case (
            messages.Nearer(after=[owner, *_]) | messages.Routed(successors=[owner, *_])
        ):
            named = name_of(_address_of(owner))
            return f"{source} names {named} to {target} as the key's successor."
        case messages.Done() | messages.Links():
            return f"{source} replies to {target}."
    return ""


def _address_of(peer: messages.Peer) -> Address:
    return str(ip_address(peer.host)), peer.port


def _is_useful(message: Any) -> bool:
    has_value = isinstance(message, messages.Held) and message.value is not None
    return has_value or isinstance(message, messages.Store)


_NARRATION = Narration(
    _narrate, requests=("FindSuccessor", "Relay", "GetLinks", "Fetch", "Store")
)


DESCRIPTIONS = {
    Chord: Description(
        topic="Distributed hash tables",
        title="Chord",
        summary="A distributed hash table on a ring: each key belongs to its "
        "successor, and fingers halve the distance to it at each hop.",
        hints=(
            "Select a node and look up a word; each hop covers half of what is left.",
            "Point at the rows of a finger table to see how far each finger reaches.",
            "Kill a node and watch its predecessor switch to the next successor.",
        ),
        actions=(lookup, put, get),
        scene=Scene(_workload, period_s=2, latency_s=0.05, options=_options),
        layout="id-ring",
        drawing=Drawing(
            _look,
            colors=LOOKUP_COLORS | {"keys that it owns": "pink"},
            edges={
                "finger": "selected",
                "successor": "selected",
                "predecessor": "gray",
            },
            combine=_combine,
        ),
        tables=_tables,
        guide="textbook-chord",
        useful=_is_useful,
        _narration=_NARRATION,
        colors=("FindSuccessor", "Nearer", "Store", "Fetch"),
        recovery=_recover,
        contracts=(replace(DHT_CONTRACT, holds=_holds, copies="replicas"),),
        _maintenance=("p2pkit.protocols.chord",),
    )
}
