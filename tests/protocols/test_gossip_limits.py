"""Gossip loses nothing silently: at capacities, after faults, and across restarts."""

import json
import random
import subprocess
import sys

import msgspec
import pytest
from msgspec import msgpack

from p2pkit import Cluster
from p2pkit import protocols as p
from p2pkit.core import Delivered, Dropped, LocalProtocolError, P2PError
from p2pkit.faults import Link
from p2pkit.faults.link import Uniform
from p2pkit.protocols import AntiEntropy, PairwiseAveraging
from p2pkit.protocols.anti_entropy import VersionVectors
from p2pkit.protocols.anti_entropy import messages as m
from p2pkit.protocols.averaging.messages import Share
from p2pkit.protocols.swim.serf import UserEvent
from tests.protocols.clusters import warnings
from tests.protocols.one_gossip_node import PEERS
from tests.support.recorder import Recorder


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


@pytest.mark.sockets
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


@pytest.mark.parametrize("settings", [{}, {"feedback": False}, {"mode": "pull"}])
def test_sync_fails_until_a_peer_has_the_rumor(settings):
    with virtual(p.Rumor, 3, max_rounds=5, **settings) as cluster:
        with cluster.partition([[0], [1, 2]]):
            rumor = cluster[0].publish(b"v")
            for _ in range(3):
                with pytest.raises(P2PError, match="no peer has confirmed"):
                    cluster[0].sync()
                cluster.restart(0)
        cluster[0].sync()

        assert cluster[1].knows(rumor) or cluster[2].knows(rumor)


def test_publishing_again_restarts_only_an_unconfirmed_rumor():
    with virtual(p.Rumor, 2, max_rounds=5) as cluster:
        with cluster.partition([[0], [1]]):
            rumor = cluster[0].publish(b"v")
            cluster.advance(5)
        cluster[0].publish(b"v")
        cluster.advance(5)
        cluster[0].publish(b"v")

        assert cluster[1].knows(rumor)
        assert not cluster[0].inspect()["hot"]


def test_sync_reports_an_unconfirmed_rumor_that_was_forgotten():
    with virtual(p.Rumor, 2, memory=1) as cluster:
        cluster[0].publish(b"a")
        cluster[0].publish(b"b")

        with pytest.raises(P2PError, match="raise memory"):
            cluster[0].sync()


def serf_receivers(cluster, name):
    return sorted(x.node for x in cluster.trace.of(UserEvent) if x.event.name == name)


def test_serf_keeps_clocks_and_answers_and_catches_up_after_a_restart():
    with virtual(p.Serf, 3) as cluster:
        cluster.wait_ready()[1].publish("again")
        cluster[1].answer("version", b"2")
        cluster.advance(5)
        cluster.kill(1)
        cluster[0].publish("missed")
        cluster.advance(5)
        with cluster.partition([[1], [0, 2]]):
            cluster.restart(1)
            cluster[1].publish("again")
        cluster.advance(100)

        everyone = [node.name for node in cluster]
        assert serf_receivers(cluster, "again") == sorted(2 * everyone)
        assert serf_receivers(cluster, "missed") == everyone
        assert list(cluster[0].query("version").values()) == [b"2"]
        assert not remedies(cluster)


@pytest.mark.slow
@pytest.mark.parametrize(("events", "is_lossy"), [(400, False), (700, True)])
def test_serf_delivers_or_reports_the_events_of_a_partition(events, is_lossy):
    with virtual(p.Serf, 4) as cluster:
        with cluster.wait_ready().partition([[0, 1], [2, 3]]):
            cluster[0].publish("one")
            for _ in range(events):
                cluster[2].publish("many")
                cluster.advance(0.2)
        cluster.advance(200)

        assert len(serf_receivers(cluster, "one")) == 4
        assert (len(serf_receivers(cluster, "many")) < 4 * events) == is_lossy
        assert bool(remedies(cluster)) == is_lossy


def test_serf_reports_an_event_before_its_join_or_just_before_its_stop():
    with virtual(p.Serf, 3) as cluster:
        cluster.wait_ready()[2].publish("spread")
        cluster.advance(5)
        cluster.stop(2)
        assert not remedies(cluster)
        with cluster.partition([[0], [1]]):
            cluster.restart(1, keep_state=False)
            cluster[1].publish("early")
            cluster[0].publish("late")
            cluster.stop(0)

        assert "once the node has joined" in remedies(cluster)
        assert "keep it running" in remedies(cluster)


