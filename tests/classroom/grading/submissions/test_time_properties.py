"""A Moodle grade has its true attempt and penalty, or is withheld.

The exception is an upload at a moment that the dates cannot reveal: within seconds of a
download, or within the hours by which the server's clock differs from the course's.
The model knows when Ada really uploaded each file. The grader sees only the dates of
downloads, their files and worksheets, and runs no notebook.
"""

import math
import os
import random
from collections import Counter
from datetime import UTC, datetime
from itertools import product, takewhile
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest
from msgspec import structs

from p2pkit.classroom.grading.gradebook import Entry, grade_of
from p2pkit.classroom.grading.results import Record, Result
from p2pkit.classroom.grading.settings import LabSettings, Late, Settings
from p2pkit.classroom.grading.submissions.attempts import (
    Attempt,
    Download,
    Sighting,
    merged,
)
from p2pkit.classroom.grading.submissions.choosing import Chooser
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.times import date_text
from tests.support.sizes import large

MINUTE, HOUR, DAY = 60, 3600, 86_400
DUE = datetime(2026, 12, 7, 12, tzinfo=UTC)
DUE_S = int(DUE.timestamp())
LABEL = Label("moodle", "Ada Li_11", "Ada Li", "11")
ZONE_NAMES = {
    0: "UTC",
    HOUR: "Etc/GMT-1",
    -HOUR: "Etc/GMT+1",
    5.5 * HOUR: "Asia/Kolkata",
    -8 * HOUR: "Etc/GMT+8",
}
ZONES = 0, 0, *ZONE_NAMES
"""How far the server's zone is ahead of the course's."""

SEEDS = [*range(2), *map(large, range(2, 30))]
CASES = 150


class Upload(NamedTuple):
    at: int
    file: str

    @property
    def minute(self) -> int:
        """The time in a worksheet."""
        return self.at - self.at % MINUTE


class Saved(NamedTuple):
    """A download."""

    at: int
    upload: Upload
    date: int  # of its file: when the transfer ended, or when it was copied


class Worksheet(Register):
    when = ""

    def time_of(self, label: Label, students: object, slug: str) -> str:
        return self.when


class Course:
    """One student's uploads, and what the teacher has saved and graded."""

    def __init__(self, sheet: Path, rng: random.Random) -> None:
        self.rng, self.sheet, self.register = rng, sheet, Worksheet()
        self.settings = Settings(
            timezone="UTC",
            late=Late(percent_per_day=10),
            labs={"lab": LabSettings(DUE, gradebook=sheet)},
        )
        self.times = [self.near(DUE_S)]
        for _ in range(rng.randint(0, 2)):
            self.times.append(self.times[-1] + 15 * MINUTE + abs(self.near(0)))
        moments = [self.near(rng.choice([DUE_S, *self.times])) for _ in range(4)]
        moments = [self.times[0] - 1 - abs(self.near(0)), *moments[: rng.randint(0, 4)]]
        # No student uploads twice within the minutes that a worksheet cannot resolve.
        moments = [
            it
            for it in sorted({*moments})
            if not any(0 < it - other <= 2 * MINUTE for other in moments)
        ]
        self.uploads = [Upload(it, rng.choice("AABBC")) for it in moments]
        site = random.Random(str(self.uploads))
        self.server, self.has_upload_dates = site.choice(ZONES), site.random() < 0.4
        self.ledger: dict[str, Attempt] = {}
        self.downloads: dict[str, Download] = {}
        self.graded: list[Saved] = []
        self.saved: list[int] = []  # the dates of the worksheets
        self.sheets: set[int] = set()  # those that the grader has read

    def near(self, at: int) -> int:
        spread = self.rng.choice([90, 15 * MINUTE, 10 * HOUR, 3 * DAY])
        return at + self.rng.randint(-spread, spread)

    def current(self, at: float) -> Upload | None:
        return max((it for it in self.uploads if it.at <= at), default=None)

    def save_worksheet(self, at: int) -> None:
        upload = self.current(at)
        self.register.when = date_text(upload.minute, is_zipped=True) if upload else ""
        os.utime(self.sheet, (at, at))
        self.saved.append(at)

    def download(self, at: int, *, is_copy: bool = False) -> Saved:
        upload = self.current(at)
        assert upload
        delay = abs(self.near(0)) if is_copy else 0
        return Saved(at, upload, at + self.rng.randint(0, 30) + delay)

    def packed(self, one: Saved) -> float:
        """Return the date of the file in a download, by the server's clock."""
        return self.server + (one.upload.at if self.has_upload_dates else one.at)

    def grade(self, *downloads: Saved) -> tuple[str, float] | None:
        """Return the file that counts and its points; None if they are withheld."""
        for one in downloads:
            id_ = str(one.at)
            self.downloads.setdefault(id_, Download(id_, one.date, ("lab",)))
            dated = date_text(self.packed(one), is_zipped=True)
            seen = Sighting(0.0, "", LABEL, id_, dated=dated, download=id_)
            new = Attempt("lab", one.upload.file, (seen,), ("ada",))
            self.ledger[new.id] = merged(self.ledger.get(new.id), new)
        self.graded += downloads
        self.sheets.update(self.saved[-1:])
        chooser = Chooser(
            [*self.ledger.values()], self.downloads, self.register, self.settings, {}
        )
        stored = msgspec.json.encode({it.id: it for it in chooser.paired})
        self.ledger = msgspec.json.decode(stored, type=dict[str, Attempt])
        history = chooser.histories["ada", "lab"]
        self.counts = history.counts
        if not (history.counts and history.upload):
            assert history.doubt.endswith(("[attempts]", "the worksheet again"))
            return None
        entry = Entry(Record("", Result("ada", "lab", "", 100, 100)))
        entry = structs.replace(entry, time=history.upload.time)
        grade = grade_of(entry, self.settings, [])
        if grade.doubts or history.doubts:
            return None
        return history.counts.content, grade.result.earned

    def truth(self) -> tuple[str, float]:
        uploads = sorted({it.upload for it in self.graded}, reverse=True)
        *_, first = takewhile(lambda it: it.file == uploads[0].file, uploads)
        days = max(0, math.ceil((first.minute - DUE_S) / DAY))
        return first.file, max(0, 100 - 10 * days)

    def is_undecidable(self) -> bool:
        """Return whether a worksheet fits a download, but lists another upload."""
        for one, sheet_s in product(self.graded, self.sheets):
            listed = self.current(sheet_s)
            if listed and listed != one.upload:
                packed = self.packed(one)
                if self.settings.server_timezone:
                    packed -= self.server
                seems_newer = sheet_s >= min(one.date, packed) - 30
                seems_included = listed.minute <= min(one.date - 90, packed)
                if seems_included and (seems_newer or listed.at > one.at):
                    return True
        return False

    def live(self) -> Counter[str]:
        """Save and grade carelessly, and check each run against the truth."""
        rng, counts, events = self.rng, Counter[str](), list[tuple[float, object]]()
        for at in self.times:
            for _ in range(rng.choice([1, 1, 2])):
                one = self.download(at, is_copy=rng.random() < 0.3)
                events.append((one.date + abs(self.near(0)), one))
                if rng.random() < 0.7:
                    events.append((self.near(rng.choice([at, one.date])), None))
        waiting = []
        for at, one in sorted(events, key=lambda it: it[0]):
            if isinstance(one, Saved):
                waiting.append(one)
            else:
                self.save_worksheet(int(at))
            if (waiting or self.graded) and rng.random() < 0.7:
                counts[self.check(self.grade(*waiting))] += 1
                waiting = []
        counts[self.check(self.grade(*waiting))] += 1
        return counts

    def check(self, given: tuple[str, float] | None) -> str:
        if self.is_undecidable():
            return "undecidable" if given in (None, self.truth()) else "wrong"
        assert given in (None, self.truth())
        return "given" if given else "withheld"


