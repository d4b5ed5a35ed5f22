"""Content model: which nodes share which files, and which files are requested.

A few files are popular and most are not: popularity falls with rank as a power law
(Zipf). The number of copies of each file is chosen separately and determines the cost
of a search, see `replicate`. Nodes are numbered from 0, as in `core.topologies`.
"""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate
from typing import Literal

Strategy = Literal["uniform", "proportional", "square-root"]

POWERS: dict[str, float] = {"uniform": 0.0, "square-root": 0.5, "proportional": 1.0}
"""By strategy, the exponent p in: copies proportional to popularity ** p."""

NAME_WORDS = (
    "amber", "birch", "cedar", "delta", "ember", "fjord", "grove", "heron", "inlet",
    "jasper", "kelp", "larch", "meadow", "north", "opal", "pine", "quartz", "river",
    "slate", "tundra", "umber", "violet", "willow", "yarrow", "zephyr",
)  # fmt: skip
"""The words from which file names are generated."""


@dataclass(frozen=True)
class Content:
    """Named files, their popularity, and the nodes that hold a copy."""

    # Most popular first; no name contains all the words of another
    names: tuple[str, ...]
    popularity: tuple[float, ...]  # each file's share of the queries; sums to 1
    # For each file, the sorted nodes that hold a copy
    holders: tuple[tuple[int, ...], ...]
    nodes: int  # number of nodes

    @property
    def copies(self) -> tuple[int, ...]:
        """The number of copies of each file."""
        return tuple(map(len, self.holders))

    @property
    def shared(self) -> dict[int, tuple[str, ...]]:
        """The file names that each node shares; free riders are omitted."""
        names_by_node: dict[int, list[str]] = {}
        for name, holders in zip(self.names, self.holders, strict=True):
            for node in holders:
                names_by_node.setdefault(node, []).append(name)
        return {node: tuple(names_by_node[node]) for node in sorted(names_by_node)}

    def who_has(self, name: str) -> tuple[int, ...]:
        """Return the nodes that hold a copy: the ground truth for a search."""
        return self.holders[self.names.index(name)]

    def queries(self, count: int, seed: int | str) -> Iterator[tuple[int, str]]:
        """Yield (node, file name): a file drawn by popularity, a node that lacks it.

        Files that every node holds are never requested.
        """
        rng = random.Random(f"{seed}/queries")
        open_ = [
            i for i, holders in enumerate(self.holders) if len(holders) < self.nodes
        ]
        weights = list(accumulate(self.popularity[i] for i in open_))
        for _ in range(count if open_ else 0):
            file = rng.choices(open_, cum_weights=weights)[0]
            has = set(self.holders[file])
            asker = rng.randrange(self.nodes)
            while asker in has:
                asker = rng.randrange(self.nodes)
            yield asker, self.names[file]


def zipf(items: int, exponent: float = 1.0) -> tuple[float, ...]:
    """Return Zipf probabilities, proportional to ``rank ** -exponent``.

    Parameters
    ----------
    items : int
        Number of items, at least 1.
    exponent : float
        At least 0; 0 gives a uniform distribution.

    References
    ----------
    .. [1] L. Breslau et al., "Web caching and Zipf-like distributions", INFOCOM 1999.

    Examples
    --------
    >>> [round(share, 2) for share in zipf(4)]
    [0.48, 0.24, 0.16, 0.12]
    """
    if items < 1 or exponent < 0:
        message = f"a Zipf law has 1 item or more, not {items}, and an exponent of 0 "
        message += f"or more, not {exponent}"
        raise ValueError(message)
    weights = [rank**-exponent for rank in range(1, items + 1)]
    return tuple(weight / sum(weights) for weight in weights)


def replicate(
    popularity: Sequence[float], budget: int, strategy: Strategy, most: int
) -> tuple[int, ...]:
    """Divide a budget of copies among files.

    `popularity` is each file's share of the queries. `budget` is the total number of
    copies, from 1 to `most` (the number of nodes) per file. With `strategy` "uniform"
    all files get the same number; with "proportional" it follows popularity;
    "square-root" minimizes the mean search size [1]_. Returns the copies per file,
    which sum to `budget`.

    References
    ----------
    .. [1] E. Cohen, S. Shenker, "Replication strategies in unstructured peer-to-peer
       networks", SIGCOMM 2002.

    Examples
    --------
    >>> replicate((0.64, 0.32, 0.04), budget=25, strategy="square-root", most=25)
    (13, 9, 3)
    """
    files = len(popularity)
    if strategy not in POWERS or not files <= budget <= files * most:
        message = f"{budget} copies of {files} files on {most} nodes cannot be shared "
        message += f"out by {strategy!r}: give one or more and at most {most} a file, "
        message += f"and one of {', '.join(POWERS)}"
        raise ValueError(message)
    weights = [share ** POWERS[strategy] for share in popularity]
    return _round_shares(_bounded_shares(weights, budget, most), budget, most)


