"""A single gossipsub node; the test plays all its neighbors."""

from p2pkit.protocols import Gossipsub
from p2pkit.protocols.pubsub import messages as m
from tests.support.membership import OneStreamNode, StreamRecorder


class Bench(OneStreamNode):
    """A node and `peers` neighbors, all subscribed to one topic."""

    def __init__(self, peers=3, **settings):
        super().__init__(Gossipsub, lambda **n: StreamRecorder(**n), **settings)
        self.node.subscribe("t")
        self.streams_of = [self.meet(number) for number in range(1, peers + 1)]
        self.ctx.take_all()

    def meet(self, number):
        stream = self.connect_peer(number)
        self.deliver(stream, m.Subscriptions(add=("t",)))
        return stream

    @property
    def mesh(self):
        return self.node.mesh.links["t"]

    def beat(self, times=1):
        for _ in range(times):
            self.ctx.advance(self.node.config.heartbeat_s)
            self.node._on_heartbeat()
            self.node._timer.cancel()

    def sent(self, kind):
        return self.ctx.take_all(kind)


def publish(number, payload=b"news", hops=1):
    return m.Publish("t", bytes([number]), hops, payload)
