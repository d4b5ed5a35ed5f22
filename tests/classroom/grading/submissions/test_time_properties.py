"""A Moodle grade has its true attempt and penalty, or is withheld.

The model knows what each student did when. The grader sees what Moodle writes: a zip
whose files have the time of their upload in the server's zone, and a worksheet with the
minute of each student's last action. It runs no notebook.
"""

import math
import os
import random
from collections import Counter
from datetime import UTC, datetime
from itertools import takewhile
from typing import NamedTuple
from zoneinfo import ZoneInfo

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
    download_id,
    merged,
)
from p2pkit.classroom.grading.submissions.choosing import Chooser
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.register import Register
from tests.support.sizes import large

MINUTE, HOUR, DAY = 60, 3600, 86_400
DUE = datetime(2026, 12, 7, 12, tzinfo=UTC)
DUE_S = int(DUE.timestamp())
COURSE_ZONES = "Europe/Berlin", "America/New_York", "UTC"
SERVER_ZONES = None, None, "UTC", "Europe/London", "Asia/Kolkata", "America/Los_Angeles"
DRAFT, SUBMITTED = "Draft (not submitted)", "Submitted for grading"
SEEDS = [*range(2), *map(large, range(2, 30))]
CLASSES = 60


class Action(NamedTuple):
    """An upload, or a click on Submit."""

    at: int
    file: str
    uploaded_at: int
    status: str


class Worksheet(Register):
    def __init__(self):
        super().__init__()
        self.rows = {}

    def time_of(self, label, students, slug):
        return self.rows.get(label.name, ("", ""))[0]

    def status_of(self, label, students, slug):
        return self.rows.get(label.name, ("", ""))[1]


def wall_time(at, zone):
    return str(datetime.fromtimestamp(at, ZoneInfo(zone)).replace(tzinfo=None))


