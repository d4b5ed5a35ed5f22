"""What it costs to follow a call, beside another checkout.

``python -m benchmarks.call_cost --beside CHECKOUT``. The checkouts take turns, and each
figure is the ratio of their medians.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from contextlib import redirect_stdout
from pathlib import Path

from benchmarks import report
from p2pkit import Cluster, measure_cost, watch
from p2pkit.core import Address, Message, MsgpackCodec, Protocol
from p2pkit.protocols import Kademlia

TURNS = 3
MESSAGES = 2_000
CALLS = 2_000
MAX_GROWTH = 12


class Ball(Message, frozen=True):
    """Equal to all others, which is the worst case for matching."""


class Rally(Protocol):
    """Keeps some balls in the air until its strokes are used up."""

    codec = MsgpackCodec(Ball)
    strokes = 0

    def allow(self, strokes: int) -> None:
        """Set how many balls this node returns."""
        self.strokes = strokes

    def serve(self) -> None:
        """Send the first balls."""
        for _ in range(20):
            self.ctx.send(self.contacts[0], Ball())

    def receive(self, sender: Address, message: Ball) -> None:
        """Return a ball."""
        if self.strokes:
            self.strokes -= 1
            self.ctx.send(sender, message)


def _rally_s(messages: int) -> float:
    """Return this process's processor time for measuring and drawing a rally."""
    with Cluster(Rally, 2, 2).wait_ready() as cluster:
        for node in cluster:
            node.allow(messages // 2)
        view = watch(cluster, where="still", show=False)
        began_s = time.process_time()
        with measure_cost(cluster):
            cluster[0].serve()
        view.still().svg()
        return time.process_time() - began_s


def _watched_loop_s(cluster: Cluster, key: int) -> float:
    with watch(cluster, where="browser", show=False):
        began_s = time.perf_counter()
        for number in range(CALLS):
            cluster[number % len(cluster)].get(key)
        return time.perf_counter() - began_s


def measure() -> dict[str, float]:
    """Return the seconds of each case, in this process."""
    _rally_s(10)  # for the imports
    seconds = {"small": _rally_s(MESSAGES), "large": _rally_s(10 * MESSAGES)}
    with Cluster(Kademlia, 32, 4, k=3, seed=7).wait_ready() as cluster:
        key = cluster[3].put(b"hello")
        began_s = time.perf_counter()
        with measure_cost(cluster):
            cluster[9].get(key)
        seconds["get"] = time.perf_counter() - began_s
        seconds["watched"] = _watched_loop_s(cluster, key)
    with Cluster(Kademlia, 32, k=3, seed=7, carrier="virtual").wait_ready() as cluster:
        seconds["virtual"] = _watched_loop_s(cluster, cluster[3].put(b"hello"))
    return seconds


def _measure_in(checkout: Path) -> dict[str, float]:
    command = [sys.executable, "-P", __file__]
    environment = os.environ | {"PYTHONPATH": str(checkout.resolve())}
    output = subprocess.check_output(command, cwd=checkout, env=environment)
    seconds: dict[str, float] = json.loads(output)
    report.line({"checkout": str(checkout), **seconds})
    return seconds


def main(beside: Path) -> None:
    """Measure both checkouts, and report the ratios."""
    checkouts = Path(__file__).parent.parent, beside
    turns = [list(map(_measure_in, checkouts)) for _ in range(TURNS)]
    ours, theirs = (
        {case: statistics.median(run[case] for run in runs) for case in runs[0]}
        for runs in zip(*turns, strict=True)
    )
    cases = {
        "get": "measuring the README's get",
        "watched": "a watched loop on sockets",
        "virtual": "a watched loop in virtual time",
    }
    for case, name in cases.items():
        report.no_worse(name, ours[case] / theirs[case])
    growth = ours["large"] / ours["small"]
    target = f"at most {MAX_GROWTH} times"
    ok = growth <= MAX_GROWTH
    report.figure("ten times the messages", target, f"{growth:.2f}", ok=ok)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", type=Path, help="another checkout")
    arguments = parser.parse_args()
    if arguments.beside:
        report.run_benchmark(lambda: main(arguments.beside))
    else:
        with redirect_stdout(sys.stderr):
            measured = measure()
        report.line(measured)
