"""Membership and broadcast protocols compared with their papers, in virtual time.

Prints the rows of ``p2pkit bench broadcast`` over many seeds, and compares six
broadcast methods. ``--nodes 10000 --seeds 2`` uses the paper's size and takes an hour.
"""

from __future__ import annotations

import argparse
from statistics import median

from benchmarks.report import line, report_rows, table
from p2pkit.classroom.experiments import broadcast_experiments as experiments
from p2pkit.classroom.published.broadcast import VARIANTS, rows

COLUMNS = ("payloads", "messages", "kilobytes", "took_ms", "hops", "busiest", "reached")


def compare_methods(nodes: int, seeds: range) -> None:
    """Broadcast on one network with six methods, and print the cost of each."""
    runs = [row for seed in seeds for row in experiments.compare(seed, nodes)]
    shown = []
    for way in experiments.METHODS:
        ours = [row for row in runs if row["way"] == way]
        costs = {name: median(row[name] for row in ours) for name in COLUMNS}
        line({"measured": "way", "way": way, "nodes": nodes, **costs})
        shown.append([way, *(f"{costs[name]:.6g}" for name in COLUMNS)])
    table(f"one telling, {nodes} nodes, {len(seeds)} seeds", ["way", *COLUMNS], shown)


def main() -> None:
    """Run the measurements and print a table of targets and results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, help="for all rows")
    parser.add_argument("--seeds", type=int, help="at least 2")
    parser.add_argument("--only", choices=[*VARIANTS, "ways"], help="one part alone")
    args = parser.parse_args()
    for name in VARIANTS:
        if args.only in (None, name):
            report_rows(rows(name, args.nodes, runs=args.seeds))
    if args.only in (None, "ways"):
        compare_methods(args.nodes or 64, range(1, (args.seeds or 5) + 1))


if __name__ == "__main__":
    main()
