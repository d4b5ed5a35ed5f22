"""When a file was uploaded, as an interval, and which of two uploads came first.

Whoever needs more than the interval withholds the grade. Most platforms write the time
into a file's name; `worksheets` has Moodle's.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import MAXYEAR, MINYEAR, UTC, datetime
from math import inf
from typing import NamedTuple

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import Attempt, Sighting
from p2pkit.classroom.grading.submissions.platforms import parse_time
from p2pkit.classroom.grading.submissions.statuses import DRAFT, UNKNOWN_STATUS

MAX_ZONE_OFFSET_S = 14 * 3600
"""How far the date of a zip's entry, which has no zone, may be off."""

NO_DATE_S = 347_155_200
"""The start of 1981 in Unix time; a zip file without dates has 1980."""

WITHOUT_ZONE = "%Y-%m-%d %H:%M"
WITH_ZONE = f"{WITHOUT_ZONE} %Z"


class Interval(NamedTuple):
    """The possible times of an upload, in Unix time; an unknown end is infinite."""

    earliest: float
    latest: float

    def text(self, settings: Settings, form: str = WITH_ZONE) -> str:
        """Return the interval as it follows the word "submitted"."""
        first, last = (
            settings.local(datetime.fromtimestamp(time_s, UTC)).strftime(form)
            if abs(time_s) < inf
            else ""
            for time_s in self
        )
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
    number: int = 0  # see `upload_number`
    is_late: bool = False  # the mark of Canvas or ILIAS
    date: float = 0.0  # of its first copy, or in Moodle's zip; 0 if it is unknown
    doubt: str = ""  # why the time is not exact, and what to do
    status: str = ""  # in Moodle's worksheet

    def precedes(self, other: Upload) -> bool:
        """Return whether this upload is known to be the earlier one."""
        if not (self.time and other.time):
            return 0 < self.number < other.number
        if self.time.latest < other.time.earliest:
            return True
        if other.time.latest < self.time.earliest:
            return False
        is_dated = self.attempt.label.platform == "moodle"  # by the upload
        # Without the lab, since she may have sent another lab's notebook.
        is_same_submitter = self.attempt.submitter[1:] == other.attempt.submitter[1:]
        return is_dated and is_same_submitter and 0 < self.date < other.date


def named_uploads(attempt: Attempt, settings: Settings) -> Iterator[Upload]:
    """Yield the uploads that an attempt's file names show, oldest first."""
    sightings = defaultdict(list)
    for sighting in attempt.sightings:
        sightings[unix_time(sighting.when, settings), upload_number(sighting)].append(
            sighting
        )
    for (time_s, number), same in sorted(sightings.items()):
        time = Interval(time_s, time_s) if time_s else None
        is_late = any(  # a download that drops the mark may be wrong
            sighting.label.is_late and upload_number(sighting) <= number
            for sighting in attempt.sightings
        )
        date = min(file_date(sighting, settings) for sighting in same)
        yield Upload(attempt, time, number, is_late, date)


def first_upload(last: Upload, uploads: Sequence[Upload]) -> Upload:
    """Return the upload whose time counts: the file's first after any other file.

    An upload that may have been replaced before `last` only widens the interval.
    A draft's time does not count.
    """
    held = last
    content = last.attempt.content
    others = [upload for upload in uploads if upload.attempt.content != content]
    for upload in uploads:
        if upload.attempt.content != content or DRAFT.search(upload.status):
            continue
        if any(upload.precedes(other) and other.precedes(last) for other in others):
            continue
        if held.time and upload.time:
            earliest = min(held.time.earliest, upload.time.earliest)
            latest = held.time.latest
            may_be_draft = _may_be_draft(upload, last)
            doubt = held.doubt if may_be_draft else held.doubt or upload.doubt
            is_earlier = upload.time.latest < latest and not may_be_draft
            if is_earlier and _has_none_between(upload, last, others):
                held = upload
                latest = upload.time.latest
            held = held._replace(time=Interval(earliest, latest), doubt=doubt)
        elif held.is_late and upload.number and not upload.is_late:
            held = upload
    return held


def _may_be_draft(upload: Upload, last: Upload) -> bool:
    """Return whether an upload lacks a time or a known status, and `last` is late."""
    is_unknown = upload.doubt or UNKNOWN_STATUS.match(upload.status)
    return bool(is_unknown) and any(map(str.isdigit, last.status))


def _has_none_between(first: Upload, last: Upload, others: Sequence[Upload]) -> bool:
    return all(
        other.precedes(first) or last.precedes(other) for other in others if other.time
    )


def upload_number(sighting: Sighting) -> int:
    """Return the upload number of Canvas or ILIAS; 0 on other platforms."""
    return sighting.label.upload_number


def file_date(sighting: Sighting, settings: Settings) -> float:
    """Return a file's date as Unix time; one from a zip is in the course's zone."""
    if not sighting.is_zipped:
        return sighting.file_time
    return unix_time(date_text(sighting.file_time, is_zipped=True), settings)


def date_text(file_time: float, *, is_zipped: bool) -> str:
    """Return a file's date as text; one from a zip file has no zone."""
    when = datetime.fromtimestamp(file_time, UTC)
    return str(when.replace(tzinfo=None) if is_zipped else when)


def unix_time(text: str, settings: Settings) -> float:
    """Return a platform's timestamp as Unix time; 0 if it cannot be parsed."""
    when = parse_time(text)
    # The first and the last year are placeholders, and overflow in another time zone.
    if when is None or when.year in (MINYEAR, MAXYEAR):
        return 0.0
    return settings.local(when).timestamp()
