"""A protocol's `Drawing` reaches frames, films and stills, and matches the nodes."""

from itertools import combinations, pairwise
from math import dist
from random import Random
from xml.etree import ElementTree

import pytest

from p2pkit import Cluster
from p2pkit.cluster.telemetry import looks
from p2pkit.core import LocalProtocolError, Protocol
from p2pkit.core.description import Chart, Description, Drawing, Look, Trail
from p2pkit.faults import Always, Turnover
from p2pkit.observe.frames import (
    CHART_S,
    CHART_STEP_S,
    Film,
    Frame,
    NodeFrame,
    Scene,
    merged,
)
from p2pkit.protocols import PROTOCOLS, Kademlia, lookup_drawing
from p2pkit.protocols.gnutella.drawing import FloodScene
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.view import still
from p2pkit.view.model.layout import IdAxis, Layouter
from p2pkit.view.sessions.frame_store import FrameStore


def drawn(drawing):
    class Lamp(Protocol):
        description = Description(drawing=drawing)
        codec, level = Kademlia.codec, 0

        def turn(self, level: int) -> int:
            self.level = level
            return level

        def receive(self, sender, message):
            pass

    return Lamp


def lamp_look(node):
    return Look("on" if node.level else "off", str(node.level), node.level)


def watched(cluster, seconds):
    scene = Scene()
    with cluster.frames() as feed:
        cluster.advance(seconds)
        for frame in feed.take(0):
            scene.apply(frame)
    return scene


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.slow, pytest.mark.sockets])],
)
def test_still_shows_the_looks_of_a_local_class(carrier):
    lamp = drawn(Drawing(lamp_look, Chart("Lamps"), colors={"on": "yellow"}))
    with Cluster(lamp, 3, carrier=carrier, seed=1) as cluster:
        cluster.wait_ready()[1].turn(42)
        picture = still(cluster)

    legend = {one.text: one.color for one in picture.picture.legend}
    fills = [dot.fill for dot in picture.picture.dots]
    assert fills == [legend["off"], legend["on"], legend["off"]]
    assert legend["on"] != legend["off"]
    assert {"42", "Lamps"} <= set(ElementTree.fromstring(picture.svg()).itertext())


@pytest.mark.parametrize(
    ("kind", "before", "after"),
    [
        ("colors", {"on": 1, "off": 2}, {"on": 2}),
        ("total", {"": 6}, {"": 9}),
        ("mean", {"": 2}, {"": 4.5}),
        ("nodes", {"n00": 6, "n01": 0, "n02": 0}, {"n00": 6, "n01": 3}),
    ],
)
def test_film_has_the_looks_and_chart_of_each_moment(kind, before, after):
    film, lamp = Film(), drawn(Drawing(lamp_look, Chart("Lamps", kind)))
    cluster = Cluster(lamp, 3, carrier="virtual", seed=1)
    with cluster, cluster.wait_ready().frames() as feed:
        cluster[0].turn(6)
        cluster.advance(2)
        between_s = cluster.now()
        cluster.advance(1)
        cluster[1].turn(3)
        cluster[2].kill()
        cluster.advance(2)
        for frame in feed.take(0):
            film.append(frame)

    then, now = film.scene(between_s), film.scene()
    assert (then.looks["n01"].badge, now.looks["n01"].badge) == ("0", "3")
    assert (then.samples[-1][1], now.samples[-1][1]) == (before, after)
    assert "Lamps" in still(now).svg()


@pytest.mark.parametrize(
    ("drawing", "text"),
    [
        (Drawing(lambda node: node.colour), "AttributeError"),
        (Drawing(lambda node: "red"), "expected a Look"),
        (Drawing(lambda node: Look(float("nan"))), "cannot draw the number nan"),
        (Drawing(lambda node: Look(trails=[Trail(7)])), "TypeError"),
        (Drawing(lamp_look, combine=lambda overview: 1 / 0), "ZeroDivisionError"),
        (Drawing(lamp_look, combine=lambda overview: {"n99": Look()}), "n99"),
    ],
)
def test_error_in_a_drawing_is_shown_and_harms_no_node(drawing, text, caplog):
    with Cluster(drawn(drawing), 2, carrier="virtual", seed=1) as cluster:
        caption = still(cluster.wait_ready()).picture.caption

        assert cluster[0].turn(5) == 5
    assert text in caption
    assert text in caplog.text


def test_rejects_an_unknown_hue():
    with pytest.raises(LocalProtocolError, match="'mauve': choose from blue"):
        Drawing(colors={"on": "mauve"})


def test_chart_keeps_a_bounded_past():
    scene, whole = Scene(), Frame(number=0, at_s=0)
    for i in range(1, 1500):
        frame = Frame(number=i, at_s=i / 25, samples=((i / 25, {"": i}),))
        scene.apply(frame)
        whole = merged(whole, frame, 0)

    assert scene.samples == whole.samples
    assert len(scene.samples) <= CHART_S / CHART_STEP_S + 3
    assert scene.samples[0][0] <= scene.at_s - CHART_S


