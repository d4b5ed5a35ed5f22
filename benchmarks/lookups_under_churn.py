"""Kademlia's lookup latency and success rate under churn, in virtual time.

128 nodes have exponential sessions of one hour on average and are offline for ten
minutes between them. One-way delays are log-normal with a median of 70 ms. After an
hour, a random node looks up a random key every ten seconds. A lookup is *correct* if
its first result is the closest live node, and *exact* if it returns all k closest; a
node that joins or leaves during the lookup may be included or not. The baseline has
fixed timers and the same seeds.
"""

import argparse
import random
from statistics import fmean, median, quantiles
from typing import Any

from benchmarks.report import figure, line, run_benchmark
from p2pkit import Cluster
from p2pkit.core import P2PError
from p2pkit.faults import Churn, LogNormal, Memoryless
from p2pkit.protocols import Kademlia

NODES, LOOKUPS, INTERVAL_S, WARM_UP_S = 128, 200, 10.0, 3600.0
CHURN = Churn(session=Memoryless(mean_s=3600.0), downtime=Memoryless(mean_s=600.0))
MAX_MEDIAN_S = 1.5


def look_up(cluster: Cluster, rng: random.Random) -> tuple[float, bool, bool]:
    """Return the duration of one lookup, and whether it was correct and exact."""
    node, key = rng.choice(cluster.alive), rng.getrandbits(160)
    before, began_s = {one.id for one in cluster.alive}, cluster.now()
    try:
        found = [one.id for one in node.lookup(key)]
    except P2PError:
        return cluster.now() - began_s, False, False
    live = before & {one.id for one in cluster.alive} - {node.id}
    wanted = sorted(live | set(found), key=lambda one: one ^ key)[: Kademlia.Config().k]
    return cluster.now() - began_s, found[:1] == wanted[:1], found == wanted


def measure(seeds: int, loss: float, **settings: Any) -> dict[str, float]:
    """Run the lookups with each seed, and return the statistics of all of them."""
    rows = []
    for seed in range(seeds):
        rng = random.Random(f"{seed}/lookups")
        with Cluster(Kademlia, NODES, carrier="virtual", seed=seed, **settings) as net:
            net.wait_ready().link(latency=LogNormal(0.07, 0.5), loss=loss)
            with net.churn(CHURN):
                start_s = net.now() + WARM_UP_S
                for number in range(LOOKUPS):
                    net.advance(max(0.0, start_s + number * INTERVAL_S - net.now()))
                    rows.append(look_up(net, rng))
    took_s, correct, exact = zip(*rows, strict=True)
    times = {"median_s": median(took_s), "p90_s": quantiles(took_s, n=10)[-1]}
    return {**times, "correct": fmean(correct), "exact": fmean(exact)}


def main() -> None:
    """Measure with fixed and with measured timeouts, and print the targets."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--loss", type=float, default=0.0)
    given = parser.parse_args()
    fixed = measure(given.seeds, given.loss, min_timeout_s=Kademlia.Config().timeout_s)
    line({"bench": "lookups_under_churn", "timeouts": "fixed", **fixed})
    ours = measure(given.seeds, given.loss)
    line({"bench": "lookups_under_churn", "timeouts": "measured", **ours})
    target, ok = f"at most {MAX_MEDIAN_S:g} s", ours["median_s"] <= MAX_MEDIAN_S
    figure("median lookup under churn", target, f"{ours['median_s']:.2f} s", ok=ok)
    target, ok = f"at least {fixed['correct']:.1%}", ours["correct"] >= fixed["correct"]
    figure("correct lookups under churn", target, f"{ours['correct']:.1%}", ok=ok)


if __name__ == "__main__":
    run_benchmark(main)
