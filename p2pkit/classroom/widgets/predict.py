"""Predict hides an answer until the reader has guessed; guesses are marked."""

import inspect
import math
import re
from collections.abc import Callable, Mapping, Sequence
from html import escape
from numbers import Real
from typing import Any

from p2pkit.classroom.widgets import output
from p2pkit.core.libraries import load

_MARKS = ("right", "close", "wrong")
_CLOSE_TOLERANCES = 3
"""A number is close within this many times the tolerance."""
_UNIT_FACTOR = 7
"""Two units differ by more than this factor; bits and bytes are the closest."""

_REVEAL_JS = (
    "event.preventDefault();const g=this.elements.guess.value,d=this.dataset,"
    "[shown,mark]=this.querySelectorAll('output'),off=Math.abs(g-d.answer);"
    "shown.textContent=g;mark.textContent=d.mark="
    "g===d.answer||off<=d.right?'right':off<=d.close?'close':'wrong';"
    "this.querySelector('fieldset').disabled=true;this.lastChild.hidden=false;"
    "for(const n of document.querySelectorAll('.p2pkit-score output'))"
    "n.textContent=document.querySelectorAll(`[data-mark=${n.name}]`).length"
)

_score_updates: list[Callable[[], None]] = []


class Predict:
    """Ask for a guess, then mark it and show the measured result and an explanation.

    Make it the last expression of a cell, and collapse that cell's source.

    Parameters
    ----------
    question : str
        What to predict, in Markdown.
    answer : float or mapping of str to bool
        The measured number; or the choices, each with whether it is what happened.
    explanation : str
        Why, in Markdown. Common indentation is removed.
    unit : str
        The unit of a number, such as ``"ms"`` or ``"%"``.
    tolerance : float, optional
        A guess is right within this distance of a number, and close within three times
        that. By default a tenth of the number.
    show : optional
        Evidence to reveal with the answer: matplotlib axes or a figure, a DataFrame, a
        still, a diagram, a text, or a list of these.

    Raises
    ------
    ValueError
        If the answer is not a finite number, not exactly one choice is true, or the
        tolerance is negative.

    Examples
    --------
    >>> Predict("How many ids have 5 bits?", 2**5, "Each bit doubles them.", unit="ids")
    Predict: How many ids have 5 bits?
    """

    def __init__(
        self,
        question: str,
        answer: float | Mapping[str, Any],
        explanation: str,
        *,
        unit: str = "",
        show: Any = None,
        tolerance: float | None = None,
    ) -> None:
        self.question = inspect.cleandoc(question)
        self.choices = list(answer) if isinstance(answer, Mapping) else []
        self.unit = unit
        self.result = _result(answer, unit)
        self._answer: Any = self.result if isinstance(answer, Mapping) else answer
        if tolerance is None:
            tolerance = 0 if self.choices else abs(float(self._answer)) / 10
        self._limits = _limits(self._answer, tolerance)
        self._evidence = "" if show is None else output.as_html(show)
        self._explanation = output.markdown(inspect.cleandoc(explanation))

    def __repr__(self) -> str:
        return f"Predict: {self.question}"

    def _ipython_display_(self) -> None:
        output.display(
            repr(self),
            self.static_html,
            self.site_html,
            lambda saved, keep: output.with_focus(self._widget(saved, keep)),
        )
        _update_scores()  # this question may replace one that was answered

    def widget(self) -> Any:
        """Return the interactive ipywidgets version."""
        return self._widget(None, lambda *_: None)

    def _widget(self, saved: Any, keep: output.Keep) -> Any:
        widgets = load("ipywidgets", "notebook")
        button = widgets.Button(description="Reveal", button_style="primary")
        if self.choices:
            field = widgets.RadioButtons(
                options=self.choices, value=None, layout={"width": "auto"}
            )
            controls = [field, button]
        else:
            field = widgets.Text(placeholder="your guess", layout={"width": "10em"})
            field.on_msg(lambda *_: button.click())  # its only message is Enter
            controls = [widgets.HBox([field, widgets.Label(self.unit), button])]
        below = output.html_widget().add_class("p2pkit-answer")
        is_outdated = saved and saved.get("result", self.result) != self.result

        def reveal(_: object = None) -> None:
            guess = field.value if self.choices else self._number(field.value)
            if guess is not None:
                field.disabled = button.disabled = True
                mark = _mark(guess, self._answer, self._limits)
                typed = field.value.strip().removesuffix(self.unit).strip()
                shown = guess if self.choices else f"{typed} {self.unit}".strip()
                state = {"guess": field.value, "mark": mark, "result": self.result}
                below.value = self._answer_html(escape(str(shown)), mark)
                if is_outdated and saved["guess"] == field.value:
                    state = saved
                    below.value = self._outdated_html(escape(str(shown)), saved)
                still = self._question_html() + below.value
                keep(state, output.with_border("predict", still))
                _update_scores()
            elif self.choices:
                below.value = "<p>Pick one of the choices first.</p>"
            else:
                below.value = "<p>Enter a number first, such as 12 or 0.5.</p>"

        def catch_up(_: object) -> None:
            if button.disabled:  # the click arrived before the last keystrokes
                reveal()

        button.on_click(reveal)
        field.observe(catch_up, "value")
        if saved and (not self.choices or saved["guess"] in self.choices):
            field.value = saved["guess"]
            reveal()
        elif saved:  # the choices have changed, so the old mark must not count
            keep(None, self.static_html())
        return output.column(
            "predict", [output.html_widget(self._question_html()), *controls, below]
        )

    def static_html(self) -> str:
        """Return HTML without scripts, with the answer collapsed."""
        items = "".join(f"<li>{escape(choice)}</li>" for choice in self.choices)
        choices = f"<ul>{items}</ul>" if items else ""
        summary = "<summary>Make your guess, then open the answer</summary>"
        folded = f"<details>{summary}{self._answer_html(None)}</details>"
        return output.with_border("predict", self._question_html() + choices + folded)

    def site_html(self) -> str:
        """Return HTML for a page without a kernel, with a script that takes a guess."""
        fields = "".join(
            f'<label><input type="radio" name="guess" value="{escape(choice)}" '
            "required> "
            f"{escape(choice)}</label><br>"
            for choice in self.choices
        ) or (
            '<label>Your guess: <input type="number" step="any" name="guess" required '
            f'style="border:1px solid #767676;width:8em"> {escape(self.unit)}</label> '
        )
        unit = "" if self.choices else escape(f" {self.unit}".rstrip())
        look = "border:1px solid #767676;padding:2px 12px;cursor:pointer"
        answer = self._answer_html(f"<output></output>{unit}", "<output></output>")
        form = (
            f'<form onsubmit="{_REVEAL_JS}" data-answer="{escape(str(self._answer))}" '
            f'data-right="{self._limits[0]}" data-close="{self._limits[1]}">'
            f'<fieldset style="border:0;padding:0">{fields}'
            f'<button style="{look}">Reveal</button></fieldset>'
            f"<div hidden>{answer}</div></form>"
        )
        return output.with_border("predict", self._question_html() + form)

    def _question_html(self) -> str:
        return output.markdown(f"**Predict.** {self.question}")

    def _answer_html(self, guess: str | None, mark: str = "") -> str:
        result = f"Result: <b>{escape(self.result)}</b>"
        if guess is not None:
            result = f"Your guess: <b>{guess}</b><br>{result}<br>That is <b>{mark}</b>."
        return f"<p>{result}</p>{self._evidence}{self._explanation}"

    def _outdated_html(self, guess: str, saved: Mapping[str, str]) -> str:
        """Return the verdict on a guess that was marked against another result."""
        verdict = (
            f"<p>Your guess: <b>{guess}</b><br>"
            f"Result when you guessed: <b>{escape(saved['result'])}</b><br>"
            f"That was <b>{escape(saved['mark'])}</b>.</p>"
            f"<p>The cells above now give: <b>{escape(self.result)}</b></p>"
        )
        # The explanation of one choice would contradict the evidence for another.
        return verdict + self._evidence + ("" if self.choices else self._explanation)

    def _number(self, typed: str) -> float | None:
        """Return a guess's value, or None. A comma groups digits or marks decimals."""
        typed = typed.strip().removesuffix(self.unit).strip()
        is_grouped = re.fullmatch(r"-?[1-9]\d{0,2}(,\d{3})+(\.\d*)?", typed)
        try:
            number = float(typed.replace(",", "" if is_grouped else "."))
        except ValueError:
            return None
        return number if math.isfinite(number) else None


