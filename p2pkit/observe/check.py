"""Oracles: check the invariants of an overlay by brute force over its global state.

They see all nodes at once, which no single node can. They accept anything with
snapshots and callable nodes: a real or virtual cluster, in a notebook, a test or a
grader. A `Verdict` is true, or shows its first counterexample, or says that there was
nothing to check. An oracle that cannot read a class is inconclusive, and names the fact
that the `State` of its description lacks.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from heapq import nsmallest
from math import log2
from operator import xor
from typing import Any, Protocol

from p2pkit import core
from p2pkit.core import Id, P2PError
from p2pkit.core.addresses import id_text
from p2pkit.core.state import UNREADABLE, copies_of, id_bits_of, state_of
from p2pkit.observe import converged as rule
from p2pkit.observe.refusals import (
    NO_BUCKET_RANGES,
    NO_BUCKETS,
    NO_COPIES,
    NO_DISTANCE,
    NO_LINKS,
    NO_LOOKUP,
    no_keys,
    not_a_contact,
)
from p2pkit.observe.ring import (
    appendages,
    fingers,
    keys,
    load,
    owners,
    replicas,
    ring,
    ring_holders,
    successor_lists,
    symmetry,
)
from p2pkit.observe.snapshot import (
    NodeSnapshot,
    Snapshot,
    require_details,
    require_running,
)
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols.sorted_ids import branches

__all__ = [
    "Verdict", "appendages", "buckets", "connected", "converged", "fingers", "holders",
    "k_closest", "keys", "load", "owners", "replicas", "ring", "successor_lists",
    "symmetry", "table_size",
]  # fmt: skip

ID_BITS = 160
"""Width of the random lookup keys, unless the nodes specify another."""

NO_LIVE_NODES = "No node is alive."
_HELD = "the closest nodes hold it"

Distance = Callable[[int, int], float]


class Watched(Protocol):
    """The interface that an oracle needs from a cluster."""

    def snapshot(self, details: bool = False) -> Snapshot:
        """Return the state of all nodes; with `details`, their internals too."""

    def __len__(self) -> int: ...

    def __getitem__(self, index: int, /) -> Any:
        """Return the node at an index; its methods block until they have a result."""


def k_closest(
    cluster: Watched,
    keys: Iterable[int] | None = None,
    lookups: int = 100,
    k: int | None = None,
    seed: int = 0,
) -> Verdict:
    """Check whether lookups return exactly the k closest alive nodes, in order.

    Parameters
    ----------
    cluster : Cluster
        Its nodes must have a method ``lookup(key)`` that returns a list of contacts,
        or the one contact that is closest. Distance is XOR, or that of its `State`.
    keys : iterable of int, optional
        The keys to look up, once each; random keys if not given.
    lookups : int
        How many random keys, each from a random alive node.
    k : int, optional
        How many nodes a lookup must return; by default the nodes' own k.
    seed : int
        Seeds the choice of keys and querying nodes.

    Returns
    -------
    Verdict
        Its evidence has `node`, `key`, `got`, `want` and `missing` (ids).

    Notes
    -----
    Under XOR, the querying node is not expected in its own list. Nodes that die or join
    while the oracle runs show up as errors: check an overlay without churn.
    """
    snapshot = cluster.snapshot()
    alive = [(i, n) for i, n in enumerate(snapshot.nodes) if n.is_alive]
    if keys is None:
        space = 2 ** id_bits_of(getattr(cluster, "config", None))
        keys = [key % space for key in _random_keys(seed, lookups)]
    chosen = list(map(int, keys))
    claim = "lookups find the closest nodes"
    if not alive:
        return Verdict(claim, 0, 0, NO_LIVE_NODES)
    if not hasattr(require_running(cluster[alive[0][0]]), "lookup"):
        return Verdict(claim, 0, 0, NO_LOOKUP)
    size = _bucket_size(cluster, alive[0][0]) if k is None else k
    distance = _distance_of(cluster, snapshot)
    exact = 0
    detail = ""
    evidence = dict[str, Any]()
    answers = []
    for number, key in enumerate(chosen):
        index, node = alive[_digest(f"{seed}/from/{number}") % len(alive)]
        result, error = _lookup(cluster, index, key)
        if (got := _ids_in(result)) is None:
            return Verdict(claim, 0, 0, not_a_contact(result))
        answers.append((key, got))
        size = 1 if hasattr(result, "id") else size
        ids = _candidates(snapshot, node, result, distance)
        want = _nearest(ids, key, size, distance or xor)
        if got == want:
            exact += 1
        elif not evidence:
            detail, evidence = _counterexample(
                snapshot, node.name, key, got, want, error
            )
    expected = f"exact {size} closest alive nodes" if size > 1 else "closest alive node"
    verdict = Verdict(
        f"lookups return the {expected}", exact, len(chosen), detail, evidence
    )
    is_known = distance is not None or _fits_xor(answers)
    return _unless_assumed(verdict, "" if is_known else NO_DISTANCE)


def _fits_xor(answers: Sequence[tuple[int, list[int]]]) -> bool:
    """Return whether lookups sort their results by XOR, or all find nothing."""
    is_sorted = all(got == closest(got, key, len(got)) for key, got in answers)
    return is_sorted and max((len(got) for _, got in answers), default=0) != 1


def _candidates(
    snapshot: Snapshot, node: NodeSnapshot, result: Any, distance: Distance | None
) -> list[int]:
    """Return the ids that a node's lookup may find; in Kademlia, not its own."""
    counts_itself = hasattr(result, "id") or (
        distance not in (xor, None) and any(contact.id == node.id for contact in result)
    )
    return [peer.id for peer in snapshot.alive if counts_itself or peer is not node]


