"""SWIM's push-pull state sync over streams: message order, merging and limits."""

import pytest

from p2pkit.core import PeerUnreachable, RemoteProtocolError
from p2pkit.protocols.swim import messages as m
from tests.protocols.swim.one_member import HERE, STRANGER, OneMember, at

ME = f"{1 << 159:040x}"


def entry(name: str, state: int = 0, incarnation: int = 1) -> m.Entry:
    return m.Entry(name, at(int(name[1:])), b"", incarnation, state, bytes(6))


def table(*entries: m.Entry) -> m.PushPull:
    return m.PushPull(False, entries)


def test_initiator_sends_its_state_first_and_closes_the_stream():
    one = OneMember()
    joined = one.node.bootstrap([at(1)])
    assert one.ctx.connected == [at(1)]

    one.node.on_connected(at(1))
    ((to, sent),) = one.ctx.on_streams
    one.node.receive_stream(at(1), table(entry("m1"), entry("m2")))

    assert (to, sent.join, [e.node for e in sent.entries]) == (at(1), True, [ME])
    assert sent.entries[0].address == HERE
    assert joined.result == 3
    assert one.ctx.closed == [at(1)]


def test_responder_replies_with_its_state_and_closes():
    one = OneMember()
    one.add_members("m1")
    visitor = ("127.9.1.7", 50_000)
    one.node.on_connected(visitor)
    assert one.ctx.on_streams == []

    one.node.receive_stream(visitor, table(entry("m7")))

    ((_, answer),) = one.ctx.on_streams
    assert {e.node for e in answer.entries} == {ME, "m1"}
    assert one.state("m7") == "alive"
    assert one.ctx.closed == [visitor]


def test_dead_or_left_entries_in_remote_state_only_raise_suspicion():
    one = OneMember()
    one.add_members("m1", "m2")
    one.node.on_connected(STRANGER)

    one.node.receive_stream(STRANGER, table(entry("m1", 2), entry("m2", 3)))

    assert (one.state("m1"), one.state("m2")) == ("suspect", "suspect")


def test_invalid_entry_does_not_affect_other_entries():
    one = OneMember()
    one.node.on_connected(STRANGER)
    bad = m.Entry("m1", ("127.9.9.9", 0), b"", 1, 0, b"")

    with pytest.raises(RemoteProtocolError, match="invalid address"):
        one.node.receive_stream(STRANGER, table(bad, entry("m2")))

    assert one.state("m2") == "alive"


def test_merge_stops_at_max_members():
    one = OneMember(max_members=100, max_joins=10_000)
    one.node.on_connected(STRANGER)
    crowd = [m.Entry(f"x{i}", at(i % 250), b"", 1, 0, b"") for i in range(5000)]

    with pytest.raises(RemoteProtocolError, match="too many members"):
        one.node.receive_stream(STRANGER, table(*crowd))

    assert len(one.node.members.order) == 100


def test_idle_stream_is_closed():
    one = OneMember()
    one.node.on_connected(STRANGER)

    one.ctx.advance(one.node.config.stream_s)

    assert one.ctx.closed == [STRANGER]


def test_rejects_unsolicited_ack_on_a_stream():
    one = OneMember()
    one.node.on_connected(STRANGER)

    with pytest.raises(RemoteProtocolError, match="unexpected message on a stream"):
        one.node.receive_stream(STRANGER, m.Ack(1))
    assert one.ctx.closed == [STRANGER]


def test_ping_on_a_stream_is_answered_on_the_same_stream():
    one = OneMember()
    one.node.on_connected(STRANGER)

    one.node.receive_stream(STRANGER, m.Ping(5, ME))

    assert one.ctx.on_streams == [(STRANGER, m.Ack(5))]


def test_failed_join_raises_and_is_retried():
    one = OneMember()
    joined = one.node.bootstrap([at(1), at(2)])
    for address in (at(1), at(2)):
        one.node.on_closed(address)

    with pytest.raises(PeerUnreachable, match="none of 2 members answered"):
        _ = joined.result
    one.ctx.advance(one.node.config.probe_s)

    assert one.ctx.connected == [at(1), at(2)] * 2


def test_join_times_out_on_unresponsive_peer():
    one = OneMember()
    joined = one.node.bootstrap([at(1)])
    one.node.on_connected(at(1))

    one.ctx.advance(one.node.config.stream_s)

    assert joined.error is not None
    assert at(1) in one.ctx.closed


def test_join_succeeds_if_one_contact_responds():
    one = OneMember()
    joined = one.node.bootstrap([at(1), at(2)])
    one.node.on_closed(at(1))
    one.node.on_connected(at(2))
    one.node.receive_stream(at(2), table(entry("m2")))

    assert joined.result == 2


def test_dead_member_is_probed_and_synced_if_it_replies():
    one = OneMember(dead_probe_s=5.0, gossip_to_dead_s=0.0)
    one.add_members("m1", "m2")
    member = one.node.members.by_name["m1"]
    one.node.beliefs._mark_dead(member, m.Dead(1, "m1", "m2"))

    pings = []
    one.until(lambda: bool(pings.extend(one.take_sent(m.Ping)) or pings))
    ((to, ping),) = pings
    one.deliver(to, m.Ack(ping.seq))

    assert (to, ping.node) == (at(1), "m1")
    assert one.ctx.connected == [at(1)]


def test_restore_redials_members_and_increments_incarnation():
    one = OneMember()
    one.add_members("m1", "m2")
    one.node.own.incarnation = 6

    again = OneMember()
    again.node.restore(one.node.save())
    again.node.bootstrap([])

    assert again.node.own.incarnation == 7
    assert sorted(again.ctx.connected) == [at(1), at(2)]


def test_joining_two_clusters_gossips_each_to_the_other():
    one = OneMember()
    one.node.bootstrap([at(1), at(2)])
    for number in (1, 2):
        one.node.on_connected(at(number))
        one.node.receive_stream(at(number), table(entry(f"m{number}"), entry("m3")))

    one.ctx.take_all()
    one.node.gossip.send(at(1))

    assert {alive.node for _, alive in one.take_sent(m.Alive)} == {"m1", "m2"}


def test_stop_during_push_pull_leaves_no_timer():
    one = OneMember()
    one.node.sync.exchange(STRANGER, lambda _: None)
    one.node.on_connected(at(5))
    assert one.ctx.timers == 2

    one.node.stop()

    assert one.ctx.timers == 0
