"""What a teacher does in a term, and the grades that the ledger gives for it."""

import csv
import json
import os
import re
import shutil
import zipfile
from datetime import datetime, timedelta
from pathlib import Path

import openpyxl
import pytest

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.notebooks import digest
from p2pkit.classroom.grading.running.batch import Batch
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions import ledger
from p2pkit.classroom.grading.submissions.attempts import Attempt, Sighting, ignored_ids
from p2pkit.classroom.grading.submissions.platforms import labels_of
from tests.classroom.grading.platforms import (
    canvas_import,
    canvas_prefix,
    moodle_import,
    moodle_prefix,
)
from tests.classroom.grading.terms import LABS, Term, notebook
from tests.classroom.grading.uploads import blackboard, upload

SLUG, NEXT = LABS[:2]
FILE = f"{SLUG}.ipynb"
ADA = f"{moodle_prefix('Ada Li', 11)}/{FILE}"
BEN = f"{moodle_prefix('Ben Li', 12)}/{FILE}"
ON_TIME, LATE = datetime(2026, 11, 5, 21), datetime(2026, 11, 6, 8)
AFTER_DOWNLOAD = datetime(2026, 12, 2)
NO_DATE = datetime(1980, 1, 1)
SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
late.percent_per_day = 10
labs.{SLUG}.due = 2026-11-05
"""
NOT_DUE = SETTINGS.replace("11-05", "12-24")  # for files that have only their dates


class MoodleTerm(Term):
    """Dates a zip with only Ada's upload by her time in the worksheet, like Moodle."""

    listed = None

    def worksheet(self, name, first, rows):
        super().worksheet(name, first, rows)
        _, self.listed = rows.get("ada", ("", None))

    def download(self, name, files, day=1, uploaded=None):
        folders = {path.partition("_assignsubmission")[0] for path in files}
        if self.listed and not uploaded and folders == {"Ada Li_11"}:
            uploaded = min(self.listed, datetime(2026, 12, day))
        return super().download(name, files, day, uploaded)


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = MoodleTerm(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    term.worksheet("sheet.csv", 11, {"ada": ("", ON_TIME), "ben": ("", ON_TIME)})
    return term


def resubmit(term: Term, day: int = 2) -> str:
    term.worksheet("sheet.csv", 11, {"ada": ("", LATE), "ben": ("", ON_TIME)})
    return term.download("new.zip", {ADA: notebook(100)}, day, LATE)


@pytest.mark.parametrize("day", [1, 2])
def test_an_old_download_does_not_replace_a_later_attempt(term: Term, day: int) -> None:
    term.grade(term.download("old.zip", {ADA: notebook(10)}, uploaded=ON_TIME))
    term.grade(resubmit(term, day))

    for words in (["old.zip"], ["new.zip", "old.zip"]):
        term.grade(*words)
        assert (term.points(), term.runs) == ({"ada": 90}, 2)
    said = term.grade("--explain", "ada")
    assert re.search(r"at 2026-11-05 21:00 .+: it does not count", said)
    assert re.search(r"at 2026-11-06 08:00 .+: it counts", said)
    assert "1 day late: -10 points" in said
    assert re.search(r"08:00 [^:]+: it counts", term.read(f"feedback/ada/{SLUG}.html"))


def test_attempts_without_an_order_wait_for_the_teacher(term: Term) -> None:
    term.download("a.zip", {ADA: notebook(10)})
    term.grade("a.zip", term.download("b.zip", {ADA: notebook(20)}), status=1)
    assert term.points() == {"ada": None}

    found = set()
    for one in re.findall(r"a[0-9a-f]{11}\b", term.read("report.txt").split("(")[-1]):
        term.write("course.toml", f'{NOT_DUE}attempts.{one} = "counts"')
        term.grade()
        found.add(term.points()["ada"])
        assert "unknown" not in term.read("report.txt")
    assert found == {10, 20}


@pytest.mark.slow
def test_files_without_an_order_share_no_time(term: Term) -> None:
    term.download("a.zip", {ADA: notebook(10)}, uploaded=NO_DATE)
    term.download("b.zip", {ADA: notebook(20)}, uploaded=NO_DATE)
    term.grade("a.zip", "b.zip", status=1)
    for one in ledger.Ledger(Path("grades")).attempts:
        term.write("course.toml", f'{SETTINGS}attempts.{one} = "counts"')
        assert "download the worksheet again" in term.grade()
        assert term.points() == {"ada": None}


def test_a_worksheet_that_is_newer_than_the_download_is_reported(term: Term) -> None:
    term.accept("attempt")
    term.grade(term.download("old.zip", {ADA: notebook(10)}))
    term.worksheet("sheet.csv", 11, {"ada": ("", AFTER_DOWNLOAD)})

    assert "the worksheet has a later submission" in term.grade("old.zip")
    assert term.points() == {"ada": 10}


def test_reassigning_a_submission_moves_its_grade(term: Term) -> None:
    term.grade(term.download("a.zip", {ADA: notebook(90)}))
    term.write("names.csv", "Ada Li_11,ben\n")

    term.grade("--names", "names.csv")
    term.grade()

    assert term.points() == {"ben": 90}
    assert not (term.folder / f"grades/feedback/ada/{SLUG}.html").exists()


def test_unassigned_work_stays_in_the_report_until_it_is_settled(term: Term) -> None:
    stranger = moodle_prefix("Bo Other", 12)  # with Ben's number
    files = {ADA: notebook(1), f"{stranger}/{FILE}": notebook(70), "x.pdf": ""}
    term.grade(term.download("a.zip", files))
    before = term.read("report.txt")

    term.grade()
    assert term.read("report.txt") == before
    assert "'Bo Other' is not on the roster" in before
    assert "x.pdf" in before

    term.write("names.csv", "Bo Other_12,ben\n")
    assert "unassigned" not in term.grade("--names", "names.csv")
    assert term.points() == {"ada": 1, "ben": 70}


def test_a_download_with_several_labs_replaces_no_grade(term: Term) -> None:
    mixed = {ADA: notebook(100), ADA.replace(SLUG, NEXT): notebook(50)}
    term.grade(term.download("mixed.zip", mixed, 2), "--assignment", NEXT)
    term.grade(term.download("a.zip", {ADA: notebook(10)}))
    assert (term.points(), term.points(NEXT)) == ({"ada": 10}, {"ada": 50})

    term.grade("mixed.zip", "--lab", SLUG)
    assert term.points() == {"ada": 10}

    choice = re.findall(r'set (\w+ = "counts")', term.read("report.txt"))[0]
    term.write("course.toml", f"{NOT_DUE}attempts.{choice}")
    term.grade()
    assert term.points() == {"ada": 100}


def test_a_file_in_another_assignment_replaces_no_grade(term: Term) -> None:
    term.write("course.toml", f'{SETTINGS}labs.{NEXT}.gradebook = "next.csv"')
    term.worksheet("next.csv", 21, {"ada": ("", LATE)})
    term.download("next.zip", {ADA.replace("11", "21"): notebook(100)}, 2)
    term.download("a.zip", {ADA: notebook(10)}, uploaded=ON_TIME)

    said = term.grade("next.zip", "a.zip")

    assert term.points() == {"ada": 10}
    assert "left out" in said


@pytest.mark.parametrize("group", ["G_01", "A/B: it's", "Rot & Blau"])
@pytest.mark.parametrize("partner", [True, False])
def test_a_team_stays_when_groups_are_mixed_anew(term: Term, group, partner) -> None:
    term.accept("teams")  # the roster is a worksheet
    term.write("course.toml", NOT_DUE)
    rows = {"ada": group, "ben": group * partner, "cem": "other"}
    term.worksheet("sheet.csv", 11, {it: (one, ON_TIME) for it, one in rows.items()})
    term.grade(
        term.download("a.zip", {f"{moodle_prefix(group, 13)}/{FILE}": notebook(8)})
    )
    term.worksheet("sheet.csv", 21, dict.fromkeys(rows, (group, AFTER_DOWNLOAD)))

    assert "cem joined" in term.grade("a.zip")
    assert term.points() == dict.fromkeys(["ada", "ben"][: 1 + partner], 8)


def test_pairs_of_a_later_lab_do_not_change_an_earlier_one(term: Term) -> None:
    everyone = dict.fromkeys(["ada", "ben", "cem"], ("", ON_TIME))
    term.worksheet("sheet.csv", 11, everyone)
    term.write("course.toml", f'{SETTINGS}pairs = [["ada", "ben"]]')
    term.grade(term.download("a.zip", {ADA: notebook(8)}))

    term.write("course.toml", f'{SETTINGS}pairs = [["ada", "cem"]]')
    assert "pairs have changed" in term.grade("a.zip")
    assert term.points() == {"ada": 8, "ben": 8}

    term.write("course.toml", f'{SETTINGS}labs.{SLUG}.pairs = [["ada", "cem"]]')
    assert "pairs have changed" not in term.grade()
    assert term.points() == {"ada": 8, "cem": 8}


def test_an_override_holds_for_the_attempt_that_it_was_made_for(term: Term) -> None:
    term.grade(term.download("old.zip", {ADA: notebook(10)}, uploaded=ON_TIME))
    term.write("hand.csv", f"student,lab,points\nada,{SLUG},60\n")
    term.grade("--overrides", "hand.csv")
    assert term.points() == {"ada": 60}

    assert "(points 60) was made for another attempt" in term.grade(resubmit(term))
    assert term.points() == {"ada": 90}

    term.write("hand.csv", f"student,lab,points\nada,{SLUG},95\n")
    assert "another attempt" not in term.grade()
    assert term.points() == {"ada": 95}


def test_overrides_are_read_from_every_sheet(term: Term) -> None:
    term.accept("overrides")
    book = openpyxl.Workbook()
    for sheet, student in (book.active, "ada"), (book.create_sheet(), "ben"):
        sheet.append(["student", "lab", "points"])
        sheet.append([student, SLUG, 80])
    book.save("hand.xlsx")
    term.grade(term.download("a.zip", {ADA: notebook(1)}), "--overrides", "hand.xlsx")
    assert term.points() == {"ada": 80, "ben": 80}

    book.create_sheet().append(["ada", NEXT, 5])
    book.save("hand.xlsx")
    assert "sheet 3 names a lab" in term.grade(status=1)


@pytest.mark.parametrize("zone", ["Asia/Singapore", "America/Los_Angeles"])
def test_a_time_zone_that_is_set_later_changes_no_grade(term: Term, zone: str) -> None:
    term.grade(
        resubmit(term),
        term.download("b.zip", {BEN: notebook(100)}, uploaded=ON_TIME),
    )
    term.write("course.toml", f'{SETTINGS}timezone = "{zone}"')

    term.grade()

    assert term.points() == {"ada": 90, "ben": 100}


def test_moodle_takes_every_row_or_the_teacher_is_warned(term: Term) -> None:
    term.table(
        "sheet.csv",
        [
            [
                "ID",
                "Vollständiger Name",
                "ID number",
                "Bewertung",
                "Bestwertung",
                "Zuletzt geändert (Abgabe)",
                "Zuletzt geändert (Bewertung)",
            ],
            [
                "Teilnehmer/in11",
                "Ada Li",
                "ada",
                "",
                "20,00",
                "Donnerstag, 5. November 2026, 10:22",
                "Montag, 26. Oktober 2026, 09:00",
            ],
        ],
    )
    term.write("hand.csv", f"student,lab,adjust\nada,{SLUG},5\n")

    name = term.download(
        "a.zip", {ADA: notebook(100)}, 1, datetime(2026, 11, 5, 10, 22)
    )

    said = term.grade(name, "--overrides", "hand.csv")

    text, records = term.read(f"import/{SLUG}.csv"), {11: datetime(2026, 10, 26, 9)}
    assert moodle_import(text, 20, records) == {}
    assert moodle_import(text, 20, records, tick=True) == {11: 20}
    assert "Allow updating" in said
    assert "gives ada only the maximum" in said
    assert term.points() == {"ada": 105}


@pytest.mark.parametrize("title", ["Lab (7)", "Final Grade (7)"])
def test_canvas_takes_every_row_or_the_teacher_is_warned(
    term: Term, title: str
) -> None:
    term.table(
        "sheet.csv",
        [
            ["Student", "ID", "SIS Login ID", "Section", "Group", title],
            ["Points Possible", "", "", "", "", 100],
            ["Li, Ada", 11, "ada", "A", "Team_1_x", ""],
            ["Li, Ben", 12, "ben", "A", "Team_1_x", ""],
            ["Li, Cem", 13, "cem", "A", "", ""],
        ],
    )
    settings = SETTINGS.replace("ID number", "SIS Login ID")
    term.write("course.toml", f'{settings}labs.{SLUG}.grade_column = "{title}"')
    names = canvas_prefix("Team_1_x", 11, 1), canvas_prefix("Nobody", 13, 2)

    said = term.grade(term.download("a.zip", {it + FILE: notebook(9) for it in names}))

    taken = canvas_import(term.read(f"import/{SLUG}.csv"))
    assert taken == ({} if "Canvas will skip" in said else {"Lab (7)": {11: 9, 12: 9}})
    assert bool(taken) == (title == "Lab (7)")
    assert "'nobody' is not on the roster" in said


@pytest.mark.parametrize("writes", range(7))
def test_an_interrupted_migration_or_write_loses_nothing(
    term: Term, monkeypatch: pytest.MonkeyPatch, writes: int
) -> None:
    for student in ("ben", "cem"):
        result = {
            "student": student,
            "lab": SLUG,
            "content": "0",
            "points": 100,
            "earned": 70,
        }
        term.write(
            f"grades/entries/{student}.{SLUG}.json",
            json.dumps(
                {
                    "record": {"key": "", "result": result},
                    "version": 1,
                    "label": ["", student],
                    "submitted": "2026-11-06T00:30:00+14:00",
                }
            ),
        )
    left, replace = iter(range(writes)), ledger.replace_file

    def interrupted(path: Path, data: bytes) -> None:
        if next(left, None) is None:
            raise SystemExit(137)
        replace(path, data)

    with monkeypatch.context() as patch:
        patch.setattr(ledger, "replace_file", interrupted)
        term.grade(term.download("a.zip", {ADA: notebook(10)}), status=137)
    term.grade("a.zip")

    assert term.points() == {"ada": 10, "ben": 60, "cem": 60}


@pytest.mark.slow
def test_grades_of_the_first_release_are_kept(term: Term) -> None:
    term.accept("no-time")
    stored = Path(__file__).parents[4] / "labs/source/stored-0.1.0/grades/grades.json"
    (term.folder / "grades").mkdir()
    shutil.copy(stored, term.folder / "grades")

    term.grade(term.download("a.zip", {f"ben/{FILE}": notebook(50)}))

    assert (term.points(NEXT), term.points()) == ({"ada": 100}, {"ben": 50})


def totals(term: Term) -> dict[str, str]:
    return {one["student"]: one["total"] for one in term.rows("term.csv")}


def write_old_grades(term: Term) -> None:
    result = {"student": "ada", "lab": SLUG, "points": 100, "earned": 70}
    result["content"] = digest(notebook(70).encode())
    entry = {"record": {"key": "", "result": result}, "label": ["", "ada"]}
    term.write(f"grades/entries/ada.{SLUG}.json", json.dumps(entry))


def test_a_stray_notebook_gets_no_grade_and_fixes_no_pairs(term: Term) -> None:
    term.write("course.toml", f'{SETTINGS}pairs = [["ada", "ben"]]')
    files = dict.fromkeys([ADA, BEN, BEN.replace(SLUG, NEXT)], notebook(1))
    term.grade(term.download("a.zip", files))
    term.grade("a.zip", "--assignment", SLUG)
    term.grade("a.zip", "--lab", NEXT, status=1)
    assert term.points(NEXT) == {}

    term.write("course.toml", SETTINGS)
    term.grade(term.download("b.zip", {ADA.replace(SLUG, NEXT): notebook(9)}))
    assert term.points(NEXT) == {"ada": 9}


@pytest.mark.parametrize(("setting", "rows"), [("names", ""), ("# names", "x,ben")])
@pytest.mark.parametrize(
    ("roster", "owner"), [(SETTINGS, "ada"), ("", "adali_11")], ids=["roster", "none"]
)
def test_removing_names_undoes_them(term: Term, setting, rows, roster, owner) -> None:
    term.write("course.toml", f'{roster}names = "names.csv"')
    term.write("names.csv", "Ada Li_11,ben\n")
    term.grade(term.download("a.zip", {ADA: notebook(90)}))
    assert term.points() == {"ben": 90}

    term.write("course.toml", f'{roster}{setting} = "names.csv"')
    term.write("names.csv", f"name,id\n{rows}")
    assert f"feedback/ben/{SLUG}.html" in term.grade()  # named as removed
    assert term.points() == {owner: 90}


@pytest.mark.parametrize("is_migrated", [False, True])
def test_explain_writes_nothing(term: Term, is_migrated: bool) -> None:
    term.write("course.toml", f'{SETTINGS}labs.{SLUG}.accept = ["no-time"]')

    def files() -> dict[Path, bytes]:
        return {it: it.read_bytes() for it in term.folder.rglob("*") if it.is_file()}

    write_old_grades(term)
    if is_migrated:
        term.grade()
    term.write("if.csv", f"student,lab,adjust\nada,{SLUG},5\n")
    before = files()

    assert "75 of 100" in term.grade("--explain", "ada", "--overrides", "if.csv")
    assert files() == before


def test_options_for_tables_are_remembered(term: Term) -> None:
    term.write("course.toml", "")
    term.write("names.csv", "Ada Li_11,ben\n")
    options = "--roster", "sheet.csv", "--column", "ID number", "--names", "names.csv"
    term.grade(term.download("a.zip", {ADA: notebook(9)}), *options)
    before = term.read(f"import/{SLUG}.csv")

    term.grade()
    assert term.read(f"import/{SLUG}.csv") == before
    assert totals(term) == {"ada": "0", "ben": "9"}

    (term.folder / "sheet.csv").unlink()
    assert "pass --roster FILE" in term.grade(status=1)


@pytest.mark.parametrize(
    ("when", "uploaded", "points"),
    [(LATE, ON_TIME, 90), (AFTER_DOWNLOAD, AFTER_DOWNLOAD, 10)],
    ids=["copy", "upload"],
)
def test_a_known_file_is_newer_only_with_proof(term, when, uploaded, points) -> None:
    term.write("course.toml", SETTINGS.replace("= 10", "= 0"))
    term.grade(term.download("old.zip", {ADA: notebook(10)}))
    resubmit(term)
    term.grade(term.download("new.zip", {ADA: notebook(90)}, 1, LATE))
    term.worksheet("sheet.csv", 11, {"ada": ("", when)})

    term.grade(term.download("c.zip", {ADA: notebook(10)}, 9, uploaded))

    assert term.points() == {"ada": points}


def test_a_stale_worksheet_is_reported(term: Term) -> None:
    term.grade(term.download("old.zip", {ADA: notebook(10)}, uploaded=ON_TIME))
    said = term.grade(term.download("new.zip", {ADA: notebook(100)}, 2, LATE))
    assert "download the worksheet again" in said
    assert term.points() == {"ada": None}

    resubmit(term)
    assert "download the worksheet again" not in term.grade()
    assert term.points() == {"ada": 90}


@pytest.mark.parametrize(("day", "points"), [(1, 100), (3, 70)])
def test_a_migrated_attempt_has_no_file_date(term: Term, day: int, points: int) -> None:
    term.accept("attempt", "no-time")
    write_old_grades(term)
    new = term.download("new.zip", {f"ada/{FILE}": notebook(100)}, 2)
    assert "choose one under [attempts]" in term.grade(new, status=1)
    assert term.points() == {"ada": None}

    term.grade(term.download("old.zip", {f"ada/{FILE}": notebook(70)}, day))
    assert term.points() == {"ada": points}


def test_a_missing_submission_is_zero_only_when_that_is_certain(term: Term) -> None:
    settings = SETTINGS.replace("= 10", "= 0")
    term.write("course.toml", f"{settings}labs.{NEXT}.due = 2026-12-05")
    stranger = f"{moodle_prefix('Bo Other', 13)}/{FILE}"
    term.grade(term.download("a.zip", {ADA: notebook(80), stranger: notebook(60)}))
    assert totals(term) == {"ada": "80", "ben": ""}
    assert "unassigned work" in term.rows("term.csv")[1]["notes"]

    term.write("names.csv", "Bo Other_13,ben\n")
    early = {f"ben/{NEXT}.ipynb": notebook(40)}
    term.grade(term.download("b.zip", early), "--names", "names.csv")
    assert totals(term) == {"ada": "", "ben": "50"}
    assert "may not be due yet" in term.rows("term.csv")[0]["notes"]

    term.grade(term.download("b.zip", early, 7))
    assert totals(term) == {"ada": "40", "ben": "50"}


def test_a_final_grade_applies_while_the_attempt_is_undecided(term: Term) -> None:
    term.download("a.zip", {ADA: notebook(10)})
    term.grade("a.zip", term.download("b.zip", {ADA: notebook(20)}), status=1)
    term.write("hand.csv", f"student,lab,points,adjust\nada,{SLUG},7,\nada,{SLUG},,1")

    term.grade("--overrides", "hand.csv")
    assert f"ada.{SLUG}" not in term.read("report.txt")
    assert "(adjust 1) waits until" in term.grade("--explain", "ada")
    assert term.points() == {"ada": 7}

    sheet_of(term, 7)
    said = term.grade(term.download("c.zip", {ADA: notebook(100)}, 7))
    assert "(points 7) was made for another" in said
    assert term.points() == {"ada": 90}


def test_an_override_for_a_wrong_attempt_is_refused_or_reported(term: Term) -> None:
    def grade(student: str, attempt: str, status: int = 0) -> str:
        row = f"{student},{SLUG},80,{attempt}"
        term.write("hand.csv", f"student,lab,points,attempt\n{row}")
        return term.grade("--overrides", "hand.csv", status=status)

    term.grade(term.download("a.zip", {ADA: notebook(10)}))
    (known,) = ledger.Ledger(term.folder / "grades").attempts

    assert "row 2: the attempt 'al'" in grade("ben", "al", status=1)
    assert "unknown attempt a00000000000" in grade("ada", "a00000000000", status=1)
    assert "not this student's" in grade("ben", known)
    assert term.points() == {"ada": 10, "ben": None}
    term.write("course.toml", f'{SETTINGS}attempts.{known} = "ignore"')
    assert "an attempt that is ignored" in grade("ada", known)
    assert term.points() == {"ada": None}


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("ada_7_31_{}.ipynb", "adalang_7_31_{}.ipynb"),
        ("Ada_7_assignsubmission_file/{}", "Ada Lang_7_assignsubmission_file/{}"),
    ],
)
def test_an_ignored_upload_stays_ignored_under_a_new_label(old, new) -> None:
    def attempt(name: str, content: str = "same") -> Attempt:
        (label,) = labels_of([Path(name.format(SLUG).partition("/")[0])]).values()
        return Attempt(SLUG, content, (Sighting(0.0, "", label),))

    first, renamed = attempt(old), attempt(new)
    others = (
        attempt(new, "other"),
        attempt(new.replace("7_31", "7_32").replace("7_a", "8_a")),
    )
    settings = Settings(attempts={first.id: "ignore"})

    assert ignored_ids([first, renamed, *others], settings) == {first.id, renamed.id}
    assert first.id != renamed.id


