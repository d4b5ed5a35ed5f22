"""Maglev hashing: nodes take turns filling a lookup table from preference lists.

What it shows: taking turns gives every node the same number of entries, to within one,
and a key is found in one step. When the nodes change, most entries keep their owner, so
disruption is only slightly above the minimum, which the ring and rendezvous hashing
achieve exactly.

Source: D. Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load
Balancer", NSDI 2016, section 3.4.
Read next: ``placement.py``, which compares all five schemes.
"""

from collections.abc import Iterable, Iterator
from typing import Self

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.hashing.placement import Key, Placement, hash_of

TABLE_SIZE = 65_537
"""The paper's small table size (section 5.3); prime, so any skip visits all entries."""


class Maglev(Placement):
    """Placement by Maglev's lookup table; the order of the nodes does not matter.

    Parameters
    ----------
    nodes : iterable of str
        Names; at most `places` of them.
    places : int
        Length of the table, a prime. A hundred times the number of nodes keeps shares
        within 1 % of each other.

    Raises
    ------
    LocalProtocolError
        If `places` is not a prime, or less than the number of nodes.
    """

    def __init__(self, nodes: Iterable[str], places: int = TABLE_SIZE) -> None:
        super().__init__(nodes)
        if not _is_prime(places) or places < len(self.nodes):
            reason = f"a table of {places} places does not do for {len(self.nodes)} "
            reason += "nodes: take a prime, at least as many, better 100 times as many"
            raise LocalProtocolError(reason)
        self.places = places
        self.table = _fill(sorted(self.nodes), places)

    def owner(self, key: Key) -> str:
        """Return the node in the lookup table's entry for the key's hash."""
        return self.table[hash_of(key) % self.places]

    def with_nodes(self, nodes: Iterable[str]) -> Self:
        """Return a placement with the same table size over other nodes."""
        return type(self)(nodes, self.places)


def _fill(nodes: list[str], places: int) -> list[str]:
    """Populate the table: the nodes take turns claiming their next free entry."""
    table = [""] * places
    preferences = [(node, _permutation(node, places)) for node in nodes]
    left = places
    while True:
        for node, preference in preferences:
            table[next(place for place in preference if not table[place])] = node
            left -= 1
            if not left:
                return table


def _permutation(node: str, places: int) -> Iterator[int]:
    """Yield a node's preference list: a permutation of the table's indexes."""
    place = hash_of(f"offset/{node}") % places
    skip = hash_of(f"skip/{node}") % (places - 1) + 1
    for _ in range(places):
        yield place
        place = (place + skip) % places


def _is_prime(number: int) -> bool:
    divisors = range(2, int(number**0.5) + 1)
    return number > 1 and all(number % divisor for divisor in divisors)
