"""A mistake in the settings, the tables or the command is named in the report."""

import shutil
import zipfile
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import nbformat
import pytest
from openpyxl import Workbook

from p2pkit.classroom.cli.course import Classroom
from p2pkit.classroom.grading.reports.exports import handout_zip
from p2pkit.classroom.grading.reports.moodle_folders import handout_folders
from p2pkit.classroom.grading.running.batch import Batch, Outcome
from p2pkit.classroom.grading.settings import settings_in
from p2pkit.classroom.grading.submissions.register import names_in
from p2pkit.classroom.lab_files.tables import tables_in
from p2pkit.core import LabError
from tests.classroom.grading.platforms import (
    DUE,
    Person,
    download_path,
    metadata,
    roster,
)
from tests.classroom.grading.terms import LABS, Term, notebook

ADA, BEN = Person("ada", "Ada", "Li", 701), Person("ben", "Ben", "Wu", 702)
LAB = LABS[0]


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    return Term(tmp_path, monkeypatch)


def set_up(term: Term, platform: str, settings: str = "") -> str:
    """Write a course of two students; return a download with Ada's work."""
    text, column = roster(platform, [ADA, BEN])
    term.write("class.csv", text)
    term.write("course.toml", f'roster = "class.csv"\ncolumn = "{column}"\n{settings}')
    path = download_path(platform, ADA, f"{LAB}.ipynb")
    return term.download("work.zip", {path: notebook(80)})


def write_handout(term: Term) -> str:
    for one in ADA, BEN:
        term.write(f"handout/{one.login}/{LAB}.ipynb", notebook(0))
    folders = handout_folders(Classroom(settings_in()).roster, LAB, {}, ())
    data = handout_zip(Path("handout"), [LAB], folders)
    Path("handout.zip").write_bytes(data)
    return "handout.zip"


@pytest.mark.parametrize("platform", ["moodle", "canvas"])
def test_handout_and_feedback_zips_are_not_downloads(term: Term, platform: str) -> None:
    download = set_up(term, platform, 'pairs = [["ada", "ben"]]')
    term.grade(download)

    term.grade(download, write_handout(term), f"grades/import/{LAB}-feedback.zip")

    assert term.points() == {"ada": 80, "ben": 80}
    assert len([*Path("grades/ledger/attempts").iterdir()]) == 1
    assert term.read("report.txt").count("p2pkit wrote it for students") == 2


def test_a_handout_zip_with_added_work_is_graded(term: Term) -> None:
    set_up(term, "canvas")
    with zipfile.ZipFile(write_handout(term), "a") as archive:
        archive.writestr(f"{LABS[1]}.ipynb", notebook(70))
    Path("handout.zip").rename("ben.zip")

    term.grade("ben.zip")

    assert term.points(LABS[1]) == {"ben": 70}


@pytest.mark.parametrize(("other", "is_shared"), [("lab 1", True), ("Quiz", False)])
def test_reports_labs_that_share_a_grade_column(
    term: Term, other: str, *, is_shared: bool
) -> None:
    settings = f'labs.{LAB}.grade_column = "Lab 1 (77)"\n'
    settings += f'labs.{LABS[1]}.grade_column = "{other}"\n'
    term.write(f"ben/{LABS[1]}.ipynb", notebook(30))

    term.grade(set_up(term, "canvas", settings), "ben")

    line = f"is not written: it would overwrite the grades of {LAB} in 'Lab 1 (77)'"
    assert (line in term.read("report.txt")) == is_shared


@pytest.mark.parametrize(
    ("platform", "maximum"),
    [
        ("canvas", "    Points Possible,,,,,,20.00\n"),
        ("canvas", "20.00"),
        ("blackboard", "[Total Pts: 20 Score] "),
        ("brightspace", " <Numeric MaxPoints:20>"),
    ],
)
def test_reports_a_column_without_a_maximum(
    term: Term, platform: str, maximum: str
) -> None:
    term.grade(set_up(term, platform, f'labs.{LAB}.grade_column = "Lab 1"'))
    assert "cannot be scaled" not in term.read("report.txt")
    term.write("class.csv", term.read("class.csv", ".").replace(maximum, ""))

    term.grade()

    assert "cannot be scaled" in term.read("report.txt")
    assert not (term.folder / f"grades/import/{LAB}.csv").exists()


