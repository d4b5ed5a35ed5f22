"""Whatever a run leaves out or changes, it tells the teacher."""

import io
import re
import zipfile
from datetime import datetime

import pytest

from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import notebook
from tests.classroom.grading.uploads import DUE, NEXT, ROSTER, SLUG, decisions

FILE = f"{SLUG}.ipynb"
MOODLE = f'{ROSTER}timezone = "UTC"\nlabs.{SLUG}.gradebook = "sheet.csv"\n'
UPLOADS = {
    student: datetime(2026, 11, 3, hour)
    for hour, student in enumerate(["ada", "ben", "cy"], 9)
}


@pytest.fixture
def moodle(course):
    course.write("r.csv", "ID number\nada\nben\ncy\n")
    course.write("course.toml", MOODLE)
    write_sheet(course)
    return course


def write_sheet(term, **times):
    rows = {student: ("", when) for student, when in (UPLOADS | times).items()}
    term.worksheet("sheet.csv", 1, rows)


def download(term, *names, attachment_at=None):
    dates = {
        f"{moodle_prefix(f'{student} Li', number)}/{name}": when
        for number, (student, when) in enumerate(UPLOADS.items(), 1)
        for name in names
    }
    if attachment_at:
        dates[f"{moodle_prefix('ada Li', 1)}/plot.png"] = attachment_at
    files = {path: notebook(70, path) for path in dates}
    return term.download("work.zip", files, uploaded=dates)


def changes(said):
    return [line for line in said.splitlines() if ": was " in line]


def test_grades_that_are_given_or_withheld_are_changes(course):
    course.write("course.toml", ROSTER + DUE)
    course.write(f"in/ada/{FILE}", notebook(70))
    assert not changes(course.grade("in"))

    course.accept("no-time")
    course.write(f"in/ben/{FILE}", notebook(50))
    course.write(f"in/ben/{NEXT}.ipynb", notebook(50))
    assert changes(course.grade("in")) == [
        f"ada.{SLUG}: was no grade, now 70 of 100 points",
        f"ben.{SLUG}: was no grade, now 50 of 100 points",
    ]
    assert not changes(course.grade())

    course.accept()
    assert f"ada.{SLUG}: was 70 of 100 points, now no grade" in course.grade()


@pytest.mark.parametrize("settings", [ROSTER, ""])
@pytest.mark.parametrize("folder", ["ada", "Ada L_1_assignsubmission_file"])
@pytest.mark.parametrize("beside", [FILE, "plot.png", "report.pdf", "notes.txt"])
def test_a_damaged_zip_withholds_the_grade(course, settings, folder, beside):
    course.write("course.toml", settings)
    course.grade(course.download("a.zip", {f"{folder}/{FILE}": notebook(10)}))
    files = {f"{folder}/final.zip": "PK cut short", f"{folder}/{beside}": notebook(20)}
    lab = ["--assignment", SLUG] if folder != "ada" else []
    course.grade(course.download(f"{SLUG}.zip", files, 2), *lab, status=None)
    assert [*course.points().values()] == [None]


@pytest.mark.parametrize(
    ("archive", "points"), [("cut", None), ("crc", None), ("", 100)]
)
def test_full_points_do_not_excuse_a_damaged_zip(course, archive, points):
    whole = io.BytesIO()
    with zipfile.ZipFile(whole, "w") as file:
        file.writestr(FILE if archive else "data.csv", notebook(99))
    data = whole.getvalue()
    damaged = {"cut": data[:60], "crc": data.replace(b"99", b"98")}
    files = {"ada/final.zip": damaged.get(archive, data), f"ada/{FILE}": notebook(100)}
    course.grade(course.download("a.zip", files))
    assert course.points() == {"ada": points}

    course.accept("attempt")
    course.grade()
    assert course.points() == {"ada": 100}


def test_a_second_lab_of_most_students_raises_a_question(moodle):
    moodle.grade(download(moodle, FILE, f"{NEXT}.ipynb"))
    assert moodle.points() == dict.fromkeys(UPLOADS, 70)
    assert f"also sent {NEXT}" in decisions(moodle)[0]
    assert {row["total"] for row in moodle.rows("term.csv")} == {""}

    moodle.grade("work.zip", "--assignment", SLUG)
    assert not decisions(moodle)
    assert not moodle.points(NEXT)

    moodle.grade("work.zip", "--assignment", SLUG, "--assignment", NEXT)
    assert not decisions(moodle)
    assert moodle.points(NEXT) == dict.fromkeys(UPLOADS, 70)


@pytest.mark.parametrize(("answer", "labs"), [(0, {SLUG, NEXT}), (1, {SLUG})])
def test_the_question_on_a_second_lab_has_each_answers_options(moodle, answer, labs):
    moodle.grade(download(moodle, FILE, f"{NEXT}.ipynb"))
    options = re.findall(r"(?: --assignment \w+)+", decisions(moodle)[0])
    moodle.grade("work.zip", *options[answer].split())
    assert {row["lab"] for row in moodle.rows("grades.csv") if row["points"]} == labs
    assert not decisions(moodle)


def test_a_time_after_every_file_may_be_a_new_upload(moodle):
    write_sheet(moodle, ada=datetime(2026, 11, 5))
    moodle.grade(download(moodle, FILE))
    assert moodle.points() == {"ada": None, "ben": 70, "cy": 70}

    moodle.grade("work.zip", "--downloaded", "2026-11-06T09:00")
    assert moodle.points()["ada"] == 70


def test_a_time_that_an_attachment_explains_is_no_new_upload(moodle):
    write_sheet(moodle, ada=datetime(2026, 11, 5))
    moodle.grade(download(moodle, FILE, attachment_at=datetime(2026, 11, 5)))
    assert moodle.points() == dict.fromkeys(UPLOADS, 70)


@pytest.mark.parametrize(
    "column",
    [
        ["Grade can be changed", "Yes", "No", "Yes"],
        ["Bewertung kann geändert werden", "Ja", "Nein", "Ja"],
    ],
)
def test_rows_that_moodle_will_skip_are_named(moodle, column):
    lines = moodle.read("sheet.csv", out="").splitlines()
    moodle.write("sheet.csv", "\n".join(map(",".join, zip(lines, column, strict=True))))
    assert "Moodle will skip the rows of ben," in moodle.grade(download(moodle, FILE))
