"""A grade is withheld if its time is uncertain, and partners share their dates."""

import json
import os
import re
import shutil
import time
import zipfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from p2pkit.classroom.lab_files import Course
from p2pkit.core import LabError
from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import LABS, Term, ids, mark, notebook
from tests.classroom.grading.uploads import DUE, PENALTY, ROSTER, upload

SLUG = LABS[0]
SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-12-07
gradebook = "sheet.csv"
"""
PAIR = 'pairs = [["ada", "ben"]]\n'
NUMBERS = {"ada": 11, "ben": 12, "cem": 13}


@pytest.fixture
def term(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Term:
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    return term


def worksheet(term: Term, group: str = "", **days: int) -> None:
    times = {it: datetime(2026, 12, day) for it, day in days.items()}
    rows = {it: (group * (it != "cem"), times.get(it)) for it in NUMBERS}
    term.worksheet("sheet.csv", 11, rows)


def download(term: Term, student: str, points: int, day: int, uploaded: int = 0) -> str:
    prefix = moodle_prefix(f"{student.title()} Li", NUMBERS[student])
    files = {f"{prefix}/{SLUG}.ipynb": notebook(points)}
    at = datetime(2026, 12, uploaded or day)
    return term.download(f"{student}{day}.zip", files, day, at)


def repacked(term: Term, day: int) -> str:
    """Write a zip of Ada's and Cem's work in which both have the date of packing."""
    folders = moodle_prefix("Ada Li", 11), moodle_prefix("Cem Li", 13)
    files = {f"{folder}/{SLUG}.ipynb": notebook(100) for folder in folders}
    return term.download("repacked.zip", files, day)


@pytest.mark.parametrize("file_day", [8, 9])
def test_a_renewed_worksheet_withholds_until_late_days(term: Term, file_day) -> None:
    worksheet(term, ada=4, cem=4)
    term.grade(repacked(term, file_day))
    worksheet(term, ada=8, cem=4)
    assert "enter late_days" in term.grade()

    worksheet(term, ada=4, cem=4)
    mark(term, {ids(term)[0]: "counts"})
    assert term.points() == {"ada": None, "cem": 100}

    term.write("hand.csv", f"student,lab,late_days\nada,{SLUG},1\n")
    term.grade("--overrides", "hand.csv")
    assert term.points() == {"ada": 90, "cem": 100}


@pytest.mark.parametrize(
    ("day", "status", "points"),
    [
        (5, "Submitted for grading", 100),
        (5, "Submitted for grading - 40 secs late", 90),
        (5, "Zur Bewertung abgegeben - 40 Sekunden zu spät", 90),
        (6, "Submitted for grading - 1 day late", None),
    ],
)
def test_moodles_status_gives_the_seconds(course: Term, day, status, points) -> None:
    due = DUE.replace("2026-11-05", "2026-11-05T12:00:00")
    course.write("course.toml", f'{ROSTER}{due}column = "id"\n')
    headings = ["Identifier", "name", "id", "Status", "Last modified (submission)"]
    row = ["Participant 7", "Ada L", "ada", status, f"{day} November 2026, 12:00 PM"]
    course.table("r.csv", [headings, row])

    at = datetime(2026, 11, day, 12, 0, 40 if "40" in status else 0)
    course.grade(upload(course, "Ada L_7_assignsubmission_file/", 100, at))

    assert course.points() == {"ada": points}


def test_two_times_with_one_penalty_give_a_grade(term: Term) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 100, 8, uploaded=4))
    worksheet(term, ada=6)
    term.grade()
    assert term.points() == {"ada": 100}


@pytest.mark.slow
def test_a_second_return_to_a_file_is_not_on_time(term: Term) -> None:
    for points, day in (50, 2), (100, 4), (50, 6), (100, 8):
        worksheet(term, ada=day)
        said = term.grade(download(term, "ada", points, day + 1, uploaded=day))
        assert "(attempts:" not in said
    assert term.points() == {"ada": 90}


@pytest.mark.slow
def test_a_marked_attempt_does_not_keep_its_predecessors_time(term: Term) -> None:
    worksheet(term, ada=9)
    term.grade(download(term, "ada", 50, 9))
    term.grade(download(term, "ada", 100, 11))

    said = mark(term, {ids(term)[0]: "ignore"})
    assert "download the worksheet again" in " ".join(said.split())
    (newest, _) = ids(term)
    assert "withheld" in mark(term, {newest: "counts"})
    assert term.points() == {"ada": None}
    explanation = term.grade("--explain", "ada")
    assert re.search(r"and 2026-12-11 00:05 .+: it counts", explanation)

    worksheet(term, ada=11)
    term.grade()
    assert term.points() == {"ada": 60}


@pytest.mark.parametrize(
    ("minutes", "points"), [(-5, 100), (0.1, 100), (3, None), (61, None)]
)
def test_a_repacked_zip_needs_a_later_worksheet(term, minutes, points) -> None:
    worksheet(term, ada=4, cem=4)
    saved_s = datetime(2026, 12, 9).timestamp() - 60 * minutes
    os.utime("sheet.csv", (saved_s, saved_s))
    name = repacked(term, 9)
    os.utime(name, (datetime(2026, 12, 9).timestamp(),) * 2)
    said = term.grade(name)
    assert term.points() == {"ada": points, "cem": points}
    assert ("the worksheet again" in " ".join(said.split())) == (not points)

    worksheet(term, ada=4, cem=4)
    term.grade()
    assert term.points() == {"ada": 100, "cem": 100}


@pytest.mark.slow
@pytest.mark.parametrize("minute", [1, 4])
def test_an_upload_after_the_download_is_not_its_file(term, minute) -> None:
    term.accept("attempt")
    term.worksheet("sheet.csv", 11, {"ada": ("", datetime(2026, 12, 8, 0, minute))})
    name = download(term, "ada", 100, 8)
    os.utime(name, (datetime(2026, 12, 8, tzinfo=UTC).timestamp(),) * 2)
    settings = SETTINGS.replace("12-07", "12-08T00:00:00")  # the download is on time
    zones = 'timezone = "UTC"\nserver_timezone = "UTC"\n'
    term.write("course.toml", zones + settings)
    assert "grade a new download" in " ".join(term.grade(name).split())
    assert term.points() == {"ada": 100}


@pytest.mark.parametrize("stated", ["2026-12-06T00:00", "2026-12-09T00:00"])
def test_a_late_copy_withholds_until_its_time_is_stated(term: Term, stated) -> None:
    worksheet(term, ada=8)
    name = download(term, "ada", 100, 6)
    os.utime(name, (datetime(2026, 12, 9).timestamp(),) * 2)
    assert "set server_timezone" in term.grade(name)
    assert term.points() == {"ada": None}

    term.grade(name, "--downloaded", stated)
    said = " ".join(term.grade(name).split())
    is_copy = "12-06" in stated
    assert ("grade a new download" in said) == is_copy
    assert term.points() == {"ada": None if is_copy else 90}


@pytest.mark.parametrize("copy_day", [3, 6])
def test_a_copy_keeps_its_place_among_the_downloads(term, copy_day) -> None:
    draft = download(term, "ada", 50, 2)
    os.utime(draft, (datetime(2026, 12, copy_day).timestamp(),) * 2)
    worksheet(term, ada=9)  # the punctual file, uploaded again
    later = download(term, "ada", 100, 4), download(term, "ada", 100, 10, uploaded=9)

    term.grade(draft, *later)
    assert term.points() == {"ada": 100}


@pytest.mark.slow
def test_a_file_that_is_uploaded_again_asks_for_no_download(term: Term) -> None:
    for day in 4, 6:
        worksheet(term, ada=day - 1)
        name = download(term, "ada", 100, day)
        os.utime(name, (datetime(2026, 12, day).timestamp(),) * 2)
        assert "later submission" not in " ".join(term.grade(name).split())
    assert term.points() == {"ada": 100}


@pytest.mark.slow
@pytest.mark.parametrize(("day", "points"), [(6, 100), (8, None), (12, None)])
def test_a_partners_file_date_is_only_a_bound(term: Term, day, points) -> None:
    term.accept("attempt")
    term.write("course.toml", SETTINGS + PAIR)
    worksheet(term, ben=10)
    term.grade(download(term, "ada", 100, day), download(term, "ben", 100, 10))
    assert term.points() == {"ada": points, "ben": points}


def test_undecided_times_of_an_earlier_release_are_evidence(term: Term) -> None:
    worksheet(term, ada=4, cem=4)
    assert "withheld" not in term.grade(repacked(term, 9))
    index = json.loads(term.read("ledger/index.json"))
    index["undecided_times"] = {ids(term)[0]: ["2026-12-08 12:00"]}
    term.write("grades/ledger/index.json", json.dumps(index))
    assert "withheld" in term.grade()


@pytest.mark.slow
@pytest.mark.parametrize(("other_day", "points"), [(2, 100), (6, 80), (11, 100)])
def test_a_mark_keeps_the_time_of_a_partner(term: Term, other_day, points) -> None:
    term.write("course.toml", SETTINGS + PAIR)
    uploads, days = [(4, "ada", 100), (9, "ben", 100), (other_day, "ada", 50)], {}
    for day, student, earned in sorted(uploads):
        days[student] = day
        worksheet(term, **days)
        term.grade(download(term, student, earned, day))
    assert term.points()["ben"] == points

    for attempt in ids(term):
        for word in "counts", "ignore":
            mark(term, {attempt: word})
            assert term.points()["ben"] == points


@pytest.mark.parametrize(("pairs", "group"), [(PAIR, ""), ("", "G")])
def test_a_missing_submission_has_its_teams_date(term: Term, pairs, group) -> None:
    term.write("course.toml", f"{SETTINGS}{pairs}extensions.ben = 2026-12-20")
    worksheet(term, group, cem=8)
    term.grade(download(term, "cem", 100, 8))
    assert [one["total"] for one in term.rows("term.csv")] == ["", "", "90"]


def test_a_lab_that_left_the_course_names_the_ledger(term: Term, monkeypatch) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 100, 4))
    shutil.rmtree(term.folder / "labs/source" / SLUG)
    term.write("course.toml", SETTINGS.partition("[")[0])
    monkeypatch.setattr(Course, "lab", no_lab)

    said = " ".join(term.grade(status=1).split())
    assert f"ledger has attempts at {SLUG}" in said
    assert "put the lab back" in said


def no_lab(_course: object, slug: str) -> None:
    reason = f"there is no lab {slug!r}"
    raise LabError(reason)


def test_a_damaged_file_needs_a_decision(term: Term) -> None:
    worksheet(term, ada=4)
    term.grade(download(term, "ada", 71, 5))
    damaged = Path(download(term, "ada", 71, 6))
    damaged.write_bytes(damaged.read_bytes().replace(b'"points": 71', b'"points": 17'))

    assert "Bad CRC" in " ".join(term.grade(str(damaged), status=1).split())
    assert term.points() == {"ada": None}

    term.grade(download(term, "ada", 71, 7))
    assert term.points() == {"ada": 71}


def test_damaged_lzma_data_costs_only_its_own_file(term: Term) -> None:
    worksheet(term, ada=4)
    path = Path("ben.zip")
    with zipfile.ZipFile(path, "w", zipfile.ZIP_LZMA) as archive:
        archive.writestr(f"{SLUG}.ipynb", notebook(90))
    data = path.read_bytes()
    path.write_bytes(data[:54] + b"\xff" * 16 + data[70:])
    term.grade(download(term, "ada", 71, 5), str(path))

    assert "it cannot be unpacked" in term.read("report.txt")
    assert term.points() == {"ada": 71, "ben": None}


@pytest.mark.parametrize("gradebook", ["gradebook", "# gradebook"])
def test_work_that_only_the_worksheet_lists_is_no_zero(term: Term, gradebook) -> None:
    def totals() -> list[str]:
        return [row["total"] for row in term.rows("term.csv")]

    term.write("course.toml", SETTINGS.replace("gradebook", gradebook))
    worksheet(term, ada=8, ben=5)
    term.grade(download(term, "ada", 81, 9, uploaded=8))
    assert f"ben.{SLUG}: the platform has a submission" in term.read("report.txt")
    assert totals() == ["71", "", "0"]

    term.write("hand.csv", f"student,lab,points\nben,{SLUG},0\n")
    term.grade("--overrides", "hand.csv")
    assert "the platform has" not in term.read("report.txt")
    assert totals() == ["71", "0", "0"]


def test_reports_a_partners_upload_that_no_download_has(term: Term) -> None:
    term.write("course.toml", SETTINGS + PAIR)
    worksheet(term, ada=4, ben=6)
    term.grade(download(term, "ada", 71, 5, uploaded=4))
    assert f"ben.{SLUG}: the platform has a submission" in term.read("report.txt")

    term.grade(download(term, "ben", 95, 7, uploaded=6))
    assert "the platform has" not in term.read("report.txt")
    assert term.points() == {"ada": 71, "ben": 95}


def test_zip_dates_ignore_the_computers_zone(course: Term) -> None:
    course.accept("attempt")
    try:
        for zone, day in ("WEST+12", 1), ("EAST-14", 2):
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("TZ", zone)
                time.tzset()
                files = {f"ada/{SLUG}.ipynb": notebook(day)}
                course.grade(course.download(f"{day}.zip", files, day))
    finally:
        time.tzset()
    assert course.points() == {"ada": 2}


@pytest.mark.parametrize("when", ["0001-01-01 00:00:00", "9999-12-31 23:59:59 Z"])
def test_a_placeholder_date_gives_no_time(course: Term, when: str) -> None:
    course.accept("no-time")
    course.write("course.toml", f'{ROSTER}{PENALTY}timezone = "Europe/Berlin"\n')
    text = f"submission_1:\n  :submitters:\n  - :sid: ada\n  :created_at: {when}\n"
    files = {f"submission_1/{SLUG}.ipynb": notebook(50)}
    course.grade(course.download("all.zip", files | {"submission_metadata.yml": text}))
    assert course.points() == {"ada": 50}
    assert f"ada.{SLUG}: the work has no submission time" in course.read("report.txt")


@pytest.mark.parametrize(
    ("half", "hour"), [("p. m.", 22), ("p.\xa0m", 22), ("P.M.", 22), ("a. m.", 10)]
)
def test_reads_a_dotted_half_of_the_day(course: Term, half: str, hour: int) -> None:
    course.grade(upload(course, f"1-55 - Ada L - 6 de nov. de 2026 1022 {half}/", 50))
    assert f"at 2026-11-06 {hour}:22" in course.grade("--explain", "ada")


def test_quotes_a_worksheet_time_until_it_is_readable(course: Term) -> None:
    course.write("course.toml", f'{ROSTER}{DUE}column = "id"\n')
    sheet = "Identifier,name,id,Last modified (submission)\nParticipant 7,Ada L,ada,"
    course.write("r.csv", f"{sheet}11/5/26 21:00")
    at = datetime(2026, 11, 5, 21)
    said = course.grade(upload(course, "Ada L_7_assignsubmission_file/", 50, at))
    assert "'11/5/26 21:00' has an unknown or ambiguous format" in said
    course.write("r.csv", f"{sheet}2026-11-05 21:00")
    assert "ambiguous" not in course.grade()
    assert course.points() == {"ada": 50}
