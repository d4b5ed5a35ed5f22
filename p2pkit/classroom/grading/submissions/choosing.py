"""Which attempt counts for each student and lab.

Everything here is a function of a set of attempts: their order never matters. A choice
takes three steps: `Chooser._pool` selects the attempts that compete, `Chooser._history`
picks one or says why it cannot, and `Chooser._doubts` lists what that assumed.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import Enum
from functools import cached_property
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.notebooks import Submission
from p2pkit.classroom.grading.settings import Pairs, Settings
from p2pkit.classroom.grading.submissions.assignments import Assignments
from p2pkit.classroom.grading.submissions.attempts import Attempt, Download, ignored_ids
from p2pkit.classroom.grading.submissions.owners import Owners
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.spare_uploads import (
    Substance,
    split_spares,
    substance,
)
from p2pkit.classroom.grading.submissions.statuses import reopened_in
from p2pkit.classroom.grading.submissions.times import (
    UNKNOWN,
    Interval,
    Upload,
    file_date,
    first_upload,
    named_uploads,
    unix_time,
    upload_number,
)
from p2pkit.classroom.grading.submissions.worksheets import Worksheets

UNDECIDED = "it is unknown which attempt is the latest; choose one under [attempts]"

SEVERAL_MARKED = 'several attempts are marked "counts" under [attempts]; keep one mark'

SETTLE = 'to confirm or change this, mark an attempt "counts" under [attempts]'

DISPUTED = (
    "exports of the same date disagree on the members of the submission; grade a new "
    "export"
)

LEFT_OUT = (
    'left out: its download is for another lab; to grade it, set {} = "counts" under '
    "[attempts]"
)

PARTNERS_DIFFER = (
    "the partners submitted different files, and that of the first in the pair counts; "
    "to change this, reorder the lab's pairs"
)


class Guess(Enum):
    """A way to choose an attempt against which there is no evidence."""

    BY_NAME = "was chosen by its name over"
    BEFORE_PDF = "counts, but a newer version may have been uploaded as"
    NEWEST_FILE = "submission times are missing or equal, so the newest file counts"
    NEWEST_DOWNLOAD = (
        "no worksheet has its time, so the file in the newest download counts"
    )


class Assumption(NamedTuple):
    """A way in which an attempt counts on incomplete evidence."""

    text: str
    guess: Guess | None = None  # None if there is a sign that another attempt counts


class History(NamedTuple):
    """The attempts of one student at one lab."""

    attempts: tuple[Attempt, ...]  # oldest first
    counts: Attempt | None  # None if all are left out, or the latest is unknown
    upload: Upload | None = None  # whose time holds; None if it went to another lab
    doubts: tuple[str, ...] = ()  # what the teacher should decide
    team: tuple[str, ...] = ()
    is_own: bool = True  # false if it counts through a partner or a group
    candidates: tuple[Attempt, ...] = ()  # the one that counts, or those that may
    spares: tuple[Attempt, ...] = ()  # the other notebooks of the same submissions
    assumptions: tuple[Assumption, ...] = ()
    has_several_teams: bool = False  # whether uploads of different groups compete

    @property
    def assumed(self) -> str:
        texts = [assumption.text for assumption in self.assumptions]
        return "; ".join([*texts, SETTLE]) if texts else ""

    @property
    def doubt(self) -> str:
        return "; ".join(filter(None, [*self.doubts, self.assumed]))

    def submission(self, student: str, path: Path) -> Submission:
        return Submission(path, student, self.attempts[0].lab, self.team)


class _Pool(NamedTuple):
    """A student's attempts at a lab; each list is part of the one before it."""

    attempts: list[Attempt]
    eligible: list[Attempt]  # the marked ones, or those at the lab's own assignment
    competing: list[Attempt]
    is_marked: bool = False
    questions: Sequence[str] = ()  # which lab a download is for, if that is open


