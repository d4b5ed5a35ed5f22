"""A disk that loses or tears unsynced writes when its power fails.

A file's bytes are durable once that file is synced. Changes of names (create, rename,
remove) become durable in order, or sooner when their directory is synced. A rename is
atomic, and belongs to the directory of its new name.

A ``tear`` strikes inside one of the node's next four syncs, or not at all if that sync
does not come in time. A ``kill`` loses nothing, and what survives it counts as synced.

References
----------
T. Pillai et al., "All File Systems Are Not Created Equal", OSDI 2014.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import takewhile
from operator import eq
from typing import Any, Self
from weakref import WeakKeyDictionary

import msgspec

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.cluster.injection.kinds import EndFault
from p2pkit.core import ClusterError, Event, Protocol, RemoteProtocolError, Rng
from p2pkit.core.driver import seeded
from p2pkit.harness.support.node_state import simulation_of

# Probabilities that a file loses all its unsynced bytes, or only the last ones.
LOST_SHARE = 0.4
TORN_SHARE = 0.45

TORN_NODES = WeakKeyDictionary[ClusterRun, set[int]]()
"""The nodes that a ``tear`` has struck, by run; it misses one that does not sync."""


class WriteLost(Event, frozen=True):
    """A power failure undid a change to a file that was not synced."""

    file: str
    detail: str


class File:
    """A file, under whichever name; `read` returns its current bytes."""

    def __init__(self, read: Callable[[], bytes]) -> None:
        self.read = read
        self.synced = b""
        self.was_emptied = False  # since the last sync

    def after_failure(self, rng: Rng) -> bytes:
        """Draw the bytes that survive a power failure."""
        old, new = self.synced, self.read()
        if old == new and not self.was_emptied:
            return new
        if (draw := rng.random()) >= LOST_SHARE + TORN_SHARE:
            return new
        if draw < LOST_SHARE:
            return old
        old = b"" if self.was_emptied else old
        first = sum(takewhile(bool, map(eq, old, new)))  # byte that differs
        end = first + int(rng.random() * (len(new) - first))
        return new[:end] + old[end:]


class Directory:
    """A directory, under whichever name."""


ROOT = Directory()

Listing = dict[tuple[Directory, str], File | Directory | str]
"""By directory and name: a file, a directory, or the target of a symbolic link."""


class _Change:
    """One change of names; it is durable once `unsynced` has no directory left."""

    def __init__(self, before: Listing, after: Listing) -> None:
        self.after = after
        self.added = {
            key: inode for key, inode in after.items() if before.get(key) != inode
        }
        self.removed = before.keys() - after.keys()
        self.unsynced = {directory for directory, _ in self.added or self.removed}

    def apply(self, listing: Listing) -> Listing:
        """Apply this change to a listing, which may lack earlier changes."""
        left = {key: inode for key, inode in listing.items() if key not in self.removed}
        return left | self.added


def _by_path(listing: Listing) -> dict[str, File | Directory | str]:
    """Return the entries that can be reached from the root, in the listing's order."""
    prefixes = {ROOT: ""}
    pending = [ROOT]
    while pending:
        parent = pending.pop()
        for (directory, name), inode in listing.items():
            if directory is not parent or not isinstance(inode, Directory):
                continue
            if inode not in prefixes:
                prefixes[inode] = f"{prefixes[parent]}{name}/"
                pending.append(inode)
    return {
        prefixes[directory] + name: inode
        for (directory, name), inode in listing.items()
        if directory in prefixes
    }


