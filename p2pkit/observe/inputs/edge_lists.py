"""Edge lists: each row names the two ends of an edge, and other cells describe it."""

import re
from collections.abc import Iterator

from p2pkit.observe.inputs import edge_headers, edges, tables
from p2pkit.observe.inputs.edge_matrices import resembles_matrix
from p2pkit.observe.inputs.edges import ARROW, ATTRIBUTES, Options, Reading, kinds_of
from p2pkit.observe.inputs.tables import FormatError, Row, Table, are_numbers

FLAG_WORDS = frozenset({"connected", "linked", "adjacent", "exists"})
"""Titles of a column that may say that some rows are no edges."""

_NO_NAME = re.compile(rf'|{ATTRIBUTES.pattern}|[(\[]".*|.*([^:]:|[,;|]|({ARROW}).*)')
"""What a cell is or holds if its line was split in the wrong places."""


def parse_edge_list(table: Table, options: Options) -> Iterator[Reading]:
    """Yield the edges in the columns that the caller, the titles or the cells show."""
    ends = edge_headers.endpoint_columns(table.titles)
    is_stated = options.form or options.columns
    has_lists = edge_headers.neighbors_column(table.titles)
    if not (ends or is_stated) and (has_lists or resembles_matrix(table)):
        return
    if not options.columns or any(isinstance(c, str) for c in options.columns):
        _require_titles_for_all(table)
    start = int(table.titles[:1] in (("",), ("Unnamed: 0",)))  # pandas' index
    if options.columns:
        ends = table.position(options.columns[0]), table.position(options.columns[1])
    a, b = ends or (start, start + 1)
    graph = edges_in_columns(table, a, b)
    if is_stated:
        yield Reading(graph)
        return
    if not ends and are_numbers(table.titles):
        _require_equal_lengths(table)
    doubt = _doubt_about_names(table, graph, a, b) or tables.similar_names(graph.names)
    if not ends:
        doubt = doubt or _doubt_about_columns(table, a)
    yield Reading(graph, 'format="edges"', doubt)
    if not ends and _may_be_shifted(table, a):
        shifted = edges_in_columns(table, a + 1, b + 1)
        yield Reading(shifted, f"columns={a + 1, b + 1}", f"column {a} may be no node")


def edges_in_columns(table: Table, a: int, b: int) -> edges.Edges:
    """Return the edges whose ends are in two columns."""
    names = edges.plain_names(table.values(a, b))
    broken = {name for name in names if _NO_NAME.fullmatch(name)}
    if broken and not table.titles and edge_headers.is_count(table.rows[0]):
        raise FormatError(
            f"{table.rows[0]} is no edge, and may count the nodes or edges: pass "
            "header=True to read_topology to skip it"
        )
    for row in table.rows if broken else ():
        for name in sorted(broken & {row.cell(a), row.cell(b)}):
            fault = f"has {name[:60]!r} for" if name else "lacks"
            raise FormatError(
                f"{row} {fault} one end of an edge: write two names with a separator "
                "between them, or begin the line with # if it is no edge"
            )
    form = f"edge list in columns {table.title(a) or a!r} and {table.title(b) or b!r}"
    pairs = ((names[row.cells[a]], names[row.cells[b]]) for row in table.rows)
    return edges.edges_of(form, pairs)


def _require_titles_for_all(table: Table) -> None:
    """Reject rows longer than the header, unless weights follow its two ends."""
    if are_numbers(table.titles):  # none, or the numbers of nodes and edges
        return
    count = len(table.titles)
    longer = [row for row in table.rows if len(row.cells) > count]
    adds_weights = count == 2 and all(are_numbers(r.cells[2:]) for r in longer)
    if longer and (len(table.values(0)) == len(longer) or not adds_weights):
        raise FormatError(
            f"{longer[0]} has more values than the header: give each column a title, "
            "and put a name in quotes if it holds a separator"
        )


def _require_equal_lengths(table: Table) -> None:
    """Reject rows of unequal length, since a longer one may hold further edges."""
    plain = [row for row in table.rows if not ATTRIBUTES.fullmatch(row.cell(2))]
    if len({row.width for row in plain}) < 2:
        return
    further = {cell for row in plain for cell in row.cells[2:]}
    if kinds_of(further) == {"fraction"}:  # weights, since no node has such a name
        return
    shortest = min(plain, key=lambda row: row.width)
    longest = max(plain, key=lambda row: len(row.cells))
    if len(longest.cells) > shortest.width:
        raise FormatError(
            f"{longest} has more values than {shortest}, so they may be further "
            "neighbors or parts of names: write one edge on each line, with quotes "
            "around a name that holds a separator; or, if the first two values are the "
            "whole edge, pass columns=(0, 1) to read_topology"
        )


