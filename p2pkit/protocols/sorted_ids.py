"""Routing tables computed from the sorted ids of all nodes, for a converged start."""

from bisect import bisect_left
from collections.abc import Iterator, Sequence

from p2pkit.core import Contact, Rng


def branches(ids: Sequence[int], own: int) -> Iterator[tuple[int, int, int]]:
    """Yield the branches of the id tree beside the path to `own`, widest first.

    `ids`: distinct ids in ascending order, `own` among them. `own`: the id whose path
    is walked. Yields distance_bits, low, high : int: all of ``ids[low:high]`` are at
    XOR distances of exactly this bit length from `own`. Branches without a node are
    left out.

    Examples
    --------
    >>> list(branches([0b000, 0b001, 0b011, 0b100, 0b110], own=0b001))
    [(3, 3, 5), (2, 2, 3), (1, 0, 1)]
    """
    low, high = 0, len(ids)
    while high - low > 1:
        bits = (ids[low] ^ ids[high - 1]).bit_length()
        middle = bisect_left(ids, ids[high - 1] >> (bits - 1) << (bits - 1), low, high)
        if own < ids[middle]:
            yield bits, middle, high
            high = middle
        else:
            yield bits, low, middle
            low = middle


def bucket_samples(
    ids: Sequence[int], contacts: Sequence[Contact], own: int, k: int, rng: Rng
) -> Iterator[tuple[int, Sequence[Contact]]]:
    """Yield the bit length of each distance from `own`, and k random contacts at it.

    `contacts` have the ascending `ids`. The farthest come first, and a distance with
    fewer than k nodes has them all.
    """
    random = rng.random
    for bits, low, high in branches(ids, own):
        size = high - low
        if size <= k:
            yield bits, contacts[low:high]
            continue
        chosen: dict[int, None] = {}  # three times as fast as ``rng.sample``
        while len(chosen) < k:
            chosen[low + int(random() * size)] = None
        yield bits, [contacts[index] for index in chosen]


def finger_table(
    ids: Sequence[int], contacts: Sequence[Contact], own: int, id_bits: int
) -> list[Contact]:
    """Return the successor of ``own + 2**i`` for each i; `contacts` have the `ids`."""
    ring_size = 1 << id_bits
    fingers: list[Contact] = []
    while len(fingers) < id_bits:
        start = (own + (1 << len(fingers))) % ring_size
        index = bisect_left(ids, start) % len(ids)
        distance = (ids[index] - own) % ring_size or ring_size - 1
        fingers += [contacts[index]] * (distance.bit_length() - len(fingers))
    return fingers
