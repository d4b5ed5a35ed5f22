"""Times from Moodle's own files: its zip dates each file by the upload."""

import os
import shutil
import zipfile
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import ENGLISH, Term, notebook
from tests.classroom.grading.uploads import SLUG, decisions

ZONE = ZoneInfo("America/New_York")
SETTINGS = f"""\
roster = "sheet.csv"
column = "ID number"
timezone = "{ZONE}"
overrides = "hand.csv"
late.percent_per_day = 10
[labs.{SLUG}]
due = 2026-11-05T23:59:00
"""
STUDENTS = "ada", "ben", "cem"
SUBMITTED = "Submitted for grading"


@pytest.fixture
def term(tmp_path, monkeypatch):
    term = Term(tmp_path, monkeypatch)
    term.write("course.toml", SETTINGS)
    term.write("hand.csv", "student,lab,late_days\n")
    return term


def at(text):
    """Return a time in November, written as day, hour and minute."""
    return datetime.fromisoformat(f"2026-11-{text}").replace(tzinfo=ZONE)


def saved(name, when):
    os.utime(name, (at(when).timestamp(),) * 2)
    return name


def worksheet(term, **listed):
    """Write each student's time, with her status after a comma unless it is plain."""
    rows = [["Identifier", "Full name", "ID number", "Status", "Grade"]]
    rows[0] += ["Maximum grade", "Last modified (submission)", "Last modified (grade)"]
    for number, student in enumerate(STUDENTS):
        text, _, status = listed.get(student, ", No submission").partition(", ")
        when = f"{at(text):{ENGLISH}}" if text else "-"
        who = f"Participant {number}", f"{student} Li", student
        rows.append([*who, status or SUBMITTED, "", "100", when, "-"])
    term.table("sheet.csv", rows)


def download(server=ZONE, **uploads):
    with zipfile.ZipFile("lab.zip", "w") as archive:
        for student, text in uploads.items():
            folder = moodle_prefix(f"{student} Li", STUDENTS.index(student))
            date = at(text).astimezone(server).timetuple()[:6]
            entry = zipfile.ZipInfo(f"{folder}/{SLUG}.ipynb", date)
            archive.writestr(entry, notebook(90, text))
    return saved("lab.zip", "20 09:00")


@pytest.mark.parametrize("server", ["UTC", "Asia/Kolkata", "America/Los_Angeles"])
@pytest.mark.parametrize("zip_saved", ["06 00:05", "06 09:00", "28 09:00"])
def test_a_file_does_not_get_a_later_uploads_penalty(term, server, zip_saved):
    uploads = {"ben": "05 23:59:20", "cem": "05 10:00"}
    name = download(ZoneInfo(server), ada="05 23:50", **uploads)
    worksheet(term, ada="06 01:20", **uploads)
    term.grade(saved(name, zip_saved))
    assert term.points() == {"ada": None, "ben": 80, "cem": 90}


@pytest.mark.parametrize("sheet_saved", ["05 12:00", "28 09:00"])
def test_an_old_worksheet_is_noticed_whatever_its_date(term, sheet_saved):
    worksheet(term, ada="04 10:00", ben="04 11:00")
    saved("sheet.csv", sheet_saved)
    term.grade(download(ada="07 10:00", ben="04 11:00"))
    assert term.points() == {"ada": None, "ben": 90}
    (line,) = decisions(term)
    assert "download the worksheet again" in line

    worksheet(term, ada="07 10:00", ben="04 11:00")
    term.grade()
    assert term.points() == {"ada": 70, "ben": 90}


@pytest.mark.parametrize("zip_saved", ["07 10:01", "28 09:00"])
@pytest.mark.parametrize("sheet_saved", ["05 12:00", "07 10:02", "28 09:00"])
def test_a_single_submission_has_its_uploads_date(term, zip_saved, sheet_saved):
    worksheet(term, ada="04 10:00")
    saved("sheet.csv", sheet_saved)
    term.grade(saved(download(ada="07 10:00"), zip_saved))
    assert term.points() == {"ada": None}

    worksheet(term, ada="07 10:00")
    saved("sheet.csv", sheet_saved)
    term.grade()
    assert term.points() == {"ada": 70}


