"""A small, fast SVG renderer for pictures."""

import base64
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import combinations, pairwise
from math import ceil, cos, dist, hypot, pi, sin, sqrt
from pathlib import Path
from typing import Any, NamedTuple

from p2pkit.core import LocalProtocolError
from p2pkit.core.libraries import load
from p2pkit.runtime.files import save_file, user_path
from p2pkit.view.model.layout import Position, angle_in_turns, spread_on_circle
from p2pkit.view.model.links import link_opacity
from p2pkit.view.model.partition import CUT_COLOR
from p2pkit.view.model.picture import (
    EDGE_COLOR,
    KEY_COLOR,
    ROLE_COLORS,
    EdgeGroup,
    Line,
    NodeMarker,
    Picture,
    Swatch,
)
from p2pkit.view.model.route import MAX_NODES_IN_FRONT
from p2pkit.view.render import decorations
from p2pkit.view.render.charts import charts
from p2pkit.view.render.shapes import (
    CHAR_WIDTH,
    LINE_HEIGHT,
    MUTED,
    TEXT_HALO,
    arrowhead,
    polyline,
)
from p2pkit.view.text import escape

# Geometry: the pixel positions of dots, lines, labels and the legend.

Point = tuple[float, float]

SIZE = 640
"""Width of the drawing in pixels, without long labels; the legend goes below it."""

CENTER = SIZE / 2

DEAD_COLOR = "#1b2230"

RECEDED_OPACITY = 0.3

RING_GAP = 4
"""Pixels between a node and the ring that makes it stand out."""

GROUND_MARGIN = 7
"""Pixels between the nodes of a partition's side and the rim of its ground."""

# Radius of a circular layout and half-width of any other, in pixels.
CIRCLE_RADIUS = 250
HALF_WIDTH = 285

# Half-width of a row of leaves, which grows with their number, and its y scale.
MIN_ROW_SCALE = 305
MAX_ROW_SCALE = 490
ROW_Y_SCALE = 400

MAX_CURVED_EDGES = 100
"""Maximum edges of a kind that curve inward, so that a circle does not hide them."""

MAX_ARROWS = 200
"""Maximum path length at which hops have arrowheads."""

MAX_NUMBERED_HOPS = 40
"""Maximum path length at which hops are numbered."""

NUMBER_POSITIONS = (0.5, 0.6, 0.4, 0.7, 0.3, 0.8, 0.2)
"""Candidate positions of a hop's number along its curve, best first."""

CURVE_BEND = 0.45
"""How far a hop curves toward the center of a circular layout, as a fraction."""

# Offset in pixels between parallel hops, and how many get distinct offsets.
PARALLEL_OFFSET = 18
MAX_PARALLEL_HOPS = 7

# Legend row height, and the width of an entry without its text, in pixels.
LEGEND_ROW = 20
LEGEND_GAP = 34

Curve = tuple[Position, Position, Position]
"""Begin, control point and end of a quadratic curve."""


class LegendSlot(NamedTuple):
    """A legend entry and the position of its symbol."""

    entry: Swatch
    x: float
    y: float


