"""The whole picture of an operation: its sentence, its route, and a bar of its cost."""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, NamedTuple

from p2pkit.calls.attack import attack_of
from p2pkit.calls.summary import CallSummary
from p2pkit.core import short
from p2pkit.core.value_text import counted
from p2pkit.observe.frames import Scene
from p2pkit.observe.paths import Hop
from p2pkit.view.model.layout import id_bits, id_fraction
from p2pkit.view.model.picture import PART_COLORS, NodeMarker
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
    heading,
    note,
    text_width,
)
from p2pkit.view.render.shapes import box, text
from p2pkit.view.text import escape

NARROW_WIDTH = 440
BESIDE_WIDTH = 550
BAR_HEIGHT = 42

MAX_ASKED = 64
"""Maximum nodes of a lookup that is drawn in its id space, rather than by hop."""

ATTACK_COLORS = {
    "sent by the attacker": "#f0959b",
    "answers to the claimed address": PART_COLORS["useful"],
    "other": PART_COLORS["headers"],
}

RING_LAYOUTS = "id-ring", "id-circle"

DrawSpace = Callable[[Sheet, Mapping[str, float], float], None]

ID_SPACES: dict[str, DrawSpace] = {
    "id-tree": draw_id_tree,
    "bucket": draw_id_tree,
    "id-ring": draw_ring,
    "successor": draw_ring,
}
"""How to draw a lookup, by its protocol's layout or else by a kind of its edges."""


class Figure(NamedTuple):
    """An operation's sentence, and the SVG elements of its route and its cost.

    `route` fits beside the overlay, and `wide_route` the whole view. Both are empty if
    no message went forward. The route `is_beside` the overlay unless that shows the
    same ring, or has panels of its own.
    """

    sentence: str
    route: str
    wide_route: str
    bar: str
    is_ring: bool
    is_beside: bool

    def parts(self) -> dict[str, Any]:
        """Return its images, for the live view."""
        routes = {
            "route": (self.route, BESIDE_WIDTH),
            "wide_route": (self.wide_route, WIDTH),
        }
        images = {
            name: route and image(route, HEIGHT, self.sentence, width)
            for name, (route, width) in routes.items()
        }
        bar = self.bar and image(self.bar, BAR_HEIGHT, "The cost of the operation")
        return {**images, "bar": bar, "is_beside": self.is_beside}


def image(content: str, height: int, label: str, width: int = WIDTH) -> str:
    """Return SVG elements as an image of their own."""
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" '
        f'width="{width}" height="{height}" font-family="sans-serif" role="img" '
        f'aria-label="{escape(label)}">{content}</svg>'
    )


def draw_figure(
    summary: CallSummary,
    graph: Any,
    hints: Iterable[str | None],
    layout: str | None,
    scene: Scene,
    dots: Collection[NodeMarker] = (),
) -> Figure:
    """Draw a summary among a graph's nodes, to stand beside a scene in a `layout`.

    `hints` are the protocol's layout and the kinds of its edges, see `ID_SPACES`.
    Nodes take their colors from `dots`, if given.
    """
    bar = _cost_bar(summary)
    if not summary.forward:
        return Figure(summary.sentence, "", "", bar, is_ring=False, is_beside=False)
    bits = id_bits(graph)
    ids = {name: id_fraction(graph, name, bits) for name in graph}
    space = _id_space(summary, ids, hints)
    routes = []
    for width in BESIDE_WIDTH, WIDTH:
        sheet = Sheet(summary, width, dots)
        _draw_route(sheet, ids, bits, _alive(graph), space)
        routes.append(arrow_tips() + sheet.svg())
    is_ring = space is draw_ring and layout in RING_LAYOUTS
    has_panels = bool(scene.holdings or scene.blocks)
    route, wide_route = routes
    is_beside = not (is_ring or has_panels)
    return Figure(summary.sentence, route, wide_route, bar, is_ring, is_beside)


def narrow_route(
    summary: CallSummary,
    ids: Mapping[str, int],
    bits: int,
    alive: Iterable[str],
    hints: Iterable[str | None],
) -> str:
    """Return only the route, as an image that fits a phone or half of a cell."""
    sheet = Sheet(summary, NARROW_WIDTH)
    fractions = {name: node_id / 2**bits for name, node_id in ids.items()}
    _draw_route(sheet, fractions, bits, alive, _id_space(summary, fractions, hints))
    content = box(0, 0, NARROW_WIDTH, HEIGHT, PAPER) + arrow_tips() + sheet.svg()
    return image(content, HEIGHT, summary.sentence, NARROW_WIDTH)


