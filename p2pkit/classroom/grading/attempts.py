"""Attempts, whose they are, and which one counts.

Everything here is a function of a set of attempts: their order never matters.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from enum import IntEnum
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.notebooks import Submission, digest
from p2pkit.classroom.grading.platforms import Label, parse_time
from p2pkit.classroom.grading.register import Register, Unassigned
from p2pkit.classroom.grading.settings import Pairs, Settings

UNDECIDED = "it is unknown which attempt is the latest; choose one under [attempts]"

STALE = (
    "the worksheet has the same time for an earlier attempt; if it is older than the "
    "download, download the worksheet again and run p2pkit grade"
)

SAME_TIME_S = 120
"""How far a file's date may be from its submission time, which has whole minutes."""

OTHER_TEAM = (
    "the team stays as it was first read, but the roster now has another; to confirm "
    "or change it, set the lab's gradebook to a table with its groups"
)


class Fit(IntEnum):
    """Whether a notebook was submitted to the assignment of its own lab."""

    NO = 0
    UNKNOWN = 1  # the download holds several labs about equally often
    YES = 2


class Sighting(msgspec.Struct, frozen=True, order=True):
    """One occurrence of an attempt in a download."""

    file_time: float  # the file's date in Unix time; 0 if it is unknown
    when: str  # the submission time, as the platform wrote it
    label: Label
    path: str = ""  # empty if it was migrated from an older output folder
    fit: Fit = Fit.YES


class Attempt(msgspec.Struct, frozen=True):
    """One file that one submitter handed in for one lab."""

    lab: str
    content: str  # SHA-256 of the file; empty if it cannot be read
    sightings: tuple[Sighting, ...]  # sorted
    students: tuple[str, ...] = ()  # one student, or the team of this assignment
    is_listed: bool = False  # whether the table of names gave them; never stored
    problem: str = ""  # why it has no students, or others than the roster gives
    is_group: bool = False  # whether its label names a group

    @property
    def is_own(self) -> bool:
        """Whether one student submitted it under their own name."""
        return len(self.students) == 1 and not self.is_group

    @property
    def label(self) -> Label:
        """The latest label; late only if the file was never there on time."""
        is_late = all(one.label.is_late for one in self.sightings)
        return self.sightings[-1].label._replace(is_late=is_late)

    @property
    def path(self) -> Path:
        return Path(self.sightings[-1].path)

    @property
    def id(self) -> str:
        """A hash, with a letter first so that spreadsheets keep it as text."""
        submitter = self.sightings[0].label.text or self.students  # none in 0.1.0
        parts = self.lab, submitter, self.content
        return "a" + digest(ascii(parts).encode())[:11]


class History(NamedTuple):
    """The attempts of one student at one lab."""

    attempts: tuple[Attempt, ...]  # oldest first
    counts: Attempt | None  # None if all are left out, or the latest is unknown
    submitted: datetime | None = None
    doubt: str = ""  # what the teacher should check
    team: tuple[str, ...] = ()
    is_own: bool = True  # false if it counts through a partner or a group
    candidates: tuple[Attempt, ...] = ()  # the one that counts, or those that may

    def submission(self, student: str, path: Path) -> Submission:
        return Submission(path, student, self.attempts[0].lab, self.team)


Histories = dict[tuple[str, str], History]
"""By student and lab."""


def merged(old: Attempt | None, new: Attempt) -> Attempt:
    """Return an attempt with the sightings of both; it keeps its students."""
    if old is None:
        return new
    file_time = new.sightings[0].file_time  # a migrated sighting has none
    found = {"file_time": file_time, "path": str(new.path)}
    known = [
        one if one.path else structs.replace(one, **found) for one in old.sightings
    ]
    sightings = tuple(sorted({*known, *new.sightings}))
    return structs.replace(old if old.students else new, sightings=sightings)


def assigned(attempts: Sequence[Attempt], register: Register) -> list[Attempt]:
    """Return attempts with the students that today's tables give, else the stored ones.

    A stored team changes only with the lab's own table, since the roster's groups may
    be those of a later lab.
    """
    labels = defaultdict(list)
    for one in attempts:
        labels[one.lab].append(one.label)

    def assign(one: Attempt) -> Attempt:
        label = one.label
        if listed := register.listed(label):
            return Attempt(one.lab, one.content, one.sightings, listed, is_listed=True)
        if not (register.roster and label.text):
            return one
        try:
            students = tuple(register.students(label, one.lab, labels[one.lab]))
        except Unassigned as error:
            if one.students:
                return one
            return Attempt(one.lab, one.content, one.sightings, problem=str(error))
        if one.is_group and not register.has_groups(one.lab):
            return structs.replace(
                one, problem=OTHER_TEAM * ({*students} != {*one.students})
            )
        is_group = register.is_group(label, one.lab)
        return Attempt(one.lab, one.content, one.sightings, students, is_group=is_group)

    return [assign(one) for one in attempts]


