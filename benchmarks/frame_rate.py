"""The frame rate of a page with 1,000 nodes, against another checkout in the same run.

    python -m benchmarks.frame_rate OTHER_CHECKOUT

The other checkout needs its own ``.venv``. The two pages take turns in one browser.
Processor time of the page's process per frame is reported too, since a busy machine
changes that less than the rate.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any

from benchmarks.live import MEASURE, READY_MS, SPAN_MS, WARM_MS, chromium
from benchmarks.report import figure, line, run_benchmark

TURNS = 5

SERVE = """
import sys
from benchmarks.synthetic import Overlay
from p2pkit import watch
with watch(Overlay(1000), where="browser", show=False) as view:
    print(view.url, flush=True)
    sys.stdin.read()
"""


def measure(browser: Any, python: str, checkout: Path) -> tuple[float, float]:
    """Return frames per second, and milliseconds of CPU time per frame."""
    pipe, command = subprocess.PIPE, [python, "-B", "-c", SERVE]
    with (
        subprocess.Popen(command, cwd=checkout, stdin=pipe, stdout=pipe) as server,
        browser.new_page(viewport={"width": 1100, "height": 820}) as tab,
    ):
        assert server.stdout is not None
        tab.goto(server.stdout.readline().decode())
        tab.wait_for_selector(".p2pkit[data-drawn]", timeout=READY_MS)
        tab.wait_for_timeout(WARM_MS)
        tools = tab.context.new_cdp_session(tab)
        tools.send("Performance.enable")

        def used_s() -> float:
            found = tools.send("Performance.getMetrics")["metrics"]
            return float(next(x["value"] for x in found if x["name"] == "ProcessTime"))

        before_s, hz = used_s(), tab.evaluate(MEASURE, SPAN_MS)["hz"]
        return hz, 1e6 * (used_s() - before_s) / (hz * SPAN_MS)


def main() -> None:
    """Measure both, and report the medians."""
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    other = Path(sys.argv[1]).resolve()
    sides = (sys.executable, Path.cwd()), (str(other / ".venv/bin/python"), other)
    with chromium() as browser:
        turns = [[measure(browser, *side) for side in sides] for _ in range(TURNS)]
    (hz, cost_ms), (other_hz, other_ms) = (
        map(statistics.median, zip(*side, strict=True))
        for side in zip(*turns, strict=True)
    )
    line({"bench": "frame_rate", "ms_per_frame": cost_ms, "other": other_ms})
    reached = f"{hz:.1f} against {other_hz:.1f} frames/s"
    figure("page, 1000 nodes", "no worse", reached, ok=round(hz) >= round(other_hz))


if __name__ == "__main__":
    run_benchmark(main)
