"""Predict and Explore in JupyterLab, and on a page without a kernel."""

import shutil

import nbformat
import pytest
from nbclient import NotebookClient

from tests.support.jupyterlab import START_MS, Lab, Notebook
from tests.support.sizes import thorough

pytestmark = [pytest.mark.slow, pytest.mark.browser]


CELLS = [
    "from p2pkit.classroom import Explore, Predict, Score, sweep\n"
    "def draw(ax, nodes=4, k=8):\n"
    "    rows = sweep('nodes', [nodes], [7], lookups=2, k=k)\n"
    "    ax.set_title(f'{rows.asked.max()} queried, k = {k}')",
    "Predict('How many?', 6 * 7, 'By ' + 'multiplication.', unit='nodes')",
    "Predict('Which?', {'This': False, 'That': True}, 'By ' + 'elimination.')",
    "Explore(draw, nodes=[4, 6], k=[8, 9])",
    "Score()",
]
SCORE = "Your guesses: 1 right, 0 close, 1 wrong."
SHUT_DOWN = "jupyterapp.shell.currentWidget.sessionContext.shutdown()"


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    """Yield one server for all tests, whose notebooks thus need distinct names."""
    with Lab(tmp_path_factory.mktemp("lab")) as lab:
        yield lab


def guess_and_slide(tab, sliders):
    """Operate the widgets as a reader would, and check what is displayed."""
    number, choice = (tab.locator(".p2pkit-predict").nth(one) for one in (0, 1))
    number.get_by_role("button", name="Reveal").click()
    assert "42" not in number.inner_text()
    number.locator("input").fill("40")
    number.locator("input").press("Enter")
    number.get_by_text("By multiplication.").wait_for()
    assert (
        "Your guess: 40 nodes\nResult: 42 nodes\nThat is right" in number.inner_text()
    )

    assert "elimination" not in choice.inner_text()
    choice.get_by_label("This").check()
    choice.get_by_role("button", name="Reveal").click()
    choice.get_by_text("By elimination.").wait_for()
    assert "Your guess: This\nResult: That\nThat is wrong" in choice.inner_text()

    tab.get_by_text(SCORE).wait_for()

    tab.get_by_alt_text("3 queried, k = 8").wait_for()
    tab.locator(sliders).first.press("ArrowRight")
    tab.get_by_alt_text("5 queried, k = 8").wait_for()
    tab.get_by_alt_text("3 queried, k = 8").wait_for(state="hidden")


def run_cells(notebook):
    for place in range(len(CELLS)):
        notebook.run(place)


def expect_the_readers_work(tab):
    for text in ("Your guess: 40 nodes", "Your guess: This", SCORE):
        tab.get_by_text(text).wait_for()
    tab.get_by_alt_text("5 queried, k = 8").wait_for()


@pytest.mark.timeout(300)  # a server, a kernel and a browser, all cold
def test_in_jupyterlab_guesses_and_sliders_work_and_outlive_the_kernel(visitor, lab):
    tab, folder = visitor.tab, lab.folder / "notebooks"
    tab.set_viewport_size({"width": 1280, "height": 1400})
    tab.set_default_timeout(START_MS)
    lab.write("widgets.ipynb", *CELLS)
    notebook = Notebook(lab, tab, "widgets.ipynb").open()
    run_cells(notebook)

    guess_and_slide(tab, ".p2pkit-explore .noUi-handle")
    notebook.command("docmanager:save")
    tab.evaluate(SHUT_DOWN)
    shutil.copy(folder / "widgets.ipynb", folder / "copy.ipynb")
    notebook = Notebook(lab, tab, "copy.ipynb").open()

    expect_the_readers_work(tab)
    assert tab.locator(".p2pkit-explore .noUi-handle").count() == 0

    # A copy has only its outputs, which Run All clears before any cell runs.
    notebook.command("notebook:clear-all-cell-outputs")
    notebook.command("docmanager:save")
    assert "data-work" not in (folder / "copy.ipynb").read_text("utf-8")
    run_cells(notebook)
    tab.locator(".p2pkit-explore .noUi-handle[aria-valuenow='1.0']").wait_for()
    expect_the_readers_work(tab)

    tab.get_by_role("button", name="Start over").click()
    tab.get_by_text("0 right, 0 close, 0 wrong").wait_for()
    notebook.run(1)
    tab.locator(".p2pkit-predict input[type=text]:enabled").wait_for()


@thorough  # the next test shows this for numeric guesses
@pytest.mark.timeout(300)
def test_the_work_in_every_kind_of_widget_needs_no_save(visitor, lab):
    tab, folder = visitor.tab, lab.folder / "notebooks"
    tab.set_viewport_size({"width": 1280, "height": 1400})
    tab.set_default_timeout(START_MS)
    lab.write("first.ipynb", *CELLS)
    notebook = Notebook(lab, tab, "first.ipynb").open()
    run_cells(notebook)
    notebook.command("docmanager:save")
    guess_and_slide(tab, ".p2pkit-explore .noUi-handle")
    tab.evaluate(SHUT_DOWN)
    assert "data-work" not in (folder / "first.ipynb").read_text("utf-8")

    run_cells(notebook.open())

    expect_the_readers_work(tab)