def _doubt_about_names(table: Table, graph: edges.Edges, a: int, b: int) -> str:
    """Say why a row may be no edge, or one of its ends no node; empty if none may."""
    rows = table.rows
    names = set(graph.names)
    for name in graph.names:
        if meaning := _other_meaning(name, names):
            row = next(row for row in rows if name in row.cells)
            return f"{name!r} in {row} looks like {meaning}"
    for column, title in enumerate(table.titles):
        flags = table.values(column) if title.lower() in FLAG_WORDS else ()
        if any(flag.lower() in ("0", "false", "no") for flag in flags):
            return f"the column {title!r} denies some edges"
    for row, others in (rows[0], rows[1:]), (rows[-1], rows[:-1]):
        if _is_stray((row.cells[a], row.cells[b]), others, names):
            return f"{row} does not look like the other edges"
    return ""


def _is_stray(ends: tuple[str, str], others: list[Row], names: set[str]) -> bool:
    """Return whether a row holds totals, or two new names unlike all the others."""
    new = {
        end for end in names & {*ends} if all(end not in row.cells for row in others)
    }
    if ends[0] in new and tables.is_summary(ends[0]):
        return True
    if len(new) < 2 or len(others) < 2:
        return False
    usual = kinds_of(names - new)
    return len(usual) == 1 and usual != kinds_of(new)


def _other_meaning(name: str, names: set[str]) -> str:
    if name in edges.MISSING_VALUES:
        return "a missing value"
    if name.isalnum():
        return ""
    if edges.kind_of(name) == "fraction" or re.fullmatch(r"\d+(\s\d{3})+", name):
        return "a measurement"
    parts = re.split(r"\s#|[;|]|,(?=\S)", name)
    words = re.findall(r"""[^\s,\[\]'"]+""", name)
    has_a_node = len(parts) > 1 and not names.isdisjoint(map(str.strip, parts))
    is_all_nodes = words and words != [name] and names.issuperset(words)
    return "a list of nodes" if has_a_node or is_all_nodes else ""


def _doubt_about_columns(table: Table, start: int) -> str:
    """Say why the column `start` and the next may not be the ends of edges."""
    rows = table.rows
    if all(ATTRIBUTES.fullmatch(row.cell(2)) for row in rows):
        return ""
    first = table.values(start)
    second = table.values(start + 1)
    names = first | second
    extra = {cell for row in rows for cell in row.cells[start + 2 :]}
    extra -= edges.MISSING_VALUES
    if not are_numbers(extra) or edges.may_be_nodes(extra, names):
        is_ragged = len({row.width for row in rows}) > 1
        has_nodes = not are_numbers(extra & names) or any(map(ATTRIBUTES.match, extra))
        if is_ragged or has_nodes or first.isdisjoint(second) or len(names) < 3:
            row = max(rows, key=lambda row: len(row.cells))
            return f"the values after the first two, as in {row}, may belong to names"
    if first & second or _is_bipartite(table, first, second):
        return ""
    return f"no name is in both columns, so {rows[0]} may be no edge"


def _is_bipartite(table: Table, first: set[str], second: set[str]) -> bool:
    """Tell a graph whose ends share no name from a table of nodes and attributes."""
    are_alike = kinds_of(first) == kinds_of(second)
    count = len(table.rows)
    has_hub = len(first) < count or (are_alike and len(second) < count)
    is_plain = not re.search(r"[\s,;|]", "".join(first | second))
    if table.titles:
        return has_hub and are_alike
    return has_hub or (are_alike and is_plain)


def _may_be_shifted(table: Table, start: int) -> bool:
    """Return whether an index or a weight may stand before the ends of the edges."""
    if edge_headers.has_weights(table, start + 2) or "" in table.values(start + 2):
        return False
    # The ends of edges share more names than other columns do.
    if table.shared(start + 1, start + 2) > max(1, table.shared(start, start + 1)):
        return True
    is_index = edges.counts_up([row.cells[start] for row in table.rows])
    second = table.values(start + 1)
    return is_index and edges.may_be_nodes(table.values(start + 2), second)
