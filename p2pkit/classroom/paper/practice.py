"""The problems of a test on paper, asked and checked in a notebook."""

from typing import Any

from p2pkit.classroom.paper.problem import Problem
from p2pkit.classroom.paper.topics import make_problem, require_topic
from p2pkit.classroom.widgets import output
from p2pkit.core.libraries import load
from p2pkit.view.text import escape


class Practice:
    """Ask a problem like those of a test on paper, check the answers, and explain.

    Make it the last expression of a cell.

    Parameters
    ----------
    topic : str
        ``packet``, ``kademlia``, ``chord``, ``fingers``, ``rumor`` or ``flooding``.
    seed : int
        The number of the first problem; a button leads to the next.

    Raises
    ------
    LabError
        If there is no such topic.

    Examples
    --------
    >>> Practice("kademlia")
    Practice: A lookup in Kademlia
    """

    def __init__(self, topic: str, seed: int = 1) -> None:
        self._topic = require_topic(topic)
        self._seed = int(seed)
        self._problem = self._make(self._seed)

    def __repr__(self) -> str:
        return f"Practice: {self._problem.title}"

    def _ipython_display_(self) -> None:
        output.display(repr(self), self._static_html, self._static_html, self._live)

    def _make(self, seed: int) -> Problem:
        return make_problem(self._topic, f"practice/{seed}")

    def _static_html(self) -> str:
        problem = self._problem
        questions = "".join(f"<p>{escape(part.question)}</p>" for part in problem.parts)
        answers = "".join(f"<p><b>{escape(x.solution)}</b></p>" for x in problem.parts)
        summary = "<summary>Work it out, then open the answer</summary>"
        folded = f"<details>{summary}{answers}{problem.reasoning_html()}</details>"
        html = _given_html(problem, self._seed) + questions + folded
        return output.with_border("practice", html)

    def _live(self, *_: object) -> Any:
        widgets = load("ipywidgets", "notebook")
        box = widgets.VBox()

        def show(problem: Problem, seed: int) -> None:
            fields = [widgets.Text(placeholder="your answer") for _ in problem.parts]
            below = output.html_widget().add_class("p2pkit-answer")

            def check(_: object) -> None:
                below.value = _verdict_html(problem, [field.value for field in fields])

            check_button = widgets.Button(description="Check", button_style="primary")
            check_button.on_click(check)
            next_button = widgets.Button(description="Next problem")
            next_button.on_click(lambda _: show(self._make(seed + 1), seed + 1))
            rows = [output.html_widget(_given_html(problem, seed))]
            for part, field in zip(problem.parts, fields, strict=True):
                rows += [output.html_widget(escape(part.question)), field]
            box.children = [*rows, widgets.HBox([check_button, next_button]), below]

        show(self._problem, self._seed)
        return output.with_focus(output.column("practice", [box]))


def _given_html(problem: Problem, seed: int) -> str:
    title = f"<p><b>{escape(problem.title)}</b> (problem {seed})</p>"
    return f'<div style="line-height:1.5">{title}{problem.given_html()}</div>'


def _verdict_html(problem: Problem, typed: list[str]) -> str:
    if not all(answer.strip() for answer in typed):
        return "<p>Answer each question first.</p>"
    verdicts = []
    for part, answer in zip(problem.parts, typed, strict=True):
        mark = "<b>right</b>"
        if not part.accepts(answer):
            mark = f"<b>wrong</b>: the answer is {escape(part.solution)}"
        verdicts.append(f"<p>Your answer, {escape(answer)}, is {mark}.</p>")
    explained = "".join(verdicts) + problem.reasoning_html()
    return f'<div style="line-height:1.5">{explained}</div>'
