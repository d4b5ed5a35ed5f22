"""Write the page on which a teacher reads written answers and code beside the grades.

It has no scripts, and whatever a student wrote is escaped, Markdown included.
"""

from collections.abc import Iterable, Iterator, Sequence
from html import escape
from itertools import pairwise, takewhile
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports.feedback import page_html, summary
from p2pkit.classroom.lab_files.release import (
    MARKERS,
    Mark,
    mark_of,
    marked,
    released,
    split_scheme,
)
from p2pkit.classroom.lectures.hidden_cells import hide_answer

STYLE = """
body { max-width: 90em } pre { background: #f3f3f3; padding: .5em; font-size: 14px }
section { display: grid; grid-template-columns: 2fr 3fr; gap: 2em }
"""


class Work(msgspec.Struct, frozen=True):
    """A student's entry in ``review/<lab>.json``, from which the form reads."""

    student: str
    attempt: str  # the id of the one that counts; empty if none does
    is_graded: bool  # whether its checks ran, so that points for an answer apply
    team: tuple[str, ...]
    summary: tuple[str, ...]
    attempts: tuple[str, ...]  # a sentence on each, which names its id first
    lapsed: tuple[str, ...]  # the keys of the overrides that are not applied
    blank: tuple[str, ...] = ()  # the written answers that earn 0 by themselves


def review_json(grades: Sequence[Grade]) -> bytes:
    """Return what the teacher's form needs to know of one lab's grades."""
    works = [
        Work(
            student=grade.result.student,
            attempt=grade.entry.attempt,
            is_graded=not grade.entry.record.result.refused,
            team=grade.entry.team,
            summary=tuple(summary(grade, checks=False)),
            attempts=grade.attempts,
            lapsed=tuple(lapse.row.key(*grade.entry.key) for lapse in grade.lapsed),
            blank=grade.result.blank,
        )
        for grade in grades
    ]
    return msgspec.json.encode(works)


def review_html(source: Any, works: Sequence[tuple[Grade, Path | None]]) -> str:
    """Return the page of one lab, given each student's grade and file."""
    slug = works[0][0].result.lab
    body = []
    if rows := [
        f"{grade.result.student},{slug},{name},{grade.entry.attempt},,"
        for grade, _ in works
        for name in grade.pending
    ]:
        text = "\n".join(["student,lab,check,attempt,points,comment", *rows])
        body += ["<p>Copy these rows to your overrides, and fill in the points.</p>"]
        body += [f"<pre>{escape(text)}</pre>"]
    for grade, path in works:
        body += _student_html(source, grade, path)
    return page_html(f"{slug}: review", body, STYLE)


def _student_html(source: Any, grade: Grade, path: Path | None) -> Iterator[str]:
    yield f"<h2>{escape(grade.result.student)}</h2><section><div>"
    yield from (f"<p>{escape(line)}</p>" for line in summary(grade, checks=False))
    try:
        cells = notebooks.notebook(notebooks.content(path)).cells if path else []
    except notebooks.Unreadable:
        cells = []  # the summary says why
    if cells:
        for mark in _written_marks(source):
            yield f"<h3>{escape(mark.grade_id)}, {mark.points:g} points</h3>"
            yield f"<pre>{escape(written_answer(cells, mark.grade_id, source))}</pre>"
    yield "</div><div>"
    yield from (f"<pre>{escape(text)}</pre>" for text in other_texts(cells, source))
    yield "</div></section>"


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
    names = {mark.grade_id for mark in _written_marks(source)}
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
    written = {mark.grade_id for mark in _written_marks(source)}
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


def _written_marks(source: Any) -> list[Mark]:
    return [mark for _, mark in marked(source) if mark.is_written]


def _name_of(cell: Any) -> str | None:
    mark = mark_of(cell)
    return mark.grade_id if mark else None