def test_an_override_that_is_added_again_binds_anew(term: Term) -> None:
    table = f"student,lab,adjust\nada,{SLUG},5\n"
    term.write("hand.csv", table)
    term.grade(
        term.download("a.zip", {ADA: notebook(10)}, uploaded=ON_TIME),
        "--overrides",
        "hand.csv",
    )
    term.write("hand.csv", "student,lab,adjust\n")
    term.grade(resubmit(term))

    term.write("hand.csv", table)
    term.grade()

    assert term.points() == {"ada": 95}


def sheet_of(term: Term, day: int | None) -> None:
    """Write a worksheet with Ada's upload on a day of December; the 5th is due."""
    settings = SETTINGS.replace("11-05", "12-05")
    term.write("course.toml", f'{settings}labs.{SLUG}.gradebook = "sheet.csv"')
    when = datetime(2026, 12, day) - timedelta(hours=1) if day else None
    term.worksheet("sheet.csv", 11, {"ada": ("", when), "ben": ("", None)})


@pytest.mark.parametrize("rereads", [False, True])
@pytest.mark.slow
def test_every_stale_worksheet_is_reported(term: Term, rereads: bool) -> None:
    sheet_of(term, 3)
    term.grade(term.download("3.zip", {ADA: notebook(100)}, 3))
    for day, points in (7, 90), (8, 80), (9, 70):
        files = {ADA: notebook(100, day)}
        name = term.download(f"{day}.zip", files, day, datetime(2026, 12, day - 1, 23))
        assert "download the worksheet again" in term.grade(name)
        assert term.points() == {"ada": None}

        sheet_of(term, day)
        said = term.grade(*["3.zip", "7.zip", name] * rereads)
        assert "(attempts:" not in said
        assert term.points() == {"ada": points}


