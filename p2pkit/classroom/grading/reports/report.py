"""The report of `p2pkit grade`: what needs the teacher's decision, and what does not.

A decision is listed only while some setting, table or download can settle it.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from p2pkit.classroom.grading.bindings import NO_HISTORY, REPLACED, WAITS
from p2pkit.classroom.grading.folder import GradesFolder
from p2pkit.classroom.grading.gradebook import Grade
from p2pkit.classroom.grading.overrides import Override
from p2pkit.classroom.grading.reports.deadlines import deadline_remarks
from p2pkit.classroom.grading.reports.regroupings import regroupings, team_questions
from p2pkit.classroom.grading.reports.spreadsheets import NO_NAMES, UNREAD
from p2pkit.classroom.grading.result_facts import OtherPoints, WrongTicket
from p2pkit.classroom.grading.results import Result
from p2pkit.classroom.grading.submissions.extensions import date_in
from p2pkit.classroom.grading.submissions.register import key_of
from p2pkit.classroom.grading.submissions.statuses import reopened_in
from p2pkit.classroom.labs.check import earned
from p2pkit.classroom.labs.lab import in_order

DECISIONS = "Needs your decision:"
INFORMATION = "For information:"

PENDING = "written answers are pending"

INTERRUPTED = "reading it was interrupted, so attempts may be missing; grade it again"

REOPENED = (
    "it was reopened, so Moodle's zip lacks the earlier attempt: grade that file from "
    "her grading page, or enter the final points"
)

UNTIL_THEN = "; the points are withheld until then"

MAX_ERROR_CHARS = 120

_Lists = Mapping[str, Sequence[str]]
"""Sentences with a place for some names, and those names."""


@dataclass
class Report:
    """The lines of a report."""

    decisions: list[str] = field(default_factory=list)
    information: list[str] = field(default_factory=list)

    def lines(self) -> list[str]:
        """Return both parts under their headings; an empty part is left out."""
        lines = [DECISIONS, *self.decisions] if self.decisions else []
        if lines and self.information:
            lines.append("")
        if self.information:
            lines += [INFORMATION, *self.information]
        return lines


def report_on(
    folder: GradesFolder,
    grades: Sequence[Grade],
    rules: Mapping[str, str],
    excused: Collection[tuple[str, str]] = (),
) -> Report:
    """Return the report on some grades; `rules` has today's digest of each lab.

    Nothing is asked about the `excused` students and labs.
    """
    chooser = folder.chooser
    attempts = folder.ledger.attempts
    report = Report([*chooser.assignments.questions])
    report.information += sorted(
        {caveat for grade in grades for caveat in grade.entry.record.caveats}
    )
    labs = {attempt.lab for attempt in attempts.values() if not attempt.students}
    labs |= {slug for _, slug in chooser.ignored}
    for slug in in_order(labs | {grade.result.lab for grade in grades}):
        lab = _LabReport(folder, slug, grades, excused)
        report.decisions += lab.decisions()
        report.information += lab.information(rules.get(slug))
    report.decisions += team_questions(folder)
    report.information += regroupings(folder)
    for lines, reasons in (
        (report.decisions, chooser.unassigned),
        (report.information, chooser.left_out),
    ):
        lines += sorted(
            f"{attempts[id_].path} ({id_}): {reasons[id_]}" for id_ in reasons
        )
    report.information += sorted(_repetitions(folder))
    index = folder.ledger.index
    report.decisions += [f"{path}: {INTERRUPTED}" for path in index.interrupted]
    report.information += sorted(set[str]().union(*index.remarks.values()))
    report.decisions += _unmatched_entries(folder)
    report.decisions += _without_roster(folder)
    return report


class _LabReport:
    """The lines about one lab. A cause is said once, with all its students."""

    def __init__(
        self,
        folder: GradesFolder,
        slug: str,
        grades: Sequence[Grade],
        excused: Collection[tuple[str, str]],
    ) -> None:
        self.folder = folder
        self.slug = slug
        self.excused = {student for student, lab in excused if lab == slug}
        self.settings = folder.settings.lab(slug)
        self.grades = {
            grade.result.student: grade for grade in grades if grade.result.lab == slug
        }
        sheet = folder.register.sheets.get(slug)
        roster = sheet if sheet and sheet.is_anonymous else folder.register.roster
        self.roster = roster
        # Only these students are in a new download or worksheet
        self.enrolled = [
            student for student in self.grades if not roster or student in roster.ids
        ]
        late = self.settings.late or folder.settings.late
        self.has_penalty = bool(late.percent_per_day) or late.max_days is not None
        # The automatic results, unless the teacher has replaced them
        self.results = [
            grade.entry.record.result
            for student, grade in self.grades.items()
            if not self._has_final_points(student)
        ]

    def decisions(self) -> Iterator[str]:
        review = f"review/{self.slug}.html"
        pending = [student for student, grade in self.grades.items() if grade.pending]
        pending = [student for student in pending if student not in self.excused]
        yield from self._lines({f"{PENDING}, see {review}: {{}}": pending})
        yield from self._by_cause(self._causes, self._unread())

    def information(self, rules: str | None) -> Iterator[str]:
        has_times = any(grade.entry.time for grade in self.grades.values())
        if self.has_penalty and has_times and not self.settings.due:
            yield (
                f"{self.slug}: no due date, so no penalty for students without an "
                f"extension, or for their partners; set due under [labs.{self.slug}]"
            )
        if self.roster and self.roster.is_anonymous:
            yield f"{self.slug}: {NO_NAMES}"
        if sheet := self.folder.sheets.get(self.slug):
            yield from deadline_remarks(sheet, self.slug, self.folder.settings)
        grades = self.grades.items()
        yield from self._lines(self._absences())
        late = [f"{student} ({grade.late})" for student, grade in grades if grade.late]
        granted = sorted(self.folder.extensions.get(self.slug, {}).items())
        extended = [f"{student} ({date_in(text)})" for student, text in granted]
        apart = [
            student for student, grade in grades if self._differs_from_partners(grade)
        ]
        yield from self._lines(
            {
                "LATE: {}": late,
                "extensions in Moodle: {}": extended,
                "graded with an earlier version of the lab, kit or secret; name their "
                "downloads to regrade: {}": self._outdated(rules),
                "partners with different submissions, graded separately: {}": apart,
                "also submitted the handout without any work, which does not count: "
                "{}": [*filter(self._has_unused_handout, self.grades)],
                "0 points for the handout without any work: {}": [
                    *filter(self._has_only_handout, self.grades)
                ],
            }
        )
        yield from sorted({*self._alternatives()})
        yield from self._by_cause(self._remarks, {})
        yield from self._lines(_signs_of_a_changed_lab(self.results))
        yield from self._lines(self._hidden_losses())
        yield from self._doubts_about_checks()
        for student, grade in grades:
            run = grade.entry.record.visible
            if run and (run.stopped or not run.ran):
                why = run.stopped or "no cell ran: see ulimit -a"
                yield f"{student}.{self.slug}: the nbval run did not finish ({why})"

    def _hidden_losses(self) -> _Lists:
        """Return who earned far less than the visible cases give."""
        students = []
        for student, grade in self.grades.items():
            losses = _lost_in_hidden_cases(grade.entry.record.result)
            lost = round(sum(losses.values()), 2)
            if lost > grade.result.points / 5 and not self._has_final_points(student):
                first = next(iter(losses))
                students.append(f"{student} ({lost:g} points, first in check {first})")
        return {"hidden cases cost more than a fifth of the lab's points: {}": students}

    def _doubts_about_checks(self) -> Iterator[str]:
        """Yield a line for each check with a stored doubt that withheld no grade."""
        by_check: dict[str, dict[str, str]] = defaultdict(dict)
        for result in self.results:
            if not result.refused:
                for check_id, doubt in result.doubts.items():
                    by_check[check_id][result.student] = doubt
        for _, by_student in sorted(by_check.items()):
            doubts = "; ".join(sorted(set(by_student.values())))
            yield f"{self.slug}: {doubts}. The points stand for {', '.join(by_student)}"

    def _has_only_handout(self, student: str) -> bool:
        counts = self.folder.histories.get((student, self.slug), NO_HISTORY).counts
        result = self.grades[student].published
        return bool(counts and counts.is_untouched and result.earned == 0)

    def _has_unused_handout(self, student: str) -> bool:
        history = self.folder.histories.get((student, self.slug), NO_HISTORY)
        if not history.counts or history.counts.is_untouched:
            return False
        attempts = (*history.attempts, *history.spares)
        return any(attempt.is_untouched for attempt in attempts)

    def _alternatives(self) -> Iterator[str]:
        """Yield the settings that settle a doubt for the whole lab."""
        for student in self.grades.keys() - self.excused:
            for doubt in self.grades[student].doubts:
                if doubt.reason:
                    words = '", "'.join([*self.settings.accept, doubt.reason])
                    line = f'accept = ["{words}"] under [labs.{self.slug}]'
                    yield f"{self.slug}: to {doubt.effect} instead, set {line}"

    def _remarks(self, _student: str, grade: Grade) -> Iterator[str]:
        """Yield what the teacher has decided about one grade."""
        for doubt in grade.accepted:
            yield f'{doubt.why}; "{doubt.reason}" is accepted, so the points stand'
        yield from self.folder.bindings.on_resubmission(grade)
        for row, why, _ in grade.lapsed:
            if why == REPLACED:
                yield f"not applied: the override ({row}) {why}"

    def _absences(self) -> _Lists:
        grades = self.grades
        ids = self.roster.ids if self.roster else ()
        ignored = sorted(
            student for student, lab in self.folder.chooser.ignored if lab == self.slug
        )
        return {
            "no submission from {}": [
                student
                for student in ids
                if student not in {*grades, *ignored, *self.excused}
            ],
            "no grade, since their attempts are ignored under [attempts]: {}": [
                student for student in ignored if student not in grades
            ],
            "not on the roster: {}": [
                student for student in grades if ids and student not in ids
            ],
        }

    def _lines(self, lists: _Lists) -> Iterator[str]:
        for text, names in lists.items():
            if names:
                yield f"{self.slug}: {text.format(', '.join(names))}"

    def _unread(self) -> _Lists:
        """Return the students whose work only the worksheet shows, by its cause."""
        students = [
            student
            for student, slug in sorted(self.folder.chooser.unread())
            if slug == self.slug and not self._has_final_points(student)
        ]
        sent = {*self.folder.chooser.senders(self.slug)}
        reopened = reopened_in(self.folder.sheets.get(self.slug))
        causes = defaultdict(list)
        for student in students:
            step = (
                "enter the final points" if student in sent else "grade a new download"
            )
            if student in reopened:
                step = REOPENED
            causes[f"{UNREAD}; {step}"].append(student)
        return causes

    def _by_cause(
        self, causes: Callable[[str, Grade], Iterable[str]], more: _Lists
    ) -> Iterator[str]:
        students = defaultdict(list)
        for student, grade in self.grades.items():
            for cause in dict.fromkeys(causes(student, grade)):
                students[cause].append(student)
        for cause, affected in {**students, **more}.items():
            ids = {student: self._detail(student, cause) for student in affected}
            if len(affected) == 1:
                yield f"{affected[0]}.{self.slug}: {cause}{ids[affected[0]]}"
            else:
                names = ", ".join(student + ids[student] for student in affected)
                yield f"{self.slug}, {len(affected)} students: {cause}: {names}"

    def _causes(self, student: str, grade: Grade) -> Iterator[str]:
        """Yield what is open about one grade."""
        if student in self.excused:
            return
        history = self.folder.histories.get((student, self.slug), NO_HISTORY)
        yield from (doubt.why + UNTIL_THEN for doubt in grade.doubts)
        refused = "" if grade.pending or grade.doubts else grade.result.refused
        if refused and refused != history.doubt:
            yield refused
        if not (history.counts or self._has_final_points(student)):
            asked = self.folder.chooser.assignments.questions
            yield from (doubt for doubt in history.doubts if doubt not in asked)
        for row, why, is_movable in grade.lapsed:
            line = f"not applied: the override ({row}) {why}"
            if is_movable:
                attempt = grade.entry.attempt or "all"
                yield f"{line}; to apply it, set its attempt to {attempt}"
            elif why not in (WAITS, REPLACED):
                yield line

    def _detail(self, student: str, cause: str) -> str:
        """Return what tells apart the students who share a cause."""
        for doubt in self.grades[student].doubts if student in self.grades else ():
            if doubt.detail and doubt.why + UNTIL_THEN == cause:
                return f" ({doubt.detail[:MAX_ERROR_CHARS]})"
        return self._attempt_ids(student) if "[attempts]" in cause else ""

    def _attempt_ids(self, student: str) -> str:
        history = self.folder.histories.get((student, self.slug), NO_HISTORY)
        ids = [
            f"{attempt.id} counts now" if attempt == history.counts else attempt.id
            for attempt in (*history.attempts, *history.spares)
        ]
        return f" (attempts: {', '.join(ids)})" if ids else ""

    def _applied(self, student: str) -> list[Override]:
        rows = self.folder.overrides.get((student, self.slug), [])
        lapsed = self.grades[student].lapsed if rows else ()
        return [row for row in rows if all(row is not lapse.row for lapse in lapsed)]

    def _has_final_points(self, student: str) -> bool:
        return any(row.is_final for row in self._applied(student))

    def _outdated(self, rules: str | None) -> list[str]:
        records = {
            student: self.grades[student].entry.record for student in self.enrolled
        }
        graded = [
            student for student, record in records.items() if record.result.checks
        ]
        return [
            student for student in graded if rules and records[student].rules != rules
        ]

    def _differs_from_partners(self, grade: Grade) -> bool:
        """Return whether a team has several files, other than by a change of groups."""
        keys = [(member, self.slug) for member in grade.entry.team]
        attempts = (self.folder.histories.get(key, NO_HISTORY).counts for key in keys)
        if all(attempt and attempt.is_group for attempt in attempts):
            return False
        team = [
            self.grades[member] for member in grade.entry.team if member in self.grades
        ]
        files = {member_grade.entry.record.result.content for member_grade in team}
        return len(files - {""}) > 1  # work that is not graded yet has no hash


def _lost_in_hidden_cases(result: Result) -> dict[str, float]:
    """Return the points that hidden cases cost, by check, in the lab's order.

    That includes the checks that build on one which a hidden case has failed.
    """
    losses = {}
    for check in result.checks:
        visible = [case.verdict for case in check.cases if not case.hidden]
        if visible and (lost := earned(check.points, *visible) - check.earned) > 0:
            losses[check.id] = lost
    return losses


def _signs_of_a_changed_lab(results: Sequence[Result]) -> _Lists:
    checks = [check for result in results for check in result.checks]
    unearned = {check.id for check in checks if check.points}
    unearned -= {check.id for check in checks if check.earned}
    has_several = len({result.content for result in results if result.checks}) > 1
    return {
        "nobody earned points for the checks {}; run p2pkit labs verify, and compare "
        "the lab with the handout": sorted(unearned) if has_several else [],
        "submitted a notebook that was not released for them: {}": [
            result.student for result in results if result.has(WrongTicket)
        ],
        "graded with today's checks and points, although their notebooks show others: "
        "{}": [result.student for result in results if result.has(OtherPoints)],
    }


def _repetitions(folder: GradesFolder) -> Iterator[str]:
    """Yield the uploads of a known file to another lab's assignment."""
    assignments = folder.chooser.assignments
    for attempt in folder.ledger.attempts.values():
        accepted = assignments.accepted(attempt)
        if accepted and not assignments.questions_on([attempt]):
            for entry in {
                sighting.label.entry
                for sighting in attempt.sightings
                if sighting not in accepted
            }:
                yield f"left out: {entry} repeats {attempt.id} in another assignment"


