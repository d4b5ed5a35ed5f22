"""The mechanisms behind large virtual clusters, each tested at a small size."""

from random import Random

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.addresses import MAX_VIRTUAL_NODES, Addresses
from p2pkit.core import format_address, parse_address
from p2pkit.harness import Chaos
from p2pkit.protocols import Kademlia


def test_addresses_are_unique_in_the_largest_cluster() -> None:
    addresses = Addresses("own", None, alone=True)
    places = range(99, MAX_VIRTUAL_NODES, 100)

    found = {parse_address(format_address(addresses.of(one))) for one in places}

    assert len(found) == len(places)


def test_large_clusters_refresh_less_often_by_default() -> None:
    sizes = 1999, 10_000, 100_000
    usual = [Cluster(Kademlia, size, carrier="virtual") for size in sizes]
    told = [
        Cluster(Kademlia, 10_000, look_around_s=15),
        Cluster(Kademlia, 10_000, config=Kademlia.Config()),
    ]

    assert [one.config.look_around_s for one in usual] == [15, 150, 900]
    assert [one.config.look_around_s for one in told] == [15, 15]
    assert [one.config.quick_join for one in usual] == [False, False, True]


def test_members_are_the_live_joined_nodes_under_any_fault() -> None:
    chaos = Chaos(kill=20, pause=20, cut=3, at_once=4)
    with Cluster(Kademlia, 8, carrier="virtual", seed=1) as dht:
        dht.follow(chaos.steps(Random(1), 8, 10.0))
        seats, members, sizes = dht.run.records, dht.run.members, set()
        for _ in range(200):
            dht.advance(0.05)
            right = [one.index for one in seats if one.joined and one.state == "alive"]
            sizes.add(len(right))

            assert list(members.indices()) == right
            assert list(members.indices(but=3)) == [one for one in right if one != 3]

    assert len(sizes) > 2


@pytest.mark.slow
def test_quick_join_option_sends_fewer_messages_and_gets_still_succeed() -> None:
    rng, replies = Random(1), {}
    for quick in False, True:
        with Cluster(Kademlia, 100, carrier="virtual", seed=1, quick_join=quick) as dht:
            replies[quick] = dht.counters.sent["Reply"].messages
            for value in range(20):
                key = dht[rng.randrange(100)].put(value)
                assert dht[rng.randrange(100)].get(key) == value

    assert replies[True] < 0.75 * replies[False]
