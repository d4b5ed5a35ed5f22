"""Erasure-coded storage: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import nsmallest

from msgspec import msgpack

from p2pkit.core import Id
from p2pkit.core.description import (
    SAMPLE_WORDS,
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
    Stage,
    expect,
)
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import put
from p2pkit.systems.storage.protocol.holders import rebuild
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.messages import Fragment, key_of
from p2pkit.systems.storage.protocol.node import SavedState, Storage

VALUES = SAMPLE_WORDS[:3]
"""What the scene stores."""

SHOWN_VALUES = 6
"""How many values are drawn: those with the lowest keys."""


def get(node: Actor, value: str = "hello") -> Script:
    """Rebuild the value stored under the hash of this text from its fragments."""
    found = yield node.get(Id.from_bytes(key_of(value.encode())))
    return f"{node} {'found no value' if found is None else f'rebuilt {value!r}'}."


def _store(stage: Stage) -> Script:
    yield [stage.pick().put(one.encode()) for one in VALUES]


def _read(stage: Stage) -> Script:
    node, value = stage.pick(), stage.rng.choice(VALUES)
    found = yield node.get(Id.from_bytes(key_of(value.encode())))
    expect(found == value.encode(), f"{node} did not find {value!r}")
    return f"{node} rebuilt {value!r} from {stage.config.k} fragments."


def _look(node: Storage) -> Look:
    """Name the fragments: the first k are the data itself, and the others parity."""
    k, held = node.config.k, node.disk.fragments
    indices = {key: held[key].index for key in nsmallest(SHOWN_VALUES, held)}
    return Look(
        data={x: f"D{i + 1}" if i < k else f"P{i - k + 1}" for x, i in indices.items()}
    )


def _combine(overview: Overview) -> dict[str, Look]:
    keys = sorted({key for one in overview.looks.values() for key in one.data or ()})
    names = {key_of(one.encode()): one for one in (*VALUES, "hello")}
    labels = {key: names.get(key, key.hex()[:8]) for key in keys[:SHOWN_VALUES]}
    looks = {}
    for name, look in overview.looks.items():
        held = {labels[x]: it for x, it in (look.data or {}).items() if x in labels}
        color, *rings = held or ["no fragment"]
        badge = " ".join(held.values())
        looks[name] = Look(color, badge, dict.fromkeys(held, 1), rings=rings)
    return looks


def members(known: Members) -> PanelTable:
    """Return the table of the ring's members that are up and down."""
    up = [Peer(one) for one in sorted(known.ring) if one in known.up]
    down = [Peer(one) for one in sorted(known.ring) if one not in known.up]
    return PanelTable("Members", ("state", "nodes"), [("up", up), ("down", down)])


def _tables(node: Storage) -> Iterator[PanelTable]:
    held = node.disk.fragments.items()
    rows = ((key, one.index, len(one.data)) for key, one in held)
    yield PanelTable("Fragments", ("key", "fragment", "bytes"), rows)
    yield members(node.members)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall | str]:
    found: dict[tuple[bytes, int], list[Fragment]] = {}
    for disk in disks:
        _, k, fragments = msgpack.decode(disk, type=SavedState)
        for key, fragment in fragments.items():
            found.setdefault((key, k), []).append(fragment)
    for (key, k), some in found.items():
        intact = [one for one in some if one.is_intact(key)]
        value = rebuild(key, intact, k) if intact else None
        lost = (
            f"{key.hex()} has fewer than {k} good fragments in the backup: save more "
            "nodes, or give these their own disks back with in_place=True"
        )
        yield lost if value is None else RestoreCall("put", (value,))


DESCRIPTIONS = {
    Storage: Description(
        topic="Storage and computing",
        title="Erasure-coded storage",
        summary="Each value is coded into n fragments on n nodes; any k of them "
        "rebuild it, and lost fragments are repaired.",
        hints=(
            "Put hello, kill two of the four nodes with its fragments, and get it.",
            "Kill a node with a fragment: within a minute, another node has rebuilt "
            "it.",
        ),
        actions=(put, get),
        scene=Scene(_read, _store, latency_s=0.05, nodes=12, min_nodes=4),
        layout="circle",
        drawing=Drawing(
            _look,
            Chart("Fragments left (D: data, P: parity)", "bars"),
            colors={"no fragment": "gray"},
            edges={"member": "selected"},
            combine=_combine,
        ),
        tables=_tables,
        colors=("Store", "Fetch", "Fetched", "Probe"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
    )
}