@pytest.mark.parametrize("sheet_saved", ["01 09:00", "28 09:00"])
def test_a_removed_submission_is_asked_about(term, sheet_saved):
    uploads = {"ada": "05 10:00", "ben": "05 11:00"}
    worksheet(term, **uploads)
    term.grade(download(**uploads))
    worksheet(term, ben="05 11:00")
    saved("sheet.csv", sheet_saved)
    term.grade()
    assert term.points() == {"ada": None, "ben": 90}
    assert "if it was removed" in decisions(term)[0]


@pytest.mark.parametrize(
    ("click", "other", "points"),
    [("05 23:00", "05 10:00", 90), ("06 09:00", "06 10:00", 80)],
)
def test_a_click_on_submit_gives_the_time(term, click, other, points):
    worksheet(term, ada=click, ben=other)
    term.grade(download(ada="05 20:00", ben=other))
    assert term.points()["ada"] == points
    assert not decisions(term)


@pytest.mark.parametrize("step", ["late_days", "--downloaded"])
def test_a_late_click_after_the_newest_upload_is_asked_about(term, step):
    worksheet(term, ada="06 09:00", ben="05 10:00")
    term.grade(name := download(ada="05 20:00", ben="05 10:00"))
    (line,) = decisions(term)
    assert "click on Submit" in line
    assert "enter late_days" in line

    if step == "late_days":
        term.write("hand.csv", f"student,lab,late_days\nada,{SLUG},1\n")
        term.grade()
    else:
        term.grade(name, step, "2026-11-20T09:00")
    assert term.points() == {"ada": 80, "ben": 90}
    assert not decisions(term)


@pytest.mark.parametrize("others", [[], ["first.zip"]])
def test_a_new_download_with_the_same_files_settles_a_later_click(term, others):
    uploads = {"ada": "03 20:00", "ben": "03 10:00"}
    worksheet(term, ada="05 09:00", ben="03 10:00")
    term.grade(saved(download(**uploads), "04 09:00"))
    assert "grade a new download" in decisions(term)[0]
    shutil.move("lab.zip", "first.zip")
    term.grade(download(**uploads), *others)
    assert term.points() == {"ada": 90, "ben": 90}


def test_a_change_of_the_clocks_is_settled_by_the_servers_zone(term):
    term.write(
        "course.toml", settings := SETTINGS.replace("11-05T23:59", "11-01T12:00")
    )
    uploads = {"ada": "01 00:10", "ben": "01 00:20", "cem": "01 11:30"}
    worksheet(term, **uploads)
    term.grade(download(ZoneInfo("Pacific/Honolulu"), **uploads))
    (line,) = decisions(term)
    assert "server_timezone" in line

    term.write("course.toml", f'server_timezone = "Pacific/Honolulu"\n{settings}')
    term.grade()
    assert term.points() == dict.fromkeys(STUDENTS, 90)


def test_a_resubmission_under_a_new_name_is_the_later_one(term):
    worksheet(term, ada="04 10:00", ben="04 11:00")
    term.grade(download(ada="04 10:00", ben="04 11:00"))
    worksheet(term, ada="07 10:00", ben="04 11:00")
    term.write("sheet.csv", term.read("sheet.csv", ".").replace("ada Li", "ada Wu"))
    files = {f"{moodle_prefix('ada Wu', 0)}/{SLUG}.ipynb": notebook(100)}
    term.grade(term.download("new.zip", files, uploaded=at("07 10:00")))
    assert term.points() == {"ada": 80, "ben": 90}


def test_an_unknown_zone_is_asked_for_once(term):
    worksheet(term, ada="05 22:30", ben="05 23:45")
    term.grade(download(ZoneInfo("Asia/Tokyo"), ada="05 22:28", ben="05 22:00"))
    (line,) = decisions(term)
    assert "by +14 hours; set server_timezone" in line

    term.write("course.toml", f'server_timezone = "Asia/Tokyo"\n{SETTINGS}')
    term.grade()
    assert term.points() == {"ada": 90, "ben": 90}


