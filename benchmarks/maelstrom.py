"""Maelstrom nodes in real time: 25 processes, 100 requests a second, 100 ms of latency.

The nodes gossip over the grid every 50 ms. Processor time is that of the harness alone,
over the time of the run, so a share below 1 means that it keeps up.
"""

import sys
import tempfile
import time
from pathlib import Path

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit.harness.maelstrom import Options, run_test

NODES = Path(__file__).parents[1] / "tests" / "harness" / "maelstrom" / "nodes.py"


def main() -> None:
    """Run the broadcast workload for 20 s and print the results."""
    with tempfile.TemporaryDirectory() as store:
        options = Options(
            command=(sys.executable, str(NODES), "Gossip"),
            workload="broadcast",
            nodes=tuple(f"n{one}" for one in range(25)),
            time_limit_s=20,
            rate_hz=100,
            latency_s=0.1,
            recovery_s=3,
            store=Path(store),
        )
        began_s, used_s = time.monotonic(), time.process_time()
        result = run_test(options)
        share = (time.process_time() - used_s) / (time.monotonic() - began_s)
    found = result.statistics()
    line({"measured": "Maelstrom broadcast", **found})
    name = "Maelstrom, 25 nodes"
    holds = result.played.holds
    figure(f"{name}: history", "valid", "valid" if holds else "not valid", ok=holds)
    timing(f"{name}: rate", f"{result.rate_hz:.1f} requests/s")
    timing(f"{name}: longest lag", f"{result.max_lag_s:.3f} s")
    timing(f"{name}: cores for the harness", f"{share:.2f}")


if __name__ == "__main__":
    run_benchmark(main)