class Score:
    """Show how many guesses were right in the `Predict` cells that have run."""

    def _ipython_display_(self) -> None:
        output.display("Score", self._html, self._html, self._live)

    def _html(self, marks: Sequence[str] = ()) -> str:
        counts = [f'<output name="{m}">{marks.count(m)}</output> {m}' for m in _MARKS]
        text = f"<p><b>Your guesses:</b> {', '.join(counts)}.</p>"
        return output.with_border("score", text)

    def _live(self, _: None, keep: output.Keep) -> Any:
        def update() -> None:
            texts = {text for _, some in output.latest_texts.values() for text in some}
            states = map(output.reader_work().get, texts)
            marks = [state["mark"] for state in states if isinstance(state, dict)]
            widget.value = self._html(marks)
            keep(None, widget.value)

        def start_over(_: object) -> None:
            for text in list(output.reader_work()):
                output.store(text, None)
            _update_scores()
            widget.value += "<p>Guesses and sliders are reset. Run the cells again.</p>"

        widgets = load("ipywidgets", "notebook")
        widget = output.html_widget()
        button = widgets.Button(description="Start over")
        button.on_click(start_over)
        _score_updates.append(update)
        update()
        return widgets.VBox([widget, button])


def _update_scores() -> None:
    for update in _score_updates:
        update()


