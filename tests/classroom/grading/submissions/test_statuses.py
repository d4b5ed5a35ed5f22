"""What Moodle's worksheet and a download's date say about lateness, and what not."""

import os
import random
from datetime import datetime, timedelta

import pytest

from tests.classroom.grading.platforms import canvas_prefix, moodle_prefix
from tests.classroom.grading.terms import ENGLISH, Term, ids, mark, notebook
from tests.classroom.grading.uploads import NEXT, SLUG, decisions, handout
from tests.support.sizes import large

SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-12-05T12:00:00
"""
STUDENTS = "ada", "ben", "cem", "dia", "eli", "fay"
DRAFT = "Draft (not submitted)"
SUBMITTED = "Submitted for grading"


@pytest.fixture
def term(tmp_path, monkeypatch):
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    return term


def worksheet(term, day, first=0, **listed):
    """Write each student's status and day; she acted at noon."""
    headings = ["Identifier", "Full name", "ID number", "Status", "Grade"]
    headings += ["Maximum grade", "Last modified (submission)", "Last modified (grade)"]
    rows = [headings]
    for number, student in enumerate(STUDENTS, first):
        status, at = listed.get(student, ("No submission", None))
        when = f"{datetime(2026, 12, at, 12):{ENGLISH}}" if at else "-"
        who = f"Participant {number}", f"{student} Li", student
        rows.append([*who, status, "", "100", when, "-"])
    term.table("sheet.csv", rows)
    saved = datetime(2026, 12, day) + timedelta(minutes=6)
    os.utime("sheet.csv", (saved.timestamp(),) * 2)


def download(term, day, uploaded=None, **points):
    files = {}
    for student, earned in points.items():
        folder = moodle_prefix(f"{student} Li", STUDENTS.index(student))
        files[f"{folder}/{SLUG}.ipynb"] = notebook(earned)
    at = uploaded and datetime(2026, 12, uploaded, 12)
    return term.download(f"{day}.zip", files, day, at)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(3), *map(large, range(3, 40))])
def test_earlier_downloads_with_drafts_change_no_grade(term, seed):
    rng = random.Random(seed)
    events = {}  # each student's day, status and file
    for student in STUDENTS:
        *drafts, last = sorted(rng.sample(range(1, 9), rng.randint(1, 4)))
        events[student] = [(day, DRAFT, rng.choice([80, 90])) for day in drafts]
        events[student].append((last, rng.choice([SUBMITTED] * 4 + [DRAFT]), 90))
    expected = {
        student: None if status == DRAFT else points - 10 * max(0, day - 5)
        for student, (*_, (day, status, points)) in events.items()
    }

    for day in [*sorted(rng.sample(range(2, 10), rng.randint(1, 4))), 10]:
        now = {
            student: max(past)
            for student in STUDENTS
            if (past := [event for event in events[student] if event[0] < day])
        }
        worksheet(term, day, **{name: now[name][1::-1] for name in now})
        if now:
            term.grade(download(term, day, **{name: now[name][2] for name in now}))
    term.grade("10.zip", "--out", "once")

    assert term.points() == expected
    assert term.read("term.csv") == term.read("term.csv", "once")


def test_a_download_without_a_worksheet_may_hold_a_draft(term):
    worksheet(term, 1)
    term.grade(download(term, 4, uploaded=3, ada=90))
    worksheet(term, 9, ada=(f"{SUBMITTED} - 2 days 5 secs late", 7))
    term.grade(download(term, 9, uploaded=7, ada=90))
    assert term.points() == {"ada": None}
    (line,) = decisions(term)
    assert "enter late_days" in line


@pytest.mark.parametrize(
    ("status", "points"), [("Brouillon (non remis)", None), (SUBMITTED, 90)]
)
def test_a_status_in_unknown_words_may_be_a_draft(term, status, points):
    worksheet(term, 4, ada=(status, 3), ben=(status, 3))
    term.grade(download(term, 4, ada=90, ben=80))
    worksheet(term, 9, ada=("Remis - 2 jours en retard", 7), ben=("Remis", 4))
    term.grade(download(term, 9, ada=90, ben=80))
    assert term.points() == {"ada": points, "ben": 80}


