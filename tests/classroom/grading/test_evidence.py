"""Incomplete evidence is reported, and options and interruptions change no grade."""

import re
import shutil
import sys
from datetime import datetime
from itertools import count
from pathlib import Path

import pytest

from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.submissions import ledger
from tests.classroom.grading.terms import LABS, Term, ids, mark, notebook
from tests.classroom.grading.uploads import DUE, ROSTER, blackboard, export, upload

SLUG, NEXT = LABS[:2]


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", ROSTER + DUE)
    term.write("r.csv", "id,name\nada,Ada L\nben,Ben M\ncy,Cy N\n")
    return term


def with_stray(term: Term) -> list[str]:
    """Return two downloads; in the second lab's, Ada sent the first lab's notebook."""
    files = {f"{blackboard('Lab 2', 9)}{SLUG}.ipynb": notebook(5)}
    for one in "ben", "cy":
        name = blackboard("Lab 2", 9).replace("ada", one)
        files[f"{name}{NEXT}.ipynb"] = notebook(1)
    settings = (term.folder / "course.toml").read_text()
    if "grade_column" not in settings:
        term.write("course.toml", f'{settings}labs.{NEXT}.grade_column = "Lab 2"')
    return [upload(term, blackboard(), 100), term.download("next.zip", files)]


@pytest.mark.slow
def test_the_lab_option_changes_no_table(term: Term) -> None:
    term.grade(*with_stray(term), "--lab", SLUG)
    assert (term.points(), term.runs) == ({"ada": 100}, 1)
    assert [one["total"] for one in term.rows("term.csv")][1:] == ["", ""]

    term.grade()
    term.grade(*with_stray(term), "--out", "whole")
    for name in "grades.csv", "term.csv":
        assert term.read(name) == term.read(name, "whole")


def test_a_ledger_with_part_of_a_download_keeps_its_lab(term: Term) -> None:
    term.grade(*with_stray(term))
    for path in term.folder.glob("grades/ledger/attempts/*"):
        if NEXT in path.read_text():
            path.unlink()
    assert "belongs to no attempt" in term.grade()
    assert term.points() == {"ada": None}


@pytest.mark.parametrize("lost", ["ledger/index.json", "ledger"])
def test_final_grades_are_never_migrated(term: Term, lost: str) -> None:
    term.grade(upload(term, blackboard(day=7), 100))
    shutil.move(f"grades/{lost}", "lost")
    said = term.grade(status=1)
    assert "index.json is missing" in said
    assert "*-path.txt" in said
    shutil.move("lost", f"grades/{lost}")
    term.grade()
    assert term.points() == {"ada": 80}


def test_a_result_from_an_interrupted_run_is_completed(term: Term) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(GradesFolder, "add", lambda *_: sys.exit(130))
        term.grade(upload(term, blackboard(), 90), status=130)
    term.grade()
    assert "graded with --trust" in term.read("report.txt")
    assert (term.points(), term.runs) == ({"ada": 90}, 1)


@pytest.mark.slow
@pytest.mark.parametrize("writes", range(5))
def test_an_interrupted_reading_is_reported(term: Term, writes: int) -> None:
    term.grade(upload(term, blackboard(day=3), 10))
    names = blackboard(), blackboard().replace("ada", "ben")
    term.download("a.zip", {f"{it}{SLUG}.ipynb": notebook(90, it) for it in names})
    done, write = count(), ledger.replace_file

    def interrupted(path: Path, data: bytes) -> None:
        if next(done) > writes:
            raise SystemExit(130)
        write(path, data)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ledger, "replace_file", interrupted)
        term.grade("a.zip", status=130)
    assert "a.zip: reading it was interrupted" in term.grade()
    assert not re.search(r"interrupted,|no attempt", term.grade("a.zip"))
    assert term.points() == {"ada": 90, "ben": 90}


@pytest.mark.parametrize(("between", "points"), [(80, 80), (5, None)])
def test_a_late_return_to_a_replaced_file_is_late(term: Term, between, points) -> None:
    for name, one in ("11_500", 80), ("11_550", between), ("LATE_11_600", 80):
        term.grade(upload(term, f"lada_{name}_", one))
    assert term.points() == {"ada": points}


