"""File descriptors: checking that enough are free, and moving standard input."""

import errno
import gc
import os
import sys

from p2pkit.core import SpawnFailed

BASE_DESCRIPTORS = 24
"""Descriptors that starting a cluster needs besides one per host, with some reserve."""

SPARE_DESCRIPTORS = 6
"""The same for further hosts of a running cluster."""


def require_descriptors(hosts: int, *, is_running: bool = False) -> None:
    """Raise `SpawnFailed` unless this process can open enough files for new hosts.

    ZeroMQ aborts the process if it gets no descriptor.
    """
    needed = hosts + (SPARE_DESCRIPTORS if is_running else BASE_DESCRIPTORS)
    if _count_free(needed) == needed:
        return
    gc.collect()  # closes clusters that only a reference cycle keeps alive
    if (free := _count_free(needed)) < needed:
        what = "another host" if is_running else f"a cluster with processes={hosts}"
        reason = (
            f"cannot start {what}: it needs {needed} file "
            f"descriptors and only {free} are free (too many open files); close() "
            "clusters that you no longer need, or use fewer processes"
        )
        if sys.platform != "win32":
            reason += ", or run `ulimit -n 4096` before starting Python"
        raise SpawnFailed(reason)


def detach_stdin() -> int:
    """Move standard input to a new descriptor, which a thread may block on.

    Windows serializes the calls on a pipe, so while one thread reads standard input,
    importing numpy or starting a program hangs (numpy issue 24290).
    """
    moved = os.dup(0)
    with open(os.devnull, "rb") as empty:
        os.dup2(empty.fileno(), 0)
    return moved


def _count_free(limit: int) -> int:
    opened: list[int] = []
    try:
        while len(opened) < limit:
            opened.append(os.open(os.devnull, os.O_RDONLY))
    except OSError as error:
        if error.errno not in (errno.EMFILE, errno.ENFILE):
            raise
    finally:
        for descriptor in opened:
            os.close(descriptor)
    return len(opened)
