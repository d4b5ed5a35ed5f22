"""Graphs in JSON, as networkx, D3, Cytoscape, pandas and Maelstrom write them."""

# ruff: noqa: EM101, EM102, TRY003

from collections.abc import Mapping, Sequence
from typing import Any

from p2pkit.core.errors import brief
from p2pkit.observe.inputs.edge_headers import NEIGHBOR_WORDS, endpoint_columns
from p2pkit.observe.inputs.edge_tables import edges_in_records, edges_in_table
from p2pkit.observe.inputs.edges import FORMAT_HINT, Columns, Edges, edges_of
from p2pkit.observe.inputs.tables import FormatError, require_size, table_from

WRAPPER_KEYS = ("topology", "body", "graph", "elements", "network")
"""Keys under which a document may nest the graph."""

NODE_LISTS = ("nodes", "vertices", "hosts", "peers")
EDGE_LISTS = ("edges", "links", "connections")
NAME_KEYS = ("id", "node", "name", "peer")
"""Keys under which a record that lists neighbors may name its own node."""


def edges_in_json(
    value: Any, form: str | None = None, columns: Columns | None = None
) -> Edges:
    """Read a graph from decoded JSON; the options are those of `edges_in_table`."""
    if isinstance(value, list):
        return _parse_list(value, form, columns)
    if not isinstance(value, Mapping) or not value:
        raise FormatError(f"{brief(value)} is not a graph: give a list of edges")
    if form == "adjacency" and not _has_wrapper(value):
        return _parse_adjacency(value, is_stated=True)
    if "nodes" in value and isinstance(value.get("adjacency"), list):
        return _parse_networkx_adjacency(value["nodes"], value["adjacency"])
    if isinstance(value.get("columns"), list) and "data" in value:  # pandas, "split"
        return edges_in_records([value["columns"], *value["data"]], columns)
    if (edges := _listed_edges(value)) is not None:
        parsed = _parse_list(edges, form or "edges", columns)
        return _with_listed_nodes(value, parsed)
    if (graph := _wrapped_graph(value)) is not None:
        return edges_in_json(graph, form, columns)
    if _is_table_of_columns(value, columns):
        return _parse_columns(value, columns)
    return _parse_adjacency(value, is_stated=False)


# Documents that are an object.


def _has_wrapper(document: Mapping[str, Any]) -> bool:
    return any(key in document for key in WRAPPER_KEYS)


def _wrapped_graph(document: Mapping[str, Any]) -> Any:
    """Return the graph that is nested under a wrapper key or a sole ``nodes`` key."""
    for key in WRAPPER_KEYS:
        inner = document.get(key)
        sample = inner[0] if inner and isinstance(inner, list) else inner
        if sample and isinstance(sample, Mapping | list):
            return inner
    if list(document) == ["nodes"] and isinstance(document["nodes"], Mapping | list):
        return document["nodes"]
    return None


def _listed_edges(document: Mapping[str, Any]) -> list[Any] | None:
    """Return the pairs or objects under a key such as ``edges``, or None."""
    keys = EDGE_LISTS if _has_wrapper(document) else (*EDGE_LISTS, "data")
    for key in keys:
        edges = document.get(key)
        if not isinstance(edges, list):
            continue
        if not edges and "nodes" not in document:
            continue  # the key may be a node without neighbors
        if all(isinstance(edge, list | dict) for edge in edges):
            return edges
    return None


def _with_listed_nodes(document: Mapping[str, Any], edges: Edges) -> Edges:
    """Add the nodes under a key such as ``nodes``, if the document has one."""
    for key in NODE_LISTS:
        if key in document:
            return _with_nodes(document[key], edges)
    return edges


def _parse_networkx_adjacency(nodes: Any, adjacency: list[Any]) -> Edges:
    """Read the output of ``networkx.adjacency_data``: a list of neighbors per node."""
    pairs = [
        [node["id"], neighbor["id"]]
        for node, neighbors in zip(nodes, adjacency, strict=True)
        for neighbor in neighbors
    ]
    return _with_nodes(nodes, _parse_list(pairs, form="edges", columns=None))


def _is_table_of_columns(document: Mapping[str, Any], columns: Columns | None) -> bool:
    """Return whether the keys are titles of equal-length columns, not node names."""
    if not (columns or endpoint_columns(list(document))):
        return False
    if not all(isinstance(column, dict | list) for column in document.values()):
        return False
    listed = {str(name) for column in document.values() for name in column}
    lengths = {len(column) for column in document.values()}
    return len(lengths) == 1 and listed.isdisjoint(document)


