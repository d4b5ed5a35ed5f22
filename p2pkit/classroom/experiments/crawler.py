"""A crawler: it queries peers for their neighbors and estimates what it missed.

No crawl is complete. Some peers are not queried or do not respond, and a peer known
only to those is never discovered. But responding peers report their degree, which gives
the probability of being discovered and so an estimate of the total.
"""

import math
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import TYPE_CHECKING

from p2pkit.core import Address, P2PError, format_address
from p2pkit.core.driver import seeded
from p2pkit.core.libraries import load

if TYPE_CHECKING:
    import networkx as nx

QueryPeer = Callable[[Address], Iterable[Address]]
"""A function that queries a peer for its neighbors; raises `P2PError` on no reply."""


@dataclass(frozen=True)
class Crawl:
    """The result of a crawl."""

    answers: dict[Address, tuple[Address, ...]]  # neighbors of each responding peer
    silent: tuple[Address, ...]  # queried peers that did not respond
    named: tuple[Address, ...]  # all discovered peers, including responders

    def size(self) -> float:
        """Estimate the number of peers, including undiscovered ones.

        If a neighbor responds with probability p, a peer of degree d is discovered with
        probability q = 1 - (1 - p)**d, so it stands for 1 / q peers like it. We
        estimate p from the share of a discovered peer's neighbors that responded,
        corrected for the fact that at least one must have.

        Links must be symmetric, and responding must not depend on a peer's degree.
        The estimate is infinite if each peer that responded has only one such neighbor,
        since a network of any size could look like that.

        References
        ----------
        .. [1] D. Horvitz, D. Thompson, "A generalization of sampling without
           replacement from a finite universe", JASA 47 (1952).
        .. [2] L. Wang, J. Kangasharju, "Measuring large-scale distributed systems:
           case of BitTorrent Mainline DHT", P2P 2013, who correct a crawl similarly.

        Examples
        --------
        >>> star = {("hub", 1): tuple((f"n{i}", 1) for i in range(9))}
        >>> Crawl(star, (), (*star, *star[("hub", 1)])).size()
        10.0
        >>> a, b, c = ("a", 1), ("b", 1), ("c", 1)
        >>> Crawl({a: (b,), b: (a, c)}, (c,), (a, b, c)).size()
        inf
        """
        _, *others = self.answers.values()  # the first was given, not discovered
        degrees = [len(named) for named in others if named]
        if not degrees:
            return float(len(self.named))
        responding = (
            sum(peer in self.answers for peer in named) for named in others if named
        )
        share = fmean(
            some / all_ for some, all_ in zip(responding, degrees, strict=True)
        )
        if share < 1 and share <= fmean(1 / links for links in degrees) + 1e-9:
            return math.inf
        p = _response_probability(degrees, share)
        return len(self.named) * fmean(
            1 / _discovery_probability(p, links) for links in degrees
        )

    def graph(self) -> nx.Graph[str]:
        """Return the graph of the links that peers reported."""
        graph: nx.Graph[str] = load("networkx").Graph()
        graph.add_nodes_from(map(format_address, self.named))
        for peer, others in self.answers.items():
            here = format_address(peer)
            graph.add_edges_from((here, format_address(other)) for other in others)
        return graph


def crawl(
    ask: QueryPeer,
    start: Address,
    share: float = 1.0,
    seed: int | str = 0,
    most: int = 100_000,
) -> Crawl:
    """Crawl an overlay from `start`, querying a fraction of the peers discovered.

    Parameters
    ----------
    ask : callable
        Queries one peer for its neighbors.
    start : Address
        The first peer to query.
    share : float
        Probability that a discovered peer is queried, above 0 and at most 1.
    seed : int or str
        The random seed.
    most : int
        Maximum number of peers to query.
    """
    rng = seeded(seed, "crawl")
    named: dict[Address, None] = {start: None}
    answers: dict[Address, tuple[Address, ...]] = {}
    silent: list[Address] = []
    todo = deque([start])
    while todo and len(answers) + len(silent) < most:
        peer = todo.popleft()
        try:
            answers[peer] = tuple(dict.fromkeys(ask(peer)))
        except P2PError:
            silent.append(peer)
            continue
        for other in answers[peer]:
            if other not in named:
                named[other] = None
                if rng.random() < share:
                    todo.append(other)
    return Crawl(answers, tuple(silent), tuple(named))


def _discovery_probability(chance: float, links: int) -> float:
    """Return the probability that a peer of degree `links` is discovered."""
    return -math.expm1(links * math.log1p(-chance)) if chance < 1 else 1.0


def _response_probability(degrees: Sequence[int], share: float) -> float:
    """Estimate p, the probability that a peer responds, from the observed `share`.

    The expected share of responding neighbors is p divided by the probability that the
    peer was discovered. It increases with p, so bisection finds p.
    """
    low, high = 1e-9, 1.0
    for _ in range(60):
        middle = (low + high) / 2
        if (
            fmean(middle / _discovery_probability(middle, links) for links in degrees)
            < share
        ):
            low = middle
        else:
            high = middle
    return high
