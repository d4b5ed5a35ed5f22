"""Check whether an overlay has converged, and report what each node lacks.

For XOR buckets the rule is the one that makes lookups exact. The ids that share exactly
p leading bits with a node's own form one subtree next to the node's path in the id
tree. A node that knows min(k, size) live nodes of every such subtree can always return
a contact closer to any target, or k from the closest subtree.

For membership, every node must list every other. On a ring, each position needs its
true neighbors; see ``ring.py``. For any other overlay, the live nodes must form one
connected component.

Pure Python, and about a second for 10,000 nodes with 90 contacts each.
"""

from collections import Counter
from collections.abc import Sequence

from p2pkit.core import Address
from p2pkit.core.complete_graph import as_others
from p2pkit.core.topologies import parts
from p2pkit.observe.ring import SUCCESSOR, ring_gaps
from p2pkit.observe.snapshot import NodeSnapshot, Snapshot
from p2pkit.protocols.sorted_ids import branches

BUCKET = "bucket"
"""Kind of the edges that come from a table of XOR buckets."""

MEMBER = "member"
"""Kind of the edges that come from a full membership list."""


def gaps(snapshot: Snapshot, k: int = 8, id_bits: int = 0) -> dict[str, str]:
    """Return a message on what each live node lacks, by node name.

    A caller can ask these nodes to `maintain()` and check again. Dead and paused nodes
    are neither checked nor expected to be known. `k` is the bucket capacity. If
    `id_bits` is given, ring positions also need the correct fingers.
    """
    nodes = snapshot.alive
    if len(nodes) < 2:
        return {}
    kinds = edge_kinds(nodes)
    if BUCKET in kinds:
        return _bucket_gaps(nodes, k)
    if MEMBER in kinds:
        return _member_gaps(nodes)
    if SUCCESSOR in kinds:
        return ring_gaps(nodes, k, id_bits)
    return disconnected_nodes(nodes)


def edge_kinds(nodes: Sequence[NodeSnapshot]) -> set[str]:
    """Return the kinds of the nodes' edges; shared edges are all of one kind."""
    samples = (x.edges[:1] if as_others(x.edges) else x.edges for x in nodes)
    return {edge.kind for edges in samples for edge in edges}


def _bucket_gaps(nodes: Sequence[NodeSnapshot], k: int) -> dict[str, str]:
    ids = sorted({node.id for node in nodes})
    alive = frozenset(ids)
    problems = {}
    for node in nodes:
        known = _known_by_distance(node, alive)
        for bits, low, high in branches(ids, node.id):
            need = min(k, high - low)
            if known.get(bits, 0) < need:
                problems[node.name] = (
                    f"{node.name} knows {known.get(bits, 0)} of the {high - low} alive "
                    f"nodes at XOR distances of {bits} bits and needs {need}"
                )
                break
    return problems


def _known_by_distance(node: NodeSnapshot, alive: frozenset[int]) -> dict[int, int]:
    """Count the alive nodes that `node` knows, by bit length of their distance."""
    own = node.id
    known = {edge.to.id for edge in node.edges} & alive
    return Counter([(peer_id ^ own).bit_length() for peer_id in known])


def disconnected_nodes(nodes: Sequence[NodeSnapshot]) -> dict[str, str]:
    """Return the nodes outside the largest weakly connected component."""
    groups = sorted(connected_groups(nodes), key=len, reverse=True)
    return {
        node.name: (
            f"{node.name} is connected to {len(group) - 1} other alive nodes "
            f"and not with the {len(groups[0])} of the largest group"
        )
        for group in groups[1:]
        for node in group
    }


def _member_gaps(nodes: Sequence[NodeSnapshot]) -> dict[str, str]:
    """Return the nodes that do not list every other alive node as a member."""
    addresses = {node.address for node in nodes}
    problems = {}
    for node in nodes:
        listed = {edge.to.address for edge in node.edges if edge.kind == MEMBER}
        if lacking := len(addresses - listed - {node.address}):
            problems[node.name] = (
                f"{node.name} does not list {lacking} of the {len(nodes) - 1} other "
                "alive nodes as alive"
            )
    return problems


def connected_groups(nodes: Sequence[NodeSnapshot]) -> list[list[NodeSnapshot]]:
    """Split live nodes into weakly connected components."""
    by_address: dict[Address, int] = {node.address: i for i, node in enumerate(nodes)}
    linked: dict[int, list[int]] = {index: [] for index in range(len(nodes))}
    shared_lists: set[int] = set()
    for index, node in enumerate(nodes):
        if others := as_others(node.edges):
            if id(others.members) in shared_lists:
                continue  # the first node with this list has connected all of them
            shared_lists.add(id(others.members))
        for edge in node.edges:
            if (other := by_address.get(edge.to.address)) is not None:
                linked[index].append(other)
                linked[other].append(index)
    return [[nodes[index] for index in sorted(part)] for part in parts(linked)]
