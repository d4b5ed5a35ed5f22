"""Feedback: a page for each student, which explains every point and gives nothing away.

The page is one file without scripts that loads nothing. All that came out of student
code, or out of a notebook, is escaped; pictures stand in it as images, which run
nothing either.
"""

from __future__ import annotations

import csv
import io
import os
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from html import escape
from pathlib import Path
from xml.etree import ElementTree

import msgspec

from p2pkit.classroom.grading.batch import Outcome, results_of
from p2pkit.classroom.grading.grader import CaseResult, CellNote, CheckResult, Result
from p2pkit.classroom.grading.visible import VisibleRun
from p2pkit.classroom.lab_files.rosters import (
    NAMED_ID,
    NAMED_OTHERWISE,
    Roster,
    plain_word,
)
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.check import Check
from p2pkit.classroom.labs.lab import Lab, in_order
from p2pkit.classroom.labs.telling import prose, told_html
from p2pkit.core.libraries import load
from p2pkit.harness import Chart, Exchange, Finding, Overlay, Picture, Verdict
from p2pkit.harness.verdict import NO_ERROR

STYLE = """
body { font: 16px/1.5 sans-serif; max-width: 52em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse } td, th { border: 1px solid; padding: 2px 8px }
th { text-align: left } td.number { text-align: right } img { max-width: 100% }
pre { white-space: pre-wrap; overflow-wrap: anywhere } h2 { margin-top: 2em }
"""

MOST_NODES, MOST_LINKS, MOST_POINTS, MOST_ARROWS = 400, 4_000, 4_000, 400
"""A larger picture is left out; a check draws smaller ones."""

MOST_PICTURES, MOST_CHARS = 8, 1_000
"""Pictures of one verdict, and letters on a chart; drawing takes its time for both."""


def feedback_html(lab: Lab, result: Result, visible: VisibleRun | None = None) -> str:
    """Return the page on a submission.

    `lab`: which lab it is of. `result`: what it came to. `visible`: how its notebook
    ran from top to bottom.
    """
    title = f"{lab.slug}: {result.student}"
    body = [f"<h1>{escape(title)}</h1>", f"<p>{escape(lab.title)}</p>"]
    body += _refused(result) if result.refused else _graded(lab, result, visible)
    return "\n".join(
        [
            '<!DOCTYPE html><html lang="en"><head><meta charset="utf-8">',
            f"<title>{escape(title)}</title><style>{STYLE}</style></head><body>",
            *body,
            "</body></html>\n",
        ]
    )


def _refused(result: Result) -> Iterator[str]:
    yield f"<p><b>Nothing was graded:</b> {escape(result.refused)}.</p>"


def _graded(lab: Lab, result: Result, visible: VisibleRun | None) -> Iterator[str]:
    yield f"<p><b>{result.earned:g} of {result.points:g} points</b></p>"
    yield _table(result.checks)
    if result.notes:
        yield "<h2>About your notebook</h2>" + _list(result.notes)
    if result.cells:
        yield "<h2>Your cells, when they were run</h2>"
        yield from map(_cell, result.cells)
    if visible is not None:
        yield "<h2>Your notebook, run from top to bottom</h2>"
        yield from _visible(visible)
    for one in result.checks:
        yield f'<h2 id="check-{escape(one.id)}">Check {escape(one.id)}</h2>'
        yield from _check(lab[one.id], one)


def _table(checks: Iterable[CheckResult]) -> str:
    rows = [
        f'<tr><td><a href="#check-{escape(one.id)}">{escape(one.id)}</a></td>'
        f"<td>{prose(one.sentence)}</td><td>{escape(one.group)}</td>"
        f'<td class="number">{one.earned:g}</td>'
        f'<td class="number">{one.points:g}</td></tr>'
        for one in checks
    ]
    head = "<tr><th>check</th><th>what is true of a right solution</th>"
    head += "<th>counts as</th><th>earned</th><th>of</th></tr>"
    return f"<table>{head}{''.join(rows)}</table>"


