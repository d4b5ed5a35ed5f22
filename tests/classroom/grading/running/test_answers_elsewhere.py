"""An answer in an added cell counts if the exercise cell was left unanswered."""

from copy import deepcopy
from pathlib import Path
from typing import Any

import nbformat.v4
import pytest

from p2pkit.classroom.grading.running.restoring import restored
from p2pkit.classroom.lab_files import Course, mark_of, released

SLUG = "lab1_gossip"
GIVEN = released(Course(Path(__file__).parents[4] / "labs").source(SLUG))
WRITTEN = "class Push(Station):\n    fanout = {}"


def submitted_notebook(in_its_place: str = "", elsewhere: str = "") -> Any:
    """Return a notebook with Push in the exercise cell, or in a cell after it."""
    notebook = deepcopy(GIVEN)
    place, cell = next(
        (n, one) for n, one in enumerate(notebook.cells) if name_of(one) == "push"
    )
    cell.source = in_its_place or cell.source
    if elsewhere:
        notebook.cells.insert(place + 1, nbformat.v4.new_code_cell(elsewhere))
    return notebook


def name_of(cell: Any) -> str:
    mark = mark_of(cell)
    return mark.grade_id if mark else ""


def code_of(notebook: Any) -> tuple[str, str]:
    """Return the code that is graded, and the grader's notes."""
    left = restored(notebook, GIVEN, SLUG)
    return "\n".join(one.source for one in left.code.cells), "\n".join(left.notes)


def test_class_defined_in_a_new_cell_is_graded_with_a_note() -> None:
    code, notes = code_of(submitted_notebook(elsewhere=WRITTEN.format(1)))

    assert "fanout = 1" in code
    assert "defines Push outside its exercise cell" in notes


def test_answer_from_another_cell_is_graded_with_its_dependencies() -> None:
    notebook = submitted_notebook()
    place = next(one for one in notebook.cells if name_of(one) == "answers")
    place.source = "answer_1 = 7"
    own = "seen = [1]\nseen.pop()\nanswer_2 = 0\nfor n in seen: answer_2 += n\nshow(7)"
    notebook.cells.append(nbformat.v4.new_code_cell(own))

    code, notes = code_of(notebook)

    assert own.removesuffix("\nshow(7)") in code
    assert "show(7)" not in code
    assert "defines answer_2 outside its exercise cell" in notes


def test_answers_are_found_without_cell_metadata() -> None:
    notebook = submitted_notebook(WRITTEN.format(3))
    for cell in notebook.cells:
        cell.metadata = nbformat.NotebookNode()

    code, notes = code_of(notebook)

    assert code.count("fanout = 3") == 1
    assert ", push had lost its metadata" in notes


def test_answer_in_a_markdown_cell_is_read_as_code() -> None:
    notebook = submitted_notebook(WRITTEN.format(4))
    cell = next(one for one in notebook.cells if name_of(one) == "push")
    cell.cell_type = "markdown"

    code, notes = code_of(notebook)

    assert "fanout = 4" in code
    assert "push was a markdown cell" in notes


def test_a_restored_cell_is_not_called_by_a_number_that_her_notebook_lacks() -> None:
    notebook = submitted_notebook(WRITTEN.format(1))
    notebook.cells = [cell for cell in notebook.cells if name_of(cell) != "setup"]

    cells = restored(notebook, GIVEN, SLUG).code.cells

    assert "the lab's cell setup" in [cell.title for cell in cells]


@pytest.mark.parametrize("name", ["setup", "open", "check-1-1"])
def test_lines_added_to_a_locked_cell_count_if_the_answer_needs_them(name: str) -> None:
    notebook = submitted_notebook(WRITTEN.format("lambda self: math.floor(FANOUT)"))
    locked = next(cell for cell in notebook.cells if name_of(cell) == name)
    locked.source += "\nimport math\nFANOUT = 2\nshow(7)\nlab = None"

    code, notes = code_of(notebook)

    assert "import math\nFANOUT = 2" in code
    assert "show(7)" not in code
    assert "lab = None" not in code
    assert f"{name} had been edited" in notes


def test_an_edited_ticket_is_not_kept() -> None:
    notebook = submitted_notebook(WRITTEN.format("lab.parameters.fanout"))
    opening = next(cell for cell in notebook.cells if name_of(cell) == "open")
    opening.source = opening.source.replace('"generic"', '"another"')

    code, notes = code_of(notebook)

    assert "open had been edited" in notes
    assert "another" not in code
