"""The hints of every demo can be followed in one page, in order, on both backends."""

import pytest

from p2pkit import watch
from tests.support.sizes import thorough
from tests.systems.hint_steps import PICKS, STEPS
from tests.systems.page_user import using_page

pytestmark = pytest.mark.browser

QUICK = "gnutella", "virtual"

TRAIL_OPACITIES = """(view) => {
    const context = view.labels.canvas.getContext("2d"), opacities = [];
    const color = view.drawing.trailColor("blocks fetched by CID");
    context.stroke = (path) =>
        path && context.strokeStyle === color && opacities.push(context.globalAlpha);
    view.labels.paint();
    delete context.stroke;
    return [...new Set(opacities)];
}"""

STEP_COLORS = """({ player }, kind) => ({
    steps: player.hops.filter((x) => x.label === kind).map((x) => player.color(x)),
    legend: player.legend().find(([, , text]) => text === kind)[1],
})"""


@pytest.mark.slow
@pytest.mark.timeout(900)  # on sockets, the 48 random walks take minutes
@pytest.mark.parametrize(
    ("scene", "carrier"),
    [
        pytest.param(scene, carrier, marks=[thorough] * ((scene, carrier) != QUICK))
        for carrier in ("virtual", "real")
        for scene in STEPS
    ],
)
def test_hints_can_be_followed_in_the_page(scene, carrier, visitor, tmp_path):
    _, steps = STEPS[scene]
    with using_page(scene, carrier, visitor, tmp_path) as user:
        user.wait(1)
        steps(user, *PICKS[0])


def test_the_workload_fades_behind_a_call_that_sent_nothing(visitor, tmp_path):
    with using_page("ipfs", "virtual", visitor, tmp_path) as user:
        user.wait(4)
        user.take_picture()
        assert visitor.evaluate(TRAIL_OPACITIES) == [1]
        user.act("add", "n03")
        assert visitor.evaluate(TRAIL_OPACITIES) == [pytest.approx(0.4, abs=0.01)]


def test_a_step_has_the_color_of_its_named_arrow(visitor, tmp_path):
    with using_page("plumtree", "virtual", visitor, tmp_path) as user:
        user.wait(4)
        user.act("broadcast", "n03")
        colors = visitor.evaluate(STEP_COLORS, "IHave")
        assert set(colors["steps"]) == {colors["legend"]}


@thorough
@pytest.mark.parametrize(
    "name",
    [
        *("kademlia", "chord", "rumor", "flooding", "random-walk"),
        *("packet", "eclipse", "reflection"),
    ],
)
def test_a_reader_can_take_the_controls_of_a_guide(name, visitor, tmp_path):
    def run_action(picture):
        visitor.evaluate("({ guide }) => void (window.old = guide.slides)")
        visitor.tab.locator(".p2p-act").click()
        visitor.until("({ guide }) => guide.slides !== window.old")
        visitor.evaluate("({ guide }) => guide.step(guide.slides.length)")
        visitor.until("view => view.drawing.inputs[0] === view.scene")
        visitor.tab.screenshot(path=tmp_path / f"{picture}.png")
        assert visitor.evaluate("({ guide }) => guide.remark") == ""

    with watch(name, guided=True, where="browser", show=False) as view:
        visitor.tab.set_viewport_size({"width": 1366, "height": 768})
        visitor.open(view.url)
        visitor.evaluate("({ guide }) => guide.step(guide.slides.length)")
        visitor.click("Take the controls")
        node = view.cluster.alive[2].name
        visitor.click(f"Kill {node}")
        visitor.tab.get_by_role("button", name=f"Restart {node}").wait_for()
        run_action("killed")
        visitor.click(f"Restart {node}")
        visitor.tab.get_by_role("button", name=f"Kill {node}").wait_for()
        run_action("restarted")
        visitor.click("All controls")
        visitor.wait_for(".p2p-history", f"{node} starts again")
        assert visitor.errors == []
