"""A torrent's files on disk.

Only blocks pass through memory, so ten gigabytes need no more of it than ten megabytes.
Incomplete content has a suffix on its name: what appears under the final name is
complete, and no existing file is overwritten.
"""

import asyncio
import os
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from io import FileIO
from itertools import accumulate
from pathlib import Path

from msgspec.structs import replace

from p2pkit.core import LocalProtocolError, TransportError
from p2pkit.core.errors import Closing
from p2pkit.systems._downloads import local_names, safe_name
from p2pkit.systems.bittorrent.protocol import File, Metainfo
from p2pkit.systems.bittorrent.protocol.messages import Version
from p2pkit.systems.bittorrent.protocol.metainfo import (
    default_piece_length,
    pad_to_pieces,
)
from p2pkit.systems.bittorrent.protocol.pieces import (
    BLOCK_BYTES,
    is_valid_piece,
    metainfo_of_store,
)
from p2pkit.systems.bittorrent.protocol.untrusted import truncate_name

MAX_OPEN_FILES = 32
"""Maximum number of open files per torrent."""

# Minimum buffered bytes to write in a worker thread, and maximum bytes buffered.
MIN_THREAD_BYTES = 1 << 17
MAX_RUN_BYTES = 1 << 22

PART_SUFFIX = ".p2pkit-part"

ProgressCallback = Callable[[int], object]
"""A progress callback; receives the number of bytes just processed."""


