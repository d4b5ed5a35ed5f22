"""The playground in browsers, with other hosts refused (`make playground-test`)."""

import base64
import gzip
import json
import os
import re

import pytest
from axe_playwright_python.sync_playwright import Axe

from docs.book import PLAYGROUND
from docs.playground import engine
from docs.playground.catalog import CHOICES
from tests.site import other_browsers
from tests.site.playground_tab import (
    EDITOR,
    LIMIT_MS,
    PAGE,
    SCENARIO,
    PlaygroundTab,
    page_url,
)
from tests.site.server import serving
from tests.support.browser import CHROMIUM
from tests.support.sizes import large

pytestmark = [
    pytest.mark.site,
    pytest.mark.timeout(400),
    pytest.mark.skipif(
        not (
            os.environ.get("P2PKIT_REQUIRE_PLAYGROUND") or (CHROMIUM and PAGE.exists())
        ),
        reason="needs Chromium, and npm for make playground",
    ),
]

MAX_DOWNLOAD_BYTES = 19_000_000
EMPTY = CHOICES["empty"].source

# Tries to leave the sandbox, and returns the names of the ways that are open.
PROBE = """async (url) => {
    const settled = (target, event) => new Promise((resolve, reject) => {
        target[event] = resolve;
        target.onerror = reject;
    });
    const request = `fetch("${url}/", {mode: "no-cors"})`;
    const child = `${request}.then(() => postMessage(1), () => postMessage(0))`;
    const ways = {
        fetch: () => fetch(`${url}/`, {mode: "no-cors"}),
        worker: async () => {
            const worker = new Worker(`data:text/javascript,${child}`);
            if (!(await settled(worker, "onmessage")).data) throw Error("refused");
        },
        database: () => settled(indexedDB.open("probe"), "onsuccess"),
        cache: () => caches.open("probe"),
        pageCache: async () => {
            if (!await caches.has("page")) throw Error("not shared");
        },
        storage: () => localStorage.length,
        page: () => parent.document.title,
        // These fail on any static host, so only its count of connections tells.
        socket: () => settled(new WebSocket(url.replace("http", "ws")), "onopen"),
        module: () => import(`${url}/module.js`),
    };
    const open = [];
    for (const [name, way] of Object.entries(ways)) {
        try { await way(); open.push(name); } catch {}
    }
    return open;
}"""

# The page hears Python only during a request, so the answer waits for the next tick.
PROBE_IN_PYTHON = '''
import js
js.eval("""(%s)("%s").then((open) => {
    const text = `<img src=x> open: [${open}]`;
    const report = () => postMessage(JSON.stringify({type: "print", text}));
    const handle = onmessage;
    onmessage = (event) => { onmessage = handle; report(); handle(event); };
})""")
'''

RECORD_REQUESTS = """() => {
    const { postMessage } = MessagePort.prototype;
    MessagePort.prototype.postMessage = function (data) {
        if (typeof data === "string") console.log(data);
        postMessage.call(this, data);
    };
}"""

# Runs a source that prints, in a browser that Playwright cannot drive.
VISIT = """async (source) => {
    const appearance = (selector) => new Promise((resolve) => {
        setInterval(() => document.querySelector(selector) && resolve(), 100);
    });
    const byId = (id) => document.getElementById(id);
    await caches.open("page");
    await appearance("#edit-list button");
    ace.edit("editor").setValue(source);
    byId("run").click();
    await appearance("[data-state=finished], [data-state=failed]");
    byId("overlay-tab").click();
    await appearance(":is(#printed, #error):not(:empty)");
    return JSON.stringify({
        error: byId("error").textContent,
        digest: byId("result").dataset.digest,
        printed: byId("printed").textContent,
    });
}"""


@pytest.fixture(scope="module")
def host():
    assert PAGE.is_file(), "the playground is not built; run make playground"
    with serving(PLAYGROUND.parent) as host:
        yield host


@pytest.fixture
def other_host(tmp_path):
    with serving(tmp_path) as host:
        yield host


@pytest.fixture(scope="module")
def loaded(browser, host):
    """One tab for all tests that need Python, because it takes seconds to start."""
    page = PlaygroundTab(browser, host)
    page.tab.clock.install()
    before_bytes = host.sent_bytes
    page.open("")
    page.wait_for("status", "Python is ready")
    page.downloaded_bytes = host.sent_bytes - before_bytes
    yield page
    page.tab.close()


@pytest.fixture
def page(loaded):
    yield loaded
    assert loaded.errors == []
    assert loaded.refused == []


