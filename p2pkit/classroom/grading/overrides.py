"""Read the points and comments that a teacher enters by hand."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.lab_files.tables import plain_word, plain_words, tables_in
from p2pkit.classroom.labs import find
from p2pkit.core import LabError

COLUMNS = ("student", "lab", "check", "points", "adjust", "late_days", "comment")

IGNORED = "ignored"
"""Marks the teacher's own columns. Unknown ones are rejected as possible typos."""

HEADINGS = {plain_word(one): one for one in COLUMNS} | {
    "id": "student", "studentid": "student", "comments": "comment",
    "adjustment": "adjust", "dayslate": "late_days",
} | dict.fromkeys(
    plain_words("name fullname firstname lastname email note notes remarks"), IGNORED
)  # fmt: skip

NUMBER = re.compile(r"[+-]?(\d+([.,]\d{1,2}0*)?|[.,]\d{1,2})")
"""A number with at most two decimals, so a thousands separator is never misread."""


class Override(NamedTuple):
    """One row of the table."""

    check: str = ""  # if given, `points` replaces the points of this check alone
    points: float | None = None
    adjust: float = 0.0  # added after the late penalty
    late_days: int | None = None  # replaces the value from the platform's time
    comment: str = ""


Overrides = Mapping[tuple[str, str], Sequence[Override]]
"""The override rows, keyed by student and lab."""


def overrides_in(
    path: Path, slugs: Sequence[str], students: Sequence[str] | None = None
) -> Overrides:
    """Read a table with the headings in `COLUMNS`; student and lab are required.

    Raises `LabError`, naming the row, for anything that it cannot apply for certain.
    """
    tables = [
        (rows, at)
        for rows in tables_in(path)
        for at, row in enumerate(rows)
        if {"student", "lab"} <= {HEADINGS.get(plain_word(one)) for one in row}
    ]
    if not tables:
        reason = f"{path} needs the headings student, lab and any of " + ", ".join(
            COLUMNS[2:]
        )
        raise LabError(reason)
    rows, at = tables[0]
    columns = [HEADINGS.get(plain_word(one), "") for one in rows[at]]
    for heading, column in zip(rows[at], columns, strict=True):
        if heading and column != IGNORED and (not column or columns.count(column) > 1):
            reason = (
                f"{path}: the heading {heading!r} is unknown or repeated; use "
                f"{', '.join(COLUMNS)}"
            )
            raise LabError(reason)
    found: dict[tuple[str, str], list[Override]] = {}
    for number, row in enumerate(rows[at + 1 :], start=at + 2):
        if not any(row) or row == rows[at] or row[0].startswith("#"):
            continue
        try:
            cells = dict(zip(columns, row, strict=False))
            if cells.get("") or any(row[len(columns) :]):
                reason = "it has more cells than headings; put a comment in quotes"
                raise LabError(reason)  # noqa: TRY301  # to add the row's number
            student = _match_known(cells.get("student", ""), students, "student")
            slug = _match_known(cells.get("lab", ""), slugs, "lab")
            earlier = found.setdefault((student, slug), [])
            earlier.append(_override(cells, slug, earlier))
        except LabError as error:
            reason = f"{path}, row {number}: {error}"
            raise LabError(reason) from None
    return found


def _override(cells: Mapping[str, str], slug: str, earlier: list[Override]) -> Override:
    lab, check = find(slug), cells.get("check", "").replace(",", ".")
    maximum = lab[check].points if check else lab.points
    if cells.get("points", "").startswith(("+", "-")):
        reason = f"points {cells['points']!r} has a sign; to add points, use adjust"
        raise LabError(reason)
    points, days = (
        _number(cells, "points", maximum),
        _number(cells, "late_days", math.inf),
    )
    if days is not None and (days < 0 or not days.is_integer()):
        reason = f"late_days must be a whole number, 0 or more, not {days:g}"
        raise LabError(reason)
    for one in earlier:
        is_twice = points is not None and one.points is not None and one.check == check
        if is_twice or (days is not None and one.late_days is not None):
            reason = "an earlier row sets the same value; remove one of them"
            raise LabError(reason)
    return Override(
        check, points, _number(cells, "adjust", lab.points) or 0.0,
        None if days is None else int(days), cells.get("comment", ""),
    )  # fmt: skip


def _match_known(text: str, known: Sequence[str] | None, what: str) -> str:
    if known is None and text:
        return text
    for one in known or ():
        if one.casefold() == text.casefold():
            return one
    where = "on the roster" if what == "student" else f"one of {', '.join(known or ())}"
    reason = f"the {what} {text!r} is not {where}"
    raise LabError(reason)


def _number(cells: Mapping[str, str], column: str, most: float) -> float | None:
    text = cells.get(column, "").replace("\N{MINUS SIGN}", "-")
    if not text:
        return None
    if not NUMBER.fullmatch(text):
        reason = f"{column} must be a number with at most two decimals, not {text!r}"
        raise LabError(reason)
    value = float(text.replace(",", "."))
    if abs(value) > most:
        reason = f"{column} is {text}, but the maximum is {most:g}"
        raise LabError(reason)
    return value
