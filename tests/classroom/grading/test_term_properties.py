"""Any order and batching of a term's downloads gives the grades of a short model."""

from __future__ import annotations

import math
import random
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.classroom.grading.platforms import canvas_prefix, moodle_prefix
from tests.classroom.grading.terms import LABS, Term, notebook
from tests.support.sizes import large

STUDENTS = ("ada", "ben", "cem", "dia", "eli", "fay")
DUE = datetime(2026, 11, 5, 12)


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
            Upload(team, DUE + timedelta(days=day - 1, hours=rng.randint(-11, 11)),
                   rng.randint(0, 90))
            for day in range(3) for team in teams
            if rng.random() < 0.6 or (day, team) == (0, teams[0])
        ]  # fmt: skip
        submitters = sorted({it for one in uploads for it in one.team})
        extended, fixed, favored = (rng.choice(submitters) for _ in range(3))
        labs[slug] = lab = Lab(
            uploads, dict.fromkeys(STUDENTS, DUE) | {extended: DUE + timedelta(days=1)},
            0 if platform == "canvas" else rng.choice([5, 20]), rng.randint(1, 3),
            {fixed: 55}, {favored: 3},
        )  # fmt: skip
        by_hand += [[fixed, slug, "", 55, ""], [favored, slug, "all", "", 3]]
        settings += (
            f"[labs.{slug}]\ndue = {DUE}\nextensions.{extended} = {lab.due[extended]}\n"
            f"late.percent_per_day = {lab.percent}\nweight = {lab.weight}\n"
        )
        if platform in ("moodle", "groups"):
            settings += f'gradebook = "{slug}.csv"\n'
            times = {it: one.when for one in uploads for it in one.team}
            groups = {it: f"G_{n}" for n, team in enumerate(teams) for it in team}
            term.worksheet(f"{slug}.csv", 10 * at, {
                it: (groups[it] * (size > 1), times.get(it)) for it in STUDENTS
            })  # fmt: skip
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
            downloads.append(term.download(name, dict(files.values()), day + 1))
    term.table("hand.csv", by_hand)
    term.write("course.toml", settings)
    return labs, downloads


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(6), *map(large, range(6, 60))])
def test_order_and_batching_of_downloads_do_not_matter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    term, rng = Term(tmp_path, monkeypatch), random.Random(seed)
    labs, downloads = generate(term, rng)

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
