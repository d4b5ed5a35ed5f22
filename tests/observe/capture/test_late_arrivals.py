"""A capture has the packets of nodes that arrive while it runs."""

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
    ("arrive", "source", "addresses"),
    [
        (add, "ring", "own"),
        (add, "auto", "shared"),
        (turn_over, "auto", "shared"),
        large(turn_over, "ring", "own"),
    ],
)
def test_a_capture_accounts_for_late_nodes(arrive, source, addresses):
    if source == "ring":
        packet_socket().close()
    options = {"seed": 7, "addresses": addresses, "network": "host"}
    with Cluster(Kademlia, 3, 1, **options) as cluster:
        first = set(cluster.addresses)
        with cluster.capture(source=source, strict=True) as packets:
            arrive(cluster)
            cluster.wait_ready()

    senders = {
        (packet["IP"].src, packet.sport) for packet in packets if "UDP" in packet
    }
    assert senders - first


def test_a_kernel_capture_of_a_shared_address_is_refused():
    packet_socket().close()
    with (
        Cluster(Kademlia, 3, 1, addresses="shared", network="host") as cluster,
        pytest.raises(CaptureError, match='source="tap"'),
        cluster.capture(source="ring"),
    ):
        pass
