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
        titled = [word for word in words_of(trace.title(column)) if word in UNITS_S]
        units[role] = unit or "".join(titled[-1:])
        for row in trace.rows:
            try:
                at_s, form = _parse_time(row.cell(column), role, units[role])
            except ValueError as error:
                raise FormatError(
                    f"{row.cell(column)[:40]!r} in {row} {error}"
                ) from None
            times_s[role].append(at_s)
            if form:
                forms.setdefault(form, row)
    if len(forms) > 1:
        mixed = " and ".join(f"{form} in {row}" for form, row in forms.items())
        raise FormatError(f"the trace mixes {mixed}: write all times alike")
    (form,) = forms
    _require_clear_numbers(trace, columns, units, form)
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
    if role == "duration" and (
        span := re.fullmatch(r"(\d+):(\d\d):(\d\d\.?\d*)", cell)
    ):
        return 3600 * int(span[1]) + 60 * int(span[2]) + float(span[3]), ""
    if role != "duration" and DATE.match(cell):
        try:
            date = datetime.fromisoformat(cell.replace("/", "-").replace(" UTC", "Z"))
        except ValueError as error:
            raise FormatError(f"is no date: {error}") from None
        form = "dates with a zone" if date.tzinfo else "dates"
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp(), form
    suffixed = re.fullmatch(r"([\d.,]+) ?([^\W\d]+)", cell)
    if suffixed and suffixed[2] in UNITS_S:
        cell, unit = suffixed.groups()
    number = parse_number(cell)
    if number is None or not isfinite(number) or number < 0:
        raise FormatError(
            "is not a time: write a number from 0 up, or an ISO 8601 date"
        )
    if role == "duration":
        return number * UNITS_S[unit or "s"], ""
    for unix_unit in (unit,) if unit else UNIX_UNITS:
        if UNIX_RANGE_S[0] < number * UNITS_S[unix_unit] < UNIX_RANGE_S[1]:
            return number * UNITS_S[unix_unit], f"Unix {unix_unit}"
    if not unit and (number >= 1e8 or re.fullmatch(r"20[0-4]\d[01]\d[0-3]\d", cell)):
        raise FormatError(
            "is an unlikely number of seconds: pass unit= to read_churn, or use dates"
        )
    return round(number * UNITS_S[unit or "s"], 9), "numbers"


def _require_clear_numbers(
    trace: Table, columns: Mapping[str, int], units: Mapping[str, str], form: str
) -> None:
    """Reject numbers whose unit or notation the rest of the file calls into doubt."""
    cells = sorted(trace.values(*columns.values()) - {""})
    has_decimal_comma = any(re.fullmatch(r"0,\d+|\d+,(\d\d?|\d{4,})", c) for c in cells)
    thousands = r"[1-9]\d?\d?\.\d{3}" if has_decimal_comma else r"[1-9]\d?\d?,\d{3}"
    for cell in filter(re.compile(thousands + r"(?!\d)").match, cells):
        raise FormatError(f"{cell!r} may have a thousands separator: remove it")
    if any(
        UNITS_S.get(u, 1) != 1 for u in (*units.values(), form.removeprefix("Unix "))
    ):
        for role in ("end", "duration") if form == "numbers" else ("duration",):
            if units.get(role) == "":
                raise FormatError(
                    f"the {role} has no unit, and the other times are not seconds: "
                    "add the unit to its title, or pass unit= to read_churn"
                )
    if form != "numbers" or any(units.values()):
        return
    doubt = ""
    dotted = [cell for cell in cells if "." in cell]
    if dotted and all(re.fullmatch(r"[1-9]\d?\d?\.\d{3}", cell) for cell in dotted):
        is_padded = dotted != cells and any(cell.endswith("0") for cell in dotted)
        if is_padded or trace.separator == ";":
            doubt = f"{dotted[0]!r} may have a thousands separator"
    is_dated = any("date" in words_of(trace.title(c)) for c in columns.values())
    may_be_days = all(re.fullmatch(r"[345]\d{4}([.,]\d+)?", cell) for cell in cells)
    if may_be_days and (is_dated or any(len(cell) > 9 for cell in cells)):
        doubt = f"{cells[0]!r} may be a spreadsheet's date in days"
    above = [row for row in trace.comments if row.line < trace.rows[0].line]
    remarks = " ".join(words_of(" ".join(cell for row in above for cell in row.cells)))
    for word in re.findall(r"\b(?:in|units?|times?) (?=(\w+))", remarks):
        if UNITS_S.get(word, 1) != 1:
            doubt = f"a line above the data mentions {word!r}"
    if doubt:
        raise FormatError(f"{doubt}: write it otherwise, or pass unit= to read_churn")
