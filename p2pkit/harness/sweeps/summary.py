"""Confidence intervals over the seeds of a sweep, as a table and as a plot."""

from __future__ import annotations

from decimal import Decimal
from functools import lru_cache
from math import isfinite
from numbers import Real
from textwrap import fill
from typing import TYPE_CHECKING, Any

from p2pkit.core.libraries import load
from p2pkit.harness.support.validation import require
from p2pkit.harness.sweeps.curves import align, is_curve
from p2pkit.view.figures import LINES, axes
from p2pkit.view.text import escape_mathtext

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes

CONFIDENCE = 0.95
AXIS_CHARACTERS = 48
"""About how many characters fit side by side below a plot."""

FEWER_SEEDS = "some seeds have no value"


def intervals(table: pd.DataFrame, confidence: float = 0.95) -> pd.DataFrame:
    """Return the mean and confidence interval of each measurement of a `sweep`.

    Columns that are not numbers, such as text or durations, are left out.
    There is a row for each combination of the parameters, which are the columns before
    ``seed``. A measurement ``x`` gives ``x``, ``x_low``, ``x_high`` and ``x_seeds``,
    the number of seeds that have a value. The interval is Student's t over seeds: rows
    of one run are not independent, so they are averaged first. One seed gives none.
    A measurement that is never anything but 0 or 1, or true or false, is a success
    rate. It has Wilson's interval where each seed has one outcome.
    """
    require(0 < confidence < 1, "confidence must be between 0 and 1", confidence)
    table, rates = _as_numbers(table)
    return _summarize(table, rates, confidence)


def _as_numbers(table: pd.DataFrame) -> tuple[pd.DataFrame, set[str]]:
    """Return the table with float measurements, and the names of the binary ones."""
    rates = set()
    is_bool = load("pandas", "view").api.types.is_bool
    for name in table.columns[len(_parameters(table)) + 1 :]:
        values = table[name].dropna()  # booleans with gaps have dtype object
        if all(isinstance(x, Real | Decimal) or is_bool(x) for x in values):
            if set(values) <= {0, 1}:
                rates.add(name)
            table = table.astype({name: float})
    return table, rates


def _summarize(table: pd.DataFrame, rates: set[str], confidence: float) -> pd.DataFrame:
    names = _parameters(table)
    student = load("scipy.stats", "view").t
    runs = table.groupby([*names, "seed"], dropna=False, sort=False)
    means = runs.mean(numeric_only=True).reset_index()
    points = means.groupby(names or (lambda _: 0), dropna=False, sort=False)
    columns: dict[str, Any] = {}
    for name in means.columns[len(names) + 1 :]:
        taken = {f"{name}_{end}" for end in ("low", "high", "seeds")} & set(means)
        require(not taken, f"columns need names unlike {name}'s interval", taken)
        mean = points[name].mean()
        count = points[name].count()
        half = points[name].sem() * student.ppf((1 + confidence) / 2, count - 1)
        low, high = mean - half, mean + half
        if name in rates:
            low, high = low.clip(lower=0), high.clip(upper=1)
            for index, seeds in enumerate(
                points[name].agg(lambda column: list(column.dropna()))
            ):
                if seeds and set(seeds) <= {0, 1}:
                    ends = _wilson(int(sum(seeds)), len(seeds), confidence)
                    low.iloc[index], high.iloc[index] = ends
        columns |= {name: mean, f"{name}_low": low, f"{name}_high": high}
        columns[f"{name}_seeds"] = count
    summary: pd.DataFrame = load("pandas", "view").DataFrame(columns)
    return summary.reset_index(drop=not names)


@lru_cache(maxsize=1024)
def _wilson(successes: int, seeds: int, confidence: float) -> tuple[float, float]:
    test = load("scipy.stats", "view").binomtest(successes, seeds)
    low, high = test.proportion_ci(confidence, method="wilson")
    return low, high


