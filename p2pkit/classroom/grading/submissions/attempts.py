"""What the ledger records: downloads, attempts, and where each attempt was seen."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Literal

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.notebooks import digest
from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.platforms import Label

TeamSource = Literal["", "gradebook", "roster", "shared", "outdated", "regrouped"]
"""The table that gave a group's upload its team; empty until it is first graded.

That is the lab's own gradebook, the roster of a course with one lab so far, or a table
that is shared with other labs. An outdated worksheet is older than the upload. A team
that release 2.3 has changed is "regrouped" until it is next graded.
"""


class Download(msgspec.Struct, frozen=True):
    """One download from a platform."""

    name: str  # its path when it was first read
    time_s: float  # when it was made: as the teacher stated, or else the file's date
    holds: tuple[str, ...]  # the labs of its notebooks
    labs: tuple[str, ...] = ()  # those of its assignment, if the teacher named them
    strays: tuple[str, ...] | None = None  # only if it is migrated; see `migration`
    is_stated: bool = False  # whether the teacher stated its time
    newest: str = ""  # the latest `Sighting.dated` of all files, also of attachments


class Sighting(msgspec.Struct, frozen=True, order=True):
    """One occurrence of an attempt in a download, with one submission time."""

    file_time: float  # the file's date in Unix time; 0 if it is unknown
    when: str  # the submission time, as the platform wrote it in a name or a worksheet
    label: Label
    path: str = ""  # empty if it was migrated from an older output folder
    is_zipped: bool = False  # then `file_time` has no zone, and is stored as if UTC
    dated: str = ""  # a date from the download that no student's archive set
    download: str = ""  # see `download_id`; empty if it is from no platform
    worksheet_s: float = 0.0  # when the worksheet that gave `when` was saved
    rivals: tuple[str, ...] = ()  # stored only: the notebooks that it beat by its name
    # Of a submission with several notebooks: how many of them have a better name, and
    # if any has, the SHA-256 of the first; see `spare_uploads`
    place: int = 0
    beside: str = ""
    is_unread: bool = False  # whether it is no notebook, such as a PDF file
    status: str = ""  # in the worksheet that gave `when`
    is_picture: bool = False  # and came with no report; release 2.2 did not check that
    is_damaged: bool = False  # whether it is a zip, or part of one, that cannot be read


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
    team_source: TeamSource = ""
    other_team: tuple[str, ...] = ()  # that of a worksheet which may be the right one
    is_untouched: bool = False  # whether it is known to be the handout, without work

    @property
    def is_own(self) -> bool:
        """Whether one student submitted it under their own name."""
        return len(self.students) == 1 and not self.is_group

    @property
    def is_unread(self) -> bool:
        return self.sightings[-1].is_unread

    @property
    def label(self) -> Label:
        return self.sightings[-1].label

    @property
    def submitter(self) -> tuple[str, str, bool, str]:
        """Who sent it to which lab; on Moodle, a name can change but not a number."""
        platform, text, _, number = self.label[:4]
        is_numbered = platform == "moodle" and bool(number)
        is_person = is_numbered and self.is_own  # a group's id may be the same number
        return self.lab, platform, is_person, number if is_numbered else text

    @property
    def group(self) -> tuple[str, str]:
        """The lab, and what its platform calls the group in all of its uploads."""
        label = self.label
        if label.platform == "moodle" and label.number:
            return self.lab, label.number
        return self.lab, label.logins[-1] if label.logins else label.name or label.text

    @property
    def file(self) -> str:
        """What tells a submitter's files apart: the hash, or else the name."""
        return self.content or self.path.name

    @property
    def names_key(self) -> str:
        """The first cell of its row in a table of names, as CSV."""
        text = f"{self.lab}/{self.label.text}"
        return '"' + text.replace('"', '""') + '"' if {*text} & {*',"'} else text

    @property
    def own_key(self) -> str:
        """The first cell of a row in a table of names that is for it alone."""
        return f"{self.lab}/{self.id}"

    @property
    def path(self) -> Path:
        return Path(self.sightings[-1].path)

    @property
    def id(self) -> str:
        """A hash, with a letter first so that spreadsheets keep it as text."""
        submitter = self.sightings[0].label.text or self.students  # none in 0.1.0
        # An unread file has no hash, and a mark on it must not cover the next one.
        file = (self.label.entry, self.path.name) if self.is_unread else self.content
        return "a" + digest(ascii((self.lab, submitter, file)).encode())[:11]


def download_id(files: Iterable[tuple[Attempt, Sighting]]) -> str:
    """Return a hash of a download's contents; its copies have the same hash."""
    files = [*files]
    # Stored ids were computed from the notebooks alone.
    notebooks = [file for file in files if not file[1].is_unread]
    entries = {
        (sighting.label.entry, sighting.dated, attempt.lab, attempt.content)
        for attempt, sighting in notebooks or files
    }
    return digest(ascii(sorted(entries)).encode())[:12]


def merged(old: Attempt | None, new: Attempt) -> Attempt:
    """Merge the sightings of two attempts, keeping the old one's students if any."""
    if old is None:
        return new
    first = new.sightings[0]  # a migrated sighting has no file date
    file_fields = {
        "file_time": first.file_time,
        "is_zipped": first.is_zipped,
        "path": str(new.path),
        "dated": first.dated,
    }
    known = [
        sighting if sighting.path else structs.replace(sighting, **file_fields)
        for sighting in old.sightings
    ]
    sightings = tuple(sorted({*known, *new.sightings}))
    kept = old if old.students else new
    return structs.replace(kept, sightings=sightings, is_untouched=new.is_untouched)


def ignored_ids(attempts: Sequence[Attempt], settings: Settings) -> set[str]:
    """Return the ids marked "ignore", and those of the same uploads under new labels.

    A label changes with its submitter's display name; its numbers do not.
    """

    def uploads(attempt: Attempt) -> set[tuple[Any, ...]]:
        labels = [sighting.label for sighting in attempt.sightings]
        numbers = {
            (label.platform, label.attempt or label.number)
            for label in labels
            if label.number and not attempt.is_unread
        }
        return {
            (attempt.lab, attempt.content, *platform_and_number)
            for platform_and_number in numbers
        }

    marked = {id_ for id_, mark in settings.attempts.items() if mark == "ignore"}
    known = {
        upload
        for attempt in attempts
        if attempt.id in marked
        for upload in uploads(attempt)
    }
    others = [attempt for attempt in attempts if attempt.id not in settings.attempts]
    return marked | {attempt.id for attempt in others if uploads(attempt) & known}
