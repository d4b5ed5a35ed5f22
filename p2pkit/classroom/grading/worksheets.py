"""Submission times on Moodle: each download is paired with a worksheet.

A download has no times, and a worksheet lists only each student's newest upload. The
ledger keeps the listed time with the file that it was read with. That time is trusted,
unless one of the messages below applies.

A student may upload between the worksheet and the download, or between the download and
a copy of it. The report notes both from file dates. That misses a worksheet that was
edited or copied, a download that was packed again, and a copy whose delay equals the
offset of the server's time zone.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from pathlib import Path
from typing import NamedTuple

from msgspec import structs

from p2pkit.classroom.grading.attempts import Attempt, Download, Sighting
from p2pkit.classroom.grading.platforms import parse_time
from p2pkit.classroom.grading.register import Register
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.times import (
    MAX_ZONE_OFFSET_S,
    Interval,
    Upload,
    unix_time,
)

MAX_LEAD_S = 3600
"""How long before a download its worksheet may be saved: in the same sitting."""

TRANSFER_S = 30
"""How long before its file's date a download may have been made."""

MARGIN_S = 60 + TRANSFER_S
"""How far a listed time, which has no seconds, must precede a download to be in it."""

NO_WORKSHEET = (
    "no worksheet has the submission time; set the lab's gradebook to a new worksheet"
)

OLD_WORKSHEET = (
    "the worksheet was saved over an hour before the download; download the worksheet "
    "again, or if the download's file has a wrong date, grade it with --downloaded TIME"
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
    "the worksheet lists no submission, so it was removed or came after the worksheet; "
    "download the worksheet again"
)


class _Listed(NamedTuple):
    """A time in a worksheet."""

    at: float
    lead_s: float  # how long before the download the worksheet was saved


class _Snapshot(NamedTuple):
    """A submitter's file in one download, and the times that worksheets listed."""

    download_s: float
    attempt: Attempt
    listed: frozenset[float] = frozenset()  # in its own worksheets
    stale: frozenset[float] = frozenset()  # in older ones

    def before_download(self, times: frozenset[float]) -> set[float]:
        return {time_s for time_s in times if time_s + MARGIN_S <= self.download_s}

    def with_times(self, times: list[_Listed]) -> _Snapshot:
        """Add listed times; a worksheet from after the download beats the others."""
        stale = frozenset(time_s for time_s, lead_s in times if lead_s > MAX_LEAD_S)
        listed = frozenset(time_s for time_s, lead_s in times if lead_s <= TRANSFER_S)
        if not self.before_download(listed):
            listed = frozenset(
                time_s for time_s, lead_s in times if lead_s <= MAX_LEAD_S
            )
        return self._replace(listed=listed, stale=stale)


