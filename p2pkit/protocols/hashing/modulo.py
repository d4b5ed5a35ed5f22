"""Modulo hashing: the naive scheme, in which ``hash(key) mod n`` selects the node.

What it shows: perfect balance, but nearly every key moves on any change. A key stays
only if both remainders agree: when n nodes become n + 1, all but 1/(n + 1) of the keys
move, although moving 1/(n + 1) of them would suffice.

Source: D. Karger et al., "Consistent Hashing and Random Trees", STOC 1997, section 1,
which starts from this flaw.
Read next: ``ring.py``, which fixes it.
"""

from p2pkit.protocols.hashing.placement import Key, Placement, hash_of


class Modulo(Placement):
    """Placement by hash modulo the number of nodes; their order matters.

    Examples
    --------
    >>> Modulo(["a", "b", "c"]).owner(7)
    'b'
    """

    def owner(self, key: Key) -> str:
        """Return the node at index ``hash(key) mod n``."""
        return self.nodes[hash_of(key) % len(self.nodes)]
