"""An extension that was granted in Moodle counts, or its grade is withheld."""

from datetime import datetime

import pytest

from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import LABS, Term, notebook

SLUG = LABS[0]
SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-12-05
"""
GRANTED = "Submitted for grading - Extension granted until: "
SUNDAY = "Sunday, 6 December 2026, 11:59 PM"
TUESDAY = "Tuesday, 8 December 2026, 11:59 PM"
USUAL = "Saturday, 5 December 2026, 11:59 PM"


@pytest.fixture
def term(tmp_path, monkeypatch):
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    return term


def worksheet(term, status, due=USUAL, first=11, ben="No submission"):
    """Ada submitted two days after the lab's due date, and Ben nothing."""
    headings = ["Identifier", "Full name", "ID number", "Status", "Due date"]
    submitted = "Monday, 7 December 2026, 12:00 PM"
    rows = [
        [*headings, "Last modified (submission)"],
        [f"Participant {first}", "Ada Li", "ada", status, due, submitted],
        [f"Participant {first + 1}", "Ben Li", "ben", ben, USUAL, "-"],
    ]
    term.table("sheet.csv", rows)


def grade(term):
    files = {f"{moodle_prefix('Ada Li', 11)}/{SLUG}.ipynb": notebook(100)}
    return term.grade(term.download("all.zip", files, 9, datetime(2026, 12, 7, 12)))


@pytest.mark.parametrize(
    ("status", "due", "points"),
    [
        (GRANTED + TUESDAY, USUAL, 100),
        (GRANTED + SUNDAY, USUAL, 90),
        (GRANTED + "Tuesday, 1 December 2026, 11:59 PM", USUAL, 80),
        ("Abgegeben - Verlängertes Abgabeende bis: 8. Dezember 2026, 23:59", "", 100),
        ("Submitted for grading - 1 day 12 hours late - Graded", USUAL, 80),
        ("Submitted for grading", TUESDAY, 100),
        ("Submitted for grading", "12/8/26 23:59", None),
        (GRANTED + "12/8/26", USUAL, None),
    ],
)
def test_lateness_counts_from_the_extension(term, status, due, points):
    worksheet(term, status, due)

    said = grade(term)

    assert term.points() == {"ada": points}
    assert ("repeat it under extensions" in said) == (points is None)


@pytest.mark.parametrize(
    ("in_moodle", "setting"), [("12/8/26", 8), (SUNDAY, 8), (TUESDAY, 6)]
)
def test_the_later_of_two_extensions_counts(term, in_moodle, setting):
    term.write("course.toml", f"{SETTINGS}extensions.ada = 2026-12-0{setting}")
    worksheet(term, GRANTED + in_moodle)

    grade(term)

    assert term.points() == {"ada": 100}


def test_only_the_labs_own_worksheet_withdraws_an_extension(term):
    worksheet(term, GRANTED + TUESDAY.replace(" PM", "\N{NARROW NO-BREAK SPACE}PM"))
    assert f"extensions in Moodle: ada ({TUESDAY})" in grade(term)

    worksheet(term, "Submitted for grading", first=51)  # the next assignment's
    term.grade()
    assert term.points() == {"ada": 100}

    worksheet(term, "Submitted for grading")
    term.grade()
    assert term.points() == {"ada": 80}


def test_missing_work_is_no_zero_while_its_extension_runs(term):
    until = "No submission - Extension granted until: Sunday, 20 December 2026, 1:00 PM"
    worksheet(term, "Submitted for grading", ben=until)

    grade(term)

    assert [row["total"] for row in term.rows("term.csv")] == ["80", ""]


def test_a_partners_extension_holds_for_the_pair(term):
    term.write("course.toml", f'{SETTINGS}pairs = [["ada", "ben"]]')
    worksheet(term, "Submitted", ben=f"No submission - Extension until: {TUESDAY}")

    grade(term)

    assert term.points() == {"ada": 100, "ben": 100}


@pytest.mark.parametrize(
    "status", ["Draft (not submitted) - 2 days late", "Entwurf (nicht abgegeben)"]
)
def test_a_draft_is_withheld_until_drafts_are_accepted(term, status):
    worksheet(term, status)

    said = grade(term)

    assert term.points() == {"ada": None}
    assert "lists the work as a draft" in said

    term.write("course.toml", f'{SETTINGS}accept = ["draft"]')
    term.grade()

    assert term.points() == {"ada": 80}
