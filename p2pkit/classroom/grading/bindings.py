"""Which attempt an override is for.

A row without an attempt's id is for the attempt that counted when the row was added, or
for the first attempt if there was none yet.
"""

from collections.abc import Iterator, Mapping, Sequence

from p2pkit.classroom.grading.gradebook import Grade, Lapse
from p2pkit.classroom.grading.overrides import EVERY_ATTEMPT, Override, Overrides
from p2pkit.classroom.grading.submissions.attempts import Attempt
from p2pkit.classroom.grading.submissions.choosing import Chooser, History
from p2pkit.classroom.grading.submissions.spare_uploads import Substance, substance
from p2pkit.classroom.lab_files.rosters import ANONYMOUS, revealed_ids
from p2pkit.core import LabError

Key = tuple[str, str]
"""A student and a lab."""

NO_HISTORY = History((), None)

WAITS = "waits until it is decided which attempt counts"

REPLACED = "is for another attempt, and another row sets the same value"


class Bindings:
    """The teacher's overrides, and the files that they were made for.

    `made_for` has the hashes of those files by `Override.key`; it gains the new rows.
    A hash is repeated for each of the `_detours` that were known then.
    """

    def __init__(
        self, rows: Overrides, chooser: Chooser, made_for: Mapping[str, tuple[str, ...]]
    ) -> None:
        self.chooser = chooser
        revealed = revealed_ids(chooser.register.sheets.values())
        made_for = {_renamed(key, revealed): files for key, files in made_for.items()}
        self.rows: dict[Key, list[Override]] = {}
        for (student, slug), of_grade in sorted(rows.items()):
            self.rows.setdefault((chooser.spelling(student), slug), []).extend(of_grade)
        self.made_for: dict[str, tuple[str, ...]] = {}
        for key, of_grade in self.rows.items():
            files = {candidate.content for candidate in self._history(key).candidates}
            now = tuple(sorted(files)) * (1 + self._detours(key))
            for name in (row.key(*key) for row in of_grade):
                self.made_for[name] = made_for.get(name, now)

    def require_known_attempts(self) -> None:
        """Refuse an override whose id is unknown, once its lab has attempts."""
        labs = {attempt.lab for attempt in self.chooser.attempts}
        known = {"", EVERY_ATTEMPT, *(attempt.id for attempt in self.chooser.attempts)}
        for (student, slug), rows in self.rows.items():
            for row in rows:
                if slug in labs and row.attempt not in known:
                    reason = (
                        f"an override of {student}.{slug} names the unknown attempt "
                        f"{row.attempt}: correct the id, or grade the download that "
                        "has it"
                    )
                    raise LabError(reason)

    def split(
        self, key: Key, *, is_ungradable: bool
    ) -> tuple[list[Override], list[Lapse]]:
        """Return the rows of a grade that apply, and those that do not."""
        applied = []
        lapsed = []
        for index, row in enumerate(self.rows.get(key, ())):
            if lapse := self._lapse(key, index, is_ungradable=is_ungradable):
                lapsed.append(lapse)
            else:
                applied.append(row)
        return applied, lapsed

    def unconfirmed(self, grade: Grade) -> Iterator[str]:
        """Yield notes on applied rows whose effect depends on when they were added."""
        key = grade.entry.key
        attempt = grade.entry.attempt
        history = self.chooser.histories.get(key)
        if history is None:
            return
        rows = self._applied(grade)
        for row in rows:
            made_for = self.made_for[row.key(*key)]
            if not made_for and self._passed_to_resubmission(row, key):
                yield (
                    f"the override ({row}) applies to a resubmission; confirm it with "
                    f"the attempt {attempt}, or remove it"
                )
            known_detours = len(made_for) - len({*made_for})
            is_waiver = row.late_days is not None and row.attempt != EVERY_ATTEMPT
            if is_waiver and self._detours(key) > known_detours:
                yield (
                    f"the override ({row}) applies to a file that was replaced and "
                    "submitted again; remove it, or set its attempt to all"
                )
        finals = [row for row in rows if row.is_final]
        if len(finals) == 1:
            (row,) = finals
            if not (row.attempt or self.made_for[row.key(*key)]):
                yield (
                    f"the final grade ({row}) was entered before any attempt was read, "
                    "and now there is one; remove it, or set its attempt to "
                    f"{attempt or EVERY_ATTEMPT}"
                )

    def on_resubmission(self, grade: Grade) -> Iterator[str]:
        """Yield which points were entered while a resubmission counted."""
        key = grade.entry.key
        attempt = grade.entry.attempt
        for row in self._applied(grade):
            has_points = row.points is not None or row.adjust
            is_bound = bool(self.made_for[row.key(*key)])
            if has_points and is_bound and self._passed_to_resubmission(row, key):
                yield f"the override ({row}) applies to the resubmission {attempt}"

    def _applied(self, grade: Grade) -> list[Override]:
        lapsed = [lapse.row for lapse in grade.lapsed]
        return [row for row in self.rows.get(grade.entry.key, ()) if row not in lapsed]

    def _passed_to_resubmission(self, row: Override, key: Key) -> bool:
        history = self._history(key)
        is_comment = row._replace(comment="") == Override()
        if not history.counts or row.attempt or is_comment:
            return False
        content = history.counts.content
        if content not in self._first(history.attempts):
            return True
        # A row from before any attempt may be for an ignored or a partner's file.
        oldest = self._first(self._work_of_team(key)) or [content]
        return not self.made_for[row.key(*key)] and content not in oldest

    def _detours(self, key: Key) -> int:
        """Return how many uploads the team made between two of the file that counts."""
        counts = self._history(key).counts
        if not counts:
            return 0
        ids = {attempt.id for attempt in self._work_of_team(key)}
        uploads = [upload for id_ in ids for upload in self.chooser.uploads[id_]]
        same = [
            upload for upload in uploads if upload.attempt.content == counts.content
        ]
        return sum(
            any(upload.precedes(other) for upload in same)
            and any(map(other.precedes, same))
            for other in uploads
            if other not in same
        )

    def _work_of_team(self, key: Key) -> list[Attempt]:
        student, slug = key
        history = self._history(key)
        work: list[Attempt] = []
        for member in history.team or [student]:
            work += self.chooser.histories.get((member, slug), history).attempts
            work += self.chooser.ignored.get((member, slug), ())
        return work

    def _lapse(self, key: Key, index: int, *, is_ungradable: bool) -> Lapse | None:
        """Return why one of a grade's overrides is not applied; None if it is."""
        rows = self.rows[key]
        history = self._history(key)
        row = rows[index]
        if other := self._other_attempt(row, key):
            # Of the rows for one value, only the last can be moved, and only if no
            # row is for this attempt already.
            current = [
                candidate
                for candidate in rows
                if not self._other_attempt(candidate, key)
            ]
            if any(map(row.clashes, [*rows[index + 1 :], *current])):
                return Lapse(row, REPLACED)
            return Lapse(row, f"was made for {other}", is_movable=True)
        if history.attempts and not history.counts and not row.is_final:
            return Lapse(row, WAITS)
        if is_ungradable and row.check and row.points is not None:
            return Lapse(row, "is for a check, but the attempt could not be graded")
        return None

    def _other_attempt(self, row: Override, key: Key) -> str:
        """Describe the attempt that an override is for; empty if it may count."""
        history = self._history(key)
        attempts = (*history.attempts, *history.spares)
        contents = {attempt.id: attempt.content for attempt in attempts}
        made_for = {*(self.made_for[row.key(*key)] or self._first(history.attempts))}
        if row.attempt:
            made_for = {contents.get(row.attempt, row.attempt)}
        if not made_for or row.attempt == EVERY_ATTEMPT:
            return ""
        current = [*history.candidates]
        if history.counts and history.counts.is_untouched:  # it brings no new work
            current += (
                other for other in attempts if substance(other) is Substance.PICTURE
            )
        if made_for & {attempt.content for attempt in current}:
            return ""
        if made_for & {*contents.values()}:
            return "another attempt"
        for attempt in self.chooser.attempts:
            if attempt.id in self.chooser.ignored_ids and made_for & {
                attempt.id,
                attempt.content,
            }:
                return "an attempt that is ignored"
        return "an attempt that is not this student's in this lab"

    def _first(self, attempts: Sequence[Attempt]) -> list[str]:
        """Return the hash of the first attempt that is not left out, if any."""

        def age(attempt: Attempt) -> tuple[object, ...]:  # a file may be uploaded again
            first = self.chooser.uploads[attempt.id][0]
            return first.time[::-1] if first.time else (), first.number, first.date

        unsettled = self.chooser.unsettled
        in_order = sorted(attempts, key=age)
        return [attempt.content for attempt in in_order if attempt.id not in unsettled][
            :1
        ]

    def _history(self, key: Key) -> History:
        return self.chooser.histories.get(key, NO_HISTORY)


def _renamed(key: str, revealed: Mapping[str, str]) -> str:
    """Return an `Override.key` with the student's id in place of her anonymous one."""
    match = ANONYMOUS.match(key)
    if match and match[0] in revealed:
        return revealed[match[0]].casefold() + key[match.end() :]
    return key
