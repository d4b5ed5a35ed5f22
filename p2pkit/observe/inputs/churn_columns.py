"""The columns of a churn trace: which hold the node, the times and the event.

Columns are recognized by their titles. A table without titles must have one of the
documented layouts, and ambiguous input is rejected.
"""

# ruff: noqa: EM101, EM102, TRY003

import re
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import NamedTuple

from p2pkit.observe.inputs.tables import (
    MAX_TITLE_ROWS,
    FormatError,
    Row,
    TextTable,
    TitledRows,
    column_of,
    parse_number,
    width_of,
    words_of,
)


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


LEAVE_WORDS = _words(
    "leave leaves left down kill killed crash crashed fail failed depart departure "
    "disconnect disconnected offline off stop stopped end exit quit logout dead d"
)
JOIN_WORDS = _words(
    "join joins joined up restart restarted recover recovered arrive arrival connect "
    "connected online on start started begin enter login alive u"
)
BOOLEANS = dict.fromkeys(("1", "true", "yes"), True)
BOOLEANS |= dict.fromkeys(("0", "false", "no"), False)
ONLINE = _words("online up alive available active connected present status state")
OFFLINE = _words("offline down dead failed unavailable")
EVENT_TITLES = ONLINE | OFFLINE | _words("event type action")

COLUMN_TITLES = {
    "duration": _words("duration length uptime lifetime dur"),
    "start": _words("start started begin began join joined arrival from first login"),
    "end": _words("end ended stop stopped leave left departure until to last logout"),
    "time": _words("time timestamp ts t when datetime date at stamp epoch elapsed"),
    "node": _words("node peer host hostname user client machine ip address name id"),
}
"""Header words that identify each kind of column; the first match wins."""

ROLES = (*COLUMN_TITLES, "event")
LAYOUTS = (
    {"node", "time", "event"},
    {"node", "start", "end"},
    {"node", "start", "duration"},
)
OUTAGE_WORDS = _words("down downtime outage offline failure fail unavailable")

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

TIME_OF_DAY = re.compile(r"\d\d?:\d\d(:\d\d([.,]\d+)?)?(Z|[-+]\d\d:?\d\d)?")
DATE = re.compile(r"\d{4}[-/]\d\d[-/]\d\d")
COLUMNS_HINT = (
    "pass columns= to read_churn, with node and either time and event, start and end, "
    'or start and duration, as in columns={"node": 0, "start": 1, "duration": 2}'
)

Roles = dict[str, int]


class TraceTable(NamedTuple):
    """The data of a trace, and the position of the column that has each role."""

    titles: tuple[str, ...]
    rows: list[Row]
    roles: Roles

    def title_words(self, column: int) -> list[str]:
        """Return the words in a column's title; empty if it has none."""
        return words_of(self.titles[column]) if column < len(self.titles) else []


def identify_columns(
    table: TextTable, columns: Mapping[str, str | int] | None, online: object
) -> TraceTable:
    """Find the header, and take the roles from `columns`, the titles or the cells."""
    titles, rows = _split_header(table, columns)
    if not rows:
        raise FormatError(
            "there is no event or session: write a time, a node and an event on each "
            "line, as in '12.5 ann leave'"
        )
    rows = _join_dates(titles, rows)
    if columns is not None:
        width = max(len(titles), width_of(rows))
        roles = {
            role: column_of(column, titles, width) for role, column in columns.items()
        }
    elif titles:
        roles = _title_roles(titles, rows, online)
    else:
        roles = _cell_roles(rows)
    if not _is_known_layout(roles):
        raise FormatError(
            f"cannot tell what the columns {list(titles)} hold; {COLUMNS_HINT}"
        )
    return TraceTable(titles, rows, roles)


def is_join(cell: str) -> bool | None:
    """Return whether a cell says join rather than leave; None if it says neither."""
    words = set(words_of(cell)) - {"node", "peer"}
    is_known = words and (words <= JOIN_WORDS or words <= LEAVE_WORDS)
    return words <= JOIN_WORDS if is_known else None


def _is_known_layout(roles: Roles) -> bool:
    """Return whether the roles are those of a layout; sessions may add an event."""
    return set(roles) in LAYOUTS or set(roles) - {"event"} in LAYOUTS