def test_a_run_without_downloads_stores_the_time(term: Term) -> None:
    term.accept("attempt")
    sheet_of(term, None)
    term.grade(term.download("a.zip", {ADA: notebook(100)}, 4))
    sheet_of(term, 4)
    term.grade()

    sheet_of(term, 8)
    assert "the worksheet has a later submission" in term.grade()
    assert term.points() == {"ada": 100}
    said = term.grade(term.download("b.zip", {ADA: notebook(100)}, 8))
    assert "(attempts:" not in said
    assert term.points() == {"ada": 100}


@pytest.mark.parametrize(("day", "points"), [(4, 100), (6, None)])
def test_a_time_after_the_files_date_is_reported(term: Term, day, points) -> None:
    term.accept("attempt")
    sheet_of(term, 8)
    files = {ADA: notebook(100), BEN: notebook(1)}
    assert "has a later submission" in term.grade(term.download("a.zip", files, day))
    assert term.points()["ada"] == points

    term.write("hand.csv", f"student,lab,late_days\nada,{SLUG},1\n")
    term.grade("--overrides", "hand.csv")
    assert term.points()["ada"] == 90


def test_a_removed_submission_is_reported(term: Term) -> None:
    term.accept("attempt")
    sheet_of(term, 8)
    said = term.grade(term.download("a.zip", {ADA: notebook(100)}, 8))
    assert "it was removed" not in said

    sheet_of(term, None)
    assert f"ada.{SLUG}: the worksheet lists no submission" in term.grade()
    assert term.points() == {"ada": 80}


