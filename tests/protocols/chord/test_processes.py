"""Chord over real sockets: concurrent joins and crashes, and lookups at scale."""

import random

import pytest

from p2pkit import Cluster
from p2pkit.observe import check
from p2pkit.protocols import Chord
from tests.support.sizes import large, thorough

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.timeout(120),  # dozens of processes start, and timers are real
]


@thorough
def test_ring_survives_concurrent_joins_and_mass_failure() -> None:
    rng = random.Random(7)
    with Cluster(
        Chord, nodes=24, processes=24, seed=7, stabilize_s=1.0, replicate_s=2.0
    ) as cluster:
        cluster.wait_ready()
        cluster.add(8)
        cluster.wait_ready()
        keys = [cluster[i % 32].put(f"value {i}".encode()) for i in range(60)]
        cluster.wait_until(check.replicas, timeout_s=60)
        holders = {int(key): _holders(cluster, key) for key in keys}
        for index in rng.sample(range(32), 10):
            if cluster[index].state == "alive":  # two nodes may share a process
                cluster.kill(index)
        gone = {node.name for node in cluster if node.state == "dead"}
        kept = [key for key in keys if not holders[int(key)] <= gone]

        cluster.wait_ready()
        cluster.wait_until(lambda one: check.replicas(one, among=kept), timeout_s=60)

        assert check.ring(cluster), check.ring(cluster)
        assert check.appendages(cluster)
        node = cluster.alive[0]
        values = {key: node.get(key) for key in kept}
        assert values == {key: f"value {keys.index(key)}".encode() for key in kept}


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "lookups"), [(50, 250), large(200, 1000)])
def test_all_lookups_are_correct_across_four_processes(
    nodes: int, lookups: int
) -> None:
    rng = random.Random(7)
    with Cluster(Chord, nodes=nodes, processes=4, seed=7) as cluster:
        cluster.wait_ready()
        keys = [rng.getrandbits(160) for _ in range(lookups)]
        calls = [(rng.randrange(nodes), "lookup", (key,)) for key in keys]
        found = cluster.call_many(calls, in_flight=32)

        ids = sorted(node.id for node in cluster)
        wanted = [next((one for one in ids if one >= key), ids[0]) for key in keys]
        assert [contact.id for contact in found] == wanted


@pytest.mark.slow
def test_restarted_node_keeps_its_id_and_values() -> None:
    with Cluster(Chord, nodes=8, processes=4, seed=7, replicas=1) as cluster:
        cluster.wait_ready()
        key = cluster[1].put(b"value")
        owner = next(iter(_holders(cluster, key)))
        index = next(i for i, node in enumerate(cluster) if node.name == owner)
        before = cluster[index].id

        cluster.stop(index)
        cluster.restart(index)
        cluster.wait_ready()

        assert cluster[index].id == before
        assert cluster[(index + 1) % 8].get(key) == b"value"


@thorough
def test_rings_merge_automatically_after_a_partition() -> None:
    with Cluster(
        Chord, nodes=16, processes=4, seed=7, lookup="recursive",
        virtual_nodes=2, stabilize_s=0.5, seek_s=0.5, replicate_s=1.0,
        cluster_timeout_s=30.0,
    ) as cluster:  # fmt: skip
        cluster.wait_ready()
        with cluster.partition([range(8), range(8, 16)]):
            cluster.wait_until(_has_two_cycles, timeout_s=40)
            key = cluster[2].put(b"parted")

        cluster.wait_until(check.ring, timeout_s=40)
        cluster.wait_until(check.replicas, timeout_s=40)

        assert check.appendages(cluster)
        assert cluster[13].get(key) == b"parted"


def _has_two_cycles(cluster: Cluster) -> bool:
    """Return whether each half is a ring; a put may fail while they still repair."""
    nodes = cluster.snapshot().nodes
    side = {node.address: index < 8 for index, node in enumerate(nodes)}
    is_apart = all(
        side[edge.to.address] == side[node.address]
        for node in nodes
        for edge in node.edges
        if edge.kind != "finger"
    )
    return is_apart and check.appendages(cluster).evidence["cycles"] == 2


def _holders(cluster: Cluster, key: int) -> set[str]:
    return {
        node.name
        for node in cluster.snapshot(details=True).alive
        for place in (node.details or {})["positions"]
        if int(key) in place["items"]
    }
