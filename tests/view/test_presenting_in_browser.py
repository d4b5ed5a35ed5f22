"""The page around the drawing: tabs, the wheel, the menu, presenting and saving."""

from contextlib import ExitStack, closing
from itertools import combinations

import pytest
from PIL import Image

from p2pkit import Cluster, Guest, Room, textbook, watch
from p2pkit.protocols import Kademlia
from p2pkit.protocols.pubsub.description import TOPIC
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.support.browser import Visitor

pytestmark = [pytest.mark.browser, pytest.mark.slow]

ZOOM = "(view) => view.stage.network.getScale()"
NAME_OFFSET_PX = """({ labels, stage, scale }, name) => {
    labels.paint();
    const [x, y] = labels.at(name), node = stage.network.canvasToDOM(stage.at(name));
    return Math.hypot(x * scale - node.x, y * scale - node.y);
}"""

# Paints the names again; returns each with its middle, width and height on the screen.
PAINTED_NAMES = """({ labels, scene }) => {
    const { prototype } = CanvasRenderingContext2D, { fillText } = prototype;
    const names = [];
    prototype.fillText = function (text, x, y) {
        const box = this.measureText(text), matrix = this.getTransform();
        const middle = matrix.transformPoint({ x, y });
        const scale = Math.hypot(matrix.a, matrix.b);
        const height = box.actualBoundingBoxAscent + box.actualBoundingBoxDescent;
        const size = [scale * box.width, scale * height];
        if (scene.nodes.has(text)) names.push([text, middle.x, middle.y, ...size]);
        return fillText.call(this, text, x, y);
    };
    labels.paint();
    prototype.fillText = fillText;
    return names;
}"""
IS_SETTLED = """async ({ player, stage }) => {
    for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
    return !player.isBusy && !stage.moving.size;
}"""


@pytest.fixture
def view():
    with (
        Cluster(Kademlia, nodes=4, carrier="virtual", seed=5) as cluster,
        watch(cluster.wait_ready(), where="browser", show=False) as view,
    ):
        yield view


def test_more_tabs_than_connections_all_work_after_the_first_closes(browser, view):
    with browser.new_context(viewport={"width": 700, "height": 400}) as window:
        first, *others = [Visitor(window.new_page()).open(view.url) for _ in range(7)]

        others[-1].click("Add node")
        for one in (first, *others):
            one.until("(view) => view.film.latest.nodes.size === 5")
        first.tab.close()
        view.cluster.add()

        for one in others:
            one.until("(view) => view.film.latest.nodes.size === 6")
            assert one.errors == []


