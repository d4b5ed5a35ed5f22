"""The SVG elements that a still's decorations and charts are made of, in pixels."""

from collections.abc import Iterable, Sequence
from math import atan2, cos, sin

from p2pkit.view.model.layout import Position
from p2pkit.view.text import escape

INK = "#1b2230"
MUTED = "#9aa3b0"
EMPTY = "#e3e6eb"

# Maximum character width and line height in pixels, for common fonts.
CHAR_WIDTH = 6.2
LINE_HEIGHT = 12.0

TEXT_HALO = 'paint-order="stroke" stroke="#fff" stroke-width="3"'
"""A white outline that keeps a label legible on top of edges."""


def polyline(
    points: Iterable[Position], color: str, width: float, more: str = 'fill="none"'
) -> str:
    """Return a line through the points; `more` holds further attributes."""
    steps = "L".join(f"{x:.1f} {y:.1f}" for x, y in points)
    return f'<path d="M{steps}" stroke="{color}" stroke-width="{width:g}" {more}/>'


def text(
    x: float,
    y: float,
    words: str,
    size: float = 11,
    fill: str = "#000",
    anchor: str = "middle",
    more: str = "",
) -> str:
    """Return a line of text whose middle is at the height `y`."""
    return (
        f'<text x="{x:.1f}" y="{y + 0.35 * size:.1f}" font-size="{size:.3g}" '
        f'fill="{fill}" text-anchor="{anchor}"{more and " "}{more}>'
        f"{escape(words)}</text>"
    )


def small_text(words: str, x: float, y: float, anchor: str = "middle") -> str:
    """Return text that is legible on top of lines."""
    return text(x, y, words, anchor=anchor, more=TEXT_HALO)


def text_on(fill: str, words: str, x: float, y: float) -> str:
    """Return centered text in the color that is legible on `fill`, a ``#rrggbb``."""
    return text(x, y, words, fill=INK if is_light(fill) else "#fff")


def is_light(fill: str) -> bool:
    """Return whether a color, given as ``#rrggbb``, needs dark text."""
    red, green, blue = bytes.fromhex(fill[1:])
    return 0.299 * red + 0.587 * green + 0.114 * blue > 140


def box(
    x: float,
    y: float,
    width: float,
    height: float,
    fill: str,
    corner: float = 0.0,
    *,
    opacity: float = 1.0,
    title: str = "",
    more: str = "",
) -> str:
    """Return a rectangle, by its upper left corner; `title` is its tooltip."""
    style = [f'x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}"']
    style += [f'rx="{corner:.1f}"'] if corner else []
    style.append(f'fill="{fill}"')
    style += [f'fill-opacity="{opacity:g}"'] if opacity < 1 else []
    start = " ".join(["<rect", *style, more]).rstrip()
    return f"{start}><title>{escape(title)}</title></rect>" if title else f"{start}/>"


def pill(words: str, x: float, y: float, color: str) -> str:
    """Return centered text in a white frame, which hides the lines behind it."""
    half = CHAR_WIDTH * len(words) / 2 + 5
    frame = box(x - half, y - 8, 2 * half, 16, "#fff", 8, more=f'stroke="{color}"')
    return frame + small_text(words, x, y)


def arrowhead(points: Sequence[Position], color: str, size: float = 9) -> str:
    """Return the tip of an arrow that follows these points."""
    (from_x, from_y), (x, y) = points[-2:]
    angle = atan2(y - from_y, x - from_x)
    sides = (angle - 0.42, angle + 0.42)
    barbs = [(x - size * cos(side), y - size * sin(side)) for side in sides]
    return polyline([*barbs, (x, y), barbs[0]], color, 1, f'fill="{color}"')
