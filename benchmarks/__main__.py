"""Run benchmarks, by default ``release``, and print a table of targets and results.

Each runs in a separate process, one after the other, so none warms another's caches.
Their JSON lines are forwarded; lines with a ``figure`` make up the table.
"""

import argparse
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from benchmarks.report import figure, run_benchmark, table

SUPPORT_MODULES = {"dht_systems", "echo", "loopback", "report", "synthetic"}
SUPPORT_MODULES |= {"libtorrent_peers", "trees", "waits"}
NEED_ARGUMENTS = {"torrent_clients"}
"""Benchmarks that compare with another environment."""

MODULES = {path.stem for path in Path(__file__).parent.glob("[a-z]*.py")}
NAMES = sorted(MODULES - SUPPORT_MODULES - NEED_ARGUMENTS)


def run(name: str) -> list[dict[str, Any]]:
    """Run one benchmark, forward its output, and return its ``figure`` lines."""
    print(f"--- {name}", file=sys.stderr, flush=True)
    command = [sys.executable, "-m", f"benchmarks.{name}"]
    figures = []
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        assert child.stdout is not None
        for text in child.stdout:
            if text.startswith('{"figure":'):
                found = json.loads(text)
                figures.append(found)
                label = f"{name}: {found['figure']}"
                figure(label, found["target"], found["reached"], ok=found["ok"])
            else:
                print(text, end="", flush=True)
    if child.returncode:
        figure(f"{name}: exit status", "0", str(child.returncode), ok=False)
    return figures


def main() -> None:
    """Run the selected benchmarks."""
    parser = argparse.ArgumentParser(prog="benchmarks", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(NAMES))
    parser.add_argument("--all", action="store_true", help="takes several hours")
    asked = parser.parse_args()
    names = asked.names or ["release"]
    for name in names:
        if name in NEED_ARGUMENTS:
            parser.error(f"{name} needs arguments; run python -m benchmarks.{name}")
        if name not in NAMES:
            parser.error(f"no benchmark is called {name}; there are {', '.join(NAMES)}")
    rows = []
    for name in NAMES if asked.all else names:
        for found in run(name):
            verdict = "yes" if found["ok"] else "MISSED"
            rows.append([found["figure"], found["target"], found["reached"], verdict])
    table("figures to reach", ["figure", "target", "reached", "ok"], rows)


if __name__ == "__main__":
    run_benchmark(main)
