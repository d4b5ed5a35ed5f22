"""One operation for each listing, for copies that may have been edited.

The sentences here state what the scripts do and what they find, and never why.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from math import cos, sin, tau
from typing import Any

from p2pkit.core import Heard, Id
from p2pkit.core.description import Actor, Key, Look, Script, Stage
from p2pkit.core.guide import _Example
from p2pkit.textbook.guides.wording import counted, listed, shown_bits
from p2pkit.textbook.kademlia import ID_BITS, hash_of

Positions = Sequence[tuple[float, float]]

ACTOR = "calls the operation"
HOLDS = "holds it in the end"
SHARES = "has the file"
KNOWS = "knows it in the end"

FILE = "birch"
TTL = 3
WALKERS = 2
HOLDER_INDEX = 6
"""In the guides' overlay, this node is `TTL` hops from the first."""

MAX_ROUNDS = 30
"""Of a rumor; among ten nodes the listing needs about eight."""


def _actor(stage: Stage, role: str) -> Actor:
    return stage[stage.memory[role]]


def _runs(stage: Stage) -> int:
    """Return how many operations have begun, which decides the next one's roles."""
    return int(stage.memory.get("runs", 0))


def _count_run(stage: Stage) -> None:
    stage.memory["runs"] = _runs(stage) + 1


def _ask_all(stage: Stage, test: Callable[..., bool], *args: Any) -> Script:
    """Return the names of the live nodes that pass a test."""
    alive = stage.alive
    passed = yield [one.apply(test, *args) for one in alive]
    return [one.name for one, is_so in zip(alive, passed, strict=True) if is_so]


# Both DHTs.


def _holds(node: Any, key: int) -> bool:
    return key in getattr(node, "values", ())  # a copy may leave out storage


