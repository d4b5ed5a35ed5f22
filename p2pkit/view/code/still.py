"""A code view as static HTML: the answer, the first step, and the outcomes."""

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from p2pkit.observe.frames import HUES, Legend, NodeFrame, NodeLook, Scene
from p2pkit.view.code.pictures import merged_looks
from p2pkit.view.code.story import Story
from p2pkit.view.render.stills import still
from p2pkit.view.render.svg import svg_image
from p2pkit.view.text import escape

MAX_LISTED_STEPS = 40
MAX_ROWS = 12

# Translucent, so that they suit light and dark pages; as in ``static/style.css``.
RAN = "background:rgba(61,155,224,.18)"
DIFFERS = "background:rgba(230,159,0,.35)"
SIGNS = {"-": "background:rgba(213,94,0,.2)", "+": "background:rgba(0,158,115,.22)"}
CODE = "margin:0;font:11.5px/1.35 monospace;white-space:pre-wrap;overflow-wrap:normal"
CELL = "text-align:left;vertical-align:top;padding:2px 8px;white-space:normal"


class CodeStill:
    """A story as text and small pictures, which need no script."""

    def __init__(self, story: Story) -> None:
        self._story = story

    def _repr_html_(self) -> str:
        story = self._story
        answer = story["answer"]
        title = answer["headline"] if answer else story["title"]
        parts = [f'<p style="font-size:16px"><b>{escape(title)}</b></p>']
        parts += [
            f'<div style="{CODE};{SIGNS[sign]}">{sign} {escape(text)}</div>'
            for sign, text in story["edit"]
        ]
        parts += [f"<p>{escape(note)}</p>" for note in [story["note"]] if note]
        lines = self._lines()
        if answer:
            parts.append(_columns(map(_panel, story["sides"], answer["panels"])))
            lines = f"<details><summary>The lines that ran</summary>{lines}</details>"
        parts.append(f'<div style="{CODE}">{escape(story["scenario"])}</div>{lines}')
        return f'<div class="p2pkit-code" style="font-size:13px">{"".join(parts)}</div>'

    def _lines(self) -> str:
        story = self._story
        number, index = story["opens"]
        chapter = story["chapters"][number]
        step = "<p>No node has taken a step yet.</p>"
        if chapter["steps"]:
            numbers = range(len(story["sides"]))
            step = _columns(self._side(side, chapter, index) for side in numbers)
        return step + self._outcomes() + self._later_steps(chapter, index)

    def _side(self, number: int, chapter: Story, index: int) -> str:
        side = self._story["sides"][number]
        title = f"<b>{escape(side['title'])}</b>" if side["title"] else ""
        if (step := chapter["steps"][index][number]) is None:
            return f"{title}<p>This run has no such step.</p>"
        effects = "".join(
            f'<div style="{DIFFERS * differs}">{escape(text)}</div>'
            for _, text, differs in step["effects"]
        )
        text = f"{title} <b>{escape(step['text'])}</b>{effects}{_source(side, step)}"
        if self._story["answer"]:
            return text
        looks = merged_looks(pair[number] for pair in chapter["steps"][: index + 1])
        return _columns([_state_image(side, step | looks), text])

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
        items = "".join(f"<li>{escape(_sentence(step))}</li>" for [step] in steps)
        summary = "The next steps (run this cell to see their lines)"
        return f"<details><summary>{summary}</summary><ol>{items}</ol></details>"

    def __repr__(self) -> str:
        story = self._story
        number, index = story["opens"]
        steps = story["chapters"][number]["steps"]
        lines = [story["title"], *(f"{sign} {text}" for sign, text in story["edit"])]
        if (answer := story["answer"]) and answer["headline"] != story["title"]:
            lines.insert(1, answer["headline"])
        lines += [story["note"], story["scenario"].rstrip()]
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


def _columns(contents: Iterable[str]) -> str:
    cell = "flex:1 1 300px;min-width:0;overflow-x:auto"
    columns = "".join(f'<div style="{cell}">{content}</div>' for content in contents)
    style = "display:flex;flex-wrap:wrap;gap:4px 16px;margin:8px 0"
    return f'<div style="{style}">{columns}</div>'


def _panel(side: Story, panel: Story) -> str:
    """Return one side of the answer: its cost, its picture and its sentence."""
    if "route" in panel:
        image = _image(panel["route"], panel["sentence"])
    else:
        image = _state_image(side, panel["state"])
    bar = "".join(
        f'<div style="height:10px;width:{share:.1%};background:{color}"></div>'
        for _, color, share in panel["bar"]
    )
    legend = " ".join(
        f'<span style="color:{color}">■</span>&nbsp;{escape(label)}'
        for label, color, _ in panel["bar"]
    )
    return (
        f"<b>{escape(side['title'])}</b>: {panel['cost']}"
        f'<div style="display:flex">{bar}</div>{image}<div>{legend}</div>'
        f"<p>{escape(panel['sentence'])}</p>"
    )


def _image(svg: str, text: str) -> str:
    return svg_image(svg, text).replace("<img", '<img style="max-width:100%"', 1)


def _state_image(side: Story, step: Story) -> str:
    """Return the still of the nodes after a step, with the step's messages."""
    scene = Scene()
    scene.legend = replace(step["legend"] or Legend(hues=HUES), chart=None)
    for name in side["places"]:
        state: Any = "dead" if name in step["dead"] else "alive"
        scene.nodes[name] = NodeFrame(name, 0, ("", 0), state)
        scene.looks[name] = step["looks"].get(name, NodeLook(0.0))
    scene.edges = {(source, target, "link"): None for source, target in side["links"]}
    if (node := step["node"]) in scene.looks:
        look = scene.looks[node]
        trails = [((node, target), "", "red", True) for target in step["targets"]]
        if step["sender"]:
            trails.append(((step["sender"], node), "", "red", False))
        scene.looks[node] = replace(look, trails=(*look.trails, *trails))
    return _image(still(scene, layout=side["places"]).svg(), "The nodes' state")
