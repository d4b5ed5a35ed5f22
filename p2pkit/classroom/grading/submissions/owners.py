"""Whose an attempt is: by today's tables, or as it was first read.

A stored team changes only with the lab's own table, since the roster's groups may be
those of a later lab. It also holds for the group's other attempts at that lab. Likewise
a stored student changes only by name and number in the lab's own table.
"""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from itertools import chain
from operator import attrgetter

from msgspec import structs

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.assignments import Assignments, titles
from p2pkit.classroom.grading.submissions.attempts import Attempt
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.register import Register, Unassigned, key_of
from p2pkit.classroom.grading.submissions.times import unix_time
from p2pkit.classroom.lab_files.rosters import STUDENT, revealed_ids

OTHER_TEAM = (
    "the team stays as it was first read, but the roster now has another; to confirm "
    "or change it, set the lab's gradebook to a table with its groups"
)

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
        self._revealed = revealed_ids(register.sheets.values())
        self._labels: dict[str, list[Label]] = defaultdict(list)  # by lab
        self._labs_of_row: dict[str, set[str]] = defaultdict(set)
        # As they are stored, by lab and by the name of the group or the submitter
        self._teams: dict[tuple[str, str], tuple[str, ...]] = {}
        self._owners: dict[tuple[str, str], tuple[str, ...]] = {}
        for attempt in sorted(attempts, key=attrgetter("sightings"), reverse=True):
            row = register.unbound_row(attempt.label, attempt.lab)
            self._labs_of_row[row].add(attempt.lab)
            self._labels[attempt.lab].append(attempt.label)
            is_roster_group = attempt.is_group and not register.has_groups(attempt.lab)
            if is_roster_group and assignments.accepted(attempt):
                self._teams[_group(attempt)] = attempt.students
            if attempt.is_own and not _is_inferred(attempt):
                self._owners[attempt.lab, attempt.label.text] = attempt.students
        # Blackboard's "Lab_jo_k" alone reads as "k"; others show where the title ends.
        labels = [
            sighting.label for attempt in attempts for sighting in attempt.sightings
        ]
        labels = sorted((label for label in labels if label.logins), key=titles)
        self._logins = {label.text: label.logins[-1:] for label in reversed(labels)}

    def assigned(self, attempt: Attempt) -> Attempt:
        """Return an attempt with its students, or with the reason why it has none."""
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
        register = self.register
        label = attempt.label
        lab = attempt.lab
        attempt = self._as_stored(attempt)
        try:
            students = tuple(register.students(label, lab, self._labels[lab]))
        except Unassigned as error:
            return self._unmatched(attempt, str(error))
        is_moved = {*map(key_of, students)} != {*map(key_of, attempt.students)}
        if attempt.is_group and not register.has_groups(lab):
            if is_moved:
                return structs.replace(attempt, problem=OTHER_TEAM)
            return structs.replace(attempt, students=students, problem="")  # their case
        has_owner = (lab, label.text) in self._owners
        if has_owner and is_moved and lab not in register.assignments(label):
            problem = KEPT.format(f"it matches {' and '.join(students)}")
            return structs.replace(attempt, problem=problem)
        is_group = register.is_group(label, lab)
        if is_group and label.platform == "moodle" and self._is_shared(label, lab):
            problem = f"several groups are called {label.name!r}"
            return structs.replace(_unassigned(attempt), problem=problem)
        team = students if is_group and register.has_groups(lab) else ()
        first = [self._revealed.get(key_of(id_), id_) for id_ in attempt.first_team]
        return structs.replace(
            _unassigned(attempt),
            students=students,
            is_group=is_group,
            first_team=tuple(first or team),
        )

    def _is_shared(self, label: Label, lab: str) -> bool:
        namesakes = (other for other in self._labels[lab] if other.name == label.name)
        return any(other.number != label.number for other in namesakes)

    def _as_stored(self, attempt: Attempt) -> Attempt:
        """Give a new attempt the students of its submitter's earlier attempts."""
        if attempt.students:
            return attempt
        team = self._teams.get(_group(attempt))
        if team and not self.register.knows(attempt.label):
            return structs.replace(_unassigned(attempt), students=team, is_group=True)
        if owner := self._owners.get((attempt.lab, attempt.label.text)):
            return structs.replace(_unassigned(attempt), students=owner)
        return attempt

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


def _group(attempt: Attempt) -> tuple[str, str]:
    label = attempt.label
    return attempt.lab, label.logins[-1] if label.logins else label.name or label.text