@pytest.mark.parametrize(
    ("platform", "settings", "is_reported"),
    [
        ("moodle", "late.percent_per_day = 10", True),
        ("blackboard", f"labs.{LAB}.late.max_days = 0", True),
        ("moodle", f"late.percent_per_day = 10\nlabs.{LAB}.due = {DUE}", False),
        ("moodle", f"late.percent_per_day=9\nlabs.{LAB}.late.percent_per_day=0", False),
        ("moodle", "", False),
        ("canvas", "late.percent_per_day = 10", False),  # it marks late work itself
    ],
)
def test_reports_a_late_penalty_without_a_due_date(
    term: Term, platform: str, settings: str, *, is_reported: bool
) -> None:
    term.grade(set_up(term, platform, settings))

    assert ("no due date" in term.read("report.txt")) == is_reported


def test_report_names_every_student_of_a_long_list(term: Term) -> None:
    absent = [f"s{number:02}" for number in range(29)]
    term.write("class.txt", "\n".join(["id", "ada", *absent]))
    term.write(f"ada/{LAB}.ipynb", notebook(80))

    term.grade("ada", "--roster", "class.txt")

    assert f"no submission from {', '.join(absent)}\n" in term.read("report.txt")


@pytest.mark.parametrize("points", [0, 80])
def test_a_choice_by_file_name_is_reported_until_it_is_confirmed(term, points):
    set_up(term, "moodle")
    files = {f"{LAB}.ipynb": notebook(points), f"{LAB}_solved.ipynb": notebook(80)}
    files = {download_path("moodle", ADA, name): one for name, one in files.items()}
    term.grade(term.download("two.zip", files))
    Path("two.zip").unlink()

    term.grade()

    line = f"{LAB}.ipynb was chosen by its name over {LAB}_solved.ipynb"
    assert (line in term.read("report.txt")) == (points != 80)
    attempts = list(Path("grades/ledger/attempts").iterdir())
    assert len(attempts) == len({points, 80})
    settings = term.read("course.toml", ".")
    for attempt in attempts:
        term.write("course.toml", f'{settings}\nattempts.{attempt.stem} = "counts"')
        term.grade()
        assert line not in term.read("report.txt")


def test_an_interrupted_run_does_not_separate_partners(term, monkeypatch):
    whole_run = Batch.run

    def interrupted(batch, on_begin):
        yield next(whole_run(batch, on_begin))
        raise KeyboardInterrupt

    monkeypatch.setattr(Batch, "run", interrupted)

    term.grade(set_up(term, "canvas", 'pairs = [["ada", "ben"]]'), status=130)

    assert f"ben.{LAB}: not graded yet" in term.read("report.txt")
    assert "different submissions" not in term.read("report.txt")


def test_review_page_shows_an_answer_in_a_locked_question(term: Term) -> None:
    lab = nbformat.reads(notebook(80), 4)
    for name in "Why", "How":
        mark = {"nbgrader": {"grade_id": name, "locked": True}}
        lab.cells.append(nbformat.v4.new_markdown_cell(f"{name}?", metadata=mark))
    term.write(f"labs/source/{LAB}/{LAB}.ipynb", nbformat.writes(lab))
    lab.cells[0].source += " It wraps around."
    term.write(f"in/ada/{LAB}.ipynb", nbformat.writes(lab))

    term.grade("in")

    assert "Why? It wraps around." in term.read(f"review/{LAB}.html")
    assert "How?" not in term.read(f"review/{LAB}.html")


@pytest.mark.parametrize(("lab", "owner"), [(LAB, "ben"), ("lab_one", "ada")])
def test_reports_a_line_of_names_that_applies_to_no_work(term, lab, owner):
    term.write("names.csv", f"{lab}/Ada Li,ben")

    term.grade(set_up(term, "moodle"), "--names", "names.csv")

    assert term.points() == {owner: 80}
    assert ("applies to no work" in term.read("report.txt")) == (lab != LAB)


def test_refuses_names_on_several_sheets(tmp_path):
    book, path = Workbook(), tmp_path / "names.xlsx"
    book.active.append(["Team A", "ada"])
    book.create_sheet().append(["Ask about the teams"])
    book.save(path)
    assert [*names_in(path).values()] == [("ada",)]
    book.create_sheet().append(["Team B", "ben"])
    book.save(path)

    with pytest.raises(LabError, match="several sheets"):
        names_in(path)


