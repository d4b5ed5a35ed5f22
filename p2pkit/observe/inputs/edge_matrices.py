"""Adjacency matrices: an entry that is neither zero, infinite nor empty is an edge."""

# ruff: noqa: EM101, EM102, TRY003

from collections.abc import Iterator, Sequence
from itertools import compress
from math import isfinite
from statistics import median_low
from typing import NamedTuple

from p2pkit.core import brief
from p2pkit.observe.inputs.edges import FORMAT_HINT, MISSING_VALUES, Edges, edges_of
from p2pkit.observe.inputs.tables import (
    FormatError,
    Row,
    are_numbers,
    parse_number,
    width_of,
)

NO_ENTRY = MISSING_VALUES | {"--", "---", "\u2013", "\u2014"}

ENTRY_HINT = "is no number from 0 up: write a plain number, or 0 where there is no edge"

_Matrix = list[list[float]]


class _Layout(NamedTuple):
    """Where a matrix may lie in a table, and the names of its nodes."""

    names: Sequence[str]
    rows: Sequence[Row]
    first_column: int
    is_labeled_twice: bool = False  # the same labels on top and on the left


def stated_matrix(rows: Sequence[Row], header: bool | None) -> Edges:
    """Read a table that the caller says is a matrix, with or without labels."""
    for layout in _layouts(rows, header):
        if matrix := _parse_matrix(layout.rows, layout.first_column):
            _reject_shifted_row(layout, matrix)
            return _edges_in_matrix(matrix, layout.names)
        if layout.is_labeled_twice:
            _reject_invalid_square(layout)
    _reject_invalid_entries(rows)
    raise FormatError(
        "a matrix must be square and hold numbers from 0 up; this table has "
        f"{len(rows)} rows of up to {width_of(rows)} values"
    )


def recognized_matrix(rows: Sequence[Row], header: bool | None) -> Edges | None:
    """Read a table that is certainly a matrix; return None if it resembles none."""
    damaged = []
    layouts = list(_layouts(rows, header))
    for layout in layouts:
        if layout.is_labeled_twice:
            matrix = _parse_matrix(layout.rows, layout.first_column)
        else:
            matrix = _unmistakable_matrix(layout.rows, layout.first_column)
        if matrix:
            _reject_shifted_row(layout, matrix)
            return _edges_in_matrix(matrix, layout.names)
        if layout.is_labeled_twice or _is_matrix_but_for_typos(layout, rows[0]):
            damaged.append(layout)
    if damaged and not _may_be_list(rows):
        _reject_invalid_square(damaged[-1])
    _reject_unequal_labels(rows)
    _reject_possible_matrix(rows)
    _reject_damaged_matrix(rows)
    for layout in layouts:
        if _has_matrix_diagonal(layout) and not _may_be_list(rows):
            _reject_invalid_square(layout)
            raise FormatError(f"this may be a matrix or a list; {FORMAT_HINT}")
    return None


def require_visible_gaps(rows: Sequence[Row], nodes: int) -> None:
    """Reject a matrix between spaces whose blank entries would shift the others."""
    top = rows[0].cells
    left = tuple(row.cells[0] for row in rows)
    has_both_labels = len(rows) > nodes and left[1:] in (top, top[1:])
    widths = [len(row.cells) for row in rows[-nodes:]]
    is_full = min(widths) == max(widths) >= nodes + has_both_labels
    is_lower_triangle = widths == list(range(widths[0], widths[0] + len(widths)))
    if not (is_full or is_lower_triangle):
        raise FormatError(
            "this matrix has blank entries, and spaces do not show which: write 0 or - "
            "in them, or separate the columns with commas or tabs"
        )


def _layouts(rows: Sequence[Row], header: bool | None) -> Iterator[_Layout]:
    """Yield the layouts that give a square of two or more distinctly named nodes."""
    top = rows[0].cells
    left = tuple(row.cells[0] for row in rows)
    height, width = len(rows), width_of(rows)
    layouts = []
    if _is_labeled_twice(rows, top, left) and not _is_border_data(rows, header):
        layouts.append(
            _Layout(left[1:], rows[1:], first_column=1, is_labeled_twice=True)
        )
    if width == height:
        numbers = [str(node) for node in range(height)]
        layouts.append(_Layout(numbers, rows, first_column=0))
    if width == height - 1 and _are_labels(top):
        layouts.append(_Layout(top, rows[1:], first_column=0))
    if width == height + 1 and _are_labels(left):
        layouts.append(_Layout(left, rows, first_column=1))
    for layout in layouts:
        if len(set(layout.names)) == len(layout.rows) >= 2:
            yield layout


def _is_labeled_twice(
    rows: Sequence[Row], top: tuple[str, ...], left: tuple[str, ...]
) -> bool:
    """Return whether the top row repeats the left column, with or without a corner."""
    if len(rows) <= 2 or left[1:] not in (top, top[1:]):
        return False
    if top[0].isdecimal():  # numeric labels count only above wider rows
        return _is_full(rows[1:], len(top) + 1)
    return any(len(row.cells) > 1 for row in rows[1:])


