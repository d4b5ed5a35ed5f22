import base64
import re
from itertools import combinations
from xml.etree import ElementTree

import networkx as nx
import pytest

from p2pkit.core import (
    Address,
    Event,
    LocalProtocolError,
    Record,
    topologies,
)
from p2pkit.observe.frames import Frame, MessageTransit, NodeFrame, Scene
from p2pkit.view import still
from p2pkit.view.model.picture import (
    FAILED_COLOR,
    SPREAD_RAMP,
    STATE_COLORS,
    message_colors,
)
from p2pkit.view.render.svg import (
    MAX_NUMBERED_HOPS,
    Drawing,
    label_bounds,
    svg_to_png,
    write_svg,
)
from tests.view.graphs import overlay_of_pairs, snapshot

SVG = "{http://www.w3.org/2000/svg}"


class Heard(Event, frozen=True):
    rumor: bytes
    sender: Address | None


def rumor(graph, tellings):
    """Return a rumor's trace from n00; `tellings` are index pairs, one per second."""
    names = list(graph)
    host = {name: graph.nodes[name]["address"].split(":")[0] for name in graph}
    records = [Record(0.0, names[0], Heard(b"r", None))]
    for second, (source, receiver) in enumerate(tellings, start=1):
        sender = (host[names[source]], 6881)
        records.append(Record(second, names[receiver], Heard(b"r", sender)))
    return records


def texts(svg):
    return [one.text for one in ElementTree.fromstring(svg).iter(f"{SVG}text")]


def test_rumor_is_drawn_as_its_dissemination_tree():
    graph = overlay_of_pairs(12, topologies.ring(12))
    records = rumor(graph, [(i, i + 1) for i in range(11)])

    shown = still(graph, path=b"r", trace=records)

    lines = [(line.source, line.target) for line in shown.picture.path]
    assert lines == [(f"n{i:02}", f"n{i + 1:02}") for i in range(11)]
    assert {f"hop {hop}" for hop in range(1, 12)} <= set(texts(shown.svg()))


def test_recorded_messages_are_colored_by_time_and_lost_ones_are_dashed():
    graph = overlay_of_pairs(3, topologies.ring(3))
    flights = [
        MessageTransit(1.0, 1.1, "n00", "n01", "Ping", b""),
        MessageTransit(2.0, None, "n01", "n02", "Ping", b"", "loss"),
    ]

    shown = still(graph, path=flights).picture

    assert [line.color for line in shown.path] == [SPREAD_RAMP[0], FAILED_COLOR]
    assert [line.dashed for line in shown.path] == [False, True]
    meanings = [entry.text for entry in shown.hop_legend]
    assert meanings == ["from 1.000 s to 2.000 s", "lost"]


def test_a_type_of_message_has_the_same_color_in_every_picture():
    few = message_colors(["FindNode", "Odd"])
    more = message_colors(["Even", "Odd", "Ping", "FindNode"])

    assert few.items() < more.items()
    assert len(set(more.values())) == 4


def test_caption_counts_hops_to_nodes_outside_the_picture():
    graph = overlay_of_pairs(3, topologies.ring(3))
    flights = [
        MessageTransit(1.0, 1.1, "n00", other, "P", b"") for other in ("n01", "n77")
    ]

    assert still(graph, path=flights).picture.caption.endswith("1 of 2 steps are drawn")


def test_long_paths_omit_hop_numbers():
    graph = overlay_of_pairs(60, topologies.ring(60))
    short, long = (rumor(graph, [(0, i) for i in range(1, n)]) for n in (9, 60))

    assert len(Drawing(still(graph, b"r", trace=short).picture).numbers()) == 8
    assert len(still(graph, b"r", trace=long).picture.path) > MAX_NUMBERED_HOPS
    assert Drawing(still(graph, b"r", trace=long).picture).numbers() == []