@pytest.mark.parametrize("first", ["lada_LATE_11_400_", "lada_LATE_11_500_"])
def test_a_dropped_late_mark_withholds_the_grade(term: Term, first: str) -> None:
    term.accept("attempt")
    term.grade(upload(term, first, 80))
    assert "enter late_days" in term.grade(upload(term, "lada_11_500_", 80))
    assert term.points() == {"ada": None}

    term.write("course.toml", ROSTER)
    term.grade()
    assert term.points() == {"ada": 80}


def test_an_unrelated_download_replaces_no_late_file(term: Term) -> None:
    for names in ("lada_LATE_11_500_", "mben_12_400_"), ("lada_11_900_", "ncy_13_901_"):
        files = {f"{it}{SLUG}.ipynb": notebook(80, it) for it in names}
        said = term.grade(term.download(f"{len(names[0])}.zip", files))
    assert "may be from different assignments" in said
    assert term.points()["ada"] is None


def test_two_marked_attempts_withhold_the_grade(term: Term) -> None:
    term.grade(upload(term, blackboard(day=3), 90), upload(term, blackboard(), 10))
    first, second = ids(term)
    assert "keep one mark" in mark(term, {first: "counts", second: "counts"})
    assert term.points() == {"ada": None}
    mark(term, {first: "counts"})
    assert term.points() == {"ada": 90}


@pytest.mark.parametrize("folder", ["ada", "Submissions/L_Ada_ada_11"])
def test_a_file_that_is_seen_again_is_reported(term: Term, folder: str) -> None:
    term.accept("no-time")
    for day, points in enumerate([50, 100, 50], 1):
        files = {f"{folder}/{SLUG}.ipynb": notebook(points)}
        said = term.grade(term.download(f"{day}.zip", files, day))
    first = ids(term)[0]
    assert f"{first} was seen again later" in said
    assert "seen again" not in mark(term, {first: "counts"})
    assert term.points() == {"ada": 50}


def test_partners_with_different_files_are_told_so(term: Term) -> None:
    term.accept("attempt")
    term.write("course.toml", f'{ROSTER}pairs = [["ben", "ada", "cy"]]')
    term.grade(upload(term, "ada/", 10))
    assert "joint work" in term.grade("--explain", "ada")
    assert f"cy.{SLUG}: the partners submitted" in term.grade(upload(term, "ben/", 90))
    assert "graded separately" in term.grade("--explain", "ada")
    assert term.points() == {"ada": 10, "ben": 90, "cy": 90}


def test_ignored_attempts_are_explained(term: Term) -> None:
    term.write("course.toml", f'{ROSTER}column = "ID number"\n')
    for day in 1, 2:
        term.worksheet("r.csv", 1, {"ada": ("", datetime(2026, 12, day))})
        files = {f"Ada Li_1_assignsubmission_file/{SLUG}.ipynb": notebook(day)}
        term.grade(term.download(f"{day}.zip", files, day))
    first, second = ids(term)
    assert "new download" not in mark(term, {second: "ignore"})
    assert term.points() == {"ada": 1}

    term.worksheet("r.csv", 1, {"ada": ("", datetime(2026, 12, 3))})
    assert "new download" in term.grade()
    said = mark(term, {first: "ignore", second: "ignore"})
    assert "ignored under [attempts]: ada" in said
    assert "no submission" not in said
    assert term.grade("--explain", "ada").count("marked it as ignored") == 2


@pytest.mark.parametrize(
    ("day", "text"),
    [(1, "exports with the same date"), (2, "ben.{}: it counts although")],
)
def test_exports_that_differ_are_reported(term: Term, day: int, text: str) -> None:
    shared = 20, "cy", "02 10:00:00"
    term.grade(export(term, 1, (30, "ada ben", "03 10:00:00"), shared))
    said = term.grade(export(term, day, (40, "ada cy", "04 10:00:00"), shared))
    assert text.format(SLUG) in said


