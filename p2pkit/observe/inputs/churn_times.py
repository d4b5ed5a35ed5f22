"""The times in a churn trace: numbers with or without a unit, Unix times and dates."""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from math import inf, isfinite

from p2pkit.observe.inputs.tables import FormatError, Row, Table, parse_number, words_of

UNIT_WORDS = {
    1e-9: "ns nsec nano nanos nanosec nanoseconds",
    1e-6: "us \u00b5s \u03bcs usec micro micros microsec microseconds",
    1e-3: "ms msec msecs milli millis millisec millisecs millisecond milliseconds",
    1.0: "s sec secs second seconds",
    60.0: "min mins minute minutes",
    3600.0: "h hr hrs hour hours",
    86400.0: "day days",
}
UNITS_S = {word: unit_s for unit_s, text in UNIT_WORDS.items() for word in text.split()}
UNIX_UNITS = ("seconds", "milliseconds", "microseconds", "nanoseconds")
UNIX_RANGE_S = (6e8, 4.2e9)  # the years 1989 to 2103

DATE = re.compile(r"\d{4}[-/]\d\d[-/]\d\d")


def read_times(
    trace: Table, roles: Mapping[str, int], unit: str | None
) -> tuple[dict[str, list[float]], str]:
    """Return the time columns in seconds, by role, and how they were written."""
    columns = {role: c for role, c in roles.items() if role not in ("node", "event")}
    units = {}
    times_s: dict[str, list[float]] = {role: [] for role in columns}
    forms: dict[str, Row] = {}
    for role, column in columns.items():
        titled = list(filter(UNITS_S.get, words_of(trace.title(column))))
        units[role] = unit or "".join(titled[-1:])
        for row in trace.rows:
            cell = row.cell(column)
            try:
                at_s, form = _parse_time(cell, role, units[role])
            except ValueError as error:
                raise FormatError(f"{cell[:40]!r} in {row} is {error}") from None
            times_s[role].append(at_s)
            if form:
                forms.setdefault(form, row)
    if len(forms) > 1:
        mixed = " and ".join(f"{form} in {row}" for form, row in forms.items())
        raise FormatError(f"the trace mixes {mixed}: write all times alike")
    (form,) = forms
    cells = sorted(trace.values(*columns.values()) - {""})
    _require_clear_numbers(cells, units, form)
    if form == "numbers" and not any(units.values()):
        _require_seconds(trace, cells)
    if form == "numbers":
        return times_s, ", ".join(sorted(set(units.values()) - {""})) or "seconds"
    points = columns.keys() - {"duration"}
    earliest_s = min(min(times_s[role]) for role in points)
    for role in points:
        times_s[role] = [round(at_s - earliest_s, 6) for at_s in times_s[role]]
    return times_s, form


def _parse_time(cell: str, role: str, unit: str) -> tuple[float, str]:
    """Return a cell in seconds and, if it is a point in time, the name of its form."""
    if role in ("end", "duration") and cell.lower() in ("", "inf", "nan", "nat", "na"):
        return inf, ""  # still online when the trace ends
    span = re.fullmatch(r"(\d+):(\d\d):(\d\d\.?\d*)", cell)
    if role == "duration" and span:
        return 3600 * int(span[1]) + 60 * int(span[2]) + float(span[3]), ""
    if role != "duration" and DATE.match(cell):
        try:
            date = datetime.fromisoformat(cell.replace("/", "-").replace(" UTC", "Z"))
        except ValueError as error:
            raise FormatError(f"no date: {error}") from None
        form = "dates with a zone" if date.tzinfo else "dates"
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp(), form
    return _parse_quantity(cell, role, unit)


def _parse_quantity(cell: str, role: str, unit: str) -> tuple[float, str]:
    suffixed = re.fullmatch(r"([\d.,]+) ?([^\W\d]+)", cell)
    if suffixed and suffixed[2] in UNITS_S:
        cell, unit = suffixed.groups()
    number = parse_number(cell)
    if number is None or not isfinite(number) or number < 0:
        raise FormatError("not a time: write a number from 0 up, or an ISO 8601 date")
    if role == "duration":
        return number * UNITS_S[unit or "s"], ""
    for unix_unit in (unit,) if unit else UNIX_UNITS:
        if UNIX_RANGE_S[0] < number * UNITS_S[unix_unit] < UNIX_RANGE_S[1]:
            return number * UNITS_S[unix_unit], f"Unix {unix_unit}"
    if not unit and (number >= 1e8 or re.fullmatch(r"20[0-4]\d[01]\d[0-3]\d", cell)):
        raise FormatError("an unlikely number of seconds: pass unit= to read_churn")
    return round(number * UNITS_S[unit or "s"], 9), "numbers"


def _require_clear_numbers(cells: list[str], units: dict[str, str], form: str) -> None:
    """Reject thousands separators, and a missing unit beside one other than seconds."""
    has_decimal_comma = any(re.fullmatch(r"0,\d+|\d+,(\d\d?|\d{4,})", c) for c in cells)
    thousands = r"[1-9]\d?\d?\.\d{3}" if has_decimal_comma else r"[1-9]\d?\d?,\d{3}"
    for cell in filter(re.compile(thousands + r"(?!\d)").match, cells):
        raise FormatError(f"{cell!r} may have a thousands separator: remove it")
    used = (*units.values(), form.removeprefix("Unix "))
    for role in ("end", "duration") if form == "numbers" else ("duration",):
        if units.get(role) == "" and any(UNITS_S.get(unit, 1) != 1 for unit in used):
            raise FormatError(
                f"the {role} has no unit, and the other times are not seconds: add "
                "the unit to its title, or pass unit= to read_churn"
            )


def _require_seconds(trace: Table, cells: list[str]) -> None:
    """Reject numbers without a unit if their notation or a remark suggests another."""
    hint = "write it otherwise, or pass unit= to read_churn"
    dotted = [cell for cell in cells if "." in cell]
    are_grouped = dotted and all(re.fullmatch(r"[1-9]\d?\d?\.\d{3}", c) for c in dotted)
    is_padded = dotted != cells and any(cell.endswith("0") for cell in dotted)
    if are_grouped and (is_padded or trace.separator == ";"):
        raise FormatError(f"{dotted[0]!r} may have a thousands separator: {hint}")
    is_dated = "date" in words_of(" ".join(trace.titles)) or max(map(len, cells)) > 9
    if is_dated and all(re.fullmatch(r"[345]\d{4}([.,]\d+)?", cell) for cell in cells):
        raise FormatError(f"{cells[0]!r} may be a spreadsheet's date in days: {hint}")
    above = (" ".join(c.cells) for c in trace.comments if c.line < trace.rows[0].line)
    remarks = " ".join(words_of(" ".join(above)))
    for word in re.findall(r"\b(?:in|units?|times?) (?=(\w+))", remarks):
        if UNITS_S.get(word, 1) != 1:
            raise FormatError(f"a line above the data mentions {word!r}: {hint}")
