"""The whole picture of an operation: its sentence, its route, and a bar of its cost."""

from collections.abc import Iterable, Mapping
from textwrap import wrap
from typing import Any, NamedTuple

from p2pkit.core import short
from p2pkit.core.description import Description
from p2pkit.observe.frames import Scene
from p2pkit.observe.paths import Hop
from p2pkit.protocols.wording import counted
from p2pkit.scenes.story import Role, Story
from p2pkit.view.model.layout import id_bits, id_fraction
from p2pkit.view.model.picture import PART_COLORS, ROLE_COLORS
from p2pkit.view.render.operation.by_hop import draw_by_hop
from p2pkit.view.render.operation.by_id import draw_id_tree, draw_ring
from p2pkit.view.render.operation.sheet import (
    HEIGHT,
    INK,
    ON_LIGHT,
    PAPER,
    WIDTH,
    Sheet,
    arrow_tips,
    box,
    heading,
    stroke,
    symbol,
    text,
    text_width,
)
from p2pkit.view.render.svg import svg_image
from p2pkit.view.text import escape

NARROW_WIDTH = 440
BAR_HEIGHT = 60
SENTENCE_CHARS = 98
SENTENCE_GROUND = "#e5eefb"

MAX_ASKED = 64
"""Maximum nodes of a lookup that is drawn in its id space, rather than by hop."""

ROLE_MEANINGS: dict[Role, str] = {
    "useful": "first to reach a node",
    "wasted": "not needed",
    "other": "to a node already reached",
    "lost": "lost",
    "result": "the result came from there",
}
ROUTE_MEANINGS: dict[str, dict[Role, str]] = {
    "copies": {"useful": "new copy", "wasted": "copy seen before"},
    "requests": {"useful": "request", "wasted": "unneeded request"},
    "all": {},
}

ID_SPACES = {
    "id-tree": draw_id_tree,
    "bucket": draw_id_tree,
    "id-ring": draw_ring,
    "successor": draw_ring,
}
"""How to draw a lookup, by its protocol's layout or else by a kind of its edges."""


class Figure(NamedTuple):
    """An operation's sentence, and the SVG elements of its route and its cost."""

    sentence: str
    route: str
    bar: str

    def parts(self) -> dict[str, str]:
        """Return the route and the bar as two images, for the live view."""
        return {
            "route": _image(self.route, HEIGHT, self.sentence),
            "bar": _image(self.bar, BAR_HEIGHT, "The cost of the operation"),
        }

    def svg(self) -> str:
        """Return all of it as one image."""
        lines = wrap(self.sentence, SENTENCE_CHARS)
        top = 24 + 22 * len(lines)
        height = top + HEIGHT + BAR_HEIGHT + 6
        parts = [
            box(0, 0, WIDTH, height, PAPER),
            box(0, 0, WIDTH, top - 6, SENTENCE_GROUND),
        ]
        for row, line in enumerate(lines):
            parts.append(text(14, 20 + 22 * row, line, 17, INK, "start"))
        parts.append(f'<g transform="translate(0 {top})">{self.route}</g>')
        parts.append(f'<g transform="translate(0 {top + HEIGHT + 4})">{self.bar}</g>')
        return _image("".join(parts), height, self.sentence)

    def _repr_html_(self) -> str:
        return svg_image(self.svg(), self.sentence)


def _image(content: str, height: int, label: str, width: int = WIDTH) -> str:
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
        f'width="{width}" height="{height}" font-family="sans-serif" role="img" '
        f'aria-label="{escape(label)}">{content}</svg>'
    )


def draw_figure(story: Story, graph: Any, hints: Iterable[str | None]) -> Figure | None:
    """Draw a story among a graph's nodes; None if its messages have no known causes.

    `hints` are the protocol's layout and the kinds of its edges, see `ID_SPACES`.
    """
    if not story.forward:
        return None
    sheet = Sheet(story)
    bits = id_bits(graph)
    ids = {name: id_fraction(graph, name, bits) for name in graph}
    _draw_route(sheet, ids, bits, _alive(graph), hints)
    return Figure(story.sentence, arrow_tips() + sheet.svg(), _cost_bar(story))


def narrow_route(
    story: Story,
    ids: Mapping[str, int],
    bits: int,
    alive: Iterable[str],
    hints: Iterable[str | None],
) -> str:
    """Return only the route, as an image that fits a phone or half of a cell."""
    sheet = Sheet(story, NARROW_WIDTH)
    fractions = {name: node_id / 2**bits for name, node_id in ids.items()}
    _draw_route(sheet, fractions, bits, alive, hints)
    content = box(0, 0, NARROW_WIDTH, HEIGHT, PAPER) + arrow_tips() + sheet.svg()
    return _image(content, HEIGHT, story.sentence, NARROW_WIDTH)


