"""Check for free file descriptors first: ZeroMQ aborts the process if it gets none."""

import errno
import gc
import os

from p2pkit.core import SpawnFailed

BASE_DESCRIPTORS = 24
"""Descriptors that starting a cluster needs besides one per host, with some reserve."""


def require_descriptors(hosts: int) -> None:
    """Raise `SpawnFailed` unless this process can open enough files for a cluster."""
    needed = BASE_DESCRIPTORS + hosts
    if _count_free(needed) == needed:
        return
    gc.collect()  # closes clusters that only a reference cycle keeps alive
    if (free := _count_free(needed)) < needed:
        reason = (
            f"cannot start a cluster with processes={hosts}: it needs {needed} file "
            f"descriptors and only {free} are free (too many open files); close() "
            "clusters that you no longer need, use fewer processes, or raise the limit "
            "with `ulimit -n 4096` before starting Python"
        )
        raise SpawnFailed(reason)


def _count_free(limit: int) -> int:
    opened: list[int] = []
    try:
        while len(opened) < limit:
            opened.append(os.open(os.devnull, os.O_RDONLY))
    except OSError as error:
        if error.errno not in (errno.EMFILE, errno.ENFILE):
            raise
    finally:
        for one in opened:
            os.close(one)
    return len(opened)
