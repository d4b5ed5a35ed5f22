"""Ring oracles: Chord's invariants, checked by brute force over all positions.

They see every node at once and compare its state with the sorted ids. Like the oracles
of ``check``, each accepts any object with snapshots and ignores nodes that are not
alive.

Source: I. Stoica et al., "Chord", ToN 2003, sections 4 to 6; P. Zave, "How to Make
Chord Correct", 2017, for one ordered ring and appendages.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from math import log
from typing import TYPE_CHECKING, Any, NamedTuple

from p2pkit.core import Finished, Id, P2PError, short
from p2pkit.core.addresses import id_text
from p2pkit.core.hops import last_answer
from p2pkit.core.state import UNREADABLE, state_of
from p2pkit.observe._old_steps import steps_of
from p2pkit.observe.refusals import (
    NO_LOOKUP,
    NO_RING,
    no_keys,
    no_links_of_kind,
    not_a_contact,
)
from p2pkit.observe.snapshot import NodeSnapshot, require_details, require_running
from p2pkit.observe.verdict import Verdict

if TYPE_CHECKING:
    from p2pkit.observe.check import Watched


class RingPosition(NamedTuple):
    """A position on the ring: its node, id, neighbors and stored keys."""

    node: str
    id: int
    successors: tuple[int, ...]
    predecessor: int | None
    fingers: tuple[int | None, ...] = ()
    items: tuple[int, ...] = ()


class RingParameters(NamedTuple):
    """The parameters that all nodes of a ring share."""

    id_bits: int
    successors: int
    replicas: int


PositionRule = Callable[[Sequence[RingPosition], int, RingParameters], str]


def ring(cluster: "Watched") -> Verdict:
    """Check that following each node's first successor visits all ids in ring order."""
    claim = "first successors make one ordered ring"
    return _check_positions(cluster, claim, _wrong_successor)


def symmetry(cluster: "Watched") -> Verdict:
    """Check that each ring position is the predecessor of its successor."""
    claim = "successors and predecessors fit each other"
    return _check_positions(cluster, claim, _wrong_predecessor, PREDECESSOR)


def successor_lists(cluster: "Watched") -> Verdict:
    """Check that each successor list holds exactly the ids that follow on the ring."""
    claim = "successor lists name the next ones"
    return _check_positions(cluster, claim, _wrong_successors)


def fingers(cluster: "Watched") -> Verdict:
    """Check whether finger i is the true successor of ``id + 2**i``, for every i."""
    claim = "fingers name the true successors"
    return _check_positions(cluster, claim, _wrong_finger, FINGER)


def appendages(cluster: "Watched") -> Verdict:
    """Check that every position is on the cycle, so that there are no appendages.

    The cycle is found by following each position's first *alive* successor. The
    evidence has `appendages`, the nodes off the cycle, and `cycles`, the cycle count.
    """
    places, _ = positions_from_details(cluster.snapshot(details=True).alive)
    claim = "every position is on the ring"
    if not places:
        return Verdict(claim, 0, 0, NO_RING)
    cycles = _cycles(places)
    largest = max(map(set, cycles), key=len, default=set())
    off_cycle = [
        place.node for index, place in enumerate(places) if index not in largest
    ]
    evidence = {"appendages": off_cycle, "cycles": len(cycles)}
    detail = f"There are {len(cycles)} cycles." if len(cycles) > 1 else ""
    if off_cycle and not detail:
        detail = f"{off_cycle[0]} points into the ring, but no ring node points to it."
    return Verdict(claim, len(places) - len(off_cycle), len(places), detail, evidence)


def keys(cluster: "Watched") -> Verdict:
    """Check that every stored key is held by its owner."""
    return replicas(cluster, 1)


