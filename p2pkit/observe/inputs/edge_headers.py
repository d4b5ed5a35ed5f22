"""The header of a graph's table: which row it is, and which columns it names."""

# ruff: noqa: EM102, TRY003

from collections.abc import Sequence

from p2pkit.observe.inputs.edges import Columns, cell_kind
from p2pkit.observe.inputs.tables import (
    MAX_TITLE_ROWS,
    FormatError,
    Row,
    TextTable,
    TitledRows,
    are_numbers,
    values_in,
    words_of,
)

MAX_COLUMNS = 20
"""Maximum columns whose content is compared with their title."""

ENDPOINT_TITLES = (
    ("source", "target"), ("source", "destination"), ("source", "dest"),
    ("src", "dst"), ("src", "dest"), ("src", "tgt"), ("src", "target"), ("from", "to"),
    ("origin", "destination"), ("sender", "receiver"), ("sender", "recipient"),
    ("parent", "child"), ("tail", "head"), ("local", "remote"), ("client", "server"),
    ("u", "v"), ("start", "end"),
)  # fmt: skip
"""Pairs of header words that name an edge's endpoints, most reliable first."""

NODE_WORDS = frozenset(
    {"node", "peer", "host", "id", "name", "ip", "addr", "address", "user", "vertex"}
    | {"router", "as", "asn", "label", "end", "endpoint", "site", "nodeid"}
)
NEIGHBOR_WORDS = frozenset(
    {"neighbor", "neighbors", "neighbour", "neighbours", "peers", "adjacent", "targets"}
)

HEADER_HINT = "pass header=True to read_topology to skip it, or header=False to keep it"


def split_header(
    table: TextTable, columns: Columns | None, header: bool | None
) -> TitledRows:
    """Separate the column titles, if there are any, from the rows of data."""
    wanted = {title.casefold() for title in columns or () if isinstance(title, str)}
    if header is False:
        return TitledRows((), table.rows)
    if titled := _split_at_known_titles(table.rows, wanted, header):
        return titled
    first, *rest = table.rows
    has_untitled_index = not first.cells[0] and all(row.cells[0] for row in rest)
    if header or has_untitled_index:
        return TitledRows(first.cells, rest)
    comment_may_be_header = wanted or endpoint_columns(table.comment)
    if comment_may_be_header and len(table.comment) == len(first.cells):
        return TitledRows(table.comment, table.rows)
    if _is_size_row(first, rest):
        return TitledRows((), rest)
    if _is_header_by_content(first, rest):
        return TitledRows(first.cells, rest)
    return TitledRows((), table.rows)


def endpoint_columns(titles: Sequence[str]) -> tuple[int, int] | None:
    """Return the two columns whose titles name an edge's endpoints, or None.

    Examples
    --------
    >>> endpoint_columns(["src_port", "src_ip", "dst_port", "dst_ip"])
    (1, 3)
    >>> endpoint_columns(["a", "kg"]) is None
    True
    """
    words = [words_of(title) for title in titles[:100]]
    for pair in (*ENDPOINT_TITLES, ("1", "2"), ("a", "b")):
        a, b = (
            [
                (len(title), column)
                for column, title in enumerate(words)
                if end in title and NODE_WORDS.issuperset(set(title) - {end})
                if pair in ENDPOINT_TITLES or len(title) == 2
            ]
            for end in pair
        )
        if a and b and min(a) != min(b):
            return min(a)[1], min(b)[1]
    return None


def neighbors_column(titles: Sequence[str]) -> int:
    """Return the neighbor-list column that follows a node column; 0 if none."""
    candidates = (
        c for c, title in enumerate(titles) if title.lower() in NEIGHBOR_WORDS
    )
    column = next(candidates, 0)
    follows_node = column and NODE_WORDS.issuperset(words_of(titles[column - 1]))
    return column if follows_node else 0


