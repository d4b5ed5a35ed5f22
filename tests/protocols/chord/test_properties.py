"""Ring arithmetic, lookups and hostile messages, for any ids and any bytes."""

import msgspec
import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from p2pkit.core import Contact, RemoteProtocolError
from p2pkit.observe import check
from p2pkit.protocols import Chord
from p2pkit.protocols.chord import messages as m
from p2pkit.protocols.chord.fingers import Fingers, Routes
from p2pkit.protocols.chord.lookup import Lookup, State
from p2pkit.protocols.chord.messages import Peer
from p2pkit.protocols.chord.ring import Ring, extend, require_order
from tests.protocols.chord.rings import ChordRing

BITS = 6
RING = Ring(BITS)
ids = st.integers(0, 63)
members = st.sets(ids, min_size=1, max_size=20)


def contact(node_id):
    return Contact(node_id, ("127.0.0.1", 1 + node_id))


def clockwise(start, end):
    """Return the positions after `start`, up to and including `end`."""
    places = [(start + 1) % 64]
    while places[-1] != end:
        places.append((places[-1] + 1) % 64)
    return places


@given(ids, ids, ids)
def test_ring_interval_membership_matches_a_clockwise_walk(place, start, end):
    assert RING.within(place, start, end) == (place in clockwise(start, end))
    assert RING.between(place, start, end) == (
        place in clockwise(start, end)[:-1] and place != start
    )


@given(members, ids)
def test_every_finger_is_the_true_successor_of_its_start(some, own):
    fingers, index = Fingers(RING, contact(own)), 0
    everyone = some | {own}

    while index < BITS:
        start = fingers.start(index)
        near = min(everyone, key=lambda one: RING.gap(start, one))
        index = fingers.set(index, contact(near))

    for number, one in enumerate(fingers.entries):
        want = min(everyone, key=lambda x: RING.gap((own + 2**number) % 64, x))
        assert one.id == want


@given(members, ids, ids, st.integers(1, 5))
def test_routes_return_the_closest_nodes_preceding_the_key(some, own, key, most):
    found = Routes(RING, own, map(contact, some - {own})).before(key, most)

    before = [one for one in some if RING.between(one, own, key)]
    nearest = sorted(before, key=lambda one: RING.gap(one, key))
    assert [one.id for one in found] == nearest[:most]


@given(st.lists(ids, max_size=12), ids, ids, st.integers(1, 8))
def test_successor_list_is_ordered_and_excludes_its_owner(tail, own, head, most):
    if own == head:
        return
    found = extend(RING, own, contact(head), [contact(one) for one in tail], most)

    require_order(RING, own, found)
    assert own not in [one.id for one in found]
    assert 1 <= len(found) <= most


def known_before_and_after(some, node, key):
    """Return the nodes before and after a key, as a fully informed node lists them."""
    after = sorted(some - {node}, key=lambda one: RING.gap(node, one)) or [node]
    if RING.within(key, node, after[0]):
        return [], after
    beyond = [one for one in after if not RING.between(one, node, key)]
    return [one for one in reversed(after) if RING.between(one, node, key)], beyond


@pytest.mark.slow
@given(st.data(), members, ids)
def test_a_lookup_ends_at_the_first_living_node_after_the_key(data, some, key):
    """Any peer may be dead or slow; live peers have correct routing state."""
    own = data.draw(st.sampled_from(sorted(some)))
    dead = data.draw(st.sets(st.sampled_from(sorted(some)))) - {own}
    assume(len(some - dead) > 1)  # a lookup needs another live node
    lookup = Lookup(RING, key, contact(own))

    before, after = known_before_and_after(some, node=own, key=key)
    lookup.add([contact(one) for one in before], follows=False)
    lookup.add([contact(one) for one in after], follows=True)
    late = []
    for now in range(500):
        peer = lookup.step(now)
        if peer is None and lookup.done:
            break
        if peer is None:  # waiting: a slow peer now fails or replies
            peer = late.pop(0)
        elif data.draw(st.booleans()):
            lookup.on_slow(peer)
            late.append(peer)
            continue
        node = peer.contact.id
        if node in dead:
            lookup.on_failure(peer, now)
        elif peer.follows:
            last = min(
                some - dead - {node} or {node}, key=lambda one: RING.gap(one, node)
            )
            lookup.on_links(peer, contact(last), [], now)
        else:
            before, after = known_before_and_after(some, node, key)
            lookup.on_nearer(
                peer, list(map(contact, before)), list(map(contact, after)), now
            )

    want = min(some - dead, key=lambda one: RING.gap(key, one))
    assert lookup.owner == contact(want)
    assert all(one.state is not State.HEARD for one in lookup.asked)