def test_a_call_is_drawn_in_place_of_an_earlier_action(visitor):
    is_publisher = "(view) => view.drawing.looks.get('n03').color === 'publisher'"
    with (
        start_scene("gossipsub", 8, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        director(cluster).pause()
        director(cluster).act("publish", 5)
        cluster[3].publish(TOPIC, b"later")
        cluster.advance(5)
        visitor.wait_for(".p2p-cost", "Cost: ")
        visitor.wait_for(".p2p-told", "n03's publish")
        visitor.until(is_publisher)
        assert view.still().picture.scene.looks["n03"].color == "publisher"

        visitor.click("Clear the path")
        visitor.until("(view) => view.legend.textContent.includes('publisher')")
        names = visitor.tab.locator(".p2p-legend > *").all_text_contents()
        assert names.count("mesh") == 1


def test_a_badge_and_its_fill_are_painted_in_the_same_frame(visitor):
    spy = """(view) => {
        const { drawing, stage: { network } } = view, paint = drawing.paint;
        let drawn = new Map(drawing.fills);
        view.seen = { badges: 0, early: 0 };
        network.on("beforeDrawing", () => { drawn = new Map(drawing.fills); });
        drawing.paint = (...tools) => {
            for (const [name, look] of drawing.living.filter(([, x]) => x.badge)) {
                view.seen.badges += 1;
                view.seen.early += drawn.get(name) !== drawing.fillOf(look.color);
            }
            return paint.apply(drawing, tools);
        };
    }"""
    with (
        start_scene("gossipsub", 8, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False, layout="circle") as view,
    ):
        director(cluster).pause()
        visitor.open(view.url).evaluate(spy)
        # The picture of a direct call could cover the overlay before any badge.
        cluster.at(0.1, "call", 3, "publish", "news", b"fresh")
        cluster.advance(2)
        visitor.until("(view) => view.seen.badges >= 8")
        assert visitor.evaluate("(view) => view.seen.early") == 0


def test_the_rings_of_a_split_chord_move_apart_and_return(visitor):
    is_one_ring = """({ drawing, stage }) => Boolean(drawing.axis) && [
        ...stage.places.values(),
    ].every(({ x, y }) => Math.abs(Math.hypot(x, y) - 400) < 2)"""
    with (
        start_scene("chord", 8, carrier="virtual") as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        visitor.open(view.url).until(is_one_ring)
        by_id = [one.name for one in sorted(cluster, key=lambda one: one.id)]
        with cluster.partition([by_id[:4], by_id[4:]]):
            cluster.advance(40)
            is_left = "({ stage }, names) => names.every((x) => stage.at(x).x < 0)"
            visitor.until(is_left, by_id[:4])
            visitor.until("(view) => !view.drawing.axis")
            cluster.kill(by_id[0])
        cluster.advance(60)
        visitor.until(is_one_ring)
        assert visitor.errors == []


def test_wheel_scrolls_a_long_page_and_zooms_with_ctrl(visitor, view):
    tab = visitor.open(view.url).tab
    tab.evaluate("document.body.style.paddingBottom = '2000px'")
    tab.hover(".p2p-canvas")
    before = visitor.evaluate(ZOOM)

    tab.mouse.wheel(0, 50)
    visitor.until("() => scrollY > 0")
    assert visitor.evaluate(ZOOM) == before

    tab.keyboard.down("Control")
    tab.mouse.wheel(0, 50)
    visitor.until(f"(view, before) => ({ZOOM})(view) < before", before)


@pytest.fixture
def scene_view():
    with (
        start_scene("kademlia", carrier="virtual", seed=5) as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        yield view


def test_menu_groups_scenes_by_topic_and_hints_stay(visitor, scene_view):
    view = scene_view
    titles = {"a": "First", "b": "Second", "c": "Third"}
    view.offer(titles, "c", lambda *_: None, {"a": "One", "b": "Two", "c": "One"})
    view.selected = "n01"
    tab = visitor.open(view.url).tab

    visitor.wait_for(".p2p-panel", "n01")
    options = tab.locator("optgroup[label=One] option").all_text_contents()
    assert options == ["First", "Third"]
    assert tab.get_by_label("Protocol").input_value() == "c"
    assert tab.is_visible(".p2p-hints")


def test_presentation_enlarges_type_and_is_driven_by_keys(visitor, view):
    visitor.tab.set_viewport_size({"width": 1920, "height": 1080})
    tab = visitor.open(view.url).tab
    small = tab.locator(".p2p-caption").bounding_box()["height"]
    view.cluster.begin(0, "lookup", 42)
    began_s = view.cluster.now()

    visitor.click("Present")
    visitor.until("(view) => document.fullscreenElement === view.root")
    assert tab.locator(".p2p-caption").bounding_box()["height"] >= 2 * small
    assert not tab.is_visible(".p2p-side")

    tab.keyboard.press("PageDown")
    visitor.until("(view, began_s) => view.about.now_s > began_s", began_s)
    # Canvases are magnified too, and their names stay beside the nodes.
    assert (
        visitor.evaluate("(v) => v.labels.canvas.getContext('2d').getTransform().a") > 2
    )
    assert visitor.evaluate(NAME_OFFSET_PX, "n01") < 1
    for is_running in (True, False):
        tab.keyboard.press("Space")
        visitor.until("(view, on) => view.about.is_running === on", is_running)
    tab.keyboard.press("s")
    assert tab.is_visible(".p2p-side")

    tab.keyboard.press("Escape")
    visitor.until("(view) => view.scale === 1 && !document.fullscreenElement")
    assert visitor.errors == []


def present(visitor, view):
    visitor.tab.set_viewport_size({"width": 1280, "height": 720})
    visitor.open(view.url).click("Present")
    visitor.until("(view) => view.scale > 1")


def assert_legible(visitor, names, *, is_slanted=False):
    visitor.until(IS_SETTLED)
    painted = visitor.evaluate(PAINTED_NAMES)
    assert visitor.tab.locator(".p2p-stage").bounding_box()["height"] >= 720 * 2 / 3
    assert sorted(name for name, *_ in painted) == sorted(names)
    assert min(height for *_, height in painted) >= 12
    overlapping = [
        (a[0], b[0])
        for a, b in combinations(painted, 2)
        if all(abs(a[i] - b[i]) < (a[i + 2] + b[i + 2]) / 2 for i in (1, 2))
    ]
    assert is_slanted or overlapping == []


def test_presentation_names_every_node_of_a_tree_and_beside_a_route(visitor):
    cluster = Cluster(Kademlia, 40, carrier="virtual", seed=2, converged=True)
    with cluster, watch(cluster.wait_ready(), where="browser", show=False) as view:
        names = [node.name for node in cluster]
        present(visitor, view)
        assert_legible(visitor, names, is_slanted=True)

        cluster[3].put(b"song")
        visitor.until("(view) => view.figure.isShown")
        assert_legible(visitor, names)


def test_a_presented_room_has_large_pictures_and_every_name(visitor):
    axe = pytest.importorskip("axe_playwright_python.sync_playwright").Axe()
    students = [f"Student {'x' * (i % 3)}{i}" for i in range(12)]
    address = visitor.tab.locator('[data-label="Room"] > span')
    with Room(textbook.Rumor, nodes=40) as room, ExitStack() as stack:
        for name in students:
            guest = Guest(room.address, room.code, name, textbook.Rumor)
            stack.enter_context(closing(guest))
        names = [node.name for node in room]
        present(visitor, stack.enter_context(watch(room, where="browser", show=False)))
        assert_legible(visitor, names)
        joining_px = address.bounding_box()["height"]

        guest.publish("no exam")
        visitor.until("(view) => view.figure.isShown && !view.player.isGrowing")
        assert_legible(visitor, names)
        assert address.bounding_box()["height"] < joining_px
        assert room.code in address.text_content()
        for _theme in ("light", "dark"):
            found = axe.run(visitor.tab)
            assert found.violations_count == 0, found.generate_report()
            visitor.click("Switch theme")


def test_presenter_keys_work_after_a_button_and_a_typed_action(visitor, view):
    view.selected = "n01"
    tab = visitor.open(view.url).tab
    visitor.click("Present")
    tab.keyboard.press("s")

    tab.get_by_label("Lookup: word").press_sequentially("a cs")
    assert tab.get_by_label("Lookup: word").input_value().count("a cs") == 1
    tab.keyboard.press("Enter")
    visitor.wait_for(".p2p-status", "a cs")
    view.cluster.advance(5)
    visitor.until("({ player }) => player.hops.length > 1 && !player.isGrowing")
    visitor.evaluate("(view) => view.player.step(-Infinity)")
    tab.get_by_label("Lookup: word").press("PageDown")
    assert visitor.evaluate("(view) => view.player.count") == 1

    visitor.click("Kill")
    tab.wait_for_selector(".p2p-do-restart:focus")
    tab.keyboard.press("Space")
    visitor.until("(view) => view.about.is_running")
    assert view.cluster[1].state == "dead"

    tab.keyboard.press("s")
    assert tab.get_by_role("button", name="Clear the path").is_visible()
    tab.keyboard.press("c")
    tab.wait_for_selector(".p2p-path", state="hidden")
    assert visitor.errors == []


def test_drawing_changes_its_height_only_for_the_longest_legend_yet(visitor, view):
    height_with = """async (view, count) => {
        view.pieces.legend = () =>
            Array.from({ length: count }, (_, i) => ["dot", "red", `category ${i}`]);
        view.chrome();
        for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
        const foot = view.legend.parentElement;
        return [view.holder.clientHeight, foot.scrollHeight - foot.clientHeight];
    }"""
    visitor.open(view.url)

    sizes = [visitor.evaluate(height_with, x) for x in (0, 30, 0, 1, 30, 5)]

    heights, hidden_px = zip(*sizes, strict=True)
    assert len(set(heights[1:])) == 1
    assert not any(hidden_px)
    assert visitor.errors == []


def test_buttons_save_a_picture_and_a_recording_that_opens(visitor, view, tmp_path):
    tab = visitor.open(view.url).tab
    for name in ("Save picture", "Save recording"):
        with tab.expect_download() as download:
            visitor.click(name)
        download.value.save_as(tmp_path / download.value.suggested_filename)

    drawing = tab.locator(".p2p-stage").bounding_box()
    with Image.open(tmp_path / "kademlia.png") as picture:
        width, height = picture.size
        legend_top = height - 2 * tab.locator(".p2p-foot").bounding_box()["height"]
        for top, bottom in ((100, legend_top), (legend_top, height)):
            assert len(picture.crop((0, top, width, bottom)).getcolors(2**24)) > 10
    assert width == 2 * drawing["width"]

    assert visitor.errors == []
    visitor.open((tmp_path / "kademlia.html").as_uri())
    visitor.wait_for(".p2p-caption", "4 nodes")
    assert not tab.get_by_role("button", name="Save recording").is_visible()
