"""What the form reads from a course's files, and the three changes that it makes.

Each change returns what to tell the teacher, or raises `LabError`.
"""

import re
from contextlib import suppress
from datetime import date, datetime, time
from pathlib import Path
from typing import Any

import msgspec

from p2pkit.classroom.form.points import OverridesTable, Subject, one_line
from p2pkit.classroom.form.settings import Key, Value, change_settings
from p2pkit.classroom.grading import notebooks
from p2pkit.classroom.grading.ledger import Ledger
from p2pkit.classroom.grading.overrides import Override
from p2pkit.classroom.grading.register import full_name
from p2pkit.classroom.grading.review import Work
from p2pkit.classroom.grading.settings import Settings, settings_in
from p2pkit.classroom.lab_files import Course
from p2pkit.classroom.lab_files.rosters import roster_in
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

    def names(self, slug: str) -> dict[str, str]:
        """Return the name of each id that is on the roster or has work in a lab."""
        names = dict.fromkeys(self.works(slug), "")
        path = self.settings.roster or self._remembered_path("roster")
        if path:
            column = self.settings.column
            if not column and path.resolve() == self._remembered_path("roster"):
                column = self._remembered("roster-column.txt")
            roster = roster_in(path, column)
            names |= {one.id: full_name(roster, one) for one in roster.students}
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
        return OverridesTable(path, self.course)

    def _overrides_path(self) -> Path | None:
        return self.settings.overrides or self._remembered_path("overrides")

    def set_points(
        self, subject: Subject, check: str, points: str, comment: str
    ) -> Path:
        """Write an override, into a new table if there is none; return its file."""
        table = self.overrides()
        table.set_points(subject, check, points, comment)
        if self._overrides_path() is None:
            try:
                change_settings(self.path, {("overrides",): NEW_OVERRIDES})
            except (LabError, OSError):
                table.path.unlink()  # it is new, and the grader would not read it
                raise
        return table.path

    def _remembered(self, name: str) -> str:
        """Return an option of an earlier `p2pkit grade`, which it would use again."""
        path = self.settings.out / name
        return path.read_text("utf-8") if path.is_file() else ""

    def _remembered_path(self, option: str) -> Path | None:
        text = self._remembered(f"{option}-path.txt")
        return self.settings.out.resolve().parent / text if text else None


class StudentLab:
    """One student in one lab; `work` is None if nothing of theirs was graded."""

    def __init__(self, files: CourseFiles, slug: str, student: str) -> None:
        self.files = files
        self.slug = slug
        self.student = student
        self.work = files.works(slug).get(student)
        self._lab = files.settings.lab(slug)
        self._ledger = Ledger(files.settings.out)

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
        row = self.files.overrides().row_for(self._subject(), check)
        override = row.override if row else Override()
        points = "" if override.points is None else f"{override.points:g}"
        return points, one_line(override.comment)

    def set_points(self, check: str, points: str, comment: str) -> list[str]:
        """Give points to an answer of the attempt that counts."""
        subject = self._subject()
        is_final = any(override.is_final for override in self._overrides())
        path = self.files.set_points(subject, check, points.strip(), comment)
        lines = [f"Saved in {path}."]
        if is_final:
            lines.append("Another row there sets the final grade, which prevails.")
        team = self.work.team if self.work else ()
        if partners := ", ".join(one for one in team if one != self.student):
            lines.append(f"Each partner needs their own points: {partners}.")
        return lines

    def _subject(self) -> Subject:
        attempt = self.work.attempt if self.work else ""
        lapsed = self.work.lapsed if self.work else ()
        contents = {id_: one.content for id_, one in self._ledger.attempts.items()}
        content = contents.get(attempt)
        same_file = frozenset(id_ for id_ in contents if contents[id_] == content)
        return Subject(self.student, self.slug, attempt, same_file, frozenset(lapsed))

    def _overrides(self) -> list[Override]:
        rows = self.files.overrides().applying(self._subject())
        return [row.override for row in rows]

    # Extensions

    def due(self) -> str:
        """Return the lab's due date as a teacher would type it; empty without one."""
        return self._date_text(self._lab.due)

    def extension(self) -> str:
        """Return the student's own due date; empty without one."""
        return self._date_text(self._lab.extensions.get(self._extension_key()))

    def set_extension(self, text: str) -> list[str]:
        """Set the student's own due date, or remove it if `text` is empty."""
        key = ("labs", self.slug, "extensions", self._extension_key())
        if not text.strip() and self.extension():
            change_settings(self.files.path, {key: None})
            return [f"Removed from {self.files.path}."]
        when = _parse_date(text.strip())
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

    def _date_text(self, when: datetime | None) -> str:
        if when is None:
            return ""
        local = self.files.settings.local(when).replace(tzinfo=None)
        if local.time() == END_OF_DAY:
            return local.date().isoformat()
        return local.isoformat(" ", "seconds").removesuffix(":00")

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
        if attempt:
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


def _parse_date(text: str) -> date:
    if form := DUE_DATE.fullmatch(text):
        with suppress(ValueError):  # such as February 30
            return datetime.fromisoformat(text) if form[1] else date.fromisoformat(text)
    reason = f"{text!r} is not a date: write it as 2026-11-08 or 2026-11-08 18:00"
    raise LabError(reason)
