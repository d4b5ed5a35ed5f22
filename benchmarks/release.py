"""What users wait for, beside the last release; `make bench` runs this by default.

Both versions run this checkout's ``benchmarks/waits.py``, in turns, each time in a
fresh process. Other load only adds to a cost, so a version's least cost counts.
"""

import argparse
import json
import subprocess
from collections import defaultdict
from contextlib import nullcontext
from pathlib import Path

from benchmarks.report import figure, line, run_benchmark
from benchmarks.trees import ROOT, exported, output_in
from benchmarks.waits import PARTS

LAST_RELEASE = "a2de276f"  # 2.3.0
MAX_RATIO = 1.4  # about halfway between an equal and a doubled cost
CLEAR_RATIO = 1.2
MIN_TURNS, MAX_TURNS = 2, 5
"""A part gets more turns while one of its ratios is above `CLEAR_RATIO`."""


def compare(part: str, our_tree: Path, their_tree: Path) -> None:
    """Measure a part in both trees, and judge each of its costs."""
    ours: dict[str, list[float]] = defaultdict(list)
    theirs: dict[str, list[float]] = defaultdict(list)
    for turn in range(1, MAX_TURNS + 1):
        for tree, costs in (our_tree, ours), (their_tree, theirs):
            try:
                output = output_in(tree, "waits", part)
            except subprocess.CalledProcessError:
                whose = "our" if tree == our_tree else "the other"
                figure(part, "right results", f"an error in {whose} version", ok=False)
                return
            for name, cost in json.loads(output.splitlines()[-1]).items():
                costs[name].append(cost)
        ratios = {name: min(ours[name]) / min(theirs[name]) for name in ours}
        if turn >= MIN_TURNS and max(ratios.values()) <= CLEAR_RATIO:
            break
    for name, ratio in ratios.items():
        line({"measured": name, "ours": ours[name], "theirs": theirs[name]})
        reached = f"{ratio:.2f} x ({min(ours[name]):g} against {min(theirs[name]):g})"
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
