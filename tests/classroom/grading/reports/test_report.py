"""The report says each cause once, and has no decision when all is settled."""

import os
from datetime import datetime
from functools import partial
from pathlib import Path

import pytest

from p2pkit.classroom.grading.results import CheckResult, Result
from tests.classroom.grading import terms
from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import Term, ids, mark, notebook
from tests.classroom.grading.uploads import SLUG

STUDENTS = "ada", "ben", "cy"
SETTINGS = f"""\
roster = "r.csv"
overrides = "o.csv"
late.percent_per_day = 10
labs.{SLUG}.due = 2026-12-05
labs.{SLUG}.gradebook = "sheet.csv"
"""


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    """Return a term with a download from December 9, in which Cy is late."""
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    term.write("r.csv", "ID number\nada\nben\ncy\ndi\n")
    term.write("o.csv", "student,lab\n")
    worksheet(term, ada=3, ben=4, cy=7)
    files = {
        f"{moodle_prefix(f'{it.title()} Li', number)}/{SLUG}.ipynb": notebook(80, it)
        for number, it in enumerate(STUDENTS, 11)
    }
    term.download("a.zip", files, 9)
    return term


def worksheet(term: Term, **days: int) -> None:
    rows = {it: ("", datetime(2026, 12, days[it], 12)) for it in STUDENTS}
    term.worksheet("sheet.csv", 11, rows)


def set_date(path: str, *day_and_time: int) -> None:
    date_s = datetime(2026, 12, *day_and_time).timestamp()
    os.utime(path, (date_s, date_s))


def decisions(term: Term) -> list[str]:
    text = term.read("report.txt").partition("For information:")[0]
    return [line for line in text.splitlines()[1:] if line]


def test_a_settled_course_prints_only_its_totals(term: Term) -> None:
    term.write("course.toml", f'{SETTINGS}timezone = "UTC"')
    term.grade("a.zip")
    term.grade()

    assert term.printed == "3 grades written: see grades, with 3 notes in report.txt\n"
    assert term.read("report.txt").splitlines()[::2] == [
        "For information:",
        f"{SLUG}: no submission from di",
    ]


def test_spare_uploads_are_not_counted_as_failures(term: Term) -> None:
    term.accept("attempt", "no-time")
    term.write(f"in/ada/{SLUG}.ipynb", notebook(80))
    term.write(f"in/ada/{SLUG}-Copy1.ipynb", notebook(70))
    term.write(f"in/ada/{SLUG}-Copy2.ipynb", notebook(80))
    term.write("in/ben/answers.pdf", "no notebook")

    term.grade("in")

    totals = "1 graded (0 unchanged), 1 not graded, 2 spare uploads left out: see"
    assert totals in term.printed


def test_a_cause_of_the_whole_class_is_said_once(term: Term) -> None:
    set_date("sheet.csv", 8)
    term.grade("a.zip")

    (line,) = decisions(term)
    assert line.startswith(f"{SLUG}, 3 students: the file is newer")
    assert "0 graded (0 unchanged), 3 withheld, 0 not graded" in term.printed


@pytest.mark.parametrize(
    ("sheet", "download"),
    [((9, 0, 0, 15), (9, 0, 1)), ((9, 0, 6), (12,)), ((12,), (12, 0, 9))],
    ids=["slow", "zip copied", "both copied"],
)
def test_the_date_of_a_zip_withholds_no_grade(term: Term, sheet, download) -> None:
    set_date("sheet.csv", *sheet)
    set_date("a.zip", *download)

    term.grade("a.zip")

    assert term.points() == {"ada": 80, "ben": 80, "cy": 60}
    assert not decisions(term)


def test_an_upload_between_the_two_clicks_gets_one_line(term: Term) -> None:
    term.accept("attempt")
    worksheet(term, ada=3, ben=9, cy=7)
    set_date("a.zip", 9, 11, 59)
    term.grade("a.zip")

    (line,) = decisions(term)
    assert line.startswith(f"ben.{SLUG}: ")
    assert term.points() == {"ada": 80, "ben": None, "cy": 60}

    term.write("o.csv", f"student,lab,points\nben,{SLUG},75\n")
    term.grade()
    assert not decisions(term)


