"""Limits on contacts per /24 subnet, in the routing table and in lookups."""

import pytest

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.bucket import InsertResult
from p2pkit.protocols.kademlia.hardened import HardenedLookup, HardenedTable, net_of
from tests.protocols.kademlia.one_node import OWN, OneNode, peer

HOME = Contact(OWN, ("127.200.0.1", 6881))


def contact_in(node_id, net, host=1):
    return Contact(node_id, (f"127.9.{net}.{host}", 6881))


def lookup(k=3, max_per_net=1):
    one = HardenedLookup(0, HOME, k, alpha=k)
    one.max_per_net = max_per_net
    return one


def next_queries(walk):
    return [candidate.contact.id for candidate in walk.step(0.0)]


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        ("10.1.2.3", "10.1.2.250", True),
        ("10.1.2.3", "10.1.3.3", False),
        ("2001:db8:0:1::1", "2001:db8:0:1:ffff::", True),
        ("2001:db8:0:1::1", "2001:db8:0:2::1", False),
    ],
)
def test_subnet_is_slash_24_for_ipv4_and_slash_64_for_ipv6(one, other, same):
    assert (net_of(one) == net_of(other)) is same


def test_table_rejects_new_contacts_beyond_the_subnet_limit():
    table = HardenedTable(OWN, k=8, max_misses=5, max_per_net=2)

    places = [
        table.on_response(contact_in(number, net=1, host=number), 0.0)
        for number in (1, 2, 3)
    ]

    assert places == [InsertResult.NEW, InsertResult.NEW, InsertResult.REFUSED]
    assert not table.would_accept(contact_in(4, net=1, host=4))
    assert table.would_accept(contact_in(4, net=2))
    assert table.on_response(contact_in(1, net=1), 1.0) is InsertResult.KNOWN


def test_replacements_count_toward_the_subnet_limit():
    table = HardenedTable(OWN, k=1, max_misses=5, max_per_net=1)
    far = 1  # in the half that never splits
    table.on_response(contact_in(far, net=1), 0.0)
    waits = table.on_response(contact_in(far + 1, net=2), 0.0)

    refused = table.on_response(contact_in(OWN + 1, net=2, host=2), 0.0)

    assert (waits, refused) == (InsertResult.WAITING, InsertResult.REFUSED)


def test_evicting_a_contact_frees_its_subnet_slot():
    table = HardenedTable(OWN, k=8, max_misses=1, max_per_net=1)
    table.on_response(contact_in(1, net=1), 0.0)

    assert table.on_timeout(1)

    assert table.on_response(contact_in(2, net=1, host=2), 0.0) is InsertResult.NEW


def test_lookup_queries_one_contact_per_subnet():
    walk = lookup()
    walk.add(
        [
            contact_in(1, net=1),
            contact_in(2, net=1, host=2),
            contact_in(3, net=2),
            contact_in(9, net=3),
        ]
    )

    assert next_queries(walk) == [1, 3, 9]


def test_next_contact_in_a_subnet_is_queried_after_a_failure():
    walk = lookup()
    walk.add(
        [
            contact_in(1, net=1),
            contact_in(2, net=1, host=2),
            contact_in(3, net=2),
            contact_in(9, net=3),
        ]
    )
    first, *_ = walk.step(0.0)

    walk.on_failure(first, 1.0)

    assert next_queries(walk) == [2]


def test_many_contacts_in_one_subnet_do_not_displace_others():
    walk = lookup(k=3)
    honest = [contact_in(1000 + number, net=number) for number in range(2, 12)]
    walk.add(honest)

    for number in range(1, 250):
        walk.add([contact_in(number, net=1, host=number)])

    known = {one.contact.id for one in walk.candidates.values()}
    assert {one.id for one in honest} <= known
    assert len(known) <= len(honest) + 3
    assert next_queries(walk) == [1, 1002, 1003]


def test_new_contact_in_a_full_subnet_is_not_pinged(recorders):
    one = OneNode(recorders, max_per_net=1)
    known = peer(1, host=300)
    one.add_contacts(known)
    again, elsewhere = peer(2, host=301), peer(3, host=600)

    one.node.peers.checks.on_query(again)
    one.node.peers.checks.on_query(elsewhere)

    assert [to for to, _ in one.ctx.take_all()] == [elsewhere.address]
