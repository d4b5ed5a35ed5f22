"""Helpers to detect leaked processes, descriptors, threads and files."""

import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil


def until(condition: Callable[[], object], limit_s: float) -> float:
    """Wait for a condition; return how long it took, in seconds."""
    began_s = time.monotonic()
    pause = threading.Event()
    while not condition():
        waited_s = time.monotonic() - began_s
        assert waited_s < limit_s, f"did not hold within {limit_s} s"
        pause.wait(0.01)
    return time.monotonic() - began_s


def descendants(pid: int | None = None) -> list[psutil.Process]:
    """Return all descendants of a process."""
    return psutil.Process(pid).children(recursive=True)


def gone(processes: list[psutil.Process]) -> bool:
    """Return whether all processes have exited; zombies count as exited."""
    return not any(map(_is_running, processes))


def _is_running(process: psutil.Process) -> bool:
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False  # it exited between the two calls


def hosts_of(pid: int | None = None) -> list[psutil.Process]:
    """Return the host processes, which are the children of the supervisors."""
    supervisors = psutil.Process(pid).children()
    return [host for one in supervisors for host in one.children()]


def private_folders(pid: int | None = None) -> set[Path]:
    """Return the folders that clusters of a process hold now."""
    pattern = f"p2pkit-{pid or os.getpid()}-*"
    return set(Path(tempfile.gettempdir()).glob(pattern))


def open_resources() -> set[object]:
    """Return the descriptors, threads, children and folders that this process has."""
    found: set[object] = {*threading.enumerate(), *descendants(), *private_folders()}
    for number in map(int, os.listdir("/dev/fd")):
        with suppress(OSError):  # the descriptor used by listdir is already closed
            found.add((number, os.fstat(number).st_ino))
    return found


@contextmanager
def assert_no_leaks(within_s: float = 0.0) -> Iterator[None]:
    """Assert that a block leaks nothing; earlier leaks may disappear meanwhile."""

    def tasks() -> set[int]:
        return {one.id for one in psutil.Process().threads()}

    before, tasks_before = open_resources(), tasks()
    yield
    if within_s:
        until(lambda: open_resources() <= before, within_s)
    else:
        assert not (left := open_resources() - before), left
    until(lambda: tasks() <= tasks_before, 5)  # OS threads can outlive the join