def test_a_final_grade_from_before_the_attempt_is_reported(term: Term) -> None:
    term.accept("overrides")
    term.write("hand.csv", f"student,lab,points,attempt\nben,{SLUG},0,\n")
    term.download("a.zip", {ADA: notebook(9)})
    assert "entered before" not in term.grade("a.zip", "--overrides", "hand.csv")

    term.grade(term.download("b.zip", {BEN: notebook(100)}))
    (attempt,) = re.findall(r"entered before.* to (\w+)", term.read("report.txt"))
    assert term.points() == {"ada": 9, "ben": 0}

    term.write("hand.csv", f"student,lab,points,attempt\nben,{SLUG},0,{attempt}\n")
    assert "entered before" not in term.grade()


def test_a_replaced_override_is_not_offered_for_the_new_attempt(term: Term) -> None:
    term.grade(term.download("old.zip", {ADA: notebook(10)}, uploaded=ON_TIME))
    table = f"student,lab,points,attempt\nada,{SLUG},60,\n"
    term.write("hand.csv", table)
    term.grade("--overrides", "hand.csv")
    (attempt,) = re.findall(r"set its attempt to (\w+)", term.grade(resubmit(term)))

    term.write("hand.csv", f"{table}ada,{SLUG},70,{attempt}\n")
    said = term.grade()
    assert "another row sets the same value" in said
    assert "set its attempt" not in said
    assert term.points() == {"ada": 70}


