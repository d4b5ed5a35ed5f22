"""Final grades: automatic results, the late policy and the teacher's overrides.

Automatic results are stored untouched and the rest is applied whenever the tables are
written, so a regrade never loses an override and an override needs no regrade.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.overrides import Override, Overrides
from p2pkit.classroom.grading.platforms import Label
from p2pkit.classroom.grading.results import Record, Result, replace_file
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.labs import find
from p2pkit.core import LabError

VERSION = 1
"""Format version of the files in ``entries/``."""


class Entry(msgspec.Struct, frozen=True):
    """The automatic result of one student in one lab, and how the work arrived."""

    record: Record
    label: Label = Label("", "")
    submitted: datetime | None = None
    team: tuple[str, ...] = ()
    is_own: bool = True  # false if the work came through a partner or a group
    rules: str = ""  # digest of the lab, p2pkit and the policy that graded it
    version: int = VERSION

    @property
    def key(self) -> tuple[str, str]:
        return self.record.result.student, self.record.result.lab


class Grade(msgspec.Struct, frozen=True):
    """A final grade."""

    entry: Entry
    result: Result  # with the final points, or the reason why there are none
    late: str = ""  # such as "2 days", for tables
    steps: tuple[str, ...] = ()  # how the automatic points became the final ones
    comments: tuple[str, ...] = ()


class Gradebook:
    """The entries of all runs that wrote to one output folder."""

    def __init__(self, out: Path) -> None:
        self.folder = out / "entries"
        self.entries = {one.key: one for one in self._stored(out)}
        if not self.folder.is_dir():
            self.folder.mkdir(parents=True)
            for one in list(self.entries.values()):
                self.put(one)

    def put(self, entry: Entry) -> None:
        self.entries[entry.key] = entry
        replace_file(self._path(entry.key), msgspec.json.encode(entry))

    def remove(self, key: tuple[str, str]) -> None:
        del self.entries[key]
        self._path(key).unlink(missing_ok=True)

    def grades(self, settings: Settings, overrides: Overrides) -> list[Grade]:
        """Return all final grades, sorted by student and lab."""
        return [
            grade_of(
                self.entries.get(key) or _absent_entry(*key),
                settings,
                overrides.get(key, ()),
            )
            for key in sorted({*self.entries, *overrides})
        ]

    def _path(self, key: tuple[str, str]) -> Path:
        return self.folder / f"{key[0]}.{key[1]}.json"

    def _stored(self, out: Path) -> Iterator[Entry]:
        path = out / "grades.json"
        try:
            if not self.folder.is_dir() and path.is_file():  # written by version 0.1
                results = msgspec.json.decode(path.read_bytes(), type=list[Result])
                yield from (Entry(Record("", one)) for one in results)
            for path in sorted(self.folder.glob("*.json")):
                entry = msgspec.json.decode(path.read_bytes(), type=Entry)
                if entry.version > VERSION:
                    reason = f"{path} was written by a newer p2pkit: upgrade this one"
                    raise LabError(reason)
                yield entry
        except msgspec.MsgspecError as error:
            reason = f"{path} is damaged ({error}): delete it and grade that work again"
            raise LabError(reason) from error


def grade_of(entry: Entry, settings: Settings, rows: Sequence[Override]) -> Grade:
    """Apply, in this order: points per check, lateness, adjustments, a fixed total."""
    result, steps = entry.record.result, list[str]()
    by_check = {one.check: one.points for one in rows if one.points is not None}
    total = by_check.pop("", None)
    comments = tuple(
        f"Check {one.check}: {one.comment}" if one.check else one.comment
        for one in rows if one.comment
    )  # fmt: skip
    result = _with_checks(result, by_check, steps)
    earned, refused = result.earned, result.refused
    days = next((one.late_days for one in rows if one.late_days is not None), None)
    days = _days_late(entry, settings, steps) if days is None else days
    policy, late = settings.late, ""
    if days is None:
        late = "yes"
        if policy.costs and not refused:
            refused = (
                "the points are withheld: the work is marked late, but its time is "
                "unknown; enter late_days in the overrides"
            )
    elif days:
        late = f"{days} day{'s' * (days > 1)}"
        lost = min(earned, result.points * policy.percent_per_day * days / 100)
        if policy.max_days is not None and days > policy.max_days:
            lost = earned
        earned -= lost
        steps.append(f"{late} late: {-lost:+g} points" if lost else f"{late} late")
    for one in rows:
        if one.adjust:
            earned += one.adjust
            steps.append(f"adjusted by the teacher: {one.adjust:+g} points")
    if total is not None:
        earned, refused = total, ""
        steps.append(f"set by the teacher: {total:g} points")
    result = structs.replace(result, earned=round(max(0.0, earned), 2), refused=refused)
    return Grade(entry, result, late, tuple(steps), comments)


def _with_checks(
    result: Result, points: Mapping[str, float], steps: list[str]
) -> Result:
    checks = []
    for one in result.checks:
        earned = points.get(one.id, one.earned)
        if one.id in points:
            steps.append(f"check {one.id} set by the teacher: {earned:g} points")
        checks.append(structs.replace(one, earned=earned))
    change = sum(one.earned for one in checks) - sum(
        one.earned for one in result.checks
    )
    return structs.replace(result, checks=tuple(checks), earned=result.earned + change)


def _days_late(entry: Entry, settings: Settings, steps: list[str]) -> int | None:
    """Return the days late, rounded up; None if late by an unknown time."""
    student, slug = entry.key
    due = settings.due(slug, entry.team or [student])
    if due is None or entry.submitted is None:
        return None if entry.label.is_late else 0
    over_s = entry.submitted.timestamp() - due.timestamp()
    if over_s <= settings.late.grace_minutes * 60:
        return 0
    submitted = settings.local(entry.submitted)
    steps.append(f"submitted {submitted:%Y-%m-%d %H:%M}, due {due:%Y-%m-%d %H:%M}")
    return math.ceil(over_s / timedelta(days=1).total_seconds())


def _absent_entry(student: str, slug: str) -> Entry:
    """Return the entry of a student who has overrides but submitted nothing."""
    why = "no submission; only points without a check can give a grade"
    return Entry(Record("", Result(student, slug, "", find(slug).points, refused=why)))
