"""Write the tables, pages and import files of an output folder.

A page is written as soon as its submission is graded. The tables hold all students, so
they are rewritten repeatedly, but for no more than a small share of the time.
"""

import csv
import errno
import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import structs

from p2pkit.classroom.grading.folder import UNGRADED, GradesFolder
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.reports import exports, spreadsheets
from p2pkit.classroom.grading.reports.feedback import (
    evidence_html,
    feedback_html,
    withheld_html,
)
from p2pkit.classroom.grading.reports.report import Report
from p2pkit.classroom.grading.reports.review import review_html, review_json
from p2pkit.classroom.grading.results import encode_result, without_points
from p2pkit.classroom.grading.running.batch import Outcome
from p2pkit.classroom.labs.lab import in_order
from p2pkit.core import LabError
from p2pkit.runtime.files import replace_file

PAUSE_FACTOR = 20
"""Pause between rewrites of the tables, as a multiple of the last write's time."""

OUTPUTS = (
    "feedback/*/{}.html", "journal/*.{}.json", "import/{}.csv",
    "import/{}-reopened.csv", "import/{}-feedback.zip", "review/{}.html",
    "review/{}.json", "review/*.{}.html",
)  # fmt: skip
"""The files that are written for a lab, and removed when their grades are gone."""


class Outputs:
    """Writes a folder's files, and adds to `report` what their readers must know."""

    def __init__(self, folder: GradesFolder, report: Report) -> None:
        self.folder = folder
        self.report = report
        self.path = folder.path
        self.roster = folder.register.roster
        self.removed: list[Path] = []  # outputs of earlier runs that no longer hold
        self.unwritten: dict[Path, OSError] = {}  # outputs that could not be updated
        self.excused: set[tuple[str, str]] = set()  # students and labs
        self._pages: dict[tuple[str, str], str] = {}
        self._written: set[Path] = set()
        self._columns: dict[str, str] = {}  # the lab in each of the platform's columns
        self._next_write_s = 0.0

    def add(self, outcome: Outcome, grade: Grade) -> None:
        """Write the page of a graded submission, and rewrite the tables if due."""
        self._page(grade)
        if not outcome.was_kept:
            row = outcome.submission.name, f"{outcome.seconds:.1f}"
            with (self.path / "seconds.csv").open("a", encoding="utf-8") as file:
                csv.writer(file).writerow(row)
        if time.monotonic() >= self._next_write_s:
            self._tables()

    def finish(self) -> list[Grade]:
        """Write the tables, all pages and the files for the platform."""
        grades = self._tables()
        listed = _listed(grades)
        table = spreadsheets.grades_table(listed, self.roster)
        self._write("grades.xlsx", spreadsheets.workbook_of(table))
        begun = {slug for _, slug in self.folder.histories}
        begun |= self.folder.chooser.open_labs
        for slug in in_order(begun):
            self._excuse(slug, [grade for grade in grades if grade.result.lab == slug])
        counted = [grade for grade in grades if grade.result.lab in begun]
        term = spreadsheets.term_table(counted, self.folder, self.excused)
        self._write("term.csv", spreadsheets.csv_of(term).encode())
        self._write("term.xlsx", spreadsheets.workbook_of(term))
        for slug in in_order({grade.result.lab for grade in listed}):
            of_lab = [grade for grade in listed if grade.result.lab == slug]
            pages = {grade.result.student: self._page(grade) for grade in of_lab}
            if slug in begun:
                self._write_imports(slug, of_lab, pages)
                self._write_review(slug, of_lab)
            else:
                self.report.information.append(
                    f"{slug} has only overrides, so it is not in term.csv or import/"
                )
        self._remove_outdated()
        return grades

    def write_report(self, text: str) -> None:
        self._write("report.txt", text.encode())

    def _excuse(self, slug: str, grades: Sequence[Grade]) -> None:
        sheet = self.folder.register.sheets.get(slug, self.roster)
        column = self.folder.settings.lab(slug).grade_column
        if grades and sheet and (students := exports.excused(grades, sheet, column)):
            self.excused |= {(student, slug) for student in students}
            self.report.information.append(
                f"{slug}: excused in Canvas (EX or N/A), so left out of the import "
                f"file and the term's total: {', '.join(students)}"
            )

    def _write_imports(
        self, slug: str, grades: Sequence[Grade], pages: dict[str, str]
    ) -> None:
        register = self.folder.register
        sheet = register.sheets.get(slug, self.roster)
        if data := exports.feedback_zip(
            grades, pages, register, self.report.information
        ):
            self._write(f"import/{slug}-feedback.zip", data)
        if not (self.roster and sheet and sheet.headings):
            return
        enrolled = {*self.roster.ids, *sheet.ids}  # the report names the others
        rows = [grade for grade in grades if grade.result.student in enrolled]
        if not rows:
            return
        column = self.folder.settings.lab(slug).grade_column
        decisions = self.report.decisions
        try:
            table = exports.import_table(rows, sheet, column, decisions, self._columns)
        except LabError as error:
            decisions.append(f"import/{slug}.csv is not written: {error}")
            return
        if students := exports.locked(rows, sheet):
            self.report.information.append(
                f"import/{slug}.csv: Moodle will skip the rows of "
                f"{', '.join(students)}, whose grades are locked or overridden in its "
                "gradebook; to change them, remove the lock or override there first"
            )
        table, reopened = exports.split_reopened(table, sheet)
        self._write(f"import/{slug}.csv", spreadsheets.csv_of(table).encode())
        if len(reopened) > 1:
            name = f"import/{slug}-reopened.csv"
            self._write(name, spreadsheets.csv_of(reopened).encode())
            self.report.information.append(
                f"{name} has the grades of students whose reopened attempt has no "
                "file yet. Upload it only if Moodle lacks these grades: where attempts "
                "are granted automatically, that costs each student one"
            )

    def _write_review(self, slug: str, grades: Sequence[Grade]) -> None:
        course = self.folder.course
        ledger = self.folder.ledger
        if slug not in course.slugs:
            return
        attempts = [ledger.attempts.get(grade.entry.attempt) for grade in grades]
        files = [ledger.file(attempt) if attempt else None for attempt in attempts]
        page = review_html(course.source(slug), list(zip(grades, files, strict=True)))
        self._write(f"review/{slug}.html", page.encode())
        self._write(f"review/{slug}.json", review_json(grades))

    def _remove_outdated(self) -> None:
        for slug in self.folder.course.slugs:
            matches = (self.path.glob(pattern.format(slug)) for pattern in OUTPUTS)
            for path in sorted(set[Path]().union(*matches) - self._written):
                try:
                    path.unlink()
                    if not path.match(f"review/*.{slug}.html"):  # its doubt is settled
                        self.removed.append(path)
                except OSError as error:
                    self.unwritten[path] = error

    def _page(self, grade: Grade) -> str:
        """Write a student's page, only once per run, because drawing is slow."""
        student, slug = key = grade.entry.key
        if key not in self._pages:
            record = grade.entry.record
            if grade.doubts:
                evidence = evidence_html(grade)
                self._write(f"review/{student}.{slug}.html", evidence.encode())
                page = withheld_html(grade.result)
                record = structs.replace(record, result=without_points(record.result))
            else:
                lab = self.folder.course.lab(slug)
                page = feedback_html(lab, grade.result, record.visible, grade)
            if grade.entry.attempt:
                self._write(f"journal/{student}.{slug}.json", encode_result(record))
            self._pages[key] = page
            self._write(f"feedback/{student}/{slug}.html", page.encode())
        return self._pages[key]

    def _tables(self) -> list[Grade]:
        began_s = time.monotonic()
        grades = self.folder.grades()
        results = [grade.published for grade in _listed(grades)]
        table = spreadsheets.grades_table(_listed(grades), self.roster)
        self._write("grades.csv", spreadsheets.csv_of(table).encode())
        self._write("grades.json", encode_result(results))
        self._write("junit.xml", spreadsheets.junit_xml(results))
        now_s = time.monotonic()
        self._next_write_s = now_s + PAUSE_FACTOR * (now_s - began_s)
        return grades

    def _write(self, name: str, data: bytes) -> None:
        """Write a file, or else remove its old points; the others are written too."""
        path = self.path / name
        self._written.add(path)
        self.unwritten.pop(path, None)
        if os.path.isfile(path) and not os.access(path, os.W_OK):
            self.unwritten[path] = PermissionError(errno.EACCES, "it is read-only")
            return
        try:
            replace_file(path, data)
        except OSError as error:
            self.unwritten[path] = error
            with suppress(OSError):  # Windows keeps a file that is open
                path.unlink()


def _listed(grades: Sequence[Grade]) -> list[Grade]:
    return [grade for grade in grades if grade.result.refused not in UNGRADED]