def replicas(
    cluster: "Watched", count: int | None = None, among: Iterable[int] | None = None
) -> Verdict:
    """Check that each key is held by its owner and the nodes that follow it.

    `count` is the number of replicas, including the owner. It defaults to the nodes'
    own setting, limited to the nodes in a successor list, since only they get copies.
    Positions of one node count once, so with virtual nodes a list may cover fewer nodes
    than its length. `among` are the keys to check, by default all stored keys.
    """
    nodes = cluster.snapshot(details=True).alive
    places, shared = positions_from_details(nodes)
    state = state_of(getattr(cluster, "protocol_class", None))
    is_unstated = state is not None and SUCCESSOR in state.links and state.keys is None
    if is_unstated or any(UNREADABLE in require_details(node) for node in nodes):
        return Verdict("keys are where they belong", 0, 0, no_keys(nodes))
    held: dict[int, list[int]] = {}
    for index, place in enumerate(places):
        for key in place.items:
            held.setdefault(key, []).append(index)
    wanted = sorted(held) if among is None else [int(key) for key in among]
    most = count or (1 if shared is None else shared.replicas)
    reach = len(places) if count or shared is None else shared.successors + 1
    if not places:
        return Verdict(
            "keys are where they belong", 0, 0 if nodes else len(wanted), NO_RING
        )
    wrong = {
        key: names
        for key in wanted
        if (names := _missing_holders(places, key, held.get(key, []), most, reach))
    }
    detail = ""
    evidence = dict[str, Any]()
    if wrong:
        key, names = next(iter(wrong.items()))
        detail = f"{short(key, shared.id_bits if shared else 160)} is missing at "
        detail += f"{', '.join(names)}."
        evidence = {"key": Id(key), "missing": names, "wrong": wrong}
    claim = f"keys are held by the {most} nodes that should hold them"
    return Verdict(claim, len(wanted) - len(wrong), len(wanted), detail, evidence)


def load(cluster: "Watched", most: float | None = None) -> Verdict:
    """Check that no node owns too large a share of the ring.

    `most` is the maximum share, as a multiple of the mean. The default is ``ln(nodes) +
    5``, which hashed ids without virtual nodes exceed in under 1% of rings. The
    evidence has `parts`: each node's share, as a multiple of the mean.
    """
    places, shared = positions_from_details(cluster.snapshot(details=True).alive)
    claim = "no node owns too large a part of the ring"
    if not places or shared is None:
        return Verdict(claim, 0, 0, NO_RING)
    whole = 1 << shared.id_bits
    parts = dict[str, float]()
    for index, place in enumerate(places):
        arc = (place.id - places[index - 1].id) % whole or whole
        parts[place.node] = parts.get(place.node, 0.0) + arc / whole
    parts = {name: part * len(parts) for name, part in parts.items()}
    limit = log(len(parts)) + 5 if most is None else most
    right = sum(part <= limit for part in parts.values())
    detail = f"The largest part is {max(parts.values()):.2f} times the mean."
    return Verdict(claim, right, len(parts), detail, {"parts": parts, "most": limit})


def owners(cluster: "Watched", keys: Iterable[int], start: int = 0) -> Verdict:
    """Check that lookups return the position that owns each key.

    The alive nodes take turns looking up `keys`, beginning with the one at index
    `start` among them.
    """
    snapshot = cluster.snapshot(details=True)
    alive = [index for index, node in enumerate(snapshot.nodes) if node.is_alive]
    places, _ = positions_from_details(snapshot.alive)
    ids = [place.id for place in places]
    exact = 0
    asked = 0
    first = dict[str, Any]()
    claim = "lookups return the owner of the key"
    if alive and not places:
        return Verdict(claim, 0, 0, NO_RING)
    for number, key in enumerate(keys if alive else ()):
        index = alive[(start + number) % len(alive)]
        want = ids[owner_of(ids, key)]
        node = require_running(cluster[index])
        if not hasattr(node, "lookup"):
            return Verdict(claim, 0, 0, NO_LOOKUP)
        try:
            result = node.lookup(Id(key))
            if not hasattr(result, "id"):
                return Verdict(claim, 0, 0, not_a_contact(result))
            got = result.id
            why = ""
        except P2PError as error:
            got = None
            why = str(error)
        asked = asked + 1
        exact = exact + (got == want)
        if got != want and not first:
            first = {
                "node": snapshot.nodes[index].name,
                "key": Id(key),
                "got": got,
                "want": want,
                "error": why,
            }
    detail = ""
    if first:
        detail = f"{first['node']}, asked for {id_text(first['key'])}, was wrong."
    return Verdict(claim, exact, asked, detail, first)


