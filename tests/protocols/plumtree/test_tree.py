"""One Plumtree node, with the test as its neighbors: eager push, prune and graft."""

import pytest

from p2pkit.core import Delivered, LocalProtocolError, RemoteProtocolError, message_id
from p2pkit.protocols import Plumtree
from p2pkit.protocols.hyparview import messages as h
from p2pkit.protocols.plumtree import messages as m
from tests.support.membership import OneStreamNode, StreamRecorder, address

NEWS = m.Gossip("", b"nonce", 0, b"news")
NEWS_ID = message_id("", b"nonce", b"news")
UNKNOWN_ID = bytes(16)


class Bench(OneStreamNode):
    """A node with three neighbors."""

    def __init__(self, **settings):
        super().__init__(Plumtree, lambda **n: StreamRecorder(**n), **settings)
        self.a, self.b, self.c = (self.meet(number) for number in (1, 2, 3))
        self.ctx.take_all()

    def meet(self, number):
        stream = self.connect_peer(number)
        self.deliver(stream, h.Join())
        return stream

    def sent(self, kind):
        return dict(self.ctx.take_all(kind))


@pytest.fixture
def bench():
    return Bench()


def test_new_message_is_forwarded_to_all_but_its_sender(bench):
    bench.deliver(bench.a, NEWS)

    further = m.Gossip("", b"nonce", 1, b"news")
    assert bench.sent(m.Gossip) == {bench.b: further, bench.c: further}
    assert bench.ctx.events[-1] == Delivered(NEWS_ID, address(1))


def test_sender_of_duplicate_is_pruned_and_gets_only_ihave(bench):
    bench.deliver(bench.a, NEWS)
    bench.deliver(bench.b, NEWS)
    assert bench.sent(m.Prune) == {bench.b: m.Prune("")}
    bench.ctx.take_all()

    bench.deliver(bench.a, m.Gossip("", b"2", 0, b"more"))
    bench.ctx.advance(bench.node.config.announce_s)

    assert set(bench.sent(m.Gossip)) == {bench.c}
    number = message_id("", b"2", b"more")
    assert bench.sent(m.IHave) == {bench.b: m.IHave("", ((number, 1),))}


def test_a_message_delivered_twice_is_reported_once(bench):
    for stream in (bench.a, bench.b, bench.c):
        bench.deliver(stream, NEWS)

    assert len([e for e in bench.ctx.events if isinstance(e, Delivered)]) == 1


def test_missing_message_is_grafted_from_each_announcer_in_turn(bench):
    bench.deliver(bench.a, m.IHave("", ((NEWS_ID, 1),)))
    bench.deliver(bench.b, m.IHave("", ((NEWS_ID, 1),)))
    assert bench.sent(m.Graft) == {}

    bench.ctx.advance(bench.node.config.graft_s)
    assert bench.sent(m.Graft) == {bench.a: m.Graft("", NEWS_ID)}
    bench.ctx.advance(bench.node.config.regraft_s)
    assert bench.sent(m.Graft) == {bench.b: m.Graft("", NEWS_ID)}
    bench.ctx.advance(bench.node.config.regraft_s)

    assert len(bench.node.spreading.by_topic[""].missing) == 0


def test_no_graft_if_announced_message_arrives_in_time(bench):
    bench.deliver(bench.a, m.IHave("", ((NEWS_ID, 1),)))

    bench.deliver(bench.b, NEWS)
    bench.ctx.advance(10)

    assert bench.sent(m.Graft) == {}


def test_graft_triggers_delivery_of_the_message_and_all_later_ones(bench):
    bench.deliver(bench.a, NEWS)
    bench.deliver(bench.b, m.Prune(""))
    bench.ctx.take_all()

    bench.deliver(bench.b, m.Graft("", NEWS_ID))
    assert bench.sent(m.Gossip) == {bench.b: m.Gossip("", b"nonce", 1, b"news")}
    bench.deliver(bench.a, m.Gossip("", b"2", 0, b"more"))

    assert bench.b in bench.sent(m.Gossip)


