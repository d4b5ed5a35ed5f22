"""Predict and Explore, driven through ipywidgets, without a browser."""

import json
import re
import threading
from types import SimpleNamespace

import ipywidgets
import matplotlib.pyplot as plt
import numpy as np
import pandas as pd
import pytest

from p2pkit.classroom import Explore, Predict, Score, check_answer, each
from p2pkit.classroom.lectures.course import update
from p2pkit.classroom.pictures.diagrams import fields
from p2pkit.classroom.widgets import output
from p2pkit.view.frontends.autosave import FOLDER_ENV_VAR
from tests.support.comms import cell_hooks_fired

LIMIT_S = 30


def guess(predict, typed):
    _, row, below = predict.widget().children
    field, _, button = row.children
    field.value = typed
    button.click()
    return below.value


@pytest.mark.parametrize("typed", ["12", " -0.5 ", "1,5", "1,200", "1e3", "12 ms"])
def test_numeric_guess_is_shown_as_typed_next_to_the_result(typed):
    shown = guess(Predict("How long?", np.int64(5092), "Timeouts.", unit="ms"), typed)

    assert f"<b>{typed.removesuffix('ms').strip()} ms</b>" in shown
    assert "<b>5,092 ms</b>" in shown
    assert "Timeouts." in shown


@pytest.mark.parametrize("typed", ["", "many", "nan", "<b>"])
def test_answer_stays_hidden_until_a_number_is_entered(typed):
    shown = guess(Predict("How long?", 42, "Timeouts."), typed)

    assert shown.startswith("<p>Enter a number")
    assert "42" not in shown


@pytest.mark.parametrize(
    ("answer", "tolerance", "marks"),
    [
        (100, None, {"90": "right", "111": "close", "70": "close", "131": "wrong"}),
        (-0.3, 0.1, {"-0.4": "right", "0": "close", "0.3": "wrong"}),
        (2, 0, {"2": "right", "2.1": "wrong"}),
        (1.5, None, {"1,5": "right", "1,500": "wrong"}),
        (0.125, None, {"0,125": "right"}),
        (1200, None, {"1,200": "right", "1,2": "wrong"}),
    ],
)
def test_a_guess_is_marked_by_its_distance(answer, tolerance, marks):
    predict = Predict("How many?", answer, "", tolerance=tolerance)

    for typed, mark in marks.items():
        assert f"That is <b>{mark}</b>" in guess(predict, typed)


@pytest.mark.parametrize("tolerance", [-1, float("nan")])
def test_rejects_an_invalid_tolerance(tolerance):
    with pytest.raises(ValueError, match="tolerance"):
        Predict("How many?", 1, "", tolerance=tolerance)


@pytest.mark.parametrize(
    ("answer", "expected", "tolerance", "said"),
    [
        (..., 3, 0, "No answer yet"),
        (0.1 + 0.2, 0.3, 0, "Your answer, 0.3, is right"),
        (np.int64(12), 10, 1, "is close"),
        (159, 160, 0, "is wrong"),
        (float("nan"), 1, 1, "is wrong"),
        ("3", 3, 0, "one number, not text"),
        (pd.Series([3]), 3, 0, "one number, not a Series"),
        ({b"a", b"b"}, {b"b", b"a"}, 0, "is right"),
        (np.True_, True, 0, "is right"),
        (pd.Series(["a", "b"]), "a", 0, "text, not a Series"),
        (None, "a", 0, "text, not None"),
        (" Push ", "push", 0, "is right"),
        ("pull", "push", 0, "is wrong"),
        ("i3e", b"i3e", 0, 'should be bytes (b"..."), not text'),
        ([10, 73], (10, 73), 0, "a tuple of numbers, not a list of numbers"),
        ({"a"}, {b"a"}, 0, 'a set of bytes (b"..."), not a set of text'),
        ((1, "a"), (1, b"a"), 0, "be a tuple of numbers and bytes"),
        ((b"a", 1), (1, b"a"), 0, "not a tuple of bytes"),
        (set(), {b"a"}, 0, "not an empty set"),
        ("False", False, 0, "should be a bool, not text"),
        (np.False_, True, 0, "is wrong"),
        ((10, np.int64(72)), (10, 73), 0, "is wrong"),
        (19, 0.19, 0.09, "is wrong: far too large. If your method is right"),
        (0.06, 12, 8, "is wrong: far too small"),
        (0, 12, 1, "is wrong"),
        (100, 0, 1, "is wrong"),
        (0.01, 0.1, 0.1, "is right"),
    ],
)
def test_an_exercise_is_checked(answer, expected, tolerance, said, capsys):
    check_answer(answer, expected, tolerance=tolerance)

    assert said in capsys.readouterr().out


