"""Overlay pages in Chromium: they work without errors or external requests."""

import signal
import subprocess
import sys

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Finished
from p2pkit.protocols import Kademlia
from p2pkit.view import still
from tests.support.browser import PIXELS_AT

pytestmark = pytest.mark.browser


# Whether a node has the dashed rim of a dead one.
IS_DEAD = """(view, name) =>
    view.stage.shown.nodes.get(name).includes('"borderDashes":[')"""
IS_GONE = "(view, name) => !view.stage.shown.nodes.has(name)"

PAINTED = """view => {
    const canvas = view.root.querySelector("canvas");
    const data = canvas.getContext("2d")
        .getImageData(0, 0, canvas.width, canvas.height).data;
    let painted = 0;
    for (let i = 3; i < data.length; i += 4) painted += data[i] > 0;
    return painted;
}"""


FETCH = """([url, method]) =>
    fetch(url, { method }).then((answer) => answer.status, () => "refused")"""

UNLABELED_CONTROLS = """view => [...view.root.querySelectorAll("button, input, select")]
    .filter((one) => !one.labels?.length && !one.textContent.trim())
    .filter((one) => !one.getAttribute("aria-label"))
    .map((one) => one.outerHTML)"""


@pytest.fixture(scope="module")
def cluster():
    with Cluster(Kademlia, nodes=32, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()
        cluster[3].get(cluster[20].put(b"hello"))
        yield cluster


@pytest.fixture
def small():
    with Cluster(Kademlia, nodes=8, carrier="virtual", seed=7) as cluster:
        yield cluster.wait_ready()


@pytest.mark.slow
def test_saved_picture_renders_without_network_requests(visitor, cluster, tmp_path):
    path = cluster.trace.of(Finished)[-1]

    url = still(cluster, path=path).save(tmp_path / "a.html").as_uri()
    visitor.tab.goto(url)
    visitor.drawn()

    canvas = "document.querySelector('canvas')"
    assert visitor.tab.evaluate(f"{canvas}.width") > 500
    assert visitor.errors == []
    assert {url.split(":")[0] for url in visitor.requests[1:]} == {"blob"}  # embedded
    assert "32 nodes" in visitor.tab.inner_text("#caption")
    assert "unneeded request" in visitor.tab.inner_text("#legend")
    assert visitor.tab.evaluate("document.compatMode") == "CSS1Compat"


@pytest.mark.slow
def test_static_picture_is_shown_as_an_image(visitor, cluster):
    visitor.tab.set_content(still(cluster)._repr_html_())

    assert visitor.tab.evaluate("document.images[0].naturalWidth") > 600
    assert visitor.errors == []


@pytest.mark.slow
def test_a_view_that_is_hidden_within_one_frame_is_drawn_afterward(visitor, small):
    # As JupyterLab does after a change of theme. No observer of sizes notices it.
    hide_while_drawing = """async view => {
        const { stage, root } = view, frame = () => new Promise(requestAnimationFrame);
        for (let draws = -1; draws !== stage.draws;) {
            draws = stage.draws;
            for (let i = 0; i < 10; i++) await frame();
        }
        await new Promise((resolve) => setTimeout(resolve)); // between two frames
        stage.network.body.nodes.n03.options.color.background = "#12ab34";
        stage.redraw();
        root.style.display = "none";
        await frame();
        root.style.display = "";
    }"""
    with watch(small, layout="circle", where="browser", show=False) as view:
        visitor.open(view.url)
        visitor.evaluate(hide_while_drawing)

        visitor.until(f"view => ({PIXELS_AT})(view, 'n03') > 20")


@pytest.mark.essential
def test_a_killed_node_turns_gray_on_the_canvas(visitor, small):
    with watch(small, layout="circle", where="browser", show=False) as view:
        visitor.open(view.url)
        assert visitor.evaluate(PAINTED) > 1_000
        assert visitor.evaluate(PIXELS_AT, "n03") > 20

        small.kill(3)
        visitor.until(
            f"async (view, name) => await ({PIXELS_AT})(view, name) === 0", "n03"
        )
        visitor.wait_for(".p2p-legend", "dead")
        visitor.wait_for(".p2p-caption", "1 dead")
        assert visitor.errors == []
        assert visitor.hosts() == {"127.0.0.1"}


@pytest.mark.slow
def test_a_click_on_an_edge_shows_its_traffic(visitor, browser, small):
    with watch(small, where="browser", show=False) as view:
        visitor.open(view.url)
        other = type(visitor)(browser.new_page()).open(view.url)
        small[1].lookup(small[4].id)
        pair = visitor.evaluate("view => view.scene.pairs.keys().next().value")
        pair = pair.replace("\n", " ")

        visitor.evaluate("(view, pair) => view.select(pair)", pair)

        visitor.wait_for(".p2p-panel h2", pair.replace(" ", " and "))
        visitor.wait_for(".p2p-body", "Traffic in both directions")
        # Python receives the selection before it forwards it to other pages.
        other.until("(view, pair) => view.settings.selected === pair", pair)
        assert view.selected == pair
        other.tab.close()


@pytest.mark.slow
def test_tabs_stay_in_sync_with_each_other_and_with_python(visitor, browser, small):
    with watch(small, where="browser", show=False) as view:
        visitor.open(view.url)
        other = type(visitor)(browser.new_page()).open(view.url)

        small.kill(5)
        view.color_by = "in-degree"

        for tab in (visitor, other):
            tab.until(IS_DEAD, "n05")
            tab.until("view => view.settings.color_by === 'in-degree'")
            tab.wait_for(".p2p-legend", "in-degree (known by)")
        scenes = [
            one.evaluate(
                "view => [[...view.scene.nodes], [...view.scene.edges.keys()].sort()]"
            )
            for one in (visitor, other)
        ]
        assert scenes[0] == scenes[1]
        told = {name: node["state"] for name, node in scenes[0][0]}
        assert told == {node.name: node.state for node in small}
        edges = {tuple(one.split("\n")[:2]) for one in scenes[0][1]}
        assert edges == set(small.graph().edges)

        other.tab.get_by_text("Display", exact=True).click()
        other.tab.get_by_label("Show dead nodes").uncheck()
        visitor.until(IS_GONE, "n05")
        visitor.wait_for(".p2p-caption", "1 dead (hidden)")
        assert view.show_dead is False
        other.tab.close()


@pytest.mark.slow
def test_saved_run_can_be_scrubbed_and_played_offline(visitor, small, tmp_path):
    with watch(small, where="browser", show=False) as view:
        small.advance(1)
        small.kill(5)
        small.advance(1)
        small[1].lookup(small[2].id)
        page = view.save(tmp_path / "run.html")

    visitor.open(page.as_uri())
    assert visitor.evaluate(IS_DEAD, "n05")

    visitor.evaluate("view => view.timeline.scrub(view.film.first_s)")
    visitor.until(f"(view, name) => !({IS_DEAD})(view, name)", "n05")
    visitor.tab.get_by_role("button", name="Play", exact=True).click()
    visitor.until(IS_DEAD, "n05")

    assert visitor.errors == []
    assert visitor.hosts() == set()


@pytest.mark.slow
def test_view_reports_a_closed_cluster_and_keeps_the_picture(visitor):
    with Cluster(Kademlia, nodes=8, carrier="virtual", seed=7) as cluster:
        view = watch(cluster.wait_ready(), where="browser", show=False)
        visitor.open(view.url)

    visitor.wait_for(".p2p-status", "The cluster is closed")
    visitor.wait_for(".p2p-hints", "drag the time slider")
    assert visitor.evaluate("view => view.stage.shown.nodes.size") == 8
    view.close()
    assert visitor.tab.locator(".p2p-do-kill").count() == 0


@pytest.mark.slow
def test_cross_origin_requests_are_refused(visitor, small):
    with (
        watch(small, where="browser", show=False) as view,
        watch(small, where="browser", show=False) as other,
    ):
        visitor.open(other.url)
        for path in ("/events?", "/say?"):
            target = view.url.replace("/?", path)
            method = "POST" if "say" in path else "GET"
            outcome = visitor.tab.evaluate(
                FETCH,
                [target, method],
            )
            assert outcome == "refused"


@pytest.mark.slow
def test_controls_work_by_keyboard_and_have_labels(visitor, small):
    with watch(small, where="browser", show=False) as view:
        visitor.open(view.url)
        assert visitor.evaluate(UNLABELED_CONTROLS) == []

        visitor.tab.locator(".p2p-canvas").focus()
        visitor.tab.keyboard.press("ArrowRight")
        visitor.wait_for(".p2p-panel h2", "n00")
        visitor.tab.keyboard.press("Escape")
        visitor.until("view => view.settings.selected === null")


@pytest.mark.slow
def test_demo_shows_real_processes_and_exits_cleanly(visitor):
    command = [sys.executable, "-m", "p2pkit.cli", "demo", "--nodes", "8"]
    demo = subprocess.Popen(
        [*command, "--no-browser"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        line = demo.stdout.readline()
        assert line.startswith("8 kademlia nodes"), demo.stderr.read()
        address = line.split()[-1]
        visitor.open(address)
        assert "8 nodes" in visitor.tab.inner_text(".p2p-caption")
        visitor.tab.get_by_label("Node", exact=True).select_option("n03")
        visitor.tab.get_by_role("button", name="Lookup").click()
        visitor.wait_for(".p2p-history", "n03 looked up")
        visitor.wait_for(".p2p-told", "n03 looked up")
        visitor.wait_for(".p2p-cost", "Cost: ")
        # During the replay, the next step would be any, and might be a reply.
        visitor.until("({ player }) => !player.isGrowing && !player.isBusy")
        visitor.click("Next step of the path")
        visitor.wait_for(".p2p-path", "n03 asks")
        visitor.tab.get_by_role("button", name="Kill").click()
        visitor.until(IS_DEAD, "n03")

        visitor.tab.get_by_label("Protocol").select_option("gnutella")
        visitor.tab.get_by_label("Runs on").select_option("virtual time")
        visitor.until(
            "({ about }) => about.menu.current === 'gnutella' && about.is_running",
            limit_ms=60_000,
        )
        visitor.wait_for("h1", "Gnutella")
        visitor.wait_for(".p2p-ticker", "Workload: n")
        visitor.click("Pause workload")
        visitor.wait_for("button", "Resume workload")
        assert visitor.hosts() == {"127.0.0.1"}
        assert visitor.errors == []

        bare = address.partition("?")[0]
        for path in ("", "events", "say"):
            ask = visitor.tab.request.post if path == "say" else visitor.tab.request.get
            assert ask(bare + path).status == 403

        demo.send_signal(signal.SIGTERM)
        assert demo.wait(15) == 0
        assert "Traceback" not in demo.stderr.read()
    finally:
        if demo.poll() is None:
            demo.kill()
            demo.wait(10)
        demo.stdout.close()
        demo.stderr.close()