def _unless_assumed(verdict: Verdict, unknown: str) -> Verdict:
    """Withdraw a failure that rests on a default for a fact that is `unknown`."""
    if verdict or not unknown:
        return verdict
    return Verdict(verdict.claim, 0, 0, unknown, verdict.evidence)


def _distance_of(cluster: Watched, snapshot: Snapshot) -> Distance | None:
    """Return the distance that a class states, or XOR if it has buckets."""
    state = state_of(getattr(cluster, "protocol_class", None))
    if state is not None and state.distance is not None:
        return state.distance
    return xor if _has_buckets(cluster, snapshot) else None


def _has_buckets(cluster: Watched, snapshot: Snapshot) -> bool:
    if rule.BUCKET in rule.edge_kinds(snapshot.alive):
        return True
    return any(map(_has_bucket_ranges, cluster.snapshot(details=True).alive))


def _has_bucket_ranges(node: NodeSnapshot) -> bool:
    buckets = (node.details or {}).get("buckets")
    is_list = isinstance(buckets, list | tuple) and bool(buckets)
    return is_list and all(
        isinstance(bucket, Mapping) and "low" in bucket for bucket in buckets or ()
    )


def _nearest(ids: Iterable[int], key: int, k: int, distance: Distance) -> list[int]:
    return nsmallest(k, ids, key=lambda node_id: distance(node_id, key))


def closest(ids: Iterable[int], key: int, k: int) -> list[int]:
    """Return the k ids nearest to `key` by XOR distance, nearest first.

    Examples
    --------
    >>> closest([0b0001, 0b0100, 0b0110], key=0b0101, k=2)
    [4, 6]
    """
    return _nearest(ids, key, k, xor)


def buckets(cluster: Watched, k: int | None = None) -> Verdict:
    """Check the invariants of Kademlia's routing table at every live node.

    The ranges must partition the id space, and only the range around the node's own id
    may have been split. A bucket holds at most k contacts, each within its range and
    none twice, and never the node itself; the same holds for its replacements, which
    must not also be contacts.
    """
    nodes = cluster.snapshot(details=True).alive
    claim = "buckets keep their rules"
    for node in nodes:
        require_details(node)
    if nodes and not any(map(_has_bucket_ranges, nodes)):
        return Verdict(claim, 0, 0, NO_BUCKET_RANGES)
    return _by_node(claim, nodes, {node.name: broken_rule(node, k) for node in nodes})


