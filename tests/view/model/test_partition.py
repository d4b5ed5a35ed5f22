"""A partition in stills and pyvis pages; the shape of the overlay around a route."""

from math import hypot

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Message, MsgpackCodec, Protocol, topologies
from p2pkit.protocols import Gnutella
from p2pkit.textbook import Chord, Flooding, Kademlia, RandomWalk, Rumor
from p2pkit.view import still

pytestmark = pytest.mark.slow

HUBS = topologies.barabasi_albert(24, 2, seed=3)
EVEN, ODD = range(0, 24, 2), range(1, 24, 2)


class Hello(Message, frozen=True):
    pass


class Undescribed(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass


def start(protocol, topology=None, nodes=24):
    options = {"topology": topology} if topology else {}
    return Cluster(protocol, nodes, carrier="virtual", seed=7, **options).wait_ready()


def places(picture):
    return {dot.name: dot.place for dot in picture.picture.dots}


def spans(picture, groups):
    """Return the lowest and the highest x of each group, from left to right."""
    where = places(picture)
    columns = [[where[f"n{index:02d}"][0] for index in group] for group in groups]
    return sorted((min(xs), max(xs)) for xs in columns)


@pytest.mark.parametrize("where", ["still", "browser"])
@pytest.mark.parametrize(
    ("protocol", "topology"),
    [(Flooding, HUBS), (Rumor, None), (Kademlia, None), (Undescribed, None)],
)
def test_sides_become_islands_until_the_partition_heals(protocol, topology, where):
    cluster = start(protocol, topology)
    with cluster, watch(cluster, where=where, show=False) as view:
        before = view.still()
        with cluster.partition([EVEN, ODD]):
            split = view.still()
            plain = still(cluster)
        healed = view.still()

    for picture in (split, plain):
        (_, left), (right, _) = spans(picture, [EVEN, ODD])
        assert right - left > 0.3
    assert places(healed) == places(before)
    edges = split.to_pyvis().edges
    crossing = [x for x in edges if int(x["from"][1:]) % 2 != int(x["to"][1:]) % 2]
    assert crossing
    assert [edge for edge in edges if edge.get("hidden")] == crossing
    assert [edge for edge in edges if edge.get("physics") is False] == crossing


def test_a_mesh_that_is_too_large_for_its_links_has_islands_too():
    cluster = start(Undescribed, nodes=102)
    with cluster, watch(cluster, where="browser", show=False) as view:
        cluster.partition([range(51), range(51, 102)])
        assert view.still().picture.has_islands


def test_a_node_on_neither_side_stands_between_the_islands():
    with start(Flooding, HUBS) as cluster:
        cluster.partition([range(1, 4), range(4, 24)])
        picture = still(cluster)

    (_, left), (right, _) = spans(picture, [range(1, 4), range(4, 24)])
    assert left < places(picture)["n00"][0] < right


@pytest.mark.parametrize("where", ["still", "browser"])
@pytest.mark.parametrize(
    ("protocol", "topology", "layout"),
    [
        (Chord, None, None),
        (RandomWalk, topologies.grid(4, 6), None),
        (Rumor, topologies.ring(24), None),
        (Rumor, None, "circle"),
        (Undescribed, topologies.ring(24), None),
        (Undescribed, None, "loop"),
    ],
)
def test_rings_and_grids_stay_and_mark_cut_links(protocol, topology, layout, where):
    cluster = start(protocol, topology)
    with cluster, watch(cluster, layout=layout, where=where, show=False) as view:
        before = view.still()
        cluster.partition([EVEN, ODD])
        split = view.still()

    assert places(split) == places(before)
    for group in split.picture.edge_groups:
        for a, b in group.pairs:
            assert (int(a[1:]) % 2 != int(b[1:]) % 2) == (group.kind == "cut link")
    assert "cut link" in split.svg()


@pytest.mark.parametrize(("protocol", "topology"), [(Flooding, HUBS), (Gnutella, None)])
def test_lost_and_held_messages_end_in_the_gap(protocol, topology):
    with start(protocol, topology) as cluster, watch(cluster, where="still") as view:
        cluster.partition([EVEN, ODD])
        cluster[0].search("song")
        picture = view.still()

    (_, left), (right, _) = spans(picture, [EVEN, ODD])
    where = places(picture)
    lost = [line for line in picture.picture.path if line.dashed]
    assert lost
    path = picture.picture.path
    assert lost == [line for line in path if picture.picture.is_cut(*line[:2])]
    for line in lost:
        begin, end = where[line.source][0], where[line.target][0]
        assert left < begin + line.reach * (end - begin) < right


@pytest.mark.parametrize(("nodes", "recedes"), [(24, False), (64, True)])
def test_in_a_large_overlay_only_the_route_to_the_result_is_in_front(nodes, recedes):
    cluster = start(Flooding, topologies.grid(4, nodes // 4), nodes)
    with cluster, watch(cluster, where="still") as view:
        cluster[2].share("song")
        cluster[0].search("song")
        path = view.still().picture.path

    front = {(line.source, line.target) for line in path if not line.recedes}
    assert front >= {("n00", "n01"), ("n01", "n02")}
    assert (len(front) == 2) == recedes


def test_hubs_are_larger_and_do_not_stand_on_a_circle():
    two_stars = [(0, 1), (2, 3), *((leaf % 2, leaf) for leaf in range(2, 24))]
    with start(Rumor, two_stars) as cluster:
        dots = still(cluster).picture.dots

    hubs = [dot for dot in dots if dot.size > 1]
    assert [dot.name for dot in hubs] == ["n00", "n01"]
    assert all(hypot(*dot.place) < 0.9 for dot in hubs)


def test_a_partition_does_not_stop_the_messages_of_an_earlier_call():
    with start(Flooding, HUBS) as cluster, watch(cluster, where="still") as view:
        cluster.kill(1)
        cluster[0].search("song")
        cluster.partition([EVEN, ODD])
        picture = view.still()

    lost = [line for line in picture.picture.path if line.dashed]
    assert any(picture.picture.is_cut(line.source, line.target) for line in lost)
    assert [line.reach for line in lost] == [None] * len(lost)
    assert "stopped by the partition" not in picture.svg()


def test_the_caller_keeps_its_ring_in_a_page_of_a_partition():
    with start(Flooding, HUBS) as cluster, watch(cluster, where="still") as view:
        cluster[0].search("song")
        whole = view.to_pyvis()
        cluster.partition([EVEN, ODD])
        split = view.to_pyvis()

    assert split.get_node("n00")["color"] == whole.get_node("n00")["color"]
    assert split.get_node("n02")["color"] != whole.get_node("n02")["color"]
