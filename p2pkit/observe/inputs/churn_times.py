"""The times in a churn trace: numbers with or without a unit, Unix times and dates."""

# ruff: noqa: EM102, TRY003

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from math import inf, isfinite
from typing import NamedTuple

from p2pkit.observe.inputs.churn_columns import DATE, UNITS_S, TraceTable
from p2pkit.observe.inputs.tables import (
    FormatError,
    Row,
    TextTable,
    parse_number,
    words_of,
)

TIME_ROLES = ("time", "start", "end", "duration")
NO_END_WORDS = ("", "inf", "nan", "nat", "na")

UNIX_RANGE_S = (6e8, 4.2e9)
"""The years 1989 to 2103. Such numbers, or 1000**n times them, are Unix times."""

UNIX_UNITS = ("seconds", "milliseconds", "microseconds", "nanoseconds")

COMMA_NUMBER = re.compile(r"0,\d+|\d+,(\d\d?|\d{4,})")
COMMA_THOUSANDS = re.compile(r"[1-9]\d?\d?,\d{3}")
DOT_THOUSANDS = re.compile(r"[1-9]\d?\d?\.\d{3}")
NUMBER_WITH_UNIT = re.compile(r"(?P<number>[\d.,]+) ?(?P<unit>[^\W\d]+)")
HOURS_MINUTES_SECONDS = re.compile(r"(\d+):(\d\d):(\d\d\.?\d*)")
COMPACT_DATE = re.compile(r"20[0-4]\d[01]\d[0-3]\d")


class TraceTimes(NamedTuple):
    """Each time column in seconds, by role, and a description of how it was written."""

    times_s: dict[str, list[float]]
    form: str


class _TimeColumn(NamedTuple):
    role: str
    position: int
    unit: str | None  # from the caller or the title


class _Quantity(NamedTuple):
    text: str  # the number as it was written
    number: float
    unit: str | None


def read_times(trace: TraceTable, unit: str | None) -> TraceTimes:
    """Convert the time columns to seconds; dates count from the earliest one."""
    columns = _time_columns(trace, unit)
    parser = _TimeParser(_time_cells(trace))
    times_s = {}
    for column in columns:
        _reject_date_as_number(trace, column)
        times_s[column.role] = [parser.seconds(row, column) for row in trace.rows]
    form = parser.common_form()
    _require_units(columns, form)
    if form != "numbers":
        return TraceTimes(_from_earliest(times_s), form)
    units = sorted({column.unit for column in columns if column.unit})
    return TraceTimes(times_s, ", ".join(units) or "seconds")


def require_seconds(trace: TraceTable, table: TextTable) -> None:
    """Reject numbers read as seconds if they, or the lines above, say otherwise."""
    _reject_other_notations(_time_cells(trace), table.separator)
    _reject_unit_in_remarks(table, first_data_line=trace.rows[0].line)


def _time_columns(trace: TraceTable, unit: str | None) -> list[_TimeColumn]:
    columns = []
    for role in TIME_ROLES:
        if role in trace.roles:
            position = trace.roles[role]
            words = reversed(trace.title_words(position))
            title_unit = next((word for word in words if word in UNITS_S), None)
            columns.append(_TimeColumn(role, position, unit or title_unit))
    return columns


def _time_cells(trace: TraceTable) -> list[str]:
    positions = [trace.roles[role] for role in TIME_ROLES if role in trace.roles]
    return [row.cell(position) for row in trace.rows for position in positions]


def _from_earliest(times_s: Mapping[str, list[float]]) -> dict[str, list[float]]:
    """Count the points in time from the earliest one; durations stay as they are."""
    point_roles = [role for role in times_s if role != "duration"]
    earliest_s = min(min(times_s[role]) for role in point_roles)
    shifted_s = dict(times_s)
    for role in point_roles:
        shifted_s[role] = [round(at_s - earliest_s, 6) for at_s in times_s[role]]
    return shifted_s


# Parsing one cell.


class _TimeParser:
    """Converts cells to seconds, and notes the forms in which times are written."""

    def __init__(self, cells: Sequence[str]) -> None:
        has_decimal_comma = any(map(COMMA_NUMBER.fullmatch, cells))
        self._thousands = DOT_THOUSANDS if has_decimal_comma else COMMA_THOUSANDS
        self._first_row_by_form: dict[str, Row] = {}

    def seconds(self, row: Row, column: _TimeColumn) -> float:
        """Return the duration or the point in time that a row has in a column."""
        cell = row.cell(column.position)
        if column.role in ("end", "duration") and cell.lower() in NO_END_WORDS:
            return inf  # still online when the trace ends
        if column.role == "duration":
            return self._duration_s(cell, row, column.unit)
        if DATE.match(cell):
            at_s, form = _date_as_time(cell, row)
        else:
            quantity = self._quantity(cell, row, column.unit)
            at_s, form = _quantity_as_time(quantity, row)
        self._first_row_by_form.setdefault(form, row)
        return at_s

    def common_form(self) -> str:
        """Return the form of all points in time so far; raise if they have several."""
        forms = self._first_row_by_form
        if len(forms) > 1:
            mixed = " and ".join(f"{form} in {row}" for form, row in forms.items())
            raise FormatError(f"the trace mixes {mixed}: write all times alike")
        return next(iter(forms), "numbers")

    def _duration_s(self, cell: str, row: Row, unit: str | None) -> float:
        if span := HOURS_MINUTES_SECONDS.fullmatch(cell):
            hours, minutes, seconds = span.groups()
            return 3600 * int(hours) + 60 * int(minutes) + float(seconds)
        quantity = self._quantity(cell, row, unit)
        return quantity.number * UNITS_S[quantity.unit or "s"]

    def _quantity(self, cell: str, row: Row, unit: str | None) -> _Quantity:
        """Parse ``90`` or ``1.5 min``; a unit in the cell overrides the column's."""
        text = cell
        suffixed = NUMBER_WITH_UNIT.fullmatch(cell)
        if suffixed and suffixed["unit"] in UNITS_S:
            text = suffixed["number"]
            unit = suffixed["unit"]
        number = parse_number(text)
        if number is None or not isfinite(number) or number < 0:
            raise FormatError(
                f"{text[:40]!r} in {row} is not a time: write a number from 0 up, or a "
                "date such as 2026-03-04 10:00:01"
            )
        if self._thousands.fullmatch(text):
            raise FormatError(
                f"{text!r} in {row} may have a thousands separator: remove it"
            )
        return _Quantity(text, number, unit)


