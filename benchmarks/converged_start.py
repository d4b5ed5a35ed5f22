"""The converged start of the four DHT classes: against joining, and at large sizes.

Run as ``python -m benchmarks.converged_start``; it takes about ten minutes and 5 GB.
Each run has its own process. Times are CPU time, from creating the cluster until
`wait_ready` returns. The experiment is such a start and one lookup for each node.
"""

import argparse
from concurrent.futures import ProcessPoolExecutor
from random import Random
from statistics import mean
from time import process_time
from typing import NamedTuple

from benchmarks.report import at_most, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.protocols import named

PROTOCOLS = ["kademlia", "chord", "textbook-kademlia", "textbook-chord"]
PARTS = ["joining", "growth", "experiment"]
MAX_GROWTH = 2.5  # of the time for a contact; a quadratic start would give 10


class Run(NamedTuple):
    """The time of a run, and the contacts of all its nodes, estimated from a sample."""

    cpu_s: float
    contacts: float


def _run(protocol: str, nodes: int, converged: bool, lookups: int) -> Run:
    kind = named(protocol)
    rng = Random(7)
    calls = [(one, "lookup", (rng.getrandbits(160),)) for one in range(lookups)]
    Cluster(kind, 2, carrier="virtual").wait_ready().close()  # imports what it needs
    began_s = process_time()
    with Cluster(kind, nodes, carrier="virtual", seed=7, converged=converged) as dht:
        dht.wait_ready().call_many(calls, in_flight=1000)
        cpu_s = process_time() - began_s
        sample = [len(dht[index].neighbors()) for index in range(100)]
    assert all(sample), "a node has no contacts"
    return Run(cpu_s, nodes * mean(sample))


def run(protocol: str, nodes: int, *, converged: bool = True, lookups: int = 0) -> Run:
    """Measure one run, and print it."""
    with ProcessPoolExecutor(1) as pool:
        result = pool.submit(_run, protocol, nodes, converged, lookups).result()
    case = {"nodes": nodes, "converged": converged, "lookups": lookups}
    line({"bench": "converged_start", "protocol": protocol, **case, **result._asdict()})
    return result


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--protocol", nargs="+", choices=PROTOCOLS, default=PROTOCOLS)
    parser.add_argument("--part", nargs="+", choices=PARTS, default=PARTS)
    asked = parser.parse_args()
    for protocol in asked.protocol:
        if "joining" in asked.part:
            joining_s = run(protocol, 1000, converged=False).cpu_s
            name = f"{protocol}: 1,000 nodes, joining over a converged start"
            timing(name, f"{joining_s / run(protocol, 1000).cpu_s:.1f} x")
        if "growth" in asked.part:
            small = run(protocol, 10_000)
            large = run(protocol, 100_000)
            ratio = (large.cpu_s / large.contacts) / (small.cpu_s / small.contacts)
            name = f"{protocol}: time for a contact, 100,000 nodes over 10,000"
            at_most(name, MAX_GROWTH, ratio)
        if "experiment" in asked.part:
            run(protocol, 10_000, lookups=10_000)


if __name__ == "__main__":
    run_benchmark(main)
