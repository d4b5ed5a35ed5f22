"""A capture has the packets of nodes that arrive while it runs, or says that not."""

from contextlib import nullcontext

import pytest

from p2pkit import Cluster
from p2pkit.core import CaptureError
from p2pkit.faults import Always, Turnover
from p2pkit.protocols import Kademlia
from tests.support.capturing import packet_socket
from tests.support.sizes import large

pytestmark = [pytest.mark.sockets, pytest.mark.slow]


def add(cluster):
    cluster.add(2)


def turn_over(cluster):
    before = set(cluster.addresses)
    with cluster.churn(Turnover(session=Always(0.3))):
        cluster.wait_until(lambda _: set(cluster.addresses) != before)


@pytest.mark.parametrize(
    ("arrive", "source", "addresses", "has_gap"),
    [
        (add, "ring", "shared", True),
        (add, "ring", "own", False),
        (add, "tap", "shared", False),
        (turn_over, "ring", "shared", True),
        large(turn_over, "ring", "own", False),
        large(turn_over, "tap", "shared", False),
    ],
)
def test_a_port_filter_reports_late_nodes(arrive, source, addresses, has_gap, caplog):
    if source == "ring":
        packet_socket().close()
    refusal = pytest.raises(CaptureError, match='source="tap"')
    with Cluster(
        Kademlia, 3, 1, seed=7, addresses=addresses, network="host"
    ) as cluster:
        with (
            refusal if has_gap else nullcontext(),
            cluster.capture(source=source, strict=True),
        ):
            arrive(cluster)
        assert ("arrived after it began" in caplog.text) == has_gap
        caplog.clear()

        with cluster.capture(source=source):
            cluster.advance(0.01)
        assert "arrived after it began" not in caplog.text
