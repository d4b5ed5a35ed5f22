"""Read the points and comments that a teacher enters by hand."""

import io
import math
import re
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, zip_longest
from pathlib import Path
from typing import Any, NamedTuple

from p2pkit.classroom.lab_files.release import Course
from p2pkit.classroom.lab_files.rosters import ANONYMOUS, STUDENT
from p2pkit.classroom.lab_files.tables import (
    WORKBOOK,
    Rows,
    plain_word,
    plain_words,
    tables_in,
)
from p2pkit.core import LabError
from p2pkit.core.libraries import load

COLUMNS = (
    "student",
    "lab",
    "check",
    "attempt",
    "points",
    "adjust",
    "late_days",
    "comment",
)

NEEDS_HEADINGS = "needs the headings student, lab and any of " + ", ".join(COLUMNS[2:])

EVERY_ATTEMPT = "all"
"""In the column ``attempt``: the row holds for whichever attempt counts."""

ATTEMPT = re.compile(rf"a[0-9a-f]{{11}}|{EVERY_ATTEMPT}|")

IGNORED = "ignored"
"""Marks the teacher's own columns. Unknown ones are rejected as possible typos."""

HEADINGS = (
    {plain_word(column): column for column in COLUMNS}
    | {
        "id": "student",
        "studentid": "student",
        "comments": "comment",
        "adjustment": "adjust",
        "dayslate": "late_days",
    }
    | dict.fromkeys(
        plain_words("name fullname firstname lastname email note notes remarks"),
        IGNORED,
    )
)

NUMBER = re.compile(r"[+-]?(\d+([.,]\d{1,2}0*)?|[.,]\d{1,2})")
"""A number with at most two decimals, so a thousands separator is never misread."""


class Override(NamedTuple):
    """One row of the table."""

    check: str = ""  # if given, `points` replaces the points of this check alone
    points: float | None = None
    adjust: float = 0.0  # added after the late penalty
    late_days: int | None = None  # replaces the value from the platform's time
    comment: str = ""
    attempt: str = ""  # the id of the attempt that it was made for, if the row has one

    @property
    def is_final(self) -> bool:
        """Whether the row sets the whole grade."""
        return self.points is not None and not self.check

    def clashes(self, other: Override) -> bool:
        """Return whether two rows set the same value, so that only one can apply."""
        return None not in (self.late_days, other.late_days) or (
            None not in (self.points, other.points) and self.check == other.check
        )

    def key(self, student: str, slug: str) -> str:
        """Identify the row by its values, so that a comment may be reworded."""
        text = f"{student.casefold()} {slug} {self}"
        return f"{text} {self.comment}" if text.endswith("a comment") else text

    def __str__(self) -> str:
        values = self._asdict() | {"adjust": self.adjust or None}
        filled = [
            column for column in COLUMNS[2:-1] if values[column] not in ("", None)
        ]
        text = ", ".join(
            f"{column} {values[column]}".removesuffix(".0") for column in filled
        )
        return text or "a comment"


Overrides = Mapping[tuple[str, str], Sequence[Override]]
"""The override rows, keyed by student and lab."""


class Sheet(NamedTuple):
    """A table of overrides in a file."""

    number: int  # its index among the file's sheets, or among the separators
    where: str  # for messages
    rows: Rows
    headings_at: int  # the index of the row with the headings

    @property
    def columns(self) -> list[str]:
        """The name that each column has in `COLUMNS`; empty if it is unknown."""
        return _columns(self.rows[self.headings_at])


def overrides_in(
    path: Path,
    course: Course,
    students: Sequence[str] | None = None,
    revealed: Mapping[str, str] | None = None,
) -> Overrides:
    """Read a table with the headings in `COLUMNS`; student and lab are required.

    All sheets of a workbook are read. Raises `LabError`, naming the row, for anything
    that it cannot apply for certain. `revealed` is from `revealed_ids`.
    """
    slugs = course.slugs
    overrides: dict[tuple[str, str], list[Override]] = {}
    for sheet in sheets_in(path, slugs):
        for number, cells in rows_of(sheet, slugs):
            try:
                name = cells.get("student", "")
                name = (revealed or {}).get(name.casefold(), name)
                student = _match_known(name, students, "student")
                slug = _match_known(cells.get("lab", ""), slugs, "lab")
                row = override_of(cells, slug, course)
                earlier = overrides.setdefault((student, slug), [])
                _reject_clash(row, earlier)
                earlier.append(row)
            except LabError as error:
                reason = f"{sheet.where}, row {number}: {error}"
                raise LabError(reason) from None
    return overrides


