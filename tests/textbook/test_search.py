"""Flooding and random walks cost what their graph and their rules predict."""

import networkx as nx
import pytest

from p2pkit import Cluster
from p2pkit.core import format_address
from p2pkit.observe import search
from p2pkit.textbook import Flooding, RandomWalk
from tests.support.strict_log import STRICT_LOG
from tests.systems.scene_user import using

pytestmark = STRICT_LOG


@pytest.mark.parametrize("seed", [1, 2, 3])
@pytest.mark.parametrize(
    "topology", [None, nx.grid_2d_graph(8, 8)], ids=["own", "grid"]
)
def test_a_flood_costs_2e_minus_n_plus_1_and_finds_every_file(seed, topology):
    with Cluster(Flooding, 64, carrier="virtual", seed=seed, topology=topology) as net:
        net.wait_ready().advance(1)
        for index in (0, 20, 63):
            net[index].share("Blue_Song.mp3")
        net[30].share("bluesong.mp3")
        graph = search.overlay(net.snapshot())

        found = search.measure(net, 0, "song blue", ttl=64)

        assert found.questions == 2 * graph.number_of_edges() - 64 + 1
        assert len(found.hits) == 2
        assert search.recall(net.snapshot(details=True), "n00", "blue", found.hits)


@pytest.mark.parametrize("design", [Flooding, RandomWalk])
def test_links_work_both_ways_after_restarts(design):
    with Cluster(design, 16, carrier="virtual", seed=1).wait_ready() as cluster:
        cluster.kill([2, 4, 5, 9])
        for index in 2, 4, 5, 9:
            cluster.restart(index)
        links = {format_address(x.address): x.inspect()["links"] for x in cluster}

    assert [(a, b) for a in links for b in links[a] if a not in links[b]] == []


@pytest.mark.parametrize("design", [Flooding, RandomWalk])
def test_a_restart_adds_links_only_if_no_neighbor_answers(design):
    with Cluster(design, 16, carrier="virtual", seed=1).wait_ready() as cluster:
        links = set(cluster[15].inspect()["links"])
        for _ in range(3):
            cluster.restart(15)
        assert set(cluster[15].inspect()["links"]) == links

        names = [x.name for x in cluster if format_address(x.address) in links]
        cluster.kill(names)
        cluster.restart(15)
        assert set(cluster[15].inspect()["links"]) > links


@pytest.mark.parametrize(
    ("demo", "action"),
    [("textbook-flooding", "search"), ("textbook-random-walk", "walk")],
)
def test_a_file_shared_in_the_demo_returns_after_a_restart(demo, action):
    with using(demo, 8) as user:
        user.act("share", "n03", name="essay.txt")
        user.do("kill", node="n03")
        user.do("restart", node="n03")
        user.wait(2)

        assert "from n03" in user.act(action, "n05", words="essay")


@pytest.mark.parametrize("ttl", [1, 2, 3])
def test_a_flood_ends_at_its_ttl(ttl):
    with Cluster(Flooding, 40, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().advance(1)
        graph = search.overlay(cluster.snapshot())

        found = search.measure(cluster, 39, "nothing", ttl=ttl)

        assert search.reach(graph, "n39", found.heard, ttl)
        assert search.cost(graph, "n39", found.questions, ttl)


def test_walkers_that_find_nothing_use_up_their_ttl_and_check_every_fourth_step():
    with Cluster(RandomWalk, 20, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready()

        found = search.measure(cluster, 0, "nothing", walkers=3, ttl=10)

        at_home = [
            one
            for one in cluster.trace
            if one.node == "n00" and getattr(one.event, "hops", 0) in (4, 8)
        ]
        assert (found.hits, found.questions) == ((), 3 * 10)
        assert found.checks == 2 * (3 * 2 - len(at_home))


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_walkers_stop_at_their_next_check_after_a_hit(seed):
    with Cluster(RandomWalk, 64, carrier="virtual", seed=seed) as cluster:
        cluster.wait_ready()[50].share("song.mp3")

        found = search.measure(cluster, 0, "song")

        [hit] = found.hits
        assert (hit.name, hit.address) == ("song.mp3", cluster[50].address)
        assert found.questions <= 16 * (found.met(["n50"]) + 8)
