"""The teacher names a download's lab where it is not evident."""

from tests.classroom.grading.terms import Term, ids, mark, notebook
from tests.classroom.grading.uploads import NEXT, SLUG, upload

FILES = {
    f"lada_11_700_{SLUG}.ipynb": notebook(5),
    f"mben_12_701_{NEXT}.ipynb": notebook(60),
    f"ncy_13_702_{NEXT}.ipynb": notebook(70),
}


def test_a_wrong_notebook_withholds_no_other_grade(course: Term) -> None:
    course.grade(upload(course, "lada_11_500_", 100))
    course.grade(course.download("next.zip", FILES))
    assert "--assignment" not in course.printed
    assert f"ada.{NEXT}: the platform has a submission" in course.printed
    assert course.points() == {"ada": 100}
    assert course.points(NEXT) == {"ben": 60, "cy": 70}
    assert [row["total"] for row in course.rows("term.csv")] == ["", "30", "35"]


def test_a_download_without_a_majority_waits_for_its_name(course: Term) -> None:
    course.grade(upload(course, "lada_11_500_", 100))
    files = dict([*FILES.items()][:2])
    course.grade(course.download("next.zip", files), status=1)
    assert course.printed.count("--assignment LAB") == 1
    assert (course.points(), course.points(NEXT)) == ({"ada": None}, {"ben": None})

    course.grade("next.zip", "--assignment", NEXT)
    course.grade("next.zip")
    assert "--assignment" not in course.printed
    assert (course.points(), course.points(NEXT)) == ({"ada": 100}, {"ben": 60})


def test_a_later_download_of_a_named_assignment_needs_no_name(course: Term) -> None:
    course.grade(course.download("a.zip", FILES), "--assignment", NEXT)
    course.grade(
        course.download("b.zip", FILES | {f"lada_11_800_{NEXT}.ipynb": notebook(9)}, 2)
    )
    assert course.points(NEXT) == {"ada": 9, "ben": 60, "cy": 70}


def test_an_assignment_may_collect_several_labs(course: Term) -> None:
    course.download("a.zip", FILES)
    course.grade("a.zip", "--assignment", SLUG, "--assignment", NEXT)
    assert (course.points(), course.points(NEXT)) == ({"ada": 5}, {"ben": 60, "cy": 70})


def test_a_wrong_name_can_be_corrected(course: Term) -> None:
    course.grade(course.download("a.zip", FILES), "--assignment", SLUG)
    course.grade("a.zip", "--assignment", NEXT)
    assert (course.points(), course.points(NEXT)) == ({}, {"ben": 60, "cy": 70})


def test_marks_settle_a_download_that_is_gone(course: Term) -> None:
    course.grade(upload(course, "lada_11_500_", 100))
    course.grade(upload(course, "mben_12_600_", 50))
    assert "may be from different assignments" in course.printed

    mark(course, {ids(course, "ben")[0]: "ignore"})
    assert "decision" not in course.printed


def test_a_statement_without_its_download_is_refused(course: Term) -> None:
    download = upload(course, "ada/", 100)
    assert "name the download" in course.grade(download, "--assignment", SLUG, status=1)
    said = course.grade(download, "--downloaded", "2026-12-01T09:00", status=1)
    assert "one download from Moodle" in said