def sheets_in(path: Path, slugs: Sequence[str]) -> list[Sheet]:
    """Return the tables of a file: one if it is text, any number in a workbook."""
    if path.read_bytes().startswith(WORKBOOK):
        sheets = list(_workbook_sheets(path, slugs))
    else:
        readings = enumerate(tables_in(path))  # one for each separator
        candidates = (_sheet(number, str(path), rows) for number, rows in readings)
        sheets = list(filter(None, candidates))[:1]
    if not sheets:
        reason = f"{path} {NEEDS_HEADINGS}"
        raise LabError(reason)
    return sheets


def _columns(headings: Sequence[str]) -> list[str]:
    return [HEADINGS.get(plain_word(heading), "") for heading in headings]


def _sheet(number: int, where: str, rows: Rows) -> Sheet | None:
    """Find the headings among some rows; return None if there are none."""
    for index, row in enumerate(rows):
        if {"student", "lab"}.issubset(_columns(row)):
            return Sheet(number, where, rows, index)
    return None


def _workbook_sheets(path: Path, slugs: Sequence[str]) -> Iterator[Sheet]:
    """Yield the sheets with overrides; reject one whose values are uncertain."""
    labs = {slug.casefold() for slug in slugs}
    tables = tables_in(path)
    unclear = list(_unclear_cells(path))
    for number, rows in enumerate(tables):
        where = f"{path}, sheet {number + 1}"
        if sheet := _sheet(number, where, rows):
            _reject_unclear(sheet, unclear[number])
            yield sheet
        elif any(cell.casefold() in labs for row in rows for cell in row):
            reason = f"{where} names a lab, so it {NEEDS_HEADINGS}"
            raise LabError(reason)


def _reject_unclear(sheet: Sheet, unclear: Sequence[tuple[Any, str]]) -> None:
    """Raise `LabError` if one of some cells would be read as part of an override."""
    ignored = {n for n, name in enumerate(sheet.columns, start=1) if name == IGNORED}
    for cell, why in unclear:
        if cell.row > sheet.headings_at + 1 and cell.column not in ignored:
            reason = f"{sheet.where}, cell {cell.coordinate}: {why}"
            raise LabError(reason)


def _unclear_cells(path: Path) -> Iterator[list[tuple[Any, str]]]:
    """Yield each sheet's merged cells and uncomputed formulas, with their problems.

    Libraries that write workbooks store nothing or 0 as a formula's value, and most
    request a recalculation when the file is opened.
    """
    read = load("openpyxl", "notebook").load_workbook
    data = path.read_bytes()
    with zipfile.ZipFile(path) as archive:  # openpyxl fills in these properties
        parts = [name for name in archive.namelist() if name.endswith("workbook.xml")]
        book = b"".join(map(archive.read, parts))
    is_stale = re.search(rb"""fullCalcOnLoad=["'](1|true)""", book)
    placeholders = (None,) if b"calcPr" in book else (None, 0)
    values = read(io.BytesIO(data), data_only=True).worksheets
    merged = "it is merged across rows; unmerge it, and enter the value in each row"
    uncomputed = (
        "its formula has no stored value, or a placeholder; recalculate and save the "
        "workbook in a spreadsheet program, or enter the value"
    )

    def is_uncomputed(stored: Any) -> bool:
        is_number = stored.data_type == "n"  # a computed empty text has another type
        return bool(is_stale) or (is_number and stored.value in placeholders)

    for index, sheet in enumerate(read(io.BytesIO(data)).worksheets):
        tall = [
            span.start_cell
            for span in sheet.merged_cells
            if span.max_row > span.min_row
        ]
        cells = chain.from_iterable(sheet.iter_rows())
        formulas = [cell.coordinate for cell in cells if cell.data_type == "f"]
        lacking = [
            sheet[name] for name in formulas if is_uncomputed(values[index][name])
        ]
        unclear = [(cell, merged) for cell in tall if cell.value is not None]
        yield unclear + [(cell, uncomputed) for cell in lacking]


