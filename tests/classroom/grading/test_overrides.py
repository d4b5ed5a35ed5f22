"""The lab and the attempt to which a teacher's override applies."""

import re

import pytest

from tests.classroom.grading.terms import Term
from tests.classroom.grading.uploads import DUE, NEXT, ROSTER, SLUG, blackboard, upload


def test_an_override_opens_no_lab(course: Term) -> None:
    course.write("o.csv", f"student,lab,late_days\nben,{NEXT},0\n")
    course.grade(upload(course, "ada/", 100), "--overrides", "o.csv")
    assert course.rows("term.csv")[0]["total"] == "100"
    assert not [*course.folder.glob(f"grades/import/{NEXT}*")]


@pytest.mark.parametrize("submitter", ["ada", "ben"])
def test_reports_an_early_override_that_passes_to_another_file(
    course, submitter
) -> None:
    course.accept("overrides")
    settings = f'{ROSTER}overrides = "o.csv"\npairs = [["ada", "ben"]]\n'
    course.write("course.toml", settings)
    course.write("o.csv", f"student,lab,adjust\nada,{SLUG},-30\n")
    first = upload(course, blackboard(day=3).replace("ada", submitter), 80)
    assert "resubmission" not in course.grade(first)
    if submitter == "ada":
        (attempt,) = re.findall(r"a[0-9a-f]{11}", course.grade("--explain", "ada"))
        course.write("course.toml", f'{settings}attempts.{attempt} = "ignore"')

    course.grade(upload(course, blackboard(), 90))
    assert course.points()["ada"] == 60
    assert "(adjust -30) applies to a resubmission" in course.read("report.txt")


def test_reports_a_waiver_whose_file_is_submitted_again(course: Term) -> None:
    course.write("course.toml", f'{ROSTER}{DUE}overrides = "o.csv"\n')
    row = f"student,lab,late_days,attempt\nada,{SLUG},0,"
    course.write("o.csv", row)
    for day, points in (6, 50), (7, 50), (8, 60), (9, 50):
        said = course.grade(upload(course, blackboard(day=day), points))
        assert ("replaced and submitted again" in said) == (day == 9)
    course.write("o.csv", f"{row}all")
    assert "submitted again" not in course.grade()
    assert course.points() == {"ada": 50}
