"""Values stay at the k nearest nodes over time and under churn."""

import pytest

from p2pkit.protocols.kademlia.messages import Item, encode_value
from tests.protocols.kademlia.networks import Overlay

HOUR_S = 3600.0


def holders(overlay, key):
    return {
        node.me.id
        for node in overlay.alive()
        if key in node.protocol.inspect()["items"]
    }


def fresh_holders(overlay, key):
    """Return the ids of the live nodes that hold an unexpired copy."""
    now = overlay.sim.now()
    return {
        node.me.id
        for node in overlay.alive()
        if node.protocol.storage.item(key, now) is not None
    }


@pytest.fixture
def overlay():
    return Overlay(60)


def test_a_value_is_stored_at_the_k_nearest_and_found_from_everywhere(overlay):
    key = overlay.run(overlay.nodes[3].protocol.put(b"value"))

    assert holders(overlay, key) == set(overlay.true_closest(key))
    for node in overlay.nodes:
        assert overlay.run(node.protocol.get(key)) == b"value"


# Pitfall: values cached along the path without a shorter TTL spread to all nodes.
@pytest.mark.slow
def test_get_does_not_cache_copies_along_the_path(overlay):
    key = overlay.run(overlay.nodes[3].protocol.put(b"value"))
    before = holders(overlay, key)

    for node in overlay.nodes:
        overlay.run(node.protocol.get(key))

    assert holders(overlay, key) == before


@pytest.mark.slow
def test_get_of_a_missing_key_returns_none(overlay):
    key = Item(encode_value(b"nobody")).target

    assert overlay.run(overlay.nodes[3].protocol.get(key)) is None


# Pitfall: replication by holders resets the expiry time, so nothing expires.
@pytest.mark.slow
def test_value_expires_without_its_publisher_despite_replication():
    overlay = Overlay(30)
    publisher = overlay.nodes[3]
    key = overlay.run(publisher.protocol.put(b"value"))
    publisher.kill()
    alive_after = []

    for _ in range(4):
        overlay.sim.advance(HOUR_S)
        alive_after.append(len(fresh_holders(overlay, key)))

    assert alive_after[0] >= 7
    assert alive_after[1:] == [0, 0, 0]
    overlay.sim.advance(HOUR_S)
    assert holders(overlay, key) == set()


@pytest.mark.slow
def test_value_persists_while_its_publisher_runs():
    overlay = Overlay(30)
    key = overlay.run(overlay.nodes[3].protocol.put(b"value"))

    for _ in range(5):
        overlay.sim.advance(HOUR_S)
        assert len(fresh_holders(overlay, key)) >= 8

    assert overlay.run(overlay.nodes[20].protocol.get(key)) == b"value"


@pytest.mark.slow
def test_replication_brings_a_value_back_to_k_nodes_after_holders_died(overlay):
    key = overlay.run(overlay.nodes[3].protocol.put(b"value"))
    dead = set(overlay.true_closest(key)[:5]) - {overlay.nodes[3].me.id}
    for node in overlay.nodes:
        if node.me.id in dead:
            node.kill()

    overlay.sim.advance(1.1 * HOUR_S)

    assert set(overlay.true_closest(key)) <= holders(overlay, key)


# Pitfall: the handoff to new nodes hashes keys differently from the storage.
@pytest.mark.slow
def test_new_node_immediately_receives_the_keys_it_is_responsible_for(overlay):
    keys = put_many(overlay, 40)
    due_in_all = missing = 0

    for size in range(61, 81):
        (newcomer,) = overlay.grow(size)
        overlay.sim.advance(5)
        held = set(newcomer.protocol.inspect()["items"])
        due = {key for key in keys if newcomer.me.id in overlay.true_closest(key)}
        assert held <= due
        due_in_all, missing = due_in_all + len(due), missing + len(due - held)

    # The node nearest to a key may not know the new node if its bucket was full.
    assert missing <= 0.15 * due_in_all


@pytest.mark.slow
def test_an_hour_after_newcomers_joined_the_k_nearest_hold_every_key(overlay):
    keys = put_many(overlay, 20)

    overlay.grow(80)
    overlay.sim.advance(1.1 * HOUR_S)

    for key in keys:
        assert set(overlay.true_closest(key)) <= holders(overlay, key)


def put_many(overlay, count):
    return [
        overlay.run(overlay.nodes[number % 60].protocol.put(b"value %d" % number))
        for number in range(count)
    ]


@pytest.mark.slow
def test_a_mutable_value_is_replaced_everywhere_by_its_next_version(overlay):
    secret = bytes(range(32))
    overlay.run(overlay.nodes[1].protocol.put_mutable(secret, b"one"))
    overlay.run(overlay.nodes[2].protocol.put_mutable(secret, b"two"))
    public = next(iter(overlay.nodes[2].protocol.replication.published.values())).public

    items = [overlay.run(n.protocol.get_mutable(public)) for n in overlay.nodes[::10]]

    assert {(item.value, item.seq) for item in items} == {(b"two", 2)}


def test_announced_peers_are_found_and_sampled(overlay):
    infohash = overlay.rng.getrandbits(160)
    for number in (4, 5, 6):
        overlay.run(overlay.nodes[number].protocol.announce(infohash, 7000 + number))

    found = overlay.run(overlay.nodes[50].protocol.get_peers(infohash))
    keeper = next(
        n for n in overlay.nodes if n.me.id == overlay.true_closest(infohash)[0]
    )
    sample = overlay.run(overlay.nodes[50].protocol.sample_infohashes(keeper.me))

    hosts = {overlay.nodes[number].me.address[0] for number in (4, 5, 6)}
    assert {host for host, _ in found} == hosts
    assert sample == [infohash]


@pytest.mark.slow
def test_a_node_that_restarts_with_its_state_serves_its_values_again(overlay):
    key = overlay.run(overlay.nodes[3].protocol.put(b"value"))
    holder = next(n for n in overlay.nodes if n.me.id == overlay.true_closest(key)[0])
    saved = holder.protocol.save()
    holder.kill()

    again = overlay.sim.add(
        holder.name,
        type(holder.protocol),
        holder.me.address,
        config=overlay.config,
        node_id=holder.me.id,
        saved=saved,
    )
    joined = overlay.run(again.protocol.bootstrap([]))

    assert joined >= 8
    assert key in again.protocol.inspect()["items"]