def test_key_in_a_tree_lies_nearest_to_the_leaf_with_the_longer_common_prefix():
    rng = Random(1)
    ids = sorted(rng.getrandbits(32) for _ in range(20))
    row = {one / 2**32: ((2 * i + 1) / 20 - 1, 0.0) for i, one in enumerate(ids)}
    for low, high in pairwise(ids):
        key = rng.randrange(low, high)
        at = IdAxis(row).point(key / 2**32)
        nearest = min(row, key=lambda one, at=at: dist(row[one], at))
        assert nearest * 2**32 == min(low, high, key=key.__xor__)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["chord", "dynamo"])
def test_ring_shows_each_key_at_its_three_successors_and_hides_no_node(name):
    with start_scene(name, 12, seed=3, carrier="virtual") as cluster:
        scene = watched(cluster, 7.9)

    ring = sorted(scene.looks.values(), key=lambda look: look.at)
    keys = {key for look in ring for key in look.keys}
    assert len(keys) >= 3
    for key in keys:
        successors = sorted(ring, key=lambda look, at=key[0]: (look.at - at) % 1)[:3]
        assert {x.at for x in ring if key in x.keys} == {x.at for x in successors}
    places = Layouter("id-ring").update(scene)
    assert IdAxis({x.at: places[k] for k, x in scene.looks.items()}).is_ring
    assert min(dist(a, b) for a, b in combinations(places.values(), 2)) > 0.15


@pytest.mark.slow
def test_kademlia_scene_shows_buckets_that_tile_the_id_space_and_a_long_lookup():
    with start_scene("kademlia", seed=7, carrier="virtual") as cluster:
        scene = watched(cluster, 5.9)

    for name, look in scene.looks.items():
        ranges = sorted(look.ranges)
        assert [x[0] for x in ranges] + [1] == [0] + [x[1] for x in ranges]
        known = [scene.looks[b].at for a, b, _ in scene.edges if a == name]
        assert all(sum(x[0] <= at < x[1] for at in known) <= 2 for x in ranges)
    (viewer,) = (look for look in scene.looks.values() if look.is_viewer)
    assert len(viewer.trails) >= 2
    own_id = int(viewer.at * 2**160)
    for first, last, label, _ in viewer.ranges[:-1]:
        distance = own_id ^ int((first + last) / 2 * 2**160)
        assert label == f"bucket {distance.bit_length() - 1}"
    assert "bucket 159" in still(scene, layout="id-tree").svg()


@pytest.mark.parametrize("limit", [2, 64])
def test_a_key_is_drawn_at_all_its_holders_or_says_so(limit, monkeypatch):
    monkeypatch.setattr(lookup_drawing, "RECENT_KEYS", limit)
    scene, cluster = Scene(), Cluster(PROTOCOLS["chord"], 8, carrier="virtual", seed=2)
    with cluster, cluster.wait_ready().frames() as feed:
        cluster.advance(30)
        key, *_ = [cluster[0].put(b"value %02d" % i) for i in range(30)]
        tables = director(cluster).tables
        holders = {x.name for x in cluster if "value 00" in str(tables(x.name))}
        next(x for x in cluster if x.name not in holders).get(key)
        cluster.advance(0.5)
        for frame in feed.take(0):
            scene.apply(frame)

    drawn = {k for k, x in scene.looks.items() if any(y[1] == "key" for y in x.keys)}
    assert drawn == (holders if limit == 64 else set())
    assert ("may be missing" in str(scene.looks)) == (limit == 2)


def test_a_chart_of_a_search_agrees_with_the_wire():
    scene = Scene()
    with Cluster(FloodScene, 16, carrier="virtual", seed=2) as cluster:
        cluster.wait_ready().advance(5)
        cluster[9].share("rare", b"x")
        with cluster.frames() as feed, cluster.messages(100_000) as window:
            cluster[3].search("rare")
            cluster.advance(2)
            for frame in feed.take(0):
                scene.apply(frame)

    sent = sum(one.kind in ("Query", "QueryHit") for one in window.flights)
    assert sum(scene.samples[-1][1].values()) == sent


@pytest.mark.parametrize("name", ["gnutella", "floodsub", "dandelion"])
def test_a_drawing_says_when_it_had_to_drop_recent_events(name, monkeypatch):
    monkeypatch.setattr(looks, "MAX_RECORDS", 3)
    with start_scene(name, 16, carrier="virtual") as cluster:
        scene = watched(cluster, 7.9)

    assert scene.legend.is_truncated
    assert not any(one.trails for one in scene.looks.values())


@pytest.mark.parametrize("name", ["rumor", "dandelion", "gossipsub", "gnutella"])
def test_a_late_or_rewound_view_shows_what_an_open_view_showed(name):
    scene = Scene()
    with start_scene(name, 12, carrier="virtual", seed=2) as cluster:
        with cluster.frames() as feed:
            cluster.advance(4.9)
            for frame in feed.take(0):
                scene.apply(frame)
        at_s, late = cluster.now(), watched(cluster, 0)
        cluster.advance(3)
        cluster.rewind(at_s)

        assert watched(cluster, 0).looks == late.looks == scene.looks
    assert any(one.trails for one in scene.looks.values())


