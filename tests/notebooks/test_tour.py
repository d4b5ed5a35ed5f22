"""The tour's pictures are in sight, and its processes end with its kernel."""

import pytest

from tests.notebooks.lectures import LECTURES, cells
from tests.support.jupyterlab import START_MS, Lab, Notebook
from tests.support.kernel import started
from tests.support.leaks import descendants, gone, until

pytestmark = [pytest.mark.sockets, pytest.mark.slow]

START, PUT, PICK, GET, *_ = (cell.source for cell in cells(LECTURES[0], "code"))

LAPTOP = {"width": 1366, "height": 650}
"""What a browser leaves of a screen of 1366 x 768."""

IS_IN_SIGHT = """text => {
    const view = [...document.querySelectorAll(".p2pkit[data-drawn]")].at(-1);
    if (!view?.innerText.includes(text)) return false;
    const inner = view.getBoundingClientRect();
    const outer = view.closest(".jp-WindowedPanel-outer").getBoundingClientRect();
    return inner.top > outer.top - 2 && inner.bottom < outer.bottom + 2;
}"""

STILL_CAPTIONS = """() => [...document.querySelectorAll(".p2pkit-still img")].map(
    (image) => image.alt,
)"""


@pytest.mark.browser
def test_each_picture_is_in_sight_after_shift_enter(browser, tmp_path):
    with Lab(tmp_path) as lab, browser.new_page(viewport=LAPTOP) as tab:
        lab.write("tour.ipynb", START, PUT, PICK, GET, "")
        Notebook(lab, tab, "tour.ipynb").open()
        tab.locator(".jp-Cell .jp-InputPrompt").first.click()

        for text, presses in (("32 nodes", 1), ("put reached", 1), ("get reached", 2)):
            for _ in range(presses):
                tab.keyboard.press("Shift+Enter")
            assert tab.wait_for_function(
                IS_IN_SIGHT, arg=text, polling=200, timeout=START_MS
            )

        _, of_put = tab.evaluate(STILL_CAPTIONS)
        assert "put reached" in of_put


@pytest.mark.parametrize("ending", ["kill", "shut_down"])
def test_no_process_outlives_the_kernel(ending, tmp_path):
    with started(tmp_path) as kernel:
        kernel.run(START, cell_id="start")
        kernel.run("capture = network.capture()\ncapture.__enter__()")
        processes = descendants(kernel.pid)
        assert len(processes) >= 4

        getattr(kernel, ending)()

        until(lambda: gone(processes), limit_s=30)
