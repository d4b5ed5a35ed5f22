"""The parts of the benchmark ``release``; each yields named costs.

Work in one process costs processor time, and waiting for others costs wall time.
"""

import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from functools import partial
from pathlib import Path
from typing import Any

import psutil
from jupyter_client.manager import run_kernel

import p2pkit
from benchmarks import (
    cluster_speed,
    converged_start,
    grading,
    live,
    packets,
    pictures,
    rewind,
    seeds,
)
from benchmarks.report import line
from benchmarks.synthetic import Overlay
from benchmarks.trees import ROOT
from p2pkit import Cluster, measure_cost, watch
from p2pkit.core import Address, Message, MsgpackCodec, P2PError, Protocol
from p2pkit.protocols import Chord, Kademlia
from p2pkit.view import still

NODES = 32
GETS = 1000
FAILURES = 300
MESSAGES = 10_000
SETTLE_S = 2.0
SPAN_S = 3.0

Costs = Iterator[tuple[str, float]]


class Ball(Message, frozen=True):
    """Equal to all others, which is the worst case for matching."""


class Rally(Protocol):
    """Keeps some balls in the air until its strokes are used up."""

    codec = MsgpackCodec(Ball)
    strokes = MESSAGES // 2

    def serve(self) -> None:
        """Send the first balls."""
        for _ in range(20):
            self.ctx.send(self.contacts[0], Ball())

    def receive(self, sender: Address, message: Ball) -> None:
        """Return a ball."""
        if self.strokes:
            self.strokes -= 1
            self.ctx.send(sender, message)

    def fail(self) -> None:
        """Raise an error, as a call for a missing key does."""
        reason = "no such key"
        raise P2PError(reason)


def _wall_s(call: Callable[[], object]) -> float:
    began_s = time.perf_counter()
    call()
    return time.perf_counter() - began_s


def _dht(**options: Any) -> Cluster:
    """Start a Kademlia whose first refresh cannot fall into a measurement."""
    return Cluster(Kademlia, NODES, seed=7, look_around_s=900, **options).wait_ready()


def readme() -> Costs:
    """Run the README's first cell in a new kernel."""
    text = (ROOT / "README.md").read_text("utf-8")
    cell = re.findall(r"```python\n(.*?)```", text, re.DOTALL)[0]
    results_s = []

    def note_result(message: dict[str, Any]) -> None:
        if "b'hello'" in message["content"].get("text", ""):
            results_s.append(time.perf_counter())

    with run_kernel() as kernel:
        began_s = time.perf_counter()
        kernel.execute_interactive(cell, output_hook=note_result, timeout=120)
        kernel.execute_interactive("cluster.close()", timeout=120)
    assert results_s, "the README's cell did not print its value"
    yield "the README's cell until its result, s", results_s[0] - began_s


LARGE_SETTING = """
from p2pkit import Cluster
from p2pkit.core import Settings
from p2pkit.textbook import Flooding

class Reader(Flooding):
    class Config(Settings, frozen=True):
        table: object = None

table = bytearray(80_000_000)
cluster = Cluster(Reader, 10, carrier="virtual", progress="none", table=table).start()
"""


def cells() -> Costs:
    """Run cells that do not use an open cluster, whose nodes share a large setting."""
    with run_kernel() as kernel:
        reply = kernel.execute_interactive(LARGE_SETTING, timeout=120)
        assert reply["content"]["status"] == "ok"
        began_s = time.perf_counter()
        for _ in range(100):
            kernel.execute_interactive("total = 1 + 1", timeout=120)
        yield "100 cells beside a large setting, s", time.perf_counter() - began_s


OWN_MODULE = """
from dataclasses import dataclass
from p2pkit.core import Message, MsgpackCodec, Protocol
import helpers

@dataclass
class Item:
    number: int

class Hello(Message, frozen=True):
    pass

class Mine(Protocol):
    codec = MsgpackCodec(Hello)

    def receive(self, sender, message):
        pass

    def look_up(self, item):
        return type(item)(helpers.f7(item.number))
"""
OWN_PROGRAM = f"""
import time, mine
from p2pkit import Cluster
Cluster(mine.Mine, 2, carrier="virtual").start().close()  # loads the kit
began_s = time.perf_counter()
with Cluster(mine.Mine, {NODES}) as cluster:
    started_s = time.perf_counter()
    for number in range({GETS}):
        assert cluster[number % {NODES}].look_up(mine.Item(3)) == mine.Item(16)
    print(started_s - began_s, time.perf_counter() - started_s)
"""


