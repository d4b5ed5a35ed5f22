"""The SQLite file in which a running node keeps its state, one row for each entry.

The state is what the protocol's `save` returns. If that is a MessagePack array, the
node may store it as an *outline*, in which some maps and arrays are empty, and their
entries as rows. A write then costs the same however much is stored.
"""

import sqlite3
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from zlib import crc32

from msgspec import Raw, msgpack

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
"""
_DELETE = "DELETE FROM p2pkit_state WHERE part = ? AND key = ?"
_SELECT = """
SELECT part, CAST(key AS BLOB), checksum, CAST(value AS BLOB)
FROM p2pkit_state ORDER BY rowid
"""


class DatabaseError(Exception):
    """The file could not be read or written; the message is the cause."""


@contextmanager
def _transaction(path: Path) -> Iterator[sqlite3.Connection]:
    try:
        connection = sqlite3.connect(path, timeout=LOCK_TIMEOUT_S)
        with closing(connection), connection:
            yield connection
    except sqlite3.Error as error:
        raise DatabaseError(str(error)) from error


def _checksum(part: object, key: bytes, value: bytes) -> int:
    """Return the checksum of a row; SQLite does not notice a changed value."""
    return crc32(value, crc32(repr((part, key)).encode()))


def write_rows(
    path: Path, rows: Mapping[RowName, bytes | None], *, is_whole: bool
) -> None:
    """Durably store all rows or none; the value None deletes a row.

    With `is_whole`, they replace all earlier rows.
    """
    with _transaction(path) as database:
        database.executescript(_SETTINGS)
        if is_whole:
            database.executescript(_SCHEMA)  # its pragma costs a commit of its own
            database.execute("DELETE FROM p2pkit_state")
        for name, value in rows.items():
            if value is None:
                database.execute(_DELETE, name)
            else:
                database.execute(_STORE, (*name, _checksum(*name, value), value))


def read_state(path: Path) -> bytes:
    """Return the stored state in the form that the protocol's `restore` takes."""
    if not path.is_file():  # connecting would create it
        reason = "there is no such file"
        raise DatabaseError(reason)
    rows: dict[RowName, bytes] = {}
    with _transaction(path) as database:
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