def test_a_formula_without_a_value_is_refused(term: Term) -> None:
    book = openpyxl.Workbook()
    book.active.append(["student", "lab", "notes", "adjust"])
    book.active.append(["ada", SLUG, "=1+1", 5])
    book.save("hand.xlsx")
    term.grade(term.download("a.zip", {ADA: notebook(1)}), "--overrides", "hand.xlsx")

    book.active["D2"] = "=2+3"
    book.save("hand.xlsx")
    assert "cell D2: its formula has no stored value" in term.grade(status=1)
    assert term.points() == {"ada": 6}


@pytest.mark.parametrize(
    ("properties", "status"),
    [(b'<calcPr fullCalcOnLoad="1"/>', 1), (b"", 1), (b'<calcPr calcId="1"/>', 0)],
)
def test_a_formula_with_a_placeholder_is_refused(term, properties, status) -> None:
    book = openpyxl.Workbook()
    book.active.append(["student", "lab", "points"])
    book.active.append(["ada", SLUG, "=2-2"])
    book.save("empty.xlsx")
    with zipfile.ZipFile("empty.xlsx") as old, zipfile.ZipFile("hand.xlsx", "w") as new:
        for name in old.namelist():
            data = re.sub(rb"<v ?/>|<v></v>", b"<v>0</v>", old.read(name))
            new.writestr(name, re.sub(rb"<calcPr.*?>", properties, data))
    term.grade(term.download("a.zip", {ADA: notebook(9)}))

    assert (
        "cell C2" in term.grade("--overrides", "hand.xlsx", status=status)
    ) == status
    assert term.points() == {"ada": 9 * status}


