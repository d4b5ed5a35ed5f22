"""The outputs agree with each other, and with the marks in a platform's gradebook."""

import errno
import json
import math
import os
import stat
import zipfile
from pathlib import Path

import pytest

from p2pkit.classroom.form.text_file import TextFile
from p2pkit.classroom.grading import class_statistics
from tests.classroom.grading.terms import notebook
from tests.classroom.grading.uploads import DUE, ROSTER, SLUG, upload

needs_modes = pytest.mark.skipif(os.name != "posix", reason="needs permission bits")

TABLES = ["grades.csv", "grades.json", "term.csv", f"import/{SLUG}.csv"]


def access_without_root(path, mode, access=os.access, **options):
    is_writable = os.path.exists(path) and os.stat(path).st_mode & stat.S_IWUSR
    return access(path, mode, **options) and bool(is_writable or not mode & os.W_OK)


def hold_open(patch, name):
    """Refuse to replace or remove a file, as Windows does while it is open."""

    def guarded(function):
        def call(*paths, **options):
            if Path(paths[-1]).as_posix().endswith(f"grades/{name}"):
                raise PermissionError(errno.EACCES, "Permission denied", paths[-1])
            return function(*paths, **options)

        return call

    patch.setattr(os, "replace", guarded(os.replace))
    patch.setattr(os, "unlink", guarded(os.unlink))


@pytest.mark.parametrize("held", ["grades.xlsx", "term.xlsx", *TABLES])
def test_an_open_file_leaves_no_other_with_old_points(course, monkeypatch, held):
    course.grade(upload(course, "ada/", 83))
    course.write("o.csv", f"student,lab,points\nada,{SLUG},57\n")

    with monkeypatch.context() as patch:
        hold_open(patch, held)
        printed = course.grade("--overrides", "o.csv", status=1)

    for text in printed, course.read("report.txt"):
        assert f"{Path('grades', held)} (Permission denied): close" in text
    assert [name for name in TABLES if "57" not in course.read(name)] in ([], [held])

    course.grade()

    assert all("57" in course.read(name) for name in TABLES)
    assert "cannot update" not in course.read("report.txt")


def test_a_read_only_table_is_kept_and_reported(course, monkeypatch):
    course.grade(upload(course, "ada/", 83))
    course.write("o.csv", f"student,lab,points\nada,{SLUG},57\n")
    Path("grades/grades.csv").chmod(0o400)
    monkeypatch.setattr(os, "access", access_without_root)

    printed = course.grade("--overrides", "o.csv", status=1)

    assert "grades.csv (it is read-only)" in printed
    assert [name for name in TABLES if "57" not in course.read(name)] == ["grades.csv"]
    assert "83" in course.read("grades.csv")


def test_a_withheld_grade_is_null_for_programs(course):
    course.write("course.toml", ROSTER + DUE)
    course.write(f"in/ada/{SLUG}.ipynb", notebook(70))
    course.grade("in")

    (listed,) = json.loads(course.read("grades.json"))
    journal = json.loads(course.read(f"journal/ada.{SLUG}.json"))
    assert listed["earned"] is None
    assert journal["result"]["earned"] is None
    (result,) = class_statistics.grades("grades/grades.json")
    assert math.isnan(result.earned)


def test_gradescope_gets_no_score_for_a_withheld_grade(course):
    course.write("course.toml", ROSTER + DUE)
    metadata = "submission_7:\n  :submitters:\n  - :sid: ada\n"
    course.write("in/submission_metadata.yml", metadata)
    course.write(f"in/submission_7/{SLUG}.ipynb", notebook(70))
    course.grade("in")

    assert course.points() == {"ada": None}
    with zipfile.ZipFile(f"grades/import/{SLUG}-feedback.zip") as archive:
        assert archive.namelist() == ["run_autograder", "setup.sh"]


def test_a_lab_that_canvas_did_not_assign_counts_only_with_work(course):
    rows = f"Student,ID,SIS Login ID,Section,{SLUG} (7)\nPoints Possible,,,,10\n"
    rows += '"L, Ada",11,ada,A,N/A\n"M, Ben",12,ben,A,N/A\n"N, Cy",13,cy,A,\n'
    course.write("r.csv", rows)
    course.write("course.toml", f'{ROSTER}column = "SIS Login ID"')
    course.grade(course.download("a.zip", {f"lada_11_1_{SLUG}.ipynb": notebook(30)}))

    assert [row["total"] for row in course.rows("term.csv")] == ["30", "", "0"]
    assert course.read(f"import/{SLUG}.csv").endswith("ada,A,3\n")
    assert "no submission from cy\n" in course.read("report.txt")


@pytest.mark.parametrize("display", ["Grades 1-7", "Scale 100", "2026 Score", "4.0"])
def test_a_blackboard_schema_with_digits_gets_no_points(course, display):
    course.write("r.csv", f"Username,{SLUG} [Total Pts: 20 {display}] |5\nada,\n")

    assert f"displayed as {display!r}" in course.grade(upload(course, "ada/", 80))
    assert not Path(f"grades/import/{SLUG}.csv").exists()


@needs_modes
@pytest.mark.parametrize("code", [0, errno.EPERM, errno.ENOTSUP])
def test_grading_goes_on_in_a_folder_that_stays_open(course, monkeypatch, code):
    def chmod(path, *_, **__):
        if code:
            raise OSError(code, os.strerror(code), path)

    out = Path("grades")
    out.mkdir()
    out.chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setattr(os, "chmod", chmod)
        assert "cannot be made private" in course.grade(upload(course, "ada/", 80))
    assert course.points() == {"ada": 80}

    assert "is now closed" in course.grade()
    assert stat.S_IMODE(out.stat().st_mode) == 0o700


@needs_modes
@pytest.mark.parametrize(("folder", "file"), [(0o755, 0o600), (0o770, 0o664)])
def test_the_forms_new_files_are_private_outside_a_groups_folder(
    tmp_path, folder, file
):
    tmp_path.chmod(folder)
    umask = os.umask(0o002)
    try:
        TextFile(tmp_path / "overrides.csv").save("student,lab\n")
    finally:
        os.umask(umask)

    assert stat.S_IMODE((tmp_path / "overrides.csv").stat().st_mode) == file
