"""The memory of one host process while its nodes are restarted again and again."""

from __future__ import annotations

import argparse

import psutil

from benchmarks.report import figure, line
from p2pkit import Cluster
from p2pkit.protocols import PROTOCOLS

NODES = 16


def main() -> None:
    """Print the memory after each quarter of the restarts; the first is a warm-up."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("protocol", nargs="?", default="kademlia", choices=PROTOCOLS)
    parser.add_argument("--restarts", type=int, default=4000)
    asked = parser.parse_args()
    quarter = asked.restarts // 4
    with Cluster(PROTOCOLS[asked.protocol], NODES, processes=1, seed=7) as cluster:
        _, host = psutil.Process().children(recursive=True)
        sizes = [host.memory_info().rss]
        for _ in range(4):
            for number in range(quarter):
                cluster.restart(number % NODES)
            sizes.append(host.memory_info().rss)
    line({"host_mb": [round(one / 1e6, 1) for one in sizes]})
    kept = (sizes[-1] - sizes[1]) / (3 * quarter)
    figure("bytes kept of a restart", "under 500", f"{kept:.0f}", ok=kept < 500)


if __name__ == "__main__":
    main()
