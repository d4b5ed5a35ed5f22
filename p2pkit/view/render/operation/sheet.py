"""The nodes, links and marks that an operation's picture is made of, in pixels.

Their ``data-`` attributes let ``static/modules/figure.js`` replay, drag and click them.
Each role has a shape or a dash pattern as well as a color.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from p2pkit.calls.path_summary import FIRST_COPIES_ONLY, by_level
from p2pkit.calls.summary import CallMessage, CallSummary, Role
from p2pkit.observe.frames import HUES
from p2pkit.view.model.layout import Position
from p2pkit.view.model.picture import ROLE_COLORS, NodeMarker
from p2pkit.view.render.shapes import box, is_light, text
from p2pkit.view.text import escape

# What JupyterLab leaves for the picture on a small laptop.
WIDTH = 960
HEIGHT = 320

# The style sheet replaces these four in a dark view.
INK = "#1b2230"
MUTED = "#535d6e"
PALE = "#dfe3ea"
PAPER = "#ffffff"

ON_LIGHT = "#111"
ON_DARK = "#fff"

LETTER_WIDTH = 0.64
"""The width of a digit in a wide font, as a share of the font's size."""

MIN_FONT_PX = 9.0
IDLE_FONT_PX = 15.0
NAMED_RADIUS = 14.0

# A long name, such as a student's, stands on a tag across its node.
MAX_INSIDE_CHARS = 5
MIN_TAGGED_RADIUS = 8.0
TAG_FONT_PX = 12.0
"""The radius of the caller and of the first finder, however small other nodes are."""

DASHES = {"wasted": "5 2", "lost": "4 4", "other": "1.5 3"}

Look = Role | Literal["caller", "idle"]
FILLS = ROLE_COLORS | {"useful": HUES["blue"], "caller": HUES["orange"], "idle": PALE}

FILLED_LOOKS = "caller", "useful", "result"
"""Those of the nodes that take their colors from the overlay, if it has its own."""

Curve = tuple[Position, Position, Position, Position]
"""The start, the two control points and the end of a cubic curve."""


@dataclass(eq=False)
class Spot:
    """One appearance of a node, and the message that reached it there, if any."""

    name: str
    message: CallMessage | None = None
    x: float = 0.0
    y: float = 0.0
    radius: float = NAMED_RADIUS


