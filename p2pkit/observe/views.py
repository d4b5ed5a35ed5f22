"""Oracles for partial views and broadcast: overlay properties and message delivery.

The first half checks the nodes' views by brute force over a snapshot. The second reads
from the trace which nodes received a message, from whom and after how many hops.
"""

from collections.abc import Iterable, Sequence
from statistics import mean, pstdev
from typing import TYPE_CHECKING, Any, NamedTuple

import networkx as nx

from p2pkit.core import Record
from p2pkit.observe.epidemic import receipts
from p2pkit.observe.snapshot import NodeSnapshot, Snapshot
from p2pkit.observe.verdict import Verdict

if TYPE_CHECKING:
    from p2pkit.observe.check import Watched

    Graph = nx.Graph[str]
    ViewGraph = nx.DiGraph[str]

ACTIVE = "active"
NO_ALIVE_NODES = "No node is alive."


def view_graph(snapshot: Snapshot, kind: str | None = ACTIVE) -> "ViewGraph":
    """Return the directed graph of the alive nodes' views, with nodes by name.

    An edge leads from a node to each peer in its view. `kind` selects the edges, such
    as ``active``, ``view`` or ``eager``; None selects all.
    """
    graph: ViewGraph = nx.DiGraph()
    names = {node.address: node.name for node in snapshot.alive}
    graph.add_nodes_from(names.values())
    for node in snapshot.alive:
        for edge in node.edges:
            other = names.get(edge.to.address)
            if other not in (None, node.name) and kind in (None, edge.kind):
                graph.add_edge(node.name, other)
    return graph


def linked(snapshot: Snapshot, kind: str | None = ACTIVE) -> "Graph":
    """Return the undirected graph: a link wherever either end knows the other."""
    return view_graph(snapshot, kind).to_undirected()


def symmetric(cluster: "Watched", kind: str = ACTIVE) -> Verdict:
    """Check that views are symmetric: each node is in its neighbors' views."""
    graph = view_graph(cluster.snapshot(), kind)
    one_way = [(a, b) for a, b in graph.edges if not graph.has_edge(b, a)]
    total = graph.number_of_edges()
    claim = f"{kind} views are symmetric"
    if not one_way:
        return Verdict(claim, total, total, "" if total else "There is no link.")
    first, second = one_way[0]
    detail = f"{first} has {second} in its view, and {second} has not {first}."
    return Verdict(claim, total - len(one_way), total, detail, {"links": one_way})


def connected(cluster: "Watched", kind: str | None = ACTIVE) -> Verdict:
    """Check that the links of one kind are enough to connect all alive nodes."""
    graph = linked(cluster.snapshot(), kind)
    claim = f"{kind or 'all'} links connect all nodes"
    if not len(graph):
        return Verdict(claim, 0, 0, NO_ALIVE_NODES)
    parts = sorted(nx.connected_components(graph), key=len, reverse=True)
    outside = sorted(name for part in parts[1:] for name in part)
    detail = f"{outside[0]} is cut off." if outside else ""
    evidence = {"outside": outside, "parts": len(parts)}
    return Verdict(claim, len(parts[0]), len(graph), detail, evidence)


def filled(cluster: "Watched", size: int, kind: str = ACTIVE) -> Verdict:
    """Check whether every view holds `size` alive peers, or all others if fewer."""
    graph = view_graph(cluster.snapshot(), kind)
    wanted = min(size, len(graph) - 1)
    short = {name: d for name, d in graph.out_degree if d < wanted}
    claim = f"{kind} views hold {wanted} alive peers"
    total = len(graph)
    if not short:
        return Verdict(claim, total, total, "" if total else NO_ALIVE_NODES)
    name = next(iter(short))
    detail = f"{name} has {short[name]}."
    return Verdict(claim, total - len(short), total, detail, {"short": short})


