"""Dynamo: actions, scene and tables, see `core.description`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import msgpack

from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Description,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.systems.storage.dynamo.node import Dynamo, SavedState
from p2pkit.systems.storage.protocol.description import members


def put(node: Actor, key: str = "cart", value: str = "milk") -> Script:
    """Write a value to a quorum of the key's replicas."""
    yield node.put(key.encode(), value.encode())
    return f"{node} wrote {value!r} to {key} at {node.stage.config.w} or more replicas."


def get(node: Actor, key: str = "cart") -> Script:
    """Read a key from a quorum; concurrent writes come back as siblings."""
    reading = yield node.get(key.encode())
    values = [repr(one.decode(errors="replace")) for one in reading.values]
    return f"{node} read {' and '.join(values) or 'no value'} from {key}."


def _write_then_read(stage: Stage) -> Script:
    writer, reader = stage.pick(), stage.pick()
    key, value = SAMPLE_WORDS[stage.number % len(SAMPLE_WORDS)], stage.word()
    yield writer.put(key.encode(), value.encode())
    yield 0.5
    reading = yield reader.get(key.encode())
    expect(value.encode() in reading.values, f"{reader} did not read {value!r}")
    return f"{writer} wrote {value!r} to {key} and {reader} read it."


def _tables(node: Dynamo) -> Iterator[PanelTable]:
    rows = (
        (key, list(one.values()), sum(count for _, count in one.clock))
        for key, one in sorted(node.replica.data.items())
    )
    yield PanelTable("Replica", ("key", "siblings", "writes"), rows)
    hints = node.replica.hints.items()
    held = ((key, [Peer(one) for one in sorted(homes)]) for key, homes in hints)
    yield PanelTable("Hinted handoff", ("key", "held for"), held)
    yield members(node.members)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    tables = (msgpack.decode(disk, type=SavedState)[1] for disk in disks)
    for entry in dict.fromkeys(one for data in tables for one in data.items()):
        yield RestoreCall("merge", entry)


DESCRIPTIONS = {
    Dynamo: Description(
        topic="Storage and computing",
        title="Dynamo",
        summary="A replicated key-value store: each key lives on N nodes, and reads "
        "and writes wait for quorums of R and W.",
        hints=(
            "Put a value and see which three nodes receive it.",
            "Kill one replica of a key, then two, and read the key each time.",
        ),
        actions=(put, get),
        scene=Scene(_write_then_read, nodes=10, min_nodes=3),
        tables=_tables,
        colors=("Write", "Read", "State", "Stamp"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
    )
}
