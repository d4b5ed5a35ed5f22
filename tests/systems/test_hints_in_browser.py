"""The hints of every demo can be followed in one page, in order, on both backends."""

import pytest

from p2pkit import watch
from tests.support.sizes import thorough
from tests.systems.hint_steps import PICKS, STEPS
from tests.systems.page_user import using_page

pytestmark = pytest.mark.browser

QUICK = "gnutella", "virtual"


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
