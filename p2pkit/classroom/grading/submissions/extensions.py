"""Extensions that were granted in Moodle, as its worksheet lists them.

The ledger keeps each lab's, since the next lab's worksheet may replace the file.
"""

from collections.abc import Container, Mapping
from math import inf

from msgspec import structs

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.platforms import parse_time
from p2pkit.classroom.grading.submissions.statuses import DATE, STATUS
from p2pkit.classroom.grading.submissions.times import unix_time
from p2pkit.classroom.lab_files.rosters import Roster, participant_in
from p2pkit.classroom.lab_files.tables import plain_words

Extensions = Mapping[str, Mapping[str, str]]
"""By lab and student, an extension in the worksheet's words; empty if there is none."""

DUE_DATE = plain_words("duedate falligkeitsdatum")
"""The column that a worksheet has if its assignment has user or group overrides."""

UNREADABLE = (
    "its extension in Moodle, {!r}, has an unknown or ambiguous date; repeat it under "
    "extensions"
)


def listed_in(
    sheet: Roster, slug: str, settings: Settings, leavers: Container[str] = ()
) -> dict[str, str]:
    """Return the extension of each participant of a lab's worksheet.

    The due date of a student who has left her group may be that of her new one, so
    `leavers` are returned only if they have an extension of their own.
    """
    due = settings.lab(slug).due
    due_s = settings.local(due).timestamp() if due else inf
    listed = {}
    for student in sheet.students:
        if participant_in(sheet, student):
            texts = sheet.cell(student, STATUS).split(" - ")
            if student.id in leavers and not any(map(DATE.search, texts)):
                continue
            override = sheet.cell(student, DUE_DATE)
            if not 0 < unix_time(override, settings) <= due_s:
                texts.append(override)
            listed[student.id] = next(filter(DATE.search, texts), "")
    return listed


def with_extensions(settings: Settings, extensions: Extensions) -> Settings:
    """Return the settings with each extension that ends after a student's due date."""
    labs = dict(settings.labs)
    for slug in labs.keys() & extensions.keys():
        dates = {
            student.casefold(): date for student, date in labs[slug].extensions.items()
        }
        for student, text in extensions[slug].items():
            until = parse_time(date_in(text))
            due = settings.due(slug, [student])
            if until and due and settings.local(until) > due:
                dates[student.casefold()] = until
        labs[slug] = structs.replace(labs[slug], extensions=dates)
    return structs.replace(settings, labs=labs)


def doubt_on(text: str, student: str, slug: str, settings: Settings) -> str:
    """Return what to do about an extension whose date cannot be read; else nothing."""
    repeated = student.casefold() in map(str.casefold, settings.lab(slug).extensions)
    if not text or repeated or parse_time(date_in(text)):
        return ""
    return UNREADABLE.format(text)


def date_in(text: str) -> str:
    """Return an extension without the words that introduce its date."""
    return " ".join(text.split()).rpartition(": ")[2]
