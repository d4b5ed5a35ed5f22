"""The columns of a churn trace: which hold the node, the times and the event."""

import re
from collections import defaultdict
from collections.abc import Mapping
from itertools import pairwise, permutations, product

from p2pkit.observe.inputs import tables
from p2pkit.observe.inputs.churn_times import DATE, UNITS_S
from p2pkit.observe.inputs.tables import FormatError, Row, Table, parse_number, words_of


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
ONLINE = _words("online up alive available active connected present status state")
OFFLINE = _words("offline down dead failed unavailable")
EVENT_TITLES = ONLINE | OFFLINE | _words("event type action")
OUTAGE_WORDS = _words("down downtime outage offline failure fail unavailable")

COLUMN_TITLES = {
    "duration": _words("duration length uptime lifetime dur"),
    "start": _words("start started begin began join joined arrival from first login"),
    "end": _words("end ended stop stopped leave left departure until to last logout"),
    "time": _words("time timestamp ts t when datetime date at stamp epoch elapsed"),
    "node": _words("node peer host hostname user client machine ip address name id"),
}
"""Header words that identify each kind of column; the first match wins."""

LAYOUTS = (
    {"node", "start", "end"},
    {"node", "time", "event"},
    {"node", "start", "duration"},
)
"""The roles that a trace needs, by preference. Sessions may also have an event."""

Columns = Mapping[str, str | int]

COLUMNS_HINT = (
    "pass columns= to read_churn, with node and either time and event, start and end, "
    'or start and duration, as in columns={"node": 0, "start": 1, "duration": 2}'
)


def with_header(table: Table, columns: Columns) -> Table:
    """Separate the titles, in a row or in the last comment, from the rows of data."""
    rows = table.rows
    position = _header_position(rows[: tables.MAX_TITLE_ROWS + 1], columns)
    if position is not None:
        above = rows[:position]
        remarks = [*table.comments, *above, rows[position]]
        titled = table.below(position)._replace(comments=remarks)
        for row, first in product(above, titled.rows[:1]):
            if _is_like(row, first):
                raise FormatError(f"{row} looks like data, but a header follows it")
        return _with_joined_dates(titled)
    comment = table.last_comment()
    untitled_cells = len(rows[0].cells) - len(comment)  # a space may split a date
    if sum(map(bool, map(_role, comment))) > 1 and untitled_cells in (0, 1):
        table = table._replace(titles=comment)
    return _with_joined_dates(table)


def roles_in(trace: Table, columns: Columns, online: object) -> dict[str, int]:
    """Return the column of each role, from `columns`, the titles or the cells."""
    if columns:
        roles = {role: trace.position(column) for role, column in columns.items()}
    else:
        roles = _title_roles(trace, online) if trace.titles else _cell_roles(trace)
    if set(roles) not in LAYOUTS and set(roles) - {"event"} not in LAYOUTS:
        what = list(columns or trace.titles)
        raise FormatError(f"cannot tell what the columns {what} hold; {COLUMNS_HINT}")
    return roles


def is_join(cell: str) -> bool | None:
    """Return whether a cell says join rather than leave; None if it says neither."""
    words = set(words_of(cell)) - {"node", "peer"}
    is_known = words and (words <= JOIN_WORDS or words <= LEAVE_WORDS)
    return words <= JOIN_WORDS if is_known else None


def _header_position(rows: list[Row], columns: Columns) -> int | None:
    """Return the first row with known titles, or else the words above the numbers."""
    worded = [n for n, row in enumerate(rows) if row.cells[2:] and not _has_number(row)]
    for position in worded:
        titles = rows[position].cells
        roles = set(map(_role, titles)) - {""}
        if len(roles) > 1 or not set(columns.values()).isdisjoint(titles):
            return position
    numbered = (n for n, row in enumerate(rows) if row.cells[2:] and _has_number(row))
    position = next(numbered, 0) - 1
    return position if position in worded else None


def _is_like(row: Row, data: Row) -> bool:
    """Return whether a row has the width of the data, and numbers where it has."""
    cells = zip(row.cells, data.cells, strict=False)
    is_aligned = all(_is_number(a) == _is_number(b) for a, b in cells)
    return row.width == data.width and _has_number(row) and is_aligned


def _is_number(cell: str) -> bool:
    return parse_number(cell) is not None


def _has_number(row: Row) -> bool:
    return any(re.match(r"[-+.]?\d", cell) for cell in row.cells)


def _role(title: str) -> str:
    words = set(words_of(title))
    role = next((role for role, known in COLUMN_TITLES.items() if words & known), "")
    if not role and words and words <= UNITS_S.keys():
        return "time"
    is_counter = role == "node" and words & {"event", "session", "row", "run", "type"}
    return "" if is_counter else role