raw = st.one_of(
    st.binary(max_size=22), st.integers(0, 255).map(lambda one: bytes([one]))
)
hosts = st.integers(0, 12).map(lambda one: bytes([127, 1, 0, one]))
peers = st.builds(
    Peer, raw, st.one_of(hosts, st.binary(max_size=17)), st.integers(1, 65535)
)
lists = st.lists(peers, max_size=5).map(tuple)
tids, keys = st.binary(max_size=9), st.lists(raw, max_size=4).map(tuple)
versions = keys.map(lambda some: tuple((key, 1) for key in some))
forged = st.one_of(
    st.builds(m.Notify, tids, raw, raw),
    st.builds(m.Leave, tids, raw, raw),
    st.builds(m.Displaced, tids, raw, raw),
    st.builds(m.FindSuccessor, tids, raw, raw, raw),
    st.builds(m.GetLinks, tids, raw, raw),
    st.builds(m.Relay, tids, raw, raw, raw, peers, tids, keys),
    st.builds(m.Store, tids, raw, raw, raw, st.binary(max_size=20), st.integers(0, 3)),
    st.builds(
        m.Offer, tids, raw, raw, keys.map(lambda some: tuple((k, 1) for k in some))
    ),
    st.builds(m.Links, tids, raw, st.none() | peers, lists),
    st.builds(m.Nearer, tids, raw, lists, lists),
    st.builds(m.Routed, tids, raw, lists, keys),
)


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(st.data())
def test_forged_messages_do_not_corrupt_a_live_ring(data):
    ring = ChordRing(10, id_bits=160)
    ring.settle()
    honest = {name: node.me for name, node in enumerate(ring.nodes)}
    before = ring.snapshot(details=True)
    for _ in range(data.draw(st.integers(1, 25), label="how many")):
        message = data.draw(forged, label="message")
        victim = honest[data.draw(st.integers(0, 9), label="victim")]
        source = data.draw(st.integers(0, 20), label="source")
        as_if = (f"127.1.0.{source}", 6881)  # also the addresses of members
        claim = data.draw(st.sampled_from(["as is", "hash", "to"]), label="claim")
        message = _with_plausible_ids(message, claim, as_if, victim)
        data_bytes = Chord.codec.encode(message)
        ring.sim.scheduler.deliver_at(
            ring.sim.now() + 0.01, victim.address, as_if, data_bytes
        )
        ring.sim.advance(data.draw(st.sampled_from([0.0, 0.02, 1.0])))

    ring.sim.advance(30)
    ring.settle(rounds=20)

    assert check.ring(ring), check.ring(ring)
    assert check.symmetry(ring)
    assert check.successor_lists(ring), check.successor_lists(ring)
    after = ring.snapshot(details=True)
    assert [node.id for node in after.alive] == [node.id for node in before.alive]
    keys = [ring.rng.getrandbits(160) for _ in range(10)]
    assert check.owners(ring, keys)


def _with_plausible_ids(message, claim, source, victim):
    """Fix up a forged message's ids so that it passes more validation checks."""
    fields = {}
    if claim != "as is":
        fields["sender_id"] = Chord.choose_id(None, source).to_bytes(20, "big")
    if claim == "to" and isinstance(message, m.Request):
        fields["to"] = victim.id.to_bytes(20, "big")
    return msgspec.structs.replace(message, **fields)


@settings(max_examples=100, deadline=None)
@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_decoded_or_rejected(data):
    try:
        message = Chord.codec.decode(data)
    except RemoteProtocolError:
        return
    assert Chord.codec.decode(Chord.codec.encode(message)) == message
