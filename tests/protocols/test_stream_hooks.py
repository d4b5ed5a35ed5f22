"""A subclass's stream hooks are called."""

import pytest

from p2pkit import Cluster, protocols


@pytest.mark.parametrize("name", ["Swim", "HyParView", "Gnutella", "Floodsub", "Ipfs"])
def test_a_subclass_overrides_the_stream_hooks(name):
    class Counting(getattr(protocols, name)):
        opened = closed = 0

        def on_connected(self, stream):
            self.opened += 1
            super().on_connected(stream)

        def on_closed(self, stream):
            self.closed += 1
            super().on_closed(stream)

        def counts(self):
            return self.opened, self.closed

    with Cluster(Counting, 3, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().kill(2)
        cluster.advance(5)
        opened, closed = zip(cluster[0].counts(), cluster[1].counts(), strict=True)

    assert sum(opened) > 0
    assert sum(closed) > 0
