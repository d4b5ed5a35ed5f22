"""Time to draw large overlays: layout, PNG, and a space-time diagram.

Run as ``python -m benchmarks pictures``. Reports the median CPU time of five runs,
which is what a user waits on an otherwise idle machine.
"""

import statistics
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import networkx as nx

from benchmarks.report import run_benchmark, timing
from p2pkit.core import topologies
from p2pkit.observe.frames import MessageTransit
from p2pkit.view import space_time, still
from p2pkit.view.model.layout import LAYOUTS, Layouter, places

RUNS = 5
NODES = 1000
MESSAGES = 300


def overlay() -> nx.DiGraph[str]:
    """Return nodes with four random neighbors each."""
    graph: nx.DiGraph[str] = nx.DiGraph()
    names = [f"n{i:04}" for i in range(NODES)]
    for i, name in enumerate(names):
        address = f"127.0.{i // 250}.{i % 250 + 1}:6881"
        # A multiplier without small factors spreads the ids.
        number = i * 0x9E3779B97F4A7C15F39CC0605CEDC8341082276B % 2**160
        graph.add_node(name, id=number, address=address, state="alive")
    for a, b in topologies.regular(NODES, 4, 7):
        graph.add_edge(names[a], names[b], kind="active", kinds=("active",))
    return graph


def took_s(call: Callable[[], object]) -> float:
    """Return the median of the processor time that a call takes, in seconds."""
    call()  # do not count lazy imports
    times = []
    for _ in range(RUNS):
        began_s = time.process_time()
        call()
        times.append(time.process_time() - began_s)
    return statistics.median(times)


def report_time(name: str, call: Callable[[], object]) -> None:
    """Time a call, and print the result."""
    timing(name, f"{took_s(call):.3f} s")


def main() -> None:
    """Measure and print."""
    graph = overlay()
    for layout in LAYOUTS:
        report_time(f"{layout} layout, {NODES:,} nodes", partial(places, graph, layout))
    layouter = Layouter("force")
    layouter.update(graph.subgraph(list(graph)[1:]).copy())

    def join() -> None:
        layouter.places.pop("n0000", None)
        layouter.update(graph)

    report_time(f"one node joins {NODES:,} by force", join)
    names = list(graph)[:40]
    flights = [
        MessageTransit(
            i / 1000, i / 1000 + 0.01, names[i % 40], names[i * 7 % 40], "P", b""
        )
        for i in range(MESSAGES)
    ]
    report_time(f"diagram of {MESSAGES} messages", lambda: space_time(flights).html())
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "a.png"
        shown = still(graph, layout="circle")
        report_time(f"still of {NODES:,} nodes as PNG", lambda: shown.save(file))


if __name__ == "__main__":
    run_benchmark(main)
