"""Final grades from due dates, overrides and earlier runs; invalid input raises."""

from pathlib import Path

import pytest

from p2pkit.classroom.grading.gradebook import Entry, grade_of
from p2pkit.classroom.grading.overrides import Override, overrides_in
from p2pkit.classroom.grading.results import Record, Result
from p2pkit.classroom.grading.settings import Settings, settings_in
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.times import Interval, unix_time
from p2pkit.core import LabError
from tests.classroom.labs.solutions import COURSE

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
    at = unix_time(submitted, Settings())
    entry = Entry(record(), time=Interval(at, at), team=team)

    assert grade_of(entry, settings(tmp_path), rows).result.earned == expected


def test_late_work_without_a_timestamp_is_withheld_only_if_penalized(
    tmp_path: Path,
) -> None:
    entry = Entry(record(), Label("canvas", "ada_1", is_late=True))

    free = grade_of(entry, Settings(), ())

    assert (free.late, free.result.earned, free.result.refused) == ("yes", 90, "")
    assert not free.doubts
    (doubt,) = grade_of(entry, settings(tmp_path), ()).doubts
    assert "enter late_days" in doubt.why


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
        (f"#ada,{SLUG},,5", "row 2: '#ada' may be an id or a comment"),
        (f"ada,{SLUG},,5\nADA,{SLUG},,6", "row 3: an earlier row overrides this"),
    ],
)
def test_rejects_invalid_or_ambiguous_overrides(tmp_path: Path, rows, message) -> None:
    (tmp_path / "o.csv").write_text(f"Student,Lab,Check,Points\n{rows}\n")

    with pytest.raises(LabError, match=message):
        overrides_in(tmp_path / "o.csv", COURSE, ["ada"])
