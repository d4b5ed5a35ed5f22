"""eDonkey on disk: shared files, and downloads that can be resumed."""

import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from p2pkit.core import LocalProtocolError, P2PError
from p2pkit.core.errors import os_errors_as
from p2pkit.systems._downloads import lock_download, safe_name
from p2pkit.systems.edonkey.protocol.config import PART_BYTES
from p2pkit.systems.edonkey.protocol.files import Ed2kLink, File


class PathStore:
    """A `Store` in a file, which is opened for each access so that many can be shared.

    With `is_final`, reading fails once the file has been modified.
    """

    def __init__(self, path: Path, *, is_final: bool) -> None:
        self.path = path
        self._version = _file_version(path.stat()) if is_final else None

    def read(self, start: int, length: int) -> bytes:
        """Return bytes from `start` on; fewer than `length` at the end."""
        try:
            with self.path.open("rb", buffering=0) as file:
                if self._version in (None, _file_version(os.fstat(file.fileno()))):
                    file.seek(start)
                    return file.read(length)
            reason = f"{self.path} has changed since it was hashed: share it again"
        except OSError as error:
            reason = f"cannot read {self.path}: {error.strerror}"
        raise P2PError(reason)

    def write(self, start: int, data: bytes) -> None:
        """Write bytes at `start`."""
        with (
            os_errors_as(P2PError, f"cannot write {self.path}"),
            self.path.open("r+b") as file,
        ):
            file.seek(start)
            file.write(data)


def _file_version(stat: os.stat_result) -> tuple[int, int]:
    return stat.st_size, stat.st_mtime_ns


def hash_file(path: Path, part_bytes: int = PART_BYTES) -> File:
    """Hash a file on disk, for `Edonkey.add_file`."""
    store = PathStore(path, is_final=True)
    return File.from_store(path.name, path.stat().st_size, store, part_bytes)


def files_in(paths: Iterable[Path]) -> Iterator[Path]:
    """Yield the given files, and those in folders except dot files and symlinks."""
    for path in paths:
        if path.is_file():
            yield path
        elif path.is_dir():
            inside = sorted(
                child for child in path.iterdir() if not child.name.startswith(".")
            )
            yield from files_in(child for child in inside if not child.is_symlink())
        else:
            reason = f"cannot share {path}: it is not a regular file or a folder"
            raise LocalProtocolError(reason)


def has_content(path: Path, link: Ed2kLink) -> bool:
    """Return whether a file exists and has the link's size and hash."""
    if not path.is_file() or path.stat().st_size != link.size_bytes:
        return False
    return hash_file(path).link.hash == link.hash


@contextmanager
def open_part_file(link: Ed2kLink, folder: Path) -> Iterator[File]:
    """Yield the file ``HASH.part`` in a folder, and rename it once complete.

    It holds only content, at the final offsets: hashing shows which parts are present.
    """
    target = folder / safe_name(link.name)
    part = folder / f"{link.hash.hex().upper()}.part"
    _require_unused(target)
    folder.mkdir(parents=True, exist_ok=True)
    if part.is_symlink() or (part.exists() and not part.is_file()):
        reason = f"{part} is not a regular file: remove it"
        raise LocalProtocolError(reason)
    with lock_download(part):
        part.touch()
        try:
            _require_disk_space(link, part)
            file = File(link, PathStore(part, is_final=False), PART_BYTES)
            yield file
        except BaseException:
            if part.exists() and not part.stat().st_size:
                part.unlink()
            raise
        if file.is_complete:
            _require_unused(target)
            part.rename(target)


def _require_disk_space(link: Ed2kLink, part: Path) -> None:
    present = part.stat().st_size
    free = shutil.disk_usage(part.parent).free
    if present > link.size_bytes:
        reason = f"{part} is larger than the link says: fix the link or remove it"
        raise LocalProtocolError(reason)
    if link.size_bytes - present > free:
        reason = (
            f"{link.name!r} has {link.size_bytes:,} bytes, and {part.parent} has "
            f"room for {free:,}: choose another folder"
        )
        raise LocalProtocolError(reason)


def _require_unused(target: Path) -> None:
    if os.path.lexists(target):
        reason = (
            f"{target} exists with other content: move it, or choose another folder"
        )
        raise LocalProtocolError(reason)
