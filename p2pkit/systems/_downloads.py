"""Downloads on disk: local names for the names that peers choose, and the lock."""

import os
import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import AbstractContextManager
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from unicodedata import normalize

from pathvalidate import sanitize_filename

from p2pkit.core import LocalProtocolError
from p2pkit.runtime.files import LOCK_SUFFIX, file_lock

MAX_NAME_BYTES = 255
"""The longest name that file systems accept."""

_REFUSED_BY_WINDOWS = str.maketrans('*?"<>|', "______")
"""Characters that do no harm, so that other systems keep them."""

_OTHER_DEVICES = re.compile(
    r"(CONIN\$|CONOUT\$|(CON|PRN|AUX|NUL|(COM|LPT)[0-9¹²³]) *)(?= *(\.|$))",
    re.IGNORECASE,
)
"""The spellings of Windows devices that pathvalidate lets pass."""


def lock_download(part: Path) -> AbstractContextManager[None]:
    """Keep other processes from a partial download, which need not exist yet."""
    reason = f"another process is downloading to {part}: wait for it, or stop it"
    return file_lock(part.with_suffix(LOCK_SUFFIX), LocalProtocolError(reason))


def safe_name(name: str) -> str:
    """Return a name that on no system leaves its folder or names a device.

    Examples
    --------
    >>> [safe_name(name) for name in ("C:x.txt", "NUL", "..", "notes.txt")]
    ['C_x.txt', 'NUL_', '_', 'notes.txt']
    """
    plain = name.translate(_REFUSED_BY_WINDOWS)
    sanitized = _sanitized(plain)
    return name if sanitized == plain and os.name != "nt" else sanitized


def _sanitized(name: str) -> str:
    text = re.sub("[\ud800-\udfff]", "_", name)  # bytes that are not UTF-8
    text = sanitize_filename(
        text, "_", "universal", MAX_NAME_BYTES, fs_encoding="utf-8"
    )
    if device := _OTHER_DEVICES.match(text):
        text = f"{device[0]}_{text[device.end() :]}"
    text = text.encode()[:MAX_NAME_BYTES].decode(errors="ignore")  # the _ may not fit
    return text.rstrip(". ") or "_"


def describe_rename(name: str, local_name: str) -> str:
    """Return the message that a file does not have its published name."""
    return f"the name {name!r} is saved as {local_name!r}"


def local_names(names: Iterable[str], folder: Path) -> dict[str, str]:
    """Map the names of one folder's entries to safe names that are distinct on disk.

    A name gets a number if the file system of `folder` takes it for an earlier one.
    """
    safe = {name: safe_name(name) for name in names}
    local: dict[str, str] = {}
    similar: dict[str, list[str]] = defaultdict(list)
    numbers = count(1)
    for name in sorted(safe, key=lambda name: (safe[name] != name, name)):
        choice = safe[name]
        while _is_taken(choice, similar[_folded(choice)], folder):
            choice = _numbered(safe[name], next(numbers))
        similar[_folded(choice)].append(choice)
        local[name] = choice
    return local


def _folded(name: str) -> str:
    """Return a key that is equal for names that some file system may confuse."""
    visible = "".join(filter(str.isprintable, name))  # HFS+ ignores some others
    return normalize("NFKD", normalize("NFKD", visible).upper().casefold())


def _is_taken(name: str, others: list[str], folder: Path) -> bool:
    """Ask the file system whether a name is one of some others."""
    if not others:
        return False
    with TemporaryDirectory(".part", ".", folder) as scratch:
        for other in others:
            Path(scratch, other).touch()
        return os.path.lexists(Path(scratch, name))


def _numbered(name: str, number: int) -> str:
    short = name.encode()[: MAX_NAME_BYTES - 15].decode(errors="ignore")
    path = Path(short)
    return safe_name(f"{path.stem}.{number}{path.suffix}")
