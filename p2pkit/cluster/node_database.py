"""The SQLite file in which a running node keeps its state, one row for each entry.

The state is what the protocol's `save` returns. If that is a MessagePack array, the
node may store it as an *outline*, in which some maps and arrays are empty, and their
entries as rows. A write then costs the same however much is stored.
"""

import os
import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import quote
from zlib import crc32

from msgspec import Raw, msgpack

from p2pkit.runtime.files import LOCK_SUFFIX, marker_lock

RowName = tuple[int, bytes]
"""The index of a collection in the outline, and an entry's key as MessagePack."""

OUTLINE: RowName = (-1, b"")

LOCK_TIMEOUT_S = 60.0
"""Maximum wait of a reader for the writer, and of the writer for a reader."""

# No write-ahead log: it cannot be read in a read-only folder or on a network share.
_SETTINGS = "PRAGMA journal_mode = TRUNCATE; PRAGMA synchronous = FULL;"
_SCHEMA = """
PRAGMA auto_vacuum = FULL;
CREATE TABLE IF NOT EXISTS p2pkit_state (
    part INTEGER NOT NULL,
    key BLOB NOT NULL,
    checksum INTEGER NOT NULL,
    value BLOB NOT NULL,
    UNIQUE (part, key)
);
"""
_STORE = """
INSERT INTO p2pkit_state VALUES (?, ?, ?, ?)
ON CONFLICT (part, key) DO UPDATE
SET checksum = excluded.checksum, value = excluded.value
WHERE (checksum, value) IS NOT (excluded.checksum, excluded.value)
"""
_DELETE = "DELETE FROM p2pkit_state WHERE part = ? AND key = ?"
_NAMES = "SELECT part, key FROM p2pkit_state"
_SELECT = """
SELECT part, CAST(key AS BLOB), checksum, CAST(value AS BLOB)
FROM p2pkit_state ORDER BY rowid
"""


class DatabaseError(Exception):
    """The file could not be read or written; the message is the cause."""


def can_lock(unused: Path) -> bool:
    """Return whether SQLite can lock a file that nobody else locks.

    Where it cannot, as on some network shares, it takes every database for busy. The
    file may have any content, since SQLite locks before it reads.
    """
    try:
        with closing(sqlite3.connect(unused, timeout=0)) as database:
            database.execute("PRAGMA schema_version")
    except sqlite3.Error as error:
        refusals = "SQLITE_BUSY", "SQLITE_IOERR_LOCK", "SQLITE_IOERR_RDLOCK"
        return error.sqlite_errorname not in refusals
    return True


@contextmanager
def _transaction(path: Path, has_locks: bool) -> Iterator[sqlite3.Connection]:
    uri = f"file:{quote(os.fsencode(path), safe='')}"
    if not has_locks:  # with nolock=1, recovery from a crash would still test a lock
        uri += "?vfs=win32-none" if os.name == "nt" else "?vfs=unix-none"
    try:
        with ExitStack() as stack:
            # Without a lock, a reader would roll back the writer's transaction.
            if not has_locks and os.access(path.parent, os.W_OK):
                marker = path.with_suffix(LOCK_SUFFIX)
                busy = DatabaseError("it is locked")
                stack.enter_context(marker_lock(marker, busy, LOCK_TIMEOUT_S))
            elif not has_locks:
                uri += "&mode=ro"
            connection = sqlite3.connect(uri, timeout=LOCK_TIMEOUT_S, uri=True)
            with closing(connection), connection:
                yield connection
    except (sqlite3.Error, OSError) as error:
        raise DatabaseError(str(error)) from error


def _checksum(part: object, key: bytes, value: bytes) -> int:
    """Return the checksum of a row; SQLite does not notice a changed value."""
    return crc32(value, crc32(repr((part, key)).encode()))


def create(path: Path, *, has_locks: bool) -> None:
    """Durably create the file and its table, unless they exist."""
    with _transaction(path, has_locks) as database:
        database.executescript(_SETTINGS + _SCHEMA)


def count_rows(path: Path, *, has_locks: bool) -> int | None:
    """Return the number of rows, or None if the file has no table yet."""
    with _transaction(path, has_locks) as database:
        if database.execute("SELECT name FROM sqlite_master").fetchone() is None:
            return None
        return int(database.execute("SELECT count(*) FROM p2pkit_state").fetchone()[0])


def write_rows(
    path: Path,
    rows: Mapping[RowName, bytes | None],
    *,
    is_whole: bool,
    has_locks: bool = True,
) -> None:
    """Durably store all rows or none; the value None deletes a row.

    With `is_whole`, they replace all earlier rows. An unchanged row is not written,
    since the journal would need as much space again.
    """
    with _transaction(path, has_locks) as database:
        database.executescript(_SETTINGS)
        if is_whole:
            database.executescript(_SCHEMA)  # its pragma costs a commit of its own
            stale = [name for name in database.execute(_NAMES) if name not in rows]
            database.executemany(_DELETE, stale)
        for name, value in rows.items():
            if value is None:
                database.execute(_DELETE, name)
            else:
                database.execute(_STORE, (*name, _checksum(*name, value), value))


def read_state(path: Path, *, has_locks: bool) -> bytes:
    """Return the stored state in the form that the protocol's `restore` takes."""
    if not path.is_file():  # connecting would create it
        reason = "there is no such file"
        raise DatabaseError(reason)
    rows: dict[RowName, bytes] = {}
    with _transaction(path, has_locks) as database:
        for part, key, checksum, value in database.execute(_SELECT):
            if value is None or checksum != _checksum(part, key, value):
                reason = "an entry is damaged"
                raise DatabaseError(reason)
            rows[part, key] = value
    outline = rows.pop(OUTLINE, None)
    if outline is None:
        reason = "it holds no state"
        raise DatabaseError(reason)
    if not rows:
        return outline
    parts = msgpack.decode(outline)
    for (part, key), value in rows.items():
        if isinstance(parts[part], dict):
            parts[part][msgpack.decode(key)] = Raw(value)
        else:
            parts[part].append(Raw(key))
    return msgpack.encode(parts)
