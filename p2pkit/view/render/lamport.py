"""Space-time diagrams: one lane per node, time to the right, one arrow per message.

Source: L. Lamport, "Time, Clocks, and the Ordering of Events in a Distributed
System", CACM 1978. An arrow's slope shows the message's latency. Events that no chain
of arrows connects are concurrent.
"""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import floor, hypot, log10
from statistics import median
from typing import Any, NamedTuple

from p2pkit.core import Codec, Finished, LocalProtocolError, Record
from p2pkit.observe.frames import MessageTransit, Note, decoded
from p2pkit.observe.paths import ANSWERED, UNANSWERED, hops_of, labels, name_of
from p2pkit.view.model.layout import natural_key
from p2pkit.view.model.picture import KEY_COLOR, message_colors
from p2pkit.view.render.shapes import box
from p2pkit.view.render.shapes import text as shapes_text
from p2pkit.view.render.svg import Drawn, Point, svg_image
from p2pkit.view.text import escape


def space_time(
    what: Any,
    nodes: Sequence[str] | None = None,
    limit: int = 300,
    notes: Iterable[Note] = (),
    codec: Codec | None = None,
    trace: Iterable[Record] = (),
    named: Mapping[Any, str] | None = None,
    cluster: Any = None,
    between: tuple[float, float] | None = None,
) -> SpaceTime:
    """Draw messages as a space-time diagram.

    Parameters
    ----------
    what : window, list of MessageTransit, or a path
        The result of ``cluster.messages()``, its flights, or a path as accepted by
        `observe.paths.hops_of`. A lookup's steps are drawn as request and response.
    nodes : sequence of str, optional
        Names of the lanes, from the top. By default the 40 busiest nodes at most, in
        order of first appearance.
    limit : int
        Draw only this many messages, from the start; the caption notes the rest.
    notes : iterable of Note, optional
        Faults from a feed's frames, drawn as shaded bars.
    codec : Codec, optional
        Decodes the payloads, such as `Kademlia.codec`; by default from `cluster`.
    trace, named : optional
        For paths, see `observe.paths.hops_of`; by default from `cluster`.
    cluster : Cluster, optional
        The cluster that sent the messages.
    between : (float, float), optional
        Draw only messages first seen in this interval, in seconds of the run. Use it
        to zoom in on a short burst, which would otherwise collapse into one line.

    Raises
    ------
    LocalProtocolError
        If `what` is none of these, or `limit` is less than 1.
    """
    if limit < 1:
        reason = f"a diagram shows at least 1 message, not {limit}"
        raise LocalProtocolError(reason)
    if cluster is not None:
        codec = codec or cluster._task.node_class().codec
        trace = trace or cluster.trace
        named = named or labels(cluster.snapshot())
    codec = codec or getattr(what, "codec", None)
    notes = notes or getattr(what, "notes", ())
    arrows = arrows_of(what, trace, named or {}, codec)
    total = len(arrows)
    if between is not None:
        first_s, last_s = between
        arrows = [arrow for arrow in arrows if first_s <= arrow.at_s <= last_s]
    omitted = total - len(arrows) + getattr(what, "let_go", 0)
    return SpaceTime(Chart(arrows, nodes, limit, notes, omitted))


class SpaceTime(Drawn):
    """A space-time diagram, displayed inline in a notebook.

    Parameters
    ----------
    diagram : Chart
        The content: `arrows`, `lanes`, `notes`, and a `caption` that states how many
        of the messages and nodes are drawn.
    """

    def __init__(self, diagram: Chart) -> None:
        self.diagram = diagram

    def text(self, number: int) -> str:
        """Return a message's times and decoded content; `number` starts at 1."""
        arrow = self.diagram.arrows[number - 1]
        sent = "not seen" if arrow.sent_s is None else f"at {arrow.sent_s:.6f} s"
        heard = "not seen" if arrow.heard_s is None else f"at {arrow.heard_s:.6f} s"
        times = f"sent {sent}, heard {heard}"
        return f"{self.diagram.title(number)}\n{times}\n{arrow.text}".rstrip()

    def svg(self) -> str:
        """Return the diagram as SVG."""
        return self.diagram.svg()

    def html(self) -> str:
        """Return a self-contained page on which a click decodes a message."""
        texts = [self.text(i) for i in range(1, len(self.diagram.arrows) + 1)]
        return write_page(self.diagram.svg(live=True), texts, self.diagram.caption)

    def _repr_html_(self) -> str:
        return svg_image(self.svg(), self.diagram.caption)

    def __repr__(self) -> str:
        return f"<SpaceTime: {self.diagram.caption}>"


