"""Parameter sweeps: call a function for each cell of a grid, and tabulate the results.

A *cell* is one combination of parameters with one seed. ``cells.py`` defines cells and
their rows, ``workers.py`` runs them, and ``cache.py`` stores them. ``parameters.py``
reads the table again, for the intervals of ``summary.py`` and ``plot.py``, and
``joins.py`` refuses one whose means could mix several sweeps.
"""

import logging
import os
import sys
from collections.abc import Callable, Iterable
from contextlib import closing
from math import ceil
from typing import TYPE_CHECKING, Any

from p2pkit.cluster.options import NullProgressBar, ProgressMode
from p2pkit.cluster.options import progress as progress_bar
from p2pkit.core import P2PError
from p2pkit.core.libraries import load
from p2pkit.harness.support.validation import require, require_counts
from p2pkit.harness.sweeps.cache import Cache, Outcome
from p2pkit.harness.sweeps.cells import (
    Cell,
    Grid,
    Rows,
    describe,
    distinct_labels,
    make_cells,
    refuse_parameters,
    tabulate,
)
from p2pkit.harness.sweeps.workers import run_cells

if TYPE_CHECKING:
    import pandas as pd

MAX_FAILURES_SHOWN = 10
MAX_PROGRESS_LINES = 10

_log = logging.getLogger("p2pkit")


class SweepError(P2PError):
    """Cells of a sweep failed.

    Attributes
    ----------
    table : pandas.DataFrame
        The rows of the cells that finished.
    failures : list of (dict, str)
        The parameters and seed of each failed cell, and its traceback.
    """

    table: pd.DataFrame
    failures: list[tuple[dict[str, Any], str]]


def sweep(
    function: Callable[..., Any],
    grid: Grid,
    seeds: int | Iterable[int] = 10,
    *,
    workers: int | None = None,
    client: Any = None,
    cache: str | os.PathLike[str] | None = None,
    progress: ProgressMode = "auto",
) -> "pd.DataFrame":
    """Call ``function(seed=seed, **parameters)`` for each cell of a grid, in parallel.

    Each cell has its own process, so results do not depend on the number of workers.
    Its warnings are logged with its parameters, also when it comes from the cache.
    Ctrl-C logs a warning and returns the cells that have finished.

    A cell's process has a fixed hash seed, and ``random`` and ``numpy.random`` are
    seeded with the cell's seed.

    Parameters
    ----------
    function : callable
        Returns a number, a dict of measurements, or a list of such dicts. It may be
        defined in a notebook.
    grid : mapping of str to list, or list of such mappings
        The values of each parameter; every combination is run.
    seeds : int or iterable of int
        How many seeds, starting at 0, or which ones.
    workers : int, optional
        Number of cells that run at a time; by default one per processor.
    client : distributed.Client, optional
        Runs the cells on Dask workers instead.
    cache : path, optional
        A folder that keeps finished cells for as long as their code is unchanged.
    progress : {"auto", "none"}
        Whether to show progress: a bar in a notebook or terminal, and elsewhere a line
        on standard error for each tenth of the cells.

    Returns
    -------
    pandas.DataFrame
        The parameters, ``seed``, and the measurements, in the order of the grid. See
        `intervals` and `plot_intervals`.

    Raises
    ------
    SweepError
        If cells fail, once the others have finished.
    """
    load("pandas", "view")  # fail before the work, not after it
    require(callable(function), "the first argument must be a function", function)
    is_client = client is None or (hasattr(client, "submit") and workers is None)
    require(is_client, "client must be a Dask Client, without workers=", client)
    require_counts(workers=1 if workers is None else workers)
    cells = make_cells(grid, seeds)
    labels = distinct_labels(cells)
    parameters = {name for cell in cells for name in cell}
    store = Cache(cache, function)
    keys = [store.key(cell) for cell in cells]
    done: dict[int, Rows] = {}
    for index, key in enumerate(keys):
        if cached := store.get(key):
            _log_warnings(labels[index], cached)
            done[index] = cached.rows
    todo = {index: cell for index, cell in enumerate(cells) if index not in done}
    failed: dict[int, str] = {}
    has_many_seeds = len({cell["seed"] for cell in cells}) > 1
    results = run_cells(
        function,
        todo,
        workers,
        client,
        has_many_seeds=has_many_seeds,
        is_cached=cache is not None,
    )
    try:
        with (
            closing(_progress(progress, len(todo))) as bar,
            closing(results) as outcomes,
        ):
            for index, outcome in outcomes:
                _log_warnings(labels[index], outcome)
                if outcome.error:
                    failed[index] = outcome.error
                    if len(failed) == 1:  # the others may take hours
                        cause = outcome.error.splitlines()[-1]
                        _log.warning("%s failed: %s", describe(labels[index]), cause)
                else:
                    refuse_parameters(outcome.rows, parameters)  # before hours of work
                    done[index] = outcome.rows
                    store.put(keys[index], outcome)
                bar.update(1)
    except KeyboardInterrupt:
        _log.warning(
            "sweep interrupted: the table has only %d of %d cells; %d failed",
            len(done),
            len(cells),
            len(failed),
        )
        return tabulate(labels, done)
    _warn_of_empty_cells(labels, done)
    if failed:
        raise _sweep_error(cells, labels, failed, tabulate(labels, done))
    _warn_if_seeds_agree(labels, done)
    return tabulate(labels, done)


