"""Points that may be lost to a newer Python than the grader's are withheld."""

import sys

import nbformat
import pytest

from tests.classroom.own_lab import rows, run_here
from tests.classroom.ring_lab import write_ring_lab
from tests.support.sandbox import needs_sandbox

pytestmark = [pytest.mark.slow, needs_sandbox]

LAB = "lab91_ring"
OURS = f"3.{sys.version_info.minor}"
NEXT = f"3.{sys.version_info.minor + 1}"

# The version that each student's notebook names. Only Ben's answers are all right.
VERSIONS = {
    "ada": f"{NEXT}.0rc1",
    "ben": f"{NEXT}.1",
    "cy": f"{OURS}.99",
    "di": "3.9.18",
    "ed": None,
    "flo": ["3.99"],
}


def submit(folder, student, version):
    notebook = nbformat.read(folder / f"labs/source/{LAB}/{LAB}.ipynb", 4)
    notebook.metadata.pop("language_info", None)
    if version:
        notebook.metadata["language_info"] = {"name": "python", "version": version}
    if student != "ben":
        answers = (cell for cell in notebook.cells if "BEGIN SOLUTION" in cell.source)
        next(answers).source = "from os import a_newer_function"
    (folder / "in" / student).mkdir(parents=True)
    nbformat.write(notebook, folder / "in" / student / f"{LAB}.ipynb")


def test_withholds_lost_points_on_a_newer_python_until_they_are_settled(tmp_path):
    write_ring_lab(tmp_path / "labs", LAB)
    for student, version in VERSIONS.items():
        submit(tmp_path, student, version)
    grades = tmp_path / "grades"

    run_here(tmp_path, "grade", "in")

    points = {row["student"]: row["points"] for row in rows(grades / "grades.csv")}
    assert [student for student in points if not points[student]] == ["ada"]
    report = (grades / "report.txt").read_text("utf-8")
    heading, decision = report.partition("For information:")[0].strip().splitlines()
    assert heading == "Needs your decision:"
    assert decision.startswith(f"ada.{LAB}: the code raised an error that a newer")
    assert "ImportError" in decision
    assert "--fresh, as docs/grading.md shows" in decision
    for student in VERSIONS:
        folder = "review/ada." if student == "ada" else f"feedback/{student}/"
        page = (grades / f"{folder}{LAB}.html").read_text("utf-8")
        assert ("newer Python" in page) == (student == "ada")
        assert (f"({NEXT}, not {OURS})" in page) == (student == "ada")

    (tmp_path / "o.csv").write_text(f"student,lab,points\nada,{LAB},50\n")
    run_here(tmp_path, "grade", "--overrides", "o.csv")

    assert "newer Python" not in (grades / "report.txt").read_text("utf-8")


def test_a_handout_does_not_keep_the_version_of_the_teachers_python(tmp_path):
    write_ring_lab(tmp_path / "labs", LAB)
    path = tmp_path / f"labs/source/{LAB}/{LAB}.ipynb"
    source = nbformat.read(path, 4)
    source.metadata["language_info"] = {"name": "python", "version": f"{NEXT}.2"}
    nbformat.write(source, path)

    run_here(tmp_path, "labs", "release", LAB, "--into", "in/zoe")
    run_here(tmp_path, "grade", "in")

    handout = nbformat.read(tmp_path / f"in/zoe/{LAB}.ipynb", 4)
    assert handout.metadata.language_info == {"name": "python"}
    assert "newer Python" not in (tmp_path / "grades/report.txt").read_text("utf-8")
