"""What the form reads from a course's files, and its changes for one student.

Each change returns what to tell the teacher, or raises `LabError`.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time
from functools import cached_property
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.classroom.form.points import OverridesTable, Subject, one_line
from p2pkit.classroom.form.settings import Key, Value, change_settings
from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.overrides import Override
from p2pkit.classroom.grading.reports.review import Work
from p2pkit.classroom.grading.settings import Settings, settings_in
from p2pkit.classroom.grading.submissions.extensions import date_in
from p2pkit.classroom.grading.submissions.ledger import Ledger
from p2pkit.classroom.grading.submissions.register import full_name
from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.rosters import Roster, revealed_ids, roster_in
from p2pkit.core import LabError

NEW_OVERRIDES = "overrides.csv"

ATTEMPT_ID = re.compile(r"\ba[0-9a-f]{11}\b")

DUE_DATE = re.compile(r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d)?)?")

END_OF_DAY = time(23, 59, 59)
"""The time that a due date without one stands for."""


class CourseFiles:
    """A course's settings and grades, as they were on disk when this was created.

    `folders` replace the settings ``course`` and ``out``, as the options do.
    """

    def __init__(self, path: Path, **folders: Path | None) -> None:
        self.path = path
        defaults = Settings(course=path.parent / "labs", out=path.parent / "grades")
        settings = settings_in(path) if path.exists() else defaults
        self.settings = settings.overridden(**folders)
        self.course = Course(self.settings.course)
        if not self.course.slugs:
            reason = (
                f"there are no labs in {self.settings.course.absolute()}: pass the "
                "path of course.toml, or the folder that has source/ as course=FOLDER"
            )
            raise LabError(reason)

    @cached_property
    def ledger(self) -> Ledger:
        """The ledger of the output folder."""
        return Ledger(self.settings.out)

    def roster(self) -> Roster | None:
        """Return the roster that the grader reads."""
        path = self.settings.roster or self.remembered_path("roster")
        if path is None:
            return None
        column = self.settings.column
        if not column and path.resolve() == self.remembered_path("roster"):
            column = self._remembered("roster-column.txt")
        return roster_in(path, column)

    def names(self, slug: str) -> dict[str, str]:
        """Return the name of each id that is on the roster or has work in a lab."""
        names = dict.fromkeys(self.works(slug), "")
        if roster := self.roster():
            names |= {
                student.id: full_name(roster, student) for student in roster.students
            }
        return dict(sorted(names.items()))

    def works(self, slug: str) -> dict[str, Work]:
        """Return each student's work in a lab, as of the last `p2pkit grade`."""
        path = self.settings.out / "review" / f"{slug}.json"
        if not path.exists():
            return {}
        try:
            works = msgspec.json.decode(path.read_bytes(), type=list[Work])
        except msgspec.MsgspecError as error:
            reason = f"cannot read {path} ({error}): run p2pkit grade to write it again"
            raise LabError(reason) from error
        return {work.student: work for work in works}

    def overrides(self) -> OverridesTable:
        """Return the table that the grader reads; an empty one if it reads none."""
        path = self._overrides_path()
        if path is None:
            path = self.path.parent / NEW_OVERRIDES
            if path.exists():
                reason = (
                    f"{path} exists, but the grader does not read it: add overrides = "
                    f'"{NEW_OVERRIDES}" at the top of {self.path}, or rename the file'
                )
                raise LabError(reason)
        elif not path.exists():
            reason = f"the overrides {path} are missing: restore the file"
            raise LabError(reason)
        return OverridesTable(path, self.course, self._revealed)

    @cached_property
    def _revealed(self) -> dict[str, str]:
        """The students whom anonymous ids stand for."""
        roster = self.roster()
        column = roster.headings[roster.column] if roster and roster.headings else ""
        sheets = []
        for path in filter(
            None, (lab.gradebook for lab in self.settings.labs.values())
        ):
            # The grader reports a wrong gradebook; the form must open to correct it.
            with suppress(LabError, OSError):
                sheets.append(roster_in(path, column))
        return revealed_ids(sheets)

    def _overrides_path(self) -> Path | None:
        return self.settings.overrides or self.remembered_path("overrides")

    def edit_overrides(self, edit: Callable[[OverridesTable], None]) -> list[str]:
        """Change the overrides, in a new table if there is none."""
        table = self.overrides()
        edit(table)
        if self._overrides_path() is None and table.path.exists():
            self.register(table.path, "overrides")
        return [f"Saved in {table.path}."]

    def register(self, path: Path, setting: str) -> None:
        """Name a new table in the settings; delete it if that fails."""
        try:
            change_settings(self.path, {(setting,): path.name})
        except LabError, OSError:
            path.unlink()  # the grader would not read it
            raise

    def subject(self, slug: str, student: str, work: Work | None) -> Subject:
        """Return the attempt that a student's overrides are for."""
        attempt = work.attempt if work else ""
        lapsed = work.lapsed if work else ()
        contents = {id_: stored.content for id_, stored in self.ledger.attempts.items()}
        content = contents.get(attempt)
        same_file = frozenset(id_ for id_ in contents if contents[id_] == content)
        return Subject(student, slug, attempt, same_file, frozenset(lapsed))

    def date_text(self, when: datetime | None) -> str:
        """Return a due date as a teacher would type it; empty without one."""
        if when is None:
            return ""
        local = self.settings.local(when).replace(tzinfo=None)
        if local.time() == END_OF_DAY:
            return local.date().isoformat()
        return local.isoformat(" ", "seconds").removesuffix(":00")

    def _remembered(self, name: str) -> str:
        """Return an option of an earlier `p2pkit grade`, which it would use again."""
        path = self.settings.out / name
        return path.read_text("utf-8") if path.is_file() else ""

    def remembered_path(self, option: str) -> Path | None:
        """Return the table that an option of an earlier `p2pkit grade` named."""
        text = self._remembered(f"{option}-path.txt")
        return self.settings.out.resolve().parent / text if text else None