def _check(check: Check, result: CheckResult) -> Iterator[str]:
    for case in result.cases:
        if case.hidden:
            yield _hidden(case)
        else:
            points = round(check.points * case.verdict.share, 2)
            yield told_html(check, _drawable(case.verdict), points)
    if len(result.cases) > 1:
        yield (
            "<p>The case you saw and the one you did not count together, as the weaker "
            f"of both: <b>{result.earned:g} of {result.points:g} points</b>.</p>"
        )


def _hidden(case: CaseResult) -> str:
    """Describe a hidden case: what held there and what did not, but not the case.

    Nothing that the student's own code says of it is shown either: an error, or a value
    that a verb returned, could tell its seed and its sizes to whoever hands in again.
    """
    verdict = case.verdict
    sizes = ", ".join(sorted(case.given))
    said = "with another seed" + (
        f" and other values ({escape(sizes)})" if sizes else ""
    )
    parts = [f"<p>Once more, {said}: {verdict.share:.0%} of it held.</p>"]
    if verdict.stopped:
        parts.append("<p>Not examined: your code failed there, or was ended.</p>")
    parts += [_hidden_finding(one) for one in verdict.findings if not one.holds]
    return "\n".join(parts)


def _hidden_finding(one: Finding) -> str:
    hint = "" if one.expected == NO_ERROR else one.hint  # else it is lines of theirs
    hint = hint and f"<br><small>try: {prose(hint)}</small>"
    return f"<p>&#10007; {prose(one.claim)}: {one.share:.0%}{hint}</p>"


def _visible(run: VisibleRun) -> Iterator[str]:
    yield "<p>For your information; this counts for nothing.</p>"
    if run.stopped:
        yield f"<p>It did not end as it should: {escape(run.stopped)}.</p>"
        return
    yield f"<p>{run.ran} code cells ran to their end, {run.failed} did not.</p>"
    yield _list(f"code cell {one.cell}: {one.why}" for one in run.failures)


def _cell(note: CellNote) -> str:
    parts = [f"<p><b>{escape(note.title)}</b> {escape(note.problem)}</p>"]
    parts += [f"<pre>{escape(one)}</pre>" for one in (note.lines, note.printed) if one]
    return "\n".join(parts)


def _list(items: Iterable[str]) -> str:
    return "<ul>" + "".join(f"<li>{escape(one)}</li>" for one in items) + "</ul>"


def _drawable(verdict: Verdict) -> Verdict:
    few = verdict.pictures[:MOST_PICTURES]
    kept = tuple(one for one in few if _is_modest(one) and _draws(one))
    return Verdict(
        verdict.findings, verdict.seed, verdict.events, kept, verdict.stopped,
        verdict.own_lines,
    )  # fmt: skip


def _is_modest(one: Picture) -> bool:
    match one:
        case Overlay():
            return len(one.nodes) <= MOST_NODES and len(one.links) <= MOST_LINKS
        case Chart():
            words = (one.title, one.x, one.y, *(curve.name for curve in one.curves))
            points = sum(len(curve.points) for curve in one.curves)
            return points <= MOST_POINTS and sum(map(len, words)) <= MOST_CHARS
        case Exchange():
            return len(one.arrows) <= MOST_ARROWS


def _draws(one: Picture) -> bool:
    from p2pkit.classroom.labs.telling import svg_of

    try:
        svg_of(one)
    except Exception:  # noqa: BLE001  # forged data, which no drawing code foresees
        return False
    return True


# Tables: the grades of a batch for spreadsheets, for CI, and for programs.

FORMULA = ("=", "+", "-", "@", "\t", "\r")
"""How a cell begins that a spreadsheet would run as a formula."""

NOT_XML = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")

OF_PEOPLE = NAMED_ID | NAMED_OTHERWISE - {"grade", "status"}
"""Headings of a roster's columns by which a platform knows who is meant."""

Table = list[list[str]]


