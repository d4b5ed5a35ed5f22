"""Recognizes a torus: a grid in which each row and each column is closed to a ring."""

from collections.abc import Callable, Mapping
from itertools import pairwise
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import networkx as nx

    Links = nx.Graph[str]

Cells = dict[str, tuple[int, int]]
"""The row and the column of each node."""

END_SHIFT = 0.5
"""How far the two ends of a row or a column stand aside from it, in cells."""


def find_torus(links: Links, order: Callable[[str], Any]) -> Cells | None:
    """Return row and column of each node if the links are a torus, else None.

    Needs three rows and columns at least. The first node in the given `order` gets
    the corner, and its first neighbor stands to its right.
    """
    if not links or any(degree != 4 for _, degree in links.degree):
        return None
    corner = min(links, key=order)
    right, *others = sorted(links[corner], key=order)
    for left in others:
        below, above = (name for name in others if name != left)
        row = _ring(links, corner, right, {above, below})
        column = _ring(links, corner, below, {left, right})
        if len(row) * len(column) == len(links):
            cells = _fill(links, row, column)
            if _is_torus(links, cells, len(column), len(row)):
                return cells
    return None


def shift_ends(cells: Mapping[str, tuple[int, int]]) -> dict[str, tuple[float, float]]:
    """Move the ends of each row and column aside, so that their link crosses no node.

    It then runs halfway between two rows or columns.
    """
    last_row = max(row for row, _ in cells.values())
    last_column = max(column for _, column in cells.values())
    return {
        name: (
            row + END_SHIFT * (column in (0, last_column)),
            column + END_SHIFT * (row in (0, last_row)),
        )
        for name, (row, column) in cells.items()
    }


def _opposite(links: Links, corner: str, first: str, second: str) -> str:
    """Return the last corner of the square that has these three; else `corner`."""
    shared = set(links[first]).intersection(links[second]) - {corner}
    return shared.pop() if len(shared) == 1 else corner


def _ring(links: Links, start: str, second: str, sides: set[str]) -> list[str]:
    """Return the nodes straight ahead until `start`, which has the neighbors `sides`.

    The list is empty if there is no such ring.
    """
    ring = [start]
    name = second
    while name != start:
        sides = {_opposite(links, ring[-1], name, side) for side in sides}
        ahead = set(links[name]) - sides - {ring[-1]}
        if len(ahead) != 1 or len(ring) == len(links):
            return []
        ring.append(name)
        name = ahead.pop()
    return ring


def _fill(links: Links, first_row: list[str], first_column: list[str]) -> Cells:
    rows = [first_row]
    for start in first_column[1:]:
        row = [start]
        for diagonal, above in pairwise(rows[-1]):
            row.append(_opposite(links, diagonal, above, row[-1]))
        rows.append(row)
    return {name: (y, x) for y, row in enumerate(rows) for x, name in enumerate(row)}


def _is_torus(links: Links, cells: Cells, height: int, width: int) -> bool:
    import networkx as nx

    wanted = nx.grid_2d_graph(height, width, periodic=True)
    if len(cells) != len(links):
        return False
    return all(wanted.has_edge(cells[a], cells[b]) for a, b in links.edges)
