"""Files on disk: recognizing archives, decoding text, replacing a file, and locking."""

import errno
import json
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

LOCK_SUFFIX = ".p2pkit-lock"

_NO_LOCKS = (errno.ENOLCK, errno.ENOSYS, errno.ENOTSUP, errno.EOPNOTSUPP)
"""The errors of a file system that has no locks, such as some network shares."""

MAGICS = {
    b"PK\3\4": "zip", b"BZh": "bzip2", b"7z\xbc\xaf": "7-Zip", b"\xfd7zX": "xz",
    b"(\xb5/\xfd": "zstd", b'\4"M\x18': "lz4",
}  # fmt: skip
"""Magic numbers of unsupported compression formats; gzip is supported."""

TAR_MAGIC_OFFSET = 257
TAR_MAGIC = b"ustar"


def decode_text(data: bytes, errors: str = "strict") -> str:
    """Decode UTF-8, UTF-16 or UTF-32, with or without a byte-order mark.

    Raises `UnicodeDecodeError` for any other text, which does not name its encoding.
    """
    return data.decode(json.detect_encoding(data), errors)


def archive_format(data: bytes) -> str:
    """Return the archive or compression format of a file; empty if it has none.

    Examples
    --------
    >>> archive_format(b"BZh91AY&SY"), archive_format(b"ann bob")
    ('bzip2', '')
    """
    if data[TAR_MAGIC_OFFSET : TAR_MAGIC_OFFSET + len(TAR_MAGIC)] == TAR_MAGIC:
        return "tar"
    return next((name for begin, name in MAGICS.items() if data.startswith(begin)), "")


def normalize_newlines(text: str) -> str:
    """Convert all line endings to Unix style."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def replace_file(
    path: Path, data: bytes, *, private: bool = False, durable: bool = False
) -> None:
    """Write a file atomically, so that a failure leaves the old one whole.

    It creates missing folders. Like an ordinary write, it follows a symbolic link and
    keeps the file's permissions. A `private` file is accessible only to its owner, and
    a `durable` one is on the disk before it replaces the old one.
    """
    try:
        if path.exists() and not path.is_file():  # a device or a pipe has to stay one
            path.write_bytes(data)
        else:
            _replace(Path(os.path.realpath(path)), data, private, durable)
    except OSError as error:  # it names the draft, or for a full disk no file
        raise OSError(error.errno, error.strerror, str(path)) from None


def _replace(target: Path, data: bytes, private: bool, durable: bool) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    keeps_mode = target.exists() and not private
    mode = 0o600 if private else 0o666
    if keeps_mode:
        mode = stat.S_IMODE(target.stat().st_mode)
    draft = target.with_name(f".{os.urandom(6).hex()}.part")
    try:
        with open(draft, "xb", opener=partial(os.open, mode=mode)) as file:
            file.write(data)
            if durable:
                file.flush()
                os.fsync(file.fileno())
        # The umask may have removed bits. Some file systems refuse every chmod.
        if keeps_mode and stat.S_IMODE(draft.stat().st_mode) != mode:
            draft.chmod(mode)
        draft.replace(target)
    finally:
        draft.unlink(missing_ok=True)


@contextmanager
def file_lock(path: Path, if_held: Exception) -> Iterator[None]:
    """Hold the lock file at `path` for a block; raise `if_held` if it has a holder.

    The file is removed afterwards. The lock of a killed process does not count.
    """
    from filelock import FileLock, SoftFileLock, Timeout  # slow to import

    with ExitStack() as stack:
        try:
            try:
                lock = FileLock(path, blocking=False, fallback_to_soft=False)
                stack.enter_context(lock)
            except OSError as error:
                if error.errno not in _NO_LOCKS:
                    raise
                _remove_lock_file(path)
                marker = path.with_name(f"{path.name}.pid")
                stack.enter_context(SoftFileLock(marker, blocking=False))
        except Timeout:
            raise if_held from None
        # Removed while it is held, since filelock rejects a lock on a removed file.
        # Windows cannot remove an open file; there filelock does so on release.
        if os.name != "nt":
            stack.callback(_remove_lock_file, path)
        yield


def _remove_lock_file(path: Path) -> None:
    if path.exists() and not path.stat().st_size:  # one with content is a user's file
        path.unlink(missing_ok=True)
