"""Graph formats that name themselves: GraphML, GEXF, GML, Pajek and Matrix Market."""

import io
import re
from typing import Any
from xml.etree.ElementTree import fromstring, tostring

import networkx as nx

from p2pkit.observe.inputs import tables
from p2pkit.observe.inputs.edge_json import labels_of
from p2pkit.observe.inputs.edge_lists import edges_in_columns
from p2pkit.observe.inputs.edge_pajek import pajek_graph
from p2pkit.observe.inputs.edges import Edges, Options, edges_of
from p2pkit.observe.inputs.tables import FormatError, Table, parse_number, require_size
from p2pkit.runtime.files import decode_text

MATRIX_MARKET_BANNER = re.compile(
    r"(?im)^[ \t]*%+[ \t]*MatrixMarket\s+matrix\s+(?P<format>coordinate|array)"
)


def edges_in_xml(data: bytes) -> Edges:
    """Read GEXF or GraphML."""
    require_size(0, 2 * data.count(b"<"))
    if "<gexf" in decode_text(data[:4000], "replace").lower():
        return _edges_in_graph("GEXF", _parse_gexf(data))
    return _edges_in_graph("GraphML", _parse_graphml(data))


def edges_in_graph_format(text: str, options: Options) -> Edges | None:
    """Read GML, Pajek or Matrix Market; return None if the text is none of them."""
    start = text[:4000].lstrip().lower()
    if re.search(r"(?m)^(strict\s+)?(di)?graph\b[^\[\n]*\s*\{", start):
        raise FormatError("DOT is not read: save the graph as GraphML or an edge list")
    below_comments = re.sub(r"\A(\s*%.*\n)*\s*", "", text, count=1)[:4000]
    is_pajek = re.search(r"(?im)^\*(vertices|network)\b", below_comments)
    if is_pajek or re.search(r"(?m)^\s*graph\s*\[", start):
        require_size(0, len(text.split(maxsplit=tables.MAX_CELLS)))
        if is_pajek:
            return _edges_in_graph("Pajek", pajek_graph(text))
        return _edges_in_graph("GML", _parse_gml(text))
    if banner := MATRIX_MARKET_BANNER.search(start):
        return _parse_matrix_market(text, banner["format"], options)
    return None


def _parse_matrix_market(text: str, layout: str, options: Options) -> Edges | None:
    if layout == "array":
        raise FormatError(
            "Matrix Market's dense array format is not read: save the matrix in "
            "coordinate format, as scipy.io.mmwrite does with a sparse matrix"
        )
    size, *entries = tables.parse_table(text).rows
    is_standard = text.startswith("%%MatrixMarket matrix coordinate")
    if size.cell(0) != size.cell(1) or size.cell(2) != str(len(entries)):
        if not is_standard and (options.form or options.columns or not size.cell(2)):
            return None  # an edge list under a comment
        raise FormatError(
            f"{size} is not the size of a square matrix that follows: start with a "
            "line that has the number of nodes twice, then the number of entries"
        )
    count = int(size.cell(0))
    require_size(count, 0)
    links = Table([row for row in entries if parse_number(row.cell(2)) != 0])
    nodes = map(str, range(1, count + 1))
    return edges_of("Matrix Market", edges_in_columns(links, 0, 1).pairs, nodes)


def _parse_graphml(data: bytes) -> Any:
    # networkx enters only the open groups of yEd, so nested graphs are lifted out.
    boxes = []
    if len(re.findall(r"[<:]graph[\s>]", decode_text(data, "replace"))) > 1:
        root = fromstring(data)
        top = root.findall("{*}graph")[0]
        for box in top.findall(".//{*}node[{*}graph]"):
            boxes.append(box.get("id"))
            box.attrib.pop("yfiles.foldertype", None)
            top.extend(box.findall("{*}graph/{*}node"))
            top.extend(box.findall("{*}graph/{*}edge"))
        data = tostring(root)
    return _without_boxes(nx.read_graphml(io.BytesIO(data)), boxes)


def _parse_gexf(data: bytes) -> Any:
    # networkx rejects many namespaces, attribute types, times and colors, and a mix of
    # directed and undirected edges. None of these matters to a topology.
    content = fromstring(data).find("{*}graph")
    if content is None:
        raise FormatError("it has no <graph> element: export the graph again")
    declared = content.iterfind("{*}attributes[@class='node']/{*}attribute")
    titles = {attribute.get("id"): attribute.get("title") for attribute in declared}
    graph: Any = nx.Graph()
    for node in content.iterfind(".//{*}node"):
        values = node.iterfind("{*}attvalues/{*}attvalue")
        named = {titles.get(value.get("for")): value.get("value") for value in values}
        label = node.get("label", "")
        graph.add_node(node.attrib["id"], name=named.get("name", ""), label=label)
    for edge in content.iterfind(".//{*}edge"):
        graph.add_edge(edge.attrib["source"], edge.attrib["target"])
    boxes = [node.get("id") for node in content.iterfind(".//{*}node[{*}nodes]")]
    boxes += [node.get("pid") for node in content.iterfind(".//{*}node[@pid]")]
    return _without_boxes(graph, boxes)


def _parse_gml(text: str) -> Any:
    # networkx takes only ASCII, and repeated edges only in a multigraph, and only if
    # their keys differ.
    def adapted(token: re.Match[str]) -> str:
        if token["graph"]:
            return f"{token[0]} multigraph 1 "
        return "edge_key" if token["key"] else token[0]

    tokens = r'"[^"]*"|#.*|(?P<graph>\bgraph\s*\[)|(?P<key>\bkey\b)'
    escaped = text.encode("ascii", "xmlcharrefreplace").decode()
    graph = nx.parse_gml(re.sub(tokens, adapted, escaped), label="id")
    boxes = [node for node in graph if graph.nodes[node].get("isGroup")]
    return _without_boxes(graph, boxes)


def _without_boxes(graph: Any, boxes: list[Any]) -> Any:
    """Remove the nodes that only group others; one that an edge ends at is a node."""
    graph.remove_nodes_from(set(boxes).intersection(nx.isolates(graph)))
    return graph


def _edges_in_graph(form: str, graph: Any) -> Edges:
    names = labels_of(list(graph.nodes.values())) or list(map(str, graph))
    name = dict(zip(graph, names, strict=True))
    return edges_of(form, ((name[a], name[b]) for a, b in graph.edges()), names)