class Drawing:
    """The pixel geometry of a picture.

    `points` and `radii` give each dot's center and size, `reaches` its size with rings
    and cells, and `labels` the names that fit. `left`, `top`, `width` and `height` are
    the view box. `charts` are SVG elements, `legend` holds the positioned legend
    entries, and `caption_y` is the caption's baseline. With a `scale`, the pixels from
    its middle to its rim, it is a small pane that has no charts.
    """

    def __init__(self, picture: Picture, scale: int | None = None) -> None:
        self.picture = picture
        self._is_row = picture.layout == "id-tree"
        self._is_round = picture.is_circular and not self._is_row
        count = max(len(picture.dots), 1)
        self._scale = CIRCLE_RADIUS if self._is_round else HALF_WIDTH
        if self._is_row:
            wanted = ceil(LINE_HEIGHT * count / 2)
            self._scale = min(max(wanted, MIN_ROW_SCALE), MAX_ROW_SCALE)
        self._scale = scale or self._scale
        self._is_pane = scale is not None
        self.row_step = 2 * self._scale / count
        self.points = {dot.name: self.point(dot.place) for dot in picture.dots}
        looks = picture.scene.living_looks() if picture.scene else {}
        self.badges = {name: x.badge for name, x in looks.items() if x.badge}
        if picture.path and count > MAX_NODES_IN_FRONT:
            self.badges = {}  # they would hide the route
        usual = self._usual_radius(count)
        self.radii = {dot.name: usual * dot.size for dot in picture.dots}
        self._shapes = {dot.name: dot.shape for dot in picture.dots}
        self.reaches = self.radii | {
            name: decorations.reach(x, self.radii[name]) for name, x in looks.items()
        }
        self.call_rings = {}  # the radii of those around a call's ends
        for name in (dot.name for dot in picture.dots if dot.is_ringed):
            own_rings = looks[name].rings if name in looks else ()
            own_px = decorations.RING_PX * len(own_rings)
            self.call_rings[name] = self.radii[name] + own_px + RING_GAP
            self.reaches[name] = max(self.reaches[name], self.call_rings[name])
        self._repeats = _repeat_counts(picture.path)
        self.labels = self._place_labels()
        self.left, self.top, right, bottom = self._bounds()
        self.charts: list[str] = []
        floor = bottom + 14.0
        if picture.scene and not self._is_pane:
            self.charts, floor = charts(picture.scene, floor)
        self.pane_height = ceil(floor) - 12 - self.top
        self.legend, self.caption_y = _legend_slots(picture, SIZE, ceil(floor))
        self.width = right - self.left
        self.height = self.caption_y + 12 - self.top

    def _usual_radius(self, count: int) -> float:
        if self._is_row:
            return min(9.0, 0.42 * self.row_step)
        if self._is_pane:
            return max(2.0, min(8.0, 40 / sqrt(count)))
        return max(
            2.5, min(12.0, 450 / count) if self.badges else min(9.0, 300 / count)
        )

    def _place_labels(self) -> list[Label]:
        dots = [self._with_badge(dot) for dot in self.picture.dots]
        if self._is_row:
            return labels_below_row(dots, self.points, self.reaches, self.row_step)
        if self._is_round:
            labels = labels_on_circle(dots, self.points, self.reaches)
            if labels or not self._is_pane:
                return labels
        looks = self.picture.scene.living_looks() if self.picture.scene else {}
        cells = {
            name: decorations.cell_bounds(look, self.points[name], self.radii[name])
            for name, look in looks.items()
            if look.cells
        }
        radii = self.reaches | {name: self.radii[name] for name in cells}
        obstacles = [*cells.values(), *self._arrowhead_bounds()]
        return labels_beside_dots(dots, self.points, radii, obstacles)

    def _arrowhead_bounds(self) -> list[tuple[float, float, float, float]]:
        """Return the tips of the trails, which a label must not hide."""
        scene = self.picture.scene
        looks = scene.living_looks() if scene and self.picture.has_trails else {}
        trails = (trail[0] for look in looks.values() for trail in look.trails)
        hops = [hop for names in trails for hop in pairwise(names)]
        drawn = [hop for hop in hops[:MAX_ARROWS] if {*hop} <= self.points.keys()]
        return [_square(self.arc(*hop)[-1], 4) for hop in drawn]

    def _bounds(self) -> tuple[int, int, int, int]:
        """Return the left, top, right and bottom of all that is drawn at nodes."""
        picture = self.picture
        places = [fork for fork, _ in picture.backdrop]
        places += [picture.target] if picture.target else []
        if self._is_round:
            places += [(0, -1), (0, 1)]
        if self._is_row:
            places.append((0, 0.36))  # below the longest arc
        discs = [(*self.point(place), 16.0) for place in places]
        looks = picture.scene.looks if picture.scene else {}
        for name, (x, y) in self.points.items():
            is_boxed = name in looks and looks[name].group
            margin = decorations.GROUP_MARGIN + 16 if is_boxed else 4
            margin += GROUND_MARGIN if name in picture.sides else 0
            discs.append((x, y, self.reaches[name] + margin))
        boxes = [(x - r, y - r, x + r, y + r) for x, y, r in discs]
        boxes += map(label_bounds, self.labels)
        lefts, tops, rights, bottoms = zip(*boxes or [(4, 8, 4, 8)], strict=True)
        if self._is_pane:
            left, top = (int(min(sides)) - 4 for sides in (lefts, tops))
            return left, top, ceil(max(rights)) + 4, ceil(max(bottoms)) + 4
        return (
            -ceil(max(0, 4 - min(lefts))),
            -ceil(8 - min(tops)),
            ceil(max(SIZE, max(rights) + 4)),
            ceil(max(bottoms) + 8),
        )

    def has_room_for_badge(self, name: str) -> bool:
        """Return whether a node's badge leaves its color visible."""
        is_pointed = self._shapes[name] in ("triangle", "triangleDown", "star")
        width = self.radii[name] * (1 if is_pointed else 2)
        return CHAR_WIDTH * len(self.badges[name]) + 4 <= width

    def _with_badge(self, dot: NodeMarker) -> NodeMarker:
        """Append a badge to the dot's label if it would hide the dot's color."""
        if dot.name not in self.badges or self.has_room_for_badge(dot.name):
            return dot
        return dot._replace(label=dot.label and f"{dot.name}: {self.badges[dot.name]}")

    def point(self, place: Position) -> Position:
        y_scale = ROW_Y_SCALE if self._is_row else self._scale
        return CENTER + place[0] * self._scale, CENTER + place[1] * y_scale

    def curve(self, line: Line) -> Curve:
        """Return a hop's curve, which keeps clear of earlier hops on its link."""
        start, (x, y), end = self.bend(line.source, line.target)
        aside_x, aside_y = self._parallel_offset(line)
        control = x + aside_x, y + aside_y
        if line.reach is None:
            return start, control, end
        stop = _point_on_curve((start, control, end), line.reach)
        x, y = (a + (b - a) * line.reach for a, b in zip(start, control, strict=True))
        return start, (x, y), stop

    def bend(self, source: str, target: str) -> Curve:
        """Return the curve between two nodes: inside a circle, or below a row."""
        start, end = self.points[source], self.points[target]
        x, y = ((a + b) / 2 for a, b in zip(start, end, strict=True))
        if self._is_row:
            y += (
                self.radii[source] + 3 + CHAR_WIDTH * min(len(str(source)), 4)
            )  # a name
            sag = min(9 * dist(start, end) ** 0.5, 220)
            return (start[0], y + 4), (x, y + sag), (end[0], y + 4)
        # Bend less between nearby nodes, or the curve would be a hairpin.
        bend = CURVE_BEND * min(1.0, dist(start, end) / self._scale) * self._is_round
        return start, (x + (CENTER - x) * bend, y + (CENTER - y) * bend), end

    def arc(self, source: str, target: str) -> list[Position]:
        """Return points along an arrow; the way back does not cover it."""
        start, (x, y), end = self.bend(source, target)
        if not self._is_row:
            x, y = x + 0.08 * (end[1] - start[1]), y - 0.08 * (end[0] - start[0])
        return self.up_to_border((start, (x, y), end), target)

    def up_to_border(self, curve: Curve, target: str) -> list[Position]:
        """Return points along a curve, until it meets the node `target`."""
        gap = 0 if self._is_row else self.radii[target] + 2
        shares = (1 - i / 100 for i in range(50))
        clear = (t for t in shares if dist(_point_on_curve(curve, t), curve[2]) >= gap)
        last = next(clear, 0.5)
        return [_point_on_curve(curve, last * i / 24) for i in range(25)]

    def edge_path(self, source: str, target: str, among: int) -> str:
        """Return the SVG path data of an edge, one `among` so many of its kind."""
        start, control, end = self.bend(source, target)
        is_short = dist(start, end) < 1.3 * 2 * pi * self._scale / len(self.points)
        bends_inward = self._is_round and not is_short and among <= MAX_CURVED_EDGES
        if self._is_row or bends_inward:
            return "M{:.0f} {:.0f}Q{:.0f} {:.0f} {:.0f} {:.0f}".format(
                *start, *control, *end
            )
        return "M{:.0f} {:.0f}L{:.0f} {:.0f}".format(*start, *end)

    def _parallel_offset(self, line: Line) -> Position:
        """Return a hop's sideways offset from earlier hops between the same nodes.

        The first has no offset; later ones alternate between the two sides.
        """
        if not (place := self._repeats.get(line.number, 0)):
            return 0.0, 0.0
        a, b = (self.points[name] for name in sorted((line.source, line.target)))
        across = b[0] - a[0]
        down = b[1] - a[1]
        long = hypot(across, down) or 1.0
        step = PARALLEL_OFFSET * ((place + 1) // 2) * (1 if place % 2 else -1)
        return -down / long * step, across / long * step

    def numbers(self) -> list[tuple[Line, Position]]:
        """Return the hops that show their number, each with the number's position."""
        path = [line for line in self.picture.path if line.label != ""]
        if len(path) > MAX_NUMBERED_HOPS:
            return []
        numbered: list[tuple[Line, Position]] = []
        boxes = [label_bounds(label) for label in self.labels]
        boxes += (
            _square(point, self.radii[name]) for name, point in self.points.items()
        )

        def covered(spot: Position) -> int:
            return sum(_overlap(_square(spot, 8), box) for box in boxes)

        for line in sorted(path, key=lambda line: not line.leads):
            spots = (_point_on_curve(self.curve(line), t) for t in NUMBER_POSITIONS)
            if free := [
                spot
                for spot in spots
                if all(dist(spot, other) > 16 for _, other in numbered)
            ]:
                numbered.append((line, min(free, key=covered)))
        return numbered

    def opacity(self, strand: EdgeGroup) -> float:
        """Return the opacity of an edge group: the more edges, the fainter."""
        faint = 0.3 if self.picture.backdrop else 1.0
        if strand.color in (EDGE_COLOR, CUT_COLOR):
            links = len(self.picture.edges)
            return faint * link_opacity(links, len(self.points))
        if self.picture.path:
            faint *= 0.4
        return faint * max(0.15, min(1.0, 150 / max(len(strand.pairs), 1)))


def _legend_slots(picture: Picture, width: int, y: int) -> tuple[list[LegendSlot], int]:
    """Return the legend's entries in rows from `y` on, and the caption's baseline."""
    spots = []
    x = 20.0
    for entry in picture.legend + picture.hop_legend:
        needs = LEGEND_GAP + _extra_width(entry) + 7.2 * len(entry.text)
        if x + needs > width and x > 20:
            x, y = 20.0, y + LEGEND_ROW
        spots.append(LegendSlot(entry, x, y))
        x += needs
    return spots, y + (28 if spots else 4)


def _extra_width(entry: Swatch) -> int:
    """Return the pixels by which a legend symbol is wider than a dot."""
    if entry.mark in ("ramp", "wave"):
        return 14 * entry.color.count(",")
    return 22 if entry.mark == "sizes" else 0


def _square(center: Point, half: float) -> tuple[float, float, float, float]:
    x, y = center
    return x - half, y - half, x + half, y + half


def _repeat_counts(path: Sequence[Line]) -> dict[int, int]:
    """Return, by hop number, how many earlier hops join the same two nodes."""
    hop_counts: Counter[frozenset[str]] = Counter()
    repeats = {}
    for line in path:
        pair = frozenset((line.source, line.target))
        repeats[line.number] = hop_counts[pair] % MAX_PARALLEL_HOPS
        hop_counts[pair] += 1
    return repeats


def _point_on_curve(curve: Curve, t: float) -> Position:
    (x1, y1), (xc, yc), (x2, y2) = curve
    near = (1 - t) ** 2
    far = t**2
    x = near * x1 + 2 * t * (1 - t) * xc + far * x2
    return x, near * y1 + 2 * t * (1 - t) * yc + far * y2


# Label placement: next to their dots, without overlaps.
#
# On a circle, labels go outside it and are shifted along it if they are too close.
# Otherwise each takes the first free position around its dot, or is omitted: an
# illegible label is useless, and the dot's tooltip still has the name.

LABEL_GAP = 6.0
"""Gap between a dot's border and its label, in pixels."""


class Label(NamedTuple):
    """A node label with its position (`y` is the baseline) and text anchor.

    `leader` holds the ends of the line from the dot to a label that was shifted.
    A vertical label hangs down from its position.
    """

    text: str
    x: float
    y: float
    anchor: str
    leader: tuple[Point, Point] | None = None
    is_vertical: bool = False


def label_bounds(label: Label) -> tuple[float, float, float, float]:
    """Return the pixels that a label covers: left, top, right, bottom."""
    long = CHAR_WIDTH * len(label.text)
    if label.is_vertical:
        half = LINE_HEIGHT / 2 - 1
        return label.x - half, label.y, label.x + half, label.y + long
    before = {"start": 0.0, "middle": long / 2, "end": long}[label.anchor]
    left = label.x - before
    return left, label.y - LINE_HEIGHT + 2, left + long, label.y + 2


def labels_on_circle(
    dots: Sequence[NodeMarker], centers: dict[str, Point], radii: dict[str, float]
) -> list[Label]:
    """Return the labels of dots on a circle, or none if they do not all fit."""
    named = sorted(
        (dot for dot in dots if dot.label), key=lambda dot: angle_in_turns(dot.place)
    )
    if not named:
        return []
    rims = [dist(centers[dot.name], (CENTER, CENTER)) for dot in named]
    radius = max(rims) + max(radii[d.name] for d in named) + LABEL_GAP
    turns = [angle_in_turns(dot.place) for dot in named]
    gaps = [_label_angle(dot, radius) for dot in named]
    if (moved := spread_on_circle(turns, gaps)) is None:
        return []
    pairs = zip(turns, moved, strict=True)
    far = [abs(was - turn) * 2 * pi * radius > LINE_HEIGHT for was, turn in pairs]
    # Use one radius for all labels to keep their spacing; widen it for leader lines.
    out = radius + (10.0 if any(far) else 0.0)
    labels = []
    for dot, turn, is_moved in zip(named, moved, far, strict=True):
        leader = (centers[dot.name], _polar(turn, out - 3)) if is_moved else None
        x, y = _polar(turn, out)
        across = sin(2 * pi * turn)
        anchor = "start" if across > 0.5 else "end" if across < -0.5 else "middle"
        if anchor == "middle":  # shift gradually from one side to the other
            x += across * CHAR_WIDTH * len(dot.label)
        y = y + 4 - 3 * cos(2 * pi * turn)
        labels.append(Label(dot.label, x, y, anchor, leader))
    return labels


def _label_angle(dot: NodeMarker, radius: float) -> float:
    """Return the angle in turns that a label needs, by its height or its width."""
    wide = CHAR_WIDTH * len(dot.label) + 4
    high = LINE_HEIGHT + 2
    angle = 2 * pi * angle_in_turns(dot.place)
    along = (wide, abs(cos(angle))), (high, abs(sin(angle)))
    return min(size / part for size, part in along if part) / (2 * pi * radius)


def _polar(turn: float, radius: float, center: Point = (CENTER, CENTER)) -> Point:
    angle = 2 * pi * turn
    return center[0] + radius * sin(angle), center[1] - radius * cos(angle)


def labels_below_row(
    dots: Sequence[NodeMarker],
    centers: dict[str, Point],
    radii: dict[str, float],
    step: float,
) -> list[Label]:
    """Return the labels that fit below dots `step` apart; vertical ones if need be."""
    named = sorted((dot for dot in dots if dot.label), key=lambda dot: -dot.ring_width)
    is_tight = any(CHAR_WIDTH * len(dot.label) + 2 > step for dot in named)
    labels: list[Label] = []
    for dot in named:
        x, y = centers[dot.name][0], centers[dot.name][1] + radii[dot.name] + 5
        if not is_tight:
            labels.append(Label(dot.label, x, y + LINE_HEIGHT, "middle"))
        elif all(abs(x - other.x) >= LINE_HEIGHT - 1 for other in labels):
            labels.append(Label(dot.label, x, y, "end", is_vertical=True))
    return labels


def labels_beside_dots(
    dots: Sequence[NodeMarker],
    centers: dict[str, Point],
    radii: dict[str, float],
    obstacles: Iterable[Sequence[float]],
) -> list[Label]:
    """Return the labels that fit next to their dots without overlapping."""
    taken = [*obstacles, *(_square(centers[dot.name], radii[dot.name]) for dot in dots)]
    labels: list[Label] = []
    # Label the nodes of a path first, since the reader looks for those.
    for dot in sorted(
        (dot for dot in dots if dot.label), key=lambda dot: -dot.ring_width
    ):
        for label in _label_candidates(
            dot.label, centers[dot.name], radii[dot.name] + 3
        ):
            box = label_bounds(label)
            if not any(_overlap(box, other) for other in taken):
                taken.append(box)
                labels.append(label)
                break
    return labels


def _overlap(a: Sequence[float], b: Sequence[float]) -> bool:
    """Return whether two boxes, each as from `label_bounds`, overlap."""
    return a[0] < b[2] and b[0] < a[2] and a[1] < b[3] and b[1] < a[3]


def _label_candidates(text: str, center: Point, away: float) -> list[Label]:
    x, y = center
    slant = away * 0.8
    return [
        Label(text, x + away, y + 4, "start"),
        Label(text, x - away, y + 4, "end"),
        Label(text, x, y - away - 1, "middle"),
        Label(text, x, y + away + LINE_HEIGHT - 2, "middle"),
        Label(text, x + slant, y - slant, "start"),
        Label(text, x - slant, y - slant, "end"),
        Label(text, x + slant, y + slant + 8, "start"),
        Label(text, x - slant, y + slant + 8, "end"),
    ]


SHAPE_POLYGONS: dict[str, tuple[Sequence[float], float]] = {
    "diamond": ((1.25,) * 4, 0.0),
    "triangle": ((1.3,) * 3, 0.0),
    "triangleDown": ((1.3,) * 3, 0.5),
    "hexagon": ((1.1,) * 6, 0.0),
    "star": ((1.4, 0.6) * 5, 0.0),
}
"""Each polygon shape's radius factor for every corner, and its rotation in turns."""


def write_svg(picture: Picture) -> str:
    """Return the picture as a self-contained SVG element."""
    drawing = Drawing(picture)
    left = drawing.left
    top = drawing.top
    width = drawing.width
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="{left} {top} {width} '
        f'{drawing.height}" width="{width}" height="{drawing.height}" '
        'font-family="sans-serif" role="img">',
        f"<title>{escape(picture.caption)}</title>",
        f'<rect x="{left}" y="{top}" width="{width}" height="{drawing.height}" '
        'fill="#ffffff"/>',
        *_overlay_parts(drawing),
        *(_legend_entry(spot) for spot in drawing.legend),
        f'<text x="14" y="{drawing.caption_y}" font-size="12" fill="#555">'
        f"{escape(picture.caption)}</text>",
        "</svg>",
    ]
    return "\n".join(part for part in parts if part)


