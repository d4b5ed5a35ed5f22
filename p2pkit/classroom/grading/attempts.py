"""Attempts, whose they are, and which one counts.

Everything here is a function of a set of attempts: their order never matters.
"""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import UTC, datetime
from enum import IntEnum
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.notebooks import Submission, digest
from p2pkit.classroom.grading.platforms import COLUMNS, Label, parse_time
from p2pkit.classroom.grading.register import Register, Unassigned
from p2pkit.classroom.grading.settings import Pairs, Settings
from p2pkit.classroom.lab_files.tables import plain_word

T = TypeVar("T")

UNDECIDED = "it is unknown which attempt is the latest; choose one under [attempts]"

STALE = (
    "the worksheet has the same time for an earlier attempt; if it is older than the "
    "download, download the worksheet again and run p2pkit grade"
)

REMOVED = (
    "the worksheet lists no submission: it was removed, or the worksheet is older than "
    "the download; renew the worksheet, or decide under [attempts]"
)

OUTDATED = "the worksheet has a later submission; grade a new download"

AFTER_FILE = (
    "the worksheet's time is later than the file's date, so it may be that of another "
    "upload; grade a new download, and check the timezone"
)

NO_DATE_S = 347_155_200
"""The start of 1981 in Unix time; a zip file without dates has 1980."""

SAME_TIME_S = 120
"""How far a file's date may be from its submission time, which has whole minutes."""

OTHER_TEAM = (
    "the team stays as it was first read, but the roster now has another; to confirm "
    "or change it, set the lab's gradebook to a table with its groups"
)

KEPT = "it stays assigned as it was first read, but now {}; settle it with --names"

DISPUTED = (
    "exports of the same date disagree on the members of the submission; grade a new "
    "export, or list the members in --names"
)


class Fit(IntEnum):
    """Whether a notebook was submitted to the assignment of its own lab."""

    NO = 0
    UNKNOWN = 1  # the download holds several labs about equally often
    YES = 2

    @classmethod
    def among(cls, slug: str, submitters: Mapping[str, set[str]]) -> Fit:
        """Return a lab's fit to an assignment, given its submitters by lab."""
        most = max(map(len, submitters.values()))
        common = [it for it, one in submitters.items() if len(one) > most / 2]
        if slug not in common:
            return cls.NO
        return cls.YES if len(common) == 1 else cls.UNKNOWN


class Sighting(msgspec.Struct, frozen=True, order=True):
    """One occurrence of an attempt in a download."""

    file_time: float  # the file's date in Unix time; 0 if it is unknown
    when: str  # the submission time, as the platform wrote it
    label: Label
    path: str = ""  # empty if it was migrated from an older output folder
    fit: Fit = Fit.YES
    submitters: int = 0  # of its download; the more, the more certain is `fit`
    is_zipped: bool = False  # then `file_time` has no zone, and is stored as if UTC
    dated: str = ""  # a date from the download that no student's archive set


class Attempt(msgspec.Struct, frozen=True):
    """One file that one submitter handed in for one lab."""

    lab: str
    content: str  # SHA-256 of the file; empty if it cannot be read
    sightings: tuple[Sighting, ...]  # sorted
    students: tuple[str, ...] = ()  # one student, or the team of this assignment
    is_listed: bool = False  # whether the table of names gave them; never stored
    problem: str = ""  # why it has no students, or others than the roster gives
    is_group: bool = False  # whether its label names a group
    disputed: tuple[str, ...] = ()  # students whom only some of the newest exports name

    @property
    def is_own(self) -> bool:
        """Whether one student submitted it under their own name."""
        return len(self.students) == 1 and not self.is_group

    @property
    def label(self) -> Label:
        """The latest label; late only if the file's first upload was never on time."""
        first = _highest([*self.sightings], lambda it: -int(it.label.attempt or 0))
        is_late = all(one.label.is_late for one in first)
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
    earliest: datetime | None = None  # an earlier time that may be the right one
    original: Attempt | None = None  # an earlier upload of the file, whose time holds

    def submission(self, student: str, path: Path) -> Submission:
        return Submission(path, student, self.attempts[0].lab, self.team)


Histories = dict[tuple[str, str], History]
"""By student and lab."""


