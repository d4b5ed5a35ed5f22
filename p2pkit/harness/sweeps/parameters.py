"""Which columns of a table are parameters, after pandas has joined or saved it."""

import re
from collections.abc import Sequence
from math import ceil
from typing import TYPE_CHECKING, Any

from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.harness.support.validation import require

if TYPE_CHECKING:
    import pandas as pd

_INDEX_NAME = re.compile(r"index|level_\d+|Unnamed: [\d.]+")
"""What ``reset_index`` and ``read_csv`` call an index that has no name."""


def parameters_of(table: pd.DataFrame) -> list[str]:
    """Return the names of a sweep's parameters: the columns before ``seed``."""
    columns = list(table.columns)
    require("seed" in columns, "the table must have a column seed", columns)
    return columns[: columns.index("seed")]


def grouped(table: pd.DataFrame, names: list[str]) -> Any:
    """Return the rows by their values in some columns, which may be missing."""
    return table.groupby(names or (lambda _: 0), dropna=False, sort=False)


def names_in(by: str | Sequence[str] | None) -> list[str]:
    """Return the columns that an argument ``by`` names."""
    if by is None:
        return []
    return list(by) if isinstance(by, list | tuple) else [str(by)]


def with_parameters(table: pd.DataFrame, by: list[str], x: str = "") -> pd.DataFrame:
    """Return a table that has its parameters, `by` among them, before ``seed``.

    Raises `LabError` if another column than a plot's `x` labels joined tables.
    """
    table = _with_row_numbers(table, by)
    columns = list(table.columns)
    require(set(by) <= {*columns} - {"seed"}, f"by must be among {columns}", by)
    names = list(dict.fromkeys([*parameters_of(table), *by]))
    table = table[list(dict.fromkeys([*names, "seed", *columns]))]
    labels = _labels(table, names)
    if x in labels:
        labels = _labels(table, [*names, x])
    if labels:
        label = labels[-1]
        wanted = [*by, label] if by else label
        reason = (
            f"the table joins runs that differ in the column {label!r}: pass "
            f"by={wanted!r} to keep them apart, or drop that column to average them"
        )
        raise LabError(reason)
    return table.reset_index(drop=True)


def _with_row_numbers(table: pd.DataFrame, by: list[str]) -> pd.DataFrame:
    """Return a table with its first row numbers as the index, and labels as columns."""
    parameters_of(table)  # before an index could supply the seed
    stated = {*by, *table.attrs.get("columns", ())}
    if table.index.nlevels > 1 or table.index.name is not None:
        known = table.attrs.get("columns", ["seed"])
        measured = known[known.index("seed") + 1 :]
        moved = [name for name in table.index.names if name in measured]
        table = table.reset_index(allow_duplicates=True)
        table = table.loc[:, ~table.columns.duplicated()]
        table = table[[*table.columns.drop(moved), *moved]]
    numbers = [
        name
        for name in parameters_of(table)
        if name not in stated and _holds_row_numbers(table, name)
    ]
    if not numbers:
        return table
    return table.set_axis(table[numbers[-1]].to_numpy()).drop(columns=numbers)


def _holds_row_numbers(table: pd.DataFrame, name: str) -> bool:
    column = table[name]
    if not _INDEX_NAME.fullmatch(str(name)) or column.dtype.kind != "i":
        return False
    # A parameter of that name keeps each of its values while the seed changes.
    has_all_seeds = table.groupby(name)["seed"].nunique().min() > 1
    return not (has_all_seeds and column.nunique() > 1 and column.diff().eq(0).any())


def _labels(table: pd.DataFrame, names: list[str]) -> list[str]:
    """Return the columns that tell joined tables apart; the most likely is last."""
    return _labels_of_surplus_rows(table, names) or _labels_of_parts(table, names)


