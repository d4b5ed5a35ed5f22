"""The replicated stores keep their guarantees; each weaker setting violates one."""

from contextlib import suppress

import pytest

from p2pkit.classroom.experiments import settled_cluster
from p2pkit.core import LocalProtocolError, RequestTimeout
from p2pkit.harness.zoo import BUGS, WHOLE, without
from p2pkit.protocols import Crdt, Dynamo, Storage
from p2pkit.systems.storage.trial import CRDTS, register_trial, replicas_agree
from tests.support.sizes import large, thorough

STORES = "crdt", "dynamo", "dynamo-register", "storage"
NO_REPAIR = {"read_repair": "off", "handoff": False, "sync_rounds": 0}
MERGES = "siblings", "last-writer"
SEEDS = pytest.mark.parametrize("seeds", [4, large(100)])


def holders(cluster, key, value):
    held = {node.name: node.inspect()["data"] for node in cluster.alive}
    return [name for name, data in held.items() if data.get(key.hex()) == [value]]


def assert_holds(trial, seeds):
    for seed in range(seeds):
        played = trial.play(seed)
        assert played.holds, played
        assert any(one.outcome == "ok" for one in played.history)


def assert_is_caught(trial):
    wrong = next((w for seed in range(200) if (w := trial.play(seed).wrong)), None)
    assert wrong
    assert wrong[0].claim != "no node crashes"


@pytest.mark.slow
@SEEDS
@pytest.mark.parametrize("merge", MERGES)
@pytest.mark.parametrize(("n", "r", "w"), [(3, 2, 2), (3, 1, 3), (3, 3, 1), (5, 2, 4)])
def test_overlapping_quorums_miss_no_acknowledged_write(n, r, w, merge, seeds):
    trial = register_trial("last_write", "read_your_writes", n=n, r=r, w=w, merge=merge)

    assert_holds(trial, seeds)


@pytest.mark.slow
@pytest.mark.parametrize(("n", "r", "w"), [(3, 1, 1), (3, 1, 2), (3, 2, 1), (4, 2, 2)])
def test_non_overlapping_quorums_are_caught_reading_stale_values(n, r, w):
    assert_is_caught(register_trial("last_write", n=n, r=r, w=w))


@pytest.mark.slow
@pytest.mark.parametrize("store", STORES)
def test_store_passes_its_fault_injection_trial(store):
    assert_holds(WHOLE[store], 5)


@pytest.mark.slow
@pytest.mark.parametrize(("store", "bug"), [(s, b) for s in STORES for b in BUGS[s]])
def test_a_store_without_a_safeguard_is_caught(store, bug):
    assert_is_caught(without(store, bug))


@thorough
@pytest.mark.timeout(600)
def test_crdts_converge_over_gossip_in_1000_runs():
    assert_holds(CRDTS, 1000)


def test_writes_with_the_same_context_are_siblings_even_on_one_node():
    with settled_cluster(Dynamo, 5, 7) as cluster:
        node = cluster[0]
        node.put(b"k", b"old")
        context = node.get(b"k").context

        node.put(b"k", b"a", context)
        node.put(b"k", b"b", context)
        node.delete(b"k", context)

        assert cluster[1].get(b"k").values == (b"a", b"b")
        node.delete(b"k")
        assert cluster[2].get(b"k").values == ()


def test_vector_clock_size_is_bounded_by_the_replica_count():
    with settled_cluster(Dynamo, 12, 7) as cluster:
        for node in cluster:
            node.put(b"k", node.name)

        found = cluster[0].get(b"k")

    assert found.values == (b"n11",)
    assert len(found.context) <= 3


@pytest.mark.parametrize(
    "way", [{}, {"read_repair": "background"}, {"handoff": True}, {"sync_rounds": 2}]
)
def test_each_repair_mechanism_alone_updates_a_stale_replica(way):
    with settled_cluster(Dynamo, 5, 7, **NO_REPAIR | way) as cluster:
        cluster[0].put(b"k", b"old")
        cluster.advance(1)
        homes = holders(cluster, b"k", b"old")
        cluster.kill(homes[0])
        cluster[homes[1]].put(b"k", b"new")
        cluster.advance(10)

        cluster.restart(homes[0])
        cluster[homes[1]].get(b"k")
        cluster.advance(10)

        assert holders(cluster, b"k", b"new") == (homes if way else homes[1:])


