"""Splits of an overlay: damage that asking one's neighbors does not repair."""

from collections.abc import Iterable, Sequence

from p2pkit.observe.converged import connected_groups, edge_kinds
from p2pkit.observe.ring import SUCCESSOR, cycles_of, positions_from_edges
from p2pkit.observe.snapshot import NodeSnapshot

MAX_NAMES = 16
"""Maximum nodes that a description lists."""


def describe_split(nodes: Sequence[NodeSnapshot]) -> str:
    """Say how live nodes fall apart, and which are cut off; empty if they do not."""
    cycles = cycles_of(live_successors(nodes))
    rings = sorted((ring for ring in cycles if len(ring) > 1), key=len, reverse=True)
    if len(rings) > 1:
        owners = {place.id: place.node for place in positions_from_edges(nodes)}
        names = _listed(owners[position] for ring in rings[1:] for position in ring)
        count = "two" if len(rings) == 2 else len(rings)
        return f"{count} rings have not merged, with {names} outside the largest"
    groups = sorted(connected_groups(nodes), key=len, reverse=True)
    if len(groups) < 2:
        return ""
    names = _listed(node.name for group in groups[1:] for node in group)
    if len(groups[1]) > 1:
        return f"{names} have no link to the other {len(groups[0])} nodes"
    verb = "has" if len(groups) == 2 else "have"
    return f"{names} {verb} no live neighbor"


def live_successors(nodes: Sequence[NodeSnapshot]) -> dict[int, int]:
    """Return each ring position's first live successor, or else the position itself."""
    if SUCCESSOR not in edge_kinds(nodes):
        return {}
    places = positions_from_edges(nodes)
    alive = {place.id for place in places}
    return {
        place.id: next((peer for peer in place.successors if peer in alive), place.id)
        for place in places
    }


def _listed(names: Iterable[str]) -> str:
    ordered = sorted(set(names))
    hidden = len(ordered) - MAX_NAMES
    more = f" and {hidden} more" if hidden > 0 else ""
    return ", ".join(ordered[:MAX_NAMES]) + more