def _parse_columns(document: Mapping[str, Any], columns: Columns | None) -> Edges:
    """Read a table whose columns are lists, or objects keyed by row as in pandas."""
    series = [
        column.values() if isinstance(column, dict) else column
        for column in document.values()
    ]
    rows = zip(*series, strict=True)
    return edges_in_records([list(document), *rows], columns)


# Lists of lists.


def _parse_list(items: list[Any], form: str | None, columns: Columns | None) -> Edges:
    """Read a list of objects, of edges, or of each node's neighbors by index."""
    require_size(len(items), 0)
    if items and all(isinstance(item, dict) for item in items):
        return _parse_records(items, columns)
    rows = _flat_rows(items)
    if form == "adjacency":
        return _parse_neighbors_by_index(rows)
    if form is None and columns is None and _are_mutual_neighbors(rows):
        edges = _parse_neighbors_by_index(rows)
        _reject_ambiguous_pairs(rows, edges)
        return edges
    return _parse_rows(rows, form, columns)


def _flat_rows(items: list[Any]) -> list[list[Any]]:
    """Return lists of plain values; networkx adds attributes: ``[a, b, {...}]``."""
    if not all(isinstance(item, list) for item in items):
        raise FormatError(f"expected a list of pairs or of objects, not {brief(items)}")
    rows = [[cell for cell in item if not isinstance(cell, dict)] for item in items]
    if any(isinstance(cell, list) for row in rows for cell in row):
        raise FormatError("the lists are nested too deeply for a list of edges")
    return rows


def _are_mutual_neighbors(rows: list[list[Any]]) -> bool:
    """Return whether row a lists b exactly if row b lists a, and none lists itself."""
    links = {(node, neighbor) for node, row in enumerate(rows) for neighbor in row}
    return all(a != b and (b, a) in links for a, b in links)


def _parse_neighbors_by_index(rows: list[list[Any]]) -> Edges:
    return _parse_adjacency(dict(enumerate(rows)), is_stated=True)


def _reject_ambiguous_pairs(rows: list[list[Any]], as_neighbors: Edges) -> None:
    """Reject rows of two neighbors that give another graph if read as edges."""
    if any(len(row) != 2 for row in rows):
        return
    as_edges = {frozenset(map(str, row)) for row in rows}
    if as_edges != set(map(frozenset, as_neighbors.pairs)):
        raise FormatError(
            f"the pairs may be edges or neighbors by index; {FORMAT_HINT}"
        )


def _parse_rows(
    rows: list[list[Any]], form: str | None, columns: Columns | None
) -> Edges:
    """Read lists as a table, which has a header only if its titles are known."""
    first = [str(cell) for cell in rows[0]] if rows else []
    has_endpoint_titles = endpoint_columns(first) is not None
    if not (form or columns or has_endpoint_titles) and _may_be_titles(first, rows[1:]):
        raise FormatError(
            f"{first} may be titles or an edge: delete it, or else {FORMAT_HINT}"
        )
    columns_are_titles = any(isinstance(column, str) for column in columns or ())
    header = None if columns_are_titles or has_endpoint_titles else False
    return edges_in_table(table_from(rows), form, columns, header)


def _may_be_titles(first: list[str], rest: list[list[Any]]) -> bool:
    """Return whether the first row holds words that two or more other rows all lack."""
    if len(rest) < 2 or not "".join(first).isalpha():
        return False
    return {str(cell) for row in rest for cell in row}.isdisjoint(first)


# Lists of objects.


def _parse_records(items: list[dict[str, Any]], columns: Columns | None) -> Edges:
    """Read objects that are edges, or nodes with their neighbors."""
    records = [_unwrap_data(item) for item in items]
    keys = list(dict.fromkeys(key for record in records for key in record))[:100]
    if neighbors := _neighbors_by_node(records, keys):
        return _parse_adjacency(neighbors, is_stated=True)
    if columns:
        return _parse_edge_records(records, keys, columns)
    ends = endpoint_columns(keys)
    if ends is None:
        raise FormatError(
            f"cannot tell which of the keys {keys[:20]} are nodes; {FORMAT_HINT}"
        )
    if any("data" in item for item in items):
        return _parse_cytoscape_elements(records, keys, ends)
    return _parse_edge_records(records, keys, ends)


def _unwrap_data(item: dict[str, Any]) -> dict[str, Any]:
    """Return the fields under ``data``, as in Cytoscape, unless the item is an edge."""
    data = item.get("data")
    return data if isinstance(data, dict) and not endpoint_columns(list(item)) else item


