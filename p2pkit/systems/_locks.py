"""The lock that keeps two processes from writing to one partial download."""

from contextlib import AbstractContextManager
from pathlib import Path

from p2pkit.core import LocalProtocolError
from p2pkit.core._files import LOCK_SUFFIX, file_lock


def lock_download(part: Path) -> AbstractContextManager[None]:
    """Keep other processes from a partial download, which need not exist yet."""
    reason = f"another process is downloading to {part}: wait for it, or stop it"
    return file_lock(part.with_suffix(LOCK_SUFFIX), LocalProtocolError(reason))
