"""Canvas's groups and ILIAS's names, as the source code of each platform has them."""

import zipfile

import pytest

from tests.classroom.grading.terms import notebook
from tests.classroom.grading.uploads import DUE, ROSTER, SLUG, decisions

FILE = f"{SLUG}.ipynb"
SECOND = f"{SLUG} (2).ipynb"
ADA, BEN, CY = "L_Ada_ada_31", "M_Ben_ben_32", "N_Cy_cy_33"


def feedback(term):
    with zipfile.ZipFile(term.folder / f"grades/import/{SLUG}-feedback.zip") as pages:
        return pages.namelist()


def grade_ilias(term, points, day=1):
    files = {f"Lab/Submissions/{path}": notebook(points[path]) for path in points}
    return term.grade(term.download(f"{day}.zip", files, day))


@pytest.mark.parametrize(("group", "bens_upload"), [("Red", 901), ("", 900)])
def test_canvas_gets_no_page_of_a_groups_member(course, group, bens_upload):
    course.write(
        "r.csv", f"id,name,Group\nada,Ada L,{group}\nben,Ben M,{group}\ncy,Cy N,"
    )
    names = "lada_11_900_", f"mben_12_{bens_upload}_", "ncy_13_902_"
    files = {name + FILE: notebook(70) for name in names}
    assert "nothing for ada, ben," in course.grade(course.download("a.zip", files))
    assert feedback(course) == [f"ncy_13_902_{FILE}"]


@pytest.mark.parametrize(
    ("folder", "student"),
    [
        ("__ahin_Elif_berg_31", "berg"),
        ("Kova__evi___Iva_a_berg_31", "a_berg"),
        ("____________berg_31", "berg"),
        ("Y__lmaz_Deniz_d_berg_31", None),
    ],
)
def test_the_login_identifies_a_student_of_ilias(course, folder, student):
    course.write("r.csv", "id\nada\nberg\na_berg\n")
    grade_ilias(course, {f"{folder}/{FILE}": 70, f"{ADA}/{FILE}": 50})
    assert course.points().keys() == {"ada", student} - {None}


@pytest.mark.parametrize(
    "prefix", ["Late Submission - ", "Verspaetete Abgabe - ", "Remise tardive - "]
)
def test_late_work_on_ilias_waits_for_its_days(course, prefix):
    course.write("course.toml", ROSTER + DUE)
    grade_ilias(course, {f"{ADA}/{FILE}": 70, f"{BEN}/{prefix}{FILE}": 70})
    assert course.points() == {"ada": 70, "ben": None}

    course.write("o.csv", f"student,lab,late_days\nben,{SLUG},2\n")
    course.grade("--overrides", "o.csv")
    assert course.points() == {"ada": 70, "ben": 50}


@pytest.mark.parametrize("is_known", [True, False])
def test_a_numbered_upload_on_ilias_is_the_later_one(course, is_known):
    if is_known:
        grade_ilias(course, {f"{ADA}/{FILE}": 70})
    grade_ilias(course, {f"{ADA}/{FILE}": 70, f"{ADA}/{SECOND}": 40}, day=2)
    assert course.points() == {"ada": 40}
    assert not decisions(course)


@pytest.mark.parametrize("bens", [40, 70])
def test_a_team_on_ilias_has_one_submission(course, bens):
    course.write("course.toml", f'{ROSTER}pairs = [["ada", "ben", "cy"]]')
    files = {f"Team 2/{ADA}/{FILE}": 70, f"Team 2/{BEN}/{FILE}": bens}
    grade_ilias(course, files)
    assert {*course.points().values()} == {70 if bens == 70 else None}

    course.accept("attempt")
    said = grade_ilias(course, files)
    assert course.points() == dict.fromkeys(["ada", "ben", "cy"], 70)
    assert "nothing for ada, ben, cy," in said
    assert not feedback(course)


@pytest.mark.parametrize("name", ["report.pdf", "plot.png", "notes.txt"])
def test_any_upload_shows_a_member_of_a_team_on_ilias(course, name):
    grade_ilias(course, {f"Team 1/{ADA}/{FILE}": 70, f"Team 1/{BEN}/{name}": 0})
    assert course.points() == {"ada": 70, "ben": 70}
    assert not decisions(course)
