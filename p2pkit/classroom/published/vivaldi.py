"""Reproduction of Vivaldi's accuracy on networks with known round-trip times.

`rows` is what ``p2pkit bench vivaldi`` prints. serf's tests check its coordinates
against five such RTT matrices, with one seed each; the limits were set so that this
seed passes, and other seeds often do not. So this module checks the median of many
seeds against 1.5 times the limit. The matrices can be generated for any size and any
RTTs.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import combinations, cycle
from math import cos, dist, hypot, inf, isqrt, pi, sin, sqrt
from statistics import fmean, median
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from p2pkit.classroom.published import Row, Tolerance, row, select_variants
from p2pkit.core import LabError, Rng
from p2pkit.core.driver import seeded
from p2pkit.protocols.vivaldi import Position, VivaldiConfig, distance_s
from p2pkit.protocols.vivaldi.coordinate import EPSILON_S

RttMatrix = list[list[float]]
"""A symmetric matrix of round-trip times in seconds, with a zero diagonal."""

# In ``split``, a quarter of the runs converge differently: each site collapses to a
# point and leaves its RTTs to the adjustment terms, with twenty times the error. With
# fewer runs, or an even number, the median would be unreliable.
RUNS = 21
CYCLES = 1000

SLACK = 0.5
"""How far the median may exceed serf's limits, relative to them."""


def rtt_matrix(nodes: int, rtt_s: Callable[[int, int], float]) -> RttMatrix:
    """Return the RTT matrix of a function that is called once per pair of nodes."""
    matrix = [[0.0] * nodes for _ in range(nodes)]
    for i, j in combinations(range(nodes), 2):
        matrix[i][j] = matrix[j][i] = rtt_s(i, j)
    return matrix


def line(nodes: int, spacing_s: float, *_: object) -> RttMatrix:
    """Return the RTT matrix of equally spaced nodes on a line.

    Examples
    --------
    >>> line(3, 0.5)
    [[0.0, 0.5, 1.0], [0.5, 0.0, 0.5], [1.0, 0.5, 0.0]]
    """
    return rtt_matrix(nodes, lambda i, j: (j - i) * spacing_s)


def grid(nodes: int, spacing_s: float, *_: object) -> RttMatrix:
    """Return the RTT matrix of a square grid; the last row may be incomplete."""
    side = max(isqrt(nodes), 1)
    places = [divmod(number, side) for number in range(nodes)]
    return rtt_matrix(nodes, lambda i, j: dist(places[i], places[j]) * spacing_s)


def split(nodes: int, wan_s: float, lan_s: float, _rng: object = None) -> RttMatrix:
    """Return the RTTs of two sites: `lan_s`, plus `wan_s` between the sites."""
    half = nodes // 2
    return rtt_matrix(nodes, lambda i, j: lan_s + wan_s * ((i <= half) != (j <= half)))


def circle(nodes: int, radius_s: float, *_: object) -> RttMatrix:
    """Return the RTTs of a circle whose center node is twice the radius away.

    The first node is `radius_s` from the circle, plus an equally long access link: no
    position in the plane fits that, but a height does.
    """

    def rtt_s(i: int, j: int) -> float:
        if i == 0:
            return 2.0 * radius_s
        angle, other_angle = (2.0 * pi * number / nodes for number in (i, j))
        chord = hypot(cos(angle) - cos(other_angle), sin(angle) - sin(other_angle))
        return chord * radius_s

    return rtt_matrix(nodes, rtt_s)


def random(nodes: int, mean_s: float, deviation_s: float, rng: Rng) -> RttMatrix:
    """Return normally distributed RTTs, which no metric space can embed exactly."""
    return rtt_matrix(nodes, lambda *_: max(rng.gauss(mean_s, deviation_s), EPSILON_S))


def diamond(nodes: int, side_s: float, *_: object) -> RttMatrix:
    """Return equal RTTs, except for longer ones between even-numbered nodes."""
    return rtt_matrix(
        nodes, lambda i, j: side_s * (sqrt(2.0) if i % 2 == j % 2 == 0 else 1.0)
    )


