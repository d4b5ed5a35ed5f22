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

DRAFT = re.compile(r"(^| - )(Draft|Entwurf)")
"""How it begins if the student has uploaded a file, but has not submitted it."""

UNKNOWN_STATUS = re.compile(r"(?!.*(Submitted|Zur Bewertung|Abgegeben)).+")
"""A status that does not say, in words that we read, that the work was submitted."""

SECONDS_LATE = re.compile(r" - (?:\d+ \S+ )?(\d+) (?:sec|Sek)")
"""The seconds that the listed time lacks, since Moodle's due dates have none."""


def listed_time(table: Roster, student: Student) -> str:
    """Return the time of a submission in a worksheet; "-" if there is none."""
    status = table.cell(student, STATUS)
    text = "-" if NO_FILE.match(status) else table.cell(student, SUBMITTED)
    if (late := SECONDS_LATE.search(status)) and (when := parse_time(text)):
        return str(when.replace(second=int(late[1]) % 60))
    return text
