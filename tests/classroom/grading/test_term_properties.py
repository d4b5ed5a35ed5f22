"""Whatever a teacher does with downloads and worksheets, grades match a model."""

import math
import os
import random
import re
from datetime import datetime, timedelta
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple
from zoneinfo import ZoneInfo

import pytest

from p2pkit.classroom.grading.notebooks import digest
from p2pkit.classroom.grading.submissions.ledger import Ledger
from tests.classroom.grading.platforms import canvas_prefix, moodle_prefix
from tests.classroom.grading.terms import LABS, Term, mark, notebook
from tests.support.sizes import large

STUDENTS = ("ada", "ben", "cem", "dia", "eli", "fay")
DUE = datetime(2026, 12, 2, 12)


class Upload(NamedTuple):
    team: tuple[str, ...]
    when: datetime
    points: int


class Lab(NamedTuple):
    uploads: list[Upload]  # oldest first
    due: dict[str, datetime]
    percent: int
    weight: int
    first_only: dict[str, int]  # overrides that were made for the first attempt
    bonus: dict[str, int]  # overrides for every attempt


def model(lab: Lab, student: str) -> float | None:
    own = [one for one in lab.uploads if student in one.team]
    if not own:
        return None
    if student in lab.first_only and len(own) == 1:
        return lab.first_only[student]
    over = own[-1].when - max(lab.due[one] for one in own[-1].team)
    days = max(0, math.ceil(over / timedelta(days=1)))
    return max(0, own[-1].points - days * lab.percent) + lab.bonus.get(student, 0)


def generate(term: Term, rng: random.Random) -> tuple[dict[str, Lab], list[str]]:
    """Write a term's settings, tables and downloads; each lab has its own platform."""
    labs, downloads = {}, []
    by_hand: list[list[object]] = [["student", "lab", "attempt", "points", "adjust"]]
    settings = 'roster = "class.csv"\noverrides = "hand.csv"\ntimezone = "Asia/Tokyo"\n'
    term.table("class.csv", [["id", "name"], *([it, f"{it} Li"] for it in STUDENTS)])
    for at, slug in enumerate(LABS):
        platform = rng.choice(["moodle", "groups", "blackboard", "canvas"])
        order, size = rng.sample(STUDENTS, 6), 2 if platform == "groups" else 1
        teams = [tuple(sorted(order[n : n + size])) for n in range(0, 6, size)]
        uploads = [
            Upload(
                team,
                DUE + timedelta(days=day - 1, hours=rng.randint(-11, 11)),
                rng.randint(0, 90),
            )
            for day in range(3)
            for team in teams
            if rng.random() < 0.6 or (day, team) == (0, teams[0])
        ]
        submitters = sorted({it for one in uploads for it in one.team})
        extended, fixed, favored = (rng.choice(submitters) for _ in range(3))
        labs[slug] = lab = Lab(
            uploads,
            dict.fromkeys(STUDENTS, DUE) | {extended: DUE + timedelta(days=1)},
            0 if platform == "canvas" else rng.choice([5, 20]),
            rng.randint(1, 3),
            {fixed: 55},
            {favored: 3},
        )
        by_hand += [[fixed, slug, "", 55, ""], [favored, slug, "all", "", 3]]
        settings += (
            f"[labs.{slug}]\ndue = {DUE}\nextensions.{extended} = {lab.due[extended]}\n"
            f"late.percent_per_day = {lab.percent}\nweight = {lab.weight}\n"
        )
        if platform in ("moodle", "groups"):
            settings += f'gradebook = "{slug}.csv"\n'
            times = {it: one.when for one in uploads for it in one.team}
            groups = {it: f"G_{n}" for n, team in enumerate(teams) for it in team}
            term.worksheet(
                f"{slug}.csv",
                10 * at,
                {it: (groups[it] * (size > 1), times.get(it)) for it in STUDENTS},
            )
            sheet = (term.folder / f"{slug}.csv").read_text()
            term.write(f"{slug}.csv", sheet.replace("ID number", "id"))
        for day in range(3):
            files = {}
            for number, one in enumerate(uploads):
                who, group = one.team[0], teams.index(one.team)
                prefix = {
                    "moodle": moodle_prefix(f"{who} Li", 10 * at + STUDENTS.index(who)),
                    "groups": moodle_prefix(f"G_{group}", 10 * at + group),
                    "blackboard": f"Lab_{who}_attempt_{one.when:%Y-%m-%d-%H-%M-%S}",
                    "canvas": canvas_prefix(f"Li, {who}", 70 + group, number + 1)[:-1],
                }[platform]
                if one.when < DUE + timedelta(days=day - 0.5):
                    files[one.team] = (
                        f"{prefix}_{slug}.ipynb",
                        notebook(one.points, number),
                    )
            name = f"{rng.random()}.zip"
            downloads.append(term.download(name, dict(files.values()), day + 2))
            saved = datetime(2026, 12, day + 2, tzinfo=ZoneInfo("Asia/Tokyo"))
            os.utime(name, (saved.timestamp(),) * 2)
    term.table("hand.csv", by_hand)
    term.write("course.toml", settings)
    return labs, downloads


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(2), *map(large, range(2, 60))])
def test_order_and_batching_of_downloads_do_not_matter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    term, rng = Term(tmp_path, monkeypatch), random.Random(seed)
    labs, downloads = generate(term, rng)
    term.accept("overrides")  # they precede the attempts

    term.grade(*downloads)
    for out in ("one", "other"):
        left = rng.sample(downloads * 2, 18)[:3] + downloads
        rng.shuffle(left)
        while left:
            size = rng.randint(1, 5)
            term.grade(*left[:size], "--out", out)
            del left[:size]

    expected = {
        slug: {it: points for it in STUDENTS if (points := model(lab, it)) is not None}
        for slug, lab in labs.items()
    }
    assert {slug: term.points(slug) for slug in LABS} == expected
    weights = sum(one.weight for one in labs.values())
    for row in term.rows("term.csv"):
        total = sum(
            labs[it].weight * expected[it].get(row["student"], 0) for it in LABS
        )
        assert float(row["total"]) == pytest.approx(total / weights, abs=0.006)
    pages = [f"feedback/{it}/{slug}.html" for slug in LABS for it in expected[slug]]
    imports = [f"import/{slug}.csv" for slug in LABS]
    for name in (
        "grades.csv",
        "grades.json",
        "term.csv",
        "report.txt",
        *imports,
        *pages,
    ):
        assert term.read(name, "one") == term.read(name, "other") == term.read(name)
    runs = term.runs
    term.grade(*downloads)
    assert term.runs == runs

    totals = term.read("term.csv")
    for sheet in term.folder.glob("lab*.csv"):  # new groups for the next lab
        sheet.write_text(
            re.sub(r"G_\d", lambda _: rng.choice("XYZ"), sheet.read_text())
        )
    term.grade()
    assert term.read("term.csv") == totals


