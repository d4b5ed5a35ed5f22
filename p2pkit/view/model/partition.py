"""A partition in a picture: its sides become islands, with a gap between them.

Where position has a meaning, as on a ring, a grid or a map, the nodes stay and the cut
links are marked. ``static/modules/partition.js`` does the same in a page, which can
show any moment of a recording by itself.
"""

from collections.abc import Collection, Iterable, Sequence
from itertools import cycle
from math import hypot, sqrt
from statistics import fmean

from p2pkit.core.value_text import counted
from p2pkit.observe.frames import Note
from p2pkit.view.model.layout import (
    MAX_LARGE_NODES,
    Position,
    Positions,
    angle_in_turns,
    on_circle,
)
from p2pkit.view.model.picture import EdgeGroup, Line, Picture, Swatch

SIDE_COLORS = "#7d3cb0", "#22b8cf", "#8a6a3c", "#d6609a"
"""Unlike the colors of a call; as ``--p2p-side-a`` to ``-d`` in the style sheet."""

CUT_COLOR = "#b3261e"
CUT_LABEL = "cut link"
CUT_DASHES = "4 4"
STOPPED_LABEL = "stopped by the partition"

MAX_ISLANDS = 4
"""Maximum sides that move apart; more would be too narrow."""

# In the units of a layout, which is 2 wide: all islands together, and each gap.
ISLANDS_WIDTH = 1.6
GAP_WIDTH = 0.4
GAP_BETWEEN_LARGE_NODES = 0.7


def has_free_positions(layout: str | None, *, is_default: bool, is_mesh: bool) -> bool:
    """Return whether the positions of a layout mean nothing, so that sides may move."""
    is_plain_circle = layout == "circle" or is_mesh
    return layout in ("force", "tree", "radial") or (is_default and is_plain_circle)


def sides_of(names: Collection[str], notes: Iterable[Note]) -> list[list[str]]:
    """Return the nodes of each side, under all ongoing partitions together."""
    memberships: dict[str, list[tuple[int, int]]] = {}
    for number, note in enumerate(_partitions(notes)):
        for index, group in enumerate(note.groups):
            for name in group:
                memberships.setdefault(name, []).append((number, index))
    sides: dict[tuple[tuple[int, int], ...], list[str]] = {}
    for name, groups in memberships.items():
        if name in names:
            sides.setdefault(tuple(groups), []).append(name)
    return list(sides.values())


def _partitions(notes: Iterable[Note]) -> list[Note]:
    """Return the notes of the ongoing partitions."""
    return [note for note in notes if note.until_s is None and _splits(note)]


def _splits(note: Note) -> bool:
    """Return whether a note is of a partition, and not of one link."""
    return [len(group) for group in note.groups] != [1, 1]


def island_positions(where: Positions, sides: Sequence[Sequence[str]]) -> Positions:
    """Return positions with the sides in columns; nodes on no side are in between."""
    columns = sorted(sides, key=lambda side: round(fmean(where[x][0] for x in side), 2))
    on_a_side = {name for side in sides for name in side}
    if others := [name for name in where if name not in on_a_side]:
        columns.insert(1, others)
    is_round = all(abs(hypot(*place) - 1) < 0.01 for place in where.values())
    weights = [sqrt(len(column)) for column in columns]
    positions = {}
    gap = GAP_BETWEEN_LARGE_NODES if len(where) <= MAX_LARGE_NODES else GAP_WIDTH
    left = -(ISLANDS_WIDTH + gap * (len(columns) - 1)) / 2
    for column, weight in zip(columns, weights, strict=True):
        half_width = ISLANDS_WIDTH / 2 * weight / sum(weights)
        half_height = weight / max(weights)
        shape = {name: where[name] for name in column}
        shape = _closed_circle(shape) if is_round else _spread(shape)
        for name, (x, y) in shape.items():
            positions[name] = left + half_width * (x + 1), half_height * y
        left += 2 * half_width + gap
    return positions


