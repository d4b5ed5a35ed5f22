"""The decisions that the report asks for, and the changes that concern a whole lab.

Each change returns what to tell the teacher, or raises `LabError`.
"""

import csv
import io
import os
import re
from contextlib import suppress
from itertools import takewhile
from pathlib import Path

from msgspec import structs

from p2pkit.classroom.form.course import CourseFiles, parse_date
from p2pkit.classroom.form.settings import Value, change_settings
from p2pkit.classroom.form.text_file import BOM, TextFile
from p2pkit.classroom.grading.reports.report import DECISIONS, PENDING
from p2pkit.classroom.grading.settings import LabSettings
from p2pkit.classroom.grading.submissions.register import Names, key_of, names_in
from p2pkit.classroom.lab_files.tables import SEPARATORS, WORKBOOK
from p2pkit.core import LabError

NEW_NAMES = "names.csv"

UNASSIGNED = re.compile(r"; add to --names: (.*,ID)$")

ACCEPTABLE = re.compile(r': to (.+?) instead, set accept = \[.*?"([a-z-]+)"\] under ')

NO_PAIRS = "none"


class LabDecisions:
    """What is open in one lab; `lines` are the report's, as of the last grading."""

    def __init__(self, files: CourseFiles, slug: str) -> None:
        self.files = files
        self.slug = slug
        self._lab = files.settings.labs.get(slug, LabSettings())
        path = files.settings.out / "report.txt"
        self._report = path.read_text("utf-8").splitlines() if path.is_file() else []
        self.lines = [line for line in self._reported() if self._is_about_lab(line)]

    def _reported(self) -> list[str]:
        lines = self._report
        if lines[:1] != [DECISIONS]:
            return []
        return [line for line in takewhile(bool, lines[1:]) if PENDING not in line]

    def _is_about_lab(self, line: str) -> bool:
        named = {*re.findall(r"\w+", line)} & {*self.files.course.slugs}
        return self.slug in named or not named

    def lines_on(self, student: str) -> list[str]:
        """Return the lines that begin with a student, or list them."""
        listed = re.compile(rf"(: |, |for ){re.escape(student)}($|[,;]| \()")
        own = f"{student}.{self.slug}: "
        return [
            line for line in self.lines if line.startswith(own) or listed.search(line)
        ]

    # Unassigned work

    def unassigned(self) -> list[str]:
        """Return the labels of the work that matches no student, or several."""
        rows = (match[1] for line in self.lines if (match := UNASSIGNED.search(line)))
        return list(dict.fromkeys(label for label, *_ in csv.reader(rows)))

    def owners(self, label: str) -> str:
        """Return the ids that the table of names has for a label."""
        return " ".join(self._names(self._names_path()).get(key_of(label), ()))

    def set_owners(self, text: str, label: str) -> list[str]:
        """Assign a label to some students, or to none if `text` is empty."""
        ids = self._ids(text)
        known = self._names_path()
        path = known or self.files.path.parent / NEW_NAMES
        by_hand = f"add this row by hand: {label},{','.join(ids)}"
        if not known and path.exists():
            reason = f"the grader does not read {path}: set names to it, or rename it"
            raise LabError(reason)
        if known and known.read_bytes().startswith(WORKBOOK):
            reason = f"{path} is a workbook: save it as CSV, or {by_hand}"
            raise LabError(reason)
        expected = {**self._names(known), key_of(label): ids}
        expected = {key: students for key, students in expected.items() if students}
        file = TextFile(path)
        for separator in SEPARATORS:
            edited = _with_row(file, label, ids, separator)
            with file.draft(edited) as draft, suppress(LabError):
                if self._names(draft) == expected:
                    break
        else:
            reason = f"{path} would not be read as it was meant: {by_hand}"
            raise LabError(reason)
        file.save(edited)
        if not known:
            self.files.register(path, "names")
        return [f"Saved in {path}."]

    def _names_path(self) -> Path | None:
        return self.files.settings.names or self.files.remembered_path("names")

    def _names(self, path: Path | None) -> Names:
        former = self.files.ledger.students
        return names_in(path, self.files.roster(), former) if path else {}

    def _ids(self, text: str) -> tuple[str, ...]:
        """Return the ids in a text, as the roster spells them."""
        typed = dict.fromkeys(text.replace(",", " ").split())
        roster = self.files.roster()
        if roster is None:
            return tuple(typed)
        known = {id_.casefold(): id_ for id_ in roster.ids}
        for id_ in typed:
            if id_.casefold() not in known:
                reason = f"{id_!r} is not an id on the roster"
                raise LabError(reason)
        return tuple(known[id_.casefold()] for id_ in typed)

    # The lab's settings

    def acceptable(self) -> dict[str, str]:
        """Return the reasons that withhold grades, and what accepting each does."""
        lines = filter(self._is_about_lab, self._report)
        matches = filter(None, map(ACCEPTABLE.search, lines))
        return {match[2]: match[1] for match in matches}

    def accept(self, reason: str) -> list[str]:
        """Settle all grades of the lab that are withheld for a reason."""
        return self._set("accept", [*dict.fromkeys([*self._lab.accept, reason])])

    def due(self) -> str:
        """Return the lab's due date; empty without one."""
        return self.files.date_text(self._lab.due)

    def set_due(self, text: str) -> list[str]:
        """Set the due date, or remove it if `text` is empty."""
        return self._set("due", parse_date(text) if text else None)

    def pairs(self) -> str:
        """Return the lab's own pairs as typed; empty if it has the course's."""
        if self._lab.pairs is None:
            return ""
        return "; ".join(map(" ".join, self._lab.pairs)) or NO_PAIRS

    def set_pairs(self, text: str) -> list[str]:
        """Set the lab's own pairs, or remove them if `text` is empty."""
        if text in ("", NO_PAIRS):
            return self._set("pairs", [] if text else None)
        pairs = tuple(filter(None, map(self._ids, text.split(";"))))
        if any(len(pair) < 2 for pair in pairs):
            reason = f"a pair in {text!r} has one id: write them as ada ben; cy di"
            raise LabError(reason)
        labs = {self.slug: LabSettings(pairs=pairs)}
        structs.replace(self.files.settings, labs=labs).validate([self.slug], None)
        return self._set("pairs", [list(pair) for pair in pairs])

    def gradebook(self) -> str:
        """Return the lab's gradebook as the settings name it."""
        path = self._lab.gradebook
        return str(path or "").removeprefix(f"{self.files.path.parent}{os.sep}")

    def set_gradebook(self, text: str) -> list[str]:
        """Set the gradebook, or remove it if `text` is empty."""
        folder = self.files.path.parent
        if text and not (folder / text).is_file():
            reason = f"there is no file {text} in {folder}"
            raise LabError(reason)
        return self._set("gradebook", text or None)

    def _set(self, name: str, value: Value) -> list[str]:
        change_settings(self.files.path, {("labs", self.slug, name): value})
        return [f"Saved in {self.files.path}."]


def _with_row(file: TextFile, label: str, ids: tuple[str, ...], separator: str) -> str:
    """Return a table of names in which a label has one row, or none without ids."""
    text = io.StringIO()
    if not file.path.exists():
        text.write(BOM)
    for line in file.text.splitlines():
        cells = next(csv.reader([line], delimiter=separator))
        if not cells or key_of(cells[0]) != key_of(label):
            text.write(line + file.newline)
    if ids:
        writer = csv.writer(text, delimiter=separator, lineterminator=file.newline)
        writer.writerow([label, *ids])
    return text.getvalue()