class Course:
    """A lab on Moodle: Ada and Ben are partners, and Cem and Dia may be a group."""

    def __init__(self, term: Term, rng: random.Random, *, is_close: bool) -> None:
        self.term, self.rng = term, rng
        self.teams = [("ada",), ("ben",), ("eli",), ("fay",)]
        self.teams += rng.choice([[("cem", "dia")], [("cem",), ("dia",)]])
        minutes = [60 * it for it in range(30, 8 * 24) if it % 24]
        if is_close:  # to midnight, the time of downloads, worksheets and the deadline
            near = -11, -5, -2, -1, 1, 2, 5, 11
            minutes = [1440 * day + it for day in range(2, 9) for it in near]
        self.uploads = [
            Upload(
                rng.choice(self.teams),
                datetime(2026, 11, 30) + timedelta(minutes=it),
                rng.choice([70, 80, 90]),  # so that files are uploaded again
            )
            for it in sorted(rng.sample(minutes, 24))
        ]
        self.due = datetime(2026, 12, 4) if is_close else DUE + timedelta(days=1)
        self.graded: set[Upload] = set()
        self.marks: dict[tuple[str, ...], int] = {}  # the file that counts, by team
        term.write(
            "course.toml",
            (
                'roster = "sheet.csv"\ncolumn = "ID number"\npairs = [["ada", "ben"]]\n'
                f'late.percent_per_day = 10\nlabs.{LABS[0]}.gradebook = "sheet.csv"\n'
                f"labs.{LABS[0]}.due = {self.due}\n"
            ),
        )

    def current(self, at: datetime) -> list[Upload]:
        return [*{it.team: it for it in self.uploads if it.when <= at}.values()]

    def save_worksheet(self, at: datetime) -> None:
        times = {it: one.when for one in self.current(at) for it in one.team}
        groups = {it: "G" * (len(team) > 1) for team in self.teams for it in team}
        rows = {it: (groups[it], times.get(it)) for it in STUDENTS}
        self.term.worksheet("sheet.csv", 10, rows)
        os.utime("sheet.csv", (at.timestamp(),) * 2)

    def save_download(self, day: int) -> str:
        at, files = datetime(2026, 12, day), {}
        for one in self.current(at):
            name = "G" if len(one.team) > 1 else f"{one.team[0]} Li"
            prefix = moodle_prefix(name, 10 + STUDENTS.index(one.team[0]))
            files[f"{prefix}/{LABS[0]}.ipynb"] = notebook(one.points)
        saved_s = at.timestamp() + 30  # when the transfer ends
        os.utime(self.term.download(f"{day}.zip", files, day), (saved_s, saved_s))
        self.graded |= {*self.current(at)}
        return f"{day}.zip"

    def mark_one(self) -> None:
        attempts = Ledger(Path("grades")).attempts
        one = self.rng.choice(sorted(self.graded))
        content = digest(notebook(one.points).encode())
        self.marks = {one.team: one.points}
        mark(
            self.term,
            {
                id_: "counts"
                for id_, it in attempts.items()
                if (it.students, it.content) == (one.team, content)
            },
        )

    def true_points(self, student: str) -> float | None:
        """Return the grade that the real times of the downloaded uploads give."""
        seen = [it for it in self.uploads if it in self.graded]
        partner = {"ada": "ben", "ben": "ada"}.get(student)
        theirs = [it for it in seen if partner in it.team]
        own = [it for it in seen if student in it.team] or theirs
        if not own:
            return None
        points = self.marks.get(own[0].team, own[-1].points)
        when = max(it.when for it in own if it.points == points)
        for uploads in own, theirs:
            before = [it for it in reversed(uploads) if it.when <= when]
            same = takewhile(lambda it: it.points == points, before)
            when = min([when, *(it.when for it in same)])
        days = math.ceil((when - self.due) / timedelta(days=1))
        return points - 10 * max(0, days)

    def check(self) -> int:
        """Compare all grades with the model, and return how many are withheld."""
        given, report = self.term.points(), self.term.read("report.txt")
        assert {*given} == {it for it in STUDENTS if self.true_points(it)}
        for student, points in given.items():
            if points is None:
                causes = re.findall(
                    ".*(?:late_days|attempts]|timezone|worksheet).*", report
                )
                assert any(re.search(rf"\b{student}\b", it) for it in causes)
            else:
                assert points == self.true_points(student), student
        return [*given.values()].count(None)


