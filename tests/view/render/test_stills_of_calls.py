"""The colors and rings in a still of a call agree with the nodes' own state.

The overlays are sparse, since duplicates would hide what the last message causes.
"""

import re
from collections import defaultdict
from xml.etree import ElementTree

import networkx as nx
import pytest

from p2pkit import Cluster, protocols, textbook, watch
from p2pkit.core import Heard, Message, MsgpackCodec, P2PError, Protocol
from p2pkit.observe.frames import HUES
from p2pkit.protocols.gnutella.drawing import OWNER
from p2pkit.protocols.lookup_drawing import REPLICAS
from p2pkit.protocols.spread_drawing import REMOVED, SUSCEPTIBLE
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.textbook.description import UNREACHED
from p2pkit.textbook.guides.search import HOLDER, REACHED, SEARCHER
from p2pkit.view import still

REAL = {"processes": 2, "seed": 1, "progress": "none"}
VIRTUAL = {"carrier": "virtual", "progress": "none"}


def final_still(cluster, view):
    cluster.wait_until(lambda _: director(cluster).latest_report().is_complete)
    return view.still()


def colors(shown):
    return {name: look.color for name, look in shown.picture.scene.looks.items()}


def ringed(shown, ring):
    looks = shown.picture.scene.looks
    return {name for name, look in looks.items() if ring in look.rings}


def names_with(cluster, attribute):
    return {node.name for node in cluster if node.inspect()[attribute]}


def receivers(cluster, kind):
    counters = {node.name: cluster.counters_of(i) for i, node in enumerate(cluster)}
    return {name for name in counters if kind in counters[name].received}


def search_colors(cluster, reached, owners):
    expected = {x.name: REACHED if x.name in reached else UNREACHED for x in cluster}
    expected |= {cluster[index].name: HOLDER for index in owners}
    return expected | {cluster[0].name: SEARCHER}