# Arrows: messages between lanes, limited to a readable number.

MAX_LANES = 40
"""Maximum number of lanes; more do not fit on a page."""

ANSWER = "answer"
"""The arrow kind for responses in an operation's steps, which record no message
type."""


class Arrow(NamedTuple):
    """A message on the diagram.

    `sent_s` or `heard_s` is None if that end did not record it; `lost` says why it
    never arrived. `text` is displayed when the arrow is selected.
    """

    sent_s: float | None
    heard_s: float | None
    source: str
    target: str
    kind: str
    lost: str
    text: str

    @property
    def at_s(self) -> float:
        """The time at which the message was first seen."""
        return (self.heard_s or 0.0) if self.sent_s is None else self.sent_s


def arrows_of(
    what: Any, trace: Iterable[Record], named: Mapping[Any, str], codec: Codec | None
) -> list[Arrow]:
    """Return recorded messages or a path's hops as arrows, in time order."""
    flights = getattr(what, "flights", what)
    is_list = isinstance(flights, (list, tuple))
    if is_list and all(isinstance(flight, MessageTransit) for flight in flights):
        arrows = [_message_arrow(flight, codec) for flight in flights]
    elif isinstance(what, Record) and isinstance(what.event, Finished):
        arrows = _step_arrows(what.event, what.node, named)
    else:
        arrows = [
            Arrow(
                hop.at_s,
                hop.at_s + hop.took_s,
                hop.source,
                hop.target,
                hop.label,
                "" if hop.ok or hop.role == "unneeded" else "no answer",
                f"hop {hop.depth}" if hop.depth else "",
            )
            for hop in hops_of(what, trace, named)
        ]
    return sorted(arrows, key=lambda arrow: arrow.at_s)


def _message_arrow(flight: MessageTransit, codec: Codec | None) -> Arrow:
    label = f"{len(flight.data):,} bytes of payload"
    if codec is not None:
        label += "\n\n" + decoded(flight, codec)
    return Arrow(
        flight.sent_s,
        flight.heard_s,
        flight.source,
        flight.target,
        flight.kind or "not decoded",
        flight.lost,
        label,
    )


def _step_arrows(
    finished: Finished, asker: str, named: Mapping[Any, str]
) -> list[Arrow]:
    """Return request and response arrows per lookup step; arrivals are estimated."""
    arrows = []
    guess = "The request's arrival time is unknown; the midpoint is assumed."
    for step in finished.steps:
        peer = name_of(step.peer, named)
        half_s = (step.asked_s + step.ended_s) / 2
        ways = (asker, peer, finished.verb)
        if step.outcome != ANSWERED:
            lost = "" if step.outcome == UNANSWERED else "no answer"
            arrows.append(Arrow(step.asked_s, None, *ways, lost, step.outcome))
            continue
        arrows.append(
            Arrow(step.asked_s, half_s, *ways, "", f"hop {step.hop}. {guess}")
        )
        back = f"named {len(step.returned)} contacts"
        arrows.append(Arrow(half_s, step.ended_s, peer, asker, ANSWER, "", back))
    return arrows


def choose_arrows(
    arrows: Sequence[Arrow], nodes: Sequence[str] | None, limit: int, let_go: int = 0
) -> tuple[list[Arrow], list[str], str]:
    """Return the first `limit` messages between the lanes, the lanes, and a caption.

    Lanes follow the order of `nodes`, or else of first appearance, so that a broadcast
    runs downward. If there are too many, the busiest are kept. `let_go` is the number
    of messages that were not recorded, for the caption.
    """
    all_nodes = _by_first_appearance(arrows)
    lanes = list(nodes) if nodes is not None else all_nodes
    if len(lanes) > MAX_LANES:
        busy = Counter(
            name for arrow in arrows for name in (arrow.source, arrow.target)
        )
        best = sorted(lanes, key=lambda name: (-busy[name], natural_key(name)))
        kept = set(best[:MAX_LANES])
        lanes = [name for name in lanes if name in kept]
    shown = set(lanes)
    between = [
        arrow for arrow in arrows if arrow.source in shown and arrow.target in shown
    ]
    drawn = between[:limit]
    if nodes is None:
        taking_part = {name for arrow in drawn for name in (arrow.source, arrow.target)}
        lanes = [name for name in lanes if name in taking_part]
    total = len(arrows) + let_go
    messages = f"{total:,} messages"
    if len(drawn) < total:
        messages = f"{len(drawn):,} of {messages} shown"
    active = sum(name in all_nodes for name in lanes)
    count = (
        f"{active:,} of {len(all_nodes):,}" if active < len(all_nodes) else len(lanes)
    )
    return drawn, lanes, f"{messages}, {count} nodes"


