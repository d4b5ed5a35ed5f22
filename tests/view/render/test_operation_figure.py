"""The picture of a call agrees with the messages that the call sent."""

from itertools import combinations
from math import atan2, dist, tau
from xml.etree import ElementTree

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import topologies
from p2pkit.textbook import Chord, Flooding, Kademlia, RandomWalk
from p2pkit.view.render.operation.by_id import RING_CENTER
from p2pkit.view.render.operation.figure import image
from p2pkit.view.render.operation.sheet import HEIGHT, WIDTH
from tests.calls.asking import Asking
from tests.calls.rounds import ExpandingRing
from tests.view.render.bands import green_links


def start(protocol, nodes, **settings):
    return Cluster(protocol, nodes, carrier="virtual", seed=7, **settings).wait_ready()


def draw(cluster, call):
    """Return a call's enlarged figure, and its messages as a window records them."""
    with watch(cluster, where="still") as view, cluster.messages() as window:
        call()
        cluster.advance(5)
        figure = view.still()._figure
    svg = image(figure.wide_route + figure.bar, HEIGHT, figure.sentence)
    return ElementTree.fromstring(svg), window.flights


def spots(svg):
    return [
        (node.get("data-node"), tuple(map(float, node.get("data-at").split())))
        for node in svg.iterfind(".//*[@data-node]")
    ]


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [16, 100])
def test_a_flood_is_a_tree_with_a_mark_for_each_duplicate(nodes):
    with start(Flooding, nodes) as cluster:
        svg, flights = draw(cluster, lambda: cluster[3].search("song", ttl=3))

    senders = {}
    for flight in sorted(flights, key=lambda flight: flight.heard_s):
        senders.setdefault(flight.target, flight.source)
    senders.pop("n03", None)
    places = dict(spots(svg))
    assert len(spots(svg)) == len(places) == nodes
    assert len(svg.findall(".//*[@data-role='wasted']")) == len(flights) - len(senders)
    assert all(places[name][1] > places[sender][1] for name, sender in senders.items())
    assert all(0 < x < WIDTH and 0 < y < HEIGHT for x, y in places.values())
    assert min(dist(a, b) for a, b in combinations(places.values(), 2)) > 5


class Repeating(Asking):
    async def ask_each(self, places):
        for place in places:
            await self._get(self.contacts[place])


def test_requests_in_turn_fan_out_from_the_caller():
    with start(Repeating, 4) as cluster:
        svg, _ = draw(cluster, lambda: cluster[0].ask_each([0, 1, 2]))

    places = dict(spots(svg))
    asked = [places[name] for name in ("n01", "n02", "n03")]
    assert all(b[0] > a[0] + 40 and b[1] > a[1] for a, b in combinations(asked, 2))


def test_further_requests_to_the_same_nodes_add_no_numbered_row():
    with start(Repeating, 4) as cluster:
        svg, _ = draw(cluster, lambda: cluster[0].ask_each([0, 1, 0, 1, 0, 1]))

    rows = [text for text in svg.itertext() if text.startswith(("hop", "later"))]
    assert "in 2 hops" in svg.get("aria-label")
    assert rows == ["hop 1", "hop 2", "later"]


def test_the_few_nodes_that_a_flood_missed_are_named_in_large_type():
    with start(Flooding, 16) as cluster:
        svg, flights = draw(cluster, lambda: cluster[3].search("song", ttl=1))
        missed = {node.name for node in cluster} - {"n03"}

    missed -= {flight.target for flight in flights}
    large = svg.iterfind(".//*[@data-hop='0'][@data-node]/*[@font-size='15']")
    assert missed
    assert {label.text for label in large} == missed


@pytest.mark.slow
def test_a_large_flood_is_summarized_by_hop():
    with start(Flooding, 500) as cluster:
        svg, flights = draw(cluster, lambda: cluster[3].search("song", ttl=7))

    assert f"{len(flights):,} packets on the wire" in svg.itertext()
    assert "hop 3" in svg.itertext()
    assert len(list(svg.iter())) < 200


