"""The cost and reach of a flood, compared with the overlay graph."""

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from p2pkit import Cluster
from p2pkit.protocols import Gnutella, Supernodes

SMALL = st.integers(2, 24)


def flood(graph: nx.Graph, seed: int) -> tuple[int, int]:
    """Flood one query; return the number of messages sent and of servents reached."""
    with Cluster(
        Gnutella, nodes=len(graph), carrier="virtual", seed=seed, topology=graph,
        grow=False, ttl=255, max_ttl=255, progress="none", max_links=64,
    ) as cluster:  # fmt: skip
        cluster.advance(1)  # until the last handshake has ended
        cluster[0].search("nothing")
        heard = [
            one for one in cluster.trace if type(one.event).__name__ == "QueryHeard"
        ]
        return cluster.counters.sent["Query"].messages, len(heard)


@settings(max_examples=40, deadline=None)
@given(SMALL, st.integers(0, 60), st.integers(0, 2**32))
def test_a_flood_costs_2e_minus_n_plus_1(n: int, more: int, seed: int) -> None:
    graph = nx.random_labeled_tree(n, seed=seed)
    graph.add_edges_from(list(nx.gnm_random_graph(n, more, seed=seed).edges))

    assert flood(graph, seed) == (2 * graph.number_of_edges() - n + 1, n)


@pytest.mark.parametrize("kind", [Gnutella, Supernodes])
def test_isolated_node_reconnects_to_its_bootstrap_peers(kind: type) -> None:
    with Cluster(kind, 6, carrier="virtual", seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.partition([[5], range(5)]):
            cluster.advance(120)
            assert not list(cluster.snapshot().nodes[5].edges)

        cluster.advance(30)

        assert list(cluster.snapshot().nodes[5].edges)


def test_each_topology_edge_costs_one_three_way_handshake() -> None:
    graph = nx.barabasi_albert_graph(60, 3, seed=7)

    with Cluster(Gnutella, topology=graph, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()

        assert cluster.counters.sent["Greeting"].messages == 3 * len(graph.edges)
