"""`p2pkit bench`: run an experiment and compare it with the published results."""

import io
import json
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from importlib.util import find_spec
from pathlib import Path
from typing import Any, get_type_hints

import msgspec

from p2pkit.classroom.published import Row, experiment
from p2pkit.cli.guard import FAILED, fail, say, warn
from p2pkit.core import LabError
from p2pkit.core.libraries import install_line, load
from p2pkit.introspection.type_hints import signature
from p2pkit.runtime.files import save_file

COLUMNS = (23, 20, 11, 22, 4)
"""Column widths: quantity, measured, published, tolerance, verdict. Source is last."""

VERDICTS = {True: "yes", False: "NO", None: "-"}

MATRIX = "attack-matrix"
HEAT_MAP = Path("attack-matrix.png")
MATRIX_COLUMNS = (23, 16, 20, 20, 12)
MATRIX_HEADER = "  defense", "harm", "cost to attacker", "cost to honest", "tolerance"


def run_bench(
    name: str,
    options: dict[str, Any],
    others: Sequence[str],
    *,
    as_json: bool,
    out: Path | None = None,
) -> None:
    """Print an experiment's rows; exit with status 1 if one is out of tolerance.

    `name`: the experiment. `options`: its options, by name. `others`: further options,
    each as ``NAME=VALUE``; multiple values are separated by commas. `as_json`: whether
    each row is a line of JSON. `out`: the file for the matrix's heat map.
    """
    rows = experiment(name)
    options = options | dict(_parse_option(rows, text) for text in others)
    known = signature(rows).parameters
    if unknown := [option for option in options if option not in known]:
        fail(f"{name} has no option {unknown[0]}: it has {', '.join(known)}")
    out = _heat_map_path(name, out)
    finished: list[Any] = []
    for row in _with_progress(rows(**options), name):
        if as_json:
            gate = None if row.gate is None else str(row.gate)
            say(json.dumps(asdict(row) | {"gate": gate, "ok": row.ok}))
        else:
            if name == MATRIX and not finished:
                say(f"{_padded(MATRIX_HEADER, MATRIX_COLUMNS)} met")
            if not finished or row.setting != finished[-1].setting:
                say(row.setting)
            say(_format_cell(row) if name == MATRIX else _format_row(row))
        finished.append(row)
    verdicts = [row.ok for row in finished if row.ok is not None]
    if not as_json:
        say(f"{sum(verdicts)} of {len(verdicts)} judged values are within their gates.")
    if out:
        from p2pkit.classroom.matrix import heat_map

        figure: Any = heat_map(finished).figure
        picture = io.BytesIO()
        figure.savefig(picture, format=out.suffix[1:] or None, bbox_inches="tight")
        save_file(out, picture.getvalue())
        (warn if as_json else say)(f"The heat map is in {out}.")
    if not all(verdicts):
        raise SystemExit(FAILED)


def _heat_map_path(name: str, out: Path | None) -> Path | None:
    """Return the heat map's path, if any; validate it before the long runs."""
    if name != MATRIX:
        return out and fail(f"{name} draws no heat map: leave out --out")
    if out is None and find_spec("matplotlib") is None:
        warn(f"no heat map without matplotlib: {install_line('view')}")
        return None
    load("matplotlib", "view").use("agg")
    out = out or HEAT_MAP
    if out.suffix.lower() not in (".png", ".svg", ".pdf"):
        fail(f"cannot draw to {out}: give --out a .png, .svg or .pdf file")
    if out.is_dir() or not (out.parent.is_dir() and os.access(out.parent, os.W_OK)):
        fail(f"cannot write {out}: give --out a file in a writable folder")
    return out


def _with_progress(rows: Iterable[Row], name: str) -> Iterator[Row]:
    """Yield rows, showing a spinner and the elapsed time if stderr is a terminal."""
    if not sys.stderr.isatty():
        yield from rows
        return
    from rich.console import Console
    from rich.progress import Progress, SpinnerColumn, TimeElapsedColumn

    text = "{task.description}: {task.completed} values so far, the next is measured"
    line = Progress(
        *(SpinnerColumn(), text, TimeElapsedColumn()),
        console=Console(stderr=True),
        transient=True,
        redirect_stdout=False,
    )
    task = line.add_task(name, total=None)
    with line:
        for row in rows:
            line.stop()  # hide the spinner while a row is printed
            yield row
            line.advance(task)
            line.start()


def _parse_option(rows: Any, text: str) -> tuple[str, Any]:
    """Parse ``NAME=VALUE``, converting the value to the parameter's annotated type."""
    name, _, value = text.partition("=")
    hint = get_type_hints(rows).get(name, str)
    raw = value.split(",") if "," in value else value
    try:
        return name, msgspec.convert(raw, hint, strict=False)
    except msgspec.ValidationError as error:
        reason = f"{text!r} is no NAME=VALUE of this experiment: {error}"
        raise LabError(reason) from error


def _format_row(row: Row) -> str:
    cells = (
        f"  {row.quantity}",
        f"{row.measured:.4g} +- {row.error:.2g}",
        "-" if row.published is None else f"{row.published:.4g}",
        "-" if row.gate is None else str(row.gate),
        VERDICTS[row.ok],
    )
    return f"{_padded(cells, COLUMNS)} {row.source}".rstrip()


def _format_cell(cell: Any) -> str:
    harm = f"{cell.measured:.2f} +- {cell.error:.2f}"
    cells = f"  {cell.quantity}", harm, *cell.columns()
    return f"{_padded(cells, MATRIX_COLUMNS)} {VERDICTS[cell.ok]}"


def _padded(cells: Sequence[str], widths: Sequence[int]) -> str:
    return " ".join(x.ljust(width) for x, width in zip(cells, widths, strict=True))
