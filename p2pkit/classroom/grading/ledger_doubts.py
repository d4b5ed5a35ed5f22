"""The doubts about a grade that the ledger and the teacher's tables raise."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property

from msgspec import structs

from p2pkit.classroom.grading.bindings import Bindings
from p2pkit.classroom.grading.doubts import Doubt, doubts_about
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.notebooks import Unreadable, content, digest, notebook
from p2pkit.classroom.grading.overrides import Override
from p2pkit.classroom.grading.running.grader import checks_digest
from p2pkit.classroom.grading.settings import Reason
from p2pkit.classroom.grading.submissions.choosing import Guess, History
from p2pkit.classroom.grading.submissions.ledger import Ledger
from p2pkit.classroom.grading.submissions.statuses import DRAFT
from p2pkit.classroom.lab_files.release import Course

SEVERAL_TEAMS = (
    "the student is in several teams, and the latest attempt counts; to confirm or "
    'change this for all its members, mark an attempt "counts" under [attempts], or '
    "else enter the student's final points"
)


class LedgerDoubts:
    """Finds the doubts about the grades of one choice of attempts."""

    def __init__(self, bindings: Bindings, ledger: Ledger, course: Course) -> None:
        self._bindings = bindings
        self._chooser = bindings.chooser
        self._ledger = ledger
        self._course = course
        self._checks: dict[str, str] = {}

    def checks_of(self, slug: str) -> str:
        """Return the digest of a lab's checks today."""
        if slug not in self._checks:
            self._checks[slug] = checks_digest(slug, self._course)
        return self._checks[slug]

    def on_overrides(self, grade: Grade) -> Iterator[Doubt]:
        """Yield the doubts about rows that may not be meant for this work."""
        for why in self._bindings.unconfirmed(grade):
            yield Doubt(why, "overrides")

    def on_work(self, grade: Grade, rows: Sequence[Override]) -> Iterator[Doubt]:
        """Yield the doubts about a graded attempt; `rows` are its overrides."""
        student, slug = grade.entry.key
        history = self._chooser.histories[student, slug]
        yield from self._on_result(grade, rows)
        yield from (Doubt(why, "attempt") for why in history.doubts)
        if history.assumptions and not self._is_moot(history, grade):
            yield Doubt(history.assumed, "attempt")
        counts = history.counts
        today = self._chooser.worksheets.status_today(counts) if counts else ""
        if DRAFT.search((history.upload and history.upload.status) or today):
            why = (
                "Moodle lists the work as a draft, which was not submitted; if it does "
                'not count, mark it "ignore" under [attempts]'
            )
            yield Doubt(why, "draft")
        yield from self._on_team(student, slug, history)
        if twin := self.twins.get(student):
            why = (
                f"the ids {student} and {twin} differ only in leading zeros; if they "
                "are one student's, give the id in --names"
            )
            yield Doubt(why, "ids")
        if self._lacks_attempts:
            yield Doubt("the ledger may lack attempts; grade all downloads again")

    @cached_property
    def twins(self) -> dict[str, str]:
        """By submitter's id that is on no roster, one with other leading zeros."""
        roster = self._chooser.register.roster
        enrolled = set(roster.ids if roster else ())
        submitters = {student for student, _ in self._chooser.histories}
        alike = defaultdict(set)
        for student in enrolled | submitters:
            alike[student.lstrip("0")].add(student)
        return {
            student: min(others)
            for student in submitters - enrolled
            if (others := alike[student.lstrip("0")] - {student})
        }

    @cached_property
    def _lacks_attempts(self) -> bool:
        return bool(self._ledger.index.interrupted or self._ledger.orphans())

    def _is_moot(self, history: History, grade: Grade) -> bool:
        """Return whether only guesses chose an attempt, and they can cost nothing."""
        guesses = {assumption.guess for assumption in history.assumptions}
        if None in guesses:
            return False
        if guesses == {Guess.NEWEST_FILE} and _was_overwritten(history):
            return True
        return grade.result.earned >= grade.result.points or self._are_same(history)

    def _are_same(self, history: History) -> bool:
        """Return whether a student has one submission, whose notebooks are copies."""
        if len(history.attempts) != 1:
            return False
        texts = set()
        for attempt in (*history.attempts, *history.spares):
            path = self._ledger.file(attempt)
            if path is None:
                return False
            try:
                cells = notebook(content(path)).cells
            except Unreadable:
                return False
            texts.add(tuple((cell.cell_type, cell.source.strip()) for cell in cells))
        # Notebooks without cells say nothing about each other.
        return len(texts) == 1 and all(texts)

    def _on_result(self, grade: Grade, rows: Sequence[Override]) -> Iterator[Doubt]:
        record = grade.entry.record
        slug = record.result.lab
        if slug not in self._course.slugs:
            return
        by_hand = {row.check for row in rows if row.points is not None}
        checks = tuple(
            check for check in record.result.checks if check.id not in by_hand
        )
        automatic = structs.replace(record.result, checks=checks)
        yield from doubts_about(automatic, self._course.lab(slug))
        if record.checks not in ("", self.checks_of(slug)):
            why = "the lab's checks have changed since; grade the download again"
            yield Doubt(why, "changed-checks")

    def _on_team(self, student: str, slug: str, history: History) -> Iterator[Doubt]:
        settings = self._chooser.settings.lab(slug)
        for upload, students in self._chooser.in_question.items():
            if upload.lab == slug and student in students:
                why = f"it is unknown who was in {upload.label.text}; see its line"
                yield Doubt(why, "teams")
        if history.has_several_teams:  # a change of groups, and a choice of attempts
            reason: Reason = "attempt" if "attempt" in settings.accept else "teams"
            yield Doubt(SEVERAL_TEAMS, reason)
        if not history.counts or history.counts.team_source != "shared":
            return
        why = (
            "the teams are the roster's groups, and may belong to another lab; set "
            "this lab's gradebook to a table with its groups"
        )
        if self._chooser.settings.shares_gradebook(slug):
            why = (
                f"the teams are from {settings.gradebook}, which is also another lab's "
                "gradebook; give this lab a table of its own"
            )
        yield Doubt(why, "teams")


def _was_overwritten(history: History) -> bool:
    """Return whether the teacher saved the file that counts over all the others."""
    counts = history.counts
    if counts is None or counts.label.platform:
        return False
    if any(attempt.path != counts.path for attempt in history.attempts):
        return False
    return (
        not counts.path.is_file() or digest(counts.path.read_bytes()) == counts.content
    )