def _date_as_time(cell: str, row: Row) -> tuple[float, str]:
    """Return the Unix time of a date, by default in UTC, and the name of its form."""
    iso_text = cell.replace("/", "-").replace(" UTC", "Z")
    try:
        date = datetime.fromisoformat(iso_text)
    except ValueError as error:
        raise FormatError(f"{cell[:40]!r} in {row} is no date: {error}") from None
    if date.tzinfo:
        return date.timestamp(), "dates with a zone"
    return date.replace(tzinfo=UTC).timestamp(), "dates"


def _quantity_as_time(quantity: _Quantity, row: Row) -> tuple[float, str]:
    """Return a Unix time or a plain number in seconds, and the name of its form."""
    text, number, unit = quantity
    possible_units = (unit,) if unit else UNIX_UNITS
    for unix_unit in possible_units:
        at_s = number * UNITS_S[unix_unit]
        if UNIX_RANGE_S[0] < at_s < UNIX_RANGE_S[1]:
            return at_s, f"Unix {unix_unit}"
    if not unit and (number >= 1e8 or COMPACT_DATE.fullmatch(text)):
        raise FormatError(
            f"{text!r} in {row} is an unlikely number of seconds: pass unit= to "
            "read_churn, or write dates as 2026-03-04 10:00:01"
        )
    return round(number * UNITS_S[unit or "s"], 9), "numbers"


# Rejecting times whose unit is in doubt.


def _reject_date_as_number(trace: TraceTable, column: _TimeColumn) -> None:
    """Reject a column titled ``date`` whose numbers are too small for Unix times."""
    first_row = trace.rows[0]
    if column.unit or "date" not in trace.title_words(column.position):
        return
    number = parse_number(first_row.cell(column.position))
    if number is not None and 1e4 < number < UNIX_RANGE_S[0]:
        raise FormatError(f"{first_row} has a date as a number: use ISO 8601")


def _require_units(columns: Sequence[_TimeColumn], form: str) -> None:
    """Reject an end or a duration without a unit beside times that are not seconds."""
    if form == "Unix seconds":
        return
    has_other_unit = any(UNITS_S[column.unit or "s"] != 1 for column in columns)
    is_subsecond_unix = form.endswith("seconds")
    if not (has_other_unit or is_subsecond_unix):
        return
    # A date or a Unix time shows its own unit.
    needs_unit = ("end", "duration") if form == "numbers" else ("duration",)
    for column in columns:
        if column.role in needs_unit and not column.unit:
            raise FormatError(
                f"the {column.role} has no unit, and the other times are not seconds: "
                "add the unit to its title, or pass unit= to read_churn"
            )


def _reject_other_notations(cells: Sequence[str], separator: str) -> None:
    """Reject numbers that may be spreadsheet dates or have a thousands separator."""
    dotted = [cell for cell in cells if "." in cell]
    what = ""
    if dotted and all(map(DOT_THOUSANDS.fullmatch, dotted)):
        is_padded = len(dotted) < len(cells) and any(
            cell.endswith("0") for cell in dotted
        )
        what = "have a thousands separator" if separator == ";" or is_padded else ""
    if all(re.fullmatch(r"[345]\d{4}([.,]\d+)?", cell) for cell in cells if cell):
        is_fine = any(len(cell) > 9 for cell in cells)
        what = "be a spreadsheet's date in days" if is_fine else what
    if what:
        raise FormatError(
            f"{(dotted or cells)[0]!r} may {what}: write it otherwise, or pass unit= "
            "to read_churn"
        )


def _reject_unit_in_remarks(table: TextTable, first_data_line: int) -> None:
    """Reject a remark such as "times in ms" in a comment or a row above the data."""
    words = list(table.remarks)
    for row in table.rows:
        if row.line < first_data_line:
            words += words_of(" ".join(row.cells))
    for word in re.findall(r"\b(?:in|units?|times?) (?=(\w+))", " ".join(words)):
        if UNITS_S.get(word, 1) != 1:
            raise FormatError(
                f"a line above the data mentions {word!r}: pass unit= to read_churn"
            )
