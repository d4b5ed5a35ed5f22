"""Find each student's notebook in the folders and archives that a teacher names.

The search goes from the top down and stops at the first name that identifies a student.
Everything below that name belongs to that student, whatever it is called.

Each notebook becomes an attempt, and so does an upload without one. Of several in one
submission, `spare_uploads` chooses one.
"""

import json
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.notebooks import (
    Submission,
    Unreadable,
    content,
    digest,
    file_type_error,
)
from p2pkit.classroom.grading.settings import Platform, Settings
from p2pkit.classroom.grading.submissions.attempts import (
    Attempt,
    Download,
    Sighting,
    download_id,
    merged,
)
from p2pkit.classroom.grading.submissions.choosing import Chooser
from p2pkit.classroom.grading.submissions.downloads import (
    DAMAGED,
    NOTEBOOK,
    Files,
    Remark,
    SpareRemark,
    is_archive,
    is_folder,
)
from p2pkit.classroom.grading.submissions.platforms import (
    METADATA,
    Label,
    ilias_label,
    labels_of,
)
from p2pkit.classroom.grading.submissions.register import Register, Unassigned, names_in
from p2pkit.classroom.grading.submissions.spare_uploads import (
    ARCHIVES,
    COPY,
    Substance,
    first_by_name,
    name_rank,
    preference,
)
from p2pkit.classroom.grading.submissions.times import date_text
from p2pkit.classroom.grading.submissions.untouched import is_untouched

__all__ = ["Collection", "Register", "Remark", "found", "names_in"]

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


class _Candidate(NamedTuple):
    """An uploaded file, and the label above it."""

    file: Path
    slug: str  # empty if it is no notebook of any lab
    label: Label
    folder: Path  # the folder that contains its label
    download: Path  # the path on the command line
    rank: tuple[bool, int, bool, int]  # the order of `Sighting.place`, highest first
    dated: str  # see `Sighting`
    problem: str = ""  # why the label is not taken for an id
    is_unread: bool = False


def found(
    paths: Sequence[Path],
    slugs: Sequence[str],
    register: Register | None = None,
    unpack_into: Path | None = None,
) -> tuple[list[Submission], list[Remark]]:
    """Return the submissions that count in some paths, and remarks."""
    collection = Collection(slugs, register, unpack_into)
    return collection.latest(paths, Settings()), collection.remarks


