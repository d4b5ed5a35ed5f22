"""A cluster with a topology: every node joins through its neighbors in the graph."""

import gzip
from collections.abc import Sequence
from pathlib import Path

import networkx as nx
import pytest

from p2pkit import Cluster
from p2pkit.core import Address, ClusterError, Operation, topologies
from p2pkit.protocols import (
    CentralIndex,
    Chord,
    Floodsub,
    Gnutella,
    Gossipsub,
    Kademlia,
    Rumor,
)
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


PAIRS = topologies.regular(12, 3, seed=7)


class Linker(Pinger):
    """A node that keeps its bootstrap contacts as neighbors and sends nothing."""

    def bootstrap(self, contacts: Sequence[Address]) -> Operation[None]:
        self.known = dict.fromkeys(contacts, 0)
        operation = Operation[None]("bootstrap")
        operation.finish(None)
        return operation


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_the_overlay_is_the_graph_that_was_given(carrier: str) -> None:
    with Cluster(
        Linker, nodes=12, processes=3, seed=7, carrier=carrier, topology=PAIRS
    ) as cluster:
        cluster.wait_ready()
        names = [node.name for node in cluster]
        want = {frozenset((names[a], names[b])) for a, b in PAIRS}
        assert {frozenset(edge) for edge in cluster.graph().edges} == want

        cluster.restart(5)
        assert {frozenset(edge) for edge in cluster.graph().edges} == want
        with pytest.raises(ClusterError, match="does not grow"):
            cluster.add()


@pytest.mark.parametrize(
    ("topology", "degrees"),
    [
        ("complete", [3, 3, 3, 3]),
        ("ring", [2, 2, 2, 2]),
        (nx.star_graph(["hub", "a", "b", "c"]), [3, 1, 1, 1]),
        ([(0, 1), (1, 0), (2, 3)], [1, 1, 1, 1]),
    ],
)
def test_topology_can_be_a_name_a_graph_or_an_edge_list(
    topology: object, degrees: list[int]
) -> None:
    with Cluster(
        Linker, nodes=4, carrier="virtual", seed=1, topology=topology
    ) as cluster:
        found = [len(node.edges) for node in cluster.snapshot().nodes]
    assert found == degrees


@pytest.mark.parametrize(
    ("topology", "sentence"),
    [
        ("torus", "there is no topology 'torus'"),
        (nx.path_graph(5), "the graph has 5 nodes and the cluster 4"),
        ([(0, 4)], "links 0 with 4"),
        ([(1, 1)], "links 1 with 1"),
        ([(0, "b")], "a topology is a name"),
        (7, "a topology is a name"),
        ([(str(i), "x", i) for i in range(40_000)], "^.{,300}$"),
    ],
)
def test_invalid_topology_is_rejected_before_startup(
    topology: object, sentence: str
) -> None:
    with pytest.raises(ClusterError, match=sentence):
        Cluster(Linker, nodes=4, carrier="virtual", topology=topology)


NAMED = nx.Graph([("hub", f"leaf {i}") for i in range(70)] + [("leaf 1", "leaf 2")])


@pytest.mark.parametrize("protocol", [Floodsub, Gnutella, Gossipsub, Rumor])
def test_topology_with_a_high_degree_hub_is_preserved(protocol: type) -> None:
    with Cluster(protocol, topology=NAMED, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().advance(30)

        assert nx.utils.edges_equal(cluster.graph().to_undirected().edges, NAMED.edges)
        assert cluster["leaf 7"].name == "leaf 7"
        cluster.kill("hub")
        assert cluster[0].state == "dead"
        with pytest.raises(IndexError, match="no node is called 'leaf'"):
            cluster["leaf"]


def test_wait_ready_accepts_a_link_removed_by_the_user() -> None:
    with Cluster(Gnutella, topology="ring", carrier="virtual", seed=1) as cluster:
        cluster.wait_ready()[0].disconnect(cluster[1].address)
        cluster.advance(0.05)

        assert cluster.wait_ready().graph().number_of_edges() == 62


def test_warns_when_peer_discovery_changes_the_topology() -> None:
    with (
        pytest.warns(
            UserWarning, match="of 5 links 5 were added, n00-n02, .* Kademlia"
        ),
        Cluster(Kademlia, topology=nx.cycle_graph(5), carrier="virtual", seed=1),
    ):
        pass


@pytest.mark.parametrize("protocol", [Chord, CentralIndex])
def test_each_component_bootstraps_a_separate_overlay(protocol) -> None:
    parts = [(0, 1), (1, 2), (3, 4)]
    with (
        pytest.warns(UserWarning, match="the overlay is not the topology"),
        Cluster(protocol, topology=parts, carrier="virtual", seed=1) as cluster,
    ):
        graph = cluster.wait_ready(timeout_s=1).graph()

    assert nx.number_weakly_connected_components(graph) == 2


def test_disconnected_topology_is_ready_when_each_part_is_connected() -> None:
    parts = [(0, 1), (1, 2), (7, 9)]
    with Cluster(Floodsub, topology=parts, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready(timeout_s=1)

        assert [node.name for node in cluster] == ["n00", "n01", "n02", "n07", "n09"]


def test_topology_can_be_read_from_a_file(tmp_path: Path) -> None:
    path = tmp_path / "overlay.txt.gz"
    path.write_bytes(gzip.compress("# measured\nann bob\nbob cid".encode("utf-16")))

    with Cluster(Linker, topology=path, carrier="virtual") as cluster:
        assert [node.name for node in cluster] == ["ann", "bob", "cid"]
        assert [len(node.edges) for node in cluster.snapshot().nodes] == [1, 2, 1]

    path.write_text("ann bob\nann cid\nbob")
    with pytest.raises(ClusterError, match=f"{path.name} as a topology: line 3"):
        Cluster(Linker, topology=str(path))
    path.write_bytes(gzip.compress(bytes(257) + b"ustar"))
    with pytest.raises(ClusterError, match="is a tar archive: extract it"):
        Cluster(Linker, topology=path)


@pytest.mark.parametrize(
    "given",
    [
        {"topology": {"ann": ["bob"], "bob": ["cid"]}},
        [{"source": "ann", "target": "bob"}, {"source": "bob", "target": "cid"}],
    ],
)
def test_topology_accepts_decoded_json(given: object) -> None:
    with Cluster(Linker, topology=given, carrier="virtual") as cluster:
        assert [node.name for node in cluster] == ["ann", "bob", "cid"]


def test_protocol_with_fixed_links_has_a_default_topology() -> None:
    with Cluster(Rumor, nodes=5, carrier="virtual", seed=1) as cluster:
        assert [len(node.edges) for node in cluster.snapshot().nodes] == [4] * 5


def test_topology_and_bootstrap_are_mutually_exclusive() -> None:
    with pytest.raises(ClusterError, match="give one"):
        Cluster(
            Linker,
            nodes=4,
            carrier="virtual",
            topology="ring",
            bootstrap=["127.0.0.1:9"],
        )
