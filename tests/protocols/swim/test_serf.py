"""serf on top of SWIM; the test plays the agents, with recorded messages."""

import random
from contextlib import suppress

import pytest

from p2pkit.core import LocalProtocolError, RemoteProtocolError
from p2pkit.protocols.swim import Serf
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim import serf as s
from p2pkit.protocols.swim import serf as w
from p2pkit.protocols.swim.bodies import encode_host, to_raw
from p2pkit.protocols.swim.members import State
from tests.protocols.swim.one_member import CODEC, STRANGER, OneMember, at

RECORDED = {
    "join": "0182a54c54696d6502a44e6f6465a776697369746f72",
    "leave": "0083a54c54696d6503a44e6f6465a776697369746f72a55072756e65c2",
    "event": (
        "0384a24343c2a54c54696d6501a44e616d65a66465706c6f79a75061796c6f6164a3312e32"
    ),
    # `serf query -tag role=p2p load now` of an agent at 127.9.1.9
    "query": (
        "048ba441646472a47f090109a746696c7465727391b40182a445787072a3703270a3546167a472"
        "6f6c65a5466c61677301a24944ce2dd4dd70a54c54696d6501a44e616d65a46c6f6164a7506179"
        "6c6f6164a36e6f77a4506f7274cd1f0aab52656c6179466163746f7200aa536f757263654e6f64"
        "65a776697369746f72a754696d656f7574ce3b9aca00"
    ),
}
"""Messages recorded from a serf 0.9.4 agent named visitor."""


def recorded(name):
    return m.User(bytes.fromhex(RECORDED[name]))


@pytest.fixture
def member():
    member = OneMember(Serf, name="me")
    member.add_members("m1", "m2", "m9")
    member.node.gossip.start()
    member.until(lambda: not len(member.node.gossip.queue))
    member.take_sent(object)
    return member


def events_of(member, kind):
    return [one for one in member.ctx.events if isinstance(one, kind)]


def query(asker, filters=None, number=7):
    fields = (1, number, encode_host(asker[0]), asker[1], to_raw(b"load"))
    return m.User(w.pack(w.QueryBody(*fields, filters=filters, flags=w.ACK)))


def gossiped(member):
    """Advance three seconds and return the serf payloads that were gossiped."""
    member.ctx.advance(3.0)
    return {one.payload for _, one in member.take_sent(m.User)}


def responses_to(member, to):
    """Return the query responses that were sent to an address."""
    found = [
        w.unpack(one.payload) for where, one in member.take_sent(m.User) if where == to
    ]
    return [(one.flags, bytes(one.payload)[1:]) for one in found]


@pytest.mark.parametrize("name", RECORDED)
def test_agent_message_is_rebroadcast_unchanged_and_once(member, name):
    member.deliver(at(1), recorded(name))
    sent = gossiped(member)
    member.deliver(at(2), recorded(name))

    assert recorded(name).payload in sent
    assert gossiped(member) == set()
    assert member.rejected == []


