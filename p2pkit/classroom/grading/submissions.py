"""Find each student's notebook in the folders and archives that a teacher names.

The search goes from the top down and stops at the first name that identifies a student.
Everything below that name belongs to that student, whatever it is called.
"""

from __future__ import annotations

import csv
import io
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.grading.downloads import (
    NOTEBOOK,
    Files,
    Remark,
    is_archive,
    is_folder,
)
from p2pkit.classroom.grading.notebooks import (
    Submission,
    Unreadable,
    content,
    file_type_error,
)
from p2pkit.classroom.grading.platforms import (
    METADATA,
    Label,
    Platform,
    labels_of,
    parse_time,
)
from p2pkit.classroom.grading.register import Register, Unassigned, names_in

__all__ = ["Collection", "Register", "Remark", "Work", "found", "names_in"]

RESUBMISSION = re.compile(r"(?P<own>.+)-(?P<times>\d{1,2})", re.DOTALL)
"""Canvas's name for the second and later uploads of one file."""

COPY = re.compile(r"(.*?)[ _-]*(copy ?\d*( ?\(\d+\))?|\(\d+\))", re.IGNORECASE)
"""Jupyter's and browsers' names for a copy: ``lab-Copy1`` or ``lab (1)``."""

FILLER_WORDS = re.compile(
    r"(final|finished|done|new|old|draft|fixed|solution|solved|submission|abgabe|fertig"
    r"|neu|alt|loesung|lösung|entrega|rendu|v?\d{1,2}(?!\d)|version|[ _.-])*",
    re.IGNORECASE,
)
"""Additions to a file name that are not a student's id."""

ILIAS_FOLDER = re.compile(r"Submissions|Abgaben|Team \d+")
"""The folders in which ILIAS puts the folders of students."""

MAX_DEPTH = 8
"""Maximum nesting of folders and archives above a student's folder."""

Teams = Mapping[str, Sequence[Sequence[str]]]
"""The teams of students who work together, by lab."""


class Work(NamedTuple):
    """A notebook that counts for a student, and how it arrived."""

    submission: Submission
    label: Label
    submitted: datetime | None = None
    is_own: bool = True  # false if it counts through a partner or a group
    is_mixed: bool = False  # from an assignment to which many submitted several labs


class _Candidate(NamedTuple):
    work: Work
    folder: Path  # the folder that contains its label
    rank: tuple[int, bool, int, int, bool]  # tie-breaker for equal times; highest wins


def found(
    paths: Sequence[Path],
    slugs: Sequence[str],
    register: Register | None = None,
    unpack_into: Path | None = None,
) -> tuple[list[Submission], list[Remark]]:
    """Return the submissions in some paths, and remarks; see `Collection`."""
    collection = Collection(slugs, register, unpack_into)
    return [one.submission for one in collection.collect(paths)], collection.remarks


