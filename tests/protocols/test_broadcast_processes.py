"""Broadcast among 64 processes: mass failure, and comparison with virtual time."""

import statistics
from collections.abc import Iterator
from typing import Any

import networkx as nx
import pytest

from p2pkit import Cluster
from p2pkit.faults import Constant, retransmission
from p2pkit.observe import views
from p2pkit.protocols import Floodsub, Plumtree
from tests.support.leaks import until
from tests.support.sizes import large

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(120),  # 64 processes start and join before the tests
]
N = 64
SETTINGS = {"shuffle_s": 1.0}  # ten times as often: this is real time
BROADCASTS = 12
LATENCY_S = 0.03


def cluster_of(carrier: str) -> Cluster:
    """Return 64 nodes; on real sockets, each runs in a separate process."""
    return Cluster(
        Plumtree, N, N, carrier=carrier, seed=7, progress="none", **SETTINGS
    ).wait_ready()


def settle(cluster: Cluster) -> None:
    """Wait until active views are full, or nearly, and their links symmetric."""
    cluster.wait_until(lambda c: views.filled(c, 5).share > 0.8, 30)
    cluster.wait_until(views.symmetric, 30)


def reached(cluster: Cluster, number: bytes) -> tuple[str, ...]:
    """Return the names of the nodes that a message has reached."""
    return views.delivery(cluster.trace, number).reached


def arrived(cluster: Cluster, number: bytes) -> bool:
    """Whether a message has reached every node that is alive."""
    return len(reached(cluster, number)) == len(cluster.alive)


def is_fully_healed(cluster: Cluster) -> bool:
    """Whether the symmetric links connect all nodes, without any bridge."""
    graph = views.linked(cluster.snapshot(), views.ACTIVE)
    both = views.connected(cluster) and views.symmetric(cluster)
    return bool(both) and not nx.has_bridges(graph)


def measure(cluster: Cluster) -> dict[str, float]:
    """Broadcast from twelve nodes in turn; return the cost of the last eight.

    Links have latency; otherwise the tree would only reflect process scheduling.
    """
    cluster.link(latency=Constant(LATENCY_S))
    hops, sent = [], []
    for place in range(BROADCASTS):
        before = payloads(cluster)
        number = cluster[place * 5].broadcast(b"news")
        cluster.wait_until(lambda c, n=number: arrived(c, n), 20)
        cluster.advance(0.4)  # for messages still in flight after the last delivery
        sent.append(payloads(cluster) - before)
        hops.append(views.delivery(cluster.trace, number).last_hop)
    cluster.link()
    return {
        "first": sent[0],
        "redundancy": statistics.mean(views.redundancy(m, N) for m in sent[4:]),
        "hops": statistics.mean(hops[4:]),
    }


def payloads(cluster: Cluster) -> int:
    """Return how many payloads have been sent so far."""
    tally = cluster.snapshot().totals().sent.get("Gossip")
    return tally.messages if tally else 0


@pytest.fixture(scope="module")
def real() -> Iterator[Cluster]:
    """The cluster on sockets, after it has converged."""
    with cluster_of("real") as cluster:
        settle(cluster)
        yield cluster


@pytest.mark.thorough
@pytest.mark.alone
def test_coverage_hops_and_payloads_agree_with_virtual_time(real: Cluster) -> None:
    with cluster_of("virtual") as virtual:
        settle(virtual)
        cost = views.flood_cost(views.linked(virtual.snapshot()))
        ideal = measure(virtual)
    met = measure(real)

    # All nodes were reached, or `measure` would have timed out. The overlays differ a
    # little, and the trees depend on timing: the margins are 15 % of the flood's cost,
    # 0.15 in redundancy, and 5 hops in depth.
    assert ideal["first"] == pytest.approx(cost, rel=0.05)
    assert met["first"] == pytest.approx(ideal["first"], rel=0.15)
    assert met["redundancy"] == pytest.approx(ideal["redundancy"], abs=0.15)
    assert met["hops"] == pytest.approx(ideal["hops"], abs=5)


class BreaksStreamsEarly(Plumtree):
    """Makes its host process break a cut stream after 1.4 s instead of 25 s."""

    def __init__(self, *args: Any) -> None:
        retransmission.MAX_RETRIES = 3
        super().__init__(*args)


@pytest.mark.sockets
@pytest.mark.parametrize(
    ("protocol", "processes"), [(BreaksStreamsEarly, 4), large(Plumtree, N)]
)
def test_a_partition_through_the_middle_heals(
    protocol: type[Plumtree], processes: int
) -> None:
    with Cluster(protocol, N, processes, seed=7, progress="none", **SETTINGS) as real:
        settle(real.wait_ready())
        with real.partition([range(N // 2), range(N // 2, N)]):
            until(lambda: views.connected(real).share == 0.5, 45)
            number = real[1].broadcast(b"only one half hears")
            real.wait_until(lambda c: len(reached(c, number)) == N // 2, 20)

        # A broadcast may be lost while only one half-open link joins the halves.
        until(lambda: is_fully_healed(real), 30)
        number = real[1].broadcast(b"one network")

        real.wait_until(lambda c: arrived(c, number), 20)
        assert views.delivered(real, number)


@pytest.mark.alone
def test_when_thirty_percent_are_killed_at_once_all_survivors_are_reached(
    real: Cluster,
) -> None:
    real.kill(range(0, N, 3))  # 22 of 64: SIGKILL, each a process
    until(lambda: views.connected(real), 20)

    number = real[1].broadcast(b"who is left")

    real.wait_until(lambda c: arrived(c, number), 20)
    assert len(real.alive) == N - 22
    assert views.delivered(real, number)


@pytest.mark.sockets
@pytest.mark.parametrize(("topology", "cost"), [("complete", 576), ("ring", 26)])
def test_flood_sends_the_exact_message_count_on_sockets(
    topology: str, cost: int
) -> None:
    with Cluster(
        Floodsub, 25, 4, seed=7, topology=topology, progress="none"
    ) as cluster:
        cluster.wait_ready()
        for node in cluster:
            node.subscribe("t")
        cluster.wait_until(subscriptions_known, 20)

        number = cluster[3].publish("t", b"news")

        cluster.wait_until(lambda c: arrived(c, number), 20)
        cluster.wait_until(lambda c: published(c) == cost, 20)
        assert views.delivered(cluster, number)
        cluster.advance(0.2)  # no further messages follow
        assert published(cluster) == cost


def subscriptions_known(cluster: Cluster) -> bool:
    """Whether each node knows the subscription of each neighbor."""
    nodes = cluster.snapshot(details=True).alive
    return all("t" in topics for n in nodes for _, topics in n.details["neighbors"])


def published(cluster: Cluster) -> int:
    """Return how many publications have been sent."""
    tally = cluster.snapshot().totals().sent.get("Publish")
    return tally.messages if tally else 0
