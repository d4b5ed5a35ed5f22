"""Gossip protocols over peer sampling meet growth and turnover."""

from statistics import fmean

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, MsgpackCodec, P2PError, Protocol, Reply, Request
from p2pkit.faults import Memoryless, Turnover
from p2pkit.protocols import (
    AntiEntropy,
    CyclonConfig,
    Gossipsub,
    Kademlia,
    PairwiseAveraging,
    PushSum,
    Rumor,
)

SMALL_VIEW = CyclonConfig(view=8, shuffle=4, period_s=1.0)


def sampled(kind, nodes, seed=7, **options):
    options = {"carrier": "virtual", "peer_sampling": SMALL_VIEW} | options
    return Cluster(kind, nodes, seed=seed, **options)


class Exchange(Request, frozen=True):  # named like a message of Cyclon
    value: int


class Highest(Reply, frozen=True):
    value: int


class Maximum(Protocol):
    """A user's protocol, which needs a peer from its first instant."""

    codec = MsgpackCodec(Exchange, Highest)
    value = 0

    async def bootstrap(self, contacts):
        super().bootstrap(contacts)
        self.spawn(self._gossip())

    def offer(self, value):
        self.value = max(self.value, value)
        return self.value

    def receive(self, sender, message):
        return Highest(self.offer(message.value))

    async def _gossip(self):
        while True:
            peer = self.ctx.rng.choice(self.contacts)
            reply = await self.ask(peer, Exchange(self.value))
            self.offer(reply.value)
            await self.sleep(0.1)


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
def test_a_users_protocol_reaches_added_nodes(carrier):
    with sampled(Maximum, 6, carrier=carrier, processes=2) as cluster:
        cluster.wait_ready()[3].offer(42)
        cluster.add(6)
        cluster.wait_until(lambda _: all(one.offer(0) == 42 for one in cluster), 20)
        assert cluster.counters.rejected.keys() <= {"unsolicited response"}


def test_a_rumor_of_an_added_node_reaches_everyone():
    with sampled(Rumor, 2, mode="push-pull", k=6) as cluster:
        rumor = cluster.wait_ready().add(20)[-1].publish(b"news")
        cluster.advance(10)
        assert all(one.knows(rumor) for one in cluster)


@pytest.mark.slow
def test_a_value_outlives_every_node_that_first_held_it():
    with sampled(AntiEntropy, 12, round_s=1.0) as cluster:
        first = {one.id for one in cluster.wait_ready()}
        cluster[0].put(b"key", b"value")
        cluster.advance(10)
        with cluster.churn(Turnover(session=Memoryless(mean_s=40)), range(12)):
            cluster.wait_until(lambda _: not first & {one.id for one in cluster})
        cluster.advance(30)
        assert {one.get(b"key") for one in cluster} == {(b"value",)}


def estimates(cluster):
    return [one.estimate() for one in cluster.alive]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_push_sum_tracks_a_network_that_halves_and_doubles(seed):
    with sampled(PushSum, 32, seed, epoch_rounds=100) as cluster:
        for value, node in enumerate(cluster.wait_ready()):
            node.hold(value)
        cluster.advance(25)
        assert estimates(cluster) == pytest.approx([15.5] * 32)
        cluster.kill(range(16))
        cluster.advance(60)
        assert estimates(cluster) == pytest.approx([23.5] * 16)
        for node in cluster.add(16):
            node.hold(100)
        cluster.advance(45)
        assert estimates(cluster) == pytest.approx([61.75] * 32)


@pytest.mark.slow
def test_arrivals_neither_restart_nor_dominate_a_push_sum_epoch():
    """Nodes hold 0 or 100 in turn, so one dominant arrival would be 50 off."""

    def hold(node):
        node.hold(100 * (int(node.name[1:]) % 2))

    with sampled(PushSum, 40, epoch_rounds=100) as cluster:
        for node in cluster.wait_ready():
            hold(node)
        with cluster.churn(Turnover(session=Memoryless(mean_s=60)), on_arrival=hold):
            cluster.advance(25)
            for _ in range(6):
                cluster.advance(20)
                assert fmean(estimates(cluster)) == pytest.approx(50, abs=12)


@pytest.mark.parametrize(
    ("kind", "options", "reason"),
    [
        (Kademlia, {}, "finds its own peers"),
        (Gossipsub, {}, "sends datagrams"),
        (Rumor, {"topology": "ring"}, "topology= also"),
        (Rumor, {"peer_sampling": "cyclon"}, "True, False or a CyclonConfig"),
        (PairwiseAveraging, {"pairing": "matching"}, "no node knows all others"),
    ],
)
def test_refuses_what_peer_sampling_cannot_serve(kind, options, reason):
    with pytest.raises(P2PError, match=reason):
        sampled(kind, 4, **options).start()


def test_a_cluster_that_cannot_grow_names_the_option():
    refused = pytest.raises(ClusterError, match="peer_sampling=True")
    with Cluster(Rumor, 4, carrier="virtual") as cluster, refused:
        cluster.add()
