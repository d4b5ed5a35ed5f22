"""Vivaldi on real sockets: every node learns that loopback latency is low."""

import pytest

from p2pkit import Cluster
from p2pkit.core import LocalProtocolError
from p2pkit.protocols import Vivaldi

pytestmark = pytest.mark.sockets


NODES = 6
NEAR_S = 0.5
"""Far above loopback latency on a busy machine, and far below what a node may claim."""


@pytest.fixture
def cluster():
    with Cluster(Vivaldi, NODES, 2, seed=7, progress="none", round_s=0.05) as cluster:
        yield cluster


@pytest.mark.slow
def test_nodes_on_loopback_estimate_small_distances(cluster):
    everybody = NODES - 1
    cluster.wait_until(
        lambda c: all(len(node.inspect()["met"]) == everybody for node in c), 15
    )

    for i in range(NODES):
        node, peer = cluster[i], cluster[(i + 1) % NODES].address
        assert 0.0 < node.measure(peer) < NEAR_S
        assert 0.0 < node.distance(peer) < NEAR_S
        assert len(node.nearest(3)) == 3
    assert cluster.counters.rejected == {}


@pytest.mark.slow
def test_distance_to_an_unmeasured_peer_raises(cluster):
    with pytest.raises(LocalProtocolError, match=r"measure\("):
        cluster[0].distance(("127.9.9.9", 9))