def _draw_route(
    sheet: Sheet,
    ids: Mapping[str, float],
    bits: int,
    alive: Iterable[str],
    hints: Iterable[str | None],
) -> None:
    story = sheet.story
    involved = {name for sent in story.forward for name in (sent.source, sent.target)}
    involved.add(story.origin)
    spaces = (ID_SPACES[hint] for hint in hints if hint in ID_SPACES)
    fits = story.shape == "lookup" and len(involved) <= MAX_ASKED
    has_ids = story.key is not None and involved <= ids.keys()
    if not (fits and has_ids and (draw := next(spaces, None))):
        draw_by_hop(sheet, [str(name) for name in alive])
        return
    key = story.key or 0
    shown = {name: ids[name] for name in sorted({*alive, *involved})}
    draw(sheet, shown, key / 2**bits)
    if not sheet.is_narrow:
        label = f"key {short(key, bits)}"
        sheet.ground.append(text(WIDTH - 14, HEIGHT - 9, label, 11, anchor="end"))


def count_members(graph: Any, hops: Iterable[Hop]) -> int:
    """Return the number of nodes that are alive or took part in a path."""
    involved = {name for hop in hops for name in (hop.source, hop.target)}
    return len(involved.union(_alive(graph)))


def _alive(graph: Any) -> list[str]:
    states = graph.nodes.data("state")
    return [name for name, state in states if state not in ("dead", "foreign")]


def is_styled(settings: Mapping[str, Any]) -> bool:
    """Return whether the user chose colors, sizes or edges, which need the overlay."""
    choices = settings["size_by"], settings["kinds"]
    return settings["color_by"] != "state" or choices != (None, None)


def has_own_picture(story: Story, description: Description, scene: Scene) -> bool:
    """Return whether a protocol's drawing on the overlay says more than the figure."""
    drawing = description.drawing
    if scene.holdings or scene.blocks or scene.meters or drawing.is_state:
        return True
    return story.shape == "other" and bool(drawing.look or drawing.combine)


def _cost_bar(story: Story) -> str:
    """Return the route's legend, and below it the bytes by part or else the notes."""
    legend = _legend(story)
    cost = story.cost
    if not cost.parts:
        return legend + text(14, 32, " ".join(story.notes), anchor="start")
    total = _qualified(story, counted(cost.wire_bytes, "byte"))
    packets = f"{counted(cost.packets, 'packet')} on the wire"
    if cost.is_estimate:
        packets = "an estimate, without TCP's ACKs"
    elements = [heading(14, 31, total, 15), text(14, 51, packets, anchor="start")]
    x = key_x = left = 24 + max(text_width(total, 15), text_width(packets, 10.5))
    for part, size_bytes in cost.parts.items():
        if not size_bytes:
            continue
        share = size_bytes / cost.wire_bytes
        width = share * (WIDTH - 14 - left)
        elements.append(box(x, 21, max(width - 1, 1), 20, PART_COLORS[part]))
        if width > 32:
            elements.append(text(x + width / 2, 31, f"{share:.0%}", 13, ON_LIGHT))
        x += width
        label = f"{part} {size_bytes:,}"
        elements.append(box(key_x, 46, 10, 10, PART_COLORS[part]))
        elements.append(text(key_x + 14, 51, label, 12, INK, "start"))
        key_x += 24 + text_width(label, 10.5)
    return legend + "".join(elements)


def _qualified(story: Story, amount: str) -> str:
    if not story.is_complete:
        return f"{amount} so far"
    if story.is_lower_bound:
        return f"at least {amount}"
    return f"about {amount}" if story.cost.is_estimate else amount


def _legend(story: Story) -> str:
    """Return a symbol and a label for each role that the route has."""
    roles = {message.role for message in story.forward}
    if story.finders:
        roles.add("result")
    elements = []
    x = 14.0
    if not story.finders and any(message.leads for message in story.forward):
        label = "led to the reply that ended the call"
        elements.append(
            stroke(f"M{x},9 h22", ROLE_COLORS["result"], 9, 'opacity=".35"')
        )
        elements.append(text(x + 30, 9, label, 12, INK, "start"))
        x += 44 + text_width(label, 10.5)
    meanings = ROLE_MEANINGS | ROUTE_MEANINGS[story.route]
    if not story.cost.parts:  # a trace does not know which message was lost
        meanings["lost"] = "no answer"
    for role, label in meanings.items():
        if role in roles:
            elements += [
                stroke(f"M{x:.1f},9 h14", ROLE_COLORS[role], 3),
                symbol(x + 19, 9, 5, role),
                text(x + 30, 9, label, 12, INK, "start"),
            ]
            x += 44 + text_width(label, 10.5)
    return "".join(elements)
