"""A backup can be restored into another cluster, and damage is reported."""

import pytest

from p2pkit import Cluster
from p2pkit.classroom.experiments import settled_cluster
from p2pkit.core import P2PError
from p2pkit.core.libraries import public_key
from p2pkit.protocols import AntiEntropy, Chord, Crdt, Dynamo, Kademlia, Storage
from p2pkit.systems.storage import experiments


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "other"), [(Storage, {"k": 3, "n": 5}), (Kademlia, {}), (Chord, {})]
)
def test_values_keep_their_keys_in_a_cluster_of_another_size(tmp_path, protocol, other):
    with settled_cluster(protocol, 8, 7) as old:
        values = experiments.fill(old, 20, 500)
        old.advance(1)
        old.kill(3)
        old.backup(tmp_path)

    with settled_cluster(protocol, 5, 8, **other) as new:
        new.restore(tmp_path)

        assert experiments.readable(new, values) == set(values)


def test_signed_items_are_restored_without_the_secret_key(tmp_path):
    with settled_cluster(Kademlia, 4, 7) as old, settled_cluster(Kademlia, 3, 8) as new:
        old[1].put_mutable(bytes(32), b"first")
        old[0].put_mutable(bytes(32), b"second")
        old.backup(tmp_path)

        new.restore(tmp_path)

        assert new[1].get_mutable(public_key(bytes(32))).value == b"second"


@pytest.mark.parametrize("merge", ["siblings", "last-writer"])
def test_restored_versions_never_overwrite_later_writes(tmp_path, merge):
    with settled_cluster(Dynamo, 3, 7, merge=merge) as old:
        old.advance(100)  # its clock is ahead of the next cluster's
        old[0].put(b"k", b"a", ())
        old[1].put(b"k", b"b", ())
        before = old[1].get(b"k")
        old.backup(tmp_path, nodes=1)

    with settled_cluster(Dynamo, 6, 7, merge=merge) as new:
        new.restore(tmp_path)
        assert new[5].get(b"k") == before

        new[0].put(b"k", b"c")
        new.restore(tmp_path)
        assert new[5].get(b"k").values == (b"c",)


def test_writes_of_two_runs_with_one_seed_become_siblings(tmp_path):
    with settled_cluster(Dynamo, 3, 7) as old, settled_cluster(Dynamo, 3, 7) as new:
        old[0].put(b"k", b"a")
        new[0].put(b"k", b"b")
        old.backup(tmp_path)

        new.restore(tmp_path)

        assert new[1].get(b"k").values == (b"a", b"b")


def test_a_counter_that_is_restored_twice_counts_once(tmp_path):
    with settled_cluster(Crdt, 4, 7) as old, settled_cluster(Crdt, 2, 7) as new:
        for node in old:
            node.increment(b"c", 10)
        old.backup(tmp_path)

        new.restore(tmp_path)
        new[1].increment(b"c")
        new.restore(tmp_path)
        new.advance(2)

        assert [node.count(b"c") for node in new] == [41, 41]


def test_other_protocols_restore_their_disks_node_by_node(tmp_path):
    with settled_cluster(AntiEntropy, 3, 7) as old:
        old[2].put(b"k", b"v")
        old.backup(tmp_path)

    with (
        settled_cluster(AntiEntropy, 4, 8) as new,
        settled_cluster(AntiEntropy, 2, 8) as small,
    ):
        new.restore(tmp_path)

        assert new[2].get(b"k") == (b"v",)
        with pytest.raises(P2PError, match="n02, which is not a node of this cluster"):
            small.restore(tmp_path)


def test_ring_of_another_seed_is_restored_in_place(tmp_path):
    def ring(**options):
        return Cluster(Chord, 3, carrier="virtual", converged=True, **options)

    with ring(seed=1) as saved:
        key = saved[0].put(b"hello")
        port = saved[0].address[1]
        ids = [node.id for node in saved]
        saved.backup(tmp_path)

    with ring(port=9) as other, pytest.raises(P2PError, match=f"with port={port},"):
        other.restore(tmp_path, in_place=True)
    with ring(seed=2) as other:
        other.restore(tmp_path, in_place=True)
        assert other.wait_ready()[1].get(key) == b"hello"
        assert [node.id for node in other] == ids


