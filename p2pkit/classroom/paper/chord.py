"""Problems on Chord: whom a lookup asks, and which fingers change at a join."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from p2pkit.classroom.paper.problem import OpenQuestion, Part, Problem
from p2pkit.classroom.paper.runs import Run, address_with_id, by_id
from p2pkit.classroom.pictures import diagrams
from p2pkit.core import Id, Rng
from p2pkit.core.description import expect
from p2pkit.textbook.chord import ID_BITS, Chord, ChordConfig, FindSuccessor
from p2pkit.textbook.converged import fill_ring
from p2pkit.textbook.guides.wording import listed

BITS = 6
SIZE: int = 2**BITS
OFFSETS: list[int] = [2**bit for bit in range(BITS)]
NODES = 10
REQUESTS = 3
CHANGES = 5

USUAL_KEPT = 1 / 40
"""The share that is kept of lookups that end with the two nodes before the key. Those
are over nine in ten, so a student could guess them."""

LOOKUP_EFFORT = f"{REQUESTS} requests among {NODES} nodes with {BITS}-bit ids"
JOIN_EFFORT = f"{CHANGES} changed fingers among {NODES} nodes with {BITS}-bit ids"

CONFIG = ChordConfig(successors=1, replicas=1)

REPAIR_ROUNDS = 2 * BITS + 2
"""Two rounds close the ring. Then one pass over the fingers ends, and one follows."""

RULES = (
    f"Ids run clockwise from 0 to {SIZE - 1}, and sums are taken modulo {SIZE}. The "
    "owner of a key is the first node at or after it.",
    f"Node n has {BITS} fingers: the owners of the keys "
    f"{listed(f'n+{offset}' for offset in OFFSETS)}. The first is its successor.",
)

LOOKUP_WHY = OpenQuestion(
    "What if the owner crashes? What must nodes keep, so that its values are found?",
    [
        "A list of several successors, so that its predecessor can close the ring.",
        "Copies of each value on the owner's successors: the first becomes the owner.",
    ],
)
JOIN_WHY = OpenQuestion(
    "What happens to lookups while only the successors are up to date, and why?",
    [
        "They find the right owner, at worst with a few more requests.",
        "Only a successor is ever named as the owner; other fingers are shortcuts.",
    ],
)


def lookup(rng: Rng) -> Problem | None:
    """Return the problem of a random lookup, if it takes `REQUESTS` requests."""
    ids = _random_ids(rng)
    if len(ids) < NODES:
        return None
    asker = ids[0]
    # Long lookups are those that go most of the way around.
    key = (asker + rng.randrange(SIZE // 2, SIZE)) % SIZE
    clockwise = sorted(ids, key=lambda node: (node - key) % SIZE)
    route = _route(clockwise, asker)
    if key in ids or len(route) != REQUESTS:
        return None
    # The classic mistakes name the asker, or the nearest node, as the owner.
    nearest = min(reversed(clockwise), key=lambda node: _gap(node, key))
    if clockwise[0] in (asker, nearest):
        return None
    if [asker, *route] == clockwise[-REQUESTS - 1 :]:  # successors alone find it
        return None
    if route[-2:] == clockwise[-2:] and rng.random() > USUAL_KEPT:
        return None
    run = _start(ids, rng)
    owner = run.finish(run.nodes[str(asker)].lookup(Id(key << (ID_BITS - BITS))))
    asked = [int(request.target) for request in run.of_type(FindSuccessor)]
    expect(asked == route, f"the lookup of {key} asked {asked}")
    owner_name = run.name_of(owner.address)
    return Problem(
        "A lookup in Chord",
        f"A ring has the nodes {listed(sorted(ids))}. Node {asker} looks up key {key}.",
        [
            *RULES,
            "Each node knows only its fingers, and all of them are correct.",
            "If the key lies between a node and its successor, that node names the "
            "successor as the owner. The lookup ends, and the owner is not asked.",
            "Otherwise the node names its finger that is closest before the key, and "
            f"{asker} asks that one next. Node {asker} begins with its own fingers, "
            "which does not count as asking.",
        ],
        _ring(ids),
        [
            Part(f"Which nodes does {asker} ask, in order? Leave out {asker}.", asked),
            Part("Which node owns the key?", [owner_name]),
        ],
        LOOKUP_WHY,
        [
            *_explain_lookup(run, [asker, *asked]),
            f"Key {key} lies between {asked[-1]} and its successor {owner_name}, "
            "the owner.",
        ],
    )


def _gap(node: int, key: int) -> int:
    """Return the length of the shorter way around the ring."""
    return min((node - key) % SIZE, (key - node) % SIZE)


def _route(clockwise: Sequence[int], node: int) -> list[int]:
    """Predict a lookup's route without a slow run; `clockwise` starts at the key."""
    route = []
    while node != clockwise[-1]:
        starts = [node + offset for offset in OFFSETS]
        fingers = [
            min(clockwise, key=lambda peer: (peer - start) % SIZE) for start in starts
        ]
        node = max(fingers, key=clockwise.index)
        route.append(node)
    return route


