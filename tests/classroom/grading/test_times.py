"""A grade is withheld if its time is uncertain, and partners share their dates."""

from __future__ import annotations

import shutil
from datetime import datetime
from pathlib import Path

import pytest

from p2pkit.core import LabError
from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import LABS, Term, notebook
from tests.classroom.grading.test_evidence import ids, mark

SLUG = LABS[0]
SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-12-07
gradebook = "sheet.csv"
"""
PAIR = 'pairs = [["ada", "ben"]]\n'
NUMBERS = {"ada": 11, "ben": 12, "cem": 13}


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    return term


def worksheet(term: Term, group: str = "", **days: int) -> None:
    times = {it: datetime(2026, 12, day) for it, day in days.items()}
    rows = {it: (group * (it != "cem"), times.get(it)) for it in NUMBERS}
    term.worksheet("sheet.csv", 11, rows)


def download(term: Term, student: str, points: int, day: int) -> str:
    prefix = moodle_prefix(f"{student.title()} Li", NUMBERS[student])
    files = {f"{prefix}/{SLUG}.ipynb": notebook(points)}
    return term.download(f"{student}{day}.zip", files, day)


@pytest.mark.parametrize("file_day", [8, 9])
def test_a_renewed_worksheet_withholds_until_late_days(term: Term, file_day) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 100, file_day))
    worksheet(term, ada=8)
    assert "enter late_days" in term.grade()

    worksheet(term, ada=4)
    mark(term, {ids(term)[0]: "counts"})
    assert term.points() == {"ada": None}

    term.write("hand.csv", f"student,lab,late_days\nada,{SLUG},1\n")
    term.grade("--overrides", "hand.csv")
    assert term.points() == {"ada": 90}


def test_two_times_with_one_penalty_give_a_grade(term: Term) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 100, 8))
    worksheet(term, ada=6)
    term.grade()
    assert term.points() == {"ada": 100}


@pytest.mark.slow
def test_a_second_return_to_a_file_is_not_on_time(term: Term) -> None:
    for points, day in (50, 2), (100, 4), (50, 6), (100, 8):
        worksheet(term, ada=day)
        said = term.grade(download(term, "ada", points, day + 1), status=int(day == 6))
    assert "enter late_days" in said
    assert term.points() == {"ada": None}


@pytest.mark.slow
@pytest.mark.parametrize(("other_day", "points"), [(2, 100), (6, 80), (11, 100)])
def test_a_mark_keeps_the_time_of_a_partner(term: Term, other_day, points) -> None:
    term.write("course.toml", SETTINGS + PAIR)
    uploads, days = [(4, "ada", 100), (9, "ben", 100), (other_day, "ada", 50)], {}
    for day, student, earned in sorted(uploads):
        days[student] = day
        worksheet(term, **days)
        term.grade(download(term, student, earned, day))
    assert term.points()["ben"] == points

    for attempt in ids(term):
        for word in "counts", "ignore":
            mark(term, {attempt: word})
            assert term.points()["ben"] == points


@pytest.mark.parametrize(("pairs", "group"), [(PAIR, ""), ("", "G")])
def test_a_missing_submission_has_its_teams_date(term: Term, pairs, group) -> None:
    term.write("course.toml", f"{SETTINGS}{pairs}extensions.ben = 2026-12-20")
    worksheet(term, group, cem=8)
    term.grade(download(term, "cem", 100, 8))
    assert [one["total"] for one in term.rows("term.csv")] == ["", "", "90"]


def test_a_lab_that_left_the_course_names_the_ledger(term: Term, monkeypatch) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 100, 4))
    shutil.rmtree(term.folder / "labs/source" / SLUG)
    term.write("course.toml", SETTINGS.partition("[")[0])
    monkeypatch.setattr("p2pkit.classroom.grading.folder.find", no_lab)

    said = " ".join(term.grade(status=1).split())
    assert f"ledger has attempts at {SLUG}" in said
    assert "put the lab back" in said


def no_lab(slug: str) -> None:
    reason = f"there is no lab {slug!r}"
    raise LabError(reason)
