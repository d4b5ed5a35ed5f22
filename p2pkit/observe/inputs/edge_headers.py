"""The header of a graph's table: which row it is, and which columns it names."""

from collections.abc import Sequence

from p2pkit.observe.inputs import tables
from p2pkit.observe.inputs.edges import Options, kind_of, kinds_of
from p2pkit.observe.inputs.tables import FormatError, Row, Table, are_numbers, words_of

ENDPOINT_TITLES = (
    ("source", "target"), ("source", "destination"), ("source", "dest"),
    ("src", "dst"), ("src", "dest"), ("src", "tgt"), ("src", "target"), ("from", "to"),
    ("origin", "destination"), ("sender", "receiver"), ("sender", "recipient"),
    ("parent", "child"), ("tail", "head"), ("local", "remote"), ("client", "server"),
    ("u", "v"), ("start", "end"), ("caller", "callee"),
)  # fmt: skip
"""Pairs of header words that name an edge's endpoints, most reliable first."""

SUFFIXES = (("1", "2"), ("a", "b"))
"""The ends of titles such as ``node1`` and ``node2``, if no ``node3`` follows."""

NODE_WORDS = frozenset(
    {"node", "peer", "host", "id", "name", "ip", "addr", "address", "user", "vertex"}
    | {"router", "as", "asn", "label", "end", "endpoint", "site", "nodeid"}
)
NEIGHBOR_WORDS = frozenset(
    {"neighbor", "neighbors", "neighbour", "neighbours", "peers", "adjacent", "targets"}
)
WEIGHT_WORDS = frozenset(
    {"weight", "w", "cost", "latency", "delay", "rtt", "ms", "bandwidth", "distance"}
)

HEADER_HINT = "pass header=True to read_topology to skip it, or header=False to keep it"


def with_header(table: Table, options: Options) -> Table:
    """Separate the titles from the data; raise if a row may be either."""
    if table.titles or options.header is False:
        return table
    wanted = {c.casefold() for c in options.columns or () if isinstance(c, str)}
    for position, row in enumerate(table.rows[: tables.MAX_TITLE_ROWS]):
        if not (ends := _titled_ends(row.cells, wanted)):
            continue
        titled = table.below(position)
        names = titled.values(*ends) - {""}
        above = Table(table.rows[:position])
        if not (options.header or wanted):
            titles = {row.cells[column] for column in ends}
            if titles & (names | above.values(*ends)):
                continue  # an edge between nodes that are named like titles
            # "node1" and "u" are titles, but may be names beside "node7" and "w".
            stems = {title[:-1] for title in titles if title[-1] in "12abABuv"}
            alike = (name[:-1] in stems for name in names if not name.isdecimal())
            if row.cells[0] and any(alike):
                raise FormatError(f"{row} may be a header or an edge: {HEADER_HINT}")
        if above.values(ends[0]) & names:
            raise FormatError(f"{row} is a header, but edges stand above it")
        return titled
    return _by_comment(table, options, wanted) or _by_content(table, options.header)


def _by_comment(table: Table, options: Options, wanted: set[str]) -> Table | None:
    """Take the titles from the last comment; return None if it holds none."""
    comment = table.last_comment()
    ends = _titled_ends(comment, wanted)
    is_plain = all(word[:1].isalpha() and word[-1] not in ":,." for word in comment)
    is_aligned = len(comment) == len(table.rows[0].cells) and not options.header
    if not (ends and is_aligned and (wanted or is_plain)):
        return None
    if wanted or max(ends) < 2 or table.shared(*ends[:2]) > table.shared(0, 1):
        return table._replace(titles=comment)
    raise FormatError(
        f"the comment {' '.join(comment)!r} may name the columns: remove its # if it "
        "does, or else pass header=False to read_topology"
    )


def endpoint_columns(titles: Sequence[str]) -> tuple[int, int] | None:
    """Return the columns with titles such as ``src_ip`` and ``dst_ip``, or None."""
    words = [words_of(title) for title in titles[:100]]
    is_series = any(title[1:] in (["0"], ["3"], ["c"]) for title in words)
    for pair in ENDPOINT_TITLES if is_series else (*ENDPOINT_TITLES, *SUFFIXES):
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
    """Return the column of neighbors that follows a column of nodes; 0 if none."""
    for column, title in enumerate(titles[1:], 1):
        if title.lower() in NEIGHBOR_WORDS:
            return column if NODE_WORDS.issuperset(words_of(titles[column - 1])) else 0
    return 0


def has_weights(table: Table, column: int) -> bool:
    """Return whether a column's title says that it holds weights."""
    return not WEIGHT_WORDS.isdisjoint(words_of(table.title(column)))


def _titled_ends(titles: Sequence[str], wanted: set[str]) -> Sequence[int]:
    """Return the columns that these titles mark as the ends of edges; empty if none."""
    if wanted:
        ends = [c for c, title in enumerate(titles) if title.casefold() in wanted]
        return ends if len(ends) >= len(wanted) else ()
    neighbors = neighbors_column(titles)
    return endpoint_columns(titles) or ((neighbors - 1, neighbors) if neighbors else ())


def _by_content(table: Table, header: bool | None) -> Table:
    """Compare the first row of several cells with the rows below it."""
    start = next((n for n, row in enumerate(table.rows) if len(row.cells) > 1), 0)
    first, *rest = table.rows[start:]
    titled = table._replace(rows=rest, titles=first.cells)
    if not rest or len(first.cells) == 1:
        return table
    has_untitled_index = not first.cells[0] and "" not in titled.values(0)
    names_weights = has_weights(titled, 2) and are_numbers(titled.values(2))
    if has_untitled_index or names_weights or (header and not start):
        return titled
    if _may_count(first, titled):
        raise FormatError(f"{first} may count the nodes and edges: {HEADER_HINT}")
    if _is_edge(first, titled, is_below_count=is_count(table.rows[0])):
        return table._replace(rows=table.rows[start:]) if header else table
    return titled if header or _stands_out(first, titled) else table


def _is_edge(first: Row, rest: Table, *, is_below_count: bool) -> bool:
    """Return whether a row shares a name with the rest, or is alike below a count."""
    ends = first.cells[:2]
    if is_below_count and kinds_of(ends) <= kinds_of(rest.values(0, 1)):
        return True
    return any(name in row.cells for row in rest.rows for name in ends)


def is_count(row: Row) -> bool:
    """Return whether a row holds one integer, as a count above the edges does."""
    return len(row.cells) == 1 and row.cells[0].isdecimal()


def _may_count(first: Row, rest: Table) -> bool:
    """Return whether a row may hold the numbers of the nodes and edges below it."""
    *sizes, count = first.cells
    if len(rest.rows) < 2 or count != str(len(rest.rows)):
        return False
    ids = rest.values(0, 1).union(sizes)
    return all(map(str.isdecimal, ids)) and set(sizes) == {max(ids, key=int)}


def _stands_out(first: Row, titled: Table) -> bool:
    """Return whether a row's cells are unlike those below; raise if it is unclear."""
    is_aligned = first.width == titled.rows[0].width
    columns = [
        (kind_of(cell), kinds_of(titled.values(column)))
        for column, cell in enumerate(first.cells[:20] if is_aligned else ())
    ]
    if any(top == "word" and kinds and top not in kinds for top, kinds in columns):
        return True
    if any(top != "word" and kinds == {top} for top, kinds in columns):
        return False
    raise FormatError(f"{first} may be a header, a title or an edge: {HEADER_HINT}")
