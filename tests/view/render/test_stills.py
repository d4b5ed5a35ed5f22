import base64
import re
from itertools import pairwise
from xml.etree import ElementTree

import networkx as nx
import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.view import still
from p2pkit.view.model.layout import circle, on_circle, places
from p2pkit.view.model.picture import HOP_COLORS, MAX_EDGES, ROLE_COLORS

SVG = "{http://www.w3.org/2000/svg}"


def test_picture_shows_every_node_and_the_node_count(overlay):
    root = ElementTree.fromstring(still(overlay).svg())

    titles = [one.text for one in root.iter(f"{SVG}title")]
    assert titles[0] == "12 nodes, 13 links"
    assert sum(" at 127.0.0.1:" in title for title in titles) == 13
    texts = [one.text for one in root.iter(f"{SVG}text")]
    assert {"alive", "paused", "dead", "foreign"} <= set(texts)


def test_path_starts_at_the_initiator_and_is_colored_by_role(overlay, lookup):
    path = still(overlay, path=lookup).picture.path

    assert [(one.source, one.target, one.number) for one in path] == [
        ("n00", "n04", 1),
        ("n00", "n03", 2),
        ("n00", "n08", 3),
    ]
    colors = [ROLE_COLORS[role] for role in ("useful", "lost", "useful")]
    assert [one.color for one in path] == colors
    assert [one.dashed for one in path] == [False, True, False]


@pytest.mark.parametrize("layout", [None, "circle"])
def test_the_numbers_on_a_path_count_hops(overlay, lookup, layout):
    first, _, second = still(overlay, lookup, layout).picture.path

    assert (first.label, second.label) == ("1", "2")


@pytest.mark.parametrize("layout", [None, "circle"])
def test_the_legend_explains_the_path_and_the_key(overlay, lookup, layout):
    svg = still(overlay, lookup, layout).svg()

    for text in ("request", "no answer", "key 80000000"):
        assert f">{text}" in svg


def test_hops_can_be_told_apart_in_gray_print():
    def lightness(color):
        red, green, blue = (int(color[i : i + 2], 16) for i in (1, 3, 5))
        return 0.3 * red + 0.59 * green + 0.11 * blue

    grays = [lightness(color) for color in HOP_COLORS]

    assert all(b - a > 20 for a, b in pairwise(grays))


def test_drawing_a_lookup_path_requires_a_known_source_node(overlay, lookup):
    with pytest.raises(LocalProtocolError, match="source="):
        still(overlay, path=lookup.event)
    with pytest.raises(LocalProtocolError, match="'n99'"):
        still(overlay, path=lookup.event, source="n99")

    assert still(overlay, path=lookup.event, source="n00").picture.path


def test_input_graph_is_not_modified(overlay, lookup):
    before = (dict(overlay.nodes(data=True)), list(overlay.edges(data=True)))

    still(overlay, path=lookup).html()

    assert before == (dict(overlay.nodes(data=True)), list(overlay.edges(data=True)))


def test_notebook_output_is_a_small_inline_image(overlay):
    shown = still(overlay)._repr_html_()

    data = re.search(r'src="data:image/svg\+xml;base64,([^"]*)"', shown)[1]
    assert base64.b64decode(data).decode() == still(overlay).svg()
    assert len(shown) < 20_000
    assert repr(still(overlay)) == "<Still: 12 nodes, 13 links>"


def test_node_names_are_escaped(overlay):
    evil = '</script><script>alert("1")</script>'
    graph = nx.relabel_nodes(overlay, {"n01": evil})

    ElementTree.fromstring(still(graph).svg())
    assert evil not in still(graph).html()


def test_a_long_label_is_not_cut_off(overlay):
    name = "127.255.255.254:65535"
    graph = nx.relabel_nodes(overlay, {"n03": name})

    root = ElementTree.fromstring(still(graph).svg())

    left, _, width, _ = (float(part) for part in root.get("viewBox").split())
    text = next(one for one in root.iter(f"{SVG}text") if one.text == name)
    x, long = float(text.get("x")), 6 * len(name)
    assert text.get("text-anchor") == "start"
    assert x + long > 640
    assert x + long <= left + width


@pytest.mark.slow
def test_large_overlay_omits_edges_and_the_caption_reports_it():
    graph = nx.gnp_random_graph(300, 0.3, seed=1, directed=True)
    graph = nx.relabel_nodes(graph, lambda i: f"n{i:03d}")
    for i, name in enumerate(graph):
        graph.nodes[name].update(id=i, address="127.0.0.1:1", state="alive")

    shown = still(graph).picture

    assert len(shown.edges) == MAX_EDGES
    assert "3,000 of" in shown.caption
    assert not any(dot.label for dot in shown.dots)


def test_nodes_are_colored_by_state_degree_or_numbers(overlay):
    overlay.add_edge("n05", "n00")

    for color_by in ("in-degree", {"n00": 1.0, "n01": 5.0}):
        fills = {dot.fill for dot in still(overlay, color_by=color_by).picture.dots}
        assert len(fills) > 1
    with pytest.raises(LocalProtocolError, match="in-degree"):
        still(overlay, color_by="mood")


def test_layouts_place_every_node(overlay):
    assert circle(overlay)["n00"] == on_circle(0.0) == (0.0, -1.0)
    for layout in (None, "circle", "id-circle", "force"):
        assert set(places(overlay, layout)) == set(overlay)
    with pytest.raises(LocalProtocolError, match="there are circle"):
        places(overlay, "square")
    with pytest.raises(LocalProtocolError, match="no place for n01"):
        places(overlay, {"n00": (0, 0)})


def test_static_pictures_are_saved_as_html_or_images(overlay, tmp_path):
    assert still(overlay).save(tmp_path / "a.svg").read_text().startswith("<svg")
    page = still(overlay).save(tmp_path / "a.html").read_text("utf-8")
    assert page.startswith("<!doctype html>")
    assert len(page) < 300_000
    with pytest.raises(LocalProtocolError, match=r"\.svg or \.png"):
        still(overlay).save(tmp_path / "a.gif")


def test_an_empty_overlay_is_an_empty_picture():
    assert "0 nodes" in still(nx.DiGraph()).svg()