def hops(finished: Finished) -> int:
    """Return the hops to the last peer that answered a lookup, as the key's owner does.

    A peer that did not answer is a timeout, not a hop.
    """
    steps = steps_of(finished)
    last = last_answer(steps)
    return steps[last - 1].hop if last else 0


def _check_positions(
    cluster: Watched, claim: str, rule: PositionRule, needs: str = "successor"
) -> Verdict:
    places, shared = positions_from_details(cluster.snapshot(details=True).alive)
    if shared is None:
        return Verdict(claim, 0, 0, NO_RING)
    state = state_of(getattr(cluster, "protocol_class", None))
    if state is not None and SUCCESSOR in state.links and needs not in state.links:
        return Verdict(claim, 0, 0, no_links_of_kind(needs))
    problems = {
        (place.node, place.id): rule(places, index, shared)
        for index, place in enumerate(places)
    }
    wrong = {name: why for (name, _), why in problems.items() if why}
    right = sum(not why for why in problems.values())
    detail = next((f"{name} {why}." for name, why in wrong.items()), "")
    return Verdict(
        claim, right, len(problems), detail, {"wrong": wrong} if wrong else {}
    )


def _wrong_successor(
    places: Sequence[RingPosition], index: int, shared: RingParameters
) -> str:
    want = next_ids(places, index, 1)
    got = list(places[index].successors[:1])
    if got == want:
        return ""
    return (
        f"is followed by {_format_ids(got, shared)}, not by {_format_ids(want, shared)}"
    )


def _wrong_successors(
    places: Sequence[RingPosition], index: int, shared: RingParameters
) -> str:
    want = next_ids(places, index, shared.successors)
    got = list(places[index].successors)
    if got == want:
        return ""
    return f"lists {_format_ids(got, shared)}, not {_format_ids(want, shared)}"


def _wrong_predecessor(
    places: Sequence[RingPosition], index: int, shared: RingParameters
) -> str:
    place = places[index]
    by_id = {other.id: other for other in places}
    if not place.successors:
        return "" if len(places) == 1 else "has no successor"
    after = by_id.get(place.successors[0])
    if after is None:
        return f"is followed by {short(place.successors[0], shared.id_bits)}, not alive"
    if after.predecessor == place.id:
        return ""
    return f"is followed by {after.node}, which has another predecessor"


def _wrong_finger(
    places: Sequence[RingPosition], index: int, shared: RingParameters
) -> str:
    place = places[index]
    ids = [other.id for other in places]
    for number, got in enumerate(place.fingers):
        want = ids[owner_of(ids, (place.id + (1 << number)) % (1 << shared.id_bits))]
        if got != want and len(places) > 1:
            name = "nobody" if got is None else short(got, shared.id_bits)
            return f"has {name} as finger {number}, not {short(want, shared.id_bits)}"
    return ""


def _cycles(places: Sequence[RingPosition]) -> list[list[int]]:
    index_of = {place.id: index for index, place in enumerate(places)}
    alive = [
        [index_of[successor] for successor in place.successors if successor in index_of]
        for place in places
    ]
    after = [some[0] if some else index for index, some in enumerate(alive)]
    return cycles_of(dict(enumerate(after)))


def cycles_of[T](following: Mapping[T, T]) -> list[list[T]]:
    """Return every cycle of a successor mapping, each once.

    Examples
    --------
    >>> cycles_of({"a": "b", "b": "a", "c": "a", "d": "d"})
    [['a', 'b'], ['d']]
    """
    start_of: dict[T, T] = {}  # each node's starting point
    cycles = []
    for start in following:
        path = []
        node = start
        while node not in start_of:
            start_of[node] = start
            path.append(node)
            node = following[node]
        if start_of[node] == start:
            cycles.append(path[path.index(node) :])
    return cycles


