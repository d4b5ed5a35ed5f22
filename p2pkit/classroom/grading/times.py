"""When an attempt was submitted.

Most platforms write the time into a file's name. Moodle has it in a worksheet that
lists only the newest upload, so a stored time may belong to another file; all rules
for that are here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from msgspec import structs

from p2pkit.classroom.grading.platforms import parse_time
from p2pkit.classroom.grading.register import Register
from p2pkit.classroom.grading.settings import Settings

if TYPE_CHECKING:
    from p2pkit.classroom.grading.attempts import Attempt, History, Sighting

STALE = (
    "the worksheet has the same time for an earlier attempt; if it is older than the "
    "download, download the worksheet again and run p2pkit grade"
)

REMOVED = (
    "the worksheet lists no submission: it was removed, or the worksheet is older than "
    "the download; renew the worksheet, or decide under [attempts]"
)

OUTDATED = (
    "the worksheet has a later submission; grade a new download, or if that upload is "
    'no notebook, mark an attempt "counts" under [attempts]'
)

AFTER_FILE = (
    "the worksheet's time is later than the file's date, so it may be that of another "
    "upload; grade a new download, and check the timezone"
)

NO_DATE_S = 347_155_200
"""The start of 1981 in Unix time; a zip file without dates has 1980."""

SAME_TIME_S = 120
"""How far a file's date may be from its submission time, which has whole minutes."""


