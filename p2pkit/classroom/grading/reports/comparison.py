"""The similarity report: pairs of submissions that share code, side by side."""

import ast
from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Any

from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.notebooks import Submission, Unreadable
from p2pkit.classroom.grading.reports.feedback import page_html
from p2pkit.classroom.grading.running.restoring import restored
from p2pkit.classroom.grading.submissions.downloads import Remark
from p2pkit.classroom.lab_files.similarity import Pair, shared_lines, similar

MAX_SHOWN = 100
"""Maximum number of pairs shown side by side; the table lists all."""

STYLE = """
body { max-width: none; margin: 2em } p { max-width: 52em }
.pair { display: grid; grid-template-columns: 1fr 1fr; gap: 1em }
.pair > div { min-width: 0 } mark { display: block; background: #fde725 }
pre { font-size: 13px }
"""


def compare(
    submissions: Sequence[Submission], handout: Any, least: float, remarks: list[Remark]
) -> tuple[list[Pair], str]:
    """Return the similar pairs among the submissions of one lab, and their page.

    `handout` is the released notebook, whose code does not count. Partners are not
    compared with each other. Unreadable files are added to `remarks`.
    """
    slug = submissions[0].slug
    sources = dict[str, str]()
    teams = dict[str, set[str]]()
    for path in dict.fromkeys(submission.path for submission in submissions):
        authors = [submission for submission in submissions if submission.path == path]
        name = " + ".join(author.student for author in authors)
        teams[name] = {member for author in authors for member in author.team}
        try:
            notebook = notebooks.notebook(notebooks.content(path))
            sources[name] = _code(notebook, handout, slug)
        except Unreadable as error:
            remarks.append(Remark(path, f"not compared: {error}"))
    stub = _normalized(_code(handout, handout, slug))
    normal = {name: _normalized(text) for name, text in sources.items()}
    pairs = similar(normal, stub, least)
    pairs = [pair for pair in pairs if not teams[pair.one] & teams[pair.other]]
    body = _body(pairs, normal, stub, sources)
    return pairs, page_html(f"Similarity in {slug}", body, STYLE)


def _code(notebook: Any, handout: Any, slug: str) -> str:
    """Return the code that the grader would run, helper cells included."""
    cells = restored(notebook, handout, slug).code.cells
    return "\n\n".join(cell.source.strip("\n") for cell in cells) + "\n"


def _normalized(source: str) -> str:
    """Return code in one layout, so that reformatting hides nothing."""
    try:
        return ast.unparse(ast.parse(source))
    except SyntaxError, RecursionError, ValueError:
        return source


def _body(
    pairs: Sequence[Pair],
    normal: Mapping[str, str],
    stub: str,
    sources: Mapping[str, str],
) -> Iterator[str]:
    yield (
        f"<p>Submissions compared: {len(sources)}. Similar pairs: {len(pairs)}. The "
        "share is the part of the shorter submission's own code that both contain, "
        "ignoring names, comments, layout, the starter code and what most of the class "
        "wrote. A high share is a reason to read both, not proof of copying.</p>"
    )
    yield "<table><tr><th>student</th><th>student</th><th>share</th></tr>"
    for number, pair in enumerate(pairs):
        share = f"{pair.share:.0%}"
        share = f'<a href="#p{number}">{share}</a>' if number < MAX_SHOWN else share
        names = f"<td>{escape(pair.one)}</td><td>{escape(pair.other)}</td>"
        yield f"<tr>{names}<td>{share}</td></tr>"
    yield "</table>"
    for number, pair in enumerate(pairs[:MAX_SHOWN]):
        title = escape(f"{pair.one} and {pair.other}: {pair.share:.0%}")
        yield f'<h2 id="p{number}">{title}</h2><div class="pair">'
        for name, other in ((pair.one, pair.other), (pair.other, pair.one)):
            shared = shared_lines(normal[name], normal[other], stub)
            text = "".join(_excerpt(normal[name], shared))
            yield f"<div><h3>{escape(name)}</h3><pre>{text}</pre>"
            yield "<details><summary>All the code, as submitted</summary>"
            yield f"<pre>{escape(sources[name])}</pre></details></div>"
        yield "</div>"


def _excerpt(source: str, shared: set[int]) -> Iterator[str]:
    """Yield the shared lines, highlighted, with the lines next to them."""
    shown = {number + step for number in shared for step in (-1, 0, 1)}
    for number, line in enumerate(source.split("\n"), start=1):
        if number in shared:
            yield f"<mark>{escape(line)}</mark>"
        elif number in shown:
            yield f"{escape(line)}\n"
        elif number - 1 in shown:
            yield "...\n"
