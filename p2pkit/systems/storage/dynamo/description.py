"""Dynamo: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence
from heapq import nlargest

from msgspec import msgpack

from p2pkit.core import format_address
from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Chart,
    Description,
    Drawing,
    Key,
    Look,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    Trail,
    expect,
)
from p2pkit.protocols.hashing import hash_of
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.useful import of_class
from p2pkit.systems.storage.dynamo.node import Dynamo, SavedState
from p2pkit.systems.storage.protocol.description import members

SHOWN_KEYS = 5
"""How many of the keys that were written last are drawn."""

FRESH = "has the latest write"
HANDOFF = "hinted handoff"


def put(node: Actor, key: str = "cart", value: str = "milk") -> Script:
    """Write a value to a quorum of the key's replicas."""
    yield node.put(key.encode(), value.encode())
    return f"{node} wrote {value!r} to {key} at {node.stage.config.w} or more replicas."


def get(node: Actor, key: str = "cart") -> Script:
    """Read a key from a quorum; concurrent writes come back as siblings."""
    reading = yield node.get(key.encode())
    values = [repr(value.decode(errors="replace")) for value in reading.values]
    return f"{node} read {' and '.join(values) or 'no value'} from {key}."


def _write_then_read(stage: Stage) -> Script:
    writer = stage.pick()
    reader = stage.pick()
    key = SAMPLE_WORDS[stage.number % len(SAMPLE_WORDS)]
    value = stage.word()
    yield writer.put(key.encode(), value.encode())
    yield 0.5
    reading = yield reader.get(key.encode())
    expect(value.encode() in reading.values, f"{reader} did not read {value!r}")
    return f"{writer} wrote {value!r} to {key} and {reader} read it."


def _look(node: Dynamo) -> Look:
    """Report the latest writes; a node with a single token is drawn at that token."""
    me = node.members.me
    held = node.replica.data
    writes = (
        (siblings.versions[-1].time_us, key)
        for key, siblings in held.items()
        if siblings.versions
    )
    homes = sorted({home for some in node.replica.hints.values() for home in some})
    token = hash_of(f"{format_address(me)}/0") / 2**64
    return Look(
        badge=str(len(held)),
        trails=[Trail((me, home), "", HANDOFF, dashed=True) for home in homes],
        id=token if node.config.virtual_nodes == 1 else None,
        data=nlargest(SHOWN_KEYS, writes),
    )


def _combine(overview: Overview) -> dict[str, Look]:
    """Draw the latest keys at their replicas: on the ring, or else as cells."""
    writes = sorted(
        write for look in overview.looks.values() for write in look.data or ()
    )
    latest = list(dict.fromkeys(key for _, key in reversed(writes)))[:SHOWN_KEYS]
    labels = {key: key.decode(errors="replace")[:12] for key in latest}
    looks = {}
    for name, look in overview.looks.items():
        held = sorted(key for _, key in look.data or () if key in labels)
        keys = [Key(hash_of(key) / 2**64, labels[key], labels[key]) for key in held]
        looks[name] = look._replace(
            color=FRESH if look.data and writes[-1] in look.data else "",
            keys=() if look.id is None else keys,
            cells=[labels[key] for key in held] if look.id is None else (),
            values={name: float(look.badge or 0)},
        )
    return looks


def _tables(node: Dynamo) -> Iterator[PanelTable]:
    rows = (
        (key, list(siblings.values()), sum(count for _, count in siblings.clock))
        for key, siblings in sorted(node.replica.data.items())
    )
    yield PanelTable("Replica", ("key", "siblings", "writes"), rows)
    hints = node.replica.hints.items()
    held = ((key, [Peer(home) for home in sorted(homes)]) for key, homes in hints)
    yield PanelTable("Hinted handoff", ("key", "held for"), held)
    yield members(node.members)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    tables = (msgpack.decode(disk, type=SavedState)[1] for disk in disks)
    for key, state in dict.fromkeys(entry for data in tables for entry in data.items()):
        keys = [] if state.clock else [key]  # vector clocks keep both as siblings
        yield RestoreCall("merge", (key, state), keys=frozenset(keys))


DESCRIPTIONS = {
    Dynamo: Description(
        topic="Storage and computing",
        title="Dynamo",
        summary="A replicated key-value store: each key lives on N nodes, and reads "
        "and writes wait for quorums of R and W.",
        hints=(
            "Pause the workload, put a value, and see which three nodes receive it.",
            "Kill one of those three, then a second, and get the key at a running node "
            "each time: a read needs two replicas.",
        ),
        actions=(put, get),
        scene=Scene(
            _write_then_read,
            nodes=10,
            min_nodes=3,
            latency_s=0.05,
            options={"virtual_nodes": 1},  # so that a node is one point of the ring
        ),
        layout="id-ring",
        drawing=Drawing(
            _look,
            Chart("Keys stored", "bars"),
            colors={FRESH: "purple"},
            edges={"member": "selected"},
            combine=_combine,
            _number="keys that it stores",
        ),
        tables=_tables,
        useful=of_class("Stamp", "Write", "State"),
        colors=("Write", "Read", "State", "Stamp"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
        _maintenance=("p2pkit.systems.storage",),
    )
}