def two_kinds():
    graph = overlay_of_pairs(6, topologies.ring(6), "successor")
    graph.add_edges_from(
        ("n00", name, {"kind": "finger", "kinds": ("finger",)})
        for name in ("n02", "n03")
    )
    graph.edges["n00", "n01"]["kinds"] = ("successor", "finger")
    return graph


def test_edge_kinds_differ_in_color_and_the_rarer_kind_wins():
    strands = still(two_kinds()).picture.edge_groups

    assert {one.kind: len(one.pairs) for one in strands} == {
        "successor": 5,
        "finger": 3,
    }
    assert len({one.color for one in strands}) == 2
    assert {"successor", "finger"} <= set(texts(still(two_kinds()).svg()))


def test_only_selected_edge_kinds_are_drawn():
    drawn = still(two_kinds(), kinds=["finger"]).picture

    assert [one.kind for one in drawn.edge_groups] == ["finger"]
    assert len(drawn.edges) == 3


def test_single_edge_kind_has_no_legend():
    assert [
        entry.text for entry in still(overlay_of_pairs(3, [(0, 1)])).picture.legend
    ] == ["alive"]


def test_roles_have_distinct_shapes_and_default_is_a_dot():
    graph = overlay_of_pairs(4, topologies.ring(4))
    graph.nodes["n01"]["role"] = "leaf"
    graph.nodes["n02"]["role"] = "ultrapeer"

    dots = {dot.name: dot.shape for dot in still(graph).picture.dots}

    assert dots["n00"] == "dot"
    assert len(set(dots.values())) == 3


def test_node_states_differ_in_shape_as_well_as_color():
    graph = overlay_of_pairs(4, topologies.ring(4))
    for name, state in zip(graph, STATE_COLORS, strict=True):
        graph.nodes[name]["state"] = state

    assert len({dot.shape for dot in still(graph).picture.dots}) == 4


@pytest.mark.parametrize("nodes", [8, 32, 80])
@pytest.mark.parametrize(
    ("layout", "bits"),
    [("circle", 160), ("id-circle", 8), ("id-circle", 160), ("force", 160),
     ("tree", 160), ("grid", 160), ("prefix-tree", 160)],
)  # fmt: skip
def test_labels_do_not_overlap(nodes, layout, bits):
    graph = overlay_of_pairs(nodes, topologies.regular(nodes, 4, 1), "finger", bits)

    drawing = Drawing(still(graph, layout=layout).picture)

    boxes = [label_bounds(label) for label in drawing.labels]
    assert not [
        (a, b)
        for a, b in combinations(boxes, 2)
        if a[0] < b[2] and b[0] < a[2] and a[1] + 1 < b[3] and b[1] + 1 < a[3]
    ]
    assert len(boxes) > nodes / 2
    inside = (drawing.left, drawing.top)
    assert all(box[0] >= inside[0] and box[1] >= inside[1] for box in boxes)


def test_circle_layout_labels_every_node():
    for bits in (8, 160):
        graph = overlay_of_pairs(60, topologies.ring(60), "successor", bits)
        assert len(Drawing(still(graph).picture).labels) == 60


def test_load_is_shown_as_color_and_size():
    shown = still(snapshot([1, 5, 9]), color_by="load", size_by="traffic").picture

    assert len({dot.fill for dot in shown.dots}) == 3
    sizes = [dot.size for dot in shown.dots]
    assert sizes == sorted(sizes)
    assert sizes[0] < sizes[-1]
    assert [entry.text for entry in shown.legend] == [
        "messages so far: 1 to 9", "payload bytes so far: 10 to 90"
    ]  # fmt: skip


def test_a_graph_without_counters_has_no_load():
    with pytest.raises(LocalProtocolError, match="no counters"):
        still(overlay_of_pairs(3, []), color_by="load")


