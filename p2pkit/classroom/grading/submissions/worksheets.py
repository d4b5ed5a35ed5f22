"""Submission times on Moodle: each download is paired with a worksheet.

A download has no times, and a worksheet lists only each student's newest upload. The
ledger keeps the listed time with the file that it was read with. That time is trusted,
unless one of the messages below applies.

A student may upload between the worksheet and the download. The dates inside the zip
say when it was made, however long its transfer took and whenever it was copied. A
worksheet that is older, or that lists a later upload, gives only an interval. The dates
have no zone, so the teacher is asked for the server's if it could change a penalty.
They miss a zip that was packed again, and an old worksheet that was edited or copied,
unless it lacks some student's upload.
Unless that zone is stated, they can also miss an upload between a zip and its copy.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from math import inf
from pathlib import Path
from typing import NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import Attempt, Download, Sighting
from p2pkit.classroom.grading.submissions.platforms import parse_time
from p2pkit.classroom.grading.submissions.register import Register
from p2pkit.classroom.grading.submissions.times import (
    MAX_ZONE_OFFSET_S,
    Interval,
    Upload,
    unix_time,
)

TRANSFER_S = 30
"""How long before its file's date a download may have been made."""

MARGIN_S = 60 + TRANSFER_S
"""How far a listed time, which has no seconds, must precede a download to be in it."""

ZONE_STEP_S = 1800
"""Time zones differ by multiples of this."""

PROMPT_S = 600
"""A worksheet that follows the dates in a zip this closely confirms their zone, unless
it lists an upload after them."""

UNDATED_S = datetime(1980, 1, 2, tzinfo=UTC).timestamp()
"""A zip file dates an entry 1 January 1980 if it has no date."""

NO_WORKSHEET = (
    "no worksheet has the submission time; set the lab's gradebook to a new worksheet"
)

OTHER_ZONE = (
    "the dates in the zip precede the submission; set server_timezone in course.toml "
    "to the zone of Moodle's server"
)

OLD_WORKSHEET = (
    "the worksheet may have been saved before the download; download the worksheet "
    "again"
)

LATER_UPLOAD = (
    "the worksheet has a later submission than the download, or one too close to "
    "it; grade a new download"
)

UNCHANGED = (
    "the file changed, but its time in the worksheet did not; download the worksheet "
    "again"
)

NOT_LISTED = (
    'the worksheet lists no submission; if it was removed, mark it "ignore" under '
    "[attempts], and else download the worksheet again"
)


class _Listed(NamedTuple):
    """A time in a worksheet."""

    at: float
    lead_s: float  # how long before the download the worksheet was saved
    status: str


class _Snapshot(NamedTuple):
    """A submitter's file in one download, and the times that worksheets listed."""

    download_s: float
    attempt: Attempt
    saved_s: float  # the date of the download's file, which no upload in it can follow
    listed: frozenset[float] = frozenset()  # in its own worksheets
    stale: frozenset[float] = frozenset()  # in older ones
    status: str = ""  # of the last upload that is listed before the download

    def before_download(self, times: frozenset[float]) -> set[float]:
        return {time_s for time_s in times if _is_before(time_s, self.download_s)}

    def with_times(self, times: list[_Listed]) -> _Snapshot:
        """Add listed times, which are stale if their worksheet is the older file."""
        stale = frozenset(time.at for time in times if time.lead_s > TRANSFER_S)
        listed = frozenset(time.at for time in times if time.lead_s <= TRANSFER_S)
        held = [time for time in times if _is_before(time.at, self.download_s)]
        held.sort(key=lambda time: (time.at, -time.lead_s, time.status))
        status = held[-1].status if held else ""
        return self._replace(listed=listed, stale=stale, status=status)


