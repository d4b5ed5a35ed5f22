"""Edit the table of overrides.

One row changes, is added or is removed, and the headings gain the columns that it
needs. All other lines keep their bytes.
"""

import csv
import io
from collections import Counter
from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.form.text_file import BOM, TextFile
from p2pkit.classroom.grading.overrides import (
    EVERY_ATTEMPT,
    IGNORED,
    Override,
    override_of,
    overrides_in,
    rows_of,
    sheets_in,
)
from p2pkit.classroom.grading.reports.spreadsheets import FORMULA
from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.tables import SEPARATORS, WORKBOOK, ZERO_WIDTH
from p2pkit.core import LabError

NEW_TABLE = f"{BOM}student,lab,check,attempt,points,comment\n"
"""The byte-order mark tells Excel that the file is UTF-8."""

REMOVE = "remove"
"""In place of an attempt's id: the row is deleted."""


class Subject(NamedTuple):
    """The attempt that counts for a student in a lab."""

    student: str
    lab: str
    attempt: str
    same_file: frozenset[str]  # the ids of all attempts with this attempt's file
    lapsed: frozenset[str]  # the keys of the overrides that the grader did not apply

    def is_affected_by(self, row: Override) -> bool:
        """Return whether the grader applies one of the student's rows."""
        is_for_file = row.attempt in ("", EVERY_ATTEMPT, *self.same_file)
        return is_for_file and row.key(self.student, self.lab) not in self.lapsed


class Row(NamedTuple):
    """An override, and where it is."""

    number: int  # from 1
    student: str  # in lower case
    lab: str
    override: Override
    has_notes: bool = False  # whether the teacher's own columns are filled in


class OverridesTable:
    """The overrides as they are on disk now; raises `LabError` if they are invalid."""

    def __init__(
        self, path: Path, course: Course, revealed: Mapping[str, str] | None = None
    ) -> None:
        self.path = path
        self._course = course
        self._revealed = revealed or {}
        is_workbook = path.exists() and path.read_bytes().startswith(WORKBOOK)
        self._file = None if is_workbook else TextFile(path)
        self._rows = self._read(path) if path.exists() else []

    def rows_of(self, subject: Subject) -> list[Row]:
        """Return a student's rows for a lab."""
        key = subject.student.casefold(), subject.lab
        return [row for row in self._rows if (row.student, row.lab) == key]

    def applying(self, subject: Subject) -> list[Row]:
        """Return the rows that apply to an attempt."""
        return [
            row for row in self.rows_of(subject) if subject.is_affected_by(row.override)
        ]

    def row_with(self, subject: Subject, column: str) -> Row | None:
        """Return the row that has the final ``points``, or the ``late_days``."""
        for row in self.applying(subject):
            has_days = row.override.late_days is not None
            if row.override.is_final if column == "points" else has_days:
                return row
        return None

    def row_for(self, subject: Subject, check: str) -> Row | None:
        """Return the row that has a check's points, or else one that awaits them."""
        rows = [row for row in self.applying(subject) if row.override.check == check]
        return min(rows, key=lambda row: row.override.points is None, default=None)

    def set_points(
        self, subject: Subject, check: str, points: str, comment: str
    ) -> None:
        """Write points as they were typed; raises `LabError` and writes nothing."""
        old = self.row_for(subject, check)
        typed = override_of(
            {"check": check, "points": points}, subject.lab, self._course
        )
        after = (old.override if old else typed)._replace(points=typed.points)
        cells = {"points": points} if old else {"check": check, "points": points}
        if one_line(comment) != one_line(after.comment):
            after = after._replace(comment=one_line(comment))
            cells["comment"] = _as_text(after.comment)
        self._put(subject, old, after, cells)

    def set_value(self, subject: Subject, column: str, text: str) -> None:
        """Write the final ``points`` or the ``late_days``; see `set_points`."""
        old = self.row_with(subject, column)
        typed = override_of({column: text}, subject.lab, self._course)
        before = old.override if old else typed
        after = before._replace(**{column: getattr(typed, column)})
        self._put(subject, old, after, {column: text})

    def move(self, subject: Subject, override: Override, attempt: str) -> None:
        """Set the attempt of a row, or delete the row for `REMOVE`."""
        old = next(
            (row for row in self.rows_of(subject) if row.override == override), None
        )
        if old is None:
            reason = f"{self.path} no longer has that row: press Reload"
            raise LabError(reason)
        if attempt == REMOVE:
            self._save(old, None, {})
        else:
            moved = old._replace(override=override._replace(attempt=attempt))
            self._save(old, moved, {"attempt": attempt})

    def _put(
        self, subject: Subject, old: Row | None, after: Override, cells: dict[str, str]
    ) -> None:
        """Change or add a row; one that no longer says anything is deleted."""
        is_empty = after._replace(check="", attempt="") == Override()
        if is_empty and not (old and old.has_notes):
            if old:
                self._save(old, None, {})
            return
        if not after.attempt:  # or the row might pass to a resubmission
            after = after._replace(attempt=subject.attempt)
            cells = {"attempt": subject.attempt} | cells
        if old is None:
            cells = {"student": subject.student, "lab": subject.lab} | cells
        self._save(old, Row(0, subject.student.casefold(), subject.lab, after), cells)

    def _save(self, old: Row | None, new: Row | None, cells: Mapping[str, str]) -> None:
        """Write some cells, if the grader then reads `new` in place of `old`."""
        by_hand = "delete the row by hand"
        if new:
            by_hand = f"enter this by hand: {new.student}, {new.lab}, {new.override}"
        if self._file is None:
            reason = (
                f"{self.path} is a workbook, whose formulas and formats could be lost: "
                f"save it as CSV and set overrides to that file, or {by_hand}"
            )
            raise LabError(reason)
        with self._file.draft(self._file.text or NEW_TABLE) as original:
            table = _CsvTable(original, self._course)
        expected = [row for row in self._rows if row != old]
        number = old.number if old else None
        if new:
            text = table.edited(number, cells)
            expected.append(new)
        else:
            text = table.without(number)
        with self._file.draft(text) as draft:
            try:
                is_exact = _contents(self._read(draft)) == _contents(expected)
            except LabError:
                is_exact = False
        if not is_exact:
            reason = (
                f"{self.path} would not be read as it was meant after this change: "
                f"check its quotes, save it as UTF-8, or {by_hand}"
            )
            raise LabError(reason)
        self._file.save(text)

    def _read(self, path: Path) -> list[Row]:
        slugs = self._course.slugs
        overrides_in(path, self._course)  # its errors name the row
        labs = {slug.casefold(): slug for slug in slugs}
        rows = []
        for sheet in sheets_in(path, slugs):
            for number, cells in rows_of(sheet, slugs):
                slug = labs[cells["lab"].casefold()]
                override = override_of(cells, slug, self._course)
                named = zip(sheet.columns, sheet.rows[number - 1], strict=False)
                has_notes = any(cell for name, cell in named if name == IGNORED)
                student = cells["student"].casefold()
                student = self._revealed.get(student, student).casefold()
                rows.append(Row(number, student, slug, override, has_notes))
        return rows


