"""Overhead of watching a cluster: ping throughput with and without a frame feed.

Run as ``python -m benchmarks.watched``. The feed is opened and closed repeatedly on the
same cluster, so both cases are measured under the same machine load. Each round is
compared with the adjacent ones, and the median is reported. The feeds must report the
nodes and their messages, since an empty feed would cost nothing.
"""

import operator
import statistics
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from benchmarks.echo import Echo
from benchmarks.report import at_most, line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.observe.frames import Frame

NODES = 100
PROCESSES = 2
ROUNDS = 20
ROUND_S = 0.5
SETTLE_S = 0.2
MAX_COUNT_ERROR = 0.1
"""A feed misses the messages of its last tick, which are about 3% of a round's."""


class TimedEcho(Echo):
    """An `Echo` that also reports the CPU time of its process."""

    def cpu_s(self) -> float:
        """Return the processor time of this process so far, in seconds."""
        return time.process_time()


class Rate(NamedTuple):
    """Messages received by all nodes per second of wall time and of host CPU time."""

    wall: float
    cpu: float


class Coverage(NamedTuple):
    """The nodes and messages that a feed reported, and the messages sent meanwhile."""

    nodes: int
    reported: int
    sent: int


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
def feed(cluster: Cluster) -> Iterator[list[Frame]]:
    """Read a feed in a thread, as a view does; yield the list of its frames."""
    received: list[Frame] = []
    with cluster.frames() as frames:
        reader = threading.Thread(target=received.extend, args=[frames], daemon=True)
        reader.start()
        yield received
    reader.join()


def messages_sent(cluster: Cluster) -> int:
    """Return the messages that all nodes have sent so far."""
    return sum(tally.messages for tally in cluster.counters.sent.values())


def watched_round(cluster: Cluster) -> tuple[Rate, Coverage]:
    """Return the rates of one round with a feed, and what the feed reported."""
    sent_before = messages_sent(cluster)
    with feed(cluster) as frames:
        measured = rate(cluster)
    sent = messages_sent(cluster) - sent_before
    nodes = {node.name for frame in frames for node in frame.nodes}
    reported = sum(len(frame.marks) + frame.let_go for frame in frames)
    return measured, Coverage(len(nodes), reported, sent)


def judge(feeds: list[Coverage]) -> None:
    """Compare what the feeds reported with the cluster's size and counters."""
    wrong = sum(coverage.nodes != NODES for coverage in feeds)
    at_most("feeds with a wrong number of nodes", 0, wrong)
    reported = sum(coverage.reported for coverage in feeds)
    sent = sum(coverage.sent for coverage in feeds)
    error = abs(reported - sent) / sent
    at_most("relative error of the feeds' message count", MAX_COUNT_ERROR, error)


def main() -> None:
    """Print the rate of each round and the overhead of watching."""
    off, on, feeds = [], [], []
    with Cluster(TimedEcho, NODES, PROCESSES, seed=7, progress="none") as cluster:
        addresses = cluster.addresses
        for node, after in zip(cluster, addresses[1:] + addresses[:1], strict=True):
            node.ask(after)
        off.append(rate(cluster))
        for _ in range(ROUNDS):
            measured, coverage = watched_round(cluster)
            on.append(measured)
            feeds.append(coverage)
            off.append(rate(cluster))
    for kind, label in (("wall", "throughput"), ("cpu", "messages a host CPU second")):
        report(label, [getattr(x, kind) for x in off], [getattr(x, kind) for x in on])
    judge(feeds)


def report(what: str, off: list[float], on: list[float]) -> None:
    """Print the rates for one clock, and the overhead of watching."""
    shares = [1 - x / statistics.mean(off[i : i + 2]) for i, x in enumerate(on)]
    line({"what": what, "unit": "messages/s", "not watched": off, "watched": on})
    timing(f"watching costs of {what}", f"{statistics.median(shares):.1%}")


if __name__ == "__main__":
    run_benchmark(main)
