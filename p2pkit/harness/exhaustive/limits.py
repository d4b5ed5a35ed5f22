"""The limits of a search: its time and its memory."""

import sys
from contextlib import suppress
from pathlib import Path
from time import monotonic  # noqa: TID251  # limits the search, not a run
from typing import Any

CHECK_S = 0.1
"""Time between two checks of the memory, and two updates of the progress bar."""

BLOCK_BYTES = 150
"""Estimated size of an object, where the system does not report a process's memory."""


class CutOff(Exception):
    """A limit was reached; the argument names it."""


class Limits:
    """The time and the memory of a search, and its progress bar.

    Attributes
    ----------
    share : float
        The part of each limit that may be used so far.
    status : str
        What the progress bar shows.
    """

    def __init__(self, within_s: float, memory_bytes: float, bar: Any) -> None:
        self._within_s = within_s
        self._memory_bytes = memory_bytes
        self._bar = bar
        self._began_s = self._checked_s = monotonic()
        self._first_bytes = _used_bytes()
        self.share = 1.0
        self.status = ""

    def check(self) -> None:
        """Raise `CutOff` if the share of a limit is used up."""
        now_s = monotonic()
        if now_s - self._began_s > self.share * self._within_s:
            reason = f"within_s={self._within_s:g}"
            raise CutOff(reason)
        if now_s - self._checked_s < CHECK_S:
            return
        self._checked_s = now_s
        self._bar.set_postfix_str(self.status, refresh=False)
        self._bar.update(int(now_s - self._began_s) - self._bar.n)
        if _used_bytes() - self._first_bytes > self.share * self._memory_bytes:
            reason = f"memory_bytes={self._memory_bytes:,.0f}"
            raise CutOff(reason)


def _used_bytes() -> int:
    with suppress(OSError):  # only Linux has this file
        for line in Path("/proc/self/status").read_text(errors="replace").splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
    return sys.getallocatedblocks() * BLOCK_BYTES
