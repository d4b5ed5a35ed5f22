"""Points that are lost to an edit of the lab, not to the student, are reported."""

from pathlib import Path

import nbformat
import pytest

from tests.classroom.own_lab import rows, run_here
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox

pytestmark = [pytest.mark.slow, needs_sandbox]

LAB = "lab91_ring"
SOURCE = f"labs/source/{LAB}/{LAB}.ipynb"
CHECKS = f"labs/source/{LAB}/{LAB}/checks.py"
NO_POINTS = "nobody earned points for the checks"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a course with one lab, which Ada and Ben have solved."""
    write_ring_lab(tmp_path / "labs", LAB)
    for student in "ada", "ben":
        notebook = nbformat.read(tmp_path / SOURCE, 4)
        notebook.metadata["author"] = student
        (tmp_path / "in" / student).mkdir(parents=True)
        nbformat.write(notebook, tmp_path / "in" / student / f"{LAB}.ipynb")
    return tmp_path


def graded(folder: Path) -> tuple[list[str], str]:
    run_here(folder, "grade", "in")
    points = [one["points"] for one in rows(folder / "grades/grades.csv")]
    return points, (folder / "grades/report.txt").read_text("utf-8")


@pytest.mark.parametrize(
    ("name", "old", "new"),
    [(CHECKS, "Query(3)", "Query(key)"), (SOURCE, "import Node,", "import Nod,")],
    ids=["check", "setup cell"],
)
def test_reports_a_mistake_in_the_lab(
    folder: Path, name: str, old: str, new: str
) -> None:
    # The students' copies have the mistake too; a difference would count as their edit.
    for path in folder / name, *folder.glob("in/*/*.ipynb"):
        path.write_text(path.read_text("utf-8").replace(old, new), "utf-8")

    points, report = graded(folder)

    assert points == (["", ""] if name == CHECKS else ["50", "50"])
    assert f"{NO_POINTS} 1.2, 1.3, 2.1;" in report
    assert ("2 students: a check itself raised an error" in report) == (name == CHECKS)


def test_reports_a_notebook_from_before_an_exercise_was_added(folder: Path) -> None:
    path = folder / f"in/ada/{LAB}.ipynb"
    notebook = nbformat.read(path, 4)
    del notebook.cells[6:9]
    nbformat.write(notebook, path)

    points, report = graded(folder)

    assert points == ["", "100"]
    assert f"ada.{LAB}: the notebook has other exercises" in report
    assert NO_POINTS not in report


def test_a_cut_that_the_course_lacks_needs_a_decision(folder: Path) -> None:
    path = folder / f"in/ada/{LAB}.ipynb"
    notebook = nbformat.read(path, 4)
    del notebook.cells[6:]
    opening = notebook.cells[2]
    opening.source = opening.source.replace('")', '").with_points({"1.1": 50})')
    nbformat.write(notebook, path)

    printed = run_here(folder, "grade", "in", "--no-nbval")

    _, decisions = printed.split("Needs your decision")
    assert f"ada.{LAB}: the notebook has other exercises or points" in decisions