def table_size(
    cluster: Watched, k: int | None = None, tolerance: float = 0.15
) -> Verdict:
    """Check that routing tables hold as many live nodes as ideal ones would.

    Parameters
    ----------
    tolerance : float
        The allowed relative deviation of the mean size from the ideal mean.

    Notes
    -----
    The ideal mean is counted for the actual ids; for many nodes it is about ``k *
    (log2(N / k) + 0.9)``, which the verdict also reports.
    """
    snapshot = cluster.snapshot()
    nodes = snapshot.alive
    claim = "tables have their ideal size"
    if not nodes:
        return Verdict(claim, 0, 0, NO_LIVE_NODES)
    if len(nodes) == 1:
        return Verdict(claim, 1, 1, "There is one node.")
    size = k if k is not None else _bucket_size(cluster, snapshot.nodes.index(nodes[0]))
    ids = sorted({node.id for node in nodes})
    known = frozenset(ids)
    mean = sum(len({e.to.id for e in n.edges} & known) for n in nodes) / len(nodes)
    ideal = sum(ideal_size(ids, node.id, size) for node in nodes) / len(nodes)
    formula = ideal_size_formula(len(nodes), size)
    detail = (
        f"A node knows {mean:.1f} alive nodes on average; ideal tables here have "
        f"{ideal:.1f}, by the formula {formula:.1f}."
    )
    right = abs(mean - ideal) <= tolerance * ideal
    evidence = {"mean": mean, "ideal": ideal, "formula": formula, "k": size}
    unknown = "" if _has_buckets(cluster, snapshot) else NO_BUCKETS
    return _unless_assumed(Verdict(claim, int(right), 1, detail, evidence), unknown)


def holders(cluster: Watched, key: int | bytes | str, k: int | None = None) -> Verdict:
    """Check whether the k alive nodes closest to a key hold its value or peers.

    Parameters
    ----------
    key : int, bytes or str
        The key of an item or an infohash; bytes big-endian, a string in hexadecimal.

    Returns
    -------
    Verdict
        Its evidence has `holders`, `missing` and `extra`, as lists of names, nearest
        first. Extra holders fail the check if there are more than k of them.
    """
    number = int(Id.parse(key))
    snapshot = cluster.snapshot(details=True)
    nodes = snapshot.alive
    if not nodes:
        return Verdict(_HELD, 0, 0, NO_LIVE_NODES)
    has_state = state_of(getattr(cluster, "protocol_class", None)) is not None
    if not has_state and (on_ring := ring_holders(nodes, number, k)):
        held, want = on_ring
        return _judge_holders(number, held, want, len(want))
    return _holders_by_distance(cluster, snapshot, number, k)


def _holders_by_distance(
    cluster: Watched, snapshot: Snapshot, key: int, k: int | None
) -> Verdict:
    nodes = snapshot.alive
    stored = {node.name: _stored_keys(node) for node in nodes}
    if None in stored.values():
        return Verdict(_HELD, 0, 0, no_keys(nodes))
    details = require_details(nodes[0])
    distance = _distance_of(cluster, snapshot)
    size = int(details.get("k", 8)) if k is None else k
    nearest = sorted(nodes, key=lambda node: (distance or xor)(node.id, key))
    held = [node.name for node in nearest if key in (stored[node.name] or ())]
    want = [node.name for node in nearest[:size]]
    unknown = "" if distance else NO_DISTANCE
    if k is None and "k" not in details:
        unknown = unknown or NO_COPIES
    return _unless_assumed(_judge_holders(key, held, want, size), unknown)


def _judge_holders(number: int, held: list[str], want: list[str], size: int) -> Verdict:
    missing = [name for name in want if name not in held]
    extra = [name for name in held if name not in want]
    detail = f"Held by {', '.join(held) or 'no node'}."
    if missing:
        detail = f"Missing at {', '.join(missing)}. {detail}"
    evidence = {"holders": held, "missing": missing, "extra": extra}
    claim = f"the {len(want)} closest alive nodes hold {id_text(number)}"
    cases = len(want)
    if len(extra) > size:
        claim += ", and few others do"
        detail = f"{len(held)} copies, where k is {size}. {detail}"
        cases += len(extra)
    return Verdict(claim, len(want) - len(missing), cases, detail, evidence)


