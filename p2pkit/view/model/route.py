"""A summary's route on the overlay, in the colors of its figure.

The live view, a still and a pyvis page all draw these same arrows and marks.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from p2pkit.calls.summary import CallMessage, CallSummary, Role
from p2pkit.core.description import Description
from p2pkit.core.value_text import counted
from p2pkit.observe.frames import HUES, Note
from p2pkit.protocols.wording import listed
from p2pkit.view.model.layout import Positions, evened_out, places
from p2pkit.view.model.picture import (
    ATTACKER_COLOR,
    MAX_LINES,
    ROLE_COLORS,
    STATE_COLORS,
    Line,
    NodeMarker,
    Picture,
    Swatch,
    width_factor,
)

MAX_REPEATS = 60
"""Maximum arrows of a route that also shows messages to nodes already reached."""

MAX_NUMBERED = 24
"""Maximum arrows that all show their hop; else only those that led to the result."""

MAX_NAMED = 40
"""Maximum nodes of a route that all get their names."""

MAX_NODES_IN_FRONT = 50
"""In a larger overlay, all of a call but the route to its result recedes."""

MAX_FORCE_NODES = 250
"""Beyond this size, a force-directed layout would delay the picture of a call."""

MAX_LISTED = 3

CALLER_COLOR = HUES["orange"]
IDLE_COLOR = "#c5ccd6"
KNEW_COLOR = HUES["cyan"]
OUTSIDER_PLACE = -1.0, -1.0
NODE_COLORS = ROLE_COLORS | {"useful": HUES["blue"], "lost": IDLE_COLOR}
"""The color of a node, by the role of the message that reached it."""

FILL_LEGEND = (
    Swatch("dot", NODE_COLORS["useful"], "reached"),
    Swatch("dot", NODE_COLORS["wasted"], "reached needlessly"),
    Swatch("dot", NODE_COLORS["other"], "reached off the route"),
    Swatch("dot", KNEW_COLOR, "knew it already"),
    Swatch("dot", IDLE_COLOR, "not reached"),
)

SPARE_COLORS = {
    CALLER_COLOR: (HUES["pink"], HUES["purple"]),
    ROLE_COLORS["result"]: (HUES["cyan"], HUES["blue"]),
}
"""What replaces the color of an end's ring, if the protocol gives that to nodes."""

MEANINGS: dict[str, dict[Role, str]] = {
    "copies": {"useful": "route: new copy", "wasted": "copy seen before"},
    "requests": {"useful": "request", "wasted": "unneeded request"},
    "all": {"useful": "route"},
}
"""What the color of an arrow means, by `CallSummary.route`."""


class Arrow(NamedTuple):
    """One message of the route; `label` is its hop, or empty.

    One that `recedes` is drawn faintly, behind the others. One that its protocol has
    given a `name` has a `color` of its own, and lies on top.
    """

    source: str
    target: str
    role: Role
    number: int
    label: str
    leads: bool
    at_s: float
    recedes: bool = False
    name: str = ""
    color: str = ""


class Route(NamedTuple):
    """What is drawn of a summary on the overlay.

    `fills` has the color of each node that took part, for a picture whose protocol
    colors no node. Those in `ends`, the caller and the finders, have a ring. `named`
    begins with the caller. `note` says what is left out. `outsider` names an origin
    that is no node, which is drawn in a corner. `step_colors` has the color of each
    named message, by its number.
    """

    arrows: list[Arrow]
    fills: dict[str, str]
    ends: list[str]
    named: list[str]
    legend: list[Swatch]
    note: str
    outsider: str
    step_colors: Mapping[int, str] = {}
    fill_legend: tuple[Swatch, ...] = FILL_LEGEND
    spare_colors: Mapping[str, tuple[str, ...]] = SPARE_COLORS


