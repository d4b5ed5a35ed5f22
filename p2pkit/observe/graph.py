"""Convert a snapshot of the overlay to a networkx graph."""

from collections.abc import Callable, Iterator, MutableMapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

from p2pkit.core import Address, format_address
from p2pkit.core.libraries import install_line
from p2pkit.observe.meters import ATTACKER
from p2pkit.observe.snapshot import Snapshot, linked_to_all

if TYPE_CHECKING:
    import networkx as nx

    Overlay = nx.DiGraph[str]

__all__ = ["FOREIGN", "install_line", "overlay_graph"]

FOREIGN = "foreign"
"""The state of a known peer outside the cluster, such as a third-party client."""


def overlay_graph(snapshot: Snapshot) -> "Overlay":
    """Return the directed graph of the nodes and their neighbors.

    Peers outside the cluster are named by address, and their state is ``foreign``.

    Parameters
    ----------
    snapshot : Snapshot
        The state of the nodes.

    Returns
    -------
    networkx.DiGraph
        Nodes by name with `id` (int), `address` (``HOST:PORT``) and `state`, and for
        attackers the `role` ``attacker``; an edge from each node to each neighbor,
        with `kind` (the first role given) and `kinds` (all of them). Fresh for each
        call, so it may be changed.
    """
    import networkx as nx

    graph: Overlay = nx.DiGraph(at_s=snapshot.at_s)
    by_id: dict[int, str] = {}
    by_address: dict[Address, str] = {}
    for node in snapshot.nodes:
        by_id[node.id] = by_address[node.address] = node.name
        address = format_address(node.address)
        graph.add_node(node.name, id=node.id, address=address, state=node.state)
        if node.is_attacker:
            graph.nodes[node.name]["role"] = ATTACKER
    kinds = {
        snapshot.nodes[index].name: kind
        for kind, indexes in linked_to_all(snapshot).items()
        for index in indexes
    }
    if kinds:
        _CompleteEdges(list(graph), kinds).install(graph)
    for node in snapshot.nodes:
        if node.name not in kinds:
            for edge in node.edges:
                # By id first: one address may speak for several ids, as in an attack.
                name = by_id.get(edge.to.id) or by_address.get(edge.to.address)
                if name is None:
                    name = format_address(edge.to.address)
                    if name not in graph:
                        graph.add_node(name, id=edge.to.id, address=name, state=FOREIGN)
                if name != node.name:
                    _add_edge(graph, node.name, name, edge.kind)
    return graph


def with_plain_attributes(graph: Overlay) -> Overlay:
    for _, attributes in graph.nodes.data():
        # Their integers have 64 bits, and GEXF would take `id` for the node's name.
        attributes["hex_id"] = f"{attributes.pop('id'):x}"
    for *_, attributes in graph.edges.data():
        attributes["kinds"] = ",".join(attributes["kinds"])
    return graph


def _add_edge(graph: Overlay, source: str, target: str, kind: str) -> None:
    if not graph.has_edge(source, target):
        graph.add_edge(source, target, kind=kind, kinds=(kind,))
    elif kind not in graph.edges[source, target]["kinds"]:
        graph.edges[source, target]["kinds"] += (kind,)


class _CompleteEdges:
    """The edges from each node in `kinds` to all other `names`, made on first use."""

    def __init__(self, names: list[str], kinds: dict[str, str]) -> None:
        self._names = names
        self._kinds = kinds
        self._attributes: dict[tuple[str, str], dict[str, Any]] = {}

    def install(self, graph: Any) -> None:
        """Put lazy rows into the adjacency tables of a graph that has no edges yet."""
        for name in self._names:
            is_source = name in self._kinds
            if is_source:
                graph._succ[name] = _LazyRow(self._out_of, name, len(self._names) - 1)
            graph._pred[name] = _LazyRow(self._into, name, len(self._kinds) - is_source)

    def _out_of(self, name: str) -> dict[str, Any]:
        return {peer: self._edge(name, peer) for peer in self._names if peer != name}

    def _into(self, name: str) -> dict[str, Any]:
        return {peer: self._edge(peer, name) for peer in self._kinds if peer != name}

    def _edge(self, source: str, target: str) -> dict[str, Any]:
        """Return an edge's attributes; networkx needs one object in both its rows."""
        kind = self._kinds[source]
        fresh = {"kind": kind, "kinds": (kind,)}
        return self._attributes.setdefault((source, target), fresh)


class _LazyRow(MutableMapping[str, Any]):
    """The neighbors of one node; only their number is known until they are needed."""

    def __init__(
        self, make: Callable[[str], dict[str, Any]], name: str, size: int
    ) -> None:
        self._make = make
        self._name = name
        self._size = size

    @cached_property
    def _row(self) -> dict[str, Any]:
        return self._make(self._name)

    def __len__(self) -> int:
        return len(self._row) if "_row" in vars(self) else self._size

    def __iter__(self) -> Iterator[str]:
        return iter(self._row)

    def __getitem__(self, name: str) -> Any:
        return self._row[name]

    def __setitem__(self, name: str, attributes: Any) -> None:
        self._row[name] = attributes

    def __delitem__(self, name: str) -> None:
        del self._row[name]

    def copy(self) -> dict[str, Any]:
        """Return the row as a dict, as some algorithms of networkx expect."""
        return dict(self._row)
