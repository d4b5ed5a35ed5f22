"""Keep an output folder and its hidden seeds from everyone but the teacher."""

import os
import secrets
import stat
import tempfile
from contextlib import suppress
from pathlib import Path

from p2pkit.runtime.files import replace_file

MARKER = ".p2pkit-permissions"
"""A folder that has this file was made private once, so any access is on purpose."""

SECRET = "ledger/secret.txt"


def make_private(out: Path) -> str:
    """Create an output folder; return what to tell the teacher about access to it."""
    out.mkdir(0o700, parents=True, exist_ok=True)
    mode = stat.S_IMODE(out.stat().st_mode)
    must_close = bool(mode & stat.S_IRWXO) and not (out / MARKER).exists()
    # The usual umask opens a folder to everyone. One for a group alone is shared on
    # purpose, and so is one that hands its group down, or is sticky like /tmp.
    if must_close and not mode & stat.S_ISVTX:
        closed = stat.S_IRWXO if mode & stat.S_ISGID else stat.S_IRWXO | stat.S_IRWXG
        with suppress(OSError):  # reported below, like a chmod that is ignored
            out.chmod(mode & ~closed)
    with tempfile.TemporaryFile(dir=out) as probe:  # private if there are modes
        has_modes = not os.fstat(probe.fileno()).st_mode & stat.S_IRWXO
    if not has_modes or (must_close and out.stat().st_mode & stat.S_IRWXO):
        return "cannot be made private, so its file system decides who can read it"
    replace_file(out / MARKER, b"")
    closure = "is now closed to other accounts; if you share it, it stays shared"
    return closure if must_close else ""


def stored_secret(out: Path) -> str:
    """Return the random secret of a folder whose course has none; else nothing."""
    path = out / SECRET
    return path.read_text("utf-8").strip() if path.is_file() else ""


def new_secret(out: Path) -> str:
    """Store a random secret in a folder, and return it."""
    secret = secrets.token_hex(16)
    replace_file(out / SECRET, f"{secret}\n".encode(), durable=True)
    return secret