def own_module() -> Costs:
    """Start and call a class whose module imports 2,000 functions and a large table."""
    helpers = [f"def f{n}(key):\n    return TABLE[key] + {n}\n" for n in range(2000)]
    helpers.append("TABLE = {key: key * key for key in range(100_000)}")
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "helpers.py").write_text("".join(helpers))
        Path(folder, "mine.py").write_text(OWN_MODULE)
        time.sleep(0.1)  # the release treats files that are older than Python apart
        command = [sys.executable, "-c", OWN_PROGRAM]
        env = os.environ | {"PYTHONPATH": str(Path(p2pkit.__file__).parents[1])}
        output = subprocess.check_output(command, cwd=folder, env=env)
    start_s, calls_s = map(float, output.split())
    yield "a start with a large module of one's own, s", start_s
    yield "a call with an object of that module, ms", 1000 * calls_s / GETS


def _gets(cluster: Cluster, where: str, clock: Callable[[], float]) -> Costs:
    key = cluster[3].put(b"hello")
    calls = [(number % NODES, "get", (key,)) for number in range(GETS)]
    ways = {
        "in a loop": lambda: [cluster[node].get(key) for node, _, _ in calls],
        "by call_many": partial(cluster.call_many, calls),
    }
    for way, get_all in ways.items():
        began_s = clock()
        assert get_all() == [b"hello"] * GETS
        yield f"a get {way} {where}, ms", 1000 * (clock() - began_s) / GETS


def gets() -> Costs:
    """Get a value on sockets and in virtual time, without and with a live view."""
    for where, options, clock in (
        ("on sockets", {"processes": 2}, time.perf_counter),
        ("in virtual time", {"carrier": "virtual"}, time.process_time),
    ):
        with _dht(**options) as cluster:
            before_bytes = psutil.Process().memory_info().rss
            yield from _gets(cluster, where, clock)
            with watch(cluster, where="browser", show=False) as view:
                cluster_speed.read_events(view.url)
                yield from _gets(cluster, f"{where}, watched", clock)
                grown_bytes = psutil.Process().memory_info().rss - before_bytes
        yield f"memory of these gets {where}, MB", grown_bytes / 1e6


def failures() -> Costs:
    """Make calls that fail, one at a time and as futures."""

    def call_each() -> None:
        for _ in range(FAILURES):
            assert isinstance(cluster.begin(0, "fail").exception(), P2PError)

    def read_futures() -> None:
        futures = [cluster.begin(0, "fail") for _ in range(FAILURES)]
        wait(futures)
        assert all(isinstance(future.exception(), P2PError) for future in futures)

    with Cluster(Rally, 4, 2).wait_ready() as cluster:
        for way, call in ("in a loop", call_each), ("as a future", read_futures):
            least_s = min(_wall_s(call) for _ in range(5))
            yield f"a call that fails {way}, ms", 1000 * least_s / FAILURES


def cost() -> Costs:
    """Measure the bytes of a get, and of a call that sends many messages."""

    def measure_get() -> None:
        with measure_cost(cluster) as measured:
            assert cluster[9].get(key) == b"hello"
        assert measured.packets

    with _dht(processes=2, k=3) as cluster:
        key = cluster[3].put(b"hello")
        yield "memory of a cluster and its caller, MB", cluster_speed.memory_mb()
        yield "the first measure_cost of a get, s", _wall_s(measure_get)
        least_s = min(_wall_s(measure_get) for _ in range(3))
        yield "a later measure_cost of a get, s", least_s
    with Cluster(Rally, 2, 2).wait_ready() as cluster:
        view = watch(cluster, where="still", show=False)
        began_s = time.process_time()
        with measure_cost(cluster) as measured:
            cluster[0].serve()
        yield f"measuring {MESSAGES:,} messages, s", time.process_time() - began_s
        assert len(measured.packets) >= MESSAGES
        began_s = time.process_time()
        view.still().svg()
        yield f"drawing {MESSAGES:,} messages, s", time.process_time() - began_s


