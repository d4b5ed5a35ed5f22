"""RIPEMD-160, with a fallback for OpenSSL builds that lack it (3.0.0 to 3.0.6).

Source: H. Dobbertin, A. Bosselaers, B. Preneel, "RIPEMD-160: A Strengthened Version of
RIPEMD", 1996.
"""

import hashlib
import struct

MASK = 0xFFFF_FFFF
RHO = (7, 4, 13, 1, 10, 6, 15, 3, 12, 0, 9, 5, 2, 14, 11, 8)
"""How each round permutes the order of the words."""

SHIFTS = (
    "befc5879bdef6798", "cdbf6997cfbd7877", "dfeb7768dedc5569", "ebce8655fcfe9986",
    "fcdd9586ebcb8655",
)  # fmt: skip
"""Rotation amounts by round and word, as hexadecimal digits."""

LEFT_CONSTANTS = (0, 0x5A827999, 0x6ED9EBA1, 0x8F1BBCDC, 0xA953FD4E)
RIGHT_CONSTANTS = (0x50A28BE6, 0x5C4DD124, 0x6D703EF3, 0x7A6D76E9, 0)
LINES = (
    (range(16), (0, 1, 2, 3, 4), LEFT_CONSTANTS),
    (range(5, 149, 9), (4, 3, 2, 1, 0), RIGHT_CONSTANTS),
)
"""RIPEMD's two parallel lines: initial word order, round functions and constants."""


def ripemd160(data: bytes) -> bytes:
    """Return the RIPEMD-160 digest, using OpenSSL if it has the algorithm."""
    try:
        return hashlib.new("ripemd160", data).digest()
    except ValueError:
        return python_digest(data)


def python_digest(data: bytes) -> bytes:
    """Return the digest without OpenSSL.

    Examples
    --------
    >>> python_digest(b"abc").hex()
    '8eb208f7e05d987a9b044a8e98c6b087f15a0bfc'
    """
    data += b"\x80" + bytes(-(len(data) + 9) % 64) + struct.pack("<Q", 8 * len(data))
    state = [0x67452301, 0xEFCDAB89, 0x98BADCFE, 0x10325476, 0xC3D2E1F0]
    for block in struct.iter_unpack("<16I", data):
        ends = []
        for first, functions, constants in LINES:
            (a, b, c, d, e) = state
            order = [position % 16 for position in first]
            rounds = zip(SHIFTS, functions, constants, strict=True)
            for shifts, which, constant in rounds:
                for word in order:
                    total = a + _mix(b, c, d)[which] + block[word] + constant
                    new = _rotate_left(total, int(shifts[word], 16)) + e & MASK
                    a, b, c, d, e = e, new, b, _rotate_left(c, 10), d
                order = [RHO[word] for word in order]
            ends.append((a, b, c, d, e))
        left, right = ends
        state = [state[i - 4] + left[i - 3] + right[i - 2] & MASK for i in range(5)]
    return struct.pack("<5I", *state)


def _mix(b: int, c: int, d: int) -> tuple[int, ...]:
    return b ^ c ^ d, b & c | ~b & d, (b | ~c) ^ d, b & d | c & ~d, b ^ (c | ~d)


def _rotate_left(word: int, bits: int) -> int:
    word &= MASK
    return (word << bits | word >> 32 - bits) & MASK