def _unmatched_entries(folder: GradesFolder) -> Iterator[str]:
    """Yield the stored files, marks and rows that belong to no attempt."""
    ledger = folder.ledger
    for path in ledger.orphans():
        yield (
            f"{path} belongs to no attempt, so a grade may be wrong: grade all "
            "downloads again"
        )
    if unknown := sorted(folder.settings.attempts.keys() - ledger.attempts.keys()):
        yield f"[attempts] names unknown ids: {', '.join(unknown)}"
    labels = ((attempt.label, attempt.lab) for attempt in folder.chooser.attempts)
    used = {key_of(attempt.own_key) for attempt in folder.chooser.attempts}
    if unused := [
        key for key in folder.register.unused_rows(labels) if key not in used
    ]:
        yield f"--names applies to no work for: {'; '.join(unused)}"


def _without_roster(folder: GradesFolder) -> Iterator[str]:
    """Yield notes on possibly mistyped or duplicate ids, if there is no roster."""
    if folder.register.roster is not None:
        return
    chooser = folder.chooser
    submitters = {
        chooser.spelling(student)
        for attempt in chooser.attempts
        for student in attempt.students
    }
    known = {student.casefold() for student, _ in folder.histories}
    for slug in sorted({slug for _, slug in folder.histories}):
        named = [
            ("extension", student) for student in folder.settings.lab(slug).extensions
        ]
        named += [
            ("override", student) for student, lab in folder.overrides if lab == slug
        ]
        for kind, name in named:
            if name.casefold() not in known:
                yield f"{slug}: the {kind} of {name} matches nobody"
        partners = {student for student, lab in folder.histories if lab == slug}
        if unseen := ", ".join(sorted(partners - submitters)):
            why = "have no attempt in any lab; add a roster to rule out typos"
            yield f"{slug}: these partners {why}: {unseen}"
    if aliases := folder.aliases():
        yield (
            "without a roster, one student may have several of the ids "
            f"{', '.join(aliases)}; give their ids in --names"
        )
