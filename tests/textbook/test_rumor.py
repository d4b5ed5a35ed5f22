"""The textbook rumor reproduces table 1 of Demers et al."""

from statistics import fmean, stdev

import pytest

from p2pkit import Cluster
from p2pkit.classroom.experiments.epidemics import GossipNetwork
from p2pkit.classroom.published import rounding_error
from p2pkit.classroom.published.gossip import SITES, TABLES
from p2pkit.observe.epidemic import first_heard
from p2pkit.textbook import Rumor
from tests.support.strict_log import STRICT_LOG

pytestmark = STRICT_LOG

RUNS = 20


def residue_and_traffic(k, seed):
    network = GossipNetwork(Rumor, SITES, seed, k=k)
    rumor = network.nodes[0].protocol.publish(b"news")
    network.sim.advance(100)
    assert not any(node.protocol.hot for node in network.nodes)
    missed = sum(not node.protocol.knows(rumor) for node in network.nodes)
    sent = [node.counters.sent.get("Tell") for node in network.nodes]
    return missed / SITES, sum(one.messages for one in sent if one) / SITES


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "k",
    [
        pytest.param(1, marks=pytest.mark.slow),
        *(pytest.param(k, marks=pytest.mark.thorough) for k in (2, 3, 4, 5)),
    ],
)
def test_residue_and_traffic_agree_with_the_published_table(k):
    runs = [residue_and_traffic(k, seed) for seed in range(RUNS)]

    for values, printed in zip(
        zip(*runs, strict=True), TABLES["push-feedback-counter"][k][:2], strict=True
    ):
        interval = 2.09 * stdev(values) / RUNS**0.5  # 95 %, by Student's t
        margin = interval + rounding_error(printed)
        assert fmean(values) == pytest.approx(float(printed), abs=margin)


def test_a_rumor_dies_out_and_publishing_it_again_does_not_restart_it():
    with Cluster(Rumor, 30, carrier="virtual", seed=1) as cluster:
        rumor = cluster.wait_ready()[0].publish(b"news")
        cluster.advance(20)
        sent = cluster.snapshot().totals().sent["Tell"].messages

        assert cluster[0].publish(b"news") == rumor
        cluster.advance(20)

        knowing = {node.name for node in cluster if node.knows(rumor)}
        assert len(knowing) > 20
        assert knowing == set(first_heard(cluster.trace, rumor))
        assert cluster.snapshot().totals().sent["Tell"].messages == sent
