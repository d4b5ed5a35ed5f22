"""A sweep of 40 cells of one processor second each: two workers, and the cache."""

import tempfile
import time
from typing import Any

from benchmarks.report import at_most, run_benchmark, timing
from p2pkit.harness import sweep


def compute(seed: int, k: int) -> int:
    """Keep a processor busy for one second of its own time."""
    until_s = time.process_time() + 1.0
    while time.process_time() < until_s:
        sum(range(10_000))
    return seed * k


def measure(**options: Any) -> float:
    """Return the seconds that the sweep takes."""
    began_s = time.perf_counter()
    table = sweep(compute, {"k": range(4)}, 10, **options)
    assert list(table.result) == [seed * k for k in range(4) for seed in range(10)]
    return time.perf_counter() - began_s


def main() -> None:
    """Run the sweep with one worker, with two, and from the cache."""
    with tempfile.TemporaryDirectory() as folder:
        one_s, two_s = measure(workers=1), measure(workers=2, cache=folder)
        cached_s = measure(cache=folder)
    reached = f"{one_s / two_s:.2f} times ({one_s:.1f} s, {two_s:.1f} s)"
    timing("sweep on two cores against one", reached)
    at_most("sweep from its cache, of the time on one core", 0.1, cached_s / one_s)


if __name__ == "__main__":
    run_benchmark(main)
