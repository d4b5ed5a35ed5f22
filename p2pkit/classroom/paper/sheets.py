"""A test on paper: each student's sheet and the teacher's key, as printable HTML."""

import hmac
import re
from collections.abc import Iterable, Iterator, Sequence
from hashlib import sha256
from string import ascii_lowercase
from typing import NamedTuple

from p2pkit.classroom.paper.problem import Problem
from p2pkit.classroom.paper.topics import TOPICS, make_problem
from p2pkit.view.text import escape

PROBLEMS_PER_PAGE = 2
"""Any two fit on A4 and on Letter, so that every page can bear its student's name."""

CODE_DIGITS = 6

PART_POINTS = 2

KEY_ENTRY = re.compile(rb"code \w+</span></header>.*?</article>", re.DOTALL)
"""A sheet's code and answers in a key, without the student's name."""

STYLE = """
@page { margin: 12mm 15mm }
body { font: 10pt/1.25 Helvetica, Arial, sans-serif; color: #000; background: #fff;
       max-width: 180mm; margin: 0 auto }
header { display: flex; justify-content: space-between; gap: 2em;
         border-bottom: 2px solid; padding-bottom: 2px; overflow-wrap: anywhere }
header span { flex: none; max-width: 50% }
h2 { font-size: 11pt; margin: 10px 0 2px }
p, ul { margin: 3px 0 }
ul { padding-left: 1.4em }
img { display: block }
table { border-collapse: collapse; font-size: 9pt; line-height: 1.05 }
th, td { border: 1px solid #777; padding: 1px 6px; text-align: left;
         white-space: nowrap; word-spacing: 3px }
section, .key article { break-inside: avoid }
.page + .page { break-before: page }
.page section + section { margin-top: 7mm }
.part { display: flex; gap: 1em; align-items: end; min-height: 7mm; margin: 3px 0 0 }
.part::after { content: ""; flex: 1 1 0; min-width: 50mm; border-bottom: 1px solid }
.key { font-size: 9pt }
.key article { margin-top: 6mm }
.key h2 { font-size: 9.5pt; margin-top: 6px }
@media screen { .page { margin: 12mm 0 } }
@media print { .advice { display: none } }
"""


class Sheet(NamedTuple):
    """One student's problems."""

    student: str  # the id
    name: str  # may be empty
    problems: Sequence[Problem]

    @property
    def code(self) -> str:
        """A digest of the problem statements, to match a sheet with its key."""
        statements = "".join(problem.given_html() for problem in self.problems)
        return sha256(statements.encode()).hexdigest()[:CODE_DIGITS]


def make_sheet(
    test: str, student: str, name: str, topics: Iterable[str], secret: str
) -> Sheet:
    """Return a student's sheet, which depends on no other student or topic."""
    text = f"paper/{test}/{student}".casefold()
    seed = hmac.new(secret.encode(), text.encode(), sha256).hexdigest()
    return Sheet(student, name, [make_problem(topic, seed) for topic in topics])


def sheets_html(test: str, sheets: Iterable[Sheet]) -> str:
    """Return the document with all sheets, and without any answer."""
    advice = '<p class="advice">Print this on one side of the paper.</p>'
    pages = "\n".join(page for sheet in sheets for page in _pages(test, sheet))
    return _document(test, advice + pages)


def _pages(test: str, sheet: Sheet) -> Iterator[str]:
    sections = [_asked(*numbered) for numbered in enumerate(sheet.problems, 1)]
    starts = range(0, len(sections), PROBLEMS_PER_PAGE)
    for number, start in enumerate(starts, 1):
        header = _header(sheet, f"{test}, page {number} of {len(starts)}")
        body = "".join(sections[start : start + PROBLEMS_PER_PAGE])
        yield f'<article class="page">{header}{body}</article>'


def _asked(number: int, problem: Problem) -> str:
    parts = "".join(
        f'<p class="part">({letter}) {escape(part.question)} '
        f"[{PART_POINTS}&nbsp;points]</p>"
        for letter, part in zip(ascii_lowercase, problem.parts, strict=False)
    )
    parts += _open_question(problem)
    heading = _heading(number, problem)
    return f"<section>{heading}{problem.given_html()}{parts}</section>"


def _open_question(problem: Problem) -> str:
    letter = ascii_lowercase[len(problem.parts)]
    points = len(problem.open_question.model_answer)
    question = escape(problem.open_question.question)
    return f"<p>({letter}) On the back: {question} [{points}&nbsp;points]</p>"


def key_html(test: str, sheets: Sequence[Sheet], topics: Iterable[str]) -> str:
    """Return the document with the answers to all sheets, and their reasons."""
    efforts = "".join(f"<li>{topic}: {TOPICS[topic].effort}</li>" for topic in topics)
    opening = (
        f"<h1>Key to {escape(test)}: not for students</h1>"
        "<p>Check that a sheet has the same code as its key. The sheets are equally "
        f"hard in that each problem takes the same steps on all:</p><ul>{efforts}</ul>"
        f"<p>Each computed answer is worth {PART_POINTS} points. The last part of a "
        "problem is the same on all sheets. These are its model answers:</p>"
    )
    for number, problem in enumerate(sheets[0].problems, 1):
        opening += _model_answer(number, problem)
    entries = "\n".join(
        f"<article>{_header(sheet, f'key to {test}')}"
        f"{''.join(_answered(*pair) for pair in enumerate(sheet.problems, 1))}"
        "</article>"
        for sheet in sheets
    )
    return _document(f"Key to {test}", f'<div class="key">{opening}{entries}</div>')


def keeps_answers(new_key: bytes, stored_key: bytes) -> bool:
    """Return whether a new key fits every sheet that a stored key fits."""
    stored = set(KEY_ENTRY.findall(stored_key))
    return bool(stored) and stored <= set(KEY_ENTRY.findall(new_key))


def _model_answer(number: int, problem: Problem) -> str:
    statements = problem.open_question.model_answer
    items = "".join(f"<li>1 point: {escape(text)}</li>" for text in statements)
    return f"{_heading(number, problem)}{_open_question(problem)}<ul>{items}</ul>"


def _heading(number: int, problem: Problem) -> str:
    return f"<h2>{number}. {escape(problem.title)}</h2>"


def _answered(number: int, problem: Problem) -> str:
    answers = " &emsp; ".join(
        f"({letter}) <b>{escape(part.solution)}</b>"
        for letter, part in zip(ascii_lowercase, problem.parts, strict=False)
    )
    heading = _heading(number, problem)
    return f"<section>{heading}<p>{answers}</p>{problem.reasoning_html()}</section>"


def _header(sheet: Sheet, what: str) -> str:
    who = escape(sheet.student)
    if sheet.name and sheet.name != sheet.student:
        who = f"<bdi>{escape(sheet.name)}</bdi> ({who})"
    return (
        f"<header><b>{who}</b><span>{escape(what)}, code {sheet.code}</span></header>"
    )


def _document(title: str, body: str) -> str:
    return (
        '<!doctype html>\n<html lang="en"><head><meta charset="utf-8">'
        f"<title>{escape(title)}</title><style>{STYLE}</style></head>\n"
        f"<body>{body}</body></html>\n"
    )
