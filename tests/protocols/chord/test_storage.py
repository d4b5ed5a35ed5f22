"""Versioning and capacity limits of the key-value store at a ring position."""

import pytest

from p2pkit.protocols import ChordConfig
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.messages import MAX_VERSION
from p2pkit.protocols.chord.ring import Ring
from p2pkit.protocols.chord.values import Storage

HEAD, REQUEST, KEY = (b"aa", b"\x64"), (b"aa", b"\x64", b"\x01"), b"\x07"


@pytest.fixture
def storage():
    return Storage(Ring(8), ChordConfig.of(max_keys=2))


def store(storage, value, version=0, key=KEY, owns=True):
    request = m.Store(*REQUEST, key, value, version)
    return storage.on_store(HEAD, request, lambda _: owns, now=0.0)


def test_put_increments_version_unless_value_is_unchanged(storage):
    versions = [store(storage, value).version for value in (b"a", b"b", b"b", b"a")]

    assert versions == [1, 2, 2, 3]


def test_put_at_a_new_owner_beats_older_versions_elsewhere(storage):
    new_owner = Storage(Ring(8), ChordConfig())
    for value in (b"x", b"y", b"z"):
        old = storage.put(7, value, now=1.0)

    new = new_owner.put(7, b"a", now=2.0)

    assert new > old


def test_non_owner_rejects_put_but_accepts_replica(storage):
    assert store(storage, b"a", owns=False) == m.Refused(*HEAD, m.NOT_OWNER)
    assert store(storage, b"a", version=4, owns=False) == m.Done(*HEAD, 4)


@pytest.mark.parametrize("order", [(1, 2, 3), (3, 1, 2), (2, 3, 1)])
def test_newest_replica_wins_in_any_arrival_order(storage, order):
    for version in order:
        store(storage, b"%d" % version, version)

    assert storage.on_fetch(HEAD, m.Fetch(*REQUEST, KEY)) == m.Held(*HEAD, b"3", 3)


def test_conflicting_values_with_equal_versions_converge(storage):
    other = Storage(Ring(8), ChordConfig())
    for one, values in ((storage, (b"x", b"y")), (other, (b"y", b"x"))):
        for value in values:
            store(one, value, version=1)

    assert storage.items[7].value == other.items[7].value


def test_forged_version_does_not_block_later_puts(storage):
    store(storage, b"forged", version=MAX_VERSION)

    answer = store(storage, b"honest")

    assert answer == m.Done(*HEAD, MAX_VERSION)
    assert storage.items[7].value == b"honest"


def test_full_store_rejects_new_keys_but_accepts_updates(storage):
    for key in (b"\x01", b"\x02"):
        store(storage, b"a", key=key)

    assert store(storage, b"a", key=b"\x03") == m.Refused(*HEAD, m.FULL)
    assert store(storage, b"a", version=1, key=b"\x03") == m.Refused(*HEAD, m.FULL)
    assert store(storage, b"b", key=b"\x01") == m.Done(*HEAD, 2)


def test_offer_is_answered_with_missing_or_stale_keys(storage):
    store(storage, b"a", version=2)

    offer = m.Offer(*REQUEST, ((KEY, 2), (b"\x08", 1)))
    newer = m.Offer(*REQUEST, ((KEY, 3),))

    assert storage.on_offer(HEAD, offer, 9.0) == m.Missing(*HEAD, (b"\x08",))
    assert storage.items[7].heard_s == 9.0
    assert storage.on_offer(HEAD, newer, 9.0) == m.Missing(*HEAD, (KEY,))
