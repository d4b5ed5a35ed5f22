"""The ledger: every attempt that was ever read, and its automatic results.

Each file is replaced atomically, and a notebook is stored before the attempt that names
it, so an interrupted run leaves a valid ledger. Whatever is named by a hash is checked
against that hash when it is read.

``attempts/<id>.json`` has an attempt's lab, students and sightings,
``files/<hash>.ipynb`` its file, ``results/<hash>/<student>.<lab>.json`` its automatic
result, and ``index.json`` the `Index`.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import structs

from p2pkit.classroom.grading.notebooks import Submission, Unreadable, content, digest
from p2pkit.classroom.grading.results import (
    Record,
    Result,
    Store,
    encode_result,
)
from p2pkit.classroom.grading.settings import Pairs
from p2pkit.classroom.grading.submissions.attempts import Attempt, Download, merged
from p2pkit.classroom.grading.submissions.migration import (
    INTERRUPTED,
    OldAttempt,
    OldEntry,
    upgraded,
    with_facts,
    with_first_team,
    with_listed_times,
)
from p2pkit.core import LabError
from p2pkit.runtime.files import replace_file

VERSION = 4

RESTORE = (
    "restore it from a backup, with the output folder's *-path.txt and other text "
    "files, or grade all downloads into a new folder"
)


class Index(msgspec.Struct):
    """The part of the ledger that is not an attempt."""

    version: int = VERSION
    # By `Override.key`, the hashes of the files that could count when the row was added
    overrides: dict[str, tuple[str, ...]] = {}
    pairs: dict[str, Pairs] = {}  # by lab, as they were when it was first graded
    downloads: dict[str, Download] = {}  # by `download_id`
    students: tuple[str, ...] = ()  # everyone who was ever on the roster
    # By id, worksheets' times that earlier releases kept apart from the sightings
    undecided_times: dict[str, tuple[str, ...]] = {}
    remarks: dict[str, list[str]] = {}  # by download, the files that are no attempts
    extensions: dict[str, dict[str, str]] = {}  # from Moodle, by lab and student
    interrupted: tuple[str, ...] = ()  # the downloads that were read only in part


class Ledger:
    """The ledger of an output folder; an older folder migrates when it is saved."""

    def __init__(self, out: Path) -> None:
        self.folder = out / "ledger"
        self.index = Index()
        self.attempts: dict[str, Attempt] = {}
        self.repaired: list[Path] = []  # damaged copies that a download replaced
        self._migrated: dict[Path, Record] = {}  # by the path that it will have
        self._upgraded: list[str] = []  # the attempts whose files are of version 1
        if not (self.folder / "index.json").is_file():
            self._require_older(out)
            self._migrate(out)
            return
        self.index = _read(self.folder / "index.json", Index)
        if self.index.version > VERSION:
            reason = f"{self.folder} was written by a newer p2pkit: upgrade this one"
            raise LabError(reason)
        self._read_attempts()
        for path, remarks in [*self.index.remarks.items()]:
            if any(remark.endswith(INTERRUPTED) for remark in remarks):
                self.index.interrupted += (path,)
                del self.index.remarks[path]

    @property
    def students(self) -> set[str]:
        """Everyone who was ever on the roster, in a pair, or given an attempt."""
        teams = [attempt.students for attempt in self.attempts.values()]
        teams += [pair for pairs in self.index.pairs.values() for pair in pairs]
        return set(self.index.students).union(*teams)

    def add(self, attempt: Attempt) -> None:
        """Store an attempt from a download, with its file; repair a damaged copy."""
        if not (attempt.is_unread or self._is_intact(attempt)):
            with suppress(Unreadable):  # grading it reports why
                data = content(attempt.path)
                copy = self._copy(attempt)
                if digest(data) != attempt.content:
                    reason = f"{attempt.path} changed while it was read: grade it again"
                    raise LabError(reason)
                if copy.exists():
                    self.repaired.append(copy)
                replace_file(copy, data)
        self.put(merged(self.attempts.get(attempt.id), attempt))

    def put(self, attempt: Attempt) -> None:
        if self.attempts.get(attempt.id) != attempt:
            self.attempts[attempt.id] = attempt
            self._write(attempt)

    def save_index(self, **changes: Any) -> None:
        # The index comes last, so that an interrupted migration starts again.
        for path, record in self._migrated.items():
            replace_file(path, encode_result(record))
        if self._migrated:
            for attempt in self.attempts.values():
                self._write(attempt)
        self._migrated = {}
        self.index = structs.replace(self.index, version=VERSION, **changes)
        data = msgspec.json.encode(self.index, order="sorted")
        replace_file(self.folder / "index.json", data)
        # Only now, since the index has what these files lose.
        while self._upgraded:
            self._write(self.attempts[self._upgraded.pop()])

    def has_file(self, attempt: Attempt) -> bool:
        """Return whether an attempt can be graded without its download."""
        is_unreadable = attempt.sightings[-1].path and not attempt.content
        return bool(is_unreadable) or self._copy(attempt).exists()

    def file(self, attempt: Attempt) -> Path | None:
        """Return the path to grade; None if there is no notebook, or only its result.

        Raises `LabError` if the stored copy is not the submitted file.
        """
        if attempt.is_unread or not self.has_file(attempt):
            return None
        if not attempt.content:
            return attempt.path
        if not self._is_intact(attempt):
            reason = (
                f"{self._copy(attempt)} was changed or damaged, so it is not the file "
                f"of attempt {attempt.id} ({attempt.label.text}, {attempt.lab}): grade "
                "its download again, or restore it from a backup"
            )
            raise LabError(reason)
        return self._copy(attempt)

    def results(self, attempt: Attempt, team: Sequence[str]) -> Store:
        """Return the results of a file; its team determines the parameters."""
        name = digest(" ".join([attempt.content, *team]).encode())[:32]
        return Store(self.folder / "results" / name)

    def record(self, attempt: Attempt, submission: Submission) -> Record | None:
        """Return an attempt's result; None if it has none, or that of another file."""
        path = self.results(attempt, submission.team).path(submission.name)
        record = _read(path, Record) if path.is_file() else self._migrated.get(path)
        if record and attempt.content not in ("", record.result.content):
            return None
        return record and with_facts(record)

    def orphans(self) -> list[Path]:
        """Return the stored notebooks whose attempt is missing."""
        known = {self._copy(attempt) for attempt in self.attempts.values()}
        return sorted({*self.folder.glob("files/[!.]*.ipynb")} - known)

    def _read_attempts(self) -> None:
        old = []
        for path in sorted(self.folder.glob("attempts/[!.]*.json")):
            attempt = _read(path, Attempt)
            if not attempt.sightings or attempt.id != path.stem:
                reason = f"{path} is damaged (it does not match its id): {RESTORE}"
                raise LabError(reason)
            fields = _read(path, OldAttempt)
            attempt = with_first_team(attempt, fields)
            self.attempts[attempt.id] = attempt
            if fields.sightings[0].fit is not None:
                old.append((attempt, fields))
        attempts, downloads = upgraded(old)
        self.attempts |= {attempt.id: attempt for attempt in attempts}
        self._upgraded = [attempt.id for attempt in attempts]
        self.index.downloads = downloads | self.index.downloads
        for id_ in self.index.undecided_times.keys() & self.attempts.keys():
            times = self.index.undecided_times[id_]
            self.attempts[id_] = with_listed_times(self.attempts[id_], times)

    def _require_older(self, out: Path) -> None:
        """Refuse to migrate a folder that had a ledger: its tables are final grades."""
        for path in self.folder / "files", out / "term.csv", out / "term.xlsx":
            if path.exists():
                reason = (
                    f"{self.folder / 'index.json'} is missing, although {path} shows "
                    f"that there was a ledger: {RESTORE}"
                )
                raise LabError(reason)

    def _write(self, attempt: Attempt) -> None:
        path = self.folder / "attempts" / f"{attempt.id}.json"
        replace_file(path, msgspec.json.encode(attempt))

    def _is_intact(self, attempt: Attempt) -> bool:
        try:
            return digest(content(self._copy(attempt))) == attempt.content
        except Unreadable:
            return False

    def _copy(self, attempt: Attempt) -> Path:
        return self.folder / "files" / f"{attempt.content}.ipynb"

    def _migrate(self, out: Path) -> None:
        """Read ``entries/``, or else ``grades.json``; both are left as they are."""
        old = [_read(file, OldEntry) for file in sorted(out.glob("entries/*.json"))]
        path = out / "grades.json"
        if not (out / "entries").is_dir() and path.is_file():
            table = out / "grades.csv"  # these columns mean that the points are final
            if table.is_file() and b",automatic,late," in table.read_bytes():
                reason = f"{out / 'entries'} is missing: {RESTORE}"
                raise LabError(reason)
            old = [OldEntry(Record("", result)) for result in _read(path, list[Result])]
        for entry in sorted(old, key=lambda entry: entry.is_own):
            attempt = entry.attempt()
            slug = attempt.lab
            name = Submission(path, entry.record.result.student, slug).name
            self._migrated[self.results(attempt, entry.team).path(name)] = entry.record
            self.attempts[attempt.id] = attempt
            pairs = self.index.pairs.setdefault(slug, ())
            if entry.is_own and entry.team and entry.team not in pairs:
                self.index.pairs[slug] = (*pairs, entry.team)


def _read(path: Path, kind: Any) -> Any:
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except msgspec.MsgspecError as error:
        reason = f"{path} is damaged ({error}): {RESTORE}"
        raise LabError(reason) from error