class Collection:
    """Collects the attempts in downloads.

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
    course
        The course's folder, which is not searched.
    """

    def __init__(
        self,
        slugs: Sequence[str],
        register: Register | None = None,
        unpack_into: Path | None = None,
        platform: Platform = "",
        course: Path | None = None,
    ) -> None:
        self.slugs = slugs
        self.register = register or Register()
        self.platform = platform
        self._files = Files(unpack_into, course)
        self.remarks = self._files.remarks
        self.remarks_of: dict[Path, list[Remark]] = {}  # the same, by download
        self.unplaced: list[Path] = []  # uploads that are no notebook, and name no lab
        self.downloads: dict[str, Download] = {}  # of platforms, by `download_id`
        self._archives: dict[Path, Path] = {}  # by unpacked folder, the teacher's zip
        self._candidates: dict[Path, _Candidate] = {}
        self._download = Path()  # the path that is being read

    def collect(self, paths: Sequence[Path], lab: str = "") -> list[Attempt]:
        """Return the attempts in notebooks, archives and folders, assigned or not.

        `lab` is that of the uploads for which nothing else names one.
        """
        parents = Counter(path.absolute().parent for path in paths)
        for path in sorted({*paths}):
            self._download = path
            before = len(self.remarks)
            if not os.path.lexists(path):
                self._remark(path, "there is no such file or folder")
            elif len(paths) == 1 or not self._files.leaves_out(path):  # as in "*"
                self._read_path(path, has_siblings=parents[path.absolute().parent] > 1)
            self.remarks_of[path] = self.remarks[before:]
        attempts: dict[str, Attempt] = {}
        for attempt in self._attempts(lab):
            attempts[attempt.id] = merged(attempts.get(attempt.id), attempt)
        return list(attempts.values())

    def latest(self, paths: Sequence[Path], settings: Settings) -> list[Submission]:
        """Return the submissions that count in some paths, without a ledger."""
        attempts = [attempt for attempt in self.collect(paths) if not attempt.is_unread]
        pairs = {slug: settings.lab(slug).pairs or () for slug in self.slugs}
        # Nothing is graded, so a download is taken to be for all labs in it.
        downloads = {
            id_: structs.replace(download, labs=download.holds)
            for id_, download in self.downloads.items()
        }
        chooser = Chooser(attempts, downloads, self.register, settings, pairs)
        why = chooser.unsettled
        works = []
        for (student, _), history in sorted(chooser.histories.items()):
            text = history.doubt
            if counts := history.counts:
                works.append(history.submission(student, counts.path))
                text = f"superseded; {counts.path} counts for {student}"
            for attempt in (other for other in history.attempts if other != counts):
                why.setdefault(attempt.id, text)
        for attempt in attempts:
            text = why.get(
                attempt.id, f"superseded; {attempt.path} has the same content"
            )
            files = attempt.sightings if attempt.id in why else attempt.sightings[:-1]
            self.remarks += [Remark(Path(sighting.path), text) for sighting in files]
        return works

    def _attempts(self, lab: str) -> Iterator[Attempt]:
        """Yield the attempts in each submission, and remark on all files but one."""
        submissions = defaultdict(list)
        places = defaultdict(set)
        for candidate in self._with_labs(lab):
            label = candidate.label
            if not label.platform and candidate.rank[0]:
                places[candidate.download, candidate.slug, label.text.casefold()].add(
                    candidate.folder
                )
            submissions[
                candidate.folder, candidate.slug, label.team or label.text, label.when
            ].append(candidate)
        downloads: dict[Path, list[Attempt]] = defaultdict(list)  # by folder
        for files in submissions.values():
            files.sort(key=_precedence, reverse=True)
            best = files[0]
            problem = best.problem
            # Without a roster, "ada/mine" and "ben/mine" both give the id "mine".
            if len(places[best.download, best.slug, best.label.text.casefold()]) > 1:
                problem = f"several different submitters match {best.label.text}"
            attempts = self._attempts_in(files, problem)
            self._remark_on_others(files, attempts)
            if best.label.platform:
                downloads[best.folder] += attempts.values()
            else:
                yield from attempts.values()
        for folder, of_download in downloads.items():
            yield from self._add_download(folder, of_download)

    def _with_labs(self, lab: str) -> Iterator[_Candidate]:
        """Yield the candidates; one that is no notebook is of its neighbors' lab."""
        candidates = [candidate for _, candidate in sorted(self._candidates.items())]
        labs: dict[object, Counter[str]] = defaultdict(Counter)
        for file in candidates:
            if not file.is_unread:
                labs[file.folder, file.label.text, file.label.when][file.slug] += 1
                labs[file.folder][file.slug] += 1
        for file in candidates:
            beside = labs[file.folder, file.label.text, file.label.when]
            name = f"{file.folder.name}/{file.file.parent.name}/{file.file.name}"
            named = Counter(slug for slug in self.slugs if slug in name)
            if named and not file.label.platform:  # such a folder holds all labs
                beside = named
            if not file.is_unread:
                yield file
            elif slugs := beside or named or labs[file.folder]:
                yield file._replace(slug=slugs.most_common(1)[0][0])
            elif slug := min(self.register.assignments(file.label), default=lab):
                yield file._replace(slug=slug)
            else:
                self.unplaced.append(file.file)

    def _attempts_in(
        self, files: list[_Candidate], problem: str
    ) -> dict[Path, Attempt]:
        """Return a submission's attempts by file; `files` begins with the best."""
        slug = files[0].slug
        attempts: dict[Path, Attempt] = {}
        hashes: list[tuple[str, str]] = []  # with the uploader, for a team of ILIAS
        for place, candidate in enumerate(files):
            sha, is_blank = _read(candidate)
            has_work = not all(attempt.is_untouched for attempt in attempts.values())
            # Any file shows that its uploader is in the team.
            is_known = any(text == candidate.label.text for _, text in hashes)
            is_extra = has_work and is_known and not sha
            is_attachment = is_extra and candidate.file.suffix.lower() not in ARCHIVES
            if is_attachment or (sha, candidate.label.text) in hashes:
                continue
            hashes.append((sha, candidate.label.text))
            sighting = Sighting(
                candidate.file.lstat().st_mtime,
                candidate.label.when,
                candidate.label,
                str(candidate.file),
                is_zipped=self._files.is_unpacked(candidate.file),
                dated=candidate.dated,
                place=place,
                beside=hashes[0][0] if place else "",
                is_unread=candidate.is_unread,
                is_picture=Substance.by_ending(candidate.file) == Substance.PICTURE,
                is_damaged=candidate.file in self._files.unreadable
                or candidate.file.suffix == DAMAGED,
            )
            attempt = Attempt(
                slug,
                sha,
                (_encodable(sighting),),
                problem=problem,
                is_untouched=is_blank,
            )
            attempts[candidate.file] = self._with_id(attempt, candidate.label)
        return attempts

    def _with_id(self, attempt: Attempt, label: Label) -> Attempt:
        """Return an attempt with the id in its label, if there is no roster."""
        # With a roster, `Owners` decides: it sees the labels of the whole lab.
        if attempt.problem or self.register.roster:
            return attempt
        try:
            students = tuple(self.register.students(label, attempt.lab))
        except Unassigned as error:
            return structs.replace(attempt, problem=str(error))
        return structs.replace(attempt, students=students)

    def _remark_on_others(
        self, files: list[_Candidate], attempts: dict[Path, Attempt]
    ) -> None:
        preferred = max(
            attempts,
            key=lambda file: preference(attempts[file], *attempts[file].sightings),
        )
        best = next(candidate for candidate in files if candidate.file == preferred)
        listed = self.register.listed(best.label, best.slug)
        who = " and ".join(listed or attempts[preferred].students) or best.label.text
        for other in (candidate for candidate in files if candidate.file != best.file):
            if other.is_unread:
                continue  # it has its remark
            attempt = attempts.get(other.file)
            how = "submitted twice" if other.rank == best.rank else "superseded"
            how = how if other.rank[2] else "a copy"
            unless = ""
            if attempt:
                how = "the handout without any work" if attempt.is_untouched else how
                unless = f', unless [attempts] has {attempt.id} = "counts"'
            sentence = f"{how}; {best.file} counts for {who}{unless}"
            self.remarks.append(SpareRemark(other.file, sentence))
            self.remarks_of[other.download].append(self.remarks[-1])

    def _add_download(self, folder: Path, attempts: list[Attempt]) -> Iterator[Attempt]:
        """Record a platform's download, and yield its attempts with its id."""
        firsts = first_by_name(attempts)
        id_ = download_id((attempt, attempt.sightings[0]) for attempt in firsts)
        saved = self._archives.get(folder, folder)
        name = (
            saved.relative_to(Path.cwd()) if saved.is_relative_to(Path.cwd()) else saved
        )
        candidates = self._candidates.values()
        download = Download(
            str(name).encode("utf-8", "replace").decode(),
            saved.stat().st_mtime,
            holds=tuple(sorted({attempt.lab for attempt in attempts})),
            newest=max(file.dated for file in candidates if file.folder == folder),
        )
        copies = download, self.downloads.get(id_, download)
        # Moodle's new download is the same zip if students have only clicked on Submit.
        pick = max if attempts[0].label.platform == "moodle" else min
        self.downloads[id_] = pick(copies, key=lambda download: download.time_s)
        for attempt in attempts:
            sighting = structs.replace(attempt.sightings[0], download=id_)
            yield structs.replace(attempt, sightings=(sighting,))

    def _read_path(self, path: Path, *, has_siblings: bool) -> None:
        """Read a path from the command line: a whole download, or one submission."""
        is_container = is_folder(path) or is_archive(path)
        parent = path.absolute().parent
        candidates = (path,) if is_container else (parent, path)
        for owner in candidates:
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
        # As in "in/*"
        if is_container and has_siblings and self._is_student_folder(path):
            self._add_candidates(path, _plain_label(path), parent)
        elif is_container:
            self._scan(path, self._files.entries(path), 0)
        else:
            self._read_loose_file(path, parent)

    def _labels(self, entries: Sequence[Path]) -> dict[Path, Label]:
        labels = labels_of(entries, self.platform, ilias=True)
        ilias = [label for label in labels.values() if label.platform == "ilias"]
        if self.platform or not ilias:
            return labels
        is_in_ilias_folder = ILIAS_FOLDER.fullmatch(entries[0].absolute().parent.name)
        if is_in_ilias_folder or any(map(self.register.knows, ilias)):
            return labels
        return labels_of(entries, self.platform)

    def _scan(self, folder: Path, entries: Sequence[Path], depth: int) -> None:
        """Read a folder whose entries were named by a platform or by the teacher."""
        labels = self._labels(entries)
        rest = [entry for entry in entries if entry not in labels]
        inner = [path for path in rest if is_folder(path) or is_archive(path)]
        students = [path for path in inner if self._is_student_folder(path)]
        for path, label in labels.items():
            if label.platform == "ilias":
                self._read_ilias_folder(path, label, folder)
            else:
                self._add_candidates(path, label, folder)
        for path in rest:
            if path in students:
                self._add_candidates(path, _plain_label(path), folder)
            elif path in inner:
                is_among_students = bool(students or labels)
                self._read_unknown_folder(path, folder, depth, is_among_students)
            elif not (labels and path.name in (METADATA, "index.html")):
                self._read_loose_file(path, folder)

    def _read_ilias_folder(self, path: Path, label: Label, folder: Path) -> None:
        """Read a student's folder, in which each name says if its upload was late."""
        if folder.name.startswith("Team "):  # all teams are of one download
            label = label._replace(team=folder.name)
            folder = folder.parent
        uploads = self._files.entries(path)
        for upload in uploads:
            self._add_candidates(upload, ilias_label(label, upload.name), folder)
        if not uploads:
            self._remark_on_unread(path, label, [])

    def _read_unknown_folder(
        self, path: Path, parent: Path, depth: int, is_among_students: bool
    ) -> None:
        is_structure = path.name in self.slugs or ILIAS_FOLDER.fullmatch(path.name)
        if depth < MAX_DEPTH and (is_structure or not is_among_students):
            if self._files.is_unpacked(path):
                archive = self._archives.get(parent.absolute(), parent.absolute())
                self._archives[path.absolute()] = archive
            self._scan(path, self._files.entries(path), depth + 1)
        elif len(self._labels(self._files.entries(path))) > 1:
            why = "it looks like a whole download: name it on the command line"
            self._remark(path, f"unassigned: {why}")
        else:  # its contents never decide whose it is
            self._add_candidates(path, _plain_label(path), parent, is_stranger=True)

    def _is_student_folder(self, path: Path) -> bool:
        if self.register.knows(_plain_label(path)):
            return True
        if self.register.roster or path.name in self.slugs:
            return False
        entries = self._files.entries(path)
        for lab_folder in [
            entry for entry in entries if entry.name in self.slugs and is_folder(entry)
        ]:
            entries = [*entries, *self._files.entries(lab_folder)]  # nbgrader's layout
        labels = self._labels(entries)
        own = [entry for entry in entries if entry not in labels]
        if is_archive(path):  # "lab1_ada.ipynb" and "lab1_ben.ipynb" in one zip
            names = [entry.name for entry in own if NOTEBOOK.fullmatch(entry.name)]
            return any(FILLER_WORDS.fullmatch(self._name_stem(name)) for name in names)
        is_work = [NOTEBOOK.fullmatch(entry.name) or is_archive(entry) for entry in own]
        return any(is_work) and not (labels and len(own) < len(labels))

    def _read_loose_file(self, path: Path, folder: Path) -> None:
        """Read a file outside any student's folder: its name must contain the id."""
        if not NOTEBOOK.fullmatch(path.name):
            stem = self._name_stem(path.name.partition(".")[0])
            label = Label("", stem, entry=path.name, own=path.name)
            if self.register.knows(label):
                self._add_candidates(path, label, folder)
            else:
                why = file_type_error(path) or "not a notebook (.ipynb) or a zip file"
                self._remark(path, why)
            return
        label = Label("", self._name_stem(path.name), entry=path.name, own=path.name)
        if not self.register.knows(label):
            if FILLER_WORDS.fullmatch(label.text):
                # No id in the name: use the folder's.
                above = (folder.absolute(), *folder.absolute().parents)
                owner = next(
                    ancestor for ancestor in above if ancestor.name not in self.slugs
                )
                label = _plain_label(owner)
            elif self.register.roster:
                label = label._replace(text=path.name)
        self._add_candidates(path, label, folder)

    def _add_candidates(
        self, path: Path, label: Label, folder: Path, *, is_stranger: bool = False
    ) -> None:
        """Record the notebooks at or below a path for the students of a label."""
        files = list(self._files.walk(path))
        notebooks = {}
        for file in files:
            own = label.own if file == path and label.own else file.name
            if NOTEBOOK.fullmatch(own):
                try:
                    notebooks[file] = self._slug(file, own, path)
                except Unreadable as error:
                    self._remark(file, file_type_error(file) or str(error))
        self._remark_on_unread(path, label, files)
        problem = "its notebooks are in subfolders" if is_stranger else ""
        is_receipt = (
            label.platform == "blackboard" and not label.own and not is_folder(path)
        )
        is_submission = not is_receipt and (
            label.platform or self.register.knows(label)
        )
        uploads = files or self._own_archives(path)  # they are empty
        if not is_submission:
            uploads = self._possible_work(files, [*notebooks], is_stranger=is_stranger)
        for file in uploads:
            is_filed = bool(label.platform) or label.entry != file.name
            self._candidates[file.absolute()] = _Candidate(
                file,
                notebooks.get(file, ""),
                label,
                folder.absolute(),
                self._download,
                (is_filed, label.upload_number, *name_rank(file.name)),
                self._dated(file, path, label),
                problem,
                is_unread=file not in notebooks,
            )

    def _possible_work(
        self, files: list[Path], notebooks: list[Path], *, is_stranger: bool
    ) -> list[Path]:
        """Return the files that may be work, in a folder that no table knows."""
        archives = [file for file in files if file.suffix.lower() in ARCHIVES]
        is_damaged = not self._files.unreadable.isdisjoint(archives)
        has_work = notebooks or (is_damaged and not is_stranger)
        return [*notebooks, *archives] if has_work else []

    def _own_archives(self, path: Path) -> list[Path]:
        """Return the zip files that a submission is, or has at its top."""
        outer = self._files.entries(path) if is_folder(path) else [path]
        return [*filter(is_archive, outer)]

    def _remark_on_unread(self, path: Path, label: Label, files: list[Path]) -> None:
        """Say why a submission has no notebook, or which of its parts may hide one."""
        is_receipt = label.platform and not label.own and not is_folder(path)
        files = [file for file in files if file not in self._files.unreadable]
        if any(NOTEBOOK.fullmatch(file.name) for file in files):
            for file in filter(is_archive, files):
                self._remark(file, "a zip file inside a student's zip file is not read")
        elif files:
            first = files[0]
            is_explained = first.name == "onlinetext.html" or first.suffix == DAMAGED
            if not (is_receipt or is_explained):
                self._remark(first, file_type_error(first) or "not a notebook (.ipynb)")
        elif not any(remark.path.is_relative_to(path) for remark in self.remarks) and (
            is_archive(path) or any(path.iterdir())
        ):
            self._remark(path, "it holds only hidden files or empty folders")

    def _dated(self, file: Path, top: Path, label: Label) -> str:
        """Return the date that the download, not the student, gave a submission."""
        if label.platform == "gradescope":
            entry = top if top.name == label.entry else top.absolute().parent
            file = entry.parent / METADATA
        elif not file.is_relative_to(top):  # it was in the student's own archive
            archives = self._own_archives(top)
            if not archives:
                return ""
            file = archives[0]
        return date_text(file.lstat().st_mtime, is_zipped=self._files.is_unpacked(file))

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
        opened = {
            slug for slug in self.slugs if f"{slug}.open(globals(".encode() in data
        }
        if len(opened) == 1:
            return opened.pop()
        folders = [
            parent.name for parent in file.parents if parent.is_relative_to(top.parent)
        ]
        for text in (name, *folders):
            for slug in sorted(self.slugs, key=len, reverse=True):
                if slug in text:
                    return slug
        reason = f"neither its name nor its cells name a lab: {', '.join(self.slugs)}"
        raise Unreadable(reason)

    def _remark(self, path: Path, message: str) -> None:
        self.remarks.append(Remark(path, message))


def _precedence(candidate: _Candidate) -> tuple[object, ...]:
    return not candidate.is_unread, Substance.by_ending(candidate.file), candidate.rank


def _read(candidate: _Candidate) -> tuple[str, bool]:
    """Return a notebook's hash, if it has one, and whether it is the handout."""
    if candidate.is_unread:
        return "", False
    try:
        data = content(candidate.file)
    except Unreadable:
        return "", False  # grading it reports why
    return digest(data), is_untouched(data)


def _plain_label(path: Path) -> Label:
    return Label("", path.stem if is_archive(path) else path.name, entry=path.name)


def _encodable(sighting: Sighting) -> Sighting:
    """Replace the bytes of file names that are not Unicode, which JSON cannot hold."""
    text = json.dumps(msgspec.to_builtins(sighting), ensure_ascii=False)
    return msgspec.json.decode(text.encode("utf-8", "replace"), type=Sighting)