class OverlayStats(NamedTuple):
    """Summary statistics of an overlay graph."""

    # Number of alive nodes, and of undirected links between them
    nodes: int
    links: int
    degree: float  # mean number of links of a node
    # Mean and standard deviation of the number of views that contain a node
    in_degree_mean: float
    in_degree_deviation: float
    clustering: float  # mean share of a node's neighbors that are linked to each other
    # Mean shortest path length in links, over all connected pairs
    path: float


def shape(
    snapshot: Snapshot, kind: str | None = ACTIVE, sources: int | None = None
) -> OverlayStats:
    """Return summary statistics of an overlay with at least one alive node.

    `kind` selects the links. `sources` is the number of evenly spread nodes from which
    path lengths are measured. The default, all nodes, takes a second for 1,000 nodes
    and two minutes for 10,000.
    """
    directed = view_graph(snapshot, kind)
    graph = directed.to_undirected()
    n = len(graph)
    links = graph.number_of_edges()
    into = [degree for _, degree in directed.in_degree]
    return OverlayStats(
        n,
        links,
        2 * links / n,
        mean(into),
        pstdev(into),
        nx.average_clustering(graph),
        path_length(graph, sources),
    )


def path_length(graph: "Graph", sources: int | None = None) -> float:
    """Return the mean shortest path length from the sources to reachable nodes."""
    names = list(graph)
    step = max(1, len(names) // (sources or len(names)))
    lengths = [
        length
        for name in names[::step]
        for length in nx.single_source_shortest_path_length(graph, name).values()
        if length
    ]
    return mean(lengths) if lengths else 0.0


def flood_cost(graph: "Graph") -> int:
    """Return the exact number of messages in one flood: ``2 E - n + 1``.

    Each node forwards on every link except the one that delivered the first copy.

    Examples
    --------
    >>> flood_cost(nx.path_graph(25)), flood_cost(nx.complete_graph(25))
    (24, 576)
    """
    return 2 * graph.number_of_edges() - len(graph) + 1


def redundancy(messages: int, nodes: int) -> float:
    """Return the relative message redundancy: extra payloads per receiver.

    `messages` counts the payload messages sent, and `nodes` the nodes that got one,
    including the origin; at least 2.

    References
    ----------
    .. [1] J. Leitao, J. Pereira, L. Rodrigues, "Epidemic Broadcast Trees", SRDS 2007,
       section 4: RMR = m / (n - 1) - 1.

    Examples
    --------
    >>> redundancy(24, 25)
    0.0
    """
    return messages / (nodes - 1) - 1


class DeliveryStats(NamedTuple):
    """Statistics on the spread of one broadcast message."""

    # Names of the nodes that received it, in time order, starting with the origin
    reached: tuple[str, ...]
    # Maximum hop count of any delivery: the paper's "last delivery hop"
    last_hop: int
    took_s: float  # seconds from the first delivery to the last


def delivery(records: Iterable[Record], number: bytes) -> DeliveryStats:
    """Return a broadcast's delivery statistics; empty if the trace lacks it."""
    deliveries = receipts(records, number)
    hops = max((receipt.hops for receipt in deliveries), default=0)
    took_s = deliveries[-1].at_s - deliveries[0].at_s if deliveries else 0.0
    return DeliveryStats(tuple(receipt.node for receipt in deliveries), hops, took_s)


def delivered(
    cluster: Any, number: bytes, among: Sequence[NodeSnapshot] | None = None
) -> Verdict:
    """Check that a message was delivered exactly once to each intended node.

    `number` is the message's id, as returned by the method that sent it. `among` are
    the intended nodes, by default all live ones.
    """
    nodes = cluster.snapshot().alive if among is None else among
    reached = delivery(cluster.trace, number).reached
    missed = [node.name for node in nodes if node.name not in set(reached)]
    twice = sorted({name for name in reached if reached.count(name) > 1})
    claim = "every node delivered the message once"
    wrong = len({*missed, *twice})
    detail = f"{missed[0]} did not get it." if missed else ""
    detail = detail or (f"{twice[0]} got it twice." if twice else "")
    evidence = {"missed": missed, "twice": twice}
    return Verdict(claim, len(nodes) - wrong, len(nodes), detail, evidence)
