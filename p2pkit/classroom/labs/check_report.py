"""Rendering of a check's verdict for the student, as text and as HTML."""

import io
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape
from typing import Any

from p2pkit.classroom.labs.check import NOT_TESTED, Check, is_untested
from p2pkit.core import LabError
from p2pkit.core.libraries import load
from p2pkit.harness import Chart, Exchange, Finding, Overlay, Picture, Verdict
from p2pkit.harness.scenarios.findings import NO_ERROR
from p2pkit.observe.frames import MessageTransit
from p2pkit.runtime.notebooks import ipython_shell

MAX_MEASURED_CHARS = 60
"""Maximum length of a measured value that is shown for a passed finding."""

WIDTH = "44em"
"""Width of a verdict's picture: enough for its labels to be legible."""

NO_PICTURES = "P2PKIT_NO_PICTURES"
"""Environment variable that, if not empty, disables pictures in notebooks."""

MARKS = {"yes": "&#10003;", "part": "&#9681;", "no": "&#10007;", "open": "?"}
"""Symbols for passed, partly passed, failed and untested; distinct in grayscale too."""

OUTCOMES = {"yes": "met", "part": "partly met", "no": "not met", "open": NOT_TESTED}
"""The words before a requirement, which alone would read as a statement of fact."""

HINT_LABEL = "rule"
"""The word before a hint, which states what is tested and does not blame any code."""

COLORS = {"yes": "#1a8f5a", "part": "#b87900", "no": "#d9402a", "open": "#808080"}
"""Passed, partly passed, failed and untested; legible on light and dark backgrounds."""


@dataclass(frozen=True)
class CheckReport:
    """A check with its verdict and points, ready for display."""

    check: Check  # the check that was run
    verdict: Verdict  # its result
    points: float  # points earned
    note: str = ""  # errors of the student's cells, shown before the findings

    def __repr__(self) -> str:
        return "\n".join(line.replace("\n", "\n       ") for line in self.lines())

    def lines(self) -> Iterator[str]:
        """Yield the verdict as lines of text."""
        check = self.check
        verdict = self.verdict
        yield f"{check.id} {check.sentence}: {self.points:g} of {check.points:g} points"
        if self.note:
            yield f"  Note: {self.note}"
        if verdict.stopped:
            yield f"  not examined: {verdict.stopped}"
        yield from (f"  {line}" for line in verdict.own_lines.splitlines())
        for finding in _reported(verdict):
            yield f"  {_outcome(finding)}: {finding.claim}"
            yield from (f"       {name}: {text}" for name, text in _details(finding))
        if verdict.share < 1 and verdict.events:
            yield f"  seed {verdict.seed}, what happened:"
            yield from (f"    {line}" for line in verdict.events)

    def _repr_html_(self) -> str:
        note = self.note and f"<p><b>Note: {text_html(_with_period(self.note))}</b></p>"
        return note + verdict_html(self.check, self.verdict, self.points)


