"""No value in a teacher's table is silently dropped, or given to other work."""

import os
from datetime import UTC, datetime
from pathlib import Path

import openpyxl
import pytest

from tests.classroom.grading.terms import LABS, Term, notebook

LAB = LABS[0]
ON_TIME, LATE = datetime(2026, 11, 20, 9), datetime(2026, 11, 22, 9)


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    for student in "ada", "007":
        term.write(f"work/{student}/{LAB}.ipynb", notebook(50))
    return term


def write_groups(term: Term, bens_group: str) -> str:
    """Write a Moodle course in which Ben has Red's time, and Blue is two days late."""
    term.write(
        "course.toml",
        (
            'roster = "sheet.csv"\ncolumn = "ID number"\ntimezone = "UTC"\n'
            f"late.percent_per_day = 10\n[labs.{LAB}]\ndue = 2026-11-20\n"
            'gradebook = "sheet.csv"'
        ),
    )
    rows = {"ada": ("Red", ON_TIME), "ben": (bens_group, ON_TIME), "cy": ("Blue", LATE)}
    term.worksheet("sheet.csv", 701, rows)
    term.download(
        "work.zip",
        {
            f"Red_1_assignsubmission_file/{LAB}.ipynb": notebook(50),
            f"Blue_2_assignsubmission_file/{LAB}.ipynb": notebook(100),
        },
    )
    saved_s = datetime(2026, 12, 1, tzinfo=UTC).timestamp()
    for name in "sheet.csv", "work.zip":
        os.utime(name, (saved_s, saved_s))
    return "work.zip"


@pytest.mark.parametrize("members", ["ben,cy", "cy,ben"])
def test_a_group_keeps_its_time_when_names_adds_a_member(
    term: Term, members: str
) -> None:
    term.accept("teams")
    term.write("names.csv", f"{LAB}/Blue_2,{members}\n{LAB}/Red_1,ada\n")
    term.grade(write_groups(term, "Red"), "--names", "names.csv")
    assert term.points() == {"ada": 50, "ben": 80, "cy": 80}

    term.write("names.csv", "")
    term.grade()
    assert term.points() == {"ada": 50, "ben": 50, "cy": 80}


def test_withholds_a_group_whose_members_have_different_times(term: Term) -> None:
    term.accept("teams")
    term.grade(write_groups(term, "Blue"))

    assert term.points() == {"ada": 50, "ben": None, "cy": None}


@pytest.mark.parametrize(
    ("cells", "status"), [("C3:C4", 1), ("D3:D4", 0), ("C1:C2", 0), ("E3:F3", 0)]
)
def test_rejects_only_values_merged_across_rows(
    term: Term, cells: str, status: int
) -> None:
    term.accept("overrides")
    book = openpyxl.Workbook()
    headings = ["student", "lab", "points", "notes", "comment"]
    for row in headings, [], ["ada", LAB, 90, "pair", "Good."], ["007", LAB, 90]:
        book.active.append(row)
    book.active.merge_cells(cells)
    book.save("hand.xlsx")

    output = term.grade("work", "--overrides", "hand.xlsx", status=status)

    if status:
        assert "cell C3: it is merged" in output
    else:
        assert term.points() == {"ada": 90, "007": 90}


@pytest.mark.parametrize(("text", "problem"), [
    (f"student,lab,points,,\nada,{LAB},,90,\n", "more cells than headings"),
    (f'student,lab,points,comment\nada,{LAB},9,"Good\n007,{LAB},7,\n', "quote"),
    (f'lab;student;points;notes\n{LAB};ada;9;"Good\n{LAB};007;7;"Fine"\n', "quote"),
])  # fmt: skip
def test_rejects_values_that_would_be_lost(term: Term, text: str, problem: str) -> None:
    term.write("hand.csv", text)

    output = term.grade("work", "--overrides", "hand.csv", status=1)

    assert "row 2" in output
    assert problem in output


def test_a_comment_of_several_lines_may_name_a_lab(term: Term) -> None:
    term.accept("overrides")
    row = ["ada", LAB, 90, f"Good.\nAs in {LABS[1]}, add tests."]
    term.table("hand.csv", [["student", "lab", "points", "comment"], row])

    term.grade("work", "--overrides", "hand.csv")

    assert term.points() == {"ada": 90, "007": 50}


def test_reports_an_override_for_an_unknown_id_without_a_roster(term: Term) -> None:
    term.write("hand.csv", f"student,lab,points\n7,{LAB},90\nADA,{LAB},80\n")

    term.grade("work", "--overrides", "hand.csv")

    assert "the override of 7 matches nobody" in term.read("report.txt")
    assert term.read("report.txt").count("matches nobody") == 1
