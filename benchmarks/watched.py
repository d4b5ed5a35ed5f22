"""Overhead of watching a cluster: ping throughput with and without a frame feed.

Run as ``python -m benchmarks.watched``. The feed is opened and closed repeatedly on the
same cluster, so both cases are measured under the same machine load. Each round is
compared with the adjacent ones, and the median is reported.
"""

from __future__ import annotations

import operator
import statistics
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from benchmarks.echo import Echo
from benchmarks.report import line, run_benchmark, timing
from p2pkit import Cluster

NODES = 100
PROCESSES = 2
ROUNDS = 20
ROUND_S = 0.5
SETTLE_S = 0.2


class TimedEcho(Echo):
    """An `Echo` that also reports the CPU time of its process."""

    def cpu_s(self) -> float:
        """Return the processor time of this process so far, in seconds."""
        return time.process_time()


class Rate(NamedTuple):
    """Messages received by all nodes per second of wall time and of host CPU time."""

    wall: float
    cpu: float


def read_counters(cluster: Cluster) -> tuple[int, float, float]:
    """Return the messages received so far, the wall time, and the hosts' CPU time."""
    messages = sum(one.messages for one in cluster.counters.received.values())
    cpu_s = sum(cluster[host].cpu_s() for host in range(PROCESSES))
    return messages, time.monotonic(), cpu_s


def rate(cluster: Cluster) -> Rate:
    """Return the rates of one round."""
    cluster.advance(SETTLE_S)
    before = read_counters(cluster)
    cluster.advance(ROUND_S)
    messages, wall_s, cpu_s = map(operator.sub, read_counters(cluster), before)
    return Rate(messages / wall_s, messages / cpu_s)


@contextmanager
def feed(cluster: Cluster) -> Iterator[None]:
    """Read a feed in a thread, as a view does."""
    with cluster.frames() as frames:
        reader = threading.Thread(target=deque, args=[frames, 0], daemon=True)
        reader.start()
        yield
    reader.join()


def main() -> None:
    """Print the rate of each round and the overhead of watching."""
    off, on = [], []
    with Cluster(TimedEcho, NODES, PROCESSES, seed=7, progress="none") as cluster:
        addresses = cluster.addresses
        for node, after in zip(cluster, addresses[1:] + addresses[:1], strict=True):
            node.ask(after)
        off.append(rate(cluster))
        for _ in range(ROUNDS):
            with feed(cluster):
                on.append(rate(cluster))
            off.append(rate(cluster))
    for kind, label in (("wall", "throughput"), ("cpu", "messages a host CPU second")):
        report(label, [getattr(x, kind) for x in off], [getattr(x, kind) for x in on])


def report(what: str, off: list[float], on: list[float]) -> None:
    """Print the rates for one clock, and the overhead of watching."""
    shares = [1 - x / statistics.mean(off[i : i + 2]) for i, x in enumerate(on)]
    line({"what": what, "unit": "messages/s", "not watched": off, "watched": on})
    timing(f"watching costs of {what}", f"{statistics.median(shares):.1%}")


if __name__ == "__main__":
    run_benchmark(main)
