"""Submission times on Moodle, from the dates in its zip and the times in its worksheet.

The zip dates each file by its upload. The worksheet has the time of each student's last
action: an upload, a click on Submit, or an edit. That time is the file's if it lies
between the file's date and the newest date in the zip, since the zip was made after
that. An earlier time is from an old worksheet. A later one may be that of a file which
the zip lacks, so it gives only an interval. The ledger keeps every listed time.

The date at which the teacher saved a zip gives no penalty. It only shows that a later
action is not in it, and that work without a listed time was punctual. A copy has a
later date, so where a class's times are those of its files, any time after the zip's
newest file may be that of a new upload. If a class's files share one date, unpacking
has replaced Moodle's; then only the date of the worksheet's file can show that the
worksheet is not the older one.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import Attempt, Download, Sighting
from p2pkit.classroom.grading.submissions.platforms import parse_time
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.server_clock import SAVING_S, ServerClock
from p2pkit.classroom.grading.submissions.statuses import DRAFT, REOPENED, reopened_in
from p2pkit.classroom.grading.submissions.times import (
    NO_DATE_S,
    UNKNOWN,
    Interval,
    Upload,
    unix_time,
)

PACKING_S = 10
"""How far apart the dates are in a zip that has the date of its packing."""

NO_WORKSHEET = (
    "no worksheet has the submission time; set the lab's gradebook to a new worksheet"
)

REOPENED_SINCE = (
    "it was reopened, which hides its time; enter late_days in the overrides"
)

OLD_WORKSHEET = (
    "the file is newer than its time in the worksheet; download the worksheet again. "
    "If you edited or unpacked the zip, state its time with --downloaded; if neither "
    "helps, check server_timezone"
)

LATER_ACTION = (
    "the worksheet's time follows every file in the zip, so it is that of a click on "
    "Submit or of a newer file; if a new download has the same file, enter late_days "
    "in the overrides"
)

LATER_UPLOAD = (
    "the worksheet has a later submission than the download; grade a new download"
)

MAYBE_REPLACED = (
    "the worksheet's time follows every file in the zip, so there may be a newer "
    "upload; grade a new download, and if that has the same file, state its time with "
    "--downloaded"
)

NOT_LISTED = (
    'the worksheet lists no submission; if it was removed, mark it "ignore" under '
    "[attempts], and else download the worksheet again"
)


class _Listed(NamedTuple):
    """A time in a worksheet; it lacks its seconds unless the status gave them."""

    at: float
    status: str
    saved_s: float  # the date of the worksheet

    def is_before(self, time_s: float) -> bool:
        return self.at + (0 if self.at % 60 else 59) + SAVING_S < time_s


class _Version(NamedTuple):
    """One upload of a file, as the downloads show it."""

    attempt: Attempt
    date: float  # orders a submitter's versions
    uploaded: Interval  # it has no start if the zip was packed again
    held_s: float  # until when it was the student's file, at least
    saved_s: float  # when the teacher saved it

    @property
    def is_dated(self) -> bool:
        return self.uploaded.earliest > -inf

    def has(self, time: _Listed) -> bool:
        """Return whether this was the student's file at a listed time, for certain."""
        is_trusted = not self.is_dated and time.saved_s >= self.date - PACKING_S
        is_uploaded = is_trusted or not time.is_before(self.uploaded.latest)
        return is_uploaded and time.at <= self.held_s + SAVING_S

    def excludes(self, time: _Listed, other: _Version) -> bool:
        """Return whether another version shows that a time is not this one's."""
        if other.date > self.date:
            return other.is_dated and not time.is_before(other.uploaded.earliest)
        is_others = other.attempt is not self.attempt and time.at <= other.held_s
        return is_others and not self.is_dated


