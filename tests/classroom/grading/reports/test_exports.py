"""The files that a learning platform imports."""

import pytest

from tests.classroom.grading.terms import Term
from tests.classroom.grading.uploads import ROSTER, SLUG, export, upload


@pytest.mark.parametrize("most", ["1,000.00", "1.000,00", "1 000", "1000,0", "1,000"])
def test_a_maximum_with_a_thousands_separator(course: Term, most: str) -> None:
    course.write("course.toml", f'{ROSTER}column = "SIS Login ID"')
    course.table(
        "r.csv",
        [
            ["Student", "ID", "SIS Login ID", "Section", f"{SLUG} (77)"],
            ["Points Possible", "", "", "", most],
            ["L, Ada", 11, "ada", "S", ""],
        ],
    )
    said = course.grade(upload(course, "lada_11_500_", 50))
    if most == "1,000":
        assert f"import/{SLUG}.csv is not written" in said
    else:
        assert course.rows(f"import/{SLUG}.csv")[1][f"{SLUG} (77)"] == "500"


@pytest.mark.parametrize("withheld", ["ada", "ben"])
def test_reports_a_group_score_that_is_withheld_for_one_member(
    course, withheld
) -> None:
    rows = "".join(f"{withheld},{SLUG},{it},0\n" for it in ("all", ""))
    course.write("o.csv", f"student,lab,attempt,late_days\n{rows}")
    course.grade(
        export(course, 1, (80, "ada ben", "04 10:00:00")), "--overrides", "o.csv"
    )
    assert course.points() == {"ada": 80, "ben": 80, withheld: None}
    assert "lacks the grades of ben" in course.read("report.txt")
