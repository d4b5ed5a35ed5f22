"""List the files of a download, and unpack its archives."""

import calendar
import os
import re
import shutil
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256
from importlib import import_module
from pathlib import Path
from typing import NamedTuple

from p2pkit.classroom.grading.notebooks import MAX_BYTES, file_type_error
from p2pkit.classroom.grading.submissions.platforms import METADATA

NOTEBOOK = re.compile(r"(?P<stem>.+)\.ipynb(\.txt|\.json)?", re.IGNORECASE | re.DOTALL)
"""A notebook's name; some browsers append an extension of their own."""

MAX_FILES = 50_000
"""Maximum files per archive; 1,000 students with ten files each need a fifth."""

# Maximum unpacked size of a class's archive, and of a single student's.
MAX_CLASS_BYTES = 16 << 30
MAX_STUDENT_BYTES = 4 * MAX_BYTES

DAMAGED = ".damaged"
"""Ends the name of the empty file that stands for a member that cannot be read."""

UTF8_NAMES = 0x800
"""The zip flag for names in UTF-8, which many programs use without setting it."""

OUTGOING = b"Written by p2pkit for students"
"""The zip comment of handouts and feedback, whose layout is that of a download."""

READ_ERRORS: tuple[type[Exception], ...] = (
    OSError, RuntimeError, ValueError, EOFError, zipfile.BadZipFile, zlib.error,
)  # fmt: skip
with suppress(ImportError):  # Python can be built without it
    READ_ERRORS += (import_module("lzma").LZMAError,)


class Remark(NamedTuple):
    """A line for the teacher about a file, whether it was graded or not."""

    path: Path
    sentence: str


class SpareRemark(Remark):
    """A remark on a notebook that came beside the one that stands for a submission."""


class Files:
    """Reads folders and archives alike, and records what it cannot read.

    `unpack_into` is the folder for the contents of archives; without it they are
    reported and stay closed. The `course` folder is reported and left out.
    """

    def __init__(self, unpack_into: Path | None, course: Path | None = None) -> None:
        self.unpack_into = into = unpack_into
        self._output = [into.resolve(), into.parent.resolve()] if into else []
        self._course = [course.resolve(), course.resolve() / "source"] if course else []
        self.remarks: list[Remark] = []
        self._listed: dict[Path, list[Path]] = {}
        self.unreadable: set[Path] = set()  # folders and archives; each has its remark

    def entries(self, path: Path, max_bytes: int = MAX_CLASS_BYTES) -> list[Path]:
        """Return what is in a folder or an archive, without hidden files."""
        if path not in self._listed:
            self._listed[path] = []
            try:
                folder = self._unpacked(path, max_bytes) if is_archive(path) else path
                self._listed[path] = sorted(
                    child
                    for child in folder.iterdir()
                    if not _is_hidden(child) and not self.leaves_out(child)
                )
            except READ_ERRORS as error:
                why = getattr(error, "strerror", None) or error
                self.remarks.append(Remark(path, f"it cannot be read: {why}"))
                self.unreadable.add(path)
        return self._listed[path]

    def walk(self, path: Path) -> Iterator[Path]:
        """Yield the files of one submission, with its nested and damaged archives."""
        todo = [(path, True)]
        while todo:
            current, may_unpack = todo.pop()
            if is_folder(current) or (may_unpack and is_archive(current)):
                inner = reversed(self.entries(current, MAX_STUDENT_BYTES))
                todo += [(child, may_unpack and is_folder(current)) for child in inner]
                if current in self.unreadable and is_archive(current):
                    yield current
            else:
                yield current

    def is_unpacked(self, path: Path) -> bool:
        """Return whether a file came out of an archive."""
        into = self.unpack_into
        return into is not None and path.absolute().is_relative_to(into.absolute())

    def leaves_out(self, path: Path) -> bool:
        """Return whether a folder is the teacher's; only the output gets no remark."""
        real = Path(os.path.realpath(path))  # `resolve` may raise for a loop of links
        has_ledger = os.path.lexists(path / "ledger/index.json")
        is_own = real in self._course or (has_ledger and not self.is_unpacked(path))
        if is_own and real not in self._output:
            self.remarks.append(Remark(path, "left out: it holds the course or grades"))
        return is_own or real in self._output

    def _unpacked(self, archive: Path, max_bytes: int) -> Path:
        if self.unpack_into is None:
            reason = "unpack the archive first"
            raise ValueError(reason)
        unique = sha256(os.fsencode(archive.absolute())).hexdigest()[:12]
        folder = self.unpack_into / f"{archive.stem[:40]}-{unique}"
        shutil.rmtree(folder, ignore_errors=True)  # left by an earlier run
        with zipfile.ZipFile(archive) as file:
            members = [member for member in file.infolist() if not member.is_dir()]
            # p2pkit writes no dates, so a dated member is a student's addition.
            is_undated = all(member.date_time[0] == 1980 for member in members)
            if file.comment == OUTGOING and is_undated:
                reason = "p2pkit wrote it for students; grade the platform's download"
                raise ValueError(reason)
            size = sum(member.file_size for member in members if _is_wanted(member))
            if len(members) > MAX_FILES or size > max_bytes:
                reason = f"it holds over {MAX_FILES:,} files or {max_bytes >> 20:,} MiB"
                raise ValueError(reason)
            folder.mkdir(parents=True, exist_ok=True)
            if not members:
                self.remarks.append(Remark(archive, "it holds no files"))
            for member in members:
                if member.CRC != file.getinfo(member.filename).CRC:
                    twice = f"it holds {member.filename} twice; the last one is read"
                    self.remarks.append(Remark(archive, twice))
                try:
                    _extract(file, member, folder)
                except READ_ERRORS as error:
                    # One bad file must not affect other students.
                    why = getattr(error, "strerror", None) or error
                    path = archive / member.filename.lstrip("/")
                    self.remarks.append(Remark(path, f"it cannot be unpacked: {why}"))
        return folder


