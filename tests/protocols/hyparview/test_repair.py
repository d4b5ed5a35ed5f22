"""Active view repair: sending, accepting and refusing neighbor requests."""

import pytest

from p2pkit.protocols import HyParView
from p2pkit.protocols.hyparview import messages as m
from tests.support.membership import OneStreamNode, StreamRecorder, address


@pytest.fixture
def one():
    return OneStreamNode(HyParView, lambda **named: StreamRecorder(**named))


def fill(one, count=5):
    """Give the node `count` neighbors and return their streams."""
    streams = []
    for number in range(1, count + 1):
        streams.append(one.connect_peer(number))
        one.deliver(streams[-1], m.Join())
    one.ctx.take_all()
    return streams


def answers(one, kind=m.NeighborReply):
    return [message for _, message in one.ctx.take_all(kind)]


def test_full_node_accepts_only_urgent_neighbor_requests(one):
    fill(one)
    first, second = one.connect_peer(10), one.connect_peer(11)

    one.deliver(first, m.Neighbor(urgent=False))
    one.deliver(second, m.Neighbor(urgent=True))

    assert answers(one) == [m.NeighborReply(False), m.NeighborReply(True)]
    assert address(11) in one.node.views.active
    assert len(one.node.views.active) == 5


def test_evicted_neighbor_is_notified_and_moved_to_passive_view(one):
    fill(one)

    one.deliver(one.connect_peer(11), m.Neighbor(urgent=True))

    ((to, _),) = one.ctx.take_all(m.Disconnect)
    assert to in one.ctx.closed
    assert [peer[0] for peer in one.node.views.passive] == [to[0]]


def test_lost_neighbor_is_replaced_from_the_passive_view(one):
    streams = fill(one)
    one.node.views.add_passive(address(30))

    one.node.on_closed(streams[0])

    assert one.ctx.dialed == [address(30)]
    one.accept()
    assert one.ctx.take(m.Neighbor) == (address(30), m.Neighbor(urgent=False))
    one.deliver(address(30), m.NeighborReply(accepted=True))
    assert address(30) in one.node.views.active
    assert address(1) not in one.node.views.passive


def test_node_without_neighbors_sends_urgent_request(one):
    (stream,) = fill(one, 1)
    one.node.views.add_passive(address(30))

    one.node.on_closed(stream)
    one.accept()

    assert one.ctx.take(m.Neighbor) == (address(30), m.Neighbor(urgent=True))


def test_dead_passive_peer_is_removed_and_the_next_one_tried(one):
    (stream,) = fill(one, 1)
    one.node.views.add_passive(address(30))
    one.node.views.add_passive(address(31))

    one.node.on_closed(stream)
    dead = one.ctx.dialed.pop()
    one.node.on_closed(dead)

    assert dead not in one.node.views.passive
    assert set(one.ctx.dialed) == {address(30), address(31)} - {dead}


def test_node_stops_neighbor_requests_at_refusal_limit_until_next_shuffle(one):
    streams = fill(one)
    for number in range(30, 50):
        one.node.views.add_passive(address(number))

    one.node.on_closed(streams[0])
    refused = 0
    while one.ctx.dialed:
        peer = one.accept()
        one.ctx.take(m.Neighbor)
        one.deliver(peer, m.NeighborReply(accepted=False))
        refused += 1

    assert refused == one.node.config.refusals
    one.node.look_after()
    assert one.ctx.dialed or one.ctx.take_all(m.Neighbor)


def test_simultaneous_requests_for_the_last_slot_both_succeed(one):
    streams = fill(one)
    one.node.views.add_passive(address(30))
    one.node.on_closed(streams[0])
    one.accept()
    one.ctx.take(m.Neighbor)

    one.deliver(address(30), m.Neighbor(urgent=False))
    one.deliver(address(30), m.NeighborReply(accepted=True))

    assert one.ctx.take(m.NeighborReply) == (address(30), m.NeighborReply(True))
    assert address(30) in one.node.views.active
    assert one.ctx.take_all(m.Disconnect) == []


def test_disabled_repair_dials_no_replacement(one):
    streams = fill(one)
    one.node.views.add_passive(address(30))

    one.node.switch_repair(False)
    one.node.on_closed(streams[0])

    assert one.ctx.dialed == []


def break_links(one, streams):
    """Close the links to these neighbors and discard the resulting messages."""
    for stream in streams:
        one.node.on_closed(stream)
    one.ctx.take_all()
    one.ctx.dialed.clear()


def test_lost_neighbor_is_redialed_with_an_urgent_request(one):
    streams = fill(one)
    break_links(one, streams[:1])
    one.deliver(one.connect_peer(9), m.Join())
    one.ctx.take_all()
    before = set(one.node.views.active)

    one.ctx.advance(one.node.config.shuffle_s / 8)
    one.ctx.take_all()
    (called,) = one.ctx.dialed
    one.accept()

    assert called[0] == streams[0][0]
    assert one.ctx.take(m.Neighbor) == (called, m.Neighbor(urgent=True))
    one.deliver(called, m.NeighborReply(accepted=True))
    assert called in one.node.views.active
    assert len(before & set(one.node.views.active)) == 4
    one.ctx.take_all()
    one.node.look_after()
    assert one.node.inspect()["lost"] == []


def test_neighbor_that_sent_disconnect_is_not_redialed(one):
    streams = fill(one)

    one.deliver(streams[0], m.Disconnect())

    assert one.node.inspect()["lost"] == []


def test_list_of_lost_neighbors_is_bounded(one):
    for number in range(1, 30):
        stream = one.connect_peer(number)
        one.deliver(stream, m.Neighbor(urgent=True))
        break_links(one, [stream])

    lost = one.node.inspect()["lost"]
    assert len(lost) == one.node.config.max_lost
    assert lost[-1][0] == address(29)[0]


def test_lost_neighbors_expire_if_forget_s_is_set(one):
    one.node.healing.config = one.node.config.of(forget_s=100.0)
    break_links(one, fill(one)[:1])

    one.ctx.advance(90)
    assert one.node.inspect()["lost"]
    one.ctx.advance(30)

    assert one.node.inspect()["lost"] == []


def test_disabled_repair_does_not_redial_lost_neighbors(one):
    one.node.switch_repair(False)
    break_links(one, fill(one)[:1])

    one.ctx.advance(60)

    assert one.ctx.dialed == []


def test_join_completes_if_contact_dies_before_replying(one):
    joined = one.node.bootstrap([address(1)])
    one.node.joining.try_next()
    one.accept()
    one.deliver(address(1), m.Neighbor(urgent=True))
    one.deliver(one.connect_peer(2), m.Neighbor(urgent=True))

    one.node.on_closed(address(1))

    assert joined.result == 1


def test_join_completes_if_contact_has_a_pending_request(one):
    one.node.repair.ask(address(1), m.Neighbor(urgent=True))
    joined = one.node.bootstrap([address(1)])
    one.node.joining.try_next()
    one.accept()

    one.deliver(address(1), m.NeighborReply(accepted=True))

    assert joined.result == 1