def grades_table(results: Sequence[Result], roster: Roster | None = None) -> Table:
    """Return the grades: one row a submission, one column a check.

    Checks of different labs share columns where they share numbers. Behind the notes
    stand the roster's own columns, under the headings that its platform gave them.
    """
    ids = list(dict.fromkeys(check.id for one in results for check in one.checks))
    ids.sort(key=_numbers)
    people = _People(roster)
    head = ["student", "lab", "points", "of", *ids, "notes", *people.headings]
    table = [head]
    for one in results:
        earned = {check.id: f"{check.earned:g}" for check in one.checks}
        row = [one.student, one.lab, _points(one), f"{one.points:g}"]
        row += [earned.get(check_id, "") for check_id in ids]
        row += [one.refused or f"{len(one.notes)}", *people.cells(one.student)]
        table.append(row)
    return table


def import_table(results: Sequence[Result], roster: Roster) -> Table:
    """Return the points of one lab as a platform takes them: its columns, and one more.

    `results`: of one lab. `roster`: the class, from a table of the platform's.
    """
    people = _People(roster)
    graded = [one for one in results if not one.refused]
    head = [*people.headings, *{one.lab for one in graded}]
    return [head, *([*people.cells(one.student), _points(one)] for one in graded)]


def grades_csv(results: Sequence[Result], roster: Roster | None = None) -> str:
    """Return the grades as CSV, see `grades_table`."""
    return csv_of(grades_table(results, roster))


def csv_of(table: Table) -> str:
    """Return a table as CSV; an id is there as it is, with its zeros."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerows([_harmless(cell) for cell in row] for row in table)
    return text.getvalue()


def workbook_of(table: Table) -> bytes:
    """Return a table as a workbook, in which 00412 stays a text and 7.5 is a number."""
    book = load("openpyxl", "notebook").Workbook(write_only=True)
    sheet = book.create_sheet("grades")
    last = table[0].index("notes")
    for row in table[:1]:
        sheet.append([_xml(_harmless(cell)) for cell in row])
    for row in table[1:]:
        sheet.append(
            float(cell) if cell and 2 <= column < last else _xml(_harmless(cell))
            for column, cell in enumerate(row)
        )
    data = io.BytesIO()
    book.save(data)
    return data.getvalue()


class _People:
    """The columns of a roster that say who somebody is."""

    def __init__(self, roster: Roster | None) -> None:
        headings = roster.headings if roster else ()
        self._columns = [
            n for n, one in enumerate(headings) if plain_word(one) in OF_PEOPLE
        ]
        self.headings = [headings[n] for n in self._columns]
        self._rows = {one.id: one.row for one in roster.students} if roster else {}

    def cells(self, student: str) -> list[str]:
        """Return what they say of a student; nothing if the roster has none such."""
        row = self._rows.get(student, ())
        return [row[n] if n < len(row) else "" for n in self._columns]


def _points(one: Result) -> str:
    """Return what was earned; what was not graded is no zero, which would be summed."""
    return "" if one.refused else f"{one.earned:g}"


def junit_xml(results: Iterable[Result]) -> bytes:
    """Return the grades as JUnit's XML: a suite a submission, a case a check."""
    root = ElementTree.Element("testsuites")
    for one in results:
        failed = sum(check.earned < check.points for check in one.checks)
        suite = ElementTree.SubElement(
            root, "testsuite", name=f"{one.lab}.{one.student}",
            tests=str(len(one.checks) or 1), failures=str(failed),
            errors=str(int(bool(one.refused))),
        )  # fmt: skip
        if one.refused:
            case = ElementTree.SubElement(suite, "testcase", name="submission")
            ElementTree.SubElement(case, "error", message=_xml(one.refused))
        for check in one.checks:
            _add_case(suite, check, one)
    ElementTree.indent(root, " ")
    text: bytes = ElementTree.tostring(root, "utf-8", xml_declaration=True)
    return text + b"\n"


def grades_json(results: Sequence[Result]) -> bytes:
    """Return all results as JSON, for programs such as the instructor's notebook."""
    text = msgspec.json.encode(list(results), order="deterministic")
    return msgspec.json.format(text, indent=1) + b"\n"


def _add_case(suite: ElementTree.Element, check: CheckResult, of: Result) -> None:
    name = f"{check.id} {check.sentence}"
    case = ElementTree.SubElement(
        suite, "testcase", name=_xml(name), classname=f"{of.lab}.{of.student}"
    )
    if check.earned < check.points:
        said = f"{check.earned:g} of {check.points:g} points"
        reasons = "; ".join(_reasons(check))
        message = f"{said}: {reasons}" if reasons else said
        ElementTree.SubElement(case, "failure", message=_xml(message))