def test_draws_a_scene_from_a_recording():
    scene = Scene()
    nodes = tuple(
        NodeFrame(f"n{i}", i, ("127.0.0.1", i + 1), "alive", quantities={"sent": i})
        for i in range(3)
    )
    linked = (("n0", "n1", "active"), ("n1", "n0", "active"), ("n0", "n9", "active"))
    scene.apply(Frame(number=1, at_s=0.0, nodes=nodes, linked=linked))

    shown = still(scene, color_by="load").picture

    assert shown.caption == "3 nodes, 1 link"
    assert shown.edges == (("n0", "n1"),)


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [0, 1, 30, 300])
def test_png_has_twice_the_resolution_of_the_svg(nodes, tmp_path):
    pytest.importorskip("matplotlib")
    from matplotlib.image import imread

    graph = overlay_of_pairs(nodes, topologies.ring(nodes) if nodes else [])
    shown = still(graph, color_by="degree", size_by="in-degree")
    root = ElementTree.fromstring(shown.svg())

    pixels = imread(shown.save(tmp_path / "a.png"))

    assert pixels.shape[1] == pytest.approx(2 * float(root.get("width")), abs=1)
    assert pixels.shape[0] == pytest.approx(2 * float(root.get("height")), abs=1)
    assert pixels.min() < 0.5


def test_png_renders_text(tmp_path):
    pytest.importorskip("matplotlib")
    from matplotlib.image import imread

    word = '<text y="20" font-family="sans-serif">n00</text>'
    svg = f'<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30">{word}</svg>'
    (tmp_path / "a.png").write_bytes(svg_to_png(svg))

    assert imread(tmp_path / "a.png").any()


@pytest.mark.slow
def test_a_png_shows_paths_kinds_and_names_with_dollar_signs(tmp_path):
    pytest.importorskip("matplotlib")
    graph = nx.relabel_nodes(two_kinds(), {"n05": "$x_1$"})
    flights = [MessageTransit(1.0, None, "n00", "n01", "Ping", b"", "loss")]
    plain = still(graph).save(tmp_path / "a.png").read_bytes()

    with_path = still(graph, path=flights).save(tmp_path / "b.png").read_bytes()

    assert plain != with_path


@pytest.mark.slow
def test_the_same_overlay_gives_the_same_bytes():
    graph = overlay_of_pairs(60, topologies.regular(60, 4, 1))

    assert write_svg(still(graph).picture) == write_svg(still(graph).picture)
    shown = still(graph)._repr_html_()
    data = re.search(r'base64,([^"]*)"', shown)[1]
    assert base64.b64decode(data).decode() == still(graph).svg()


@pytest.mark.slow
def test_a_thousand_nodes_are_drawn():
    graph = overlay_of_pairs(1000, topologies.regular(1000, 4, 1))

    shown = still(graph, color_by="degree")

    assert len(shown.picture.dots) == 1000
    assert len(shown.svg()) < 300_000


def test_messages_between_the_same_two_nodes_do_not_cover_each_other():
    graph = overlay_of_pairs(9, topologies.grid(3, 3))
    ways = [("n00", "n01"), ("n01", "n00"), ("n00", "n01")]
    flights = [
        MessageTransit(i, i + 1, a, b, "P", b"") for i, (a, b) in enumerate(ways)
    ]

    drawing = Drawing(still(graph, path=flights).picture)

    bends = {drawing.curve(line)[1] for line in drawing.picture.path}
    assert len(bends) == 3


def test_rarest_edge_kind_is_drawn_solid_and_most_opaque():
    graph = overlay_of_pairs(60, topologies.complete(60), "passive")
    for a, b in topologies.tree(60):
        graph.edges[f"n{a:02}", f"n{b:02}"]["kinds"] = ("passive", "eager")

    drawing = Drawing(still(graph).picture)

    passive, eager = drawing.picture.edge_groups
    assert (eager.kind, eager.dashes, len(eager.pairs)) == ("eager", "", 59)
    assert drawing.opacity(eager) > 3 * drawing.opacity(passive)


def test_ids_are_formatted_to_their_bit_length():
    graph = overlay_of_pairs(9, topologies.ring(9), "successor", 8)
    first = still(graph).picture.dots[0]

    assert f" {graph.nodes['n00']['id']:02x} at " in first.title
