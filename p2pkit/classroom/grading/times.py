"""When an attempt was submitted: an interval that follows from the evidence.

Most platforms write the time into a file's name. Moodle has it in a worksheet that
lists only the newest upload, and may be older or newer than the download. Two facts
bound the time of a Moodle file; `Timeline._bounded` applies them:

- It was uploaded no later than its date in the download.
- A worksheet's time between the previous file's interval and that date is its time if
  the worksheet was saved after the download. Otherwise it is a lower bound.

Nothing is guessed: whoever needs more than the interval withholds the grade.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import groupby
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.platforms import parse_time
from p2pkit.classroom.grading.register import Register
from p2pkit.classroom.grading.settings import Settings

if TYPE_CHECKING:
    from p2pkit.classroom.grading.attempts import Attempt, Sighting

REMOVED = (
    "the worksheet lists no submission: it was removed, or the worksheet is older than "
    "the download; renew the worksheet, or decide under [attempts]"
)

OUTDATED = (
    "the worksheet has a later submission; grade a new download, or if that upload is "
    'no notebook, mark an attempt "counts" under [attempts]'
)

NO_DATE_S = 347_155_200
"""The start of 1981 in Unix time; a zip file without dates has 1980."""

SAME_TIME_S = 120
"""How far a file's date may precede the submission that Moodle then records."""

TOGETHER_S = 60
"""How long before its download a worksheet may be saved, to allow either order."""

TRANSFER_S = 600
"""How long a download may take; a file with an older date has that of its upload."""

MAX_ZONE_OFFSET_S = 14 * 3600 + TRANSFER_S
"""How much older than its zip file an entry may look, since its date has no zone."""


class Interval(NamedTuple):
    """The possible times of an upload, in Unix time; an unknown end is infinite."""

    earliest: float
    latest: float

    def text(self, settings: Settings) -> str:
        """Return the interval as it follows the word "submitted"."""
        first, last = (
            f"{datetime.fromtimestamp(it, settings.zone):%Y-%m-%d %H:%M}"
            if abs(it) < inf else "" for it in self
        )  # fmt: skip
        if first and last:
            return f"at {first}" if first == last else f"between {first} and {last}"
        if first or last:
            return f"no earlier than {first}" if first else f"no later than {last}"
        return "at an unknown time"


UNKNOWN = Interval(-inf, inf)


class Upload(NamedTuple):
    """One upload of an attempt's file."""

    attempt: Attempt
    time: Interval | None  # None if its platform gives no times
    number: int = 0  # Canvas's upload number
    is_late: bool = False  # Canvas's mark
    date: float = 0.0  # of its first copy; 0 if it is unknown

    def precedes(self, other: Upload) -> bool:
        """Return whether this upload is known to be the earlier one."""
        if self.time and other.time:
            return self.time.latest < other.time.earliest
        return 0 < self.number < other.number


class _Copy(NamedTuple):
    """The sightings of one Moodle file that have one date."""

    date: float  # 0 if it is unknown
    first_time: float  # of the worksheets that it was read with; infinite if none
    attempt: Attempt
    seen: list[Sighting]


def first_upload(last: Upload, uploads: Sequence[Upload]) -> Upload:
    """Return the upload whose time holds: the file's first since any other file.

    One that may have been replaced before `last` only widens the interval.
    """
    held, content = last, last.attempt.content
    others = [it for it in uploads if it.attempt.content != content]
    for one in (it for it in uploads if it.attempt.content == content and it != last):
        if any(one.precedes(it) and it.precedes(last) for it in others):
            continue
        if held.time and one.time:
            earliest, latest = held.time
            if one.time.latest < latest and all(
                it.precedes(one) or last.precedes(it) for it in others if it.time
            ):
                held, latest = one, one.time.latest
            time = Interval(min(earliest, one.time.earliest), latest)
            held = held._replace(time=time)
        elif held.is_late and one.number and not one.is_late:
            held = one
    return held