class Durability:
    """Tracks which part of a node's files would survive a power failure.

    `list_files` returns the current names, with the files in order of creation.
    `abort` leaves the node's code by an exception, and has its argument called.
    """

    def __init__(
        self,
        list_files: Callable[[], Listing],
        abort: Callable[[Callable[[], None]], None],
    ) -> None:
        self._list_files = list_files
        self._abort = abort
        self._durable: Listing = {}
        self._changes: list[_Change] = []  # since then; the first is not durable
        self._on_sync: Callable[[], None] | None = None
        self._syncs = 0
        self._unsupported = ""  # or why the files cannot be followed

    def note_names(self) -> Listing:
        """Record and return the current names; call it before each change of them."""
        before = self._changes[-1].after if self._changes else self._durable
        if (listing := self._list_files()) != before:
            self._changes.append(_Change(before, listing))
        return listing

    def sync(self, targets: Iterable[File | Directory] | None = None) -> None:
        """Make file contents and directory entries durable; by default all of them."""
        self._syncs += 1
        if self._on_sync is not None:
            self._on_sync()
        listing = self.note_names()
        if targets is None:
            self._changes.clear()
        flushed = listing.values() if targets is None else targets
        for inode in flushed:
            if isinstance(inode, File):
                inode.synced = inode.read()
                inode.was_emptied = False
            elif isinstance(inode, Directory):
                for change in self._changes:
                    change.unsynced.discard(inode)
        while self._changes and not self._changes[0].unsynced:
            self._durable = self._changes.pop(0).after
        if not self._changes:
            self._durable = listing

    def cut_power(self, run: ClusterRun, node: int, *, at_sync: bool) -> EndFault:
        """Fail the power now or in one of the next syncs; return what restores it."""
        record = run.record_of(node)
        restarts = -1  # their count when the power fails
        self.note_names()
        if self._unsupported:
            reason = f"cannot simulate a power failure, because {self._unsupported}"
            raise ClusterError(reason)
        # Not by node or restart count, which change while a run is shrunk.
        rng = seeded(run.task.seed, "power", now_s := round(run.carrier.now(), 6))
        # A handler may sync several times, and each is a point at which to fail.
        skips = seeded(run.task.seed, "tear", now_s).choice((0, 0, 0, 0, 1, 1, 2, 3))
        due = self._syncs + 1 + min(skips, self._syncs)

        def power_off(saved: bytes, losses: list[WriteLost]) -> None:
            nonlocal restarts
            for loss in losses:
                simulation_of(run).nodes[record.name].emit(loss)
            run.kill(record)
            record.disk = saved
            restarts = record.restarts

        def on_sync() -> None:
            if self._syncs == due:
                self._on_sync = None
                TORN_NODES.setdefault(run, set()).add(record.index)
                self._abort(partial(power_off, *self._draw_survivors(rng)))

        def end() -> None:
            if self._on_sync is on_sync:
                self._on_sync = None
            if record.restarts == restarts and record.state == "dead":
                run.rejoin(record, run.rng)

        if at_sync:
            self._on_sync = on_sync
        else:
            power_off(*self._draw_survivors(rng))
        return end

    def _draw_names(self, rng: Rng) -> Listing:
        """Draw the names that survive: the changes up to a point, and synced ones."""
        listings = [self._durable, *(change.after for change in self._changes)]
        total = len(self._changes)
        count = rng.choice((0, rng.choice(range(total + 1)), total))
        kept = listings[count]
        for change in self._changes[count:]:
            if not change.unsynced:
                kept = change.apply(kept)
        return kept

    def _draw_survivors(self, rng: Rng) -> tuple[bytes, list[WriteLost]]:
        """Return the files after a power failure, as `save` does, and the losses."""
        latest = _by_path(self.note_names())
        kept = _by_path(self._draw_names(rng))
        losses = [
            WriteLost(name, "its creation, renaming or removal is undone")
            for name in sorted(kept | latest)
            if kept.get(name) != latest.get(name)
        ]
        files: dict[str, Any] = dict(kept)
        for name, inode in kept.items():
            if isinstance(inode, Directory):
                files[name] = None
            elif isinstance(inode, File):
                files[name] = data = inode.after_failure(rng)
                if data != (written := inode.read()):
                    how = "as last synced" if data == inode.synced else "torn"
                    detail = f"{how}: {len(data)} bytes, of {len(written)} written"
                    losses.append(WriteLost(name, detail))
        return msgspec.msgpack.encode(dict(sorted(files.items()))), losses