def test_a_later_worksheet_corrects_one_from_before_the_download(term: Term) -> None:
    set_date("sheet.csv", 8, 23, 55)
    set_date("a.zip", 9, 12, 5)
    assert "download the worksheet again" in term.grade("a.zip")
    assert term.points() == {"ada": None, "ben": None, "cy": None}

    worksheet(term, ada=3, ben=9, cy=7)
    assert "download the worksheet again" not in term.grade()
    term.grade("a.zip", "--downloaded", "2026-12-09T12:05")  # its files are older
    assert term.points() == {"ada": 80, "ben": 40, "cy": 60}


def test_no_new_worksheet_is_asked_for_a_student_who_left(term: Term) -> None:
    set_date("sheet.csv", 8, 23, 55)
    set_date("a.zip", 9, 12, 5)
    term.grade("a.zip")

    term.write("r.csv", "ID number\nada\nben\n")
    rows = {
        "ada": ("", datetime(2026, 12, 3, 12)),
        "ben": ("", datetime(2026, 12, 4, 12)),
    }
    term.worksheet("sheet.csv", 11, rows)

    assert "a new worksheet" not in term.grade()


def test_no_regrade_is_asked_for_a_student_who_left(term: Term, monkeypatch) -> None:
    # Only a result with checks can be outdated.
    checks = (CheckResult("1.1", "It runs", "correctness", 100, 80),)
    monkeypatch.setattr(terms, "Result", partial(Result, checks=checks))
    term.grade("a.zip")
    term.write("secret.txt", "other words")
    term.write("course.toml", f'secret_file = "secret.txt"\n{SETTINGS}')
    assert "to regrade: ada, ben, cy\n" in term.grade()

    term.write("r.csv", "ID number\nada\nben\n")

    assert "to regrade: ada, ben\n" in term.grade()


@pytest.mark.parametrize(("day", "points"), [(2, 80), (5, 100)])
def test_a_mailed_file_is_compared_with_the_upload(term: Term, day, points) -> None:
    term.accept("attempt", "no-time")
    term.write(path := f"mailed/ada/{SLUG}.ipynb", notebook(100))
    set_date(path, day)
    term.grade("a.zip", "mailed")
    assert term.points()["ada"] == points
    _, uploaded = ids(term)
    assert (f"{uploaded} counts now" in term.read("report.txt")) == (points < 100)

    term.write("o.csv", f"student,lab,late_days,attempt\nada,{SLUG},0,all\n")
    mark(term, {ids(term)[0]: "counts"})  # it has no time, so it is listed first
    assert term.points()["ada"] == 100
    assert not decisions(term)


def test_a_mailed_file_from_before_a_download_without_times_waits(course: Term) -> None:
    course.download("a.zip", {f"lada_11_500_{SLUG}.ipynb": notebook(50)}, 9)
    course.write(path := f"mailed/ada/{SLUG}.ipynb", notebook(100))
    set_date(path, 5)
    assert "which attempt is the latest" in course.grade("a.zip", "mailed", status=1)
    assert course.points() == {"ada": None}


def test_students_who_left_may_stay_in_settings_and_tables(term: Term) -> None:
    extensions = f"labs.{SLUG}.extensions = {{cy = 2026-12-07, di = 2026-12-07}}\n"
    term.write("course.toml", f'{SETTINGS}{extensions}names = "n.csv"')
    term.write("o.csv", f"student,lab,adjust\ncy,{SLUG},5\n")
    term.write("n.csv", "Cy Li_13,cy\n")
    term.grade("a.zip")
    term.write("r.csv", "ID number\nada\nben\n")
    term.worksheet(
        "sheet.csv", 11, dict.fromkeys(["ada", "ben"], ("", datetime(2026, 12, 4, 12)))
    )

    assert "not on the roster: cy" in term.grade()
    assert term.points() == {"ada": 80, "ben": 80, "cy": 85}
    assert not decisions(term)

    term.write("course.toml", f"{SETTINGS}labs.{SLUG}.extensions.cx = 2026-12-07")
    assert "'cx', who is not on the roster" in term.grade(status=1)
