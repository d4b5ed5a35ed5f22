"""Write the grades of a class as CSV, as a workbook and as JUnit XML."""

import csv
import io
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from xml.etree import ElementTree

from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports.deadlines import overdue_until
from p2pkit.classroom.grading.results import CheckResult, Result
from p2pkit.classroom.grading.submissions.register import full_name
from p2pkit.classroom.lab_files.rosters import (
    ANONYMOUS,
    ID_HEADINGS,
    MAIL_HEADINGS,
    OTHER_HEADINGS,
    Roster,
)
from p2pkit.classroom.lab_files.tables import plain_word
from p2pkit.classroom.labs.lab import in_order
from p2pkit.core.libraries import load

FORMULA = ("=", "+", "-", "@", "\t", "\r")
"""Prefixes that make a spreadsheet evaluate a cell as a formula."""

NOT_XML = re.compile("[^\t\n\r -\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")

IDENTITY_HEADINGS = ID_HEADINGS | MAIL_HEADINGS | OTHER_HEADINGS - {"grade", "status"}
"""Headings of the roster columns by which a platform identifies a student."""

UNREAD = "the platform has a submission, but no download has its notebook of this lab"

NO_NAMES = (
    "the submissions are anonymous; for the term's total, choose Reveal student "
    "identities in Moodle, download the worksheet again, and run p2pkit grade"
)

Table = list[list[str]]


def grades_table(grades: Sequence[Grade], roster: Roster | None = None) -> Table:
    """Return the grades: a row for each student and lab, a column for each check.

    Checks of different labs share a column if they share a number. The roster's own
    columns follow the notes; then, if any grade has them, lateness and overrides.
    """
    checks = {check.id for grade in grades for check in grade.result.checks}
    ids = sorted(checks, key=_check_order)
    people = IdentityColumns(roster)
    is_adjusted = any(
        grade.late or grade.steps or grade.comments or grade.entry.team or grade.pending
        for grade in grades
    )
    more = ["automatic", "late", "team", "changes", "comments"] if is_adjusted else []
    table = [["student", "lab", "points", "of", *ids, "notes", *people.headings, *more]]
    for grade in grades:
        result = grade.published
        earned = {check.id: f"{check.earned:g}" for check in result.checks}
        row = [result.student, result.lab, _points(result), f"{result.points:g}"]
        row += [earned.get(check_id, "") for check_id in ids]
        row += [result.refused or f"{len(result.notes)}", *people.cells(result.student)]
        if is_adjusted:
            automatic = _points(grade.entry.record.result)
            changes = "; ".join(grade.steps)
            row += ["" if grade.doubts else automatic, grade.late]
            row += [" ".join(grade.entry.team), "" if grade.doubts else changes]
            row.append(" ".join(grade.comments))
        table.append(row)
    return _with_nbval(table, grades)


def _with_nbval(table: Table, grades: Sequence[Grade]) -> Table:
    """Add a last column with the result of each nbval run, if there is any."""
    column = ["nbval"]
    for record in (grade.entry.record for grade in grades):
        run = record.visible
        column.append(run.summary(len(record.result.checks)) if run else "")
    if not any(column[1:]):
        return table
    return [[*row, cell] for row, cell in zip(table, column, strict=True)]


def term_table(
    grades: Sequence[Grade], folder: GradesFolder, excused: Collection[tuple[str, str]]
) -> Table:
    """Return a row for each student: points by lab, and the weighted total in percent.

    While a grade is open, there is no total. A lab from which a student is `excused`
    is left out of hers.
    """
    roster = folder.register.roster or Roster(())
    settings = folder.settings
    unassigned = folder.chooser.open_labs
    unread = folder.chooser.unread()
    last_date_s = folder.chooser.last_date()
    for slug, sheet in folder.sheets.items():
        last_date_s = max(last_date_s, overdue_until(sheet, slug, settings))
    aliases = folder.aliases()
    anonymous, anonymous_labs = _anonymous(grades)

    def why_open(student: str, slug: str) -> str:
        """Return why a missing submission cannot count as 0 yet; empty if it can."""
        team = folder.team(student, slug)
        if slug in anonymous_labs or ANONYMOUS.fullmatch(student):
            return NO_NAMES
        if slug in unassigned:
            return "no submission, but there is unassigned work"
        if any((member, slug) in unread for member in team):
            return UNREAD
        if student in aliases:
            return "no submission, but the student may have another id"
        dates = [settings.due(slug, [member]) for member in team]
        if any(due and due.timestamp() > last_date_s for due in dates):
            return "no submission, and it may not be due yet"
        return ""

    results: dict[str, dict[str, Result]] = defaultdict(dict)  # by student and lab
    for grade in grades:
        student, slug = grade.entry.key
        results[student][slug] = grade.result
    slugs = in_order(set(unassigned).union(*results.values()))
    weights = {slug: settings.lab(slug).weight for slug in slugs}
    names = {student.id: full_name(roster, student) for student in roster.students}
    table = [["student", "name", *slugs, "total", "notes"]]
    for student in sorted(names.keys() | (results.keys() - anonymous)):
        waived = [slug for slug in slugs if (student, slug) in excused]
        own = {
            slug: result
            for slug, result in results[student].items()
            if slug not in waived
        }
        reasons = {
            slug: own[slug].refused if slug in own else why_open(student, slug)
            for slug in slugs
        }
        points = [_points(own[slug]) if slug in own else "" for slug in slugs]
        reasons |= dict.fromkeys(waived, "excused")
        total = _term_total(own, reasons, weights | dict.fromkeys(waived, 0))
        notes = "; ".join(
            f"{slug}: {reason or 'no submission'}"
            for slug, reason in reasons.items()
            if reason or slug not in own
        )
        table.append([student, names.get(student, ""), *points, total, notes])
    return table