def converged(cluster: Watched, k: int | None = None) -> Verdict:
    """Check that every live node knows enough contacts for exact lookups.

    For overlays without XOR buckets, check that the live nodes are connected.
    """
    snapshot = cluster.snapshot()
    nodes = snapshot.alive
    if k is None and nodes and any(e.kind == rule.BUCKET for e in nodes[0].edges):
        k = _bucket_size(cluster, snapshot.nodes.index(nodes[0]))
    gaps = rule.gaps(snapshot, k or 8)
    verdict = _by_node("every node knows enough of the overlay", nodes, gaps)
    return _unless_links_are_unknown(cluster, nodes, verdict)


def connected(cluster: Watched) -> Verdict:
    """Check that the live nodes form one connected graph, ignoring link direction."""
    nodes = cluster.snapshot().alive
    verdict = _by_node("all nodes are connected", nodes, rule.disconnected_nodes(nodes))
    return _unless_links_are_unknown(cluster, nodes, verdict)


def _unless_links_are_unknown(
    cluster: Watched, nodes: Sequence[NodeSnapshot], verdict: Verdict
) -> Verdict:
    """Withdraw a failure if the class joins in its own way and reports no neighbors."""
    kind: Any = getattr(cluster, "protocol_class", None)
    if verdict.outcome != "fails" or kind is None or any(node.edges for node in nodes):
        return verdict
    state = state_of(kind)
    is_stated = kind.neighbors is not core.Protocol.neighbors or (state and state.links)
    if is_stated or kind.bootstrap is core.Protocol.bootstrap:
        return verdict
    return Verdict(verdict.claim, 0, 0, NO_LINKS)


def _by_node(
    claim: str, nodes: Sequence[NodeSnapshot], problems: dict[str, str]
) -> Verdict:
    wrong = {name: message for name, message in problems.items() if message}
    total = len(nodes)
    if not wrong:
        return Verdict(claim, total, total, "" if nodes else NO_LIVE_NODES)
    name, message = next(iter(wrong.items()))
    evidence = {"node": name, "wrong": wrong}
    return Verdict(claim, total - len(wrong), total, f"{message}.", evidence)


def _lookup(cluster: Watched, index: int, key: int) -> tuple[Any, P2PError | None]:
    node = require_running(cluster[index])
    try:
        return node.lookup(Id(key)), None
    except P2PError as error:
        return [], error


def _ids_in(result: Any) -> list[int] | None:
    """Return the ids of a contact or of a list of contacts; None for anything else."""
    contacts = [result] if hasattr(result, "id") else result
    if isinstance(contacts, list | tuple) and all(hasattr(x, "id") for x in contacts):
        return [contact.id for contact in contacts]
    return None


def _counterexample(
    snapshot: Snapshot,
    name: str,
    key: int,
    got: list[int],
    want: list[int],
    error: P2PError | None,
) -> tuple[str, dict[str, Any]]:
    missing = [node_id for node_id in want if node_id not in got]
    message = f"{name}, asked for {id_text(key)}, "
    if error is not None:
        message += f"failed: {error}"
    elif missing:
        names = {node.id: node.name for node in snapshot.alive}
        lost = ", ".join(names[node_id] for node_id in missing)
        message += f"returned {len(got)} node{'s' * (len(got) != 1)} and not {lost}."
    elif sorted(got) == sorted(want):
        message += "returned the right nodes in a wrong order."
    else:
        message += f"returned {len(got)} nodes where {len(want)} are the closest."
    lists = {"got": got, "want": want, "missing": missing}
    ids = {label: list(map(Id, some)) for label, some in lists.items()}
    return message, {"node": name, "key": Id(key), **ids}