@pytest.fixture
def without_python(browser, host):
    page = PlaygroundTab(browser, host)
    page.tab.route("**/worker.js", lambda route: route.abort())
    yield page
    page.tab.close()
    assert page.errors == []


def digest_on_cpython(name, source, seed, scenario=None):
    return engine.replies(name, source, seed, scenario)[-1]["digest"]


def test_the_first_visit_downloads_at_most_19_mb(page):
    interpreter = PLAYGROUND / "playground" / "python.bin"

    assert interpreter.stat().st_size < page.downloaded_bytes <= MAX_DOWNLOAD_BYTES


@pytest.mark.parametrize(
    "name", [large(x) if x in ("chord", "walks") else x for x in CHOICES]
)
def test_a_listing_and_its_edit_send_the_same_messages_as_on_cpython(page, name):
    choice = CHOICES[name]
    page.open(name)

    original = page.run()
    assert original == digest_on_cpython(name, choice.source, choice.seed)
    assert "checks hold" in page.text("verdict")
    page.view("lines").wait_for()

    page.suggest(0)
    edited = page.run()
    expected = {x["type"]: x for x in engine.replies(name, page.source, choice.seed)}
    assert edited == expected["done"]["digest"]
    assert edited != original
    assert expected["verdict"]["text"] in page.text("verdict")
    _, added = expected["code"]["hello"]["code"]["edit"][-1]
    page.view("lines").locator(".p2p-added", has_text=added).first.wait_for()
    assert page.text("error") == ""
    page.tab.click("#restore")


def test_the_live_view_takes_commands_with_the_visitors_seed(page):
    page.open("empty")
    page.tab.fill("#seed", "8")
    page.tab.press("#seed", "Control+Enter")
    assert page.finish() == digest_on_cpython("empty", EMPTY, 8)

    page.tab.click("#overlay-tab")
    view = page.view("overlay")
    view.locator(".p2p-canvas").press("ArrowRight")
    view.get_by_role("button", name="Kill", exact=True).click()

    # The scenario has killed the other.
    view.locator(".p2p-caption", has_text="2 dead").wait_for(state="attached")
    page.tab.click("#restore")


@pytest.mark.parametrize(
    ("line", "message"),
    [("x = = 1", "SyntaxError"), ("while True: pass", "loop forever")],
)
def test_an_error_marks_its_line(page, line, message):
    page.open("empty")
    page.source = f"{EMPTY}{line}\n"

    assert page.run() is None
    assert message in page.text("error")
    assert page.marked_lines() == [EMPTY.count("\n") + 1]

    page.tab.click("#restore")
    assert page.marked_lines() == []


def test_an_edited_scenario_is_run_and_its_error_is_marked_there(page):
    choice = CHOICES["empty"]
    scenario = f"{choice.scenario}cluster[3].greet('again')\n"
    page.open("empty")
    page.scenario = scenario

    digest = page.run()
    assert digest == digest_on_cpython("empty", EMPTY, choice.seed, scenario)
    assert digest != digest_on_cpython("empty", EMPTY, choice.seed)

    page.scenario = f"{scenario}clutser.kill(1)\n"
    page.run()
    assert "clutser" in page.text("error")
    assert page.marked_lines(SCENARIO) == [scenario.count("\n") + 1]
    assert page.marked_lines() == []

    page.tab.click("#restore")
    assert page.scenario == choice.scenario


def test_the_scenario_box_shows_the_lines_that_run(page):
    page.open("empty")

    for method in "wave", "nod":
        page.source = EMPTY.replace("greet", method)
        assert page.run()
        assert f"cluster[0].{method}(" in page.scenario
        assert page.text("status") == "Finished."

    page.scenario = page.scenario.replace("kill(4)", "kill(5)")
    assert page.run()
    assert "kill(5)" in page.scenario
    page.tab.click("#restore")


def test_before_run_python_gets_the_original_and_nothing_of_a_link(page):
    page.open("empty")
    page.source = "# from a link\n"
    page.scenario = "# from a link\n"
    fragment = page.link()
    page.tab.click("#restore")
    page.run()  # so that no request is waiting
    page.tab.evaluate(RECORD_REQUESTS)

    with page.tab.expect_console_message(lambda it: '"prepare"' in it.text) as sent:
        page.open(fragment)

    request = json.loads(sent.value.text)
    seed = CHOICES["empty"].seed
    assert request == {"type": "prepare", "choice": "empty", "seed": seed}


def test_a_run_that_fails_shows_its_own_lines_undimmed(page):
    page.open("empty")
    page.source = EMPTY.replace("self.heard = message.text", "while True: pass")

    assert page.run() is None
    assert page.text("status") == "The run failed."
    assert page.tab.locator(".outdated").get_attribute("id") == "overlay"
    page.tab.click("#restore")


