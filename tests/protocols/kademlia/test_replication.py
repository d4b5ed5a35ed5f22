"""Replication: republishing, expiry, handoff to new nodes, and torrent announces."""

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.messages import Item, encode_value, signed_item
from p2pkit.protocols.kademlia.values import REPAIR_DELAY_S
from tests.protocols.kademlia.one_node import OWN, OneNode, peer, peers

SECRET = bytes(range(32))
VALUE = Item(encode_value(b"value"))
NEAR = peer(VALUE.target ^ 1)
FAR = peer(VALUE.target ^ (1 << 158), host=900)


@pytest.fixture
def one(recorders):
    one = OneNode(recorders)
    yield one
    one.node.stop()


def answer_gets(one, contact, token=b"token123", **fields):
    """Answer every pending get that was sent to `contact`."""
    gets = one.ctx.take_all(m.Get)
    one.ctx.sent += [(to, query) for to, query in gets if to != contact.address]
    for to, query in gets:
        if to == contact.address:
            one.reply(contact, query, nodes=(), token=token, **fields)


def test_put_looks_up_the_key_and_stores_with_the_received_token(one):
    one.add_contacts(NEAR)
    operation = one.node.put(b"value")

    answer_gets(one, NEAR)
    to, put = one.ctx.take(m.Put)
    one.reply(NEAR, put)

    assert (to, put.item, put.token) == (NEAR.address, VALUE, b"token123")
    assert (put.age_s, operation.result) == (0, VALUE.target)


def test_publisher_stores_locally_if_among_the_k_closest(recorders):
    crowd = peers(VALUE.target ^ i for i in range(1, 4))
    for k, holds in [(3, False), (4, True)]:
        one = OneNode(recorders, k=k)
        one.add_contacts(*crowd)
        one.node.put(b"value")
        for contact in crowd * 2:
            answer_gets(one, contact)
        assert len(one.ctx.take_all(m.Put)) == 3
        assert bool(one.node.storage.items) == holds
        one.node.stop()


def test_get_ends_at_the_first_peer_with_the_value(one):
    one.add_contacts(NEAR, FAR)
    operation = one.node.get(VALUE.target)
    queries = dict(one.ctx.take_all(m.Get))

    one.reply(FAR, queries[FAR.address], nodes=(), token=b"t", item=VALUE)

    assert operation.result == b"value"
    one.time_out_requests()


def test_highest_sequence_number_wins(one):
    old, new = signed_item(SECRET, b"old", 1), signed_item(SECRET, b"new", 2)
    contacts = peers([old.target ^ 1, old.target ^ 2, old.target ^ 3])
    one.add_contacts(*contacts)
    operation = one.node.get_mutable(old.public)
    queries = dict(one.ctx.take_all(m.Get))

    for contact, item in zip(contacts, [old, new, old], strict=True):
        one.reply(contact, queries[contact.address], nodes=(), token=b"t", item=item)

    assert operation.result == new


def test_put_mutable_increments_the_stored_sequence_number(one):
    old = signed_item(SECRET, b"old", 7)
    contact = peer(old.target ^ 1)
    one.add_contacts(contact)
    one.node.put_mutable(SECRET, b"new")

    answer_gets(one, contact, item=old)
    answer_gets(one, contact, item=old)
    _, put = one.ctx.take(m.Put)

    assert (put.item.seq, put.item.value, put.item.is_valid()) == (8, b"new", True)
    one.time_out_requests()


# Pitfall: values cached along the path without a shorter expiry spread everywhere.
def test_fetched_value_is_not_cached(one):
    one.add_contacts(NEAR)
    operation = one.node.get(VALUE.target)

    answer_gets(one, NEAR, item=VALUE)

    assert operation.result == b"value"
    assert one.node.storage.items == {}
    assert one.ctx.sent == []


# Pitfall: keys to hand to a new node are computed with a different hash than storage.
def test_new_node_among_the_k_closest_receives_the_item_with_its_age(one):
    one.node.storage.add_item(VALUE, 0, 0.0)
    one.ctx.now_s = 1000.0

    one.add_contacts(NEAR)
    one.ctx.advance(REPAIR_DELAY_S)
    answer_gets(one, NEAR)  # it lacks the item
    answer_gets(one, NEAR, token=b"tok")  # and the lookup finds no closer node
    to, put = one.ctx.take(m.Put)

    assert to == NEAR.address
    assert (put.item, put.age_s, put.token) == (VALUE, 1000, b"tok")
    one.time_out_requests()