def _by_first_appearance(arrows: Iterable[Arrow]) -> list[str]:
    first_seen_s: dict[str, float] = {}
    for arrow in arrows:
        first_seen_s.setdefault(arrow.source, arrow.at_s)
        later_s = arrow.at_s if arrow.heard_s is None else arrow.heard_s
        first_seen_s[arrow.target] = min(
            first_seen_s.get(arrow.target, later_s), later_s
        )
    return sorted(
        first_seen_s, key=lambda name: (first_seen_s[name], natural_key(name))
    )


# The drawing: positions of lanes, arrows and bars.

# Pixels: total width, lane spacing, top margin and right margin.
WIDTH = 960
LANE_HEIGHT = 26
TOP_MARGIN = 34
RIGHT_MARGIN = 26

CHAR_WIDTH = 6.4
"""Maximum width of one character of a lane's name, in pixels."""

NOTE_HEIGHT = 13
"""Line height of the notes above the lanes, in pixels."""

_NODE_PREFIX = re.compile(r"n\d+ ")

MAX_LOSS_LABELS = 12
"""Maximum lost messages labeled with their reason; beyond it, reasons show on
selection."""

FAULT_COLOR = "#e8c9a0"


class Chart:
    """A space-time diagram in pixels; the parameters are those of `space_time`.

    `arrows` are the messages drawn, and `lanes` the node names from the top. `caption`
    states how many of the messages and nodes are drawn.
    """

    def __init__(
        self,
        arrows: Sequence[Arrow],
        nodes: Sequence[str] | None = None,
        limit: int = 300,
        notes: Iterable[Note] = (),
        let_go: int = 0,
    ) -> None:
        chosen = choose_arrows(arrows, nodes, limit, let_go)
        self.arrows, self.lanes, self.caption = chosen
        times = [
            time for arrow in self.arrows for time in (arrow.sent_s, arrow.heard_s)
        ]
        ends_s = [time for time in times if time is not None] or [0.0]
        self._begin_s = min(ends_s)
        self._span_s = (max(ends_s) - self._begin_s) or 1e-3
        took = [
            arrow.heard_s - arrow.sent_s
            for arrow in self.arrows
            if not arrow.lost and arrow.sent_s is not None and arrow.heard_s is not None
        ]
        self._median_s = median(took) if took else self._span_s / 20
        self._span_s += self._median_s / 2
        # A note is reported when it begins and again when it ends; keep the latest.
        latest = {(note.at_s, note.text): note for note in notes}
        self.notes = [note for note in latest.values() if self._is_visible(note)]
        self._has_few_losses = sum(bool(a.lost) for a in self.arrows) <= MAX_LOSS_LABELS
        self._left = 16 + CHAR_WIDTH * max(map(len, self.lanes), default=1)
        self._levels = self._note_levels()
        self._top = TOP_MARGIN + NOTE_HEIGHT * max(self._levels.values(), default=0)
        self.colors = message_colors(arrow.kind for arrow in self.arrows)

    # --- coordinates ---------------------------------------------------------------

    def _is_visible(self, note: Note) -> bool:
        until_s = note.until_s
        end_s = self._begin_s + self._span_s
        return note.at_s <= end_s and (until_s is None or until_s >= self._begin_s)

    def x(self, at_s: float) -> float:
        """Return the x coordinate of a time, given in seconds of the run."""
        share = (at_s - self._begin_s) / self._span_s
        width = WIDTH - self._left - RIGHT_MARGIN
        return self._left + min(max(share, 0.0), 1.0) * width

    def _y(self, name: str) -> float:
        return self._top + LANE_HEIGHT * self.lanes.index(name) + LANE_HEIGHT / 2

    @property
    def _bottom(self) -> float:
        return self._top + LANE_HEIGHT * max(len(self.lanes), 1)

    def svg(self, *, live: bool = False) -> str:
        """Return the diagram as SVG; `live` is as for `to_svg`."""
        legend, height = self._legend(self._bottom + 52)
        groups = [self._arrow_group(i, x, live) for i, x in enumerate(self.arrows, 1)]
        diagram = [*self._draw_lanes(), *self._draw_axis(), *groups, *legend]
        return to_svg(self._layers(diagram), WIDTH, height, self.caption, live)

    def _layers(self, diagram: list[str]) -> list[str]:
        """Return all shapes, from back to front, given those of the diagram itself."""
        bars = [shape for note in self.notes for shape in self._fault_bar(note)]
        # Text goes on top of bars.
        bars.sort(key=lambda shape: not shape.startswith("<rect"))
        return [*bars, *diagram]

    # --- parts ---------------------------------------------------------------------

    def _draw_lanes(self) -> Iterator[str]:
        for name in self.lanes:
            y = self._y(name)
            yield stroke(((self._left, y), (WIDTH - RIGHT_MARGIN, y)), "#d3d8df")
            yield text(self._left - 6, y + 4, name, anchor="end")

    def _draw_axis(self) -> list[str]:
        end = WIDTH - RIGHT_MARGIN
        shapes = []
        unit, factor = ("ms", 1000.0) if self._span_s < 2 else ("s", 1.0)
        step = nice_step(self._span_s * factor / 8)
        count = floor(self._span_s * factor / step + 1e-9)
        bottom = self._bottom
        for number in range(count + 1):
            x = self.x(self._begin_s + number * step / factor)
            shapes.append(stroke(((x, bottom), (x, bottom + 5)), "#555555"))
            tick = f"{number * step:g}"
            shapes.append(text(x, bottom + 17, tick, 10, "middle", "#555555"))
        shapes.append(stroke(((self._left, bottom), (end, bottom)), "#555555"))
        label = f"time in {unit}; 0 is {self._begin_s:.3f} s of the run"
        return [*shapes, text(self._left, bottom + 33, label, color="#555555")]

    def _fault_bar(self, note: Note) -> list[str]:
        """Return a fault's bar, over the lane of the node it names or over all lanes.

        If that node has no lane, a vertical line marks the start of the fault.
        """
        end_s = self._begin_s + self._span_s
        until_s = end_s if note.until_s is None else note.until_s
        x = self.x(note.at_s)
        far = self.x(until_s)
        lane = self._lane_of(note)
        wide = max(far - x, 2.0)
        if lane is not None:
            y = self._y(lane) - LANE_HEIGHT / 2 + 3
            bar = box(
                x, y, wide, LANE_HEIGHT - 6.0, FAULT_COLOR, opacity=0.5, title=note.text
            )
            return [bar, text(x + 3, y + 8, note.text, 9, color="#7a5a1e")]
        y = self._top - 4.0
        text_x, anchor = (
            (WIDTH - 8, "end") if self._overflows(note) else (x + 3, "start")
        )
        base = y - 3 - NOTE_HEIGHT * self._levels[note]
        words = text(text_x, base, note.text, 10, anchor)
        if _NODE_PREFIX.match(note.text):
            line = stroke(((x, y), (x, self._bottom)), "#b08a4e", 1.2, "3 3")
            return [line, words]
        high = self._bottom - self._top + 4
        return [box(x, y, wide, high, FAULT_COLOR, opacity=0.5, title=note.text), words]

    def _lane_of(self, note: Note) -> str | None:
        first = note.text.split(" ")[0].rstrip(":,")
        return first if first in self.lanes else None

    def _overflows(self, note: Note) -> bool:
        return self.x(note.at_s) + CHAR_WIDTH * len(note.text) > WIDTH - 8

    def _note_levels(self) -> dict[Note, int]:
        """Assign each note a text line above the lanes so that none overlap."""
        levels: dict[Note, int] = {}
        ends: list[float] = []
        above = (note for note in self.notes if self._lane_of(note) is None)
        for note in sorted(above, key=self._text_x):
            x = self._text_x(note)
            level = next((i for i, end in enumerate(ends) if end < x), len(ends))
            ends[level : level + 1] = [x + CHAR_WIDTH * len(note.text)]  # or append
            levels[note] = level
        return levels

    def _text_x(self, note: Note) -> float:
        long = CHAR_WIDTH * len(note.text)
        return WIDTH - 8 - long if self._overflows(note) else self.x(note.at_s)

    def _arrow_group(self, number: int, arrow: Arrow, live: bool) -> str:
        color = self.colors[arrow.kind]
        sent_s, heard_s = self._end_times(arrow)
        begin = (self.x(sent_s), self._y(arrow.source))
        end = (self.x(heard_s), self._y(arrow.target))
        title = escape(self.title(number), quote=True)
        if arrow.lost or arrow.heard_s is None:
            (x, y) = begin
            (to_x, to_y) = end
            end = x + (to_x - x) * 0.6, y + (to_y - y) * 0.6
        dashes = "" if arrow.sent_s is not None and arrow.heard_s is not None else "4 3"
        inside = stroke((begin, end), color, 1.3, dashes)
        if arrow.lost:
            x, y = end
            for dy in (4, -4):
                inside += stroke(((x - 4, y - dy), (x + 4, y + dy)), KEY_COLOR, 2)
            if self._has_few_losses:
                inside += text(x + 7, y + 3, arrow.lost, 9, color=KEY_COLOR)
        else:
            inside += polygon(_arrowhead(begin, end), color)
        if not live:
            return f"<g><title>{title}</title>{inside}</g>"
        hit = f'<path class="hit" d="{_path_data((begin, end))}"/>'
        reach = f'class="m" role="button" tabindex="-1" data-number="{number}"'
        return f'<g {reach} aria-label="{title}">{inside}{hit}</g>'

    def _end_times(self, arrow: Arrow) -> tuple[float, float]:
        """Return send and receive times; a missing one assumes median latency."""
        sent_s = arrow.sent_s
        heard_s = arrow.heard_s
        if sent_s is None:
            sent_s = (heard_s or 0.0) - self._median_s
        return sent_s, sent_s + self._median_s if heard_s is None else heard_s

    def _legend(self, y: float) -> tuple[list[str], int]:
        shapes: list[str] = []
        x = 14.0
        for kind, color in self.colors.items():
            wide = 40 + CHAR_WIDTH * len(kind)
            if x + wide > WIDTH - RIGHT_MARGIN:
                x, y = 14.0, y + 18
            shapes.append(stroke(((x, y), (x + 18, y)), color, 2.5))
            shapes.append(text(x + 23, y + 4, kind))
            x += wide
        losses = sum(bool(arrow.lost) for arrow in self.arrows)
        label = self.caption + (f"; {losses:,} lost (crosses)" if losses else "")
        return [*shapes, text(14, y + 24, label, 12, color="#555555")], int(y + 36)

    def title(self, number: int) -> str:
        """Return a message's one-line tooltip; `number` starts at 1."""
        arrow = self.arrows[number - 1]
        label = f"{number}: {arrow.kind} from {arrow.source} to {arrow.target}"
        if arrow.lost:
            return f"{label}, lost: {arrow.lost}"
        if arrow.sent_s is None or arrow.heard_s is None:
            return f"{label}, not seen at both ends"
        return f"{label}, took {(arrow.heard_s - arrow.sent_s) * 1000:.3g} ms"


