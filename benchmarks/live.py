"""Smoothness of the live view: frames per second, and the lag of marks.

Measured in headless Chromium with software rendering, on the page and in JupyterLab,
with 20 synthetic batches of marks per second and four edges per node. For a cluster of
real processes, lag runs from sending a message to the frame that shows it.
"""

import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks.report import figure, line, run_benchmark, table
from benchmarks.synthetic import Overlay
from p2pkit import Cluster, watch
from p2pkit.protocols import Kademlia
from tests.support.jupyterlab import Lab, Notebook

SIZES = (250, 500, 1000, 2000)
LAG_NODES = 500
NOISE_MS = 100
"""A lag of up to two batches of marks does not count as growth."""

WARM_MS, SPAN_MS, SPANS = 2_000, 3_000, 3
MINUTE_S = 60
READY_MS = 60_000

MEASURE = """async (lasts_ms) => {
    const { stats } = document.querySelector(".p2pkit").view;
    stats.reset();
    const hz = await stats.measure(lasts_ms);
    const lag = (share) => stats.lag(share) ?? Infinity; // no mark was painted
    return { hz, middle_ms: lag(0.5), late_ms: lag(0.95) };
}"""

WALL_CLOCK = (
    "() => { document.querySelector('.p2pkit').view.stats.isWallClock = true; }"
)

CELL = """from benchmarks.synthetic import Overlay
from p2pkit import watch
overlay = Overlay({nodes})"""


@contextmanager
def chromium() -> Iterator[Any]:
    """Start a headless browser."""
    from playwright.sync_api import sync_playwright

    found = shutil.which("chromium") or shutil.which("chromium-browser")
    options = ["--disable-gpu", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=found, args=options)
        yield browser
        browser.close()


def measure(tab: Any) -> dict[str, float]:
    """Return the median frame rate and lag over a few intervals."""
    tab.wait_for_timeout(WARM_MS)
    spans = [tab.evaluate(MEASURE, SPAN_MS) for _ in range(SPANS)]
    return {key: statistics.median(one[key] for one in spans) for key in spans[0]}


def on_page(browser: Any, overlay: Any, *, wall: bool) -> tuple[float, Any]:
    """Open a live view; return the seconds to the first frame, the tab and the view."""
    view = watch(overlay, where="browser", show=False)
    tab = browser.new_page(viewport={"width": 1100, "height": 820})
    began = time.perf_counter()
    tab.goto(view.url)
    tab.wait_for_selector(".p2pkit[data-drawn]", timeout=READY_MS)
    took_s = time.perf_counter() - began
    if wall:
        tab.evaluate(WALL_CLOCK)
    return took_s, (tab, view)


def pages(browser: Any) -> Iterator[dict[str, Any]]:
    """Measure the page at each size."""
    for nodes in SIZES:
        first_s, (tab, view) = on_page(browser, Overlay(nodes), wall=True)
        yield {"face": "page", "nodes": nodes, "first_s": first_s, **measure(tab)}
        tab.close()
        view.close()


def notebooks(browser: Any) -> Iterator[dict[str, Any]]:
    """Measure the widget in JupyterLab at each size, while a cell blocks."""
    os.environ["PYTHONPATH"] = os.getcwd()  # kernels import the synthetic overlay here
    with tempfile.TemporaryDirectory() as folder, Lab(Path(folder)) as lab:
        for nodes in SIZES:
            name = f"nodes-{nodes}.ipynb"
            wait = "import time\ntime.sleep(60)"
            lab.write(name, CELL.format(nodes=nodes), "view = watch(overlay)", wait)
            tab = browser.new_page(viewport={"width": 1280, "height": 1000})
            notebook = Notebook(lab, tab, name).open()
            notebook.run(0)
            began = time.perf_counter()
            notebook.begin(1)
            tab.wait_for_selector(".p2pkit[data-drawn]", timeout=READY_MS)
            first_s = time.perf_counter() - began
            notebook.begin(2)
            tab.evaluate(WALL_CLOCK)
            found = {"face": "JupyterLab", "nodes": nodes, "first_s": first_s}
            yield found | measure(tab)
            notebook.command("kernelmenu:interrupt")
            tab.close()


def lag_over_a_minute(browser: Any) -> dict[str, Any]:
    """Measure whether the lag of marks grows over a minute."""
    _, (tab, view) = on_page(browser, Overlay(LAG_NODES), wall=True)
    lags_ms = []
    began = time.perf_counter()
    while time.perf_counter() - began < MINUTE_S:
        lags_ms.append(tab.evaluate(MEASURE, 10_000)["late_ms"])
    tab.close()
    view.close()
    return {"face": "page, a minute", "nodes": LAG_NODES, "lags_ms": lags_ms}


def measure_processes(browser: Any, nodes: int) -> dict[str, Any]:
    """Measure a cluster of processes whose nodes look up keys continuously."""
    with Cluster(
        Kademlia, nodes=nodes, processes=2, seed=7, progress="none"
    ) as cluster:
        _, (tab, view) = on_page(browser, cluster, wall=False)
        # The picture of a call would hide the marks.
        tab.eval_on_selector(".p2pkit", "root => { root.view.player.play = () => {}; }")
        spans = []
        for _ in range(SPANS):
            tab.evaluate("() => document.querySelector('.p2pkit').view.stats.reset()")
            for i in range(40):
                cluster[i % nodes].lookup(cluster[-i].id)
            spans.append(tab.evaluate(MEASURE.replace("stats.reset();", ""), 500))
        tab.close()
        view.close()
    late_ms = statistics.median(one["late_ms"] for one in spans)
    return {"face": "page, processes", "nodes": nodes, "late_ms": late_ms}


def report_growth(lags_ms: list[float]) -> None:
    """Judge the lag at the end of a minute against that at its start."""
    first_ms = lags_ms[0]
    last_ms = lags_ms[-1]
    figure(
        f"lag over a minute, {LAG_NODES} nodes",
        "at most doubles",
        f"{first_ms:.0f} ms, then {last_ms:.0f} ms",
        ok=last_ms <= max(2 * first_ms, NOISE_MS) < float("inf"),
    )


def main() -> None:
    """Measure and report."""
    rows = []
    with chromium() as browser:
        measured = [
            *pages(browser),
            *notebooks(browser),
            lag_over_a_minute(browser),
            *(measure_processes(browser, nodes) for nodes in (100, LAG_NODES)),
        ]
    for found in measured:
        line({"bench": "live", **found})
        if "lags_ms" in found:
            report_growth(found["lags_ms"])
        keys = ("hz", "middle_ms", "late_ms", "first_s")
        cells = [f"{found[key]:.1f}" if key in found else "-" for key in keys]
        rows.append([found["face"], str(found["nodes"]), *cells])
    columns = ["face", "nodes", "frames/s", "median ms", "p95 ms", "first picture s"]
    table("a live view with 20 batches of marks a second", columns, rows)


if __name__ == "__main__":
    run_benchmark(main)