def overlay_svg(drawing: Drawing, width: int, height: int) -> str:
    """Return a drawing without its legend, fitted into a pane of this size."""
    corner = f"{drawing.left} {drawing.top}"
    return (
        f'<svg viewBox="{corner} {drawing.width} {drawing.pane_height}" '
        f'width="{width}" height="{height}">{"".join(_overlay_parts(drawing))}</svg>'
    )


def legend_svg(picture: Picture, width: int, y: int) -> tuple[str, int]:
    """Return a picture's legend and its caption from `y` on, and their lower edge."""
    caption = Swatch("note", "", picture.caption)
    with_caption = picture._replace(hop_legend=(*picture.hop_legend, caption))
    spots, _ = _legend_slots(with_caption, width, y)
    return "".join(map(_legend_entry, spots)), int(spots[-1].y) + 8


def _overlay_parts(drawing: Drawing) -> list[str]:
    picture = drawing.picture
    scene = picture.scene
    return [
        *_sides_svg(drawing),
        _branches_svg(drawing),
        *(_edge_group(strand, drawing) for strand in picture.edge_groups),
        *(decorations.below_nodes(drawing, scene) if scene else ()),
        *(_hop_svg(line, drawing) for line in picture.path),
        *(
            polyline(label.leader, "#aaaaaa", 1)
            for label in drawing.labels
            if label.leader
        ),
        *(_node_svg(dot, drawing) for dot in picture.dots),
        *(decorations.above_nodes(drawing, scene) if scene else ()),
        *drawing.charts,
        *(_hop_number_svg(line, position) for line, position in drawing.numbers()),
        _key_svg(drawing),
        *(_label_svg(label) for label in drawing.labels),
    ]