def frames() -> Costs:
    """Show a large overlay; the script's time also shows a slowdown at 60 Hz."""
    with live.chromium() as browser:
        first_s, (tab, view) = live.on_page(browser, Overlay(2000), wall=True)
        with view:
            tab.wait_for_timeout(1000 * SETTLE_S)
            devtools = tab.context.new_cdp_session(tab)
            devtools.send("Performance.enable")  # its durations start at 0
            rate_hz = tab.evaluate(live.MEASURE, 1000 * SPAN_S)["hz"]
            metrics = devtools.send("Performance.getMetrics")["metrics"]
    [script_s] = [row["value"] for row in metrics if row["name"] == "ScriptDuration"]
    yield "the first frame of 2,000 nodes in Chromium, s", first_s
    yield "from one frame to the next, ms", 1000 / rate_hz
    yield "JavaScript for a frame, ms", 1000 * script_s / (rate_hz * SPAN_S)


def idle() -> Costs:
    """Watch clusters without calls: Kademlia is silent, and Chord keeps stabilizing."""
    starts = {
        "Kademlia": partial(_dht, processes=2),
        "Chord": lambda: Cluster(Chord, NODES, 2, seed=7).wait_ready(),
    }
    for name, start in starts.items():
        with start() as cluster, live.chromium() as browser:
            _, (tab, view) = live.on_page(browser, cluster, wall=False)
            with view:
                tab.wait_for_timeout(1000 * SETTLE_S)
                own_s = time.process_time()
                all_s = cluster_speed.processor_s()
                tab.wait_for_timeout(1000 * SPAN_S)
                own_s = time.process_time() - own_s
                all_s = cluster_speed.processor_s() - all_s
                yield f"threads of a watched {name}", threading.active_count()
        # The ratio of smaller shares would be noise.
        for who, used_s, least in ("caller", own_s, 1), ("all processes", all_s, 6):
            percent = max(least, 100 * used_s / SPAN_S)
            yield f"idle view of {name}, {who}, % of a core ({least} or more)", percent


def picture() -> Costs:
    """Lay out and draw a large overlay."""
    graph = pictures.overlay()

    def draw() -> None:
        assert still(graph, layout="force").svg().count("<circle") >= len(graph)

    yield f"a still of {len(graph):,} nodes, s", pictures.took_s(draw)


def rewinding() -> Costs:
    """Take a live view back in virtual time."""
    yield "a rewind of Chord's scene, s", sum(rewind.measure("chord"))


def converged() -> Costs:
    """Start many nodes with computed routing tables."""
    took_s = converged_start.run("kademlia", 10_000).cpu_s
    yield "a converged start of 10,000 nodes, s", took_s


def trial() -> Costs:
    """Run the seeds of a small trial on one core."""

    def run_seeds() -> None:
        assert not seeds.fails("p2pkit", seeds.SharedRegister, range(seeds.SEEDS))

    yield f"{seeds.SEEDS} seeds of a trial, s", pictures.took_s(run_seeds)


def table() -> Costs:
    """Read a capture into a table."""
    count = 100_000
    with tempfile.TemporaryDirectory() as folder:
        path = packets.write_capture(folder, count)
        took_s = pictures.took_s(partial(packets.to_table, path, count))
    yield f"the table of {count:,} packets, s", took_s


def grade() -> Costs:
    """Grade a solution in the sandbox; the time is that of all processes."""
    took_s, earned, status = grading.grade_solution("lab0_wire")
    assert (earned, status) == (100, 0)
    yield "grading lab 0, s", took_s


WAITING = readme, cells, own_module, gets, failures, cost, frames, idle
COMPUTING = picture, rewinding, converged, trial, table, grade
PARTS = {part.__name__: part for part in WAITING + COMPUTING}

if __name__ == "__main__":
    line({name: round(value, 4) for name, value in PARTS[sys.argv[1]]()})