def test_item_is_not_resent_to_a_new_node_that_has_it(one):
    one.node.storage.add_item(VALUE, 0, 0.0)

    one.add_contacts(NEAR)
    one.ctx.advance(REPAIR_DELAY_S)
    one.reply(NEAR, one.ctx.take(m.Get)[1], nodes=(), token=b"tok", seq=0)

    assert one.ctx.sent == []


def test_get_omits_an_immutable_value_on_request(one):
    one.node.storage.add_item(VALUE, 0, 0.0)

    held = one.ask(NEAR, m.Get, VALUE.target, None, (), True)
    lacking = one.ask(NEAR, m.Get, VALUE.target ^ 1, None, (), True)

    assert (held.item, held.seq, lacking.seq) == (None, 0, None)
    assert one.ask(NEAR, m.Get, VALUE.target, 0).item == VALUE


@pytest.mark.parametrize("item", [VALUE, signed_item(SECRET, b"value", 1)])
def test_hand_over_sends_seq_only_for_a_mutable_item(one, item):
    one.node.storage.add_item(item, 0, 0.0)
    one.add_contacts(NEAR)
    one.ctx.advance(REPAIR_DELAY_S)

    query = one.ctx.take(m.Get)[1]

    assert (query.seq is not None) == bool(item.public) != query.omit_value


@pytest.mark.parametrize(("client", "is_paced"), [(b"LT\x02\x00", True), (b"", False)])
def test_hand_over_stays_below_the_rate_limit_of_another_program(one, client, is_paced):
    for number in range(60):
        one.node.storage.add_item(Item(encode_value(number)), 0, 0.0)
    one.add_contacts(NEAR)
    times_s = []
    for _ in range(1000):
        one.ctx.advance(0.1)
        while one.ctx.sent:
            for _, query in one.ctx.take_all(m.Query):
                times_s.append(one.ctx.now())
                one.reply(NEAR, query, nodes=(), token=b"tok", client=client)
            one.ctx.advance(0)

    most = max(sum(at_s <= x < at_s + 10 for x in times_s) for at_s in times_s)
    assert len(times_s) == 3 * 60  # a check, a lookup and a put
    assert (most < 40) == is_paced  # libtorrent bans at 50


@pytest.mark.parametrize(
    ("returned", "is_kept"), [(VALUE, False), (None, True), (Item(b"1:x"), True)]
)
def test_displaced_copy_is_dropped_only_if_the_closer_nodes_return_it(
    recorders, returned, is_kept
):
    one = OneNode(recorders, k=1)
    one.node.storage.add_item(VALUE, 0, 0.0)
    one.add_contacts(NEAR)
    one.ctx.advance(REPAIR_DELAY_S)

    answer_gets(one, NEAR, seq=0)
    one.reply(NEAR, one.ctx.take(m.Put)[1])
    answer_gets(one, NEAR, item=returned)

    assert bool(one.node.storage.items) is is_kept
    one.node.stop()


def test_contact_that_joins_again_is_asked_once_for_its_items(one):
    one.add_contacts(NEAR)
    one.node.storage.add_item(VALUE, 0, 0.0)
    asked = 0

    for _ in range(4):
        one.hear(NEAR.address, m.FindNode(b"aa", NEAR.id, False, NEAR.id))
        one.ctx.take(m.Reply)
        one.ctx.advance(REPAIR_DELAY_S)
        asked += len(one.ctx.sent)
        answer_gets(one, NEAR, seq=0)

    assert asked == 1


def test_new_node_outside_the_k_closest_receives_no_items(recorders):
    one = OneNode(recorders, k=2)
    crowd = peers(OWN ^ i for i in [1, 2])
    one.add_contacts(*crowd)
    item = next(
        Item(encode_value(n)) for n in range(99) if Item(encode_value(n)).target >> 159
    )
    one.node.storage.add_item(item, 0, 0.0)

    one.add_contacts(peer(5))
    one.ctx.advance(10)

    assert one.ctx.sent == []
    one.node.stop()


