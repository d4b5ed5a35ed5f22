"""Final grades from due dates, overrides and earlier runs; invalid input raises."""

from __future__ import annotations

import shutil
from datetime import datetime
from pathlib import Path

import pytest

from p2pkit.classroom.grading.batch import Outcome
from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.gradebook import Entry, Gradebook, grade_of
from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.overrides import Override, overrides_in
from p2pkit.classroom.grading.platforms import Label, parse_time
from p2pkit.classroom.grading.results import Record, Result
from p2pkit.classroom.grading.settings import Settings, settings_in
from p2pkit.classroom.grading.submissions import Work
from p2pkit.core import LabError

SLUG = "lab0_wire"
SETTINGS = f"""\
timezone = "Europe/Berlin"
late = {{ percent_per_day = 10, grace_minutes = 5, max_days = 3 }}
[labs.{SLUG}]
due = 2026-10-24T12:00:00
extensions = {{ ben = "2026-10-30" }}
"""


def settings(folder: Path, text: str = SETTINGS) -> Settings:
    (folder / "course.toml").write_text(text, "utf-8")
    found = settings_in(folder / "course.toml")
    found.validate([SLUG], ["ada", "ben", "cy"])
    return found


def record(student: str = "ada", earned: float = 90) -> Record:
    return Record("", Result(student, SLUG, str(earned), 100, earned))


@pytest.mark.parametrize(
    ("submitted", "team", "rows", "expected"),
    [
        ("2026-10-24 10:05:00 Z", (), [], 90),
        ("2026-10-24 10:05:01 Z", (), [], 80),
        ("2026-10-25 11:30:00 +01:00", (), [], 70),  # 24.5 hours: the clocks went back
        ("2026-10-27 09:00:00 Z", (), [], 60),
        ("2026-10-27 11:00:00 Z", (), [], 0),
        ("2026-10-30 22:59:00 Z", ("ada", "ben"), [], 90),
        ("2026-10-27 11:00:00 Z", (), [Override(late_days=0)], 90),
        ("2026-10-24 11:00:00 Z", (), [Override(adjust=2.5)], 82.5),
        ("2026-10-24 11:00:00 Z", (), [Override(points=95)], 95),
    ],
)
def test_late_policy_determines_the_final_points(
    tmp_path: Path, submitted, team, rows, expected
) -> None:
    entry = Entry(record(), submitted=parse_time(submitted), team=team)

    assert grade_of(entry, settings(tmp_path), rows).result.earned == expected


def test_late_work_without_a_timestamp_is_withheld_only_if_penalized(
    tmp_path: Path,
) -> None:
    entry = Entry(record(), Label("canvas", "ada_1", is_late=True))

    free = grade_of(entry, Settings(), ())

    assert (free.late, free.result.earned, free.result.refused) == ("yes", 90, "")
    assert "enter late_days" in grade_of(entry, settings(tmp_path), ()).result.refused


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("rooster = 'x'", "unknown field `rooster`"),
        ("timezone = 'CEST+'", "unknown timezone"),
        ("platform = 'noodle'", "noodle"),
        ("[labs.lab0]", r"have \[labs.lab0\], but"),
        (f"[labs.{SLUG}]\ndue = '5.11.2026'", "due"),
        (f"[labs.{SLUG}]\nextensions.eve = 2026-11-05", "'eve', who is not on"),
        ("pairs = [['ada', 'ben'], ['ben', 'cy']]", "'ben' in several pairs"),
        ("pairs = ['ada', 'ben']", "pairs"),
        ("roster = class.csv", "line 1"),
    ],
)
def test_invalid_settings_are_refused(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(LabError, match=message):
        settings(tmp_path, text)


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        (f"eve,{SLUG},,5", "row 2: the student 'eve' is not on the roster"),
        ("ada,lab0,,5", "the lab 'lab0' is not one of lab0_wire"),
        (f"ada,{SLUG},9.9,5", "has no check '9.9'"),
        (f"ada,{SLUG},1.2,8", "points is 8, but the maximum is 7"),
        (f"ada,{SLUG},,+5", "to add points, use adjust"),
        (f"ada,{SLUG},,50%", "must be a number"),
        (f"ada,{SLUG},,7,5", "more cells than headings"),
        (f"ada,{SLUG},,5\nADA,{SLUG},,6", "row 3: an earlier row sets the same"),
    ],
)
def test_rejects_invalid_or_ambiguous_overrides(tmp_path: Path, rows, message) -> None:
    (tmp_path / "o.csv").write_text(f"Student,Lab,Check,Points\n{rows}\n")

    with pytest.raises(LabError, match=message):
        overrides_in(tmp_path / "o.csv", [SLUG], ["ada"])


def graded(out: Path, *works: tuple[str, str, int, float]) -> dict[str, float]:
    """Record ``(student, label, day, points)`` submissions; return the final grades."""
    folder = GradesFolder(Settings(out=out), None, {}, {})
    points = {student: earned for student, _, _, earned in works}
    found = [
        Work(
            Submission(Path(), student, SLUG),
            Label("blackboard", text, entry=f"{text} {day}"),
            datetime(2026, 11, day).astimezone(),
        )
        for student, text, day, _ in works
    ]
    for work in folder.reconcile(found, {(SLUG, one.label.text) for one in found}):
        student = work.submission.student
        folder.add(Outcome(work.submission, record(student, points[student])), work, "")
    return {one.result.student: one.result.earned for one in folder.finish()}


def test_reassigning_a_submission_moves_its_grade(tmp_path: Path) -> None:
    graded(tmp_path, ("ada", "x", 1, 90), ("cy", "y", 1, 10))

    assert graded(tmp_path, ("ben", "x", 1, 90)) == {"ben": 90, "cy": 10}


def test_an_old_download_does_not_replace_a_later_attempt(tmp_path: Path) -> None:
    graded(tmp_path, ("ada", "x", 2, 90))

    assert graded(tmp_path, ("ada", "x", 1, 10)) == {"ada": 90}


def test_a_download_with_several_labs_replaces_no_grade(tmp_path: Path) -> None:
    graded(tmp_path, ("ada", "x", 1, 90))
    (tmp_path / "new").write_text("{}")
    label = Label("canvas", "x")
    work = Work(Submission(tmp_path / "new", "ada", SLUG), label, is_mixed=True)
    folder = GradesFolder(Settings(out=tmp_path), None, {}, {})

    assert folder.reconcile([work], {(SLUG, "x")}) == []
    assert folder.reconcile([work._replace(is_mixed=False)], {(SLUG, "x")}) != []


@pytest.mark.slow
def test_grades_of_the_first_release_are_kept(tmp_path: Path) -> None:
    stored = Path(__file__).parents[3] / "labs/source/stored-0.1.0/grades/grades.json"
    shutil.copy(stored, tmp_path)

    assert graded(tmp_path, ("ben", "x", 1, 50)) == {"ada": 100, "ben": 50}
    assert len(Gradebook(tmp_path).entries) == 2
