"""What an adjacency list holds is read as the nodes that it names, or refused."""

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from p2pkit.core import P2PError
from p2pkit.observe import read_topology


@pytest.fixture
def read(tmp_path):
    def read(text, **options):
        path = tmp_path / "graph.txt"
        path.write_text(text, "utf-8")
        return read_topology(path, **options)

    return read


def edges(graph):
    return {frozenset(map(str, edge)) for edge in graph.edges}


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("lists_leaves", [False, True])
def test_a_table_that_pandas_padded_gives_the_graph(read, seed, lists_leaves):
    graph = nx.barabasi_albert_graph(12, 1, seed)
    nodes = [node for node in graph if lists_leaves or graph.degree[node] > 1]
    frame = pd.DataFrame([pd.Series([node, *graph[node]]) for node in nodes])
    frame = frame.astype({0: int, 1: int})
    bare = {"header": False, "index": False}

    assert edges(read_topology(frame, format="adjacency")) == edges(graph)
    for text in (
        frame.to_csv(**bare),
        frame.to_csv(sep=";", decimal=",", **bare),
        frame.to_csv(sep="\t", float_format="%.2f", **bare),
        frame.to_string(**bare),
    ):
        assert edges(read(text, format="adjacency")) == edges(graph), text


@pytest.mark.parametrize(
    "text",
    ["1,0,2.0\n2,1,", "0 1 NaN\n1 0 2.0", "0,,1.0\n1,0.0,2.0\n2,1.0,", "1: 0.0 2.0"],
)
def test_padding_is_not_taken_for_weights(read, text):
    assert edges(read(text, format="adjacency")) == edges(nx.path_graph(3))


def test_numbers_keep_their_decimals_if_one_is_a_fraction(read):
    assert list(read("1.0: 1.1 2.0\n1.1: 2.0")) == ["1.0", "1.1", "2.0"]


@pytest.mark.parametrize(
    "text",
    [
        "A: B(3), C(5)",
        "A: B (3.5 ms), C (5 ms)\nB: C (1 ms)",
        "A: B[3] C[5]",
        "A: (B, 3), (C, 5)\nB: (A, 3)",
        "A: [('B', 3), ('C', 5)]",
        "A: {B: 3, C: 5}\nB: {A: 3}",
        "A: B=3, C=5",
        "A: B:3, C:5\nB: A:3",
        "A: B 3 C 5",
        "a: b 5ms\nb: c 9ms",
        "ann -> bob: 5\nbob -> cid: 7",
        "1: 2 10 3 20\n2: 4 10\n3: 4 20",
        "r-1: r-2(3), r-3(5)",
        "1: 2(3), 3(5)",
        "1: (2, 3), (3, 5)",
        "1: 2 0.5 3 1.5",
        "1: [(2, 5.0), (3, 7.0)]\n2: [(1, 5.0)]",
        "1: 2 3.0, 3 4.0\n2: 3 1.0\n3: 4 2.0",
    ],
)
def test_weights_never_become_nodes(read, text):
    with pytest.raises(P2PError, match="weight"):
        read(text)


@pytest.mark.parametrize("entry", ["{}({})", "{} {}", "{}:{}", "({}, {})"])
@pytest.mark.parametrize("name", [str, "n{}".format])
def test_weights_that_the_file_confirms_are_refused_despite_the_format(
    read, name, entry
):
    graph = nx.petersen_graph()
    lines = [
        f"{name(a)}: " + " ".join(entry.format(name(b), (a + b) % 7) for b in graph[a])
        for a in graph
    ]

    with pytest.raises(P2PError, match=r"weight.*write an edge list"):
        read("\n".join(lines), format="adjacency")


@pytest.mark.parametrize(
    "text",
    [
        "New York: Boston, Reno\nBoston: Los Angeles",
        "New York: Boston Reno\nBoston: Los Angeles\nLos Angeles:\nReno:",
        'Reno: "New York"\nBoston: "New York" "Los Angeles"',
        "node,neighbor\nReno,New York\nBoston,New York\nBoston,Los Angeles",
        'node,neighbors\nNew York,"Boston,Reno"\nBoston,Los Angeles',
    ],
)
def test_a_neighbor_keeps_its_space(read, text):
    cities = ["Reno", "New York", "Boston", "Los Angeles"]

    assert edges(read(text)) == edges(nx.path_graph(cities))


@pytest.mark.parametrize("first", ["New York", "Reno"])
def test_a_cell_that_may_be_one_name_or_two_is_refused(read, first):
    with pytest.raises(
        P2PError, match=r"'Los Angeles' in line 3 .* one name or several"
    ):
        read(f"node,neighbors\n{first},Boston\nBoston,Los Angeles")


@pytest.mark.parametrize("name", ["Los Angeles", "Rio de Janeiro"])
def test_capitalized_words_after_a_colon_are_one_name_in_quotes(read, name):
    with pytest.raises(P2PError, match=r"one name or several: put one in quotes"):
        read(f"Boston: {name}\nReno: Boston")

    assert list(read(f'Boston: "{name}"\nReno: Boston')) == ["Boston", "Reno", name]


@pytest.mark.parametrize("container", [list, tuple, set, np.array])
def test_numpy_integers_are_numbers(read, container):
    graph = nx.lollipop_graph(3, 2)
    lists = [container(np.array(list(graph[node]))) for node in graph]
    frame = pd.DataFrame({"node": list(graph), "neighbors": lists})

    assert edges(read_topology(frame)) == edges(graph)
    assert edges(read(frame.to_csv())) == edges(graph)


@pytest.mark.parametrize(
    "text",
    [
        "1: 2, 3\n2: 4",
        "hub: 1, 2, 3",
        "hub: 1, gw\n1: 2",
        "r-1: r-2, r-3\nr-2: r-4",
        "core: rack1, rack2\nrack1: rack1-1, rack1-2",
        "10.0.0.1: 10.0.0.2, 10.0.0.3",
        "tracker: 10.0.0.2:6881, 10.0.0.3:6881",
        "Lv (2002): Pastry (2001), Chord (2001)",
    ],
)
def test_numbers_in_names_are_no_weights(read, text):
    lists = [line.split(": ") for line in text.splitlines()]
    pairs = [(node, other) for node, others in lists for other in others.split(", ")]

    assert edges(read(text)) == edges(nx.Graph(pairs))


@pytest.mark.parametrize(
    "name", ["[2001:db8::{}]:4001", "host[{}]", "[eu]host[{}]", "rack[1][{}]", "n{}"]
)
@pytest.mark.parametrize("brackets", ["{}", "[{}]"])
@pytest.mark.parametrize("separator", [" ", ", ", ";"])
@pytest.mark.parametrize(
    ("header", "line"), [("", "{}: {}"), ("node,neighbors\n", '{},"{}"')]
)
def test_a_name_keeps_its_square_brackets(
    read, header, line, separator, brackets, name
):
    graph = nx.relabel_nodes(nx.lollipop_graph(4, 2), name.format)
    lists = {node: brackets.format(separator.join(graph[node])) for node in graph}

    loaded = read(header + "\n".join(line.format(*row) for row in lists.items()))

    assert edges(loaded) == edges(graph)


def test_a_single_neighbor_in_brackets_is_the_node_of_that_name(read):
    loaded = read("[::1]: [::2]\n[::2]: [::1] [::3]\n[::3]: [::2]")

    assert edges(loaded) == edges(nx.path_graph(["[::1]", "[::2]", "[::3]"]))
