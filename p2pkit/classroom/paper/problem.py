"""A problem: what its reader is given, what is asked, and the answers with reasons."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from p2pkit.classroom.pictures.diagrams import Diagram
from p2pkit.view.text import escape

MAX_SIDE_WIDTH = 300
"""Pixels of a picture that leaves room for the text beside it."""

ROW = "display:flex;gap:1.5em;align-items:center;justify-content:center"

_NODES = re.compile(r"\b(?:[A-Z]|[A-M]+)\b")
"""A letter, or several nodes without a separator; any other word is left out."""

_HOP_LABEL = re.compile(r"HOP *\d+ *[:=]")
_THOUSANDS = re.compile(r"(?<=\d)[,.'\s](?=\d{3}(?!\d))")


@dataclass(frozen=True)
class Part:
    """One question about a problem; its answer is a short list."""

    question: str
    answer: Sequence[object]
    is_ordered: bool = True

    @property
    def solution(self) -> str:
        """The answer as the key prints it."""
        items = ", ".join(map(str, self.answer))
        return items if self.is_ordered else f"{items} (in any order)"

    def accepts(self, typed: str) -> bool:
        """Return whether a typed answer is right, however its items are separated.

        Examples
        --------
        >>> part = Part("Which nodes, in order?", ["C", "A"])
        >>> part.accepts("c and a"), part.accepts("A, C")
        (True, False)
        """
        answered = self._items_in(typed.upper())
        wanted = [str(element) for element in self.answer]
        return (
            answered == wanted
            if self.is_ordered
            else sorted(answered) == sorted(wanted)
        )

    def _items_in(self, text: str) -> list[str]:
        """Return the letters, fingers or numbers in a text, as the answer has them."""
        example = str(self.answer[0])
        if example.isalpha():
            return list("".join(_NODES.findall(text)))
        if "+" in example:
            return re.findall(r"\d+(?:\+\d+)?", re.sub(r"\s*\+\s*", "+", text))
        if len(self.answer) == 1:
            result = text.rpartition("=")[2]
            return re.findall(r"\d+", _THOUSANDS.sub("", result))
        return re.findall(r"\d+", _HOP_LABEL.sub(" ", text))


@dataclass(frozen=True)
class OpenQuestion:
    """A question that the topic's lecture answers, and the printed rules do not."""

    question: str
    model_answer: Sequence[str]  # each statement earns a point


@dataclass(frozen=True)
class Problem:
    """A run of a protocol, told so that a reader can work out how it went."""

    title: str
    situation: str
    rules: Sequence[str]  # all that the answers depend on
    picture: Diagram
    parts: Sequence[Part]
    open_question: OpenQuestion
    reasoning: Sequence[str]
    table: Sequence[Sequence[str]] = ()  # its first row has the headings

    def given_html(self) -> str:
        """Return all that the reader is given, without the questions."""
        rules = "".join(f"<li>{escape(rule)}</li>" for rule in self.rules)
        text = f"<div><p>{escape(self.situation)}</p><ul>{rules}</ul></div>"
        picture = f'<div style="flex:none">{self.picture.html()}</div>'
        if self.table or self.picture.width > MAX_SIDE_WIDTH:
            return f'{text}<div style="{ROW}">{picture}{self._table_html()}</div>'
        return f'<div style="{ROW}">{text}{picture}</div>'

    def reasoning_html(self) -> str:
        """Return the steps that lead to the answers."""
        steps = "".join(f"<li>{escape(step)}</li>" for step in self.reasoning)
        return f"<ul>{steps}</ul>"

    def _table_html(self) -> str:
        if not self.table:
            return ""
        headings, *rows = self.table
        body = "".join(_row_html("td", row) for row in rows)
        return f"<table>{_row_html('th', headings)}{body}</table>"


def _row_html(tag: str, cells: Sequence[str]) -> str:
    return f"<tr>{''.join(f'<{tag}>{escape(cell)}</{tag}>' for cell in cells)}</tr>"
