"""A doubted grade is in no table, and an orderly class raises no doubt."""

import csv
import json
import os
import random
import stat
import zipfile
from datetime import timedelta

import pytest

from tests.classroom.grading.platforms import DUE, Person, download_path, roster
from tests.classroom.grading.terms import LABS, Term, notebook
from tests.classroom.grading.uploads import DUE as PENALTY
from tests.classroom.grading.uploads import (
    ID_COLUMNS,
    ROSTER,
    SLUG,
    blackboard,
    decisions,
    imported,
    upload,
)


def hand_in(term, platform, number, rng, *, is_orderly):
    """Write a lab's table and download; return the true points, and the settings."""
    slug = LABS[number]
    people, files, truth = [], {}, {}
    for index in range(60):
        days = rng.choice([0, 0, 0, 1, 3])
        if is_orderly and platform == "canvas":  # which does not say how late
            days = 0
        name = f"{chr(97 + index // 26)}{chr(97 + index % 26)}"
        base = 1000 * (number + 1) if platform == "moodle" else 1000
        when = DUE + timedelta(days=days, hours=-5)
        person = Person(name, name.title(), "Li", base + index, when)
        points = rng.choice([0, 35, 80, 100])
        notebooks = {f"{slug}.ipynb": points}
        if not is_orderly and index % 10 == 0:
            notebooks = {f"{slug}.ipynb": points // 5, f"final_{slug}.ipynb": points}
        for file, earned in notebooks.items():
            path = download_path(platform, person, file)
            files[path.replace("Lab 1", f"Lab {number + 1}")] = notebook(earned, path)
        people.append(person)
        truth[name] = max(0, points - 10 * days)
    table = roster(platform, people)[0].replace("Lab 1", f"Lab {number + 1}")
    term.write(f"{slug}.csv", table)
    term.download(f"{slug}.zip", files)
    return truth, (
        f'[labs.{slug}]\ndue = 2026-11-05\ngradebook = "{slug}.csv"\n'
        f'grade_column = "Lab {number + 1}"\n'
    )


@pytest.mark.slow
@pytest.mark.parametrize("is_orderly", [True, False])
@pytest.mark.parametrize("platform", ID_COLUMNS)
def test_no_table_of_a_class_has_a_wrong_number(
    tmp_path, monkeypatch, platform, is_orderly
):
    term = Term(tmp_path, monkeypatch)
    rng = random.Random(platform)
    labs = [hand_in(term, platform, n, rng, is_orderly=is_orderly) for n in range(2)]
    settings = f'roster = "{SLUG}.csv"\ncolumn = "{ID_COLUMNS[platform]}"\n'
    settings += 'timezone = "Europe/Berlin"\nlate.percent_per_day = 10\n'
    term.write("course.toml", settings + "".join(section for _, section in labs))

    term.grade(*(f"{slug}.zip" for slug in LABS[:2]))

    totals = {row["student"]: row["total"] for row in term.rows("term.csv")}
    for slug, (truth, _) in zip(LABS, labs, strict=False):
        given = {id_: n for id_, n in term.points(slug).items() if n is not None}
        assert given == {student: truth[student] for student in given}
        assert imported(term, slug, platform) == {id_: given[id_] / 5 for id_ in given}
        assert len(given) == 60 if is_orderly else 30 < len(given) < 60
        assert not any(totals[student] for student in truth.keys() - given.keys())
    for student, total in totals.items():
        assert not total or float(total) == sum(lab[student] for lab, _ in labs) / 2
    assert bool(decisions(term)) != is_orderly


def test_one_line_settles_all_grades_that_share_a_reason(course):
    course.write("course.toml", ROSTER + PENALTY)
    for student, points in {"ada": 70, "ben": 60, "cy": 0}.items():
        course.write(f"in/{student}/{SLUG}.ipynb", notebook(points))

    course.grade("in")

    assert course.points() == {"ada": None, "ben": None, "cy": 0}
    assert '"earned": 70' not in course.read("grades.json")
    with zipfile.ZipFile(f"grades/import/{SLUG}-feedback.zip") as pages:
        assert b"70" not in pages.read(f"ada/{SLUG}_feedback.html")
    (line,) = decisions(course)
    assert line.endswith(": ada, ben")
    assert f'set accept = ["no-time"] under [labs.{SLUG}]' in course.read("report.txt")

    course.write("course.toml", f'{ROSTER}{PENALTY}labs.{SLUG}.accept = ["no-time"]')
    course.grade()

    assert course.points() == {"ada": 70, "ben": 60, "cy": 0}
    assert not decisions(course)


@pytest.mark.parametrize(("date_s", "points"), [(2e9, 60), (1e9, None)])
def test_a_notebook_saved_over_another_counts_if_it_is_newer(course, date_s, points):
    path = f"in/ada/{SLUG}.ipynb"
    course.write(path, notebook(40))
    course.grade("in")
    course.write(path, notebook(60))
    os.utime(path, (date_s, date_s))

    course.grade("in")

    assert course.points() == {"ada": points}


def test_two_copies_of_one_notebook_need_no_decision(course):
    book = json.loads(notebook(40))
    cell = {"cell_type": "markdown", "id": "c", "metadata": {}, "source": "Mine"}
    text = json.dumps(book | {"cells": [cell]})
    course.write(f"in/ada/{SLUG}.ipynb", text)
    course.write(f"in/ada/{SLUG} (1).ipynb", f"{text}\n")

    course.grade("in")

    assert course.points() == {"ada": 40}


def test_ids_that_differ_in_leading_zeros_wait_for_the_roster(course):
    rows = "Identifier,Full name,ID number,Grade,Maximum grade,Last modified (grade)\n"
    course.write("s.csv", f"{rows}Participant 7,Ada L,0012,,100,-\n")
    course.write("r.csv", "ID number,name\n12,Ada L\n")
    course.write("course.toml", f'{ROSTER}labs.{SLUG}.gradebook = "s.csv"')
    course.grade(upload(course, "Ada L_7_assignsubmission_file/", 80))
    assert [row["total"] for row in course.rows("term.csv")] == ["", ""]

    course.write("r.csv", "ID number,name\n0012,Ada L\n")
    course.grade()

    assert course.points() == {"0012": 80}


@pytest.mark.parametrize(
    ("display", "cell"), [("Score", "16"), ("Percentage", "80"), ("Letter", None)]
)
def test_blackboard_gets_the_unit_of_the_columns_display(course, display, cell):
    course.write("r.csv", f"Username,Lab 1 [Total Pts: 20 {display}] |5\nada,\n")
    course.grade(upload(course, blackboard(), 80))

    path = course.folder / f"grades/import/{SLUG}.csv"
    if cell:
        assert list(csv.reader(path.read_text().splitlines()))[1][1] == cell
    else:
        assert not path.exists()
        assert "displayed as 'Letter'" in decisions(course)[0]


def test_an_excused_student_keeps_her_entry_in_canvas(course):
    rows = f"Student,ID,SIS Login ID,Section,{SLUG} (7)\nPoints Possible,,,,10\n"
    course.write("r.csv", f'{rows}"L, Ada",11,ada,A,EX\n"M, Ben",12,ben,A,\n')
    course.write("course.toml", f'{ROSTER}{PENALTY}column = "SIS Login ID"')
    names = "lada_LATE_11_1_", "mben_12_2_"
    files = {f"{name}{SLUG}.ipynb": notebook(30) for name in names}
    course.grade(course.download("a.zip", files))

    assert "ada" not in course.read(f"import/{SLUG}.csv")
    assert [row["total"] for row in course.rows("term.csv")] == ["", "30"]
    assert not decisions(course)


@pytest.mark.skipif(os.name != "posix", reason="needs permission bits")
@pytest.mark.parametrize(
    ("before", "after"), [(None, 0o700), (0o755, 0o700), (0o750, 0o750)]
)
def test_grades_are_private_unless_shared_on_purpose(course, before, after):
    out = course.folder / "grades"
    if before:
        out.mkdir()
        out.chmod(before)
    course.grade(upload(course, "ada/", 80))
    assert stat.S_IMODE(out.stat().st_mode) == after

    out.chmod(0o755)
    course.grade()

    assert stat.S_IMODE(out.stat().st_mode) == 0o755
