"""Graphs in JSON, as networkx, D3, Cytoscape, pandas and Maelstrom write them."""

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Any

from p2pkit.core.errors import brief
from p2pkit.observe.inputs import tables
from p2pkit.observe.inputs.edge_headers import NEIGHBOR_WORDS, endpoint_columns
from p2pkit.observe.inputs.edge_tables import edges_in_table
from p2pkit.observe.inputs.edges import Edges, Options, edges_of
from p2pkit.observe.inputs.tables import FormatError, require_size, table_from

WRAPPER_KEYS = ("topology", "body", "graph", "elements", "network", "nodes", "data")
"""Keys under which a document may nest the graph."""

NODE_LISTS = ("nodes", "vertices", "hosts", "peers")
EDGE_LISTS = ("edges", "links", "connections")
NAME_KEYS = ("id", "node", "name", "peer")
"""Keys under which a record that lists neighbors may name its own node."""


def edges_in_json(value: Any, options: Options) -> Edges:
    """Read a graph from decoded JSON."""
    if isinstance(value, list):
        return _parse_list(value, options)
    if not isinstance(value, dict) or not value:
        raise FormatError(f"{brief(value)} is not a graph: give a list of edges")
    if "nodes" in value and isinstance(value.get("adjacency"), list):  # networkx
        lists = zip(value["nodes"], value["adjacency"], strict=True)
        neighbors = {_name(node["id"]): others for node, others in lists}
        return _with_nodes(value["nodes"], _parse_adjacency(neighbors, is_stated=True))
    for key in EDGE_LISTS:
        if _holds_a_graph(value.get(key)):
            stated = options._replace(form=options.form or "edges")
            edges = edges_in_json(value[key], stated)
            listed = next((value[key] for key in NODE_LISTS if key in value), None)
            return edges if listed is None else _with_nodes(listed, edges)
    for key in WRAPPER_KEYS:
        if "columns" not in value and _holds_a_graph(value.get(key)):
            return edges_in_json(value[key], options)
    if _is_by_row_number(value, options):
        return _parse_records(list(value.values()), options)
    if rows := _pandas_rows(value, options):
        return _parse_list(rows, options._replace(header=True))
    return _parse_adjacency(value, is_stated=options.form == "adjacency")


def _is_by_row_number(value: dict[str, Any], options: Options) -> bool:
    """Return whether an object is a table that pandas wrote with ``orient="index"``."""
    is_numbered = all(map(str.isdecimal, value))
    if not is_numbered or not all(isinstance(row, dict) for row in value.values()):
        return False
    titles = list(next(iter(value.values())))
    return bool(options.columns or endpoint_columns(titles))


def _pandas_rows(value: dict[str, Any], options: Options) -> list[list[Any]]:
    """Return the titles and rows of a table that ``to_json`` wrote; empty if none."""
    if isinstance(value.get("columns"), list) and "data" in value:
        return [value["columns"], *value["data"]]
    members = list(value.values())
    if not all(isinstance(member, dict | list) for member in members):
        return []
    series = [[*m.values()] if isinstance(m, dict) else m for m in members]
    is_matrix = all(isinstance(m, dict) and list(m) == list(value) for m in members)
    if is_matrix:
        return [["", *value], *map(list, zip(value, *series, strict=True))]
    # Nodes list each other, and titles do not.
    are_titles = value.keys().isdisjoint(map(str, chain.from_iterable(members)))
    if are_titles and (options.columns or endpoint_columns(list(value))):
        return [list(value), *map(list, zip(*series, strict=True))]
    return []


def _holds_a_graph(value: Any) -> bool:
    """Return whether a value has lists or objects in it, unlike a node's neighbors."""
    members = value.values() if isinstance(value, dict) else value
    is_nested = isinstance(value, dict | list)
    return is_nested and any(isinstance(member, dict | list) for member in members)


def _parse_list(items: list[Any], options: Options) -> Edges:
    """Read a list of objects, or of lists, which are the rows of a table."""
    require_size(len(items), 0)
    if set(map(type, items)) == {dict}:
        return _parse_records(items, options)
    if set(map(type, items)) != {list}:
        raise FormatError(f"expected a list of pairs or of objects, not {brief(items)}")
    # networkx adds attributes to an edge, and a tuple as a name has become a list.
    rows = [[_name(c) for c in item if not isinstance(c, dict)] for item in items]
    if options.form == "adjacency" or (not any(options) and _are_lists_by_index(rows)):
        return _parse_adjacency(dict(enumerate(rows)), is_stated=True)
    first = list(map(str, rows[0]))
    may_have_titles = endpoint_columns(first) or (rows[2:] and "".join(first).isalpha())
    if options.header is None and not may_have_titles and not options.columns:
        options = options._replace(header=False)
    return edges_in_table(table_from(rows), options)


