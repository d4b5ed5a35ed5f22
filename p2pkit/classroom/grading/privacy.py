"""Keep an output folder and its hidden seeds from everyone but the teacher."""

import secrets
import stat
from contextlib import suppress
from pathlib import Path

from p2pkit.core._files import replace_file

MARKER = ".p2pkit-permissions"
"""A folder that has this file was made private once, so any access is on purpose."""

SECRET = "ledger/secret.txt"


def make_private(out: Path) -> bool:
    """Create an output folder; return whether an existing one was closed to others."""
    out.mkdir(0o700, parents=True, exist_ok=True)
    if (out / MARKER).exists():
        return False
    mode = stat.S_IMODE(out.stat().st_mode)
    # The usual umask opens a folder to everyone. One for a group alone is shared on
    # purpose, and so is one that hands its group down, or is sticky like /tmp.
    if mode & stat.S_IRWXO and not mode & stat.S_ISVTX:
        closed = stat.S_IRWXO if mode & stat.S_ISGID else stat.S_IRWXO | stat.S_IRWXG
        with suppress(PermissionError):  # another account has shared it with this one
            out.chmod(mode & ~closed)
    replace_file(out / MARKER, b"")
    return stat.S_IMODE(out.stat().st_mode) != mode


def stored_secret(out: Path) -> str:
    """Return the random secret of a folder whose course has none; else nothing."""
    path = out / SECRET
    return path.read_text("utf-8").strip() if path.is_file() else ""


def new_secret(out: Path) -> str:
    """Store a random secret in a folder, and return it."""
    secret = secrets.token_hex(16)
    replace_file(out / SECRET, f"{secret}\n".encode(), durable=True)
    return secret