def _missing_holders(
    places: Sequence[RingPosition],
    key: int,
    holders: Sequence[int],
    most: int,
    reach: int,
) -> list[str]:
    """Return the names of the nodes that should hold a key but do not."""
    having = {places[index].node for index in holders}
    return [
        name for name in _nodes_from(places, key, reach)[:most] if name not in having
    ]


def _nodes_from(places: Sequence[RingPosition], key: int, reach: int) -> list[str]:
    """Return the distinct nodes in `reach` positions, from the key's owner on."""
    first = owner_of([place.id for place in places], key)
    steps = range(min(reach, len(places)))
    return list(dict.fromkeys(places[(first + x) % len(places)].node for x in steps))


def ring_holders(
    nodes: Sequence[NodeSnapshot], key: int, count: int | None
) -> tuple[list[str], list[str]] | None:
    """Return who holds a key and who should, as in `replicas`; None without a ring."""
    places, shared = positions_from_details(nodes)
    if shared is None:
        return None
    having = {place.node for place in places if key in place.items}
    held = [name for name in _nodes_from(places, key, len(places)) if name in having]
    reach = len(places) if count else shared.successors + 1
    return held, _nodes_from(places, key, reach)[: count or shared.replicas]


def _format_ids(ids: Sequence[int], shared: RingParameters) -> str:
    return ", ".join(short(node_id, shared.id_bits) for node_id in ids) or "nobody"


# Ring positions, extracted from snapshots together with their neighbors.
#
# A node may have several positions. The first has the node's id. In the node's edge
# list, a self-edge of kind ``position`` starts each further position, and the edges
# after it belong to that position. ``inspect()`` lists ``positions`` explicitly.

# The edge kinds of a ring.
SUCCESSOR = "successor"
PREDECESSOR = "predecessor"
FINGER = "finger"
POSITION = "position"


def positions_from_edges(nodes: Sequence[NodeSnapshot]) -> list[RingPosition]:
    """Return the nodes' positions in ring order, as derived from their edges."""
    places = (place for node in nodes for place in _node_positions(node))
    return sorted(places, key=lambda place: place.id)


def positions_from_details(
    nodes: Sequence[NodeSnapshot],
) -> tuple[list[RingPosition], RingParameters | None]:
    """Return the positions and the ring parameters, read from the nodes' details."""
    shared = None
    places = []
    for node in nodes:
        details = require_details(node)
        names = ("id_bits", "successors", "replicas")
        if not all(name in details for name in names):
            continue
        for position in details.get("positions", ()):
            shared = RingParameters(*(int(details[name]) for name in names))
            after = tuple(position["successors"])
            fingers = tuple(position["fingers"])
            place = RingPosition(
                node.name,
                position["id"],
                after,
                position["predecessor"],
                fingers,
                tuple(position["items"]),
            )
            places.append(place)
    return sorted(places, key=lambda place: place.id), shared


def owner_of(ids: Sequence[int], key: int) -> int:
    """Return the index, in the sorted `ids`, of the id that owns `key`.

    Examples
    --------
    >>> owner_of([3, 8, 12], 8), owner_of([3, 8, 12], 13)
    (1, 0)
    """
    return bisect_left(ids, key) % len(ids)


def next_ids(places: Sequence[RingPosition], index: int, most: int) -> list[int]:
    """Return the ids of up to `most` positions after `index`, excluding itself."""
    count = len(places)
    return [places[(index + 1 + i) % count].id for i in range(min(most, count - 1))]


def ring_gaps(
    nodes: Sequence[NodeSnapshot], k: int, id_bits: int = 0
) -> dict[str, str]:
    """Return a message, by node name, for each node whose ring links are wrong.

    Every position needs the correct predecessor and the correct successors, as many as
    the longest successor list has but at most `k`. Once all of those are right and
    `id_bits` is given, the fingers are checked too. They come last because wrong
    fingers make lookups slower, not incorrect.
    """
    places = positions_from_edges(nodes)
    return _link_gaps(places, k) or (_finger_gaps(places, id_bits) if id_bits else {})