class FileStore(Closing):
    """A torrent's files, addressed as one contiguous byte range.

    `files`: in torrent order. `root`: the file, or the folder that holds the files.
    `is_part`: whether the content is incomplete, and so writable.

    Consecutive blocks are buffered in memory, where their piece is hashed, and then
    written by a worker thread. A write error is raised by the next call, at the latest
    by `flush`. The thread has exclusive use of the files: all other access waits.
    """

    def __init__(
        self, files: Sequence[File], root: Path, *, is_part: bool = False
    ) -> None:
        self.files = files
        self.root = root
        self.is_part = is_part
        self._ends = list(accumulate(file.length for file in files))
        self._open: dict[tuple[int, bool], FileIO] = {}
        self._run: list[bytes] = []  # consecutive blocks that are not written yet
        self._run_at = self._run_bytes = 0
        self._worker: ThreadPoolExecutor | None = None
        self._writing: Future[None] | None = None

    def read(self, at: int, size: int) -> bytes:
        """Return `size` bytes at an offset, or fewer if a file is too short."""
        start = at - self._run_at
        if 0 <= start <= self._run_bytes - size:
            self._run = [b"".join(self._run)]
            return self._run[0][start : start + size]
        if self._run or self._writing:
            self.flush()
        parts: list[bytes] = []
        for index, start, length in self.spans(at, size):
            if self.files[index].is_padding:
                parts.append(bytes(length))
                continue
            try:
                file = self._get_file(index, is_written=False)
                file.seek(start)
                data = file.read(length)
            except FileNotFoundError:
                data = b""
            except OSError as error:
                raise self._io_error(index, "read", error) from error
            parts.append(data)
            if len(data) < length:
                break
        return b"".join(parts)

    def write(self, at: int, data: bytes) -> None:
        """Write bytes at an offset."""
        if len(data) != BLOCK_BYTES or not self.is_part:
            self.flush()
            self._write(at, data)
            return
        if at != self._run_at + self._run_bytes or self._run_bytes >= MAX_RUN_BYTES:
            self._write_run(in_thread=self._run_bytes >= MIN_THREAD_BYTES)
            self._run_at = at
        self._run.append(data)
        self._run_bytes += len(data)

    def flush(self) -> None:
        """Block until all buffered writes have reached the files."""
        self._write_run(in_thread=False)

    def _write_run(self, *, in_thread: bool) -> None:
        writing, self._writing = self._writing, None
        run = b"".join(self._run)
        self._run = []
        self._run_bytes = 0
        if writing is not None:
            writing.result()
        if in_thread:
            self._worker = self._worker or ThreadPoolExecutor(1, "p2pkit-disk")
            self._writing = self._worker.submit(self._write, self._run_at, run)
        elif run:
            self._write(self._run_at, run)

    def _write(self, at: int, data: bytes) -> None:
        view = memoryview(data)
        for index, start, length in self.spans(at, len(data)):
            part = view[:length]
            view = view[length:]
            if self.files[index].is_padding:
                continue
            try:
                file = self._get_file(index, is_written=True)
                file.seek(start)
                while part:
                    part = part[file.write(part) :]
            except OSError as error:
                raise self._io_error(index, "written", error) from error

    def close(self) -> None:
        """Close the files; the next read or write reopens them."""
        try:
            self.flush()
        finally:
            if self._worker is not None:
                self._worker.shutdown()
                self._worker = None
            for file in self._open.values():
                file.close()
            self._open.clear()

    def finish(self) -> None:
        """Create empty files and symbolic links, and set executable bits."""
        self.flush()
        for index, file in enumerate(self.files):
            path = self.root.joinpath(*file.path)
            try:
                if file.link is not None:
                    self._require_inside(path.parent)
                    path.parent.mkdir(parents=True, exist_ok=True)
                    path.unlink(missing_ok=True)  # left by an interrupted run
                    target = self.root.resolve().joinpath(*file.link)
                    path.symlink_to(os.path.relpath(target, path.parent.resolve()))
                elif not file.is_padding and (file.is_executable or not file.length):
                    self._get_file(index, is_written=True)
                    mode = path.stat().st_mode
                    if file.is_executable:
                        path.chmod(mode | (mode & 0o444) >> 2)
            except OSError as error:
                raise self._io_error(index, "written", error) from error

    def spans(self, at: int, size: int) -> Iterator[tuple[int, int, int]]:
        """Map a byte range to files: yield file index, file offset and length."""
        index = bisect_right(self._ends, at)
        while size > 0 and index < len(self.files):
            start = at - (self._ends[index] - self.files[index].length)
            length = min(size, self._ends[index] - at)
            if length:
                yield index, start, length
            at = at + length
            size = size - length
            index = index + 1

    def _get_file(self, index: int, *, is_written: bool) -> FileIO:
        key = index, is_written
        if (file := self._open.pop(key, None)) is None:
            path = self.root.joinpath(*self.files[index].path)
            if is_written:
                self._require_inside(path)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.touch()  # mode "r+" does not create the file
            file = FileIO(path, "r+" if is_written else "r")
            if len(self._open) >= MAX_OPEN_FILES:
                self._open.pop(next(iter(self._open))).close()
        self._open[key] = file  # mark as most recently used
        return file

    def _require_inside(self, path: Path) -> None:
        """Raise `LocalProtocolError` if read-only or `path` leaves the folder."""
        home = self.root.parent.resolve()
        if not (self.is_part and path.resolve().is_relative_to(home)):
            reason = f"{path} is not to be written to, or leads out of {home} by a link"
            raise LocalProtocolError(reason)

    def _io_error(self, index: int, what: str, error: OSError) -> TransportError:
        path = self.root.joinpath(*self.files[index].path)
        return TransportError(f"{path} cannot be {what}: {error.strerror}")


def open_store(metainfo: Metainfo, folder: Path) -> FileStore:
    """Return the store for a torrent's new or existing content in a folder.

    Check its pieces with `verify_pieces`, and call `finalize` once it is complete.
    """
    files = _local_files(metainfo.files, folder)
    whole = folder / safe_name(metainfo.name)
    if os.path.lexists(whole):
        pairs = zip(metainfo.files, files, strict=True)
        return FileStore([_as_stored(whole, *pair) for pair in pairs], whole)
    name = f"{truncate_name(whole.name, 200)}.{metainfo.infohash.hex()}{PART_SUFFIX}"
    return FileStore(files, folder / name, is_part=True)


def _as_stored(root: Path, file: File, local: File) -> File:
    """Return `file` if a copy has it under its published name, and else `local`."""
    if file == local or os.name == "nt":  # there such a name may lead elsewhere
        return local
    is_renamed = os.path.lexists(root.joinpath(*local.path)) and local.path != file.path
    is_published = os.path.lexists(root.joinpath(*(file.link or file.path)))
    return file if is_published and not is_renamed else local


