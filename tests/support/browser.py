"""A headless Chromium, and tabs that record console errors and requests."""

import os
import re
import shutil
from urllib.parse import urlsplit

import pytest

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
LIMIT_MS = 30_000

DISABLED_FEATURES = (
    # For every tab, the address bar would load two pages that cost more than ours.
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxPopup",
    # This list replaces Playwright's, so it repeats what that turns off on Linux.
    "AimEnabled",
    "AvoidCorsURLLoaderRestartOnRedirect",
    "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose",
    "HttpsFirstBalancedModeAutoEnable",
    "HttpsUpgrades",
    "LensOverlay",
    "MediaRouter",
    "NetworkTimeServiceQuerying",
    "OptimizationHints",
    "PaintHolding",
    "PreconnectToSearch",
    "ThirdPartyStoragePartitioning",
)

# Pixels in a square around a node that have the color it has, or had while it lived.
PIXELS_AT = """(view, name) => {
    const { x, y } = view.stage.network.canvasToDOM(view.stage.places.get(name));
    const canvas = view.root.querySelector("canvas");
    const data = canvas.getContext("2d").getImageData(x - 3, y - 3, 7, 7).data;
    const probe = document.createElement("canvas").getContext("2d");
    if (view.scene.nodes.get(name).state !== "dead") {
        window.liveFill = view.stage.network.body.nodes[name].options.color.background;
    }
    probe.fillStyle = window.liveFill;
    probe.fillRect(0, 0, 1, 1);
    const fill = [...probe.getImageData(0, 0, 1, 1).data];
    let same = 0;
    for (let i = 0; i < data.length; i += 4) {
        same += fill[3] > 200 && fill.every((x, k) => Math.abs(data[i + k] - x) < 8);
    }
    return same;
}"""


def pytest_collection_modifyitems(items):
    for item in items:
        if item.get_closest_marker("browser"):
            item.add_marker(
                pytest.mark.skipif(CHROMIUM is None, reason="no Chromium is installed")
            )
            # A cold browser, or a server with a kernel, on a busy machine.
            item.add_marker(pytest.mark.timeout(120))


UNCAUGHT_ERRORS = []
"""What the scripts of any tab have thrown since the last test ended."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Fail a test during which a page has thrown an error that nothing caught."""
    try:
        result = yield
        assert not UNCAUGHT_ERRORS, f"uncaught JavaScript errors: {UNCAUGHT_ERRORS}"
        return result
    finally:
        UNCAUGHT_ERRORS.clear()


def _recording_errors(open_tab_or_window):
    def opened(**options):
        tab_or_window = open_tab_or_window(**options)
        window = getattr(tab_or_window, "context", tab_or_window)
        window.on("weberror", _record_error)
        return tab_or_window

    return opened


def _record_error(event):
    UNCAUGHT_ERRORS.append(event.error.stack or event.error.message)


@pytest.fixture(scope="module")
def browser():
    sync_api = pytest.importorskip("playwright.sync_api")
    with sync_api.sync_playwright() as playwright:
        options = ["--disable-gpu", f"--disable-features={','.join(DISABLED_FEATURES)}"]
        if hasattr(os, "geteuid") and os.geteuid() == 0:
            options.append("--no-sandbox")  # Chromium's sandbox refuses root
        chromium = playwright.chromium.launch(executable_path=CHROMIUM, args=options)
        chromium.new_page = _recording_errors(chromium.new_page)
        chromium.new_context = _recording_errors(chromium.new_context)
        yield chromium
        chromium.close()


class Visitor:
    """A browser tab that records console errors and requested URLs."""

    def __init__(self, tab):
        self.tab, self.errors, self.requests = tab, [], []
        tab.on("console", self._on_console)
        tab.on("pageerror", lambda error: self.errors.append(str(error)))
        tab.on("request", lambda request: self.requests.append(request.url))

    def _on_console(self, message):
        # This warning comes from tests that read the canvas, not from the page.
        is_ours = "willReadFrequently" in message.text
        # JupyterLab warns about its own slow plugins on a busy machine.
        is_ours |= bool(re.fullmatch(r"Plugin .* to activate\.", message.text))
        if message.type not in ("log", "debug", "info") and not is_ours:
            self.errors.append(f"{message.type}: {message.text}")

    def open(self, url):
        self.tab.goto(url)
        return self.drawn()

    def drawn(self):
        """Wait until a view is drawn."""
        self.tab.wait_for_selector(".p2pkit[data-drawn]", timeout=LIMIT_MS)
        return self

    def wait_for(self, place, text):
        # Use a selector, not an expression: the page forbids evaluating strings.
        self.tab.wait_for_selector(f'{place}:has-text("{text}")', timeout=LIMIT_MS)

    def click(self, name):
        """Click the first button of this name."""
        self.tab.get_by_role("button", name=name, exact=True).first.click()

    def hosts(self):
        return {urlsplit(url).hostname for url in self.requests} - {None}

    def evaluate(self, expression, argument=None):
        """Call a JavaScript function with the first view and `argument`."""
        view = "document.querySelector('.p2pkit').view"
        return self.tab.evaluate(
            f"async (more) => ({expression})({view}, more)", argument
        )

    def until(self, expression, argument=None, limit_ms=LIMIT_MS):
        """Wait until a JavaScript function returns true; return the milliseconds.

        Polling runs inside the page, so the round trip to the browser is not measured.
        """
        waiting = f"""async (view, more) => {{
            const began = performance.now();
            for (;;) {{
                if (await ({expression})(view, more)) return performance.now() - began;
                if (performance.now() - began > {limit_ms}) return null;
                await new Promise((resolve) => setTimeout(resolve, 5));
            }}
        }}"""
        took_ms = self.evaluate(waiting, argument)
        assert took_ms is not None, f"not within {limit_ms} ms: {expression}"
        return took_ms


@pytest.fixture
def visitor(browser):
    tab = browser.new_page(viewport={"width": 1000, "height": 800})
    yield Visitor(tab)
    tab.close()