def nice_step(least: float) -> float:
    """Return the smallest of 1, 2, 5, 10, 20, 50 ... that is at least `least`.

    Examples
    --------
    >>> [nice_step(least) for least in (0.3, 1.0, 17.0)]
    [0.5, 1.0, 20.0]
    """
    power = 10.0 ** floor(log10(least))
    steps = (round(power * factor, 12) for factor in (1, 2, 5, 10))
    return next(step for step in steps if step >= least * (1 - 1e-9))


def _arrowhead(begin: Point, end: Point) -> tuple[Point, ...]:
    """Return the corners of an arrow's head, which points at `end`."""
    across = end[0] - begin[0]
    down = end[1] - begin[1]
    long = hypot(across, down) or 1.0
    ux = across / long
    uy = down / long
    x, y = end[0] - 7 * ux, end[1] - 7 * uy
    return end, (x - 2.6 * uy, y + 2.6 * ux), (x + 2.6 * uy, y - 2.6 * ux)


# Drawing primitives, as SVG elements.


def stroke(
    points: Sequence[Point], color: str, width: float = 1.0, dashes: str = ""
) -> str:
    """Return a line through points."""
    dash = f' stroke-dasharray="{dashes}"' if dashes else ""
    style = f'fill="none" stroke="{color}" stroke-width="{width:g}"{dash}'
    return f'<path d="{_path_data(points)}" {style}/>'


