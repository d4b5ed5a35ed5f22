"""What Moodle's worksheet shows of a deadline: when it is, and whether it is past."""

from collections.abc import Iterator
from math import inf

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions import statuses
from p2pkit.classroom.grading.submissions.extensions import DUE_DATE
from p2pkit.classroom.grading.submissions.times import WITHOUT_ZONE, Interval, unix_time
from p2pkit.classroom.lab_files.rosters import Roster

DIFFERS = (
    "{}: by its worksheet, Moodle's deadline is {}, but due is {:%Y-%m-%d %H:%M:%S}; "
    "penalties follow due, so change it if Moodle is right"
)


def deadline_remarks(sheet: Roster, slug: str, settings: Settings) -> Iterator[str]:
    """Yield one remark if a worksheet contradicts a lab's due date."""
    due = settings.lab(slug).due
    if due is None:
        return
    due = settings.local(due)
    # With overrides, the worksheet has each student's deadline.
    cells = (sheet.cell(student, DUE_DATE) for student in sheet.students)
    listed = [at for cell in cells if (at := unix_time(cell, settings))]
    if due.timestamp() in listed:
        return
    usual_s = max(listed, key=listed.count, default=0.0)
    spans = [Interval(usual_s, usual_s)] if listed else [*_spans(sheet, settings)]
    others = [s for s in spans if not s.earliest <= due.timestamp() <= s.latest]
    if others:
        narrowest = min(others, key=lambda span: span.latest - span.earliest)
        yield DIFFERS.format(slug, narrowest.text(settings, WITHOUT_ZONE), due)


def overdue_until(sheet: Roster, slug: str, settings: Settings) -> float:
    """Return a Unix time that is past, if a worksheet lists overdue work; else 0."""
    due = settings.lab(slug).due
    cells = (sheet.cell(student, statuses.STATUS) for student in sheet.students)
    spans = [
        statuses.minutes_late(overdue[2])
        for cell in cells
        if (overdue := statuses.OVERDUE.search(cell))
    ]
    minutes = [span[0] for span in spans if span]
    if not (due and minutes):
        return 0.0
    return settings.local(due).timestamp() + 60 * min(minutes)


def _spans(sheet: Roster, settings: Settings) -> Iterator[Interval]:
    """Yield the deadlines that fit each status; a deadline has no seconds."""
    for student in sheet.students:
        status = sheet.cell(student, statuses.STATUS)
        listed_s = unix_time(sheet.cell(student, statuses.SUBMITTED), settings)
        if not listed_s or statuses.DATE.search(status):
            continue
        if statuses.OVERDUE.search(
            status
        ):  # it counts to the download, not to her time
            continue
        if late := statuses.minutes_late(status):
            least, most = late
            yield Interval(listed_s - 60 * most, listed_s - 60 * least)
        elif not (
            statuses.UNKNOWN_STATUS.match(status) or statuses.hides_seconds(status)
        ):
            yield Interval(listed_s, inf)
