"""Without a roster, a student's work is not silently split between two ids."""

from pathlib import Path

import pytest

from tests.classroom.grading.terms import LABS, Term, notebook
from tests.classroom.grading.uploads import DUE, SLUG, blackboard, upload

MOODLE = "{}_assignsubmission_file/".format
BRIGHTSPACE = "7-{} Li - Nov 5, 2026 1022 AM/".format


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    return Term(tmp_path, monkeypatch)


def submit(term: Term, prefix: str, slug: str, points: int) -> str:
    files = {f"{prefix}{slug}.ipynb": notebook(points)}
    return term.grade(term.download(f"{points}.zip", files))


def totals(term: Term) -> list[str]:
    return [one["total"] for one in term.rows("term.csv")]


@pytest.mark.parametrize(
    ("first", "second", "names"),
    [
        (MOODLE("Ada Li_7"), MOODLE("Ada Li_8"), "Ada Li,ada"),
        (MOODLE("李明_7"), MOODLE("李明_8"), "李明,ming"),
        ("liada_7_91_", "wuada_7_92_", "wuada_7,liada_7"),
        (BRIGHTSPACE("55 - Ada"), BRIGHTSPACE("56 - Eda"), "Eda Li,adali_7"),
    ],
)
def test_withholds_the_total_of_a_student_with_two_ids(
    term: Term, first: str, second: str, names: str
) -> None:
    submit(term, first, LABS[0], 100)
    assert "several of the ids" in submit(term, second, LABS[1], 80)
    assert totals(term) == ["", ""]
    assert [*term.points().values()] == [100]

    term.write("names.csv", names)
    assert "several of the ids" not in term.grade("--names", "names.csv")
    assert totals(term) == ["90"]


@pytest.mark.parametrize(
    ("second", "slug", "is_reported"),
    [
        ("Ada Wu_7", LABS[0], True),
        ("Ada Li_8", LABS[0], False),
        ("Ben Li_7", LABS[1], False),
    ],
)
def test_compares_moodle_numbers_only_within_a_lab(
    term: Term, second: str, slug: str, *, is_reported: bool
) -> None:
    submit(term, MOODLE("Ada Li_7"), LABS[0], 100)
    said = submit(term, MOODLE(second), slug, 80)

    assert ("several of the ids" in said) == is_reported


@pytest.mark.parametrize("student", ["ada/ben", "../../ada", "Ada Li"])
def test_rejects_an_override_with_an_invalid_id(term: Term, student: str) -> None:
    submit(term, "ada/", LABS[0], 100)
    term.table("hand.csv", [["student", "lab", "points"], [student, LABS[0], 5]])

    assert "not a valid id" in term.grade("--overrides", "hand.csv", status=1)
    assert term.points() == {"ada": 100}


def test_ids_ignore_case_without_a_roster(course: Term) -> None:
    extensions = "{Ada = 2026-11-08, eve = 2026-11-08}"
    course.write("course.toml", f"{DUE}labs.{SLUG}.extensions = {extensions}")
    course.write("o.csv", f"student,lab,adjust\nADA,{SLUG},5\n")
    said = course.grade(upload(course, blackboard(day=7), 50), "--overrides", "o.csv")
    assert course.points() == {"ada": 55}
    assert "of eve matches nobody" in said
    assert "of Ada" not in said
