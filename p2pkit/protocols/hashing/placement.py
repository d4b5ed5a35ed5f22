"""Placement: any node computes which node holds a key, without a message.

What it shows: the problem that five hashing schemes solve. The list of node names is
enough to find the owner of every key, with no table of keys. The schemes differ in load
balance, and in how many keys move when a node joins or leaves.
Read next: ``modulo.py``, the obvious solution and its flaw.
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from hashlib import blake2b
from statistics import fmean, pstdev
from typing import Self

import msgspec

from p2pkit.core import LocalProtocolError, brief

Key = int | bytes | str
"""A key: text or bytes, which are hashed, or an integer that is already a hash."""

HASH_BITS = 64

HASH_SPACE = 1 << HASH_BITS
"""The size of the hash space; ring positions are below it."""

GOLDEN_GAMMA = 0x9E3779B97F4A7C15
"""The golden ratio as a fraction of 2**64: multiples of it spread evenly [1]_."""


class Placement(ABC):
    """An assignment of every key to one of a set of nodes.

    A placement is immutable: `add` and `remove` return a new one, so that the two can
    be compared.

    Parameters
    ----------
    nodes : iterable of str
        At least one unique name. Each subclass says whether their order matters.

    Raises
    ------
    LocalProtocolError
        If there is no node, or a name occurs twice.
    """

    def __init__(self, nodes: Iterable[str]) -> None:
        self.nodes = tuple(nodes)
        if not self.nodes or len(set(self.nodes)) < len(self.nodes):
            reason = "a placement has at least one node, and no name twice"
            raise LocalProtocolError(reason)

    @abstractmethod
    def owner(self, key: Key) -> str:
        """Return the name of the node that holds `key`."""

    def with_nodes(self, nodes: Iterable[str]) -> Self:
        """Return the same scheme over other nodes; subclasses keep their settings."""
        return type(self)(nodes)

    def add(self, node: str) -> Self:
        """Return a placement with one more node, which comes last.

        Raises
        ------
        LocalProtocolError
            If the node is already present.
        """
        return self.with_nodes((*self.nodes, node))

    def remove(self, node: str) -> Self:
        """Return a placement without a node; the others keep their order.

        Raises
        ------
        LocalProtocolError
            If the node is unknown or is the only one.
        """
        return self.with_nodes(self.without(node))

    def without(self, node: str) -> tuple[str, ...]:
        """Return the names of the other nodes, in order."""
        if node not in self.nodes:
            reason = f"there is no node {brief(node)} to remove"
            raise LocalProtocolError(reason)
        return tuple(name for name in self.nodes if name != node)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {len(self.nodes)} nodes>"


def hash_of(key: Key) -> int:
    """Return the hash of a key, in ``[0, 2**64)``; a number is its own hash.

    Not Python's ``hash``, which differs from process to process: nodes must agree.

    Raises
    ------
    LocalProtocolError
        If a number is outside that range.

    Examples
    --------
    >>> hash_of("apple") == hash_of(b"apple"), hash_of(7)
    (True, 7)
    """
    if isinstance(key, bytes | str):
        data = key.encode() if isinstance(key, str) else key
        return int.from_bytes(blake2b(data, digest_size=8).digest(), "big")
    if not 0 <= key < HASH_SPACE:
        reason = f"a number that stands for a key lies in [0, 2**64), unlike {key}"
        raise LocalProtocolError(reason)
    return int(key)


def mix(number: int) -> int:
    """Scramble a 64-bit integer with the SplitMix64 finalizer.

    The function is a bijection on ``[0, 2**64)`` [2]_.
    """
    number = ((number ^ (number >> 30)) * 0xBF58476D1CE4E5B9) % HASH_SPACE
    number = ((number ^ (number >> 27)) * 0x94D049BB133111EB) % HASH_SPACE
    return number ^ (number >> 31)


def some_keys(count: int, seed: int | str) -> list[int]:
    """Return `count` distinct pseudorandom keys, determined by `seed`.

    References
    ----------
    .. [1] D. Knuth, "The Art of Computer Programming", volume 3, section 6.4.
    .. [2] G. Steele, D. Lea and C. Flood, "Fast Splittable Pseudorandom Number
       Generators", OOPSLA 2014: the finalizer and the stream of SplitMix64.
    """
    start = hash_of(f"keys/{seed}")
    return [mix((start + i * GOLDEN_GAMMA) % HASH_SPACE) for i in range(count)]


# Metrics: load balance, and how many keys move when the nodes change.
#
# What it shows: the two measures of a placement scheme. A good one gives each of n
# nodes about 1/n of the keys, and moves as few keys as possible when a node joins or
# leaves: none between two nodes that remain.
# Source: D. Karger et al., "Consistent Hashing and Random Trees", STOC 1997, section 4:
# balance and monotonicity.


class Balance(msgspec.Struct, frozen=True):
    """Load balance statistics, normalized so that the mean share is 1.

    Attributes
    ----------
    std : float
        Standard deviation of the shares over all nodes, 0 if they are equal.
    least, most : float
        The smallest and the largest share.
    p1, p99 : float
        The 1st and 99th percentiles of the shares.
    """

    std: float
    least: float
    p1: float
    p99: float
    most: float


class Disruption(msgspec.Struct, frozen=True):
    """The fractions of all keys, 0 to 1, that a change of nodes moved."""

    moved: float  # keys whose owner changed
    # Keys moved needlessly: between two nodes that are in both placements
    shuffled: float


def loads(placement: Placement, keys: Collection[Key]) -> dict[str, int]:
    """Return how many of the keys each node holds, including zeros."""
    counts = Counter(placement.owner(key) for key in keys)
    return {node: counts[node] for node in placement.nodes}


def balance(shares: Mapping[str, float]) -> Balance:
    """Measure the load balance of `loads`, or of the exact `Ring.shares`.

    Raises
    ------
    LocalProtocolError
        If all shares are 0.

    Examples
    --------
    >>> balance({"a": 1, "b": 3}).std
    0.5
    """
    mean = fmean(shares.values())
    if not mean:
        reason = "nothing was shared among the nodes: measure with at least one key"
        raise LocalProtocolError(reason)
    of_mean = sorted(share / mean for share in shares.values())
    last = len(of_mean) - 1
    return Balance(
        std=pstdev(of_mean),
        least=of_mean[0],
        p1=of_mean[round(0.01 * last)],
        p99=of_mean[round(0.99 * last)],
        most=of_mean[-1],
    )


def disruption(
    before: Placement, after: Placement, keys: Collection[Key]
) -> Disruption:
    """Measure how keys move when one placement replaces another.

    Raises
    ------
    LocalProtocolError
        If there are no keys.

    Examples
    --------
    >>> from p2pkit.protocols.hashing import Modulo, some_keys
    >>> ten = Modulo(f"n{i}" for i in range(10))
    >>> round(disruption(ten, ten.add("n10"), some_keys(10_000, seed=7)).moved, 2)
    0.91
    """
    if not keys:
        reason = "without keys nothing can move: measure with at least one"
        raise LocalProtocolError(reason)
    stayed = {*before.nodes} & {*after.nodes}
    pairs = [(before.owner(key), after.owner(key)) for key in keys]
    moved = [pair for pair in pairs if pair[0] != pair[1]]
    shuffled = sum(stayed.issuperset(pair) for pair in moved)
    return Disruption(len(moved) / len(keys), shuffled / len(keys))