def merged(old: Attempt | None, new: Attempt) -> Attempt:
    """Return an attempt with the sightings of both; it keeps its students."""
    if old is None:
        return new
    first = new.sightings[0]  # a migrated sighting has no file date
    found = {
        "file_time": first.file_time,
        "is_zipped": first.is_zipped,
        "path": str(new.path),
    }
    known = [
        one if one.path else structs.replace(one, **found) for one in old.sightings
    ]
    sightings = tuple(sorted({*known, *new.sightings}))
    return structs.replace(old if old.students else new, sightings=sightings)


def assigned(
    attempts: Sequence[Attempt], register: Register, settings: Settings
) -> list[Attempt]:
    """Return attempts with the students that today's tables give, else the stored ones.

    A stored team changes only with the lab's own table, since the roster's groups may
    be those of a later lab. It also holds for the group's other attempts at that lab.
    """
    labels, teams = defaultdict(list), dict[tuple[str, str], tuple[str, ...]]()
    for one in sorted(attempts, key=lambda it: it.sightings, reverse=True):
        labels[one.lab].append(one.label)
        is_stray = all(it.fit == Fit.NO for it in one.sightings)
        if one.is_group and not is_stray and not register.has_groups(one.lab):
            teams[_group(one)] = one.students

    def exported(one: Attempt) -> Attempt:
        """Gradescope's members can change, so those of the newest export hold."""
        seen = [it for it in one.sightings if it.label.people]
        newest = _highest(seen, lambda it: _unix(it.dated, settings))
        try:
            lists = [register.students(it.label, one.lab) for it in newest]
        except Unassigned as error:
            return structs.replace(one, problem=str(error))
        students = tuple(dict.fromkeys(it for each in lists for it in each))
        disputed = tuple(it for it in students if not all(it in to for to in lists))
        return Attempt(one.lab, one.content, one.sightings, students, disputed=disputed)

    def assign(one: Attempt) -> Attempt:
        label = one.label
        if listed := register.listed(label):
            return Attempt(one.lab, one.content, one.sightings, listed, is_listed=True)
        if label.people:
            return exported(one)
        if not (register.roster and label.text):
            return one
        team = teams.get(_group(one))
        if team and not one.students and not register.knows(label):
            one = Attempt(one.lab, one.content, one.sightings, team, is_group=True)
        try:
            students = tuple(register.students(label, one.lab, labels[one.lab]))
        except Unassigned as error:
            if one.students:
                return structs.replace(one, problem=KEPT.format(error))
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
    an unknown student, and `pairs` the partners by lab. `undecided_times` has, by id,
    the worksheet's times while it was unknown whether that attempt counts.
    """

    def __init__(
        self,
        attempts: Iterable[Attempt],
        register: Register,
        settings: Settings,
        pairs: Mapping[str, Pairs],
        undecided_times: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        self.register, self.settings = register, settings
        self._undecided_times = undecided_times or {}
        self.unsettled: dict[str, str] = {}
        self.unassigned: set[str] = set()
        self._spellings: dict[str, str] = {}
        self._attempts = [self._in_zone(one) for one in attempts]
        self._submitters: dict[str, dict[str, set[str]]] = defaultdict(dict)
        for one in self._attempts:
            for label in (it.label for it in one.sightings):
                by_lab = self._submitters[_assignment(label)]
                by_lab.setdefault(one.lab, set()).add(label.text)
        self._strays: dict[str, set[str]] = {}  # by id, uploads to other assignments
        groups, by_submitter = defaultdict(list), defaultdict(list)
        for one in map(self._fitting, self._attempts):
            by_submitter[one.lab, one.label.text].append(one)
        timed = [it for one in by_submitter.values() for it in self._own_times(one)]
        for one in sorted(timed, key=self._age):
            if settings.attempts.get(one.id) == "ignore":
                continue
            if not one.students:
                self._unassign(one, one.problem)
            for student in one.students:
                # Ids that differ only in case share a folder on many systems.
                same = self._spellings.setdefault(student.casefold(), student)
                groups[same, one.lab].append(one)
        found = {key: self._history(key[0], group) for key, group in groups.items()}
        self.histories = {key: one for key, one in found.items() if one}
        for slug in pairs:
            for pair in pairs[slug]:
                self._share(slug, [*map(self.spelling, pair)])

    def spelling(self, student: str) -> str:
        """Return an id as the attempts have it, whatever its case."""
        return self._spellings.setdefault(student.casefold(), student)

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

    def worksheet_time(self, attempt: Attempt) -> str | None:
        """Return the time in today's worksheet; see `Register.time_of`."""
        if not attempt.is_own and attempt.lab not in self.register.sheets:
            return None  # the roster may be another assignment's worksheet
        return self.register.time_of(attempt.label, attempt.students, attempt.lab)

    def last_date(self) -> float:
        """Return the latest date that a download gave, as Unix time: it has passed.

        A file's date may come from a student's clock, so one in the future is ignored.
        """
        seen = [one for attempt in self._attempts for one in attempt.sightings]
        dates = [_unix(one.dated, self.settings) for one in seen]
        times = [_unix(one.when, self.settings) for one in seen]
        return max([0.0, *times, *(one for one in dates if one <= time.time())])

    def _in_zone(self, attempt: Attempt) -> Attempt:
        """Return an attempt with its dates from zip files in the course's zone."""
        seen = [
            structs.replace(one, file_time=_unix(
                date_text(one.file_time, is_zipped=True), self.settings
            )) if one.is_zipped else one
            for one in attempt.sightings
        ]  # fmt: skip
        return structs.replace(attempt, sightings=tuple(sorted(seen)))

    def _fitting(self, attempt: Attempt) -> Attempt:
        """Return an attempt without the uploads of its file to other assignments."""
        fits = self._fits(attempt)
        kept = tuple(one for one in fits if fits[one] == max(fits.values()))
        self._strays[attempt.id] = {it.label.entry for it in fits if it not in kept}
        return structs.replace(attempt, sightings=kept)

    def _own_times(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return one submitter's attempts without the times of each other's uploads.

        A file gets the time of whichever worksheet is there when it is read. Of several
        times, its own is later than that of the file before it.
        """
        copies: dict[tuple[float, str], set[datetime]] = defaultdict(set)
        for attempt in (it for it in attempts if it.label.platform == "moodle"):
            for one in attempt.sightings:
                if one.file_time and (when := self._parse(one.when)):
                    copies[one.file_time, attempt.content].add(when)
        for (date, content), times in sorted(copies.items()):
            others = [(at, it) for (at, of), it in copies.items() if of != content]
            before = [min(it) for at, it in others if at < date]
            after = {when for at, it in others if at > date for when in it}
            own = times - {it for it in after if it.timestamp() > date + SAME_TIME_S}
            fresh = {it for it in own or times if all(it > one for one in before)}
            copies[date, content] = fresh or {max(own or times)}

        def timed(one: Sighting, content: str) -> Sighting:
            kept = copies.get((one.file_time, content))
            is_own = not kept or self._parse(one.when) in kept
            return one if is_own else structs.replace(one, when="")

        return [
            structs.replace(attempt, sightings=tuple(sorted(
                timed(one, attempt.content) for one in attempt.sightings
            )))
            for attempt in attempts
        ]  # fmt: skip

    def _uploads(self, attempt: Attempt) -> Attempt:
        """Return an attempt without the sightings that may be copies of its first.

        A later one is an upload only if the platform dated it: in its name, or with a
        file date that is the worksheet's time.
        """
        first = attempt.sightings[0].file_time
        return structs.replace(attempt, sightings=tuple(
            one for one in attempt.sightings
            if one.file_time == first or one.label.when or (
                (when := self._parse(one.when))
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
        return max(self._fits(attempt).values())

    def _fits(self, attempt: Attempt) -> dict[Sighting, Fit]:
        """Return each sighting's fit: that of its upload in the fullest download."""
        uploads, upload_of = defaultdict(list), {}
        for one in attempt.sightings:
            label, size, fit = one.label, one.submitters, one.fit
            if labs := self._labs_of(label):
                fit = Fit.YES if attempt.lab in labs else Fit.NO
            elif name := _assignment(label):
                fit = Fit.among(attempt.lab, self._submitters[name])
            # ILIAS's names and Moodle's groups are the same in all assignments.
            is_reused = label.platform == "ilias" or (
                label.platform == "moodle" and not attempt.is_own
            )
            upload_of[one] = label.entry, one.file_time * is_reused
            uploads[upload_of[one]].append((size, fit))
        return {one: max(uploads[it])[1] for one, it in upload_of.items()}

    def _labs_of(self, label: Label) -> set[str]:
        """Return the labs that the settings tie to a label's assignment."""
        found = self.register.assignments(label)
        for slug, lab in self.settings.labs.items() if label.logins else ():
            column = COLUMNS["Blackboard"].fullmatch(lab.grade_column)
            title = plain_word(column["name"] if column else lab.grade_column)
            if title and title in _titles(label):
                found.add(slug)
        return found

    def _displaced(self, counts: Attempt, others: list[Attempt]) -> str:
        """Return why an attempt may be wrong to count instead of some others."""
        others = [one for one in others if one.content != counts.content]
        if any([] < self.times(counts)[-1:] < self.times(it)[:1] for it in others):
            return "an earlier attempt counts, as the student's own or the active one"
        newest = _highest([*counts.sightings], lambda it: int(it.label.attempt or 0))
        is_alone = all(one.submitters == 1 for one in newest)
        name = _assignment(counts.label)
        if not self._labs_of(counts.label) and any(
            name != _assignment(one.label) if name else is_alone for one in others
        ):
            return (
                "check that the attempt that counts was sent to this lab's assignment"
            )
        return ""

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
        fitting = left
        # Gradescope exports only the active submission, which may be an earlier one.
        left = _highest(left, lambda it: max(
            _unix(one.dated, self.settings) * bool(one.label.people)
            for one in it.sightings
        ))  # fmt: skip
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
        if student in map(self.spelling, counts.disputed):
            return History(tuple(group), None, doubt=DISPUTED, candidates=candidates)
        others = [self._uploads(it) for it in left if it.content != counts.content]
        submitted, mismatch = self._submitted(counts, others)
        file_date = self._earlier_date(counts, others, submitted)
        doubts = [doubt, counts.problem, self._displaced(counts, fitting)]
        if counts.id not in self.settings.attempts:
            doubts += [mismatch, AFTER_FILE if file_date else ""]
            doubts += [
                f"left out: {entry} repeats {one.id} in a download for another lab"
                for one in group for entry in sorted(self._strays[one.id])
            ]  # fmt: skip
        team = tuple(sorted(counts.students)) if len(counts.students) > 1 else ()
        history = History(
            tuple(group), counts, submitted, "; ".join(filter(None, doubts)), team,
            counts.is_own, candidates, file_date,
        )  # fmt: skip
        return _first_upload(self._widened(history), self._repeats(counts, fitting))

    def _widened(self, history: History) -> History:
        """Return a history with the later times that may also be its attempt's.

        Moodle's times cannot be told apart for attempts that had no order.
        """
        counts, submitted = history.counts, history.submitted
        if not (counts and submitted and counts.label.platform == "moodle"):
            return history
        texts = [*self._undecided_times.get(counts.id, ())]
        if any(
            one.content != counts.content
            and self._date(one) == self._date(counts)
            and submitted in self.times(one)
            for one in history.attempts
        ):
            texts += [one.when for one in counts.sightings]
            texts.append(self.worksheet_time(counts) or "")
        latest = max([submitted, *filter(None, map(self._parse, texts))])
        if latest == submitted:
            return history
        return history._replace(
            submitted=latest, earliest=history.earliest or submitted
        )

    def _repeats(self, counts: Attempt, attempts: list[Attempt]) -> list[History]:
        """Return the uploads of a file under other labels, since any other file."""
        others = [one for one in attempts if one.content != counts.content]
        before = [when for one in others for when in self.times(one)]
        return [
            History((), one, when)
            for one in attempts
            if one.content == counts.content and one != counts
            and all(_upload(one) >= _upload(it) for it in others)
            for when in [*self.times(one)] or (None,)
            if when is None or all(when > it for it in before)
        ]  # fmt: skip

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
        self, counts: Attempt, others: list[Attempt]
    ) -> tuple[datetime | None, str]:
        """Return an attempt's time, and how the worksheet disagrees with it."""
        text = self.worksheet_time(counts)
        now = self._parse(text or "")
        seen = [one.when for one in counts.sightings]
        seen += self._undecided_times.get(counts.id, ())
        times = sorted(filter(None, [*map(self._parse, seen), now]))
        before = [when for one in others for when in self.times(one)]
        later = [one for one in times if all(one > other for other in before)]
        submitted = next(iter(later or times), None)
        if text == "":
            return submitted, REMOVED
        if now and submitted and now > submitted and (
            now not in self.times(counts)
            or now.timestamp() > counts.sightings[-1].file_time + SAME_TIME_S
        ):  # fmt: skip
            return submitted, OUTDATED
        is_stale = counts.label.platform == "moodle" and submitted in before
        return submitted, STALE * is_stale

    def _earlier_date(
        self, counts: Attempt, others: list[Attempt], submitted: datetime | None
    ) -> datetime | None:
        """Return a Moodle file's date if the worksheet's time is later than that."""
        since = max(map(self._date, others), default=0.0)
        seen = [it for it in counts.sightings if it.file_time > since]
        dates = [_unix(it.dated, self.settings) for it in seen or counts.sightings]
        date = min((it for it in dates if it > NO_DATE_S), default=0.0)
        if counts.label.platform != "moodle" or not (date and submitted):
            return None
        is_earlier = date + SAME_TIME_S < submitted.timestamp()
        return datetime.fromtimestamp(date, UTC) if is_earlier else None

    def _share(self, slug: str, pair: Sequence[str]) -> None:
        """Give a pair's work to each partner who submitted none."""
        found = self.histories
        handed = [found[one, slug] for one in pair if (one, slug) in found]
        for student in pair if handed else ():
            history = found.get((student, slug)) or handed[0]._replace(is_own=False)
            team = tuple(sorted({*pair, *history.team}))
            found[student, slug] = _first_upload(history, handed)._replace(team=team)

    def _unassign(self, attempt: Attempt, why: str) -> None:
        self.unassigned.add(attempt.lab)
        text = attempt.label.text
        if {*text} & {*',"'}:
            text = '"' + text.replace('"', '""') + '"'
        self.unsettled[attempt.id] = f"unassigned: {why}; add to --names: {text},ID"


