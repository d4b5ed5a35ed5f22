"""The instructor's notebook loads the class's grades, or reports that none exist."""

from pathlib import Path

import pandas as pd
import pytest

from p2pkit.classroom.grading.reports.spreadsheets import UNREAD
from p2pkit.classroom.grading.results import CheckResult, Result, encode_result
from p2pkit.classroom.lab_files import read

pytestmark = pytest.mark.usefixtures("one_processor")


LABS = Path(__file__).parents[3] / "labs"


def run_first_cells(folder: Path, monkeypatch: pytest.MonkeyPatch) -> list[Result]:
    """Run the notebook's first cells in a folder; return the results they load."""
    monkeypatch.chdir(folder)
    cells = {cell.id: cell.source for cell in read(LABS / "instructor.ipynb").cells}
    namespace: dict[str, list[Result]] = {}
    for name in ("instructor-01", "instructor-02"):
        exec(cells[name], namespace)  # as a kernel does
    return namespace["results"]


@pytest.fixture
def course(tmp_path: Path) -> Path:
    (tmp_path / "labs").mkdir()
    (tmp_path / "labs" / "source").symlink_to(LABS / "source")
    return tmp_path


@pytest.mark.parametrize("kernel", [".", "labs"])
def test_grades_beside_the_course_are_found_from_both_folders(
    course: Path,
    kernel: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    (course / "grades").mkdir()
    graded = Result("ada", "lab1_gossip", "")
    (course / "grades" / "grades.json").write_bytes(encode_result([graded]))

    assert run_first_cells(course / kernel, monkeypatch) == [graded]
    assert "1 results of your class" in capsys.readouterr().out


def test_without_grades_it_warns_and_uses_a_sample_class(
    course: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert len(run_first_cells(course / "labs", monkeypatch)) > 1
    assert "NO GRADES FOUND. All below is a SAMPLE CLASS" in capsys.readouterr().out


def test_a_copy_in_the_teachers_folder_follows_the_settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "course.toml").write_text(f"course = '{LABS}'\nout = 'marks'")
    (tmp_path / "marks").mkdir()
    graded = [Result("ada", slug, "") for slug in ("lab10_chain", "lab2_search")]
    (tmp_path / "marks" / "grades.json").write_bytes(encode_result(graded))

    assert run_first_cells(tmp_path, monkeypatch) == graded
    assert "LAB is lab10_chain" in capsys.readouterr().out


def test_the_table_has_the_students_who_handed_in_nothing(course, monkeypatch, capsys):
    (course / "grades").mkdir()
    graded = [Result("007", "lab1_gossip", "", 100, 70)]
    (course / "grades" / "grades.json").write_bytes(encode_result(graded))
    (course / "grades" / "term.csv").write_text(
        "student,notes\n007,\n008,lab1_gossip: no submission\n"
        "NA,lab1_gossip: no submission; lab2_search: excused\n"
        f'009,"lab0_wire: no submission; lab1_gossip: {UNREAD}"\n'
    )
    monkeypatch.chdir(course)
    cells = {cell.id: cell.source for cell in read(LABS / "instructor.ipynb").cells}
    namespace = {}

    for name in "instructor-01", "instructor-02", "instructor-04":
        exec(cells[name], namespace)

    points = namespace["table"].points
    assert points.isna().to_dict() == {
        "007": False,
        "008": True,
        "NA": True,
        "009": True,
    }
    printed = capsys.readouterr().out
    assert "No submission from 2 of 4 students:\n008, NA\n" in printed
    assert f"No grade for 1 of 4 students ({UNREAD}):\n009\n" in printed


def test_the_tables_show_every_student_check_and_failure(
    course: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks = tuple(CheckResult(f"1.{n}", f"rule {n}.", "", 1, 0) for n in range(70))
    graded = [Result(f"s{n:03}", "lab1_gossip", "", 70, 0, checks) for n in range(80)]
    (course / "grades").mkdir()
    (course / "grades" / "grades.json").write_bytes(encode_result(graded))
    monkeypatch.chdir(course)
    cells = {cell.id: cell.source for cell in read(LABS / "instructor.ipynb").cells}
    namespace: dict[str, object] = {}

    def shown(name: str) -> str:
        *statements, last = cells[name].splitlines()
        exec("\n".join(statements), namespace)
        return eval(last, namespace)._repr_html_()

    with pd.option_context("display.max_rows", 60, "display.max_columns", 20):
        exec(cells["instructor-01"] + "\n" + cells["instructor-02"], namespace)
        students, failures = shown("instructor-04"), shown("instructor-09")

    assert all(result.student in students for result in graded)
    assert all(f"<th>{check.id}</th>" in students for check in checks)
    assert all(check.sentence in failures for check in checks)