def test_a_student_in_two_teams_is_reported(term: Term) -> None:
    term.write("names.csv", "red_11,ada,ben\nblue_12,ada,cy\n")
    files = {f"red_11_500_{SLUG}.ipynb": notebook(10)}
    files[f"blue_12_600_{SLUG}.ipynb"] = notebook(90)
    download = term.download("a.zip", files)
    assert "in several teams" in term.grade(download, "--names", "names.csv")


def test_own_work_that_beats_a_groups_without_times_is_reported(term: Term) -> None:
    term.write("r.csv", "id,name,Group\nada,Ada L,Red\nben,Ben M,Red\n")
    files = {f"lada_11_500_{SLUG}.ipynb": notebook(10)}
    files[f"red_12_600_{SLUG}.ipynb"] = notebook(90)
    said = term.grade(term.download("a.zip", files))
    assert f"ada.{SLUG}: an earlier attempt counts" in said


def test_a_lone_file_under_another_title_is_reported(term: Term) -> None:
    term.grade(upload(term, blackboard().replace("ada", "ben"), 90))
    said = term.grade(upload(term, blackboard("Lab 2"), 10))
    assert "may be from different assignments" in said


def returned(term: Term) -> list[str]:
    """Grade a file that is on time, a late one, and the first again; return the ids."""
    for day, points in (3, 100), (6, 50), (8, 100):
        term.grade(upload(term, blackboard(day=day), points))
    return ids(term)


@pytest.mark.slow
def test_a_mark_changes_no_time(term: Term) -> None:
    first, between = returned(term)
    assert term.points() == {"ada": 70}
    for marks in {between: "ignore"}, {first: "counts"}:
        assert "LATE" in mark(term, marks)
        assert term.points() == {"ada": 70}
    term.grade(upload(term, blackboard(day=9), 10))
    assert term.points() == {"ada": 70}
    mark(term, {between: "counts"})
    assert term.points() == {"ada": 40}


@pytest.mark.slow
def test_a_mark_keeps_canvas_late_mark(term: Term) -> None:
    for name, one in ("11_500", 80), ("11_550", 5), ("LATE_11_600", 80):
        term.grade(upload(term, f"lada_{name}_", one))
    assert "number 500 and as number 600 (LATE)" in term.grade("--explain", "ada")
    between, last = ids(term)
    mark(term, {last: "counts"})
    assert term.points() == {"ada": None}
    mark(term, {between: "counts"})
    assert term.points() == {"ada": 5}


def test_every_upload_is_explained(term: Term) -> None:
    returned(term)
    said = term.grade("--explain", "ada")
    assert re.search(r"uploaded at \S+-03 .+ and at \S+-08 ", said)


@pytest.mark.slow
@pytest.mark.parametrize("text", ["", notebook(100)])
def test_a_changed_copy_is_refused_or_repaired(term: Term, text: str) -> None:
    term.grade(download := upload(term, blackboard(day=3), 50))
    (copy,) = term.folder.glob("grades/ledger/files/*")
    copy.write_text(text)
    assert "changed or damaged" in term.grade(status=1)
    assert "restored from its download" in term.grade(download, "--fresh")
    assert term.points() == {"ada": 50}


def test_a_changed_attempt_is_refused(term: Term) -> None:
    term.grade(upload(term, blackboard(day=3), 50))
    (path,) = term.folder.glob("grades/ledger/attempts/*")
    path.write_text(path.read_text().replace('"content":"', '"content":"0'))
    assert "does not match its id" in term.grade(status=1)


def test_a_result_for_another_file_is_graded_again(term: Term) -> None:
    term.grade(upload(term, blackboard(day=3), 50))
    (path,) = term.folder.glob("grades/ledger/results/*/*")
    path.write_text(path.read_text().replace('"content": "', '"content": "0'))
    term.grade()
    assert (term.points(), term.runs) == ({"ada": 50}, 2)


def test_a_download_is_asked_for_only_if_needed(term: Term) -> None:
    assert "needs no download" in term.grade(*with_stray(term), "--lab", SLUG)
    for path in term.folder.glob("grades/ledger/files/*"):
        path.unlink()
    assert "with its download" in term.grade()
