"""Oracles for membership protocols: agreement, detection time and false positives.

A view is the set of nodes that one node lists as alive. The oracles take snapshots and
records of any membership protocol that has ``member`` edges and reports `ViewChanged`.
"""

from collections.abc import Iterable, Mapping
from math import inf
from typing import NamedTuple

from p2pkit.core import Record
from p2pkit.core.trace import select
from p2pkit.observe.converged import MEMBER
from p2pkit.observe.snapshot import Snapshot
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols.swim.messages import ViewChanged


class DetectionTimes(NamedTuple):
    """Seconds until a node suspected a victim and declared it dead; None for never."""

    node: str
    victim: str
    suspected_s: float | None
    dead_s: float | None


def agreement(snapshot: Snapshot) -> Verdict:
    """Check that every live node lists exactly the other live nodes.

    Paused nodes may or may not be listed, since peers cannot distinguish them from dead
    ones.
    """
    nodes = snapshot.alive
    alive = {node.address for node in nodes}
    unknown = {node.address for node in snapshot.nodes if node.state == "paused"}
    claim = "every alive node lists exactly the alive nodes"
    right = 0
    first = ""
    for node in nodes:
        listed = {edge.to.address for edge in node.edges if edge.kind == MEMBER}
        lacks = len(alive - listed - {node.address})
        beyond = len(listed - alive - unknown)
        right += not lacks and not beyond
        if (lacks or beyond) and not first:
            first = f"{node.name} lacks {lacks} and lists {beyond} that are not alive."
    return Verdict(claim, right, len(nodes), first)


def detections(
    records: Iterable[Record], snapshot: Snapshot, deaths: Mapping[str, float]
) -> list[DetectionTimes]:
    """Return when each live node suspected each dead one, and declared it dead.

    `records` is a cluster's trace. `snapshot` is any snapshot of that cluster, which
    maps ids to names. `deaths` maps each dead node's name to its time of death, in
    seconds of the run.
    """
    ids = {node.id: node.name for node in snapshot.nodes if node.name in deaths}
    first: dict[tuple[str, str, str], float] = {}
    for record in select(
        records, ViewChanged, since_s=min(deaths.values(), default=inf)
    ):
        event = record.event
        if isinstance(event, ViewChanged) and event.peer in ids:
            victim = ids[event.peer]
            if record.at_s >= deaths[victim]:
                after_s = record.at_s - deaths[victim]
                first.setdefault((record.node, victim, event.state), after_s)
    pairs = ((node.name, victim) for victim in deaths for node in snapshot.alive)
    return [
        DetectionTimes(*pair, first.get((*pair, "suspect")), first.get((*pair, "dead")))
        for pair in pairs
    ]


def false_deaths(
    records: Iterable[Record],
    snapshot: Snapshot,
    deaths: Mapping[str, float] | None = None,
) -> Verdict:
    """Check that no live node was declared dead (a false positive).

    Each declaration of a death is one case; the evidence holds the first wrong one.
    `deaths` is as in `detections`.
    """
    ids = {node.id: node.name for node in snapshot.nodes}
    total = 0
    wrong = []
    for record in select(records, ViewChanged):
        event = record.event
        if isinstance(event, ViewChanged) and event.state == "dead":
            name = ids.get(event.peer, "")
            total += 1
            if record.at_s < (deaths or {}).get(name, float("inf")):
                wrong.append((record.at_s, record.node, name or event.name))
    claim = "only crashed nodes were declared dead"
    if not wrong:
        return Verdict(claim, total, total)
    at_s, node, name = wrong[0]
    detail = f"{node} took {name} for dead after {at_s:.1f} s, and it was alive."
    evidence = {"at_s": at_s, "node": node, "name": name}
    return Verdict(claim, total - len(wrong), total, detail, evidence)
