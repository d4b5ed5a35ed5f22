"""Attackers that are added later get the current network conditions."""

import pytest

from p2pkit import Cluster
from p2pkit.faults import Constant
from tests.support.pinger import Pinger

pytestmark = pytest.mark.sockets


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_late_attacker_uses_the_current_link_settings(carrier: str) -> None:
    with Cluster(Pinger, 2, seed=7, carrier=carrier, wait_s=5.0) as cluster:
        cluster.link(latency=Constant(0.1))

        (attacker,) = cluster.add_attackers(Pinger, 1)
        began_s = cluster.now()
        attacker.ping(cluster[0].address)

        assert cluster.now() - began_s >= 0.2  # one round trip
