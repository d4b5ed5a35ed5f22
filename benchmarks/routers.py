"""A DHT of 300 nodes, two thirds behind NATs: correct lookups and relayed traffic.

Run as ``python -m benchmarks.routers [virtual | sockets]``.
"""

import sys
import time
from typing import Any

import msgspec

from benchmarks.report import figure, line, run_benchmark
from p2pkit.classroom.experiments.routers import dht
from p2pkit.cluster.processes.namespaces import why_no_routers

NODES, LOOKUPS = 300, 1000
CARRIERS: dict[str, dict[str, Any]] = {
    "virtual": {"carrier": "virtual"},
    "sockets": {"network": "private", "processes": 2},
}
MIXES = ({"port-restricted": 2 / 3}, {"port-restricted": 1 / 2, "symmetric": 1 / 6})


def main() -> None:
    """Measure and report."""
    for carrier in sys.argv[1:] or CARRIERS:
        if carrier == "sockets" and (refused := why_no_routers()):
            line({"what": "routers on sockets", "refused": refused})
            continue
        for mix in MIXES:
            name, began_s = f"{' and '.join(mix)}, {carrier}", time.perf_counter()
            verdict, traffic = dht(NODES, mix, LOOKUPS, seed=7, **CARRIERS[carrier])
            assert traffic is not None
            took_s, sent = (
                time.perf_counter() - began_s,
                msgspec.to_builtins(traffic.sent),
            )
            line(
                {"what": name, "s": round(took_s), "relays": len(traffic.relays)} | sent
            )
            right = verdict.exact / verdict.total
            reached = f"{right:.1%}, with {traffic.relayed_share:.1%} of bytes relayed"
            figure(f"right lookups: {name}", ">= 99%", reached, ok=right >= 0.99)
    bare, _ = dht(NODES, MIXES[0], seed=7, carrier="virtual", traversal=False)
    line({"what": "without traversal, virtual", "right": bare.exact, "of": bare.total})


if __name__ == "__main__":
    run_benchmark(main)
