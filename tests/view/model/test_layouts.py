from contextlib import closing
from math import dist

import networkx as nx
import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import topologies
from p2pkit.observe.frames import Frame, NodeFrame, Scene
from p2pkit.protocols import Rumor
from p2pkit.textbook import Flooding
from p2pkit.view import still
from p2pkit.view.model.forces import force_layout, hop_counts
from p2pkit.view.model.layout import (
    ID_LAYOUTS,
    LAYOUTS,
    Layouter,
    angle_in_turns,
    choose_layout,
    find_grid,
    id_bits,
    key_position,
    natural_key,
    places,
    prefix_branches,
    prefix_depths,
    undirected_links,
)
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session
from tests.view.graphs import overlay_of_pairs

SHAPES = {
    "ring": (topologies.ring(32), "loop"),
    "tree": (topologies.tree(32), "tree"),
    "grid": (topologies.grid(4, 8), "grid"),
    "small world": (topologies.small_world(32, 4, 0.1, 7), "loop"),
    "random": (topologies.erdos_renyi(32, 0.15, 7), "force"),
    "regular": (topologies.regular(32, 4, 7), "force"),
    "complete": (topologies.complete(32), "loop"),
    "none": ([], "circle"),
}


@pytest.mark.parametrize("shape", SHAPES)
def test_layout_is_chosen_by_the_shape_of_the_overlay(shape):
    pairs, wanted = SHAPES[shape]

    assert choose_layout(overlay_of_pairs(32, pairs)) == wanted


@pytest.mark.parametrize(
    ("kind", "wanted"),
    [
        ("bucket", "circle"),
        ("successor", "id-circle"),
        ("finger", "id-circle"),
        ("eager", "tree"),
    ],
)
def test_layout_is_chosen_by_the_kinds_of_edges_first(kind, wanted):
    assert choose_layout(overlay_of_pairs(32, topologies.grid(4, 8), kind)) == wanted


def test_a_large_tree_is_drawn_in_rings():
    assert choose_layout(overlay_of_pairs(99, topologies.tree(99))) == "radial"


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("nodes", [0, 1, 2, 9, 200])
def test_every_layout_places_every_node_in_the_square(layout, nodes):
    degree = min(4, nodes - 1) if nodes > 2 else 0
    pairs = topologies.regular(nodes, degree, 1) if nodes else []
    graph = overlay_of_pairs(nodes, pairs)

    found = places(graph, layout)

    assert set(found) == set(graph)
    assert all(abs(part) <= 1.0001 for place in found.values() for part in place)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_no_layout_puts_two_nodes_at_the_same_position(layout):
    graph = overlay_of_pairs(60, topologies.tree(60, 3))

    assert (
        len({(round(x, 6), round(y, 6)) for x, y in places(graph, layout).values()})
        == 60
    )


def test_positions_do_not_depend_on_node_or_edge_order():
    graph = overlay_of_pairs(40, topologies.regular(40, 4, 3))
    turned = nx.DiGraph()
    turned.add_nodes_from(reversed(list(graph.nodes.data())))
    turned.add_edges_from(reversed(list(graph.edges.data())))

    for layout in LAYOUTS:
        there, again = places(graph, layout), places(turned, layout)
        assert all(there[name] == pytest.approx(again[name]) for name in graph), layout


def test_force_layout_places_linked_nodes_closer_together():
    graph = overlay_of_pairs(60, topologies.grid(6, 10))
    where = places(graph, "force")
    near = [dist(where[a], where[b]) for a, b in graph.edges]
    every = [dist(where[a], where[b]) for a in graph for b in graph if a < b]

    assert np.mean(near) < np.mean(every) / 3


def test_isolated_node_does_not_shrink_the_rest_of_the_layout():
    graph = overlay_of_pairs(41, topologies.regular(40, 4, 3))
    where = places(graph, "force")
    others = [where[name] for name in graph if name != "n40"]

    assert max(abs(x) for x, _ in others) > 0.5
    assert max(abs(y) for _, y in others) > 0.5


