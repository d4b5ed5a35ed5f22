"""The playground in Chromium: time to the first run and of an edit, beside CPython's.

The first run counts from the request for the page, over loopback, or from the start of
a fresh interpreter. Playwright polls, which adds up to 0.5 s to a time in the browser.
Needs `make playground`.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time

from benchmarks.report import figure, line, run_benchmark, table
from docs.book import PLAYGROUND, ROOT
from docs.playground.catalog import CHOICES
from tests.site.playground_tab import PAGE, PlaygroundTab
from tests.site.server import serving
from tests.support.browser import CHROMIUM

MAX_DOWNLOAD_MB = 25
ENGINE = """
import sys
from docs.playground.engine import Engine
engine = Engine(lambda text: None)
for request in sys.stdin:
    engine.handle(request)
    print(file=sys.__stdout__, flush=True)
"""


def runs() -> dict[str, tuple[str, str]]:
    """Return the listing and the source of each run, by its title."""
    found = {}
    for name, choice in CHOICES.items():
        edit = choice.edits[0]
        found[name if found else f"start, and {name}"] = name, choice.source
        found[f"{name}, edited"] = name, choice.source.replace(edit.old, edit.new)
    return found


def on_cpython() -> list[float]:
    """Return the seconds of each run in one fresh interpreter."""
    took = []
    began = time.perf_counter()
    command = [sys.executable, "-c", ENGINE]
    pipe = subprocess.PIPE
    with subprocess.Popen(
        command, cwd=ROOT, stdin=pipe, stdout=pipe, text=True
    ) as child:
        for name, source in runs().values():
            request = {"choice": name, "source": source, "seed": CHOICES[name].seed}
            print(json.dumps({"type": "run", **request}), file=child.stdin, flush=True)
            child.stdout.readline()
            took.append(time.perf_counter() - began)
            began = time.perf_counter()
    return took


def in_browser(page: PlaygroundTab) -> list[float]:
    """Return the seconds of each run in one tab."""
    took = []
    began = time.perf_counter()
    for name, source in runs().values():
        page.open(name)
        page.source = source
        if took:
            began = time.perf_counter()
        if page.run() is None:
            sys.exit(f"{name} failed: {page.text('error')}")
        took.append(time.perf_counter() - began)
    return took


def main() -> None:
    """Measure and report."""
    if not (CHROMIUM and PAGE.is_file()):
        line({"bench": "playground", "skipped": "needs Chromium and make playground"})
        return
    from playwright.sync_api import sync_playwright

    with serving(PLAYGROUND.parent) as host, sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=CHROMIUM, args=["--disable-gpu"]
        )
        browser_s = in_browser(PlaygroundTab(browser, host))
        browser.close()
    rows = []
    for title, slow_s, fast_s in zip(runs(), browser_s, on_cpython(), strict=True):
        times = {"browser_s": round(slow_s, 2), "cpython_s": round(fast_s, 2)}
        line({"bench": "playground", "run": title, **times})
        rows.append([title, f"{slow_s:.1f}", f"{fast_s:.1f}", f"{slow_s / fast_s:.1f}"])
    table("Seconds of a run", ["run", "Chromium", "CPython", "ratio"], rows)
    size_mb = host.sent_bytes / 1e6
    target = f"at most {MAX_DOWNLOAD_MB} MB"
    is_met = size_mb <= MAX_DOWNLOAD_MB
    figure("playground: download", target, f"{size_mb:.1f} MB", ok=is_met)


if __name__ == "__main__":
    run_benchmark(main)
