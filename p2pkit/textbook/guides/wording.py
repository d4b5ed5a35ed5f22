"""Parts of the guides' sentences."""

from collections.abc import Collection, Iterable
from itertools import pairwise

from p2pkit.textbook.kademlia import ID_BITS


def listed(items: Iterable[object]) -> str:
    """Return items as in a sentence.

    Examples
    --------
    >>> listed(["n01", "n02", "n03"])
    'n01, n02 and n03'
    """
    *first, last = [str(one) for one in items] or ["no node"]
    return f"{', '.join(first)} and {last}" if first else last


def counted(number: int, noun: str) -> str:
    """Return a number with a noun that has a regular plural.

    Examples
    --------
    >>> counted(1, "hop"), counted(2, "hop")
    ('1 hop', '2 hops')
    """
    return f"{number} {noun}{'s' * (number != 1)}"


def shown_bits(ids: Collection[int], at_least: int) -> int:
    """Return how many leading bits tell ids of 160 bits apart.

    Examples
    --------
    >>> shown_bits([0b0100 << 156, 0b0110 << 156], at_least=2)
    3
    """
    differing = (ID_BITS + 1 - (a ^ b).bit_length() for a, b in pairwise(sorted(ids)))
    return min(max([at_least, *differing]), ID_BITS)