def _is_border_data(rows: Sequence[Row], header: bool | None) -> bool:
    """Return whether a top row that equals the left column holds entries, not labels.

    The two are equal in every symmetric matrix without labels, too.
    """
    corner, *border = rows[0].cells
    has_one_diagonal = all(
        row.cell(column) == corner for column, row in enumerate(rows)
    )
    if not has_one_diagonal or not are_numbers(set(border) - NO_ENTRY):
        return False
    if header is not None:
        return not header
    if len(set(border)) < len(border) or not all(map(str.isdecimal, border)):
        return True
    if any(border == [str(n + k) for n in range(len(border))] for k in (0, 1)):
        return False
    raise FormatError(
        f"{rows[0]} may hold the labels of this matrix or its first entries: pass "
        "header=True or header=False to read_topology"
    )


def _are_labels(cells: Sequence[str]) -> bool:
    counter = tuple(map(str, range(len(cells))))
    return not are_numbers(set(cells) - NO_ENTRY) or (
        len(cells) > 2 and tuple(cells) == counter
    )


def _parse_matrix(rows: Sequence[Row], first_column: int) -> _Matrix | None:
    """Return the square from `first_column` on; None if an entry is not valid."""
    columns = range(first_column, first_column + len(rows))
    matrix = []
    for row in rows:
        if len(row.cells) > columns.stop:
            return None
        entries = []
        for column in columns:
            entry = _parse_entry(row.cell(column))
            if entry is None:
                return None
            entries.append(entry)
        matrix.append(entries)
    return matrix


def _parse_entry(cell: str) -> float | None:
    """Return 0 for a missing or infinite entry, and None for text or a negative one."""
    if cell in NO_ENTRY:
        return 0.0
    number = parse_number(cell)
    if number is None:
        return None
    if not isfinite(number):
        return 0.0
    return number if number >= 0 else None


def _unmistakable_matrix(rows: Sequence[Row], first_column: int) -> _Matrix | None:
    """Return a full square that has only 0 and 1, no diagonal, or is symmetric."""
    matrix = _full_matrix(rows, first_column)
    if matrix is None:
        return None
    if all(entry in (0, 1) for row in matrix for entry in row):
        return matrix
    if all(
        row.cell(column) in NO_ENTRY for column, row in enumerate(rows, first_column)
    ):
        return matrix
    transposed = [list(column) for column in zip(*matrix, strict=True)]
    return matrix if matrix == transposed and _has_zero_diagonal(matrix) else None


def _full_matrix(rows: Sequence[Row], first_column: int) -> _Matrix | None:
    """Return a square of three or more rows that `_is_full`, or None."""
    is_full = _is_full(rows, first_column + len(rows))
    return _parse_matrix(rows, first_column) if is_full and len(rows) > 2 else None


def _is_full(rows: Sequence[Row], width: int) -> bool:
    """Return whether all rows have a width, or the diagonal is empty and some do."""
    *upper, last = rows
    first_column = width - len(rows)
    is_blank = not any(
        row.cell(column) for column, row in enumerate(rows, first_column)
    )
    if is_blank:
        return width_of(upper) == width and len(last.cells) < width
    return all(len(row.cells) == width for row in rows)


def _has_zero_diagonal(matrix: _Matrix) -> bool:
    return all(matrix[node][node] == 0 for node in range(len(matrix)))


def _has_matrix_diagonal(layout: _Layout) -> bool:
    """Return whether a square of four or more rows links no node to itself.

    Its diagonal then has zeros, or one mark for "no link" throughout, such as -1.
    """
    _, rows, first_column, _ = layout
    if len(rows) < 4 or not _is_full(rows, first_column + len(rows)):
        return False
    diagonal = {row.cell(column) for column, row in enumerate(rows, first_column)}
    entries = set(map(_parse_entry, diagonal))
    return entries == {0} or (entries == {None} and len(diagonal) == 1)


def _reject_possible_matrix(rows: Sequence[Row]) -> None:
    """Reject a table that is not certainly a matrix, but resembles one."""
    height, width = len(rows), width_of(rows)
    matrix = _full_matrix(rows, first_column=0)
    # Three weighted edges are a square of numbers too.
    if matrix and (height > 3 or _has_zero_diagonal(matrix)):
        raise FormatError(f"this may be a matrix or a list; {FORMAT_HINT}")
    if width > 2 and height > 2 and all(set(row.cells) <= {"0", "1"} for row in rows):
        raise FormatError(f"this matrix is not square: {height} rows, {width} columns")


def _reject_damaged_matrix(rows: Sequence[Row]) -> None:
    """Reject a table with an empty diagonal, which no list has, naming the cause."""
    corner = rows[:3]
    if len(corner) < 3 or width_of(rows) < 3:
        return
    if any(row.cell(column) for column, row in enumerate(corner)):
        return
    _reject_invalid_entries(rows)
    raise FormatError(
        "a matrix must be square, with the same labels on top and on the left if it "
        f"has both; this has {len(rows)} rows of up to {width_of(rows)} values"
    )


