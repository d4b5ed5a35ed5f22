"""Jump consistent hashing: five lines, no memory, nearly perfect balance.

What it shows: add the nodes one at a time; when the nth is added, each key jumps to it
with probability 1/n. Instead of drawing a random number for every node, draw the index
of the next jump directly, so log(n) steps find a key's final bucket. The limitation:
buckets are numbered, and only the last can be removed without moving other keys.

Source: J. Lamping and E. Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm",
2014, figure 1.
Read next: ``maglev.py``, which uses memory to find a key in one step.
"""

from typing import Self

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.hashing.placement import HASH_SPACE, Key, Placement, hash_of

MULTIPLIER = 2862933555777941757
"""The multiplier of the paper's linear congruential generator."""


def jump(key: int, buckets: int) -> int:
    """Return the bucket of a key, in ``[0, buckets)``.

    Parameters
    ----------
    key : int
        In ``[0, 2**64)``; need not look random.
    buckets : int
        Number of buckets, at least 1.

    Raises
    ------
    LocalProtocolError
        If `buckets` is less than 1.

    Examples
    --------
    The standard test vectors.

    >>> jump(42, 57), jump(0xDEAD10CC, 666), jump(256, 1024)
    (43, 361, 520)
    """
    if buckets < 1:
        reason = f"a key needs at least 1 bucket to be in, not {buckets}"
        raise LocalProtocolError(reason)
    bucket = 0
    next_bucket = 0
    while next_bucket < buckets:
        bucket = next_bucket
        key = (key * MULTIPLIER + 1) % HASH_SPACE
        # Rounded as in the paper, which computes the quotient as a double first.
        next_bucket = int((bucket + 1) * ((1 << 31) / ((key >> 33) + 1)))
    return bucket


class Jump(Placement):
    """Placement by jump consistent hash; the order of the nodes matters."""

    def owner(self, key: Key) -> str:
        """Return the node of the key's final bucket."""
        return self.nodes[jump(hash_of(key), len(self.nodes))]

    def remove(self, node: str) -> Self:
        """Return a placement in which the last node takes the removed node's bucket.

        Only the last bucket can be removed, so the keys of two nodes move: those of
        `node` to the last node, and those of the last node to all others.
        """
        self.without(node)  # raises if the node is unknown
        *rest, last = self.nodes
        return self.with_nodes(last if name == node else name for name in rest)