class Sheet:
    """The SVG elements of one summary, in layers.

    `dots` are the nodes of the overlay beside it, if the protocol colors those.
    """

    def __init__(
        self, summary: CallSummary, width: int = WIDTH, dots: Iterable[NodeMarker] = ()
    ) -> None:
        self.summary = (
            by_level(summary) if FIRST_COPIES_ONLY in summary.notes else summary
        )
        are_hops = (
            self.summary.by_hop == summary.by_hop and not summary.may_have_more_hops
        )
        self.row_title = "hop" if are_hops else "level"
        self.width = width
        self.is_narrow = width < WIDTH  # it has no room for details
        self._dots = {dot.name: dot for dot in dots}
        self.ground: list[str] = []
        self._links: list[str] = []
        self._marks: list[str] = []
        self._nodes: list[tuple[float, str]] = []
        self._numbers: dict[Spot, int] = {}

    def svg(self) -> str:
        """Return all elements, the lowest layer first."""
        nodes = (node for _, node in sorted(self._nodes))  # large ones on top
        ground = f'<g data-hop="0">{"".join(self.ground)}</g>'
        return "".join([ground, *self._links, *self._marks, *nodes])

    def look_of(self, spot: Spot) -> Look:
        """Return what decides a node's shape and color."""
        message = spot.message
        if message is None:
            return "caller"
        if spot.name in self.summary.finders and self._is_finding(message):
            return "result"
        return message.drawn_role

    def _is_finding(self, message: CallMessage) -> bool:
        """Return whether a finder's result came of this visit; a walker makes many."""
        if self.summary.shape == "passed" and message.target == self.summary.finders[0]:
            leading = [sent for sent in self.summary.messages if sent.leads]
            if leading and leading[-1].target == message.target:
                return message is leading[-1]
        return message.is_first

    def is_prominent(self, spot: Spot) -> bool:
        """Return whether this is the caller or the first finder."""
        is_finder = self.look_of(spot) == "result"
        return not spot.message or (is_finder and spot.name in self.summary.finders[:1])

    def node(self, spot: Spot, look: Look | None = None, room: float = 0.0) -> None:
        """Draw a node, named inside, or else in the free `room` to its right."""
        radius = spot.radius
        fits_beside = has_room = text_width(spot.name, 11) + 6 <= room
        if (
            look is None
            and self.is_prominent(spot)
            and not (fits_beside and spot.message)
        ):
            radius = max(radius, NAMED_RADIUS)
            fits_beside = True
        look = look or self.look_of(spot)
        size = min(0.9 * radius, 1.85 * radius / text_width(spot.name or " ", 1))
        label = ""
        is_long = len(spot.name) > MAX_INSIDE_CHARS and size < TAG_FONT_PX
        if is_long and look != "idle" and radius >= MIN_TAGGED_RADIUS and not has_room:
            label = _name_tag(spot, radius)
        elif size >= MIN_FONT_PX and not (is_long and has_room):
            inks = {"useful": ON_DARK, "result": ON_DARK, "idle": MUTED}
            ink = INK if look in ("lost", "other") else inks.get(look, ON_LIGHT)
            if dot := self._dot_of(spot, look):
                ink = ON_LIGHT if is_light(dot.fill) else ON_DARK
            label = text(spot.x, spot.y, spot.name, size, ink)
        elif fits_beside:
            left = spot.x + radius + 3
            blank = f"M{left:.1f},{spot.y:.1f} h{text_width(spot.name, 11) + 2:.0f}"
            label = stroke(blank, PAPER, 9)  # hides the lines behind the name
            label += text(left + 1, spot.y, spot.name, 11, INK, "start")
        self._add_node(spot, radius, look, label)

    def named_idle(self, spot: Spot) -> None:
        """Draw a node that was not reached, with its name in large type beside it."""
        left = spot.x + spot.radius + 3
        label = text(left, spot.y, spot.name, IDLE_FONT_PX, INK, "start")
        self._add_node(spot, spot.radius, "idle", label)

    def _dot_of(self, spot: Spot, look: Look) -> NodeMarker | None:
        return self._dots.get(spot.name) if look in FILLED_LOOKS else None

    def _add_node(self, spot: Spot, radius: float, look: Look, label: str) -> None:
        name = escape(spot.name)
        shape = disc(spot.x, spot.y, radius, look, self._dot_of(spot, look))
        element = (
            f'<g data-node="{name}" data-spot="{self._number(spot)}" '
            f'data-at="{spot.x:.1f} {spot.y:.1f}" {_timing(spot.message)} '
            f'data-look="{look}">'
            f"<title>{name}</title>{shape}{label}</g>"
        )
        self._nodes.append((radius, element))

    def link(
        self,
        message: CallMessage,
        ends: tuple[Spot, Spot],
        curve: Curve,
        width: float = 1.6,
        *,
        has_tip: bool = True,
    ) -> None:
        """Draw a message; the way to the result lies on a wide green band."""
        style = f'marker-end="url(#p2p-tip-{message.drawn_role})"' if has_tip else ""
        if has_tip and (dashes := DASHES.get(message.drawn_role)):
            style += f' stroke-dasharray="{dashes}"'
        line = stroke(_path_data(curve), ROLE_COLORS[message.drawn_role], width, style)
        self._add_link(message, ends, _band(curve) + line if message.leads else line)

    def band(self, message: CallMessage, ends: tuple[Spot, Spot], curve: Curve) -> None:
        """Draw the band of a message whose line does not end at its receiver."""
        self._add_link(message, ends, _band(curve))

    def _add_link(
        self, message: CallMessage, ends: tuple[Spot, Spot], paths: str
    ) -> None:
        source, target = map(self._number, ends)
        self._links.append(
            f'<g data-from="{source}" data-to="{target}" {_timing(message)}>{paths}</g>'
        )

    def mark(self, message: CallMessage, shape: str) -> None:
        """Draw a shape that stands for a message."""
        role = f'data-role="{message.drawn_role}"'
        self._marks.append(f"<g {role} {_timing(message)}>{shape}</g>")

    def _number(self, spot: Spot) -> int:
        return self._numbers.setdefault(spot, len(self._numbers))