def test_a_computed_number_is_read_as_the_spreadsheet_shows_it(tmp_path):
    book, path = Workbook(), tmp_path / "points.xlsx"
    book.active.append([50 - 42.7, 100 - 99.9, 0.125])
    book.save(path)

    assert tables_in(path) == [[["7.3", "0.1", "0.125"]]]


def test_second_run_is_refused_until_the_first_ends(
    term: Term, monkeypatch: pytest.MonkeyPatch
) -> None:
    download, usual = set_up(term, "blackboard"), Batch.run
    term.write(f"mail/ben/{LAB}.ipynb", notebook(60))

    def run(batch: Batch, _: object) -> Iterator[Outcome]:
        monkeypatch.setattr(Batch, "run", usual)
        assert "another p2pkit grade is using" in term.grade("mail", status=1)
        assert "it counts" in term.grade("--explain", "ada")
        return batch.run(lambda _: None)

    monkeypatch.setattr(Batch, "run", run)
    term.grade(download)
    assert term.points() == {"ada": 80}
    term.grade("mail")
    assert term.points() == {"ada": 80, "ben": 60}


def test_copy_of_a_class_folder_uses_its_own_overrides(term: Term) -> None:
    download = set_up(term, "blackboard")
    term.write("old/hand.csv", f"student,lab,adjust\nada,{LAB},-5\n")
    term.grade(download, "--out", "old/grades", "--overrides", "old/hand.csv")
    shutil.copytree("old", "new")
    term.write("new/hand.csv", f"student,lab,adjust\nada,{LAB},-20\n")
    term.grade("--out", "new/grades")
    assert term.rows("grades.csv", "new/grades")[0]["points"] == "60"
    # Earlier releases stored every path in full.
    term.write("new/grades/overrides-path.txt", str(term.folder / "old/hand.csv"))
    term.grade("--out", "new/grades")
    assert term.rows("grades.csv", "new/grades")[0]["points"] == "75"


@pytest.mark.parametrize("order", [*permutations(["one.zip", "all.zip"])])
@pytest.mark.parametrize("is_repeated", [False, True])
def test_login_with_underscore_is_one_student_without_roster(
    term: Term, order: tuple[str, ...], is_repeated: bool
) -> None:
    name = f"HW_1_{{}}_attempt_2026-11-0{{}}-10-00-00_{LAB}.ipynb".format
    first = {name("ada", 1): notebook(70), name("jo_k", 1): notebook(50)}
    again = {name("jo_k", 2): notebook(90)}
    term.download("one.zip", again)
    term.download("all.zip", first | again if is_repeated else first, day=2)
    for download in order:
        term.grade(download)
    assert term.points() == {"ada": 70, "jo_k": 90}


def test_rejects_student_in_two_pairs_whatever_the_case(term: Term) -> None:
    term.write("course.toml", 'pairs = [["Ada", "ben"], ["ada", "zoe"]]')
    term.write(f"in/ada/{LAB}.ipynb", notebook(80))
    assert "in several pairs" in term.grade("in", status=1)


@pytest.mark.parametrize(
    ("date", "points"), [("9999-12-31T23:59:59-08:00", 80), ("0001-01-01", 0)]
)
def test_extension_may_be_at_either_end_of_the_calendar(
    term: Term, date: str, points: int
) -> None:
    lab = f"[labs.{LAB}]\ndue = 2026-11-01\nextensions = {{ ada = {date} }}"

    term.grade(set_up(term, "blackboard", f"late.percent_per_day = 10\n{lab}"))

    assert term.points() == {"ada": points}


def test_one_notebook_of_a_gradescope_export_keeps_its_time(term: Term) -> None:
    lab = f"[labs.{LAB}]\ndue = 2026-11-04T23:59:00Z"
    set_up(term, "gradescope", f"late.percent_per_day = 10\n{lab}")
    path = download_path("gradescope", ADA, f"{LAB}.ipynb")
    for name, text in ({path: notebook(80)} | metadata([[ADA]])).items():
        term.write(name, text)

    term.grade(path)

    assert term.points() == {"ada": 70}


def test_warns_when_another_table_replaces_the_overrides(term: Term) -> None:
    term.write("old.csv", f"student,lab,adjust\nada,{LAB},5\n")
    term.write("new.csv", "student,lab,adjust\n")
    term.grade(set_up(term, "blackboard"), "--overrides", "old.csv")

    assert "new.csv replaces old.csv" in term.grade("--overrides", "new.csv")
    assert "replaces" not in term.grade()
    assert term.points() == {"ada": 80}
