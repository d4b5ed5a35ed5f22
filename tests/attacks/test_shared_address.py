"""Defenses that rest on IP addresses say so where all nodes share one."""

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, LocalProtocolError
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
def test_a_defense_is_refused_only_on_a_shared_address(protocol, settings, name):
    for options in (settings, {"config": protocol.Config(**settings)}):
        with pytest.raises(ClusterError, match=f"{name}=.*virtual time"):
            Cluster(
                protocol, 2, carrier="virtual", addresses="shared", **options
            ).close()
        Cluster(protocol, 2, carrier="virtual", **options).close()


@pytest.mark.parametrize(
    ("protocol", "settings"),
    [
        (Kademlia, {"check_tokens": True}),
        (Gnutella, {"max_per_host": 32}),
        (Gossipsub, {"scoring": True, "weights": Weights()}),
    ],
)
def test_a_default_is_refused_only_if_it_is_asked_for(protocol, settings):
    options = {"carrier": "virtual", "addresses": "shared"}
    with pytest.raises(ClusterError, match="virtual time"):
        Cluster(protocol, 2, **options, **settings).close()
    Cluster(protocol, 2, config=protocol.Config(**settings), **options).close()


def test_switching_a_defense_on_is_refused():
    options = {"carrier": "virtual", "addresses": "shared", "seed": 1}
    with Cluster(SwitchableKademlia, 6, **options) as cluster:
        with pytest.raises(LocalProtocolError, match="cannot be measured here"):
            cluster.wait_ready()[0].configure(max_per_net=1)

        assert len(cluster[0].lookup(42)) >= 5


def test_the_default_of_a_users_subclass_is_refused():
    class Strict(Kademlia):
        class Config(Kademlia.Config, frozen=True, kw_only=True):
            max_per_net: int = 1

    with pytest.raises(ClusterError, match="max_per_net=1"):
        Cluster(Strict, 2, carrier="virtual", addresses="shared").close()