def test_a_links_code_waits_for_run_and_stays_in_the_sandbox(page, other_host):
    source = EMPTY + PROBE_IN_PYTHON % (PROBE, other_host.url)
    page.open("empty")
    page.source = source
    fragment = page.link()
    page.tab.click("#restore")

    page.open(fragment)
    assert page.source == source
    assert "comes from a link" in page.text("notice")
    assert page.tab.get_attribute("#result", "data-state") is None

    page.run()
    page.tab.click("#overlay-tab")
    assert page.text("error") == ""
    page.wait_for("printed", "open:")
    assert page.text("printed") == "<img src=x> open: []"
    assert other_host.connections == 0


@pytest.mark.parametrize(
    ("start", "open_ways"),
    [
        # WebKit gives each worker without an origin an empty cache of its own.
        pytest.param(other_browsers.webkit, "cache", id="webkit"),
        pytest.param(other_browsers.firefox, "", id="firefox"),
    ],
)
def test_another_browser_runs_an_edit_in_the_sandbox(
    start, open_ways, host, other_host, tmp_path
):
    choice = CHOICES["flooding"]  # its layout also loads numpy
    edited = choice.source.replace(choice.edits[0].old, choice.edits[0].new)
    source = edited + PROBE_IN_PYTHON % (PROBE, other_host.url)

    with start(tmp_path, f"{page_url(host)}#flooding") as evaluate:
        found = json.loads(evaluate(f"({VISIT})({json.dumps(source)})"))

    assert found == {
        "error": "",
        "digest": digest_on_cpython("flooding", edited, choice.seed),
        "printed": f"<img src=x> open: [{open_ways}]",
    }
    assert other_host.connections == 0


def test_a_loop_that_python_cannot_stop_is_stopped_and_the_next_run_works(page):
    page.open("empty")
    page.source = f"{EMPTY}print('looping')\nsum(range(10**15))\n"
    page.tab.click("#run")
    page.wait_for("printed", "looping")

    page.tab.clock.fast_forward(2 * LIMIT_MS)

    page.wait_for("error", "endless loop")
    page.tab.click("#restore")
    assert page.run() == digest_on_cpython("empty", EMPTY, CHOICES["empty"].seed)


def test_the_probe_finds_the_ways_out_of_an_ordinary_page(visitor, other_host):
    visitor.tab.goto(other_host.url)
    visitor.tab.evaluate("caches.open('page')")

    found = visitor.tab.evaluate(PROBE, other_host.url)

    assert found == [
        "fetch",
        "worker",
        "database",
        "cache",
        "pageCache",
        "storage",
        "page",
    ]
    assert other_host.connections > 1
    assert "/module.js" in other_host.requests


def test_the_view_reaches_neither_the_page_nor_a_host(without_python, other_host):
    page = without_python
    page.open("chord")
    frame = page.tab.query_selector("#overlay iframe").content_frame()

    assert frame.evaluate(PROBE, other_host.url) == []
    assert other_host.connections == 0

    with page.tab.expect_console_message(lambda one: "frame-src" in one.text):
        frame.evaluate("(url) => void setTimeout(() => location = url)", other_host.url)
    # Chromium connects in advance, even for a navigation that it then refuses.
    assert other_host.requests == []


def test_the_guide_plays_without_python_and_a_failed_download_is_named(without_python):
    page = without_python
    page.open("kademlia")

    page.view("overlay").get_by_role("button", name="Next").click()

    page.view("overlay").get_by_text("2 of").wait_for()
    page.wait_for("error", "cannot download worker.js")
    violations = Axe().run(page.tab).response["violations"]
    assert [x["id"] for x in violations if x["impact"] in ("serious", "critical")] == []


def test_edits_survive_a_reload_and_a_link_does_not_replace_them(without_python):
    page = without_python
    page.open("chord")
    page.source = "# the lecturer's: é ✓\n"
    page.scenario = "# the lecturer's scenario\n"
    page.tab.fill("#seed", "12")
    fragment = page.link()
    page.source = "# my own\n"
    page.scenario = ""
    page.tab.fill("#seed", "3")

    page.open(fragment)
    assert page.source == "# the lecturer's: é ✓\n"
    assert page.tab.input_value("#seed") == "12"
    assert page.scenario == "# the lecturer's scenario\n"
    page.source = "# my solution\n"
    page.scenario = "# my scenario\n"
    page.reload()
    assert page.scenario == "# my scenario\n"
    assert page.source == "# my solution\n"

    page.open(fragment[:-3])
    assert "damaged or cut off" in page.text("notice")
    assert page.source == "# my own\n"
    assert page.scenario == ""
    assert page.tab.input_value("#seed") == "3"