class UnquotedText(str):
    """A string that a notebook shows without quotes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


class NotReadyNotice:
    """A notebook display of the reason why a step cannot be run yet."""

    def __init__(self, error: LabError) -> None:
        self.error = error

    def __repr__(self) -> str:
        return f"Not yet: {_with_period(str(self.error))}"

    def _repr_html_(self) -> str:
        lines = getattr(self.error, "own_lines", "")
        below = _details_html("Your lines", lines.splitlines()) if lines else ""
        return f"<p>{escape(repr(self))}</p>{below}"


@dataclass(frozen=True)
class NotebookPicture:
    """A picture for display in a notebook, or a placeholder while it is empty."""

    picture: Picture

    def __repr__(self) -> str:
        if _is_blank(self.picture):
            return f"Nothing to show yet: {self.picture.title.partition(':')[0]}."
        return f"<{self.picture.title}>"

    def _repr_html_(self) -> str:
        if _is_blank(self.picture):
            return f"<p>{escape(repr(self))}</p>"
        return picture_html(self.picture)


def show(what: Any, metadata: dict[str, Any] | None = None) -> None:
    """Display an object in the notebook; does nothing outside IPython."""
    if ipython_shell() is not None:
        from IPython.display import display

        display(what, metadata=metadata)  # type: ignore[no-untyped-call]


def verdict_html(check: Check, verdict: Verdict, points: float) -> str:
    """Return a verdict as HTML without scripts or external resources."""
    mark = "yes" if points >= check.points else "part" if points else "no"
    parts = [
        # Without the classes, Jupyter typesets what stands between two dollar signs.
        '<div class="mathjax_ignore tex2jax_ignore" '
        f'style="border-left:4px solid {COLORS[mark]};padding:2px 12px;'
        f'margin:6px 0;background:{COLORS[mark]}14">',
        _mark_html(mark),
        f"<b>{escape(check.id)}</b> {text_html(check.sentence)} "
        f"<b>{points:g} of {check.points:g} points</b>",
    ]
    if verdict.stopped:
        parts.append(f"<p>Not examined: {text_html(_with_period(verdict.stopped))}</p>")
    if verdict.own_lines:
        parts.append(_details_html("Your lines", verdict.own_lines.splitlines()))
    parts += [_finding_html(finding) for finding in _reported(verdict)]
    if verdict.share < 1 and verdict.events:
        title = f"What happened (seed {verdict.seed})"
        parts.append(_details_html(title, list(verdict.events)))
    if verdict.share < 1 and verdict.events and verdict.can_replay:
        lines = text_html(". Add `code=True` to see which of your lines ran.")
        lines = lines if verdict.can_trace and check.kind != "sockets" else ""
        code = f'`from p2pkit import watch; watch(lab.replay("{check.id}"))`'
        parts.append(f"<p>To step through this case: {text_html(code)}{lines}</p>")
    parts += [picture_html(picture) for picture in verdict.pictures]
    return "\n".join([*parts, "</div>"])


def picture_html(picture: Picture) -> str:
    """Return a picture as an image that even an untrusted notebook shows.

    If `NO_PICTURES` is set, return only the title.
    """
    if os.environ.get(NO_PICTURES):
        return f"<p>{escape(picture.title)}</p>"
    # Imported lazily: student code runs in thousands of forked processes, which do not
    # need the drawing code.
    from p2pkit.view.render.svg import svg_image

    image = svg_image(svg_of(picture), picture.title)
    return image.replace("<img ", f'<img style="max-width:{WIDTH};width:100%" ', 1)


def _reported(verdict: Verdict) -> list[Finding]:
    """Return the findings to show: beside a failure, only successes that earn points.

    The others build on what has failed, and may hold only because nothing was tested.
    """
    if verdict.passed:
        return list(verdict.findings)
    return [x for x in verdict.findings if x.weight or not x.holds]


def _is_blank(picture: Picture) -> bool:
    """Return whether a picture has only nodes, as for a run that never started."""
    return isinstance(picture, Overlay) and not picture.links and not picture.way


def _with_period(text: str) -> str:
    """Return the text with a final period, unless it ends in punctuation or a list."""
    return text if text.endswith((".", "?", "!")) or "\n" in text else f"{text}."


def text_html(text: str) -> str:
    """Return text as escaped HTML, with its lines, and backticked spans as code."""
    return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(text)).replace("\n", "<br>")


def _mark_html(mark: str) -> str:
    return f'<b style="color:{COLORS[mark]}">{MARKS[mark]}</b>'


def _finding_html(finding: Finding) -> str:
    sign = _mark_html(_mark(finding))
    details = "".join(
        f"<br><small>{name}: {text_html(text)}</small>"
        for name, text in _details(finding)
    )
    text = finding.claim if finding.holds else f"{_outcome(finding)}: {finding.claim}"
    return f'<p style="margin:4px 0">{sign} {text_html(text)}{details}</p>'


def _outcome(finding: Finding) -> str:
    return OUTCOMES[_mark(finding)]


def _mark(finding: Finding) -> str:
    if is_untested(finding):
        return "open"
    return "yes" if finding.holds else "part" if finding.share > 0 else "no"


def _details(finding: Finding) -> Iterator[tuple[str, str]]:
    """Yield what was observed first, and the rule last."""
    if is_untested(finding):
        yield "reason", finding.measured
        return
    if finding.measured and not (
        finding.holds and len(finding.measured) > MAX_MEASURED_CHARS
    ):
        yield "measured", finding.measured
    if finding.expected and not finding.holds:
        yield "expected", finding.expected
    if finding.hint and not finding.holds:
        is_traceback = finding.expected == NO_ERROR
        yield "your lines" if is_traceback else HINT_LABEL, finding.hint


def _details_html(title: str, lines: list[str]) -> str:
    text = escape("\n".join(lines))
    return f"<details open><summary>{title}</summary><pre>{text}</pre></details>"


# Pictures of verdicts, as self-contained SVG that is legible in grayscale.
#
# The drawing libraries are imported with the first picture: checking does not need
# them, and starts in half the time without.

MAX_MARKERS = 30
"""Maximum number of points of a curve that is drawn with markers."""

LINK_COLOR = "#444444"
"""Link color: the default gray suits large overlays and is too faint here."""

FIGURE_SETTINGS = {"svg.hashsalt": "p2pkit", "svg.fonttype": "none"}
"""Matplotlib settings for reproducible SVG files that keep text as text."""


def svg_of(picture: Picture) -> str:
    """Return a picture as SVG."""
    match picture:
        case Overlay():
            return _overlay(picture)
        case Chart():
            return _chart(picture)
        case Exchange():
            return _exchange(picture)


def _overlay(overlay: Overlay) -> str:
    from p2pkit.view.model.picture import picture as compose
    from p2pkit.view.render.svg import write_svg

    graph = load("networkx").DiGraph()
    for number, (name, group) in enumerate(overlay.nodes.items()):
        graph.add_node(name, id=number, role=group, state="alive", address="")
    graph.add_edges_from(overlay.links, kind="link")
    groups = sorted(set(overlay.nodes.values()))
    shades = {name: groups.index(group) for name, group in overlay.nodes.items()}
    drawn = compose(graph, None, "circle", shades)
    fills = {overlay.nodes[dot.name]: dot.fill for dot in drawn.dots}
    # Shapes and shades identify the groups; the ramp's numbers would mean nothing,
    # and all links get one color.
    legend = tuple(
        entry._replace(color=fills.get(entry.text, entry.color))
        for entry in drawn.legend
        if entry.mark not in ("ramp", "edge")
    )
    strands = tuple(strand._replace(color=LINK_COLOR) for strand in drawn.edge_groups)
    drawn = drawn._replace(caption=overlay.title, legend=legend, edge_groups=strands)
    return write_svg(drawn)


def _chart(chart: Chart) -> str:
    from p2pkit.view import figures

    pyplot = load("matplotlib.pyplot", "view")
    with pyplot.rc_context(FIGURE_SETTINGS):
        ax: Any = figures.axes(6.0, 2.8)
        looks = zip(chart.curves, figures.LINES, strict=False)
        for curve, (color, mark, dashes) in looks:
            xs, ys = zip(*curve.points, strict=True)
            marker = mark if len(xs) <= MAX_MARKERS else ""
            ax.plot(xs, ys, dashes, color=color, marker=marker, label=curve.name)
        ax.legend(frameon=False, fontsize=8)
        figures.say(ax, chart.title, chart.x, chart.y)
        file = io.StringIO()
        figure = ax.figure
        figure.savefig(file, format="svg", bbox_inches="tight", metadata={"Date": None})
        pyplot.close(figure)
    return file.getvalue()


def _exchange(exchange: Exchange) -> str:
    from p2pkit.view.render.lamport import space_time

    flights = [
        MessageTransit(sent_s, heard_s if heard_s >= 0 else None, a, b, label, b"")
        for sent_s, heard_s, a, b, label in exchange.arrows
    ]
    return space_time(flights).svg()
