"""How long `wait_ready` takes on sockets after kills, restarts and a partition."""

import argparse
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from random import Random
from typing import Any

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit import Cluster, check
from p2pkit.cluster.options import DEFAULT_TIMEOUT_S
from p2pkit.core import ClusterError, RequestTimeout
from p2pkit.protocols import PROTOCOLS
from p2pkit.textbook import Flooding

NODES = 32
KILLS = 7


def store(cluster: Cluster) -> bool:
    """Return whether one node gets a new value that another has put."""
    first, *_, last = cluster.alive
    value = str(cluster.now()).encode()
    return bool(last.get(first.put(value)) == value)


def spread(cluster: Cluster) -> bool:
    """Return whether a new rumor reaches another node."""
    first, *others = cluster.alive
    rumor = first.publish(str(cluster.now()).encode())
    with suppress(RequestTimeout):
        cluster.wait_until(lambda _: any(node.knows(rumor) for node in others))
    return any(node.knows(rumor) for node in others)


def search(cluster: Cluster) -> bool:
    """Return whether a node finds a file that the others share."""
    first, *others = cluster.alive
    for node in others:
        node.share("song.mp3", b"la la la")
    if cluster.protocol_class is Flooding:  # it waits for all of `wait_s`
        return bool(first.search("song", wait_s=1.0))
    return bool(first.search("song"))


OPERATIONS = {
    "textbook-kademlia": store,
    "textbook-chord": store,
    "textbook-rumor": spread,
    "textbook-flooding": search,
    "textbook-random-walk": search,
    "kademlia": store,
    "chord": store,
    "rumor": spread,
    "gnutella": search,
}


def disturb(cluster: Cluster, kills: int, partition_s: float) -> Iterator[str]:
    """Apply one fault after the other, and yield the name of each stage."""
    yield "start"
    nodes = range(len(cluster))
    victims = Random(cluster.seed).sample(nodes, kills)
    cluster.kill(victims)
    yield "kill"
    cluster.restart(victims)
    yield "restart"
    cluster.partition([nodes[::2], nodes[1::2]])
    cluster.advance(partition_s)
    cluster.heal()
    yield "heal"


def measure(cluster: Cluster, name: str) -> dict[str, Any]:
    """Time `wait_ready`; if it gives up, see whether the overlay recovers after all."""
    began_s = cluster.now()
    try:
        cluster.wait_ready()
    except ClusterError as error:
        took_s = cluster.now() - began_s
        cluster.advance(max(0.0, DEFAULT_TIMEOUT_S["real"] - took_s))
        is_right = not check.converged(cluster)
        return {"took_s": round(took_s, 1), "ok": is_right, "error": str(error)}
    took_s = cluster.now() - began_s
    return {"took_s": round(took_s, 1), "ok": OPERATIONS[name](cluster)}


def main() -> None:
    """Print each wait, and the longest as a share of the default timeout."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--protocols", nargs="+", default=OPERATIONS, choices=OPERATIONS
    )
    parser.add_argument("--seeds", nargs="+", type=int, default=[7])
    parser.add_argument("--partition-s", type=float, default=30.0)
    asked = parser.parse_args()
    waits = []
    for name, seed in product(asked.protocols, asked.seeds):
        with Cluster(PROTOCOLS[name], NODES, processes=4, seed=seed) as cluster:
            for stage in disturb(cluster, KILLS, asked.partition_s):
                waits.append(measure(cluster, name))
                line({"protocol": name, "seed": seed, "stage": stage, **waits[-1]})
    share = max(wait["took_s"] for wait in waits) / DEFAULT_TIMEOUT_S["real"]
    timing("longest wait_ready / timeout", f"{share:.2f}")
    wrong = sum(not wait["ok"] for wait in waits)
    figure("wrong results of wait_ready", "0", f"{wrong} of {len(waits)}", ok=not wrong)


if __name__ == "__main__":
    run_benchmark(main)