def test_a_late_view_marks_the_entries_of_a_node_that_died_before_it_opened():
    with start_scene("cyclon", 9, carrier="virtual", seed=3) as cluster:
        cluster.advance(3)
        cluster.kill(5)
        shown = watched(cluster, 0).living_looks().values()

    marked = [sum("dead" in cell for cell in one.cells) for one in shown]
    assert marked == [int("n05" in one.sees) for one in shown]
    assert any(marked)


def test_a_legend_drops_a_category_that_only_a_dead_node_has():
    scene, lamp = Scene(), drawn(Drawing(lamp_look))
    with Cluster(lamp, 3, carrier="virtual") as cluster, cluster.frames() as feed:
        cluster[1].turn(1)
        cluster.advance(1)
        cluster.kill(1)
        for frame in feed.take(0):
            scene.apply(frame)

    assert (scene.looks["n01"].color, list(scene.legend.colors)) == ("on", ["off"])


@pytest.mark.parametrize("limit", [2, 2000])
def test_a_still_shows_who_knows_the_latest_rumor_or_makes_no_claim(limit, monkeypatch):
    monkeypatch.setattr(looks, "MAX_RECORDS", limit)
    with Cluster(PROTOCOLS["rumor"], 16, carrier="virtual", seed=2) as cluster:
        cluster.wait_ready()[1].publish(b"old")
        cluster.advance(60)
        rumor = cluster[3].publish(b"fresh")
        while sum(node.knows(rumor) for node in cluster) < 4:
            cluster.advance(0.1)
        knows = {node.name for node in cluster if node.knows(rumor)}
        shown, svg = watched(cluster, 0).looks, still(cluster).svg()

    informed = {name for name, one in shown.items() if one.badge in ("I", "R")}
    assert informed == (knows if limit > 2 else set())
    assert svg.count(">I<") + svg.count(">R<") == len(informed)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["gnutella", "hyparview", "gossipsub", "plumtree"])
def test_a_live_layout_hides_no_node_and_follows_the_tree(name):
    store = FrameStore(None)
    with start_scene(name, carrier="virtual") as cluster, cluster.frames() as feed:
        for _ in range(20):
            cluster.advance(1)
            if frames := feed.take(0):
                store.append(frames, cluster.now())

    # A node is 0.105 wide.
    assert min(dist(a, b) for a, b in combinations(store.places.values(), 2)) > 0.19
    if name == "plumtree":
        assert store.places == Layouter().update(store.film.scene())


def test_entries_for_a_departed_node_are_not_edges_to_its_successor():
    scene, cluster = Scene(), Cluster(Kademlia, 8, carrier="virtual", seed=2)
    with cluster, cluster.wait_ready().frames() as feed:
        before = set(cluster.addresses)
        with cluster.churn(Turnover(session=Always(2.0))):
            cluster.advance(3)
        cluster.advance(1)
        for frame in feed.take(0):
            scene.apply(frame)
        graph = cluster.graph()

        assert set(cluster.addresses) != before
    assert {(a, b) for a, b, _ in scene.edges} == {
        (a, b) for a, b in graph.edges if graph.nodes[b]["state"] != "foreign"
    }


def test_a_broadcast_tree_holds_still_under_a_call_unless_a_node_dies():
    names = [f"n{i}" for i in range(6)]
    nodes = [NodeFrame(x, i, ("", i), "alive") for i, x in enumerate(names)]
    store = FrameStore(None)
    linked = []

    def moves_for_star(hub, changed=(), size=6):
        edges = tuple((hub, x, "eager") for x in names[:size] if x != hub)
        number = len(linked) + 1
        frame = Frame(
            number=number,
            at_s=number,
            nodes=tuple(changed),
            linked=edges,
            unlinked=linked[-1] if linked else (),
        )
        linked.append(edges)
        return bool(store.append([frame], number)["places"])

    assert moves_for_star("n0", nodes)
    assert moves_for_star("n1")
    store.make_room(has_figure=True)
    assert not moves_for_star("n2")
    assert store.make_room(has_figure=False)
    store.make_room(has_figure=True)
    assert moves_for_star("n3", [NodeFrame("n5", 5, ("", 5), "dead")], size=5)


def test_relayout_uses_the_present_edges():
    names = [f"n{i}" for i in range(5)]
    nodes = tuple(NodeFrame(x, i, ("", i), "alive") for i, x in enumerate(names))
    old, new = (tuple((hub, x, "up") for x in names if x != hub) for hub in names[:2])
    store = FrameStore("radial")
    store.append([Frame(number=1, at_s=1, nodes=nodes, linked=old)], 1)
    store.append([Frame(number=2, at_s=2, linked=new, unlinked=old)], 2)

    assert store.relayout(None)["places"]["n1"] == (0, 0)