class SerfCase(Struct, frozen=True):
    """One of serf's test cases: an RTT generator, its parameters and error limits."""

    make: Callable[[int, float, float, Rng], RttMatrix]
    nodes: int
    far_s: float
    near_s: float = 0.0
    dimensions: int = 8
    mean_limit: float = inf
    max_limit: float = inf


CASES = {
    "line": SerfCase(line, 10, 0.01, mean_limit=0.0031, max_limit=0.013),
    "grid": SerfCase(grid, 25, 0.01, mean_limit=0.0016, max_limit=0.023),
    "split": SerfCase(split, 25, 0.01, 0.001, mean_limit=0.00006, max_limit=0.00048),
    "circle": SerfCase(
        circle, 25, 0.1, dimensions=2, mean_limit=0.0028, max_limit=0.064
    ),
    "random": SerfCase(random, 25, 0.1, 0.01, mean_limit=0.075, max_limit=0.33),
}
"""serf's five cases, with the long RTT and any separate short one in seconds."""

INDEPENDENT_ERRORS = {
    "line": 0.0023, "grid": 0.0012, "split": 0.000053, "circle": 0.0034,
    "random": 0.050,
}  # fmt: skip
"""Median over ten seeds of the mean error of an independent implementation."""


def run(nodes: Sequence[Position], matrix: RttMatrix, cycles: int, rng: Rng) -> None:
    """Run `cycles` cycles in which every node measures the RTT to one random peer.

    As in serf, nodes act in turn, and a node that draws itself skips the cycle.
    """
    for _ in range(cycles):
        for i, node in enumerate(nodes):
            j = rng.randrange(len(nodes))
            if j != i:
                node.observe(nodes[j].coordinate, matrix[i][j])


def errors(nodes: Sequence[Position], matrix: RttMatrix) -> list[float]:
    """Return the relative error of the predicted RTT of each pair of nodes."""
    return [
        abs(distance_s(a.coordinate, b.coordinate) - matrix[i][j]) / matrix[i][j]
        for (i, a), (j, b) in combinations(enumerate(nodes), 2)
    ]


def rows(
    variant: str | None = None,
    nodes: int | None = None,
    cycles: int | None = None,
    far_s: float | None = None,
    near_s: float | None = None,
    dimensions: int | None = None,
    runs: int = RUNS,
    seed: int = 1,
) -> Iterator[Row]:
    """Run the experiments, yielding one row per quantity as soon as it is measured.

    By default all `VARIANTS` run, with the published `nodes` and `cycles`. `far_s` is
    the spacing, radius or mean in seconds; `near_s` is the RTT within a site of
    ``split``, or the deviation of ``random``. `dimensions` excludes the height. `runs`
    is the number of runs per median, and `seed` that of the first.
    """
    names = select_variants(variant, VARIANTS, None)
    numbers = (nodes, cycles, far_s, dimensions, runs)
    if any(number is not None and number <= 0 for number in numbers) or nodes == 1:
        reason = (
            "nodes must be at least 2, and cycles, far_s, dimensions and runs must "
            f"be above 0; got {nodes=}, {cycles=}, {far_s=}, {dimensions=}, {runs=}"
        )
        raise LabError(reason)
    asked = {"nodes": nodes, "far_s": far_s, "near_s": near_s, "dimensions": dimensions}
    changes = {name: value for name, value in asked.items() if value is not None}
    for name in names:
        yield from VARIANTS[name](name, changes, cycles, range(seed, seed + runs))