class Chooser:
    """Decides which attempt counts for each student and lab.

    Attributes
    ----------
    histories, ignored
        By student and lab, the decisions and the attempts that are marked "ignore".
    attempts
        All attempts, with their students.
    paired
        Those that are no spares, with the times of today's worksheets.
    uploads
        By id, an attempt's uploads, oldest first.
    left_out, unassigned
        By id, why an attempt counts for nobody although no later one replaces it.
    in_question
        By group's upload, the students of whom it is unknown whether it is theirs.
    open_labs
        The labs with work that may be any student's, or another lab's.
    """

    def __init__(
        self,
        attempts: Sequence[Attempt],
        downloads: Mapping[str, Download],
        register: Register,
        settings: Settings,
        pairs: Mapping[str, Pairs],
    ) -> None:
        self.register = register
        self.settings = settings
        self.assignments = Assignments(attempts, downloads, register, settings)
        owners = Owners(attempts, self.assignments, register, settings)
        self.attempts = [*map(owners.assigned, attempts)]
        self.worksheets = Worksheets(self.attempts, downloads, register, settings)
        self.attempts = [
            owners.outdated(attempt)
            if attempt.is_group and self.worksheets.is_outdated(attempt)
            else attempt
            for attempt in self.attempts
        ]
        self.ignored_ids = ignored_ids(self.attempts, settings)
        self.ignored: dict[tuple[str, str], list[Attempt]] = {}
        self.left_out: dict[str, str] = {}
        self.unassigned: dict[str, str] = {}
        self.open_labs: set[str] = set()
        self.paired: list[Attempt] = []
        self.uploads: dict[str, list[Upload]] = defaultdict(list)
        self._groups: dict[tuple[str, str], list[Attempt]] = {}
        self._spellings: dict[str, str] = {}
        self._exported: dict[str, float] = defaultdict(float)  # the newest, by lab
        chosen = settings.attempts.keys() - self.ignored_ids
        standing, spares, self._beaten = split_spares(
            self.attempts, chosen, self.ignored_ids
        )
        self._find_uploads(standing)
        self._group_by_student()
        self.in_question: dict[Attempt, set[str]] = {}
        for attempt in self.paired:
            students = owners.in_question(attempt)
            if students and attempt.id not in self.ignored_ids:
                self.in_question[attempt] = students
                self.open_labs.add(attempt.lab)
        # By lab, the notebooks of other labs that were sent to its assignment
        self._strays: dict[str, list[Attempt]] = defaultdict(list)
        for attempt in self.paired:
            if attempt.id not in settings.attempts:
                for slug in self.assignments.sent_to(attempt):
                    self._strays[slug].append(attempt)
        self.histories: dict[tuple[str, str], History] = {}
        for (student, slug), group in self._groups.items():
            self._add(student, slug, self._pool(group))
        for spare in sorted(spares, key=lambda spare: spare.id):
            self._add_spare(spare)
        for slug in pairs:
            for pair in pairs[slug]:
                self._share(slug, [*map(self.spelling, pair)])

    @property
    def unsettled(self) -> dict[str, str]:
        return self.left_out | self.unassigned

    def spelling(self, student: str) -> str:
        """Return an id as the attempts have it, whatever its case."""
        return self._spellings.setdefault(student.casefold(), student)

    def spelled(self, pairs: Pairs) -> set[frozenset[str]]:
        """Return pairs with their ids as the attempts have them, whatever the case."""
        return {frozenset(map(self.spelling, pair)) for pair in pairs}

    def last_date(self) -> float:
        """Return the latest date in any download, as a Unix time known to be past.

        A file's date may come from a student's clock, so one in the future is ignored.
        """
        sightings = [
            sighting for attempt in self.paired for sighting in attempt.sightings
        ]
        dates = [unix_time(sighting.dated, self.settings) for sighting in sightings]
        times = [unix_time(sighting.when, self.settings) for sighting in sightings]
        return max([0.0, *times, *(date for date in dates if date <= time.time())])

    def senders(self, slug: str) -> Iterator[str]:
        """Yield the students who sent another lab's notebook to a lab's assignment."""
        for stray in self._strays[slug]:
            yield from map(self.spelling, stray.students)

    def unread(self) -> set[tuple[str, str]]:
        """Return the students and labs that have a submission, but no attempt."""
        # A worksheet that gives no attempt a time may be another assignment's.
        labs = {
            attempt.lab
            for attempt in self.paired
            if self.register.time_of(attempt.label, attempt.students, attempt.lab)
            and self.assignments.accepted(attempt)
        }
        listed = {
            (name, slug) for slug in [*self._strays] for name in self.senders(slug)
        }
        for lab in labs:
            labels = [attempt.label for attempt in self.paired if attempt.lab == lab]
            others = self.register.other_submitters(labels, lab)
            others |= reopened_in(self.register.worksheet(lab, labels))
            listed |= {(self.spelling(student), lab) for student in others}
        for (lab, _), uploads in self.group_uploads.items():
            if self.worksheets.lacks_upload(uploads):
                listed |= {(student, lab) for student in self.members(uploads)}
        return listed - {*self._groups, *self.ignored}

    @cached_property
    def group_uploads(self) -> dict[tuple[str, str], list[Attempt]]:
        """By `Attempt.group`, the uploads that have their team, oldest first."""
        uploads = defaultdict(list)
        for attempt in sorted(self.paired, key=self._age):
            if attempt.team_source and attempt.id not in self.ignored_ids:
                uploads[attempt.group].append(attempt)
        return dict(uploads)

    def latest_of(self, uploads: list[Attempt]) -> Attempt:
        """Return the last of a group's uploads, which may repeat an earlier file."""
        return self._latest(uploads)[-1]

    def members(self, uploads: Sequence[Attempt]) -> set[str]:
        """Return today's members of the group that made some uploads."""
        groups = (self.register.members(each.label, each.lab) for each in uploads)
        return set[str]().union(*groups)

    def _find_uploads(self, standing: list[Attempt]) -> None:
        by_submitter = defaultdict(list)
        for attempt in standing:
            accepted = self.assignments.accepted(attempt)
            is_apart = not accepted and not _is_numbered(attempt)
            key = attempt.submitter, is_apart
            sightings = accepted or attempt.sightings
            by_submitter[key].append(structs.replace(attempt, sightings=sightings))
        for attempts in by_submitter.values():
            if attempts[0].label.platform == "moodle":
                paired = [*map(self.worksheets.paired, attempts)]
                uploads = self.worksheets.uploads(paired)
            else:
                paired = attempts
                uploads = [
                    upload
                    for attempt in paired
                    for upload in named_uploads(attempt, self.settings)
                ]
            self.paired += paired
            for upload in uploads:
                self.uploads[upload.attempt.id].append(upload)

    def _group_by_student(self) -> None:
        for attempt in sorted(self.paired, key=self._age):
            is_ignored = attempt.id in self.ignored_ids
            if self.assignments.accepted(attempt):
                newest = max(self._exported[attempt.lab], self._export_date(attempt))
                self._exported[attempt.lab] = newest
            if not (attempt.students or is_ignored or attempt.label.is_test_student):
                self._unassign(attempt, attempt.problem)
            groups = self.ignored if is_ignored else self._groups
            # Ids that differ only in case share a folder on many systems.
            for student in map(self.spelling, attempt.students):
                groups.setdefault((student, attempt.lab), []).append(attempt)
        if self.register.roster:
            for student in self.register.roster.ids:
                self.spelling(student)  # stored pairs may have another case

    def _pool(self, group: list[Attempt]) -> _Pool:
        """Select the attempts that compete: the marked ones, if there are any."""
        # Release 0.1.0 stored no labels, so its files reappear as labeled attempts.
        labeled = {attempt.content for attempt in group if attempt.label.text}
        group = [
            attempt
            for attempt in group
            if attempt.label.text or attempt.content not in labeled
        ]
        if marked := [
            attempt for attempt in group if attempt.id in self.settings.attempts
        ]:
            return _Pool(group, marked, _own_first(marked), is_marked=True)
        if questions := self.assignments.questions_on(group):
            return _Pool(group, group, group, questions=questions)
        accepted = [attempt for attempt in group if self.assignments.accepted(attempt)]
        competing = self._comparable(accepted)
        if not _are_namesakes(competing):
            competing = self._comparable(_with_work(accepted))
        return _Pool(group, accepted, competing)

    def _add(self, student: str, slug: str, pool: _Pool) -> None:
        """Record a student's history, and the attempts that count for no student."""
        for attempt in pool.attempts:
            if attempt not in pool.eligible and not pool.is_marked:
                self.left_out[attempt.id] = LEFT_OUT.format(attempt.id)
        if pool.questions:
            self.open_labs.add(slug)
            history = _undecided(pool, pool.competing, *pool.questions)
            self.histories[student, slug] = history
        elif _are_namesakes(pool.competing):
            for attempt in pool.competing:
                self._unassign(attempt, f"several different submitters match {student}")
        elif pool.competing:
            self.histories[student, slug] = self._history(student, pool)

    def _add_spare(self, spare: Attempt) -> None:
        for student in map(self.spelling, spare.students):
            if history := self.histories.get((student, spare.lab)):
                spares = (*history.spares, spare)
                self.histories[student, spare.lab] = history._replace(spares=spares)

    def _history(self, student: str, pool: _Pool) -> History:
        """Return the marked or else the latest attempt, unless something is open."""
        candidates = pool.competing if pool.is_marked else self._latest(pool.competing)
        if _have_different_files(candidates):
            why = SEVERAL_MARKED if pool.is_marked else UNDECIDED
            return _undecided(pool, candidates, why)
        counts = candidates[-1]
        rivalry = self.assignments.rivalry(counts, _with_work(pool.eligible))
        if rivalry:
            return _undecided(pool, _with_work(pool.eligible), rivalry)
        if student in map(self.spelling, counts.disputed):
            return _undecided(pool, candidates, DISPUTED)
        evidence = self._evidence(student, counts.lab)
        upload = None
        if counts in evidence:
            upload = first_upload(self._last(counts), self._uploads(evidence))
        return History(
            attempts=tuple(pool.attempts),
            counts=counts,
            upload=upload,
            doubts=tuple(self._doubts(student, counts, pool, evidence)),
            team=_team(counts, evidence),
            is_own=counts.is_own,
            candidates=tuple(candidates),
            assumptions=() if pool.is_marked else (*self._assumptions(counts, pool),),
            has_several_teams=not pool.is_marked
            and any(_is_other_team(counts, other) for other in pool.competing),
        )

    def _doubts(
        self, student: str, counts: Attempt, pool: _Pool, evidence: list[Attempt]
    ) -> Iterator[str]:
        """Yield what the teacher should confirm about the attempt that counts."""
        if counts.problem:
            yield counts.problem
        if counts not in evidence and not counts.is_own:
            team = ", ".join(counts.students)
            yield f"it came with another assignment; check that its team is {team}"
        if pool.is_marked:  # a mark confirms all that follows
            if _have_different_files(pool.eligible):
                yield "of the marked attempts, the student's own counts"
            return
        if student in self.worksheets.leavers(counts):
            return  # what the group has done since is not hers
        if counts.is_group:  # with what it uploaded while she was elsewhere
            evidence = [*evidence, *self.group_uploads.get(counts.group, ())]
        if remark := self.worksheets.remark(counts, self._uploads(evidence)):
            yield remark

    def _comparable(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return the attempts to compare by time when none is marked."""
        # Gradescope exports only the active submission, which may be an earlier one.
        newest = max(map(self._export_date, attempts), default=0.0)
        return _own_first(
            [  # a migrated one has no export date, only its own time
                attempt
                for attempt in _highest(attempts, self._export_date)
                if self._export_date(attempt)
                or not attempt.label.people
                or unix_time(attempt.sightings[0].when, self.settings) >= newest
            ]
        )

    def _latest(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return the attempts that may be the latest."""
        uploads = self._unsurpassed(attempts)
        if _have_different_files(upload.attempt for upload in uploads):
            uploads = _newest_files(uploads)
        return [upload.attempt for upload in uploads]

    def _unsurpassed(self, attempts: list[Attempt]) -> list[Upload]:
        """Return each attempt's last upload, unless superseded by time or number."""
        lasts = [*map(self._last, attempts)]
        return [
            upload for upload in lasts if not any(map(upload.precedes, lasts))
        ] or lasts

    def _assumptions(self, counts: Attempt, pool: _Pool) -> Iterator[Assumption]:
        compared = pool.competing
        others = [
            other
            for other in _with_work(pool.eligible)
            if other.content != counts.content
        ]
        rivals = [attempt for attempt in others if attempt in compared]
        last = self._last(counts)
        unordered = [upload.attempt for upload in self._unsurpassed(compared)]
        if _have_different_files(unordered):
            yield Assumption(Guess.NEWEST_FILE.value, Guess.NEWEST_FILE)
            for rival in rivals:
                if not self._last(rival).time and self._last_seen(rival) > last.date:
                    why = "was seen again later, and may be a resubmission"
                    yield Assumption(f"{rival.id} {why}")
        elif rivals and last.time and last.time.earliest == -inf:
            yield Assumption(Guess.NEWEST_DOWNLOAD.value, Guess.NEWEST_DOWNLOAD)
        yield from self._choices_within_upload(counts)
        for other in pool.eligible:
            is_pdf = other.path.suffix.lower() == ".pdf" and other not in compared
            if is_pdf and self._latest([other, counts]) != [counts]:
                text = f"{counts.path.name} {Guess.BEFORE_PDF.value} {other.path.name}"
                yield Assumption(text, Guess.BEFORE_PDF)
        yield from map(Assumption, self._objections(counts, compared, others))
        yield from map(Assumption, self._later_strays(counts))

    def _choices_within_upload(self, counts: Attempt) -> Iterator[Assumption]:
        """Yield why another file of the same submission may be her work."""
        beaten = self._beaten[counts.id]
        if names := ", ".join(sorted(name for name in beaten if beaten[name])):
            text = f"{counts.path.name} counts, but the damaged {names} may hold work"
            yield Assumption(text)
        if names := ", ".join(sorted(name for name in beaten if not beaten[name])):
            text = f"{counts.path.name} {Guess.BY_NAME.value} {names}"
            yield Assumption(text, Guess.BY_NAME)

    def _objections(
        self, counts: Attempt, compared: list[Attempt], others: list[Attempt]
    ) -> Iterator[str]:
        """Yield the signs that one of the `others` should count."""
        last = self._last(counts)
        rivals = [attempt for attempt in others if attempt in compared]
        if any(
            (last.time and last.precedes(self._last(attempt)))
            or (attempt not in compared and self._latest([attempt, counts]) != [counts])
            for attempt in others
        ):
            yield "an earlier attempt counts, as the student's own or the active one"
        for rival in rivals:
            is_seen_later = self._last_seen(rival) > self._last_seen(counts)
            if is_seen_later and 0 < _number(rival) < _number(counts):
                yield f"{rival.id} has a lower number, but is in a newer download"
        exported = self._export_date(counts)
        if exported and any(map(self._export_date, rivals)):
            yield "exports with the same date differ; the latest submission counts"
        is_dropped = counts.label.people and exported < self._exported[counts.lab]
        if is_dropped and not counts.is_untouched:
            yield "it counts although Gradescope's newest export does not have it"

    def _later_strays(self, counts: Attempt) -> Iterator[str]:
        """Yield the notebooks of other labs that followed the upload that counts."""
        last = self._last(counts)
        for stray in self._strays[counts.lab]:
            is_theirs = not {*stray.students}.isdisjoint(counts.students)
            if is_theirs and _came_after(self._last(stray), last):
                yield f"a later upload, {stray.path.name}, is a notebook of {stray.lab}"

    def _evidence(self, student: str, slug: str) -> list[Attempt]:
        """Return a student's attempts at a lab's own assignment, whatever their marks.

        A mark only chooses a file, so it must not change any time.
        """
        key = student, slug
        attempts = [*self._groups.get(key, ()), *self.ignored.get(key, ())]
        attempts.sort(key=self._age)
        accepted = [
            attempt for attempt in attempts if self.assignments.accepted(attempt)
        ]
        numbers = {attempt.label.text for attempt in accepted if _is_numbered(attempt)}
        return [
            attempt
            for attempt in attempts
            if attempt in accepted or attempt.label.text in numbers
        ]

    def _share(self, slug: str, pair: Sequence[str]) -> None:
        """Give a pair's work to each partner who submitted no work of their own."""
        histories = self.histories
        submitted = {
            student: histories[student, slug]
            for student in pair
            if (student, slug) in histories
        }
        handed = _highest([*submitted.values()], self._substance)
        if not handed:
            return
        shared = handed[0]._replace(is_own=False)
        files = {history.counts and history.counts.content for history in handed}
        if shared.counts and len(files) > 1:
            shared = shared._replace(doubts=(PARTNERS_DIFFER,), assumptions=())
        for student in pair:
            history = submitted.get(student, shared)
            if self._substance(history) < self._substance(shared):
                history = shared._replace(spares=(*shared.spares, *history.attempts))
            team = tuple(sorted({*pair, *history.team}))
            upload = history.upload
            for partner in pair:
                evidence = self._evidence(partner, slug)
                if upload and history.counts not in evidence:
                    upload = first_upload(upload, self._uploads(evidence))
            histories[student, slug] = history._replace(team=team, upload=upload)

    def _substance(self, history: History) -> Substance:
        counts = history.counts
        if counts is None or counts.id in self.settings.attempts:
            return Substance.WORK
        return substance(counts)

    def _unassign(self, attempt: Attempt, why: str) -> None:
        self.open_labs.add(attempt.lab)
        row = f"{attempt.names_key},ID"
        self.unassigned[attempt.id] = f"unassigned: {why}; add to --names: {row}"

    def _age(self, attempt: Attempt) -> tuple[Any, ...]:
        first = self.uploads[attempt.id][0]
        return (
            first.time[::-1] if first.time else (),
            _number(attempt),
            first.date,
            attempt.is_group and bool(self.members([attempt])),  # it has today's name
            attempt.id,
        )

    def _last(self, attempt: Attempt) -> Upload:
        return self.uploads[attempt.id][-1]

    def _last_seen(self, attempt: Attempt) -> float:
        return max(file_date(sighting, self.settings) for sighting in attempt.sightings)

    def _uploads(self, attempts: Iterable[Attempt]) -> list[Upload]:
        return [upload for attempt in attempts for upload in self.uploads[attempt.id]]

    def _export_date(self, attempt: Attempt) -> float:
        """Return the date of Gradescope's newest export with an attempt; else 0."""
        dates = [
            sighting.dated for sighting in attempt.sightings if sighting.label.people
        ]
        return max((unix_time(date, self.settings) for date in dates), default=0.0)


def _came_after(upload: Upload, other: Upload) -> bool:
    """Return whether an upload is of a later submission; Canvas numbers each file."""
    downloads = {seen.download for seen in upload.attempt.sightings}
    is_together = any(seen.download in downloads for seen in other.attempt.sightings)
    return other.precedes(upload) and not (upload.number and is_together)


def _undecided(pool: _Pool, candidates: list[Attempt], *doubts: str) -> History:
    attempts = tuple(pool.attempts)
    return History(attempts, None, doubts=doubts, candidates=tuple(candidates))


def _newest_files(uploads: list[Upload]) -> list[Upload]:
    """Return the uploads that may be the latest, where only file dates can tell.

    A file that the teacher saved, such as one that a student mailed, arrived at its
    date. A platform's file may have the date of its download, which is only a limit.
    """
    saved = [upload for upload in uploads if not upload.attempt.label.platform]
    downloaded = [upload for upload in uploads if upload.attempt.label.platform]
    if not any(upload.attempt.label.platform == "moodle" for upload in downloaded):
        downloaded = _highest(downloaded, lambda upload: upload.date)
    saved = _highest(saved, lambda upload: upload.date)
    if not saved:
        return downloaded

    def arrival(upload: Upload) -> Interval:
        if upload.time or not upload.date:
            return upload.time or UNKNOWN
        return Interval(upload.date if upload in saved else -inf, upload.date)

    left = [upload for upload in uploads if upload in saved or upload in downloaded]
    newest = max(arrival(upload).earliest for upload in left)
    return [upload for upload in left if arrival(upload).latest >= newest]


def _team(counts: Attempt, evidence: list[Attempt]) -> tuple[str, ...]:
    """Return the team whose due date and parameters apply; empty for solo work."""
    members = counts.students
    # A member's copy of a group's file keeps the group's due date and parameters.
    # A migrated result has no file, so it cannot be graded for another team.
    if counts.is_own and counts.sightings[-1].path:
        for attempt in evidence:
            if (
                not (attempt.is_own or attempt.disputed)
                and attempt.content == counts.content
            ):
                members = attempt.students
    return tuple(sorted(members)) if len(members) > 1 else ()


def _is_other_team(attempt: Attempt, other: Attempt) -> bool:
    is_same_group = attempt.is_group and attempt.group == other.group
    return not is_same_group and {*attempt.students} != {*other.students}


def _have_different_files(attempts: Iterable[Attempt]) -> bool:
    return len({attempt.content for attempt in attempts}) > 1


def _is_numbered(attempt: Attempt) -> bool:
    """Return whether it has a student's Moodle number, which is of one assignment."""
    return attempt.is_own and attempt.label.platform == "moodle"


def _highest[T](items: list[T], key: Callable[[T], Any]) -> list[T]:
    """Return the items with the highest key, and those without a key."""
    best = max(filter(None, map(key, items)), default=None)
    return [item for item in items if not key(item) or key(item) == best]


def _with_work(attempts: list[Attempt]) -> list[Attempt]:
    """Return the attempts with work; without any, those that come closest."""
    return _highest(attempts, substance)


def _own_first(attempts: list[Attempt]) -> list[Attempt]:
    """Return a student's own attempts, or else those of their groups."""
    return [attempt for attempt in attempts if attempt.is_own] or attempts


def _number(attempt: Attempt) -> int:
    return max(map(upload_number, attempt.sightings))


def _are_namesakes(attempts: Sequence[Attempt]) -> bool:
    """Return whether one id was inferred for what may be different people."""
    numbers = {
        (attempt.label.platform, attempt.label.number)
        for attempt in attempts
        if attempt.is_own
        and not attempt.is_listed
        and attempt.label.platform not in ("", "gradescope", "blackboard")
    }
    return len(numbers) > len({platform for platform, _ in numbers})
