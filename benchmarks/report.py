"""How benchmarks report: JSON lines for programs, tables for people."""

import json
import sys
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from rich.console import Console
from rich.table import Table

FILE_WIDTH = 120
"""Table width in columns when the output is not a terminal."""

_missed: list[str] = []


def line(measurement: dict[str, Any]) -> None:
    """Print one measurement as a JSON line on standard output."""
    print(json.dumps(measurement), flush=True)


def figure(name: str, target: str, reached: str, *, ok: bool) -> None:
    """Print a named target and the measured result as a JSON line."""
    line({"figure": name, "target": target, "reached": reached, "ok": ok})
    if not ok:
        _missed.append(f"MISSED {name}: reached {reached}; the target is {target}")


def at_most(name: str, limit: float, reached: float) -> None:
    """Judge a count, or the growth of a cost with a size."""
    figure(name, f"at most {limit:g}", f"{reached:.3g}", ok=reached <= limit)


def timing(name: str, reached: str) -> None:
    """Print a time, a rate or a ratio to a rival, none of which gets a verdict."""
    line({"measured": name, "reached": reached})


def run_benchmark(main: Callable[[], None]) -> None:
    """Call `main`; if it missed targets, list them and exit with status 1."""
    main()
    if _missed:
        sys.exit("\n".join(_missed))


def table(title: str, columns: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    """Print a table on standard error, where it does not disturb the JSON lines."""
    shown = Table(title=title)
    for number, column in enumerate(columns):
        shown.add_column(column, justify="right" if number else "left")
    for row in rows:
        shown.add_row(*row)
    console = Console(stderr=True)
    if not console.is_terminal:
        console.width = FILE_WIDTH
    console.print(shown)
