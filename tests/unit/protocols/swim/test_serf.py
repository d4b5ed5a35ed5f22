"""serf on top of SWIM; the test plays the agents, with recorded messages."""

import random
from contextlib import suppress

import pytest

from p2pkit.core import LocalProtocolError, RemoteProtocolError
from p2pkit.protocols.swim import Serf
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim import serf as s
from p2pkit.protocols.swim import serf as w
from p2pkit.protocols.swim.bodies import give, give_host
from p2pkit.protocols.swim.members import State
from tests.one_member import CODEC, STRANGER, OneMember, at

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
    member.know("m1", "m2", "m9")
    member.node.gossip.start()
    member.until(lambda: not len(member.node.gossip.queue))
    member.said(object)
    return member


def heard(member, kind):
    return [one for one in member.ctx.events if isinstance(one, kind)]


def query(asker, filters=None, number=7):
    fields = (1, number, give_host(asker[0]), asker[1], give(b"load"))
    return m.User(w.pack(w.QueryBody(*fields, filters=filters, flags=w.ACK)))


def passed_on(member):
    """Advance three seconds and return the serf payloads that were gossiped."""
    member.ctx.advance(3.0)
    return {one.payload for _, one in member.said(m.User)}


def said_to(member, to):
    """Return the query responses that were sent to an address."""
    found = [w.unpack(one.payload) for where, one in member.said(m.User) if where == to]
    return [(one.flags, bytes(one.payload)[1:]) for one in found]


@pytest.mark.parametrize("name", RECORDED)
def test_what_an_agent_says_is_passed_on_as_it_is_and_once(member, name):
    member.hear(at(1), recorded(name))
    told = passed_on(member)
    member.hear(at(2), recorded(name))

    assert recorded(name).payload in told
    assert passed_on(member) == set()
    assert member.rejected == []