def test_each_walker_has_a_lane():
    with start(RandomWalk, 16) as cluster:
        cluster[9].share("song")
        svg, flights = draw(cluster, lambda: cluster[3].search("song", walkers=3))

    visits = svg.findall(".//*[@data-node][@data-step]")
    assert len({visit.get("data-at").split()[1] for visit in visits}) == 3
    assert len(visits) == sum(flight.kind == "Query" for flight in flights)


@pytest.mark.parametrize(("ttl", "named"), [(60, 60), (400, 1)])
def test_a_long_walk_is_one_path_that_names_at_least_its_last_node(ttl, named):
    with start(RandomWalk, 16) as cluster:
        svg, flights = draw(cluster, lambda: cluster[3].search("x", walkers=1, ttl=ttl))

    steps = [flight for flight in flights if flight.kind == "Query"]
    names = svg.findall(".//*[@data-node][@data-step]/{*}text")
    assert len(svg.findall(".//*[@data-node][@data-step]")) == len(steps)
    last = [step.target for step in steps[-named:]]
    assert sorted(name.text for name in names) == sorted(last)


def test_a_copy_in_flight_is_not_counted_as_a_repeat():
    cluster = start(Flooding, 2)
    with cluster, watch(cluster, where="still") as view:
        cluster.link(latency=0.1)
        cluster.begin(0, "search", "song")
        cluster.advance(0.05)
        svg = ElementTree.fromstring(view.still().svg())

    assert "1 in flight" in svg.itertext()


def test_a_chord_lookup_keeps_the_order_of_the_ring():
    with start(Chord, 12) as cluster:
        svg, _ = draw(cluster, lambda: cluster[3].put(b"tea"))
        ring = [node.name for node in sorted(cluster, key=lambda node: node.id)]

    angles = {
        name: atan2(y - RING_CENTER[1], x - RING_CENTER[0])
        for name, (x, y) in spots(svg)
    }
    assert sorted(ring, key=lambda name: (angles[name] - angles[ring[0]]) % tau) == ring


def test_a_kademlia_lookup_folds_the_other_nodes_and_shows_a_timeout():
    with start(Kademlia, 32, k=3) as cluster:
        ids = {node.name: node.id for node in cluster}
        cluster.kill(9)
        svg, _ = draw(cluster, lambda: cluster[3].lookup(ids["n09"]))

    places = dict(spots(svg))
    folded = [int(text.split()[0]) for text in svg.itertext() if text.startswith("+")]
    assert 16 < sum(folded) == 32 - len(places)
    assert sorted(places, key=places.get) == sorted(places, key=ids.get)
    assert "n09" in places
    assert len(svg.findall(".//*[@data-role='lost']")) == 1


@pytest.mark.parametrize("where", ["still", "browser"])
def test_the_latest_call_outlives_the_cluster(where, tmp_path):
    cluster = start(Kademlia, 16, k=2)
    with watch(cluster, where=where, show=False) as view:
        with cluster:
            key = cluster[3].put(b"<tea>")
            reader = max(cluster, key=lambda node: node.id ^ key)
            reader.get(key)
            page = view.save(tmp_path / "run.html").read_text("utf-8")
        svg = ElementTree.fromstring(view.still().svg())

    assert svg.get("aria-label").startswith(f"{reader.name}'s get reached")
    assert "; it returned “<tea>”" in svg.get("aria-label")
    assert f"{reader.name}'s get reached" in page


def test_a_still_view_follows_calls_after_a_rewind():
    with start(Kademlia, 6) as cluster, watch(cluster, where="still") as view:
        cluster.advance(1)
        moment_s = cluster.now()
        cluster[1].lookup(1)
        cluster.rewind(moment_s)
        assert "lookup returned" not in view.still().svg()
        cluster[2].get(1)

        assert "it returned nothing" in view.still().svg()


def test_the_band_leads_through_nodes_that_an_earlier_ring_has_reached():
    with start(ExpandingRing, 10, topology=topologies.ring(10)) as cluster:
        for node in cluster:
            node.set_up(node.name, node.name == "n03")
        svg, _ = draw(cluster, cluster[0].search)

    assert sorted(green_links(svg)) == [("n00", "n01"), ("n01", "n02"), ("n02", "n03")]