def place(
    popularity: Sequence[float],
    copies: Sequence[int],
    nodes: int,
    seed: int | str,
    free_riders: float = 0.0,
    label: str = "",
) -> Content:
    """Place copies of files on random nodes, at most one copy of a file per node.

    Parameters
    ----------
    popularity : sequence of float
        Each file's share of the queries.
    copies : sequence of int
        Copies per file, from 1 to the number of nodes that share.
    nodes : int
        Number of nodes.
    seed : int or str
        The random seed.
    free_riders : float
        Fraction of the nodes that share nothing, 0 to 1.
    label : str
        A prefix for the file names, to distinguish them from existing files.

    Raises
    ------
    ValueError
        If a file has more copies than there are nodes that share.
    """
    rng = random.Random(f"{seed}/content")
    sharers = rng.sample(range(nodes), nodes - round(free_riders * nodes))
    if max(copies, default=0) > len(sharers):
        message = f"{max(copies)} copies of one file need as many nodes that share, "
        message += f"and there are {len(sharers)}"
        raise ValueError(message)
    holders = tuple(tuple(sorted(rng.sample(sharers, count))) for count in copies)
    names = tuple(f"{label} {file_name(i)}".strip() for i in range(len(copies)))
    return Content(names, tuple(popularity), holders, nodes)


def draw(
    nodes: int,
    files: int,
    budget: int,
    seed: int | str,
    strategy: Strategy = "proportional",
    exponent: float = 1.0,
) -> Content:
    """Return files with Zipf popularity, replicated by a strategy, placed at random.

    Examples
    --------
    >>> content = draw(nodes=50, files=3, budget=22, seed=7)
    >>> content.copies, content.names[0]
    ((12, 6, 4), 'amber amber 000.txt')
    """
    popularity = zipf(files, exponent)
    copies = replicate(popularity, budget, strategy, nodes)
    return place(popularity, copies, nodes, seed)


def file_name(number: int) -> str:
    """Return a generated file name: two lowercase words and the file's number.

    Examples
    --------
    >>> file_name(27)
    'birch cedar 027.txt'
    """
    first, second = divmod(number, len(NAME_WORDS))
    return f"{NAME_WORDS[first % len(NAME_WORDS)]} {NAME_WORDS[second]} {number:03}.txt"


def _bounded_shares(weights: Sequence[float], budget: int, most: int) -> list[float]:
    """Divide the budget by weight, with every share between 1 and `most`.

    The surplus or deficit of clamped shares is redistributed until all are in range.
    """
    fixed: dict[int, float] = {}
    while True:
        free = [i for i in range(len(weights)) if i not in fixed]
        left = budget - sum(fixed.values())
        total = sum(weights[i] for i in free)
        shares = {
            i: left * weights[i] / total if total else left / len(free) for i in free
        }
        over = {i: float(most) for i, share in shares.items() if share > most}
        under = {i: 1.0 for i, share in shares.items() if share < 1}
        # Clamp the side with the larger violation first; the other may then fit.
        too_much = sum(shares[i] - most for i in over)
        too_little = sum(1 - shares[i] for i in under)
        settled = over if too_much >= too_little and over else under
        if not settled:
            return [fixed[i] if i in fixed else shares[i] for i in range(len(weights))]
        fixed |= settled


def _round_shares(shares: Sequence[float], budget: int, most: int) -> tuple[int, ...]:
    """Round the shares to integers that sum to the budget (largest remainder)."""
    copies = [int(share) for share in shares]
    missing = budget - sum(copies)
    by_rest = sorted(range(len(shares)), key=lambda i: copies[i] - shares[i])
    for i in [file for file in by_rest if copies[file] < most][:missing]:
        copies[i] += 1
    return tuple(copies)
