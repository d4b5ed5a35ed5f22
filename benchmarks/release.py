"""What users wait for, beside the last release; `make bench` runs this by default.

Both versions run this checkout's ``benchmarks/waits.py``, in turns, each time in a
fresh process. Other load only adds to a cost, so a version's least cost counts.
"""

import argparse
import json
import subprocess
from contextlib import nullcontext
from pathlib import Path

from benchmarks.report import figure, line, run_benchmark
from benchmarks.trees import ROOT, exported, output_in
from benchmarks.waits import PARTS

LAST_RELEASE = "df4dcc5a"  # 1.0.1
TURNS = 3
MAX_RATIO = 1.4
"""Halfway between an equal and a doubled cost, which leaves room for noise."""


def compare(part: str, ours: Path, theirs: Path) -> None:
    """Measure a part in both trees, and judge each of its costs."""
    runs: dict[Path, list[dict[str, float]]] = {ours: [], theirs: []}
    for tree in [ours, theirs] * TURNS:
        try:
            output = output_in(tree, "waits", part)
        except subprocess.CalledProcessError:
            whose = "our" if tree == ours else "the other"
            figure(part, "right results", f"an error in {whose} version", ok=False)
            return
        runs[tree].append(json.loads(output.splitlines()[-1]))
    for name in runs[ours][0]:
        our_costs = [run[name] for run in runs[ours]]
        their_costs = [run[name] for run in runs[theirs]]
        line({"measured": name, "ours": our_costs, "theirs": their_costs})
        ratio = min(our_costs) / min(their_costs)
        reached = f"{ratio:.2f} x ({min(our_costs):.3g} against {min(their_costs):.3g})"
        figure(name, f"at most {MAX_RATIO} x", reached, ok=ratio <= MAX_RATIO)


def main() -> None:
    """Compare all or the named parts."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--beside", default=LAST_RELEASE, metavar="COMMIT")
    parser.add_argument("--commit", help="measure it in place of the working tree")
    asked = parser.parse_args()
    our_tree = exported(asked.commit) if asked.commit else nullcontext(ROOT)
    with our_tree as ours, exported(asked.beside) as theirs:
        for part in asked.part:
            compare(part, ours, theirs)


if __name__ == "__main__":
    run_benchmark(main)
