"""Which notebook stands for a submission that has several.

Each of them is an attempt, but they arrived together, so no time can order them. One
stands for the submission when attempts are compared. The others are its *spares*.
"""

from collections import defaultdict
from collections.abc import Container, Sequence

from msgspec import structs

from p2pkit.classroom.grading.attempts import Attempt, Sighting

_File = tuple[Attempt, Sighting]


def first_by_name(attempts: Sequence[Attempt]) -> list[Attempt]:
    """Return one notebook of each submission, whatever the teacher has marked."""
    firsts = []
    for attempt in attempts:
        sightings = tuple(seen for seen in attempt.sightings if not seen.place)
        if sightings:
            firsts.append(structs.replace(attempt, sightings=sightings))
    return firsts


def split_spares(
    attempts: Sequence[Attempt], chosen: Container[str], ignored: Container[str]
) -> tuple[list[Attempt], list[Attempt]]:
    """Return the attempts that stand for a submission, and those that are only spares.

    The former keep only the sightings in such submissions. `chosen` and `ignored` have
    the ids that the teacher has marked.
    """

    def preference(file: _File) -> tuple[int, ...]:
        attempt, sighting = file
        if attempt.id in chosen:
            return (True,)
        is_allowed = attempt.id not in ignored
        return False, is_allowed, not attempt.is_untouched, -sighting.place

    kept: dict[str, set[Sighting]] = defaultdict(set)
    for files in _by_submission(attempts):
        best = max(map(preference, files))
        for attempt, sighting in (file for file in files if preference(file) == best):
            kept[attempt.id] |= _with_listed_times(attempt, sighting, files)
    standing = [
        structs.replace(attempt, sightings=tuple(sorted(kept[attempt.id])))
        for attempt in attempts
        if attempt.id in kept
    ]
    return standing, [attempt for attempt in attempts if attempt.id not in kept]


def _by_submission(attempts: Sequence[Attempt]) -> list[list[_File]]:
    submissions = defaultdict(list)
    for attempt in attempts:
        for sighting in attempt.sightings:
            label = sighting.label
            submitter = label.text or attempt.students  # 0.1.0 stored no labels
            first = sighting.beside if sighting.place else attempt.content
            key = attempt.lab, submitter, label.when, sighting.download, first
            submissions[key].append((attempt, sighting))
    return list(submissions.values())


def _with_listed_times(
    attempt: Attempt, sighting: Sighting, files: list[_File]
) -> set[Sighting]:
    """Add the worksheets' times that were stored with a submission's other files."""
    return {sighting} | {
        structs.replace(sighting, when=seen.when, worksheet_s=seen.worksheet_s)
        for other, seen in files
        if other.id != attempt.id and seen.worksheet_s
    }
