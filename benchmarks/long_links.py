"""Both DHTs on a grid of round trips, uplinks and concurrency, beside earlier releases.

One node of a ready cluster puts values, and another gets them. Times are virtual, so
they do not depend on the machine. Each release is taken from git and runs this file.
"""

import argparse
import json
import logging
import sys
from collections.abc import Iterator
from itertools import product
from random import Random
from typing import Any

from benchmarks.report import figure, line, run_benchmark
from benchmarks.trees import exported, output_in
from p2pkit import Cluster
from p2pkit.faults import Bandwidth, Constant
from p2pkit.protocols import Chord, Kademlia

PROTOCOLS = {"kademlia": Kademlia, "chord": Chord}
RELEASES = "d169f7d2", "a3572201"  # without a congestion window, and with the first
NODES = 20
VALUE_BYTES = 800
MAX_RATIO = 1.3

Row = dict[str, Any]


def run_cell(
    protocol: str, round_trip_ms: int, kbit_per_s: int, in_flight: int, seed: int
) -> Iterator[Row]:
    """Yield the time and the lost operations of the puts, and of the gets."""
    rng = Random(seed)
    values = [rng.randbytes(VALUE_BYTES) for _ in range(max(16, in_flight))]
    kind = PROTOCOLS[protocol]
    with Cluster(kind, NODES, carrier="virtual", seed=seed, progress="none") as cluster:
        cluster.wait_ready()
        # The gets have their own values, so that they do not depend on the puts.
        stored = [value[::-1] for value in values]
        keys = [cluster[0].put(value) for value in stored]
        bandwidth = Bandwidth(kbit_per_s * 125) if kbit_per_s else None
        cluster.link(latency=Constant(round_trip_ms / 2000), bandwidth=bandwidth)
        for verb, node, arguments in ("get", 9, keys), ("put", 5, values):
            cluster.advance(10)
            began_s = cluster.now()
            calls = [(node, verb, (one,)) for one in arguments]
            results = cluster.call_many(calls, in_flight, return_errors=True)
            lost = sum(one is None or isinstance(one, Exception) for one in results)
            cell = f"{protocol} {verb}, {round_trip_ms} ms, "
            cell += f"{kbit_per_s or 'unlimited'} kbit/s, {in_flight} at once"
            yield {"cell": cell, "took_s": cluster.now() - began_s, "lost": lost}


def run_release(commit: str) -> list[Row]:
    """Return the rows of a release, for the same command line."""
    with exported(commit) as tree:
        output = output_in(tree, "long_links", *sys.argv[1:], "--against")
    return [json.loads(text) for text in output.splitlines()]


def compare(ours: Row, theirs: list[Row]) -> Row:
    """Add the better release: it loses fewer operations, or else is faster."""
    best = min(theirs, key=lambda row: (row["lost"], row["took_s"]))
    ratio = round(ours["took_s"] / best["took_s"], 2)
    return ours | {"ratio": ratio, "lost_before": best["lost"]}


def main() -> None:
    """Run the grid, and compare each cell with the better release."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--protocol", nargs="+", choices=PROTOCOLS, default=PROTOCOLS)
    parser.add_argument("--ms", nargs="+", type=int, default=[20, 300, 700])
    parser.add_argument("--kbit", nargs="+", type=int, default=[56, 256, 2000, 0])
    parser.add_argument("--at-once", nargs="+", type=int, default=[1, 8, 64])
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--against", nargs="*", default=RELEASES, metavar="COMMIT")
    asked = parser.parse_args()
    logging.getLogger("p2pkit").setLevel(logging.ERROR)
    grid = product(asked.protocol, asked.ms, asked.kbit, asked.at_once)
    rows = [row for cell in grid for row in run_cell(*cell, asked.seed)]
    if releases := [run_release(commit) for commit in asked.against]:
        rows = [compare(row, rest) for row, *rest in zip(rows, *releases, strict=True)]
    for row in rows:
        line(row)
    if not releases:
        return
    lossy = sum(row["lost"] > row["lost_before"] for row in rows)
    ratio = max(row["ratio"] for row in rows)
    figure("cells that lose more operations", "0", str(lossy), ok=not lossy)
    is_fast = ratio <= MAX_RATIO
    figure("time, in the worst cell", f"<= {MAX_RATIO} times", str(ratio), ok=is_fast)


if __name__ == "__main__":
    run_benchmark(main)
