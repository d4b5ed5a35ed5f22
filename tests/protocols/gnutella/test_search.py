"""Each search rule in virtual time, checked against the overlay graph."""

import random
from typing import Any

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2pkit import Cluster
from p2pkit.cluster.options import DEFAULT_TIMEOUT_S
from p2pkit.core import LocalProtocolError, PeerUnreachable
from p2pkit.faults import Link, Uniform
from p2pkit.protocols import Gnutella, Supernodes
from p2pkit.protocols.gnutella import ExpandingRing, Flood, RandomWalk
from p2pkit.protocols.gnutella.router import RULES

N = 60


def overlay(graph: nx.Graph, seed: int = 7, **settings: Any) -> Cluster:
    """Return a cluster of servents linked like `graph`, after the handshakes."""
    cluster = Cluster(
        Gnutella,
        nodes=len(graph),
        carrier="virtual",
        seed=seed,
        topology=graph,
        grow=False,
        progress="none",
        max_links=64,
        **settings,
    )
    cluster.advance(1)
    return cluster


def sent(cluster: Cluster, kind: str = "Query") -> int:
    tally = cluster.counters.sent.get(kind)
    return 0 if tally is None else tally.messages


def query_records(cluster: Cluster) -> list[Any]:
    kind = "QueryHeard"
    return [one for one in cluster.trace if type(one.event).__name__ == kind]


@settings(max_examples=20, deadline=None)
@given(st.integers(2, 30), st.integers(0, 60), st.integers(1, 7), st.integers(0, 99))
def test_flood_reaches_the_same_nodes_as_breadth_first_search(
    n, more, ttl, seed
) -> None:
    graph = nx.random_labeled_tree(n, seed=seed)
    graph.add_edges_from(list(nx.gnm_random_graph(n, more, seed=seed).edges))
    away = nx.single_source_shortest_path_length(graph, 0)

    with overlay(graph) as cluster:
        cluster[0].search("nothing", ttl=ttl)

        reached = {one.node: one.event.hops for one in query_records(cluster)}
        names = [cluster[i].name for i in range(n)]
        assert reached == {names[i]: hops for i, hops in away.items() if hops <= ttl}
        inside = [i for i, hops in away.items() if hops < ttl]
        cost = sum(graph.degree(i) - 1 for i in inside) + 1
        assert sent(cluster) == (cost if graph.degree(0) else 0)


@pytest.mark.parametrize(
    "rule",
    [
        Flood(),
        ExpandingRing(ttls=(1, 2, 7)),
        RandomWalk(walkers=1),
        RandomWalk(walkers=8),
        RandomWalk(walkers=4, bias=1.0),
    ],
    ids=lambda rule: f"{type(rule).__name__}-{getattr(rule, 'walkers', '')}",
)
def test_every_search_strategy_finds_all_copies_without_duplicates(rule: Any) -> None:
    graph = nx.random_regular_graph(4, N, seed=7)
    with overlay(graph) as cluster:
        for holder in (20, 40):
            cluster[holder].share("small world.txt", b"abc")

        found = cluster[0].search("WORLD small", rule=rule, want=2)

        assert {hit.address for hit in found} == {
            cluster[holder].address for holder in (20, 40)
        }
        assert cluster.counters.rejected == {}


def test_expanding_ring_stops_after_enough_hits() -> None:
    graph = nx.path_graph(12)
    with overlay(graph) as cluster:
        cluster[3].share("near")

        (hit,) = cluster[0].search("near", rule=ExpandingRing(ttls=(1, 3, 5, 7)))
        cluster.advance(10)

        assert hit.hops == 3
        assert sent(cluster) == 1 + 3


def test_walkers_stop_soon_after_enough_hits() -> None:
    graph = nx.random_regular_graph(4, N, seed=7)
    with overlay(graph) as cluster:
        for holder in range(1, N):
            cluster[holder].share("everywhere")

        cluster[0].search("everywhere", rule=RandomWalk(walkers=16))
        cluster.advance(5)

        # Each walker runs until it checks back with the origin, every fourth step.
        assert 16 <= sent(cluster) <= 16 * 4


