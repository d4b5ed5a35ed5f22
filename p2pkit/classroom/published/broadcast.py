"""Reproduction of the published results of HyParView, Plumtree and Cyclon.

`rows` is what ``p2pkit bench broadcast`` prints. Runs of 10,000 nodes are compared with
the published values; runs of any other size are compared with a random regular graph of
the same size.
"""

from collections.abc import Iterator, Sequence
from math import inf
from statistics import fmean

import networkx as nx

from p2pkit.classroom.experiments import broadcast_experiments as experiments
from p2pkit.classroom.published import (
    ExperimentOptions,
    Row,
    Tolerance,
    Variants,
    row,
    variant_rows,
)
from p2pkit.core import topologies
from p2pkit.core.driver import seeded
from p2pkit.observe import views
from p2pkit.protocols import HyParView

# The paper's network size, and a smaller one for rows that need many overlays.
NODES = 10_000
SMALL_NODES = 1000

LEITAO_SOURCE = "Leitao et al. 2007"
IDEAL = "random regular graph of this size"
PATH = 6.39
CLUSTERING = 0.00092
LAST_HOP = 9.0

UNREPAIRED_REACH = {0.3: 0.998, 0.5: 0.956, 0.7: 0.416, 0.8: 0.002}
"""Largest component of 10,000 nodes by share of failures, from an independent rerun."""

CYCLON = {"clustering": 0.0068, "path": 2.60}
FAILED_SHARES = (0.3, 0.5, 0.7, 0.8, 0.9)
TIGHT_GATE = Tolerance(0.03, 0.03)
REACH_GATE = Tolerance(0.01, 0.0)
COMPONENT_GATE = Tolerance(0.06, 0.06, is_share=False)
EXACT_GATE = Tolerance(0.0, 0.0)
STABLE_GATE = Tolerance(inf, 0.05, is_share=False)
FLOOD_GATE = Tolerance(0.05, 0.05)

# Broadcasts per mean of the last hop, and random graphs per baseline value.
BROADCASTS = 5
GRAPHS = 20

JITTER_S = 2.0
"""Seconds over which the concurrent joins of half of all nodes are spread. In the paper
nodes join one by one; if a thousand join within 0.1 s, their random walks end at each
other, and clustering is many times that of a random graph."""