class Collection:
    """Collects the one notebook that counts for each student and lab.

    Parameters
    ----------
    slugs
        The labs of the course.
    register
        The class.
    unpack_into
        The folder for the contents of archives; without it they are not unpacked.
    platform
        The only platform whose names are parsed; by default it is detected.
    zone
        The time zone for naive times; by default the computer's.
    """

    def __init__(
        self,
        slugs: Sequence[str],
        register: Register | None = None,
        unpack_into: Path | None = None,
        platform: Platform = "",
        zone: tzinfo | None = None,
    ) -> None:
        self.slugs, self.register = slugs, register or Register()
        self.platform, self.zone = platform, zone
        self._files = Files(unpack_into)
        self.remarks = self._files.remarks
        self.seen: set[tuple[str, str]] = set()  # lab and label, assigned or not
        self._labs: dict[Path | None, dict[str, set[str]]] = {}  # labels, by download
        self._candidates: dict[Path, list[_Candidate]] = {}
        self._order = 0  # index of the path that is being read

    def collect(
        self,
        paths: Sequence[Path],
        teams: Teams | None = None,
        only: Sequence[str] = (),
    ) -> list[Work]:
        """Return the work in notebooks, archives and folders, sorted by student.

        `only` names the labs to collect; by default each download's own.
        """
        parents = Counter(one.absolute().parent for one in paths)
        for self._order, path in enumerate(paths):
            if os.path.lexists(path):
                self._read_path(path, has_siblings=parents[path.absolute().parent] > 1)
            else:
                self._remark(path, "there is no such file or folder")
        groups: dict[tuple[str, str], list[_Candidate]] = defaultdict(list)
        for one in self._of_assignment(only):
            submission = one.work.submission
            groups[submission.student.casefold(), submission.slug].append(one)
        works = [
            work for key in sorted(groups) for work in self._select_work(groups[key])
        ]
        return _share_with_teams(works, teams or {})

    def _of_assignment(self, only: Sequence[str]) -> Iterator[_Candidate]:
        """Yield the candidates, except for labs that only a few students submitted.

        Otherwise an old or future lab in a student's zip would change that lab's grade.
        """
        wanted: dict[Path | None, set[str]] = {}
        for folder, labs in self._labs.items():
            least = max(map(len, labs.values())) / 2 if folder else 0
            common = {slug for slug, labels in labs.items() if len(labels) > least}
            wanted[folder] = {*only} or common
            self.seen |= {
                (it, one) for it in wanted[folder] for one in labs.get(it, ())
            }
        for path, candidates in self._candidates.items():
            work, slug = candidates[0].work, candidates[0].work.submission.slug
            folder = candidates[0].folder if work.label.platform else None
            is_mixed = bool(folder and not only and len(wanted[folder]) > 1)
            if slug in wanted[folder]:
                for one in candidates:
                    yield one._replace(work=one.work._replace(is_mixed=is_mixed))
            elif not only:
                why = f"this download is for {', '.join(sorted(wanted[folder]))}"
                self._remark(path, f"left out: {why}; to grade it, pass --lab {slug}")

    def _read_path(self, path: Path, *, has_siblings: bool) -> None:
        """Read a path from the command line: a whole download, or one submission."""
        is_container = is_folder(path) or is_archive(path)
        parent = path.absolute().parent
        for owner in (parent, path) if not is_container else (path,):
            label = self._labels([owner]).get(owner)
            if owner == path and not is_container and label is None:
                break
            # The name of a whole download can resemble the other platforms' forms.
            is_certain = label is not None and (
                label.platform in ("moodle", "brightspace", "gradescope")
                or not (is_folder(owner) or is_archive(owner))
            )
            label = label or _plain_label(owner)
            if is_certain or self.register.knows(label):
                self._add_candidates(path, label, parent)
                return
        if (
            is_container and has_siblings and self._is_student_folder(path)
        ):  # as in "in/*"
            self._add_candidates(path, _plain_label(path), parent)
        elif is_container:
            self._scan(path, self._files.entries(path), 0)
        else:
            self._read_loose_file(path, parent)

    def _labels(self, entries: Sequence[Path]) -> dict[Path, Label]:
        labels = labels_of(entries, self.platform, ilias=True)
        ilias = [one for one in labels.values() if one.platform == "ilias"]
        if ilias and not self.platform and not (
            ILIAS_FOLDER.fullmatch(entries[0].absolute().parent.name)
            or any(map(self.register.knows, ilias))
        ):  # fmt: skip
            return labels_of(entries, self.platform)
        return labels

    def _scan(self, folder: Path, entries: Sequence[Path], depth: int) -> None:
        """Read a folder whose entries were named by a platform or by the teacher."""
        labels = self._labels(entries)
        download = list(labels.values())
        rest = [one for one in entries if one not in labels]
        inner = [one for one in rest if is_folder(one) or is_archive(one)]
        students = [one for one in inner if self._is_student_folder(one)]
        for path, label in labels.items():
            self._add_candidates(path, label, folder, download)
        for path in rest:
            if path not in inner:
                if not (labels and path.name in (METADATA, "index.html")):
                    self._read_loose_file(path, folder)
            elif path in students:
                self._add_candidates(path, _plain_label(path), folder)
            elif depth < MAX_DEPTH and (
                not (students or labels)
                or path.name in self.slugs
                or ILIAS_FOLDER.fullmatch(path.name)
            ):
                self._scan(path, self._files.entries(path), depth + 1)
            elif len(self._labels(self._files.entries(path))) > 1:
                why = "it looks like a whole download: name it on the command line"
                self._remark(path, f"unassigned: {why}")
            # An unknown folder among students; do not infer its owner from its contents
            else:
                self._add_candidates(path, _plain_label(path), folder, is_stranger=True)

    def _is_student_folder(self, path: Path) -> bool:
        if self.register.knows(_plain_label(path)):
            return True
        if self.register.roster or path.name in self.slugs:
            return False
        entries = self._files.entries(path)
        for one in [
            one for one in entries if one.name in self.slugs and is_folder(one)
        ]:
            entries = [*entries, *self._files.entries(one)]  # nbgrader's layout
        labels = self._labels(entries)
        own = [one for one in entries if one not in labels]
        if is_archive(path):  # "lab1_ada.ipynb" and "lab1_ben.ipynb" in one zip
            notebooks = [one for one in own if NOTEBOOK.fullmatch(one.name)]
            return any(
                FILLER_WORDS.fullmatch(self._name_stem(one.name)) for one in notebooks
            )
        is_work = [NOTEBOOK.fullmatch(one.name) or is_archive(one) for one in own]
        return any(is_work) and not (labels and len(own) < len(labels))

    def _read_loose_file(self, path: Path, folder: Path) -> None:
        """Read a file outside any student's folder: its name must contain the id."""
        if not NOTEBOOK.fullmatch(path.name):
            self._remark(
                path, file_type_error(path) or "not a notebook (.ipynb) or a zip file"
            )
            return
        label = Label("", self._name_stem(path.name), entry=path.name, own=path.name)
        if not self.register.knows(label):
            if FILLER_WORDS.fullmatch(
                label.text
            ):  # no id in the name: use the folder's
                above = (folder.absolute(), *folder.absolute().parents)
                label = _plain_label(
                    next(one for one in above if one.name not in self.slugs)
                )
            elif self.register.roster:
                label = label._replace(text=path.name)
        self._add_candidates(path, label, folder)

    def _add_candidates(
        self,
        path: Path,
        label: Label,
        folder: Path,
        download: Sequence[Label] = (),
        *,
        is_stranger: bool = False,
    ) -> None:
        """Record the notebooks at or below a path for the students of a label."""
        files = list(self._files.walk(path))
        notebooks = {}
        for file in files:
            own = label.own if file == path and label.own else file.name
            if name := NOTEBOOK.fullmatch(own):
                try:
                    notebooks[file] = name["stem"], self._slug(file, own, path)
                except Unreadable as error:
                    self._remark(file, file_type_error(file) or str(error))
        if not any(NOTEBOOK.fullmatch(one.name) for one in files):
            is_receipt = label.platform and not label.own and not is_folder(path)
            for file in files[:1] if not is_receipt else ():
                if file.name != "onlinetext.html":
                    self._remark(
                        file, file_type_error(file) or "not a notebook (.ipynb)"
                    )
        if not notebooks:
            return
        labs = self._labs.setdefault(folder.absolute() if label.platform else None, {})
        for _, slug in notebooks.values():
            labs.setdefault(slug, set()).add(label.text)
        if is_stranger and not self.register.roster:
            self._unassign(path, label, "its notebooks are in subfolders")
            return
        try:
            students = self.register.students(label, download)
        except Unassigned as error:
            self._unassign(path, label, str(error))
            return
        team = tuple(sorted(students)) if len(students) > 1 else ()
        for file, (stem, slug) in notebooks.items():
            submitted = parse_time(
                label.when or self.register.time_of(label, students, slug)
            )
            if submitted and submitted.tzinfo is None:
                submitted = submitted.replace(tzinfo=self.zone).astimezone(self.zone)
            again = RESUBMISSION.fullmatch(stem)
            is_filed = bool(label.platform) or label.entry != file.name
            rank = (
                self._order if is_filed else -1, is_filed, int(label.attempt or 0),
                int(again["times"]) if again else 0, not COPY.fullmatch(stem),
            )  # fmt: skip
            self._candidates[file.absolute()] = [
                _Candidate(
                    Work(Submission(file, one, slug, team), label, submitted, not team),
                    folder.absolute(), rank,
                )
                for one in students
            ]  # fmt: skip

    def _name_stem(self, name: str) -> str:
        """Return a notebook's name without the lab's slug and any copy suffix."""
        match = NOTEBOOK.fullmatch(name)
        rest = match["stem"] if match else name
        for slug in sorted(self.slugs, key=len, reverse=True):
            rest = rest.replace(slug, "", 1)
        copied = COPY.fullmatch(rest)
        return (copied[1] if copied else rest).strip("_-. ")

    def _slug(self, file: Path, name: str, top: Path) -> str:
        """Return a notebook's lab: by what it opens, its name, or its folders."""
        try:
            data = content(file)
        except Unreadable:
            data = b""  # grading it reports why
        opened = {one for one in self.slugs if f"{one}.open(globals(".encode() in data}
        if len(opened) == 1:
            return opened.pop()
        folders = [one.name for one in file.parents if one.is_relative_to(top.parent)]
        for text in (name, *folders):
            for slug in sorted(self.slugs, key=len, reverse=True):
                if slug in text:
                    return slug
        reason = f"neither its name nor its cells name a lab: {', '.join(self.slugs)}"
        raise Unreadable(reason)

    def _select_work(self, group: Sequence[_Candidate]) -> Iterator[Work]:
        """Yield a student's work that counts, unless two people may share the id."""
        if len(group) > 1 and self._are_namesakes(group):
            student = group[0].work.submission.student
            for one in group:
                why = f"several different submitters match {student}"
                self._unassign(one.work.submission.path, one.work.label, why)
            return
        is_timed = all(one.work.submitted for one in group)
        never = datetime.min.replace(tzinfo=UTC)

        def order(one: _Candidate) -> tuple[bool, datetime, tuple[int, ...]]:
            when = one.work.submitted if is_timed else None
            return one.work.is_own, when or never, one.rank

        best = max(group, key=order)
        yield best.work
        counts = best.work.submission
        for one in group:
            if one is not best:
                how = "submitted twice" if order(one) == order(best) else "superseded"
                how = how if one.rank[-1] else "a copy"
                message = f"{how}; {counts.path} counts for {counts.student}"
                self._remark(one.work.submission.path, message)

    def _are_namesakes(self, group: Sequence[_Candidate]) -> bool:
        """Return whether one id was inferred for what may be different people."""
        inferred = [
            one for one in group
            if one.work.is_own
            and not self.register.listed(one.work.label._replace(name=""))
        ]  # fmt: skip
        numbers = {
            (one.work.label.platform, one.work.label.number) for one in inferred
            if one.work.label.platform not in ("", "gradescope", "blackboard")
        }  # fmt: skip
        if len(numbers) > len({platform for platform, _ in numbers}):
            return True
        # Without a roster, "ada/mine" and "ben/mine" both give the id "mine".
        places = {
            (one.rank[0], one.folder) for one in inferred
            if not one.work.label.platform and one.rank[1]
        }  # fmt: skip
        is_split = len(places) > len({order for order, _ in places})
        return is_split and not self.register.roster

    def _unassign(self, path: Path, label: Label, why: str) -> None:
        line = io.StringIO()
        csv.writer(line, lineterminator="").writerow([label.text, "ID"])
        self._remark(path, f"unassigned: {why}; add to --names: {line.getvalue()}")

    def _remark(self, path: Path, message: str) -> None:
        self.remarks.append(Remark(path, message))


def _plain_label(path: Path) -> Label:
    return Label("", path.stem if is_archive(path) else path.name, entry=path.name)


def _share_with_teams(works: Sequence[Work], teams: Teams) -> list[Work]:
    """Give a team's work to each member who submitted none."""
    by_student = {(one.submission.student, one.submission.slug): one for one in works}
    for slug, members in [(lab, one) for lab in teams for one in teams[lab]]:
        handed = [by_student[one, slug] for one in members if (one, slug) in by_student]
        for student in members if handed else ():
            work = by_student.get((student, slug)) or handed[0]._replace(is_own=False)
            team = tuple(sorted({*members, *work.submission.team}))
            submission = Submission(work.submission.path, student, slug, team)
            by_student[student, slug] = work._replace(submission=submission)
    return [by_student[key] for key in sorted(by_student)]
