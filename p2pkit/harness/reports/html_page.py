"""The HTML page of a watched run: what failed, and what led to it."""

from collections.abc import Iterable, Iterator
from html import escape
from itertools import groupby
from math import inf

from p2pkit.harness.reports.timeline import Timeline, TimelineLine, Turn, format_value
from p2pkit.harness.reports.timeline_diagram import Overview
from p2pkit.harness.support.node_state import truncate
from p2pkit.view.render.lamport import SpaceTime, write_page

TITLES = {
    "holds": "Every property holds",
    "fails": "Violated property: ",
    "inconclusive": "Inconclusive property: ",
}

MAX_OPEN = 200
"""Maximum number of timeline entries that are shown expanded."""

MAX_UNFOLDED = 40
"""Timeline length above which routine entries are collapsed."""

MAX_STEPS = 40
"""Maximum number of step lines that are shown expanded."""

MAX_COLUMNS = 5
"""Maximum number of nodes for which the timeline has a column each."""

STYLE = """<style>
body { max-width: 1300px; } pre { min-height: 0; } .verdict { white-space: pre-wrap; }
svg text { paint-order: stroke; stroke: #fff; stroke-opacity: 0.7; stroke-width: 3px; }
.row { display: grid; grid-template-columns: 4.5em repeat(var(--nodes), minmax(0, 1fr));
 font: 12px monospace; border-top: 1px solid #eee; column-gap: 6px; }
.row > div { overflow-wrap: anywhere; padding: 2px 0; }
.row p { margin: 0; padding-left: 1em; text-indent: -1em; }
.head { position: sticky; top: 0; background: #e9ecef; font-weight: bold; }
.in, .out { color: #595959; } .in::before { content: "↘ "; }
.out::before { content: "↗ "; }
.state { color: #0b4f8a; font-weight: bold; } .event { background: #e3f0fb; }
.call { background: #dff0e5; } .fault { background: #f3dfc1; font-weight: bold; }
.heal { background: #faf3e7; } .odd, .reset { background: #ffd8a8; }
.restart { font-weight: bold; } .blamed { background: #c1121f; color: #fff; }
summary { cursor: pointer; color: #595959; } .timeline summary { font-size: 11px; }
table { border-collapse: collapse; font: 12px monospace; }
td, th { border: 1px solid #ddd; padding: 3px 6px; text-align: left;
 vertical-align: top; }
</style>"""


def section(title: str, text: str, *, is_open: bool = True) -> str:
    """Return a heading and a text as HTML; a long text may be folded."""
    body = f"<pre>{escape(text)}</pre>"
    body = body if is_open else _collapsible("Show", body)
    return f"<h2>{escape(title)}</h2>\n{body}"


def render_page(timeline: Timeline, more: Iterable[str]) -> str:
    """Return the HTML page of a run, with the fragments in `more` appended."""
    played = timeline.played
    overview = Overview(timeline)
    svg = overview.svg(live=True)
    texts = [SpaceTime(overview).text(i + 1) for i in range(len(overview.arrows))]
    verdicts = played.wrong or played.undecided
    claims = "; ".join(verdict.claim for verdict in verdicts)
    title = TITLES[played.outcome] + claims
    steps = played.told()
    above = [
        STYLE,
        f"<h1>{escape(title)}</h1>",
        *(f'<p class="verdict">{escape(verdict.line())}</p>' for verdict in verdicts),
        *(f"<pre>{escape(str(failure))}</pre>" for failure in played.failures),
        f"<p>Operations: {played.operations}.</p>",
        section("Steps", steps, is_open=steps.count("\n") <= MAX_STEPS),
        *_anomalies_html(timeline),
        "<h2>Operation history and messages</h2>",
        overview.calls(),
    ]
    below = [*_timeline_html(timeline), *_states_html(timeline), *more, ""]
    return write_page(svg, texts, title, "\n".join([*above, ""]), "\n".join(below))


