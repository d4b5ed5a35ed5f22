"""Erasure-coded storage: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence

from msgspec import msgpack

from p2pkit.core import Id
from p2pkit.core.description import (
    Actor,
    Description,
    Drawing,
    Look,
    Narration,
    Overview,
    PanelTable,
    Peer,
    Scene,
    Script,
    Stage,
    expect,
)
from p2pkit.protocols.placement import line_up
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import put
from p2pkit.protocols.useful import of_class
from p2pkit.systems.storage.protocol.holders import rebuild
from p2pkit.systems.storage.protocol.members import Members
from p2pkit.systems.storage.protocol.messages import Fragment, key_of
from p2pkit.systems.storage.protocol.node import SavedState, Storage

SHOWN_KEY = key_of(b"hello")
"""The value that the scene stores and draws."""

DATA = "data fragment"
PARITY = "parity fragment"
SPARE = "no fragment"
OTHER = "fragment of another value"


def get(node: Actor, value: str = "hello") -> Script:
    """Rebuild the value stored under the hash of this text from its fragments."""
    rebuilt = yield node.get(Id.from_bytes(key_of(value.encode())))
    return f"{node} {'found no value' if rebuilt is None else f'rebuilt {value!r}'}."


def _read(stage: Stage) -> Script:
    node = stage.pick()
    rebuilt = yield node.get(Id.from_bytes(SHOWN_KEY))
    expect(rebuilt == b"hello", f"{node} did not find 'hello'")
    return f"{node} rebuilt 'hello' from {stage.config.k} fragments."


def _look(node: Storage) -> Look:
    """Draw the fragment of 'hello', and a cell for each of another value."""
    k = node.config.k
    n = node.config.n
    held = node.disk.fragments
    others = [OTHER] * min(len(held) - (SHOWN_KEY in held), 16)
    if SHOWN_KEY not in held:
        return Look(SPARE, cells=others, group="spare nodes, for repair")
    index = held[SHOWN_KEY].index
    group = f"'hello': any {k} of {n} fragments rebuild it"
    if index < k:
        return Look(DATA, f"D{index + 1}", cells=others, group=group)
    return Look(PARITY, f"P{index - k + 1}", cells=others, group=group)


def _combine(overview: Overview) -> dict[str, Look]:
    lines = {DATA: (-1, -0.5, 0, -0.5), PARITY: (0, -0.5, 1, -0.5)}
    return line_up(overview, lambda x: lines.get(str(x.color), (-1.1, 0.4, 1.1, 0.4)))


def members(known: Members) -> PanelTable:
    """Return the table of the ring's members that are up and down."""
    up = [Peer(member) for member in sorted(known.ring) if member in known.up]
    down = [Peer(member) for member in sorted(known.ring) if member not in known.up]
    return PanelTable("Members", ("state", "nodes"), [("up", up), ("down", down)])


def _tables(node: Storage) -> Iterator[PanelTable]:
    rows = (
        (key, fragment.index, len(fragment.data))
        for key, fragment in node.disk.fragments.items()
    )
    yield PanelTable("Fragments", ("key", "fragment", "bytes"), rows)
    yield members(node.members)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall | str]:
    by_key: dict[tuple[bytes, int], list[Fragment]] = {}
    for disk in disks:
        _, k, fragments = msgpack.decode(disk, type=SavedState)
        for key, fragment in fragments.items():
            by_key.setdefault((key, k), []).append(fragment)
    for (key, k), some in by_key.items():
        intact = [fragment for fragment in some if fragment.is_intact(key)]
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
            "Kill two of the four nodes with a fragment, and get hello.",
            "Wait 10 to 15 s: spare nodes receive the rebuilt fragments.",
        ),
        actions=(put, get),
        scene=Scene(
            _read, lambda stage: put(stage[0]), latency_s=0.05, nodes=12, min_nodes=4
        ),
        drawing=Drawing(
            _look,
            colors={DATA: "blue", PARITY: "orange", SPARE: "gray", OTHER: "green"},
            edges={"member": "selected"},
            combine=_combine,
            is_state=True,
        ),
        tables=_tables,
        useful=of_class("Store", "Fetched"),
        _narration=Narration(decodes_results=True),
        colors=("Store", "Fetch", "Fetched", "Probe"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
        _maintenance=("p2pkit.systems.storage",),
    )
}
