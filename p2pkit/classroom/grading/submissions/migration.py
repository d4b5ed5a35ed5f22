"""Read the output folders of earlier releases, so that they give the same grades.

The first releases had no ledger, only results. A ledger of version 1 had no records of
downloads: its sightings held each download's dates and a vote on its lab. Up to version
2, the reasons for a doubt were stored only as sentences.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from math import inf
from pathlib import PurePath
from typing import NamedTuple

import msgspec
from msgspec import structs

from p2pkit.classroom.grading import result_facts
from p2pkit.classroom.grading.results import Record
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import (
    Attempt,
    Download,
    Sighting,
    download_id,
)
from p2pkit.classroom.grading.submissions.platforms import Label
from p2pkit.classroom.grading.submissions.times import (
    MAX_ZONE_OFFSET_S,
    NO_DATE_S,
    unix_time,
)
from p2pkit.classroom.grading.version_errors import VERSION_ERROR, lost_to_errors

INTERRUPTED = ": reading it was interrupted, so attempts may be missing; grade it again"
"""The end of the remark with which version 2 marked a download that was half read."""

FACTS: dict[str, result_facts.Fact] = {
    "this notebook was released for another student": result_facts.WrongTicket(),
    "this notebook is of an edited lab": result_facts.OtherExercises(),
    "this notebook shows other checks or points": result_facts.OtherPoints(),
    "it is the personal notebook of": result_facts.NeedsPersonal(),
    "it is not a notebook in UTF-8": result_facts.NotUnicode(),
}
"""How the stored notes and refusals begin; these texts must never change."""


def with_facts(record: Record) -> Record:
    """Return a record with the facts that an earlier release wrote as sentences."""
    result = record.result
    if result.facts is not None:
        return record
    texts = [*result.notes, result.refused]
    stated = [
        FACTS[start] for start in FACTS for text in texts if text.startswith(start)
    ]
    failures = (re.match(r"check (\S+) itself failed: ", text) for text in texts)
    stated += [result_facts.CheckFailed(match[1]) for match in failures if match]
    endings = {text.rpartition(" is missing: ")[2] for text in texts}
    if {"it is an exercise", "it was restored"} <= endings:
        stated.append(result_facts.OtherExercises())
    newer = "this notebook ran on a newer Python", "this notebook shows more points"
    if any(text.startswith(newer) for text in texts):
        unparsed = [text for text in texts if " is not Python" in text]
        stated += lost_to_errors(result, VERSION_ERROR.search, unparsed)
    return structs.replace(record, result=structs.replace(result, facts=tuple(stated)))


class OldEntry(msgspec.Struct, frozen=True):
    """A student's result from before there was a ledger."""

    record: Record
    label: Label = Label("", "")
    submitted: datetime | None = None
    team: tuple[str, ...] = ()
    is_own: bool = True

    def attempt(self) -> Attempt:
        """Return the attempt that this entry represents; its file is unknown."""
        result = self.record.result
        when = self.submitted
        if when and self.label.platform != "gradescope":
            when = when.replace(tzinfo=None)  # the platform named no zone
        sighting = Sighting(0.0, str(when or ""), self.label)
        attempt = Attempt(result.lab, result.content, (sighting,), (result.student,))
        if self.is_own:
            return attempt
        return structs.replace(
            attempt, students=self.team, is_group=True, team_source="gradebook"
        )


class OldDecisions:
    """Version 1's decisions on the downloads that it read; `in` tests for those.

    `files` has the attempts in each download.
    """

    def __init__(
        self,
        downloads: Mapping[str, Download],
        files: Mapping[str, Sequence[tuple[Attempt, Sighting]]],
    ) -> None:
        self._files = files
        self._strays = {
            id_: download.strays
            for id_, download in downloads.items()
            if download.strays is not None
        }

    def __contains__(self, download: str) -> bool:
        return download in self._strays

    def accepted(self, attempt: Attempt, download: str) -> bool:
        """Return whether it took an attempt to be at its own lab's assignment."""
        return attempt.id not in self._strays[download]

    def labs(self, downloads: Iterable[str]) -> set[str]:
        """Return the labs of the attempts that it accepted in some downloads."""
        return {
            attempt.lab
            for download in downloads
            if download in self
            for attempt, _ in self._files[download]
            if self.accepted(attempt, download)
        }

    def replaced(self, newer: str, older: str) -> bool:
        """Return whether version 1 let one download replace another's file.

        It refused only on Canvas, for a smaller download or for one after late work.
        """
        if newer not in self or older not in self:
            return False
        labels = [sighting.label for _, sighting in self._files[older]]
        if labels[0].platform != "canvas":
            return True
        is_smaller = len(self._files[newer]) < len(labels)
        return not is_smaller and not any(label.is_late for label in labels)


def with_listed_times(attempt: Attempt, times: Iterable[str]) -> Attempt:
    """Add the worksheets' times that version 1 kept apart from the sightings."""
    listed = {structs.replace(attempt.sightings[-1], when=when) for when in times}
    sightings = tuple(sorted({*attempt.sightings, *listed}))
    return structs.replace(attempt, sightings=sightings)


class OldFields(msgspec.Struct, frozen=True):
    """The fields of a sighting that only version 1 has."""

    fit: int | None = None  # its lab in the download: 0 rare, 1 tied, 2 most common
    submitters: int = 0  # of its download
    download_s: float = 0.0  # when Moodle's zip file was saved, if it came in one
    is_stale: bool = False  # whether its worksheet was old, in place of that one's date


