"""A code view as static HTML: the step at which it opens, and the outcomes."""

from __future__ import annotations

from math import hypot
from typing import Any

from p2pkit.view.code.story import Story
from p2pkit.view.render.svg import svg_image
from p2pkit.view.text import escape

WIDTH = 220
HEIGHT = 170
MARGIN = 16
HALF_CHAR_WIDTH = 3.3
MAX_LISTED_STEPS = 40
MAX_ROWS = 12

# Translucent, so that they suit light and dark pages; as in ``static/style.css``.
RAN = "background:rgba(61,155,224,.18)"
DIFFERS = "background:rgba(230,159,0,.35)"
SIGNS = {"-": "background:rgba(213,94,0,.2)", "+": "background:rgba(0,158,115,.22)"}
CODE = "margin:0;font:11.5px/1.35 monospace;white-space:pre-wrap;overflow-wrap:anywhere"
CELL = "text-align:left;vertical-align:top;padding:2px 8px;white-space:normal"


class CodeStill:
    """A story as text and small pictures, which need no script."""

    def __init__(self, story: Story) -> None:
        self._story = story

    def _repr_html_(self) -> str:
        story = self._story
        number, index = story["opens"]
        chapter = story["chapters"][number]
        edit = "".join(
            f'<div style="{CODE};{SIGNS[sign]}">{sign} {escape(text)}</div>'
            for sign, text in story["edit"]
        )
        parts = [f"<p><b>{escape(story['title'])}</b></p>", edit]
        parts += [f"<p>{escape(note)}</p>" for note in [story["note"]] if note]
        if chapter["steps"]:
            sides = (self._side(x, chapter, index) for x in range(len(story["sides"])))
            columns = "".join(f'<div style="flex:1 1 340px">{x}</div>' for x in sides)
            style = "display:flex;flex-wrap:wrap;gap:4px 16px;margin:8px 0"
            parts.append(f'<div style="{style}">{columns}</div>')
        else:
            parts.append("<p>No node has taken a step yet.</p>")
        parts += [self._outcomes(), self._later_steps(chapter, index)]
        return f'<div class="p2pkit-code" style="font-size:13px">{"".join(parts)}</div>'

    def _side(self, number: int, chapter: Story, index: int) -> str:
        side = self._story["sides"][number]
        title = f"<b>{escape(side['title'])}</b>" if side["title"] else ""
        if (step := chapter["steps"][index][number]) is None:
            return f"{title}<p>This run has no such step.</p>"
        earlier = [one[number] for one in chapter["steps"][:index] if one[number]]
        image = svg_image(_picture(side, step, earlier), step["text"])
        effects = "".join(
            f'<div style="{DIFFERS * differs}">{escape(text)}</div>'
            for _, text, differs in step["effects"]
        )
        text = f"<b>{escape(step['text'])}</b>{effects}"
        top = (
            '<div style="display:flex;gap:8px;align-items:center">'
            f'<div style="flex:none;width:{WIDTH * 0.8:g}px">{image}</div>'
            f'<div style="overflow-wrap:anywhere">{text}</div></div>'
        )
        return title + top + _source(side, step)

    def _outcomes(self) -> str:
        story = self._story
        agreed = f"<p>{escape(story['agreed'])}</p>" if story["agreed"] else ""
        if not story["outcomes"]:
            return agreed
        titles = ["Outcome", *(side["title"] for side in story["sides"])]
        rows = ["".join(f'<th style="{CELL}">{escape(x)}</th>' for x in titles)]
        for subject, *cells in story["outcomes"]:
            texts = [subject, *(text for text, _ in cells)]
            rows.append("".join(f'<td style="{CELL}">{escape(x)}</td>' for x in texts))
        body = "".join(f"<tr>{row}</tr>" for row in rows)
        return f'<table style="margin:0;table-layout:auto">{body}</table>{agreed}'

    def _later_steps(self, chapter: Story, index: int) -> str:
        steps = chapter["steps"][index + 1 : index + 1 + MAX_LISTED_STEPS]
        if len(self._story["sides"]) > 1 or not steps:
            return ""
        items = "".join(f"<li>{escape(_sentence(one))}</li>" for [one] in steps)
        summary = "The next steps (run this cell to see their lines)"
        return f"<details><summary>{summary}</summary><ol>{items}</ol></details>"

    def __repr__(self) -> str:
        story = self._story
        number, index = story["opens"]
        steps = story["chapters"][number]["steps"]
        lines = [story["title"], *(f"{sign} {text}" for sign, text in story["edit"])]
        lines.append(story["note"])
        for side, step in zip(
            story["sides"], steps[index] if steps else (), strict=False
        ):
            text = _sentence(step) if step else "no such step"
            lines.append(f"{side['title']}: {text}".removeprefix(": "))
        for subject, *cells in story["outcomes"]:
            lines.append(f"{subject}: {' | '.join(text for text, _ in cells)}")
        return "\n".join(filter(None, [*lines, story["agreed"]]))


