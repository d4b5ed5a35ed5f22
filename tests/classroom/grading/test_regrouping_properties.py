"""While students leave, join and swap groups, each is graded on work that she wrote.

The model knows who wrote each upload. The grader sees only what Moodle writes: a zip by
group, and a worksheet with the groups of its day.
"""

import math
import os
import random
import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest

from tests.classroom.grading.platforms import moodle_prefix
from tests.classroom.grading.terms import Term, notebook
from tests.classroom.grading.uploads import SLUG, decisions
from tests.support.sizes import large

STUDENTS = "ada", "ben", "cem", "dia", "eli", "fay", "gus", "hal"
GROUPS = "Red", "Blue", "Green", "Gold"
NEXT_LABS_GROUP = "Next"  # it never submits
DUE = datetime(2026, 12, 2, 12)
SEEDS = [*range(3), *map(large, range(3, 100))]


class Work(NamedTuple):
    when: datetime
    group: str
    authors: frozenset[str]
    points: int

    @property
    def earned(self):
        days = math.ceil((self.when - DUE) / timedelta(days=1))
        return self.points - 10 * max(0, days)


class GroupCourse:
    def __init__(self, term, rng):
        self.term = term
        self.rng = rng
        self.group = {student: rng.choice(GROUPS) for student in STUDENTS}
        self.works = []
        self.scores = iter(rng.sample(range(40, 100), 30))
        term.table("class.csv", [["ID number"], *([student] for student in STUDENTS)])
        term.write(
            "course.toml",
            'roster = "class.csv"\ntimezone = "UTC"\nlate.percent_per_day = 10\n'
            f'[labs.{SLUG}]\ngradebook = "sheet.csv"\ndue = {DUE}\n',
        )

    def members(self, group):
        return frozenset(name for name in STUDENTS if self.group[name] == group)

    def regroup(self):
        one, other = self.rng.sample(STUDENTS, 2)
        match self.rng.choice(["leave", "join", "swap", "dissolve"]):
            case "leave":
                self.group[one] = NEXT_LABS_GROUP
            case "join":
                self.group[one] = self.rng.choice(GROUPS)
            case "swap":
                self.group |= {one: self.group[other], other: self.group[one]}
            case "dissolve":
                members = self.members(self.group[one])
                self.group |= dict.fromkeys(members, NEXT_LABS_GROUP)

    def upload(self, day):
        groups = [group for group in GROUPS if self.members(group)]
        for group, hour in zip(groups, self.rng.sample(range(1, 23), 4), strict=False):
            if not self.works or self.rng.random() < 0.5:
                when = datetime(2026, 12, day, hour)
                work = Work(when, group, self.members(group), next(self.scores))
                self.works.append(work)
        self.works.sort()

    def written_by(self, student):
        return [work for work in self.works if student in work.authors]

    def grade(self, day, *, has_new_worksheet=True):
        latest = {work.group: work for work in self.works}
        rows = {}
        for student, group in self.group.items():
            # If her group has not submitted, Moodle shows her own last submission.
            shown = [latest[group]] if group in latest else self.written_by(student)
            rows[student] = group, shown[-1].when if shown else None
        if has_new_worksheet:
            self.term.worksheet("sheet.csv", 1, rows)
        works = {
            f"{moodle_prefix(group, GROUPS.index(group) + 1)}/{SLUG}.ipynb": work
            for group, work in latest.items()
            if self.members(group)
        }
        files = {path: notebook(work.points) for path, work in works.items()}
        dates = {path: work.when for path, work in works.items()}
        self.term.download("work.zip", files, uploaded=dates)
        for name in ["work.zip", "sheet.csv"] if has_new_worksheet else ["work.zip"]:
            os.utime(name, (datetime(2026, 12, day, tzinfo=UTC).timestamp(),) * 2)
        return self.term.grade(*(["work.zip"] if files else []))

    def check(self):
        """Compare the grades with the authors' work; return whose are withheld."""
        given = self.term.points()
        totals = {row["student"]: row["total"] for row in self.term.rows("term.csv")}
        report = self.term.read("report.txt")
        withheld = {student for student in given if given[student] is None}
        for student in STUDENTS:
            works = self.written_by(student)
            if not works:
                assert student not in given
                assert totals[student] in ("0", "")
            elif student in withheld:
                assert len({work.group for work in works}) > 1
                assert any(student in line for line in decisions(self.term))
            else:
                assert given[student] == float(totals[student]) == works[-1].earned
            if any(work.group != self.group[student] for work in works):
                assert re.search(rf"\b{student}\b[\w, ]* left", report)
        for work in self.works:
            for student in self.members(work.group) - work.authors:
                assert re.search(rf"\b{student}\b[\w, ]* joined", report)
        return withheld


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_each_student_is_graded_on_the_last_work_that_she_wrote(
    tmp_path, monkeypatch, seed
):
    term = Term(tmp_path, monkeypatch)
    course = GroupCourse(term, random.Random(seed))
    for day in 1, 2, 3:
        course.upload(day)
        course.grade(day + 1)
        withheld = course.check()
        assert withheld or not decisions(term)
        before = term.points(), term.read("term.csv"), decisions(term)

        for _ in range(course.rng.randint(1, 3)):
            course.regroup()
        if course.rng.random() < 0.6:
            assert "Changed grades" not in course.grade(day + 1)
            assert (term.points(), term.read("term.csv"), decisions(term)) == before
            course.check()

    term.accept("teams")
    course.grade(4)
    assert not course.check()


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_groups_that_stay_need_no_decision(tmp_path, monkeypatch, seed):
    term = Term(tmp_path, monkeypatch)
    course = GroupCourse(term, random.Random(seed))
    for day in 1, 2, 3:
        course.upload(day)
        course.grade(day + 1)
        assert not course.check()
        assert not decisions(term)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_forgotten_worksheet_leaves_no_wrong_grade(tmp_path, monkeypatch, seed):
    term = Term(tmp_path, monkeypatch)
    course = GroupCourse(term, random.Random(seed))
    course.upload(1)
    course.grade(2)
    for _ in range(3):
        course.regroup()
    course.upload(2)
    course.grade(3, has_new_worksheet=False)
    course.grade(3)
    for row in term.rows("term.csv"):
        works = course.written_by(row["student"])
        assert row["total"] in ("", str(works[-1].earned if works else 0))
