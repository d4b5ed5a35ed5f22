"""The iterative lookup, driven one step at a time."""

import pytest

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.lookup import Lookup
from tests.protocols.kademlia.one_node import peer, peers

ME = peer(1 << 159)
TARGET = 0


def new_lookup(*seeds, k=2, alpha=2, limit=100):
    lookup = Lookup(TARGET, ME, k, alpha, limit)
    lookup.add(peers(seeds))
    return lookup


def next_queries(lookup, now=0.0):
    return {candidate.contact.id: candidate for candidate in lookup.step(now)}


def test_closest_peers_are_queried_first_alpha_at_a_time():
    lookup = new_lookup(9, 3, 7, 1, k=3)

    assert list(next_queries(lookup)) == [1, 3]
    assert list(next_queries(lookup)) == []


def test_reply_frees_a_slot_for_the_closest_unqueried_peer():
    lookup = new_lookup(3, 4, 5)
    now = next_queries(lookup)

    lookup.on_reply(now[3], peers([1, 2]), 1.0)

    assert list(next_queries(lookup)) == [1]


def test_lookup_ends_only_when_the_k_closest_have_replied():
    lookup = new_lookup(3, 4, k=2)
    now = next_queries(lookup)

    lookup.on_reply(now[3], [], 1.0)
    halfway = (next_queries(lookup), lookup.done)
    lookup.on_reply(now[4], [], 1.0)

    assert halfway == ({}, False)
    assert (next_queries(lookup), lookup.done) == ({}, True)
    assert [c.contact.id for c in lookup.closest()] == [3, 4]


# Pitfall: it stops as soon as a round brings nothing nearer.
def test_replies_without_closer_peers_do_not_end_the_lookup():
    lookup = new_lookup(3, 4, 5, k=3, alpha=1)

    for expected in [3, 4, 5]:
        now = next_queries(lookup)
        assert (list(now), lookup.done) == ([expected], False)
        lookup.on_reply(now[expected], peers([9]), 1.0)

    assert (next_queries(lookup), lookup.done) == ({}, True)


# Pitfall: a worker ends the search while others are still in flight.
def test_lookup_waits_for_pending_peers_among_the_k_closest():
    lookup = new_lookup(1, 2, 3, k=2, alpha=3)
    now = next_queries(lookup)
    lookup.on_reply(now[2], [], 1.0)
    lookup.on_slow(now[1])

    substitute = next_queries(lookup)
    lookup.on_reply(substitute[3], [], 1.5)

    assert (next_queries(lookup), lookup.done) == ({}, False)


# Pitfall: strict rounds, where all wait for the slowest.
def test_slow_peer_frees_its_slot_but_may_still_reply():
    lookup = new_lookup(1, 2, 3, k=3, alpha=1)
    now = next_queries(lookup)

    lookup.on_slow(now[1])
    then = next_queries(lookup)
    lookup.on_reply(then[2], [], 1.0)
    last = next_queries(lookup)
    lookup.on_reply(last[3], [], 1.0)
    waiting = (next_queries(lookup), lookup.done)
    lookup.on_reply(now[1], [], 2.0)

    assert (list(then), list(last), waiting) == ([2], [3], ({}, False))
    assert (next_queries(lookup), lookup.done) == ({}, True)
    assert [c.contact.id for c in lookup.closest()] == [1, 2, 3]


def test_failed_peer_is_replaced_by_the_next_closest():
    lookup = new_lookup(1, 2, 3, k=2, alpha=2)
    now = next_queries(lookup)

    lookup.on_failure(now[1], 1.0)
    then = next_queries(lookup)
    lookup.on_reply(now[2], [], 1.0)
    lookup.on_reply(then[3], [], 1.0)

    assert next_queries(lookup) == {}
    assert [c.contact.id for c in lookup.closest()] == [2, 3]


# Pitfall: max() of an empty sequence raises when all peers are dead.
def test_result_is_empty_when_all_peers_fail():
    lookup = new_lookup(1, 2, 3)

    while now := next_queries(lookup):
        for candidate in now.values():
            lookup.on_failure(candidate, 5.0)

    assert (lookup.done, lookup.closest()) == (True, [])


def test_lookup_without_candidates_ends_immediately():
    lookup = new_lookup()

    assert (next_queries(lookup), lookup.done) == ({}, True)


# Pitfall: the node queries itself or appears in its own results.
def test_own_id_and_address_are_never_candidates():
    lookup = new_lookup(3)
    now = next_queries(lookup)

    lookup.on_reply(now[3], [ME, Contact(2, ME.address)], 1.0)

    assert (next_queries(lookup), lookup.done) == ({}, True)


def test_contact_with_port_zero_is_ignored():
    lookup = new_lookup(3)
    now = next_queries(lookup)

    lookup.on_reply(now[3], [Contact(1, ("127.9.9.9", 0))], 1.0)

    assert (next_queries(lookup), lookup.done) == ({}, True)


def test_contact_returned_twice_is_queried_once():
    lookup = new_lookup(3, 4)
    now = next_queries(lookup)

    lookup.on_reply(now[3], peers([1, 3]), 1.0)
    lookup.on_reply(now[4], peers([1, 4]), 1.0)

    assert list(next_queries(lookup)) == [1]


def test_farthest_unqueried_candidates_are_dropped_at_the_limit():
    lookup = new_lookup(3, 4, 5, k=5, alpha=3, limit=20)
    now = next_queries(lookup)

    for start, candidate in zip([100, 110, 120], now.values(), strict=True):
        lookup.on_reply(candidate, peers(range(start, start + 10)), 1.0)

    assert list(lookup.candidates) == [3, 4, 5, *range(100, 117)]


def test_at_most_2k_contacts_are_taken_from_one_reply():
    lookup = new_lookup(3, 4, k=2)
    now = next_queries(lookup)

    lookup.on_reply(now[3], peers(range(100, 170)), 1.0)

    assert list(lookup.candidates) == [3, 4, 100, 101, 102, 103]


def test_endless_chain_of_closer_peers_stops_at_the_limit():
    lookup, near = new_lookup(1 << 150), 1 << 150

    while now := next_queries(lookup):
        for candidate in now.values():
            near -= 1
            lookup.on_reply(candidate, peers([near]), 1.0)

    assert lookup.done
    assert len(lookup.asked) == 100
    assert len(lookup.candidates) <= 101


def test_steps_record_peer_hop_times_outcome_and_contacts():
    lookup = new_lookup(8, 9)
    now = next_queries(lookup, 1.0)
    lookup.on_reply(now[8], peers([1]), 2.0)
    next_queries(lookup, 2.0)
    lookup.on_failure(now[9], 6.0)

    trace = [
        (s.peer, s.hop, s.asked_s, s.ended_s, s.outcome, s.returned)
        for s in lookup.steps()
    ]

    assert trace == [
        (8, 1, 1.0, 2.0, "answered", (1,)),
        (9, 1, 1.0, 6.0, "failed", ()),
        (1, 2, 2.0, 0.0, "unanswered", ()),
    ]


@pytest.mark.parametrize("alpha", [1, 3, 10])
def test_never_more_than_alpha_are_in_flight(alpha):
    lookup, in_flight = new_lookup(*range(50, 90), k=20, alpha=alpha), []

    in_flight += next_queries(lookup).values()
    while in_flight:
        assert len(in_flight) <= alpha
        lookup.on_reply(in_flight.pop(0), peers(range(20, 40)), 1.0)
        in_flight += next_queries(lookup).values()

    assert lookup.done
