"""Leads the free seats of a ring back into it, after all students were away.

Students' nodes stand still in a gap, and keep their successors. The free seats go on,
may lose theirs, and then form rings of their own, which stabilization never merges.
"""

from collections.abc import Collection
from itertools import pairwise

from p2pkit.cluster.control.joining import stated_links
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.observe.ring import SUCCESSOR
from p2pkit.runtime.waits import wait_for_all

JOIN_WAIT_S = 5.0
"""How long one seat's bootstrap holds up the next."""


def is_ring(run: ClusterRun) -> bool:
    """Return whether the nodes form a ring, whose links they choose themselves."""
    return run.adjacency is None and SUCCESSOR in stated_links(run.task.protocol_class)


def repair_ring(run: ClusterRun, students: Collection[str]) -> None:
    """Let each stray seat join through its predecessor; it keeps its values."""
    strays = _find_strays(run, students)
    alive = [node for node in run.records if node.state == "alive"]
    ring = sorted(
        (node for node in alive if not node.is_attacker), key=lambda node: node.id
    )
    first = next((at for at, node in enumerate(ring) if node.name in students), 0)
    for predecessor, node in pairwise(ring[first:] + ring[:first]):
        if node.name in strays:
            order = node.name, [predecessor.address]
            wait_for_all([run.carrier.begin(node.host, "join", [order])], JOIN_WAIT_S)


def _find_strays(run: ClusterRun, students: Collection[str]) -> set[str]:
    """Return the free seats from which first successors lead to no student."""
    names = {node.address: node.name for node in run.records}
    successor_of: dict[str, str | None] = {}
    for node in run.snapshot(details=False).nodes:
        successors = [edge.to for edge in node.edges if edge.kind == SUCCESSOR]
        if successors:
            successor_of[node.name] = names.get(successors[0].address)
    linked = set(students)
    while more := {name for name, to in successor_of.items() if to in linked} - linked:
        linked |= more
    return set(names.values()) - linked