def _path_data(curve: Curve) -> str:
    return "M{} C{} {} {}".format(*(f"{x:.1f},{y:.1f}" for x, y in curve))


def _band(curve: Curve) -> str:
    return stroke(_path_data(curve), HUES["green"], 10, 'opacity=".35"')


def _timing(message: CallMessage | None) -> str:
    if message is None:
        return 'data-hop="0"'
    return f'data-hop="{message.hop}" data-step="{message.number}"'


def arrow_tips() -> str:
    """Return the definitions of the arrowheads that links refer to."""
    return "".join(
        f'<marker id="p2p-tip-{role}" orient="auto" refX="4" overflow="visible">'
        f'<path d="M0,-2 4.5,0 0,2" fill="{color}"/></marker>'
        for role, color in ROLE_COLORS.items()
    )


def _name_tag(spot: Spot, radius: float) -> str:
    width = text_width(spot.name, TAG_FONT_PX) + 6
    y = spot.y + max(0.0, 14 - radius)  # so that it leaves a small node visible
    tag = box(spot.x - width / 2, y - 7, width, 14, PAPER, 5)
    return tag + text(spot.x, y, spot.name, TAG_FONT_PX, INK)


def disc(
    x: float, y: float, radius: float, look: Look, dot: NodeMarker | None = None
) -> str:
    """Return the shape of a node, in the colors of its `dot` if it has one."""
    color = dot.fill if dot else FILLS[look]
    if look == "wasted":
        side = 1.84 * radius
        return box(x - side / 2, y - side / 2, side, side, color, 0.4 * radius)
    circle = f'<circle cx="{x:.1f}" cy="{y:.1f}"'
    rim = dot.ring if dot and dot.is_ringed else color
    outline = f'fill="{PAPER}" stroke="{rim}" stroke-width="1.5"'
    styles = {"lost": f'{outline} stroke-dasharray="3 2"', "other": outline}
    style = styles.get(look, f'fill="{color}"')
    is_end = look in ("caller", "result")
    ring = f'{circle} r="{radius + 2.5:.1f}" {outline}/>' if is_end else ""
    return f'{ring}{circle} r="{radius:.1f}" {style}/>'


def symbol(x: float, y: float, radius: float, look: Look) -> str:
    """Return the small shape for a message with a role, in the color of its arrow."""
    if look == "useful":  # `disc` has the color of a node that such a message reached
        circle = f'<circle cx="{x:.1f}" cy="{y:.1f}" r="{radius:.1f}"'
        return f'{circle} fill="{ROLE_COLORS[look]}"/>'
    if look != "lost":
        return disc(x, y, radius, look)
    side = f"{1.6 * radius:.1f}"
    corner = f"{x - 0.8 * radius:.1f},{y - 0.8 * radius:.1f}"
    return stroke(f"M{corner} l{side},{side} m0,-{side} l-{side},{side}", INK, 1.6)


def stroke(way: str, color: str, width: float, style: str = "") -> str:
    """Return a line along the path data `way`."""
    line = f'stroke="{color}" stroke-width="{width:.2g}"'
    return f'<path d="{way}" fill="none" {line} {style}/>'


def note(
    x: float, y: float, words: str, size: float = 12, anchor: str = "middle"
) -> str:
    """Return text in the muted color."""
    return text(x, y, words, size, MUTED, anchor)


def heading(x: float, y: float, words: str, size: float = 12) -> str:
    """Return bold text that starts at `x`."""
    return f'<g font-weight="700">{text(x, y, words, size, INK, "start")}</g>'


def text_width(words: str, size: float) -> float:
    """Return about the most pixels that a text needs."""
    return LETTER_WIDTH * size * len(words)