def test_a_link_and_a_draft_without_a_scenario_get_the_listings(without_python):
    page = without_python
    code = base64.urlsafe_b64encode(gzip.compress(b"# a link")).decode().rstrip("=")
    key = f"/{PLAYGROUND.name}/playground#gossip"
    draft = json.dumps({"source": "# a draft", "seed": "4"})

    page.open(f"chord&seed=3&code={code}")
    assert (page.source, page.scenario) == ("# a link", CHOICES["chord"].scenario)

    page.tab.evaluate("(item) => localStorage.setItem(...item)", [key, draft])
    page.open("gossip")
    assert (page.source, page.scenario) == ("# a draft", CHOICES["gossip"].scenario)


def test_the_editor_opens_at_the_algorithm_or_at_a_links_edit(without_python):
    page = without_python
    page.open("kademlia")
    page.wait_for("editor", "def _find(")  # Ace renders only the lines in sight
    page.source = f"{page.source}def repair(): ..."
    fragment = page.link()
    assert "def repair(" not in page.text("editor")

    page.open(fragment)
    page.reload()

    page.wait_for("editor", "def repair(")


@pytest.mark.parametrize("width", [1280, 390])
def test_lines_wrap_between_words(without_python, width):
    page = without_python
    page.tab.set_viewport_size({"width": width, "height": 720})
    page.open("kademlia")
    lines = page.source.splitlines()

    splits = page.tab.evaluate(
        f"(lines) => lines.map((_, row) => {EDITOR}.session.getRowSplitData(row))",
        lines,
    )

    rows = zip(lines, splits, strict=True)
    breaks = [line[at - 1 : at + 1] for line, columns in rows for at in columns]
    assert breaks
    assert [pair for pair in breaks if re.fullmatch(r"\w\w", pair)] == []


def open_another_tab(page):
    with page.tab.expect_popup() as opened:
        page.tab.evaluate("open(location, '_blank', 'noopener')")
    opened.value.locator("#edit-list button").first.wait_for()
    return opened.value


def test_a_tab_does_not_lose_the_edit_of_another(without_python):
    page = without_python
    page.open("empty")
    other = open_another_tab(page)
    page.source = "# the first\n"

    other.fill("#seed", "1")
    other.fill("#seed", str(CHOICES["empty"].seed))
    assert open_another_tab(page).evaluate(f"{EDITOR}.getValue()") == "# the first\n"

    other.evaluate(f"void {EDITOR}.setValue('# the second')")
    later = open_another_tab(page)
    assert later.evaluate(f"{EDITOR}.getValue()") == "# the second"
    later.get_by_role("button", name="Show it").click()
    assert later.evaluate(f"{EDITOR}.getValue()") == "# the first\n"


def test_a_reload_keeps_the_edit_of_its_own_tab(without_python):
    page = without_python
    page.open("chord")
    page.source = "# this tab's\n"
    with page.tab.expect_popup() as opened:
        page.tab.evaluate("open(location, '_blank', 'noopener')")
    other = opened.value
    other.locator("#editor", has_text="this tab's").wait_for()
    other.evaluate(f"{EDITOR}.insert('# the other')")
    other.close()

    page.reload()

    assert page.source == "# this tab's\n"


def test_a_phone_opens_on_the_picture_and_run_returns_to_it(without_python):
    page = without_python
    page.tab.set_viewport_size({"width": 390, "height": 600})
    page.open("")
    assert page.tab.locator("#views").bounding_box()["y"] < 200
    page.wait_for("error", "cannot download")
    page.tab.route("**/worker.js", lambda route: None)  # a slow download
    page.tab.click("#to-source")
    assert page.tab.locator("#status").bounding_box()["y"] < 0

    page.tab.click("#run")

    assert 0 <= page.tab.locator("#status").bounding_box()["y"] < 100


def test_without_storage_the_page_works_and_warns(without_python):
    page = without_python
    page.tab.add_init_script(
        "Object.defineProperty(window, 'localStorage', {get() { throw Error(); }})"
    )
    page.open("chord")

    page.suggest(0)

    assert "does not store your edit" in page.text("notice")


def test_opened_from_a_folder_it_says_how_to_serve_it(visitor):
    visitor.tab.goto(PAGE.as_uri())

    assert "python -m http.server" in visitor.tab.inner_text("body")
