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


def test_a_saved_comparison_opens_at_the_difference(visitor, tmp_path):
    with small(run_cells(ECHO).Echo) as cluster:
        cluster[0].greet("hi")
        view = code_view(edited(ECHO, "upper", "title").Echo, original=cluster)

    visitor.open(view.save(tmp_path / "edit.html").as_uri())

    assert visitor.tab.locator(".p2p-differs").all_inner_texts()[::2] == [
        "sends Pong(text='HI') to n00",
        "sends Pong(text='Hi') to n00",
    ]
    marked = visitor.tab.locator(".p2p-differs code").all_inner_texts()
    assert marked == ["return text.upper()", "return text.title()"]