def is_folder(path: Path) -> bool:
    """Return whether to look into a path: links and ``x.ipynb/`` count as files."""
    return path.suffix != ".ipynb" and not path.is_symlink() and path.is_dir()


def is_archive(path: Path) -> bool:
    """Return whether a path is a regular zip file."""
    return path.suffix.lower() == ".zip" and not file_type_error(path)


def _is_hidden(path: Path) -> bool:
    name = path.name
    is_work = path.suffix.lower() in (".zip", ".ipynb") and not name.startswith("._")
    return name in ("__MACOSX", "__pycache__") or (name[:1] == "." and not is_work)


def _is_wanted(member: zipfile.ZipInfo) -> bool:
    name = member.filename
    is_known = name.lower().endswith((".zip", METADATA)) or NOTEBOOK.fullmatch(name)
    return bool(is_known) and member.file_size <= MAX_STUDENT_BYTES


def _extract(file: zipfile.ZipFile, member: zipfile.ZipInfo, folder: Path) -> None:
    """Write one member below a folder; files that are never read stay empty."""
    name = member.filename
    if not member.flag_bits & UTF8_NAMES:
        with suppress(UnicodeError):
            name = name.encode("cp437").decode("utf-8")
    if "/" not in name and member.create_system == 0:  # written by Windows PowerShell
        name = name.replace("\\", "/")
    path = folder.joinpath(
        *(part for part in name.split("/") if part not in ("", ".."))
    )
    path.parent.mkdir(parents=True, exist_ok=True)
    # The date can order attempts. It has no zone, so it is stored as if it were UTC.
    year, month, *rest = member.date_time
    date = calendar.timegm((year, min(max(month, 1), 12), *rest))
    data = b""
    try:
        if _is_wanted(member):
            with file.open(member) as source:
                data = source.read(member.file_size + 1)
    except READ_ERRORS:
        path = path.with_name(path.name + DAMAGED)  # an upload, but no notebook
        raise
    finally:
        path.write_bytes(data)
        os.utime(path, (date, date))
