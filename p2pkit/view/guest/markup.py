"""A student's view as HTML, for the live view and the still alike.

Every name and text passes through `escape`. Styles are inline and colors are inherited
or translucent, so that a still needs no style sheet and suits light and dark pages.
"""

from collections.abc import Iterable, Mapping, Sequence
from math import cos, degrees, pi, sin

from p2pkit.view.guest.content import Line
from p2pkit.view.text import escape

MAX_NEIGHBORS = 60
"""Maximum neighbors in the picture; those of the latest messages are preferred."""

MAX_LEVEL_LABELS = 12
"""With more neighbors, their names point outward, so that they do not overlap."""

MAX_ARROWS = 6

RECEIVED = "#3d9be0"
SENT = "#e69f00"

_RADIUS = 105
_OWN_RADIUS = 20
_HEADING = "font-size:13px;font-weight:600;margin:8px 0 4px"
_CODE = "font:12.5px/1.45 monospace;background:none;color:inherit;white-space:pre-wrap"
_NOTE = "opacity:.75;font-size:12px"


def frame(parts: Mapping[str, str]) -> str:
    """Return the whole view; the browser replaces each part by its ``data-part``."""

    def part(name: str, attributes: str = "") -> str:
        return f'<div data-part="{name}" {attributes}>{parts.get(name, "")}</div>'

    scrolling = (
        'style="max-height:350px;overflow-y:auto" tabindex="0" role="group" '
        'aria-label="Messages"'
    )
    return (
        '<div class="tex2jax_ignore mathjax_ignore" style="padding:8px 14px;'
        f'font-size:13px;max-width:1200px;overflow-wrap:anywhere">{part("title")}'
        '<div style="display:flex;flex-wrap:wrap;gap:0 20px">'
        f'<div style="flex:0 1 390px">{part("neighbors")}</div>'
        '<div style="flex:1 1 300px;min-width:0">'
        f'<div style="{_HEADING}">Your messages, the latest first</div>'
        f"{part('kinds')}{part('messages', scrolling)}</div></div>"
        f'<div style="{_HEADING}">Your node\'s state</div>{part("state")}</div>'
    )


def title(headline: str, note: str) -> str:
    """Return who runs what, and a note on why the view no longer changes."""
    return (
        f'<h1 style="font-size:19px;font-weight:650;margin:0">{escape(headline)}</h1>'
        f"<div>{escape(note)}</div>"
    )


def message(line: Line) -> str:
    """Return a row of the list."""
    color = SENT if line.is_sent else RECEIVED
    return (
        f'<div data-kind="{escape(line.kind)}" style="border-left:3px solid {color};'
        f'padding:1px 8px;margin-bottom:2px"><span style="{_NOTE}">{line.clock}</span> '
        f'<b>{escape(line.route)}:</b> <code style="{_CODE}">{escape(line.text)}</code>'
        "</div>"
    )


def state(attributes: Mapping[str, str]) -> str:
    """Return the node's attributes in two columns."""
    cells = "".join(
        f'<span>{escape(name)}</span><code style="{_CODE}">{escape(text)}</code>'
        for name, text in attributes.items()
    )
    grid = "display:grid;grid-template-columns:fit-content(30%) 1fr;gap:2px 16px"
    return f'<div style="{grid}">{cells or "none"}</div>'


def neighbors(
    own_name: str, links: Mapping[str, list[str]] | None, lines: Sequence[Line]
) -> str:
    """Return her node among its neighbors, with arrows for the latest messages."""
    if links is None:
        return f'<div style="{_HEADING}">Your neighbors cannot be read</div>'
    links = {name: kinds for name, kinds in links.items() if name != own_name}
    latest = {line.peer: line.number for line in lines}
    names = sorted(links, key=lambda name: -latest.get(name, 0))[:MAX_NEIGHBORS]
    names.sort(key=str.casefold)
    has_roles = len({tuple(kinds) for kinds in links.values()}) > 1
    arrows = {(line.peer, line.is_sent) for line in lines[-MAX_ARROWS:]}
    shapes = []
    for index, name in enumerate(names):
        angle = 2 * pi * index / len(names) - pi / 2
        directions = [is_sent for peer, is_sent in sorted(arrows) if peer == name]
        shapes.append(_spoke(angle, directions))
        if len(names) > MAX_LEVEL_LABELS:
            shapes.append(_radial_label(angle, name))
        else:
            shapes.append(_level_label(angle, name, links[name] if has_roles else []))
    half_height = 215 if len(names) > MAX_LEVEL_LABELS else 150
    count = f"{len(names)} of {len(links)}" if len(names) < len(links) else len(links)
    return (
        f'<div style="{_HEADING}">Your neighbors: {count}</div>'
        f'<svg viewBox="-215 {-half_height} 430 {2 * half_height}" style="width:100%" '
        f'role="img" aria-label="Your neighbors: {escape(", ".join(names))}" '
        f'fill="currentColor" font-size="12" text-anchor="middle">{"".join(shapes)}'
        f'<circle r="{_OWN_RADIUS}" fill="#1d5fc2"/>'
        '<text dy=".35em" fill="white" font-weight="600">you</text></svg>'
        f'<div style="{_NOTE}">Arrows show your latest messages.</div>'
    )


def _spoke(angle: float, directions: Iterable[bool]) -> str:
    """Return a neighbor's dot and link, with an arrow for each direction in use."""
    inner = _OWN_RADIUS + 4
    outer = _RADIUS - 8
    shapes = [
        f'<path d="M0 0H{_RADIUS}" stroke="currentColor" opacity=".2"/>',
        f'<circle cx="{_RADIUS}" r="5" fill="#8b94a3"/>',
    ]
    for is_sent in directions:
        color = SENT if is_sent else RECEIVED
        path = f"M{inner} -3H{outer}l-9 -4" if is_sent else f"M{outer} 3H{inner}l9 4"
        shapes.append(
            f'<path d="{path}" stroke="{color}" stroke-width="2" fill="none"/>'
        )
    return f'<g transform="rotate({degrees(angle):.1f})">{"".join(shapes)}</g>'


def _radial_label(angle: float, name: str) -> str:
    is_left = cos(angle) < -1e-9
    turn = degrees(angle) + 180 * is_left
    x = -(_RADIUS + 9) if is_left else _RADIUS + 9
    return (
        f'<text transform="rotate({turn:.1f})" x="{x}" dy=".35em" '
        f'text-anchor="{"end" if is_left else "start"}">{escape(name)}</text>'
    )


def _level_label(angle: float, name: str, kinds: Sequence[str]) -> str:
    x = (_RADIUS + 10) * cos(angle)
    y = (_RADIUS + 18) * sin(angle) + 4
    if kinds and sin(angle) < 0:
        y -= 10
    anchor = "middle" if abs(x) < 30 else "start" if x > 0 else "end"
    return (
        f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" font-size="13">'
        f'{escape(name)}<tspan x="{x:.0f}" dy="13" font-size="10" opacity=".75">'
        f"{escape(', '.join(kinds))}</tspan></text>"
    )
