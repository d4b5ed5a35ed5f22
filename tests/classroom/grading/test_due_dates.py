"""Due dates and extensions: whose work is late, and when a total is final."""

import io
import os
import time
import zipfile

import pytest

from tests.classroom.grading.terms import Term, notebook
from tests.classroom.grading.uploads import (
    DUE,
    NEXT,
    PENALTY,
    ROSTER,
    SLUG,
    blackboard,
    export,
    upload,
)


def test_a_date_in_a_students_archive_closes_no_total(course: Term) -> None:
    course.write("course.toml", f"{ROSTER}{DUE}labs.{SLUG}.extensions.ben = 2027-03-01")
    with zipfile.ZipFile(data := io.BytesIO(), "w") as own:
        member = zipfile.ZipInfo(f"{SLUG}.ipynb", (2030, 1, 1, 0, 0, 0))
        own.writestr(member, notebook(100))
    with zipfile.ZipFile("a.zip", "w") as archive:
        archive.writestr(zipfile.ZipInfo(f"{blackboard()}own.zip"), data.getvalue())
        archive.writestr(zipfile.ZipInfo("index.html"), "")
    course.grade("a.zip")
    assert [one["total"] for one in course.rows("term.csv")][:2] == ["100", ""]


def test_a_due_date_includes_its_last_second(course: Term) -> None:
    course.write("course.toml", DUE)
    course.grade(
        export(course, 1, (50, "ada", "05 23:59:59.9"), (60, "cy", "06 00:00:00"))
    )
    assert course.points() == {"ada": 50, "cy": 50}


def test_a_file_date_in_the_future_closes_no_total(course: Term) -> None:
    course.accept("no-time")
    course.write("course.toml", f"{ROSTER}{DUE}labs.{SLUG}.extensions.ben = 2027-03-01")
    for student, date_s in ("ada", 1_900_000_000), ("cy", 1_795_000_000):  # 2030, 2026
        course.write(path := f"in/{student}/{SLUG}.ipynb", notebook(100))
        os.utime(path, (date_s, date_s))
    course.grade("in")
    assert [one["total"] for one in course.rows("term.csv")] == ["100", "", "100"]


@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize(
    ("first", "second", "late"),
    [
        (blackboard(), blackboard(day=6).replace("ada", "ben"), 70),
        ("lada_11_500_", "mben_LATE_12_600_", None),
    ],
)
def test_a_partners_late_copy_is_on_time(course, first, second, late, is_same) -> None:
    course.write("course.toml", f'{ROSTER}{DUE}pairs = [["ben", "ada"]]')
    files = {first: notebook(80), second: notebook(80, "" if is_same else "new")}
    course.grade(
        course.download("a.zip", {f"{it}{SLUG}.ipynb": files[it] for it in files})
    )
    assert course.points() == {"ada": 80, "ben": 80 if is_same else late}
    assert ("of the same file" in course.grade("--explain", "ben")) == is_same


@pytest.mark.parametrize(("between", "points"), [(80, 80), (5, None)])
def test_a_group_members_late_copy_is_on_time(course: Term, between, points) -> None:
    course.write("course.toml", ROSTER + DUE)
    course.write("r.csv", "id,name,Group\nada,A L,Red\nben,B M,Red\n")
    for name, one in ("11_500", 80), ("11_550", between), ("LATE_12_600", 80):
        course.grade(upload(course, f"red_{name}_", one))
    assert course.points() == {"ada": points, "ben": points}


@pytest.mark.parametrize(("own", "points"), [(80, 80), (90, 50)])
def test_a_copy_of_a_groups_file_keeps_its_extension(course, own, points) -> None:
    course.write("r.csv", "id,Group\nada,Red\nben,Red\n")
    course.write("course.toml", f"{ROSTER}{DUE}labs.{SLUG}.extensions.ben = 2026-11-10")
    course.grade(upload(course, blackboard(day=8).replace("ada", "Red"), 80))
    course.grade(upload(course, blackboard(day=9), own))
    assert course.points() == {"ada": points, "ben": 80}


