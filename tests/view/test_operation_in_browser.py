"""The picture of a followed operation, as a browser draws it."""

from itertools import combinations

import pytest

from p2pkit import Cluster, watch
from p2pkit.core import Finished
from p2pkit.protocols import Kademlia
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from p2pkit.textbook import Flooding
from p2pkit.view.render.operation.sheet import WIDTH
from tests.support.sizes import large

pytestmark = [pytest.mark.browser, pytest.mark.slow]

# Paints the layers again; returns the box of each text, and the disc of each node.
PAINTED = """(view) => {
    const { prototype } = CanvasRenderingContext2D, { fillText } = prototype;
    const texts = [], { labels, pulses, stage } = view;
    prototype.fillText = function (text, x, y, ...rest) {
        const box = this.measureText(text);
        const across = [x - box.actualBoundingBoxLeft, x + box.actualBoundingBoxRight];
        const top = y - box.actualBoundingBoxAscent;
        const down = [top, y + box.actualBoundingBoxDescent];
        if (text) texts.push([text, across, down]);
        return fillText.call(this, text, x, y, ...rest);
    };
    labels.paint();
    pulses.paint(performance.now());
    prototype.fillText = fillText;
    const disc = (name) => [name, ...labels.at(name), labels.radius(name)];
    return [texts, [...stage.shown.nodes.keys()].map(disc)];
}"""


HAS_MARKS = "(view) => view.film.frames.some((frame) => frame.marks.length)"


def overlaps(texts, discs):
    """Return the pairs of labels that cover each other, and of labels and nodes."""
    found = [
        (a[0], b[0])
        for a, b in combinations(texts, 2)
        if all(a[i][0] < b[i][1] and b[i][0] < a[i][1] for i in (1, 2))
    ]
    for text, (left, right), (top, bottom) in texts:
        for name, x, y, radius in discs:
            gap = complex(max(left - x, 0, x - right), max(top - y, 0, y - bottom))
            is_badge = abs(complex((left + right) / 2 - x, (top + bottom) / 2 - y)) < 3
            if abs(gap) < radius and not is_badge:
                found.append((text, name))
    return found


def show_step(visitor, step):
    visitor.evaluate("(view, step) => view.player.show(step)", step)
    visitor.until("(view) => view.drawing.picture === view.player.picture")
    visitor.until("(view) => !view.stage.moving.size && !view.ticking")


