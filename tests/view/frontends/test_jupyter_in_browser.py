"""The view in a real JupyterLab, as ``p2pkit lab`` starts it."""

import base64
import re

import pytest

from tests.support.browser import PIXELS_AT, Visitor
from tests.support.jupyterlab import Lab, Notebook
from tests.support.sizes import thorough

pytestmark = pytest.mark.browser


CELLS = [
    "from p2pkit import Cluster, watch\n"
    "from p2pkit.core import Finished\n"
    "from p2pkit.protocols import Kademlia\n"
    "cluster = Cluster(Kademlia, nodes=16, processes=2, seed=7, progress='none')\n"
    "cluster.wait_ready();",
    "view = watch(cluster)\nview",
    "view",
    "cluster.kill(5)",
    "import os\n"
    "cluster[1].lookup(cluster[9].id)\n"
    "while not os.path.exists('seen'):\n"
    "    cluster.advance(0.1)\n"
    "print('slept')",
    "print(cluster[7].state)",
    "cluster[2].lookup(cluster[11].id)\n"
    "view.play(cluster.trace.of(Finished)[-1])\n"
    "view.color_by = view.widget.size_by = 'degree'",
    "cluster.close()",
]

# For each view, whether a node is drawn as alive (without a dashed rim).
IS_ALIVE = """name => [...document.querySelectorAll(".p2pkit")]
    .map(({ view: { stage } }) =>
        !stage.shown.nodes.get(name).includes('"borderDashes":['))"""


# A busy laptop: a module takes a second for each 100 kB, and anywidget waits for two.
# More than three would show nothing further.
SLOW_MODULES = """{
    const create = URL.createObjectURL;
    URL.createObjectURL = (blob) => {
        const wait_ms = Math.min(blob.size / 100, 3000);
        const wait = `await new Promise((go) => setTimeout(go, ${wait_ms}));`;
        const isModule = blob.type.includes("javascript");
        return create(isModule ? new Blob([wait, blob], { type: blob.type }) : blob);
    };
}"""

MISS_PINGS = "({ port }) => { for (let i = 0; i < 4; i++) port.checkSilence(); }"

RESTART = "() => jupyterapp.shell.currentWidget.sessionContext.session.kernel.restart()"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    pytest.importorskip("jupyterlab")
    with Lab(tmp_path_factory.mktemp("lab")) as lab:
        lab.write("tour.ipynb", *CELLS)
        yield lab


@pytest.fixture(scope="module")
def visitor(browser):
    tab = browser.new_page(viewport={"width": 1280, "height": 1100})
    yield Visitor(tab)
    tab.close()


@pytest.fixture(scope="module")
def notebook(lab, visitor):
    """The open notebook with a live view; each test continues from the previous one."""
    notebook = Notebook(lab, visitor.tab, "tour.ipynb").open()
    notebook.run(0)
    notebook.run(1)
    visitor.drawn()
    return notebook


def pictures(notebook):
    """Return the SVG of each still in the saved notebook."""
    found = []
    for cell in notebook.lab.read(notebook.name)["cells"]:
        for output in cell.get("outputs", []):
            html = "".join(output.get("data", {}).get("text/html", ""))
            found += re.findall(r"data:image/svg\+xml;base64,([\w+/=]+)", html)
    return [base64.b64decode(one).decode() for one in found]


@pytest.mark.slow
def test_a_notebook_is_not_changed_by_opening_it(notebook):
    assert notebook.opened_as_changed is False


@pytest.mark.slow
def test_the_overlay_appears_once_in_its_cell(notebook, visitor):
    assert visitor.tab.locator(".p2pkit").count() == 1
    assert visitor.evaluate("view => view.stage.shown.nodes.size") == 16
    assert visitor.evaluate("view => view.stage.draws") > 0


@pytest.mark.slow
def test_second_view_shows_the_same_state(notebook, visitor):
    notebook.run(2)

    visitor.tab.wait_for_selector(".p2pkit[data-drawn] >> nth=1")
    assert visitor.tab.evaluate(IS_ALIVE, "n05") == [True, True]


