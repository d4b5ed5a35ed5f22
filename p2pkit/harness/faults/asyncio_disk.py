"""Power failures for the real files in the folder of an asyncio node.

No write is intercepted. A sync copies the file, and what differs from that copy at a
power failure is unsynced, whichever function wrote it. Audit events (PEP 578) announce
changes of names, and the ways to write that cannot be followed.

Python has no such event for ``file.truncate()``, so a file that is rewritten that way
is torn like an overwrite in place. A sync through ``ctypes`` or ``fcntl`` is not seen,
and counts as missing.
"""

import mmap
import os
import shutil
import stat
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any, NoReturn

from p2pkit.aio.escapes import Halt, program_loop, refuse, running
from p2pkit.aio.process import MAKE_DISK, Process, call_outside, list_folder
from p2pkit.harness.faults.disk import ROOT, Directory, Durability, File, Listing

_SYNC_FLAGS = getattr(os, "O_SYNC", 0) | getattr(os, "O_DSYNC", 0)
_REMEDY = "write files in self.folder and call os.fsync, or leave out power and tear"
_NAME_EVENTS = frozenset(
    ["os.link", "os.mkdir", "os.remove", "os.rename", "os.rmdir", "os.symlink"]
)
_EVENTS = _NAME_EVENTS | {"open", "os.truncate", "mmap.__new__", "sqlite3.connect"}


@contextmanager
def track_folders() -> Iterator[None]:
    """Give a `_FolderDisk` to each asyncio node that starts inside the block."""
    _add_audit_hook()
    token = MAKE_DISK.set(_FolderDisk)
    try:
        yield
    finally:
        MAKE_DISK.reset(token)


@cache
def _add_audit_hook() -> None:
    def audit(event: str, args: tuple[Any, ...]) -> None:
        if event in _EVENTS and running.loop and running.loop.disk:
            running.loop.disk.on_audit(event, args)

    sys.addaudithook(audit)


def _refuse(what: str) -> NoReturn:
    refuse(f"a power failure with {what}", _REMEDY)


class _FolderDisk(Durability):
    """Follows the files and the syncs of one node's program."""

    def __init__(self, process: Process) -> None:
        self._loop = process.loop
        self._folder = process.make_folder().resolve()
        # A hard link keeps a replaced file readable, and its inode from being reused.
        self._links = Path(tempfile.mkdtemp(".links", dir=self._folder.parent))
        self._files: dict[int, File] = {}  # by inode, in order of creation
        self._directories: dict[int, Directory] = {}  # by inode, as last scanned
        self._created: set[Path] = set()  # by Python's own functions
        # The calls of a scan are not the program's.
        super().__init__(partial(call_outside, self._scan), self._halt)

    def close(self) -> None:
        """Release the files, before a dead node's tasks unwind."""
        self._loop.disk = None
        shutil.rmtree(self._links)

    def on_restored(self) -> None:
        """Take the files that a restart has put into the folder as durable."""
        self._created.update(self._folder.rglob("*"))
        self.sync()

    def fsync(self, fd: Any = None) -> None:
        """Simulate `os.fsync`, or without a descriptor `os.sync`."""
        if fd is None:
            self.sync()
            return
        status = os.fstat(fd if isinstance(fd, int) else fd.fileno())
        self.note_names()
        target = self._files.get(status.st_ino) or self._directories.get(status.st_ino)
        is_named = stat.S_ISREG(status.st_mode) and status.st_nlink
        if target is None and is_named and program_loop():
            _refuse("a synced file outside self.folder")
        self.sync([target] if target else [])

    def on_audit(self, event: str, args: tuple[Any, ...]) -> None:
        """Handle an audit event, which precedes its operation."""
        if event == "open":
            if not isinstance(args[0], int) and args[2] & (os.O_WRONLY | os.O_RDWR):
                self._on_open(Path(os.fsdecode(args[0])).resolve(), args[2])
        elif event in _NAME_EVENTS:
            self.note_names()
            if event in ("os.link", "os.rename"):
                self._created.add(Path(os.fsdecode(args[1])).resolve())
        elif event == "os.truncate":  # a file's own `truncate` has no event
            self.note_names()
            if not args[1] and (file := self._files.get(os.stat(args[0]).st_ino)):
                file.was_emptied = True
        elif event == "sqlite3.connect":
            if args[0] not in ("", ":memory:"):
                _refuse("sqlite3")
        elif args[0] != -1 and args[2] not in (mmap.ACCESS_READ, mmap.ACCESS_COPY):
            _refuse("mmap")

    def _on_open(self, path: Path, flags: int) -> None:
        if not path.is_relative_to(self._folder):
            if program_loop() and (path.is_file() or not path.exists()):
                _refuse(f"the file {path} outside self.folder")
            return
        if flags & _SYNC_FLAGS:
            _refuse("O_SYNC or O_DSYNC")
        if not path.exists():
            self.note_names()
            self._created.add(path)
        elif flags & os.O_TRUNC and not flags & os.O_EXCL:
            self.note_names()
            if file := self._files.get(path.stat().st_ino):
                file.was_emptied = True

    def _scan(self) -> Listing:
        listing: Listing = {}
        directories = {self._folder: ROOT}
        for name, content in list_folder(self._folder).items():  # parents come first
            path = self._folder / name
            key = directories[path.parent], path.name
            if content is None:
                known = self._directories.get(path.stat().st_ino)
                listing[key] = directories[path] = known or Directory()
            else:
                listing[key] = (
                    self._file_at(content) if isinstance(content, Path) else content
                )
        # Removed directories are forgotten, since their inodes are reused.
        self._directories = {
            location.stat().st_ino: directory
            for location, directory in directories.items()
        }
        # Not by name: `tempfile` draws names that no seed determines.
        ages: dict[Any, int] = {
            file: age for age, file in enumerate(self._files.values())
        }
        return dict(sorted(listing.items(), key=lambda pair: ages.get(pair[1], -1)))

    def _file_at(self, path: Path) -> File:
        if (inode := path.stat().st_ino) not in self._files:
            if path not in self._created:
                self._unsupported = f"native code wrote {path.name}: {_REMEDY}"
            link = self._links / str(inode)
            link.hardlink_to(path)
            self._files[inode] = File(link.read_bytes)
        return self._files[inode]

    def _halt(self, power_off: Callable[[], None]) -> None:
        self._loop.after_turn.appendleft(power_off)
        raise Halt