def _are_lists_by_index(rows: list[list[Any]]) -> bool:
    """Return whether row a lists b just if b lists a; raise if pairs are edges too."""
    links = {(node, other) for node, row in enumerate(rows) for other in row}
    is_mutual = bool(links) and all(a != b and (b, a) in links for a, b in links)
    are_pairs = is_mutual and set(map(len, rows)) == {2}
    if are_pairs and set(map(frozenset, rows)) != set(map(frozenset, links)):
        raise FormatError(
            'the pairs may be edges or neighbors by index: pass format="edges" or '
            '"adjacency" to read_topology'
        )
    return is_mutual


def _parse_records(items: list[dict[str, Any]], options: Options) -> Edges:
    """Read objects that are edges, nodes with neighbors, or Cytoscape's elements."""
    nodes = []
    records = items
    if isinstance(items[-1].get("data"), dict) and not endpoint_columns([*items[-1]]):
        elements = [item["data"] for item in items]
        nodes = [fields for fields in elements if not endpoint_columns(list(fields))]
        records = [f for f in elements if endpoint_columns(list(f))] or elements
    key = next((key for key in records[0] if key.lower() in NEIGHBOR_WORDS), "")
    for name_key in NAME_KEYS if key else ():
        if name_key in records[0]:
            lists = {_name(r[name_key]): r.get(key, []) for r in records}
            return _parse_adjacency(lists, is_stated=True)
    flat = [{key: _name(record[key]) for key in record} for record in records]
    table = tables.table_of_json(flat)
    keys = table.rows[0].cells
    ends = options.columns or endpoint_columns(keys)
    if not ends:
        raise FormatError(
            f"cannot tell which of the keys {brief(keys)} are the ends of edges: pass "
            "columns= to read_topology"
        )
    edges = edges_in_table(table, Options(columns=ends, header=True))
    return _with_nodes(nodes, edges) if nodes else edges


def _name(value: Any) -> Any:
    """Return the id of a node; a D3 simulation replaces ids by the nodes' objects."""
    if isinstance(value, dict):
        value = value.get("id", value.get("name"))
    return tuple(map(_name, value)) if isinstance(value, list) else value


def _parse_adjacency(lists: Mapping[Any, Any], *, is_stated: bool) -> Edges:
    pairs: list[tuple[str, str]] = []
    for node, others in lists.items():
        if isinstance(others, dict):  # a node's fields, or weights as in a matrix
            listed = (others[key] for key in others if key in NEIGHBOR_WORDS)
            others = next(listed, [key for key in others if others[key] != 0])
        names = list(map(_name, others)) if isinstance(others, list) else [None]
        has_repeats = len(set(names)) < len(names) and not is_stated
        kinds = tuple if str(node).startswith("(") else str | int
        if has_repeats or not all(isinstance(name, str | kinds) for name in names):
            raise FormatError(
                f"the key {brief(node)} holds {brief(others)}, which is not a list of "
                'neighbors without repeats: give {"node": [neighbors]}, or "edges"'
            )
        pairs += [(str(node), str(name)) for name in names]
    nodes = list(map(str, lists))
    if not is_stated and pairs and {b for _, b in pairs}.isdisjoint(nodes):
        raise FormatError(
            f"cannot tell whether the keys {brief(nodes)} are nodes; if they are, pass "
            'format="adjacency" to read_topology'
        )
    return edges_of("adjacency list", pairs, nodes)


def _with_nodes(listed: Any, edges: Edges) -> Edges:
    """Add the listed nodes, and name all nodes by their labels if those differ."""
    nodes = _node_records(listed)
    choices = [
        [str(_name(node[key])).strip() for node in nodes]
        for key in ("id", "key", "name", "label", "value")
        if all(key in node for node in nodes)
    ]
    for ids in (*choices, list(map(str, range(len(nodes))))):  # D3 links by position
        are_distinct = len(set(ids)) == len(nodes)
        if are_distinct and set(ids).issuperset(edges.names):
            break
    else:
        unknown = sorted(set(edges.names).difference(*choices[:1]))
        raise FormatError(f"edges name {brief(unknown)}, which the nodes lack")
    names = labels_of(nodes) or next(iter(choices), ids)
    name = dict(zip(ids, names if len(set(names)) == len(ids) else ids, strict=True))
    pairs = ((name[a], name[b]) for a, b in edges.pairs)
    return edges_of("nodes and edges", pairs, name.values())


def _node_records(listed: Any) -> list[dict[str, Any]]:
    """Return an object for each node in a count, a mapping by id, or a list."""
    if isinstance(listed, int):
        require_size(listed, 0)
        listed = range(listed)
    elif isinstance(listed, dict):
        listed = [
            {"id": key} | (fields if isinstance(fields, dict) else {})
            for key, fields in listed.items()
        ]
    records = [node if isinstance(node, dict) else {"id": node} for node in listed]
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