class Class:
    """Some students' actions, and what their teacher has saved and graded."""

    def __init__(self, sheet, seed, *, states_zone):
        self.rng = rng = random.Random(seed)
        self.sheet = sheet
        self.zone = rng.choice(COURSE_ZONES)
        self.server = rng.choice(SERVER_ZONES) or self.zone
        self.settings = Settings(
            timezone=self.zone,
            server_timezone=self.server if states_zone else "",
            late=Late(percent_per_day=10),
            labs={"lab": LabSettings(DUE, gradebook=sheet)},
        )
        has_button = rng.random() < 0.4
        size = rng.choice([1, 2, 3, 8, 20])
        self.actions = {f"s{n}": self.student(has_button) for n in range(size)}
        self.rounds = [DUE_S + self.delay()]
        for _ in range(rng.randint(0, 2)):
            self.rounds.append(self.rounds[-1] + 15 * MINUTE + self.delay())
        self.register = Worksheet()
        self.ledger = {}
        self.downloads = {}
        self.graded = {student: set() for student in self.actions}

    def delay(self):
        return self.rng.randint(1, self.rng.choice([15 * MINUTE, 10 * HOUR, 3 * DAY]))

    def student(self, has_button):
        rng = self.rng
        at = DUE_S + rng.choice([-1, -1, -1, 1]) * self.delay()
        actions = []
        for _ in range(rng.choice([1, 1, 2, 3])):
            status = DRAFT if has_button else SUBMITTED
            actions.append(Action(at, rng.choice("AABBC"), at, status))
            at += 2 * MINUTE + self.delay()
        if has_button and rng.random() < 0.9:
            wait = rng.randint(5, 5 * MINUTE) if rng.random() < 0.7 else self.delay()
            last = actions[-1]
            actions.append(last._replace(at=last.at + wait, status=SUBMITTED))
        return actions

    def current(self, at):
        return {
            student: max(past)
            for student, actions in self.actions.items()
            if (past := [action for action in actions if action.at <= at])
        }

    def save_worksheet(self, at, copied_after=0):
        self.register.rows = {}
        for student, action in self.current(at).items():
            late_s = action.at - DUE_S
            # In the deadline's minute, the grader has the seconds or withholds.
            has_seconds = late_s > 0 and (late_s < HOUR or late_s % DAY < MINUTE)
            listed = action.at - (0 if has_seconds else action.at % MINUTE)
            status = action.status + " - 1 min late" * (late_s > 0)
            self.register.rows[student] = wall_time(listed, self.zone), status
        os.utime(self.sheet, (at + copied_after,) * 2)

    def read_zip(self, at, copied_after=0):
        files = []
        for student, action in self.current(at).items():
            label = Label("moodle", student, student, student[1:], entry=student)
            dated = wall_time(action.uploaded_at // 2 * 2, self.server)
            seen = Sighting(action.uploaded_at, "", label, "file", dated=dated)
            files.append((Attempt("lab", action.file, (), (student,)), seen))
            self.graded[student].add((action.uploaded_at, action.file))
        id_ = download_id(files)
        self.downloads[id_] = Download(id_, at + 20 + copied_after, ("lab",))
        for attempt, seen in files:
            sightings = (structs.replace(seen, download=id_),)
            new = structs.replace(attempt, sightings=sightings)
            self.ledger[new.id] = merged(self.ledger.get(new.id), new)

    def grade(self):
        """Return each student's file and points, or the reason to withhold them."""
        attempts = [*self.ledger.values()]
        chooser = Chooser(attempts, self.downloads, self.register, self.settings, {})
        stored = msgspec.json.encode({each.id: each for each in chooser.paired})
        self.ledger = msgspec.json.decode(stored, type=dict[str, Attempt])
        grades = {}
        for (student, _), history in chooser.histories.items():
            upload = history.upload
            if history.doubts or not upload:
                grades[student] = history.doubt
                continue
            record = Record("", Result(student, "lab", "", 100, 100))
            entry = Entry(record, time=upload.time, time_doubt=upload.doubt)
            grade = grade_of(entry, self.settings, [])
            if upload.status.startswith(DRAFT):
                grades[student] = DRAFT
            elif grade.doubts:
                grades[student] = grade.doubts[0].why
            else:
                grades[student] = history.counts.content, grade.result.earned
        return grades

    def truth(self, student):
        """Return the newest graded file, with the points of its first submission."""
        uploads = sorted(self.graded[student], reverse=True)
        file = uploads[0][1]
        same = [at for at, _ in takewhile(lambda upload: upload[1] == file, uploads)]
        submitted = [
            action.at
            for action in self.actions[student]
            if action.uploaded_at in same and action.status == SUBMITTED
        ]
        days = math.ceil((min(submitted or same[:1]) - DUE_S) / DAY)
        return file, max(0, 100 - 10 * max(0, days))

    def judged(self):
        """Grade, and count the grades that are right and wrong, and the reasons."""
        return Counter(
            grade
            if isinstance(grade, str)
            else ("right" if grade == self.truth(student) else "wrong")
            for student, grade in self.grade().items()
        )

    def follow_the_manual(self):
        for at in self.rounds:
            self.read_zip(at)
            self.save_worksheet(at + self.rng.randint(20, 3 * MINUTE))
            yield self.judged()

    def be_careless(self):
        """Save the worksheet earlier, later or never, and copy both files."""
        rng = self.rng
        for at in self.rounds:
            self.read_zip(at, rng.choice([0, self.delay()]))
            if rng.random() < 0.8:
                sheet_at = at + rng.choice([-1, 1]) * self.delay()
                self.save_worksheet(sheet_at, rng.choice([0, self.delay()]))
            yield self.judged()


def classes(folder, seed, states_zone, count=CLASSES):
    (sheet := folder / "sheet.csv").touch()
    return [Class(sheet, f"{seed} {n}", states_zone=states_zone) for n in range(count)]


@pytest.mark.slow
@pytest.mark.parametrize("states_zone", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_grade_is_true_or_withheld(tmp_path, seed, states_zone):
    runs = (each.be_careless() for each in classes(tmp_path, seed, states_zone))
    counts = sum((counts for run in runs for counts in run), Counter())
    assert counts["wrong"] == 0
    assert counts["right"] > 0.4 * counts.total()


@pytest.mark.slow
@pytest.mark.parametrize("states_zone", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
def test_following_the_manual_withholds_little_but_drafts(tmp_path, seed, states_zone):
    runs = (each.follow_the_manual() for each in classes(tmp_path, seed, states_zone))
    counts = sum((counts for run in runs for counts in run), Counter())
    assert counts["wrong"] == 0
    assert counts["right"] + counts[DRAFT] > 0.93 * counts.total()


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_new_download_and_worksheet_leave_only_the_teachers_step(tmp_path, seed):
    for course in classes(tmp_path, seed, states_zone=True):
        list(course.be_careless())
        course.read_zip(DUE_S + 30 * DAY)
        course.save_worksheet(DUE_S + 30 * DAY + MINUTE)
        for student, grade in course.grade().items():
            files = [file for _, file in course.graded[student]]
            # No worksheet may have listed an earlier upload of the same file.
            is_repeated = files.count(course.truth(student)[0]) > 1
            if isinstance(grade, str):
                assert grade == DRAFT or "late_days" in grade or is_repeated
            else:
                assert grade == course.truth(student)