@pytest.fixture
def start_kernel(tmp_path, monkeypatch):
    """A function that loads a notebook's work as a new kernel does, and returns it."""

    def start(name="a.ipynb"):
        monkeypatch.setenv("JPY_SESSION_NAME", str(tmp_path / name))
        output.reader_work.cache_clear()
        return output.reader_work()

    yield start
    output.reader_work.cache_clear()


def save(notebook, *records):
    notebook.write_text(json.dumps([f'<div data-work="{one}">' for one in records]))


@pytest.mark.parametrize(
    "content", [None, b"", b"\xff", rb"<div data-work=\"%5B", rb"<div data-work=\"7"]
)
def test_a_missing_or_damaged_notebook_has_no_work(content, tmp_path, start_kernel):
    if content is not None:
        (tmp_path / "a.ipynb").write_bytes(content)

    assert start_kernel() == {}


def test_unsaved_work_wins_over_the_saved_outputs(tmp_path, start_kernel):
    save(tmp_path / "a.ipynb")
    start_kernel()
    save(tmp_path / "a.ipynb", output.store("slider", [1]), output.store("reset", [1]))
    output.store("slider", [2])
    output.store("reset", None)

    assert start_kernel() == {"slider": [2], "reset": None}


def test_work_that_a_notebook_brings_along_wins_over_the_log(tmp_path, start_kernel):
    start_kernel("elsewhere.ipynb")
    brought = output.store("slider", [2])
    save(tmp_path / "a.ipynb")
    start_kernel()
    output.store("slider", [1])
    save(tmp_path / "a.ipynb", brought)

    assert start_kernel() == {"slider": [2]}


def test_work_returns_in_a_fresh_copy_of_a_renumbered_lecture(tmp_path, start_kernel):
    update(tmp_path, {"2_old/06_chord.ipynb": b"{}"})
    start_kernel("2_old/06_chord.ipynb")
    output.store("slider", [2])
    (tmp_path / "2_old/06_chord.ipynb").unlink()

    update(tmp_path, {"3_new/07_chord.ipynb": b"{}"})

    assert start_kernel("3_new/07_chord.ipynb") == {"slider": [2]}


def test_unsaved_work_moves_with_a_renumbered_lecture(tmp_path, start_kernel):
    update(tmp_path, {"2_old/06_chord.ipynb": b"{}"})
    start_kernel("2_old/06_chord.ipynb")
    output.store("slider", [2])

    update(tmp_path, {"3_new/07_chord.ipynb": b"{}"})

    assert start_kernel("3_new/07_chord.ipynb") == {"slider": [2]}
    assert not (tmp_path / "2_old").exists()


def test_a_cut_off_record_spoils_no_other(tmp_path, start_kernel):
    save(tmp_path / "a.ipynb")
    (tmp_path / ".a.ipynb.work").write_bytes(b"\xff\n%5B%22cut")
    start_kernel()
    output.store("slider", [1])

    assert start_kernel() == {"slider": [1]}


def test_a_log_that_cannot_be_written_is_reported(tmp_path, start_kernel, caplog):
    save(tmp_path / "a.ipynb")
    start_kernel()
    (tmp_path / ".a.ipynb.work").mkdir()

    output.store("slider", [1])

    assert "cannot keep guesses" in caplog.text


def test_nothing_is_written_without_a_front_end(tmp_path, monkeypatch):
    save(tmp_path / "a.ipynb", "%5B%22slider%22%2C%5B1%5D%5D")
    monkeypatch.setenv("JPY_SESSION_NAME", str(tmp_path / "a.ipynb"))
    output.reader_work.cache_clear()

    Predict("How many?", 1, "")._ipython_display_()
    Score()._ipython_display_()

    assert [one.name for one in tmp_path.iterdir()] == ["a.ipynb"]


def test_a_saved_guess_that_is_no_longer_a_choice_is_forgotten():
    kept = []
    predict = Predict("Which?", {"7 hops": True, "9 hops": False}, "")

    predict._widget({"guess": "8 hops"}, lambda state, _: kept.append(state))

    assert kept == [None]


def test_a_guess_keeps_its_mark_when_an_edit_changes_the_result():
    kept = [{"guess": "More"}]

    def run(has_more):
        predict = Predict("Which?", {"More": has_more, "Fewer": not has_more}, "Why.")
        widget = predict._widget(kept[-1], lambda state, _: kept.append(state))
        return widget.children[-1].value

    first, edited, restored = run(True), run(False), run(True)

    assert [state["mark"] for state in kept[1:]] == ["right"] * 3
    assert "now give: <b>Fewer</b>" in edited
    assert "Why." not in edited
    assert "Why." in first == restored