def test_graft_for_unknown_message_sends_no_payload(bench):
    bench.deliver(bench.b, m.Graft("", UNKNOWN_ID))

    assert bench.sent(m.Gossip) == {}


def test_optimization_replaces_tree_link_with_shorter_path():
    bench = Bench(optimize_hops=3)
    bench.deliver(bench.b, m.Prune(""))
    bench.deliver(bench.b, m.IHave("", ((NEWS_ID, 2),)))
    bench.ctx.take_all()

    bench.deliver(bench.a, m.Gossip("", b"nonce", 7, b"news"))

    assert bench.sent(m.Graft) == {bench.b: m.Graft("")}
    assert bench.sent(m.Prune) == {bench.a: m.Prune("")}


def test_unsubscribed_leaf_leaves_the_topic_tree(bench):
    bench.deliver(bench.b, m.Prune("chess"))
    bench.deliver(bench.c, m.Prune("chess"))
    bench.ctx.take_all()

    bench.deliver(bench.a, m.Gossip("chess", b"1", 0, b"e4"))

    assert set(bench.sent(m.Leave)) == {bench.a, bench.b, bench.c}
    assert not [e for e in bench.ctx.events if isinstance(e, Delivered)]


def test_peer_that_left_a_topic_gets_nothing_until_timeout(bench):
    bench.node.subscribe("chess")
    bench.deliver(bench.b, m.Leave("chess"))

    bench.deliver(bench.a, m.Gossip("chess", b"1", 0, b"e4"))
    bench.ctx.advance(1)
    assert bench.b not in bench.sent(m.Gossip)
    assert bench.b not in bench.sent(m.IHave)
    bench.node.shuffling.stop()
    bench.ctx.advance(bench.node.config.away_s)
    bench.ctx.take_all()
    bench.deliver(bench.a, m.Gossip("chess", b"2", 0, b"e5"))

    assert bench.b in bench.sent(m.Gossip)


def test_a_broadcast_cannot_be_unsubscribed(bench):
    with pytest.raises(LocalProtocolError, match="goes to all nodes"):
        bench.node.unsubscribe("")


def test_a_flood_of_announcements_is_bounded_over_all_topics():
    bench = Bench(max_missing=10)
    ids = [number.to_bytes(16, "big") for number in range(20)]

    bench.deliver(bench.a, m.IHave("", tuple((one, 1) for one in ids[:10])))
    with pytest.raises(RemoteProtocolError, match="too many announcements"):
        bench.deliver(bench.a, m.IHave("chess", ((ids[10], 1),)))


def test_a_flood_of_topics_is_bounded():
    bench = Bench(max_topics=4)

    for number in range(4):
        bench.deliver(bench.a, m.Graft(f"topic {number}"))
    with pytest.raises(RemoteProtocolError, match="too many topics"):
        bench.deliver(bench.a, m.Graft("one more"))

    assert len(bench.node.spreading.by_topic) == 4


def test_payload_cache_is_bounded_in_bytes():
    bench = Bench(keep_bytes=1000)

    for number in range(20):
        bench.deliver(bench.a, m.Gossip("", bytes([number]), 0, bytes(100)))

    assert len(bench.node.spreading.cache) == 10


def test_same_nonce_with_different_payload_is_a_new_message(bench):
    bench.deliver(bench.a, NEWS)

    bench.deliver(bench.b, m.Gossip("", b"nonce", 0, b"lies"))

    numbers = [e.what for e in bench.ctx.events if isinstance(e, Delivered)]
    assert len(set(numbers)) == 2


def test_a_stopped_node_leaves_no_timer(bench):
    bench.deliver(bench.a, m.IHave("", ((UNKNOWN_ID, 1),)))
    bench.deliver(bench.a, NEWS)

    bench.node.stop()

    assert bench.ctx.timers == 0


def test_announcers_of_one_message_are_bounded():
    bench = Bench(max_missing=2)

    for peer in (bench.a, bench.b, bench.c):
        bench.deliver(peer, m.IHave("", ((UNKNOWN_ID, 1),)))
    bench.ctx.advance(3.0)

    assert list(bench.sent(m.Graft)) == [bench.a, bench.b]