def _case_rows(
    name: str, changes: dict[str, Any], cycles: int | None, seeds: range
) -> Iterator[Row]:
    """Yield the RTT prediction errors for one of serf's five test cases."""
    published = CASES[name]
    count = cycles or CYCLES
    case = replace(published, **changes)
    is_published = (case, count) == (published, CYCLES)
    runs = [_run_case(case, count, seed) for seed in seeds]
    all_errors = [errors(*run) for run in runs]
    what = (
        f"{name}, {case.nodes} nodes in {case.dimensions}-D, {count} cycles, "
        f"median of {len(seeds)} runs"
    )
    means = [fmean(run_errors) for run_errors in all_errors]
    worst = [max(run_errors) for run_errors in all_errors]
    limits = (case.mean_limit, case.max_limit) if is_published else (None, None)
    yield _limit_row(what, "mean error", median(means), limits[0])
    yield _limit_row(what, "largest error", median(worst), limits[1])
    if is_published:
        source = "the same rules in another program, 10 seeds"
        yield row(
            what, "mean error again", [median(means)], INDEPENDENT_ERRORS[name], source
        )
    if name == "circle":
        # The errors in the heights of the circle's center node and of the others
        heights = [[node.coordinate.height_s for node in nodes] for nodes, _ in runs]
        center = median(run_heights[0] for run_heights in heights) / case.far_s
        others = median(max(run_heights[1:]) for run_heights in heights) / case.far_s
        limit = 0.03 if is_published else None
        yield _limit_row(what, "height missing", abs(1.0 - center), limit)
        yield _limit_row(what, "height of others", others, limit)


def _run_case(
    case: SerfCase, cycles: int, seed: int
) -> tuple[list[Position], RttMatrix]:
    rng, matrix, nodes = _set_up(case, seed)
    run(nodes, matrix, cycles, rng)
    return nodes, matrix


def _set_up(case: SerfCase, seed: int) -> tuple[Rng, RttMatrix, list[Position]]:
    rng = seeded(seed, "vivaldi")
    matrix = case.make(case.nodes, case.far_s, case.near_s, rng)
    config = VivaldiConfig.of(dimensions=case.dimensions)
    return rng, matrix, [Position(config, rng) for _ in matrix]


def _limit_row(what: str, quantity: str, value: float, limit: float | None) -> Row:
    gate = None if limit is None else Tolerance(inf, SLACK * limit, is_share=False)
    source = "" if limit is None else "limit of serf's tests for one seed; 1.5 times it"
    return row(what, quantity, [value], limit, source, gate)


def _drift_rows(
    name: str, changes: dict[str, Any], cycles: int | None, seeds: range
) -> Iterator[Row]:
    """Yield how far Vivaldi's gravity term pulls the coordinates back to the origin."""
    case = replace(DRIFT, **changes)
    count = cycles or DRIFT_CYCLES
    remains = [_remaining_offset(case, count, seed) for seed in seeds]
    what = f"{name}, {case.nodes} nodes, {count} cycles, median of {len(seeds)} runs"
    limit = 0.8, "serf's tests", Tolerance(inf, 0.0, is_share=False)
    published = limit if (case, count) == (DRIFT, DRIFT_CYCLES) else ()
    yield row(what, "share that remains", [median(remains)], *published)


def _remaining_offset(case: SerfCase, cycles: int, seed: int) -> float:
    """Return the fraction of the coordinates' initial drift left after `cycles`."""
    rng, matrix, nodes = _set_up(case, seed)
    for node, place in zip(nodes, cycle(CORNERS), strict=False):
        padded = (*place, *[0.0] * case.dimensions)[: case.dimensions]
        vector = tuple([case.far_s * part for part in padded])
        node.coordinate = replace(node.coordinate, vector=vector)
    run(nodes, matrix, CYCLES, rng)
    before_s = _off_center_s(nodes)
    run(nodes, matrix, cycles, rng)
    return _off_center_s(nodes) / before_s


def _off_center_s(nodes: Sequence[Position]) -> float:
    """Return the distance from the origin to the center of the nodes' bounding box."""
    axes = zip(*(node.coordinate.vector for node in nodes), strict=True)
    return sqrt(sum(((min(axis) + max(axis)) / 2.0) ** 2 for axis in axes))


DRIFT = SerfCase(diamond, 4, 0.5, dimensions=2)
DRIFT_CYCLES = 10_000

CORNERS = ((0.0, 0.0), (0.0, 1.0), (1.0, 1.0), (1.0, 1.0))
"""Initial positions in the drift test; as in serf, the last two coincide."""

VARIANTS: dict[str, Callable[..., Iterator[Row]]] = {
    **dict.fromkeys(CASES, _case_rows),
    "drift": _drift_rows,
}
"""The valid values of ``--variant``, with the function for each."""