@pytest.mark.sockets
@pytest.mark.parametrize("owners", [[], [3]])
def test_flood_on_sockets_colors_its_last_receiver_and_its_match(owners):
    with Cluster(textbook.Flooding, topology=nx.path_graph(6), **REAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        for index in owners:
            cluster[index].share("birch")
        cluster[0].search("birch", ttl=3, wait_s=0.2)
        shown = final_still(cluster, view)
        reached = receivers(cluster, "Query")

        assert len(reached) == 3
        assert colors(shown) == search_colors(cluster, reached, owners)


@pytest.mark.sockets
@pytest.mark.parametrize("rule", ["flood", "walk"])
def test_gnutella_search_on_sockets_colors_its_match(rule):
    shape = {"topology": nx.path_graph(2), "grow": False}
    with Cluster(protocols.Gnutella, **shape, **REAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        cluster[1].share("birch")
        hits = cluster[0].search("birch", rule)

        assert len(hits) == 1
        assert colors(final_still(cluster, view))["n01"] == OWNER


def knows_subscribers(node):
    return all("news" in topics for _, topics in node.inspect()["neighbors"])


@pytest.mark.sockets
@pytest.mark.parametrize("kind", [protocols.Floodsub, protocols.Gossipsub])
def test_broadcast_on_sockets_leaves_no_receiver_gray_in_pyvis(kind):
    with Cluster(kind, topology=nx.star_graph(3), **REAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        for node in cluster:
            node.subscribe("news")
        cluster.wait_until(lambda _: len(cluster[0].inspect()["neighbors"]) == 3)
        cluster.wait_until(lambda _: all(map(knows_subscribers, cluster)))
        cluster[0].publish("news", b"hello")
        cluster.wait_until(lambda _: len(receivers(cluster, "Publish")) == 3)
        final_still(cluster, view)
        nodes = view.to_pyvis().nodes

        green = {x["id"] for x in nodes if x["color"]["background"] == HUES["green"]}
        assert green == receivers(cluster, "Publish")


@pytest.mark.sockets
def test_gossip_on_sockets_colors_each_node_that_knows_the_rumor():
    shape = {"topology": nx.path_graph(5), "round_s": 0.05, "k": 4}
    with Cluster(textbook.Rumor, **shape, **REAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        cluster[0].publish(b"hello")
        shown = final_still(cluster, view)
        informed = names_with(cluster, "known")

        assert len(informed) > 1
        assert not names_with(cluster, "hot")
        assert colors(shown) == {
            x.name: REMOVED if x.name in informed else SUSCEPTIBLE for x in cluster
        }


@pytest.mark.sockets
@pytest.mark.parametrize(("ttl", "owners"), [(1, []), (1000, [3])])
def test_walk_on_sockets_colors_each_visited_node_and_its_match(ttl, owners):
    with Cluster(textbook.RandomWalk, topology=nx.path_graph(5), **REAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        for index in owners:
            cluster[index].share("birch")
        cluster[0].search("birch", walkers=1, ttl=ttl, wait_s=30 if owners else 0.2)
        shown = final_still(cluster, view)
        reached = receivers(cluster, "Query")

        assert colors(shown) == search_colors(cluster, reached, owners)


def holders_of(cluster, key):
    return {
        node.name
        for node in cluster
        if any(key in position["items"] for position in node.inspect()["positions"])
    }


@pytest.mark.sockets
def test_get_on_sockets_rings_the_holders():
    with Cluster(protocols.Chord, 8, successors=2, replicas=2, **REAL) as cluster:
        key = cluster.wait_ready()[0].put(b"hello")
        cluster.wait_until(lambda _: len(holders_of(cluster, key)) == 2)
        holders = holders_of(cluster, key)
        view = watch(cluster, where="still", show=False)
        next(node for node in cluster if node.name not in holders).get(key)

        assert ringed(final_still(cluster, view), REPLICAS) == holders


def test_get_that_times_out_rings_the_holders():
    settings = {"successors": 2, "replicas": 2, "seed": 3}
    with Cluster(protocols.Chord, 8, **settings, **VIRTUAL) as cluster:
        key = cluster.wait_ready()[0].put(b"hello")
        holders = holders_of(cluster, key)
        reader = next(node for node in cluster if node.name not in holders)
        view = watch(cluster, where="still", show=False)
        others = [node.name for node in cluster if node.name != reader.name]
        cluster.partition([[reader.name], others])
        with pytest.raises(P2PError):
            reader.get(key)

        assert len(holders) == 2
        assert ringed(view.still(), REPLICAS) == holders


class Lit(Message, frozen=True):
    pass


class Lamp(Protocol):
    codec = MsgpackCodec(Lit)
    topology = "complete"

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.state = "off"

    def light_others(self):
        for peer in self.contacts:
            self.ctx.send(peer, Lit())

    def receive(self, sender, message):
        self.state = "on"

    def burn_out(self):
        self.state = "broken"


def test_still_shows_the_present_state_long_after_the_call():
    with Cluster(Lamp, 3, seed=1, **VIRTUAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        cluster[0].light_others()
        before = final_still(cluster, view)
        cluster.advance(60)
        cluster[2].burn_out()
        after = view.still()

    assert "n00's light_others reached 2 of 2" in repr(after)
    assert colors(before) == {
        "n00": "state = 'off'",
        "n01": "state = 'on'",
        "n02": "state = 'on'",
    }
    assert colors(after) == colors(before) | {"n02": "state = 'broken'"}


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("walkers", [1, 4])
def test_path_of_a_walk_counts_the_steps_of_the_walker(walkers, seed):
    shape = {"topology": nx.star_graph(6), "seed": seed}
    with Cluster(textbook.RandomWalk, **shape, **VIRTUAL) as cluster:
        cluster.wait_ready()[0].search("birch", walkers=walkers, ttl=12, wait_s=5)
        heard = cluster.trace.of(Heard)
        shown = still(cluster, heard[0])
    steps = {record.node: record.event.hops for record in reversed(heard)}
    del steps[heard[0].node]

    assert {line.target: int(line.label) for line in shown.picture.path} == steps
    assert f"in {max(steps.values())} hops" in repr(shown)


@pytest.mark.parametrize(
    ("kind", "options", "title"),
    [
        (textbook.RandomWalk, {"walkers": 1, "ttl": 100}, "level 1"),
        (textbook.Flooding, {}, "hop 1"),
    ],
)
def test_figure_of_a_path_has_the_leaves_of_a_star_in_one_row(kind, options, title):
    with Cluster(kind, topology=nx.star_graph(6), seed=1, **VIRTUAL) as cluster:
        cluster.wait_ready()[0].search("birch", wait_s=9, **options)
        svg = still(cluster, cluster.trace.of(Heard)[0]).svg()

    assert re.findall(r">((?:hop|level)s? [\d-]+)<", svg) == [title]
    assert ">6 new<" in svg


@pytest.mark.slow
def test_path_of_a_walk_among_ultrapeers_counts_the_step_to_a_leaf():
    with Cluster(protocols.Supernodes, 40, seed=2, **VIRTUAL) as cluster:
        cluster.wait_ready()[30].share("song")
        cluster.advance(60)
        view = watch(cluster, where="still", show=False)
        cluster[1].search("song", "walk")
        pictures = (
            final_still(cluster, view),
            still(cluster, cluster.trace.of(Heard)[0]),
        )

    for shown in pictures:
        assert min(int(x.label) for x in shown.picture.path if x.target == "n30") == 7


def test_key_that_is_written_again_while_it_spreads_has_a_still():
    with Cluster(protocols.AntiEntropy, 8, seed=10, **VIRTUAL) as cluster:
        view = watch(cluster.wait_ready(), where="still", show=False)
        cluster[0].put(b"key", b"one")
        cluster.advance(0.5)
        cluster[0].put(b"key", b"two")
        cluster.advance(15)

        assert {node.get(b"key") for node in cluster} == {(b"two",)}
        assert "n00's put reached 7 of 7 others" in repr(view.still())


def test_the_ring_of_a_caller_lies_outside_the_rings_of_its_state(tmp_path):
    with start_scene("onion", carrier="virtual", seed=7) as cluster:
        view = watch(cluster, where="still", show=False)
        director(cluster).act("send", "n03", to="n06")
        view.save(tmp_path / "send.svg")
        own_rings = view.still().picture.scene.looks["n03"].rings

    rings = defaultdict(list)
    for circle in ElementTree.parse(tmp_path / "send.svg").iterfind(".//{*}circle"):
        if circle.get("fill") == "none":
            rings[circle.get("cx"), circle.get("cy")].append(circle)
    around_caller = max(rings.values(), key=len)
    outermost = max(around_caller, key=lambda circle: float(circle.get("r")))
    assert len(around_caller) == len(own_rings) + 1
    assert outermost.get("stroke") == HUES["pink"]
