"""Seeded runs do not depend on the word size."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core.hashing import hash64
from p2pkit.protocols import Kademlia
from p2pkit.sim import simulation

NUMBERS = st.integers() | st.floats(allow_nan=False, allow_infinity=False)


@pytest.mark.skipif(sys.hash_info.width != 64, reason="the oracle is a 64-bit Python")
@given(NUMBERS | st.lists(NUMBERS).map(tuple))
def test_the_portable_hash_equals_that_of_a_64_bit_python(value):
    assert hash64(value) == hash(value)


def test_a_run_is_the_same_with_the_hash_of_another_platform(monkeypatch):
    def run():
        sim = simulation.Simulation(seed=7)
        a, b = (sim.add(f"n{i}", Kademlia, (f"127.2.0.{i}", 7000)) for i in (1, 2))
        sim.run(b.protocol.bootstrap([a.me.address]), 60)
        return sim.wire_digest

    native = run()
    monkeypatch.setattr(simulation, "stable_hash", hash64)
    monkeypatch.setattr(simulation, "hash", lambda value: 0, raising=False)

    assert run() == native
