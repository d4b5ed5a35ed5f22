"""Gossip loses nothing silently: at capacities, after faults, and across restarts."""

import json
import random
import subprocess
import sys

import pytest
from msgspec import msgpack

from p2pkit import Cluster
from p2pkit import protocols as p
from p2pkit.core import Delivered, Dropped, LocalProtocolError, P2PError
from p2pkit.protocols.anti_entropy import VersionVectors
from p2pkit.protocols.anti_entropy import messages as m
from p2pkit.protocols.averaging.messages import Share
from tests.protocols.one_gossip_node import PEERS


def virtual(protocol, nodes, **settings):
    return Cluster(protocol, nodes, carrier="virtual", seed=5, **settings)


def remedies(cluster):
    return " ".join(one.event.remedy for one in cluster.trace.of(Dropped))


def receivers(cluster, message):
    return [
        one.node for one in cluster.trace.of(Delivered) if one.event.what == message
    ]


def write(rule, old, number, at_s):
    return rule.write(old, b"%d" % number, b"%08d" % number, at_s)


@pytest.mark.parametrize("seed", range(3))
def test_a_write_replaces_all_that_it_has_seen_however_many_writers(seed):
    rule, rng, standing = VersionVectors(16), random.Random(seed), ()
    for step in range(60):
        writers = rng.sample(range(200), rng.choice([1, 1, 3, 16]))
        # Clocks are up to a minute apart.
        new = [write(rule, standing, one, step + 60 * rng.random()) for one in writers]
        for version in rng.sample([*new, *standing], len(new) + len(standing)):
            standing = rule.merge(standing, version)

        assert set(standing) == set(new)
        assert all(len(one.clock) <= m.MAX_WRITERS for one in new)


def test_a_pruned_vector_keeps_a_later_concurrent_write_and_reports_the_rest():
    reports = []
    rule, standing = VersionVectors(2, reports.append), ()
    for number in range(50):
        standing = rule.merge(standing, write(rule, standing, number, number))
    standing = rule.merge(standing, write(rule, (), 99, 40.0))

    assert {one.value for one in standing} == {b"49", b"99"}
    assert {one.remedy for one in reports} == {"write each key from fewer nodes"}
    rule.merge(standing, write(rule, (), 98, 41.0))
    assert "max_siblings" in reports[-1].remedy


def test_the_largest_digest_fits_a_datagram():
    clock = tuple((b"%08d" % one, 2**62) for one in range(m.MAX_MERGED_WRITERS))
    key = bytes(m.MAX_KEY_BYTES)
    digest = m.Digest((m.BucketClocks(63, key, key, ((key, clock),)),))

    assert p.AntiEntropy.codec.decode(p.AntiEntropy.codec.encode(digest)) == digest


def test_a_backup_of_an_older_cluster_accepts_new_writes(tmp_path):
    with virtual(p.AntiEntropy, 3, round_s=10.0) as old:
        old.advance(600)
        old[0].put(b"k", b"old")
        old.advance(60)
        old.backup(tmp_path)
    with virtual(p.AntiEntropy, 3) as new:
        new.restore(tmp_path)
        new[1].put(b"k", b"new")
        new.advance(5)

        assert [node.get(b"k") for node in new] == [(b"new",)] * 3


