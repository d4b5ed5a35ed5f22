"""Measurements over time: the rows of a sweep's runs, aligned on one column."""

import logging
from typing import TYPE_CHECKING, Any

from p2pkit.core.libraries import load
from p2pkit.harness.sweeps.parameters import grouped

if TYPE_CHECKING:
    import pandas as pd


def is_curve(table: pd.DataFrame, names: list[str], x: str) -> bool:
    """Return whether the measurement `x` is an axis, such as time, along each run.

    It is if it varies within a run, and is either sorted in each run or has the same
    values in all. `names` are the parameters. Logs a warning if it only varies.
    """
    runs = grouped(table.dropna(subset=[x]), [*names, "seed"])
    columns = [column for _, column in runs[x]]
    if all(column.nunique() == 1 for column in columns):
        return False
    if all(
        column.is_monotonic_increasing or column.is_monotonic_decreasing
        for column in columns
    ):
        return True
    if len({frozenset(column) for column in columns}) == 1:
        return True
    logging.getLogger("p2pkit").warning(
        "%s varies within a run, and is drawn as its mean: for a curve, sort the table "
        "by it; for one point, return one row per run",
        x,
    )
    return False


def align(table: pd.DataFrame, names: list[str], x: str, y: str) -> pd.DataFrame:
    """Return a sweep's table with `x` as a further parameter and the measurement `y`.

    Each seed gets a row wherever another has one. Between its own rows its latest value
    holds; before its first and after its last it has none. A mean of several rows is
    repeated as often, since the interval of a rate depends on their number.
    """
    parts = []
    for key, rows in grouped(table, names):
        moments = rows.groupby([x, "seed"])[y]
        by_seed = moments.mean().unstack("seed")
        counts = moments.count().unstack("seed").where(by_seed.notna()).ffill()
        held = by_seed.ffill().where(by_seed.bfill().notna())
        part = held.melt(value_name=y, ignore_index=False).reset_index()
        part = part.loc[part.index.repeat(counts.fillna(1).melt()["value"])]
        values: Any = key if names else ()
        parts.append(part.assign(**dict(zip(names, values, strict=True))))
    aligned: pd.DataFrame = load("pandas", "view").concat(parts, ignore_index=True)
    return aligned[[*names, x, "seed", y]]