class _CsvTable:
    """The records of a text file with overrides, each with its own line ending."""

    def __init__(self, path: Path, course: Course) -> None:
        self._file = TextFile(path)
        (self._sheet,) = sheets_in(path, course.slugs)
        self._separator = SEPARATORS[self._sheet.number]

    def edited(self, number: int | None, cells: Mapping[str, str]) -> str:
        """Return the text with some cells set in a row, or in a new last row."""
        sheet = self._sheet
        records = self._records()
        # The grader's reader drops empty lines around a first line "sep=;".
        offset = len(records) - len(sheet.rows)
        missing = [name for name in cells if name not in sheet.columns]
        columns = [*sheet.columns, *missing]
        for index, row in enumerate(sheet.rows):
            if missing and row == sheet.rows[sheet.headings_at]:
                headings = dict(enumerate(missing, start=len(row)))
                records[index + offset] = self._with(records[index + offset], headings)
        values = {columns.index(name): text for name, text in cells.items()}
        if number is not None:
            index = number - 1 + offset
            records[index] = self._with(records[index], values)
            return "".join(records)
        if not records[-1].endswith(("\r", "\n")):
            records[-1] += self._file.newline
        empty = self._separator * (len(columns) - 1) + self._file.newline
        return "".join([*records, self._with(empty, values)])

    def without(self, number: int | None) -> str:
        """Return the text without a row."""
        records = self._records()
        first = 1 - (len(records) - len(self._sheet.rows))  # see `edited`
        return "".join(record for n, record in enumerate(records, first) if n != number)

    def _records(self) -> list[str]:
        """Split the text into rows; one with a quoted cell may span several lines."""
        lines = io.StringIO(self._file.text, newline="").readlines()
        reader = csv.reader(lines, delimiter=self._separator)
        ends = [reader.line_num for _ in reader]
        return ["".join(lines[start:end]) for start, end in pairwise([0, *ends])]

    def _with(self, record: str, values: Mapping[int, str]) -> str:
        """Return a record with other values in some columns."""
        lines = io.StringIO(record, newline="")
        cells = next(csv.reader(lines, delimiter=self._separator))
        cells += [""] * (max(values) + 1 - len(cells))
        for column, value in values.items():
            cells[column] = value
        text = io.StringIO()
        csv.writer(text, delimiter=self._separator).writerow(cells)
        line_end = record.removeprefix(record.rstrip("\r\n"))
        return text.getvalue().removesuffix("\r\n") + line_end


def one_line(comment: str) -> str:
    """Return a comment as a text field can hold it."""
    return " ".join(comment.translate(ZERO_WIDTH).split())


def _as_text(cell: str) -> str:
    """Keep a spreadsheet from evaluating a cell; the grader drops the apostrophe."""
    return f"'{cell}" if cell.startswith((*FORMULA, "'")) else cell


def _contents(rows: list[Row]) -> Counter[tuple[str, str, Override]]:
    return Counter((row.student, row.lab, row.override) for row in rows)