@pytest.mark.parametrize(
    ("days", "points"),
    [((None, 8, None), 30), ((None, 4, 9), 50), ((4, 8, None), None), ((4, 8), None)],
)
def test_times_are_kept_while_the_attempt_is_undecided(term, days, points) -> None:
    sheet_of(term, days[0])
    term.grade(term.download("a.zip", {ADA: notebook(50)}, 8, NO_DATE))
    (marked,) = ledger.Ledger(Path("grades")).attempts
    term.write(f"mailed/ada/{FILE}", notebook(9))
    os.utime(f"mailed/ada/{FILE}", (0, 0))  # without a date
    term.grade("mailed", status=1)
    for day in days[1:-1]:
        sheet_of(term, day)
        term.grade()

    sheet_of(term, days[-1])
    choice = f'attempts.{marked} = "counts"'
    term.write("course.toml", f"{choice}\n{Path('course.toml').read_text()}")

    assert ("enter late_days" in term.grade()) == (points is None)
    assert term.points() == {"ada": points}


@pytest.mark.parametrize("stray", [notebook(10), notebook(99)], ids=["known", "new"])
@pytest.mark.parametrize("order", [("ab",), ("a", "b"), ("b", "a")])
def test_a_moodle_groups_upload_to_another_lab_is_left_out(term, stray, order) -> None:
    sheets = "".join(f'labs.{it}.gradebook = "{it}.csv"\n' for it in (SLUG, NEXT))
    term.write("course.toml", SETTINGS + sheets)
    students = "ada", "ben", "cem", "dia", "eli"
    for name, groups, when in [
        ("sheet", "RRBGY", None), (SLUG, "RRBGY", ON_TIME), (NEXT, "RBRGY", LATE)
    ]:  # fmt: skip
        rows = {it: (one, when) for it, one in zip(students, groups, strict=True)}
        term.worksheet(f"{name}.csv", 11, rows)
    red, *others = (moodle_prefix(it, 11 + n) for n, it in enumerate("RBGY"))
    term.download("a.zip", {f"{red}/{FILE}": notebook(10)}, uploaded=ON_TIME)
    files = {f"{it}/{NEXT}.ipynb": notebook(7) for it in others}
    term.download("b.zip", files | {f"{red}/{FILE}": stray}, 9)

    for batch in order:
        term.grade(*(f"{it}.zip" for it in batch), status=None)
    said = term.grade("b.zip", "--assignment", NEXT)

    assert "left out" in said
    assert term.points() == {"ada": 10, "ben": 10}
    assert term.points(NEXT) == {"ben": 7, "dia": 7, "eli": 7}


