"""A still uses the layout, edge rules and colors of the protocol's description."""

from itertools import combinations
from xml.etree import ElementTree

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Finished, Record
from p2pkit.observe.frames import HUES, BlockFrame, DownloadProgress, NodeFrame, Scene
from p2pkit.protocols import Chord, Gnutella, Kademlia
from p2pkit.protocols.gnutella.drawing import OWNER, SEARCHER
from p2pkit.scenes.director import director
from p2pkit.view import still
from p2pkit.view.render.svg import Drawing, label_bounds

VIRTUAL = {"carrier": "virtual", "seed": 3, "progress": "none"}


def texts(shown):
    found = ElementTree.fromstring(shown.svg()).iter("{http://www.w3.org/2000/svg}text")
    return [one.text for one in found]


@pytest.fixture(scope="module")
def kademlia():
    with Cluster(Kademlia, 16, k=2, **VIRTUAL) as cluster:
        cluster.wait_ready()[5].lookup(cluster[5].id ^ 1 << 159)
        yield cluster


def test_layout_is_that_of_the_description_unless_one_is_given(kademlia):
    assert still(kademlia).picture.layout == "id-tree"
    assert still(kademlia, layout="circle").picture.layout == "circle"


@pytest.mark.slow
def test_saved_picture_of_a_running_view_has_the_same_nodes_and_edges(kademlia):
    with watch(kademlia, where="browser", show=False) as view:
        saved = view.still().picture
    direct = still(kademlia).picture

    assert {x[:3] for x in saved.dots} == {x[:3] for x in direct.dots}
    assert (saved.edges, saved.backdrop) == (direct.edges, direct.backdrop)


def test_tree_colors_exactly_the_nodes_that_the_viewer_knows(kademlia):
    shown = still(kademlia)

    colored = {dot.name for dot in shown.picture.dots if dot.fill != HUES["gray"]}
    assert colored == {"n05", *kademlia.graph()["n05"]}
    assert len(colored) < 16
    assert "bucket 159" in texts(shown)


def test_tree_has_a_branch_to_each_node_and_a_name_below_it(kademlia):
    picture = still(kademlia).picture
    forks, ends = map(set, zip(*picture.backdrop, strict=True))

    assert ends - forks == {dot.place for dot in picture.dots}
    assert len(forks) == 15
    boxes = [label_bounds(label) for label in Drawing(picture).labels]
    assert len(boxes) == 16
    assert all(a[2] <= b[0] or b[2] <= a[0] for a, b in combinations(boxes, 2))


@pytest.mark.parametrize("layout", [None, "force"])
def test_fingers_are_drawn_for_one_node_unless_they_are_asked_for(layout):
    with Cluster(Chord, 10, successors=2, **VIRTUAL).wait_ready() as ring:
        ring[4].lookup((ring[4].id + 2**159) % 2**160)
        usual = still(ring, layout=layout).picture
        asked = still(ring, layout=layout, kinds=["finger"]).picture

    (fingers,) = (x for x in usual.edge_groups if x.kind.startswith("finger"))
    assert fingers.kind == "finger of n04"
    assert all("n04" in pair for pair in fingers.pairs)
    assert not all("n04" in pair for pair in asked.edges)


def scene_of(*names):
    scene = Scene()
    for i, name in enumerate(names):
        scene.nodes[name] = NodeFrame(name, i, ("127.0.0.1", i + 1), "alive")
    return scene


def test_still_has_the_pieces_of_each_peer():
    scene = scene_of("a", "b")
    scene.holdings = {
        "a": DownloadProgress("██", 2, 2),
        "b": DownloadProgress("·█", 1, 2),
    }

    assert {"2 of 2", "1 of 2"} <= set(texts(still(scene)))


def test_still_counts_the_nodes_that_follow_each_tip():
    scene = scene_of(*"abcde")
    scene.blocks = {
        "x": BlockFrame("", 7, 0, 0, "a"),
        "y": BlockFrame("", 7, 1, 1, "e"),
    }
    scene.tips = dict(zip("abcde", "xxxyy", strict=True))

    assert [one for one in texts(still(scene)) if one.isdigit()] == ["7", "3", "2"]


@pytest.mark.slow
@pytest.mark.parametrize("where", ["still", "browser"])
def test_path_is_drawn_by_the_protocol_even_if_it_is_not_the_latest(where):
    with Cluster(Kademlia, 16, k=2, **VIRTUAL).wait_ready() as cluster:
        cluster[5].lookup(cluster[5].id ^ 1 << 159)
        lookup = cluster.trace.of(Finished)[-1]
        cluster[9].lookup(cluster[9].id ^ 1 << 158)
        with watch(cluster, lookup, where=where, show=False) as view:
            shown = view.still()

    assert [name for name, x in shown.picture.scene.looks.items() if x.trails] == [
        "n05"
    ]
    assert {line.source for line in shown.picture.path} == {"n05"}
    assert "n05's lookup reached" in repr(shown)


def test_finished_search_is_drawn_as_its_flood_even_if_it_is_not_the_latest():
    with Cluster(Gnutella, 10, **VIRTUAL).wait_ready() as cluster:
        cluster[7].share("birch", b"1")
        cluster[4].share("oak", b"2")
        cluster[2].search("birch")
        search = cluster.trace.of(Finished)[-1]
        cluster.advance(1)
        cluster[2].search("oak")
        shown = still(cluster, search).picture

    colors = {name: look.color for name, look in shown.scene.looks.items()}
    assert (colors["n02"], colors["n07"]) == (SEARCHER, OWNER)
    assert colors["n04"] != OWNER
    assert shown.path[0].source == "n02"


def test_operation_without_a_reply_is_not_drawn_as_the_latest_one():
    with Cluster(Gnutella, 10, **VIRTUAL).wait_ready() as cluster:
        cluster[2].search("birch")
        miss = cluster.trace.of(Finished)[-1]
        silent = Record(miss.at_s, "n03", miss.event)  # it has sent no query
        cluster[5].search("oak")

        assert still(cluster, miss).picture.scene.looks["n02"].color == SEARCHER
        assert still(cluster, silent).picture.scene is None


def test_still_of_an_action_marks_its_key():
    ring = Cluster(Chord, 14, **VIRTUAL).wait_ready()
    with ring, watch(ring, where="browser", show=False) as view:
        said = director(ring).act("lookup", 5)
        key = f"key {said.split()[3].rstrip(':')}"
        ring.advance(3)

        ring.wait_until(lambda _: key in texts(view.still()), 5)


def test_a_pointed_node_has_less_room_for_its_badge(kademlia):
    picture = still(kademlia, layout="circle").picture
    first, second, *others = picture.dots
    dots = first._replace(shape="dot"), second._replace(shape="star"), *others
    drawing = Drawing(picture._replace(dots=dots))
    drawing.badges = {first.name: "42", second.name: "42"}

    assert drawing.has_room_for_badge(first.name)
    assert not drawing.has_room_for_badge(second.name)
