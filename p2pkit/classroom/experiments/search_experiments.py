"""Search experiments: the coverage of a flood, and the cost of finding a file.

Each function runs real servents in virtual time, with any parameters, and returns rows
for a table. Show one in a notebook with
``listing("p2pkit.classroom.experiments.search_experiments", "coverage")``.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import product
from math import isqrt
from typing import Any

import networkx as nx

from p2pkit.classroom.experiments import with_progress
from p2pkit.classroom.experiments.search_overlay import Overlay
from p2pkit.core import LabError, topologies
from p2pkit.core.driver import seeded
from p2pkit.core.topologies import Links
from p2pkit.observe import search as oracle
from p2pkit.protocols.gnutella import ExpandingRing, Flood, RandomWalk, Rule
from p2pkit.sim.content import Content, Strategy, place, replicate, zipf

NODES = 10_000
DEGREE = 4.0
TTLS = (5, 6, 7, 8, 9)
REPLICATION = (0.01, 0.005, 0.001)
"""Shares of the nodes that have a file."""

DATAGRAM_DELAY_S = 1e4
"""Datagram delay that makes walkers learn of a hit at once: longer than a hit takes to
return from a million hops away."""

WALK_S = 1e9
"""Time limit of a walk in virtual seconds, high enough never to be reached."""

MAX_HUB_LINKS = 1000
"""Maximum degree of a hub; servents can be configured for slightly more links."""

NO_FILE = "what nobody shares"


def _power_law(nodes: int, degree: float, seed: int) -> Links:
    """Return a power-law graph whose largest hub links to 10 % of the nodes."""
    hub = min(max(1, nodes // 10), MAX_HUB_LINKS)
    low = 1.2
    high = 6.0
    links: Links = []
    while high - low > 1e-3:
        exponent = (low + high) / 2
        links = topologies.plrg(nodes, exponent, hub, seed)
        if len(links) < nodes * degree / 2:  # with a fixed hub, this flattens the law
            low = exponent
        else:
            high = exponent
    return links


NETWORKS: Mapping[str, Callable[[int, float, int], Links]] = {
    "random": lambda n, degree, seed: topologies.erdos_renyi(
        n, min(1.0, degree / max(n - 1, 1)), seed
    ),
    "regular": lambda n, degree, seed: topologies.regular(n, round(degree), seed),
    "power-law": _power_law,
    "scale-free": lambda n, degree, seed: topologies.barabasi_albert(
        n, max(1, round(degree / 2)), seed
    ),
    "small-world": lambda n, degree, seed: topologies.small_world(
        n, 2 * max(1, round(degree / 2)), 0.1, seed
    ),
    "grid": lambda n, degree, seed: topologies.grid(isqrt(n), isqrt(n)),
    "tree": lambda n, degree, seed: topologies.tree(n, max(1, round(degree) - 1)),
}
"""Topology generators by name; each takes a node count, a mean degree and a seed."""


def network(kind: str, nodes: int, degree: float, seed: int) -> Links:
    """Return the links of a network's largest connected component.

    Raises `LabError` if there is no such kind.
    """
    if kind not in NETWORKS:
        reason = f"there is no network {kind!r}: say {', '.join(NETWORKS)}"
        raise LabError(reason)
    return topologies.largest_part(NETWORKS[kind](nodes, degree, seed))


def coverage(
    seed: int,
    ttls: Iterable[int] = TTLS,
    sources: int = 20,
    nodes: int = NODES,
    degree: float = DEGREE,
    kind: str = "random",
) -> list[dict[str, Any]]:
    """Flood from the same `sources` random nodes with each TTL in `ttls`.

    `seed` is the random seed; for `nodes`, `degree` and `kind` see `network`. Returns
    one row per flood, with `reached` (share of the nodes), `messages`, `wasted` (share
    of duplicates) and `exact` (whether the flood matches the prediction from the
    graph).
    """
    links = network(kind, nodes, degree, seed)
    graph = nx.Graph(links)
    overlay = Overlay(links, seed)
    askers = seeded(seed, "sources").sample(sorted(graph), min(sources, len(graph)))
    return [
        {"ttl": ttl, "source": asker, **_flood(overlay, graph, asker, ttl)}
        for ttl, asker in with_progress(product(ttls, askers))
    ]


def _flood(overlay: Overlay, graph: Any, asker: int, ttl: int) -> dict[str, Any]:
    outcome = overlay.search(asker, NO_FILE, Flood(ttl=ttl))
    expected = oracle.flood(graph, asker, ttl)
    depth = {f"n{node}": distance for node, distance in expected.depth.items()}
    exact = (outcome.heard, outcome.questions) == (depth, expected.messages)
    row = {"reached": len(outcome.heard) / len(graph), "messages": outcome.questions}
    return {**row, "wasted": outcome.wasted, "exact": exact}


def expected_coverage(
    seed: int,
    ttls: Iterable[int] = TTLS,
    sources: int = 200,
    nodes: int = NODES,
    degree: float = DEGREE,
    kind: str = "random",
) -> list[dict[str, Any]]:
    """Compute `coverage` from the graph alone, without running servents.

    Near the horizon, coverage depends strongly on the source: at TTL 6 among 10,000
    nodes it varies by 15 percentage points. A good estimate needs many floods, which
    only this method makes affordable.
    """
    graph = nx.Graph(network(kind, nodes, degree, seed))
    askers = seeded(seed, "sources").sample(sorted(graph), min(sources, len(graph)))
    ttls = list(ttls)
    rows = []
    for asker in askers:
        for ttl, expected in oracle.floods(graph, asker, ttls).items():
            reached = expected.reached / len(graph)
            row = {"reached": reached, "messages": expected.messages}
            rows.append({"ttl": ttl, "source": asker, **row, "wasted": expected.wasted})
    return rows


def tree_coverage(
    seed: int, degree: int = 4, ttls: Iterable[int] = range(1, 8)
) -> list[dict[str, Any]]:
    """Flood from the root of a tree whose inner nodes all have `degree` links.

    Returns one row per TTL, with `reached` (number of other nodes) and `messages`.
    """
    ttls = list(ttls)
    size = 1 + oracle.tree_reach(degree, max(ttls))
    # The root has one extra child, so that all inner nodes have the same degree.
    links = sorted((max(0, (i - 2) // (degree - 1)), i) for i in range(1, size))
    overlay = Overlay(links, seed)
    outcomes = {ttl: overlay.search(0, NO_FILE, Flood(ttl=ttl)) for ttl in ttls}
    return [
        {"ttl": ttl, "reached": len(outcome.heard) - 1, "messages": outcome.questions}
        for ttl, outcome in outcomes.items()
    ]


def rules(
    walkers: Sequence[int] = (32, 1), ttls: Sequence[int] = (1, 3, 5, 7, 9)
) -> dict[str, Rule]:
    """Return search methods by label: a walk per walker count, and expanding ring."""
    walk = partial(RandomWalk, most=1_000_000)
    walks = {f"{k} walker{'s' * (k > 1)}": walk(walkers=k) for k in walkers}
    return {**walks, "expanding ring": ExpandingRing(ttls=tuple(ttls))}


def compare(
    seed: int,
    replication: Iterable[float] = REPLICATION,
    ways: Mapping[str, Rule] | None = None,
    searches: int = 40,
    nodes: int = NODES,
    degree: float = DEGREE,
    kind: str = "random",
    late_s: float = DATAGRAM_DELAY_S,
) -> list[dict[str, Any]]:
    """Compare search methods by their cost until the first hit, per replication.

    Parameters
    ----------
    seed : int
        The random seed.
    replication : iterable of float
        The share of the nodes that have the file, 0 to 1.
    ways : mapping of str to Rule, optional
        The search methods, by default those of `rules`. Walkers have no time
        limit.
    searches : int
        Number of searches, each for a different file from a different node.
    nodes, degree, kind
        The network, see `network`.
    late_s : float
        Makes walkers stop at once on a hit, as papers assume. With 0 the hit must first
        travel back, and the walkers continue meanwhile.

    Returns
    -------
    list of dict
        One row per search: `found`; `messages` that carried the query, and `checks` and
        `answers`; `hops` along the query's path to the first node with the file;
        `visited`, nodes that received it.
    """
    links = network(kind, nodes, degree, seed)
    size = 1 + max(b for _, b in links)
    overlay = Overlay(links, seed)
    rows = []
    for number, share in enumerate(replication):
        copies = max(1, round(share * size))
        equal = zipf(searches, 0)
        label = f"set{number}"
        content = place(equal, (copies,) * searches, size, seed, label=label)
        overlay.share(content)
        for asker, name in with_progress(content.queries(searches, f"{seed}/{number}")):
            for way, rule in (ways or rules()).items():
                row = _search(overlay, content, asker, name, rule, late_s)
                rows.append({"replication": share, "way": way, **row})
    return rows


def strategies(
    seed: int,
    files: int = 50,
    copies: float = 1.0,
    exponent: float = 1.0,
    searches: int = 1000,
    nodes: int = NODES,
    degree: float = DEGREE,
    kind: str = "regular",
    names: Iterable[Strategy] = ("uniform", "proportional", "square-root"),
) -> list[dict[str, Any]]:
    """Compare replication strategies with equal storage, using one random walker.

    Parameters
    ----------
    seed : int
        The random seed.
    files : int
        Number of files; popularity falls with rank by a Zipf law.
    copies : float
        Mean number of files per node; the storage budget is this times the nodes.
    exponent : float
        The exponent of the Zipf law.
    searches : int
        Searches per strategy, drawn by popularity, from random nodes.
    nodes, degree, kind
        The network, see `network`.
    names : iterable of str
        The strategies.

    Returns
    -------
    list of dict
        One row per search: `strategy`, `rank` of the file, its `copies`, and `steps`
        to the first node that has it.
    """
    links = network(kind, nodes, degree, seed)
    size = 1 + max(b for _, b in links)
    overlay = Overlay(links, seed)
    popularity = zipf(files, exponent)
    rows = []
    walk = RandomWalk(walkers=1, most=1_000_000)
    for name in names:
        counts = replicate(popularity, round(copies * size), name, size)
        content = place(popularity, counts, size, f"{seed}/{name}", label=name)
        overlay.share(content)
        for asker, text in with_progress(content.queries(searches, seed)):
            size_steps = _search(overlay, content, asker, text, walk, DATAGRAM_DELAY_S)[
                "hops"
            ]
            rank = content.names.index(text) + 1
            row = {"rank": rank, "copies": counts[rank - 1], "steps": size_steps}
            rows.append({"strategy": name, **row})
    return rows


def _search(
    overlay: Overlay, content: Content, asker: int, name: str, rule: Rule, late_s: float
) -> dict[str, Any]:
    """Search once for one file, until the first hit."""
    if isinstance(rule, RandomWalk):
        rule = RandomWalk.of(rule, walk_s=WALK_S)
    else:
        late_s = 0.0
    outcome = overlay.search(asker, name, rule, want=1, late_s=late_s)
    return {
        "found": bool(outcome.hits),
        "messages": outcome.questions,
        "checks": outcome.checks,
        "answers": outcome.answers,
        "hops": outcome.met(f"n{node}" for node in content.who_has(name)),
        "visited": len(outcome.heard),
    }
