"""Edge lists between spaces whose names contain a separator: ``Paris,+France7``.

Such a line also splits at its commas. The right split is the one in which a name that
starts one edge ends another. If neither split has such a name and both are plausible,
the file is refused.
"""

# ruff: noqa: EM102, TRY003

import re
from collections.abc import Sequence

from p2pkit.core._files import normalize_newlines
from p2pkit.observe.inputs.churn_columns import DATE
from p2pkit.observe.inputs.tables import (
    FormatError,
    TextTable,
    parse_number,
    parse_table,
)

SPACED_ARROW = re.compile(r"\s<?->\s")

_Rows = Sequence[Sequence[str]]


def parse_edge_table(text: str) -> TextTable:
    """Split text into cells; raise `FormatError` if two separators fit it equally."""
    table = parse_table(text)
    mark = table.separator
    if mark in ("", "\t"):
        return table
    _reject_arrows(table)
    lines = normalize_newlines(text).split("\n")
    words = [lines[row.line - 1].split() for row in table.rows]
    pairs = [line for line in words if _may_be_two_names(line[:2], mark)]
    cells = [row.cells for row in table.rows if len(row.cells) > 1]
    if 2 * len(pairs) <= len(words) or _at_both_ends(cells):
        return table
    shared = _at_both_ends(pairs)
    is_mark_rare = 2 * len(cells) <= len(words)
    if any(mark in name for name in shared) or (shared and is_mark_rare):
        return parse_table(text, separator="")
    fitting = sum(_looks_like_an_edge(line, mark) for line in pairs)
    ends_with_weights = all(parse_number(row[-1]) is not None for row in cells[1:])
    needs_mark = len(words[0]) == 1 < len(table.rows[0].cells)  # as "from,to" does
    if 2 * fitting > len(words) and not (ends_with_weights or needs_mark):
        raise FormatError(
            f"the columns may be separated by {mark!r} or by spaces, as in line "
            f"{table.rows[-1].line}: put the names in quotes, or separate them by tabs"
        )
    return table


def _reject_arrows(table: TextTable) -> None:
    """Reject lines like ``Paris, France -> Lyon, France``, split inside the names."""
    has_arrow = [any(map(SPACED_ARROW.search, row.cells[:2])) for row in table.rows]
    if 2 * sum(has_arrow) > len(has_arrow) and has_arrow[0]:
        raise FormatError(
            f"the columns may be separated by {table.separator!r} or by an arrow, as "
            f"in line {table.rows[0].line}: write the two names of one edge on each "
            "line, with tabs between the columns"
        )


def _may_be_two_names(words: Sequence[str], mark: str) -> bool:
    """Return whether there are two words, with neither quotes nor a mark at an end."""
    return len(words) == 2 and all(word == word.strip(f"{mark}\"'") for word in words)


def _at_both_ends(rows: _Rows) -> set[str]:
    return {row[0] for row in rows} & {row[1] for row in rows}


def _looks_like_an_edge(words: Sequence[str], mark: str) -> bool:
    """Return whether words are two names of one form, or two names and a weight."""
    a, b, *rest = words
    is_numbered = parse_number(b.partition(mark)[0]) is not None  # "Host 1,Host 2"
    if len(rest) == 1 and parse_number(rest[0]) is not None and not is_numbered:
        return True
    has_date = DATE.search(b)  # the space before its time of day separates nothing
    return a.count(mark) == b.count(mark) > 0 and b[0].isalpha() and not has_date
