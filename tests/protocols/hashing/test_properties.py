"""Consistent hashing moves as few keys as possible under any membership change."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from p2pkit.protocols.hashing import (
    Jump,
    Maglev,
    Rendezvous,
    Ring,
    disruption,
    jump,
    mix,
    some_keys,
)

names = st.lists(st.text(min_size=1, max_size=8), min_size=1, max_size=12, unique=True)
hashes = st.integers(0, (1 << 64) - 1)
KEYS = some_keys(150, seed=7)


@pytest.mark.slow
@given(names, st.text(min_size=9, max_size=9))
def test_adding_a_node_moves_keys_only_to_that_node(nodes, newcomer):
    for before in (Ring(nodes, points=8), Rendezvous(nodes), Jump(nodes)):
        after = before.add(newcomer)

        assert disruption(before, after, KEYS).shuffled == 0
        for key in KEYS:
            assert after.owner(key) in (before.owner(key), newcomer)


@given(names, st.data())
def test_placement_is_independent_of_node_order(nodes, data):
    shuffled = data.draw(st.permutations(nodes))
    ways = {Ring: {"points": 8}, Rendezvous: {}, Maglev: {"places": 101}}
    for way, settings_of in ways.items():
        made = [way(nodes, **settings_of), way(shuffled, **settings_of)]

        assert len({tuple(map(one.owner, KEYS)) for one in made}) == 1


@given(hashes, st.integers(1, 5000))
def test_jump_hash_moves_keys_only_to_the_new_bucket(key, buckets):
    before, after = jump(key, buckets), jump(key, buckets + 1)

    assert 0 <= before < buckets
    assert after in (before, buckets)


@given(hashes, hashes)
def test_hash_mixing_function_is_injective(a, b):
    assert 0 <= mix(a) < 1 << 64
    assert (mix(a) == mix(b)) == (a == b)


class RingChurn(RuleBasedStateMachine):
    """Compares an incrementally updated ring with a fresh one and with brute force."""

    def __init__(self):
        super().__init__()
        self.ring = Ring(["first"], points=3)
        self.next = 0

    @rule()
    def join(self):
        self.next += 1
        self.ring = self.ring.add(f"n{self.next}")

    @precondition(lambda self: len(self.ring.nodes) > 1)
    @rule(data=st.data())
    def leave(self, data):
        self.ring = self.ring.remove(data.draw(st.sampled_from(self.ring.nodes)))

    @invariant()
    def owners_match_a_fresh_ring(self):
        fresh = Ring(self.ring.nodes, points=3)

        assert fresh.circle == self.ring.circle
        for key in KEYS[:20]:
            ahead = [((at - key) % (1 << 64), node) for at, node in fresh.circle]
            assert self.ring.owner(key) == min(ahead)[1]


TestRingChurn = RingChurn.TestCase
TestRingChurn.settings = settings(max_examples=30, stateful_step_count=15)
