"""A matrix is read as its graph or refused, and the advice of a refusal works."""

import random
from itertools import combinations, product

import networkx as nx
import pytest
from scipy.io import mmwrite
from scipy.sparse import coo_array

from p2pkit.core import P2PError
from p2pkit.observe import read_topology

RING = ["0 12 0 30", "12 0 25 0", "0 25 0 18", "30 0 18 0"]


@pytest.fixture
def read(tmp_path):
    def read(lines, **options):
        path = tmp_path / "graph"
        path.write_text("\n".join(lines))
        return read_topology(path, **options)

    return read


def edges(graph):
    return {frozenset(map(str, edge)) for edge in graph.edges}


def labeled(rows, labels, side, corner="node", separator=" "):
    if side in ("left", "both"):
        rows = [
            label + separator + row for label, row in zip(labels, rows, strict=True)
        ]
    top = {"top": [labels], "both": [[corner, *labels]]}.get(side, [])
    return [*map(separator.join, top), *rows]


def random_graph(rng, size):
    graph = nx.Graph((rng.randrange(node), node) for node in range(1, size))
    graph.add_edges_from(rng.sample(list(combinations(range(size), 2)), size // 2))
    return graph


@pytest.mark.parametrize("side", ["none", "top", "left", "both"])
def test_generated_matrices_are_never_misread(read, side):
    rng = random.Random(side)
    accepted = 0
    for size, mark, first in product((3, 4, 7), ("0", "-1", "inf", "x"), (0, 1, 101)):
        graph = random_graph(rng, size)
        costs = {frozenset(edge): str(rng.randint(1, 30)) for edge in graph.edges}
        costs |= dict.fromkeys(map(frozenset, zip(graph)), rng.choice(["0", mark]))
        rows = [
            ",".join(costs.get(frozenset((a, b)), mark) for b in range(size))
            for a in range(size)
        ]
        labels = [str(first + node) for node in range(size)]
        lines = labeled(rows, labels, side, rng.choice(["", "0", "node"]), ",")
        try:
            result = read(lines)
        except P2PError:
            continue
        assert nx.is_isomorphic(result, graph), lines
        accepted += 1
    assert accepted >= 4


@pytest.mark.parametrize("weights", [1, 2, 3])
def test_generated_edge_lists_with_titles_are_no_matrices(read, weights):
    rng = random.Random(weights)
    titles = " ".join(["source", "target", "weight", "cost", "delay"][: 2 + weights])
    for size in [3, 4] * 15:
        graph = nx.relabel_nodes(random_graph(rng, size), lambda node: node + 1)
        rows = [f"{b} {a}" + " 1" * weights for a, b in graph.edges]

        assert edges(read([titles, *rows])) == edges(graph)


@pytest.mark.parametrize("side", ["top", "left"])
def test_a_matrix_numbered_on_one_side_is_read_after_either_advice(read, side):
    with pytest.raises(
        P2PError, match=r"without labels, or have the same labels on top"
    ):
        read(labeled(RING, "1234", side))

    assert edges(read(labeled(RING, "1234", "both"))) == edges(nx.cycle_graph("1234"))
    assert edges(read(RING, format="matrix")) == edges(nx.cycle_graph(4))


def test_a_list_that_resembles_a_matrix_is_read_with_its_format(read):
    lines = ["1 2 3", "0 1 2", "1 0 3", "2 3 0"]

    with pytest.raises(P2PError, match='one edge, pass format="edges"'):
        read(lines)
    assert edges(read(lines, format="edges")) == edges(nx.path_graph(4))


@pytest.mark.parametrize("form", [None, "matrix"])
def test_header_decides_about_a_border_that_counts_up_after_a_zero(read, form):
    lines = labeled(RING, "1234", "both", corner="0")

    with pytest.raises(P2PError, match=r"(?s)header=True .*or: .*header=False"):
        read(lines, format=form)
    assert edges(read(lines, format=form, header=True)) == edges(nx.cycle_graph("1234"))
    assert edges(read(lines, format=form, header=False)) == edges(nx.wheel_graph(5))


def test_names_after_a_zero_in_the_corner_are_labels(read):
    lines = labeled(RING, "abcd", "both", corner="0")

    assert edges(read(lines)) == edges(nx.cycle_graph("abcd"))


def test_negative_entries_after_a_zero_in_the_corner_are_no_labels(read):
    with pytest.raises(P2PError, match="'-1' in line 1"):
        read(["0 -1 -2", "-1 0 5", "-2 5 0"])


def test_an_adjacency_list_may_begin_with_a_hub_that_counts_up(read):
    assert edges(read(["0 1 2 3", "1 0", "2 0", "3 0"])) == edges(nx.star_graph(3))


@pytest.mark.parametrize("side", ["none", "top", "left", "both"])
@pytest.mark.parametrize(
    ("rows", "cause"),
    [
        (["0 2 999 6", "2 0 1 999", "999 1 0 4", "6 999 4 0"], "999, .* 4 edges"),
        (["0 2 50 6", "2 0 1 7", "50 1 0 4", "6 7 4 0"], "50, .* 5 edges"),
        (["99 2 99 6", "2 99 1 7", "99 1 99 4", "6 7 4 99"], "99, .* 5 edges"),
    ],
)
def test_a_full_matrix_of_costs_needs_its_format(read, rows, cause, side):
    lines = labeled(rows, "abcd", side)

    with pytest.raises(P2PError, match=f'cost, {cause}.*format="matrix".* 6 edges'):
        read(lines)
    assert read(lines, format="matrix").number_of_edges() == 6


@pytest.mark.parametrize(
    ("rows", "count"),
    [
        (["0 2 999 0", "2 0 1 999", "999 1 0 4", "0 999 4 0"], 5),
        (["0 5 5 5", "5 0 5 5", "5 5 0 5", "5 5 5 0"], 6),
    ],
    ids=["incomplete", "equal costs"],
)
def test_other_costs_are_edges(read, rows, count):
    assert read(rows).number_of_edges() == count


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("h17,", "H17,", r"'h17' and line 19 \('H17 "),
        ("h29,", "Total,1,1\nh29,", r"'h29' and line 31 \('Total "),
    ],
)
def test_the_first_label_that_differs_is_named(read, old, new, cause):
    graph = nx.cycle_graph(f"h{node}" for node in range(30))
    text = nx.to_pandas_adjacency(graph).to_csv(lineterminator="\n")

    with pytest.raises(P2PError, match=cause):
        read([text.replace(f"\n{old}", f"\n{new}")])


