"""Find the questions that a teacher grades by hand, and a student's answers to them."""

from collections.abc import Iterable, Sequence
from itertools import pairwise, takewhile
from typing import Any

from p2pkit.classroom.lab_files.release import (
    MARKERS,
    Mark,
    mark_of,
    marked,
    released,
    split_scheme,
)
from p2pkit.classroom.lectures.hidden_cells import hide_answer


def question(source: Any, name: str) -> str:
    """Return the text above a manually graded cell of a lab; empty if there is none."""
    return split_scheme(_text_above(source, name))[0]


def mark_scheme(source: Any, name: str) -> str:
    """Return a question's model answer and the teacher's notes on it, as Markdown."""
    cell = next(cell for cell in source.cells if _name_of(cell) == name)
    lines = cell.source.split("\n")
    answer = "\n".join(
        "" if any(marker in line for marker in MARKERS) else line for line in lines
    )
    if cell.cell_type == "code":
        answer = f"```\n{answer.strip()}\n```"
    notes = split_scheme(_text_above(source, name))[1]
    return f"{answer}\n\n{notes}".strip()


def _text_above(source: Any, name: str) -> str:
    for above, cell in pairwise(source.cells):
        mark = mark_of(above)
        is_text = above.cell_type == "markdown" and not (mark and mark.solution)
        if is_text and _name_of(cell) == name:
            return str(above.source)
    return ""


def written_answer(cells: Sequence[Any], name: str, source: Any) -> str:
    """Return a student's text in a manually graded cell, and in new cells beside it."""
    places = [index for index, cell in enumerate(cells) if _name_of(cell) == name]
    if not places:
        return "(not found; see the other cells)"
    lab_texts = {text for text in _given_texts(source.cells) if text.strip()}

    def added(beside: Iterable[Any]) -> list[str]:
        run = takewhile(
            lambda cell: not mark_of(cell) and cell.source not in lab_texts, beside
        )
        return [cell.source for cell in run if cell.source.strip()]

    above = reversed(added(reversed(cells[: places[0]])))
    texts = [f"(in a new cell above)\n{text}" for text in above]
    texts += [cells[index].source for index in places]
    texts += [
        f"(in a new cell below)\n{text}" for text in added(cells[places[-1] + 1 :])
    ]
    return "\n\n".join(filter(str.strip, texts)).strip() or "(empty)"


def blank_answers(cells: Sequence[Any], source: Any) -> tuple[str, ...]:
    """Return the written answers that are untouched or empty, and not elsewhere."""
    names = {mark.grade_id for mark in written_marks(source)}
    if not names:
        return ()
    handout = released(source).cells
    known = {cell.source for cell in handout}
    prose = [cell for cell in cells if cell.cell_type != "code"]
    if {*other_texts(prose, source)} - known:
        return ()
    return tuple(
        name
        for name in sorted(names)
        if written_answer(cells, name, source)
        in ("(empty)", "YOUR ANSWER HERE", written_answer(handout, name, source))
    )


def other_texts(cells: Sequence[Any], source: Any) -> list[str]:
    """Return what a student wrote outside the manually graded cells of a lab."""
    written = {mark.grade_id for mark in written_marks(source)}
    lab_texts = {cell.source for cell in source.cells}
    given_unmarked = _given_texts(
        cell for cell in source.cells if mark_of(cell) is None
    )

    def is_students(cell: Any) -> bool:
        mark = mark_of(cell)
        if mark is None:
            return cell.source not in given_unmarked
        if mark.grade_id in written:
            return False
        # Some editors let a student type the answer into a locked question.
        is_edited = cell.cell_type != "code" and cell.source not in lab_texts
        return is_edited or not mark.is_fixed

    return [cell.source for cell in cells if cell.source.strip() and is_students(cell)]


def _given_texts(cells: Iterable[Any]) -> set[str]:
    """Return the texts of a source's cells, also as released with a hidden answer."""
    texts = set()
    for cell in map(dict, cells):
        texts.add(cell["source"])
        hide_answer(cell)
        texts.add(cell["source"])
    return texts


def written_marks(source: Any) -> list[Mark]:
    """Return the marks of the cells that are graded by hand."""
    return [mark for _, mark in marked(source) if mark.is_written]


def _name_of(cell: Any) -> str | None:
    mark = mark_of(cell)
    return mark.grade_id if mark else None
