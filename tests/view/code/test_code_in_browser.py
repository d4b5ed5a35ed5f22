"""The code view, as a browser draws it."""

import pytest

from p2pkit import watch
from tests.view.code.cells import ECHO, code_view, edited, run_cells, small

pytestmark = [pytest.mark.browser, pytest.mark.slow]


def test_the_arrow_keys_step_a_running_cluster(visitor):
    markup = "<img src=x>"
    with small(run_cells(ECHO).Echo) as cluster:
        cluster.begin(0, "greet", markup)
        with watch(cluster, code=True, where="browser", show=False) as view:
            visitor.open(view.url)
            visitor.tab.keyboard.press("ArrowRight")
            visitor.wait_for(".p2p-code-facts", f"receives Ping(text='{markup}')")

            marked = visitor.tab.locator(".p2p-ran code").all_inner_texts()
            assert marked[0] == "self.heard.append(message.text)"
            assert visitor.tab.locator(".p2pkit img").count() == 0
            visitor.tab.keyboard.press("ArrowLeft")
            visitor.wait_for(".p2p-code-facts", "is called")
            visitor.tab.goto("about:blank")


def test_a_saved_comparison_opens_on_its_answer(visitor, tmp_path):
    with small(run_cells(ECHO).Echo) as cluster:
        cluster[0].greet("hi")
        view = code_view(edited(ECHO, "upper", "title").Echo, original=cluster)

    visitor.open(view.save(tmp_path / "edit.html").as_uri())

    visitor.wait_for(".p2p-result h1", "greet returns 'Hi' instead of 'HI'")
    assert visitor.tab.locator(".p2p-result-panel img").count() == 2
    assert visitor.tab.locator(".p2p-line").count() == 0
    visitor.tab.get_by_text("Show the lines that ran").click()
    assert visitor.tab.locator(".p2p-differs").all_inner_texts()[::2] == [
        "sends Pong(text='HI') to n00",
        "sends Pong(text='Hi') to n00",
    ]
    marked = visitor.tab.locator(".p2p-differs code").all_inner_texts()
    assert marked == ["return text.upper()", "return text.title()"]


def test_the_picture_has_the_state_after_each_step(visitor, tmp_path):
    cell = ECHO.replace("self.heard = []", "self.role = 'follower'")
    kind = edited(cell, "self.heard.append(message.text)", "self.role = 'leader'").Echo
    with small(kind) as cluster:
        cluster[0].greet("hi")
        with code_view(cluster) as view:
            visitor.open(view.save(tmp_path / "steps.html").as_uri())

    visitor.wait_for(".p2p-step-legend", "role = 'follower'")
    assert "leader" not in visitor.tab.inner_text(".p2p-step-legend")
    visitor.tab.keyboard.press("ArrowRight")
    visitor.wait_for(".p2p-step-legend", "role = 'leader'")


def test_a_legend_of_three_lines_is_not_clipped(visitor):
    attributes = "; ".join(f"self.attribute_number_{x} = 'value'" for x in range(3))
    cell = ECHO.replace("self._last = None", attributes)
    with (
        small(run_cells(cell).Echo) as cluster,
        watch(cluster, where="browser", show=False) as view,
    ):
        visitor.tab.set_viewport_size({"width": 930, "height": 650})
        visitor.open(view.url)
        visitor.wait_for(".p2p-foot", "at every live node")
        visitor.wait_for(".p2p-caption", "3 nodes")

        foot = visitor.tab.locator(".p2p-foot")
        height, needed = foot.evaluate("x => [x.clientHeight, x.scrollHeight]")
        assert needed <= height
        first = foot.locator("span").first.bounding_box()
        assert foot.locator(".p2p-caption").bounding_box()["y"] > first["y"] + 30
        visitor.tab.goto("about:blank")