@pytest.mark.slow
def test_merkle_trees_fetch_only_the_key_that_differs():
    with settled_cluster(Dynamo, 3, 7) as cluster:
        cluster.call_many([(0, "put", (b"%d" % i, b"old")) for i in range(500)])
        cluster.advance(1)
        cluster.kill(2)
        cluster[0].put(b"7", b"new")
        cluster.advance(10)
        before = cluster[2].counters.sent["Compare"].messages

        cluster.restart(2)
        cluster.wait_until(lambda _: "n02" in holders(cluster, b"7", b"new"))

        sent = cluster[2].counters.sent
        assert (sent["Compare"].messages - before, sent["Read"].messages) == (4, 1)


def test_keys_survive_replacing_all_nodes():
    with settled_cluster(Dynamo, 3, 7) as cluster:
        keys = [b"%d" % i for i in range(20)]
        cluster.call_many([(0, "put", (key, key)) for key in keys])

        cluster.add(4)
        for old in cluster[:3]:
            cluster[3].retire(old.address)

        assert replicas_agree(cluster)
        cluster.kill(range(3))
        assert [cluster[4].read(key) for key in keys] == keys


@pytest.mark.parametrize(("n", "r", "w"), [(3, 2, 2), (3, 1, 3), (1, 1, 1)])
@pytest.mark.parametrize("added", [1, 3, 9])
def test_every_key_can_be_read_right_after_nodes_are_added(added, n, r, w):
    keys = [f"key{number}" for number in range(40)]
    with settled_cluster(Dynamo, 3, added, n=n, r=r, w=w) as cluster:
        for key in keys:
            cluster[0].put(key, key)
        cluster.add(added)

        for number, key in enumerate(keys):
            assert cluster[number % len(cluster)].read(key) == key.encode()


def test_new_replicas_deny_no_key_while_its_holders_are_down():
    with settled_cluster(Dynamo, 3, 1, n=1, r=1, w=1) as cluster:
        keys = [f"key{number}" for number in range(20)]
        for key in keys:
            cluster[0].put(key, key)
        cluster.kill([2])
        cluster.advance(10)
        cluster.add(3)
        cluster.advance(10)

        for key in keys:
            with suppress(RequestTimeout):
                assert cluster[0].read(key) == key.encode()

        cluster.restart([2])
        cluster.advance(10)
        assert [cluster[0].read(key).decode() for key in keys] == keys


def test_wiped_replica_does_not_reuse_its_old_writer_id():
    with settled_cluster(Dynamo, 3, 7, read_first=False) as cluster:
        cluster[0].put(b"k", b"a")

        cluster.restart(0, keep_state=False)
        cluster[0].put(b"k", b"b")

        assert cluster[1].get(b"k").values == (b"a", b"b")


def test_key_at_the_sibling_limit_rejects_more_and_loses_none():
    with settled_cluster(Dynamo, 3, 7) as cluster:
        values = tuple(bytes([i]) * 8192 for i in range(7))
        for value in values:
            cluster[0].put(b"k", value, ())

        with pytest.raises(RequestTimeout, match="siblings"):
            cluster[0].put(b"k", bytes(8192), ())

        assert cluster[1].get(b"k").values == values
        cluster[1].put(b"k", b"one")
        assert cluster[2].get(b"k").values == (b"one",)


@pytest.mark.parametrize(
    ("protocol", "verb", "args", "said"),
    [
        (Dynamo, "put", (b"k", 5), "bytes or text"),
        (Dynamo, "put", (b"k", bytes(8193)), "at most 8,192"),
        (Dynamo, "put", (b"k", b"v", "clock"), "not a valid context"),
        (Dynamo, "get", (None,), "bytes or text"),
        (Dynamo, "retire", ([3],), "address must be a peer"),
        (Storage, "get", ("key",), "key must be an id"),
        (Storage, "put", (None,), "bytes or text"),
        (Crdt, "increment", (b"c", 0.5), "by must be an integer"),
        (Crdt, "increment", (b"c", 2**70), "smaller numbers"),
        (Crdt, "add", (b"s", bytes(257)), "at most 256"),
        (Crdt, "merge", (3,), "entries must be a list"),
    ],
)
def test_invalid_call_is_rejected_without_crashing_the_node(protocol, verb, args, said):
    with settled_cluster(protocol, 4, 7) as cluster:
        with pytest.raises(LocalProtocolError, match=said):
            cluster.call(0, verb, args)

        assert len(cluster.alive) == 4
