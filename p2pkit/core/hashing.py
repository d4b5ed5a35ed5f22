"""A platform-independent hash of numbers.

Python's `hash` of a number does not depend on ``PYTHONHASHSEED``, but it does depend on
the word size. `stable_hash` is the built-in hash on 64-bit platforms, which is fast,
because virtual time calls it for every message, and computes the same value everywhere
else.
"""

import sys
from collections.abc import Callable

Numbers = float | tuple[float, ...]

_MODULUS = 2**61 - 1
_WORD = 2**64 - 1
# Primes 1, 2 and 5 of xxHash64, on which CPython bases the hash of a tuple
_PRIME_1 = 11400714785074694791
_PRIME_2 = 14029467366897019727
_PRIME_5 = 2870177450012600261


def hash64(value: Numbers) -> int:
    """Return the 64-bit CPython hash of a finite number or a tuple of numbers.

    Examples
    --------
    >>> hash64(7), hash64(0.5) == 2**60
    (7, True)
    """
    if not isinstance(value, tuple):
        top, bottom = abs(value).as_integer_ratio()
        residue = top * pow(bottom, -1, _MODULUS) % _MODULUS
        return residue if value >= 0 else -2 if residue == 1 else -residue
    state = _PRIME_5
    for item in value:
        state = (state + hash64(item) * _PRIME_2) & _WORD
        state = (state << 31 | state >> 33) * _PRIME_1 & _WORD
    state = (state + (len(value) ^ _PRIME_5 ^ 3527539)) & _WORD
    return 1546275796 if state == _WORD else state - (state >> 63 << 64)


stable_hash: Callable[[Numbers], int] = hash if sys.hash_info.width == 64 else hash64