def test_an_event_is_reported_with_its_payload(member):
    member.deliver(at(1), recorded("event"))

    assert events_of(member, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


def test_query_is_acknowledged_and_answered_if_an_answer_is_set(member):
    member.deliver(at(1), recorded("query"))
    member.node.answer("load", b"0.3")
    member.deliver(at(1), query(at(9), number=8))

    assert responses_to(member, at(9)) == [(w.ACK, b""), (w.ACK, b""), (0, b"0.3")]


@pytest.mark.parametrize(
    ("text", "answers"),
    [
        (b"\0\x92\xa1x\xa2me", 1),
        (b"\0\x91\xa1x", 0),
        (b"\x01\x82\xa3Tag\xa4role\xa4Expr\xa3kit", 1),
        (b"\x01\x82\xa3Tag\xa4role\xa4Expr\xa3web", 0),
        (b"\x01\x82\xa3Tag\xa4zone\xa4Expr\xa1a", 0),
    ],
)
def test_filtered_query_is_rebroadcast_but_answered_only_on_match(
    member, text, answers
):
    asked = query(at(9), [to_raw(text)])

    member.deliver(at(1), asked)

    assert len(responses_to(member, at(9))) == answers
    assert asked.payload in gossiped(member)


def test_query_response_is_not_sent_to_a_non_member(member):
    member.deliver(at(1), query(STRANGER))

    assert responses_to(member, STRANGER) == []


def test_query_completes_when_all_members_have_responded(member):
    member.node.answer("load", b"mine")
    asked = member.node.query("load")
    sent = next(one for one in gossiped(member) if one[0] == 4)
    for name in ("m1", "m2", "m9"):
        assert not asked.done
        body = w.ResponseBody(
            1, w.unpack(sent).id, to_raw(name.encode()), 0, to_raw(b"x")
        )
        member.deliver(at(int(name[1:])), m.User(w.pack(body)))

    assert asked.result == {"me": b"mine", "m1": b"x", "m2": b"x", "m9": b"x"}


def test_query_returns_responses_so_far_on_timeout(member):
    asked = member.node.query("load")

    member.until(lambda: asked.done, 5.0)

    assert asked.result == {}


def test_leave_intent_is_sent_before_the_dead_message(member):
    member.deliver(at(1), recorded("leave"))  # at time 3, so ours has to be later

    member.node.stop()

    sent = [whole.parts for _, whole in member.ctx.take_all(m.Compound)]
    leave = m.User(w.pack(w.LeaveBody(4, to_raw(b"me"))))
    assert sent == [(leave, m.Dead(1, "me", "me"))] * 3


def test_joining_member_syncs_clocks_and_skips_old_events(member):
    came = m.User(w.pack(w.JoinBody(3, to_raw(b"m2"))))
    member.deliver(at(1), came, recorded("event"))
    state = member.node.sync.table().user_state
    newcomer = OneMember(Serf, name="new")

    newcomer.add_members("m1")
    newcomer.node.sync.merge(m.PushPull(False, (), state), joining=True)
    newcomer.deliver(at(1), recorded("event"))
    newcomer.node.publish("later")

    clocks = newcomer.node.delegate
    assert (clocks.intents.time, clocks.last_intents["m2"]) == (4, (3, False))
    assert events_of(newcomer, s.UserEvent) == [s.UserEvent("later", b"", 2)]


@pytest.mark.parametrize(
    "word", [w.JoinBody(5, to_raw(b"m1")), w.LeaveBody(6, to_raw(b"m1"))]
)
def test_state_reports_a_left_members_leave_time_minus_one(member, word):
    member.deliver(at(1), m.User(w.pack(word)), m.Dead(1, "m1", "m1"))
    member.until(lambda: member.state("m1") == State.LEFT)

    sent = w.unpack(member.node.delegate.state())

    assert [bytes(one) for one in sent.left_members] == [bytes(to_raw(b"m1"))]
    assert w.read_times(bytes(sent.status_l_times))["m1"] + 1 == 6


def test_push_pull_delivers_events_that_gossip_missed(member):
    member.deliver(at(1), recorded("event"))
    other = OneMember(Serf, name="other")

    other.node.sync.merge(m.PushPull(False, (), member.node.sync.table().user_state))

    assert events_of(other, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


def test_stale_leave_intent_about_this_node_is_refuted(member):
    member.deliver(at(1), m.User(w.pack(w.LeaveBody(6, to_raw(b"me")))))

    assert w.pack(w.JoinBody(7, to_raw(b"me"))) in gossiped(member)


def test_rejects_forged_lamport_time_far_ahead(member):
    member.deliver(at(1), m.User(w.pack(w.EventBody(to_raw(b"x"), l_time=2**62))))
    member.deliver(at(1), recorded("event"))

    assert member.rejected == ["clock jumps too far"]
    assert events_of(member, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


@pytest.mark.slow
def test_events_are_not_redelivered_after_the_buffer_wraps(member):
    def hear_all():
        for number in range(s.MAX_REMEMBERED + 9):
            body = w.EventBody(to_raw(b"%d" % number), l_time=number)
            member.deliver(at(1), m.User(w.pack(body)))

    hear_all()
    hear_all()

    assert len(events_of(member, s.UserEvent)) == s.MAX_REMEMBERED + 9
    assert len(member.node.delegate.events.seen) == s.MAX_REMEMBERED
    assert len(member.node.delegate.recent) == s.MAX_SEEN
    assert s.TOO_OLD in member.ctx.events


@pytest.mark.parametrize(
    "payload", [b"", b"\x02\x80", b"\x63\x80", b"\x03", b"\x03\x80"]
)
def test_rejects_invalid_serf_message(member, payload):
    member.deliver(at(1), m.User(payload))

    assert len(member.rejected) == 1
    assert gossiped(member) == set()


def test_oversized_event_or_answer_raises_locally(member):
    with pytest.raises(LocalProtocolError, match="1024 fit"):
        member.node.publish("deploy", bytes(1024))
    with pytest.raises(LocalProtocolError, match="800 fit"):
        member.node.answer("load", bytes(801))


def test_longest_answer_with_longest_name_fits_a_message():
    name = "n" * 128
    member = OneMember(Serf, name=name)
    member.add_members("m9")
    member.node.answer("load", bytes(800))

    member.deliver(at(9), query(at(9)))

    answer = member.take_sent(m.User)[-1][1].payload
    assert 800 < len(answer) <= s.MAX_BYTES


def test_plain_swim_member_neither_sends_nor_relays_serf_data():
    member = OneMember(name="me", versions=(1, 5, 2, 0, 0, 0))
    member.add_members("m1")
    member.deliver(at(1), recorded("event"))

    assert gossiped(member) == set()
    assert member.node.sync.table().user_state == b""
    assert member.node.own.alive().vsn == bytes((1, 5, 2, 0, 0, 0))


def test_member_survives_fuzzed_messages(member):
    rng = random.Random(7)
    member.deliver(at(1), recorded("event"))
    messages = [bytes.fromhex(one) for one in RECORDED.values()]
    messages.append(member.node.delegate.state())

    for _ in range(5000):
        mangled = bytearray(rng.choice(messages))
        for _ in range(rng.randint(1, 3)):
            mangled[rng.randrange(1, len(mangled))] = rng.randrange(256)
        with suppress(RemoteProtocolError):
            member.node.delegate.on_message(bytes(mangled))
        with suppress(RemoteProtocolError):
            member.node.delegate.merge(bytes(mangled), joining=False)

    assert CODEC.decode(CODEC.encode(member.node.sync.table())).user_state
