"""A node's storage is bounded, expires entries, and never downgrades an item."""

import pytest

from p2pkit.protocols import KademliaConfig
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.messages import Item, encode_value, signed_item
from p2pkit.protocols.kademlia.values import Storage

SECRET = bytes(range(32))


def item(text):
    return Item(encode_value(text))


@pytest.fixture
def storage():
    return Storage(KademliaConfig.of(max_keys=3, max_peers=2))


def peer_at(host):
    return (f"127.0.0.{host}", 1)


def test_item_is_available_until_it_expires(storage):
    storage.add_item(item(b"a"), 0, now=100.0)
    target = item(b"a").target

    assert storage.item(target, 7299.0).item == item(b"a")
    assert storage.item(target, 7300.0) is None


def test_age_of_a_received_item_shortens_its_lifetime(storage):
    storage.add_item(item(b"a"), 7000, now=100.0)

    assert storage.item(item(b"a").target, 299.0) is not None
    assert storage.item(item(b"a").target, 300.0) is None


# Pitfall: replicating an item resets its age, so nothing ever expires.
def test_replica_does_not_extend_the_expiry(storage):
    storage.add_item(item(b"a"), 0, now=0.0)
    storage.add_item(item(b"a"), 3600, now=3600.0)
    storage.add_item(item(b"a"), 7199, now=7199.0)

    assert storage.item(item(b"a").target, 7200.0) is None


def test_late_replica_does_not_shorten_a_renewed_expiry(storage):
    storage.add_item(item(b"a"), 0, now=3600.0)
    storage.add_item(item(b"a"), 3700, now=3700.0)

    assert storage.item(item(b"a").target, 10_799.0) is not None


def test_put_by_the_publisher_extends_the_expiry(storage):
    storage.add_item(item(b"a"), 0, now=0.0)
    storage.add_item(item(b"a"), 0, now=3600.0)

    assert storage.item(item(b"a").target, 10_799.0) is not None


def test_already_expired_item_is_not_stored(storage):
    storage.add_item(item(b"a"), 7200, now=0.0)

    assert storage.items == {}


def test_least_recently_stored_items_are_evicted(storage):
    for text in [b"a", b"b", b"c", b"a", b"d"]:
        storage.add_item(item(text), 0, now=0.0)

    assert set(storage.items) == {item(text).target for text in [b"c", b"a", b"d"]}


def test_peers_are_listed_newest_first_and_the_oldest_evicted(storage):
    for host in [1, 2, 1, 3]:
        storage.add_peer(5, peer_at(host), now=float(host))

    assert storage.peers_of(5, 10.0) == [peer_at(3), peer_at(1)]


def test_peers_expire_independently(storage):
    storage.add_peer(5, peer_at(1), now=0.0)
    storage.add_peer(5, peer_at(2), now=100.0)

    assert storage.peers_of(5, 2700.0) == [peer_at(2)]
    assert storage.peers_of(5, 2800.0) == []


def test_least_recently_announced_infohashes_are_evicted(storage):
    for infohash in [1, 2, 3, 1, 4]:
        storage.add_peer(infohash, peer_at(1), now=0.0)

    assert list(storage.peers) == [3, 1, 4]


def test_expire_removes_expired_items_and_peers(storage):
    storage.add_item(item(b"a"), 0, now=0.0)
    storage.add_item(item(b"b"), 0, now=5000.0)
    storage.add_peer(5, peer_at(1), now=0.0)
    storage.add_peer(6, peer_at(1), now=5000.0)

    storage.expire(7300.0)

    assert list(storage.items) == [item(b"b").target]
    assert list(storage.peers) == [6]


# Pitfall: anyone may overwrite any key.
@pytest.mark.parametrize(
    ("stored", "offered", "cas", "code"),
    [
        (1, (b"new", 2), None, None),
        (2, (b"old", 1), None, m.OLD_SEQ),
        (2, (b"forked", 2), None, m.OLD_SEQ),
        (2, (b"first", 2), None, None),
        (2, (b"new", 3), 2, None),
        (2, (b"new", 3), 1, m.CAS_MISMATCH),
        (None, (b"new", 3), 1, None),
    ],
)
def test_mutable_item_sequence_number_never_decreases(
    storage, stored, offered, cas, code
):
    if stored is not None:
        storage.add_item(signed_item(SECRET, b"first", stored), 0, 0.0)

    assert storage.error_for(signed_item(SECRET, *offered), cas, now=1.0) == code


def test_rejects_item_signed_with_another_key(storage):
    mine, theirs = signed_item(SECRET, b"a", 1), signed_item(bytes(32), b"a", 1)
    forged = Item(mine.encoded, mine.public, theirs.signature, b"", 9)

    assert storage.error_for(forged, None, now=1.0) == m.BAD_SIGNATURE


def test_expired_version_does_not_block_a_lower_sequence_number(storage):
    storage.add_item(signed_item(SECRET, b"a", 5), 0, now=0.0)

    assert storage.error_for(signed_item(SECRET, b"b", 2), None, now=7200.0) is None