def _reasons(check: CheckResult) -> list[str]:
    """Return what did not hold, each once, as the page for the student tells it.

    Of a hidden case the claims alone: values and errors could tell its seed.
    """
    found = [
        finding.claim
        for case in check.cases
        for finding in case.verdict.findings
        if not finding.holds
    ]
    found += [
        case.verdict.stopped
        for case in check.cases
        if case.verdict.stopped and not case.hidden
    ]
    return list(dict.fromkeys(found))


def _numbers(check_id: str) -> tuple[int, ...]:
    return tuple(int(one) for one in re.findall(r"\d+", check_id))


def _harmless(cell: str) -> str:
    """Return a cell's text so that a spreadsheet takes it for text.

    Examples
    --------
    >>> _harmless("=HYPERLINK(1)"), _harmless("7.5")
    ("'=HYPERLINK(1)", '7.5')
    """
    line = " ".join(cell.split(" ")).replace("\n", " ").replace("\r", " ")
    return f"'{line}" if cell.startswith(FORMULA) else line


def _xml(text: str) -> str:
    return NOT_XML.sub("?", text)


# The folder of grades, which is true at every moment of a batch.
#
# A page is there as soon as its submission is graded. The tables hold everybody, so
# they are written again and again, but never for more than a small part of the time.

SHARE = 20
"""Tables are written again when this many times as long has gone by as it took."""


class GradesFolder:
    """Writes what comes of a batch; what is there already is replaced.

    `place`: where it is, or is to be. `lines`: the report's first lines, known before
    anything is graded. `roster`: the class, for the columns by which a platform knows
    its students.
    """

    def __init__(
        self, place: Path, lines: Sequence[str], roster: Roster | None = None
    ) -> None:
        self.place, self.roster = place, roster
        self.outcomes: list[Outcome] = []
        self._next_s = 0.0
        place.mkdir(parents=True, exist_ok=True)
        self.report(lines)

    def add(self, one: Outcome) -> None:
        """Write the page on a submission, and the tables if it is time."""
        self.outcomes.append(one)
        result = one.record.result
        page = feedback_html(find(result.lab), result, one.record.visible)
        path = self.place / "feedback" / result.student / f"{result.lab}.html"
        path.parent.mkdir(parents=True, exist_ok=True)
        _replace(path, page.encode())
        if not one.was_kept:
            with (self.place / "seconds.csv").open("a", encoding="utf-8") as file:
                csv.writer(file).writerow((one.submission.name, f"{one.seconds:.1f}"))
        if time.monotonic() >= self._next_s:
            self.tables()

    def tables(self) -> None:
        began_s = time.monotonic()
        results = results_of(self.outcomes)
        table = grades_table(results, self.roster)
        _replace(self.place / "grades.csv", csv_of(table).encode())
        _replace(self.place / "grades.json", grades_json(results))
        _replace(self.place / "junit.xml", junit_xml(results))
        now_s = time.monotonic()
        self._next_s = now_s + SHARE * (now_s - began_s)

    def finish(self) -> None:
        """Write the tables for good, and those that only make sense as a whole."""
        self.tables()
        results = results_of(self.outcomes)
        table = grades_table(results, self.roster)
        _replace(self.place / "grades.xlsx", workbook_of(table))
        if self.roster is None or not self.roster.headings:
            return
        for slug in in_order({one.lab for one in results}):
            of_lab = [one for one in results if one.lab == slug]
            text = csv_of(import_table(of_lab, self.roster))
            _replace(self.place / "import" / f"{slug}.csv", text.encode())

    def report(self, lines: Sequence[str]) -> None:
        text = "".join(f"{one}\n" for one in lines)
        _replace(self.place / "report.txt", text.encode())


def _replace(path: Path, data: bytes) -> None:
    """Write a file: all of it, or nothing if we are killed meanwhile."""
    path.parent.mkdir(exist_ok=True)
    draft = path.with_name(f"{path.name}.{os.getpid()}.part")
    draft.write_bytes(data)
    draft.replace(path)
