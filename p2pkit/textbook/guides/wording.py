"""Parts of the guides' sentences."""

from collections.abc import Collection
from itertools import pairwise

from p2pkit.protocols.wording import listed as listed
from p2pkit.textbook.kademlia import ID_BITS


def shown_bits(ids: Collection[int], at_least: int) -> int:
    """Return how many leading bits tell ids of 160 bits apart.

    Examples
    --------
    >>> shown_bits([0b0100 << 156, 0b0110 << 156], at_least=2)
    3
    """
    differing = (ID_BITS + 1 - (a ^ b).bit_length() for a, b in pairwise(sorted(ids)))
    return min(max([at_least, *differing]), ID_BITS)