def _stored_keys(node: NodeSnapshot) -> set[int] | None:
    """Return the keys of a node's items and peer lists; None if it reports none."""
    details = require_details(node)
    if "items" not in details or UNREADABLE in details:
        return None
    # Beside buckets, these are the infohashes of the Mainline DHT.
    swarms = details.get("peers", ()) if _has_bucket_ranges(node) else ()
    try:
        return {int(Id.parse(key)) for key in (*details["items"], *swarms)}
    except TypeError, ValueError:  # an attribute that only has this name
        return None


def _bucket_size(cluster: Watched, index: int) -> int:
    node = cluster[index]
    is_stored = isinstance(node, NodeSnapshot)
    details = require_details(node) if is_stored else node.inspect()
    state = state_of(getattr(cluster, "protocol_class", None))
    stated = state and copies_of(state, getattr(cluster, "config", None))
    return int(stated or details.get("k", 8))


def _random_keys(seed: int, count: int) -> list[int]:
    """Return deterministic keys for a seed; a hash is as uniform as a PRNG here."""
    return [_digest(f"{seed}/key/{n}") >> (256 - ID_BITS) for n in range(count)]


def _digest(name: str) -> int:
    return int.from_bytes(hashlib.sha256(name.encode()).digest(), "big")


# The invariants of Kademlia's buckets, checked on one node's reported state.
#
# Source: P. Maymounkov and D. Mazieres, "Kademlia", IPTPS 2002, sections 2.2 to 2.4.


def broken_rule(node: NodeSnapshot, k: int | None = None) -> str:
    """Return a message on the first invariant that a node's buckets break, or "".

    `node` must have details: ``k``, ``id_bits``, and ``buckets`` in any order, each
    with `low`, `high` (exclusive), `contacts` and `replacements` (ids). `k` is the
    bucket capacity, by default the node's own.
    """
    details = require_details(node)
    if "buckets" not in details:
        return f"{node.name} has no buckets to examine"
    size = int(details["k"]) if k is None else k
    ranges = sorted((bucket["low"], bucket["high"]) for bucket in details["buckets"])
    error = _partition_error(ranges, node.id, 1 << int(details.get("id_bits", 160)))
    for bucket in details["buckets"]:
        error = error or _bucket_error(bucket, node.id, size)
    return f"{node.name}: {error}" if error else ""


def ideal_size(ids: Sequence[int], own: int, k: int) -> int:
    """Return the size of a full routing table of `own` among these sorted ids."""
    return sum(min(k, high - low) for _, low, high in branches(ids, own))


def ideal_size_formula(nodes: int, k: int) -> float:
    """Return the mean size of a full routing table, for many uniformly random ids.

    Examples
    --------
    >>> round(ideal_size_formula(1024, 8))
    63
    """
    return float(min(nodes - 1, k * (log2(max(nodes / k, 1)) + 0.9)))


def _partition_error(ranges: list[tuple[int, int]], own: int, space: int) -> str:
    edges = [0, *(high for _, high in ranges)]
    if [low for low, _ in ranges] != edges[:-1] or edges[-1] != space:
        return "its buckets' ranges do not partition the id space"
    for low, high in ranges:
        width = high - low
        if width <= 0 or width & (width - 1) or low % width:
            return f"the range at {id_text(low)} is no whole branch of the id tree"
        parent = low & ~(2 * width - 1)
        if width < space and not parent <= own < parent + 2 * width:
            return (
                f"the range at {id_text(low)} was split off beside the node's own path"
            )
    return ""


def _bucket_error(bucket: dict[str, Any], own: int, k: int) -> str:
    contacts = list(bucket["contacts"])
    spares = list(bucket["replacements"])
    name = f"the bucket at {id_text(bucket['low'])}"
    if len(contacts) > k:
        return f"{name} holds {len(contacts)} contacts, more than k = {k}"
    if own in contacts or own in spares:
        return f"{name} holds the node itself"
    if len({*contacts, *spares}) != len(contacts) + len(spares):
        return f"{name} holds a contact twice"
    for contact_id in [*contacts, *spares]:
        if not bucket["low"] <= contact_id < bucket["high"]:
            return f"{name} holds {id_text(contact_id)}, which is not in its range"
    if spares and len(contacts) < k:
        return f"{name} keeps a spare contact although the bucket is not full"
    return ""
