"""A run lists the grades that it changed, and `--explain` shows the earlier ones."""

from pathlib import Path

import pytest

from p2pkit.classroom.grading.running.batch import Batch
from tests.classroom.grading.terms import Term, ids, mark
from tests.classroom.grading.uploads import SLUG, blackboard, upload

CHANGE = f"ada.{SLUG}: was 50 of 100 points, now 70 of 100 points"


def test_lists_each_change_once_and_explains_it_later(course: Term) -> None:
    first = upload(course, blackboard(day=4), 50)
    assert "Changed" not in course.grade(first, upload(course, "ben/", 60))

    output = course.grade(upload(course, blackboard(), 70))
    assert f"Changed grades:\n{CHANGE}\n1 graded" in output
    assert "Changed" not in course.grade()

    course.write("o.csv", f"student,lab,adjust\nada,{SLUG},5\n")
    assert "was 70 of 100 points, now 75" in course.grade("--overrides", "o.csv")
    assert course.grade("--explain", "ada").splitlines()[-3:] == [
        "  75 of 100 points",
        "  earlier grade: 70 of 100 points",
        "  earlier grade: 50 of 100 points (for another file)",
    ]
    assert "earlier grade" not in course.grade("--explain", "ben")


def test_lists_a_grade_that_is_removed_and_returns(course: Term) -> None:
    course.grade(upload(course, "ada/", 50))

    assert "was 50 of 100 points, now no grade" in mark(
        course, {ids(course)[0]: "ignore"}
    )
    assert "earlier grade: 50 of 100" in course.grade("--explain", "ada")
    assert "was no grade, now 50 of 100 points" in mark(course, {})


def test_interrupted_regrade_of_an_older_folder_is_listed_when_it_ends(
    course: Term, monkeypatch: pytest.MonkeyPatch
) -> None:
    course.grade(upload(course, blackboard(day=4), 50))
    Path("grades/ledger/grades.json").unlink()  # as 0.7 left the folder
    whole_run = Batch.run

    def interrupted(*arguments):
        yield from whole_run(*arguments)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(Batch, "run", interrupted)
        assert "interrupted" in course.grade(
            upload(course, blackboard(), 70), status=None
        )

    assert CHANGE in course.grade("70.zip")


def test_damaged_list_is_named(course: Term) -> None:
    course.grade(upload(course, "ada/", 50))
    course.write("grades/ledger/grades.json", "{")

    assert "grades.json is damaged" in course.grade(status=1)