# Finding the header.


def _split_header(
    table: TextTable, columns: Mapping[str, str | int] | None
) -> TitledRows:
    """Separate the titles, in a row or in the last comment, from the rows of data."""
    rows = table.rows
    if not rows:
        return TitledRows((), rows)
    wanted = {title for title in (columns or {}).values() if isinstance(title, str)}
    for position, row in enumerate(rows[:MAX_TITLE_ROWS]):
        next_cells = rows[position + 1].cells if position + 1 < len(rows) else ()
        if _is_header(row.cells, next_cells, wanted):
            if any(map(_is_data, rows[:position])):
                break  # a header cannot follow data
            # Files that were concatenated repeat their header.
            data = [later for later in rows[position + 1 :] if later.cells != row.cells]
            return TitledRows(row.cells, data)
    if _comment_is_header(table):
        return TitledRows(table.comment, rows)
    return TitledRows((), rows)


def _is_header(
    cells: Sequence[str], next_cells: Sequence[str], wanted: set[str]
) -> bool:
    """Return whether a row has no time, and either known titles or data below it."""
    has_time = any(re.match(r"[-+.]?\d", cell) for cell in cells)
    if len(cells) < 3 or has_time:
        return False
    roles = {_column_role(cell) for cell in cells} - {None}
    return len(roles) > 1 or not wanted.isdisjoint(cells) or _has_number(next_cells)


def _is_data(row: Row) -> bool:
    return len(row.cells) >= 3 and _has_number(row.cells)


def _has_number(cells: Sequence[str]) -> bool:
    return any(re.match(r"\d", cell) for cell in cells)


def _comment_is_header(table: TextTable) -> bool:
    known_titles = sum(_column_role(title) is not None for title in table.comment)
    untitled_cells = len(table.rows[0].cells) - len(table.comment)
    return known_titles > 1 and untitled_cells in (0, 1)  # a space may split a date


def _column_role(title: str) -> str | None:
    words = set(words_of(title))
    role = next((role for role, known in COLUMN_TITLES.items() if words & known), None)
    if role is None and words and words <= UNITS_S.keys():
        return "time"
    is_counter = role == "node" and words & {"event", "session", "row", "run", "type"}
    return None if is_counter else role


def _join_dates(titles: Sequence[str], rows: list[Row]) -> list[Row]:
    """Join a date with the time of day in the cell after it; leave that cell empty."""
    first = rows[0].cells
    days = [c for c in range(len(first) - 1) if DATE.fullmatch(first[c])]
    days = [c for c in days if TIME_OF_DAY.fullmatch(first[c + 1])]
    if not days:
        return rows
    is_titled = len(titles) >= len(first)  # otherwise spaces split one column in two
    joined = []
    for row in rows:
        cells = list(row.cells)
        for c in reversed(days):
            date_time = " ".join(cells[c : c + 2]).strip()
            cells[c : c + 2] = [date_time, ""] if is_titled else [date_time]
        joined.append(Row(row.line, tuple(cells[: len(row.cells)])))
    return joined


# Roles from the titles.


def _title_roles(titles: Sequence[str], rows: Sequence[Row], online: object) -> Roles:
    """Return the roles that the titles name; raise if two columns fit the same one."""
    event = _event_column(rows)
    if event is None:
        event = _titled_event_column(titles, rows[0], online)
    candidates = _candidate_columns(titles, rows, event)
    candidates = _choose_time_roles(candidates, has_event=event is not None)
    roles = {}
    for role, columns in candidates.items():
        if len(columns) > 1:
            choices = " or ".join(repr(titles[column]) for column in columns)
            raise FormatError(f"the {role} may be in {choices}; {COLUMNS_HINT}")
        roles[role] = columns[0]
    if event is not None:
        roles["event"] = event
    titled = {column for column, title in enumerate(titles) if title}
    unassigned = titled.difference(roles.values())
    if "node" not in roles and len(roles) > 1 and len(unassigned) == 1:
        roles["node"] = unassigned.pop()
    return roles