def _sentence(step: dict[str, Any]) -> str:
    return f"{step['text']}: {'; '.join(text for _, text, _ in step['effects'])}"


def _source(side: Story, step: Story) -> str:
    lines = []
    previous = None
    for row in _rows_near_edit(side, step):
        number, text, _ = side["rows"][row]
        is_adjacent = previous is None or row == previous + 1
        style = "" if is_adjacent else "border-top:1px dotted gray;"
        if row in step["ran"]:
            style += DIFFERS if row in step["only"] else RAN
        mark = "▸" if row in step["ran"] else " "
        lines.append(
            f'<div style="{CODE};{style}">{number:3} {mark} {escape(text)}</div>'
        )
        previous = row
    if (more := len(step["shown"]) - len(lines)) > 0:
        lines.append(f'<div style="{CODE}">      ({more} more lines)</div>')
    return "".join(lines)


def _rows_near_edit(side: Story, step: Story) -> list[int]:
    """Return at most `MAX_ROWS`, around the first that was edited or differs."""
    shown: list[int] = step["shown"]
    edited = [row for row in shown if row in side["edited"]]
    focus = next(iter(edited + step["only"]), None)
    first = shown.index(focus) - MAX_ROWS // 4 if focus in shown else 0
    first = max(0, min(first, len(shown) - MAX_ROWS))
    return shown[first : first + MAX_ROWS]


def _picture(side: Story, step: Story, earlier: list[Story]) -> str:
    """Return the nodes, the messages since the latest call, and those of this step."""
    longest = max(map(len, side["places"]), default=0)
    left = min(max(MARGIN, HALF_CHAR_WIDTH * longest), WIDTH / 4)
    places = {
        name: (left + x * (WIDTH - 2 * left), MARGIN + y * (HEIGHT - 2 * MARGIN))
        for name, (x, y) in side["places"].items()
    }
    radius = 12 if len(places) <= 16 else 5
    calls = [index for index, one in enumerate([*earlier, step]) if one["is_call"]]
    earlier = earlier[max(calls, default=0) :]

    def line(source: str, target: str, style: str) -> str:
        if source == target or not {source, target} <= places.keys():
            return ""
        x1, y1 = places[source]
        x2, y2 = places[target]
        # On a circle it bends inward, so that it crosses no other node.
        pull = 0.0 if side["links"] else 0.5
        x = (x1 + x2) / 2 * (1 - pull) + pull * WIDTH / 2
        y = (y1 + y2) / 2 * (1 - pull) + pull * HEIGHT / 2
        share = 1 - (radius + 2) / max(hypot(x2 - x, y2 - y), radius + 3)
        end = f"{x + (x2 - x) * share:.1f} {y + (y2 - y) * share:.1f}"
        curve = f"M{x1:.1f} {y1:.1f}Q{x:.1f} {y:.1f} {end}"
        return f'<path d="{curve}" fill="none" {style}/>'

    parts = [line(a, b, 'stroke="#c5cad3"') for a, b in side["links"]]
    passed = {(one["sender"], one["node"]): None for one in earlier if one["sender"]}
    parts += [line(a, b, 'stroke="#9dc3ec" stroke-width="2"') for a, b in passed]
    arrow = 'stroke-width="2" marker-end="url(#head)"'
    parts.append(line(step["sender"], step["node"], f'stroke="#1b2230" {arrow}'))
    dashed = f'stroke="#1b2230" stroke-dasharray="4 3" {arrow}'
    parts += [line(step["node"], one, dashed) for one in step["targets"]]
    changed = {one["node"] for one in earlier if one["has_changed"]}
    for name, (x, y) in places.items():
        fill = "#bcd9f7" if name in changed else "#eceff3"
        fill = "#ffc94d" if name == step["node"] else fill
        dashes = 'fill-opacity=".3" stroke-dasharray="3 2"' * (name in step["dead"])
        place = f'cx="{x:.1f}" cy="{y:.1f}" r="{radius}"'
        parts.append(f'<circle {place} fill="{fill}" stroke="#8b94a3" {dashes}/>')
        if radius > 5 or name in (step["node"], step["sender"]):
            parts.append(f'<text x="{x:.1f}" y="{y + 3.5:.1f}">{escape(name)}</text>')
    head = (
        '<marker id="head" viewBox="0 0 6 6" refX="5" refY="3" markerWidth="4" '
        'markerHeight="4" orient="auto"><path d="M0 0L6 3L0 6z" fill="#1b2230"/>'
        "</marker>"
    )
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" '
        f'width="{WIDTH}" height="{HEIGHT}" font-family="sans-serif" font-size="10" '
        f'text-anchor="middle"><rect width="100%" height="100%" fill="#fff"/>{head}'
        f"{''.join(parts)}</svg>"
    )
