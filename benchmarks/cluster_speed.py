"""DHT gets a second through `Cluster`, beside our bare nodes and libtorrent.

Each row lives in a process of its own. All stay up and take turns in short slices, so
a ratio is the median over pairs of slices that met the same load. Every value is
checked. Our nodes run in two processes or in ``virtual`` time, with 16 gets in flight,
or one in a ``loop``.

``watched`` has a live view, whose messages this process reads in place of a browser.
``captured`` leaves out the time to start and end the capture. libtorrent runs in a
child of its row's process, which gets a whole slice at once; its memory includes both.
"""

import argparse
import json
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from http.client import IncompleteRead
from statistics import median
from threading import Thread
from typing import Any
from urllib.request import ProxyHandler, build_opener

import psutil

from benchmarks.dht_systems import SYSTEMS, Answer, Get
from benchmarks.loopback import enter_own_loopback
from benchmarks.report import at_most, line, run_benchmark, table, timing
from p2pkit import Cluster, watch
from p2pkit.protocols import Kademlia

VALUES = 64
IN_FLIGHT = 16
GETS = 4000
SERIAL_GETS = 2000
"""A view narrates the first calls after a pause, which would dominate a short slice."""

PAUSE_S = 0.2
"""Time after a slice, in which a view sends its last frames."""

ROWS = {
    "libtorrent": ("libtorrent", IN_FLIGHT),
    "bare nodes": ("ours_in_two", IN_FLIGHT),
    "call_many": ("cluster", IN_FLIGHT),
    "watched": ("watched", IN_FLIGHT),
    "captured": ("captured", IN_FLIGHT),
    "libtorrent loop": ("libtorrent", 1),
    "loop": ("cluster", 1),
    "watched loop": ("watched", 1),
    "virtual loop": ("virtual", 1),
    "watched virtual loop": ("watched virtual", 1),
}
"""The system of each row, and its gets in flight."""

WATCHED = {
    "watched": "call_many",
    "watched loop": "loop",
    "watched virtual loop": "virtual loop",
}
"""The unwatched row of each watched one."""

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


def memory_mb() -> float:
    """Return the proportional set size of this process and its descendants."""
    return sum(process.memory_full_info().pss for process in family()) / 1e6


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
        "mb": memory_mb(),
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


def read_result(child: subprocess.Popen[str]) -> Any:
    """Return the next JSON line of a system's process."""
    assert child.stdout is not None
    for text in child.stdout:
        if text.startswith("{"):
            return json.loads(text)
    sys.exit(f"{child.args!r} ended with status {child.wait()}")


def read_events(url: str) -> None:
    """Read a view's messages in a thread, in place of a browser, until it closes."""
    events = build_opener(ProxyHandler({})).open(url.replace("/?", "/events?"))

    def drain() -> None:
        with events, suppress(IncompleteRead):
            while events.read1():
                pass

    Thread(target=drain, daemon=True).start()


@contextmanager
def started(system: str, nodes: int) -> Iterator[subprocess.Popen[str]]:
    """Run a system; yield its process once it is ready."""
    command = [sys.executable, "-m", "benchmarks.cluster_speed"]
    command += [f"--child={system}", f"--nodes={nodes}"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as child:
        if url := read_result(child)["url"]:
            read_events(url)
        yield child


def compare(rows: list[str], nodes: int, rounds: int) -> Slices:
    """Return the slices of each row."""
    slices: Slices = {row: [] for row in rows}
    children = {}
    with ExitStack() as stack:
        for row in rows:
            system, _ = ROWS[row]
            children[row] = stack.enter_context(started(system, nodes))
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


def share(slices: Slices, row: str, system: str) -> str:
    """Return a row's ratio to the row of `system` with as many gets in flight."""
    _, in_flight = ROWS[row]
    for baseline in slices:
        if ROWS[baseline] == (system, in_flight):
            return f"{ratio(slices, row, baseline):.2f}"
    return ""


def show(slices: Slices, nodes: int) -> None:
    """Print the table for one size, and judge the values."""
    cells = [
        [
            row,
            f"{median(part['gets_per_s'] for part in parts):,.0f}",
            share(slices, row, "libtorrent"),
            share(slices, row, "ours_in_two"),
            f"{median(part['processor_ms'] for part in parts):.2f}",
            f"{parts[-1]['mb']:.0f}",
            f"{sum(part['wrong'] for part in parts)}",
        ]
        for row, parts in slices.items()
    ]
    shares = ["of libtorrent", "of bare nodes"]
    costs = ["processor ms a get", "MB at the end"]
    table(f"{nodes} nodes", ["", "gets/s", *shares, *costs, "wrong"], cells)
    for row, baseline in WATCHED.items():
        if row in slices and baseline in slices:
            name = f"{row} beside {baseline}, {nodes} nodes"
            timing(name, f"{ratio(slices, row, baseline):.2f} x")
    ours = [row for row in slices if "libtorrent" not in row]
    wrong = sum(part["wrong"] for row in ours for part in slices[row])
    at_most(f"our wrong values, {nodes} nodes", 0, wrong)


def main() -> None:
    """Read the arguments and measure."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[64, 256])
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--rows", nargs="+", default=list(ROWS), choices=ROWS)
    parser.add_argument("--child", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.child:
        serve(given.child, given.nodes[0])
        return
    for nodes in given.nodes:
        show(compare(given.rows, nodes, given.rounds), nodes)


if __name__ == "__main__":
    run_benchmark(main)