class Worksheets:
    """Gives times to the files of one Moodle submitter at one lab."""

    def __init__(
        self, downloads: Mapping[str, Download], register: Register, settings: Settings
    ) -> None:
        self.downloads = downloads
        self.register = register
        self.settings = settings

    def paired(self, attempts: list[Attempt]) -> list[Attempt]:
        """Return attempts with the time in today's worksheet, for the ledger to keep.

        The worksheet goes with the newest download, and with those that have none yet.
        """
        when = self._listed_today(attempts[0])
        path = self._path(attempts[0].lab)
        if not (when and path and parse_time(when)):
            return attempts
        saved_s = path.stat().st_mtime
        wanted = self._needing_worksheet(attempts)
        paired = []
        for attempt in attempts:
            added = {
                structs.replace(sighting, when=when, worksheet_s=saved_s)
                for sighting in attempt.sightings
                if sighting.download in wanted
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
        if text == "":
            return f"{NOT_LISTED}, or decide under [attempts]"
        if (when := text or counts.label.when) and not parse_time(when):
            advice = "use an English download that no spreadsheet has saved"
            return f"the time {when!r} has an unknown or ambiguous format; {advice}"
        listed_s = unix_time(text or "", self.settings)
        downloads_s = [
            upload.date
            for upload in uploads
            if upload.attempt.label.platform == "moodle"
        ]
        if not listed_s or listed_s + MARGIN_S <= max(downloads_s, default=inf):
            return ""
        advice = (
            'if that upload is no notebook, mark an attempt "counts" under [attempts]'
        )
        return f"{LATER_UPLOAD}, or {advice}"

    def is_early(self, attempt: Attempt) -> bool:
        """Return whether an attempt's worksheets were all saved before its download."""
        leads_s = [
            self._lead_s(sighting) for sighting in attempt.sightings if sighting.when
        ]
        return TRANSFER_S < min(leads_s, default=0) <= MAX_LEAD_S

    def possible_copies(self, attempts: Iterable[Attempt]) -> Iterator[Download]:
        """Yield the downloads that may be older than their date and a known upload.

        A copy has a later date than the files in it, so it seems to follow an upload
        that came in between. Such an upload shows in a worksheet, or in a download with
        newer files. A server in another time zone, or one that dates files by their
        upload, looks the same, so only the teacher can tell.
        """
        packed: dict[str, float] = defaultdict(float)  # its newest file, by download
        listed = set()
        for sighting in (
            sighting for attempt in attempts for sighting in attempt.sightings
        ):
            if (
                sighting.label.platform == "moodle"
                and sighting.download in self.downloads
            ):
                dated_s = unix_time(sighting.dated, self.settings)
                packed[sighting.download] = max(packed[sighting.download], dated_s)
                listed.add(unix_time(sighting.when, self.settings))
        for id_, packed_s in sorted(packed.items()):
            download = self.downloads[id_]
            if download.is_stated or abs(download.time_s - packed_s) <= TRANSFER_S:
                continue
            newer = [
                self.downloads[other] for other in packed if packed[other] > packed_s
            ]
            known = listed | {other.time_s for other in newer}
            earliest_s = max(0, packed_s - MAX_ZONE_OFFSET_S - MARGIN_S)
            if any(earliest_s < time_s < download.time_s for time_s in known):
                yield download

    def _upload(self, snapshot: _Snapshot, snapshots: list[_Snapshot]) -> Upload:
        """Return the upload that a download has."""
        download_s, attempt, listed, stale = snapshot
        taken: set[float] = set()  # by the files that this one replaced
        own = snapshot.before_download(listed)
        for other in snapshots:
            if other.attempt.id != attempt.id and other.download_s <= download_s:
                taken |= other.before_download(other.listed)
            elif other.attempt.id == attempt.id and other.download_s > download_s:
                own |= snapshot.before_download(other.listed)
        own -= taken
        earliest = max(snapshot.before_download(stale) | taken, default=-inf)
        time = Interval(earliest, download_s)
        if own:
            time = Interval(min(own), max(own))
            doubt = ""
        elif max(listed | stale, default=None) in taken:
            doubt = UNCHANGED
        elif listed:
            doubt = LATER_UPLOAD
        elif stale:
            doubt = OLD_WORKSHEET
        else:
            doubt = NOT_LISTED if self._listed_today(attempt) == "" else NO_WORKSHEET
        is_ordered = doubt != UNCHANGED and download_s < inf
        date = download_s if download_s < inf else 0.0
        return Upload(attempt, time, date=date, doubt=doubt, is_ordered=is_ordered)

    def _snapshots(self, attempt: Attempt) -> list[_Snapshot]:
        times: dict[_Snapshot, list[_Listed]] = {}
        for sighting in attempt.sightings:
            listed_s = unix_time(sighting.when, self.settings)
            if download := self.downloads.get(sighting.download):
                snapshot = _Snapshot(download.time_s, attempt)
            elif listed_s:  # a migrated result has only its time
                snapshot = _Snapshot(listed_s + MARGIN_S, attempt)
            else:
                continue
            listed = times.setdefault(snapshot, [])
            if listed_s:
                listed.append(_Listed(listed_s, self._lead_s(sighting)))
        snapshots = [snapshot.with_times(listed) for snapshot, listed in times.items()]
        return snapshots or [_Snapshot(inf, attempt)]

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
        return (
            self._download_s(sighting) - sighting.worksheet_s
            if sighting.worksheet_s
            else 0.0
        )

    def _path(self, slug: str) -> Path | None:
        return self.settings.lab(slug).gradebook or self.settings.roster

    def _download_s(self, sighting: Sighting) -> float:
        download = self.downloads.get(sighting.download)
        return download.time_s if download else inf

    def _listed_today(self, attempt: Attempt) -> str | None:
        """Return the time in today's worksheet; see `Register.time_of`."""
        if not attempt.is_own and attempt.lab not in self.register.sheets:
            return None  # the roster may be another assignment's worksheet
        return self.register.time_of(attempt.label, attempt.students, attempt.lab)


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