class Chooser:
    """Decides which attempt counts for each student and lab.

    `histories` has the decisions, and `unsettled` says by id why an attempt counts for
    nobody although no later one replaces it. `unassigned` has the labs with work of
    an unknown student, and `pairs` the partners by lab.
    """

    def __init__(
        self,
        attempts: Iterable[Attempt],
        register: Register,
        settings: Settings,
        pairs: Mapping[str, Pairs],
    ) -> None:
        self.register, self.settings = register, settings
        self.unsettled: dict[str, str] = {}
        self.unassigned: set[str] = set()
        groups, spellings = defaultdict(list), dict[str, str]()
        for one in sorted(attempts, key=self._age):
            if settings.attempts.get(one.id) == "ignore":
                continue
            if not one.students:
                self._unassign(one, one.problem)
            for student in one.students:
                # Ids that differ only in case share a folder on many systems.
                same = spellings.setdefault(student.casefold(), student)
                groups[same, one.lab].append(one)
        found = {key: self._history(key[0], group) for key, group in groups.items()}
        self.histories = {key: one for key, one in found.items() if one}
        for slug in pairs:
            for pair in pairs[slug]:
                self._share(slug, pair)

    def times(self, attempt: Attempt) -> list[datetime]:
        """Return an attempt's submission times, one for each copy of its file.

        Moodle's worksheet has only the time of the newest upload, so an old download
        that is read again gets a time that is too late: the earliest is the right one.
        """
        by_copy = defaultdict(list)
        for one in attempt.sightings:
            if when := self._parse(one.when):
                by_copy[one.file_time, one.label.when].append(when)
        return sorted(map(min, by_copy.values()))

    def last_date(self, attempts: Iterable[Attempt]) -> float:
        """Return the latest date in some attempts as Unix time: it has passed."""
        seen = [one for attempt in attempts for one in attempt.sightings]
        times = [when.timestamp() for one in seen if (when := self._parse(one.when))]
        return max([0.0, *times, *(one.file_time for one in seen)])

    def _uploads(self, attempt: Attempt) -> Attempt:
        """Return an attempt without the sightings that may be copies of its first.

        A later one is an upload only if the platform dated it: in its name, or with a
        file date that is the worksheet's time.
        """
        first = attempt.sightings[0].file_time
        return structs.replace(attempt, sightings=tuple(
            one for one in attempt.sightings
            if one.file_time == first or one.label.when or (
                (when := parse_time(one.when))
                and abs(when.timestamp() - one.file_time) <= SAME_TIME_S
            )
        ))  # fmt: skip

    def _date(self, attempt: Attempt) -> float:
        """Return the date of an attempt's file; a repeated download leaves it as is."""
        seen = self._uploads(attempt).sightings
        return seen[0 if seen[-1].label.when else -1].file_time

    def _parse(self, text: str) -> datetime | None:
        when = parse_time(text)
        return when and self.settings.local(when)

    def _age(self, one: Attempt) -> tuple[Any, ...]:
        return self.times(one)[:1], _upload(one), self._date(one), one.id

    def _fit(self, attempt: Attempt) -> Fit:
        labs = self.register.assignments(attempt.label)
        if labs:
            return Fit.YES if attempt.lab in labs else Fit.NO
        return max(one.fit for one in attempt.sightings)

    def _history(self, student: str, group: list[Attempt]) -> History | None:
        labeled = {one.content for one in group if one.label.text}
        group = [one for one in group if one.label.text or one.content not in labeled]
        left = [one for one in group if one.id in self.settings.attempts]
        if not left:
            best = max(Fit.UNKNOWN, *map(self._fit, group))
            for one in group:
                if self._fit(one) < best:
                    self.unsettled[one.id] = (
                        "left out: its download is for another lab, or several; to "
                        f'grade it, set {one.id} = "counts" under [attempts]'
                    )
            left = [one for one in group if self._fit(one) == best]
        left = [one for one in left if one.is_own] or left
        if _are_namesakes(left):
            for one in left:
                self._unassign(one, f"several different submitters match {student}")
            return None
        if not left:
            return None
        candidates, doubt = self._latest(left)
        if len({one.content for one in candidates}) > 1:
            is_undated = not all(map(self._date, candidates))
            doubt = UNDECIDED + ", or grade the earlier download again" * is_undated
            return History(tuple(group), None, doubt=doubt, candidates=candidates)
        counts = candidates[-1]
        submitted, is_outdated = self._submitted(counts, left)
        if counts.label.platform == "moodle" and any(
            submitted in self.times(one)[:1] for one in left
            if one.content != counts.content
        ):  # fmt: skip
            doubt = f"{doubt}; {STALE}" if doubt else STALE
        if is_outdated and counts.id not in self.settings.attempts:
            doubt = "the worksheet has a later submission; grade a new download"
        team = tuple(sorted(counts.students)) if len(counts.students) > 1 else ()
        return History(
            tuple(group),
            counts,
            submitted,
            doubt or counts.problem,
            team,
            counts.is_own,
            candidates,
        )

    def _latest(self, attempts: list[Attempt]) -> tuple[tuple[Attempt, ...], str]:
        """Return what may be the latest: by time, then upload number and file date."""
        left = _highest(attempts, lambda it: self.times(self._uploads(it))[-1:])
        left, doubt = _highest(left, _upload), ""
        if len({one.content for one in left}) > 1:
            doubt = "submission times are missing or equal, so the newest file counts"
            left = _highest(left, self._date)
        best = left[-1]
        # Moodle's times are the worksheet's, so they may belong to another file.
        rivals = [
            one for one in attempts
            if one not in left and one.label.platform == best.label.platform == "moodle"
            and (0 < self._date(best) < self._date(one)
                 or [] < self.times(best)[-1:] < self.times(one)[-1:])
        ]  # fmt: skip
        return (*rivals, *left), doubt

    def _submitted(
        self, counts: Attempt, attempts: list[Attempt]
    ) -> tuple[datetime | None, bool]:
        """Return an attempt's time, and whether the worksheet knows of a later one."""
        now = self._parse(
            self.register.time_of(counts.label, counts.students, counts.lab)
        )
        if not counts.is_own and counts.lab not in self.register.sheets:
            now = None  # the roster may be another assignment's worksheet
        seen = [self._parse(one.when) for one in counts.sightings]
        times = sorted(filter(None, [*seen, now]))
        before = [
            when for one in attempts if one.content != counts.content
            for when in self.times(one)[:1]
        ]  # fmt: skip
        later = [one for one in times if all(one > other for other in before)]
        submitted = next(iter(later or times), None)
        return submitted, bool(
            now and now != submitted and now not in self.times(counts)
        )

    def _share(self, slug: str, pair: Sequence[str]) -> None:
        """Give a pair's work to each partner who submitted none."""
        found = self.histories
        handed = [found[one, slug] for one in pair if (one, slug) in found]
        for student in pair if handed else ():
            history = found.get((student, slug)) or handed[0]._replace(is_own=False)
            team = tuple(sorted({*pair, *history.team}))
            found[student, slug] = history._replace(team=team)

    def _unassign(self, attempt: Attempt, why: str) -> None:
        self.unassigned.add(attempt.lab)
        text = attempt.label.text
        if {*text} & {*',"'}:
            text = '"' + text.replace('"', '""') + '"'
        self.unsettled[attempt.id] = f"unassigned: {why}; add to --names: {text},ID"


def _highest(attempts: list[Attempt], key: Callable[[Attempt], Any]) -> list[Attempt]:
    """Drop the attempts that another one beats; those without a key stay."""
    best = max(filter(None, map(key, attempts)), default=None)
    return [one for one in attempts if not key(one) or key(one) == best]


def _upload(attempt: Attempt) -> int:
    return max(int(one.label.attempt or 0) for one in attempt.sightings)


def _are_namesakes(attempts: Sequence[Attempt]) -> bool:
    """Return whether one id was inferred for what may be different people."""
    numbers = {
        (one.label.platform, one.label.number) for one in attempts
        if one.is_own and not one.is_listed
        and one.label.platform not in ("", "gradescope", "blackboard")
    }  # fmt: skip
    return len(numbers) > len({platform for platform, _ in numbers})
