"""Whose an attempt is.

A group's upload belongs to those who were in the group when it was first graded. Only
the teacher changes that: in the table of names, or by giving the lab a gradebook of its
own. If a worksheet from before the upload gave the team, and the next one differs, the
teacher is asked. A student's upload changes its owner only by name and number in the
lab's gradebook.
"""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from operator import attrgetter

from msgspec import structs

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.assignments import Assignments, titles
from p2pkit.classroom.grading.submissions.attempts import Attempt, TeamSource
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.register import Register, Unassigned, key_of
from p2pkit.classroom.grading.submissions.times import unix_time
from p2pkit.classroom.lab_files.rosters import STUDENT, revealed_ids

KEPT = (
    "it stays assigned as it was first read, but now {}; give an id from the "
    "roster in --names"
)

UNBOUND = "its team is from a row of --names without a lab; begin the row with {}/"


class Owners:
    """Gives attempts their students."""

    def __init__(
        self,
        attempts: Sequence[Attempt],
        assignments: Assignments,
        register: Register,
        settings: Settings,
    ) -> None:
        self.register = register
        self.settings = settings
        self._assignments = assignments
        self._labs = {attempt.lab for attempt in filter(assignments.accepted, attempts)}
        # By a stored id, today's: its case may change, and an anonymous one is revealed
        tables = filter(None, [register.roster, *register.sheets.values()])
        self._ids = {key_of(id_): id_ for table in tables for id_ in table.ids}
        self._ids |= revealed_ids(register.sheets.values())
        self._labels: dict[str, list[Label]] = defaultdict(list)  # by lab
        self._labs_of_row: dict[str, set[str]] = defaultdict(set)
        self._team_uploads: dict[tuple[str, str], list[Attempt]] = defaultdict(list)
        self._graded = self._graded_uploads(attempts)
        self._corrected = {
            (attempt.group, attempt.file): students
            for attempt in attempts
            if (students := register.names.get(key_of(attempt.own_key)))
        }
        self._confirmed = {
            attempt.group
            for attempt in attempts
            if settings.attempts.get(attempt.id) == "counts"
            or "attempt" in settings.lab(attempt.lab).accept
        }
        # As they are stored, by lab and label
        self._owners: dict[tuple[str, str], tuple[str, ...]] = {}
        for attempt in sorted(attempts, key=attrgetter("sightings"), reverse=True):
            row = register.unbound_row(attempt.label, attempt.lab)
            self._labs_of_row[row].add(attempt.lab)
            self._labels[attempt.lab].append(attempt.label)
            if attempt.label.team:
                self._team_uploads[attempt.lab, attempt.label.team].append(attempt)
            elif attempt.is_own and not _is_inferred(attempt):
                self._owners[attempt.lab, attempt.label.text] = attempt.students
        # Blackboard's "Lab_jo_k" alone reads as "k"; others show where the title ends.
        labels = [
            sighting.label for attempt in attempts for sighting in attempt.sightings
        ]
        labels = sorted((label for label in labels if label.logins), key=titles)
        self._logins = {label.text: label.logins[-1:] for label in reversed(labels)}

    def assigned(self, attempt: Attempt) -> Attempt:
        """Return an attempt with its students, or with the reason why it has none."""
        assigned = self._by_label(attempt)
        if students := self._corrected.get((attempt.group, attempt.file)):
            return structs.replace(
                _unassigned(attempt),
                students=students,
                is_listed=True,
                is_group=assigned.is_group,
                team_source="gradebook" if assigned.is_group else "",
            )
        if not attempt.label.team or assigned.is_listed or not assigned.students:
            return assigned
        # A team of ILIAS has a folder for each member who has uploaded a file.
        uploads = self._team_uploads[attempt.lab, attempt.label.team]
        team = {id_ for upload in uploads for id_ in self._by_label(upload).students}
        return structs.replace(assigned, students=tuple(sorted(team)))

    def outdated(self, attempt: Attempt) -> Attempt:
        """Return an assigned attempt that is newer than today's worksheet."""
        first = self._graded.get((attempt.group, attempt.file))
        is_settled = first and first.team_source in ("gradebook", "regrouped")
        if is_settled or attempt.team_source != "gradebook":
            return attempt
        return structs.replace(attempt, team_source="outdated")

    def in_question(self, attempt: Attempt) -> set[str]:
        """Return the students of whom the teacher must say if an upload is theirs."""
        is_accepted = "teams" in self.settings.lab(attempt.lab).accept
        if not attempt.other_team or is_accepted or attempt.group in self._confirmed:
            return set()
        return {*attempt.students} ^ {*attempt.other_team}

    def _by_label(self, attempt: Attempt) -> Attempt:
        label = attempt.label
        if students := self.register.listed(label, attempt.lab):
            return self._by_names(attempt, students)
        if label.people:
            return self._by_export(attempt)
        if self.register.roster:
            return self._by_roster(attempt) if label.text else attempt
        if label.logins and _is_inferred(attempt):
            valid = tuple(filter(STUDENT.fullmatch, self._logins[label.text]))
            return structs.replace(attempt, students=valid or attempt.students)
        return attempt

    def _by_names(self, attempt: Attempt, students: tuple[str, ...]) -> Attempt:
        problem = ""
        if row := self.register.unbound_row(attempt.label, attempt.lab):
            problem = UNBOUND.format(attempt.lab)
            # Teams change, so a row that fits several labs is certain for none.
            if len(self._labs_of_row[row]) > 1:
                students = ()
        return structs.replace(
            _unassigned(attempt), students=students, is_listed=True, problem=problem
        )

    def _by_export(self, attempt: Attempt) -> Attempt:
        """Assign the members in Gradescope's newest export, since teams can change."""
        exports = [sighting for sighting in attempt.sightings if sighting.label.people]
        dates = {export: unix_time(export.dated, self.settings) for export in exports}
        newest = [
            export for export in exports if dates[export] in (0, max(dates.values()))
        ]
        try:
            lists = [
                self.register.students(export.label, attempt.lab) for export in newest
            ]
        except Unassigned as error:
            return structs.replace(attempt, problem=str(error))
        students = tuple(dict.fromkeys(chain.from_iterable(lists)))
        agreed = set(students).intersection(*lists)
        disputed = tuple(student for student in students if student not in agreed)
        return structs.replace(
            _unassigned(attempt), students=students, disputed=disputed
        )

    def _by_roster(self, attempt: Attempt) -> Attempt:
        first = self._graded.get((attempt.group, attempt.file))
        if first is None or attempt.is_own:
            return self._by_todays_tables(attempt)
        source = first.team_source
        team = self._todays_ids(first.students)
        other = self._todays_ids(first.other_team)
        today = self._by_todays_tables(_unassigned(attempt))
        match source:
            case "regrouped":  # it gave grades only if the teacher had confirmed it
                source = "gradebook"
                is_confirmed = attempt.group in self._confirmed
                team, other = (other, team) if is_confirmed else (team, ())
            case "outdated" if today.team_source == "gradebook":
                source = "gradebook"
                other = today.students if {*today.students} != {*team} else ()
            case "roster" | "shared" if today.team_source == "gradebook":
                return today
            case "shared" if self._source(attempt.lab) == "roster":
                source = "roster"
        return structs.replace(
            _unassigned(attempt),
            students=team,
            is_group=True,
            team_source=source,
            other_team=other,
        )

    def _todays_ids(self, stored: Sequence[str]) -> tuple[str, ...]:
        return tuple(self._ids.get(key_of(id_), id_) for id_ in stored)

    def _graded_uploads(
        self, attempts: Sequence[Attempt]
    ) -> dict[tuple[tuple[str, str], str], Attempt]:
        """Return the uploads that have their team, by group and file.

        The key is not their id, which changes if the group is renamed.
        """
        graded = [attempt for attempt in attempts if attempt.team_source]
        stored = {key_of(id_) for attempt in graded for id_ in attempt.students}
        if stored.isdisjoint(self._ids):  # the roster has another column of ids
            return {}
        return {(attempt.group, attempt.file): attempt for attempt in graded}

    def _by_todays_tables(self, attempt: Attempt) -> Attempt:
        register = self.register
        label = attempt.label
        lab = attempt.lab
        owner = self._owners.get((lab, label.text))
        if owner and not attempt.students:
            attempt = structs.replace(_unassigned(attempt), students=owner)
        try:
            students = tuple(register.students(label, lab, self._labels[lab]))
        except Unassigned as error:
            return self._unmatched(attempt, str(error))
        is_moved = {*map(key_of, students)} != {*map(key_of, attempt.students)}
        if owner and is_moved and lab not in register.assignments(label):
            problem = KEPT.format(f"it matches {' and '.join(students)}")
            return structs.replace(attempt, problem=problem)
        attempt = _unassigned(attempt)
        if not register.is_group(label, lab):
            return structs.replace(attempt, students=students)
        if label.platform == "moodle" and self._is_shared(label, lab):
            problem = f"several groups are called {label.name!r}"
            return structs.replace(attempt, problem=problem)
        # It gets no grade at another lab's assignment, or with a worksheet without it.
        is_graded = self._assignments.accepted(attempt) and (
            register.time_of(label, students, lab) != ""
        )
        source = self._source(lab) if is_graded else ""
        return structs.replace(
            attempt, students=students, is_group=True, team_source=source
        )

    def _source(self, lab: str) -> TeamSource:
        """Return which table has a lab's groups today."""
        if self.register.has_groups(lab):
            return "shared" if self.settings.shares_gradebook(lab) else "gradebook"
        is_alone = self._labs == {lab} and not self.register.borrows_worksheet(lab)
        return "roster" if is_alone else "shared"

    def _is_shared(self, label: Label, lab: str) -> bool:
        namesakes = (other for other in self._labels[lab] if other.name == label.name)
        return any(other.number != label.number for other in namesakes)

    def _unmatched(self, attempt: Attempt, why: str) -> Attempt:
        if not attempt.students:
            return structs.replace(_unassigned(attempt), problem=why)
        ids = self.register.roster.ids if self.register.roster else ()
        has_left = {*map(key_of, ids)}.isdisjoint(map(key_of, attempt.students))
        return structs.replace(attempt, problem="" if has_left else KEPT.format(why))


def _unassigned(attempt: Attempt) -> Attempt:
    return Attempt(
        attempt.lab,
        attempt.content,
        attempt.sightings,
        is_untouched=attempt.is_untouched,
    )


def _is_inferred(attempt: Attempt) -> bool:
    """Return whether an attempt's id is the one that its label gives with no roster."""
    if logins := {
        (login,) for sighting in attempt.sightings for login in sighting.label.logins
    }:
        return attempt.students in logins
    with suppress(Unassigned):
        return (*Register().students(attempt.label, attempt.lab),) == attempt.students
    return False
