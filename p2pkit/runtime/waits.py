"""Waits in real time that Ctrl-C and Jupyter's Interrupt can end, on every platform.

Python handles a signal only when the main thread wakes. On Windows, Ctrl-C does not
wake a wait for a lock, and ipykernel's interrupt wakes no wait at all. Elsewhere,
another thread may receive the signal. So a long wait is a series of short ones.
"""

import math
import time
from collections.abc import Callable, Iterable
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from typing import Any

SIGNAL_CHECK_S = 0.2
"""Maximum seconds between a signal and the end of a wait."""

SUSPENDED_S = 2.0
"""A wait that ends this much too late did not run for a part of its time."""


def wait_in_slices(wait: Callable[[float], object], timeout_s: float | None) -> bool:
    """Call `wait` with short timeouts until it is true; False after `timeout_s`."""
    left_s = math.inf if timeout_s is None else max(timeout_s, 0.0)
    deadline_s = time.perf_counter() + left_s
    while not wait(min(left_s, SIGNAL_CHECK_S)):
        left_s = deadline_s - time.perf_counter()
        if left_s <= 0:
            return False
    return True


def wait_for_all(
    futures: Iterable[Future[Any]],
    timeout_s: float | None,
    meanwhile: Callable[[], None] = lambda: None,
) -> bool:
    """Wait until all futures are done; return False after `timeout_s`.

    `meanwhile` is called several times a second during a long wait.
    """
    pending = list(futures)

    def wait(slice_s: float) -> bool:
        # This costs a fraction of `concurrent.futures.wait`.
        try:
            with suppress(CancelledError):
                pending[-1].exception(slice_s)
        except TimeoutError:
            meanwhile()
            return False
        while pending and pending[-1].done():
            pending.pop()
        return not pending

    began_s = time.perf_counter()
    if not pending or wait_in_slices(wait, timeout_s):
        return True
    # A process that was suspended, as by Ctrl-Z, has not yet read what came meanwhile.
    overdue_s = time.perf_counter() - began_s - (timeout_s or 0.0)
    return overdue_s > SUSPENDED_S and wait_in_slices(wait, timeout_s)
