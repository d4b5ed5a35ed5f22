"""Sybil and eclipse attacks on a chosen key, and the effect of each defense."""

import pytest

from p2pkit import Cluster
from p2pkit.attacks import Eclipse
from p2pkit.core.driver import seeded
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia.messages import Item, encode_value
from tests.support.sizes import large

VALUE = b"forbidden"
KEY = Item(encode_value(VALUE)).target
SEEDS = pytest.mark.parametrize("seed", [7, large(8), large(9)])
HARDENED = {"bep42": "enforce", "max_per_net": 1, "paths": 3}


def attacked(seed, count=16, machines=1, **settings):
    """Return a cluster with attackers near the key and the value stored afterwards."""
    cluster = Cluster(
        Kademlia, 64, seed=seed, carrier="virtual", progress="none", **settings
    )
    cluster.advance(5)
    cluster.add_attackers(Eclipse, count, machines=machines, target=KEY)
    cluster.advance(5)
    cluster.honest[3].put(VALUE)
    return cluster


def reads(cluster, count=30):
    """Return the fraction of reads by honest nodes that return the value."""
    readers = seeded(cluster.seed, "readers").choices(cluster.honest[4:], k=count)
    return sum(one.get(KEY) == VALUE for one in readers) / count


def contamination(cluster):
    """Return the share of attackers among the contacts nearest to the key."""
    bad = {one.id for one in cluster.attackers}
    found = cluster.honest[20].lookup(KEY)
    return sum(one.id in bad for one in found) / len(found)


@pytest.mark.slow
@pytest.mark.parametrize("k", [8, large(20)])
@SEEDS
def test_without_defenses_sybils_capture_all_k_slots_and_all_reads(k, seed):
    with attacked(seed, count=2 * k, k=k) as cluster:
        assert contamination(cluster) == 1.0
        assert reads(cluster) == 0.0


@pytest.mark.slow
@pytest.mark.parametrize("switch", [{"max_per_net": 1}, HARDENED])
@SEEDS
def test_subnet_limit_gives_one_machine_one_slot_and_reads_succeed(switch, seed):
    with attacked(seed, count=64, **switch) as cluster:
        assert contamination(cluster) <= 1 / 8
        assert reads(cluster) == 1.0


@pytest.mark.slow
def test_subnet_limit_fails_against_an_attacker_with_many_subnets():
    with attacked(7, count=16, machines=16, max_per_net=1) as cluster:
        assert contamination(cluster) == 1.0
        assert reads(cluster) == 0.0


# Each address can get one id in the eighth of the id space around the key, which holds
# n / 8 honest nodes. So m addresses capture m / (m + n / 8) of the slots, +-0.15 over
# six networks; a single network varies by about 1/7 from randomness.
@pytest.mark.slow
@pytest.mark.parametrize(("count", "machines"), [(8, 8), large(24, 24), large(56, 1)])
def test_under_bep_42_each_attacker_address_equals_eight_honest_nodes(count, machines):
    shares = []
    for seed in range(7, 13):
        with attacked(seed, count, machines, bep42="enforce") as cluster:
            shares.append(contamination(cluster))

    expected = count / (count + 64 / 8)
    assert sum(shares) / len(shares) == pytest.approx(expected, abs=0.15)


@pytest.mark.slow
@SEEDS
def test_address_bound_ids_stop_a_multi_subnet_eclipse(seed):
    with attacked(seed, count=16, machines=16, **HARDENED) as cluster:
        assert contamination(cluster) < 1.0
        assert reads(cluster) >= 0.95


@pytest.mark.slow
def test_reads_recover_after_attackers_leave_and_the_value_is_put_again():
    with attacked(7) as cluster:
        assert reads(cluster) == 0.0

        for one in cluster.attackers:
            one.stop()
        cluster.honest[3].put(VALUE)

        assert reads(cluster) == 1.0
