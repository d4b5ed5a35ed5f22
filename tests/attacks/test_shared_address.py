"""Defenses that rest on IP addresses say so where all nodes share one."""

import pytest

from p2pkit import Cluster
from p2pkit.core import P2PError
from p2pkit.protocols import Gnutella, Gossipsub, Kademlia
from p2pkit.protocols.kademlia.switchable import SwitchableKademlia
from p2pkit.protocols.pubsub.messages import Weights


@pytest.mark.parametrize(
    ("protocol", "settings", "name"),
    [
        (Kademlia, {"max_per_net": 1}, "max_per_net"),
        (Kademlia, {"max_peers_per_net": 2}, "max_peers_per_net"),
        (Kademlia, {"bep42": "enforce"}, "bep42"),
        (Gnutella, {"max_per_host": 2}, "max_per_host"),
        (Gossipsub, {"scoring": True, "weights": Weights(crowd=-5)}, "crowd"),
    ],
)
def test_a_defense_warns_only_on_a_shared_address(protocol, settings, name):
    for options in (settings, {"config": protocol.Config(**settings)}):
        with pytest.warns(UserWarning, match=f"{name}=.*virtual time") as caught:
            Cluster(
                protocol, 2, carrier="virtual", addresses="shared", **options
            ).close()
        assert caught[0].filename == __file__
        Cluster(
            protocol, 2, carrier="virtual", **options
        ).close()  # warnings are errors


def test_a_running_node_refuses_the_defense_and_keeps_its_contacts():
    options = {"carrier": "virtual", "addresses": "shared", "seed": 1}
    with Cluster(SwitchableKademlia, 6, **options) as cluster:
        before = cluster.wait_ready()[1].lookup(42)
        with pytest.raises(P2PError, match=r"max_per_net=1.*virtual time"):
            cluster[1].configure(max_per_net=1)

        assert cluster[1].lookup(42) == before
