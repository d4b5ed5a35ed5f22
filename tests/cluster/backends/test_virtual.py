"""Virtual clusters: the same seed gives the same run, to the byte."""

import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from p2pkit import Cluster, check
from p2pkit.cluster.backends import population
from p2pkit.core import ClusterError, Delivered
from p2pkit.faults import Link, Uniform
from p2pkit.protocols import Gossipsub, Kademlia
from tests.support.sizes import large

pytestmark = pytest.mark.sockets


ROOT = Path(__file__).parents[3]
CODE = """
from p2pkit import Cluster, check
from p2pkit.faults import Link, Loss, Uniform
from p2pkit.protocols import Kademlia
with Cluster(Kademlia, nodes=20, carrier="virtual", seed={seed},
             link=Link(latency=Uniform(0.01, 0.05)), faults=[Loss(0.05)]) as cluster:
    cluster.wait_ready()
    key = cluster[3].put(b"hello")
    cluster.kill(5); cluster.restart(5); cluster.add(2)
    cluster.call_many([(i, "get", (key,)) for i in range(20)])
    print(cluster.trace.digest())
"""


def digest(seed: int, hash_seed: str) -> str:
    done = subprocess.run(
        [sys.executable, "-c", CODE.format(seed=seed)],
        capture_output=True,
        text=True,
        check=True,
        cwd=ROOT,
        env={"PYTHONHASHSEED": hash_seed},
    )
    return done.stdout.strip()


@pytest.mark.slow
def test_a_trace_depends_on_the_seed_and_on_nothing_else() -> None:
    first = digest(seed=7, hash_seed="1")

    assert digest(seed=7, hash_seed="2") == first
    assert digest(seed=8, hash_seed="1") != first


@pytest.mark.slow
@pytest.mark.parametrize(
    ("k", "loss"),
    [(4, 0.1), *(large(k, loss) for k in (2, 4, 8) for loss in (0.0, 0.1))],
)
def test_small_buckets_and_bad_links_from_the_start_still_converge(
    k: int, loss: float
) -> None:
    link = Link(latency=Uniform(0.005, 0.1), loss=loss)
    for seed in (1, 2):
        with Cluster(
            Kademlia, nodes=128, carrier="virtual", seed=seed, k=k, link=link
        ) as cluster:
            cluster.wait_ready(timeout_s=30)


@pytest.mark.slow
def test_failure_to_converge_with_bucket_size_1_raises_a_clear_error() -> None:
    with (
        Cluster(Kademlia, nodes=100, carrier="virtual", seed=1, k=1) as cluster,
        pytest.raises(ClusterError, match="use k = 2 or more, or go on without"),
    ):
        cluster.wait_ready(timeout_s=10)


@pytest.mark.slow
@pytest.mark.parametrize(("loss", "least"), [(0.3, 0.95), large(0.1, 0.99)])
def test_cluster_started_under_loss_converges_and_lookups_succeed(
    loss: float, least: float
) -> None:
    link = Link(latency=Uniform(0.005, 0.05), loss=loss)

    with Cluster(Kademlia, nodes=64, carrier="virtual", seed=7, link=link) as cluster:
        cluster.wait_ready()
        verdict = check.k_closest(cluster, lookups=200)

    assert verdict.share >= least, verdict


def test_gossipsub_scoring_tolerates_nodes_on_a_shared_host() -> None:
    with Cluster(
        Gossipsub, 30, carrier="virtual", addresses="shared", seed=7, scoring=True
    ) as cluster:
        cluster.wait_ready()
        for node in cluster:
            node.subscribe("news")
        cluster.advance(10)
        cluster[3].publish("news", b"hello")
        cluster.advance(5)

        assert sum(isinstance(one.event, Delivered) for one in cluster.trace) == 30


def test_the_future_of_a_call_can_be_printed() -> None:
    with Cluster(Kademlia, 3, carrier="virtual", seed=7) as cluster:
        future = cluster.wait_ready().begin(0, "lookup", 1)
        assert "state=running" in repr(future)
        cluster.advance(5)
        assert "state=finished" in repr(future)


def test_more_nodes_join_at_the_same_time_than_on_a_host() -> None:
    began_s = []

    class Slow(Kademlia):
        def bootstrap(self, via):
            began_s.append(self.ctx.now())
            return super().bootstrap(via)

    with Cluster(Slow, nodes=100, carrier="virtual", link=Link(latency=0.01)):
        assert max(Counter(began_s).values()) > population.MAX_CONCURRENT
