"""Gossip among many nodes in virtual time: the start, a whole run, and their growth.

Run as ``python -m benchmarks.gossip_scale``; ``--large`` adds 100,000 nodes. Each
measurement has a process of its own, and counts CPU time and memory beyond its imports.
The comparison with SimPy needs ``pip install simpy``.
"""

import argparse
import resource
import statistics
import sys
from collections.abc import Callable, Generator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from random import Random
from time import process_time
from typing import Any, NamedTuple

from benchmarks.report import at_most, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.protocols import Rumor
from p2pkit.protocols.rumor import Learned

NODES, LARGE_NODES, RUNS = 10_000, 100_000, 3
ROUND_S, LATENCY_S, K, RUN_S = 0.2, 0.01, 2, 20.0
"""The defaults of `Rumor` and of virtual time, and long enough for a rumor to end."""
MAX_MEMORY_GROWTH = 12  # for ten times the nodes; quadratic growth would give 100
MAX_TIME_GROWTH = 16  # wider, since times are noisy: runs of one version give 10 to 14


class Cost(NamedTuple):
    """What one run took, and how many nodes it reached."""

    time_s: float
    memory_mb: float
    nodes: int


def start(nodes: int, topology: str | None) -> int:
    """Start a cluster, and wait until it is ready."""
    with Cluster(Rumor, nodes, carrier="virtual", seed=7, topology=topology) as cluster:
        return len(cluster.wait_ready())


def spread(nodes: int) -> int:
    """Start a cluster and spread one rumor; return how many nodes it reached."""
    limit = 3 * nodes  # each node joins, learns and cools
    with Cluster(Rumor, nodes, carrier="virtual", seed=7, trace_limit=limit) as cluster:
        cluster.wait_ready()[0].publish(b"news")
        cluster.advance(RUN_S)
        return len(cluster.trace.of(Learned))


def spread_in_simpy(nodes: int) -> int:
    """Run the same protocol as a SimPy model, with an inbox and a process per node."""
    simpy = import_module("simpy")
    env, rng = simpy.Environment(), Random(7)
    inboxes = [simpy.Store(env) for _ in range(nodes)]
    learned_in: dict[int, int] = {}
    useless = [0] * nodes

    def deliver(to: int, message: tuple[str, int]) -> Generator[Any, Any]:
        yield env.timeout(LATENCY_S)
        inboxes[to].put(message)

    def gossip(me: int) -> Generator[Any, Any]:
        yield env.timeout(ROUND_S - env.now % ROUND_S)
        while useless[me] < K:
            peer = (me + rng.randrange(1, nodes)) % nodes
            env.process(deliver(peer, ("tell", me)))
            yield env.timeout(ROUND_S)

    def receive(me: int) -> Generator[Any, Any]:
        while True:
            kind, sender = yield inboxes[me].get()
            if kind != "tell":
                useless[me] = 0 if kind == "news" else useless[me] + 1
                continue
            number = int(env.now / ROUND_S)
            if me not in learned_in:
                learned_in[me] = number
                env.process(gossip(me))
            reply = "news" if learned_in[me] == number else "known"
            env.process(deliver(sender, (reply, me)))

    for node in range(nodes):
        env.process(receive(node))
    learned_in[0] = 0
    env.process(gossip(0))
    env.run(until=RUN_S)
    return len(learned_in)


def _peak_mb() -> float:
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return peak * (1 if sys.platform == "darwin" else 1024) / 1e6


def _cost(run: Callable[[int], int], nodes: int) -> Cost:
    run(2)  # loads the modules
    before_mb, began_s = _peak_mb(), process_time()
    reached = run(nodes)
    return Cost(process_time() - began_s, _peak_mb() - before_mb, reached)


def measure(name: str, run: Callable[[int], int], nodes: int) -> Cost:
    """Measure one run in a fresh process, and print its cost."""
    with ProcessPoolExecutor(1) as pool:
        cost = pool.submit(_cost, run, nodes).result()
    line({"measured": f"{name}, {nodes:,} nodes", **cost._asdict()})
    return cost


def main() -> None:
    """Measure in alternation, and print the ratios of the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--large", action="store_true", help="add 100,000 nodes")
    is_large = parser.parse_args().large
    runs: dict[str, Callable[[int], int]] = {
        "start": partial(start, topology=None),
        "start of a ring": partial(start, topology="ring"),
        "rumor": spread,
    }
    if find_spec("simpy"):
        runs["SimPy"] = spread_in_simpy
    else:
        line({"left out": "SimPy, which is not installed"})
    costs: dict[str, list[Cost]] = {name: [] for name in runs}
    for _ in range(RUNS):
        for name, run in runs.items():
            costs[name].append(measure(name, run, NODES))
    time_s = {name: statistics.median(x.time_s for x in costs[name]) for name in runs}
    ratio = time_s["start"] / time_s["start of a ring"]
    at_most("start of 10,000 nodes, against a ring", 2, ratio)  # n² edges or n
    if "SimPy" in runs:
        ratio = time_s["rumor"] / time_s["SimPy"]
        timing("a rumor among 10,000 nodes, against SimPy", f"{ratio:.2f} x")
    if is_large:
        large = measure("rumor", spread, LARGE_NODES)
        what = "a rumor among 100,000 nodes, against 10,000"
        at_most(f"{what}: time", MAX_TIME_GROWTH, large.time_s / time_s["rumor"])
        memory_growth = large.memory_mb / costs["rumor"][0].memory_mb
        at_most(f"{what}: memory", MAX_MEMORY_GROWTH, memory_growth)


if __name__ == "__main__":
    run_benchmark(main)
