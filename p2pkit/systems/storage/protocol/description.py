"""Erasure-coded storage: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import msgpack

from p2pkit.core import Id
from p2pkit.core.description import Actor, Description, PanelTable, Peer, Scene, Script
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import put, put_then_get
from p2pkit.systems.storage.protocol.holders import rebuild
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.messages import Fragment, key_of
from p2pkit.systems.storage.protocol.node import SavedState, Storage


def get(node: Actor, value: str = "hello") -> Script:
    """Rebuild the value stored under the hash of this text from its fragments."""
    found = yield node.get(Id.from_bytes(key_of(value.encode())))
    return f"{node} {'found no value' if found is None else f'rebuilt {value!r}'}."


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
            "Put a value, kill two of the four nodes that store it, and get it.",
            "Kill a node and watch the others repair its fragments.",
        ),
        actions=(put, get),
        scene=Scene(put_then_get, nodes=12, min_nodes=4),
        tables=_tables,
        colors=("Store", "Fetch", "Fetched", "Probe"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
    )
}