def _sides_svg(drawing: Drawing) -> list[str]:
    """Return a ground for each side of a partition; halos if they do not lie apart."""
    picture = drawing.picture
    dots = [dot for dot in picture.dots if dot.side_color]
    squares: dict[tuple[int, str], list[tuple[float, ...]]] = {}
    for dot in dots:
        half = drawing.radii[dot.name] + GROUND_MARGIN
        side = picture.sides[dot.name], dot.side_color
        squares.setdefault(side, []).append(_square(drawing.points[dot.name], half))
    boxes = []
    for members in squares.values():
        lefts, tops, rights, bottoms = zip(*members, strict=True)
        boxes.append((min(lefts), min(tops), max(rights), max(bottoms)))
    if any(_overlap(a, b) for a, b in combinations(boxes, 2)):
        return [_halo_svg(dot, drawing) for dot in dots]
    return [
        _ground_svg(box, color, 2 * GROUND_MARGIN)
        for box, (_, color) in zip(boxes, squares, strict=True)
    ]


def _halo_svg(dot: NodeMarker, drawing: Drawing) -> str:
    radius = drawing.radii[dot.name]
    radius = min(2.3 * radius, radius + GROUND_MARGIN)
    style = f'fill="{dot.side_color}" opacity=".8"'
    return shape("dot", drawing.points[dot.name], radius, style)