class Worksheets:
    """Gives times to the files in Moodle's downloads."""

    def __init__(
        self,
        attempts: Sequence[Attempt],
        downloads: Mapping[str, Download],
        register: Register,
        settings: Settings,
    ) -> None:
        self.downloads = downloads
        self.register = register
        self.settings = settings
        self._outdated = {  # the downloads with a file that today's worksheet lacks
            seen.download
            for attempt in _from_moodle(attempts)
            if attempt.id not in settings.attempts and self._listed_today(attempt) == ""
            for seen in attempt.sightings
            if not (seen.place or seen.is_unread)
        }
        files = defaultdict(list)  # by download
        labs = defaultdict(list)
        self._sightings = defaultdict(list)  # by submitter, with her spares
        for attempt in _from_moodle(attempts):
            for seen in self.paired(attempt).sightings:
                files[seen.download].append(seen)
                labs[attempt.lab].append(seen)
                self._sightings[attempt.submitter].append(seen)
        ids = files.keys() & downloads.keys()
        self._packed = {id_: self._packed_s(downloads[id_], files[id_]) for id_ in ids}
        self._newest = {id_: max(seen.dated for seen in files[id_]) for id_ in ids}
        ids = {id_ for id_ in ids if not self._packed[id_]}
        self._clocks = {
            lab: ServerClock([s for s in labs[lab] if s.download in ids], settings)
            for lab in labs
        }
        self._attempts = [*_from_moodle(attempts)]
        self._is_by_upload: dict[str, bool] = {}  # by lab; see `_times_are_uploads`

    def paired(self, attempt: Attempt) -> Attempt:
        """Return an attempt with today's worksheet's time, for the ledger to keep."""
        when = self._listed_today(attempt)
        path = self.settings.lab(attempt.lab).gradebook or self.settings.roster
        if not (when and path and parse_time(when)):
            return attempt
        status = self.status_today(attempt)
        is_old = any(seen.download in self._outdated for seen in attempt.sightings)
        saved_s = NO_DATE_S if is_old else path.stat().st_mtime
        added = {
            structs.replace(seen, when=when, worksheet_s=saved_s, status=status)
            for seen in attempt.sightings
            if seen.download
        }
        sightings = tuple(sorted({*attempt.sightings, *added}))
        return structs.replace(attempt, sightings=sightings)

    def uploads(self, attempts: list[Attempt]) -> list[Upload]:
        """Return the uploads of one submitter's paired attempts, oldest first."""
        versions = self._versions(attempts)
        times = self._listed(attempts[0])
        uploads = {}
        for version in versions:
            possible = [
                time
                for time in times
                if not any(version.excludes(time, other) for other in versions)
            ]
            for upload in self._uploads_of(version, possible):
                uploads[upload.attempt.id, upload.time] = upload
        return [*uploads.values()]

    def remark(self, counts: Attempt, uploads: Sequence[Upload]) -> str:
        """Return a remark if today's worksheet shows a change since the downloads."""
        text = self._listed_today(counts)
        versions = self._versions(_from_moodle(upload.attempt for upload in uploads))
        if text is None or not versions:
            return ""
        return self._why_replaced(text, versions) if text else NOT_LISTED

    def status_today(self, attempt: Attempt) -> str:
        """Return an attempt's status in today's worksheet, if that lists it."""
        if not self._listed_today(attempt):
            return ""
        return self.register.status_of(attempt.label, attempt.students, attempt.lab)

    def is_outdated(self, attempt: Attempt) -> bool:
        """Return whether today's worksheet lists a time from before a file's upload."""
        listed_s = unix_time(self._listed_today(attempt) or "", self.settings)
        if not listed_s:
            return False
        first = self._versions([attempt])[0]
        return _Listed(listed_s, "", 0).is_before(first.uploaded.earliest)

    def leavers(self, attempt: Attempt) -> set[str]:
        """Return those of a group's upload who are in another group today, or none."""
        if not attempt.is_group:
            return set()
        remaining = self.register.remaining(
            attempt.label, attempt.students, attempt.lab
        )
        return {*attempt.students} - {*remaining}

    def lacks_upload(self, attempts: Sequence[Attempt]) -> bool:
        """Return whether today's members of a group have a time after its downloads."""
        versions = self._versions(_from_moodle(attempts))
        texts = (self.register.time_of(each.label, (), each.lab) for each in attempts)
        return any(self._why_replaced(text, versions) for text in texts if text)

    def unreadable_time(self, attempt: Attempt) -> str:
        """Return what to do if an attempt has a time that cannot be read."""
        when = self._listed_today(attempt) or attempt.label.when
        if not when or parse_time(when):
            return ""
        advice = "use an English download that no spreadsheet has saved"
        return f"the time {when!r} has an unknown or ambiguous format; {advice}"

    def _why_replaced(self, listed: str, versions: Sequence[_Version]) -> str:
        """Return the sign, if any, that a listed time is of a file in no download."""
        listed_s = unix_time(listed, self.settings)
        if listed_s > max(version.saved_s for version in versions):
            return LATER_UPLOAD
        attempts = [version.attempt for version in versions]
        is_later = listed_s > self._made_after_s(attempts) + SAVING_S
        is_sign = is_later and self._times_are_uploads(attempts[0].lab)
        return MAYBE_REPLACED if is_sign else ""

    def _made_after_s(self, attempts: Sequence[Attempt]) -> float:
        """Return a time that the newest download with some attempts did not precede."""
        times = []
        for attempt in attempts:
            for seen in attempt.sightings:
                times.append(self._version(attempt, seen).held_s)
                download = self.downloads.get(seen.download)
                if download and download.newest and not download.is_stated:
                    times.append(self._clocks[attempt.lab].likely(download.newest))
        return max(times)

    def _times_are_uploads(self, lab: str) -> bool:
        """Return whether most listed times are those of files, and not of clicks."""
        if lab not in self._is_by_upload:
            by_submitter = defaultdict(list)
            for attempt in self._attempts:
                if attempt.lab == lab:
                    by_submitter[attempt.submitter].append(attempt)
            votes = Counter(map(self._is_time_of_upload, by_submitter.values()))
            # One agreement may be a click within the minute of an upload.
            self._is_by_upload[lab] = votes[True] > max(1, votes[False])
        return self._is_by_upload[lab]

    def _is_time_of_upload(self, attempts: list[Attempt]) -> bool | None:
        """Return whether a submitter's time is her file's; None if no zip can tell."""
        last = self._versions(attempts)[-1]
        listed_s = unix_time(self._listed_today(last.attempt) or "", self.settings)
        if any(DRAFT.search(time.status) for time in self._listed(last.attempt)):
            return False  # the assignment has a button to submit
        is_after_zip = listed_s > last.held_s + SAVING_S
        is_before_file = _Listed(listed_s, "", 0).is_before(last.date)
        if is_after_zip or is_before_file or not last.is_dated:
            return None
        return listed_s <= last.date + SAVING_S

    def _uploads_of(self, version: _Version, times: list[_Listed]) -> Iterator[Upload]:
        """Yield an upload for each time that may be a version's, or one without."""
        attempt, date, (start, latest), held_s, saved_s = version
        upload = Upload(attempt, None, date=date)
        own = [time for time in times if version.has(time)]
        for time in own:
            start = max(time.at, start)  # the file's date has the seconds
            # Of several times for an undated file, only one can be true.
            span = (start, start) if version.is_dated else (own[0].at, own[-1].at)
            yield upload._replace(time=Interval(*span), status=time.status)
        question = self._clocks[attempt.lab].question if version.is_dated else ""
        rest = [time for time in times if time not in own and not time.is_before(start)]
        for time in rest:
            span = start, max(latest, min(time.at, saved_s))
            doubt = question or (OLD_WORKSHEET if time.at <= held_s else LATER_ACTION)
            yield upload._replace(time=Interval(*span), doubt=doubt, status=time.status)
        if not (own or rest):
            # Its date alone gives no penalty, since editing the file changes it.
            last = times[-1] if times else _Listed(-inf, "", 0)
            upload = upload._replace(status=last.status)
            span = last.at, max(start, saved_s)
            yield upload._replace(time=Interval(*span), doubt=self._why_open(attempt))

    def _why_open(self, attempt: Attempt) -> str:
        """Return the step for a file that has no time in any worksheet."""
        sheet = self.register.worksheet(attempt.lab, [attempt.label])
        if reopened_in(sheet) & {*attempt.students}:
            return REOPENED_SINCE
        steps = {None: NO_WORKSHEET, "": NOT_LISTED}
        return steps.get(self._listed_today(attempt), OLD_WORKSHEET)

    def _listed(self, attempt: Attempt) -> list[_Listed]:
        """Return a submitter's times in all worksheets so far, oldest first."""
        times = {
            _Listed(at, seen.status, seen.worksheet_s or inf)
            for seen in self._sightings[attempt.submitter]
            if (at := unix_time(seen.when, self.settings))
            and not REOPENED.match(seen.status)
        }
        # A draft may be submitted within its minute; release 2.1 stored no statuses.
        ranked = sorted(
            times,
            key=lambda t: (t.at, bool(t.status), not DRAFT.search(t.status), t.saved_s),
        )
        return [*{time.at: time for time in ranked}.values()]

    def _versions(self, attempts: Iterable[Attempt]) -> list[_Version]:
        """Return the versions of some files, oldest first; downloads may share one."""
        versions: dict[tuple[float, str], _Version] = {}
        for attempt in attempts:
            for version in (self._version(attempt, seen) for seen in attempt.sightings):
                known = versions.get(key := (version.date, attempt.id), version)
                versions[key] = version._replace(
                    held_s=max(version.held_s, known.held_s),
                    saved_s=max(version.saved_s, known.saved_s),
                )
        return [versions[key] for key in sorted(versions)]

    def _version(self, attempt: Attempt, seen: Sighting) -> _Version:
        download = self.downloads.get(seen.download)
        if download is None:  # a migrated result has only its time, if any
            at = unix_time(seen.when, self.settings)
            uploaded = Interval(at, at) if at else UNKNOWN
            return _Version(attempt, at, uploaded, at, uploaded.latest)
        if at := self._packed[seen.download]:
            return _Version(attempt, at, Interval(-inf, at), at, download.time_s)
        clock = self._clocks[attempt.lab]
        held_s = clock.possible(self._newest[seen.download]).earliest
        saved_s = download.time_s if download.time_s >= held_s else inf  # a wrong clock
        held_s = download.time_s if download.is_stated else held_s
        date = clock.likely(seen.dated)
        return _Version(attempt, date, clock.possible(seen.dated), held_s, saved_s)

    def _packed_s(self, download: Download, files: list[Sighting]) -> float:
        """Return when a zip was made, if its dates are not those of uploads; else 0."""
        server = self.settings.overridden(timezone=self.settings.server_timezone)
        dates = [unix_time(text, server) for text in {seen.dated for seen in files}]
        newest = max(dates)
        if min(dates) <= NO_DATE_S or (download.is_stated and newest > download.time_s):
            return download.time_s
        is_class = len({seen.label.text for seen in files}) > 1
        if newest - min(dates) > PACKING_S or not is_class:
            return 0.0
        return download.time_s if download.is_stated else min(newest, download.time_s)

    def _listed_today(self, attempt: Attempt) -> str | None:
        """Return the time in today's worksheet; see `Register.time_of`."""
        if not attempt.is_own and attempt.lab not in self.register.sheets:
            return None  # the roster may be another assignment's worksheet
        if self.leavers(attempt) == {*attempt.students} and attempt.is_group:
            return None  # their rows are about their new groups
        return self.register.time_of(attempt.label, attempt.students, attempt.lab)


def _from_moodle(attempts: Iterable[Attempt]) -> Iterator[Attempt]:
    return (attempt for attempt in attempts if attempt.label.platform == "moodle")
