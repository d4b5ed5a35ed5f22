"""Block propagation through a large overlay in virtual time."""

import argparse
import time

from benchmarks.report import figure, run_benchmark, timing
from p2pkit.core import topologies
from p2pkit.core.driver import infrequent_gc, seeded
from p2pkit.systems.bitcoin.experiments import Regtest


def main() -> None:
    """Have random nodes mine blocks, one at a time or all in one burst."""
    parser = argparse.ArgumentParser(prog="benchmarks.chain", description=__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--blocks", type=int, default=1000)
    parser.add_argument("--peers", type=int, default=6, help="a Cluster has 6 too")
    parser.add_argument("--at-once", action="store_true", help="one miner, one burst")
    given = parser.parse_args()
    began_s, net, rng = time.process_time(), Regtest(), seeded(7, "miners")
    with infrequent_gc():
        nodes = net.overlay(
            given.nodes, topologies.regular(given.nodes, given.peers, 7)
        )
        for count in [given.blocks] if given.at_once else [1] * given.blocks:
            rng.choice(nodes).mine(count)
            net.advance(600)
    took_s, tips = time.process_time() - began_s, {one.tip() for one in nodes}
    received = sum(
        x.messages for one in net.sim.nodes.values() for x in one.received.values()
    )
    timing(
        f"{given.nodes:,} nodes with {given.peers} peers relay {given.blocks:,} blocks",
        f"{took_s:.1f} s of processor time, {received:,} messages",
    )
    heights = [one.height for one in tips]
    target = [given.blocks]
    figure(
        "heights of the nodes' tips", str(target), str(heights), ok=heights == target
    )


if __name__ == "__main__":
    run_benchmark(main)
