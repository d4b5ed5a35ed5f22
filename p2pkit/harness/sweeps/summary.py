"""Confidence intervals over the seeds of a sweep."""

from decimal import Decimal
from numbers import Real
from typing import TYPE_CHECKING, Any

from p2pkit.core.libraries import load
from p2pkit.harness.support.statistics import wilson
from p2pkit.harness.support.validation import require

if TYPE_CHECKING:
    import pandas as pd


def intervals(table: "pd.DataFrame", confidence: float = 0.95) -> "pd.DataFrame":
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
    table, rates = as_numbers(table)
    return summarize(table, rates, confidence)


def as_numbers(table: pd.DataFrame) -> tuple[pd.DataFrame, set[str]]:
    """Return the table with float measurements, and the names of the binary ones."""
    rates = set()
    is_bool = load("pandas", "view").api.types.is_bool
    for name in table.columns[len(parameters_of(table)) + 1 :]:
        values = table[name].dropna()  # booleans with gaps have dtype object
        if all(isinstance(x, Real | Decimal) or is_bool(x) for x in values):
            if set(values) <= {0, 1}:
                rates.add(name)
            table = table.astype({name: float})
    return table, rates


def summarize(table: pd.DataFrame, rates: set[str], confidence: float) -> pd.DataFrame:
    """Return `intervals` for the result of `as_numbers`."""
    names = parameters_of(table)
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
                    ends = wilson(int(sum(seeds)), len(seeds), confidence)
                    low.iloc[index], high.iloc[index] = ends
        columns |= {name: mean, f"{name}_low": low, f"{name}_high": high}
        columns[f"{name}_seeds"] = count
    summary: pd.DataFrame = load("pandas", "view").DataFrame(columns)
    return summary.reset_index(drop=not names)


def parameters_of(table: pd.DataFrame) -> list[str]:
    """Return the names of a sweep's parameters."""
    columns = list(table.columns)
    require("seed" in columns, "the table must have a column seed", columns)
    return columns[: columns.index("seed")]