def _ground_svg(box: Sequence[float], color: str, corner: float) -> str:
    left, top, right, bottom = box
    return (
        f'<rect x="{left:.1f}" y="{top:.1f}" width="{right - left:.1f}" '
        f'height="{bottom - top:.1f}" rx="{corner}" fill="{color}" fill-opacity=".13" '
        f'stroke="{color}" stroke-width="2"/>'
    )


def _key_svg(drawing: Drawing) -> str:
    picture = drawing.picture
    if picture.target is None or picture.has_keys:
        return ""
    x, y = drawing.point(picture.target)
    below_names = LINE_HEIGHT if picture.layout == "id-tree" else 0
    return _cross_svg((x, y + below_names), 7, KEY_COLOR, 3)


def _branches_svg(drawing: Drawing) -> str:
    strokes = []
    for begin, end in drawing.picture.backdrop:
        (x1, y1) = drawing.point(begin)
        (x2, y2) = drawing.point(end)
        strokes.append(f"M{x1:.1f} {y1:.1f}H{x2:.1f}V{y2:.1f}")
    style = f'stroke="{MUTED}" stroke-width="1" fill="none"'
    return f'<path d="{"".join(strokes)}" {style}/>' if strokes else ""


def _edge_group(strand: EdgeGroup, drawing: Drawing) -> str:
    """Draw all edges of a kind as one path, a tenth the size of separate elements."""
    strokes = [drawing.edge_path(*pair, len(strand.pairs)) for pair in strand.pairs]
    width = 1.5 if len(strand.pairs) <= MAX_CURVED_EDGES else 1
    return (
        f'<path d="{"".join(strokes)}" stroke="{strand.color}" '
        f'stroke-opacity="{drawing.opacity(strand):.2f}"{_dashes(strand.dashes)} '
        f'stroke-width="{width}" fill="none"/>'
    )


