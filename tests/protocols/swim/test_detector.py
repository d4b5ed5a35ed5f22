"""SWIM's failure detector: direct and indirect probes, acks and suspicion."""

import pytest

from p2pkit.core import PeerUnreachable
from p2pkit.protocols.swim import messages as m
from tests.protocols.swim.one_member import STRANGER, OneMember, at

ME = f"{1 << 159:040x}"


def started_member(*names: str, **settings: object) -> OneMember:
    one = OneMember(gossip_s=0.0, push_pull_s=1e6, dead_probe_s=1e6, **settings)
    one.add_members(*names)
    one.node.bootstrap([])
    one.ctx.take_all()
    return one


def first_probe(one: OneMember) -> tuple[tuple[str, int], m.Ping]:
    pings: list[tuple[tuple[str, int], m.Ping]] = []
    one.until(lambda: bool(pings.extend(one.take_sent(m.Ping)) or pings))
    return pings[0]


def test_ping_names_its_target_and_source():
    to, ping = first_probe(started_member("m1"))

    assert (to, ping.node) == (at(1), "m1")
    assert (ping.source, ping.source_node) == (("127.9.0.1", 7946), ME)


def test_an_answered_probe_raises_no_suspicion():
    one = started_member("m1")
    to, ping = first_probe(one)

    one.deliver(to, m.Ack(ping.seq))
    one.ctx.advance(0.95)

    assert one.state("m1") == "alive"
    assert one.take_sent(m.IndirectPing) == []


@pytest.mark.parametrize("probe_s", [0.05, 0.3, 0.49, 0.5, 0.51, 2.0])
def test_every_period_has_time_for_indirect_probes(probe_s):
    member = started_member("m1", "m2", "m3", "m4", "m5", probe_s=probe_s)
    _, ping = first_probe(member)

    member.until(lambda: member.state(ping.node) == "suspect")

    asked = member.take_sent(m.IndirectPing)
    assert [request.node for _, request in asked] == [ping.node] * 3


def test_indirect_probes_precede_suspicion():
    one = started_member("m1", "m2", "m3", "m4", "m5")
    to, ping = first_probe(one)

    one.ctx.advance(0.55)
    asked = one.take_sent(m.IndirectPing)

    assert len({helper for helper, _ in asked}) == 3
    assert to not in {helper for helper, _ in asked}
    assert {(q.seq, q.node, q.target) for _, q in asked} == {(ping.seq, ping.node, to)}
    assert one.state(ping.node) == "alive"
    one.ctx.advance(0.5)
    assert one.state(ping.node) == "suspect"


def test_indirect_ack_is_accepted():
    one = started_member("m1", "m2", "m3", "m4")
    _, ping = first_probe(one)
    one.ctx.advance(0.55)
    helper = one.take_sent(m.IndirectPing)[0][0]

    one.deliver(helper, m.Ack(ping.seq))
    one.ctx.advance(0.5)

    assert one.state(ping.node) == "alive"


def test_rejects_ack_with_wrong_sender_or_sequence_number():
    one = started_member("m1", "m2")
    to, ping = first_probe(one)

    for sender in (at(3 - int(ping.node[1:])), STRANGER):
        one.deliver(sender, m.Ack(ping.seq))
    one.deliver(to, m.Ack(ping.seq ^ 1))
    one.ctx.advance(1.0)

    assert one.rejected == ["response from the wrong peer"] * 2 + [
        "response to no pending request"
    ]
    assert one.state(ping.node) == "suspect"


def test_every_member_is_probed_once_in_each_round():
    one = started_member(*[f"m{i}" for i in range(1, 8)])
    asked = []

    def answer() -> bool:
        for to, ping in one.take_sent(m.Ping):
            asked.append(ping.node)
            one.deliver(to, m.Ack(ping.seq))
        return len(asked) >= 21

    one.until(answer)

    for start in (0, 7, 14):
        assert len(set(asked[start : start + 7])) == 7


def test_suspicion_is_piggybacked_on_the_ping_to_the_suspect():
    one = started_member("m1")
    one.deliver(at(1), one.alive("m2"))
    one.deliver(at(2), m.Suspect(1, "m1", "m2"))
    one.ctx.take_all()

    one.until(lambda: bool(one.ctx.sent) and one.ctx.sent[-1][0] == at(1))

    whole = [w for to, w in one.ctx.take_all() if to == at(1)][-1]
    assert isinstance(whole, m.Compound)
    kinds = [type(part) for part in whole.parts]
    assert kinds[:2] == [m.Ping, m.Suspect]


