"""Backups: the saved state of nodes, stored in a folder.

``backup.json`` names the format's version, the protocol and each node. A node's disk is
the file ``SHA256.disk``. The manifest is replaced last and in one step, so a backup
that is interrupted leaves the one before it whole.

A folder in which a node runs with ``--state`` has version 2: the manifest names one
node, whose disk is the database ``state.sqlite``. A new folder gets an empty table,
then the manifest, and then the rows. So a first start that is interrupted leaves no
rows without a manifest.
"""

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from itertools import batched, cycle
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import msgspec

from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Address, ClusterError, P2PError, format_address
from p2pkit.core.value_text import counted
from p2pkit.runtime.files import decode_text, replace_file, require_writable

if TYPE_CHECKING:
    from p2pkit.cluster.node_database import RowName
    from p2pkit.protocols.recovery import Recovery, RestoreCall

MANIFEST = "backup.json"
VERSION = 1

DATABASE = "state.sqlite"
NODE_VERSION = 2

BATCH_SIZE = 16
"""Number of values restored concurrently."""


class BackupError(P2PError):
    """A backup could not be written, read or restored."""


class SavedState(NamedTuple):
    """The saved state of one node, as returned by its `save`."""

    node: str
    address: Address
    data: bytes

    @property
    def sha256(self) -> str:
        """The hash of the data, which names its file."""
        return sha256(self.data).hexdigest()


class _Entry(msgspec.Struct):
    node: str
    address: Address
    sha256: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]

    @property
    def file(self) -> str:
        return f"{self.sha256}.disk"


class _VersionHeader(msgspec.Struct):
    version: int


class _Manifest(_VersionHeader):
    protocol: str
    disks: list[_Entry]
    date_s: float = 0.0  # Unix time on the nodes' clocks, if known


class _NodeManifest(_VersionHeader):
    protocol: str
    node: str
    address: Address


def write_backup(
    folder: Path,
    protocol: type,
    disks: Sequence[SavedState],
    *,
    overwrite: bool,
    date_s: float = 0.0,
) -> None:
    """Write the nodes' saved states to a folder, leaving unrelated files alone."""
    if not any(disk.data for disk in disks):
        reason = (
            "there is nothing to back up: choose nodes that are alive, of a protocol "
            "that has save and restore"
        )
        raise BackupError(reason)
    entries = [_Entry(d.node, d.address, d.sha256) for d in disks]
    manifest = _Manifest(VERSION, protocol.__name__, entries, date_s)
    with _writing(folder, "choose another folder"):
        if (folder / MANIFEST).exists() and not overwrite:
            reason = f"{folder} has a backup: choose another, or say overwrite=True"
            raise BackupError(reason)
        require_writable(folder / MANIFEST)
        for entry, disk in zip(entries, disks, strict=True):
            replace_file(folder / entry.file, disk.data, durable=True)
        _commit(folder, manifest, {entry.file for entry in entries})


class NodeFolder:
    """The backup of one running node, which is updated row by row."""

    def __init__(self, path: Path, protocol: type, node: str, address: Address) -> None:
        self._path = path
        self._manifest = _NodeManifest(NODE_VERSION, protocol.__name__, node, address)
        self._is_written = False
        self._has_locks = True

    @property
    def takes_changes(self) -> bool:
        """Whether the whole state was written, and nobody has deleted its files."""
        files = self._path / MANIFEST, self._path / DATABASE
        return self._is_written and all(file.exists() for file in files)

    def write(self, rows: Mapping[RowName, bytes | None], *, is_whole: bool) -> None:
        """Durably store changed rows, or with `is_whole` replace the backup."""
        from p2pkit.cluster import node_database  # Pyodide may lack sqlite3

        database = self._path / DATABASE
        manifest = self._path / MANIFEST
        remedy = "fix that, or move the folder with all its files to another place"
        with _writing(self._path, remedy):
            self._path.mkdir(parents=True, exist_ok=True)
            if is_whole:  # nobody opens the database before a manifest names it
                unused = manifest if manifest.is_file() else database
                self._has_locks = node_database.can_lock(unused)
            is_new = is_whole and not manifest.exists()
            try:
                if is_new:
                    node_database.create(database, has_locks=self._has_locks)
                    _commit(self._path, self._manifest, set())
                node_database.write_rows(
                    database, rows, is_whole=is_whole, has_locks=self._has_locks
                )
            except node_database.DatabaseError as error:
                reason = f"{database} cannot be written ({error}): {remedy}"
                raise BackupError(reason) from error
            if is_whole and not is_new:
                _commit(self._path, self._manifest, set())
        self._is_written = True