def rows(
    variant: str | None = None,
    sites: int | Sequence[int] | None = None,
    share: float | Sequence[float] | None = None,
    runs: int | None = None,
    seed: int = 1,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    By default all `VARIANTS` run. `sites` is the number of nodes: by default 10,000 for
    the overlay's shape (some minutes per run) and 1,000 for the rest. `share` is the
    fraction of nodes that fail, for ``survival`` and ``unrepaired``. `runs` is the
    number of runs per value, at least 2, and `seed` that of the first.
    """
    return variant_rows(VARIANTS, variant, runs, seed, sites=sites, share=share)


def overlay(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the graph metrics of a HyParView overlay, and a flood's hop count in it."""
    for n in options.sites or (NODES,):
        seeds = options.seeds(2)
        shapes, last_hops = zip(
            *(_shape_and_hops(seed, n) for seed in seeds), strict=True
        )
        degree = HyParView.Config().active
        paper = n == NODES
        path = PATH
        clustering = CLUSTERING
        if not paper:
            ideal = [_graph(seed, n) for seed in seeds]
            path = fmean(views.path_length(graph, 100) for graph in ideal)
            clustering = fmean(map(nx.average_clustering, ideal))
        what = f"HyParView, {n:,} nodes"
        source = LEITAO_SOURCE if paper else IDEAL
        yield row(
            what, "path", [shape.path for shape in shapes], path, source, TIGHT_GATE
        )
        coefficients = [shape.clustering for shape in shapes]
        yield row(what, "clustering", coefficients, clustering, source)
        yield row(what, "last hop", last_hops, LAST_HOP if paper else None, source)
        yield row(what, "degree", [shape.degree for shape in shapes], float(degree))


def survival(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the share of survivors reached after a mass failure and one repair."""
    seeds = options.seeds(3)
    for n in options.sites or (SMALL_NODES,):
        for share in options.share or FAILED_SHARES:
            reached = [
                experiments.mass_failure(seed, share, n)["reached"] for seed in seeds
            ]
            what = f"HyParView, {n:,} nodes, {share:.0%} killed, repaired once"
            yield row(
                what, "survivors reached", reached, 1.0, LEITAO_SOURCE, REACH_GATE
            )


def unrepaired(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the share of survivors in the largest component, without repair."""
    for n in options.sites or (SMALL_NODES,):
        for share in options.share or FAILED_SHARES:
            runs = [
                experiments.mass_failure(seed, share, n, repair=False, broadcasts=1)
                for seed in options.seeds(3)
            ]
            law = UNREPAIRED_REACH.get(share)
            source = "independent re-run"
            if n != NODES or law is None:
                law = fmean(_giant_share(number, n, share) for number in range(GRAPHS))
                source = IDEAL
            what = f"HyParView, {n:,} nodes, {share:.0%} killed, no repair"
            largest = [run["largest"] for run in runs]
            yield row(what, "largest part", largest, law, source, COMPONENT_GATE)


def tree(options: ExperimentOptions) -> Iterator[Row]:
    """Yield the cost of Plumtree's first broadcast, and of those on its stable tree."""
    for n in options.sites or (SMALL_NODES,):
        grown = [experiments.tree_growth(seed, n) for seed in options.seeds(3)]
        what = f"Plumtree, {n:,} nodes"
        exact = [run[0]["payloads"] / run[0]["flood"] for run in grown]
        yield row(what, "first, of a flood", exact, 1.0, "2E - n + 1", EXACT_GATE)
        first = [run[0]["redundancy"] for run in grown]
        flood = HyParView.Config().active - 2.0
        yield row(what, "first, redundancy", first, flood, "degree - 2", FLOOD_GATE)
        stable = [
            fmean(broadcast["redundancy"] for broadcast in run[4:]) for run in grown
        ]
        yield row(what, "stable, redundancy", stable, 0.0, LEITAO_SOURCE, STABLE_GATE)


def cyclon(options: ExperimentOptions) -> Iterator[Row]:
    """Yield Cyclon's graph metrics, unchecked as the paper is cited from memory."""
    for n in options.sites or (SMALL_NODES,):
        shapes = [
            experiments.shape(seed, n, "cyclon", sources=50, view=35)
            for seed in options.seeds(2)
        ]
        what = f"Cyclon, {n:,} nodes, views of 35"
        for name in ("path", "clustering", "in_degree_mean", "in_degree_deviation"):
            published = CYCLON.get(name) if n == NODES else None
            source = LEITAO_SOURCE if published else ""
            yield row(what, name, [shape[name] for shape in shapes], published, source)


def _shape_and_hops(seed: int, n: int) -> tuple[views.OverlayStats, float]:
    rng = seeded(seed, "experiment")
    with experiments.overlay(seed, n, join_jitter_s=JITTER_S) as cluster:
        shape = views.shape(cluster.snapshot(), sources=100)
        hops = []
        for _ in range(BROADCASTS):
            number = cluster[rng.randrange(n)].broadcast(b"how far?")
            cluster.advance(3.0)
            hops.append(views.delivery(cluster.trace, number).last_hop)
    return shape, fmean(hops)


def _graph(seed: int, n: int) -> nx.Graph[str]:
    degree = min(HyParView.Config().active, n - 1)
    degree -= n * degree % 2  # the sum of degrees must be even
    return nx.Graph((str(a), str(b)) for a, b in topologies.regular(n, degree, seed))


def _giant_share(seed: int, n: int, share: float) -> float:
    """Return the largest component's share of a regular graph after node failures."""
    graph = _graph(seed, n)
    graph.remove_nodes_from(seeded(seed, "dead").sample(list(graph), round(share * n)))
    parts = [len(part) for part in nx.connected_components(graph)]
    return max(parts, default=0) / max(1, len(graph))


VARIANTS: Variants = {
    "overlay": overlay,
    "survival": survival,
    "unrepaired": unrepaired,
    "tree": tree,
    "cyclon": cyclon,
}
