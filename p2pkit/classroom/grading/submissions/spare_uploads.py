"""Which notebook stands for a submission that has several.

Each of them is an attempt, but they arrived together, so no time can order them. One
stands for the submission when attempts are compared. The others are its *spares*.

On every platform the `Substance` decides, and a notebook beats a file that cannot be
read. Then the name decides, which the teacher must confirm: ``lab-2.ipynb`` beats
``lab.ipynb``, which beats a copy such as ``lab (1).ipynb``. On ILIAS, such a number
marks a later upload, which wins.
"""

import re
from collections import defaultdict
from collections.abc import Container, Sequence
from enum import IntEnum
from pathlib import PurePath

from msgspec import structs

from p2pkit.classroom.grading.submissions.attempts import Attempt, Sighting
from p2pkit.classroom.grading.submissions.downloads import DAMAGED, NOTEBOOK

_File = tuple[Attempt, Sighting]

RESUBMISSION = re.compile(r"(?P<own>.+)-(?P<times>\d{1,2})", re.DOTALL)
"""Canvas's name for the second and later uploads of one file."""

COPY = re.compile(r"(.*?)[ _-]*(copy ?\d*( ?\(\d+\))?|\(\d+\))", re.IGNORECASE)
"""Jupyter's and browsers' names for a copy: ``lab-Copy1`` or ``lab (1)``."""

PICTURES = re.compile(r"\.(png|jpe?g|gif|bmp|tiff?|webp|heic|svg|pcap(ng)?)")
"""The endings of pictures and packet captures."""

REPORTS = ".pdf", ".docx", ".odt"

ARCHIVES = ".zip", ".rar", ".7z", ".tar", ".gz", ".tgz", ".bz2", ".xz", DAMAGED
"""The endings of files that may hide a better notebook than the one beside them."""


class Substance(IntEnum):
    """What a file holds; a higher one counts before a lower one."""

    PICTURE = 1
    HANDOUT = 2
    REPORT = 3  # it may be a notebook with work that was printed
    WORK = 4

    @classmethod
    def by_ending(cls, path: PurePath) -> Substance:
        """Return the most that a file with this name may hold."""
        if PICTURES.fullmatch(path.suffix.lower()):
            return cls.PICTURE
        return cls.REPORT if path.suffix.lower() in REPORTS else cls.WORK


def substance(attempt: Attempt) -> Substance:
    """Return what an attempt's file holds, as far as that is known."""
    if any(sighting.is_picture for sighting in attempt.sightings):
        return Substance.PICTURE
    if attempt.is_unread:
        return max(Substance.by_ending(attempt.path), Substance.REPORT)
    return Substance.HANDOUT if attempt.is_untouched else Substance.WORK


def is_attachment(path: PurePath) -> bool:
    """Return whether a file is no notebook, and cannot hold one."""
    return not NOTEBOOK.fullmatch(path.name) and path.suffix.lower() not in ARCHIVES


def name_rank(name: str) -> tuple[bool, int]:
    """Return whether a file is no copy, and how often it was uploaded before."""
    notebook = NOTEBOOK.fullmatch(name)
    stem = notebook["stem"] if notebook else name
    if again := RESUBMISSION.fullmatch(stem):
        return not COPY.fullmatch(again["own"]), int(again["times"])
    return not COPY.fullmatch(stem), 0


def preference(attempt: Attempt, sighting: Sighting) -> tuple[int, ...]:
    """Return the key by which the highest file of a submission stands for it."""
    rank = name_rank(PurePath(sighting.path).name)
    label = sighting.label
    number = label.upload_number if label.platform == "ilias" else 0
    return substance(attempt), bool(attempt.content), number, *rank, -sighting.place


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
) -> tuple[list[Attempt], list[Attempt], dict[str, dict[str, bool]]]:
    """Return the attempts that stand for a submission, and those that are only spares.

    The former keep only the sightings in such submissions. `chosen` and `ignored` have
    the ids that the teacher has marked. The third value has, by id, the names of the
    work that an attempt beat, and whether each is damaged.
    """

    def rank(file: _File) -> tuple[int, ...]:
        attempt, sighting = file
        if attempt.id in chosen:
            return (True,)
        return False, attempt.id not in ignored, *preference(attempt, sighting)

    kept: dict[str, set[Sighting]] = defaultdict(set)
    beaten: dict[str, dict[str, bool]] = defaultdict(dict)
    for files in _by_submission(attempts):
        best = max(map(rank, files))
        for attempt, sighting in (file for file in files if rank(file) == best):
            kept[attempt.id].add(sighting)
            beaten[attempt.id] |= {
                PurePath(seen.path).name: any(
                    each.is_damaged for each in other.sightings
                )
                for other, seen in files
                if other.file != attempt.file
                and other.id not in ignored
                and substance(other) > Substance.HANDOUT
                and not sighting.label.replaces(seen.label)
                and not (seen.label.team and is_attachment(other.path))
            }
            if len(files) == 1:
                beaten[attempt.id] |= dict.fromkeys(sighting.rivals, False)
    standing = [
        structs.replace(attempt, sightings=tuple(sorted(kept[attempt.id])))
        for attempt in attempts
        if attempt.id in kept
    ]
    return standing, [attempt for attempt in attempts if attempt.id not in kept], beaten


def _by_submission(attempts: Sequence[Attempt]) -> list[list[_File]]:
    """Group the files, without damaged ones that a later download has intact."""
    submissions = defaultdict(list)
    intact: dict[object, float] = defaultdict(float)  # the newest date of each file
    for attempt in (attempt for attempt in attempts if attempt.content):
        for seen in attempt.sightings:
            file = seen.label.text, PurePath(seen.path).name + DAMAGED
            intact[file] = max(intact[file], seen.file_time)
    for attempt in attempts:
        for sighting in attempt.sightings:
            file = sighting.label.text, PurePath(sighting.path).name
            if intact.get(file, -1) >= sighting.file_time:
                continue
            label = sighting.label
            # Release 0.1.0 stored no labels.
            submitter = label.team or label.text or attempt.students
            first = sighting.beside if sighting.place else attempt.content
            key = attempt.lab, submitter, label.when, sighting.download, first
            submissions[key].append((attempt, sighting))
    return list(submissions.values())
