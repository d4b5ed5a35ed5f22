"""A swarm in a cluster with a topology."""

import networkx as nx

from p2pkit import Cluster
from p2pkit.protocols import BitTorrent


def test_swarm_keeps_the_topology_though_the_magnet_names_the_seeder() -> None:
    with Cluster(BitTorrent, topology="ring", carrier="virtual", seed=1) as cluster:
        magnet = cluster[0].share("hello", b"hello" * 10_000)
        cluster.call_many([(i, "fetch", (magnet,)) for i in range(1, 32)], in_flight=31)

        ring = nx.relabel_nodes(nx.cycle_graph(32), "n{:02}".format)
        assert nx.utils.edges_equal(cluster.graph().to_undirected().edges, ring.edges)