def _explain_lookup(run: Run, route: Sequence[int]) -> Iterator[str]:
    for node, peer in pairwise(route):
        fingers = _fingers(run, node)
        yield (
            f"The fingers of {node} are {listed(fingers)}. "
            f"{route[0]} asks {peer}, the closest before the key."
        )


def join(rng: Rng) -> Problem | None:
    """Return the problem of a random join, if it changes `CHANGES` fingers."""
    new, *old = _random_ids(rng)
    before = min(old, key=lambda node: (new - node) % SIZE)
    taken = [(before + step + 1) % SIZE for step in range((new - before) % SIZE)]
    fingers = [(node, offset) for node in sorted(old) for offset in OFFSETS]
    moving = [
        (node, offset) for node, offset in fingers if (node + offset) % SIZE in taken
    ]
    if len(old) + 1 < NODES or len(moving) != CHANGES:
        return None
    if all(node == before for node, _ in moving):  # as the classic mistake assumes
        return None
    run = _start(old, rng)
    earlier = _finger_owners(run, old)
    node = run.add(str(new), address_with_id(new, BITS))
    run.finish(node.bootstrap([run.address_of(str(old[0]))]))
    run.simulation.advance(CONFIG.stabilize_s * (REPAIR_ROUNDS + 0.5))
    later = _finger_owners(run, old)
    changed = [finger for finger in fingers if earlier[finger] != later[finger]]
    expect(changed == moving, f"the join of {new} changed the fingers {changed}")
    starts = [(new + offset) % SIZE for offset in OFFSETS]
    sums = (f"{node}+{offset} = {(node + offset) % SIZE}" for node, offset in changed)
    return Problem(
        "A node joins a Chord ring",
        f"A ring has the nodes {listed(sorted(old))}. Then node {new} joins.",
        [
            *RULES,
            "All fingers are correct before the join. Stabilization then runs until "
            "all are correct again.",
        ],
        _ring(old),
        [
            Part(
                f"To which nodes do the {BITS} fingers of {new} point in the end? List "
                f"them from {new}+1 to {new}+{OFFSETS[-1]}, with repeats.",
                _fingers(run, new),
            ),
            Part(
                "Which fingers of the other nodes change? Write each as the node plus "
                "its offset, in the form n+8.",
                [f"{node}+{offset}" for node, offset in changed],
                is_ordered=False,
            ),
        ],
        JOIN_WHY,
        [
            f"The fingers of {new} are the owners of the keys {listed(starts)}.",
            f"{new} follows {before}, so it takes the keys {taken[0]} to {new} from "
            f"{_fingers(run, new)[0]}.",
            f"Only the fingers for those keys change, to {new}: {listed(sums)}.",
        ],
    )


def _random_ids(rng: Rng) -> list[int]:
    """Return up to `NODES` ids, none of which lies a power of two after another.

    Real ids have 160 bits. If a finger's key began like a node's id, bits that the
    sheet does not show would decide on its owner.
    """
    ids: list[int] = []
    excluded: set[int] = set()
    for place in rng.sample(range(SIZE), SIZE):
        if place not in excluded:
            ids.append(place)
            excluded |= {(place + sign * x) % SIZE for x in OFFSETS for sign in (1, -1)}
    return ids[:NODES]


def _start(ids: Sequence[int], rng: Rng) -> Run:
    run = Run(Chord, CONFIG, rng)
    for place in ids:
        run.add(str(place), address_with_id(place, BITS))
    fill_ring(by_id(run.nodes.values()))
    return run


def _fingers(run: Run, node: int) -> list[int]:
    """Return the fingers that the sheet shows; all shorter ones are the successor."""
    longest = run.nodes[str(node)].fingers[-BITS:]
    return [int(run.name_of(finger.address)) for finger in longest]


def _finger_owners(run: Run, ids: Sequence[int]) -> dict[tuple[int, int], int]:
    """Return where each finger points, by its node and its offset."""
    return {
        (node, offset): owner
        for node in ids
        for offset, owner in zip(OFFSETS, _fingers(run, node), strict=True)
    }


def _ring(ids: Sequence[int]) -> diagrams.Diagram:
    nodes = sorted(ids)
    arrows = [(nodes[index - 1], node, "") for index, node in enumerate(nodes)]
    return diagrams.graph(diagrams.ring(nodes, radius=1.15), arrows)