def layout_beside_figure(layout: str | None, graph: Any) -> str | Positions | None:
    """Return the default layout for an overlay that has a figure beside it.

    A row of leaves hides its links, and the figure already shows their tree.
    """
    if layout != "id-tree":
        return layout
    if len(graph) > MAX_FORCE_NODES:
        return "circle"
    return evened_out(places(graph, "force"))


def route_of(
    summary: CallSummary, nodes: int = 0, description: Description | None = None
) -> Route:
    """Return the route of a summary, with one arrow for equal messages on a link.

    `nodes` is the size of the overlay. The protocol's `description` may name arrows.
    """
    links: dict[tuple[str, str, bool], CallMessage] = {}
    for message in sorted(
        summary.forward, key=lambda sent: (not sent.leads, not sent.is_first)
    ):
        links.setdefault(
            (message.source, message.target, message.drawn_role == "lost"), message
        )
    chosen = list(links.values())
    if len(chosen) > MAX_REPEATS:
        chosen = [
            sent
            for sent in chosen
            if sent.leads or sent.drawn_role not in ("wasted", "other")
        ]
    chosen = sorted(chosen[:MAX_LINES], key=lambda message: message.number)
    is_numbered = _is_numbered(summary, len(chosen))
    arrows = [_arrow(message, is_numbered) for message in chosen]
    if nodes > MAX_NODES_IN_FRONT or len(arrows) > MAX_REPEATS:
        arrows = _with_result_in_front(arrows)
    fills = {
        sent.target: NODE_COLORS[sent.role] for sent in summary.forward if sent.is_first
    }
    fills |= dict.fromkeys(summary.knew, KNEW_COLOR)
    ends = dict.fromkeys(summary.finders, ROLE_COLORS["result"])
    ends[summary.origin] = CALLER_COLOR
    involved = {name for arrow in arrows if not arrow.recedes for name in arrow[:2]}
    if len(involved) > MAX_NAMED:
        involved = {arrow.target for arrow in arrows if arrow.leads}
    named = [summary.origin, *summary.finders[:MAX_NAMED], *sorted(involved)]
    note = ""
    if len(arrows) < len(links):
        note = f"{len(arrows):,} of the route's {len(links):,} arrows are drawn"
    marked = _named_arrows(summary, description)
    arrows = _with_named(arrows, marked)
    legend = [*_legend(summary), *_named_legend(arrows)]
    colors = {arrow.number: arrow.color for arrow in marked[:MAX_LINES]}
    named = list(dict.fromkeys(named))
    outsider = summary.origin if summary.is_attack else ""
    fills |= ends
    return Route(arrows, fills, list(ends), named, legend, note, outsider, colors)


def _named_arrows(summary: CallSummary, description: Description | None) -> list[Arrow]:
    """Return an arrow for each message that the protocol names, on the route or not."""
    narration = description._narration if description else None
    if summary.is_attack or not (narration and narration.name_arrows):
        return []
    arrows = []
    for number, (name, hue) in sorted(narration.name_arrows(summary.messages).items()):
        arrow = _arrow(summary.messages[number - 1], is_numbered=False)
        arrows.append(arrow._replace(name=name, color=HUES[hue]))
    return arrows


def _with_named(arrows: list[Arrow], named: list[Arrow]) -> list[Arrow]:
    """Add the first arrow of each name on each link; a message keeps its label."""
    links: dict[tuple[str, str, str, bool], Arrow] = {}
    for arrow in named:
        link = arrow.source, arrow.target, arrow.name, arrow.role == "lost"
        links.setdefault(link, arrow)
    by_number = {arrow.number: arrow for arrow in arrows}
    for arrow in list(links.values())[:MAX_LINES]:
        plain = by_number.get(arrow.number, arrow)
        by_number[arrow.number] = arrow._replace(label=plain.label)
    return [by_number[number] for number in sorted(by_number)]


def _named_legend(arrows: Iterable[Arrow]) -> list[Swatch]:
    rows = (
        Swatch("dash", arrow.color, f"{arrow.name} (lost)")
        if arrow.role == "lost"
        else Swatch("line", arrow.color, arrow.name)
        for arrow in arrows
        if arrow.name
    )
    return list(dict.fromkeys(rows))


