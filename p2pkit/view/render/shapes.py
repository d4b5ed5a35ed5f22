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
    words: str, x: float, y: float, anchor: str = "middle", style: str = TEXT_HALO
) -> str:
    """Return a line of text whose middle is at the height `y`."""
    return (
        f'<text x="{x:.1f}" y="{y + 4:.1f}" font-size="11" text-anchor="{anchor}" '
        f"{style}>{escape(words)}</text>"
    )


def text_on(fill: str, words: str, x: float, y: float) -> str:
    """Return centered text in the color that is legible on `fill`, a ``#rrggbb``."""
    red, green, blue = bytes.fromhex(fill[1:])
    is_light = 0.299 * red + 0.587 * green + 0.114 * blue > 140
    return text(words, x, y, style=f'fill="{INK if is_light else "#fff"}"')


def box(
    left: float, top: float, right: float, bottom: float, color: str, opacity: float = 1
) -> str:
    """Return a filled rectangle; a translucent one has a border and round corners."""
    size = f'width="{right - left:.1f}" height="{bottom - top:.1f}"'
    frame = f' rx="6" stroke="{color}" fill-opacity="{opacity:g}"' * (opacity < 1)
    return f'<rect x="{left:.1f}" y="{top:.1f}" {size} fill="{color}"{frame}/>'


def pill(words: str, x: float, y: float, color: str) -> str:
    """Return centered text in a white frame, which hides the lines behind it."""
    half = CHAR_WIDTH * len(words) / 2 + 5
    return (
        f'<rect x="{x - half:.1f}" y="{y - 8:.1f}" width="{2 * half:.1f}" height="16" '
        f'rx="8" fill="#fff" stroke="{color}"/>{text(words, x, y)}'
    )


def arrowhead(points: Sequence[Position], color: str, size: float = 9) -> str:
    """Return the tip of an arrow that follows these points."""
    (from_x, from_y), (x, y) = points[-2:]
    angle = atan2(y - from_y, x - from_x)
    sides = (angle - 0.42, angle + 0.42)
    barbs = [(x - size * cos(side), y - size * sin(side)) for side in sides]
    return polyline([*barbs, (x, y), barbs[0]], color, 1, f'fill="{color}"')