class Worksheets:
    """Gives times to the files of one Moodle submitter at one lab."""

    def __init__(
        self,
        attempts: Iterable[Attempt],
        downloads: Mapping[str, Download],
        register: Register,
        settings: Settings,
    ) -> None:
        self.downloads = downloads
        self.register = register
        self.settings = settings
        self._outdated: set[str] = set()  # downloads that follow today's worksheet
        self._packed: dict[str, float] = defaultdict(float)  # the newest date
        server = settings.overridden(timezone=settings.server_timezone)
        for sighting in (seen for attempt in attempts for seen in attempt.sightings):
            dated_s = unix_time(sighting.dated, server)
            self._packed[sighting.download] = max(
                self._packed[sighting.download], dated_s
            )
        # A copy was made before any zip with newer dates was saved, in whichever zone.
        self._saved = {
            id_: min(
                other.time_s
                for other_id, other in downloads.items()
                if other_id == id_ or self._packed[other_id] > self._packed[id_]
            )
            for id_ in downloads
        }

    def find_outdated(self, attempts: list[Attempt]) -> None:
        """Note a download with an unmarked upload that today's worksheet lacks."""
        last = self.uploads(self.paired(attempts))[-1]
        is_open = last.attempt.content and last.attempt.id not in self.settings.attempts
        if is_open and last.doubt in (UNCHANGED, NOT_LISTED):
            self._outdated.add(
                max(last.attempt.sightings, key=self._download_s).download
            )

    def paired(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return attempts with the time in today's worksheet, for the ledger to keep.

        The worksheet goes with the newest download, and with those that have none yet.
        """
        first = attempts[0]
        when = self._listed_today(first)
        path = self._path(first.lab)
        if not (when and path and parse_time(when)):
            return attempts
        status = self.register.status_of(first.label, first.students, first.lab)
        saved_s = dict.fromkeys(self._needing_worksheet(attempts), path.stat().st_mtime)
        saved_s |= dict.fromkeys(saved_s.keys() & self._outdated, UNDATED_S)
        paired = []
        for attempt in attempts:
            added = {
                structs.replace(seen, when=when, worksheet_s=sheet_s, status=status)
                for seen in attempt.sightings
                if (sheet_s := saved_s.get(seen.download)) is not None
            }
            sightings = tuple(sorted({*attempt.sightings, *added}))
            paired.append(structs.replace(attempt, sightings=sightings))
        return paired

    def uploads(self, attempts: list[Attempt]) -> list[Upload]:
        """Return the uploads of some paired attempts, oldest first."""
        snapshots = [
            snapshot for attempt in attempts for snapshot in self._snapshots(attempt)
        ]
        snapshots.sort(key=lambda snapshot: snapshot.download_s)
        uploads = [self._upload(snapshot, snapshots) for snapshot in snapshots]
        uploads = [_without_shared_time(upload, uploads) for upload in uploads]
        # Several downloads have the same upload.
        return [
            *{(upload.attempt.id, upload.time): upload for upload in uploads}.values()
        ]

    def remark(self, counts: Attempt, uploads: Sequence[Upload]) -> str:
        """Return a remark if the uploads do not explain the current worksheet."""
        text = self._listed_today(counts)
        path = self._path(counts.lab)
        if text == "" and path:
            saved_s = path.stat().st_mtime
            is_newer = saved_s >= min(map(self._latest_s, counts.sightings))
            return NOT_LISTED if is_newer else ""
        listed_s = unix_time(text or "", self.settings)
        uploads = [
            upload for upload in uploads if upload.attempt.label.platform == "moodle"
        ]
        downloads_s = [upload.date for upload in uploads] + [
            self._latest_s(sighting)
            for upload in uploads
            for sighting in upload.attempt.sightings
            if sighting.download in self.downloads
        ]
        if not listed_s or _is_before(listed_s, max(downloads_s, default=inf)):
            return ""
        return self._later_upload(listed_s, counts)

    def _later_upload(self, listed_s: float, attempt: Attempt) -> str:
        """Return the step for a listed time that follows an attempt's downloads."""
        downloads = (self.downloads.get(seen.download) for seen in attempt.sightings)
        saved_s = max((file.time_s for file in downloads if file), default=0.0)
        is_certain = self.settings.server_timezone or not _is_before(listed_s, saved_s)
        return LATER_UPLOAD if is_certain else OTHER_ZONE

    def unreadable_time(self, attempt: Attempt) -> str:
        """Return what to do if an attempt has a time that cannot be read."""
        when = self._listed_today(attempt) or attempt.label.when
        if not when or parse_time(when):
            return ""
        advice = "use an English download that no spreadsheet has saved"
        return f"the time {when!r} has an unknown or ambiguous format; {advice}"

    def _upload(self, snapshot: _Snapshot, snapshots: list[_Snapshot]) -> Upload:
        """Return the upload that a download has."""
        download_s, attempt, saved_s, listed, stale, status = snapshot
        taken: set[float] = set()  # by the files that this one replaced
        own = snapshot.before_download(listed)
        for other in snapshots:
            if other.attempt.id != attempt.id and other.download_s <= download_s:
                taken |= other.before_download(other.listed)
            elif other.attempt.id == attempt.id and other.download_s > download_s:
                own |= snapshot.before_download(other.listed)
        own -= taken
        earliest = max(snapshot.before_download(stale) | taken, default=-inf)
        time = Interval(earliest, min(saved_s, max(listed - taken, default=inf)))
        if own:
            time = Interval(min(own), max(own))
            doubt = ""
        elif max(listed | stale, default=None) in taken:
            doubt = UNCHANGED
        elif listed:
            doubt = self._later_upload(min(listed), attempt)
        elif stale:
            doubt = OLD_WORKSHEET
        else:
            doubt = NOT_LISTED if self._listed_today(attempt) == "" else NO_WORKSHEET
        is_ordered = doubt != UNCHANGED and download_s < inf
        date = download_s if download_s < inf else 0.0
        return Upload(
            attempt, time, date=date, doubt=doubt, is_ordered=is_ordered, status=status
        )

    def _snapshots(self, attempt: Attempt) -> list[_Snapshot]:
        times: dict[_Snapshot, list[_Listed]] = {}
        for sighting in attempt.sightings:
            listed_s = unix_time(sighting.when, self.settings)
            if download := self.downloads.get(sighting.download):
                snapshot = _Snapshot(
                    self._download_s(sighting), attempt, download.time_s
                )
            elif listed_s:  # a migrated result has only its time
                snapshot = _Snapshot(listed_s + MARGIN_S, attempt, listed_s + MARGIN_S)
            else:
                continue
            listed = times.setdefault(snapshot, [])
            if listed_s:
                listed.append(
                    _Listed(listed_s, self._lead_s(sighting), sighting.status)
                )
        snapshots = [snapshot.with_times(listed) for snapshot, listed in times.items()]
        return snapshots or [_Snapshot(inf, attempt, inf)]

    def _needing_worksheet(self, attempts: list[Attempt]) -> set[str]:
        """Return the newest download, and those that have no worksheet of their own."""
        sightings = [
            sighting
            for attempt in attempts
            for sighting in attempt.sightings
            if sighting.download
        ]
        times = {
            sighting.download: self._download_s(sighting) for sighting in sightings
        }
        newest = {id_ for id_ in times if times[id_] == max(times.values())}
        timed = {
            sighting.download
            for sighting in sightings
            if sighting.when and self._lead_s(sighting) <= TRANSFER_S
        }
        return (times.keys() - timed) | (newest if len(newest) == 1 else set())

    def _lead_s(self, sighting: Sighting) -> float:
        """Return how long before its download a worksheet may have been saved."""
        if not sighting.worksheet_s:
            return 0.0
        lead_s = self._download_s(sighting, 0) - sighting.worksheet_s
        listed_s = unix_time(sighting.when, self.settings)
        is_held = _is_before(listed_s, self._download_s(sighting))
        if (is_held and lead_s >= -PROMPT_S) or self._has_own_date(sighting):
            return lead_s
        return self._latest_s(sighting, 0) - sighting.worksheet_s

    def _latest_s(self, sighting: Sighting, margin_s: float = MARGIN_S) -> float:
        """Return the latest `_download_s` in any zone that the server may have."""
        made_s = self._download_s(sighting, margin_s)
        if self.settings.server_timezone or made_s == inf:
            return made_s
        # A zip that arrived hours after its dates is a copy, or is from another zone.
        saved_s = max(made_s, self._saved[sighting.download])
        delay_s = min(saved_s - self._download_s(sighting, 0), MAX_ZONE_OFFSET_S)
        return min(saved_s, made_s + delay_s - delay_s % ZONE_STEP_S)

    def _has_own_date(self, sighting: Sighting) -> bool:
        """Return whether a file is dated at its listed time, as some servers do."""
        listed_s = unix_time(sighting.when, self.settings)
        return unix_time(sighting.dated, self.settings) // 60 == listed_s // 60

    def _path(self, slug: str) -> Path | None:
        return self.settings.lab(slug).gradebook or self.settings.roster

    def _download_s(self, sighting: Sighting, margin_s: float = MARGIN_S) -> float:
        """Return when a download was made: as stated, or by the newest date in it.

        Some servers date a file by its upload, so the margin admits that very minute.
        """
        download = self.downloads.get(sighting.download)
        if download is None:
            return inf
        packed_s = self._packed[sighting.download]
        if download.is_stated or packed_s <= UNDATED_S:
            return download.time_s
        return min(self._saved[sighting.download], packed_s + margin_s)

    def _listed_today(self, attempt: Attempt) -> str | None:
        """Return the time in today's worksheet; see `Register.time_of`."""
        if not attempt.is_own and attempt.lab not in self.register.sheets:
            return None  # the roster may be another assignment's worksheet
        return self.register.time_of(attempt.label, attempt.students, attempt.lab)


def _is_before(listed_s: float, download_s: float) -> bool:
    return listed_s - listed_s % 60 + MARGIN_S <= download_s


def _without_shared_time(upload: Upload, uploads: list[Upload]) -> Upload:
    """Keep only the upper limit of a time that was listed for two different files."""
    assert upload.time
    for other in uploads:
        is_shared = other.time and other.time.earliest == upload.time.earliest
        if is_shared and other.doubt == UNCHANGED:
            return upload._replace(
                time=Interval(-inf, upload.time.latest), doubt=upload.doubt or UNCHANGED
            )
    return upload
