"""The playground in Chromium: time to the first run and of an edit, beside CPython's.

The first run counts from the request for the page, over loopback, or from the start of
a fresh interpreter. Playwright polls, which adds up to 0.5 s to a time in the browser.
Needs `make playground`.

With the path of another checkout, in which the playground is also built, it compares
only the first result: the time until the page has the picture and the verdict of a run
that is requested at once.
"""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from benchmarks.report import figure, line, run_benchmark, table, timing
from docs.book import PLAYGROUND, ROOT
from docs.playground.catalog import CHOICES
from tests.site.playground_tab import PAGE, PlaygroundTab
from tests.site.server import Host, serving
from tests.support.browser import CHROMIUM

MAX_DOWNLOAD_MB = 19
VISITS = 5
ENGINE = """
import sys
from docs.playground.engine import Engine
engine = Engine(lambda text: None)
for request in sys.stdin:
    engine.handle(request)
    print(file=sys.__stdout__, flush=True)
"""
FIRST_RESULT = """() => new Promise((resolve) => {
    document.getElementById("run").click();
    const observer = new MutationObserver(() => resolve(performance.now()));
    for (const id of ["verdict", "error"]) {
        observer.observe(document.getElementById(id), {childList: true, subtree: true});
    }
})"""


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


@contextmanager
def first_visit(checkout: Path) -> Iterator[tuple[PlaygroundTab, Host]]:
    """Serve a checkout's playground to a new browser, which has nothing cached."""
    from playwright.sync_api import sync_playwright

    folder = checkout / PLAYGROUND.parent.relative_to(ROOT)
    with serving(folder) as host, sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=CHROMIUM, args=["--disable-gpu"]
        )
        yield PlaygroundTab(browser, host), host
        browser.close()


def first_result_s(checkout: Path, name: str) -> float:
    """Return the seconds from the request for the page to the result of a listing."""
    with first_visit(checkout) as (page, _):
        page.tab.goto(f"{page.url}#{name}")
        page.tab.wait_for_selector("#edit-list button", state="attached")
        took_ms = page.tab.evaluate(FIRST_RESULT)
        if page.finish() is None:
            sys.exit(f"{name} failed in {checkout}: {page.text('error')}")
    return took_ms / 1000


def compare_first_results(other: Path, name: str) -> None:
    """Visit this checkout's playground and another's in turn."""
    ratios = []
    for _ in range(VISITS):
        this_s = first_result_s(ROOT, name)
        other_s = first_result_s(other, name)
        times = {"this_s": round(this_s, 2), "other_s": round(other_s, 2)}
        line({"bench": "playground", "run": f"first result of {name}", **times})
        ratios.append(this_s / other_s)
    timing("playground: first result", f"{median(ratios):.2f} x")


def compare_with_cpython() -> None:
    """Time every listing and an edit of it, and count the bytes of the whole visit."""
    with first_visit(ROOT) as (page, host):
        browser_s = in_browser(page)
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


def main() -> None:
    """Measure and report."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", nargs="?", type=Path, help="another checkout")
    parser.add_argument("--listing", choices=CHOICES, default=next(iter(CHOICES)))
    options = parser.parse_args()
    if not (CHROMIUM and PAGE.is_file()):
        line({"bench": "playground", "skipped": "needs Chromium and make playground"})
    elif options.other is None:
        compare_with_cpython()
    elif (options.other / PAGE.relative_to(ROOT)).is_file():
        compare_first_results(options.other, options.listing)
    else:
        parser.error(f"{options.other} has no playground; run make playground there")


if __name__ == "__main__":
    run_benchmark(main)
