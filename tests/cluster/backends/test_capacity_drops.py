"""A drop at a limit of a driver is a visible warning on both backends."""

import sys

import pytest

from p2pkit import Cluster
from p2pkit.core import Dropped, MsgpackCodec, Protocol
from p2pkit.protocols import Floodsub
from p2pkit.protocols.pubsub.messages import Publish

CARRIERS = [
    "virtual",
    pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow]),
]


class Burst(Floodsub):
    def burst(self, count):
        for _ in range(count):
            self.publish("t", bytes(60_000))


class Datagrams(Protocol):
    codec = MsgpackCodec(Publish)

    def burst(self, to, count):
        for _ in range(count):
            self.ctx.send(to, Publish("t", bytes(8), 1, bytes(1000)))

    def receive(self, sender, message):
        pass


def drops(cluster):
    return {one.event.what for one in cluster.trace.of(Dropped)}


@pytest.mark.parametrize("carrier", CARRIERS)
def test_full_write_queue_warns(carrier, caplog):
    with Cluster(Burst, 2, carrier=carrier, seed=1) as cluster:
        cluster[1].subscribe("t")
        cluster.wait_until(lambda _: "'t'" in repr(cluster[0].inspect()))
        cluster[0].burst(10)
        assert not drops(cluster)
        cluster[0].burst(400)
        cluster.wait_until(lambda _: "traffic: write queue full" in drops(cluster))
    assert "send smaller bursts" in caplog.text


@pytest.mark.parametrize("carrier", CARRIERS)
def test_full_receive_buffer_warns(carrier):
    if carrier == "real" and sys.platform != "linux":
        pytest.skip("only Linux counts these drops")
    with Cluster(Datagrams, 2, carrier=carrier, seed=1) as cluster:
        cluster.pause(1)
        cluster[0].burst(cluster[1].address, 4000)
        cluster.advance(0.1)
        cluster.resume(1)
        cluster.wait_until(lambda _: "traffic: receive buffer full" in drops(cluster))