def _neighbors_by_node(
    records: list[dict[str, Any]], keys: list[str]
) -> dict[Any, Any] | None:
    """Return each node's neighbors, if the records are nodes that list theirs."""
    neighbors_key = next((key for key in keys if key.lower() in NEIGHBOR_WORDS), None)
    if neighbors_key is None:
        return None
    for name_key in NAME_KEYS:
        if all(name_key in record for record in records):
            return {
                _node_id(record[name_key]): record.get(neighbors_key, [])
                for record in records
            }
    return None


def _parse_edge_records(
    records: list[dict[str, Any]], keys: list[str], ends: Columns
) -> Edges:
    rows = [[_node_id(record.get(key)) for key in keys] for record in records]
    return edges_in_records([keys, *rows], ends)


def _parse_cytoscape_elements(
    records: list[dict[str, Any]], keys: list[str], ends: tuple[int, int]
) -> Edges:
    """Read a list that mixes nodes and edges; a node has neither endpoint key."""
    endpoint_keys = {keys[end] for end in ends}
    nodes = [record for record in records if endpoint_keys.isdisjoint(record)]
    edges = [record for record in records if not endpoint_keys.isdisjoint(record)]
    parsed = _parse_edge_records(edges, keys, ends)
    return _with_nodes(nodes, parsed) if nodes else parsed


# Nodes and their neighbors.


def _node_id(value: Any) -> Any:
    """Return the id of a node; a D3 simulation replaces ids by the nodes' objects."""
    return value.get("id", value.get("name")) if isinstance(value, dict) else value


def _parse_adjacency(lists: Mapping[Any, Any], *, is_stated: bool) -> Edges:
    pairs: list[tuple[str, str]] = []
    for name, others in lists.items():
        if isinstance(others, dict):
            listed = (others[key] for key in others if key in NEIGHBOR_WORDS)
            others = next(listed, others)
        is_list = isinstance(others, list | dict | tuple | set)
        if not is_list or not all(
            isinstance(_node_id(other), str | int) for other in others
        ):
            raise FormatError(
                f"the key {brief(name)} holds {brief(others)}, which is not a list of "
                'neighbors: give {"node": [neighbors]}, or "nodes" and "edges"'
            )
        if isinstance(others, dict):  # weights, as in a matrix
            others = [key for key, weight in others.items() if weight != 0]
        elif not is_stated and len(set(map(_node_id, others))) < len(others):
            raise FormatError(f"the neighbors of {brief(name)} repeat; {FORMAT_HINT}")
        pairs += [(str(name), str(_node_id(other))) for other in others]
    names = list(map(str, lists))
    if not is_stated and pairs and {b for _, b in pairs}.isdisjoint(names):
        raise FormatError(
            f"cannot tell whether the keys {brief(names)} are nodes; if they are, pass "
            'format="adjacency" to read_topology'
        )
    return edges_of("adjacency list", pairs, names)


def _with_nodes(nodes: Any, edges: Edges) -> Edges:
    """Add the declared nodes, and name all nodes by their labels if those differ."""
    nodes = _node_records(nodes)
    choices = [
        [str(node[key]).strip() for node in nodes]
        for key in ("id", "key", "name", "label")
        if all(key in node for node in nodes)
    ]
    for ids in (*choices, list(map(str, range(len(nodes))))):  # D3 links by position
        if len(set(ids)) == len(nodes) and set(ids).issuperset(edges.names):
            break
    else:
        unknown = sorted(set(edges.names).difference(*choices[:1]))
        reason = f"edges name {brief(unknown)}, but the nodes do not list them"
        raise FormatError(reason)
    names = labels_of(nodes) or next(iter(choices), ids)
    name = dict(zip(ids, names if len(set(names)) == len(ids) else ids, strict=True))
    pairs = ((name[a], name[b]) for a, b in edges.pairs)
    return edges_of("nodes and edges", pairs, name.values())


def _node_records(nodes: Any) -> list[dict[str, Any]]:
    """Return an object for each node in a count, a mapping by id, or a list."""
    if isinstance(nodes, int):
        require_size(nodes, 0)
        nodes = range(nodes)
    elif isinstance(nodes, Mapping):
        nodes = [
            {"id": key} | (fields if isinstance(fields, dict) else {})
            for key, fields in nodes.items()
        ]
    records = [node if isinstance(node, dict) else {"id": node} for node in nodes]
    return [
        record["data"] | record if isinstance(record.get("data"), dict) else record
        for record in records
    ]


def labels_of(nodes: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the ``name`` or ``label`` of each node; empty unless all are distinct."""
    for key in ("name", "label"):
        labels = [str(node.get(key, "")).strip() for node in nodes]
        if len(set(labels) - {""}) == len(nodes):
            return labels
    return []