def _dashes(dashes: str) -> str:
    return f' stroke-dasharray="{dashes}"' if dashes else ""


def _hop_svg(line: Line, drawing: Drawing) -> str:
    (x1, y1), (xc, yc), (x2, y2) = curve = drawing.curve(line)
    color = line.drawn_color
    tip = ""
    if line.reach is not None:
        tip = _cross_svg((x2, y2), 3, CUT_COLOR, 1.5)
    elif len(drawing.picture.path) <= MAX_ARROWS or line.leads:
        tip = arrowhead(drawing.up_to_border(curve, line.target), color)
    dash = _dashes("5 4" if line.dashed else "")
    way = (
        f'<path d="M{x1:.0f} {y1:.0f}Q{xc:.0f} {yc:.0f} {x2:.0f} {y2:.0f}" fill="none" '
    )
    band = f'{way}stroke="{ROLE_COLORS["result"]}" stroke-width="9" opacity=".4"/>'
    hop = (
        f'{band if line.leads else ""}{way}stroke="{color}" '
        f'stroke-width="{2.5 if line.leads else line.width:.1f}"{dash}>'
        f"<title>{escape(line.title)}</title></path>{tip}"
    )
    return f'<g opacity="{RECEDED_OPACITY}">{hop}</g>' if line.recedes else hop


