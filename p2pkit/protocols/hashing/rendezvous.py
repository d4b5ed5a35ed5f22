"""Rendezvous hashing: a key belongs to the node with the highest random weight.

What it shows: balance and minimal disruption without any data structure. Removing a
node leaves the other weights unchanged, so only its own keys move, each to the node
with the second-highest weight. The cost is computing n weights for every key.

Source: D. Thaler and C. Ravishankar, "Using Name-Based Mappings to Increase Hit Rates",
IEEE/ACM Transactions on Networking 6 (1998), section III.
Read next: ``jump.py``, which needs log(n) steps and has other limitations.
"""

from collections.abc import Iterable

from p2pkit.protocols.hashing.placement import Key, Placement, hash_of, mix


class Rendezvous(Placement):
    """Placement by highest random weight (HRW); node order does not matter.

    Examples
    --------
    >>> nodes = Rendezvous(["a", "b", "c"])
    >>> first, second, third = nodes.owners("apple", 3)
    >>> nodes.owner("apple") == first, nodes.remove(first).owner("apple") == second
    (True, True)
    """

    def __init__(self, nodes: Iterable[str]) -> None:
        super().__init__(nodes)
        self._node_hashes = sorted((hash_of(node), node) for node in self.nodes)

    def owner(self, key: Key) -> str:
        """Return the node with the highest weight for the key."""
        hashed = hash_of(key)
        return max(self._node_hashes, key=lambda pair: mix(pair[0] ^ hashed))[1]

    def owners(self, key: Key, count: int) -> list[str]:
        """Return up to `count` nodes, in order of decreasing weight for the key."""
        hashed = hash_of(key)
        ranked = sorted(self._node_hashes, key=lambda pair: -mix(pair[0] ^ hashed))
        return [node for _, node in ranked[: max(count, 0)]]
