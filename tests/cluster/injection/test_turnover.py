"""Under `Turnover`, nodes depart for good and new ones take their places."""

from itertools import islice
from typing import Any

import pytest

from p2pkit import Cluster, protocols
from p2pkit.core import ClusterError, PeerUnreachable
from p2pkit.faults import Always, Churn, Memoryless, NetworkModel, Turnover
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


class OneTurnover(Turnover, frozen=True):
    """Ends after one arrival: on sockets, a block could end inside the next one."""

    def changes(self, *arguments):
        return islice(super().changes(*arguments), 2)


def replace(cluster: Cluster, index: int) -> None:
    with cluster.churn(OneTurnover(session=Always(mean_s=0.2)), [index]) as churn:
        cluster.wait_until(lambda _: churn.arrived > 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("carrier", "processes"), [("virtual", 1), ("real", 2), ("real", 4)]
)
def test_an_arrival_is_a_new_node_on_the_same_side_of_a_partition(
    carrier: str, processes: int
) -> None:
    with Cluster(Pinger, 4, processes, seed=7, carrier=carrier, wait_s=1) as cluster:
        old = cluster[0].id, cluster[0].address
        with cluster.partition([[0, 1], [2, 3]]):
            replace(cluster, 0)
            new = cluster[0].id, cluster[0].address
            assert new[0] != old[0]
            assert cluster[0].address not in cluster.run.departed
            with pytest.raises(PeerUnreachable):
                cluster[0].ping(cluster[2].address)
        cluster.restart(0)
        assert (cluster[0].id, cluster[0].address) == new
        assert cluster[2].ping(new[1]) >= 0


def test_an_arrival_inherits_the_latencies_of_its_index() -> None:
    model = NetworkModel(latency_s=[[0, 0.3], [0.3, 0]])
    with Cluster(Pinger, 2, seed=7, carrier="virtual", network_model=model) as cluster:
        replace(cluster, 1)
        began_s = cluster.now()
        cluster[0].ping(cluster[1].address)
        assert cluster.now() - began_s == pytest.approx(0.6)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Kademlia", "Chord"])
def test_a_dht_works_after_all_its_first_nodes_have_departed(name: str) -> None:
    with Cluster(getattr(protocols, name), 12, seed=3, carrier="virtual") as cluster:
        first = {(one.id, one.address) for one in cluster.wait_ready()}
        with cluster.churn(Turnover(session=Always(mean_s=300)), range(12)) as churn:
            cluster.advance(600)
        assert churn.killed == churn.arrived == 24
        assert len(cluster.wait_ready().alive) == len(cluster) == 12
        assert {x for one in first for x in one}.isdisjoint(
            x for one in cluster for x in (one.id, one.address)
        )
        assert cluster[5].get(cluster[0].put(b"hello")) == b"hello"


def test_a_fixed_topology_is_refused() -> None:
    cluster = Cluster(protocols.Kademlia, 2, carrier="virtual", topology="ring")
    with cluster, pytest.raises(ClusterError, match=r"fixed topology.*use Churn"):
        cluster.churn(Turnover(session=Memoryless(mean_s=5)))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Gnutella", "CentralIndex"])
def test_restarted_nodes_share_their_files_again_and_arrivals_do_not(name: str) -> None:
    def found() -> Any:
        cluster.advance(200)
        return cluster[1].search("song")

    with Cluster(getattr(protocols, name), 6, seed=3, carrier="virtual") as cluster:
        cluster.wait_ready()[4].share("my song.mp3")
        model = Churn(session=Always(mean_s=20), downtime=Always(mean_s=5))
        with cluster.churn(model, range(6)) as churn:
            cluster.advance(55)
        assert churn.restarted == 12
        assert len(found()) == 1
        replace(cluster, 4)
        assert len(found()) == 0


@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_on_arrival_sets_up_a_node_that_has_joined(carrier: str) -> None:
    peers = []

    def set_up(node):
        node.subscribe("news")
        peers.append((node.name, node._record.joined))

    model = OneTurnover(session=Always(mean_s=0.2))
    with Cluster(protocols.Floodsub, 4, 2, seed=7, carrier=carrier) as cluster:
        with cluster.wait_ready().churn(model, [2], on_arrival=set_up):
            cluster.wait_until(lambda _: bool(peers))
        assert peers == [("n02", True)]
        assert [one.verb for one in cluster.history] == ["subscribe"]


def test_on_arrival_that_waits_for_peers_is_told_to_use_begin() -> None:
    model = OneTurnover(session=Always(mean_s=0.2))
    with (
        Cluster(protocols.Kademlia, 4, seed=7, carrier="virtual") as cluster,
        cluster.churn(model, [2], on_arrival=lambda node: node.put(b"x")),
        pytest.raises(ClusterError, match=r"cluster\.begin"),
    ):
        cluster.advance(60)


def test_refuses_on_arrival_if_no_node_would_arrive() -> None:
    model = Churn(session=Always(mean_s=1), downtime=Always(mean_s=1))
    refused = pytest.raises(ClusterError, match="never be called")
    with Cluster(Pinger, 4, carrier="virtual") as cluster, refused:
        cluster.churn(model, on_arrival=print)