def test_hops_are_counted_as_networkx_does():
    graph = overlay_of_pairs(50, topologies.erdos_renyi(50, 0.05, 2))
    pairs = np.array(topologies.erdos_renyi(50, 0.05, 2)).T
    links, names = graph.to_undirected(), list(graph)

    found = hop_counts(50, pairs, np.array([0, 7]))

    for column, start in enumerate((0, 7)):
        wanted = nx.single_source_shortest_path_length(links, names[start])
        assert [wanted.get(name, -1) for name in names] == list(found[:, column])


def test_force_layout_handles_zero_and_one_node():
    none = np.zeros((2, 0), np.int64)

    assert force_layout(0, none).shape == (0, 2)
    assert force_layout(1, none).tolist() == [[0, 0]]


def test_tree_layout_puts_children_below_parents_without_crossing():
    where = places(overlay_of_pairs(31, topologies.tree(31)), "tree")

    for parent, child in topologies.tree(31):
        assert where[f"n{child:02}"][1] > where[f"n{parent:02}"][1]
    leaves = [where[f"n{i:02}"][0] for i in range(15, 31)]
    assert leaves == sorted(leaves)
    assert where["n00"] == (0, -1)


@pytest.mark.parametrize(("rows", "columns"), [(2, 2), (2, 7), (7, 2), (5, 5), (4, 8)])
def test_grid_is_detected_regardless_of_node_names(rows, columns):
    pairs = topologies.grid(rows, columns)
    links = undirected_links(overlay_of_pairs(rows * columns, pairs))
    shuffled = nx.relabel_nodes(links, {n: f"x{hash_of(n)}" for n in links})

    cells = find_grid(links)
    assert {cells[f"n{i:02}"] for i in range(columns)} == {
        (0, i) for i in range(columns)
    } or rows == columns
    other = find_grid(shuffled)
    assert {
        abs(other[a][0] - other[b][0]) + abs(other[a][1] - other[b][1])
        for a, b in shuffled.edges
    } == {1}


def hash_of(name):
    return int(name[1:]) * 7919 % 1009


@pytest.mark.parametrize("pairs", [
    topologies.ring(12),
    topologies.grid(3, 4)[1:],
    [*topologies.grid(3, 4), (0, 5)],
    topologies.grid(1, 12),
])  # fmt: skip
def test_find_grid_rejects_near_grids(pairs):
    assert find_grid(undirected_links(overlay_of_pairs(12, pairs))) is None


def test_prefix_depths_match_brute_force():
    ids = sorted(
        overlay_of_pairs(50, []).nodes[n]["id"] for n in overlay_of_pairs(50, [])
    )
    bits = [f"{one:0160b}" for one in ids]

    def depth(i):
        return next(
            d
            for d in range(161)
            if not any(b[:d] == bits[i][:d] for j, b in enumerate(bits) if j != i)
        )

    assert prefix_depths(ids, 160) == [depth(i) for i in range(50)]


def test_every_prefix_tree_leaf_ends_a_branch():
    graph = overlay_of_pairs(30, [])
    ends = {end for _, end in prefix_branches(graph)}

    assert set(places(graph, "prefix-tree").values()) <= ends
    assert len(ends) == 2 * 30 - 2


@pytest.mark.parametrize("bits", [8, 32, 160])
def test_id_space_of_any_bit_length_spans_the_full_circle(bits):
    graph = overlay_of_pairs(16, topologies.ring(16), "successor", bits)
    found = places(graph, None)

    assert id_bits(graph) == bits
    for name, place in found.items():
        assert angle_in_turns(place) == pytest.approx(graph.nodes[name]["id"] / 2**bits)
    key = key_position(graph, 2 ** (bits - 2), None, found)
    assert key == pytest.approx((1.16, 0), abs=1e-9)