def courses(folder: Path, seed: int, count: int = CASES) -> list[Course]:
    (sheet := folder / "sheet.csv").touch()
    return [Course(sheet, random.Random(f"{seed} {it}")) for it in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_grade_is_true_or_withheld(tmp_path: Path, seed: int) -> None:
    sample = courses(tmp_path, seed, 4 * CASES)
    for course in sample if seed % 2 else ():  # its teachers have stated the zone
        zone = ZONE_NAMES[course.server]
        course.settings = structs.replace(course.settings, server_timezone=zone)
    counts = sum((one.live() for one in sample), Counter[str]())
    assert counts["given"] > 0.4 * counts.total()
    assert counts["undecidable"] + counts["wrong"] < 0.06 * counts.total()
    assert counts["wrong"] < (0.005 if seed % 2 else 0.01) * counts.total()


def test_an_old_worksheet_does_not_date_a_download_from_another_zone(tmp_path) -> None:
    [course] = courses(tmp_path, 0, 1)
    course.server, course.has_upload_dates = -8 * HOUR, False
    course.uploads = [Upload(DUE_S - HOUR, "A"), Upload(DUE_S + HOUR, "B")]
    course.save_worksheet(DUE_S - HOUR + MINUTE)

    # The dates in this zip precede the worksheet by five minutes.
    assert course.grade(course.download(DUE_S + 7 * HOUR - 4 * MINUTE)) is None


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_the_routine_withholds_only_near_a_download(tmp_path: Path, seed: int) -> None:
    for course in courses(tmp_path, seed):
        is_near = False
        for at in course.times:
            course.save_worksheet(saved_s := at + course.rng.randint(30, 5 * MINUTE))
            one = course.download(at, is_copy=course.rng.random() < 0.3)
            # Dates that lag make an upload seem to follow the download, and dates that
            # lead make a copy seem to follow the worksheet.
            is_near |= one.upload.minute > min(one.date - 90, course.packed(one))
            is_near |= min(one.date, course.packed(one)) - 30 > saved_s
            is_near |= course.current(saved_s) != one.upload
            is_near |= course.server != 0 and one.date > saved_s  # asks for the zone
            given = course.grade(one)
            if course.is_undecidable():
                break
            assert given == course.truth() or (is_near and given is None)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_new_download_and_worksheet_settle_a_grade(tmp_path: Path, seed: int) -> None:
    for course in courses(tmp_path, seed):
        course.live()
        for id_, download in course.downloads.items():  # as with --downloaded
            stated = structs.replace(download, time_s=int(id_), is_stated=True)
            course.downloads[id_] = stated
        course.save_worksheet(DUE_S + 20 * DAY + MINUTE)
        last = course.download(DUE_S + 20 * DAY)
        if course.server:  # the manual asks for the time of every download
            id_ = str(last.at)
            course.downloads[id_] = Download(id_, last.at, ("lab",), is_stated=True)
        given = course.grade(last)
        if course.check(given) == "withheld":
            file, _ = course.truth()
            assert course.counts
            assert course.counts.content == file
            # An earlier copy may hold an earlier upload, which no worksheet lists.
            first = min(it.at for it in course.graded if it.upload.file == file)
            is_repeated = [it.file for it in course.uploads].count(file) > 1
            assert is_repeated or first - course.uploads[-1].at < 2 * DAY
