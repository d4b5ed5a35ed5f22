"""Tests of the built site in Chromium, with external hosts blocked (`make docs`)."""

import html
import re
from urllib.parse import unquote

import pytest
from axe_playwright_python.sync_playwright import Axe

from docs.book import PLAYGROUND
from p2pkit.classroom.lectures.course import subject_of
from p2pkit.protocols import PROTOCOLS
from p2pkit.scenes.start import SCENES
from tests.docs.surface import COMMAND, find, public_names
from tests.notebooks.lectures import LECTURES, ROOT
from tests.site.server import serving
from tests.support.browser import CHROMIUM
from tests.support.sizes import large
from tests.support.solutions import files_in, leaks

pytestmark = [pytest.mark.site, pytest.mark.timeout(300)]
in_chromium = pytest.mark.skipif(CHROMIUM is None, reason="no Chromium is installed")

SITE = ROOT / "site"
PAGES = [
    "index", "course/kademlia", large("course/gossip"), "labs/lab1_gossip", "testing",
    "reference/textbook", large("reference/cluster"),
]  # fmt: skip
FORMER_PAGES = ["00_start_here", "01_reading_the_overlay", "supernodes"]
TERMS = {
    "routing table": "course/kademlia",
    "finger table": "course/chord",
    "proof of work": "course/blockchain",
    "hole punching": "course/behind_routers",
    "erasure coding": "course/keeping_data",
    "fault injection": "faults",
    "random walk": "course/random_walks",
}


@pytest.fixture(scope="module")
def site():
    with serving(SITE) as host:
        yield host.url


@pytest.fixture
def tab(visitor):
    visitor.tab.set_default_timeout(60_000)
    visitor.tab.route(re.compile(r"^https?://(?!127\.0\.0\.1)"), lambda r: r.abort())
    yield visitor.tab
    assert visitor.hosts() == {"127.0.0.1"}


def pages():
    for path in SITE.rglob("*.html"):
        if (
            path.parent.name not in ("recordings", "gallery", "guides", "playground")
            and path.name != "404.html"
        ):
            yield path, path.read_text("utf-8")


def test_site_has_every_lecture_and_scene_but_no_solutions():
    texts = (one for one in files_in(SITE) if one[0].endswith((".html", ".ipynb")))

    for name in (*(subject_of(one.name) for one in LECTURES), *FORMER_PAGES):
        assert (SITE / f"course/{name}.html").is_file()
    for name in (*PROTOCOLS, *SCENES):
        assert (SITE / f"gallery/{name}.html").is_file()
    assert leaks(texts) == []


def test_site_has_the_playground_if_it_was_built():
    page = (SITE / "playground.html").read_text("utf-8")

    assert ('id="editor"' in page) == (PLAYGROUND / "playground.html").is_file()
    assert 'href="playground.html"' in (SITE / "kit.html").read_text("utf-8")


def test_no_link_is_dead_and_nothing_loads_from_another_host():
    wrong = []
    for path, text in pages():
        for tag, target in re.findall(r'<(\w+)[^<>]*? (?:src|href)="([^"#?]+)', text):
            if re.match(r"[a-z]+:|//", target):
                is_fine = tag == "a" or target.startswith("data:")
            else:
                is_fine = (path.parent / unquote(html.unescape(target))).exists()
            wrong += [] if is_fine else [f"{path.name}: {target}"]

    assert wrong == []


def test_reference_documents_every_public_class_and_function():
    text = "".join(path.read_text("utf-8") for path in SITE.glob("reference/*.html"))
    described = {
        one.rpartition(".")[2] for one in re.findall(r'id="(p2pkit\S+)"', text)
    }
    values = [
        find(name)
        for name, _ in public_names()
        if not name.startswith(COMMAND) and "._" not in name
    ]
    names = {
        one.__name__
        for one in values
        if callable(one) and getattr(one, "__module__", "").startswith("p2pkit.")
        if not one.__name__.startswith("_")  # the default of a public attribute
    }

    assert len(names) > 500
    assert sorted(names - described) == []


@in_chromium
def test_the_guide_on_the_landing_page_steps(site, tab):
    tab.goto(f"{site}/index.html")
    view = tab.frame_locator("iframe").locator(".p2pkit[data-drawn]")

    first = view.locator(".p2p-sentence").inner_text()

    view.get_by_role("button", name="Next").click()

    assert view.locator(".p2p-sentence").inner_text() != first


@in_chromium
def test_a_guess_is_revealed_and_a_slider_changes_its_plot(site, tab):
    tab.goto(f"{site}/course/kademlia.html")
    predict = tab.locator(".p2pkit-predict").first
    explore = tab.locator(".p2pkit-explore").first
    assert explore.is_visible()
    folded = tab.locator("details.section > p").first
    assert not folded.is_visible()
    tab.locator("details.section > summary").click()  # When does this fail?
    assert folded.is_visible()
    before = predict.inner_text(), explore.locator("img:visible").get_attribute("src")

    predict.locator("input").fill("123")
    predict.get_by_role("button").click()
    explore.locator("input").first.press("ArrowRight")

    assert "Result" not in before[0]
    assert re.search(r"(?s)123.*Result", predict.inner_text())
    assert explore.locator("img:visible").get_attribute("src") != before[1]


@in_chromium
def test_searching_a_standard_term_finds_its_page(site, visitor):
    # Each page load builds the index again in a worker, so one page serves all terms.
    # It has no recording, and its requests are not intercepted, which pauses them.
    tab = visitor.tab
    tab.set_default_timeout(60_000)
    tab.goto(f"{site}/install.html")
    box = tab.locator(".md-search__input")
    status = tab.locator(".md-search-result__meta")
    results = tab.locator(".md-search-result__item > a")

    def search(text):
        box.fill(text)
        box.press("End")  # the theme reads the box when a key is released

    for term, page in TERMS.items():
        search(term)
        status.get_by_text("matching document").wait_for(state="attached")
        found = [one.get_attribute("href") for one in results.all()[:10]]
        search("")
        status.get_by_text("Type to start").wait_for(state="attached")

        assert any(f"/{page}.html" in one for one in found), (term, found)
    assert visitor.hosts() == {"127.0.0.1"}


@in_chromium
@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("page", PAGES)
def test_axe_finds_no_serious_accessibility_violations(site, tab, page, scheme):
    tab.emulate_media(color_scheme=scheme, reduced_motion="reduce")
    tab.goto(f"{site}/{page}.html")

    violations = Axe().run(tab).response["violations"]

    assert [
        (one["id"], node["html"][:100], node["failureSummary"])
        for one in violations
        if one["impact"] in ("serious", "critical")
        for node in one["nodes"][:3]
    ] == []
