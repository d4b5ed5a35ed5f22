"""Experiments on unstructured search, in the setups of their papers.

`rows` is what ``p2pkit bench search`` prints. The results are compared with closed
forms where those apply, and in the setup of Lv et al. with a separate simulation.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from math import sqrt
from statistics import fmean
from typing import Any

from p2pkit.classroom.experiments import search_experiments as experiments
from p2pkit.classroom.experiments.search_experiments import (
    DEGREE,
    NODES,
    REPLICATION,
    TTLS,
)
from p2pkit.classroom.published import Row, Tolerance, row, select_variants
from p2pkit.observe.search import tree_reach
from p2pkit.sim.content import zipf

LV_SOURCE = "our separate simulation of the setup in Lv et al. 2002"
COHEN_SOURCE = "Cohen and Shenker 2002"

COVERAGE = {
    5: (13.0, 1_400.0, 8.0),
    6: (44.0, 5_800.0, 26.0),
    7: (75.0, 14_200.0, 48.0),
    8: (92.0, 23_100.0, 61.0),
    9: (99.0, 29_400.0, 67.0),
}
"""By TTL, for 10,000 nodes of mean degree 4: percent of nodes reached, messages, and
percent duplicates. Each is the mean of a few floods, and at TTL 6 floods differ by 15
points: over many sources and graphs the mean there is 38 to 39. These values and
`SEARCH_COSTS` come from a separate simulation of the paper's setup, not its tables."""

SEARCH_COSTS = {
    ("32 walkers", 0.01): (217.0, 5.0),
    ("32 walkers", 0.005): (401.0, 11.0),
    ("32 walkers", 0.001): (1_090.0, 33.0),
    ("expanding ring", 0.01): (543.0, None),
    ("expanding ring", 0.005): (843.0, None),
    ("expanding ring", 0.001): (5_684.0, None),
}
"""By search method and replication ratio, on the same graph: messages, and hops to the
first node with the file."""

GRAPH_SOURCES = 200
"""Number of sources whose floods are computed from the graph instead of simulated."""

POINTS_GATE = Tolerance(3, 3, is_share=False)
WITHIN_TENTH = Tolerance(0.1, 0.1)
WITHIN_FIFTH = Tolerance(0.2, 0.2)
TIGHT_GATE = Tolerance(0.05, 0.05)
EXACT_GATE = Tolerance(0, 0)
VARIANT_NAMES = ("coverage", "tree", "walks", "strategies")