def pending_answers(files: CourseFiles, slug: str) -> list[tuple[str, str]]:
    """Return the question and the student of each answer without points, in order."""
    table = files.overrides()
    scored = {}
    for student, work in sorted(files.works(slug).items()):
        rows = [
            row.override for row in table.applying(files.subject(slug, student, work))
        ]
        if work.is_graded and not any(row.is_final for row in rows):
            scored[student] = {row.check for row in rows if row.points is not None}
            scored[student].update(work.blank)
    return [
        (check, student)
        for check in files.course.written(slug)
        for student in scored
        if check not in scored[student]
    ]


class StudentLab:
    """One student in one lab; `work` is None if nothing of theirs was graded."""

    def __init__(self, files: CourseFiles, slug: str, student: str) -> None:
        self.files = files
        self.slug = slug
        self.student = student
        self.work = files.works(slug).get(student)
        self._lab = files.settings.lab(slug)
        self.attempt = self.work.attempt if self.work else ""  # the one that counts
        self._ledger = files.ledger
        self._subject = files.subject(slug, student, self.work)

    # Written answers

    def cells(self, attempt: str) -> list[Any]:
        """Return the cells of an attempt's notebook."""
        stored = self._ledger.attempts.get(attempt)
        path = self._ledger.file(stored) if stored else None
        if path is None:
            reason = f"the ledger lacks the file of {attempt}: grade its download again"
            raise LabError(reason)
        return list(notebooks.notebook(notebooks.content(path)).cells)

    def points(self, check: str) -> tuple[str, str]:
        """Return the points and the comment that the overrides give an answer."""
        row = self.files.overrides().row_for(self._subject, check)
        override = row.override if row else Override()
        points = "" if override.points is None else f"{override.points:g}"
        return points, one_line(override.comment)

    def set_points(self, check: str, points: str, comment: str) -> list[str]:
        """Give points to an answer of the attempt that counts."""
        is_final = any(override.is_final for override in self._overrides())
        lines = self.files.edit_overrides(
            lambda table: table.set_points(self._subject, check, points, comment)
        )
        if is_final:
            lines.append("Another row there sets the final grade, which prevails.")
        return lines + self._partners("points")

    def _partners(self, what: str) -> list[str]:
        team = self.work.team if self.work else ()
        partners = ", ".join(member for member in team if member != self.student)
        return [f"Each partner needs their own {what}: {partners}."] if partners else []

    def _overrides(self) -> list[Override]:
        rows = self.files.overrides().applying(self._subject)
        return [row.override for row in rows]

    # Days late, final points, and overrides that may be another attempt's

    def value(self, column: str) -> str:
        """Return the override of the whole grade's ``points`` or ``late_days``."""
        row = self.files.overrides().row_with(self._subject, column)
        return f"{getattr(row.override, column):g}" if row else ""

    def set_value(self, column: str, text: str) -> list[str]:
        """Set that override, or remove it if `text` is empty."""
        lines = self.files.edit_overrides(
            lambda table: table.set_value(self._subject, column, text)
        )
        return lines + self._partners("entry")

    def rows(self) -> list[Override]:
        """Return the student's overrides in this lab, whether they apply or not."""
        return [row.override for row in self.files.overrides().rows_of(self._subject)]

    def move(self, row: Override, attempt: str) -> list[str]:
        """Bind an override to an attempt; see `OverridesTable.move`."""
        return self.files.edit_overrides(
            lambda table: table.move(self._subject, row, attempt)
        )

    # Extensions

    def due(self) -> str:
        """Return the lab's due date as a teacher would type it; empty without one."""
        return self.files.date_text(self._lab.due)

    def extension(self) -> str:
        """Return the student's own due date; empty without one."""
        return self.files.date_text(self._lab.extensions.get(self._extension_key()))

    def extension_in_moodle(self) -> str:
        """Return the date that Moodle's worksheet gave when it was last graded."""
        granted = self._ledger.index.extensions.get(self.slug, {})
        return date_in(granted.get(self.student, ""))

    def set_extension(self, text: str) -> list[str]:
        """Set the student's own due date, or remove it if `text` is empty."""
        key = ("labs", self.slug, "extensions", self._extension_key())
        if not text.strip() and self.extension():
            change_settings(self.files.path, {key: None})
            return [f"Removed from {self.files.path}."]
        when = parse_date(text.strip())
        self._require_after_due(when)
        overrides = self._overrides() if self.work else []
        change_settings(self.files.path, {key: when})
        lines = [f"Saved in {self.files.path}."]
        if any(override.late_days is not None for override in overrides):
            lines.append("A row of the overrides sets late_days, which prevails.")
        return lines

    def _extension_key(self) -> str:
        """Return the student's id as the settings spell it."""
        spellings = {id_.casefold(): id_ for id_ in self._lab.extensions}
        return spellings.get(self.student.casefold(), self.student)

    def _require_after_due(self, when: date) -> None:
        if self._lab.due is None:
            reason = (
                f"{self.slug} has no due date to extend: set due under "
                f"[labs.{self.slug}] in {self.files.path}"
            )
            raise LabError(reason)
        if not isinstance(when, datetime):
            when = datetime.combine(when, END_OF_DAY)
        due = self.files.settings.local(self._lab.due)
        if when <= due.replace(tzinfo=None):
            reason = f"an extension must end after the due date, {self.due()}"
            raise LabError(reason)

    # Attempts

    def attempts(self) -> dict[str, str]:
        """Return the grader's sentence on each of the student's attempts, by id."""
        sentences = self.work.attempts if self.work else ()
        return {ATTEMPT_ID.findall(sentence)[0]: sentence for sentence in sentences}

    def chosen(self) -> list[str]:
        """Return the attempts that the settings mark as counting."""
        marks = self.files.settings.attempts
        return [id_ for id_ in self.attempts() if marks.get(id_) == "counts"]

    def choose(self, attempt: str) -> list[str]:
        """Mark only one attempt as counting, or none if `attempt` is empty."""
        changes: dict[Key, Value] = {("attempts", id_): None for id_ in self.chosen()}
        if attempt in self.attempts():
            changes["attempts", attempt] = "counts"
        if not changes:
            reason = "no attempt is marked yet: select the one that should count"
            raise LabError(reason)
        change_settings(self.files.path, changes)
        lines = [f"Saved in {self.files.path}."]
        if self.work and self.work.team:
            lines.append("This also affects the partners who share an attempt.")
        if self.files.course.written(self.slug):
            lines.append("Points for written answers stay with their own attempt.")
        return lines


def parse_date(text: str) -> date:
    """Return a typed due date, with its time if it has one."""
    if form := DUE_DATE.fullmatch(text):
        with suppress(ValueError):  # such as February 30
            return datetime.fromisoformat(text) if form[1] else date.fromisoformat(text)
    reason = f"{text!r} is not a date: write it as 2026-11-08 or 2026-11-08 18:00"
    raise LabError(reason)
