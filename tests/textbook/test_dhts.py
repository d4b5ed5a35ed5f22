"""The textbook DHTs are exact, and repair themselves after a third has crashed."""

import random

import pytest

from p2pkit import Cluster, check, protocols
from p2pkit.core import RequestTimeout
from p2pkit.textbook import Chord, Kademlia
from p2pkit.textbook.chord import is_between
from tests.support.sizes import large, slow
from tests.support.strict_log import STRICT_LOG

pytestmark = STRICT_LOG

REPAIR_S = {Kademlia: 4000, Chord: 300}
RUNS = [
    (16, 1),
    large(64, 1),
    large(64, 2),
    large(64, 3),
]


def exact_lookups(cluster, rng):
    keys = [rng.getrandbits(160) for _ in range(50)]
    keys += [(node.id + step) % 2**160 for node in cluster[:4] for step in (-1, 0, 1)]
    is_ring = cluster.protocol_class is Chord
    return check.owners(cluster, keys) if is_ring else check.k_closest(cluster, keys)


def held_keys(cluster):
    states = [node.inspect() for node in cluster.alive]
    places = [state.get("positions", [state])[0] for state in states]
    return {key for place in places for key in place["items"]}


def require_in_place(cluster, keys):
    if cluster.protocol_class is Chord:
        assert check.ring(cluster)
        assert check.successor_lists(cluster)
        assert check.fingers(cluster)
        assert check.replicas(cluster, among=keys)
    else:
        assert check.buckets(cluster)
        assert all(check.holders(cluster, key) for key in keys)


@pytest.mark.parametrize("protocol", [slow(Kademlia), Chord])
@pytest.mark.parametrize(("nodes", "seed"), RUNS)
def test_lookups_are_exact_and_surviving_values_are_found(protocol, nodes, seed):
    rng = random.Random(seed)
    with Cluster(protocol, nodes, carrier="virtual", seed=seed) as cluster:
        cluster.wait_ready()
        values = [f"value {number}".encode() for number in range(20)]
        stored = {cluster[rng.randrange(nodes)].put(one): one for one in values}
        assert exact_lookups(cluster, rng)
        require_in_place(cluster, stored)

        cluster.kill(rng.sample(range(nodes), nodes // 3))
        surviving = held_keys(cluster)
        cluster.advance(REPAIR_S[protocol])

        assert len(surviving) > 15
        assert exact_lookups(cluster, rng)
        require_in_place(cluster, surviving)
        for key, value in stored.items():
            expected = value if key in surviving else None
            assert rng.choice(cluster.alive).get(key) == expected


@pytest.mark.parametrize("protocol", [Kademlia, Chord])
@pytest.mark.parametrize("nodes", [1, 2, 3])
def test_a_tiny_network_stores_at_every_node(protocol, nodes):
    with Cluster(protocol, nodes, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().advance(60)
        key = cluster[0].put(b"hello")

        require_in_place(cluster, [key])
        assert [node.get(key) for node in cluster] == [b"hello"] * nodes
        assert cluster[0].get(key + 1) is None


@pytest.mark.parametrize("protocol", [Kademlia, Chord])
@pytest.mark.slow
def test_values_follow_a_network_that_grows_and_restarts(protocol):
    with Cluster(protocol, 6, carrier="virtual", seed=2) as cluster:
        keys = [cluster.wait_ready()[0].put(bytes([number])) for number in range(5)]
        cluster.add(12)
        cluster.kill(3)
        cluster.restart(3)
        cluster.advance(REPAIR_S[protocol])

        require_in_place(cluster, keys)


def test_an_isolated_kademlia_node_reports_it_and_recovers():
    with Cluster(Kademlia, 12, carrier="virtual", seed=1) as cluster:
        key = cluster.wait_ready()[1].put(b"hello")
        with cluster.partition([[0], range(1, 12)]):
            with pytest.raises(RequestTimeout):
                cluster[0].get(key + 1)
            with pytest.raises(RequestTimeout):
                cluster[0].put(b"other")

        assert cluster[0].get(key) == b"hello"


@pytest.mark.parametrize("protocol", [Kademlia, Chord])
def test_joining_through_dead_nodes_fails(protocol):
    with Cluster(protocol, 3, carrier="virtual", seed=1) as cluster:
        cluster.wait_ready().kill([1, 2])

        with pytest.raises(RequestTimeout, match="no contact answered"):
            cluster[0].bootstrap([cluster[1].address])


def test_an_interval_is_open_and_wraps_around():
    assert [is_between(point, 5, 9) for point in (5, 6, 9)] == [False, True, False]
    assert [is_between(point, 9, 5) for point in (7, 12, 0)] == [False, True, True]
    assert [is_between(point, 5, 5) for point in (4, 5, 6)] == [True, False, True]


@pytest.mark.parametrize("protocol", [Kademlia, Chord, protocols.Chord])
@pytest.mark.parametrize("addresses", ["own", "shared"])
def test_the_seed_chooses_the_ids_unless_a_port_is_given(protocol, addresses):
    def ids(seed, **options):
        options |= {"carrier": "virtual", "addresses": addresses, "converged": True}
        with Cluster(protocol, 8, seed=seed, **options) as cluster:
            return {node.id for node in cluster}

    assert ids(1) == ids(1)
    assert ids(1).isdisjoint(ids(2))
    assert ids(1, port=7000) == ids(2, port=7000)


@pytest.mark.slow
def test_the_messages_of_each_node_to_form_a_ring_grow_slowly():
    def messages_per_node(nodes):
        with Cluster(Chord, nodes, carrier="virtual", seed=5) as cluster:
            sent = cluster.wait_ready().counters.sent
        return sum(tally.messages for tally in sent.values()) / nodes

    assert messages_per_node(64) < 1.8 * messages_per_node(16)  # log n gives 1.5