def _hop_number_svg(line: Line, center: Position) -> str:
    x, y = center
    return (
        f'<circle cx="{x:.1f}" cy="{y:.1f}" r="8" fill="#fff" '
        f'stroke="{line.drawn_color}"/>'
        f'<text x="{x:.1f}" y="{y + 3.5:.1f}" font-size="10" text-anchor="middle">'
        f"{line.label or line.number}</text>"
    )


def _node_svg(dot: NodeMarker, drawing: Drawing) -> str:
    center = drawing.points[dot.name]
    radius = drawing.radii[dot.name]
    border = dot.ring_width * min(1.0, radius / 6)  # or it would hide a small fill
    style = f'fill="{dot.fill}" stroke="{dot.ring}" stroke-width="{border:.2g}"'
    ring = ""
    if dot.is_ringed:
        style = f'fill="{dot.fill}"'
        ring = _ring_svg(center, drawing.call_rings[dot.name], dot.ring)
    node = shape(dot.shape, center, radius, style, escape(dot.title)) + ring
    if dot.shape == "ghost":
        node += _cross_svg(center, max(3.0, 0.6 * radius), DEAD_COLOR, 2)
    return node


def _ring_svg(center: Position, radius: float, color: str) -> str:
    style = f'fill="none" stroke="{color}" stroke-width="2.5"'
    return shape("dot", center, radius, style)


def shape(
    kind: str, center: Position, radius: float, style: str, title: str = ""
) -> str:
    """Return the SVG element for a node's shape; `title` is its tooltip."""
    x, y = center
    inside = f"><title>{title}</title></" if title else "></"
    if kind == "square":
        corner = f'x="{x - radius:.1f}" y="{y - radius:.1f}"'
        side = f'width="{2 * radius:g}" height="{2 * radius:g}"'
        return f"<rect {corner} {side} {style}{inside}rect>"
    if kind in SHAPE_POLYGONS:
        factors, turned = SHAPE_POLYGONS[kind]
        corners = (
            _polar(i / len(factors) + turned, radius * factor, center)
            for i, factor in enumerate(factors)
        )
        points = " ".join(f"{a:.1f},{b:.1f}" for a, b in corners)
        return f'<polygon points="{points}" {style}{inside}polygon>'
    style += _dashes("3 3" if kind == "ghost" else "")
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{radius:g}" {style}{inside}circle>'


def _label_svg(label: Label) -> str:
    place = f'x="{label.x:.1f}" y="{label.y:.1f}"'
    if label.is_vertical:
        place = f'transform="translate({label.x + 4:.1f} {label.y:.1f}) rotate(-90)"'
    return (
        f'<text {place} font-size="11" text-anchor="{label.anchor}" {TEXT_HALO}>'
        f"{escape(label.text)}</text>"
    )


def _cross_svg(center: Position, arm: float, color: str, width: float) -> str:
    x, y = center
    return (
        f'<path d="M{x - arm:.1f} {y - arm:.1f}l{2 * arm:.1f} {2 * arm:.1f}'
        f'm0 {-2 * arm:.1f}l{-2 * arm:.1f} {2 * arm:.1f}" '
        f'stroke="{color}" stroke-width="{width:g}" fill="none"/>'
    )