def test_walk_stops_at_its_step_limit_and_costs_one_message_per_step() -> None:
    graph = nx.random_regular_graph(4, N, seed=7)
    with overlay(graph) as cluster:
        rule = RandomWalk(walkers=5, most=40, check_every=4)

        assert cluster[0].search("nothing", rule=rule) == []

        assert sent(cluster) == 5 * 40
        # Walkers check back every fourth step, except at the last or at the origin.
        assert sent(cluster, "Vendor") <= 2 * 5 * 9


def test_walkers_stop_when_their_origin_dies() -> None:
    graph = nx.random_regular_graph(4, 20, seed=7)
    with overlay(graph) as cluster:
        rule = RandomWalk(walkers=4, walk_s=0.5)
        cluster[0].search("nothing", rule=rule)
        cluster.kill(0)
        cluster.advance(5)
        before = sent(cluster)

        cluster.advance(20)

        assert sent(cluster) == before


def share_of_steps(graph: nx.Graph, bias: float, some: list[int]) -> float:
    """Return the share of a non-backtracking walk's steps that land on `some`."""
    rng, steps, visits = random.Random(7), 50_000, 0
    at, before = 150, None
    for _ in range(steps):
        ahead = [one for one in graph[at] if one != before] or [before]
        weights = [graph.degree(one) ** bias for one in ahead]
        at, before = rng.choices(ahead, weights)[0], at
        visits += at in some
    return visits / steps


@pytest.mark.slow
def test_biased_walk_visits_hubs_more_often() -> None:
    graph = nx.barabasi_albert_graph(200, 2, seed=7)
    hubs = sorted(range(200), key=graph.degree)[-10:]
    plain, biased = (share_of_steps(graph, bias, hubs) for bias in (0.0, 1.0))
    assert biased > 1.5 * plain

    for bias, expected in ((0.0, plain), (1.0, biased)):
        with overlay(graph) as cluster:
            rule = RandomWalk(walkers=4, most=250, bias=bias)
            cluster[150].search("nothing", rule=rule)
            come = [cluster.counters_of(i).received.get("Query") for i in hubs]
            share = sum(one.messages for one in come if one) / sent(cluster)
        assert share == pytest.approx(expected, abs=0.05)


def test_with_one_hop_replication_neighbors_answer_for_each_other() -> None:
    graph = nx.path_graph(6)
    with overlay(graph, one_hop=True) as cluster:
        number = cluster[5].share("far away.txt", b"abc")
        cluster.advance(2)

        (hit,) = cluster[0].search("far away", ttl=4)
        assert (hit.hops, hit.address) == (4, cluster[5].address)
        assert cluster[0].fetch(hit) == b"abc"

        cluster[5].unshare(number)
        cluster.advance(2)
        assert cluster[0].search("far away", ttl=4) == []


@pytest.mark.parametrize("linked_to", [0, 5], ids=["a stranger", "a neighbor"])
def test_a_file_is_fetched_whole_and_in_parts(linked_to: int) -> None:
    graph = nx.cycle_graph(6)
    data = bytes(range(256)) * 2500  # more than one part
    with overlay(graph) as cluster:
        for holder in (3, 5):
            cluster[holder].share("a small world.bin", data)
        hits = cluster[linked_to or 4].search("world", want=2)

        for asker in (0, 1, 4):
            for hit in hits:
                assert cluster[asker].fetch(hit) == data
                assert cluster[asker].fetch(hit, 255, 258) == b"\xff\x00\x01"


