"""Amplification defense: long replies are sent only to validated addresses."""

from contextlib import suppress

import pytest

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.krpc import write
from p2pkit.protocols.kademlia.messages import Item, encode_value
from tests.protocols.kademlia.one_node import OWN, OneNode, peer, peers

VICTIM = peer(99, host=700)
ITEM = Item(encode_value(b"x" * 900))


@pytest.fixture
def one(recorders):
    one = OneNode(recorders, max_reply_factor=1.0, check_sends=1)
    one.add_contacts(*peers(OWN + n for n in range(1, 9)), *peers(range(1, 9)))
    return one


def query(kind, *fields, read_only=False):
    return kind(b"aa", VICTIM.id, read_only, *fields)


def ask(one, message):
    """Deliver a query from the victim's address and return the messages sent back."""
    one.hear(VICTIM.address, message)
    sent = one.ctx.take_all()
    assert {to for to, _ in sent} <= {VICTIM.address}
    return [answer for _, answer in sent]


@pytest.mark.parametrize(
    "message",
    [query(m.FindNode, 5), query(m.GetPeers, 5), query(m.Get, ITEM.target)],
    ids=lambda it: type(it).__name__,
)
def test_spoofed_query_sends_the_victim_only_one_short_ping(one, message):
    one.node.storage.add_item(ITEM, 0, 0.0)

    first = ask(one, message)
    one.time_out_requests()
    later = ask(one, query(m.Ping))[:1]

    assert [type(it) for it in first] == [m.Ping]
    assert len(write(first[0])) < len(write(message))
    assert [type(it) for it in later] == [m.Reply]


def test_validated_address_gets_long_replies_without_more_pings(one):
    (ping,) = ask(one, query(m.FindNode, 5))

    one.reply(VICTIM, ping)
    first = [answer for _, answer in one.ctx.take_all()]
    again = ask(one, query(m.FindNode, 5))

    assert [len(it.nodes) for it in first] == [8]
    assert again == first


def test_queued_replies_per_address_are_bounded_and_cost_one_ping(one):
    sent = [it for _ in range(20) for it in ask(one, query(m.FindNode, 5))]

    one.reply(VICTIM, sent[0])

    assert [type(it) for it in sent] == [m.Ping]
    assert len(one.ctx.take_all(m.Reply)) == 4


def test_read_only_peer_gets_a_shortened_reply(one):
    one.node.storage.add_item(ITEM, 0, 0.0)

    (answer,) = ask(one, query(m.Get, ITEM.target, read_only=True))

    assert (answer.nodes, answer.item) == (None, None)
    assert answer.token
    assert len(write(answer)) < len(write(query(m.Get, ITEM.target, read_only=True)))


def test_query_from_a_known_contact_gets_a_full_reply_immediately(one):
    known = peer(1)

    one.hear(known.address, m.FindNode(b"aa", known.id, False, 5))

    assert len(one.ctx.take(m.Reply)[1].nodes) == 8


def test_address_validation_expires_after_ten_minutes(one):
    (ping,) = ask(one, query(m.FindNode, 5))
    one.reply(VICTIM, ping)
    one.ctx.take_all()

    one.ctx.now_s += 601
    answers = ask(one, query(m.FindNode, 5))

    assert m.Reply not in [type(it) for it in answers]


def test_without_reply_limit_queries_are_answered_immediately(recorders):
    one = OneNode(recorders)
    one.add_contacts(*peers(range(1, 9)))

    answers = ask(one, query(m.FindNode, 5))

    assert len(answers[0].nodes) == 8


ID = b"2:id20:" + VICTIM.id.to_bytes(20, "big")
KNOWN_ID = b"2:id20:" + peer(1).id.to_bytes(20, "big")
TARGET = b"6:target20:" + bytes(20)


@pytest.mark.parametrize("bep42", [False, True])
@pytest.mark.parametrize(
    "datagram",
    [
        b"d1:ad" + ID + b"e1:q4:ping1:t1:a1:y1:qe",
        b"d1:ad" + ID + TARGET + b"e1:q9:find_node1:t1:a1:y1:qe",
        b"d1:ad" + KNOWN_ID + TARGET + b"e1:q9:find_node1:t1:a1:y1:qe",
        b"d1:ad" + ID + b"e1:q1:x1:t1:a1:y1:qe",
        b"d1:q4:ping1:t1:a1:y1:qe",
    ],
    ids=["ping", "find_node", "a contact's id", "unknown method", "no arguments"],
)
@pytest.mark.parametrize("contacts", [[], [peer(1)]], ids=["empty table", "a contact"])
def test_unvalidated_address_never_gets_more_bytes_than_it_sent(
    recorders, contacts, datagram, bep42
):
    one = OneNode(recorders, max_reply_factor=1.0, check_sends=1, bep42=bep42)
    one.add_contacts(*contacts)

    with suppress(RemoteProtocolError):
        one.node.receive(VICTIM.address, one.node.codec.decode(datagram))
    one.ctx.advance(10)

    sent = [write(it) for to, it in one.ctx.take_all() if to == VICTIM.address]
    assert sum(len(it) + 28 for it in sent) <= len(datagram) + 28


def test_ping_is_answered_even_if_the_full_reply_is_too_long(recorders):
    one = OneNode(recorders, max_reply_factor=1.0, check_sends=1, bep42=True)

    assert [type(it) for it in ask(one, query(m.Ping))] == [m.Reply]


def test_a_timeout_at_another_address_does_not_count_against_a_contact(one):
    contact = peer(1)

    one.hear(VICTIM.address, m.FindNode(b"aa", contact.id, False, 5))
    one.time_out_requests()

    assert contact in one.node.peers.table.closest(contact.id, 1)