def _collapsible(summary: str, html: str) -> str:
    return f"<details><summary>{escape(summary)}</summary>{html}</details>"


def _anomalies_html(timeline: Timeline) -> Iterator[str]:
    lines = []
    for flight, _, text, mark in timeline.hops:
        if mark and (mark == "lost" or timeline.in_window(flight.heard_s)):
            end = f"arrives at {flight.heard_s or 0:.3f} s"
            lines.append(
                f"{mark}: {truncate(text)} from {flight.source} to {flight.target}, "
                f"sent at {flight.at_s:.3f} s, {flight.lost or end}"
            )
    if lines:
        title = "Late, duplicated and lost messages"
        yield section(title, "\n".join(lines), is_open=len(lines) <= MAX_STEPS / 4)


def _timeline_html(timeline: Timeline) -> Iterator[str]:
    nodes = timeline.nodes if len(timeline.nodes) <= MAX_COLUMNS else []
    yield "<h2>Timeline</h2>"
    if timeline.first_s:
        yield f"<p>What happened before {timeline.first_s:.3f} s is left out.</p>"
    if timeline.last_s < timeline.broke_s < inf:
        yield f"<p>So is the time from {timeline.last_s:.3f} s to the violation.</p>"
    yield f'<div class="timeline" style="--nodes: {len(nodes) or 1}">'
    heads = "".join(f"<div>{escape(title)}</div>" for title in ("time, s", *nodes))
    yield f'<div class="row head">{heads}</div>'
    turns = timeline.turns
    folds = len(turns) > (MAX_UNFOLDED if timeline.has_state else MAX_OPEN)
    parts = list[str]()
    shown = list[int]()
    for is_routine, group in groupby(turns, lambda turn: folds and turn.is_routine):
        rows = [_row(turn, nodes) for turn in group]
        if is_routine:
            parts.append(_collapsible(f"{len(rows):,} routine", "".join(rows)))
        else:
            shown += range(len(parts), len(parts) + len(rows))
            parts += rows
    if len(shown) > MAX_OPEN:
        first = shown[-MAX_OPEN]
        parts[:first] = [_collapsible("Earlier entries", "".join(parts[:first]))]
    yield from parts
    if timeline.broke_s < inf:
        violation = TimelineLine("blamed", "Violation")
        yield _row(Turn(timeline.broke_s, "", [violation]), nodes)
    yield "</div>"


def _row(turn: Turn, nodes: list[str]) -> str:
    lines = "".join(f'<p class="{x.style}">{escape(x.text)}</p>' for x in turn.lines)
    column = "2 / -1"
    if turn.node in nodes:
        column = str(2 + nodes.index(turn.node))
    elif turn.node:
        lines = f"<b>{escape(turn.node)}</b>{lines}"
    cell = f'<div style="grid-column: {column}">{lines}</div>'
    return f'<div class="row"><div>{turn.at_s:.3f}</div>{cell}</div>'


def _states_html(timeline: Timeline) -> Iterator[str]:
    states = timeline.states_at_end()
    names = list({name: None for state in states for name in state.values})
    if not names:
        return
    when = "at the violation" if timeline.broke_s < inf else "at the end"
    yield f"<h2>State {when}</h2>"
    titles = [
        f"{state.node} (down)" if state.is_down else state.node for state in states
    ]
    rows = ["".join(f"<th>{escape(title)}</th>" for title in ("attribute", *titles))]
    for name in names:
        values = (
            truncate(format_value(state.values.get(name)), 1000) for state in states
        )
        cells = "".join(f"<td>{escape(value)}</td>" for value in values)
        rows.append(f"<th>{escape(name)}</th>{cells}")
    table = f"<table>{''.join(f'<tr>{row}</tr>' for row in rows)}</table>"
    yield table if len(states) <= MAX_COLUMNS else _collapsible("Show", table)