def rows(
    variant: str | None = None,
    nodes: int = NODES,
    degree: float = DEGREE,
    kind: str | None = None,
    ttl: int | Sequence[int] = TTLS,
    runs: int | None = None,
    replication: float | Sequence[float] = REPLICATION,
    late_s: float | None = None,
    files: int = 50,
    copies: float = 1.0,
    exponent: float = 1.0,
    seed: int = 7,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    Parameters
    ----------
    variant : str, optional
        ``coverage`` of floods, the same in a ``tree``, ``walks`` against an expanding
        ring, or replication ``strategies``; all if not given.
    nodes, degree : int, float
        The number of nodes, and their mean degree.
    kind : str, optional
        The network, see `search_experiments.network`; ``random``, and for strategies
        ``regular``, if not given.
    ttl : int or sequence of int
        TTLs of the floods.
    runs : int, optional
        Floods for each TTL, or searches for each value, at least 2; 16, 40 and 1000 if
        not given.
    replication : float or sequence of float
        Shares of the nodes that have the file that walks look for.
    late_s : float, optional
        0 to make hits travel back before walkers stop, see `compare`.
    files, copies, exponent
        How many files there are, how many a node holds on average, and the exponent of
        their Zipf law, for strategies.
    seed : int
        The random seed.

    Raises
    ------
    LabError
        If there is no such variant, or `runs` is less than 2.
    """
    names = select_variants(variant, VARIANT_NAMES, runs)
    ttls = [ttl] if isinstance(ttl, int) else list(ttl)
    shares = list(replication) if isinstance(replication, Iterable) else [replication]
    net = {"nodes": nodes, "degree": degree, "kind": kind or "random"}
    if "coverage" in names:
        yield from _coverage(seed, ttls, runs or 16, net)
    if "tree" in names:
        yield from _tree_rows(seed, round(degree), [hops for hops in ttls if hops <= 7])
    if "walks" in names:
        late: dict[str, Any] = {} if late_s is None else {"late_s": late_s}
        yield from _walk_rows(seed, shares, runs or 40, net, late)
    if "strategies" in names:
        where = net | {"kind": kind or "regular"}
        what = {"files": files, "copies": copies, "exponent": exponent}
        yield from _strategies(seed, runs or 1000, where, what)


def _coverage(
    seed: int, ttls: Iterable[int], runs: int, net: dict[str, Any]
) -> Iterator[Row]:
    by_ttl = _group_rows(experiments.coverage(seed, ttls, runs, **net), "ttl")
    expected = experiments.expected_coverage(seed, ttls, GRAPH_SOURCES, **net)
    by_graph = _group_rows(expected, "ttl")
    for (ttl,), floods in by_ttl.items():
        what = f"flood, TTL {ttl}, {_describe_network(net)}"
        values = (
            [100 * flood["reached"] for flood in floods],
            [float(flood["messages"]) for flood in floods],
            _ratio_samples([(flood["wasted"], flood["messages"]) for flood in floods]),
        )
        printed = COVERAGE.get(ttl) if _is_published(net) else None
        names = ("reached, %", "messages", "duplicates, %")
        gates = (POINTS_GATE, WITHIN_TENTH, POINTS_GATE)
        for place, quantity in enumerate(names):
            beside = (printed[place], LV_SOURCE, gates[place]) if printed else ()
            yield row(what, quantity, values[place], *beside)
        shares = [100 * flood["reached"] for flood in by_graph[ttl,]]
        yield row(what, f"of {len(shares)} askers, %", shares)
        exact = [float(flood["exact"]) for flood in floods]
        source = "breadth-first search"
        yield row(what, "as the graph says", exact, 1.0, source, EXACT_GATE)


def _tree_rows(seed: int, degree: int, ttls: Sequence[int]) -> Iterator[Row]:
    source = "sum of d (d - 1)^i (Ritter 2001)"
    for flood in experiments.tree_coverage(seed, degree, ttls or [7]):
        what = f"flood, TTL {flood['ttl']}, tree with {degree} links each"
        law = float(tree_reach(degree, flood["ttl"]))
        reached = [flood["reached"]]
        messages = [flood["messages"]]
        yield row(what, "others reached", reached, law, source, EXACT_GATE)
        reason = "one message each: no duplicates in a tree"
        yield row(what, "messages", messages, law, reason, EXACT_GATE)


def _walk_rows(
    seed: int,
    shares: Sequence[float],
    runs: int,
    net: dict[str, Any],
    late: dict[str, Any],
) -> Iterator[Row]:
    all_searches = experiments.compare(seed, shares, None, runs, **net, **late)
    for (way, share), searches in _group_rows(
        all_searches, "way", "replication"
    ).items():
        what = f"{way}, {share:.2%} have it, {_describe_network(net)}"
        hit = [search for search in searches if search["found"]]
        costs = [float(search["messages"]) for search in searches]
        hops = [float(search["hops"]) for search in hit]
        source, *values = _reference_values(way, share, net, late)
        found_by = {"messages": costs, "hops to the file": hops}
        for (quantity, measured), value in zip(found_by.items(), values, strict=True):
            beside = (value, source, WITHIN_FIFTH) if value else ()
            yield row(what, quantity, measured, *beside)
        checks = [float(search["checks"] + search["answers"]) for search in searches]
        yield row(what, "checks and hits", checks)
        yield row(what, "found, %", [100.0 * search["found"] for search in searches])


def _reference_values(
    way: str, share: float, net: dict[str, Any], late: dict[str, Any]
) -> tuple[str, float | None, float | None]:
    """Return a search method's expected (citation, messages, hops); None if unknown."""
    if way == "1 walker" and net["kind"] in ("random", "regular"):
        return "nodes / copies", None, 1 / share
    if _is_published(net) and not late:
        messages, hops = SEARCH_COSTS.get((way, share), (None, None))
        return LV_SOURCE, messages, hops
    return "", None, None


def _strategies(
    seed: int, runs: int, net: dict[str, Any], what: dict[str, Any]
) -> Iterator[Row]:
    """Yield the mean search length of each strategy, beside its closed form.

    The closed form holds only if no file needs more copies than there are nodes.
    """
    popularity = zipf(what["files"], what["exponent"])
    per_node = what["copies"]
    root = sum(map(sqrt, popularity)) ** 2 / per_node
    equal = what["files"] / per_node
    laws = {
        "uniform": (equal, "m / rho"),
        "proportional": (equal, "m / rho"),
        "square-root": (root, "(sum sqrt q)^2 / rho"),
    }
    judged = TIGHT_GATE if net["kind"] == "regular" else None
    network = _describe_network(net)
    all_searches = experiments.strategies(seed, searches=runs, **what, **net)
    for (name,), searches in _group_rows(all_searches, "strategy").items():
        law, source = laws[name]
        setting = f"one walker, {name} copies of {what['files']} files, {network}"
        steps = [float(search["steps"]) for search in searches]
        source = f"{source} ({COHEN_SOURCE})"
        yield row(setting, "steps to a copy", steps, law, source, judged)


def _group_rows(
    measurements: Iterable[dict[str, Any]], *names: str
) -> dict[tuple[Any, ...], list[dict[str, Any]]]:
    groups: defaultdict[tuple[Any, ...], list[dict[str, Any]]] = defaultdict(list)
    for measured in measurements:
        groups[tuple(measured[name] for name in names)].append(measured)
    return groups


def _ratio_samples(floods: Sequence[tuple[float, int]]) -> list[float]:
    """Return one value per flood; their mean is the overall percentage of duplicates.

    A plain mean of shares would weight a tiny flood as much as one that reached all
    nodes. These linearized values have the variance of the ratio estimator.
    """
    mean = fmean(messages for _, messages in floods)
    whole = fmean(wasted * messages for wasted, messages in floods) / mean
    return [100 * (whole + (wasted - whole) * sent / mean) for wasted, sent in floods]


def _is_published(net: dict[str, Any]) -> bool:
    return net == {"nodes": NODES, "degree": DEGREE, "kind": "random"}


def _describe_network(net: dict[str, Any]) -> str:
    return f"{net['kind']}, {net['nodes']:,} nodes, degree {net['degree']:g}"