def _labels_of_parts(table: pd.DataFrame, names: list[str]) -> list[str]:
    """Return the labels that show in the order of the rows, or in their numbers.

    In one sweep's table, the rows of a run are adjacent and their numbers differ.
    """
    table = _unsorted(table, names)
    numbers = table.index.factorize()[0]
    table = table.reset_index(drop=True)
    points = grouped(table, names).ngroup()
    runs = grouped(table, [*names, "seed"]).ngroup()
    places = runs.groupby([runs, numbers]).ngroup()
    rest = table.drop(
        columns=[*names, "seed", *_columns_of_calls(table)], errors="ignore"
    ).infer_objects()  # ``explode`` leaves numbers as objects
    if places.duplicated().any():  # rows of one run with the same number
        parts = table.index.to_series()
        wholes = places
    else:
        parts = runs.diff().ne(0).cumsum()
        wholes = runs
    count = _most_values(parts, wholes)
    if count > 1 and wholes is runs:
        rest = _without_sort_keys(rest, runs)
    is_number = load("pandas", "view").api.types.is_numeric_dtype
    texts = [name for name in rest if not is_number(rest[name])]
    if count <= 1:  # tables with other seeds show only in numbers that begin again
        parts = runs.where(numbers == 0).notna().cumsum()
        if not table["seed"].groupby(parts).nunique().min() > 1:
            return []
        return _telling_apart(rest[texts], parts, points)
    labels = _telling_apart(rest, parts, wholes)
    if text_labels := [name for name in labels if name in texts]:
        return text_labels
    # A number is a measurement, unless it has just one value for each table.
    labels = [name for name in labels if _most_values(rest[name], points) <= count]
    is_complete = _most_values(grouped(rest, labels).ngroup(), wholes) == count
    return labels if is_complete else []


def _without_sort_keys(table: pd.DataFrame, runs: pd.Series[int]) -> pd.DataFrame:
    """Drop the columns by which one sweep's table may merely have been sorted."""
    sizes = runs.value_counts()
    rows_per_run = table.attrs.get("rows_per_run", 0)
    if sizes.max() > rows_per_run:
        return table
    # A label that follows from a column which every run repeats is the sweep's own.
    repeated = [
        table[name].map(repr)
        for name in table.columns.intersection(table.attrs["columns"])
        if _most_values(table[name], runs) == table[name].map(repr).nunique()
    ]
    added = [
        name
        for name in _added_columns(table)
        if all(_most_values(table[name], column) > 1 for column in repeated)
    ]
    if sizes.min() < rows_per_run:
        return table[added]
    # All rows are there, unless equal shares of several tables have replaced them.
    shares = {name: runs.groupby([runs, table[name].map(repr)]) for name in added}
    return table[[name for name in added if shares[name].size().nunique() == 1]]


def _labels_of_surplus_rows(table: pd.DataFrame, names: list[str]) -> list[str]:
    """Return the added columns that explain why a run has more rows than it gave."""
    if not (rows_per_run := table.attrs.get("rows_per_run")):
        return []
    table = table.reset_index(drop=True)
    runs = grouped(table, [*names, "seed"]).ngroup()
    count = ceil(max(runs.value_counts(), default=0) / rows_per_run)
    points = grouped(table, names).ngroup()
    labels = [
        name
        for name in _added_columns(table)
        if _most_values(table[name], runs) > 1
        and _most_values(table[name], points) == count
    ]
    parts = runs.groupby([runs, *(table[name].map(repr) for name in labels)])
    return labels if labels and parts.size().max() <= rows_per_run else []


def _added_columns(table: pd.DataFrame) -> list[str]:
    """Return the columns that the table did not have when `sweep` returned it."""
    return [name for name in table.columns if name not in table.attrs["columns"]]


def _unsorted(table: pd.DataFrame, names: list[str]) -> pd.DataFrame:
    """Return the rows in the order of their numbers, if those tell the first order."""
    if table.index.dtype.kind != "i":
        return table
    if table.index.is_unique:
        return table.sort_index()
    points = grouped(table, names).ngroup().to_numpy()
    places = load("pandas", "view").MultiIndex.from_arrays([points, table.index])
    return table.take(places.argsort()) if places.is_unique else table


def _columns_of_calls(table: pd.DataFrame) -> list[str]:
    """Return the columns that come from ``cost.calls()``, which label no table."""
    if {"node", "is_estimate"} <= set(table.columns):
        return list(table.loc[:, "node":"is_estimate"].columns)
    return []


def _telling_apart(
    table: pd.DataFrame, parts: pd.Series[int], wholes: pd.Series[int]
) -> list[str]:
    """Return the columns that have one value in each part, but several in a whole."""
    return [
        str(name)
        for name, column in table.items()
        if _most_values(column, parts) == 1 < _most_values(column, wholes)
    ]


def _most_values(column: pd.Series[Any], groups: pd.Series[Any]) -> int:
    """Return the most different values that a column has in one group."""
    if column.dtype == object:
        column = column.map(repr)  # lists too
    elif column.dtype.kind == "f":
        column = column.astype("float32")  # without rounding errors
    return max(column.groupby(groups).nunique(dropna=False), default=0)
