"""Predict: a question whose answer stays hidden until the reader has guessed."""

import inspect
import math
from collections.abc import Mapping
from html import escape
from numbers import Real
from typing import Any

from p2pkit.classroom.widgets import output
from p2pkit.core.libraries import load

_REVEAL_JS = (
    "event.preventDefault();"
    "this.querySelector('output').textContent=this.elements.guess.value;"
    "this.querySelector('fieldset').disabled=true;this.lastChild.hidden=false"
)


class Predict:
    """Ask for a guess, then show it next to the measured result and an explanation.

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
    show : optional
        Evidence to reveal with the answer: matplotlib axes or a figure, a DataFrame, a
        still, a diagram, a text, or a list of these.

    Raises
    ------
    ValueError
        If the answer is not a finite number, or not exactly one choice is true.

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
    ) -> None:
        self.question = inspect.cleandoc(question)
        self.choices = list(answer) if isinstance(answer, Mapping) else []
        self.unit = unit
        self.result = _result(answer, unit)
        evidence = "" if show is None else output.as_html(show)
        self._explanation = evidence + output.markdown(inspect.cleandoc(explanation))

    def __repr__(self) -> str:
        return f"Predict: {self.question}"

    def _ipython_display_(self) -> None:
        output.display(repr(self), self.static_html, self.site_html, self.widget)

    def widget(self) -> Any:
        """Return the interactive ipywidgets version."""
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
        below = output.html_widget()

        def reveal(_: object = None) -> None:
            guess = field.value if self.choices else self._number(field.value)
            if guess is not None:
                field.disabled = button.disabled = True
                below.value = self._answer_html(escape(guess))
            elif self.choices:
                below.value = "<p>Pick one of the choices first.</p>"
            else:
                below.value = "<p>Enter a number first, such as 12 or 0.5.</p>"

        def catch_up(_: object) -> None:
            if button.disabled:  # the click arrived before the last keystrokes
                reveal()

        button.on_click(reveal)
        field.observe(catch_up, "value")
        return output.column(
            "predict", [output.html_widget(self._question_html()), *controls, below]
        )

    def static_html(self) -> str:
        """Return HTML without scripts, with the answer collapsed."""
        items = "".join(f"<li>{escape(one)}</li>" for one in self.choices)
        choices = f"<ul>{items}</ul>" if items else ""
        summary = "<summary>Make your guess, then open the answer</summary>"
        folded = f"<details>{summary}{self._answer_html(None)}</details>"
        return output.with_border("predict", self._question_html() + choices + folded)

    def site_html(self) -> str:
        """Return HTML for a page without a kernel, with a script that takes a guess."""
        fields = "".join(
            f'<label><input type="radio" name="guess" value="{escape(one)}" required> '
            f"{escape(one)}</label><br>"
            for one in self.choices
        ) or (
            '<label>Your guess: <input type="number" step="any" name="guess" required '
            f'style="border:1px solid #767676;width:8em"> {escape(self.unit)}</label> '
        )
        unit = "" if self.choices else escape(f" {self.unit}".rstrip())
        look = "border:1px solid #767676;padding:2px 12px;cursor:pointer"
        form = (
            f'<form onsubmit="{_REVEAL_JS}">'
            f'<fieldset style="border:0;padding:0">{fields}'
            f'<button style="{look}">Reveal</button></fieldset>'
            f"<div hidden>{self._answer_html(f'<output></output>{unit}')}</div></form>"
        )
        return output.with_border("predict", self._question_html() + form)

    def _question_html(self) -> str:
        return output.markdown(f"**Predict.** {self.question}")

    def _answer_html(self, guess: str | None) -> str:
        yours = "" if guess is None else f"Your guess: <b>{guess}</b><br>"
        return f"<p>{yours}Result: <b>{escape(self.result)}</b></p>{self._explanation}"

    def _number(self, typed: str) -> str | None:
        """Return a guess as typed, with its unit; None unless it is a number."""
        typed = typed.strip().removesuffix(self.unit).strip()
        try:
            # The guess is only shown, so a comma may group digits or mark decimals.
            is_number = math.isfinite(float(typed.replace(",", "")))
        except ValueError:
            return None
        return f"{typed} {self.unit}".strip() if is_number else None


def _result(answer: object, unit: str) -> str:
    if isinstance(answer, Mapping):
        true = [str(choice) for choice, holds in answer.items() if holds]
        if len(true) != 1:
            reason = (
                f"exactly one choice of a Predict must be true, but {len(true)} of "
                f"{list(answer)} are; make the conditions cover every outcome once"
            )
            raise ValueError(reason)
        return true[0]
    if isinstance(answer, bool) or not (
        isinstance(answer, Real) and math.isfinite(answer)
    ):
        reason = (
            f"the answer of a Predict is {answer!r}; pass a finite number, or choices "
            'such as {"Yes": True, "No": False}'
        )
        raise ValueError(reason)
    number = float(answer)
    digits = f"{number:,.0f}" if abs(number) >= 100 else f"{number:.3g}"
    return f"{digits} {unit}".strip()
