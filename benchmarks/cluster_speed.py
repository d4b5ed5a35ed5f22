"""DHT gets a second through `Cluster`, beside our bare nodes and libtorrent.

Each row lives in a process of its own. All stay up and take turns in short slices, so
a ratio is the median over pairs of slices that met the same load. Every value is
checked. Our nodes run in two processes or in ``virtual`` time, with 16 gets in flight,
or one in a ``loop``. The memory of a get is the growth of the caller's process after
its first slice, divided by the gets.

``watched`` has a live view, whose messages this process reads in place of a browser.
``captured`` leaves out the time to start and end the capture. ``--beside`` adds the
cluster of another checkout, such as the last release.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from http.client import HTTPResponse, IncompleteRead
from pathlib import Path
from statistics import median
from threading import Thread
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psutil

from benchmarks import report
from benchmarks.dht_systems import SYSTEMS, Answer, Get
from benchmarks.loopback import enter_own_loopback
from benchmarks.report import figure, line, table
from p2pkit import Cluster, watch
from p2pkit.protocols import Kademlia

VALUES = 64
GETS = 1000
SERIAL_GETS = 400
IN_FLIGHT = 16
PAUSE_S = 0.2
"""Time after a slice, in which a view sends its last frames."""

ROWS = {
    "libtorrent": ("libtorrent", IN_FLIGHT),
    "bare nodes": ("ours_in_two", IN_FLIGHT),
    "call_many": ("cluster", IN_FLIGHT),
    "watched": ("watched", IN_FLIGHT),
    "captured": ("captured", IN_FLIGHT),
    "other call_many": ("other", IN_FLIGHT),
    "libtorrent loop": ("libtorrent", 1),
    "loop": ("cluster", 1),
    "other loop": ("other", 1),
    "watched loop": ("watched", 1),
    "virtual loop": ("virtual", 1),
    "watched virtual loop": ("watched virtual", 1),
}
"""The system of each row, and its gets in flight."""

TARGETS = (
    ("watched", "call_many", 0.85),
    ("watched loop", "loop", 0.85),
    ("watched virtual loop", "virtual loop", 0.6),
)
"""A row, its baseline, and the least ratio of their rates."""

Slices = dict[str, list[dict[str, float]]]


class ClusterDht:
    """A `Cluster` with the methods of the adapters in `dht_systems`."""

    def __init__(self, is_virtual: bool) -> None:
        self._options: Any = {"carrier": "virtual"} if is_virtual else {"processes": 2}

    def up(self, nodes: int) -> None:
        """Start the nodes, and wait until their routing tables are complete."""
        self.cluster = Cluster(Kademlia, nodes, seed=1, **self._options).wait_ready()

    def put(self, node: int, value: bytes) -> Any:
        """Store `value` from `node`; return its key."""
        return self.cluster[node].put(value)

    def gets(self, work: list[Get], in_flight: int) -> list[Answer]:
        """Do every get of `work`, without timing each."""
        if in_flight == 1:
            values = [self.cluster[node].get(key) for node, key in work]
        else:
            calls = [(node, "get", (key,)) for node, key in work]
            values = self.cluster.call_many(calls, in_flight)
        return [(number, 0.0, value) for number, value in enumerate(values)]


def family() -> list[psutil.Process]:
    """Return this process and its descendants."""
    own = psutil.Process()
    return [own, *own.children(recursive=True)]


def processor_s() -> float:
    """Return the processor time of this process and its descendants."""
    times = [process.cpu_times() for process in family()]
    return sum(spent.user + spent.system for spent in times)


def measure(
    dht: Any, work: list[Get], stored: dict[Any, bytes], in_flight: int
) -> dict[str, float]:
    """Time one slice; only right answers count toward its rate."""
    spent_s = processor_s()
    began_s = time.perf_counter()
    answers = dht.gets(work, in_flight)
    took_s = time.perf_counter() - began_s
    expected = [stored[key] for _, key in work]
    right = sum(value == expected[number] for number, _, value in answers)
    return {
        "gets_per_s": right / took_s,
        "wrong": len(work) - right,
        "processor_ms": 1000 * (processor_s() - spent_s) / len(work),
        "gets": len(work),
        "caller_bytes": psutil.Process().memory_info().rss,
        "mb": sum(process.memory_full_info().pss for process in family()) / 1e6,
    }


def serve(system: str, nodes: int) -> None:
    """Start a system; each line of input gives the gets in flight for one slice."""
    if system in SYSTEMS:
        enter_own_loopback()  # their ports are fixed
    dht = SYSTEMS[system]() if system in SYSTEMS else ClusterDht("virtual" in system)
    dht.up(nodes)
    rng = random.Random(1)
    values = [rng.randbytes(64) for _ in range(VALUES)]
    stored = {dht.put(rng.randrange(nodes), value): value for value in values}
    keys = list(stored)
    url = ""
    if "watched" in system:
        view = watch(dht.cluster, where="browser", show=False)
        url = view.url
    line({"url": url})
    for in_flight in map(int, sys.stdin):
        count = GETS if in_flight > 1 else SERIAL_GETS
        work = [(rng.randrange(nodes), rng.choice(keys)) for _ in range(count)]
        with dht.cluster.capture() if system == "captured" else nullcontext():
            measured = measure(dht, work, stored, in_flight)
        line(measured)
    if system == "libtorrent":
        os._exit(0)  # it takes seconds to shut down


def read_result(child: subprocess.Popen[str]) -> Any:
    """Return the next JSON line of a system's process."""
    assert child.stdout is not None
    for text in child.stdout:
        if text.startswith("{"):
            return json.loads(text)
    sys.exit(f"{child.args!r} ended with status {child.wait()}")