def _choose_far_nodes(distance: Callable[[int, int], int], stage: Stage) -> Script:
    value = stage.memory["value"] = f"value {_runs(stage)}".encode()
    key = stage.memory["key"] = hash_of(value)
    stage.pick()  # raises if no node is running
    ranked = sorted(stage.alive, key=lambda one: -distance(one.id, key))
    writer = ranked[len(ranked) // 5]
    reader = ranked[len(ranked) // 3]
    stage.memory.update(writer=writer.index, reader=reader.index)
    yield 0
    return f"{writer} will put a value, and then {reader} will get it."


def _put_and_get(stage: Stage) -> Script:
    _count_run(stage)
    writer = _actor(stage, "writer")
    reader = _actor(stage, "reader")
    value = stage.memory["value"]
    claim = "get returns the value that was put"
    stage.memory["claims"] = [(claim, 0, 1, "The operation failed.")]
    key = stage.memory["key"] = Id((yield writer.put(value)))
    found = yield reader.get(key)
    holders = yield from _ask_all(stage, _holds, key)
    stage.memory["claims"] = [(claim, int(found == value), 1)]
    what = "the value" if found == value else "another value" if found else "no value"
    where = f" It is stored at {listed(holders)}." if holders else ""
    return f"{writer} put a value, and {reader} got {what}.{where}"


def _dht_looks(stage: Stage) -> Script:
    key = stage.memory["key"]
    holders = yield from _ask_all(stage, _holds, key)
    bits = shown_bits([one.id for one in stage.seats], 4)
    marker = Key(int(key), f"key {key >> (ID_BITS - bits):0{bits}b}", "green")
    actors = stage.memory["writer"], stage.memory["reader"]
    return {
        one.name: Look(
            ACTOR if one.index in actors else "gray",
            f"{one.id >> (ID_BITS - bits):0{bits}b}",
            rings=[HOLDS] * (one.name in holders),
            keys=[marker],
        )
        for one in stage.seats
    }


def dht(distance: Callable[[int, int], int]) -> _Example:
    """Return a put and a get at nodes that have a long way to the key."""
    prepare = partial(_choose_far_nodes, distance)
    return _Example(
        prepare, _put_and_get, _dht_looks, {ACTOR: "orange", HOLDS: "green"}
    )


# Rumor mongering.


def _knows(node: Any, rumor: bytes) -> bool:
    return bool(node.knows(rumor))


def _is_spreading(node: Any, rumor: bytes) -> bool:
    return rumor in node.hot


def _choose_origin(stage: Stage) -> Script:
    stage.pick()  # raises if no node is running
    origin = stage.alive[_runs(stage) % len(stage.alive)]
    stage.memory.update(origin=origin.index, rumor=None)
    yield 0
    return f"{origin} will start a rumor."


def _spread(stage: Stage) -> Script:
    _count_run(stage)
    origin = _actor(stage, "origin")
    rumor = stage.memory["rumor"] = yield origin.publish(stage.word().encode())
    spreaders = [origin.name]
    rounds = 0
    while spreaders and rounds < MAX_ROUNDS:
        yield stage.config.round_s
        rounds += 1
        spreaders = yield from _ask_all(stage, _is_spreading, rumor)
    informed = yield from _ask_all(stage, _knows, rumor)
    alive = len(stage.alive)
    claim = f"every node stops spreading within {MAX_ROUNDS} rounds"
    stage.memory["claims"] = [(claim, alive - len(spreaders), alive)]
    return (
        f"After {counted(rounds, 'round')}, the rumor has reached {len(informed)} of "
        f"{counted(alive, 'live node')}, and {listed(spreaders)} still "
        f"spread{'s' * (len(spreaders) < 2)} it."
    )


def _rumor_looks(stage: Stage) -> Script:
    informed = []
    if (rumor := stage.memory["rumor"]) is not None:
        informed = yield from _ask_all(stage, _knows, rumor)
    looks = {}
    for one in stage.seats:
        angle = tau * one.index / len(stage.seats)
        looks[one.name] = Look(
            ACTOR if one.index == stage.memory["origin"] else "gray",
            position=(0.85 * sin(angle), -0.5 * cos(angle)),
            rings=[KNOWS] * (one.name in informed),
        )
    return looks


RUMOR = _Example(
    _choose_origin, _spread, _rumor_looks, {ACTOR: "orange", KNOWS: "green"}
)

# Flooding and random walks.


def _shares(node: Any) -> bool:
    return FILE in node.files


def _share(stage: Stage) -> Script:
    stage.pick()  # raises if no node is running
    searcher = stage.alive[0]
    holder = min(stage.alive, key=lambda one: abs(one.index - HOLDER_INDEX))
    stage.memory["searcher"] = searcher.index
    yield holder.share(FILE)
    return f"{searcher} will search for a file that {holder} shares."


def _search(stage: Stage, **limits: int) -> Script:
    """Return the start of a sentence on a search's hits."""
    searcher = _actor(stage, "searcher")
    claim = "the search finds the file"
    stage.memory["claims"] = [(claim, 0, 1, "The operation failed.")]
    hits = yield searcher.search(FILE, **limits)
    yield 1.0
    stage.memory["claims"] = [(claim, int(bool(hits)), 1)]
    return f"{searcher} got {counted(len(hits), 'hit')}"


def _flood(stage: Stage) -> Script:
    result = yield from _search(stage, ttl=TTL)
    handled = Counter(name for name, _ in stage.events(Heard))
    again = sorted(name for name, count in handled.items() if count > 1)
    detail = f"{listed(again)} reported it again." if again else ""
    claim = "each node reports the query as new only once"
    stage.memory["claims"].append(
        (claim, len(handled) - len(again), len(handled), detail)
    )
    return f"{result}, with a TTL of {TTL}."


def _walk(stage: Stage) -> Script:
    result = yield from _search(stage, walkers=WALKERS)
    return f"{result}, with walkers = {WALKERS}."


def _search_looks(positions: Positions, stage: Stage) -> Script:
    sharers = yield from _ask_all(stage, _shares)
    is_placed = len(stage.seats) == len(positions)
    return {
        one.name: Look(
            ACTOR if one.index == stage.memory["searcher"] else "gray",
            rings=[SHARES] * (one.name in sharers),
            position=positions[one.index] if is_placed else None,
        )
        for one in stage.seats
    }


def flood(positions: Positions) -> _Example:
    """Return a flood for a file that lies at the limit of its TTL."""
    looks = partial(_search_looks, positions)
    return _Example(_share, _flood, looks, {ACTOR: "orange", SHARES: "green"})


def walk(positions: Positions) -> _Example:
    """Return a search with a few walkers."""
    return flood(positions)._replace(operation=_walk)
