"""Processor time, threads and memory of a view of a real cluster that gets no calls.

``python -m benchmarks.idle_view [--beside CHECKOUT]`` also measures another checkout,
and compares the two. An idle Kademlia is silent, and an idle Chord keeps stabilizing.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import threading
import time
from contextlib import ExitStack
from pathlib import Path

import psutil

from benchmarks import report
from p2pkit import Cluster, protocols, watch

NODES = 32
SETTLE_S = 20.0  # new Kademlia nodes still look up their neighbors
SPAN_S = 10.0
REPEATS = 4
NOISE_PERCENT = 0.5  # five ticks of the processor clock in one span


def _processor_s(processes: list[psutil.Process]) -> float:
    running = [process for process in processes if process.is_running()]
    return sum(sum(process.cpu_times()[:2]) for process in running)


def _percent(*groups: list[psutil.Process]) -> list[float]:
    """Return the percentage of a core that each group of processes takes."""
    before = [_processor_s(group) for group in groups]
    time.sleep(SPAN_S)
    pairs = zip(groups, before, strict=True)
    return [100 * (_processor_s(group) - used_s) / SPAN_S for group, used_s in pairs]


def measure(protocol: str) -> dict[str, float]:
    """Measure a view; its time in Python is what the unwatched cluster does not use."""
    from playwright.sync_api import sync_playwright

    me = psutil.Process()
    with ExitStack() as stack:
        cluster = Cluster(getattr(protocols, protocol), NODES, 2, seed=1)
        stack.enter_context(cluster).wait_ready()
        python = [me, *me.children(recursive=True)]
        playwright = stack.enter_context(sync_playwright())
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        with watch(cluster, where="browser", show=False) as view:
            page = browser.new_page()
            page.goto(str(view.url))
            page.wait_for_selector("[data-drawn]")
            time.sleep(SETTLE_S)
            others = list(set(me.children(recursive=True)) - set(python))
            watched, in_browser = _percent(python, others)
            memory_bytes = sum(process.memory_info().rss for process in python)
            browser.close()
        (unwatched,) = _percent(python)
        threads = []
        for _ in range(1 + REPEATS):
            stack.enter_context(watch(cluster, where="browser", show=False))
            threads.append(threading.active_count())
    return {
        "unwatched_percent": unwatched,
        "python_percent": watched - unwatched,
        "browser_percent": in_browser,
        "python_mb": memory_bytes / 1e6,
        "threads_per_watch": (threads[-1] - threads[0]) / REPEATS,
    }


def _measure_in(checkout: Path, protocol: str) -> dict[str, float]:
    command = [sys.executable, "-P", __file__, "--only", protocol]
    environment = os.environ | {"PYTHONPATH": str(checkout.resolve())}
    output = subprocess.check_output(command, cwd=checkout, env=environment)
    result: dict[str, float] = json.loads(output)
    report.line({"checkout": str(checkout), "protocol": protocol, **result})
    return result


def main(beside: Path | None = None) -> None:
    """Measure this checkout, and compare it with another if one is given."""
    for protocol in ("Kademlia", "Chord"):
        ours = _measure_in(Path(__file__).parent.parent, protocol)
        if beside is None:
            continue
        theirs = _measure_in(beside, protocol)
        report.no_worse(f"{protocol}: memory", ours["python_mb"] / theirs["python_mb"])
        for name in ("python_percent", "browser_percent"):
            # Either can be near zero, where a ratio means nothing.
            limit = report.NOISE_RATIO * theirs[name] + NOISE_PERCENT
            reached = f"{ours[name]:.1f} against {theirs[name]:.1f}"
            ok = ours[name] <= limit
            report.figure(f"{protocol}: {name}", f"at most {limit:.1f}", reached, ok=ok)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--beside", type=Path, help="another checkout")
    parser.add_argument("--only", help="measure one protocol, in this process")
    arguments = parser.parse_args()
    if arguments.only:
        report.line(measure(arguments.only))
    else:
        report.run_benchmark(lambda: main(arguments.beside))