@pytest.mark.slow
def test_view_updates_while_a_cell_blocks(notebook, visitor):
    before = visitor.evaluate("view => view.stats.marks")
    notebook.begin(4)
    try:
        visitor.until("(view, before) => view.stats.marks > before", before)
        visitor.until("view => view.figure.isShown")

        assert "slept" not in notebook.output(4)  # it still blocks
    finally:
        (notebook.lab.folder / "notebooks" / "seen").touch()
    notebook.wrote(4, "slept")
    visitor.until("view => !view.player.isGrowing")
    visitor.click("Clear the path")


@pytest.mark.slow
def test_keys_reach_the_view_and_not_the_notebook(notebook, visitor):
    view = visitor.tab.locator(".p2pkit").first
    view.get_by_label("Node", exact=True).select_option("n07")
    visitor.wait_for(".p2p-panel h3", "n07")
    view.locator(".p2p-canvas").press("ArrowUp")
    visitor.wait_for(".p2p-panel h3", "n06")
    view.get_by_label("Put: value").fill("tea")
    view.get_by_label("Put: value").press("Enter")
    visitor.wait_for(".p2p-history", "n06 stored 'tea'")
    view.get_by_role("button", name="Get", exact=True).press("Enter")
    visitor.wait_for(".p2p-history", "n06 found no value")


# Calls wait for dead nodes until they time out, so the kills come after most calls.
@pytest.mark.slow
def test_a_node_killed_from_python_turns_gray(notebook, visitor):
    notebook.run(3)

    visitor.until(f"() => ({IS_ALIVE})('n05').every((one) => !one)")


@pytest.mark.slow
def test_kill_button_kills_the_selected_node(notebook, visitor):
    panel = visitor.tab.locator(".p2pkit").first
    panel.get_by_label("Node", exact=True).select_option("n07")
    panel.get_by_role("button", name="Kill").click()

    visitor.until(f"() => ({IS_ALIVE})('n07').every((one) => !one)")
    assert "dead" in notebook.run(5)


@pytest.mark.slow
def test_shift_enter_in_a_view_moves_on_and_does_not_run_its_cell(notebook, visitor):
    cells = "jupyterapp.shell.currentWidget.content"
    runs = f"{cells}.widgets[1].model.executionCount"
    canvas = visitor.tab.locator(".p2pkit .p2p-canvas").first
    canvas.click(position={"x": 20, "y": 60})
    visitor.tab.wait_for_function(f"{cells}.activeCellIndex === 1")
    count = visitor.tab.evaluate(runs)

    visitor.tab.keyboard.press("Shift+Enter")

    visitor.tab.wait_for_function(f"{cells}.activeCellIndex === 2")
    assert visitor.tab.evaluate(runs) == count


@pytest.mark.slow
def test_python_replays_a_lookup_and_changes_display_settings(notebook, visitor):
    notebook.run(6)
    visitor.tab.locator(".p2pkit").first.scroll_into_view_if_needed()

    visitor.until("view => view.player.path.some((hop) => hop.moving === false)")
    visitor.until("view => view.settings.color_by === 'degree'")
    visitor.until("view => view.settings.size_by === 'degree'")


@pytest.mark.slow
def test_the_view_follows_the_theme_and_stays_drawn(notebook, visitor):
    assert visitor.evaluate("view => view.theme.isDark") is False
    visitor.evaluate("view => view.set({ color_by: 'state', size_by: null })")

    notebook.command("apputils:change-theme", {"theme": "JupyterLab Dark"})

    visitor.until("view => view.theme.isDark")
    visitor.tab.wait_for_selector("#jupyterlab-splash", state="detached")
    visitor.until(f"view => ({PIXELS_AT})(view, 'n03') > 20")


@pytest.mark.slow
def test_a_cell_presents_and_saves_a_recording(notebook, visitor):
    visitor.click("Present")
    visitor.until("view => document.fullscreenElement === view.root && view.scale > 1")
    visitor.tab.keyboard.press("Escape")
    visitor.until("view => !document.fullscreenElement && view.scale === 1")

    for name, start in (("picture", b"\x89PNG"), ("recording", b"<!doctype html>")):
        with visitor.tab.expect_download() as download:
            visitor.click(f"Save {name}")
        assert download.value.path().read_bytes().startswith(start)