def test_labels_that_count_up_do_not_name_the_ends_of_edges(read):
    labels = ["node1", "node2", "node3", "node4"]

    for side in ("top", "both"):
        assert edges(read(labeled(RING, labels, side))) == edges(nx.cycle_graph(labels))


def test_matrix_market_above_the_limit_is_refused(read):
    banner = "%%MatrixMarket matrix coordinate pattern symmetric"

    with pytest.raises(P2PError, match="the limit is 500,000 rows"):
        read([banner, "600000 600000 1", "600000 1"])


@pytest.mark.parametrize(
    "banner", ["%%MatrixMarket", "%MatrixMarket", "%%matrixmarket", " % MATRIXMARKET"]
)
def test_matrix_market_keeps_nodes_without_links(read, banner):
    graph = read([f"{banner} matrix coordinate pattern general", "4 4 2", "2 1", "3 2"])

    assert list(graph) == ["1", "2", "3", "4"]
    assert edges(graph) == edges(nx.path_graph("123"))


@pytest.mark.parametrize("option", [{"format": "edges"}, {"columns": (0, 1)}])
def test_a_stated_edge_list_may_stand_under_a_loose_banner(read, option):
    banner = "%MatrixMarket matrix coordinate real general"

    graph = read([banner, "1 2 0.5", "2 3 0.7"], **option)

    assert edges(graph) == edges(nx.path_graph("123"))


def test_dense_matrix_market_is_read_after_saving_it_as_sparse(tmp_path):
    path = tmp_path / "graph.mtx"
    matrix = nx.to_numpy_array(nx.cycle_graph(4))

    mmwrite(path, matrix)
    with pytest.raises(P2PError, match=r"array format .* coordinate format"):
        read_topology(path)

    mmwrite(path, coo_array(matrix))
    assert edges(read_topology(path)) == edges(nx.cycle_graph("1234"))


def test_costs_that_count_up_after_inf_are_not_taken_for_labels(read):
    lines = ["inf 1 2 3", "1 inf 5 inf", "2 5 inf 4", "3 inf 4 inf"]

    with pytest.raises(P2PError, match=r"(?s)header=True .*or: .*header=False"):
        read(lines)
    assert edges(read(lines, header=False)) == edges(
        nx.Graph([(0, 1), (0, 2), (0, 3), (1, 2), (2, 3)])
    )


@pytest.mark.parametrize("mark", ["inf", "-"])
def test_two_costs_that_count_up_are_not_taken_for_labels(read, mark):
    lines = [f"{mark},1,2", f"1,{mark},12", f"2,12,{mark}"]

    with pytest.raises(P2PError, match=r"(?s)header=True .*or: .*header=False"):
        read(lines)
    assert edges(read(lines, header=False, format="matrix")) == edges(nx.cycle_graph(3))


@pytest.mark.parametrize("title", ["Link costs", "Costs of our four links"])
@pytest.mark.parametrize("separator", [",", " "])
def test_a_title_is_skipped_above_labels_and_named_otherwise(read, title, separator):
    rows = [row.replace(" ", separator) for row in RING]
    labels = ["oslo", "bern", "riga", "lima"]

    graph = read([title, *labeled(rows, labels, "both", separator=separator)])

    assert edges(graph) == edges(nx.cycle_graph(labels))
    with pytest.raises(P2PError, match="title"):
        read([title, *rows])
