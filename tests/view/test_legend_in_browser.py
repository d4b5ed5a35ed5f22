"""The legend is whole, and what it promises about a selection is drawn."""

import pytest

from tests.systems.page_user import using_page

pytestmark = [pytest.mark.browser, pytest.mark.slow]

INCOMING = """({ labels }) => {
    const sources = [];
    labels.paintIncoming = (context, source) => sources.push(source);
    labels.paint();
    delete labels.paintIncoming;
    return sources;
}"""


def test_a_viewers_suppliers_are_marked_under_a_whole_legend(visitor, tmp_path):
    with using_page("stream", "virtual", visitor, tmp_path) as user:
        visitor.tab.set_viewport_size({"width": 800, "height": 768})
        user.wait(6)
        rows = [row["cells"] for row in user.table("n05", "Chunk exchange")]
        user.see_present()
        visitor.wait_for(".p2p-legend", "feeds n05")

        suppliers = sorted(peer for peer, _, sends in rows if sends == "yes")
        assert suppliers
        visitor.until(f"(v, all) => String(({INCOMING})(v).sort()) == all", suppliers)
        foot = visitor.tab.locator(".p2p-foot")
        assert foot.evaluate("foot => foot.scrollHeight <= foot.clientHeight")
        assert foot.bounding_box()["height"] > 50  # it has more than two lines
