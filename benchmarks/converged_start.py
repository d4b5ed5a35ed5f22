"""The converged start of the four DHT classes: against joining, and at large sizes.

Run as ``python -m benchmarks.converged_start``; it takes about ten minutes and 5 GB.
Each run has its own process. Times are CPU time, from creating the cluster until
`wait_ready` returns. The experiment is such a start and one lookup for each node.
"""

from __future__ import annotations

import argparse
from concurrent.futures import ProcessPoolExecutor
from random import Random
from time import process_time

from benchmarks.report import figure, line, run_benchmark
from p2pkit import Cluster
from p2pkit.protocols import named

PROTOCOLS = ["kademlia", "chord", "textbook-kademlia", "textbook-chord"]
PARTS = ["joining", "growth", "experiment"]


def _run_s(protocol: str, nodes: int, converged: bool, lookups: int) -> float:
    kind = named(protocol)
    rng = Random(7)
    calls = [(one, "lookup", (rng.getrandbits(160),)) for one in range(lookups)]
    Cluster(kind, 2, carrier="virtual").wait_ready().close()  # imports what it needs
    began_s = process_time()
    with Cluster(kind, nodes, carrier="virtual", seed=7, converged=converged) as dht:
        dht.wait_ready().call_many(calls, in_flight=1000)
        return process_time() - began_s


def run_s(
    protocol: str, nodes: int, *, converged: bool = True, lookups: int = 0
) -> float:
    """Return the CPU time of one run, and print it."""
    with ProcessPoolExecutor(1) as pool:
        took_s = pool.submit(_run_s, protocol, nodes, converged, lookups).result()
    run = {"nodes": nodes, "converged": converged, "lookups": lookups}
    line({"bench": "converged_start", "protocol": protocol, **run, "cpu_s": took_s})
    return took_s


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--protocol", nargs="+", choices=PROTOCOLS, default=PROTOCOLS)
    parser.add_argument("--part", nargs="+", choices=PARTS, default=PARTS)
    asked = parser.parse_args()
    for protocol in asked.protocol:
        if "joining" in asked.part:
            ratio = run_s(protocol, 1000, converged=False) / run_s(protocol, 1000)
            name = f"{protocol}: 1,000 nodes, joining over a converged start"
            figure(name, "at least 20", f"{ratio:.1f}", ok=ratio >= 20)
        if "growth" in asked.part:
            ratio = run_s(protocol, 100_000) / run_s(protocol, 10_000)
            name = f"{protocol}: 100,000 nodes over 10,000"
            figure(name, "at most 15", f"{ratio:.1f}", ok=ratio <= 15)
        if "experiment" in asked.part:
            run_s(protocol, 10_000, lookups=10_000)


if __name__ == "__main__":
    run_benchmark(main)