@pytest.mark.parametrize(("uploader", "points"), [("ada", 80), ("Blue", 50)])
def test_a_copy_of_a_listed_groups_file(course, uploader, points) -> None:
    course.accept("attempt")
    course.write("n.csv", f"{SLUG}/Lab 1_Red,ada,ben\n{SLUG}/Lab 1_Blue,ada,cy\n")
    course.write("course.toml", f"{ROSTER}{DUE}labs.{SLUG}.extensions.ben = 2026-11-10")
    for day, name in (8, "Red"), (9, uploader):
        path = upload(course, blackboard(day=day).replace("ada", name), 80)
        said = course.grade(path, "--names", "n.csv")
    assert course.points()["ada"] == points
    assert ("in several teams" in said) == (uploader == "Blue")


def test_a_copy_of_a_gradescope_groups_file_keeps_its_extension(course: Term) -> None:
    course.accept("attempt")
    course.write("course.toml", f"{ROSTER}{DUE}labs.{SLUG}.extensions.ben = 2026-11-10")
    course.grade(export(course, 1, (80, "ada ben", "08 10:00:00")))
    text = "submission_81:\n  :submitters:\n  - :sid: ada\n"
    files = {
        f"submission_81/{SLUG}.ipynb": notebook(80),
        "submission_metadata.yml": f"{text}  :created_at: 2026-11-09 10:00:00 Z\n",
    }
    course.grade(course.download("copy.zip", files, 2))
    assert course.points() == {"ada": 80, "ben": 80}


def test_a_pair_in_another_case_shares_an_open_due_date(course: Term) -> None:
    pair = f'pairs = [["Ada", "Ben"]]\nlabs.{NEXT}.extensions.ben = 2027-01-20\n'
    course.write("course.toml", f"{pair}labs.{NEXT}.due = 2026-11-10\n")
    files = {f"ada/{SLUG}.ipynb": notebook(50), f"cy/{NEXT}.ipynb": notebook(60)}
    course.grade(course.download("all.zip", files))
    totals = {one["student"]: one["total"] for one in course.rows("term.csv")}
    assert totals == {"ada": "", "Ben": "", "cy": "30"}


def test_an_extension_gives_a_partner_no_due_date(course: Term) -> None:
    late = DUE.replace(".due", ".extensions.ben")
    course.write("course.toml", f'{ROSTER}{late}pairs = [["ada", "ben"]]\n')
    assert "no due date" in course.grade(upload(course, blackboard(day=7), 50))
    assert course.points() == {"ada": 50, "ben": 50}


@pytest.fixture
def computer_in_utc():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "UTC")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("computer_in_utc")
@pytest.mark.parametrize(
    ("setting", "when", "points", "is_named"),
    [
        ("", "06 03:30:00", None, True),
        ("", "05 23:30:00", None, True),
        ("", "03 12:00:00", 50, False),
        ('timezone = "America/Los_Angeles"', "06 03:30:00", 50, False),
        ('timezone = "UTC"', "06 03:30:00", 40, False),
    ],
)
def test_asks_for_the_zone_if_a_penalty_depends_on_it(
    course: Term, setting: str, when: str, points: int, is_named: bool
) -> None:
    course.write("course.toml", PENALTY + setting)

    course.grade(export(course, 7, (50, "ada", when)))

    assert course.points() == {"ada": points}
    for text in course.printed, course.read("report.txt"):
        assert ("timezone = " in text) == is_named


@pytest.mark.usefixtures("computer_in_utc")
@pytest.mark.parametrize("when", ["05 12:00:00", "06 03:30:00"])
def test_blames_no_zone_for_days_that_the_teacher_set(course: Term, when: str) -> None:
    course.write("course.toml", f'{DUE}overrides = "o.csv"')
    course.write("o.csv", f"student,lab,late_days\nada,{SLUG},2\n")

    course.grade(export(course, 7, (50, "ada", when)))

    assert course.points() == {"ada": 30}
    assert "time zone" not in course.printed + course.read("report.txt")


def test_explanations_give_the_zone_of_each_time(course: Term) -> None:
    settings = f'timezone = "America/Los_Angeles"\nlabs.{SLUG}.due = 2026-10-31'
    course.write("course.toml", settings)

    course.grade(export(course, 7, (50, "ada", "02 03:30:00")))

    step = "submitted 2026-11-01 19:30 PST, due 2026-10-31 23:59 PDT"
    explanation = course.grade("--explain", "ada")
    assert "submitted by ada at 2026-11-01 19:30 PST" in explanation
    assert step in explanation
    assert step in course.read(f"feedback/ada/{SLUG}.html")
    stored = "submitted 2026-11-01 19:30, due 2026-10-31 23:59"
    assert stored in course.read("ledger/grades.json")
