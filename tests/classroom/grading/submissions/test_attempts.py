"""Whose an attempt is, which one counts, and how `--explain` shows it."""

import zipfile

from typer.testing import CliRunner

from p2pkit.cli.app import app
from tests.classroom.grading.terms import Term
from tests.classroom.grading.uploads import SLUG, export, upload


def test_the_active_submission_counts(course: Term) -> None:
    course.accept("attempt")
    new = export(course, 2, (10, "ada", "03 10:00:00"), (40, "ben cy", "05 10:00:00"))
    course.grade(new)
    old = export(course, 1, (20, "ada", "04 10:00:00"), (30, "ben", "03 10:00:00"))
    assert f"ada.{SLUG}: an earlier attempt counts" in course.grade(old)
    assert course.points() == {"ada": 10, "ben": 40, "cy": 40}
    with zipfile.ZipFile(f"grades/import/{SLUG}-feedback.zip") as archive:
        assert {"results/10.json", "results/40.json"} < {*archive.namelist()}


def test_own_work_that_beats_a_later_groups_is_reported(course: Term) -> None:
    course.accept("attempt")
    works = (30, "ben", "03 10:00:00"), (40, "ben cy", "05 10:00:00")
    assert f"ben.{SLUG}: an earlier attempt" in course.grade(export(course, 1, *works))
    assert course.points() == {"ben": 30, "cy": 40}


def test_an_assignment_that_the_roster_no_longer_gives_is_reported(
    course: Term,
) -> None:
    course.accept("attempt")
    course.grade(upload(course, "Ada L/", 50))
    course.write("r.csv", "id,name\nada,Ada L\nada2,Ada L\n")
    assert "first read, but now 'Ada L' may be ada or ada2" in course.grade()
    assert course.points() == {"ada": 50}

    course.write("names.csv", "Ada L,ada2\n")
    assert "first read" not in course.grade("--names", "names.csv")
    assert course.points() == {"ada2": 50}


def test_an_explanation_fits_an_ascii_terminal(course: Term) -> None:
    course.write("o.csv", f"student,lab,comment\nada,{SLUG},Ask Zoë\n")
    course.grade(upload(course, "ada/", 50), "--overrides", "o.csv")
    run = CliRunner(charset="ascii").invoke(app, ["grade", "--explain", "ada"])
    assert (run.exit_code, run.stdout.split()[-1]) == (0, r"Zo\xeb")