def plot_intervals(
    table: pd.DataFrame, x: str, y: str, by: str | None = None, ax: Axes | None = None
) -> Axes:
    """Plot the means of a `sweep` with their 95% confidence intervals.

    `y` is a measurement, and `x` one of these:

    - A parameter. All other parameters that vary have their own lines.
    - A measurement that advances within a run, such as time. Each combination of
      parameters is a curve with a band. Between its rows, a run's latest value holds.
    - Another measurement, with error bars too. Each combination of parameters is a
      point, and each value of the parameter `by` a line.
    """
    names = _parameters(table)
    (table, rates) = _as_numbers(table)
    summary = _summarize(table, rates, CONFIDENCE)
    measured = [name for name in table if f"{name}_low" in summary]
    require(y in measured, f"y must be one of {measured}", y)
    require(x in names + measured, f"x must be one of {names + measured}", x)
    require(by in [*names, None], f"by must be one of {names}", by)
    lines = [n for n in names if n != x and table[n].nunique(dropna=False) > 1]
    ax = ax or axes()
    draw = _draw_points
    if x in names:
        summary[x] = _positions(ax, summary[x])
    elif x != y and is_curve(table, names, x):
        summary = _summarize(align(table, names, x, y), rates, CONFIDENCE)
        draw = _draw_curve
    else:
        lines = [by] if by else []
    groups = summary.groupby(lines or (lambda _: 0), dropna=False, sort=False)
    for number, (key, points) in enumerate(groups, len(ax.containers)):
        color, _, dashes = LINES[number % len(LINES)]
        values: Any = key if lines else ()
        label = ", ".join(f"{n} = {v}" for n, v in zip(lines, values, strict=True))
        style = {"color": color, "linestyle": dashes, "label": escape_mathtext(label)}
        draw(ax, points.sort_values(x), x, y, style)
    ax.set(xlabel=escape_mathtext(x), ylabel=escape_mathtext(y))
    ax.spines[["top", "right"]].set_visible(False)
    if ax.get_legend_handles_labels()[1]:
        ax.legend(frameon=False)
    return ax


def _positions(ax: Axes, values: pd.Series[Any]) -> Any:
    """Return axis positions: the values if all are numbers, else category positions."""
    if all(isinstance(value, Real) and isfinite(value) for value in values):
        return values
    ticks = values.astype(object).where(values.notna(), "not set")
    texts = [escape_mathtext(str(tick)) for tick in ticks]
    axis: Any = ax.xaxis  # matplotlib has no types for these methods
    axis.update_units(texts)  # in the order of the grid
    label = axis.get_major_formatter()
    width = AXIS_CHARACTERS // len(set(texts)) + 1
    axis.set_major_formatter(
        lambda position, _: fill(label(position), width, break_long_words=False)
    )
    return axis.convert_units(texts)


def _draw_points(
    ax: Axes, points: pd.DataFrame, x: str, y: str, style: dict[str, Any]
) -> None:
    def errors(name: str) -> list[Any]:
        mean = points[name]
        return [abs(points[f"{name}_{end}"] - mean) for end in ("low", "high")]

    x_errors = errors(x) if f"{x}_seeds" in points else None
    marker = "os^DvP*X"[len(ax.containers) % 8]
    ax.errorbar(
        points[x], points[y], errors(y), x_errors, marker=marker, capsize=3, **style
    )


def _draw_curve(
    ax: Axes, points: pd.DataFrame, x: str, y: str, style: dict[str, Any]
) -> None:
    seeds = points[f"{y}_seeds"]
    has_most = seeds > seeds.max() / 2  # the interval of two seeds would fill the plot
    mean, low, high = (points[y + end].where(has_most) for end in ("", "_low", "_high"))
    ax.errorbar(points[x], mean, **style)  # counted for the next line's style
    ax.fill_between(points[x], low, high, color=style["color"], alpha=0.2, linewidth=0)
    # Runs that end early leave the mean to the slow ones.
    if len(partial := points[seeds < seeds.max()]):
        is_listed = FEWER_SEEDS in ax.get_legend_handles_labels()[1]
        label = "" if is_listed else FEWER_SEEDS
        ax.plot(partial[x], partial[y], "x", color="gray", markersize=4, label=label)


def _parameters(table: pd.DataFrame) -> list[str]:
    columns = list(table.columns)
    require("seed" in columns, "the table must have a column seed", columns)
    return columns[: columns.index("seed")]
