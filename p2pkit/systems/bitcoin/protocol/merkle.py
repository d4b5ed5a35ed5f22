"""Merkle trees: one hash commits to a list, and a few more prove membership.

What it shows: a client with only a block's header can check that a payment is in the
block, with log2(n) hashes from a peer that need not be trusted.
Source: Nakamoto 2008, sections 7 and 8.
Read next: ``block.py``.

>>> leaves = [sha256d(bytes([n])) for n in range(5)]
>>> path = proof(leaves, 4)
>>> len(path), root_from_proof(leaves[4], 4, path) == root(leaves)
(3, True)
"""

from collections.abc import Sequence

from p2pkit.systems.bitcoin.protocol.encoding import sha256d


def parents(level: Sequence[bytes]) -> list[bytes]:
    """Hash pairs of nodes; an odd last node is paired with itself.

    So [a, b, c] and [a, b, c, c] have the same root (CVE-2012-2459): a block that
    repeats a transaction is rejected, but its header must not be marked invalid.
    """
    padded = [*level, level[-1]]
    return [sha256d(padded[i] + padded[i + 1]) for i in range(0, len(level), 2)]


def root(level: Sequence[bytes]) -> bytes:
    """Return the Merkle root of one or more leaves."""
    while len(level) > 1:
        level = parents(level)
    return level[0]


def proof(level: Sequence[bytes], index: int) -> list[bytes]:
    """Return the siblings on the way from a leaf up to the root."""
    path = []
    while len(level) > 1:
        path.append(level[min(index ^ 1, len(level) - 1)])
        level = parents(level)
        index = index // 2
    return path


def root_from_proof(node: bytes, index: int, path: Sequence[bytes]) -> bytes:
    """Return the Merkle root computed from a leaf and its proof's sibling hashes."""
    for sibling in path:
        node = sha256d(sibling + node if index % 2 else node + sibling)
        index //= 2
    return node
