"""Reed-Solomon codes: n fragments, of which any k give the data back.

What it shows: the data is k unknowns, and each fragment is one linear equation about
them. Any k of the equations are independent, so Gaussian elimination solves them.
Numbers are bytes, in the field GF(256): adding is XOR, multiplying is a table.
Source: I. Reed, G. Solomon, "Polynomial Codes over Certain Finite Fields", 1960; with
the Cauchy matrix of J. Blömer et al., "An XOR-Based Erasure-Resilient Coding Scheme",
1995.
Read next: ``node.py``.

>>> fragments = encode(b"any two will do", k=2, n=4)
>>> decode({1: fragments[1], 3: fragments[3]}, k=2, size=15)
b'any two will do'
"""

from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from p2pkit.core import LocalProtocolError

# The powers of 2 modulo x^8 + x^4 + x^3 + x^2 + 1 cover all nonzero bytes.
EXP = [1]
while len(EXP) < 255:
    EXP.append(EXP[-1] << 1 ^ (0x11D if EXP[-1] & 0x80 else 0))
LOG = {power: exponent for exponent, power in enumerate(EXP)}
INVERSE = {a: EXP[-LOG[a]] for a in EXP}
MUL_TABLE = [
    bytes(a and b and EXP[(LOG[a] + LOG[b]) % 255] for b in range(256))
    for a in range(256)
]


def combine(factors: Iterable[int], pieces: Sequence[bytes]) -> bytes:
    """Return the sum of the pieces, each multiplied by its factor, byte by byte."""
    total = np.zeros(len(pieces[0]), np.uint8)
    for factor, piece in zip(factors, pieces, strict=True):
        if factor:
            total ^= np.frombuffer(piece.translate(MUL_TABLE[factor]), np.uint8)
    return total.tobytes()


def coefficients(index: int, k: int) -> bytes:
    """Return a fragment's coefficients; the first k fragments are the data itself."""
    if index < k or k == 1:  # with k = 1, every fragment is a copy
        return bytes(column == index % k for column in range(k))
    return bytes(INVERSE[index ^ column] for column in range(k))


def encode(data: bytes, k: int, n: int) -> list[bytes]:
    """Encode `data` into n fragments, each 1/k of its length."""
    require_code(k, n)
    pieces = split(data, k)
    return pieces + [combine(coefficients(index, k), pieces) for index in range(k, n)]


def decode(fragments: Mapping[int, bytes], k: int, size: int) -> bytes:
    """Return the `size` bytes of data from any k fragments, given by their indices."""
    indices = choose_indices(fragments, k, size)
    pieces = [fragments[index] for index in indices]
    # Gauss-Jordan: as the left half becomes the identity, the right becomes its inverse
    rows = [
        coefficients(index, k) + coefficients(i, k) for i, index in enumerate(indices)
    ]
    for i in range(k):
        pivot = rows.pop(next(j for j in range(i, k) if rows[j][i]))
        pivot = pivot.translate(MUL_TABLE[INVERSE[pivot[i]]])
        rows = [combine((1, row[i]), (row, pivot)) if row[i] else row for row in rows]
        rows.insert(i, pivot)
    return b"".join(combine(row[k:], pieces) for row in rows)[:size]


def split(data: bytes, k: int) -> list[bytes]:
    """Split data into k pieces of equal length, padded with zeros."""
    step = fragment_bytes(len(data), k)
    return [data[i * step : (i + 1) * step].ljust(step, b"\0") for i in range(k)]


def fragment_bytes(size: int, k: int) -> int:
    """Return the length of each fragment: size / k, rounded up."""
    return -(-size // k)


def require_code(k: int, n: int) -> None:
    """Raise `LocalProtocolError` unless k and n are valid code parameters."""
    if not 1 <= k <= n <= 256:
        reason = f"there is no code with k={k} and n={n}: choose 1 <= k <= n <= 256"
        raise LocalProtocolError(reason)


def choose_indices(fragments: Mapping[int, bytes], k: int, size: int) -> list[int]:
    """Return the k lowest indices of valid fragments, which decode fastest."""
    require_code(k, k)
    length = fragment_bytes(size, k)
    fit = [
        i
        for i, fragment in fragments.items()
        if 0 <= i < 256 and len(fragment) == length
    ]
    if len(fit) < k:
        reason = (
            f"{size:,} bytes need {k} fragments of {length:,} bytes each, and only "
            f"{len(fit)} such were given"
        )
        raise LocalProtocolError(reason)
    return sorted(fit)[:k]
