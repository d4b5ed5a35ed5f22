"""Work from an earlier release's `entries/` or ledger, followed by newer downloads."""

import json
import os
import shutil
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

import msgspec
import pytest

from p2pkit.classroom.grading.notebooks import digest
from p2pkit.classroom.grading.results import Record, Result
from p2pkit.classroom.grading.submissions import ledger
from p2pkit.classroom.grading.submissions.attempts import Attempt, Sighting
from p2pkit.classroom.grading.submissions.migration import OldEntry
from p2pkit.classroom.grading.submissions.platforms import Label
from tests.classroom.grading.terms import LABS, Term, notebook

LAB = LABS[0]
ADA = Label("moodle", "Ada Li_700", "Ada Li", "700")


def december(day: int) -> datetime:
    return datetime(2026, 12, day, tzinfo=UTC)


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    term.write("class.csv", "ID number,Name\nada,Ada Li\nben,Ben Li\ncy,Cy Li\n")
    term.write(
        "course.toml",
        'roster = "class.csv"\ncolumn = "ID number"\ntimezone = "UTC"\n'
        "late.percent_per_day = 10\n"
        f'[labs.{LAB}]\ndue = 2026-12-05\ngradebook = "sheet.csv"\n',
    )
    term.worksheet("sheet.csv", 700, {"ada": ("", december(8))})
    os.utime("sheet.csv", (december(9).timestamp(),) * 2)
    return term


def store(term: Term, label: Label, team: tuple[str, ...] = ()) -> None:
    """Write the entries of work that earned 50 points on December 4."""
    for student in team or ("ada",):
        result = Result(student, LAB, digest(notebook(50).encode()), 100, 50)
        entry = OldEntry(Record("", result), label, december(4), team, not team)
        text = msgspec.json.encode(entry).decode()
        term.write(f"grades/entries/{student}.{LAB}.json", text)


def moodle(term: Term, label: Label, day: int) -> str:
    files = {f"{label.text}_assignsubmission_file/{LAB}.ipynb": notebook(50)}
    name = term.download(f"{day}.zip", files, day)
    os.utime(name, (december(day).timestamp(),) * 2)
    return name


@pytest.mark.parametrize("days", [(9, 7), (7, 9)])
def test_a_file_uploaded_again_keeps_its_time(
    term: Term, days: tuple[int, int]
) -> None:
    term.accept("attempt")
    store(term, ADA)

    for day in days:
        term.grade(moodle(term, ADA, day))
        assert term.points() == {"ada": 50}


def test_a_later_submission_in_the_worksheet_is_reported(term: Term) -> None:
    term.accept("attempt")
    store(term, ADA)

    assert "the worksheet has a later submission" in term.grade()
    assert term.points() == {"ada": 50}


def test_a_changed_team_is_reported(term: Term) -> None:
    red = Label("moodle", "Red_11", "Red", "11")
    store(term, red, ("ada", "ben"))
    term.worksheet("sheet.csv", 700, dict.fromkeys(["ada", "cy"], ("Red", december(4))))

    assert "ben left and cy joined" in term.grade(moodle(term, red, 9))
    assert term.points().keys() == {"ada", "ben"}


@pytest.mark.parametrize(("day", "points"), [(3, 50), (9, 90)])
def test_a_later_gradescope_export_decides(term: Term, day: int, points: int) -> None:
    term.accept("attempt")
    people = (("ada", "ada@example.org"),)
    store(term, Label("gradescope", "submission_31", number="31", people=people))
    files = {
        f"submission_30/{LAB}.ipynb": notebook(90),
        "submission_metadata.yml": "submission_30:\n  :submitters:\n"
        "  - :name: Ada Li\n    :sid: ada\n    :email: ada@example.org\n"
        "  :created_at: 2026-12-02 12:00:00.000000000 Z\n",
    }

    term.grade(term.download("export.zip", files, day))

    assert term.points() == {"ada": points}


def test_adjusted_grades_without_their_entries_are_refused(term: Term) -> None:
    term.accept("attempt")
    store(term, ADA)
    term.write("by_hand.csv", f"student,lab,adjust\nada,{LAB},-5\n")
    term.grade("--overrides", "by_hand.csv")
    for name in "entries", "ledger":
        shutil.rmtree(f"grades/{name}")
    for path in Path("grades").glob("term.*"):
        path.unlink()

    assert "entries is missing" in term.grade(status=1)
    assert term.points() == {"ada": 45}


def store_version_1(term: Term, student: str, slug: str, day: int, **fields) -> None:
    """Write an attempt of ledger version 1 from a Moodle zip of a day in December."""
    name, number = f"{student.title()} Li", str(900 + len(student))
    label = Label("moodle", f"{name}_{number}", name, number, entry=f"{name}_{number}")
    text = notebook(10 * day)
    seen = Sighting(0.0, "", label, "gone", dated=str(december(day))[:19], download="d")
    attempt = Attempt(slug, digest(text.encode()), (seen,), (student,))
    data = msgspec.to_builtins(attempt)
    saved_s = december(day).timestamp()
    old = {
        "fit": 2,
        "submitters": 3,
        "download_s": saved_s,
        "worksheet_s": saved_s + 40,
    }
    data["sightings"][0].update(old | fields)
    term.write(f"grades/ledger/attempts/{attempt.id}.json", json.dumps(data))
    term.write(f"grades/ledger/files/{attempt.content}.ipynb", text)
    term.write("grades/ledger/index.json", '{"version": 1}')


@pytest.mark.parametrize("writes", [0, 1, 2, 99])
def test_a_ledger_of_version_1_keeps_its_grades(term: Term, writes: int) -> None:
    term.write("sheet.csv", "ID number,Name\nada,Ada Li\ncy,Cy Li\n")
    store_version_1(term, "ada", LAB, 4, when="2026-12-03 10:00")
    store_version_1(term, "ada", LAB, 8, when="2026-12-07 10:00")
    store_version_1(term, "cy", LAB, 8, when="2026-12-01 10:00", is_stale=True)
    store_version_1(term, "ada", LAB, 9, fit=0)  # in another lab's download
    done, write = count(), ledger.replace_file

    def interrupted(path: Path, data: bytes) -> None:
        if next(done) >= writes:
            raise SystemExit(130)
        write(path, data)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ledger, "replace_file", interrupted)
        term.grade(status=None)
    for _ in range(2):
        assert "left out" in term.grade()
        assert term.points() == {"ada": 60, "cy": None}
    assert json.loads(term.read("ledger/index.json"))["version"] == 4