def _titled_event_column(
    titles: Sequence[str], first_row: Row, online: object
) -> int | None:
    """Return the first column with a title such as ``event`` or ``is_online``."""
    for column, title in enumerate(titles):
        words = set(words_of(title)) - {"is", "node", "peer"}
        if not words or not words <= EVENT_TITLES:
            continue
        cell = first_row.cell(column)
        # A word counts even if it is unknown: reading the events will report it.
        is_word = parse_number(cell) is None
        if is_word or cell.lower() in BOOLEANS or online is not None:
            return column
    return None


def _candidate_columns(
    titles: Sequence[str], rows: Sequence[Row], event: int | None
) -> dict[str, list[int]]:
    """Return, for each role other than the event, the columns whose titles name it."""
    candidates: dict[str, list[int]] = {}
    for column, title in enumerate(titles):
        role = _column_role(title)
        if role is None or column == event:
            continue
        is_empty = not any(row.cell(column) for row in rows)
        if is_empty and role != "end":  # without an end, a node stays online
            continue
        if role != "node" and OUTAGE_WORDS.intersection(words_of(title)):
            raise FormatError(
                f"the column {title!r} describes outages: give the times at which "
                "nodes were online, or leave and join events"
            )
        candidates.setdefault(role, []).append(column)
    if "node" in candidates:
        candidates["node"] = _without_row_ids(candidates["node"], titles)
    return candidates


def _without_row_ids(node_columns: list[int], titles: Sequence[str]) -> list[int]:
    """Drop a plain ``id``, which numbers the rows if a column like ``peer`` exists."""
    named = [column for column in node_columns if words_of(titles[column]) != ["id"]]
    return named or node_columns


def _choose_time_roles(
    candidates: Mapping[str, list[int]], *, has_event: bool
) -> dict[str, list[int]]:
    """Keep one way of giving times: start and end, events, or start and duration."""
    chosen = dict(candidates)
    lacks_start = chosen.keys() >= {"time", "duration"} and "start" not in chosen
    if lacks_start and not has_event:
        chosen["start"] = chosen.pop("time")
    if chosen.keys() >= {"start", "end"}:
        chosen.pop("duration", None)
        chosen.pop("time", None)
    elif "time" in chosen and has_event:
        chosen = {role: chosen[role] for role in ("time", "node") if role in chosen}
    return chosen


# Roles from the cells.


def _event_column(rows: Sequence[Row]) -> int | None:
    """Return the last column in which most cells are words for joining or leaving."""
    some = rows[:100]
    for column in reversed(range(len(rows[0].cells))):
        known = sum(is_join(row.cell(column)) is not None for row in some)
        if 2 * known > len(some) and (column or len(rows[0].cell(0)) > 1):
            return column
    return None


def _cell_roles(rows: Sequence[Row]) -> Roles:
    event = _event_column(rows)
    if event is None and rows[0].cells[0].lower() in COLUMN_TITLES["node"]:
        raise FormatError(f"{rows[0]} is a header that names no times; {COLUMNS_HINT}")
    if event is None:
        return {"node": 0, "start": 1, "end": 2}
    others = [c for c in range(len(rows[0].cells)) if c != event]
    readings = [
        {"time": time, "node": node, "event": event}
        for time in others[:10]
        for node in others[:10]
        if time != node and re.fullmatch(r"[-+.]?\d[^.]*\.?[^.]*", rows[0].cell(time))
        if not re.fullmatch(r"\d+[.,]\d+|\d{4}-\d\d-\d\d.*", rows[0].cell(node))
    ]
    if len(readings) > 1 and len(others) == 2:  # both are integers
        readings = [roles for roles in readings if _is_plausible(rows, roles)]
    if len(readings) != 1:
        reason = f"cannot tell the time from the node in {rows[0]}; {COLUMNS_HINT}"
        raise FormatError(reason)
    return readings[0]


def _is_plausible(rows: Sequence[Row], roles: Roles) -> bool:
    """Return whether, with these column roles, each node alternates join and leave."""
    events: dict[str, list[tuple[float, str]]] = {}
    for row in rows:
        event = parse_number(row.cell(roles["time"])) or 0.0, row.cell(roles["event"])
        events.setdefault(row.cell(roles["node"]), []).append(event)
    steps = [pair for own in events.values() for pair in pairwise(sorted(own))]
    return bool(steps) and all(is_join(a[1]) != is_join(b[1]) for a, b in steps)