def test_a_stray_notebook_fixes_no_team(term: Term) -> None:
    term.accept("attempt", "teams")
    rows = {"ada": ("R", ON_TIME), "ben": ("R", ON_TIME), "cem": ("B", ON_TIME)}
    term.worksheet("sheet.csv", 11, rows)
    red, blue = moodle_prefix("R", 1), moodle_prefix("B", 2)
    files = f"{red}/{FILE}", f"{blue}/{FILE}", f"{red}/{NEXT}.ipynb"
    download = term.download("a.zip", dict.fromkeys(files, notebook(1)))
    term.grade(download, "--assignment", SLUG)

    term.worksheet("sheet.csv", 21, rows | {"ben": rows["cem"], "cem": rows["ben"]})
    said = term.grade(term.download("b.zip", {files[2]: notebook(9)}, 9))

    assert term.points(NEXT) == {"ada": 9, "cem": 9}
    assert f"{NEXT}, 2 students: the teams are the roster's groups" in said

    sheets = "".join(f'labs.{it}.gradebook = "sheet.csv"\n' for it in (SLUG, NEXT))
    term.write("course.toml", SETTINGS + sheets)
    assert "the roster's groups" not in term.grade()


@pytest.mark.parametrize("runs_before", range(3))
def test_an_override_that_depends_on_earlier_runs_is_reported(term, runs_before):
    term.write("hand.csv", f"student,lab,points\nada,{SLUG},60\n")
    for run in range(2):
        name = (
            resubmit(term)
            if run
            else term.download("a.zip", {ADA: notebook(10)}, uploaded=ON_TIME)
        )
        term.grade(name, *["--overrides", "hand.csv"] * (run >= runs_before))

    said = term.grade("--overrides", "hand.csv")
    assert term.points() == {"ada": 60 if runs_before == 2 else 90}

    (attempt,) = re.findall(r"the override \(points 60\).* (a[0-9a-f]{11})", said)
    term.write("hand.csv", f"student,lab,points,attempt\nada,{SLUG},60,{attempt}\n")
    assert "the override" not in term.grade()
    assert term.points() == {"ada": 60}


