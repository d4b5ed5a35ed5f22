"""Anti-entropy: actions, scene and tables, see `core.description`."""

from collections.abc import Iterator
from dataclasses import replace
from math import ceil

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
)
from p2pkit.core.value_text import counted
from p2pkit.protocols.anti_entropy.node import AntiEntropy
from p2pkit.protocols.anti_entropy.store import latest
from p2pkit.protocols.scripts import BASE_CONTRACT, await_agreement, on_its_side
from p2pkit.protocols.spread_drawing import arrival, latest_spread
from p2pkit.protocols.useful import of_class

FRESH = "fresh replica (squares: its keys)"
STALE = "stale: lacks a later write"
MAX_CELLS = 16


def put(node: Actor, key: str = "color", value: str = "blue") -> Script:
    """Write a value at this node and wait until every replica has it."""
    yield node.put(key.encode(), value.encode())
    return f"{node} set {key} to {value!r}, and {(yield from _converge(node, key))}."


def get(node: Actor, key: str = "color") -> Script:
    """Read a key from this node's replica."""
    values = [
        value.decode(errors="replace") for value in (yield node.get(key.encode()))
    ]
    return f"{node} has {' and '.join(map(repr, values)) or 'no value'} for {key}."


def delete(node: Actor, key: str = "color") -> Script:
    """Delete a key; a tombstone spreads in its place."""
    yield node.delete(key.encode())
    return f"{node} deleted {key}, and {(yield from _converge(node, key))}."


def _converge(node: Actor, key: str) -> Script:
    """Wait until the replicas agree on a key; return a clause on how long that took."""
    stage = node.stage
    began_s = stage.now()
    yield from await_agreement(
        stage, key, lambda replica: replica.get(key.encode()), node
    )
    rounds = counted(ceil((stage.now() - began_s) / stage.config.round_s), "round")
    return f"all replicas{on_its_side(node)} agree after {rounds}"


def _look(node: AntiEntropy) -> Look:
    return Look(data={key: latest(node.store.clock(key)) for key in node.store.current})


def _combine(overview: Overview) -> dict[str, Look]:
    """Call a key stale at a replica if another one has a later write of it."""
    held = {name: look.data or {} for name, look in overview.looks.items()}
    newest = dict(sorted(item for writes in held.values() for item in writes.items()))
    spread = latest_spread(overview)
    looks = {}
    for name, times in held.items():
        cells = [
            FRESH if times.get(key) == latest else STALE
            for key, latest in newest.items()
        ]
        trails = arrival(name, spread.get(name), "reconciled with a peer")
        color = STALE if STALE in cells else FRESH
        looks[name] = Look(color, cells=cells[:MAX_CELLS], trails=trails)
    return looks


def _tables(node: AntiEntropy) -> Iterator[PanelTable]:
    rows = (
        (
            key,
            [
                "(deleted)" if version.value is None else version.value
                for version in versions
            ],
        )
        for key, versions in sorted(node.store.current.items())
    )
    yield PanelTable("Replica", ("key", "value"), rows)


def _put_text(node: Actor, text: str) -> Script:
    yield node.put(text.encode(), text.encode())


def _get_text(node: Actor, text: str, _: None) -> Script:
    return list((yield node.get(text.encode()))) == [text.encode()]


_CONTRACT = replace(
    BASE_CONTRACT,
    write=_put_text,
    read=_get_text,
    within_s=60.0,
    options={"round_s": 1.0},
)

DESCRIPTIONS = {
    AntiEntropy: Description(
        topic="Gossip",
        title="Anti-entropy",
        summary="Each round, every node compares its replica with a random peer's and "
        "they exchange what differs, so a write reaches all in O(log n) rounds.",
        hints=(
            "Pause the workload, put a value, and see after how many rounds all "
            "replicas agree.",
            "Partition the network, write the same key on both sides, then heal it.",
        ),
        actions=(put, get, delete),
        scene=Scene(
            lambda stage: put(
                stage.pick(), SAMPLE_WORDS[stage.number % 8], stage.word()
            ),
            period_s=3.0,
            nodes=16,
            options={"round_s": 0.5, "stagger": 1.0},
        ),
        layout="circle",
        drawing=Drawing(
            _look,
            Chart("Replicas in sync"),
            colors={FRESH: "green", STALE: "orange"},
            combine=_combine,
            is_state=True,
        ),
        tables=_tables,
        useful=of_class("Versions"),
        colors=("Versions", "Want", "Digest", "Summary"),
        contracts=(_CONTRACT,),
    )
}
