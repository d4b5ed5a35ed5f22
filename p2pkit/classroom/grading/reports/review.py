"""Write the page on which a teacher reads written answers and code beside the grades.

It has no scripts, and whatever a student wrote is escaped, Markdown included.
"""

from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports.feedback import page_html, summary
from p2pkit.classroom.grading.written import other_texts, written_answer, written_marks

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
        for mark in written_marks(source):
            yield f"<h3>{escape(mark.grade_id)}, {mark.points:g} points</h3>"
            yield f"<pre>{escape(written_answer(cells, mark.grade_id, source))}</pre>"
    yield "</div><div>"
    yield from (f"<pre>{escape(text)}</pre>" for text in other_texts(cells, source))
    yield "</div></section>"