def date_text(file_time: float, *, is_zipped: bool) -> str:
    """Return a file's date as text; one from a zip file has no zone."""
    when = datetime.fromtimestamp(file_time, UTC)
    return str(when.replace(tzinfo=None) if is_zipped else when)


def _first_upload(history: History, others: Iterable[History]) -> History:
    """Return a history with the time of the first upload of its file among others."""
    for other in others:
        ours, theirs = (it.original or it.counts for it in (history, other))
        if not (ours and theirs and ours.content == theirs.content):
            continue
        if history.submitted and other.submitted:
            submitted = min(history.submitted, other.submitted)
            doubtful = filter(None, (history.earliest, other.earliest))
            history = history._replace(
                submitted=submitted,
                earliest=min((it for it in doubtful if it < submitted), default=None),
                original=theirs if submitted < history.submitted else history.original,
            )
        elif ours.label.is_late and not theirs.label.is_late:
            is_marked = theirs.label.platform == ours.label.platform
            history = history._replace(original=theirs) if is_marked else history
    return history


def _unix(text: str, settings: Settings) -> float:
    when = parse_time(text)
    return settings.local(when).timestamp() if when else 0.0


def _group(attempt: Attempt) -> tuple[str, str]:
    label = attempt.label
    return attempt.lab, label.logins[-1] if label.logins else label.name or label.text


def _titles(label: Label) -> list[str]:
    """Return the readings of Blackboard's assignment title, the shortest first."""
    return [plain_word(label.text.removesuffix(one)) for one in label.logins]


def _assignment(label: Label) -> str:
    """Return Blackboard's title or Brightspace's id of the assignment; else empty."""
    if label.platform == "brightspace":
        return re.split(r"\D", label.text)[1]
    return "".join(_titles(label)[-1:])


def _highest(items: list[T], key: Callable[[T], Any]) -> list[T]:
    """Drop the items that another one beats; those without a key stay."""
    best = max(filter(None, map(key, items)), default=None)
    return [one for one in items if not key(one) or key(one) == best]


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