# Pitfall: holders reset an item's age when they replicate it, so nothing ever expires.
def test_hourly_replication_carries_the_items_age(one):
    one.node.storage.add_item(VALUE, 0, 0.0)
    one.add_contacts(NEAR)
    one.ctx.advance(REPAIR_DELAY_S)
    answer_gets(one, NEAR, item=VALUE)

    ages = hourly_ages(one, hours=4)

    assert len(ages) == 2  # and after two hours it has expired here
    assert 3240 <= ages[0] <= 3600
    assert 6480 <= ages[1] <= 7200
    assert one.node.storage.items == {}


def hourly_ages(one, hours):
    """Run for `hours` with one contact that stores nothing; return each put's age."""
    ages = []
    for _ in range(hours * 3600):
        one.ctx.advance(1)
        asked = {query.tid: query for _, query in one.ctx.take_all(m.Query)}
        for query in asked.values():  # a resend has the same transaction id
            one.reply(NEAR, query, nodes=(), token=b"tok")
        ages += [query.age_s for query in asked.values() if isinstance(query, m.Put)]
    return ages


def test_publisher_republishes_hourly_and_resets_the_age(one):
    one.add_contacts(NEAR)
    one.node.put(b"value")
    answer_gets(one, NEAR)
    one.reply(NEAR, one.ctx.take(m.Put)[1])
    one.node.storage.items.clear()

    ages = hourly_ages(one, hours=4)

    assert len([age for age in ages if age == 0]) == 4


def test_restore_recovers_item_ages_and_contact_addresses(recorders):
    one = OneNode(recorders)
    one.node.storage.add_item(VALUE, 0, 0.0)
    one.ctx.now_s = 100.0
    one.add_contacts(NEAR)
    one.ctx.take_all(m.Get)
    saved = one.node.save()
    one.node.stop()

    other = OneNode(recorders)
    other.node.restore(saved)
    other.ctx.take_all()

    assert other.known() == []  # each has to answer again first
    assert other.node.storage.items[VALUE.target].put_s == -100.0
    other.node.bootstrap([])
    assert other.ctx.take(m.FindNode)[0] == NEAR.address
    other.node.stop()


# Pitfall: pickled state.
@pytest.mark.parametrize(
    "saved",
    [b"", b"x", b"de", b"le", b"d8:contactsl3:abce4:heldle9:publishedlee",
     b"d8:contactsle4:heldlli0eleee9:publishedlee", b"\x80\x04N."],
)  # fmt: skip
def test_corrupt_state_is_rejected_with_a_remedy(one, saved):
    with pytest.raises(LocalProtocolError, match="damaged: restart it without state"):
        one.node.restore(saved)


def test_saved_state_is_bencoded(one):
    assert one.node.save() == b"d8:contactsle4:heldle9:publishedlee"


def test_an_announcement_reaches_the_k_nearest_with_their_tokens(one):
    one.add_contacts(NEAR)
    operation = one.node.announce(VALUE.target, 7000)
    _, query = one.ctx.take(m.GetPeers)
    one.reply(NEAR, query, nodes=(), token=b"tok")

    to, announced = one.ctx.take(m.AnnouncePeer)
    one.reply(NEAR, announced)

    assert (to, announced.port, announced.token) == (NEAR.address, 7000, b"tok")
    assert operation.result == 2  # the peer and this node


def test_get_peers_merges_the_results_of_all_responders(one):
    one.add_contacts(NEAR, FAR)
    operation = one.node.get_peers(VALUE.target)
    queries = dict(one.ctx.take_all(m.GetPeers))
    a, b = ("127.0.0.5", 1), ("127.0.0.6", 2)

    one.reply(NEAR, queries[NEAR.address], nodes=(), token=b"t", peers=(a, b))
    one.reply(FAR, queries[FAR.address], nodes=(), token=b"t", peers=(b,))

    assert operation.result == [a, b]


def test_sample_infohashes_returns_the_peers_sample(one):
    operation = one.node.sample_infohashes(NEAR)
    _, query = one.ctx.take(m.SampleInfohashes)

    one.reply(NEAR, query, nodes=(), sample=m.Sample(60, 9, (1, 2)))

    assert operation.result == [1, 2]


def test_an_older_version_does_not_replace_our_own_copy(one):
    one.node.put_mutable(SECRET, b"new", seq=5)

    one.node.put_mutable(SECRET, b"old", seq=2)

    assert [held.item.value for held in one.node.storage.items.values()] == [b"new"]