def polygon(points: Sequence[Point], color: str) -> str:
    """Return a filled polygon."""
    return f'<path d="{_path_data(points)}Z" fill="{color}"/>'


def text(
    x: float,
    y: float,
    words: str,
    size: float = 11.0,
    anchor: str = "start",
    color: str = "#222222",
) -> str:
    """Return a line of text; `y` is its base line, `anchor` start, middle or end."""
    return shapes_text(x, y - 0.35 * size, words, size, color, anchor)


def to_svg(
    shapes: Iterable[str], width: int, height: int, title: str, live: bool = False
) -> str:
    """Return shapes as an SVG element.

    `shapes` are drawn in order, back to front. `width` and `height` are in pixels.
    `title` is the alternative text for screen readers. With `live`, groups can be
    focused and selected by mouse and keyboard.
    """
    size = f'viewBox="0 0 {width} {height}" width="{width}" height="{height}"'
    role = "group" if live else "img"
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif"'
    paper = f'<rect width="{width}" height="{height}" fill="#ffffff"/>'
    parts = [f'{head} role="{role}">', f"<title>{escape(title)}</title>", paper]
    return "\n".join([*parts, *shapes, "</svg>"])


def _path_data(points: Sequence[Point]) -> str:
    return "M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in points)


# The interactive page, which shows the content of the selected message.


