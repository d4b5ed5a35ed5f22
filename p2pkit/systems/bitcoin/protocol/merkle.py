"""Merkle trees: one hash commits to a list.

What it shows: a block's header commits to every payment in the block, so a peer that
changes one is found out.
Source: Nakamoto 2008, sections 7 and 8.
Read next: ``block.py``.

>>> leaves = [sha256d(bytes([n])) for n in range(5)]
>>> root(leaves) == root(leaves[::-1])
False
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
