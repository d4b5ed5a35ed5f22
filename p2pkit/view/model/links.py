"""How strongly links are drawn, and which nodes are hubs.

``static/modules/links.js`` does the same in a page.
"""

from collections import Counter
from collections.abc import Collection
from math import sqrt
from statistics import fmean

MAX_SPARSE_DEGREE = 10
"""Maximum mean degree at which a reader can follow single links."""

MAX_SPARSE_NODES = 250
"""Maximum nodes at which a reader can follow single links."""

HUB_SIZE = 1.8
"""The radius of a hub, as a multiple of the usual one."""

HUB_FACTOR = 2.5
"""A hub has at least this many times the mean degree."""

MIN_HUB_DEGREE = 6


def is_sparse(links: int, nodes: int) -> bool:
    """Return whether so many undirected links are drawn clearly."""
    return nodes <= MAX_SPARSE_NODES and 2 * links <= MAX_SPARSE_DEGREE * nodes


def link_opacity(links: int, nodes: int) -> float:
    """Return the opacity of so many undirected links: the more, the fainter."""
    if is_sparse(links, nodes):
        return 0.55
    return min(0.3, max(0.06, 4.5 / sqrt(max(links, 1))))


def find_hubs(links: Collection[tuple[str, str]], nodes: int) -> set[str]:
    """Return the nodes of a sparse overlay that have far more links than most."""
    if not links or not is_sparse(len(links), nodes):
        return set()
    degrees = Counter(name for link in links for name in link)
    least = max(MIN_HUB_DEGREE, HUB_FACTOR * fmean(degrees.values()))
    return {name for name, degree in degrees.items() if degree >= least}