def test_keystrokes_that_arrive_after_the_click_are_part_of_the_guess():
    _, row, below = Predict("How many?", 42, "").widget().children
    field, _, button = row.children

    field.value = "4"
    button.click()
    field.value = "40"

    assert "Your guess: <b>40</b>" in below.value


def test_multiple_choice_answer_is_revealed_only_after_a_selection():
    predict = Predict("Which?", {"a < b": np.True_, "b": False}, "Because.")
    _, choices, button, below = predict.widget().children

    button.click()
    assert "Because" not in below.value
    choices.value = "b"
    button.click()

    assert "Your guess: <b>b</b><br>Result: <b>a &lt; b</b>" in below.value
    assert choices.disabled


@pytest.mark.parametrize(
    "answer", [{"a": True, "b": True}, {"a": False}, {}, "12", True, float("nan"), None]
)
def test_rejects_an_ambiguous_or_invalid_answer(answer):
    with pytest.raises(ValueError, match="Predict"):
        Predict("Which?", answer, "")


def test_diagrams_and_tuples_with_their_own_html_are_shown_as_pictures():
    class Picture(tuple):
        __slots__ = ()

        def _repr_html_(self):
            return "<i>drawn</i>"

    diagram = fields(["nonce"])
    predict = Predict("How many?", 1, "Because.", show=[Picture(["raw"]), diagram])

    assert "<i>drawn</i>" + diagram.html() in predict.static_html()


def test_static_rendering_collapses_the_answer_and_the_evidence():
    figure, ax = plt.subplots()
    ax.set_title("finding")
    table = pd.DataFrame({"column": [1]})
    predict = Predict("How <many>?", 4711, "Because.", show=[ax, table, "<text>"])

    asked, folded = predict.static_html().split("<details>")

    assert "How &lt;many&gt;?" in asked
    for secret in ("4,711", "Because", 'alt="finding"', "column", "&lt;text&gt;"):
        assert secret in folded
        assert secret not in asked + repr(predict)
    assert not plt.fignum_exists(figure.number)


def titled(ax, a=2, b="x"):
    ax.set_title(f"{a}{b}")


def move(box, *values):
    """Set the first slider to each value in turn; return the plot that remains."""
    slider, *_, bar, plot = box.children
    done = threading.Event()
    bar.layout.observe(lambda new: new.new == "hidden" and done.set(), "visibility")
    for value in values:
        slider.value = value() if callable(value) else value
    assert done.wait(LIMIT_S)
    return plot.value


def test_sliders_start_at_the_defaults_and_plots_are_cached():
    calls = []

    def draw(ax, a=2):
        calls.append(a)
        titled(ax, a)

    box = Explore(draw, a=[1, 2]).widget()

    assert 'alt="1x"' in move(box, 0)
    assert 'alt="2x"' in move(box, 1)
    assert calls == [2, 1]


@pytest.mark.parametrize("kind", ["plot", "scatter", "bar"])
@pytest.mark.slow
def test_only_the_previous_plot_stays_as_a_ghost(kind, monkeypatch):
    shown = []
    monkeypatch.setattr(output, "image", lambda figure: shown.append(figure) or "")

    def draw(ax, a):
        getattr(ax, kind)([1, 2], [a, a])
        ax.axhline(0.5)

    box = Explore(draw, a=[30, 20, 10]).widget()

    for index, before in ((1, 30), (2, 20), (1, 10)):
        assert move(box, index) == f"<p>Gray: a = {before}</p>"
        ghosts = [one for one in shown[-1].axes[0].lines if one.get_c() == "#b4b4b4"]
        assert {max(one.get_ydata()) for one in ghosts} == {before}
        assert shown[-1].axes[0].get_ylim()[1] >= before


@pytest.mark.parametrize(
    ("draw", "name"),
    [
        (lambda ax, a: ax.plot([a, a], color="0.7"), "Pink"),
        (lambda ax, a: ax.plot([a, a], "ko", alpha=0.4), "Pink"),
        (lambda ax, a: ax.stairs([a, a], color="#999999"), "Pink"),
        (lambda ax, a: ax.scatter([1], [a], color="silver"), "Pink"),
        (lambda ax, a: ax.bar([1, 2], [a, a], color=["0.8", "pink"]), "Tan"),
    ],
    ids=["line", "translucent black", "steps", "dots", "bars"],
)
@pytest.mark.slow
def test_the_ghost_has_a_color_that_the_plot_does_not_use(draw, name, monkeypatch):
    shown = []
    monkeypatch.setattr(output, "image", lambda figure: shown.append(figure) or "")

    assert move(Explore(draw, a=[2, 1]).widget(), 1) == f"<p>{name}: a = 2</p>"

    ghost = shown[-1].axes[0].lines[-1]
    assert max(ghost.get_ydata()) == 2
    assert ghost.get_c() == {"Pink": "#ffa3c4", "Tan": "#e0b884"}[name]
    assert (ghost.get_linewidth(), ghost.get_fillstyle()) == (0.8, "none")