class Timeline:
    """Gives attempts their submission times and file dates.

    `undecided` has, by id, the worksheet's times while it was unknown whether that
    attempt counts.
    """

    def __init__(
        self,
        register: Register,
        settings: Settings,
        undecided: Mapping[str, Sequence[str]],
    ) -> None:
        self.register, self.settings = register, settings
        self._undecided_times = undecided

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

    def in_zone(self, attempt: Attempt) -> Attempt:
        """Return an attempt with its dates from zip files in the course's zone."""
        seen = [
            structs.replace(one, file_time=unix_time(
                date_text(one.file_time, is_zipped=True), self.settings
            )) if one.is_zipped else one
            for one in attempt.sightings
        ]  # fmt: skip
        return structs.replace(attempt, sightings=tuple(sorted(seen)))

    def own_times(self, attempts: list[Attempt]) -> list[Attempt]:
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

    def uploads(self, attempt: Attempt) -> Attempt:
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

    def until(self, last: Attempt, attempts: list[Attempt]) -> list[Attempt]:
        """Return attempts without other files' uploads, unless before one's last."""
        times = self.times(self.uploads(last))
        number = max(int(one.label.attempt or 0) for one in last.sightings)

        def is_earlier(one: Sighting) -> bool:
            if times and (when := self._parse(one.when)):
                return when < times[-1]
            return 0 < int(one.label.attempt or 0) < number

        cut = [
            one if one.content == last.content
            else structs.replace(one, sightings=(*filter(is_earlier, one.sightings),))
            for one in attempts
        ]  # fmt: skip
        return [one for one in cut if one.sightings]

    def date(self, attempt: Attempt) -> float:
        """Return the date of an attempt's file; a repeated download leaves it as is."""
        seen = self.uploads(attempt).sightings
        return seen[0 if seen[-1].label.when else -1].file_time

    def _parse(self, text: str) -> datetime | None:
        when = parse_time(text)
        return when and self.settings.local(when)

    def submitted(
        self, counts: Attempt, others: list[Attempt], ignored: Sequence[Attempt]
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
        if now and submitted and now > submitted and not any(
            now in self.times(one)
            and now.timestamp() <= one.sightings[-1].file_time + SAME_TIME_S
            for one in (counts, *ignored)
        ):  # fmt: skip
            return submitted, OUTDATED
        is_stale = counts.label.platform == "moodle" and submitted in before
        return submitted, STALE if is_stale else ""

    def earlier_date(
        self, counts: Attempt, others: list[Attempt], submitted: datetime | None
    ) -> datetime | None:
        """Return a Moodle file's date if the worksheet's time is later than that."""
        since = max(map(self.date, others), default=0.0)
        seen = [it for it in counts.sightings if it.file_time > since]
        dates = [unix_time(it.dated, self.settings) for it in seen or counts.sightings]
        date = min((it for it in dates if it > NO_DATE_S), default=0.0)
        if counts.label.platform != "moodle" or not (date and submitted):
            return None
        is_earlier = date + SAME_TIME_S < submitted.timestamp()
        return datetime.fromtimestamp(date, UTC) if is_earlier else None

    def _possible(self, counts: Attempt, attempts: list[Attempt]) -> list[str]:
        """Return the worksheet's times, stored or today's, that may be a file's.

        It was uploaded by the date of its first copy since any other file. A time up
        to then is ruled out only by another file that has exactly that date.
        """

        def date(one: Sighting) -> float:
            return unix_time(one.dated, self.settings) or one.file_time

        others = [it for it in attempts if it.content != counts.content]
        seen = [one for it in others for one in it.sightings]
        dates = [*map(date, counts.sightings)]
        since = max((it for it in map(date, seen) if it < max(dates)), default=-1.0)
        copied = min(it for it in dates if it > since)

        def is_possible(text: str) -> bool:
            if not (when := self._parse(text)):
                return False
            theirs = [date(one) for one in seen if self._parse(one.when) == when]
            if copied <= NO_DATE_S:
                return not theirs
            if abs(when.timestamp() - copied) <= SAME_TIME_S:
                return True
            return when.timestamp() < copied and all(
                abs(when.timestamp() - it) > SAME_TIME_S for it in theirs
            )

        texts = [one.when for one in counts.sightings]
        return [*filter(is_possible, [*texts, self.worksheet_time(counts) or ""])]

    def widened(self, history: History, attempts: list[Attempt]) -> History:
        """Return a history with the later times that may also be its attempt's.

        The grade is withheld if the first and the last give different penalties.
        Moodle's times cannot be told apart for attempts that had no order.
        """
        counts, submitted = history.counts, history.submitted
        if not (counts and submitted and counts.label.platform == "moodle"):
            return history
        texts = self._possible(counts, attempts)
        texts += self._undecided_times.get(counts.id, ())
        if any(
            one.content != counts.content
            and self.date(one) == self.date(counts)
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

    def is_before(self, one: Attempt, other: Attempt) -> bool:
        """Return whether both have times, and the last of `one` is the earlier."""
        ours, theirs = self.times(one), self.times(other)
        return bool(ours and theirs) and ours[-1] < theirs[-1]

    def contradicts(self, best: Attempt, other: Attempt) -> bool:
        """Return whether Moodle's times or file dates make `other` the later one."""
        return best.label.platform == other.label.platform == "moodle" and (
            0 < self.date(best) < self.date(other) or self.is_before(best, other)
        )

    def undecided(self, histories: Iterable[History]) -> dict[str, tuple[str, ...]]:
        """Return the times of undecided attempts, with those of today's worksheet."""
        times = {it: tuple(texts) for it, texts in self._undecided_times.items()}
        for one in (it for of in histories if not of.counts for it in of.candidates):
            if when := self.worksheet_time(one):
                times[one.id] = tuple(sorted({*times.get(one.id, ()), when}))
        return times

    def stamped(self, stored: Attempt, counts: Attempt) -> Attempt:
        """Return the stored form of an attempt that counts, with today's time."""
        when, last = self.worksheet_time(counts), counts.sightings[-1]
        seen = [
            structs.replace(one, when=when) for one in stored.sightings
            if when and (one.path, one.dated) == (last.path, last.dated)
        ]  # fmt: skip
        sightings = tuple(sorted({*stored.sightings, *seen}))
        return structs.replace(stored, sightings=sightings)


def date_text(file_time: float, *, is_zipped: bool) -> str:
    """Return a file's date as text; one from a zip file has no zone."""
    when = datetime.fromtimestamp(file_time, UTC)
    return str(when.replace(tzinfo=None) if is_zipped else when)


def unix_time(text: str, settings: Settings) -> float:
    """Return a platform's timestamp as Unix time; 0 if it cannot be parsed."""
    when = parse_time(text)
    return settings.local(when).timestamp() if when else 0.0
