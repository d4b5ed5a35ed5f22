"""A protocol's own drawing in a still: groups, the id space, trails and node parts.

``static/modules/decorations.js`` draws the same in a live view.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import pairwise
from math import ceil, dist, hypot, prod
from typing import TYPE_CHECKING

from p2pkit.observe.frames import NodeLook, Scene
from p2pkit.view.model.layout import ID_LAYOUTS, IdAxis, Position
from p2pkit.view.model.picture import look_color
from p2pkit.view.render.shapes import (
    CHAR_WIDTH,
    EMPTY,
    INK,
    MUTED,
    arrowhead,
    box,
    pill,
    polyline,
    small_text,
    text_on,
)

if TYPE_CHECKING:
    from p2pkit.view.render.svg import Drawing

CELL_PX = 7
CELLS_PER_ROW = 8
RING_PX = 3

LABEL_ROOM = 20.0
"""Pixels between the centers of two labels above each other."""

MAX_EQUAL_LABELS = 3
"""More would bury the picture, and say nothing new."""

GROUP_MARGIN = 22
"""Pixels between a group's box and what is drawn at its nodes."""

TIGHT_GROUP_MARGIN = 4
"""The same, where the usual margin would take in another node."""

MAX_GROUP_BOXES = 3
"""A group that is scattered more widely among other nodes gets no box."""

Bounds = tuple[float, float, float, float]
"""Left, top, right and bottom, in pixels."""


def reach(look: NodeLook, radius: float) -> float:
    """Return how far a node with its rings and cells extends from its center."""
    if not look.cells:
        return radius + RING_PX * len(look.rings)
    return max(cell_bounds(look, (0, 0), radius))


def cell_bounds(look: NodeLook, center: Position, radius: float) -> tuple[float, ...]:
    """Return the pixels that a node's cells cover: left, top, right, bottom."""
    (x, y) = center
    rows = ceil(len(look.cells) / CELLS_PER_ROW)
    half_width = CELL_PX * min(len(look.cells), CELLS_PER_ROW) / 2
    top = y + radius + RING_PX * len(look.rings) + 3
    return x - half_width, top, x + half_width, top + CELL_PX * rows


def below_nodes(drawing: Drawing, scene: Scene) -> Iterator[str]:
    """Yield the groups, the id space and the trails."""
    yield from _groups(drawing, scene)
    if drawing.picture.layout in ID_LAYOUTS:
        yield from _id_space(drawing, scene)
    if drawing.picture.has_trails:
        yield from _trails(drawing, scene)


def _frame(
    left: float, top: float, right: float, bottom: float, color: str, opacity: float
) -> str:
    size = right - left, bottom - top
    return box(left, top, *size, color, 6, opacity=opacity, more=f'stroke="{color}"')


def _groups(drawing: Drawing, scene: Scene) -> Iterator[str]:
    groups: dict[str, list[str]] = {}
    for name, look in scene.looks.items():
        groups.setdefault(look.group, []).append(name)
    for group in filter(None, groups):
        others = dict(drawing.points)
        members = [others.pop(name) for name in groups[group]]
        radius = max(drawing.reaches[name] for name in groups[group])
        color = look_color(scene, group) or MUTED
        for left, top, right, bottom in _group_boxes(members, others.values(), radius):
            yield _frame(left, top, right, bottom, color, 0.1)
            yield pill(group, (left + right) / 2, top, color)


def _group_boxes(
    members: list[Position], others: Collection[Position], radius: float
) -> list[Bounds]:
    """Return boxes around all members and none of the others; none if that fails.

    If one box will not do, the group is cut at the widest gaps along its longer side.
    The boxes must not overlap, or they would look like different groups.
    """
    left, top, right, bottom = _bounds(members, 0)
    axis = 0 if right - left >= bottom - top else 1
    row = sorted(members, key=lambda point: point[axis])
    gaps = sorted(range(1, len(row)), key=lambda i: row[i - 1][axis] - row[i][axis])
    for cuts in range(MAX_GROUP_BOXES):
        ends = [0, *sorted(gaps[:cuts]), len(row)]
        for margin in (GROUP_MARGIN, TIGHT_GROUP_MARGIN):
            boxes = [_bounds(row[i:j], radius + margin) for i, j in pairwise(ends)]
            is_apart = all(a[axis + 2] <= b[axis] for a, b in pairwise(boxes))
            if is_apart and not any(_encloses(bounds, others) for bounds in boxes):
                return boxes
    return []