def test_a_zone_that_the_class_refutes_is_asked_for(term):
    term.write("course.toml", f'server_timezone = "America/Los_Angeles"\n{SETTINGS}')
    uploads = {"ada": "05 22:30", "ben": "05 23:00"}
    worksheet(term, **uploads)
    term.grade(download(ZoneInfo("UTC"), **uploads))
    (line,) = decisions(term)
    assert "by +5 hours; set server_timezone" in line


@pytest.mark.parametrize("status", ["Reopened - 3 days late", "Draft (not submitted)"])
def test_a_reopened_attempt_without_a_new_file_keeps_its_grade(term, status):
    uploads = {"ada": "05 10:00", "ben": "05 11:00"}
    worksheet(term, **uploads)
    term.grade(download(**uploads))
    worksheet(term, ada=f"09 10:00, {status}", ben="05 11:00")
    term.grade(download(ben="05 11:00"))
    assert term.points() == {"ada": 90, "ben": 90}
    assert not decisions(term)


def test_work_that_was_reopened_before_any_download_is_no_zero(term):
    worksheet(term, ada="09 10:00, Reopened", ben="06 11:00")
    term.grade(download(ben="06 11:00"))
    (line,) = decisions(term)
    assert "it was reopened" in line
    assert [row["total"] for row in term.rows("term.csv")] == ["", "80", "0"]


@pytest.mark.parametrize(
    ("status", "extension", "total"),
    [
        ("", "05", ""),
        (" - Assignment is overdue by: 40 secs -  - ", "05T23:59:00", "0"),
        (" - Assignment is overdue by: 2 days 13 hours -  - ", "07", "0"),
        (" - Assignment is overdue by: 2 days 13 hours -  - ", "09", ""),
        (" - Abgabeende überschritten seit: 2 Tage 13 Stunden", "07", "0"),
    ],
)
def test_overdue_work_is_a_zero_in_a_punctual_class(term, status, extension, total):
    term.write("course.toml", f"{SETTINGS}extensions.cem = 2026-11-{extension}")
    uploads = {"ada": "05 10:00", "ben": "05 11:00"}
    worksheet(term, cem=f", No submission{status}", **uploads)
    term.grade(download(**uploads))
    assert [row["total"] for row in term.rows("term.csv")] == ["90", "90", total]


@pytest.mark.parametrize("keeps_dates", [True, False])
def test_an_unpacked_zip_gives_the_same_grades(term, keeps_dates):
    uploads = {"ada": "05 10:00", "ben": "07 11:00"}
    shutil.unpack_archive(download(**uploads), "unpacked")
    files = sorted(term.folder.glob("unpacked/*/*"))
    for path, text in zip(files, uploads.values(), strict=True):
        date = at(text).replace(tzinfo=None) if keeps_dates else at("20 09:00")
        os.utime(path, (date.timestamp(),) * 2)
    worksheet(term, **uploads)
    saved("sheet.csv", "20 09:01")
    term.grade(saved("unpacked", "20 09:00"))
    assert term.points() == {"ada": 90, "ben": 70}


@pytest.mark.parametrize(
    ("due", "listed", "deadline"),
    [
        ("05", f"05 23:59, {SUBMITTED} - 40 secs late", "at 2026-11-05 23:59"),
        ("05", f"06 10:00, {SUBMITTED} - 10 hours 1 min late", "at 2026-11-05 23:59"),
        ("04", "05 10:00", "no earlier than 2026-11-05 10:00"),
        ("05T23:59:00", f"06 10:00, {SUBMITTED} - 10 hours 1 min late", None),
        ("05T23:59:00", f"07 20:00, {SUBMITTED} - 1 day 20 hours late", None),
        (
            "05",
            f"07 10:00, {SUBMITTED} - Extension granted until: 2027-05-08 09:00",
            None,
        ),
    ],
)
def test_says_once_that_moodles_deadline_differs(term, due, listed, deadline):
    term.write("course.toml", SETTINGS.replace("05T23:59:00", due))
    worksheet(term, ada=listed, ben=listed, cem="01 10:00")
    term.grade(download(ada=listed[:8], ben=listed[:8], cem="01 10:00"))
    report = term.read("report.txt")
    assert report.count("Moodle's deadline") == bool(deadline)
    assert not deadline or f"Moodle's deadline is {deadline}," in report
