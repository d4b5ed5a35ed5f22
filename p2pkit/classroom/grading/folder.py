"""The output folder of `p2pkit grade`, which is consistent at every moment of a batch.

A page is written as soon as its submission is graded. The tables hold all students, so
they are rewritten repeatedly, but for no more than a small share of the time.
"""

from __future__ import annotations

import csv
import time
from collections.abc import Mapping, Sequence

from p2pkit.classroom.grading import exports, spreadsheets
from p2pkit.classroom.grading.batch import Outcome
from p2pkit.classroom.grading.feedback import feedback_html
from p2pkit.classroom.grading.gradebook import Entry, Grade, Gradebook, grade_of
from p2pkit.classroom.grading.notebooks import Unreadable, content, digest
from p2pkit.classroom.grading.overrides import Overrides
from p2pkit.classroom.grading.results import replace_file
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions import Work
from p2pkit.classroom.lab_files.rosters import Roster
from p2pkit.classroom.labs import find
from p2pkit.classroom.labs.lab import in_order

PAUSE_FACTOR = 20
"""Pause between rewrites of the tables, as a multiple of the last write's time."""


class GradesFolder:
    """Adds the outcomes of a batch to those of earlier ones, and writes all files.

    `sheets` holds, by lab, the platform's table where that is not the roster.
    """

    def __init__(
        self,
        settings: Settings,
        roster: Roster | None,
        sheets: Mapping[str, Roster],
        overrides: Overrides,
    ) -> None:
        self.settings, self.path = settings, settings.out
        self.roster, self.sheets, self.overrides = roster, sheets, overrides
        self.book = Gradebook(self.path)
        self.outcomes: list[Outcome] = []
        self.notes: list[str] = []  # for the report
        self._pages: dict[tuple[str, str], str] = {}
        self._next_write_s = 0.0

    def reconcile(
        self, works: Sequence[Work], seen: set[tuple[str, str]]
    ) -> list[Work]:
        """Compare a download with earlier ones; return the submissions that count.

        An earlier entry is dropped if its label is in the download again (`seen`) but
        no longer names that student. It stays if it is the student's later or own work.
        """
        keys = {(one.submission.student, one.submission.slug): one for one in works}
        for (student, slug), entry in list(self.book.entries.items()):
            work, is_seen = keys.get((student, slug)), (slug, entry.label.text) in seen
            if work is None and is_seen:
                self.book.remove((student, slug))
                (self.path / "feedback" / student / f"{slug}.html").unlink(True)
                self.notes.append(
                    f"{student}.{slug}: removed, since {entry.label.text} no longer "
                    "counts for this student"
                )
            elif work is not None and work.is_mixed and _differs(entry, work):
                del keys[student, slug]
                self.notes.append(
                    f"{student}.{slug}: kept the earlier grade, since this download "
                    f"holds several labs; to replace it, pass --lab {slug}"
                )
            elif work is not None and _is_preferred(entry, work, is_seen):
                del keys[student, slug]
                self.notes.append(
                    f"{student}.{slug}: kept the grade of {entry.label.entry}, which "
                    f"takes precedence over {work.label.entry}"
                )
        return list(keys.values())

    def add(self, outcome: Outcome, work: Work, rules: str) -> Grade:
        """Store an outcome, write its page, and rewrite the tables if due."""
        self.outcomes.append(outcome)
        entry = Entry(
            outcome.record, work.label, work.submitted, work.submission.team,
            work.is_own, rules,
        )  # fmt: skip
        before = self.book.entries.get(entry.key)
        if before and before.record.result.content != entry.record.result.content:
            self.notes.append(f"{work.submission.name}: replaces an earlier submission")
        self.book.put(entry)
        grade = grade_of(entry, self.settings, self.overrides.get(entry.key, ()))
        self._page(grade)
        if not outcome.was_kept:
            with (self.path / "seconds.csv").open("a", encoding="utf-8") as file:
                csv.writer(file).writerow(
                    (work.submission.name, f"{outcome.seconds:.1f}")
                )
        if time.monotonic() >= self._next_write_s:
            self._tables()
        return grade

    def finish(self) -> list[Grade]:
        """Write the tables, all pages and the files for the platform."""
        grades = self._tables()
        table = spreadsheets.grades_table(grades, self.roster)
        self._write("grades.xlsx", spreadsheets.workbook_of(table))
        for slug in in_order({one.result.lab for one in grades}):
            of_lab = [one for one in grades if one.result.lab == slug]
            sheet = self.sheets.get(slug, self.roster)
            pages = {one.result.student: self._page(one) for one in of_lab}
            data = exports.feedback_zip(of_lab, pages, sheet, self.notes)
            self._write(f"import/{slug}-feedback.zip", data)
            if sheet is not None and sheet.headings:
                column = self.settings.lab(slug).grade_column
                table = exports.import_table(of_lab, sheet, column, self.notes)
                self._write(f"import/{slug}.csv", spreadsheets.csv_of(table).encode())
        return grades

    def report(self, lines: Sequence[str]) -> None:
        self._write("report.txt", "".join(f"{one}\n" for one in lines).encode())

    def _page(self, grade: Grade) -> str:
        """Write a student's page, only once per run, because drawing is slow."""
        student, slug = key = grade.entry.key
        if key not in self._pages:
            visible = grade.entry.record.visible
            self._pages[key] = feedback_html(find(slug), grade.result, visible, grade)
            self._write(f"feedback/{student}/{slug}.html", self._pages[key].encode())
        return self._pages[key]

    def _tables(self) -> list[Grade]:
        began_s = time.monotonic()
        grades = self.book.grades(self.settings, self.overrides)
        results = [one.result for one in grades]
        table = spreadsheets.grades_table(grades, self.roster)
        self._write("grades.csv", spreadsheets.csv_of(table).encode())
        self._write("grades.json", spreadsheets.grades_json(results))
        self._write("junit.xml", spreadsheets.junit_xml(results))
        now_s = time.monotonic()
        self._next_write_s = now_s + PAUSE_FACTOR * (now_s - began_s)
        return grades

    def _write(self, name: str, data: bytes) -> None:
        replace_file(self.path / name, data)


def _differs(entry: Entry, work: Work) -> bool:
    try:
        return digest(content(work.submission.path)) != entry.record.result.content
    except Unreadable:
        return True


def _is_preferred(entry: Entry, work: Work, is_seen: bool) -> bool:
    """Return whether an earlier entry takes precedence over a new submission."""
    if is_seen and entry.label.text != work.label.text:
        return False  # both are in this download, which has chosen between them
    if entry.is_own != work.is_own and not is_seen:
        return entry.is_own and bool(entry.label.text)
    if entry.submitted and work.submitted and entry.label.entry != work.label.entry:
        return entry.submitted > work.submitted
    return False
