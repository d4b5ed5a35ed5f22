"""One gossipsub node, with the test as its neighbors: the specification's rules."""

import msgspec
import pytest

from p2pkit.core import Delivered, RemoteProtocolError, message_id
from p2pkit.protocols import GossipsubConfig
from p2pkit.protocols.pubsub import messages as m
from tests.protocols.pubsub.one_node import Bench, publish
from tests.support.membership import address

UNKNOWN_ID = bytes(16)


def test_the_defaults_are_those_of_the_specification():
    config = GossipsubConfig()

    assert (config.d, config.d_low, config.d_high, config.d_lazy) == (6, 4, 12, 6)
    assert (config.d_score, config.d_out, config.gossip_factor) == (4, 2, 0.25)
    assert (config.heartbeat_s, config.history, config.history_gossip) == (1, 5, 3)
    assert (config.seen_s, config.fanout_s, config.backoff_s) == (120, 60, 60)
    assert (config.unsubscribe_backoff_s, config.max_ihave_ids) == (10, 5000)


def test_heartbeat_grafts_undersized_mesh_up_to_d():
    bench = Bench(peers=10)

    bench.beat()

    assert len(bench.mesh) == 6
    assert len(bench.sent(m.Graft)) == 6


def test_heartbeat_prunes_oversized_mesh_down_to_d():
    bench = Bench(peers=13)
    bench.node.mesh.config = msgspec.structs.replace(bench.node.config, d_high=20)
    for stream in bench.streams_of:
        bench.deliver(stream, m.Graft("t"))
    bench.node.mesh.config = bench.node.config

    bench.beat()

    assert len(bench.mesh) == 6
    assert len(bench.sent(m.Prune)) == 7


def test_a_full_mesh_answers_a_graft_with_a_prune_and_a_backoff():
    bench = Bench(peers=13)

    for stream in bench.streams_of:
        bench.deliver(stream, m.Graft("t"))

    assert len(bench.mesh) == 12
    assert bench.sent(m.Prune) == [(bench.streams_of[-1], m.Prune("t", 60.0))]


def test_graft_for_unsubscribed_topic_is_ignored():
    bench = Bench()

    bench.deliver(bench.streams_of[0], m.Graft("other"))

    assert bench.ctx.sent == []


def test_repeated_graft_adds_one_link():
    bench = Bench()

    for _ in range(2):
        bench.deliver(bench.streams_of[0], m.Graft("t"))

    assert list(bench.mesh) == [address(1)]


def test_peer_that_pruned_us_is_not_grafted_during_backoff():
    bench = Bench(peers=1)
    bench.deliver(bench.streams_of[0], m.Prune("t", 30.0))

    bench.beat(29)
    assert bench.sent(m.Graft) == []
    bench.beat(2)

    assert bench.sent(m.Graft) == [(bench.streams_of[0], m.Graft("t"))]


def test_graft_during_backoff_is_rejected_with_a_prune():
    bench = Bench(peers=1)
    bench.deliver(bench.streams_of[0], m.Prune("t", 30.0))

    with pytest.raises(RemoteProtocolError, match="graft during backoff"):
        bench.deliver(bench.streams_of[0], m.Graft("t"))

    assert bench.sent(m.Prune) == [(bench.streams_of[0], m.Prune("t", 60.0))]
    assert not bench.mesh


def test_leaving_a_topic_prunes_its_mesh_for_ten_seconds():
    bench = Bench(peers=2)
    for stream in bench.streams_of:
        bench.deliver(stream, m.Graft("t"))

    bench.node.unsubscribe("t")

    assert [one for _, one in bench.sent(m.Prune)] == [m.Prune("t", 10.0)] * 2


def test_messages_go_to_the_mesh_and_ihave_to_some_other_peers():
    bench = Bench(peers=10, d_lazy=2)
    for stream in bench.streams_of[:4]:
        bench.deliver(stream, m.Graft("t"))

    bench.deliver(bench.streams_of[0], publish(1))
    assert {to for to, _ in bench.sent(m.Publish)} == set(bench.streams_of[1:4])
    bench.beat()

    ihaves = bench.sent(m.IHave)
    assert len(ihaves) == 2
    assert not {to for to, _ in ihaves} & set(bench.streams_of[:4])
    assert ihaves[0][1].ids == (message_id("t", b"\1", b"news"),)


