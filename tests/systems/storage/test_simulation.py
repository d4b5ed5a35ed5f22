"""Replication and erasure coding in virtual time: availability and repair cost."""

import random

import pytest

from p2pkit.classroom.experiments import settled_cluster
from p2pkit.core import Id, LocalProtocolError, RequestTimeout
from p2pkit.faults import Link
from p2pkit.protocols import Storage
from p2pkit.systems.storage import experiments
from p2pkit.systems.storage.fragments import fragments_left, placement
from p2pkit.systems.storage.protocol import Repaired


class Rotting(Storage):
    def rot(self):
        for key, one in self.disk.fragments.items():
            self.disk.fragments[key] = one.with_data(one.data[::-1])


@pytest.mark.parametrize("size", [0, 1, 65_535, 65_536, 65_537, 500_000])
def test_value_round_trips_over_an_unreliable_link(size):
    link = Link(loss=0.1, duplication=0.2, reordering=0.2)
    with settled_cluster(Storage, 6, 7, link=link) as cluster:
        value = random.Random(size).randbytes(size)

        key = cluster[0].put(value)

        assert cluster[1].put(value) == key
        assert sorted(placement(cluster)[key].values()) == [0, 1, 2, 3]
        assert {node.get(key) for node in cluster} == {value}
        assert cluster[2].get(Id(5)) is None


@pytest.mark.slow
@pytest.mark.parametrize(("k", "n", "exact"), [(1, 2, 0.99), (8, 16, 0.999994)])
def test_availability_is_within_3_standard_errors_of_the_closed_form(k, n, exact):
    with settled_cluster(Storage, 32, 7, k=k, n=n) as cluster:
        experiments.fill(cluster, 40, 16)

        share, error = experiments.sampled_unavailability(cluster, 0.1, 500_000)

    assert round(1 - experiments.unavailability(k, n, 0.1), 6) == exact
    assert abs(share - (1 - exact)) <= 3 * error < share / 2


@pytest.mark.parametrize(("k", "n"), [(1, 2), (4, 8)])
def test_k_fragments_suffice_before_an_outage_is_detected(k, n):
    with settled_cluster(Storage, 16, 7, k=k, n=n, repair_at=0) as cluster:
        values = experiments.fill(cluster, 30, 100)
        cluster.kill(range(8))
        enough = {key for key, left in fragments_left(cluster).items() if left >= k}

        assert experiments.readable(cluster, values) == enough != set()
        with pytest.raises(RequestTimeout, match="bring nodes back"):
            cluster[9].get(min(values.keys() - enough))


@pytest.mark.parametrize(("k", "n"), [(1, 3), (4, 8)])
def test_repair_restores_all_recoverable_values_at_near_minimal_cost(k, n):
    with settled_cluster(Storage, 24, 7, k=k, n=n) as cluster:
        found = experiments.outage(
            cluster, experiments.fill(cluster, 30, 64_000), kill=8
        )

    assert found.survived == found.survivable
    assert 1 <= found.repair_bytes / found.bound_bytes <= 1.1


def test_lazy_repair_waits_for_its_threshold():
    with settled_cluster(Storage, 10, 7, k=2, n=5, repair_at=3) as cluster:
        key, left = cluster[0].put(b"value"), []

        for holder in list(placement(cluster)[key])[:2]:
            cluster.kill(holder)
            cluster.advance(15)
            left.append(fragments_left(cluster)[key])

        assert left == [4, 5]
        assert [one.event for one in cluster.trace.of(Repaired)] == [
            Repaired(key, 3, 2)
        ]


def test_stalled_repair_resumes_when_a_node_joins():
    with settled_cluster(Storage, 4, 7) as cluster:
        key = cluster[0].put(b"value")
        cluster.kill(3)
        cluster.advance(15)

        cluster.add(1)
        cluster.advance(5)

        assert fragments_left(cluster)[key] == 4


def test_duplicate_fragment_is_replaced_by_a_missing_one():
    with settled_cluster(Storage, 5, 7) as cluster:
        key = cluster[0].put(b"value")
        first, second, *_ = placement(cluster)[key]
        cluster.kill(first)
        cluster.advance(15)
        cluster.restart(first)

        cluster.kill(second)
        cluster.advance(15)

        assert fragments_left(cluster)[key] == 4


def test_values_are_found_after_the_cluster_has_grown():
    with settled_cluster(Storage, 4, 7) as cluster:
        values = experiments.fill(cluster, 10, 100)

        cluster.add(20)

        assert experiments.readable(cluster, values) == set(values)


@pytest.mark.parametrize("k", [1, 3])
def test_retired_nodes_hand_their_fragments_off(k):
    with settled_cluster(Storage, 9, 7, k=k) as cluster:
        values = experiments.fill(cluster, 20, 100)

        for old in cluster[:5]:
            cluster[8].retire(old.address)
        cluster.advance(10)
        cluster.kill(range(5))

        assert fragments_left(cluster) == dict.fromkeys(values, 4)


def test_a_put_that_reached_only_w_nodes_is_completed():
    with settled_cluster(Storage, 4, 7, w=2) as cluster:
        with cluster.partition([[0, 1], [2, 3]]):
            cluster.advance(10)
            key = cluster[0].put(b"value")
        cluster.advance(10)

        assert fragments_left(cluster)[key] == 4


def test_corrupt_fragments_are_skipped_and_replaced():
    with settled_cluster(Rotting, 4, 7, audit_s=10.0) as cluster:
        values = experiments.fill(cluster, 8, 100)

        for pair in (cluster[:2], cluster[2:]):
            for node in pair:
                node.rot()
            assert experiments.readable(cluster, values) == set(values)
            cluster.advance(30)


def test_put_fails_unless_w_fragments_are_stored():
    with settled_cluster(Storage, 3, 7, w=3, capacity_bytes=1000) as cluster:
        key = cluster[0].put(bytes(1000))

        with pytest.raises(RequestTimeout, match="only 0 of 3 fragments"):
            cluster[0].put(bytes(1001))
        assert cluster[1].get(key) == bytes(1000)


@pytest.mark.parametrize("wrong", [{"k": 5}, {"n": 300}, {"w": 1}, {"repair_at": 4}])
def test_rejects_invalid_settings(wrong):
    with pytest.raises(LocalProtocolError, match=str(*wrong.values())):
        Storage.Config.of(**wrong)