def test_an_event_is_reported_with_its_payload(member):
    member.hear(at(1), recorded("event"))

    assert heard(member, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


def test_a_query_is_acknowledged_and_answered_by_who_has_an_answer(member):
    member.hear(at(1), recorded("query"))
    member.node.answer("load", b"0.3")
    member.hear(at(1), query(at(9), number=8))

    assert said_to(member, at(9)) == [(w.ACK, b""), (w.ACK, b""), (0, b"0.3")]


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
def test_a_query_for_others_is_passed_on_and_not_answered(member, text, answers):
    asked = query(at(9), [give(text)])

    member.hear(at(1), asked)

    assert len(said_to(member, at(9))) == answers
    assert asked.payload in passed_on(member)


def test_nobody_is_made_to_write_to_a_stranger(member):
    member.hear(at(1), query(STRANGER))

    assert said_to(member, STRANGER) == []


def test_a_query_of_ours_ends_when_all_have_answered(member):
    member.node.answer("load", b"mine")
    asked = member.node.query("load")
    told = next(one for one in passed_on(member) if one[0] == 4)
    for name in ("m1", "m2", "m9"):
        assert not asked.done
        body = w.ResponseBody(1, w.unpack(told).id, give(name.encode()), 0, give(b"x"))
        member.hear(at(int(name[1:])), m.User(w.pack(body)))

    assert asked.result == {"me": b"mine", "m1": b"x", "m2": b"x", "m9": b"x"}


def test_a_query_of_ours_ends_in_time_with_the_answers_there_are(member):
    asked = member.node.query("load")

    member.until(lambda: asked.done, 5.0)

    assert asked.result == {}


def test_a_goodbye_says_before_all_that_it_is_meant(member):
    member.hear(at(1), recorded("leave"))  # at time 3, so ours has to be later

    member.node.stop()

    told = [whole.parts for _, whole in member.ctx.take_all(m.Compound)]
    leave = m.User(w.pack(w.LeaveBody(4, give(b"me"))))
    assert told == [(leave, m.Dead(1, "me", "me"))] * 3


def test_who_joins_catches_up_and_hears_no_old_events(member):
    came = m.User(w.pack(w.JoinBody(3, give(b"m2"))))
    member.hear(at(1), came, recorded("event"))
    state = member.node.sync.table().user_state
    newcomer = OneMember(Serf, name="new")

    newcomer.know("m1")
    newcomer.node.sync.merge(m.PushPull(False, (), state), joining=True)
    newcomer.hear(at(1), recorded("event"))
    newcomer.node.publish("later")

    clocks = newcomer.node.delegate
    assert (clocks.intents.time, clocks.words["m2"]) == (4, (3, False))
    assert heard(newcomer, s.UserEvent) == [s.UserEvent("later", b"", 2)]


@pytest.mark.parametrize(
    "word", [w.JoinBody(5, give(b"m1")), w.LeaveBody(6, give(b"m1"))]
)
def test_an_agent_that_adds_one_has_the_time_at_which_a_member_left(member, word):
    member.hear(at(1), m.User(w.pack(word)), m.Dead(1, "m1", "m1"))
    member.until(lambda: member.state("m1") == State.LEFT)

    told = w.unpack(member.node.delegate.state())

    assert [bytes(one) for one in told.left_members] == [bytes(give(b"m1"))]
    assert w.read_times(bytes(told.status_l_times))["m1"] + 1 == 6


def test_events_that_gossip_missed_come_with_a_table(member):
    member.hear(at(1), recorded("event"))
    other = OneMember(Serf, name="other")

    other.node.sync.merge(m.PushPull(False, (), member.node.sync.table().user_state))

    assert heard(other, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


def test_an_old_word_that_we_leave_is_outdone(member):
    member.hear(at(1), m.User(w.pack(w.LeaveBody(6, give(b"me")))))

    assert w.pack(w.JoinBody(7, give(b"me"))) in passed_on(member)


def test_a_forged_time_does_not_make_all_others_old(member):
    member.hear(at(1), m.User(w.pack(w.EventBody(give(b"x"), l_time=2**62))))
    member.hear(at(1), recorded("event"))

    assert member.rejected == ["clock jumps too far"]
    assert heard(member, s.UserEvent) == [s.UserEvent("deploy", b"1.2", 1)]


def test_of_many_events_none_is_heard_twice_when_it_comes_round_again(member):
    def hear_all():
        for number in range(s.MEMORY + 9):
            body = w.EventBody(give(b"%d" % number), l_time=number)
            member.hear(at(1), m.User(w.pack(body)))

    hear_all()
    hear_all()

    assert len(heard(member, s.UserEvent)) == s.MEMORY + 9
    assert len(member.node.delegate.events.heard) == s.MEMORY


@pytest.mark.parametrize(
    "payload", [b"", b"\x02\x80", b"\x63\x80", b"\x03", b"\x03\x80"]
)
def test_what_is_no_message_of_serf_is_refused(member, payload):
    member.hear(at(1), m.User(payload))

    assert len(member.rejected) == 1
    assert passed_on(member) == set()


def test_what_does_not_fit_a_message_is_refused_here(member):
    with pytest.raises(LocalProtocolError, match="1024 fit"):
        member.node.publish("deploy", bytes(1024))
    with pytest.raises(LocalProtocolError, match="800 fit"):
        member.node.answer("load", bytes(801))


def test_the_longest_answer_fits_a_message_behind_the_longest_name():
    name = "n" * 128
    member = OneMember(Serf, name=name)
    member.know("m9")
    member.node.answer("load", bytes(800))

    member.hear(at(9), query(at(9)))

    answer = member.said(m.User)[-1][1].payload
    assert 800 < len(answer) <= s.MAX_BYTES


def test_a_member_without_serf_neither_says_nor_passes_on_any_of_it():
    member = OneMember(name="me", versions=(1, 5, 2, 0, 0, 0))
    member.know("m1")
    member.hear(at(1), recorded("event"))

    assert passed_on(member) == set()
    assert member.node.sync.table().user_state == b""
    assert member.node.own.alive().vsn == bytes((1, 5, 2, 0, 0, 0))


def test_whatever_is_wrong_with_a_message_the_member_goes_on(member):
    rng = random.Random(7)
    member.hear(at(1), recorded("event"))
    messages = [bytes.fromhex(one) for one in RECORDED.values()]
    messages.append(member.node.delegate.state())

    for _ in range(5000):
        mangled = bytearray(rng.choice(messages))
        for _ in range(rng.randint(1, 3)):
            mangled[rng.randrange(1, len(mangled))] = rng.randrange(256)
        with suppress(RemoteProtocolError):
            member.node.delegate.hear(bytes(mangled))
        with suppress(RemoteProtocolError):
            member.node.delegate.merge(bytes(mangled), joining=False)

    assert CODEC.decode(CODEC.encode(member.node.sync.table())).user_state
