"""The teacher's form in JupyterLab."""

import pytest

from tests.classroom.form.forms import HOSTILE
from tests.support.jupyterlab import START_MS, Lab, Notebook

pytestmark = [pytest.mark.slow, pytest.mark.browser]


@pytest.mark.timeout(300)  # a server, a kernel and a browser, all cold
def test_an_answer_is_shown_as_text_and_gets_its_points(visitor, term):
    tab = visitor.tab
    tab.set_default_timeout(START_MS)
    settings = str(term.folder / "course.toml")
    cell = f"from p2pkit.classroom import grading_form\ngrading_form({settings!r})"
    with Lab(term.folder) as lab:
        lab.write("form.ipynb", cell)
        Notebook(lab, tab, "form.ipynb").open().run(0)
        form = tab.locator(".p2pkit-grading-form")

        assert form.locator("pre").first.inner_text() == HOSTILE
        form.get_by_label("Points", exact=True).fill("7.5")
        form.get_by_role("button", name="Next pending answer").click()
        form.get_by_text("Answer of ben").wait_for()

    term.grade()
    assert term.points()["ada"] == 57.5