def _progress(wanted: ProgressMode, total: int) -> Any:
    bar = progress_bar(wanted, "sweep", total, "cell")
    is_wanted = wanted not in ("none", False) and sys.stderr is not None
    return (
        _ProgressLines(total) if is_wanted and isinstance(bar, NullProgressBar) else bar
    )


class _ProgressLines:
    """Progress for a log file, or an editor's console, which is not a terminal."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._done = 0

    def update(self, count: int) -> None:
        self._done += count
        step = ceil(self._total / MAX_PROGRESS_LINES)
        if self._done % step == 0 or self._done == self._total:
            sys.stderr.write(f"sweep: {self._done} of {self._total} cells\n")

    def close(self) -> None:
        pass


def _log_warnings(label: Cell, outcome: Outcome) -> None:
    for text in outcome.warnings:
        _log.warning("%s: %s", describe(label), text)


def _warn_of_empty_cells(cells: list[Cell], done: dict[int, Rows]) -> None:
    if empty := [describe(cells[index]) for index in sorted(done) if not done[index]]:
        _log.warning("%d cells returned no rows, such as %s", len(empty), empty[0])


def _warn_if_seeds_agree(cells: list[Cell], done: dict[int, Rows]) -> None:
    """Warn if the seeds changed nothing, in the whole grid or in a part of it."""
    count = len({cell["seed"] for cell in cells})
    if count == 1:
        return
    # The seed varies fastest, so the runs of one combination follow each other.
    firsts = range(0, len(cells), count)
    unchanged = [
        first
        for first in firsts
        if len({repr(done[first + offset]) for offset in range(count)}) == 1
    ]
    suspects = [first for first in unchanged if _has_long_fraction(done[first])]
    if len(unchanged) == len(firsts):
        _log.warning("all seeds gave the same results: does the function use seed?")
    elif suspects:
        _log.warning(
            "changing only the seed of %s gave the same results each time: "
            "does the seed vary what is measured there?",
            describe(cells[suspects[0]]),
        )


def _has_long_fraction(rows: Rows) -> bool:
    """Return whether a value has too many digits to repeat by chance, as 0 or 1 may."""
    values = (
        value for row in rows for value in row.values() if isinstance(value, float)
    )
    return any(abs(value - round(value, 6)) > 1e-12 for value in values)


def _sweep_error(
    cells: list[Cell], labels: list[Cell], failed: dict[int, str], table: pd.DataFrame
) -> SweepError:
    """Return the error for the `failed` cells, whose tracebacks are given by index."""
    failures = [(cells[index], failed[index]) for index in sorted(failed)]
    lines = [
        f"  {describe(labels[index])}: {failed[index].splitlines()[-1]}"
        for index in sorted(failed)
    ]
    error = SweepError(
        f"{len(failed)} of {len(cells)} cells failed (all are in this error's "
        "`failures`, and the others in its `table`: in a notebook, "
        "sys.last_value.table):\n" + "\n".join(lines[:MAX_FAILURES_SHOWN])
    )
    _, first_traceback = failures[0]
    error.add_note(f"\nThe first of them:\n{first_traceback}")
    error.table = table
    error.failures = failures
    return error
