"""CRDTs: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator, Sequence

from msgspec import msgpack

from p2pkit.core.description import (
    SAMPLE_WORDS,
    Actor,
    Chart,
    Description,
    Drawing,
    Look,
    Overview,
    PanelTable,
    Scene,
    Script,
    Stage,
)
from p2pkit.protocols.anti_entropy.store import SavedState
from p2pkit.protocols.recovery import RestoreCall
from p2pkit.protocols.scripts import await_agreement, on_its_side, require_between
from p2pkit.protocols.useful import of_class
from p2pkit.systems.storage.crdt.node import Crdt, decode
from p2pkit.systems.storage.crdt.types import Assignment

FRESH = "converged replica"
STALE = "stale replica"
ELEMENT = "element of the OR-set cart"

_WORKLOAD_COUNTER = "views"
_WORKLOAD_SET = "tags"
"""The workload has objects of its own, so that only the user changes the drawn ones."""

MAX_ELEMENTS = 16
"""Maximum elements of the set that are drawn."""


def increment(node: Actor, counter: str = "likes", by: int = 1) -> Script:
    """Add to a counter; concurrent increments all count."""
    require_between("by", by, -(10**9), 10**9)
    stage = node.stage
    name = counter.encode()
    yield node.increment(name, by)
    total = yield from await_agreement(stage, counter, lambda x: x.count(name), node)
    replicas = f"every replica{on_its_side(node)}"
    return f"{node} added {by} to {counter}; {replicas} counts {total}."


def add(node: Actor, element: str = "milk", to: str = "cart") -> Script:
    """Add an element to a set; an add wins over a concurrent remove."""
    yield node.add(to.encode(), element.encode())
    return f"{node} added {element!r}; {(yield from _elements(node, to))}."


def remove(node: Actor, element: str = "milk", of: str = "cart") -> Script:
    """Remove an element from a set."""
    yield node.remove(of.encode(), element.encode())
    return f"{node} removed {element!r}; {(yield from _elements(node, of))}."


def _elements(node: Actor, name: str) -> Script:
    stage = node.stage
    key = name.encode()
    held = yield from await_agreement(stage, name, lambda x: x.elements(key), node)
    elements = b", ".join(held).decode(errors="replace")
    return f"{name} is {{{elements}}} at every replica{on_its_side(node)}"


def _update(stage: Stage) -> Script:
    node = stage.pick()
    element = stage.rng.choice(SAMPLE_WORDS[:4])
    held = yield node.elements(_WORKLOAD_SET.encode())
    if stage.number % 2 == 0:
        return (yield from increment(node, _WORKLOAD_COUNTER))
    change = remove if element.encode() in held else add
    return (yield from change(node, element, _WORKLOAD_SET))


def _look(node: Crdt) -> Look:
    clocks = {key: held[-1].clock for key, held in node.gossip.store.current.items()}
    likes = node.count(b"likes")
    cart = node.elements(b"cart")
    return Look(badge=f"{likes} like{'s' * (likes != 1)}", data=(clocks, cart))


def _combine(overview: Overview) -> dict[str, Look]:
    """Call a replica stale if another one has a delta that it lacks."""
    states = {name: x.data for name, x in overview.looks.items() if x.data}
    # A delta has one writer, so its versions sort by age.
    newest = dict(sorted(x for clocks, _ in states.values() for x in clocks.items()))
    elements = sorted({x for _, cart in states.values() for x in cart})[:MAX_ELEMENTS]
    return {
        name: overview.looks[name]._replace(
            color=FRESH if clocks == newest else STALE,
            cells=[ELEMENT * (element in cart) for element in elements],
        )
        for name, (clocks, cart) in states.items()
    }


def _tables(node: Crdt) -> Iterator[PanelTable]:
    kinds = node.inspect().items()
    rows = [(name, kind, value) for kind, held in kinds for name, value in held.items()]
    rows.sort(key=lambda row: (row[0] in (_WORKLOAD_COUNTER, _WORKLOAD_SET), row[0]))
    yield PanelTable("Replica", ("name", "type", "value"), rows)


def _recover(disks: Sequence[bytes]) -> Iterator[RestoreCall]:
    tables = (msgpack.decode(disk, type=SavedState).held for disk in disks)
    entries = tuple(dict.fromkeys(entry for held in tables for entry in held))
    keys = set()
    for slot, version in entries:
        name, delta = decode(version.value or b"")
        # Other deltas collide only in one writer's slot, as with the same seed.
        keys.add(name if isinstance(delta, Assignment) else slot)
    yield RestoreCall("merge", (entries,), at_all=True, keys=frozenset(keys))


DESCRIPTIONS = {
    Crdt: Description(
        topic="Storage and computing",
        title="CRDTs",
        summary="Conflict-free replicated data types: any node updates a counter or a "
        "set locally, and gossip merges the replicas into the same state.",
        hints=(
            "Partition the network, increment on both sides, and heal it: both count.",
            "Add milk, partition, remove it on one side, add it on the other, and "
            "heal: the add wins, and every node shows the purple square of milk.",
        ),
        actions=(increment, add, remove),
        scene=Scene(
            _update,
            period_s=2,
            concurrency=1,
            nodes=12,
            options={"round_s": 0.4, "stagger": 1.0},
        ),
        layout="circle",
        drawing=Drawing(
            _look,
            Chart("Replicas that merged every update"),
            colors={FRESH: "green", STALE: "orange", ELEMENT: "purple"},
            combine=_combine,
            is_state=True,
        ),
        tables=_tables,
        useful=of_class("Versions"),
        colors=("Versions", "Want", "Digest", "Summary"),
        service="p2pkit.systems.storage.cli:prepare",
        recovery=_recover,
    )
}
