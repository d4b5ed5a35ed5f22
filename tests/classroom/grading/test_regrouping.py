"""An upload keeps its team, until the teacher corrects it."""

import json
import re
from datetime import datetime

import pytest

from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import notebook
from tests.classroom.grading.uploads import NEXT, ROSTER, SLUG, decisions

SETTINGS = f"""\
roster = "r.csv"
timezone = "UTC"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-11-05
gradebook = "sheet.csv"
"""
NUMBERS = {"Red": 7, "Rot": 7, "Blue": 8}
FIRST = {"ada": "Red", "ben": "Red", "cy": "Blue"}
SWAPPED = {"ada": "Red", "ben": "Blue", "cy": "Red"}


@pytest.fixture
def term(course):
    course.write("r.csv", "ID number\nada\nben\ncy\n")
    course.write("course.toml", SETTINGS)
    return course


def write_sheet(term, groups, **days):
    times = {group: datetime(2026, 11, day, 10) for group, day in days.items()}
    rows = {student: (group, times.get(group)) for student, group in groups.items()}
    term.worksheet("sheet.csv", 1, rows)


def grade(term, groups, **uploads):
    """Grade a download with each group's day of upload and points."""
    write_sheet(term, groups, **{group: day for group, (day, _) in uploads.items()})
    files = {}
    dates = {}
    for group, (day, points) in uploads.items():
        path = f"{moodle_prefix(group, NUMBERS[group])}/{SLUG}.ipynb"
        files[path] = notebook(points)
        dates[path] = datetime(2026, 11, day, 10)
    return term.grade(term.download("work.zip", files, uploaded=dates))


def test_the_reports_row_corrects_a_group(term):
    grade(term, FIRST, Red=(4, 70))
    said = grade(term, SWAPPED, Red=(4, 70))
    assert term.points() == {"ada": 70, "ben": 70}
    assert "ben left and cy joined" in term.printed
    term.grade()
    assert "joined" not in term.printed

    term.write("names.csv", re.search(r"add to --names: (.*)", said)[1])
    assert "joined" not in term.grade("--names", "names.csv")
    assert term.points() == {"ada": 70, "cy": 70}
    assert not decisions(term)

    write_sheet(term, dict.fromkeys(FIRST, "Next"))
    term.grade()
    assert term.points() == {"ada": 70, "cy": 70}


def test_a_corrected_group_may_change_again(term):
    grade(term, FIRST, Red=(4, 70))
    said = grade(term, FIRST | {"ben": "Blue"}, Red=(4, 70))
    term.write("names.csv", re.search(r"add to --names: (.*)", said)[1])
    term.grade("--names", "names.csv")
    assert term.points() == {"ada": 70}
    assert not decisions(term)

    assert "cy joined" in grade(term, SWAPPED, Red=(5, 90))
    assert term.points() == {"ada": 90, "cy": 90}


def test_a_row_that_gives_a_group_one_member_asks_nothing(term):
    term.write("names.csv", f"{SLUG}/Red_7,ada")
    term.write("course.toml", f'names = "names.csv"\n{SETTINGS}')
    for groups in FIRST, dict.fromkeys(FIRST, "Next"):
        grade(term, groups, Red=(4, 70))
        assert term.points() == {"ada": 70}
        assert not decisions(term)


def grade_with_old_worksheet(term):
    grade(term, FIRST, Red=(3, 70))
    files = {f"{moodle_prefix('Red', 7)}/{SLUG}.ipynb": notebook(90)}
    term.grade(term.download("b.zip", files, uploaded=datetime(2026, 11, 4, 10)))


@pytest.mark.parametrize(
    ("answer", "points"),
    [(0, {"ada": 90, "ben": 90}), (1, {"ada": 90, "ben": 70, "cy": 90})],
)
def test_a_team_from_an_old_worksheet_is_asked_about(term, answer, points):
    grade_with_old_worksheet(term)
    write_sheet(term, SWAPPED, Red=4)
    for _ in range(2):
        said = term.grade()
        assert [row["total"] for row in term.rows("term.csv")] == ["90", "", ""]

    term.write("names.csv", re.findall(r"add to --names: ([^;\s]*)", said)[answer])
    term.grade("--names", "names.csv")
    assert term.points() == points
    assert not decisions(term)


def test_a_new_worksheet_confirms_the_team_of_an_old_one(term):
    grade_with_old_worksheet(term)
    for groups in FIRST, SWAPPED:
        write_sheet(term, groups, Red=4)
        term.grade()
        assert term.points() == {"ada": 90, "ben": 90}
        assert not decisions(term)


def test_an_override_gives_points_to_a_student_who_joined(term):
    grade(term, FIRST, Red=(4, 70))
    grade(term, SWAPPED, Red=(4, 70))
    term.write("o.csv", f"student,lab,points\ncy,{SLUG},65\n")
    term.grade("--overrides", "o.csv")
    assert term.points() == {"ada": 70, "ben": 70, "cy": 65}
    assert not decisions(term)


