"""An author's mistake neither releases a solution nor destroys the source."""

from pathlib import Path
from typing import Any

import pytest
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from p2pkit.classroom.lab_files import Course, Mark, marked, release, released, write
from p2pkit.classroom.lab_files.verify import require_unsolved
from p2pkit.core import LabError
from tests.classroom.ring_lab import write_ring_lab

SLUG = "lab92_leaks"
LOCKED = {"nbgrader": Mark("given", locked=True).metadata()}
EXERCISE = {"nbgrader": Mark("extra", solution=True).metadata()}


@pytest.fixture
def course(tmp_path: Path) -> Course:
    write_ring_lab(tmp_path, SLUG)
    return Course(tmp_path)


@pytest.mark.parametrize("metadata", [{}, LOCKED, EXERCISE])
def test_rejects_a_solved_exercise_whose_prerequisite_is_a_stub(
    course: Course, metadata: dict[str, Any]
) -> None:
    source = course.source(SLUG)
    (cell,) = (one for one, mark in marked(source) if mark.grade_id == "responder")
    cell.source = "\n".join(x for x in cell.source.split("\n") if "###" not in x)
    if metadata is EXERCISE:
        cell.source += "\n### BEGIN SOLUTION\n### END SOLUTION"
    cell.metadata = metadata
    write(source, course.source_path(SLUG))

    with pytest.raises(LabError, match=r"cell 8 solves 1\.2"):
        require_unsolved(course, [SLUG])


def test_accepts_a_wrong_example_and_ordinary_headings(course: Course) -> None:
    source = course.source(SLUG)
    source.cells += [
        new_code_cell("def clockwise(start, key, size):\n    return key - start"),
        new_markdown_cell("## Solution\n## Hidden tests\n## An end-to-end solution"),
    ]
    write(source, course.source_path(SLUG))

    require_unsolved(course, [SLUG])


@pytest.mark.parametrize("metadata", [{}, LOCKED])
@pytest.mark.parametrize(
    "text",
    [
        "### begin solution\n42\n### end solution",
        "<!-- Begin Solution -->\n42\n<!-- End Solution -->",
        'lab.hidden("1.1", size=42)',
    ],
)
def test_rejects_a_region_that_would_stay(text: str, metadata: dict[str, Any]) -> None:
    with pytest.raises(LabError):
        released(new_notebook(cells=[new_markdown_cell(text, metadata=metadata)]))


def test_leaves_out_widget_state_unused_pictures_and_drafts(course: Course) -> None:
    source, path = course.source(SLUG), course.source_path(SLUG)
    source.metadata["widgets"] = {"state": "LEAK"}
    source.cells[0].attachments = {"answer.png": {"image/png": "LEAK"}}
    write(source, path)
    (path.parent / SLUG / ".ipynb_checkpoints").mkdir()
    for name in (".ipynb_checkpoints/wire-checkpoint.py", "wire.py~"):
        (path.parent / SLUG / name).write_text("LEAK")

    release(course, into := course.root / "handout")

    texts = [one.read_text("utf-8") for one in into.rglob("*") if one.is_file()]
    assert ["LEAK" in text for text in texts] == [False] * 4


def test_does_not_overwrite_the_source(course: Course) -> None:
    before = (path := course.source_path(SLUG)).read_bytes()

    with pytest.raises(LabError, match="holds the sources"):
        release(course, path.parent)

    assert path.read_bytes() == before
