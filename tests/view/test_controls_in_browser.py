"""Every kind of control of the live view, used with mouse and keyboard in Chromium."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.cluster.control.in_flight import in_flight
from p2pkit.protocols import Floodsub, Kademlia
from tests.cluster.replays import run_cell, state
from tests.support.browser import PIXELS_AT

pytestmark = pytest.mark.browser


ON_PAGE = """(view, [x, y]) => {
    const { left, top } = view.holder.getBoundingClientRect();
    return [left + x, top + y];
}"""

STILL = "view => view.pulses.dots.length > 0 && !view.pulses.isBusy"


def node_at(visitor, name):
    return visitor.evaluate(
        ON_PAGE, visitor.evaluate("(v, name) => v.labels.at(name)", name)
    )


def select(visitor, name):
    visitor.tab.get_by_label("Node", exact=True).select_option(name)
    visitor.wait_for(".p2p-panel h2", name)


@pytest.fixture
def cluster():
    with Cluster(Kademlia, nodes=8, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready().advance(1)
        yield cluster


@pytest.fixture
def view(cluster, visitor):
    with watch(cluster, where="browser", show=False) as view:
        visitor.open(view.url)
        yield view
        assert visitor.errors == []


HEIGHTS = """(view) => {
    const heights = [view.holder.clientHeight];
    view.picker.toggle();
    heights.push(view.holder.clientHeight);
    view.picker.toggle();
    view.player.element.hidden = false;
    return [...heights, view.holder.clientHeight];
}"""


@pytest.mark.slow
def test_the_drawing_keeps_its_height_when_the_row_above_it_changes(visitor, view):
    heights = visitor.evaluate(HEIGHTS)

    assert max(heights) - min(heights) <= 1


def test_inspect_kill_and_restart_a_node_without_losing_focus(visitor, cluster, view):
    visitor.tab.mouse.click(*node_at(visitor, "n02"))
    visitor.wait_for(".p2p-panel h2", "n02, alive")
    row = visitor.tab.locator("details", has_text="k-buckets").locator("tbody tr").first
    row.hover()
    contacts = row.locator("td").nth(2).inner_text().split(", ")
    assert visitor.evaluate("view => view.pointed") == contacts

    visitor.click("Freeze")
    visitor.click("Resume")
    visitor.wait_for(".p2p-panel button", "Freeze")
    visitor.click("Kill")
    visitor.wait_for(".p2p-panel h2", "n02, dead")
    assert cluster[2].state == "dead"
    visitor.tab.keyboard.press("Enter")  # Restart has the focus
    visitor.wait_for(".p2p-panel h2", "n02, alive")

    visitor.click("Add node")
    visitor.wait_for(".p2p-caption", "9 nodes")


@pytest.mark.slow
def test_step_through_an_action_then_inspect_and_drop_a_message(visitor, cluster, view):
    select(visitor, "n02")
    visitor.tab.get_by_label("Put: value").fill("<b>tea</b>")
    visitor.tab.keyboard.press("Enter")
    visitor.wait_for(".p2p-status", "Time is paused")
    visitor.click("Step")
    visitor.wait_for(".p2p-status", "received Get from n02")

    visitor.until("view => view.about.flights.some((one) => one.label === 'Reply')")
    visitor.until("view => view.pulses.dots.some((x) => x.message.label === 'Reply')")
    visitor.until(STILL)
    dot = "v => v.pulses.dots.find((one) => one.message.label === 'Reply')"
    dot = visitor.evaluate(dot)
    visitor.tab.mouse.click(*visitor.evaluate(ON_PAGE, [dot["x"], dot["y"]]))
    visitor.wait_for(".p2p-panel h2", "Reply")
    reply = in_flight(cluster.run)[-1]
    visitor.wait_for(".p2p-packet-field", f"({reply.source})")
    visitor.wait_for(".p2p-packet-bytes", reply.data[8:16].hex())
    visitor.click("Drop")
    visitor.wait_for(".p2p-panel", "No longer in flight")
    assert reply not in in_flight(cluster.run)

    visitor.tab.get_by_label("Speed").select_option("4")
    visitor.click("Play")
    visitor.wait_for(".p2p-history", "n02 stored '<b>tea</b>'")
    visitor.wait_for(".p2p-cost", "Cost: ")
    visitor.wait_for(".p2p-play", "Pause")
    visitor.click("Pause")
    visitor.wait_for(".p2p-play", "Play")
    visitor.until("view => !view.player.isGrowing && !view.player.isBusy")
    visitor.click("Next step of the path")
    visitor.wait_for(".p2p-path", "step 1 of")
    visitor.wait_for(".p2p-path", f"n02 asks {reply.source} for")
    visitor.click("Show the space-time diagram")
    visitor.tab.wait_for_selector(".p2p-arrow.p2p-current", state="attached")
    arrows = visitor.tab.locator(".p2p-arrow")
    assert "p2p-current" in arrows.first.get_attribute("class")
    arrows.last.dispatch_event("pointerenter")
    visitor.wait_for(".p2p-path", f"step {arrows.count()} of {arrows.count()}")
    visitor.wait_for(".p2p-cost", f"Cost: {arrows.count()} messages")
    visitor.click("Clear the path")
    assert visitor.tab.locator(".p2p-diagram").is_hidden()
    assert visitor.tab.locator(".p2p-path").is_hidden()


@pytest.mark.slow
def test_partition_heal_and_link_fault_controls(visitor, cluster, view):
    places = {one.name: node_at(visitor, one.name) for one in cluster}
    middle = sum(x for x, _ in places.values()) / len(places)
    left = {name for name, (x, _) in places.items() if x < middle - 20}
    extra = max(places, key=places.get)
    area = visitor.tab.locator(".p2p-place").bounding_box()
    visitor.click("Partition…")
    visitor.tab.mouse.move(area["x"] + 5, area["y"] + 5)
    visitor.tab.mouse.down()
    visitor.tab.mouse.move(middle - 20, area["y"] + area["height"] - 5)
    visitor.tab.mouse.up()
    visitor.tab.mouse.click(*node_at(visitor, extra))
    visitor.click("Split")

    visitor.wait_for(".p2p-faults", f"{len(left) + 1} nodes")
    assert cluster.run.rules[0].groups[0] == {
        cluster[x].address for x in {*left, extra}
    }
    visitor.click("Heal")
    visitor.tab.wait_for_selector(".p2p-faults", state="hidden")
    assert cluster.run.rules == ()

    select(visitor, "n01")
    visitor.tab.get_by_label("Link to").select_option("n05")
    visitor.click("Cut")
    visitor.wait_for(".p2p-panel", "This link is cut")
    visitor.tab.get_by_label("Latency of this link in ms").fill("250")
    visitor.click("Slow")
    visitor.wait_for(".p2p-panel", "latency of 250 ms")
    visitor.click("Restore")
    visitor.wait_for(".p2p-status", "Restored")
    assert cluster.run.rules == ()

    for label, said in [
        ("Packet loss", "1%"),
        ("Latency", "15 ms"),
        ("Churn", "1 node a minute"),
    ]:
        visitor.tab.get_by_label(label, exact=True).press("ArrowRight")
        visitor.wait_for(".p2p-status", said)


@pytest.mark.slow
def test_rewind_starts_a_new_timeline_and_exported_code_reproduces_it(
    visitor, cluster, view
):
    began_s = cluster.now()
    cluster.advance(2)
    select(visitor, "n05")
    visitor.click("Kill")
    visitor.wait_for(".p2p-status", "Killed n05")
    cluster.advance(1)
    visitor.until("(view, s) => Number(view.timeline.input.max) >= s", cluster.now())

    track = visitor.tab.get_by_label("Time of the run")
    track.click(position={"x": track.bounding_box()["width"] / 3, "y": 12})
    visitor.click("Rewind here")
    visitor.wait_for(".p2p-status", "Rewound")
    assert began_s < cluster.now() < began_s + 2
    visitor.wait_for(".p2p-panel h2", "n05, alive")

    visitor.click("Lookup")
    visitor.click("Freeze")
    visitor.click("Undo: Froze n05.")
    visitor.wait_for(".p2p-status", "Rewound")
    visitor.click("Step")
    visitor.wait_for(".p2p-status", "received")
    visitor.tab.context.grant_permissions(["clipboard-read", "clipboard-write"])
    visitor.click("Copy as Python")
    visitor.wait_for(".p2p-status", "Copied")

    cell = visitor.tab.evaluate("navigator.clipboard.readText()")
    assert ("kill" in cell, "pause" in cell, "lookup" in cell) == (False, False, True)
    with run_cell(cell) as again:
        assert state(again) == state(cluster)


@pytest.mark.slow
def test_stepping_works_on_real_sockets_and_in_a_saved_page(visitor, tmp_path):
    with (
        Cluster(Kademlia, nodes=4, processes=1, seed=7, progress="none") as cluster,
        watch(cluster.wait_ready(), where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        cluster[1].lookup(5)
        marks = "view.film.frames.flatMap((frame) => frame.marks)"
        visitor.until(f"view => {marks}.some((one) => one.label === 'Reply')")
        visitor.click("Pause")
        visitor.click("Back")
        visitor.wait_for(".p2p-body", "sender_id")
        assert visitor.tab.get_by_role("button", name="Drop").count() == 0
        visitor.click("Live")
        visitor.until("view => view.isLive")
        page = view.save(tmp_path / "run.html")

    visitor.open(page.as_uri())
    visitor.click("Step")
    visitor.wait_for(".p2p-body", "sender_id")
    select(visitor, "n01")
    visitor.wait_for(".p2p-body", "k-buckets at")
    assert visitor.errors == []


@pytest.mark.slow
def test_names_with_spaces_keep_their_edges_and_panels(visitor):
    names = ["New York", "New", "York City"]
    ring = list(zip(names, names[1:] + names[:1], strict=True))
    with (
        Cluster(Floodsub, topology=ring, carrier="virtual", seed=1) as cluster,
        watch(cluster.wait_ready(), where="browser", show=False) as view,
    ):
        visitor.open(view.url)
        assert visitor.evaluate("view => view.stage.shown.edges.size") == 3
        select(visitor, "New York")
        visitor.tab.get_by_label("Link to").select_option("York City")
        visitor.wait_for(".p2p-panel h2", "Link between New York and York City")


@pytest.mark.slow
def test_a_reply_starts_when_its_request_has_arrived_and_never_before(visitor, view):
    shares = """(view, times) => {
        const mark = (source, target, at_s) =>
            ({ kind: "message", source, target, at_s, took_s: 0.01, ok: true });
        const marks = [mark("n00", "n01", 5), mark("n01", "n00", 5.01)];
        view.film.causes.delay(marks);
        for (const one of marks) view.pulses.add(one, 5000, 0);
        return times.map((now) => view.pulses.passing(now).map(([one]) => one.source));
    }"""

    # Under load, an animation frame's timestamp can precede that of a new message.
    assert visitor.evaluate(shares, [4000, 5200, 5600]) == [[], ["n00"], ["n01"]]


@pytest.mark.slow
def test_layout_fits_a_phone_screen(visitor, view):
    visitor.tab.set_viewport_size({"width": 390, "height": 800})
    select(visitor, "n03")

    place = visitor.tab.locator(".p2p-place").bounding_box()
    assert min(place["width"], place["height"]) > 380
    assert visitor.tab.evaluate("document.documentElement.scrollWidth") == 390
    visitor.until(f"view => ({PIXELS_AT})(view, 'n03') > 20")


@pytest.mark.slow
def test_both_themes_are_drawn_and_pass_axe(visitor, view):
    axe = pytest.importorskip("axe_playwright_python.sync_playwright").Axe()
    select(visitor, "n03")
    visitor.click("Lookup")
    visitor.wait_for(".p2p-body", "k-buckets")
    visitor.tab.emulate_media(color_scheme="dark")
    visitor.until("view => view.theme.isDark")

    for is_dark in (True, False):
        assert visitor.evaluate("view => view.theme.isDark") is is_dark
        visitor.until(f"view => ({PIXELS_AT})(view, 'n03') > 20")
        found = axe.run(visitor.tab)
        assert found.violations_count == 0, found.generate_report()
        visitor.click("Switch theme")