def test_stepping_through_a_rumor_moves_its_states_and_chart(visitor):
    counts = "(view) => view.drawing.shown.samples.at(-1)[1]"
    fills = "(view) => new Set(view.drawing.fills.values()).size"
    with (
        start_scene("rumor", 8, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        director(cluster).act("publish", "n05")
        cluster.advance(5)  # the workload's rumors follow
        visitor.open(view.url)
        visitor.wait_for(".p2p-cost", "Cost: ")
        for step in 0, 1:
            show_step(visitor, step)
            assert sorted(visitor.evaluate(counts).values()) == [1 + step, 7 - step]
            assert visitor.evaluate(fills) == 2
        visitor.wait_for(".p2p-legend", "infective")
        assert "hop 1" not in visitor.tab.inner_text(".p2p-legend")
        assert "result came after" in visitor.tab.get_attribute(".p2p-cost", "title")


@pytest.mark.parametrize(
    ("name", "action"),
    [("kademlia", "lookup"), large("chord", "put"), ("gnutella", "search")],
)
def test_the_nodes_of_an_action_are_named_and_no_label_is_covered(
    visitor, name, action
):
    visitor.tab.set_viewport_size({"width": 1280, "height": 720})
    with (
        start_scene(name, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False, selected="n14") as view,
    ):
        director(cluster).act(action, "n14")
        cluster.advance(3)
        visitor.open(view.url)
        visitor.wait_for(".p2p-cost", "Cost: ")
        involved = visitor.evaluate("(view) => [...view.player.involved]")
        for _ in range(2):  # the diagram takes room from the drawing
            show_step(visitor, visitor.evaluate("(view) => view.player.hops.length"))
            texts, discs = visitor.evaluate(PAINTED)
            assert {text for text, *_ in texts} >= set(involved)
            assert overlaps(texts, discs) == []
            visitor.click("Show the space-time diagram")


@pytest.mark.parametrize("layout", [None, large("circle")])
def test_a_path_has_no_other_traffic_and_no_covered_label(visitor, layout):
    with Cluster(Kademlia, 32, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()[17].lookup(cluster[3].put(b"hello"))
        path = cluster.trace.of(Finished)[-1]
        with watch(cluster, path, layout, where="browser", show=False) as view:
            visitor.open(view.url)
            visitor.until("(view) => view.player.isAtRest")
            cluster.restart(5)  # other traffic, which is no call
            cluster.advance(0.1)
            visitor.until(HAS_MARKS)
            assert overlaps(*visitor.evaluate(PAINTED)) == []
            assert visitor.evaluate("(view) => view.pulses.dots.length") == 0


@pytest.mark.parametrize(("width", "is_stacked"), [(940, False), (420, True)])
def test_the_overlay_stays_live_beside_the_figure(visitor, width, is_stacked):
    tab = visitor.tab
    tab.set_viewport_size({"width": width, "height": 900})
    cluster = Cluster(Flooding, 16, carrier="virtual", seed=7).wait_ready()
    with cluster, watch(cluster, where="browser", show=False) as view:
        visitor.open(view.url)
        cluster[3].search("song")
        visitor.wait_for(".p2p-told", "n03's search")
        visitor.until("(view) => view.player.route.arrows.length >= 15")
        overlay = tab.locator(".p2p-canvas").bounding_box()
        figure = tab.locator(".p2p-figure").bounding_box()
        start, size = ("y", "height") if is_stacked else ("x", "width")
        assert overlay[size] > 200
        assert overlay[start] + overlay[size] <= figure[start] + 1

        visitor.click("Previous step of the path")  # news end the stepping
        cluster.kill(5)
        cluster.add()
        visitor.wait_for(".p2p-told", "n05 went down, and n16 joined")
        visitor.until("(view) => view.stage.shown.nodes.has('n16')")
        tab.locator('[data-node="n03"]').hover()
        visitor.until("(view) => view.pointed.includes('n03')")

        visitor.click("Figure")
        tab.wait_for_selector(f'.p2p-figure svg[width="{WIDTH}"]')
        assert tab.locator(".p2p-canvas").is_visible()
        assert visitor.errors == []


@pytest.mark.essential
def test_a_call_on_sockets_is_drawn_and_can_be_handled_after_close(visitor):
    tab = visitor.tab
    tab.set_viewport_size({"width": 940, "height": 510})  # a cell on a small laptop
    cluster = Cluster(Flooding, 16, processes=1, seed=7)
    with cluster, watch(cluster.wait_ready(), where="browser", show=False) as view:
        visitor.open(view.url)
        cluster[9].share("song")
        cluster[3].search("song")
        cluster.close()
        visitor.wait_for(".p2p-status", "closed")
        visitor.wait_for(".p2p-told", "from n09")
        visitor.until("(view) => view.figure.isShown && !view.player.isBusy")
        bar = tab.locator(".p2p-cost-bar").bounding_box()
        assert bar["y"] + bar["height"] < 510
        assert tab.locator(".p2p-side").is_hidden()

        finder = tab.locator('[data-node="n09"]')
        link = tab.locator(f'[data-to="{finder.get_attribute("data-spot")}"] path').last
        before = link.get_attribute("d")
        finder.drag_to(tab.locator(".p2p-figure"), target_position={"x": 200, "y": 30})
        assert link.get_attribute("d") != before
        width = finder.bounding_box()["width"]
        finder.dispatch_event("wheel", {"deltaY": -1, "ctrlKey": True})
        assert finder.bounding_box()["width"] > width
        overlay = tab.locator(".p2p-place").bounding_box()
        finder.click()
        visitor.wait_for(".p2p-panel h2", "n09")
        row = tab.locator(".p2p-body tr").first.bounding_box()
        figure = tab.locator(".p2p-figure").bounding_box()
        assert figure["x"] < row["x"] < figure["x"] + figure["width"]
        assert row["y"] + row["height"] < figure["y"] + figure["height"]
        tab.locator(".p2p-body summary").first.click()
        assert tab.locator(".p2p-place").bounding_box() == overlay

        visitor.click("Overlay")
        tab.wait_for_selector(".p2p-figure", state="hidden")
        visitor.wait_for(".p2p-caption", "16 nodes")
        assert visitor.errors == []


def test_a_silent_call_is_told_in_a_page_that_opens_after_it(visitor):
    with (
        Cluster(Flooding, 6, carrier="virtual").wait_ready() as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        cluster[2].share("song")
        assert "sent no message" in repr(view.still())
        visitor.open(view.url)
        visitor.wait_for(".p2p-status", "n02's share sent no message")
