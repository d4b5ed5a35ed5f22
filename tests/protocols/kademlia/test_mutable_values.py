"""Mutable values: stale writes, conflicts and forks are reported."""

import pytest

from p2pkit.core import PeerUnreachable
from p2pkit.protocols import Kademlia
from tests.protocols.clusters import warnings

SECRET = b"s" * 32


@pytest.mark.parametrize("salt", [b"", b"salt"])
@pytest.mark.parametrize("seq", [2, 5])
def test_stale_write_fails_although_a_close_node_lacks_the_key(start, seq, salt):
    cluster = start(Kademlia, 12)
    key = cluster[0].put_mutable(SECRET, b"new", salt, seq=5)
    cluster.kill([i for i in range(12) if key in cluster[i].inspect()["items"]][-1])
    cluster.advance(20)
    for node in cluster.alive[:4]:
        with pytest.raises(PeerUnreachable, match="hold seq 5"):
            node.put_mutable(SECRET, b"other", salt, seq=seq)


def test_concurrent_writes_with_one_seq_report_the_conflict(start):
    cluster = start(Kademlia, 20)
    calls = [(3, "put_mutable", (SECRET, value)) for value in (b"A", b"B")]
    key, error = cluster.call_many(calls, return_errors=True)
    assert "seq" in str(error)
    assert cluster[9].get(key) == b"A"


def test_read_of_a_fork_warns_and_the_next_write_resolves_it(start):
    cluster = start(Kademlia, 12)
    key = cluster[0].put_mutable(SECRET, b"first")
    cluster.partition([range(6), range(6, 12)])
    cluster[0].put_mutable(SECRET, b"A")
    cluster[7].put_mutable(SECRET, b"B")
    cluster.heal()
    cluster.advance(300)
    assert cluster[2].get(key) in (b"A", b"B")
    assert "same seq" in warnings(cluster)[0]
    cluster[2].put_mutable(SECRET, b"C")
    assert {node.get(key) for node in cluster} == {b"C"}


@pytest.mark.slow
def test_superseded_value_does_not_return_when_the_newer_one_expires(start):
    cluster = start(Kademlia, 4)
    key = cluster[0].put_mutable(SECRET, b"old")
    cluster[1].put_mutable(SECRET, b"new")
    cluster.kill(1)
    cluster.advance(4 * 3600)
    assert cluster[2].get(key) is None
