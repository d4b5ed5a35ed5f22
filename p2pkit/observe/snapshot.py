"""Snapshots: every node's neighbors and counters at one moment.

A snapshot of a running cluster is taken host by host, so its nodes are a few
milliseconds apart; in virtual time they are not.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from p2pkit.core import Address, ClusterError, Counters, Edge, Tally
from p2pkit.core.complete_graph import Others, as_others, as_tuple

ALIVE = "alive"  # a node that is running


class NodeSnapshot(msgspec.Struct, frozen=True, gc=False):
    """The state of one node at the time of a snapshot.

    Parameters
    ----------
    name : str
        Such as ``n07``.
    id : int
        Its node id.
    address : Address
        The address it listens on.
    state : str
        ``alive``, ``paused`` or ``dead``.
    edges : tuple of Edge
        Its neighbors; empty for a dead node. In a complete graph of more than 2,000
        nodes, a sequence that makes no copy of them.
    counters : Counters
        Counts of the messages it has sent, received and rejected.
    details : dict or None
        The result of the protocol's ``inspect()``, if details were requested.
    is_attacker : bool
        Whether it was added with `Cluster.add_attackers`.
    """

    name: str
    id: int
    address: Address
    state: str
    edges: tuple[Edge, ...]
    counters: Counters
    details: dict[str, Any] | None = None
    is_attacker: bool = False

    @property
    def is_alive(self) -> bool:
        """Whether the node is currently running."""
        return self.state == ALIVE


class Snapshot(msgspec.Struct, frozen=True):
    """All nodes of a cluster, in order of their names.

    Parameters
    ----------
    at_s : float
        When it was taken, in seconds of the run.
    nodes : tuple of NodeSnapshot
        The nodes, dead ones too.
    """

    at_s: float
    nodes: tuple[NodeSnapshot, ...]

    @property
    def alive(self) -> tuple[NodeSnapshot, ...]:
        """The nodes that are alive, in order."""
        return tuple(node for node in self.nodes if node.state == ALIVE)

    def totals(self) -> Counters:
        """Return the counters of all nodes added up."""
        return total(node.counters for node in self.nodes)


def linked_to_all(snapshot: Snapshot) -> dict[str, list[int]]:
    """Return the indexes of the nodes that share the edges to all nodes, by kind."""
    by_kind: dict[str, list[int]] = {}
    for index, node in enumerate(snapshot.nodes):
        others = as_others(node.edges)
        if others and (others.own, len(others.members)) == (index, len(snapshot.nodes)):
            by_kind.setdefault(others[0].kind, []).append(index)
    return by_kind


def with_edges(snapshot: Snapshot, edges: Mapping[int, Any]) -> Snapshot:
    """Return a snapshot in which the nodes at some indexes have other edges."""
    nodes = list(snapshot.nodes)
    for index, new in edges.items():
        nodes[index] = msgspec.structs.replace(nodes[index], edges=new)
    return Snapshot(snapshot.at_s, tuple(nodes))


def with_tuples(snapshot: Snapshot) -> Snapshot:
    """Return a snapshot with real tuples of edges, unless the graph is too large."""
    edges: Iterable[Any] = (node.edges for node in snapshot.nodes)
    tuples = {i: as_tuple(x) for i, x in enumerate(edges) if isinstance(x, Others)}
    return with_edges(snapshot, tuples)


def total(counters: Iterable[Counters]) -> Counters:
    """Sum counters by name, keeping the names in order of first appearance."""
    whole = Counters()
    for counter in counters:
        _add_tallies(whole.sent, counter.sent)
        _add_tallies(whole.received, counter.received)
        _add_counts(whole.rejected, counter.rejected)
        _add_counts(whole.dropped, counter.dropped)
        whole.events += counter.events
    return whole


def _add_tallies(whole: dict[str, Tally], part: dict[str, Tally]) -> None:
    for name, tally in part.items():
        mine = whole.setdefault(name, Tally())
        mine.messages += tally.messages
        mine.payload_bytes += tally.payload_bytes


def _add_counts(whole: dict[str, int], part: dict[str, int]) -> None:
    for name, count in part.items():
        whole[name] = whole.get(name, 0) + count


def require_details(node: NodeSnapshot) -> Mapping[str, Any]:
    """Return a node's details; an oracle must not judge a live node without them."""
    if not isinstance(node.details, Mapping) and node.state == "alive":
        reason = (
            f"the state of {node.name} is missing, so this cannot be checked: take the "
            "snapshot with details=True, or repeat a stored run from its seed"
        )
        raise ClusterError(reason)
    return node.details or {}


def require_running(node: Any) -> Any:
    """Return a node that an oracle can call; a node of a stored run is an error."""
    if isinstance(node, NodeSnapshot):
        reason = (
            f"this check calls {node.name}, but the nodes of a stored run cannot be "
            "called: check the running cluster, or repeat the run from its seed"
        )
        raise ClusterError(reason)
    return node
