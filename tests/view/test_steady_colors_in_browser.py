"""A call's colors hold still while the workload runs, and the legend has them all."""

import pytest

from tests.systems.page_user import using_page
from tests.view.test_colors_in_browser import DRAWN, check_colors, check_figure

pytestmark = [pytest.mark.browser, pytest.mark.slow]

FILLS = """(view, selector) => [...view.figure.element.querySelectorAll(selector)]
    .map((circle) => circle.getAttribute("fill"))"""


@pytest.mark.parametrize(
    ("demo", "before_s"),
    [
        ("edonkey", 5),
        pytest.param("edonkey", 0, marks=pytest.mark.thorough),
        pytest.param("central-index", 5, marks=pytest.mark.thorough),
    ],
)
def test_rings_keep_their_colors_during_the_workload(demo, before_s, visitor, tmp_path):
    with using_page(demo, "virtual", visitor, tmp_path) as user:
        user.wait(before_s)
        user.act("download", "n10", words="birch")
        rings = set()
        for _ in range(8):
            user.wait(0.4)
            user.see_present()
            drawn = visitor.evaluate(DRAWN)
            check_colors(drawn)
            check_figure(drawn)
            colors = {row["text"]: row["color"] for row in drawn["rows"]}
            rings.add((colors["caller"], colors["gave the result"]))
        unreached = visitor.evaluate(FILLS, '[data-look="idle"] circle')

    assert len(rings) == 1
    assert len(unreached) > 5
    assert len(set(unreached)) == 1


def test_dandelions_ring_and_copies_are_in_the_legend(visitor, tmp_path):
    with using_page("dandelion", "virtual", visitor, tmp_path) as user:
        user.wait(5)
        user.act("publish", "n10", text="birch")
        rows = visitor.evaluate(DRAWN)["rows"]
        fills = visitor.evaluate(FILLS, ":not([data-node]) > circle")

    marks = {row["text"]: row["mark"] for row in rows}
    assert marks["starts the fluff"] == "ring"
    assert fills
    assert set(fills) <= {row["color"] for row in rows}