def _involved(summary: CallSummary) -> set[str]:
    names = {name for sent in summary.forward for name in (sent.source, sent.target)}
    return names | {summary.origin}


def _id_space(
    summary: CallSummary, ids: Mapping[str, float], hints: Iterable[str | None]
) -> DrawSpace | None:
    """Return how to draw a lookup among the ids; None to draw by hop."""
    if summary.shape != "lookup" or summary.key is None:
        return None
    involved = _involved(summary)
    if len(involved) > MAX_ASKED or not involved <= ids.keys():
        return None
    return next((ID_SPACES[hint] for hint in hints if hint in ID_SPACES), None)


def _draw_route(
    sheet: Sheet,
    ids: Mapping[str, float],
    bits: int,
    alive: Iterable[str],
    space: DrawSpace | None,
) -> None:
    if space is None:
        draw_by_hop(sheet, [str(name) for name in alive])
        return
    key = sheet.summary.key or 0
    shown = {name: ids[name] for name in sorted({*alive, *_involved(sheet.summary)})}
    space(sheet, shown, key / 2**bits)
    label = f"key {short(key, bits)}"
    sheet.ground.append(note(sheet.width - 14, HEIGHT - 9, label, 11, "end"))


def count_members(graph: Any, hops: Iterable[Hop]) -> int:
    """Return the number of nodes that are alive or took part in a path."""
    involved = {name for hop in hops for name in (hop.source, hop.target)}
    return len(involved.union(_alive(graph)) - {""})  # a sender may be unknown


def _alive(graph: Any) -> list[str]:
    states = graph.nodes.data("state")
    return [name for name, state in states if state not in ("dead", "foreign")]


def is_styled(settings: Mapping[str, Any]) -> bool:
    """Return whether the user chose colors, sizes or edges, which need the overlay."""
    choices = settings["size_by"], settings["kinds"]
    return settings["color_by"] != "state" or choices != (None, None)


def _cost_bar(summary: CallSummary) -> str:
    """Return the bytes by part; only the notes if they are not known."""
    cost = summary.cost
    if not cost.parts or not summary.messages:
        return "".join(
            note(14, 12, words, anchor="start") for words in summary.notes[:1]
        )
    total = _qualified(summary, counted(cost.wire_bytes, "byte"))
    packets = f"{counted(cost.packets, 'packet')} on the wire"
    if (dropped := len(summary.messages) - cost.packets) > 0:
        packets += f", {dropped:,} dropped before"
    if cost.is_estimate:
        packets = "an estimate, without TCP's ACKs"
    elements = [heading(14, 13, total, 15), note(14, 33, packets, anchor="start")]
    x = key_x = left = 24 + max(text_width(total, 15), text_width(packets, 10.5))
    colors = PART_COLORS | ATTACK_COLORS
    for part, size_bytes in _bar_parts(summary).items():
        if not size_bytes:
            continue
        share = size_bytes / cost.wire_bytes
        width = share * (WIDTH - 14 - left)
        elements.append(box(x, 3, max(width - 1, 1), 20, colors[part]))
        if width > 32:
            elements.append(text(x + width / 2, 13, f"{share:.0%}", 13, ON_LIGHT))
        x += width
        label = f"{part} {size_bytes:,}"
        elements.append(box(key_x, 28, 10, 10, colors[part]))
        elements.append(text(key_x + 14, 33, label, 12, INK, "start"))
        key_x += 24 + text_width(label, 10.5)
    return "".join(elements)


def _bar_parts(summary: CallSummary) -> Mapping[str, int]:
    """Return the parts of a cost; for an attack, of which none is useful, its ways."""
    attack = attack_of([summary])
    if attack is None:
        return summary.cost.parts
    rest_bytes = summary.cost.wire_bytes - attack.sent_bytes - attack.reflected_bytes
    sizes = attack.sent_bytes, attack.reflected_bytes, max(rest_bytes, 0)
    return dict(zip(ATTACK_COLORS, sizes, strict=True))


def _qualified(summary: CallSummary, amount: str) -> str:
    if not summary.is_complete:
        return f"{amount} so far"
    if summary.is_lower_bound:
        return f"at least {amount}"
    return f"about {amount}" if summary.cost.is_estimate else amount
