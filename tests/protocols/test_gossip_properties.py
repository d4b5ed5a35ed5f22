"""Merges are order-independent, paging is lossless, and codecs survive any bytes."""

from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import RemoteProtocolError
from p2pkit.protocols.anti_entropy import AntiEntropy, LastWriter, VersionVectors
from p2pkit.protocols.anti_entropy.messages import PAGE_BYTES, Version, encode, paginate
from p2pkit.protocols.anti_entropy.store import Store
from p2pkit.protocols.averaging import PairwiseAveraging
from p2pkit.protocols.rumor import Rumor

WRITERS = [b"writer-%d" % number for number in range(3)]


def histories(merge, steps):
    """Return all versions that writers create while merging each other's state."""
    known = dict.fromkeys(WRITERS, ())
    made = []
    for number, (who, heard_from) in enumerate(steps):
        writer = WRITERS[who]
        for version in known[WRITERS[heard_from]]:
            known[writer] = merge.merge(known[writer], version)
        value = b"%d" % number
        version = merge.write(known[writer], value, writer, number // 3 * 1e-6)
        known[writer] = merge.merge(known[writer], version)
        made.append(version)
    return made


STEPS = st.lists(st.tuples(st.integers(0, 2), st.integers(0, 2)), max_size=5)
RULES = pytest.mark.parametrize("merge", [LastWriter(), VersionVectors(16)])


@RULES
@given(steps=STEPS)
def test_versions_may_arrive_in_any_order_and_more_than_once(merge, steps):
    versions = histories(merge, steps)
    results = set()

    for order in permutations(versions):
        current = ()
        for version in (*order, *order[:2]):
            current = merge.merge(current, version)
        results.add(tuple(current))

    assert len(results) == 1


@RULES
@given(steps=STEPS, parts=st.tuples(*[st.integers(0, 31)] * 2))
def test_clocks_indicate_updates_exactly_when_replicas_differ(merge, steps, parts):
    versions = histories(merge, steps)
    copies = []
    for part in parts:
        current = ()
        for number, version in enumerate(versions):
            if part >> number & 1:
                current = merge.merge(current, version)
        copies.append(current)
    one, other = (merge.clock(current) for current in copies)

    tells = merge.has_newer(one, other) or merge.has_newer(other, one)

    assert tells == (tuple(copies[0]) != tuple(copies[1]))


@given(steps=STEPS)
def test_version_vectors_keep_exactly_the_unsuperseded_versions(steps):
    merge = VersionVectors(16)
    versions = histories(merge, steps)
    current = ()
    for version in versions:
        current = merge.merge(current, version)

    replaced = [
        one
        for one in versions
        if any(other is not one and dominates(other, one) for other in versions)
    ]

    assert {v.value for v in current} == {
        v.value for v in versions if v not in replaced
    }


def dominates(one: Version, other: Version) -> bool:
    counts = dict(one.clock)
    return all(counts.get(writer, 0) >= count for writer, count in other.clock)


@given(st.lists(st.binary(max_size=400)))
def test_pages_keep_all_items_in_order_within_the_size_limit(items):
    pages = list(paginate(items))

    assert [item for page in pages for item in page] == items
    assert all(page for page in pages)
    sizes = [sum(len(encode(item)) for item in page) for page in pages]
    assert all(size <= PAGE_BYTES for size in sizes)


@given(st.sets(st.binary(max_size=64), max_size=200), st.randoms())
def test_store_checksums_depend_only_on_current_data(keys, rng):
    one, other = (Store(LastWriter(), WRITERS[0], 1000) for _ in range(2))
    final = [(key, Version(b"v", ((WRITERS[0], 9),))) for key in keys]
    earlier = [(key, Version(b"old", ((WRITERS[1], 3),))) for key in keys]
    mixed = [*final, *earlier]
    rng.shuffle(mixed)

    for key, version in final:
        one.merge_version(key, version)
    for key, version in mixed:
        other.merge_version(key, version)

    assert one.checksums() == other.checksums()
    assert one.differing(other.checksums()) == []


@given(st.sets(st.binary(max_size=64), min_size=1, max_size=300))
def test_the_pages_of_a_bucket_cover_every_key_once(keys):
    store = Store(LastWriter(), WRITERS[0], 1000)
    for key in keys:
        store.merge_version(key, Version(b"v", ((WRITERS[0], 1),)))

    covered = [
        key
        for bucket in range(64)
        for page in store.parts(bucket)
        for key in store.keys_in_range(page)
    ]

    assert sorted(covered) == sorted(keys)


@given(st.binary(max_size=1300))
def test_arbitrary_bytes_are_decoded_or_rejected(data):
    for protocol in (Rumor, AntiEntropy, PairwiseAveraging):
        try:
            message = protocol.codec.decode(data)
        except RemoteProtocolError:
            continue
        assert protocol.codec.decode(protocol.codec.encode(message)) == message