@pytest.mark.slow
@pytest.mark.parametrize("is_close", [True, False])
@pytest.mark.parametrize("is_careful", [True, False])
@pytest.mark.parametrize("seed", [*range(2), *map(large, range(2, 60))])
def test_a_grade_is_true_or_withheld_whatever_the_worksheet(
    tmp_path: Path, monkeypatch, seed: int, is_careful: bool, is_close: bool
) -> None:
    term, rng = Term(tmp_path, monkeypatch), random.Random(seed)
    term.accept("teams")  # the worksheet is the roster too
    course, downloads = Course(term, rng, is_close=is_close), []
    course.save_worksheet(datetime(2026, 11, 30))

    for day in sorted(rng.sample(range(3, 10), 4)):
        # Together with the download, forgotten, or some time earlier or later
        gaps = [-8, -3, 3, 8] if is_close else [-2400, -540, 540, 2400]
        gap = 0 if is_careful else rng.choice([0, None, None, *gaps])
        if gap is not None:
            course.save_worksheet(datetime(2026, 12, day) + timedelta(minutes=gap))
        downloads.append(course.save_download(day))
        term.grade(downloads[-1], *rng.sample(downloads, 1), status=None)
        withheld = course.check()
        if rng.random() < 0.4:
            course.mark_one()
            withheld += course.check()
        assert not (is_careful and withheld)

    course.save_worksheet(datetime(2026, 12, day))
    term.grade()
    course.check()