def test_a_percentage_is_not_read_as_points(term: Term) -> None:
    book = openpyxl.Workbook()
    book.active.append(["student", "lab", "points"])
    book.active.append(["ada", SLUG, 0.8])
    book.active["C2"].number_format = "0%"
    book.save("hand.xlsx")
    download = term.download("a.zip", {ADA: notebook(9)})
    assert "not '80%'" in term.grade(download, "--overrides", "hand.xlsx", status=1)


def test_a_worksheets_columns_may_have_any_order(term: Term) -> None:
    download = resubmit(term)
    rows = [*csv.reader(Path("sheet.csv").read_text().splitlines())]
    term.table("sheet.csv", [row[::-1] for row in rows])
    term.grade(download)
    assert term.points() == {"ada": 90}
    (row,) = term.rows(f"import/{SLUG}.csv")
    assert (row["Identifier"], float(row["Grade"])) == ("Participant 11", 90)


def test_personal_is_remembered(course: Term, monkeypatch: pytest.MonkeyPatch) -> None:
    course.grade(upload(course, "ada/", 50), "--personal")
    assert "1 unchanged" in course.grade("50.zip")

    (path,) = course.folder.glob("grades/ledger/results/*/*.json")
    why = (  # as existing ledgers have it
        "it is the personal notebook of ada: grade it with --personal and the secret "
        "of its release"
    )
    path.write_text(path.read_text().replace('refused": "', f'refused": "{why}'))
    monkeypatch.setattr(Batch, "_cached_outcome", lambda *_: None)
    course.grade()
    assert (course.points(), course.runs) == ({"ada": 50}, 2)


def test_remarks_survive_a_move_of_the_class_folder(tmp_path, monkeypatch) -> None:
    (tmp_path / "old").mkdir()
    course = Term(tmp_path / "old", monkeypatch)
    files = {f"{blackboard(day=3)}{SLUG}.ipynb": notebook(80)}
    course.grade(
        course.download("a.zip", files | {f"{blackboard()}work.rar": ""}), status=1
    )
    monkeypatch.chdir(tmp_path)
    course.folder = course.folder.rename(tmp_path / "new")
    monkeypatch.chdir(course.folder)

    assert "work.rar: not a notebook" in course.grade()
    said = course.grade(course.download("a.zip", files))
    assert "work.rar: not a notebook" not in said


def test_ignores_macos_metadata_in_a_copied_ledger(course: Term) -> None:
    course.grade(upload(course, blackboard(), 80))
    for path in [*course.folder.glob("grades/ledger/*/*.*")]:
        path.with_name(f"._{path.name}").write_bytes(b"\0\5\26\7")
    assert "._" not in course.grade()
    assert course.points() == {"ada": 80}


def submit_in_a_code_page(term):
    path = term.folder / f"mail/ada/{LABS[0]}.ipynb"
    path.parent.mkdir(parents=True)
    path.write_bytes(notebook(80, "SALT").replace("SALT", "Zoë").encode("cp1252"))
    return path


def test_a_new_notebook_in_a_code_page_is_refused(term):
    submit_in_a_code_page(term)

    for _ in range(2):  # the second time, the ledger holds it
        assert "not a notebook in UTF-8" in term.grade("mail", status=1)
        assert (term.points(), term.runs) == ({"ada": None}, 0)


def test_a_graded_notebook_in_a_code_page_is_graded_again_as_it_was_read(term):
    term.accept("no-time")
    path = submit_in_a_code_page(term)
    with pytest.MonkeyPatch.context() as patch:  # 1.2.4 accepted it
        patch.setattr(notebooks, "is_unicode", lambda _: True)
        term.grade("mail")

    term.grade("mail", "--fresh")

    assert (term.points(), term.runs) == ({"ada": 80}, 2)
    assert notebooks.notebook(path.read_bytes()).metadata.salt == "Zoë"
