"""An overwritten value stays overwritten, whoever joins, leaves or returns."""

import pytest

from p2pkit.faults import Constant, Uniform
from p2pkit.protocols import Chord

KEYS = [number << 155 for number in range(32)]


def put_all(node, value):
    for key in KEYS:
        node.put(value, key)


def get_all(cluster, index):
    calls = [(index, "get", (key,)) for key in KEYS]
    return cluster.call_many(calls, return_errors=True)


@pytest.mark.parametrize("replicas", [1, 3])
def test_overwrite_at_a_new_owner_beats_the_version_of_a_fast_clock(start, replicas):
    cluster = start(Chord, 4, replicas=replicas)
    for record in cluster.run.records:
        cluster.run.set_clock_rate(record, 2.0)
    cluster.advance(60)
    put_all(cluster[0], b"old")
    cluster.link(latency=Constant(0.03))  # so that the handover takes a while
    cluster.add(1)
    cluster.call_many([(4, "put", (b"new", key)) for key in KEYS])
    cluster.advance(300)
    assert get_all(cluster, 1) == [b"new"] * len(KEYS)


def test_concurrent_overwrites_all_succeed_and_leave_one_value(start):
    cluster = start(Chord, 6)
    cluster.link(latency=Uniform(0.001, 0.05))
    cluster.call_many([(i % 6, "put", (b"%d" % i, 5)) for i in range(30)])
    held = [one.inspect()["positions"][0]["items"].get(5) for one in cluster]
    assert len(set(held) - {None}) == 1
    assert len({node.get(5) for node in cluster}) == 1


@pytest.mark.slow
def test_chord_node_that_has_left_neither_reads_nor_writes(start):
    cluster = start(Chord, 4, seed=3)
    put_all(cluster[0], b"old")
    cluster[3].leave()
    cluster.add(20)  # the holders that it remembers get no more updates
    cluster.advance(40)
    put_all(cluster[0], b"new")
    puts = [(3, "put", (b"late", key)) for key in KEYS]
    for error in get_all(cluster, 3) + cluster.call_many(puts, return_errors=True):
        assert "call bootstrap" in str(error)
    assert get_all(cluster, 0) == [b"new"] * len(KEYS)


def test_chord_node_that_returns_does_not_serve_what_it_handed_over(start):
    cluster = start(Chord, 4, seed=3)
    put_all(cluster[0], b"old")
    cluster[3].leave()
    cluster.advance(30)
    put_all(cluster[0], b"new")
    cluster.link(latency=Constant(0.03))
    cluster[3].bootstrap([cluster[0].address])
    assert get_all(cluster, 3) == [b"new"] * len(KEYS)