@pytest.mark.parametrize("status", [DRAFT, f"{SUBMITTED} - 40 s en retard"])
def test_the_next_labs_worksheet_settles_no_status(term, status):
    worksheet(term, 6, ada=(status, 5))
    term.grade(download(term, 6, uploaded=5, ada=90))
    worksheet(term, 9, first=50)
    term.grade()
    assert term.points() == {"ada": None}


@pytest.mark.parametrize(
    ("status", "points"),
    [
        ("Zur Bewertung abgegeben - 40 Sekunden später", 80),
        ("Zur Bewertung abgegeben - 1 Sek. später - Bewertet", 80),
        ("Zur Bewertung abgegeben - Bewertet", 90),
        (f"{SUBMITTED} - 40 s en retard", None),
        (f"{SUBMITTED} - tardy", None),
    ],
)
def test_a_status_is_read_or_not_taken_for_punctual(term, status, points):
    worksheet(term, 6, ada=(status, 5))
    files = {f"{moodle_prefix('ada Li', 0)}/{SLUG}.ipynb": notebook(90)}
    at = datetime(2026, 12, 5, 12, 0, 40 if "40 Sek" in status else 0)
    term.grade(term.download("all.zip", files, 6, at))
    assert term.points() == {"ada": points}


def test_a_missing_upload_shows_that_a_repacked_zips_worksheet_is_old(term):
    worksheet(term, 10, ben=(SUBMITTED, 4))  # a late copy of an early one
    term.grade(download(term, 9, ada=90, ben=90))
    assert term.points() == {"ada": None, "ben": None}

    worksheet(term, 11, ada=(SUBMITTED, 6), ben=(SUBMITTED, 7))
    term.grade()
    assert term.points() == {"ada": 80, "ben": 70}


def test_a_removed_submission_withholds_no_others_once_it_is_ignored(term):
    worksheet(term, 9, ben=(SUBMITTED, 4))
    term.grade(download(term, 9, ada=90, ben=90))
    mark(term, {ids(term)[0]: "ignore"})
    assert term.points() == {"ben": 90}


def test_times_that_are_days_apart_are_no_matter_of_seconds(term):
    worksheet(term, 9, ada=(SUBMITTED, 4), ben=(SUBMITTED, 4))
    term.grade(download(term, 9, ada=90, ben=90))
    worksheet(term, 10, ada=(f"{SUBMITTED} - 2 days late", 7), ben=(SUBMITTED, 4))
    term.grade()
    (line,) = decisions(term)
    assert "uploaded several times" in line


def canvas(term, day, files):
    term.write("sheet.csv", "name,ID number\nAda Li,ada\nBen Li,ben\n")
    return term.grade(term.download("all.zip", files, day))


def test_asks_nothing_about_the_test_student_or_a_blank_handout(term):
    blank = handout().replace(SLUG, NEXT)
    files = {
        f"{canvas_prefix('Li, Ada', 1, 5)}{SLUG}.ipynb": notebook(90),
        f"{canvas_prefix('Li, Ada', 1, 6)}{NEXT}.ipynb": blank,
        f"{canvas_prefix('Li, Ben', 2, 7)}{SLUG}.ipynb": handout(),
        f"{canvas_prefix('Student, Test', 3, 8)}{SLUG}.ipynb": notebook(10),
        "notes.txt": "",
    }
    said = canvas(term, 6, files)
    assert term.points() == {"ada": 90, "ben": 0}
    assert not decisions(term)
    assert "2 graded (0 unchanged), 0 not graded" in said
    assert "0 points for the handout without any work: ben" in said


@pytest.mark.parametrize(("day", "points"), [(7, 90), (10, None)])
def test_a_download_within_an_extension_is_punctual(term, day, points):
    term.write("course.toml", f"{SETTINGS}extensions.ada = 2026-12-08")
    name = f"{canvas_prefix('Li, Ada', 1, 5, late=True)}{SLUG}.ipynb"
    canvas(term, day, {name: notebook(90)})
    assert term.points() == {"ada": points}


def test_says_that_a_table_of_overrides_is_not_used(term):
    term.write("overrides.csv", f"student,lab,points\nada,{SLUG},5\n")
    worksheet(term, 6, ada=(SUBMITTED, 4))
    term.grade(download(term, 6, ada=90))
    assert 'not used: add overrides = "overrides.csv"' in term.read("report.txt")

    term.write("course.toml", f'overrides = "overrides.csv"\n{SETTINGS}')
    assert "not used" not in term.grade()
    assert term.points() == {"ada": 5}
