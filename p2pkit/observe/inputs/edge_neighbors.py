"""Adjacency lists: each row names a node and its neighbors, and holds no weights.

A neighbor that starts a row is a node for certain. Any other may also be a weight, or
a part of a name.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, product

from p2pkit.observe.inputs import edge_headers, edges, tables
from p2pkit.observe.inputs.edge_matrices import resembles_matrix
from p2pkit.observe.inputs.edges import Options, Reading, kind_of, kinds_of
from p2pkit.observe.inputs.tables import FormatError, Row, Table, are_numbers

_LIST = re.compile(rf"""{tables.GROUP}|\[.*".*\]|\{{[^{{}}]*\}}""")
_SPACES_HINT = "one name or several: put one in quotes, or commas between several"
_COMMAS = str.maketrans(";|", ",,")
_NUMBER = re.compile(r"(?<![\w.-])\d+(\.\d+)?(?![\d.])")


def parse_adjacency_list(table: Table, options: Options) -> Iterator[Reading]:
    """Yield the graph in a column of neighbors, or in rows of a node and neighbors."""
    rows = table.rows
    if not options.form and edge_headers.endpoint_columns(table.titles):
        return
    if column := edge_headers.neighbors_column(table.titles):
        rows, doubt = _split_neighbors(table, column)
    elif options.form or _may_be_lists(table):
        doubt = "" if options.form else _doubt_about_rows(table)
    else:
        return
    name_of = edges.plain_names(set(chain.from_iterable(row.cells for row in rows)))
    # Between spaces, pandas fills short rows with NaN.
    padding = ("", "NaN") if table.separator == " " else ("",)
    lists = []
    for row in rows:
        if row.cells[0] in padding:
            raise FormatError(f"{row} names no node: add one, or delete the line")
        lists.append([name_of[cell] for cell in row.cells if cell not in padding])
    if column or not doubt:
        doubt = "; ".join(filter(None, [doubt, _doubt_about_weights(rows, lists)]))
    pairs = chain.from_iterable(product(names[:1], names[1:]) for names in lists)
    graph = edges.edges_of("adjacency list", pairs, (names[0] for names in lists))
    yield Reading(graph, 'format="adjacency"', doubt, is_proven=not doubt)


def _may_be_lists(table: Table) -> bool:
    """Return whether each row has its own node, and what follows may be nodes."""
    rows = table.rows
    if all(len(row.cells) == 2 for row in rows) or len(table.values(0)) < len(rows):
        return False
    if table.titles[:1] == ("",) or edge_headers.has_weights(table, 2):
        return False
    if not _doubt_about_rows(table):
        return True
    if resembles_matrix(table) or any(len({*r.cells}) < len(r.cells) for r in rows):
        return False
    extra = {cell for row in rows for cell in row.cells[2:]}
    return edges.may_be_nodes(extra, table.values(0, 1))


def _doubt_about_rows(table: Table) -> str:
    """Say why rows that nothing marks as lists may be another form."""
    lists = {row.cells[0]: set(row.cells[1:]) for row in table.rows}
    for row in table.rows:
        if leaves := set(row.cells[1:]).difference(lists):
            return f"{min(leaves)[:60]!r} in {row} starts no row"
        if len(set(row.cells[1:])) < len(row.cells) - 1:
            return f"{row} repeats a neighbor"
    top = table.rows[0]
    is_alone = len(top.cells) == 1 and top.cells[0] not in set().union(*lists.values())
    is_text = " " in top.cells[0] or kind_of(top.cells[0]) == "word"
    if is_alone and is_text and all(c.line > top.line for c in table.comments):
        return f"{top} may be a title"
    is_mutual = all(a != b and a in lists[b] for a in lists for b in lists[a])
    is_ragged = len(set(map(len, lists.values()))) > 1
    is_sure = is_mutual or is_ragged or not are_numbers(lists)
    return "" if is_sure else "its numbers may be weights"


def _list_texts(cells: set[str], nodes: set[str]) -> dict[str, str]:
    """Return what each cell lists, without its brackets and with commas as marks."""
    outlines = {_outline(node) for node in nodes if not node.isalnum()}
    texts = {}
    for cell in cells - nodes:
        is_enclosed = cell[:1] in "([{" and _LIST.fullmatch(cell.translate(_COMMAS))
        is_list = is_enclosed and _outline(cell) not in outlines
        text = cell[1:-1] if is_list else cell.removeprefix("set()")
        texts[cell] = tables.hide_enclosed(text).translate(_COMMAS)
    return texts