def _local_files(files: Sequence[File], folder: Path) -> list[File]:
    """Return a torrent's files under the names that they get in a folder."""
    entries: dict[tuple[str, ...], set[str]] = defaultdict(set)
    for file in files:
        for depth, name in enumerate(file.path):
            entries[file.path[:depth]].add(name)
    names = {parent: local_names(inside, folder) for parent, inside in entries.items()}

    def local(path: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(
            names.get(path[:depth], {}).get(name) or safe_name(name)
            for depth, name in enumerate(path)
        )

    return [
        replace(file, path=local(file.path), link=file.link and local(file.link))
        for file in files
    ]


def finalize(metainfo: Metainfo, store: FileStore) -> Path:
    """Give complete content its empty files, links and final name; return the path."""
    if store.is_part:
        store.finish()
        whole = store.root.with_name(safe_name(metainfo.name))
        if os.path.lexists(whole):
            reason = f"{whole} has come to be meanwhile: the content is in {store.root}"
            raise LocalProtocolError(reason)
        store.close()
        store.root = store.root.rename(whole)
        store.is_part = False
    else:  # no piece covers empty files and links, so they may be missing
        missing = [
            file
            for file in store.files
            if not os.path.lexists(store.root.joinpath(*file.path))
        ]
        with FileStore(missing, store.root, is_part=True) as rest:
            rest.finish()
    return store.root


async def verify_pieces(
    metainfo: Metainfo, store: FileStore, on_progress: ProgressCallback
) -> int:
    """Hash the stored pieces; return a bitmask in which bit i marks piece i valid.

    Yields to the event loop after each piece.
    """
    pieces = 0
    for index in range(metainfo.count):
        pieces |= is_valid_piece(metainfo, store, index) << index
        on_progress(metainfo.piece_size(index))
        await asyncio.sleep(0)
    return pieces


def describe_path(
    path: Path,
    on_progress: ProgressCallback,
    version: Version = "v1",
    files: Sequence[File] = (),
) -> tuple[Metainfo, FileStore]:
    """Return the metainfo of a file or folder, and its store.

    `files`: those to include; by default those of `files_in` that are not hidden.
    """
    files = files or [file for file in files_in(path)[0] if not is_hidden(file)]
    if not (length := sum(file.length for file in files)):
        reason = f"{path} has no content to share"
        raise LocalProtocolError(reason)
    size = default_piece_length(length)
    if version != "v1":
        files = list(pad_to_pieces(files, size))
    store = FileStore(files, path)

    def read(at: int, size: int) -> bytes:
        on_progress(size)
        return store.read(at, size)

    with store:
        return metainfo_of_store(path.name, size, files, read, version), store


def files_in(path: Path) -> tuple[list[File], list[Path]]:
    """Return the files to share, and skipped paths such as devices or outside links."""
    if not path.is_dir():
        return [_file(path, ())], []
    files = []
    skipped = []
    root = path.resolve()
    for child in sorted(path.rglob("*"), key=_sort_key):
        parts = child.relative_to(path).parts
        target = Path(os.path.realpath(child))
        if child.is_symlink() and root in target.parents:
            files.append(File(parts, 0, link=target.relative_to(root).parts))
        elif child.is_file() and not child.is_symlink():
            files.append(_file(child, parts))
        elif child.is_symlink() or not child.is_dir() or not os.access(child, os.R_OK):
            skipped.append(child)
    return files, skipped


def is_hidden(file: File) -> bool:
    """Return whether a name in a file's path, or in its target, begins with a dot."""
    return any(name.startswith(".") for name in (*file.path, *(file.link or ())))


def _file(path: Path, parts: tuple[str, ...]) -> File:
    status = path.stat()
    return File(parts, status.st_size, is_executable=bool(status.st_mode & 0o100))


def _sort_key(path: Path) -> list[bytes]:
    """Return the sort key that orders files in BitTorrent v2."""
    return [part.encode(errors="replace") for part in path.parts]
