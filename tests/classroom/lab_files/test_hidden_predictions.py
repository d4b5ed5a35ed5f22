"""A released lab hides the answers of its predictions, as a lecture does."""

import sys
from pathlib import Path
from types import ModuleType

import pytest

from p2pkit.classroom import Predict
from p2pkit.classroom.grading.written import other_texts
from p2pkit.classroom.lab_files import released
from tests.classroom.labs.solutions import COURSE

SOURCE = COURSE.source("lab3_chord")


def test_a_prediction_shows_no_answer_and_runs_without_its_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    monkeypatch.chdir(tmp_path)
    texts = [one.source for one in released(SOURCE, "ada", "secret").cells]
    first = next(one for one in texts if one.startswith("# Predict:"))
    imports, _, call = first.rpartition("\n")
    names: dict[str, object] = {}

    exec(imports, names)

    assert isinstance(eval(call, names), Predict)
    assert [one for one in texts if "Predict(" in one] == []


def test_a_review_takes_no_prediction_for_a_students_text() -> None:
    for notebook in (released(SOURCE), SOURCE):  # earlier releases hid nothing
        texts = other_texts(notebook.cells, SOURCE)

        assert [one for one in texts if "# Predict" in one] == []