def _bounds(points: list[Position], pad: float) -> Bounds:
    xs, ys = zip(*points, strict=True)
    return min(xs) - pad, min(ys) - pad, max(xs) + pad, max(ys) + pad


def _encloses(bounds: Bounds, points: Collection[Position]) -> bool:
    left, top, right, bottom = bounds
    return any(left < x < right and top < y < bottom for x, y in points)


def _trails(drawing: Drawing, scene: Scene) -> Iterator[str]:
    labels: dict[Position, str] = {}
    uses: Counter[str] = Counter()
    for look in scene.living_looks().values():
        for names, label, category, is_dashed, *widths in look.trails:
            color = look_color(scene, category) or INK
            style = 'fill="none"' + ' stroke-dasharray="6 5"' * is_dashed
            known = (hop for hop in pairwise(names) if {*hop} <= drawing.points.keys())
            arcs = [drawing.arc(a, b) for a, b in known if a != b]
            for points in arcs:
                yield polyline(points, color, 2.2 * prod(widths), style)
                yield arrowhead(points, color)
            uses[label] += bool(arcs)
            if label and arcs and uses[label] <= MAX_EQUAL_LABELS:
                middle = arcs[-1][len(arcs[-1]) // 2]
                spots = sorted(arcs[-1][6:-6], key=lambda x: dist(x, middle))
                spot = _clearest(spots, labels)
                labels[spot] = pill(label, *spot, color)
    yield from labels.values()


def _clearest(spots: list[Position], taken: Collection[Position]) -> Position:
    """Return the first place that is clear of other labels, or else the clearest."""

    def room(spot: Position) -> float:
        # A label is about three times as wide as high.
        gaps = (hypot((spot[0] - x) / 3, spot[1] - y) for x, y in taken)
        return min([LABEL_ROOM, *gaps])

    return max(spots, key=room)


def _id_space(drawing: Drawing, scene: Scene) -> Iterator[str]:
    where = {dot.name: dot.place for dot in drawing.picture.dots}
    axis = IdAxis({look.at: where[name] for name, look in scene.looks.items()})
    viewer = drawing.picture.viewer
    if drawing.picture.layout == "id-ring":
        yield from _ring(drawing, scene, axis)
    elif viewer is not None and drawing.picture.backdrop:
        yield from _subtrees(drawing, scene, viewer)
    yield from _keys(drawing, scene, axis)


def _span(
    drawing: Drawing, axis: IdAxis, first: float, length: float, inset: float = 0
) -> list[Position]:
    """Return points along a part of the id space."""
    ids = (first + length * i / 48.001 for i in range(49))
    return [drawing.point(axis.point(fraction, inset)) for fraction in ids]


def _ring(drawing: Drawing, scene: Scene, axis: IdAxis) -> Iterator[str]:
    """Yield the ring of ids, with the viewer's ranges as arcs."""
    (x, y) = drawing.point((0, 0))
    (_, top) = drawing.point((0, -1))
    yield (
        f'<circle cx="{x:g}" cy="{y:g}" r="{y - top:g}" fill="none" stroke="{MUTED}" '
        'stroke-width="14" stroke-opacity="0.25"/>'
    )
    yield polyline([drawing.point(axis.point(0, x)) for x in (-0.03, 0.06)], MUTED, 1.5)
    yield small_text("id 0", *drawing.point(axis.point(0, 0.1)))
    viewer = drawing.picture.viewer
    if viewer:
        for first, last, label, color in scene.looks[viewer].ranges:
            length = (last - first) % 1 or 1
            hue = look_color(scene, color) or INK
            points = _span(drawing, axis, first, length)
            yield polyline(points, hue, 14, 'fill="none" stroke-opacity="0.5"')
            if label:
                yield pill(
                    label, *drawing.point(axis.point(first + length / 2, 0.14)), hue
                )


def _subtrees(drawing: Drawing, scene: Scene, viewer: str) -> Iterator[str]:
    """Yield a box around the subtree of each of the viewer's ranges, and its own id."""
    parents = {drawing.point(b): drawing.point(a) for a, b in drawing.picture.backdrop}

    def ancestors(name: str) -> list[Position]:
        chain = [drawing.points[name]]
        while chain[-1] in parents:
            chain.append(parents[chain[-1]])
        return chain

    own = ancestors(viewer)
    labels = []
    for (x, y), (parent_x, parent_y) in pairwise(own):
        yield polyline([(parent_x, parent_y), (x, parent_y), (x, y)], INK, 2.5)
        if abs(x - parent_x) > 2 * CHAR_WIDTH:
            labels.append(
                small_text("01"[x > parent_x], (x + parent_x) / 2, parent_y - 8)
            )
    pad = drawing.row_step / 2 - 0.5
    for first, last, label, color in scene.looks[viewer].ranges:
        inside = [name for name, x in scene.looks.items() if first <= x.at < last]
        if not inside:
            continue
        inside.sort(key=drawing.points.__getitem__)
        leftmost = ancestors(inside[0])
        rightmost = ancestors(inside[-1])
        root = next(fork for fork in leftmost if fork in rightmost)
        _, top = parents.get(root, (0, root[1] - 24))
        (left, y) = leftmost[0]
        (right, _) = rightmost[0]
        hue = look_color(scene, color) or INK
        yield _frame(left - pad, top + 5, right + pad, y + min(pad, 11) + 2, hue, 0.15)
        # A narrow box gets only the last word, such as a number.
        for words in (label, *label.split()[-1:]):
            if words and CHAR_WIDTH * len(words) + 10 < right - left + 2 * pad:
                labels.append(pill(words, (left + right) / 2, top + 16, hue))
                break
    yield from labels


def _keys(drawing: Drawing, scene: Scene, axis: IdAxis) -> Iterator[str]:
    """Yield a diamond for each key, on a line with a dot at each node that holds it."""
    holders: dict[tuple[float, str, str], list[float]] = {}
    for look in scene.living_looks().values():
        for key in look.keys:
            holders.setdefault(key, []).append(look.at)
    is_ring = drawing.picture.layout == "id-ring"
    labels: dict[Position, str] = {}
    for lane, ((key_id, label, color), ids) in enumerate(sorted(holders.items())):
        inset = 0.14 + 0.04 * (lane % 3)
        hue = look_color(scene, color) or INK
        offsets = [
            (holder_id - key_id + 0.2) % 1 - 0.2 if is_ring else holder_id - key_id
            for holder_id in ids
        ]
        low, high = min(0, *offsets), max(0, *offsets)
        yield polyline(_span(drawing, axis, key_id + low, high - low, inset), hue, 2)
        for holder_id in ids:
            ends = (0 if is_ring else inset - 0.02, inset)
            yield polyline(
                [drawing.point(axis.point(holder_id, depth)) for depth in ends], hue, 2
            )
        x, y = drawing.point(axis.point(key_id, inset))
        diamond = [(x - 7, y), (x, y - 7), (x + 7, y), (x, y + 7)]
        yield polyline(diamond, hue, 0, f'fill="{hue}"')
        if label:
            step = 0.12 if is_ring else 0.05
            spots = [
                drawing.point(axis.point(key_id, inset + i * step)) for i in (1, 2, 3)
            ]
            spot = _clearest(spots, labels)
            labels[spot] = pill(label, *spot, hue)
    yield from labels.values()


def above_nodes(drawing: Drawing, scene: Scene) -> Iterator[str]:
    """Yield the nodes' rings, cells, and the badges that no label shows."""
    labels = {label.text for label in drawing.labels}
    fills = {dot.name: dot.fill for dot in drawing.picture.dots}
    for name, look in scene.living_looks().items():
        (x, y) = drawing.points[name]
        radius = drawing.radii[name]
        for color in look.rings:
            radius += RING_PX
            yield (
                f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{radius:g}" fill="none" '
                f'stroke="{look_color(scene, color) or INK}" stroke-width="2"/>'
            )
        columns = min(len(look.cells), CELLS_PER_ROW)
        for i, color in enumerate(look.cells):
            left = x + CELL_PX * (i % columns - columns / 2)
            top = y + radius + 3 + CELL_PX * (i // columns)
            hue = look_color(scene, color) or EMPTY
            yield box(left, top, CELL_PX - 1, CELL_PX - 1, hue)
        if name in drawing.badges and drawing.has_room_for_badge(name):
            yield text_on(fills[name], look.badge, x, y)
        elif name in drawing.badges and f"{name}: {look.badge}" not in labels:
            yield small_text(look.badge, x, y)