def _commit(folder: Path, manifest: _VersionHeader, disk_files: set[str]) -> None:
    """Replace the manifest, and delete the disk files that it no longer names."""
    text = msgspec.json.format(msgspec.json.encode(manifest)) + b"\n"
    replace_file(folder / MANIFEST, text, durable=True)
    for path in list(folder.glob("[0-9a-f]" * 64 + ".disk")):
        if path.name not in disk_files:
            path.unlink()


@contextmanager
def _writing(folder: Path, remedy: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        reason = f"{folder} cannot be written ({error.strerror}): {remedy}"
        raise BackupError(reason) from error


def read_backup(folder: Path, protocol: type) -> list[SavedState]:
    """Return the saved node states in a backup, each checked against its hash."""
    manifest = _manifest(folder / MANIFEST)
    if manifest.protocol not in (base.__name__ for base in protocol.__mro__):
        reason = (
            f"{folder} holds data of {manifest.protocol}, not of {protocol.__name__}: "
            "restore it into nodes of that protocol"
        )
        raise BackupError(reason)
    if isinstance(manifest, _NodeManifest):
        data = _read_database(folder / DATABASE)
        return [SavedState(manifest.node, manifest.address, data)]
    disks = []
    for entry in manifest.disks:
        remedy = f"to go on without {entry.node}, take it out of {MANIFEST}"
        data = _read(folder / entry.file, remedy)
        if sha256(data).hexdigest() != entry.sha256:
            reason = f"{folder / entry.file} is damaged: {remedy}"
            raise BackupError(reason)
        disks.append(SavedState(entry.node, entry.address, data))
    return disks


def read_state_folder(folder: Path, protocol: type) -> list[SavedState]:
    """Like `read_backup`, for the folder of a node that starts; a new one is empty."""
    if _is_unfinished(folder):
        return []
    if (folder / MANIFEST).exists():
        return read_backup(folder, protocol)
    if (folder / DATABASE).is_file():  # a start would empty it
        reason = (
            f"{folder} has {DATABASE}, but no {MANIFEST}: copy that from any folder in "
            "which this node ran with the same --listen, even a new one; or to start "
            f"without the data, delete {DATABASE}"
        )
        raise BackupError(reason)
    return []


def _is_unfinished(folder: Path) -> bool:
    """Return whether a node's first start ended before it had stored any row."""
    from p2pkit.cluster import node_database  # Pyodide may lack sqlite3

    database = folder / DATABASE
    manifest = folder / MANIFEST
    if not database.is_file():
        return False
    has_locks = node_database.can_lock(manifest if manifest.is_file() else database)
    try:
        rows = node_database.count_rows(database, has_locks=has_locks)
    except node_database.DatabaseError:
        return False  # it may hold data; the caller reports it
    if not manifest.exists():
        return not rows
    return rows == 0 and isinstance(_manifest(manifest), _NodeManifest)


def _read_database(path: Path) -> bytes:
    from p2pkit.cluster import node_database  # Pyodide may lack sqlite3

    has_locks = node_database.can_lock(path.with_name(MANIFEST))
    try:
        return node_database.read_state(path, has_locks=has_locks)
    except node_database.DatabaseError as error:
        reason = f"{path} cannot be read ({error}): put a copy back, or use a backup"
        raise BackupError(reason) from error


def backup_date_s(folder: Path) -> float:
    """Return the Unix time at which a backup was written; 0 if it does not say."""
    manifest = _manifest(folder / MANIFEST)
    return manifest.date_s if isinstance(manifest, _Manifest) else 0.0


def _manifest(path: Path) -> _Manifest | _NodeManifest:
    data = _read(path, "name the folder of a backup")
    try:
        text = decode_text(data)
        version = msgspec.json.decode(text, type=_VersionHeader).version
        if version == NODE_VERSION:
            return msgspec.json.decode(text, type=_NodeManifest)
        if version != VERSION:
            known = f"{VERSION} or {NODE_VERSION}"
            reason = f"{path} has version {version}, not {known}: update p2pkit"
            raise BackupError(reason)
        return msgspec.json.decode(text, type=_Manifest)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        reason = f"{path} is damaged ({error}): repair it, or use another backup"
        raise BackupError(reason) from error


def _read(path: Path, remedy: str) -> bytes:
    try:
        if path.is_file():  # reading a pipe could block forever
            return path.read_bytes()
        why = "there is no such file"
    except OSError as error:
        why = str(error.strerror)
    reason = f"{path} cannot be read ({why}): {remedy}"
    raise BackupError(reason)


def saved_places(run: ClusterRun, disks: Sequence[SavedState]) -> dict[str, Address]:
    """Return the address that each node had in the saved cluster, as far as is known.

    A seed chooses one port for all nodes, or one IP address if they share it. So a
    partial backup also gives the addresses of the nodes that it lacks.
    """
    saved = {disk.node: disk.address for disk in disks}
    here = {node.name: node.address for node in run.records}
    if saved.keys() == here.keys():
        return saved
    if not disks or saved.items() <= here.items():
        return here
    saved_host, saved_port = disks[0].address
    if run.addresses.kind == "own":
        there = {name: (host, saved_port) for name, (host, _) in here.items()}
    else:
        there = {name: (saved_host, port) for name, (_, port) in here.items()}
    are_distinct = len(set(there.values())) == len(there)
    return there if are_distinct and saved.items() <= there.items() else here


def require_places(
    places: dict[str, Address],
    folder: Path,
    disks: Sequence[SavedState],
    *,
    in_place: bool,
    needs_ids: bool,
) -> None:
    """Raise `ClusterError` unless each disk has a node that can restart from it.

    `places` has each node's address. Another than the saved one is refused with
    `in_place`, and causes a warning in the log if the protocol `needs_ids`.
    """
    for disk in disks:
        if disk.node not in places:
            reason = (
                f"{folder} has the disk of {disk.node}, which is not a node of this "
                "cluster: restore it into a cluster like the one that was saved"
            )
            raise ClusterError(reason)
    moved = [disk for disk in disks if places[disk.node] != disk.address]
    if not moved or not (in_place or needs_ids):
        return
    name, saved, _ = moved[0]
    here = places[name]
    mismatch = (
        f"{folder} has the disk of {name} at {format_address(saved)}, but here that "
        f"node is at {format_address(here)}"
    )
    if in_place:
        reason = (
            f"{mismatch}: start this cluster with port={saved[1]}, or with the seed "
            "and addresses= of the one that was saved"
        )
        raise ClusterError(reason)
    logging.getLogger("p2pkit").warning(
        "%s and has another id, so lookups may miss its values until it stores them "
        "again: to keep the ids, give both clusters the same port= and addresses=, "
        'which on sockets must be "shared"',
        mismatch,
    )


def keys_of(recovery: Recovery, disks: Sequence[SavedState]) -> set[bytes]:
    """Return the keys on some disks that must not meet another cluster's writes."""
    rewrites = recovery([disk.data for disk in disks])
    return {key for call in rewrites if not isinstance(call, str) for key in call.keys}


def require_no_conflict(folder: Path, conflicts: set[bytes]) -> None:
    """Raise `BackupError` if both a backup's cluster and this one wrote some keys."""
    if conflicts:
        reason = (
            f"{folder} could undo writes in this cluster, which has written "
            f"{counted(len(conflicts), 'key')} of the backup, and shares no clock "
            "with it: restore it into a new cluster, before you write"
        )
        raise BackupError(reason)


def replay(
    rewrites: Iterable[RestoreCall | str],
    nodes: Sequence[int],
    call_many: Callable[..., list[Any]],
) -> None:
    """Make the recovery calls round-robin on `nodes`; raise if any value is lost."""
    if not nodes:
        reason = "no node is alive to take the backup: restart some first"
        raise BackupError(reason)
    turns = cycle(nodes)
    lost = list[str]()
    restored = 0
    reads: list[tuple[int, str, tuple[Any, ...]]] = []
    for batch in batched(rewrites, BATCH_SIZE, strict=False):
        calls: list[tuple[int, RestoreCall]] = []
        for rewrite in batch:
            if isinstance(rewrite, str):
                lost.append(rewrite)
            else:
                targets = nodes if rewrite.at_all else [next(turns)]
                calls += ((node, rewrite) for node in targets)
        writes = [(node, call.verb, call.args) for node, call in calls]
        results = call_many(writes, return_errors=True)
        for (node, call), result in zip(calls, results, strict=True):
            if isinstance(result, Exception):
                lost.append(str(result))
            else:
                restored += 1
                reads += [(node, *call.read)] if call.read else []
    evicted = "the nodes evicted them: use more nodes, or raise their capacity"
    for start in range(0, len(reads), BATCH_SIZE):
        for result in call_many(reads[start : start + BATCH_SIZE], return_errors=True):
            if result is None or isinstance(result, Exception):
                lost.append(str(result or evicted))
                restored -= 1
    if lost:
        summary = f"{restored:,} values were restored and {len(lost):,} were not"
        reason = f"{summary}; {lost[0]}"
        raise BackupError(reason)