def _anonymous(grades: Sequence[Grade]) -> tuple[set[str], set[str]]:
    """Return the anonymous ids among some grades, and their labs."""
    keys = [grade.entry.key for grade in grades]
    keys = [(student, slug) for student, slug in keys if ANONYMOUS.fullmatch(student)]
    return {student for student, _ in keys}, {slug for _, slug in keys}


def _term_total(
    results: Mapping[str, Result],
    reasons: Mapping[str, str],
    weights: Mapping[str, float],
) -> str:
    """Return a student's total in percent; empty if a lab that counts is still open.

    All arguments are by lab; `reasons` says why a grade is open, if it is.
    """
    counted = [slug for slug, weight in weights.items() if weight]
    if not counted or any(reasons[slug] for slug in counted):
        return ""
    shares = sum(
        weights[slug] * results[slug].earned / (results[slug].points or 1)
        for slug in counted
        if slug in results
    )
    return f"{round(100 * shares / sum(weights.values()), 2):g}"


def csv_of(table: Table) -> str:
    """Return a table as CSV; ids keep their leading zeros."""
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerows([_escape_formula(cell) for cell in row] for row in table)
    return text.getvalue()


def workbook_of(table: Table) -> bytes:
    """Return a table as a workbook, in which 00412 stays a text and 7.5 is a number."""
    book = load("openpyxl", "notebook").Workbook(write_only=True)
    sheet = book.create_sheet("grades")
    last = table[0].index("notes")
    sheet.append([_xml(_escape_formula(cell)) for cell in table[0]])
    for row in table[1:]:
        sheet.append(
            float(cell) if cell and 2 <= column < last else _xml(_escape_formula(cell))
            for column, cell in enumerate(row)
        )
    data = io.BytesIO()
    book.save(data)
    return data.getvalue()


class IdentityColumns:
    """The columns of a roster that identify a student."""

    def __init__(self, roster: Roster | None) -> None:
        roster = roster or Roster(())
        words = map(plain_word, roster.headings)
        self.columns = [n for n, word in enumerate(words) if word in IDENTITY_HEADINGS]
        self.headings = [roster.headings[n] for n in self.columns]
        self._rows = {student.id: student.row for student in roster.students}

    def cells(self, student: str) -> list[str]:
        """Return a student's cells; empty ones for an id that is not on the roster."""
        row = self._rows.get(student, ())
        return [row[n] if n < len(row) else "" for n in self.columns]


def _points(result: Result) -> str:
    """Format the earned points; ungraded work is blank, since a 0 would be summed."""
    return "" if result.refused else f"{result.earned:g}"


def junit_xml(results: Iterable[Result]) -> bytes:
    """Return the grades as JUnit XML: a suite per submission, a case per check."""
    root = ElementTree.Element("testsuites")
    for result in results:
        failed = sum(check.earned < check.points for check in result.checks)
        suite = ElementTree.SubElement(
            root,
            "testsuite",
            name=f"{result.lab}.{result.student}",
            tests=str(len(result.checks) or 1),
            failures=str(failed),
            errors=str(int(bool(result.refused))),
        )
        if result.refused:
            case = ElementTree.SubElement(suite, "testcase", name="submission")
            ElementTree.SubElement(case, "error", message=_xml(result.refused))
        for check in result.checks:
            _add_case(suite, check, result)
    ElementTree.indent(root, " ")
    text: bytes = ElementTree.tostring(root, "utf-8", xml_declaration=True)
    return text + b"\n"


def _add_case(suite: ElementTree.Element, check: CheckResult, of: Result) -> None:
    name = f"{check.id} {check.sentence}"
    case = ElementTree.SubElement(
        suite, "testcase", name=_xml(name), classname=f"{of.lab}.{of.student}"
    )
    if check.earned < check.points:
        score = f"{check.earned:g} of {check.points:g} points"
        reasons = "; ".join(check.failures)
        message = f"{score}: {reasons}" if reasons else score
        ElementTree.SubElement(case, "failure", message=_xml(message))


def _check_order(check_id: str) -> tuple[bool, list[int], str]:
    """Sort checks by their numbers, and written answers after them."""
    numbers = [int(digits) for digits in re.findall(r"\d+", check_id)]
    return not check_id[:1].isdigit(), numbers, check_id


def _escape_formula(cell: str) -> str:
    """Escape a cell so that a spreadsheet treats it as text, not as a formula.

    Examples
    --------
    >>> _escape_formula("=HYPERLINK(1)"), _escape_formula("7.5")
    ("'=HYPERLINK(1)", '7.5')
    """
    line = cell.replace("\n", " ").replace("\r", " ")
    return f"'{line}" if cell.startswith(FORMULA) and cell != "-" else line


def _xml(text: str) -> str:
    return NOT_XML.sub("?", text)