def test_a_renamed_group_keeps_its_team(term):
    grade(term, FIRST, Red=(4, 70))
    grade(term, {"ada": "Rot", "ben": "Blue", "cy": "Rot"}, Rot=(4, 70))
    assert term.points() == {"ada": 70, "ben": 70}
    assert not decisions(term)
    assert "does not count" not in term.grade("--explain", "ada")


def test_a_worksheet_from_before_the_upload_fixes_no_team(term):
    write_sheet(term, FIRST)
    files = {f"{moodle_prefix('Red', 7)}/{SLUG}.ipynb": notebook(70)}
    term.grade(term.download("work.zip", files, uploaded=datetime(2026, 11, 4, 10)))
    assert term.points() == {"ada": None, "ben": None}
    grade(term, SWAPPED, Red=(4, 70))
    assert term.points() == {"ada": 70, "cy": 70}


@pytest.mark.parametrize("reason", ["teams", "attempt"])
def test_work_in_two_groups_needs_a_decision(term, reason):
    grade(term, FIRST, Red=(4, 70))
    grade(term, FIRST | {"ben": "Blue"}, Red=(4, 70), Blue=(6, 50))
    assert term.points() == {"ada": 70, "ben": None, "cy": 40}
    term.accept(reason)
    term.grade()
    assert term.points()["ben"] == 40
    assert "partners with different" not in term.read("report.txt")


def test_an_upload_that_no_download_has_concerns_only_todays_members(term):
    grade(term, FIRST, Red=(4, 70))
    term.worksheet(
        "sheet.csv",
        1,
        {"ada": ("X", None), "ben": ("X", None), "cy": ("Red", datetime(2026, 12, 5))},
    )
    term.grade()
    assert [row["total"] for row in term.rows("term.csv")] == ["70", "70", ""]
    assert "grade a new download" in decisions(term)[0]


def test_a_team_keeps_its_groups_due_date(term):
    def add_due_dates(day):
        lines = term.read("sheet.csv", out="").splitlines()
        rows = [f"{line},2026-11-{day} 23:59:59" for line in lines[1:]]
        term.write("sheet.csv", "\n".join([f"{lines[0]},Due date", *rows]))
        term.grade()

    grade(term, FIRST, Red=(7, 70))
    add_due_dates("08")
    write_sheet(term, dict.fromkeys(FIRST, "Next"))
    add_due_dates("05")
    assert term.points() == {"ada": 70, "ben": 70}


def test_the_rosters_groups_for_the_next_lab_change_no_grade(course):
    course.write("r.csv", "id,Group\nada,Red\nben,Red\ncy,Blue\n")
    course.grade(course.download("a.zip", {f"red_11_500_{SLUG}.ipynb": notebook(70)}))
    course.write("r.csv", "id,Group\nada,Red\nben,Blue\ncy,Red\n")
    course.grade(course.download("b.zip", {f"red_11_600_{NEXT}.ipynb": notebook(50)}))
    assert course.points() == {"ada": 70, "ben": 70}
    assert SLUG not in "".join(decisions(course))

    course.write("g.csv", "id,Group\nada,Blue\nben,Red\ncy,Red\n")
    course.write("course.toml", f'{ROSTER}labs.{NEXT}.gradebook = "g.csv"')
    course.grade()
    assert course.points(NEXT) == {"ben": 50, "cy": 50}


@pytest.mark.parametrize(
    ("stored", "team"),
    [
        ({"students": ["ada", "cy"], "first_team": ["ada", "ben"]}, ["ada", "ben"]),
        ({"students": ["ben", "cy"]}, ["ben", "cy"]),
    ],
)
def test_an_earlier_ledger_gives_the_team(term, stored, team):
    grade(term, FIRST, Red=(4, 70))
    (path,) = term.folder.glob("grades/ledger/attempts/*.json")
    attempt = json.loads(path.read_text())
    del attempt["team_source"]
    path.write_text(json.dumps(attempt | stored))
    for _ in range(2):
        grade(term, SWAPPED, Red=(4, 70))
        assert term.points() == dict.fromkeys(team, 70)


@pytest.mark.parametrize(
    "confirmation", ['accept = ["attempt"]', '[attempts]\n{} = "counts"']
)
def test_a_team_that_was_confirmed_in_an_earlier_release_stays(term, confirmation):
    grade(term, SWAPPED, Red=(4, 70))
    (path,) = term.folder.glob("grades/ledger/attempts/*.json")
    attempt = json.loads(path.read_text())
    del attempt["team_source"]
    path.write_text(json.dumps(attempt | {"first_team": ["ada", "ben"]}))
    term.write("course.toml", SETTINGS + confirmation.format(path.stem))
    for groups in SWAPPED, FIRST:
        assert "or to ada and ben" in grade(term, groups, Red=(4, 70))
        assert term.points() == {"ada": 70, "cy": 70}
        assert not decisions(term)


def test_groups_follow_another_column_of_ids(term):
    grade(term, FIRST, Red=(4, 70))
    term.write("r.csv", "ID number\ns1\ns2\n")
    grade(term, {"s1": "Red", "s2": "Red"}, Red=(4, 70))
    assert term.points() == {"s1": 70, "s2": 70}
