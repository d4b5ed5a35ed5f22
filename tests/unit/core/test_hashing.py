"""Seeded runs do not depend on the word size."""

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core.hashing import hash64

NUMBERS = st.integers() | st.floats(allow_nan=False, allow_infinity=False)


@pytest.mark.skipif(sys.hash_info.width != 64, reason="the oracle is a 64-bit Python")
@given(NUMBERS | st.lists(NUMBERS).map(tuple))
def test_the_portable_hash_equals_that_of_a_64_bit_python(value):
    assert hash64(value) == hash(value)
