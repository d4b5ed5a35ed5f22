"""Final grades: automatic results, the late policy and the teacher's overrides.

Automatic results are stored untouched and the rest is applied whenever the tables are
written, so a regrade never loses an override and an override needs no regrade.
"""

import math
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import NamedTuple

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.overrides import Override
from p2pkit.classroom.grading.platforms import Label
from p2pkit.classroom.grading.results import CheckResult, Record, Result
from p2pkit.classroom.grading.settings import Settings

WRITTEN = "written answer"
"""The category of the points that a teacher gives for a manually graded cell."""


class Entry(msgspec.Struct, frozen=True):
    """The automatic result of the attempt that counts, and how the work arrived."""

    record: Record
    label: Label = Label("", "")
    submitted: datetime | None = None
    team: tuple[str, ...] = ()
    is_own: bool = True  # false if the work came through a partner or a group
    attempt: str = ""  # its id
    earliest: datetime | None = None  # an earlier time that may be the right one
    is_file_date: bool = False  # whether that is only a bound: it may be earlier still
    is_stray: bool = False  # it came with another assignment, so has no label or time

    @property
    def key(self) -> tuple[str, str]:
        return self.record.result.student, self.record.result.lab


class Lapse(NamedTuple):
    """An override that is not applied."""

    row: Override
    why: str
    is_movable: bool = False  # whether it would apply if it named another attempt


class Grade(msgspec.Struct, frozen=True):
    """A final grade."""

    entry: Entry
    result: Result  # with the final points, or the reason why there are none
    late: str = ""  # such as "2 days", for tables
    steps: tuple[str, ...] = ()  # how the automatic points became the final ones
    comments: tuple[str, ...] = ()
    pending: tuple[str, ...] = ()  # the written answers that have no points yet
    attempts: tuple[str, ...] = ()  # a sentence on each
    lapsed: tuple[Lapse, ...] = ()
    is_joint: bool = True  # false if the partners submitted different files


def grade_of(
    entry: Entry,
    settings: Settings,
    rows: Sequence[Override],
    written: Mapping[str, float] | None = None,
) -> Grade:
    """Apply, in this order: points per check, lateness, adjustments, a fixed total.

    `written` has the maximum points of the lab's manually graded cells.
    """
    result, steps, written = entry.record.result, list[str](), written or {}
    answers = [
        CheckResult(it, "Graded by hand", WRITTEN, most, 0)
        for it, most in written.items()
    ]
    result = structs.replace(
        result,
        points=result.points + sum(written.values()),
        checks=result.checks and (*result.checks, *answers),
    )
    by_check = {one.check: one.points for one in rows if one.points is not None}
    total = by_check.pop("", None)
    comments = tuple(
        f"Check {one.check}: {one.comment}" if one.check else one.comment
        for one in rows if one.comment
    )  # fmt: skip
    result = _with_checks(result, by_check, steps)
    earned, refused = result.earned, result.refused
    pending = () if refused else tuple(one for one in written if one not in by_check)
    if pending:
        refused = (
            f"pending: the written answers {', '.join(pending)} have no points yet"
        )
    days = next((one.late_days for one in rows if one.late_days is not None), None)
    policy, late = settings.lab(result.lab).late or settings.late, ""
    if days is None:
        days = _days_late(entry, settings, policy.grace_minutes, steps)
        if entry.is_stray and policy.costs:
            refused = refused or (
                "the points are withheld: the work came with another assignment, so it "
                "may be late; enter late_days in the overrides"
            )
        if days and entry.earliest and policy.costs:
            earlier = structs.replace(entry, submitted=entry.earliest)
            if entry.is_file_date:
                days, refused = 0, refused or (
                    "the points are withheld: the file is older than the worksheet's "
                    "time, so it may be on time; enter late_days in the overrides"
                )  # fmt: skip
            elif days != _days_late(earlier, settings, policy.grace_minutes, []):
                days, refused = 0, refused or (
                    "the points are withheld: it may have been submitted at "
                    f"{settings.local(entry.earliest):%Y-%m-%d %H:%M} or "
                    f"{entry.submitted:%Y-%m-%d %H:%M}, which give different "
                    "penalties; enter late_days in the overrides"
                )  # fmt: skip
    else:
        steps.append(f"days late set by the teacher: {days}")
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
        earned, refused, pending = total, "", ()
        steps.append(f"set by the teacher: {total:g} points")
    values = [one.check for one in rows if one.points is not None]
    values += ["late_days" for one in rows if one.late_days is not None]
    if len(values) > len({*values}):
        refused = "two overrides set the same value; remove one of them"
    result = structs.replace(result, earned=round(max(0.0, earned), 2), refused=refused)
    return Grade(entry, result, late, tuple(steps), comments, pending)


def _with_checks(
    result: Result, points: Mapping[str, float], steps: list[str]
) -> Result:
    checks = []
    for one in result.checks:
        earned = points.get(one.id, one.earned)
        if one.id in points:
            kind = WRITTEN if one.group == WRITTEN else "check"
            steps.append(f"{kind} {one.id} set by the teacher: {earned:g} points")
        checks.append(structs.replace(one, earned=earned))
    change = sum(one.earned for one in checks) - sum(
        one.earned for one in result.checks
    )
    return structs.replace(result, checks=tuple(checks), earned=result.earned + change)


def _days_late(
    entry: Entry, settings: Settings, grace_minutes: float, steps: list[str]
) -> int | None:
    """Return the days late, rounded up; None if late by an unknown time."""
    student, slug = entry.key
    due = settings.due(slug, entry.team or [student])
    if due is None or entry.submitted is None:
        return None if entry.label.is_late else 0
    over_s = math.floor(entry.submitted.timestamp()) - due.timestamp()
    if over_s <= grace_minutes * 60:
        return 0
    submitted = settings.local(entry.submitted)
    steps.append(f"submitted {submitted:%Y-%m-%d %H:%M}, due {due:%Y-%m-%d %H:%M}")
    return math.ceil(over_s / timedelta(days=1).total_seconds())
