"""The statuses in Moodle's grading worksheet, in English and German.

A status has several parts, as in ``Submitted for grading - 40 secs late - Graded``.
"""

import re

from p2pkit.classroom.grading.submissions.platforms import parse_time
from p2pkit.classroom.lab_files.rosters import Roster, Student
from p2pkit.classroom.lab_files.tables import plain_words

STATUS = plain_words("status")
SUBMITTED = plain_words("lastmodifiedsubmission zuletztgeandertabgabe")

NO_FILE = re.compile(r"No submission|Keine Abgabe")
"""How a status begins if nothing was submitted, or the work was removed."""

REOPENED = re.compile(r"Reopened|Erneut geöffnet")
"""How it begins if a new attempt has no file yet; the time is that of reopening."""

DRAFT = re.compile(r"(^| - )(Draft|Entwurf)")
"""How it begins if the student has uploaded a file, but has not submitted it."""

UNKNOWN_STATUS = re.compile(r"(?!.*(Submitted|Zur Bewertung|Abgegeben)).*")
"""A status that does not say, in words that we read, that the work was submitted."""

OVERDUE = re.compile(r"(overdue by|überschritten seit): (.*?)( - |$)")
"""How long after Moodle's deadline the worksheet was made, for missing work."""

SECONDS_LATE = re.compile(r" - (?:\d+ \S+ )?(\d+) (?:sec|Sek)")
"""The seconds that the listed time lacks, since Moodle's due dates have none."""

DATE = re.compile(r"\d{4}|\d\d?[./]\d\d?[./]\d\d|\d:\d\d")
"""Part of a date. In any language, only an extension puts one into the status."""

PLAIN_STATUS = re.compile(
    r"(Submitted|Draft|Graded|Zur Bewertung|Abgegeben|Entwurf|Bewertet|\d+ [Mm]in"
    r"|Not marked|In marking|Marking completed|In review|Ready for|Released)\D*|"
)
"""A part of a status that hides no seconds; Moodle writes the two largest units."""


def hides_seconds(status: str) -> bool:
    """Return whether a status may say that work is late, but not to the second."""
    parts = [part for part in status.split(" - ") if not DATE.search(part)]
    return not (SECONDS_LATE.search(status) or all(map(PLAIN_STATUS.fullmatch, parts)))


def minutes_late(status: str) -> tuple[int, int] | None:
    """Return the least and the most whole minutes by which a status says it is late."""
    units = "day|Tag", "hour|Stunde", "[Mm]in", "sec|Sek"
    matches = [re.search(rf"(\d+) (?:{unit})", status) for unit in units]
    days, hours, minutes, _ = (int(match[1]) if match else 0 for match in matches)
    least = 60 * (24 * days + hours) + minutes
    return (least, least + 59 * bool(days)) if any(matches) else None


def reopened_in(sheet: Roster | None) -> set[str]:
    """Return the students whose new attempt has no file yet."""
    if sheet is None:
        return set()
    return {s.id for s in sheet.students if REOPENED.match(sheet.cell(s, STATUS))}


def listed_time(table: Roster, student: Student) -> str:
    """Return the time of a submission in a worksheet; "-" if there is none."""
    status = table.cell(student, STATUS)
    if REOPENED.match(status):
        return ""  # the earlier attempt stands, and its time is no longer listed
    text = "-" if NO_FILE.match(status) else table.cell(student, SUBMITTED)
    if (late := SECONDS_LATE.search(status)) and (when := parse_time(text)):
        return str(when.replace(second=int(late[1]) % 60))
    return text