def _legend_entry(spot: LegendSlot) -> str:
    x, y = spot.x + 16 + _extra_width(spot.entry), spot.y + 4
    style = f'x="{x:.0f}" y="{y:.0f}" font-size="12"'
    return f"{_legend_symbol(spot)}<text {style}>{escape(spot.entry.text)}</text>"


def legend_symbol(entry: Swatch) -> str:
    """Return the symbol of a legend's entry as an image of its own."""
    symbol = _legend_symbol(LegendSlot(entry, 11, 8))
    size = f'width="{22 + _extra_width(entry)}" height="16"'
    return (
        f'<svg {size} style="vertical-align: middle">{symbol}</svg>' if symbol else ""
    )


def _legend_symbol(spot: LegendSlot) -> str:
    (mark, color, _) = spot.entry
    center = (spot.x, spot.y)
    if mark == "note":
        return ""
    if mark in ("line", "dash"):
        return _legend_line(center, color, 3, "5 4" if mark == "dash" else "")
    if mark == "edge":
        color, _, dashes = color.partition(",")
        return _legend_line(center, color, 1.5, dashes)
    if mark == "cross":
        return _cross_svg(center, 5, color, 3)
    if mark == "ring":
        return _ring_svg(center, 5, color)
    if mark == "ringed":
        return shape("dot", center, 3.5, f'fill="{color}"') + _ring_svg(
            center, 6.5, color
        )
    if mark == "side":
        return _ground_svg(_square(center, 6), color, 3)
    if mark in ("ramp", "wave"):
        return "".join(
            f'<rect x="{spot.x - 6 + 14 * i:.0f}" y="{spot.y - 6:.0f}" width="14" '
            f'height="12" fill="{fill}" stroke="#999" stroke-width="0.5"/>'
            for i, fill in enumerate(color.split(","))
        )
    if mark == "sizes":
        (x, y) = center
        fill = f'fill="{color}"'
        return "".join(shape("dot", (x + 12 * i, y), 3 + 2 * i, fill) for i in range(3))
    node = shape(
        mark, center, 7.5 if mark == "large" else 6, f'fill="{color}" stroke="#333"'
    )
    return node + _cross_svg(center, 3.6, DEAD_COLOR, 2) if mark == "ghost" else node


def _legend_line(center: Position, color: str, width: float, dashes: str) -> str:
    x, y = center
    ends = f'x1="{x - 10:.0f}" y1="{y:.0f}" x2="{x + 10:.0f}" y2="{y:.0f}"'
    return f'<line {ends} stroke="{color}" stroke-width="{width:g}"{_dashes(dashes)}/>'


def svg_image(svg: str, alt: str) -> str:
    """Return an SVG as an image element, which even untrusted notebooks display."""
    data = base64.b64encode(svg.encode()).decode()
    return f'<img alt="{escape(alt)}" src="data:image/svg+xml;base64,{data}">'


PNG_SCALE = 2
"""PNG pixels per SVG pixel: enough for print and high-density displays."""


def svg_to_png(svg: str) -> bytes:
    """Render one of our SVGs as a PNG, independently of the installed fonts.

    Raises `ModuleNotFoundError`, with installation instructions, if resvg-py or
    matplotlib is missing.
    """
    # resvg omits text for which it has no font, so use the one that matplotlib ships.
    fonts = Path(load("matplotlib", "view").get_data_path(), "fonts", "ttf")
    painted: bytes = load("resvg_py", "view").svg_to_bytes(
        svg_string=svg,
        zoom=PNG_SCALE,
        font_files=[str(fonts / "DejaVuSans.ttf")],
        sans_serif_family="DejaVu Sans",
    )
    return painted


class Drawn:
    """Base of pictures that have `svg` and `html` methods."""

    def save(self: Any, path: str | Path) -> Path:
        """Write the picture: ``.svg``, ``.png``, or a page as ``.html``.

        Raises
        ------
        LocalProtocolError
            If the name ends in none of these.
        """
        require_suffix(path := user_path(path))
        if path.suffix == ".png":
            save_file(path, svg_to_png(self.svg()))
        else:
            text = self.html() if path.suffix == ".html" else self.svg()
            save_file(path, text.encode())
        return path


def require_suffix(path: Path) -> None:
    """Raise `LocalProtocolError` unless a picture or a page can have this name."""
    if path.suffix not in (".html", ".svg", ".png"):
        reason = (
            f"{path.name} should end in .html for a page, or in .svg or .png for a "
            "picture"
        )
        raise LocalProtocolError(reason)