class Timeline:
    """Turns the sightings of one submitter's attempts at one lab into uploads."""

    def __init__(self, register: Register, settings: Settings) -> None:
        self.register, self.settings = register, settings

    def stamped(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return attempts with the time in today's worksheet, for the ledger to keep.

        The time is noted for the newest file, and for files that have none yet.
        """
        when = self._worksheet_time(attempts[0])
        if not when:
            return attempts
        lab = attempts[0].lab
        path = self.settings.lab(lab).gradebook or self.settings.roster
        saved_s = path.stat().st_mtime if path else inf
        copies, added = self._copies(attempts), defaultdict(set)
        for date, first, attempt, seen in copies:
            if first == inf or (date, first) == copies[-1][:2]:
                end = _download_s(seen)
                if date:  # an older entry has its upload's date, in some time zone
                    end = min(end, date + MAX_ZONE_OFFSET_S)
                is_stale = saved_s + TOGETHER_S < (end or date)
                new = structs.replace(seen[-1], when=when, is_stale=is_stale)
                added[attempt.id].add(new)
        return [
            structs.replace(it, sightings=tuple(sorted({*it.sightings, *added[it.id]})))
            for it in attempts
        ]

    def uploads(self, attempts: list[Attempt]) -> Iterator[Upload]:
        """Yield the uploads of each attempt, oldest first."""
        if attempts[0].label.platform == "moodle":
            yield from self._bounded(attempts)
            return
        for attempt in attempts:
            named = defaultdict(list)
            for one in attempt.sightings:
                at = unix_time(one.when, self.settings)
                named[at, int(one.label.attempt or 0)].append(one)
            for (at, number), seen in sorted(named.items()):
                time = Interval(at, at) if at else None
                is_late = all(it.label.is_late for it in seen)
                yield Upload(attempt, time, number, is_late, seen[0].file_time)

    def remark(self, counts: Attempt, uploads: Sequence[Upload]) -> str:
        """Return what today's worksheet says that none of the uploads explains."""
        text = self._worksheet_time(counts)
        if text == "":
            return REMOVED
        at = unix_time(text or "", self.settings)
        for one in uploads:
            earliest = (one.time or UNKNOWN).earliest
            copied = max(map(self._date, one.attempt.sightings))
            may_be_its = earliest == -inf or copied > one.date
            seen = [it for it in one.attempt.sightings if self._date(it) == copied]
            sure, _ = self._limits(copied, seen)
            if at <= earliest or (may_be_its and at <= sure < inf):
                return ""
        return OUTDATED if at else ""

    def in_zone(self, attempt: Attempt) -> Attempt:
        """Return an attempt with its dates from zip files in the course's zone."""
        seen = [
            structs.replace(one, file_time=unix_time(
                date_text(one.file_time, is_zipped=True), self.settings
            )) if one.is_zipped else one
            for one in attempt.sightings
        ]  # fmt: skip
        return structs.replace(attempt, sightings=tuple(sorted(seen)))

    def _bounded(self, attempts: list[Attempt]) -> Iterator[Upload]:
        """Yield Moodle's uploads: consecutive copies of one file are one upload."""
        copies = self._copies(attempts)
        runs = [[*run] for _, run in groupby(copies, lambda it: it.attempt.id)]
        floor = -inf  # the previous file's latest upload may be as late as this
        for run in runs:
            attempt, date = run[0].attempt, run[0].date
            sure, possible = self._limits(date, run[0].seen)
            times = [
                (at, one.is_stale) for copy in run for one in copy.seen
                if (at := unix_time(one.when, self.settings))
            ]  # fmt: skip
            own = [it for it in times if floor < it[0] <= sure]
            if any(it[:2] == run[0][:2] for it in copies if it is not run[0]):
                own = []  # two files have no order, so a time may be the other's
            earliest, _ = max(own, default=(-inf, True))
            near = [at for at, _ in times if at <= possible]
            if certain := [at for at, is_stale in own if not is_stale]:
                time = Interval(min(certain), max(near))
                _, last = self._limits(run[-1].date, run[-1].seen)
                floor = max(near + [at for at, _ in times if at <= last])
            else:
                # A wrong time zone makes a file look older than its own upload.
                end = _download_s(run[0].seen)
                if abs(end - date) > TRANSFER_S:
                    near = [at for at, _ in times] if run is runs[-1] else near
                    near += [end] if end <= date + MAX_ZONE_OFFSET_S else []
                time = Interval(earliest, max([date or inf, *near]))
                floor = max(floor, run[-1].date or inf, earliest)
            yield Upload(attempt, time, date=date)

    def _limits(self, date: float, seen: Sequence[Sighting]) -> tuple[float, float]:
        """Return the last worksheet times that surely and possibly precede a copy."""
        end = _download_s(seen)
        date = date or end or inf
        if end > date + TRANSFER_S:
            return date + SAME_TIME_S, date + SAME_TIME_S
        if end:  # a worksheet has no seconds, so the download's own minute is unsure
            return min(date, end) - 60, min(date + SAME_TIME_S, end)
        return date, date + SAME_TIME_S

    def _copies(self, attempts: list[Attempt]) -> list[_Copy]:
        """Return the copies of some files, in the order of their dates and times."""
        copies = []
        for attempt in sorted(attempts, key=lambda it: it.id):
            by_date = defaultdict(list)
            for one in attempt.sightings:
                by_date[self._date(one)].append(one)
            for date, seen in by_date.items():
                times = (unix_time(it.when, self.settings) or inf for it in seen)
                copies.append(_Copy(date, min(times), attempt, seen))
        return sorted(copies, key=lambda it: it[:2])

    def _date(self, one: Sighting) -> float:
        date = unix_time(one.dated, self.settings)
        return date if date > NO_DATE_S else 0.0

    def _worksheet_time(self, attempt: Attempt) -> str | None:
        """Return the time in today's worksheet; see `Register.time_of`."""
        if not attempt.is_own and attempt.lab not in self.register.sheets:
            return None  # the roster may be another assignment's worksheet
        return self.register.time_of(attempt.label, attempt.students, attempt.lab)


def _download_s(seen: Sequence[Sighting]) -> float:
    """Return when a file's zip was saved, or 0; a later date is that of a copy."""
    return min((it.download_s for it in seen if it.download_s), default=0.0)


def date_text(file_time: float, *, is_zipped: bool) -> str:
    """Return a file's date as text; one from a zip file has no zone."""
    when = datetime.fromtimestamp(file_time, UTC)
    return str(when.replace(tzinfo=None) if is_zipped else when)


def unix_time(text: str, settings: Settings) -> float:
    """Return a platform's timestamp as Unix time; 0 if it cannot be parsed."""
    when = parse_time(text)
    return settings.local(when).timestamp() if when else 0.0
