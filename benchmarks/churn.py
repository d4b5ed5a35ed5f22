"""Fifty seeds of a 100-node DHT under churn, which must not lose any value.

Run as ``python -m benchmarks.churn``; prints JSON lines. Each seed is two minutes of
virtual time: in the first, nodes are killed and restarted while others store values;
after the second, each value must be found. Seeds run on two cores.
"""

import os
import time
from typing import Any

from benchmarks.report import figure, line, run_benchmark, timing
from p2pkit.harness import Chaos, Trial
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols import Kademlia

SEEDS = 50
NODES = 100


def stores(cluster: Any) -> Verdict:
    """Count how many of the stored values another node can retrieve."""
    puts = [one for one in cluster.history if (one.verb, one.outcome) == ("put", "ok")]
    alive = [one.index for one in cluster.run.records if one.state == "alive"]
    gets = [
        (alive[number % len(alive)], "get", (one.result,))
        for number, one in enumerate(puts)
    ]
    got = cluster.call_many(gets, return_errors=True)
    found = sum(one.args[0] == value for one, value in zip(puts, got, strict=True))
    return Verdict("what was put is found", found, len(puts))


TRIAL = Trial(
    Kademlia,
    {"put": lambda rng: rng.randbytes(8)},
    [stores],
    nodes=NODES,
    rate_hz=1.0,
    lasts_s=60.0,
    chaos=Chaos(kill=100, lasts_s=30.0, at_once=20),
)


def main() -> None:
    """Print the wall time, and the CPU time, which depends less on other load."""
    began_s = time.perf_counter()
    found = TRIAL.seeds(SEEDS, processes=2)
    took_s, cpu_s = time.perf_counter() - began_s, sum(os.times()[:4])
    line({"what": f"{NODES} nodes under churn", "cpu_s": cpu_s})
    name = f"{SEEDS} seeds of {NODES} nodes under churn"
    timing(f"{name}, two cores", f"{took_s:.0f} s")
    ok = not found.failed and not found.is_cut_short
    figure(name, "all hold", repr(found), ok=ok)


if __name__ == "__main__":
    run_benchmark(main)