@pytest.mark.slow
def test_each_write_by_p2pkit_call_replaces_the_last():
    kit = [sys.executable, "-m", "p2pkit"]
    command = [*kit, "node", "anti-entropy", "--listen", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as node:
        try:
            address = json.loads(node.stdout.readline())["listen"]
            call = [*kit, "call", "anti-entropy", "--bootstrap", address]
            for color in ("red", "green"):
                subprocess.run([*call, "put", "color", color], check=True)
                found = subprocess.check_output([*call, "get", "color"])
                assert json.loads(found) == [color]
        finally:
            node.terminate()


@pytest.mark.parametrize("mode", ["push", "pull", "push-pull"])
def test_a_burst_beyond_max_hot_spreads_even_after_a_restart(mode):
    with virtual(p.Rumor, 6, mode=mode, k=8, max_hot=4) as cluster:
        rumors = [cluster[1].publish(b"%d" % number) for number in range(30)]
        cluster.kill(1)
        cluster.restart(1)
        cluster.advance(30)

        assert all(node.knows(one) for node in cluster for one in rumors)
        assert not remedies(cluster)


def test_a_rumor_that_reaches_no_peer_is_reported():
    with virtual(p.Rumor, 3, max_rounds=5) as cluster:
        cluster[0].publish(b"heard")
        cluster[0].sync()
        assert not remedies(cluster)
        cluster.partition([[0], [1, 2]])
        cluster[0].publish(b"unheard")

        with pytest.raises(P2PError, match="no peer has confirmed"):
            cluster[0].sync()
        assert "max_rounds" in remedies(cluster)


@pytest.mark.parametrize(
    ("protocol", "verb", "args"),
    [(p.Rumor, "publish", [b"v"]), (p.AntiEntropy, "put", [b"k", b"v"])],
)
def test_leaving_with_unsent_data_is_reported_unless_synced(protocol, verb, args):
    with virtual(protocol, 3) as cluster:
        getattr(cluster[0], verb)(*args)
        cluster[0].sync()
        cluster.stop(0)
        assert not remedies(cluster)
        getattr(cluster[1], verb)(*[one + b"2" for one in args])
        cluster.stop(1)

        assert "sync()" in remedies(cluster)


def test_push_sum_stays_within_its_inputs_and_recovers_from_lost_weight():
    with virtual(p.PushSum, 4, epoch_rounds=60) as cluster:
        cluster[0].hold(8.0)
        with cluster.partition([[0], [1, 2, 3]]):
            cluster.advance(235)
            cluster[0].hold(12.0)
            assert all(0 <= node.estimate() <= 12 for node in cluster)
        cluster.advance(26)

        assert [node.estimate() for node in cluster] == pytest.approx([3.0] * 4)


def test_push_sum_reports_an_epoch_that_is_too_short():
    with virtual(p.PushSum, 16, topology="ring", epoch_rounds=30) as cluster:
        cluster[0].hold(16.0)
        cluster.advance(10)

        assert "epoch_rounds" in remedies(cluster)


@pytest.mark.parametrize("weight", [-1.0, 0.0, 1e-300])
def test_push_sum_rejects_impossible_weights(site, weight):
    one = site(p.PushSum)

    one.refuses(PEERS[0], Share(1.0, weight))

    assert one.node.inspect() == {"own": 0.0, "sum": 0.0, "weight": 1.0}


def test_push_sum_loads_a_state_without_epoch_or_weight(site):
    one = site(p.PushSum)

    one.node.restore(msgpack.encode((3.0, 0.0, 0.0)))

    assert one.node.estimate() == 3.0


def test_plumtree_refuses_a_topic_too_many_and_keeps_the_rest_over_a_restart():
    with virtual(p.Plumtree, 4, max_topics=2) as cluster:
        node = cluster.wait_ready()[1]
        node.subscribe("a")
        node.subscribe("b")
        with pytest.raises(LocalProtocolError, match="raise max_topics"):
            node.subscribe("c")
        node.unsubscribe("a")
        node.subscribe("c")
        cluster.restart(1)
        cluster.advance(5)
        sent = cluster[0].multicast("c", b"v"), cluster[0].broadcast(b"v")
        cluster.advance(5)

        assert receivers(cluster, sent[0]) == ["n01"]
        assert len(receivers(cluster, sent[1])) == 4


@pytest.mark.parametrize("protocol", [p.Direct, p.Gossipsub])
def test_a_publish_just_after_subscribing_reaches_all_or_is_reported(protocol):
    no_mesh = {"topology": "complete", "heartbeat_s": 1000.0}
    with virtual(protocol, 12, **({} if protocol is p.Direct else no_mesh)) as cluster:
        cluster.wait_ready()[9].publish("news", b"early")
        assert "subscribe first" in remedies(cluster)
        cluster[9].subscribe("news")
        for node in cluster:
            node.subscribe("news")
        cluster.advance(0.5)
        message = cluster[9].publish("news", b"v")
        cluster.advance(0.5)

        assert len(receivers(cluster, message)) == 12


@pytest.mark.parametrize("protocol", [p.HyParView, p.Plumtree])
def test_a_broadcast_without_neighbors_is_reported(protocol):
    with virtual(protocol, 2) as cluster:
        cluster.wait_ready()[0].broadcast(b"heard")
        assert not remedies(cluster)
        cluster.stop(1)
        cluster.advance(1)
        cluster[0].broadcast(b"unheard")

        assert "rejoined" in remedies(cluster)


@pytest.mark.parametrize("protocol", [p.Gnutella, p.CentralIndex])
def test_search_results_beyond_max_hits_are_reported(protocol):
    with virtual(protocol, 3, max_hits=2) as cluster:
        for name in ("old song", "old long song", "new song"):
            cluster.wait_ready()[1].share(name)
        cluster.advance(1)
        assert len(cluster[2].search("old", want=9)) == 2
        assert not remedies(cluster)
        cluster[2].search("song", want=9)

        assert "max_hits" in remedies(cluster)


@pytest.mark.parametrize(
    ("protocol", "settings", "calls", "remedy"),
    [
        (p.Rumor, {"memory": 1}, lambda one, x: one.publish(x), "memory"),
        (p.NaiveGossip, {"memory": 1}, lambda one, x: one.publish(x), "memory"),
        (p.Floodsub, {"memory": 1}, lambda one, x: one.publish("t", x), "memory"),
        (p.Gossipsub, {"keep_bytes": 1}, lambda one, x: one.publish("t", x), "keep_"),
    ],
)
def test_a_full_table_is_reported(protocol, settings, calls, remedy):
    with virtual(protocol, 2, **settings) as cluster:
        calls(cluster[0], b"a")
        assert remedy not in remedies(cluster)
        calls(cluster[0], b"b")

        assert remedy in remedies(cluster)


def test_a_replica_reports_the_keys_that_it_has_no_room_for():
    with virtual(p.AntiEntropy, 2, max_keys=1) as cluster:
        cluster[0].put(b"a", b"v")
        cluster[1].put(b"b", b"v")
        cluster.advance(1)

        assert "max_keys" in remedies(cluster)
