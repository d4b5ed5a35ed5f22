"""The student's copy hides the code of Predicts and checks, and still runs it."""

import json
import sys
import traceback
from types import ModuleType

import nbformat
import pytest
from nbformat import v4

from p2pkit.classroom import run_hidden
from p2pkit.classroom.lectures.course import student_files, update
from p2pkit.core import LabError
from tests.notebooks.lectures import ROOT

SETUP = "# Setup: the imports.\nfrom p2pkit.classroom import Predict, check_answer"
PREDICT = "# Predict: guess.\ntwice = 2 * n\nPredict('Twice?', twice, 'A secret.')"
CHECK = "# Check: run this cell.\ncheck_answer(answer_1, 4321)"
COPY = "lectures/more/mine.ipynb"
METADATA = {"jupyter": {"source_hidden": True}, "slideshow": {"slide_type": "slide"}}


@pytest.fixture
def names(tmp_path, monkeypatch):
    """The namespace of a kernel that started in an empty folder."""
    main = ModuleType("__main__")
    monkeypatch.setitem(sys.modules, "__main__", main)
    monkeypatch.delenv("JPY_SESSION_NAME", raising=False)
    monkeypatch.chdir(tmp_path)
    return vars(main)


def publish(folder, *sources):
    """Write a teacher's lecture, update the student's copy, and return its cells."""
    cells = [v4.new_code_cell(one, metadata=METADATA) for one in sources]
    (folder / "kit/notebooks").mkdir(parents=True, exist_ok=True)
    nbformat.write(v4.new_notebook(cells=cells), folder / "kit/notebooks/mine.ipynb")
    update(folder, student_files(folder / "kit"))
    return nbformat.read(folder / COPY, as_version=4).cells


def test_a_hidden_cell_runs_among_the_readers_names(names, tmp_path, capsys):
    setup, predict, check = publish(tmp_path, SETUP, PREDICT, CHECK)
    names.update(n=21, answer_1=4321)

    exec(setup.source, names)
    shown = eval(predict.source, names)
    exec(check.source, names)

    assert (shown.result, names["twice"]) == ("42", 42)
    assert capsys.readouterr().out == "Your answer, 4321, is right.\n"
    assert "secret" not in predict.source
    assert "check_answer" not in check.source
    assert METADATA.items() <= predict.metadata.items()


def test_a_lecture_without_a_setup_cell_imports_in_each_hidden_cell(names, tmp_path):
    (predict,) = publish(tmp_path, PREDICT)
    exec(f"{SETUP}\nn = 2\n{predict.source}", names)

    assert names["twice"] == 4


def test_an_edited_and_moved_copy_keeps_its_own_code(names, tmp_path):
    setup, predict = publish(tmp_path, SETUP, PREDICT)
    (tmp_path / COPY).rename(tmp_path / "my notes.ipynb")
    (tmp_path / "damaged.ipynb").write_text('{"cells": [1')
    publish(tmp_path, SETUP, PREDICT.replace("2 * n", "3 * n"))

    exec(f"{setup.source}\nn = 2\n{predict.source}", names)

    assert names["twice"] == 4


def test_the_editor_can_name_a_notebook_in_any_folder(names, tmp_path, monkeypatch):
    setup, predict = publish(tmp_path, SETUP, PREDICT)
    monkeypatch.chdir(tmp_path / "kit/notebooks")
    (tmp_path / "kit/notebooks/mine.ipynb").unlink()
    code = f"{setup.source}\nn = 2\n{predict.source}"

    with pytest.raises(LabError, match=r"cannot find the hidden code .* put that file"):
        exec(code, names)
    names["__vsc_ipynb_file__"] = str(tmp_path / COPY)
    exec(code, names)

    assert names["twice"] == 4


def test_only_show_code_reveals_the_answer(names, tmp_path, capsys):
    setup, check = publish(tmp_path, SETUP, CHECK)
    exec(setup.source, names)

    with pytest.raises(NameError, match=r"(?s)answer_1.*run them first") as error:
        exec(check.source, names)
    names["answer_1"] = 0
    exec(check.source.replace("False", "True"), names)

    assert "answer_1, 4321" not in "".join(traceback.format_exception(error.value))
    assert CHECK in capsys.readouterr().out


def test_the_kits_lectures_hide_all_answers_and_run_without_their_file(names, capsys):
    books = [json.loads(data)["cells"] for data in student_files(ROOT).values()]
    code = [x["source"] for book in books for x in book if x["cell_type"] == "code"]
    check = next(one for one in code if one.startswith("# Check:"))
    names.update(run_hidden=run_hidden, answer_1=...)

    exec(f"{SETUP}\n{check}", names)

    assert capsys.readouterr().out.startswith("No answer yet")
    assert [one for one in code if "Predict(" in one or "check_answer(" in one] == []