def test_ids_are_gossiped_for_three_heartbeats_and_cached_for_five():
    bench = Bench(peers=10, d=1, d_low=1)
    number = message_id("t", b"\1", b"news")
    bench.deliver(bench.streams_of[0], publish(1))
    bench.ctx.take_all()

    ihaves = []
    for _ in range(5):
        bench.beat()
        ihaves.append(bool(bench.sent(m.IHave)))
        bench.ctx.take_all()
    assert ihaves == [True, True, True, False, False]
    bench.deliver(bench.streams_of[5], m.IWant((number,)))

    assert bench.sent(m.Publish) == []


def test_unknown_announced_id_is_requested_once():
    bench = Bench(peers=2)
    number = message_id("t", b"\1", b"news")

    for stream in bench.streams_of:
        bench.deliver(stream, m.IHave("t", (number, number)))

    assert bench.sent(m.IWant) == [(bench.streams_of[0], m.IWant((number,)))]


def test_announcements_are_limited_to_ten_per_heartbeat():
    bench = Bench(peers=1)
    for _ in range(10):
        bench.deliver(bench.streams_of[0], m.IHave("t", (UNKNOWN_ID,)))

    with pytest.raises(RemoteProtocolError, match="too many announcements"):
        bench.deliver(bench.streams_of[0], m.IHave("t", (UNKNOWN_ID,)))


def test_iwant_for_one_message_is_served_at_most_three_times():
    bench = Bench(peers=2)
    number = message_id("t", b"\1", b"news")
    bench.deliver(bench.streams_of[0], publish(1))
    bench.ctx.take_all()

    for _ in range(3):
        bench.deliver(bench.streams_of[1], m.IWant((number, number)))
    with pytest.raises(RemoteProtocolError, match="message requested too often"):
        bench.deliver(bench.streams_of[1], m.IWant((number,)))

    assert len(bench.sent(m.Publish)) == 3


def test_a_fetched_message_counts_the_links_that_it_has_crossed():
    bench = Bench(peers=2)
    own = bench.node.publish("t", b"ours")
    bench.deliver(bench.streams_of[0], publish(1, hops=3))
    relayed = message_id("t", b"\1", b"news")
    bench.ctx.take_all()

    bench.deliver(bench.streams_of[1], m.IWant((own, relayed)))

    assert [message.hops for _, message in bench.sent(m.Publish)] == [1, 4]


def test_unsubscribed_node_publishes_to_a_fanout():
    bench = Bench(peers=10)
    for stream in bench.streams_of:
        bench.deliver(stream, m.Subscriptions(add=("other",)))

    bench.node.publish("other", b"news")
    first = {to for to, _ in bench.sent(m.Publish)}
    bench.node.publish("other", b"more")

    assert len(first) == 6
    assert {to for to, _ in bench.sent(m.Publish)} == first
    bench.beat(62)
    assert bench.node.mesh.fanout == {}


def test_duplicate_messages_are_suppressed_for_120_seconds():
    bench = Bench(peers=2)
    for stream in bench.streams_of:
        bench.deliver(stream, publish(1))
    assert sum(isinstance(e, Delivered) for e in bench.ctx.events) == 1

    bench.ctx.advance(121)
    bench.deliver(bench.streams_of[0], publish(1))

    assert sum(isinstance(e, Delivered) for e in bench.ctx.events) == 2


def test_topics_of_a_peer_are_bounded_and_repeats_change_nothing():
    bench = Bench(peers=1, max_topics=3)
    stream = bench.streams_of[0]

    bench.deliver(stream, m.Subscriptions(add=("t", "t", "u", "v")))
    with pytest.raises(RemoteProtocolError, match="too many topics"):
        bench.deliver(stream, m.Subscriptions(add=("w",)))

    assert bench.node.topics.by_peer[address(1)] == dict.fromkeys(("t", "u", "v"))


def test_rejects_message_for_unsubscribed_topic():
    bench = Bench(peers=1)

    with pytest.raises(RemoteProtocolError, match="topic not subscribed"):
        bench.deliver(bench.streams_of[0], m.Publish("other", b"1", 1, b"x"))


def test_payload_cache_is_bounded_in_bytes():
    bench = Bench(peers=1, keep_bytes=1000)

    for number in range(20):
        bench.deliver(bench.streams_of[0], publish(number, bytes(100)))

    assert sum(map(len, bench.node.gossip._windows)) == 10
    bench.beat(5)
    assert bench.node.gossip._cache_bytes == 0


def test_a_stopped_node_leaves_no_timer():
    bench = Bench()
    bench.node.bootstrap([])

    bench.node.stop()

    assert bench.ctx.timers == 0
