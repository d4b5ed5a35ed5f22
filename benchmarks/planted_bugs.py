"""Processor time until a search without bounds finds a planted bug.

Run as ``python -m benchmarks.planted_bugs``; prints JSON lines. A bug that is not found
within the default minute counts as infinitely slow.
"""

import statistics
import time
from math import inf

from benchmarks.report import figure, line, run_benchmark, timing
from tests.harness.exhaustive import classics


def main() -> None:
    """Search for each bug in Paxos, ABD and two-phase commit."""
    times_s = []
    for protocol, bug in classics.PLANTED:
        began_s = time.process_time()
        outcome = classics.trial(protocol, bug).explore().outcome
        took_s = time.process_time() - began_s
        name = f"{protocol.__name__} {bug}"
        line({"bug": name, "outcome": outcome, "seconds": took_s})
        times_s.append(took_s if outcome == "violated" else inf)
    median_s = statistics.median(times_s)
    timing("median time to a bug", f"{median_s:.1f} s")
    found_count = len(times_s) - times_s.count(inf)
    reached = f"{found_count} of {len(times_s)}"
    figure("planted bugs found", "more than half", reached, ok=median_s < inf)


if __name__ == "__main__":
    run_benchmark(main)