@pytest.mark.slow
def test_the_ghost_does_not_cover_the_current_steps(monkeypatch):
    shown = []
    monkeypatch.setattr(output, "image", lambda figure: shown.append(figure) or "")

    move(Explore(lambda ax, a: ax.stairs([2, a]), a=[2, 1]).widget(), 1)

    (ax,) = shown[-1].axes
    assert ax.lines[0].zorder < ax.patches[0].zorder


@pytest.mark.slow
def test_limits_that_a_plot_sets_make_room_for_its_ghost(monkeypatch):
    shown = []
    monkeypatch.setattr(output, "image", lambda figure: shown.append(figure) or "")

    def draw(ax, a):
        ax.plot([0, a], [0, a])
        ax.set(xlim=(0, a), ylim=(a, 0))

    move(Explore(draw, a=[200, 20]).widget(), 1)

    (ax,) = shown[-1].axes
    assert (ax.get_xlim(), ax.get_ylim()) == ((0, 200), (200, 0))


@pytest.mark.parametrize(
    "draw",
    [
        lambda ax, a: (ax.plot([1, 2]), ax.set_ylabel(a)),
        lambda ax, a: ax.bar([a], [1]),
    ],
    ids=["labels", "categories"],
)
@pytest.mark.slow
def test_a_plot_with_other_axes_has_no_ghost(draw):
    assert "Gray" not in move(Explore(draw, a=["bytes", "hops"]).widget(), 1)


@pytest.mark.slow
def test_outdated_slider_computation_is_canceled_and_never_shown():
    began, moved, runs, seen = threading.Event(), threading.Event(), [], []

    def draw(ax, a):
        def run(seed):
            runs.append((a, seed))
            if a == "stale":
                began.set()
                assert moved.wait(LIMIT_S)

        each(run, range(2))
        ax.set_title(a)

    box = Explore(draw, a=["first", "stale", "last"]).widget()
    slider, bar, plot = box.children
    slider.observe(lambda change: change.new == 2 and moved.set(), "value")
    plot.observe(lambda change: seen.append(change.new), "value")
    progress = []
    bar.observe(lambda change: progress.append(change.new), "value")

    last = move(box, 1, lambda: began.wait(LIMIT_S) and 2)

    assert runs[2:] == [("stale", 0), ("last", 0), ("last", 1)]
    assert seen == [last]
    assert 'alt="last"' in last
    assert progress == [0.5]


@pytest.mark.slow
def test_failed_run_is_reported_and_the_sliders_keep_working():
    box = Explore(lambda ax, a: ax.set_title(1 / a), a=[1, 0, 2]).widget()

    assert re.search(r"a.*: 0} failed: ZeroDivisionError", move(box, 1))
    assert 'alt="0.5"' in move(box, 2)


@pytest.mark.parametrize(
    ("sliders", "said"),
    [
        ({}, "needs a slider"),
        ({"a": []}, "no values"),
        ({"a": [1, 3]}, "default a=2"),
        ({"c": [1]}, r"draw\(ax, c\)"),
    ],
)
def test_sliders_that_do_not_fit_the_function_are_refused(sliders, said):
    with pytest.raises(ValueError, match=said):
        Explore(titled, **sliders)


@pytest.mark.slow
def test_using_a_widget_runs_no_cell_hooks(tmp_path, monkeypatch, start_kernel):
    start_kernel()
    shown = []
    monkeypatch.setenv(FOLDER_ENV_VAR, str(tmp_path))
    monkeypatch.setattr(
        output, "notebook_shell", lambda: SimpleNamespace(get_parent=dict)
    )
    monkeypatch.setattr(output, "has_front_end", lambda _: True)
    monkeypatch.setattr(output, "latest_texts", {})
    monkeypatch.setattr("p2pkit.classroom.widgets.predict._score_updates", [])
    monkeypatch.setattr(
        ipywidgets.VBox, "_repr_mimebundle_", lambda box: shown.append(box) or {}
    )

    for one in Predict("How many?", 1, ""), Explore(titled, a=[1, 2]), Score():
        one._ipython_display_()

    assert [cell_hooks_fired(one) for one in shown] == [[], [], []]
    assert "post_execute" in cell_hooks_fired(ipywidgets.Button())