def write_page(
    svg: str, texts: Sequence[str], title: str, above: str = "", below: str = ""
) -> str:
    """Return a self-contained HTML page for a diagram.

    `svg` is the diagram, with groups numbered from 1, and `texts` holds the text to
    display for each group, in order. `title` is the page title. `above` and `below` are
    HTML to put around the diagram.
    """
    # Escape "<", or a name could close the enclosing script element.
    data = json.dumps(list(texts)).replace("<", "\\u003c")
    parts = {"@TITLE@": escape(title), "@SVG@": svg, "@TEXTS@": data}
    parts |= {"@ABOVE@": above, "@BELOW@": below}
    # Substitute in one pass, so that a name that looks like a placeholder is kept.
    return re.sub("@[A-Z]+@", lambda match: parts[match[0]], _PAGE_TEMPLATE)


_PAGE_TEMPLATE = """<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta http-equiv="Content-Security-Policy"
 content="default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'">
<title>@TITLE@</title>
<style>
body { font: 14px sans-serif; margin: 1em; color: #222; background: #fff; }
svg { max-width: 100%; height: auto; display: block; }
.m { cursor: pointer; outline: none; }
.m .hit { fill: none; stroke: transparent; stroke-width: 9; }
.m:hover .hit { stroke: #0077bb; stroke-opacity: 0.25; }
.m:focus-visible .hit { stroke: #0077bb; stroke-opacity: 0.5; }
.m[aria-pressed=true] .hit { stroke: #ffcc00; stroke-opacity: 0.6; }
pre { background: #f4f5f7; padding: 0.8em; min-height: 8em; white-space: pre-wrap;
 overflow-wrap: anywhere; }
</style>
</head>
<body>
@ABOVE@@SVG@
<p id="how">Click a message to read it. With the keyboard: Tab to the diagram, then the
arrow keys from message to message.</p>
<pre id="said" aria-live="polite" aria-label="The chosen message"></pre>
@BELOW@<script>
"use strict";
const texts = @TEXTS@;
const all = [...document.querySelectorAll(".m")];
const said = document.getElementById("said");
let chosen = null;
function choose(one, focus) {
  if (chosen) { chosen.setAttribute("aria-pressed", "false"); chosen.tabIndex = -1; }
  chosen = one;
  one.setAttribute("aria-pressed", "true");
  one.tabIndex = 0;
  said.textContent = texts[Number(one.dataset.number) - 1];
  if (focus) one.focus();
}
const steps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };
all.forEach((one, place) => {
  one.addEventListener("click", () => choose(one, true));
  one.addEventListener("keydown", (event) => {
    let to = null;
    if (event.key in steps) to = place + steps[event.key];
    else if (event.key === "Home") to = 0;
    else if (event.key === "End") to = all.length - 1;
    else if (event.key === "Enter" || event.key === " ") to = place;
    if (to === null) return;
    event.preventDefault();
    choose(all[Math.min(Math.max(to, 0), all.length - 1)], true);
  });
});
if (all.length) all[0].tabIndex = 0;
</script>
</body>
</html>
"""
