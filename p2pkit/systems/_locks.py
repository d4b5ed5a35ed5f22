"""The lock that keeps two processes from writing to one partial download."""

from contextlib import suppress
from pathlib import Path

from p2pkit.core import LocalProtocolError


def lock_download(descriptor: int, part: Path) -> None:
    """Lock an open file until it is closed; an error names the download at `part`."""
    with suppress(ImportError, OSError):  # Windows and some file systems have no flock
        from fcntl import LOCK_EX, LOCK_NB, flock

        try:
            flock(descriptor, LOCK_EX | LOCK_NB)
        except BlockingIOError as error:
            reason = (
                f"another process is downloading to {part}: wait for it, or stop it"
            )
            raise LocalProtocolError(reason) from error