@pytest.mark.timeout(300)
def test_unsaved_work_follows_a_renamed_notebook_and_its_folder(visitor, lab):
    tab = visitor.tab
    tab.set_viewport_size({"width": 1280, "height": 1400})
    tab.set_default_timeout(START_MS)
    rename = "paths => jupyterapp.serviceManager.contents.rename(...paths)"
    questions = [f"Predict('Twice {n}?', {2 * n}, '')" for n in (1, 2, 3)]

    def run_all(name):
        notebook = Notebook(lab, tab, name).open()
        for place in range(5):
            notebook.run(place)

    def guess(n):
        field = tab.locator(".p2pkit-predict input").nth(n - 1)
        field.fill(str(2 * n))
        field.press("Enter")
        tab.get_by_text(f"{n} right, 0 close").wait_for()

    (lab.folder / "notebooks" / "week1").mkdir()
    lab.write("draft.ipynb", CELLS[0], *questions, "Score()")
    run_all("draft.ipynb")
    guess(1)
    tab.evaluate(rename, ["draft.ipynb", "week1/mine.ipynb"])
    guess(2)
    tab.evaluate(rename, ["week1", "done"])
    guess(3)
    tab.evaluate(SHUT_DOWN)

    run_all("done/mine.ipynb")

    tab.get_by_text("3 right, 0 close").wait_for()


@pytest.mark.timeout(300)
def test_a_question_whose_text_changes_counts_once(visitor, lab):
    tab = visitor.tab
    tab.set_default_timeout(START_MS)
    ask = "n += 1\nPredict(f'Twice {n}?', 2 * n, '')"
    lab.write("seeds.ipynb", CELLS[0] + "\nn = 0", ask, "Score()")
    notebook = Notebook(lab, tab, "seeds.ipynb").open()
    notebook.run(0)
    notebook.run(2)

    for guess, score in (
        ("2", "1 right, 0 close, 0"),
        ("9", "0 right, 0 close, 1"),
    ):
        notebook.run(1)
        tab.get_by_text("0 right, 0 close, 0 wrong").wait_for()
        field = tab.locator(".p2pkit-predict input:enabled")
        field.fill(guess)
        field.press("Enter")
        tab.get_by_text(score).wait_for()


@pytest.mark.timeout(300)
def test_a_reader_needs_only_the_keyboard(visitor, lab):
    tab = visitor.tab
    tab.set_default_timeout(START_MS)
    lab.write("keys.ipynb", *CELLS[:3], "print('the', 'next cell')", "")
    notebook = Notebook(lab, tab, "keys.ipynb").open()
    notebook.run(0)
    tab.locator(".jp-Cell .cm-content").nth(1).click()

    tab.keyboard.press("Shift+Enter")
    tab.locator(".p2pkit-predict input:focus").wait_for()
    tab.keyboard.type("31\n")
    tab.get_by_text("Your guess: 31 nodes").wait_for()
    tab.keyboard.press("Shift+Enter")
    tab.locator(".p2pkit-predict input[type=radio]:focus").wait_for()
    tab.keyboard.press("ArrowDown")
    tab.keyboard.press("Enter")
    tab.get_by_text("Your guess: That").wait_for()
    tab.keyboard.press("Shift+Enter")

    notebook.wrote(3, "the next cell")


@pytest.mark.timeout(300)
def test_sliders_and_a_verdict_are_in_view_on_a_laptop(visitor, lab):
    expect = pytest.importorskip("playwright.sync_api").expect
    tab = visitor.tab
    tab.set_viewport_size({"width": 1366, "height": 768})
    tab.set_default_timeout(START_MS)
    filler = "pass\n" * 40
    tall = "Predict('How many?', 42, 'The end.', show='evidence\\n' * 60)"
    lab.write("laptop.ipynb", CELLS[0], filler, CELLS[3], tall, filler)
    notebook = Notebook(lab, tab, "laptop.ipynb").open()
    notebook.run(0)
    notebook.run(1)

    tab.keyboard.press("ArrowDown")
    tab.keyboard.press("Shift+Enter")
    tab.get_by_alt_text("3 queried, k = 8").wait_for()
    expect(tab.locator(".p2pkit-explore")).to_be_in_viewport(ratio=0.98)

    tab.keyboard.press("Shift+Enter")
    tab.locator(".p2pkit-predict input:focus").wait_for()
    tab.keyboard.type("31\n")
    tab.get_by_text("The end.").wait_for()
    expect(tab.get_by_text("Your guess: 31")).to_be_in_viewport(ratio=0.98)


@pytest.fixture(scope="module")
def site():
    """The outputs of the same cells and of a larger Explore, made for a site."""
    large = (
        "import p2pkit.classroom.widgets.explore as module\n"
        "module.MAX_SITE_FRAMES = 3\n"
        "Explore(lambda ax, a, b: ax.set_title(a + b), a='xy', b='12')"
    )
    book = nbformat.v4.new_notebook(
        cells=[
            nbformat.v4.new_code_cell(one)
            for one in ("%env P2PKIT_SITE=1", *CELLS, large)
        ]
    )
    NotebookClient(book).execute()
    return [cell.outputs[0].data["text/html"] for cell in book.cells[2:]]


def test_widgets_work_on_the_static_site_without_a_kernel(visitor, site):
    visitor.tab.set_content("".join(site[:-1]))

    guess_and_slide(visitor.tab, "input[type=range]")

    assert visitor.hosts() == set()


def test_on_a_site_with_too_many_combinations_one_slider_moves_at_a_time(visitor, site):
    tab = visitor.tab
    tab.set_content(site[-1])

    tab.locator("input").first.press("ArrowRight")
    tab.get_by_alt_text("y1").wait_for()
    tab.locator("input").last.press("ArrowRight")
    tab.get_by_alt_text("x2").wait_for()

    assert tab.locator("output").all_inner_texts() == ["x", "2"]