def key_gaps(nodes: Sequence[NodeSnapshot]) -> dict[str, str]:
    """Return a message for each node that holds a newer value than the key's owner.

    Only positions that report `is_full` are checked, and a full owner lacks nothing.
    """
    places = [
        (position["id"], node.name, position)
        for node in nodes
        for position in (node.details or {}).get("positions", ())
        if "is_full" in position
    ]
    places.sort(key=lambda place: place[0])
    ids = [place[0] for place in places]
    gaps = dict[str, str]()
    for _, name, place in places:
        for key, version in place["items"].items():
            _, owner_name, owner = places[owner_of(ids, key)]
            if owner["items"].get(key, 0) < version and not owner["is_full"]:
                gaps[name] = f"{name} has not handed {id_text(key)} to {owner_name}"
    return gaps


def true_fingers(ids: Sequence[int], own: int, id_bits: int) -> list[int]:
    """Return the distinct ids of the fingers of `own`, nearest first.

    Examples
    --------
    >>> true_fingers([1, 8, 14, 21, 32, 38, 42, 48, 51, 56], own=8, id_bits=6)
    [14, 21, 32, 42]
    """
    fingers = list[int]()
    index = 0
    whole = 1 << id_bits
    while index < id_bits:
        finger = ids[owner_of(ids, (own + (1 << index)) % whole)]
        if finger == own:
            break  # wrapped around: no other node is that far away
        fingers.append(finger)
        index = ((finger - own) % whole).bit_length()
    return fingers


def _link_gaps(places: Sequence[RingPosition], k: int) -> dict[str, str]:
    longest = max((len(place.successors) for place in places), default=0)
    has_predecessors = any(place.predecessor is not None for place in places)
    gaps: dict[str, str] = {}
    for index, place in enumerate(places):
        want = next_ids(places, index, max(1, min(longest, k)))
        got = list(place.successors[: len(want)])
        before = places[index - 1].id if len(places) > 1 else None
        if got != want:
            wrong = next(
                i for i, successor in enumerate(want) if got[i : i + 1] != [successor]
            )
            text = f"{place.node} lacks {id_text(want[wrong])} as successor {wrong + 1}"
            gaps.setdefault(place.node, text)
        elif has_predecessors and len(places) > 1 and place.predecessor != before:
            text = f"{place.node} lacks {id_text(before or 0)} as predecessor"
            gaps.setdefault(place.node, text)
    return gaps


def _finger_gaps(places: Sequence[RingPosition], id_bits: int) -> dict[str, str]:
    if not any(place.fingers for place in places):
        return {}  # this ring does not use fingers
    ids = [place.id for place in places]
    gaps = dict[str, str]()
    for place in places:
        want = true_fingers(ids, place.id, id_bits)
        got = place.fingers
        lacks = [finger for finger in want if finger not in got]
        stale = [finger for finger in got if finger is not None and finger not in want]
        if lacks:
            text = f"{place.node} lacks {short(lacks[0], id_bits)} as a finger"
            gaps.setdefault(place.node, text)
        elif stale:
            text = f"{place.node} has {short(stale[0], id_bits)} as a finger, wrongly"
            gaps.setdefault(place.node, text)
    return gaps


def _node_positions(node: NodeSnapshot) -> Iterator[RingPosition]:
    groups = [(node.id, defaultdict[str, list[int]](list))]  # the ids by edge kind
    for edge in node.edges:
        if edge.kind == POSITION:
            groups.append((edge.to.id, defaultdict(list)))
        groups[-1][1][edge.kind].append(edge.to.id)
    for own, ids in groups:
        # The nearest, in whichever order a node lists several.
        lower = [peer for peer in ids[PREDECESSOR] if peer < own]
        before = max(lower or ids[PREDECESSOR], default=None)
        after = tuple(ids[SUCCESSOR])
        fingers = tuple(ids[FINGER])
        yield RingPosition(node.name, own, after, before, fingers)