@pytest.mark.parametrize("seed", range(5))
def test_simultaneous_dials_yield_one_link_at_any_latency(seed: int) -> None:
    graph = nx.complete_graph(8)
    late = Link(latency=Uniform(0.0, 0.4))
    with overlay(graph, seed=seed, link=late) as cluster:
        edges = [(edge[0], edge[1]) for edge in cluster.graph().edges]

        assert len(edges) == len(set(edges)) == 8 * 7
        streams = [len(cluster[i].inspect()["links"]) for i in range(8)]
        assert streams == [7] * 8


def test_servents_build_a_connected_overlay_with_bounded_degree() -> None:
    with Cluster(
        Gnutella, nodes=50, carrier="virtual", seed=7, progress="none", degree=4
    ) as cluster:
        cluster.advance(60)

        graph = nx.Graph(cluster.graph())
        assert nx.is_connected(graph)
        assert min(degree for _, degree in graph.degree) >= 4
        assert max(degree for _, degree in graph.degree) <= 16


def test_links_to_dead_peers_are_replaced() -> None:
    with Cluster(
        Gnutella, nodes=30, carrier="virtual", seed=7, progress="none", degree=4
    ) as cluster:
        cluster.advance(60)
        for victim in range(10):
            cluster.kill(victim)
        cluster.advance(60)

        graph = nx.Graph(cluster.graph())
        alive = graph.subgraph(cluster[i].name for i in range(10, 30))
        assert nx.is_connected(alive)
        assert min(degree for _, degree in alive.degree) >= 4


def test_crawl_returns_the_neighbors_of_each_servent() -> None:
    graph = nx.random_regular_graph(3, 20, seed=7)
    with overlay(graph) as cluster:
        address = [cluster[i].address for i in range(20)]
        for peer in address[1:]:
            cluster[0].disconnect(peer)
        graph.remove_edges_from(list(graph.edges(0)))
        cluster.advance(1)

        for i in range(1, 20):
            told = cluster[0].crawl(address[i])
            assert set(told.peers) == {address[j] for j in graph[i]}
            assert told.agent == "p2pkit"


@pytest.mark.parametrize(
    ("protocol", "rule"),
    [
        (Gnutella, "flood"),
        (Gnutella, "ring"),
        (Gnutella, "walk"),
        (Supernodes, "dynamic"),
    ],
)
def test_search_over_cut_links_fails(start, protocol, rule):
    cluster = start(protocol, 6)
    assert cluster[1].search("song", rule) == []
    cluster.partition([[1], [0, 2, 3, 4, 5]])
    with pytest.raises(PeerUnreachable):
        cluster[1].search("song", rule)


def test_many_empty_searches_at_once_keep_the_links(start):
    cluster = start(Gnutella, 3)
    searches = [cluster.begin(1, "search", "song") for _ in range(100)]
    cluster.advance(10)
    assert [one.result() for one in searches] == [[]] * 100
    assert not cluster[1].counters.rejected


def test_search_rejects_a_ttl_of_zero(start):
    with pytest.raises(LocalProtocolError, match="ttl=0"):
        start(Gnutella, 2)[0].search("song", ttl=0)


@pytest.mark.parametrize(
    ("rule", "options"),
    [(Flood(ttl=12), {}), (ExpandingRing(ttls=(12,)), {}), ("flood", {"ttl": 12})],
)
def test_a_ttl_above_the_limit_warns_and_its_remedy_works(rule, options, caplog):
    for max_ttl in 12, 7:
        with overlay(nx.path_graph(11), max_ttl=max_ttl, **options) as cluster:
            cluster[10].share("song.mp3")
            assert bool(cluster[0].search("song", rule)) == (max_ttl == 12)
        assert ("set max_ttl=12" in caplog.text) == (max_ttl == 7)


@pytest.mark.parametrize("rule", RULES)
@pytest.mark.slow
def test_a_search_without_a_hit_ends_within_the_timeout_of_real_sockets(rule):
    with overlay(nx.cycle_graph(4)) as cluster:
        limit_s = DEFAULT_TIMEOUT_S["real"] - cluster.config.handshake_s
        assert cluster[0].search("song", rule, timeout_s=limit_s) == []
