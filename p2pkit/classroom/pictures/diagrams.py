"""Diagrams of a mechanism: message sequences, small graphs and field layouts.

A diagram is an SVG on its own white card, so it reads the same in light and dark
themes and needs neither a kernel nor a network. A label breaks at each newline.

Colors are ``gray``, ``blue``, ``orange``, ``green``, ``red`` and ``white``. The style
of an arrow is any of the words ``dashed``, ``bold``, ``lost`` (ends in a cross),
``line`` (no head), ``both`` (two heads) and a color, as in ``"dashed red"``.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import cos, hypot, pi, sin
from typing import Any

from p2pkit.view.render.svg import Drawn, Point, svg_image
from p2pkit.view.text import escape

COLORS = {
    "gray": ("#eceff3", "#5b6470"),
    "blue": ("#cfe2f3", "#24608f"),
    "orange": ("#ffd9a0", "#b35f00"),
    "green": ("#d5eed5", "#22763a"),
    "red": ("#f6b9b9", "#bb2222"),
    "white": ("#ffffff", "#5b6470"),
}
"""Fill and stroke of each color."""

STYLES = ("dashed", "bold", "lost", "line", "both")
TEXT_COLOR = "#1b1f24"
# Pixels: the width of an average letter, the height of a line, the card's margin.
CHAR_WIDTH = 7.2
LINE_HEIGHT = 16
MARGIN = 14


@dataclass(frozen=True, repr=False)
class Diagram(Drawn):
    """A finished drawing, displayed inline in a notebook or written with `save`."""

    body: str
    width: float
    height: float
    caption: str = ""

    def svg(self) -> str:
        """Return the diagram as an SVG document."""
        size = f'width="{self.width:.0f}" height="{self.height:.0f}"'
        return (
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} '
            f'viewBox="0 0 {self.width:.0f} {self.height:.0f}" font-size="13" '
            'font-family="Helvetica, Arial, sans-serif" text-anchor="middle">'
            f'<rect {size} rx="8" fill="#fff"/>{self.body}</svg>'
        )

    def html(self) -> str:
        """Return the diagram as an HTML image element."""
        return svg_image(self.svg(), self.caption or "diagram")

    def _repr_mimebundle_(self, **_: Any) -> dict[str, str]:
        # JupyterLab shows a bare SVG only in a trusted notebook, but an image always.
        return {"text/html": self.html(), "image/svg+xml": self.svg()}

    def __repr__(self) -> str:
        return f"<Diagram: {self.caption}>"


def sequence(
    actors: Sequence[str], *steps: str | Sequence[str], caption: str = ""
) -> Diagram:
    """Draw a sequence diagram: a lifeline for each actor, time running down.

    A step is a message ``(sender, receiver, label)`` or ``(sender, receiver, label,
    style)``, a note ``(actor, text)``, or a string, which divides two phases. An actor
    whose label has several lines is named by the first.

    >>> sequence(["A", "B"], ("A", "B", "ping"), ("B", "A", "ack", "lost"),
    ...          ("A", "timeout"), caption="A lost reply")
    <Diagram: A lost reply>
    """
    lanes = {actor.split("\n")[0]: lane for lane, actor in enumerate(actors)}
    gap = max(110, *(_text_size(actor)[0] + 36 for actor in actors))
    for step in steps:
        if not isinstance(step, str):
            first = _look_up(lanes, step[0], "actor")
            span = abs(first - _look_up(lanes, step[1], "actor")) if step[2:] else 0
            if step[2:] and not span:
                reason = f"message {step!r} goes to its sender; use (actor, text)"
                raise ValueError(reason)
            gap = max(gap, (_text_size(step[2])[0] + 24) / span if span else 0)
    canvas = _Canvas()
    y = 8.0
    for step in steps:
        if isinstance(step, str):
            y += _text_size(step)[1] + 14
            right = gap * (len(actors) - 1)
            (width, height) = _text_size(step)
            size = (max(right + 80, width + 16), height + 4)
            canvas.box((right / 2, y - height / 2), step, "gray", size, 0)
            y += 2
        elif len(step) == 2:
            height = _text_size(step[1])[1] + 10
            canvas.box((gap * lanes[step[0]], y + 8 + height / 2), step[1], "orange")
            y += height + 8
        else:
            height = _text_size(step[2])[1]
            y += height + 14
            start, end = gap * lanes[step[0]], gap * lanes[step[1]]
            canvas.label(((start + end) / 2, y - 4 - height / 2), step[2])
            canvas.arrow((start, y), (end, y), " ".join(step[3:]))
    for lane, actor in enumerate(actors):
        line = f'<path d="M{gap * lane:.0f} 0V{y + 14:.0f}" stroke="#aab1bb"/>'
        canvas.parts.insert(0, line)
        canvas.grow_bounds((gap * lane, y + 14), 0, 0)
        canvas.box((gap * lane, -5 - _text_size(actor)[1] / 2), actor, "blue")
    return canvas.finish(caption)


def graph(
    nodes: Mapping[Any, Point],
    edges: Iterable[Sequence[Any]] = (),
    *,
    colors: Mapping[Any, str] | None = None,
    notes: Mapping[Any, str] | None = None,
    scale: float = 80,
    caption: str = "",
) -> Diagram:
    """Draw a small graph, or boxes and arrows.

    Parameters
    ----------
    nodes : mapping
        The position (x to the right, y down) of each node; see also `ring`. A label of
        up to three letters is drawn in a circle, a longer one in a box. A node whose
        label has several lines is named by the first.
    edges : iterable
        ``(a, b)`` is a plain link; ``(a, b, label)`` and ``(a, b, label, style)`` are
        arrows. Arrows in opposite directions are drawn side by side.
    colors, notes : mapping, optional
        The color of a node (gray by default), and a text below it.
    scale : float
        Pixels per unit of position.
    """
    canvas = _Canvas()
    shapes = {}
    for node, position in nodes.items():
        name = str(node).split("\n")[0]
        center = (position[0] * scale, position[1] * scale)
        shapes[name] = _NodeShape(str(node), center)
    labels = _draw_edges(canvas, shapes, edges)
    for name, text in (notes or {}).items():
        shape = _look_up(shapes, str(name), "node")
        labels.append((_below(shape, text), text))
    for place, text in labels:  # after all edges, so that none crosses a label
        canvas.label(place, text)
    for name, color in (colors or {}).items():
        _look_up(shapes, str(name), "node").color = color
    for shape in shapes.values():
        half_width, half_height = _half_size(shape.label)
        size = (2 * half_width, 2 * half_height)
        corner = 16 if len(shape.label) <= 3 else 5
        canvas.box(shape.center, shape.label, shape.color, size, corner)
    return canvas.finish(caption)


def ring(names: Iterable[Any], radius: float = 1.5) -> dict[Any, Point]:
    """Return positions for `graph` on a circle, clockwise from the top."""
    names = list(names)
    turns = {name: 2 * pi * n / len(names) for n, name in enumerate(names)}
    return {name: (radius * sin(t), -radius * cos(t)) for name, t in turns.items()}


def fields(
    *rows: Sequence[str | Sequence[Any]], width: float = 640, caption: str = ""
) -> Diagram:
    """Draw rows of adjacent boxes: a header, a packet's layers, a small table.

    A field is a label, ``(label, size)`` or ``(label, size, color)``; the color None
    leaves out the box. Sizes are relative (1 by default), on one scale for all rows.
    The longest row is `width` pixels wide, or wider if a label needs it.
    """
    table = [[_parse_field(field) for field in row] for row in rows]
    unit = width / max(sum(size for _, size, _ in row) for row in table)
    needed = [(_text_size(t)[0] + 6) / size for row in table for t, size, _ in row]
    unit = max(unit, *needed)
    canvas = _Canvas()
    y = 0.0
    for row in table:
        x = 0.0
        height = max(_text_size(text)[1] for text, _, _ in row) + 14
        for text, size, color in row:
            middle = (x + size * unit / 2, y + height / 2)
            if color is None:
                canvas.label(middle, text)
            else:
                canvas.box(middle, text, color, (size * unit, height), 0)
            x += size * unit
        y += height
    return canvas.finish(caption)


def beside(*panels: Diagram, caption: str = "") -> Diagram:
    """Put diagrams side by side, each with its own caption: steps, or alternatives."""
    canvas = _Canvas()
    x = 0.0
    for panel in panels:
        canvas.parts.append(f'<g transform="translate({x:.0f})">{panel.body}</g>')
        if x:
            rule = f"M{x:.0f} {MARGIN}V{panel.height - MARGIN:.0f}"
            canvas.parts.append(f'<path d="{rule}" stroke="#d5d9df"/>')
        middle = (x + panel.width / 2, panel.height / 2)
        canvas.grow_bounds(middle, panel.width - 2 * MARGIN, panel.height - 2 * MARGIN)
        x += panel.width
    drawn = canvas.finish(caption)
    caption = caption or "; ".join(panel.caption for panel in panels)
    return Diagram(drawn.body, drawn.width, drawn.height, caption)


class _Canvas:
    """SVG elements, and the corners of the area that they cover."""

    def __init__(self) -> None:
        self.parts: list[str] = []
        self.corners: list[Point] = []

    def grow_bounds(self, middle: Point, width: float, height: float) -> None:
        x, y = middle
        self.corners += [(x + s * width / 2, y + s * height / 2) for s in (-1, 1)]

    def text(self, middle: Point, text: str, extra: str = "") -> None:
        width, height = _text_size(text)
        self.grow_bounds(middle, width, height)
        for number, line in enumerate(text.split("\n")):
            y = middle[1] - height / 2 + LINE_HEIGHT * number + 12.5
            place = f'x="{middle[0]:.0f}" y="{y:.0f}"'
            self.parts.append(f"<text {place} {extra}>{escape(line)}</text>")

    def label(self, middle: Point, text: str) -> None:
        """Write a text with a white halo, which keeps it legible on top of lines."""
        halo = 'stroke="#fff" stroke-width="5" stroke-linejoin="round"'
        self.text(middle, text, f'{halo} paint-order="stroke"')

    def box(
        self,
        middle: Point,
        text: str,
        color: str,
        size: Point | None = None,
        corner: int = 5,
    ) -> None:
        fill, stroke = _look_up(COLORS, color, "color")
        width, height = size or (_text_size(text)[0] + 16, _text_size(text)[1] + 10)
        self.grow_bounds(middle, width, height)
        self.parts.append(
            f'<rect x="{middle[0] - width / 2:.1f}" y="{middle[1] - height / 2:.1f}" '
            f'width="{width:.1f}" height="{height:.1f}" rx="{corner}" fill="{fill}" '
            f'stroke="{stroke}"/>'
        )
        self.text(middle, text)

    def arrow(self, start: Point, end: Point, style: str) -> None:
        words = style.split()
        for word in words:
            _look_up(dict.fromkeys((*STYLES, *COLORS)), word, "style")
        usual = "red" if "lost" in words else "gray"
        color = COLORS[next((word for word in words if word in COLORS), usual)][1]
        (x1, y1) = start
        (x2, y2) = end
        length = hypot(x2 - x1, y2 - y1) or 1
        dx, dy = (x2 - x1) / length, (y2 - y1) / length
        if "lost" in words:
            x2, y2 = x2 - 14 * dx, y2 - 14 * dy
        pen = f'stroke="{color}" stroke-width="{2.6 if "bold" in words else 1.3}"'
        dashes = ' stroke-dasharray="5 4"' if "dashed" in words else ""
        line = f"M{x1:.0f} {y1:.0f}L{x2:.0f} {y2:.0f}"
        self.parts.append(f'<path d="{line}" {pen}{dashes}/>')
        if "lost" in words:
            cross = f"M{x2 - 5:.0f} {y2 - 5:.0f}l10 10m0 -10l-10 10"
            self.parts.append(f'<path d="{cross}" stroke="{color}" stroke-width="2"/>')
        elif "line" not in words:
            heads = [(x2, y2, dx, dy), (x1, y1, -dx, -dy)]
            for x, y, u, v in heads[: 2 if "both" in words else 1]:
                head = f"l{-9 * u + 4 * v:.1f} {-9 * v - 4 * u:.1f}"
                head = f"M{x:.0f} {y:.0f}{head}l{-8 * v:.1f} {8 * u:.1f}z"
                self.parts.append(f'<path d="{head}" fill="{color}"/>')
        self.corners += [start, end]

    def finish(self, caption: str) -> Diagram:
        if caption:
            xs, ys = zip(*self.corners, strict=True)
            width, height = _text_size(caption)
            middle = ((min(xs) + max(xs)) / 2, min(ys) - 12 - height / 2)
            self.text(middle, caption, 'font-weight="bold"')
            self.grow_bounds(middle, 1.08 * width, height)  # bold letters are wider
        xs, ys = zip(*self.corners, strict=True)
        shift = f"translate({MARGIN - min(xs):.0f} {MARGIN - min(ys):.0f})"
        body = f'<g transform="{shift}" fill="{TEXT_COLOR}">{"".join(self.parts)}</g>'
        width, height = max(xs) - min(xs), max(ys) - min(ys)
        return Diagram(body, width + 2 * MARGIN, height + 2 * MARGIN, caption)


@dataclass
class _NodeShape:
    """The circle or box of a node in a `graph`."""

    label: str
    center: Point
    color: str = "gray"


def _draw_edges(
    canvas: _Canvas, shapes: Mapping[str, _NodeShape], edges: Iterable[Sequence[Any]]
) -> list[tuple[Point, str]]:
    """Draw the lines and arrows of a graph; return the place and text of each label."""
    links = [(str(a), str(b), extras) for a, b, *extras in edges]
    arrows = {(a, b) for a, b, extras in links if extras}
    labels = []
    for a, b, extras in links:
        source, target = _look_up(shapes, a, "node"), _look_up(shapes, b, "node")
        if source.center == target.center:
            reason = f"edge from {a!r} to {b!r} has no length; move the nodes apart"
            raise ValueError(reason)
        aside = 5 if extras and (b, a) in arrows else 0  # room for the opposite arrow
        start, end = _edge_ends(source, target, aside)
        if not extras:
            canvas.arrow(start, end, "line")
            continue
        label, *styles = extras
        canvas.arrow(start, end, " ".join(styles))
        if text := str(label):
            middle = ((start[0] + end[0]) / 2, (start[1] + end[1]) / 2)
            dx, dy = _direction(source.center, target.center)
            labels.append((_beside(middle, dx, dy, text), text))
    return labels


def _direction(start: Point, end: Point) -> Point:
    """Return the unit vector from `start` toward `end`."""
    dx, dy = end[0] - start[0], end[1] - start[1]
    length = hypot(dx, dy)
    return dx / length, dy / length


def _edge_ends(
    source: _NodeShape, target: _NodeShape, aside: float
) -> tuple[Point, Point]:
    """Return where an edge meets its two nodes, shifted `aside` pixels to its left."""
    (x1, y1) = source.center
    (x2, y2) = target.center
    dx, dy = _direction(source.center, target.center)
    out = _border_distance(_half_size(source.label), dx, dy)
    back = _border_distance(_half_size(target.label), dx, dy)
    start = (x1 + dx * out + dy * aside, y1 + dy * out - dx * aside)
    end = (x2 - dx * back + dy * aside, y2 - dy * back - dx * aside)
    return start, end


def _beside(point: Point, dx: float, dy: float, text: str) -> Point:
    """Return the center of a text to the left of a line through `point`."""
    x, y = point
    width, height = _text_size(text)
    away = 3 + abs(dy) * width / 2 + abs(dx) * height / 2
    return x + dy * away, y - dx * away


def _below(shape: _NodeShape, text: str) -> Point:
    """Return the center of a text just below a node."""
    x, y = shape.center
    _, half_height = _half_size(shape.label)
    _, text_height = _text_size(text)
    return x, y + half_height + 3 + text_height / 2


def _text_size(text: str) -> Point:
    lines = text.split("\n")
    return CHAR_WIDTH * max(map(len, lines)), LINE_HEIGHT * len(lines)


def _half_size(label: str) -> Point:
    """Return half the width and height of a node."""
    width, height = _text_size(label)
    return (16, 16) if len(label) <= 3 else (width / 2 + 9, height / 2 + 7)


def _border_distance(half: Point, dx: float, dy: float) -> float:
    """Return the distance from a node's center to just past its border."""
    if half[0] == half[1] == 16:
        return 18
    return 2 + 1 / max(abs(dx) / half[0], abs(dy) / half[1])


def _parse_field(field: str | Sequence[Any]) -> tuple[str, float, str | None]:
    parts: Sequence[Any] = [field] if isinstance(field, str) else field
    text, *rest = parts
    return str(text), rest[0] if rest else 1, rest[1] if rest[1:] else "gray"


def _look_up(known: Mapping[str, Any], name: str, what: str) -> Any:
    if name not in known:
        reason = f"unknown {what} {name!r} in a diagram; use one of {', '.join(known)}"
        raise ValueError(reason)
    return known[name]