def check_answer(answer: Any, expected: Any, *, tolerance: float = 0) -> None:
    """Print whether an exercise's `answer` is right, close or wrong; ``...`` is none.

    Numbers are marked as in `Predict`; other values must be equal, though text may
    differ in case and in the spaces around it. An answer of another type, or one so far
    off that it may be in another unit, gets a hint.
    """
    print(_verdict(answer, expected, tolerance))  # noqa: T201


def _verdict(answer: Any, expected: Any, tolerance: float) -> str:
    if answer is ...:
        return "No answer yet: replace the three dots in the cell above, and run it."
    other_type = f"The answer should be {_kind(expected)}, not {_kind(answer)}."
    if _is_number(expected) and not _is_number(answer):
        return other_type
    actual, wanted = (
        value.strip().casefold() if isinstance(value, str) else value
        for value in (answer, expected)
    )
    mark = _mark(actual, wanted, _limits(expected, tolerance))
    shown = f"{answer:.10g}" if isinstance(answer, float) else answer
    if mark != "right" and _kind(answer) != _kind(expected):
        return other_type
    if mark != "right" and _is_number(expected) and answer and expected:
        ratio = abs(answer / expected)
        if ratio > _UNIT_FACTOR or ratio < 1 / _UNIT_FACTOR:
            size = "large" if ratio > 1 else "small"
            hint = "If your method is right, check the unit."
            return f"Your answer, {shown}, is wrong: far too {size}. {hint}"
    return f"Your answer, {shown}, is {mark}."


def _kind(value: object, number: str = "one number") -> str:
    """Return a value's type in words, such as "a set of bytes"."""
    if _is_number(value):
        return number
    if isinstance(value, str):
        return "text"
    if isinstance(value, bytes):
        return 'bytes (b"...")'
    if value is None:
        return "None"
    name = type(value).__name__
    kind = f"an {name}" if name[0] in "aeiouAEIOU" else f"a {name}"
    if not isinstance(value, tuple | list | set):
        return kind
    items = [_kind(item, "numbers") for item in value]
    if isinstance(value, set):
        items.sort()
    contents = " and ".join(dict.fromkeys(items))
    return f"{kind} of {contents}" if items else f"an empty {name}"


def _limits(expected: Any, tolerance: float) -> tuple[float, float]:
    """Return the largest errors that are right and close, allowing for rounding."""
    if not tolerance >= 0:
        reason = f"the tolerance is {tolerance!r}; pass 0 or a positive number"
        raise ValueError(reason)
    rounding = 1e-9 * abs(float(expected)) if _is_number(expected) else 0
    return tolerance + rounding, _CLOSE_TOLERANCES * tolerance + rounding


def _mark(answer: Any, expected: Any, limits: tuple[float, float]) -> str:
    if not _is_number(expected):
        is_equal = answer == expected  # an array compares its elements
        return "right" if getattr(is_equal, "ndim", 0) == 0 and is_equal else "wrong"
    error = abs(float(answer) - float(expected))
    return "right" if error <= limits[0] else "close" if error <= limits[1] else "wrong"


def _is_number(value: object) -> bool:
    return isinstance(value, Real) and not isinstance(value, bool)


def _result(answer: Any, unit: str) -> str:
    if isinstance(answer, Mapping):
        true = [str(choice) for choice, holds in answer.items() if holds]
        if len(true) != 1:
            reason = (
                f"exactly one choice of a Predict must be true, but {len(true)} of "
                f"{list(answer)} are; make the conditions cover every outcome once"
            )
            raise ValueError(reason)
        return true[0]
    if not (_is_number(answer) and math.isfinite(answer)):
        reason = (
            f"the answer of a Predict is {answer!r}; pass a finite number, or choices "
            'such as {"Yes": True, "No": False}'
        )
        raise ValueError(reason)
    number = float(answer)
    digits = f"{number:,.0f}" if abs(number) >= 100 else f"{number:.3g}"
    return f"{digits} {unit}".strip()