def _closed_circle(where: Positions) -> Positions:
    """Space some nodes of a circle evenly on it, in their order."""
    names = sorted(where, key=lambda name: angle_in_turns(where[name]))
    return {name: on_circle((i + 0.5) / len(names)) for i, name in enumerate(names)}


def _spread(where: Positions) -> Positions:
    """Spread positions over the square from -1 to 1, in their order on each axis."""
    xs, ys = map(_even_steps, zip(*where.values(), strict=True))
    return dict(zip(where, zip(xs, ys, strict=True), strict=True))


def _even_steps(values: Sequence[float]) -> list[float]:
    ranks = {value: rank for rank, value in enumerate(sorted(set(values)))}
    last = len(ranks) - 1
    return [(2 * ranks[value] - last) / (last or 1) for value in values]


def with_sides(picture: Picture, notes: Iterable[Note], *, may_move: bool) -> Picture:
    """Return a picture that shows the ongoing partitions, as islands if `may_move`."""
    partitions = _partitions(notes)
    where = {dot.name: dot.place for dot in picture.dots}
    if not (sides := sides_of(where, partitions)):
        return picture
    legend = list(picture.legend)
    colors: dict[str, str] = {}
    for color, side in zip(cycle(SIDE_COLORS), sides):
        colors |= dict.fromkeys(side, color)
        size = counted(len(side), "node")
        legend.append(Swatch("side", color, f"one side of the partition: {size}"))
    has_islands = may_move and 2 <= len(sides) <= MAX_ISLANDS
    if has_islands:
        where = island_positions(where, sides)
        legend = [entry for entry in legend if entry.mark != "cross"]  # of the key
    picture = picture._replace(
        dots=tuple(
            dot._replace(place=where[dot.name], side_color=colors.get(dot.name, ""))
            for dot in picture.dots
        ),
        target=None if has_islands else picture.target,
        sides={name: index for index, side in enumerate(sides) for name in side},
        has_islands=has_islands,
    )
    groups = _with_cut_links(picture)
    if any(group.kind == CUT_LABEL for group in groups):
        legend.append(Swatch("dash", CUT_COLOR, CUT_LABEL))
    path = tuple(
        _up_to_cut(line, picture, where) if _was_stopped(line, partitions) else line
        for line in picture.path
    )
    if any(line.reach is not None for line in path):
        legend.append(Swatch("cross", CUT_COLOR, STOPPED_LABEL))
    return picture._replace(edge_groups=groups, legend=tuple(legend), path=path)


def _with_cut_links(picture: Picture) -> tuple[EdgeGroup, ...]:
    """Return the groups of edges, with the cut ones marked; a gap has none."""
    groups = [
        group._replace(pairs=tuple(x for x in group.pairs if not picture.is_cut(*x)))
        for group in picture.edge_groups
    ]
    if not picture.has_islands:
        cut = tuple(pair for pair in picture.edges if picture.is_cut(*pair))
        groups.append(EdgeGroup(CUT_LABEL, CUT_COLOR, CUT_DASHES, cut))
    return tuple(group for group in groups if group.pairs)


def _was_stopped(line: Line, partitions: Iterable[Note]) -> bool:
    """Return whether a message was lost while a partition separated its ends."""
    ends = line.source, line.target
    earlier = (note for note in partitions if note.at_s <= line.at_s)
    return line.dashed and len(sides_of(ends, earlier)) == len(ends)


def _up_to_cut(line: Line, picture: Picture, where: dict[str, Position]) -> Line:
    """Return a line that ends in the gap, or else halfway."""
    if not picture.has_islands:
        return line._replace(reach=0.5)
    start, end = where[line.source][0], where[line.target][0]
    side = picture.sides[line.source]
    own = [where[name][0] for name, index in picture.sides.items() if index == side]
    xs = [x for x, _ in where.values()]
    if end > start:
        shores = max(own), min(x for x in xs if x > max(own))
    else:
        shores = min(own), max(x for x in xs if x < min(own))
    return line._replace(reach=(fmean(shores) - start) / (end - start))