class _PowerFailure(RemoteProtocolError):  # which no driver takes for a crash
    """Unwinds the handler of a node that has just died."""


def _abort_handler(power_off: Callable[[], None]) -> None:
    power_off()
    reason = "power failure"
    raise _PowerFailure(reason)


class Disk:
    """The files of a `DiskNode`, by name; writing to a missing file creates it.

    Examples
    --------
    >>> disk = Disk()
    >>> disk.append("log", b"x=1;")
    >>> disk.sync("log")
    >>> disk.read("log"), disk.names()
    (b'x=1;', ['log'])
    """

    def __init__(self) -> None:
        self._files: dict[str, tuple[File, bytearray]] = {}
        self._durability = Durability(self._list_files, _abort_handler)

    def names(self) -> list[str]:
        """Return the sorted names of the files."""
        return sorted(self._files)

    def read(self, name: str) -> bytes:
        """Return a file's bytes; a missing file has none."""
        return bytes(self._files[name][1]) if name in self._files else b""

    def write(self, name: str, data: bytes) -> None:
        """Empty a file and then write to it, which is not atomic."""
        self.truncate(name, 0)
        self.append(name, data)

    def append(self, name: str, data: bytes) -> None:
        """Add bytes to the end of a file."""
        self._open(name)[1].extend(data)

    def truncate(self, name: str, size_bytes: int) -> None:
        """Shorten a file to its first `size_bytes`."""
        file, content = self._open(name)
        file.was_emptied |= size_bytes == 0 and bool(content)
        del content[size_bytes:]

    def rename(self, name: str, to: str) -> None:
        """Rename a file, atomically replacing any that is called `to`."""
        self._require(name)
        self._durability.note_names()
        self._files[to] = self._files.pop(name)

    def remove(self, name: str) -> None:
        """Delete a file."""
        self._require(name)
        self._durability.note_names()
        del self._files[name]

    def sync(self, name: str | None = None) -> None:
        """Make all names durable, and the bytes of this file or of all."""
        self._durability.sync(None if name is None else [self._require(name), ROOT])

    def _require(self, name: str) -> File:
        if name not in self._files:
            reason = f"the disk has no file {name!r}, only {self.names()}"
            raise FileNotFoundError(reason)
        return self._files[name][0]

    def _open(self, name: object) -> tuple[File, bytearray]:
        if not isinstance(name, str):
            reason = f"a file's name must be a str, not {name!r}"
            raise TypeError(reason)
        if name not in self._files:
            self._durability.note_names()
            content = bytearray()
            self._files[name] = File(partial(bytes, content)), content
        return self._files[name]

    def _list_files(self) -> Listing:
        return {(ROOT, name): file for name, (file, _) in self._files.items()}


class DiskNode(Protocol):
    """The base class of a protocol that decides when its state becomes durable.

    It writes to `disk`, and defines `recover` in place of `save` and `restore`. All
    files survive ``kill``; ``power`` and ``tear`` spare only what was synced.
    """

    disk: Disk
    _hooks = ("recover",)

    def __new__(cls, *_: Any, **__: Any) -> Self:
        """Create the disk before ``__init__``, which may use it."""
        self = super().__new__(cls)
        self.disk = Disk()
        return self

    @property
    def _durability(self) -> Durability | None:
        return self.disk._durability if type(self).save is DiskNode.save else None

    def recover(self) -> None:
        """Read the state from `disk` after a restart; called before `bootstrap`."""

    def save(self) -> bytes:
        """Return the files."""
        return msgspec.msgpack.encode({x: self.disk.read(x) for x in self.disk.names()})

    def restore(self, saved: bytes) -> None:
        """Load the files that `save` returned, and call `recover`."""
        for name, data in msgspec.msgpack.decode(saved, type=dict[str, bytes]).items():
            self.disk.write(name, data)
        self.disk.sync()
        self.recover()