def _spaces_separate(texts: Iterable[str], nodes: set[str], has_colons: bool) -> bool:
    """Return whether spaces stand between names, and not as in ``Los Angeles``."""
    spaced = [text for text in texts if " " in text]
    if any(not nodes.isdisjoint(text.split()) for text in spaced):
        return True
    unquoted = {
        word for text in spaced for word in text.split() if word[0] not in "\"'"
    }
    if has_colons:  # the manual's form, in which only capitals suggest a longer name
        return not any(kind_of(w) == "word" and w[1:] and w.istitle() for w in unquoted)
    return "word" not in kinds_of(unquoted)


def _split_neighbors(table: Table, column: int) -> tuple[list[Row], str]:
    """Return rows of a node and its neighbors, and any doubt about the spaces."""
    end = column + 1 if table.title(column + 1) else None
    cells = [row.cells[column:end] for row in table.rows]
    nodes = table.values(column - 1)
    texts = _list_texts(set(chain.from_iterable(cells)), nodes)
    has_commas = max(map(len, cells)) > 1 or "," in "".join(texts.values())
    has_commas |= table.title(column).lower() in ("neighbor", "neighbour")  # only one
    may_have_spaces = has_commas or " " in "".join(map(tables.hide_enclosed, nodes))
    is_spaced = _spaces_separate(texts.values(), nodes, table.separator == ":")
    rows = []
    doubt = ""
    for row, listed in zip(table.rows, cells, strict=True):
        others: list[str] = []
        for cell in listed:
            names = tables.split_cells(texts[cell], ",") if cell in texts else [cell]
            words = tables.split_cells(texts.get(cell, ""), " ")
            if len(names) == 1 < len(words) and names[0] not in nodes:
                is_split = not may_have_spaces or '"' in cell or nodes >= set(words)
                names = words if is_split else names
                is_whole = has_commas and nodes.isdisjoint(words)
                if not (is_spaced if is_split else is_whole):
                    doubt = f"{cell[:60]!r} in {row} may be {_SPACES_HINT}"
            others += filter(None, names)
        rows.append(Row(row.line, (row.cell(column - 1), *others)))
    return rows, doubt


def _doubt_about_weights(rows: Sequence[Row], lists: Sequence[list[str]]) -> str:
    """Say which neighbor may be a weight; raise if the rest of the file confirms it."""
    nodes = {names[0] for names in lists}
    is_paired = _may_alternate(rows, nodes)
    if nodes.issuperset(chain.from_iterable(lists)):
        return ""
    neighbors = set(chain.from_iterable(names[1:] for names in lists))
    leaves = neighbors - nodes
    outlines = set(map(_outline, nodes))
    has_lists = max(map(len, lists)) > 2
    are_numbered = has_lists and all(map(str.isdecimal, neighbors))
    has_edge_rows = has_lists and len(nodes) < len(rows)
    doubt = ""
    for row, names in zip(rows, lists, strict=True):
        for name in sorted(leaves.intersection(names)):
            cause = f"{name[:60]!r} in {row} may be a weight, or hold one"
            is_like = are_numbered or _outline(name) in outlines
            numbers = () if is_like else _NUMBER.finditer(name)
            stems = {name[: number.start()].strip(" ,:=(['\"") for number in numbers}
            if stems & nodes or name == "{}":
                raise FormatError(f"{cause}: write an edge list, or give it a row")
            if is_paired or has_edge_rows or (stems and kind_of(name) != "address"):
                doubt = doubt or cause
    return doubt


def _may_alternate(rows: Sequence[Row], nodes: set[str]) -> bool:
    """Return whether a weight may follow each neighbor; raise if that is certain."""
    if not all(len(row.cells) % 2 for row in rows):
        return False
    triples = {
        (row.cells[0], *pair)
        for row in rows
        for pair in zip(row.cells[1::2], row.cells[2::2], strict=True)
    }
    neighbors = {neighbor for _, neighbor, _ in triples}
    weights = {weight for _, _, weight in triples}
    if not weights or not are_numbers(weights) or "NaN" in weights:
        return False
    are_unlike = kinds_of(neighbors | nodes).isdisjoint(kinds_of(weights))
    is_mirrored = all((b, a, weight) in triples for a, b, weight in triples)
    if is_mirrored or (are_unlike and len(triples) > 1 and not weights <= nodes):
        raise FormatError(
            f"{rows[0]} has weights after its names: write an edge list, or put a name "
            "in quotes if the number is a part of it"
        )
    return neighbors <= nodes or bool(nodes & neighbors and not nodes & weights)


def _outline(name: str) -> str:
    """Return a name's punctuation, with ``a`` for a word and ``0`` for a number."""
    without_words = re.sub(r"\b[^\W\d]\w*", "a", name)
    return re.sub(r"\d\w*", "0", without_words)