@pytest.mark.slow
def test_no_external_requests_and_no_console_errors(notebook, visitor):
    assert visitor.hosts() == {"127.0.0.1"}
    assert visitor.errors == []


@pytest.mark.slow
def test_after_a_restart_the_saved_notebook_shows_the_last_picture(notebook, visitor):
    notebook.tab.evaluate(RESTART)
    notebook.command("docmanager:save")
    notebook.open()

    visitor.tab.wait_for_selector(".p2pkit-still img >> nth=1")
    assert visitor.tab.locator(".p2pkit-still img").count() == 2
    saved = pictures(notebook)
    assert len(saved) == 2
    assert all(re.search(r"n02\S+ lookup (asked|reached)", one) for one in saved)
    assert visitor.hosts() == {"127.0.0.1"}


@pytest.mark.slow
def test_a_slow_page_follows_the_cluster_and_reports_a_silent_kernel(lab, browser):
    virtual = CELLS[0].replace("processes=2", "carrier='virtual'")
    lose_the_page = "view.widget._port.is_suspended = True\ncluster.add()"
    cells = virtual, "view = watch(cluster)", "cluster.add()", lose_the_page
    lab.write("slow.ipynb", *cells)
    with browser.new_page(viewport={"width": 1280, "height": 1100}) as tab:
        tab.add_init_script(SLOW_MODULES)
        notebook, visitor = Notebook(lab, tab, "slow.ipynb").open(), Visitor(tab)
        notebook.run(0)
        notebook.run(1)
        visitor.drawn()
        notebook.run(2)
        visitor.until("view => view.film.latest.nodes.size === 17")
        notebook.run(3)
        visitor.evaluate(MISS_PINGS)  # the page's timer would take 8 s
        visitor.until("view => view.film.latest.nodes.size === 18")
        tab.wait_for_selector(".p2p-notice", state="hidden")

        tab.evaluate(RESTART)

        visitor.wait_for(".p2p-notice", "run the cell again")
        visitor.wait_for(".p2p-live", "Offline")


@thorough
def test_an_earlier_view_is_live_when_it_is_shown_again(lab, browser):
    cells = (
        CELLS[0].replace("processes=2", "carrier='virtual'"),
        "view = watch(cluster)",
        "watch(cluster).freeze()\ncluster.add();",
        "view",
        "cluster.add();",
    )
    lab.write("again.ipynb", *cells)
    with browser.new_page(viewport={"width": 1280, "height": 3000}) as tab:
        notebook, visitor = Notebook(lab, tab, "again.ipynb").open(), Visitor(tab)
        notebook.run(0)
        notebook.run(1)
        visitor.drawn()
        notebook.run(2)
        tab.wait_for_selector(".p2pkit", state="detached")

        notebook.run(3)
        visitor.drawn()
        visitor.until("view => view.about.live && view.film.latest.nodes.size === 17")
        notebook.run(4)

        visitor.until("view => view.film.latest.nodes.size === 18")
        assert tab.locator(".p2pkit").count() == 1
        assert tab.locator(".p2pkit-still img").count() == 2


@thorough
def test_unconfigured_jupyterlab_also_saves_the_views_last_picture(browser, tmp_path):
    pytest.importorskip("jupyterlab")
    virtual = CELLS[0].replace("processes=2", "carrier='virtual'")
    with Lab(tmp_path, is_plain=True) as lab, browser.new_page() as tab:
        lab.write("plain.ipynb", virtual, "view = watch(cluster)", "cluster.kill(5)")
        notebook = Notebook(lab, tab, "plain.ipynb").open()
        notebook.run(0)
        notebook.run(1)
        Visitor(tab).drawn()
        notebook.command("docmanager:save")
        notebook.open()
        Visitor(tab).drawn()  # the kernel still runs, and so does the view
        notebook.run(2)
        tab.evaluate(RESTART)
        notebook.command("docmanager:save")
        notebook.open()

        tab.wait_for_selector(".p2pkit-still img")
        [saved] = pictures(notebook)
        assert re.search(r"n05 \w+ at [\d.:]+, dead", saved)
