"""Write the page on which a teacher reads written answers and code beside the grades.

It has no scripts, and whatever a student wrote is escaped, Markdown included.
"""

from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path
from typing import Any

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.feedback import page_html, summary
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.lab_files.release import mark_of, marked

STYLE = """
body { max-width: 90em } pre { background: #f3f3f3; padding: .5em; font-size: 14px }
section { display: grid; grid-template-columns: 2fr 3fr; gap: 2em }
"""


def review_html(source: Any, works: Sequence[tuple[Grade, Path | None]]) -> str:
    """Return the page of one lab, given each student's grade and file."""
    slug = works[0][0].result.lab
    body = []
    if rows := [
        f"{one.result.student},{slug},{name},{one.entry.attempt},,"
        for one, _ in works for name in one.pending
    ]:  # fmt: skip
        text = "\n".join(["student,lab,check,attempt,points,comment", *rows])
        body += ["<p>Copy these rows to your overrides, and fill in the points.</p>"]
        body += [f"<pre>{escape(text)}</pre>"]
    for grade, path in works:
        body += _student_html(source, grade, path)
    return page_html(f"{slug}: review", body, STYLE)


def _student_html(source: Any, grade: Grade, path: Path | None) -> Iterator[str]:
    yield f"<h2>{escape(grade.result.student)}</h2><section><div>"
    yield from (f"<p>{escape(one)}</p>" for one in summary(grade, checks=False))
    try:
        cells = notebooks.notebook(notebooks.content(path)).cells if path else []
    except notebooks.Unreadable:
        cells = []  # the summary says why
    given = {one.source for one in source.cells if mark_of(one) is None}
    rest = [(it, mark_of(it)) for it in cells if it.source not in given or mark_of(it)]
    for _, mark in marked(source) if cells else ():
        if mark.is_written:
            own = [one for one in rest if one[1] and one[1].grade_id == mark.grade_id]
            rest = [one for one in rest if one not in own]
            text = "\n\n".join(cell.source for cell, _ in own).strip()
            text = text or ("(empty)" if own else "(not found; see the other cells)")
            yield f"<h3>{escape(mark.grade_id)}, {mark.points:g} points</h3>"
            yield f"<pre>{escape(text)}</pre>"
    yield "</div><div>"
    texts = {one.source for one in source.cells}
    for cell, theirs in rest:
        # Some editors let a student type the answer into a locked question.
        is_edited = cell.cell_type != "code" and cell.source not in texts
        if cell.source.strip() and (is_edited or not (theirs and theirs.is_fixed)):
            yield f"<pre>{escape(cell.source)}</pre>"
    yield "</div></section>"
