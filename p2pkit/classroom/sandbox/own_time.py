"""The time that student code spends computing or sleeping, to which limits apply.

Real time would include the wait for a processor, so a busy machine would cost points.
Both measures here err on the low side: time that cannot be seen is not counted.
"""

import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from p2pkit.core.libraries import load

POLL_S = 0.05
"""How often a process is observed while it is late; an ordinary call takes 0.1 ms."""

STATUS_SHOWS_SLEEP = sys.platform == "linux"
"""On macOS, psutil reports every process as running (its issue 2675)."""

MAX_IDLE_POLLS = 10
"""There, a process counts as asleep once it has not computed for this many polls; one
that is ready to run gets its turn sooner."""


class ChildSocket:
    """The socket to a child; it times out once the child has spent `limit_s` itself.

    `find_pid` returns the child's process id. `on_sleep` receives the seconds for which
    the child was seen to sleep.
    """

    def __init__(
        self,
        sock: socket.socket,
        limit_s: float,
        find_pid: Callable[[], int],
        on_sleep: Callable[[float], None],
    ) -> None:
        sock.settimeout(POLL_S)
        self._sock = sock
        self._limit_s = limit_s
        self._find_pid = find_pid
        self._on_sleep = on_sleep
        self._pid = 0

    def recv(self, most: int, /) -> bytes:
        return self._wait_for(partial(self._sock.recv, most))

    def sendall(self, data: bytes, /) -> None:
        while data:
            data = data[self._wait_for(partial(self._sock.send, data)) :]

    def _wait_for[T](self, operation: Callable[[], T]) -> T:
        try:
            return operation()
        except TimeoutError:
            self._pid = self._pid or self._find_pid()
        is_asleep, first_cpu_s = _observe(self._pid)
        last_cpu_s = first_cpu_s
        idle_polls = 0
        slept_s = 0.0
        while True:
            with suppress(TimeoutError):
                return operation()
            # Only now is it certain that the child did not sleep because it was done.
            if is_asleep or (not STATUS_SHOWS_SLEEP and idle_polls >= MAX_IDLE_POLLS):
                slept_s += POLL_S
                self._on_sleep(POLL_S)
            is_asleep, cpu_s = _observe(self._pid)
            idle_polls = idle_polls + 1 if cpu_s == last_cpu_s else 0
            last_cpu_s = cpu_s
            if slept_s + cpu_s - first_cpu_s > self._limit_s:
                raise TimeoutError


def _observe(pid: int) -> tuple[bool, float]:
    """Return whether a process sleeps, and the processor time that it has used."""
    psutil = load("psutil", "notebook")
    try:
        process = psutil.Process(pid)
        times = process.cpu_times()
        return process.status() == psutil.STATUS_SLEEPING, times.user + times.system
    except psutil.Error:  # it has exited, which the socket shows next
        return False, 0.0


def family_cpu_s(pid: int) -> float:
    """Return the processor time of a process and its descendants, living or not."""
    psutil = load("psutil", "notebook")
    total_s = 0.0
    with suppress(psutil.Error):
        root = psutil.Process(pid)
        for process in root, *root.children(recursive=True):
            with suppress(psutil.Error):
                times = process.cpu_times()
                total_s += times.user + times.system
                total_s += times.children_user + times.children_system
    return total_s