def _may_be_list(rows: Sequence[Row]) -> bool:
    """Return whether a table may resemble a matrix only by chance.

    The top row repeats the left column in some lists of three edges, and in an
    adjacency list that begins with a hub.
    """
    nodes = {row.cells[0] for row in rows}
    is_adjacency_list = all(
        nodes.issuperset(row.cells) and row.cells[0] not in row.cells[1:]
        for row in rows
    )
    return bool(rows[0].cells[0]) and (width_of(rows) == 2 or is_adjacency_list)


def _is_matrix_but_for_typos(layout: _Layout, top: Row) -> bool:
    """Return whether a few invalid entries keep a square from being unmistakable."""
    _, rows, first_column, _ = layout
    corner, *border = top.cells
    has_numeric_labels = parse_number(corner) is None and len({*border}) == len(border)
    if rows[0] is top and not first_column and has_numeric_labels:
        return False
    typos = [
        (number, column)
        for number, row in enumerate(rows)
        for column, cell in enumerate(row.cells[first_column:])
        if _parse_entry(cell) is None
    ]
    if not 0 < len(typos) <= len(rows) // 2:
        return False
    corrected = [list(row.cells) for row in rows]
    for number, column in typos:
        if column >= len(rows):
            return False
        mirrored = rows[column].cell(first_column + number)
        is_valid = _parse_entry(mirrored) is not None
        corrected[number][first_column + column] = mirrored if is_valid else "0"
    square = [Row(0, tuple(cells)) for cells in corrected]
    return _unmistakable_matrix(square, first_column) is not None


def _reject_unequal_labels(rows: Sequence[Row]) -> None:
    """Reject a matrix in which one row is missing, or has a wrong label or length.

    The other rows show what it is: each has no entry in the column of its own label.
    """
    top, *body = rows
    widths = [len(row.cells) for row in body]
    count = median_low(widths or [0]) - 1
    if count < 3 or abs(len(body) - count) > 1 or len(top.cells) - count not in (0, 1):
        return
    labels = top.cells[-count:]
    columns = {label.lower(): column for column, label in enumerate(labels, 1)}
    own_entries = [
        _parse_entry(row.cell(column))
        for row in body
        if (column := columns.get(row.cells[0].lower()))
    ]
    if own_entries.count(0) < max(2, count - 2) or _may_be_list(rows):
        return
    left = tuple(row.cells[0] for row in body)
    if left == labels:
        _reject_invalid_square(_Layout(labels, body, first_column=1))
    raise FormatError(
        "a matrix must have the same labels on top and on the left, each once and in "
        f"the same order; this has {brief(labels)} on top, and {brief(left)} on the "
        "left"
    )


def _reject_invalid_square(layout: _Layout) -> None:
    """Name the first cell of a matrix that is invalid, or lies outside its square."""
    names = layout.names
    for name, row in zip(names, layout.rows, strict=True):
        entries = row.cells[layout.first_column :]
        for column, cell in zip(names, entries, strict=False):
            if _parse_entry(cell) is None:
                raise FormatError(
                    f"{cell!r} in {row}, row {name!r} and column {column!r} of the "
                    f"matrix, {ENTRY_HINT}"
                )
        if len(entries) > len(names):
            raise FormatError(
                f"{row} has {len(entries)} entries, but the matrix has {len(names)} "
                "columns: delete the extra ones"
            )


def _reject_shifted_row(layout: _Layout, matrix: _Matrix) -> None:
    """Reject the only short row of a matrix, if its column shows a gap inside it.

    Blank entries may end a row, so a short row alone is no mistake.
    """
    entries = [row.cells[layout.first_column :] for row in layout.rows]
    short = [number for number, row in enumerate(entries) if len(row) < len(matrix)]
    if len(short) != 1 or any("" in row for row in entries):
        return
    (number,) = short
    *written, _ = matrix[number]
    column = [row[number] for row in matrix]
    column[number] = 0.0  # the diagonal is in the shifted row
    if written == column[:-1]:
        return
    if any(written == column[:gap] + column[gap + 1 :] for gap in range(len(column))):
        raise FormatError(
            f"{layout.rows[number]} has {len(entries[number])} entries, but the matrix "
            f"has {len(matrix)} columns: write the missing one, 0 if there is no edge"
        )


def _reject_invalid_entries(rows: Sequence[Row]) -> None:
    """Name the first invalid entry outside the row and column that may be labels."""
    for row in rows[1:]:
        for cell in row.cells[1:]:
            if _parse_entry(cell) is None:
                raise FormatError(f"{cell!r} in {row} {ENTRY_HINT}")


def _edges_in_matrix(matrix: _Matrix, names: Sequence[str]) -> Edges:
    pairs = (
        (node, neighbor)
        for node, entries in zip(names, matrix, strict=True)
        for neighbor in compress(names, entries)
    )
    return edges_of("adjacency matrix", pairs, names)
