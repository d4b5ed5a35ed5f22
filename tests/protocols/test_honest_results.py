"""Results that once looked like a success: stale writes, cut searches, restarts."""

import msgspec
import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    Delivered,
    Dropped,
    LocalProtocolError,
    PeerUnreachable,
)
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.faults import Constant, Uniform
from p2pkit.protocols import (
    AntiEntropy,
    CentralIndex,
    Chord,
    Direct,
    Floodsub,
    Gnutella,
    Gossipsub,
    Kademlia,
    PairwiseAveraging,
    Supernodes,
)
from tests.support.recorder import Recorder

SECRET = b"s" * 32


@pytest.fixture
def start():
    clusters = []

    def start(protocol, nodes, seed=1, **options):
        clusters.append(
            Cluster(protocol, nodes, carrier="virtual", seed=seed, **options)
        )
        clusters[-1].wait_ready()
        return clusters[-1]

    yield start
    for cluster in clusters:
        cluster.close()


def warnings(cluster):
    return [one.event.what for one in cluster.trace.of(Dropped)]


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


def test_put_after_leave_warns_that_it_will_expire(start):
    cluster = start(Kademlia, 6)
    cluster[3].leave()
    cluster[3].put(b"a")
    assert "will expire" in warnings(cluster)[0]


@pytest.mark.parametrize(
    ("protocol", "rule"),
    [
        (Gnutella, "flood"),
        (Gnutella, "ring"),
        (Gnutella, "walk"),
        (Supernodes, "dynamic"),
    ],
)
def test_search_over_cut_links_fails(start, protocol, rule):
    cluster = start(protocol, 6)
    assert cluster[1].search("song", rule) == []
    cluster.partition([[1], [0, 2, 3, 4, 5]])
    with pytest.raises(PeerUnreachable):
        cluster[1].search("song", rule)


def test_many_empty_searches_at_once_keep_the_links(start):
    cluster = start(Gnutella, 3)
    searches = [cluster.begin(1, "search", "song") for _ in range(100)]
    cluster.advance(10)
    assert [one.result() for one in searches] == [[]] * 100
    assert not cluster[1].counters.rejected


def test_search_rejects_a_ttl_of_zero(start):
    with pytest.raises(LocalProtocolError, match="ttl=0"):
        start(Gnutella, 2)[0].search("song", ttl=0)


def test_bootstrap_of_a_logged_in_peer_ends(start):
    cluster = start(CentralIndex, 3)
    assert cluster[1].bootstrap([0]) == cluster[1].bootstrap([]) == 1


@pytest.mark.parametrize("protocol", [Floodsub, Gossipsub, Direct])
def test_publishing_right_after_a_restart_reaches_all(start, protocol):
    cluster = start(protocol, 10)
    for node in cluster:
        node.subscribe("t")
    cluster.advance(5)
    for index in range(3):
        cluster.restart(index)
        cluster[index].publish("t", b"x")
        cluster.advance(6)
    assert len(cluster.trace.of(Delivered)) == 30
    assert not warnings(cluster)


def test_direct_explains_why_it_cannot_grow(start):
    with pytest.raises(ClusterError, match="Direct has a topology by default"):
        start(Direct, 3).add(1)


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
def test_failing_callback_warns_and_the_node_lives(carrier, caplog):
    with Cluster(Chord, 3, carrier=carrier, seed=1) as cluster:
        for node in cluster:
            node.find(5, lambda _: 1 / 0)
        cluster.wait_until(lambda _: len(warnings(cluster)) == 3)
        assert len(cluster.alive) == 3
    assert "ZeroDivisionError" in caplog.text


def test_unsent_write_is_still_reported_after_a_restart(start):
    cluster = start(AntiEntropy, 3)
    cluster.partition([[0], [1, 2]])
    cluster[0].put(b"key", b"value")
    cluster.kill(0)
    cluster.restart(0)
    cluster.stop(0)
    assert "before it had sent them" in warnings(cluster)[0]


@pytest.mark.parametrize("protocol", [AntiEntropy, PairwiseAveraging])
def test_state_without_the_newer_fields_still_loads(start, protocol):
    node = start(protocol, 2)[0]
    old = msgspec.msgpack.encode(msgspec.msgpack.decode(node.save())[:2])
    protocol(Recorder(), protocol.Config()).restore(old)


def test_restart_during_an_exchange_keeps_the_mean(start):
    cluster = start(PairwiseAveraging, 6)
    cluster.link(latency=Constant(0.04))
    for index, node in enumerate(cluster):
        node.hold(10 * index)
    for index in range(12):
        cluster.advance(0.07)
        cluster.restart(index % 6)
    cluster.advance(20)
    assert cluster[0].estimate() == pytest.approx(25)
    assert not warnings(cluster)
    cluster.restart(0, keep_state=False)
    assert "shifts the mean" in warnings(cluster)[0]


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


@pytest.mark.parametrize(("down_s", "found"), [(60, b"value"), (120, None)])
def test_value_ages_while_its_holder_is_down(start, down_s, found):
    cluster = start(Kademlia, 4, item_expire_s=100)
    key = cluster[0].put(b"value")
    cluster.kill([0, 1])
    cluster.advance(down_s)
    cluster.restart(1)
    assert [node.get(key) for node in cluster.alive] == [found] * 3
    cluster.advance(50)
    assert [node.get(key) for node in cluster.alive] == [None] * 3


def test_kademlia_state_without_a_date_keeps_its_ages(start):
    node = start(Kademlia, 2)[0]
    key = node.put(b"value")
    state = bdecode(node.save())
    del state[b"saved_s"]
    restored = Kademlia(Recorder())
    restored.restore(bencode(state))
    assert restored.inspect()["items"] == [key]


@pytest.mark.parametrize("protocol", [Gnutella, Supernodes])
@pytest.mark.parametrize("keep_state", [True, False])
def test_old_hit_never_fetches_another_file(start, protocol, keep_state):
    cluster = start(protocol, 4)
    old = cluster[1].share("song", b"aaaa")
    cluster.advance(10)
    [hit] = cluster[0].search("song")
    cluster[1].unshare(old)
    cluster.restart(1, keep_state=keep_state)
    cluster.advance(5)
    new = cluster[1].share("song", b"bbbb")
    assert new == (old + 1 if keep_state else old)

    cause = "404" if keep_state else "another SHA-1"
    calls = [(0, "fetch", (hit,)), (0, "fetch", (hit, 0, 2))]
    for _ in range(2):
        for error in cluster.call_many(calls, return_errors=True):
            assert cause in str(error)
    cluster.advance(10)
    hits = cluster[0].search("song")
    assert cluster.call_many([(0, "fetch", (hits[0],))] * 2) == [b"bbbb"] * 2


def test_gnutella_state_without_the_next_number_still_loads():
    old = {"hosts": b"", "peers": [], "files": [(7, "song", b"a")]}
    node = Gnutella(Recorder())
    node.restore(msgspec.msgpack.encode(old))
    assert node.share("other") == 8