def _split_at_known_titles(
    rows: Sequence[Row], wanted: set[str], header: bool | None
) -> TitledRows | None:
    """Split at the first row with the `wanted` titles, or usual ones; None if none."""
    is_header_stated = bool(header or wanted)
    for position, row in enumerate(rows[:MAX_TITLE_ROWS]):
        ends = _titled_ends(row.cells, wanted)
        if not ends:
            continue
        above = rows[:position]
        # Files that were concatenated repeat their header.
        data = [later for later in rows[position + 1 :] if later.cells != row.cells]
        if not is_header_stated:
            names = values_in([*above, *data], *ends)
            if any(row.cells[column] in names for column in ends):
                continue  # an edge between nodes that are named like titles
            if _may_be_names(row, names):
                raise FormatError(f"{row} may be a header or an edge; {HEADER_HINT}")
        if above and values_in(above, ends[0]) & values_in(data, *ends):
            raise FormatError(f"{row} is a header, but edges stand above it")
        return TitledRows(row.cells, data)
    return None


def _titled_ends(titles: Sequence[str], wanted: set[str]) -> Sequence[int]:
    """Return the columns that these titles mark as the ends of edges; empty if none."""
    if wanted:
        ends = [
            column for column, title in enumerate(titles) if title.casefold() in wanted
        ]
        return ends if len(ends) >= len(wanted) else ()
    if endpoints := endpoint_columns(titles):
        return endpoints
    if neighbors := neighbors_column(titles):
        return neighbors - 1, neighbors
    return ()


def _may_be_names(row: Row, names: set[str]) -> bool:
    """Return whether a title such as ``node1`` or ``u`` could itself be a node name."""
    own = row.cells[0]
    if len(own) == 1 and own.isalpha():
        return any(len(name) == 1 and name.isalpha() for name in names)
    stem = own.rstrip("12abAB") if len(own) > 1 else ""
    return stem != own and any(name[:-1] == stem for name in names)


def _is_size_row(first: Row, rest: Sequence[Row]) -> bool:
    """Return whether the first row holds the node and edge counts of the rest."""
    if not 1 < len(first.cells) < 4 or first.cells[-1] != str(len(rest)):
        return False
    names = values_in(rest, 0, 1)
    if not all(cell.isdecimal() and len(cell) < 19 for cell in (*first.cells, *names)):
        return False
    if max(map(int, names), default=0) > int(first.cells[0]) or len(rest) < 2:
        return False
    if len(first.cells) == 3 and first.cells[0] != first.cells[1]:
        return False
    is_edge = any({*row.cells[:2]} == {*first.cells[:2]} for row in rest)
    if len(first.cells) == len(rest[0].cells) == 2 and not is_edge:
        reason = f"{first} may count the nodes and edges or be one; {HEADER_HINT}"
        raise FormatError(reason)
    return True


def _is_header_by_content(first: Row, rest: Sequence[Row]) -> bool:
    """Tell a header from an edge by the cells below it; raise if they do not decide."""
    below = {cell for row in rest for cell in row.cells}
    names_a_node = not below.isdisjoint(first.cells[:2])
    if not rest or names_a_node or are_numbers(first.cells):
        return False
    if len(first.cells) < 2:
        raise FormatError(f"{first} may be a title or a node; {HEADER_HINT}")
    if len(first.cells) == len(rest[0].cells):
        columns = range(min(len(first.cells), MAX_COLUMNS))
        if any(_stands_out(first, rest, column) for column in columns):
            return True
        if any(_blends_in(first, rest, column) for column in columns):
            return False
    raise FormatError(f"{first} may be a header or an edge; {HEADER_HINT}")


def _stands_out(first: Row, rest: Sequence[Row], column: int) -> bool:
    """Return whether a column has a word on top, and no word or empty cell below."""
    if cell_kind(first.cells[column]) != "word":
        return False
    return all(cell_kind(cell) not in ("word", "") for cell in values_in(rest, column))


def _blends_in(first: Row, rest: Sequence[Row], column: int) -> bool:
    """Return whether a column is of one kind from the top down, other than words."""
    kind = cell_kind(first.cells[column])
    if kind == "word":
        return False
    return all(cell_kind(cell) == kind for cell in values_in(rest, column))