def test_explicit_id_bits_override_inference():
    graph = overlay_of_pairs(4, [], id_bits=8)
    graph.graph["id_bits"] = 10

    assert id_bits(graph) == 10


def test_names_sort_in_natural_order():
    assert sorted(["n10", "n2", "n1"], key=natural_key) == ["n1", "n2", "n10"]


# --- incremental layout -----------------------------------------------------------


@pytest.mark.parametrize("layout", ID_LAYOUTS)
def test_nodes_move_aside_for_a_newcomer_in_the_id_space(layout):
    graph = overlay_of_pairs(20, topologies.regular(20, 4, 5), "bucket")
    layouter = Layouter(layout)
    layouter.update(graph.subgraph([name for name in graph if name != "n07"]).copy())

    layouter.update(graph)

    assert layouter.places == LAYOUTS[layout](graph)
    assert layouter.update(graph) == {}


@pytest.mark.parametrize("layout", [None, *(x for x in LAYOUTS if x not in ID_LAYOUTS)])
@pytest.mark.parametrize("kind", ["neighbor", "bucket", "successor", "eager"])
def test_nodes_stay_put_when_one_joins_and_one_leaves(layout, kind):
    graph = overlay_of_pairs(20, topologies.regular(20, 4, 5), kind)
    late = graph.subgraph([name for name in graph if name != "n07"]).copy()
    layouter = Layouter(layout)
    layouter.update(late)
    before = dict(layouter.places)

    moved = layouter.update(graph)

    assert set(moved) == {"n07"}
    assert {name: layouter.places[name] for name in before} == before
    assert layouter.update(graph) == {}
    layouter.update(late)
    assert layouter.places == before


def test_circle_layout_inserts_new_node_in_id_order():
    graph = overlay_of_pairs(9, topologies.ring(9), "bucket")
    names = sorted(graph, key=lambda name: graph.nodes[name]["id"])
    layouter = Layouter()
    layouter.update(graph.subgraph([n for n in graph if n != names[4]]).copy())

    layouter.update(graph)

    turns = [angle_in_turns(layouter.places[name]) for name in names]
    assert turns == sorted(turns)
    assert len(set(turns)) == 9


def test_force_layout_places_new_node_near_its_neighbors():
    graph = overlay_of_pairs(60, topologies.grid(6, 10))
    layouter = Layouter("force")
    layouter.update(graph.subgraph([n for n in graph if n != "n25"]).copy())

    (place,) = layouter.update(graph).values()

    middle = np.mean([layouter.places[n] for n in ("n15", "n24", "n26", "n35")], axis=0)
    assert dist(place, middle) < 0.3


def test_layout_is_not_chosen_until_there_are_edges():
    graph = overlay_of_pairs(16, topologies.ring(16), "successor")
    layouter = Layouter()

    layouter.update(nx.create_empty_copy(graph))
    assert layouter.layout is None
    layouter.update(graph)

    assert layouter.layout == "id-circle"


def test_layout_is_recomputed_when_the_overlay_doubles():
    graph = overlay_of_pairs(40, topologies.tree(40))
    layouter = Layouter()
    layouter.update(graph.subgraph([f"n{i:02}" for i in range(5)]).copy())

    layouter.update(graph)

    assert layouter.places == places(graph, "tree")


def test_layout_changes_only_on_request():
    graph = overlay_of_pairs(20, topologies.ring(20))
    layouter = Layouter()
    layouter.update(graph)

    moved = layouter.relayout("force")

    assert layouter.layout == "force"
    assert moved
    assert layouter.places == places(graph, "force")
    assert layouter.relayout() == {}


def test_given_positions_are_kept_and_the_rest_computed():
    graph = overlay_of_pairs(6, topologies.ring(6))
    given = {f"n{i:02}": (i / 5, 0.0) for i in range(5)}
    layouter = Layouter(given)

    layouter.update(graph)

    assert {name: layouter.places[name] for name in given} == given
    assert set(layouter.places) == set(graph)