def test_single_fragment_can_only_be_restored_in_place(tmp_path):
    with settled_cluster(Storage, 4, 7) as cluster:
        key = cluster[0].put(b"value")
        cluster.backup(tmp_path, nodes=0)
        cluster.restart(range(3), keep_state=False)

        with pytest.raises(P2PError, match="fewer than 2 good fragments in the backup"):
            cluster.restore(tmp_path)
        cluster.restore(tmp_path, in_place=True)

        assert cluster[1].get(key) == b"value"


def test_backup_is_overwritten_only_on_request_and_keeps_other_files(tmp_path):
    (tmp_path / "mine.disk").write_text("mine")
    with settled_cluster(Dynamo, 3, 7) as cluster:
        cluster.backup(tmp_path)
        cluster[0].put(b"k", b"v")

        with pytest.raises(P2PError, match="overwrite=True"):
            cluster.backup(tmp_path)
        with pytest.raises(P2PError, match="cannot be written"):
            cluster.backup(tmp_path / "mine.disk")
        cluster.backup(tmp_path, nodes=0, overwrite=True)

    assert len(list(tmp_path.iterdir())) == 3
    assert (tmp_path / "mine.disk").read_text() == "mine"


@pytest.mark.parametrize(
    ("file", "old", "new", "said"),
    [
        ("*.disk", b"value", b"valve", "is damaged: to go on without n0"),
        ("*.json", b"{", b"", "is damaged"),
        ("*.json", b'"sha256": "', b'"sha256": "../', "is damaged"),
        ("*.json", b'"version": 1', b'"version": 3', "update p2pkit"),
        ("*.json", b"Dynamo", b"Storage", "holds data of Storage"),
    ],
)
def test_a_damaged_backup_is_refused_and_changes_nothing(
    tmp_path, file, old, new, said
):
    with (
        settled_cluster(Dynamo, 3, 7, w=3) as saved,
        settled_cluster(Dynamo, 3, 8) as cluster,
    ):
        saved[0].put(b"k", b"value")
        saved.backup(tmp_path)
        path = max(tmp_path.glob(file))
        path.write_bytes(path.read_bytes().replace(old, new))

        with pytest.raises(P2PError, match=said):
            cluster.restore(tmp_path)

        assert cluster[0].read(b"k") is None


WRITES = {
    "last writer": (Dynamo, {"merge": "last-writer"}, "put", "get", False),
    "register": (Crdt, {}, "write", "read", False),
    "set": (Crdt, {}, "add", "elements", False),
    "ring": (Chord, {}, "put", "get", True),
}


@pytest.mark.parametrize("store", WRITES)
def test_a_backup_that_could_undo_a_write_is_refused(tmp_path, store):
    protocol, settings, write, read, is_key_last = WRITES[store]

    def key(number):
        return number if is_key_last else b"%d" % number

    def put(cluster, number, value):
        args = (value, key(number)) if is_key_last else (key(number), value)
        cluster.call(0, write, args)
        cluster.advance(2)

    with settled_cluster(protocol, 3, 7, **settings) as old:
        old.advance(100)  # its clock is ahead of the next cluster's
        put(old, 1, b"a")
        if store == "set":
            old[0].remove(key(1), b"a")
            old.advance(2)
        saved = old.call(1, read, (key(1),))
        old.backup(tmp_path)
        old.restore(tmp_path)  # its own backup is no conflict

    with settled_cluster(protocol, 3, 7, **settings) as new:
        put(new, 1, b"a" if store == "set" else b"b")
        written = new.call(1, read, (key(1),))
        new.backup(tmp_path / "precaution")

        with pytest.raises(P2PError, match=r"could undo writes.*written 1 key"):
            new.restore(tmp_path)

        assert new.call(1, read, (key(1),)) == written != saved

    with settled_cluster(protocol, 3, 7, **settings) as new:
        put(new, 2, b"b")

        new.restore(tmp_path)

        assert new.call(1, read, (key(1),)) == saved