def rows_of(sheet: Sheet, slugs: Sequence[str]) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the number and the cells of each row below the headings."""
    _require_known_headings(sheet)
    labs = {slug.casefold() for slug in slugs}
    heading_row = sheet.headings_at
    columns = sheet.columns
    for number, row in enumerate(sheet.rows[heading_row + 1 :], start=heading_row + 2):
        if not any(row) or row == sheet.rows[heading_row]:
            continue
        cells = dict(zip(columns, row, strict=False))
        names_lab = cells.get("lab", "").lstrip("# ").casefold() in labs
        if row[0].startswith("#") and not names_lab:
            continue
        if problem := _row_problem(row, columns, labs):
            reason = f"{sheet.where}, row {number}: {problem}"
            raise LabError(reason)
        yield number, cells


def _require_known_headings(sheet: Sheet) -> None:
    columns = sheet.columns
    for heading, column in zip(sheet.rows[sheet.headings_at], columns, strict=True):
        if heading and column != IGNORED and (not column or columns.count(column) > 1):
            reason = (
                f"{sheet.where}: the heading {heading!r} is unknown or repeated; use "
                f"{', '.join(COLUMNS)}"
            )
            raise LabError(reason)


def _row_problem(row: Sequence[str], columns: Sequence[str], labs: set[str]) -> str:
    """Return why a row may not be what the teacher meant; empty if it is certain."""
    later_lines = "\n".join(cell.partition("\n")[2] for cell in row).casefold()
    if labs.intersection(re.split(r'[" ]*[,;\t|\n][" ]*', later_lines)):
        return "a cell seems to contain the next rows; close its quote"
    if row[0].startswith("#"):
        return f"{row[0]!r} may be an id or a comment; remove the # or the row"
    if any(cell and not column for cell, column in zip_longest(row, columns)):
        return "it has more cells than headings; put a comment in quotes"
    return ""


def override_of(cells: Mapping[str, str], slug: str, course: Course) -> Override:
    """Parse the cells of a row; raises `LabError` for an invalid value."""
    lab = course.lab(slug)
    written = course.written(slug)
    check = cells.get("check", "").replace(",", ".")
    total = lab.points + sum(written.values())
    attempt = cells.get("attempt", "").lower()
    if not ATTEMPT.fullmatch(attempt):
        reason = (
            f"the attempt {attempt!r} is neither {EVERY_ATTEMPT} nor an id; copy the "
            "id from the report or from --explain"
        )
        raise LabError(reason)
    maximum = (
        written[check] if check in written else lab[check].points if check else total
    )
    if cells.get("points", "").startswith(("+", "-")):
        reason = f"points {cells['points']!r} has a sign; to add points, use adjust"
        raise LabError(reason)
    points = _number(cells, "points", maximum)
    days = _number(cells, "late_days", math.inf)
    if days is not None and (days < 0 or not days.is_integer()):
        reason = f"late_days must be a whole number, 0 or more, not {days:g}"
        raise LabError(reason)
    return Override(
        check,
        points,
        _number(cells, "adjust", total) or 0.0,
        None if days is None else int(days),
        cells.get("comment", ""),
        attempt,
    )


def _reject_clash(row: Override, earlier: Sequence[Override]) -> None:
    if any(row.clashes(other) for other in earlier if other.attempt == row.attempt):
        reason = "an earlier row overrides this too; remove one, or name each attempt"
        raise LabError(reason)


def _match_known(text: str, known: Sequence[str] | None, what: str) -> str:
    if known is None and (STUDENT.fullmatch(text) or ANONYMOUS.fullmatch(text)):
        return text
    for name in known or ():
        if name.casefold() == text.casefold():
            return name
    where = "on the roster" if what == "student" else f"one of {', '.join(known or ())}"
    reason = f"the {what} {text!r} is not {'a valid id' if known is None else where}"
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