def _is_numbered(summary: CallSummary, arrows: int) -> bool:
    return arrows <= MAX_NUMBERED and not summary.may_have_more_hops


def _arrow(message: CallMessage, is_numbered: bool) -> Arrow:
    role = message.drawn_role
    has_label = (is_numbered or message.leads) and role != "lost"
    label = str(message.hop) if has_label else ""
    ends = message.source, message.target
    return Arrow(*ends, role, message.number, label, message.leads, message.at_s)


def _with_result_in_front(arrows: list[Arrow]) -> list[Arrow]:
    """Let all but the route to the result recede; without one, all but new copies."""
    front = {arrow for arrow in arrows if arrow.leads}
    front = front or {arrow for arrow in arrows if arrow.role == "useful"}
    return [
        arrow._replace(label="", recedes=True)
        if front and arrow not in front
        else arrow
        for arrow in arrows
    ]


def _legend(summary: CallSummary) -> Iterator[Swatch]:
    yield Swatch("ringed", CALLER_COLOR, "attacker" if summary.is_attack else "caller")
    meanings = MEANINGS[summary.route] | {"other": "to a node already reached"}
    # A trace does not know whether a request or its reply was lost.
    meanings["lost"] = "lost" if summary.cost.parts else "no answer"
    if summary.is_attack:
        meanings["useful"] = "forged, or caused by it"
        meanings["result"] = "answer to the claimed address"
        failed = (sent for sent in summary.forward if sent.role == "lost")
        fates = {"dropped" if sent.refusal else "lost" for sent in failed}
        meanings["lost"] = " or ".join(sorted(fates))
    if any(message.held_by for message in summary.forward):
        meanings["lost"] = f"held back or {meanings['lost'] or 'lost'}"
    roles = {message.drawn_role for message in summary.forward}
    for role, meaning in meanings.items():
        if role in roles:
            yield Swatch(
                "dash" if role == "lost" else "line", ROLE_COLORS[role], meaning
            )
    if any(message.leads for message in summary.forward):
        yield Swatch("line", ROLE_COLORS["result"], "led to the result")
    if summary.finders:
        yield Swatch("ringed", ROLE_COLORS["result"], "gave the result")


def with_route(picture: Picture, route: Route) -> Picture:
    """Return a picture of the overlay with a route in place of its path."""
    if route.outsider:
        picture = _with_outsider(picture, route.outsider)
    names = {dot.name for dot in picture.dots}
    arrows = [arrow for arrow in route.arrows if {*arrow[:2]} <= names]
    titles = {line.number: line.title for line in picture.path}
    counts = Counter(arrow.name for arrow in arrows)

    def width_of(arrow: Arrow) -> float:
        width = 2.2 * width_factor(counts[arrow.name])
        return width if arrow.name or arrow.role == "useful" else 0.7 * width

    lines = [
        Line(
            arrow.source,
            arrow.target,
            arrow.color or ROLE_COLORS[arrow.role],
            width_of(arrow),
            arrow.role == "lost",
            arrow.number,
            titles.get(arrow.number, f"{arrow.source} to {arrow.target}"),
            arrow.label,
            arrow.leads,
            arrow.recedes,
            at_s=arrow.at_s,
            is_named=bool(arrow.name),
        )
        for arrow in sorted(arrows, key=lambda x: (bool(x.name), x.leads, x.number))
    ]
    if has_own_colors(picture, route):
        route = _with_rings_only(route, picture.legend)
    else:
        picture, route = _with_fills(picture, route)
    dots = tuple(_marked(dot, route) for dot in picture.dots)
    if len(dots) > MAX_NODES_IN_FRONT:
        named = {*route.named, *(dot.name for dot in dots if dot.shape == "ghost")}
        dots = tuple(x if x.name in named else x._replace(label="") for x in dots)
    used = {dot.fill for dot in dots}
    return picture._replace(
        dots=dots,
        path=tuple(lines),
        legend=tuple(
            row for row in picture.legend if row.text != "alive" or row.color in used
        ),
        hop_legend=tuple(route.legend),
        caption="; ".join(filter(None, [picture.caption, route.note])),
    )


