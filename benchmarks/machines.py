"""A DHT across the machines of a rack: lookups, a killed worker, and cleanup."""

import argparse
import random
import time

import psutil

from benchmarks.report import figure, run_benchmark, timing
from p2pkit.cluster.machines.rack import SCHEDULER, Rack
from p2pkit.cluster.processes.private import enter_private_network


def measure(rack: Rack, nodes: int, lookups: int) -> None:
    """Measure one cluster and print the results."""
    # Imported late: numpy starts threads, which prevent entering a private network.
    from p2pkit import Cluster, DaskLauncher
    from p2pkit.protocols import Kademlia

    rng, launcher = random.Random(7), DaskLauncher(SCHEDULER)
    with Cluster(
        Kademlia, nodes, seed=7, launcher=launcher, cluster_timeout_s=300
    ) as cluster:
        joined = sum(one.joined for one in cluster.run.records)
        reached = f"{joined} in {cluster.now():.1f} s"
        figure("nodes joined", str(nodes), reached, ok=joined == nodes)

        ids = [one.id for one in cluster.wait_ready()]
        pairs = [rng.sample(range(nodes), 2) for _ in range(lookups)]
        began_s = time.monotonic()
        found = cluster.call_many((a, "lookup", (ids[b],)) for a, b in pairs)
        right = sum(
            one[0].id == ids[b] for one, (_, b) in zip(found, pairs, strict=True)
        )
        reached = f"{right} in {time.monotonic() - began_s:.1f} s"
        figure("lookups right", str(lookups), reached, ok=right == lookups)

        workers = [psutil.Process(one.pid) for one in rack.workers.values()]
        started = [one for each in workers for one in each.children(recursive=True)]
        spared = {one.name for one in cluster if one.address[0] != rack.ips[0]}
        began_s = time.monotonic()
        rack.workers[0].kill()
        cluster.wait_until(
            lambda _: (
                spared
                == {
                    name
                    for name, state in cluster.graph().nodes("state")
                    if state == "alive"
                }
            )
        )
        took_s = time.monotonic() - began_s
        timing("killed worker on the graph", f"{took_s:.2f} s")

    running = [one for one in started if one.is_running() and one.status() != "zombie"]
    left = len(running) + len(list(rack.folder.rglob("p2pkit-*")))
    figure("processes and folders left", "0", str(left), ok=not left)


def main() -> None:
    """Build the rack, and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=4)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--lookups", type=int, default=1000)
    asked = parser.parse_args()
    enter_private_network()
    with Rack(asked.machines) as rack:
        measure(rack, asked.nodes, asked.lookups)


if __name__ == "__main__":
    run_benchmark(main)