def _with_joined_dates(trace: Table) -> Table:
    """Join a date with the time of day in the next cell, which then stays empty."""
    first = trace.rows[0].cells if trace.rows else ()
    days = [
        column
        for column, (day, time) in enumerate(pairwise(first))
        if DATE.fullmatch(day) and re.match(r"\d\d?:\d\d", time)
    ]
    is_titled = len(trace.titles) >= len(first)  # otherwise spaces split one column
    rows = []
    for row in trace.rows:
        cells = list(row.cells)
        for c in reversed(days):
            cells[c : c + 2] = [" ".join(cells[c : c + 2]).strip(), *[""] * is_titled]
        rows.append(Row(row.line, tuple(cells[: len(row.cells)]), row.padding))
    return trace._replace(rows=rows)


def _candidates(trace: Table, online: object) -> defaultdict[str, list[int]]:
    """Return the columns whose titles suit each role; the rest have no role."""
    states = [
        column
        for column, cell in enumerate(trace.rows[0].cells)
        if (words := set(words_of(trace.title(column))) - {"is", "node", "peer"})
        if words <= EVENT_TITLES
        if parse_number(cell) in (None, 0, 1) or online is not None
    ]
    events = _event_columns(trace)[-1:] or states[:1]
    candidates = defaultdict(list, event=events)
    for column, title in enumerate(trace.titles):
        role = _role(title)
        is_empty = role not in ("", "end") and trace.values(column) == {""}
        if not title or column in events or is_empty:
            continue
        if role not in ("", "node") and OUTAGE_WORDS.intersection(words_of(title)):
            raise FormatError(
                f"the column {title!r} describes outages: give the times at which "
                "nodes were online, or leave and join events"
            )
        candidates[role].append(column)
    return candidates


def _title_roles(trace: Table, online: object) -> dict[str, int]:
    """Return the roles that the titles name; raise if two columns fit the same one."""
    candidates = _candidates(trace, online)
    if candidates["duration"] and not (candidates["event"] or candidates["start"]):
        candidates["start"] = candidates["time"]
    nodes = candidates["node"] or candidates[""]
    # A plain "id" numbers the rows if there is a column such as "peer".
    candidates["node"] = [c for c in nodes if trace.titles[c].lower() != "id"] or nodes
    layout = next((roles for roles in LAYOUTS if all(map(candidates.get, roles))), ())
    roles = {}
    for role, columns in candidates.items():
        if role in layout and len(columns) > 1:
            choices = " or ".join(repr(trace.titles[column]) for column in columns)
            raise FormatError(f"the {role} may be in {choices}; {COLUMNS_HINT}")
        if role in (*layout, "event") and columns:
            roles[role] = columns[0]
    return roles


def _event_columns(trace: Table) -> list[int]:
    """Return the columns in which most cells are words for joining or leaving."""
    sample = trace.rows[:100]
    columns = []
    for column in range(Table(sample).width()):
        known = sum(is_join(row.cell(column)) is not None for row in sample)
        may_be_name = column == 0 and len(sample[0].cell(0)) == 1  # such as "u"
        if 2 * known > len(sample) and not may_be_name:
            columns.append(column)
    return columns


def _cell_roles(trace: Table) -> dict[str, int]:
    """Return the only roles with which the rows are events, or else assume sessions."""
    first = trace.rows[0]
    if not (events := _event_columns(trace)):
        if first.cells[0].lower() in COLUMN_TITLES["node"]:
            raise FormatError(f"{first} is a header without times; {COLUMNS_HINT}")
        return {"node": 0, "start": 1, "end": 2}
    others = [c for c in range(len(first.cells[:10])) if c != events[-1]]
    readings = [
        {"time": time, "node": node, "event": events[-1]}
        for time, node in permutations(others, 2)
        if re.fullmatch(r"[-+.]?\d[^.]*\.?[^.]*", first.cell(time))
        if not re.fullmatch(r"\d+[.,]\d+|\d{4}-\d\d-\d\d.*", first.cell(node))
    ]
    if len(readings) == len(others) == 2:  # both are integers
        readings = [roles for roles in readings if _alternates(trace, **roles)]
    if len(readings) != 1:
        raise FormatError(f"cannot find the time in {first}; {COLUMNS_HINT}")
    return readings[0]


def _alternates(trace: Table, time: int, node: int, event: int) -> bool:
    """Return whether, with these columns, each node joins and leaves in turn."""
    rows = sorted(trace.rows, key=lambda row: parse_number(row.cell(time)) or 0)
    rows.sort(key=lambda row: row.cell(node))
    steps = [(a, b) for a, b in pairwise(rows) if a.cell(node) == b.cell(node)]
    turns = {is_join(a.cell(event)) != is_join(b.cell(event)) for a, b in steps}
    return turns == {True}
