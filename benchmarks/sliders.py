"""Sliders: the time from a move to the new plot, for every Explore in the lectures.

Each lecture runs to its end in a kernel of its own. Then the sliders of each widget go
to every position that is one move from the start, and to every corner of their ranges,
with an empty cache. The time is taken in the kernel, from setting the sliders until the
plot is replaced. ``python -m benchmarks.sliders 07_chord`` measures that lecture.
"""

import json
import sys
import threading
import time
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any

import nbformat
from nbclient import NotebookClient

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit.classroom import Explore

ROOT = Path(__file__).parents[1]
TIMEOUT_S = 600

shown: list[Explore] = []


def collect() -> None:
    """In the kernel: keep each Explore that a cell shows."""
    Explore._ipython_display_ = lambda self: shown.append(self)


def measure() -> None:
    """In the kernel: print the moves of all widgets as JSON."""
    print(json.dumps([row for one in shown for row in _moves(one)]))


def _moves(explore: Explore) -> list[dict[str, Any]]:
    corners = product(*((0, len(one) - 1) for one in explore.sliders.values()))
    explore.plot(explore.start)  # as when the cell ran
    rows = []
    for position in dict.fromkeys([*explore.moves(), *corners]):
        if position == explore.start:
            continue
        fresh = Explore(explore.draw, **explore.sliders)
        fresh._cache[explore.start] = explore._cache[explore.start]
        *sliders, bar, plot = fresh.widget().children
        done = threading.Event()
        bar.layout.observe(partial(_on_hidden, done), "visibility")
        began = time.perf_counter(), time.process_time()
        for slider, index in zip(sliders, position, strict=True):
            slider.value = index  # a corner takes several moves; stale runs count too
        if not done.wait(TIMEOUT_S):
            raise TimeoutError(explore.values(position))
        rows.append(
            {
                "at": f"{explore.draw.__name__} {explore.values(position)}",
                "wall_s": time.perf_counter() - began[0],
                "cpu_s": time.process_time() - began[1],
                "error": "" if plot.value.startswith("<img") else plot.value,
            }
        )
    return rows


def _on_hidden(done: threading.Event, change: Any) -> None:
    if change.new == "hidden":
        done.set()


def run(lecture: Path) -> list[dict[str, Any]]:
    """Run one lecture and return the timings of its slider moves."""
    book = nbformat.read(lecture, as_version=4)
    cells = [one for one in book.cells if "check" not in one.metadata.get("tags", ())]
    first = "import benchmarks.sliders as _sliders; _sliders.collect()"
    new = nbformat.v4.new_code_cell
    book.cells = [new(first), *cells, new("_sliders.measure()")]
    resources = {"metadata": {"path": str(ROOT)}}
    NotebookClient(book, resources=resources, store_widget_state=False).execute()
    printed = [one for one in book.cells[-1].outputs if one.get("name") == "stdout"]
    return json.loads(printed[-1].text.splitlines()[-1])


def main() -> None:
    """Measure the lectures that are named, or all."""
    folder = ROOT / "notebooks"
    lectures = [folder / f"{name}.ipynb" for name in sys.argv[1:]]
    rows = []
    for lecture in lectures or sorted(folder.glob("*.ipynb")):
        moves = run(lecture)
        if not moves:
            line({"lecture": lecture.stem, "moves": 0})
            continue
        rows += moves
        worst = max(moves, key=lambda one: one["cpu_s"])
        line(
            {
                "lecture": lecture.stem,
                "moves": len(moves),
                "median_cpu_s": round(median(one["cpu_s"] for one in moves), 2),
                "worst_cpu_s": round(worst["cpu_s"], 2),
                "worst_at": worst["at"],
                "errors": [one["error"] for one in moves if one["error"]],
            }
        )
    if not rows:
        sys.exit("these lectures show no slider; name one that does, such as 07_chord")
    for name, of in (("median", median), ("worst", max)):
        wall_s, cpu_s = (of(one[key] for one in rows) for key in ("wall_s", "cpu_s"))
        reached = f"{wall_s:.2f} s ({cpu_s:.2f} s of CPU), {len(rows)} moves"
        timing(f"slider to plot, {name}", reached)
    failed = sum(bool(one["error"]) for one in rows)
    figure("slider positions that fail", "0", str(failed), ok=not failed)


if __name__ == "__main__":
    run_benchmark(main)
