"""One k-bucket: insertion, ordering, replacement and eviction."""

import pytest

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.bucket import InsertResult, KBucket
from tests.protocols.kademlia.one_node import peer, peers


@pytest.fixture
def bucket():
    """Return a full bucket with contacts 1, 2 and 3, seen in that order."""
    bucket = KBucket(3, 0.0)
    for at, contact in enumerate(peers([1, 2, 3])):
        bucket.heard(contact, float(at))
    return bucket


# Pitfall: if a known contact is not moved to the tail, "least recently seen" degrades
# to "first in".
def test_contact_seen_again_moves_to_the_tail(bucket):
    place = bucket.heard(bucket.oldest().contact, 10.0)

    assert place is InsertResult.KNOWN
    assert list(bucket.entries) == [2, 3, 1]
    assert bucket.oldest().contact.id == 2


def test_query_moves_contact_to_the_tail_but_keeps_its_misses(bucket):
    bucket.on_timeout(1, max_misses=5)

    bucket.touch(1, 10.0)

    assert list(bucket.entries) == [2, 3, 1]
    assert (bucket.entries[1].heard_s, bucket.entries[1].misses) == (10.0, 1)


def test_reply_resets_the_miss_count(bucket):
    bucket.on_timeout(1, max_misses=5)

    bucket.heard(bucket.entries[1].contact, 10.0)

    assert bucket.entries[1].misses == 0


def test_full_bucket_does_not_evict_for_a_new_contact(bucket):
    place = bucket.heard(peer(4), 10.0)

    assert place is InsertResult.WAITING
    assert (list(bucket.entries), list(bucket.replacements)) == ([1, 2, 3], [4])


# Pitfall: an unbounded replacement cache.
def test_replacement_cache_keeps_the_k_most_recent(bucket):
    for node_id in [4, 5, 6, 7, 5]:
        bucket.heard(peer(node_id), 10.0)

    assert list(bucket.replacements) == [6, 7, 5]


# Pitfall: one missed reply evicts.
def test_without_replacement_contact_is_evicted_on_fifth_miss(bucket):
    gone = [bucket.on_timeout(2, max_misses=5) for _ in range(5)]

    assert gone == [False] * 4 + [True]
    assert list(bucket.entries) == [1, 3]


def test_failed_contact_is_replaced_by_the_newest_replacement(bucket):
    bucket.heard(peer(4), 10.0)
    bucket.heard(peer(5), 11.0)

    assert bucket.on_timeout(2, max_misses=5)
    assert (list(bucket.entries), list(bucket.replacements)) == ([1, 3, 5], [4])


def test_failed_replacement_is_removed_from_the_cache(bucket):
    bucket.heard(peer(4), 10.0)

    assert not bucket.on_timeout(4, max_misses=5)
    assert list(bucket.replacements) == []


def test_miss_by_unknown_contact_changes_nothing(bucket):
    assert not bucket.on_timeout(9, max_misses=1)
    assert list(bucket.entries) == [1, 2, 3]


def test_contact_with_a_missed_request_is_not_in_good_state(bucket):
    bucket.on_timeout(2, max_misses=5)

    assert [contact.id for contact in bucket.good()] == [1, 3]


def test_known_id_at_another_address_is_ignored(bucket):
    known = bucket.entries[1]

    place = bucket.heard(Contact(1, ("127.66.6.6", 6)), 10.0)

    assert place is InsertResult.KNOWN
    assert bucket.entries[1] is known
    assert (known.contact, known.heard_s) == (peers([1])[0], 0.0)