def test_a_write_under_a_fast_clock_does_not_shift_the_clock_at_a_restart():
    with virtual(p.AntiEntropy, 2, round_s=5.0) as cluster:
        cluster.wait_ready().at(0, "clock", 1, 100, lasts_s=5)
        cluster.advance(4)
        cluster[1].put(b"fast", b"v")
        cluster.advance(10)
        cluster.restart(1)
        cluster[1].put(b"right", b"v")
        cluster.advance(20)

        assert cluster[0].get(b"right") == (b"v",)


def test_all_clocks_agree_after_restoring_a_later_backup(tmp_path):
    with virtual(p.AntiEntropy, 3, round_s=5.0) as cluster:
        cluster.advance(500)
        cluster[0].put(b"old", b"v")
        cluster.backup(tmp_path)
    with virtual(p.AntiEntropy, 3) as cluster:
        cluster.restore(tmp_path)
        cluster.restart(1, keep_state=False)
        with cluster.partition([[0, 2], [1]]):
            cluster[0].put(b"k", b"first")
            cluster.advance(1)
            cluster[1].put(b"k", b"second")
        cluster.advance(5)

        assert {x.get(b"old") + x.get(b"k") for x in cluster} == {(b"v", b"second")}
        assert not remedies(cluster)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("topics", [5, 12])
def test_plumtree_evicts_the_trees_of_abandoned_topics(topics, seed):
    rng = random.Random(seed)
    with Cluster(p.Plumtree, 12, carrier="virtual", seed=seed, max_topics=4) as cluster:
        nodes = list(cluster.wait_ready())
        for number in range(30):
            topic, (sender, *some) = f"t{number % topics}", rng.sample(nodes, 3)
            for node in some:
                node.subscribe(topic)
            cluster.advance(1.5)
            message = sender.multicast(topic, b"v")
            cluster.advance(3)
            assert len(receivers(cluster, message)) == 2
            for node in some:
                node.unsubscribe(topic)

        assert not remedies(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [p.Floodsub, p.Gossipsub])
def test_a_message_travels_more_than_a_thousand_hops(protocol):
    line = [(one, one + 1) for one in range(1009)]
    with virtual(
        protocol, 1010, topology=line, link=Link(latency=Uniform(0.001, 0.002))
    ) as cluster:
        for node in cluster:
            node.subscribe("t")
        cluster.advance(2)
        message = cluster[0].publish("t", b"v")
        cluster.advance(3)

        assert len(receivers(cluster, message)) == 1010


@pytest.mark.parametrize(
    ("pause_s", "is_reported"), [(0.1, True), (0.6, True), (12, False)]
)
def test_push_sum_reports_inputs_that_change_too_often(pause_s, is_reported):
    with virtual(p.PushSum, 8) as cluster:
        for number in range(30):
            cluster[number % 3].hold(number + 1.0)
            cluster.advance(pause_s)

        assert ("hold()" in remedies(cluster)) == is_reported


def test_a_supernode_keeps_its_chosen_role_over_a_restart():
    with virtual(p.Supernodes, 6) as cluster:
        cluster.wait_ready()[5].take_role("bootstrap")
        cluster.restart(5)

        assert cluster[5].inspect()["role"] == "bootstrap"


@pytest.mark.parametrize(
    "name",
    [
        "AntiEntropy",
        "CentralIndex",
        "Cyclon",
        "Floodsub",
        "Gnutella",
        "HyParView",
        "PairwiseAveraging",
        "Plumtree",
        "PushSum",
        "Rumor",
        "Serf",
        "Supernodes",
        "Swim",
        "Vivaldi",
    ],
)
def test_truncated_state_is_refused(name):
    protocol = getattr(p, name)
    with virtual(protocol, 3) as cluster:
        saved = cluster.wait_ready()[1].save()

    with pytest.raises(LocalProtocolError, match="damaged"):
        protocol(Recorder(), protocol.Config()).restore(saved[:-1])


def test_a_join_that_a_kill_ends_is_no_failure(caplog):
    with virtual(p.Serf, 3) as cluster:
        cluster.wait_ready().kill(1)
        cluster.at(0.0001, "kill", 1)
        cluster.restart(1)

        assert cluster[1].state == "dead"
        assert "failed to join" not in caplog.text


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