def test_a_ping_for_another_name_is_not_answered():
    one = started_member("m1")

    one.deliver(at(1), m.Ping(7, "somebody else"))

    assert one.take_sent(m.Ack) == []
    assert one.rejected == ["ping for another node"]


def test_non_member_gets_ack_without_gossip_and_is_dialed():
    one = started_member("m1")  # an update about m1 is queued for gossip
    assert len(one.node.gossip.queue)

    one.deliver(STRANGER, m.Ping(7, ME))
    one.deliver(STRANGER, m.Ping(8, ME))

    assert [w for _, w in one.ctx.take_all()] == [m.Ack(7), m.Ack(8)]
    assert one.ctx.connected == [STRANGER]  # one dial per period, however many pings


def test_indirect_probe_helper_relays_the_ack():
    one = started_member("m1", "m2")

    one.deliver(at(1), m.IndirectPing(9, "m2", at(2)))
    ((to, ping),) = one.take_sent(m.Ping)
    one.deliver(to, m.Ack(ping.seq))

    assert (to, ping.node) == (at(2), "m2")
    assert one.take_sent(m.Ack) == [(at(1), m.Ack(9))]


def test_helper_sends_nack_before_the_requester_times_out():
    one = started_member("m1", "m2")
    one.deliver(at(1), m.IndirectPing(9, "m2", at(2)))

    one.ctx.advance(0.45)

    assert one.take_sent(m.Nack) == [(at(1), m.Nack(9))]


@pytest.mark.parametrize(
    "asked", [m.IndirectPing(9, "m2", STRANGER), m.IndirectPing(9, "x", at(2))]
)
def test_helper_pings_only_members(asked):
    one = started_member("m1", "m2")

    one.deliver(at(1), asked)

    assert one.ctx.sent == []
    assert one.rejected == ["indirect ping for a non-member"]


def test_relayed_pings_are_bounded():
    one = started_member("m1", "m2", max_relays=5)

    for seq in range(9):
        one.deliver(at(1), m.IndirectPing(seq, "m2", at(2)))

    assert len(one.take_sent(m.Ping)) == 5
    assert one.rejected == ["too many indirect pings"] * 4
    one.ctx.advance(1.0)
    assert one.node.pings.relayed == 0


def test_local_health_worsens_only_when_helpers_send_no_nack():
    one = started_member("m1", "m2", "m3", "m4", "m5")
    first_probe(one)
    one.ctx.advance(0.55)
    helpers = [helper for helper, _ in one.take_sent(m.IndirectPing)]
    ping = next(iter(one.node.pings.waiting))
    for helper in helpers:
        one.deliver(helper, m.Nack(ping))
    one.ctx.advance(0.5)
    assert one.node.health.score == 0  # the helpers replied, so this node is healthy

    one.ctx.advance(20.0)

    assert one.node.health.score == one.node.config.health_max


def test_ping_returns_round_trip_time_or_raises_unreachable():
    one = started_member()
    answered, silent = one.node.ping(at(1)), one.node.ping(at(2))
    (_, ping), _ = one.take_sent(m.Ping)
    one.ctx.advance(0.02)
    one.deliver(at(1), m.Ack(ping.seq))
    one.ctx.advance(1.0)

    assert answered.result == pytest.approx(0.02)
    with pytest.raises(PeerUnreachable, match=r"127\.9\.1\.2:7946 does not answer"):
        _ = silent.result
    assert one.node.pings.waiting == {}


def test_rejects_push_pull_in_a_datagram():
    one = started_member("m1")

    one.deliver(at(1), m.PushPull(False, ()))

    assert one.rejected == ["stream message in a datagram"]


def test_stop_announces_leave_and_cancels_all_timers():
    one = started_member("m1", "m2")
    one.deliver(at(2), m.Suspect(1, "m1", "m2"))

    one.node.stop()

    goodbyes = one.take_sent(m.Dead)
    assert {to for to, _ in goodbyes} == {at(1), at(2)}
    assert {(dead.node, dead.by) for _, dead in goodbyes} == {(ME, ME)}
    one.ctx.advance(60.0)
    assert one.ctx.sent == []
