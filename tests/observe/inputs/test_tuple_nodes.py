"""A file that networkx wrote for a graph with tuples as nodes gives that graph."""

from functools import partial, reduce

import networkx as nx
import numpy as np
import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_topology

GRAPHS = {
    "grid": nx.grid_2d_graph(3, 4),
    "torus": nx.grid_graph([3, 3, 3], periodic=True),
    "hypercube": nx.hypercube_graph(4),
    "nested": reduce(nx.cartesian_product, [nx.path_graph(2)] * 4),
    "letters": nx.grid_2d_graph(["a", "b", "c"], [-1, 0.5]),
    "numpy": nx.grid_2d_graph(np.arange(3), np.arange(3)),
    "with a hub": nx.compose(nx.Graph([("hub", (0, 0))]), nx.grid_2d_graph(3, 3)),
}
WRITERS = {
    "edges": nx.write_edgelist,
    "bare edges": partial(nx.write_edgelist, data=False),
    "weighted edges": nx.write_weighted_edgelist,
    "adjacency": nx.write_adjlist,
}
each_graph = pytest.mark.parametrize("graph", GRAPHS.values(), ids=GRAPHS)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "graph.txt"


def edges(graph):
    return {frozenset(map(str, edge)) for edge in graph.edges}


@each_graph
@pytest.mark.parametrize("write", WRITERS.values(), ids=WRITERS)
def test_a_tuple_is_one_name(path, graph, write):
    weighted = graph.copy()
    nx.set_edge_attributes(weighted, 0.5, "weight")

    for delimiter in " \t,;|":
        write(weighted, path, delimiter=delimiter)
        assert edges(read_topology(path)) == edges(graph), delimiter


@pytest.mark.parametrize("graph", [*GRAPHS.values(), nx.petersen_graph()])
@pytest.mark.parametrize("data", [False, True])
def test_refuses_printed_edges(path, graph, data):
    path.write_text("\n".join(map(str, graph.edges(data=data))))

    with pytest.raises(P2PError, match="lacks one end of an edge"):
        read_topology(path)


@each_graph
@pytest.mark.parametrize("form", [None, "edges", "adjacency"])
def test_refuses_a_multiline_adjacency_list(path, graph, form):
    nx.write_multiline_adjlist(graph, path)

    with pytest.raises(P2PError):
        read_topology(path, format=form)


@pytest.mark.parametrize("mark", [", ", ": ", "->", " -- "])
def test_tuples_are_names_beside_any_separator(path, mark):
    graph = nx.grid_2d_graph(2, 3)
    path.write_text("\n".join(f"{a}{mark}{b}" for a, b in graph.edges))

    assert edges(read_topology(path)) == edges(graph)


def test_refuses_tuples_that_may_be_edges(path):
    path.write_text("(0, 1) (1, 2)\n(2, 3) (3, 0)\n")

    with pytest.raises(P2PError, match="no name is in both columns"):
        read_topology(path)


def test_other_cells_keep_their_parentheses(path):
    path.write_text("a (x, y)\tb (x, y)\n(0, 1)\t(0, 2)\n(0, 2)\tgw (a, b)\n")

    graph = read_topology(path, columns=("a (x, y)", "b (x, y)"))

    assert list(graph) == ["(0, 1)", "(0, 2)", "gw (a, b)"]


def test_a_name_may_have_an_open_parenthesis(path):
    path.write_text("# links (May, 2020)\nfrom,to\nAS1 (Lev,AS2 (Co)\nAS2 (Co),AS3\n")

    assert list(read_topology(path)) == ["AS1 (Lev", "AS2 (Co)", "AS3"]


def test_a_name_in_quotes_is_the_same_node(path):
    path.write_text('(0, 0),(0, 1)\n"(0, 1)","(0, 2)"\n')

    assert edges(read_topology(path)) == edges(nx.grid_2d_graph(1, 3))


@pytest.mark.parametrize(
    "names",
    [
        ["(DE) Ulm", "Linz", "Metz (FR)"],
        ["(O'Neil) gw", "(a) (b) c", "z (x)"],
        ["(DE) Ulm", "(AT) Linz (3)", "Metz (FR)"],
    ],
)
@pytest.mark.parametrize(
    "template",
    [
        "source,target\n{0},{2}\n{2},{1}\n{1},{0}\n",
        "source\ttarget\n{0}\t{2}\n{1}\t{2}\n{0}\t{1}\n",
        "{0}: {1}, {2}\n{1}: {0}, {2}\n",
        'node,neighbors\n{0},"{1};{2}"\n{1},"[{0}, {2}]"\n',
    ],
)
def test_a_name_keeps_a_parenthesis_at_the_end_of_a_line(path, template, names):
    path.write_text(template.format(*names))

    assert edges(read_topology(path)) == edges(nx.complete_graph(names))


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (
            "at | to (x) | source | target\n(1, 2) | (3, 4) | gw (a, b) | hub\n",
            {"columns": ("source", "target")},
            [("gw (a, b)", "hub")],
        ),
        (
            'source target shape\n(0,0) (0,1) "curve (1 2, 3 4)"\n',
            {},
            [("(0,0)", "(0,1)")],
        ),
        (
            '"from","to"\n"gw (a","hub"\n"hub","sw (a, b)"\n',
            {},
            [("gw (a", "hub"), ("hub", "sw (a, b)")],
        ),
        (
            "(0, 0)\t=>\t(0, 1)\n(0, 1)\t=>\t(1, 1)\n",
            {"columns": (0, 2)},
            [("(0, 0)", "(0, 1)"), ("(0, 1)", "(1, 1)")],
        ),
        (" (0,0),(1,0)\n", {"format": "edges"}, [("(0,0)", "(1,0)")]),
    ],
)
def test_a_table_whose_cells_are_clear_is_read_as_it_is(path, text, options, expected):
    path.write_text(text)

    assert list(read_topology(path, **options).edges) == expected