def test_a_scene_is_laid_out_as_its_graph():
    scene = Scene()
    nodes = tuple(
        NodeFrame(f"n{i}", i << 4, ("127.0.0.1", i + 1), "alive") for i in range(8)
    )
    links = tuple((f"n{i}", f"n{(i + 1) % 8}", "successor") for i in range(8))
    scene.apply(Frame(number=1, at_s=0.0, nodes=nodes, linked=links))
    layouter = Layouter(id_bits=7)

    layouter.update(scene)

    assert layouter.layout == "id-circle"
    assert angle_in_turns(layouter.places["n2"]) == pytest.approx(0.25)


@pytest.mark.parametrize("key", [0, 1, 2**159, 2**160 - 1, 3 * 2**155 + 7])
def test_prefix_tree_places_key_below_and_between_its_neighbors(key):
    graph = overlay_of_pairs(32, [])
    found = places(graph, "prefix-tree")

    x, y = key_position(graph, key, "prefix-tree", found)

    ids = {name: graph.nodes[name]["id"] for name in graph}
    assert y > max(down for _, down in found.values())
    assert all(found[name][0] < x for name in ids if ids[name] < key)
    assert all(found[name][0] > x for name in ids if ids[name] > key)
    assert all(found[name][0] == x for name in ids if ids[name] == key)


def torus(rows, columns):
    grid = nx.grid_2d_graph(rows, columns, periodic=True)
    return list(nx.convert_node_labels_to_integers(grid).edges)


def clearance(where, links):
    """Return the least distance of a link from another node, by the shortest link."""
    gaps = []
    for a, b in links:
        start, way = np.array(where[a]), np.subtract(where[b], where[a])
        others = np.array([where[name] for name in where if name not in (a, b)])
        along = ((others - start) @ way / (way @ way)).clip(0, 1)
        gaps.append(np.hypot(*(others - start - np.outer(along, way)).T).min())
    return min(gaps) / min(dist(where[a], where[b]) for a, b in links)


@pytest.mark.parametrize("rows", [3, 4, 5, 8])
@pytest.mark.parametrize("columns", [3, 4, 7, 10])
def test_no_link_of_a_torus_crosses_a_node_whatever_the_names(rows, columns):
    graph = overlay_of_pairs(rows * columns, torus(rows, columns))

    for named in graph, nx.relabel_nodes(graph, {n: f"x{hash_of(n)}" for n in graph}):
        assert choose_layout(named) == "grid"
        assert clearance(places(named, None), named.edges) > 0.3


@pytest.mark.parametrize("graph", [
    nx.circulant_graph(25, [1, 5]),  # each row ends in the next
    nx.disjoint_union(nx.Graph(torus(3, 3)), nx.Graph(torus(3, 3))),
    nx.complete_graph(5),
    nx.complete_bipartite_graph(4, 4),
    *(nx.random_regular_graph(4, 16, seed) for seed in range(5)),
])  # fmt: skip
def test_other_graphs_with_four_links_per_node_are_no_torus(graph):
    assert choose_layout(overlay_of_pairs(len(graph), list(graph.edges))) != "grid"


@pytest.mark.parametrize("pairs", [topologies.grid(3, 5), torus(3, 5)])
@pytest.mark.parametrize("kind", [Flooding, Rumor])  # Rumor's description has a layout
def test_a_cluster_keeps_the_shape_of_its_grid_or_torus_after_a_kill(kind, pairs):
    with Cluster(kind, topology=pairs, carrier="virtual", progress="none") as cluster:
        links = list(cluster.wait_ready().graph().edges)
        cluster.kill(7)
        dots = still(cluster).picture.dots
        with closing(Session(cluster, None, Settings())) as session:
            live = session.frame_store.places

    for where in {dot.name: dot.place for dot in dots}, live:
        assert clearance(where, links) > 0.3
