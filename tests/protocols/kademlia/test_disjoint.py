"""Disjoint lookup paths: each peer, and the contacts it returns, serve one path."""

import random

import pytest

from p2pkit.core import Contact
from p2pkit.protocols.kademlia.distance import k_closest
from p2pkit.protocols.kademlia.hardened import make_lookup
from p2pkit.protocols.kademlia.messages import KademliaConfig
from tests.protocols.kademlia.one_node import peer, peers

HOME = Contact(1 << 159, ("127.200.0.1", 6881))


def disjoint_lookup(d, k=8, alpha=3, **settings):
    config = KademliaConfig(k=k, alpha=alpha, paths=d, **settings)
    return make_lookup(0, HOME, config)


def run(walk, answers):
    """Answer every request immediately; return the queried ids in order."""
    asked = []
    while batch := walk.step(0.0):
        for one in batch:
            asked.append(one.contact.id)
            walk.on_reply(one, answers(one.contact.id), 0.0)
    assert walk.done
    return asked


def network(n, known, rng):
    """Return `n` ids and a function giving the closest contacts that each knows."""
    ids = sorted(rng.getrandbits(40) for _ in range(n))
    tables = {one: rng.sample(ids, known) for one in ids}
    near = k_closest(ids, 0, 20)  # those near the key know each other

    def answers(asked):
        known_ids = set(tables[asked]) | (set(near) if asked in near else set())
        return peers(k_closest(known_ids, 0, 8))

    return ids, answers


@pytest.mark.slow
@pytest.mark.parametrize("d", [1, 2, 3, 4, 8])
def test_no_peer_is_asked_twice_and_the_k_nearest_are_found(d):
    rng = random.Random(f"7/{d}")
    for _ in range(30):
        ids, answers = network(200, 40, rng)
        walk = disjoint_lookup(d)
        walk.add(peers(rng.sample(ids, 16)))

        asked = run(walk, answers)

        assert len(asked) == len(set(asked))
        found = [one.contact.id for one in walk.closest()]
        assert found == k_closest(ids, 0, 8)


def test_returned_contacts_are_queried_only_on_the_same_path():
    walk = disjoint_lookup(2, k=4, alpha=2)
    walk.add(peers([100, 200]))
    one, two = walk.step(0.0)

    walk.on_reply(one, peers([1, 2]), 0.0)  # an attacker's accomplices
    walk.on_reply(two, peers([50, 60]), 0.0)

    first, second = walk.step(0.0)
    assert {first.contact.id, second.contact.id} == {1, 50}
    assert walk.owners[1] is not walk.owners[50]


def test_malicious_peer_on_one_path_does_not_hide_other_paths_results():
    truth = peers([10, 11, 12, 13])
    liars = peers([1, 2, 3, 4])

    def answers(asked):
        if asked == 100 or asked < 10:
            return liars
        return truth

    single, double = disjoint_lookup(1, k=4, alpha=1), disjoint_lookup(2, k=4, alpha=2)
    for walk in (single, double):
        walk.add([peer(100)] if walk is single else peers([100, 200]))
        run(walk, answers)

    assert [one.contact.id for one in single.closest()] == [1, 2, 3, 4]
    assert [one.contact.id for one in double.closest()] == [1, 2, 10, 11]


def test_the_trace_holds_every_request_of_every_path_in_order():
    walk = disjoint_lookup(3)
    walk.add(peers(range(100, 106)))

    asked = run(walk, lambda _: [])

    assert [step.peer for step in walk.steps()] == asked
    assert sorted(asked) == list(range(100, 106))


def test_failed_or_slow_peer_frees_a_slot_on_its_path():
    walk = disjoint_lookup(2, k=2, alpha=2)
    walk.add(peers([10, 20, 30, 40]))
    one, two = walk.step(0.0)

    walk.on_slow(one)
    walk.on_failure(two, 1.0)

    assert [peer.contact.id for peer in walk.step(1.0)] == [30, 40]
    assert not walk.done


def test_refresh_lookup_uses_a_single_path():
    config = KademliaConfig(paths=4)

    walk = make_lookup(0, HOME, config, alpha=1)
    walk.add(peers([10, 20, 30]))

    assert len(walk.step(0.0)) == 1
    assert not hasattr(walk, "paths")


def test_subnet_limit_applies_across_all_paths():
    walk = disjoint_lookup(2, k=4, alpha=2, max_per_net=1)
    walk.add([peer(10, host=300), peer(20, host=301), peer(30, host=700)])

    run(walk, lambda _: [])

    assert [one.contact.id for one in walk.closest()] == [10, 30]
