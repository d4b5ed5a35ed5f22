"""Who belongs to the team of an attempt: pairs, groups and listed members."""

import pytest

from tests.classroom.grading.terms import Term, notebook
from tests.classroom.grading.uploads import (
    NEXT,
    ROSTER,
    SLUG,
    blackboard,
    export,
    upload,
)


def test_a_new_upload_belongs_to_the_members_of_its_day(course: Term) -> None:
    course.write("r.csv", "id,name,Group\nada,A L,Red\nben,B M,Red\ncy,C N,Blue\n")
    course.grade(upload(course, "red_11_500_", 50))
    course.write("r.csv", "id,name,Group\nada,A L,Red\nben,B M,Blue\ncy,C N,Red\n")
    assert "ben left and cy joined" in course.grade(upload(course, "red_12_600_", 100))
    assert course.points() == {"ada": 100, "ben": 50, "cy": 100}


@pytest.mark.parametrize("settings", [ROSTER, ""])
@pytest.mark.parametrize(
    ("day", "others"), [(1, {"ben": 9}), (2, {"ben": None, "cy": None}), (3, {"cy": 9})]
)
def test_the_newest_export_names_the_members(course, settings, day, others) -> None:
    course.write("course.toml", settings)
    course.grade(export(course, 2, (9, "ada ben", "03 10:00:00")))
    said = course.grade(export(course, day, (9, "ada cy", "03 10:00:00")))
    assert course.points() == {"ada": 9, **others}
    assert ("disagree on the members" in said) == (day == 2)


@pytest.mark.parametrize("partner", ["", "ben "])
def test_rejects_an_invalid_partner_without_a_roster(course, partner) -> None:
    course.write("course.toml", f'pairs = [["ada", "{partner}"]]')
    assert "not a valid id" in course.grade(upload(course, blackboard(), 80), status=1)


def test_an_id_repeated_in_a_row_of_names_is_no_team(course) -> None:
    course.write("n.csv", f"{SLUG}/Lab 1_al,ada,ada\n")
    later = upload(course, blackboard().replace("ada", "al"), 70)
    course.grade(upload(course, blackboard(day=3), 7), later, "--names", "n.csv")
    assert course.points() == {"ada": 70}


@pytest.mark.parametrize(("first", "is_new"), [("", True), ('["ada", "ben"]', False)])
def test_changed_pairs_are_compared_without_case(course, first, is_new) -> None:
    course.write("course.toml", f"pairs = [{first}]\n")
    course.grade(upload(course, "ada/", 50))
    course.write("course.toml", 'pairs = [["Ada", "Ben"]]\n')
    course.grade()
    assert ("pairs have changed" in course.read("report.txt")) == is_new


def test_stored_pairs_follow_the_case_of_the_roster(course: Term) -> None:
    course.write("course.toml", f'{ROSTER}pairs = [["ada", "ben"]]\n')
    course.grade(upload(course, "ada/", 50))
    course.write("r.csv", "id\nAda\nBen\n")
    course.write("course.toml", f'{ROSTER}pairs = [["Ada", "Ben"]]\n')
    assert "its pairs stay" not in course.grade()
    assert course.points() == {"Ada": 50, "Ben": 50}


def test_stored_groups_follow_the_case_of_the_roster(course: Term) -> None:
    course.write("r.csv", "id,group\nada,Red\nben,Red\n")
    course.grade(upload(course, "Red_7_assignsubmission_file/", 50))
    course.write("r.csv", "id,group\nAda,Red\nBen,Red\n")
    assert " left" not in course.grade()
    assert course.points() == {"Ada": 50, "Ben": 50}


def test_reports_a_partner_without_any_attempt_or_roster(course: Term) -> None:
    course.write("course.toml", 'pairs = [["Ada", "bne"]]\n')
    assert "rule out typos: bne\n" in course.grade(upload(course, "ada/", 50))
    course.download("next.zip", {f"bne/{NEXT}.ipynb": notebook(60)})
    assert "typos" not in course.grade("next.zip")
