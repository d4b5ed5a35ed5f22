"""The manual's sweep of 120 short cells, against their work alone.

Run as ``python -m benchmarks.sweep_overhead``. The work is the time of the same calls
in this process, divided by the two workers. The sweep fills a new cache, once with
``fork`` and once without it, as on Windows.
"""

import contextlib
import io
import os
import tempfile
import time
from itertools import product
from pathlib import Path
from typing import Any
from unittest import mock

from benchmarks.report import run_benchmark, timing
from p2pkit import Cluster, measure_cost
from p2pkit.core import P2PError
from p2pkit.harness import sweep
from p2pkit.textbook import Flooding, Kademlia, RandomWalk, Rumor

DESIGNS = {"flood": Flooding, "walk": RandomWalk, "gossip": Rumor, "DHT": Kademlia}
GRID: dict[str, Any] = {
    "design": DESIGNS.keys(),
    "nodes": [8, 16, 32],
    "loss": [0, 0.1],
}
SEEDS = 5
WORKERS = 2

WITHOUT_FORK = "import os\ndel os.fork\n"


def prepare(design: str, owner: Any) -> Any:
    """Return the call to measure."""
    if design == "gossip":
        return lambda node: node.publish(b"song of " + node.name.encode())
    if design == "DHT":
        key = owner.put(b"song")
        return lambda node: node.get(key)
    owner.share("song")
    return lambda node: node.search("song")


def run(design: str, nodes: int, loss: float, seed: int) -> Any:
    """Return the table of four calls."""
    options: dict[str, Any] = {"k": 3} if design == "DHT" else {}
    options |= {"carrier": "virtual", "seed": seed}
    with Cluster(DESIGNS[design], nodes, **options) as cluster:
        call = prepare(design, cluster.wait_ready()[nodes - 1])
        cluster.link(latency=0.02, loss=loss)
        with measure_cost(cluster) as cost:
            for number in range(4):
                with contextlib.suppress(P2PError):
                    call(cluster[number])
    return cost.calls()


def time_work() -> tuple[float, list[int]]:
    """Return the seconds that all cells take in this process, and their messages."""
    with contextlib.redirect_stdout(io.StringIO()):
        for design in DESIGNS:  # imports
            run(design, 8, 0, 0)
        began_s = time.perf_counter()
        cells: Any = product(*GRID.values(), range(SEEDS))
        tables = [run(*cell) for cell in cells]
    took_s = time.perf_counter() - began_s
    return took_s, [count for table in tables for count in table.messages]


def main() -> None:
    """Time the work, and the sweep in both ways."""
    work_s, messages = time_work()
    shared_s = work_s / WORKERS
    for name, customization in ("with fork", ""), ("without fork", WITHOUT_FORK):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "sitecustomize.py").write_text(customization)
            with mock.patch.dict(os.environ, PYTHONPATH=folder):
                began_s = time.perf_counter()
                table = sweep(run, GRID, SEEDS, workers=WORKERS, cache=folder)
                took_s = time.perf_counter() - began_s
        assert list(table.messages) == messages
        reached = f"{took_s / shared_s:.1f} times ({took_s:.1f} s, {shared_s:.1f} s)"
        timing(f"short cells {name}, against their work", reached)


if __name__ == "__main__":
    run_benchmark(main)