def drain(events: HTTPResponse) -> None:
    """Read a view's messages until its process ends."""
    with events, suppress(IncompleteRead):
        while events.read1():
            pass


@contextmanager
def started(system: str, nodes: int, checkout: Path) -> Iterator[subprocess.Popen[str]]:
    """Run a system with the code of `checkout`; yield its process once it is ready."""
    command = [sys.executable, "-P", __file__, f"--child={system}", f"--nodes={nodes}"]
    env = os.environ | {"PYTHONPATH": str(checkout)}
    pipe = subprocess.PIPE
    child = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, env=env)
    with child:
        if url := read_result(child)["url"]:
            events = build_opener(ProxyHandler({})).open(url.replace("/?", "/events?"))
            Thread(target=drain, args=[events], daemon=True).start()
        yield child


def compare(rows: list[str], nodes: int, rounds: int, other: Path) -> Slices:
    """Return the slices of each row."""
    slices: Slices = {row: [] for row in rows}
    children = {}
    with ExitStack() as stack:
        for row in rows:
            system, _ = ROWS[row]
            checkout = other if system == "other" else Path(__file__).parents[1]
            children[row] = stack.enter_context(started(system, nodes, checkout))
        for row in rows * rounds:
            _, in_flight = ROWS[row]
            print(in_flight, file=children[row].stdin, flush=True)
            slices[row].append(read_result(children[row]))
            time.sleep(PAUSE_S)
    return slices


def ratio(slices: Slices, row: str, baseline: str) -> float:
    """Return the median ratio of two rows' rates."""
    pairs = zip(slices[row], slices[baseline], strict=True)
    return median(ours["gets_per_s"] / theirs["gets_per_s"] for ours, theirs in pairs)


def bytes_per_get(parts: list[dict[str, float]]) -> float:
    """Return the growth of the caller's process for each get after the first slice."""
    grown_bytes = parts[-1]["caller_bytes"] - parts[0]["caller_bytes"]
    return grown_bytes / sum(part["gets"] for part in parts[1:])


def share(slices: Slices, row: str, system: str) -> str:
    """Return a row's ratio to the row of `system` with as many gets in flight."""
    _, in_flight = ROWS[row]
    for baseline in slices:
        if ROWS[baseline] == (system, in_flight):
            return f"{ratio(slices, row, baseline):.2f}"
    return ""


def show(slices: Slices, nodes: int) -> None:
    """Print the table for one size, and whether the targets are met."""
    cells = [
        [
            row,
            f"{median(part['gets_per_s'] for part in parts):,.0f}",
            share(slices, row, "libtorrent"),
            share(slices, row, "ours_in_two"),
            f"{median(part['processor_ms'] for part in parts):.2f}",
            f"{bytes_per_get(parts):,.0f}",
            f"{parts[-1]['mb']:.0f}",
            f"{sum(part['wrong'] for part in parts)}",
        ]
        for row, parts in slices.items()
    ]
    shares = ["of libtorrent", "of bare nodes"]
    costs = ["processor ms a get", "bytes a get", "MB at the end"]
    table(f"{nodes} nodes", ["", "gets/s", *shares, *costs, "wrong"], cells)
    for row, baseline, least in TARGETS:
        if row in slices and baseline in slices:
            reached = ratio(slices, row, baseline)
            name = f"{row} beside {baseline}, {nodes} nodes"
            figure(name, f"at least {least} x", f"{reached:.2f} x", ok=reached >= least)
    for row in slices:
        if baseline_parts := slices.get(f"other {row}"):
            reached = bytes_per_get(slices[row]) / max(bytes_per_get(baseline_parts), 1)
            report.no_worse(f"memory a get of {row}, {nodes} nodes", reached)
            slowdown = ratio(slices, f"other {row}", row)
            report.no_worse(f"time a get of {row}, {nodes} nodes", slowdown)


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[64, 256])
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--rows", nargs="+", default=list(ROWS), choices=ROWS)
    parser.add_argument("--beside", type=Path, metavar="CHECKOUT")
    parser.add_argument("--child", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.child:
        serve(given.child, given.nodes[0])
        return
    if given.beside and not (given.beside / "p2pkit").is_dir():
        parser.error(f"{given.beside} has no folder p2pkit: name a checkout's root")
    if given.rounds < 2:
        parser.error(f"memory is measured from 2 rounds on, not {given.rounds}")
    rows = [row for row in given.rows if given.beside or ROWS[row][0] != "other"]
    for nodes in given.nodes:
        show(compare(rows, nodes, given.rounds, given.beside), nodes)


if __name__ == "__main__":
    if any(word.startswith("--child") for word in sys.argv):
        main()  # perhaps in a checkout that has no `run_benchmark`
    else:
        report.run_benchmark(main)