class OldAttempt(msgspec.Struct, frozen=True):
    """The same for an attempt."""

    sightings: tuple[OldFields, ...]
    team_source: str | None = None  # None up to release 2.3
    first_team: tuple[str, ...] | None = None  # empty if the roster gave the team


def with_first_team(attempt: Attempt, old: OldAttempt) -> Attempt:
    """Return an attempt with the first team that a release up to 2.3 has stored."""
    if old.team_source is not None or not attempt.is_group:
        return attempt
    if old.first_team == ():
        return structs.replace(attempt, team_source="shared")
    team = old.first_team or attempt.students
    if {*map(str.casefold, team)} == {*map(str.casefold, attempt.students)}:
        return structs.replace(attempt, team_source="gradebook")
    return structs.replace(
        attempt, students=team, other_team=attempt.students, team_source="regrouped"
    )


class _Old(NamedTuple):
    attempt: Attempt
    seen: Sighting
    fields: OldFields


def upgraded(
    stored: Sequence[tuple[Attempt, OldAttempt]],
) -> tuple[list[Attempt], dict[str, Download]]:
    """Return attempts of version 1 in today's form, and their downloads."""
    sightings: dict[str, set[Sighting]] = defaultdict(set)
    downloaded = []
    for attempt, old in stored:
        for sighting, fields in zip(attempt.sightings, old.sightings, strict=True):
            if sighting.label.platform and (sighting.download or fields.submitters):
                downloaded.append(_Old(attempt, sighting, fields))
            else:
                sightings[attempt.id].add(structs.replace(sighting, download=""))
    downloads: dict[str, Download] = {}
    strays = _strays(downloaded)
    for files in _by_download(downloaded):
        id_ = download_id((file.attempt, file.seen) for file in files)
        time_s = _time_s(files)
        if id_ in downloads:  # a copy
            time_s = min(time_s, downloads[id_].time_s)
        downloads[id_] = Download(
            _name(files[0].seen),
            time_s,
            holds=tuple(sorted({file.attempt.lab for file in files})),
            strays=tuple(sorted({file.attempt.id for file in files if file in strays})),
        )
        for attempt, sighting, fields in files:
            saved_s = NO_DATE_S if fields.is_stale else sighting.worksheet_s
            sightings[attempt.id].add(
                structs.replace(sighting, download=id_, worksheet_s=saved_s)
            )
    attempts = [
        structs.replace(attempt, sightings=tuple(sorted(sightings[attempt.id])))
        for attempt, _ in stored
    ]
    return attempts, downloads


def _by_download(sightings: list[_Old]) -> Iterator[list[_Old]]:
    """Group sightings by download; version 1 hashed only a download's file names."""
    by_names = defaultdict(list)
    for sighting in sightings:
        by_names[sighting.seen.download, sighting.fields.download_s].append(sighting)
    for files in by_names.values():
        entries = {(file.attempt.lab, file.seen.label.entry) for file in files}
        dated = {
            (file.attempt.lab, file.seen.label.entry, file.seen.dated) for file in files
        }
        if len(dated) == len(entries):
            yield files
            continue
        for date in sorted({file.seen.dated for file in files}):
            yield [file for file in files if file.seen.dated == date]


def _time_s(files: list[_Old]) -> float:
    """Return version 1's upper bound on the time when a download was made."""
    date = max(unix_time(file.seen.dated, Settings(timezone="UTC")) for file in files)
    zip_s = files[0].fields.download_s
    if date < NO_DATE_S:
        return zip_s or max(
            file.seen.worksheet_s or file.seen.file_time for file in files
        )
    # An unpacked download had the date of the worksheet that was saved with it.
    saved = [
        file.seen.worksheet_s for file in files if file.seen.worksheet_s >= date - 60
    ]
    return min(date + MAX_ZONE_OFFSET_S, zip_s or min(saved, default=inf))


def _strays(sightings: list[_Old]) -> set[_Old]:
    """Return the sightings that version 1 attributed to another assignment.

    The download with the most submitters decided for each upload in it. A tie counted
    only for a submitter without a better attempt.
    """

    def upload(sighting: _Old) -> tuple[str, str, str]:
        platform = sighting.seen.label.platform
        is_reused = platform == "ilias" or (
            platform == "moodle" and not sighting.attempt.is_own
        )
        return (
            sighting.attempt.id,
            sighting.seen.label.entry,
            sighting.seen.dated if is_reused else "",
        )

    votes = defaultdict(list)
    for sighting in sightings:
        votes[upload(sighting)].append(
            (sighting.fields.submitters, sighting.fields.fit or 0)
        )
    fits = {sighting: max(votes[upload(sighting)])[1] for sighting in sightings}
    best: dict[tuple[str, tuple[str, ...]], int] = defaultdict(lambda: 1)
    for sighting, fit in fits.items():
        key = sighting.attempt.lab, sighting.attempt.students
        best[key] = max(best[key], fit)
    return {
        sighting
        for sighting in sightings
        if fits[sighting] < best[sighting.attempt.lab, sighting.attempt.students]
    }


def _name(sighting: Sighting) -> str:
    """Return the name of the folder that held, or was unpacked from, a download."""
    path = PurePath(sighting.path)
    entries = (
        ancestor
        for ancestor in (path, *path.parents)
        if ancestor.name == sighting.label.entry
    )
    return next(entries, path).parent.name
