"""Cost of simulating Kademlia in virtual time, from 100 to 100,000 nodes.

Run as ``python -m benchmarks.scale``; for ``--nodes 100000``, add ``--converged``.
Each size runs in a separate process; times are CPU time. Gets run sequentially. The
nodes' first refresh is postponed, since its messages would count as those of the gets;
``--look-around-s 15`` includes it.
"""

import argparse
import resource
import sys
from concurrent.futures import ProcessPoolExecutor
from random import Random
from time import process_time
from typing import Any

from benchmarks.report import at_most, line, run_benchmark, table
from p2pkit import Cluster
from p2pkit.protocols import Kademlia

VALUES, GETS = 20, 200
GROWTH_LIMITS = ("a get", "get_ms", 2), ("a join's message", "join_us_a_message", 2)
"""From 1,000 to 10,000 nodes; work that visits every node would grow ten times."""


def measure(nodes: int, settings: dict[str, Any]) -> dict[str, float]:
    """Join `nodes` nodes, then put and get; return the measurements."""
    rng, began_s = Random(7), process_time()
    with Cluster(Kademlia, nodes, carrier="virtual", seed=7, **settings) as cluster:
        joined_s = process_time()
        to_join, counted_s = _sent(cluster), process_time()
        values = [rng.randbytes(64) for _ in range(VALUES)]
        puts = [(rng.randrange(nodes), "put", (value,)) for value in values]
        stored = list(zip(cluster.call_many(puts), values, strict=True))
        before, asked_s = _sent(cluster), process_time()
        right = sum(
            cluster[rng.randrange(nodes)].get(key) == value
            for key, value in rng.choices(stored, k=GETS)
        )
        gets_s = process_time() - asked_s
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return {
            "join_s": joined_s - began_s,
            "join_us_a_message": 1e6 * (joined_s - began_s) / max(1, to_join),
            "messages_a_join": to_join / nodes,
            "get_ms": 1000 * gets_s / GETS,
            "messages_a_get": (_sent(cluster) - before) / GETS,
            "share_right": right / GETS,
            "counters_ms": 1000 * (counted_s - joined_s),
            "peak_gb": peak * (1 if sys.platform == "darwin" else 1024) / 1e9,
        }


def _sent(cluster: Cluster) -> int:
    return sum(one.messages for one in cluster.counters.sent.values())


def report_targets(found: dict[int, dict[str, float]]) -> None:
    """Print each target and the measured result."""
    at_most("gets that failed", 0, max(1 - n["share_right"] for n in found.values()))
    if {1000, 10_000} <= found.keys():
        for what, key, most in GROWTH_LIMITS:
            ratio = found[10_000][key] / found[1000][key]
            at_most(f"{what}, 10,000 nodes over 1,000", most, ratio)
    if 100_000 in found:
        at_most("100,000 nodes joined, GB", 5, found[100_000]["peak_gb"])


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[100, 1000, 10_000])
    parser.add_argument("--look-around-s", type=float, default=900.0)
    parser.add_argument("--converged", action="store_true", help="do not join")
    settings = vars(parser.parse_args())
    found = {}
    for nodes in settings.pop("nodes"):
        with ProcessPoolExecutor(1) as pool:
            found[nodes] = pool.submit(measure, nodes, settings).result()
        line({"bench": "scale", "nodes": nodes, **found[nodes]})
    rows = [
        [key, *(f"{numbers[key]:.4g}" for numbers in found.values())]
        for key in next(iter(found.values()))
    ]
    table("Kademlia in virtual time", ["nodes", *(f"{n:,}" for n in found)], rows)
    report_targets(found)


if __name__ == "__main__":
    run_benchmark(main)