def _with_outsider(picture: Picture, name: str) -> Picture:
    dot = NodeMarker(name, OUTSIDER_PLACE, STATE_COLORS["alive"], "dot", name)
    parts = picture.caption.split("; ")
    caption = "; ".join(part for part in parts if not part.endswith("steps are drawn"))
    return picture._replace(dots=(*picture.dots, dot), caption=caption)


def has_own_colors(picture: Picture, route: Route) -> bool:
    """Return whether a node's color says something; the caller's usual one aside."""
    plain = {*STATE_COLORS.values(), ATTACKER_COLOR}
    caller = route.named[0], CALLER_COLOR
    return any(x.fill not in plain and (x.name, x.fill) != caller for x in picture.dots)


def _with_fills(picture: Picture, route: Route) -> tuple[Picture, Route]:
    """Return the plain nodes in the route's colors, and the route with their legend."""
    dots = tuple(
        dot._replace(fill=route.fills.get(dot.name, IDLE_COLOR))
        if dot.fill == STATE_COLORS["alive"]
        else dot
        for dot in picture.dots
    )
    used = {dot.fill for dot in dots}
    rows = [row for row in FILL_LEGEND if row.color in used]
    return picture._replace(dots=dots), route._replace(legend=route.legend + rows)


def _with_rings_only(route: Route, own: Collection[Swatch]) -> Route:
    """Return a route that colors no node, with rings in colors that `own` lacks."""
    colors = {usual: _ring_color(usual, own) for usual in SPARE_COLORS}
    legend = [
        Swatch("ring", colors[row.color], row.text) if row.mark == "ringed" else row
        for row in route.legend
    ]
    rings = {name: colors[route.fills[name]] for name in route.ends}
    return route._replace(fills=rings, legend=legend)


def _ring_color(usual: str, own: Collection[Swatch]) -> str:
    if not any(row.mark in ("dot", "ring") and row.color == usual for row in own):
        return usual
    taken = {row.color for row in own}
    return next((x for x in SPARE_COLORS[usual] if x not in taken), "#333333")


def _marked(dot: NodeMarker, route: Route) -> NodeMarker:
    """Return a node with its name and ring for the route."""
    is_dead = dot.shape == "ghost"
    if dot.name in route.named or is_dead:
        dot = dot._replace(label=dot.name)
    dot = dot._replace(ring="#333333" if is_dead else "#ffffff", ring_width=1.0)
    if dot.name in route.ends:
        dot = dot._replace(ring=route.fills[dot.name], ring_width=3.5, is_ringed=True)
    if dot.name == route.outsider:
        dot = dot._replace(fill=route.fills[dot.name])
    return dot


def changes_since(
    began_s: float,
    were_alive: Collection[str],
    states: Mapping[str, str],
    notes: Iterable[Note],
) -> str:
    """Return a sentence on how a cluster has changed since a call began; or none."""
    alive = [name for name, state in states.items() if state not in ("dead", "foreign")]
    down = [name for name in were_alive if states.get(name) == "dead"]
    joined = [name for name in alive if name not in were_alive]
    changes = [
        f"{_some(sorted(names))} {verb}"
        for names, verb in ((down, "went down"), (joined, "joined"))
        if names
    ]
    faults = [note for note in notes if note.groups]
    if any(note.at_s > began_s and note.until_s is None for note in faults):
        changes.append("links were cut or slowed")
    if any(began_s < (note.until_s or 0.0) for note in faults):
        changes.append("links were restored")
    return f"Since this call, {', and '.join(changes)}." if changes else ""


def _some(names: list[str]) -> str:
    return listed(names) if len(names) <= MAX_LISTED else counted(len(names), "node")
