"""The zone of the dates in Moodle's zip, which is the server's and is not written."""

from collections.abc import Sequence
from datetime import datetime
from math import ceil

from p2pkit.classroom.grading.settings import Settings
from p2pkit.classroom.grading.submissions.attempts import Sighting
from p2pkit.classroom.grading.submissions.times import (
    MAX_ZONE_OFFSET_S,
    Interval,
    unix_time,
)

SAVING_S = 3
"""How far a file's date, which has only even seconds, may be from its submission."""

CLICK_S = 600
"""A click on Submit within this time after an upload is evidence of the zone."""

QUESTION = (
    "the dates in the zip differ from the worksheet's times by {:+g} hours; set "
    "server_timezone in course.toml to the zone of Moodle's server"
)


class ServerClock:
    """Reads the dates of a lab's files in `server_timezone`, or as the class shows.

    `question` asks for the zone if it is unknown, or if the class refutes the setting.
    """

    def __init__(self, sightings: Sequence[Sighting], settings: Settings) -> None:
        self._course_zone = settings.timezone
        stated = settings.server_timezone
        pairs = {(seen.label.text, seen.dated, seen.when) for seen in sightings}
        # By zone, each submitter and listed time, and how far it follows her file
        self._delays = {
            zone: [
                (submitter, listed_s, listed_s - self._read(dated, zone))
                for submitter, dated, when in pairs
                if (listed_s := unix_time(when, settings))
            ]
            for zone in ("", "UTC", stated)
        }
        leads_s = (-delay_s - 59 - SAVING_S for *_, delay_s in self._delays[""])
        offsets_h = sorted({ceil(s / 900) / 4 for s in leads_s if abs(s) < 24 * 3600})
        # Chance explains a few agreements with some offset, but not with a usual zone.
        needed: dict[tuple[str, float], int] = {
            ("", offset_h): 4 for offset_h in offsets_h
        }
        needed |= {("", 0): 1, ("UTC", 0): 2}
        best = max(needed, key=lambda clock: (self._support(*clock), -needed[clock]))
        is_shown = self._support(*best) >= needed[best]
        clock: tuple[str, float] = best if is_shown and not stated else (stated, 0)
        self._zone, self._offset_h = clock
        is_refuted = self._support(*clock) < 0
        is_known = not is_refuted if is_shown else bool(stated)
        self.question = "" if is_known else QUESTION.format(max(offsets_h, default=0))

    def likely(self, dated: str) -> float:
        """Return a date as Unix time; an unknown zone is taken for the course's."""
        return self._read(dated, self._zone) - 3600 * self._offset_h

    def possible(self, dated: str) -> Interval:
        """Return a date as Unix time, in any zone that the server may have."""
        if not self.question:
            return Interval(self.likely(dated), self.likely(dated))
        utc_s = self._read(dated, "UTC")
        return Interval(utc_s - MAX_ZONE_OFFSET_S, utc_s + MAX_ZONE_OFFSET_S)

    def _support(self, zone: str, offset_h: float) -> int:
        """Rate a clock: a file in its listed minute gives 2, one shortly before it 1.

        The result is -1 if more files than those would follow their listed time.
        """
        votes: dict[tuple[str, float], int] = {}
        newer = set()
        for submitter, listed_s, unshifted_s in self._delays[zone]:
            delay_s = unshifted_s + 3600 * offset_h
            if delay_s < -59 - SAVING_S:
                newer.add(submitter)
            elif delay_s <= SAVING_S:
                votes[submitter, listed_s] = 2
            elif delay_s <= CLICK_S:
                votes.setdefault((submitter, listed_s), 1)
        return sum(votes.values()) if len(votes) >= len(newer) else -1

    def _read(self, dated: str, zone: str) -> float:
        when = datetime.fromisoformat(dated)
        if when.tzinfo:  # unpacking has read the date in this computer's zone
            when = when.astimezone().replace(tzinfo=None)
        return Settings(timezone=zone or self._course_zone).local(when).timestamp()
