"""Limits the processor time that a cluster's controller spends on its views."""

import threading
import time
from collections.abc import Callable

FRAME_SHARE = 0.02
"""The fraction of a processor that building frames may take in the long run."""

BURST_S = 0.25
"""How many seconds' share may be saved up, so that a single call is drawn at once."""

MAX_DELAY_S = 0.5
"""The longest that a frame is put off, however costly the last one was."""


class Throttle:
    """Admits one event in each period of wall-clock time."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._due_s = 0.0

    def admit(self) -> bool:
        """Return whether the period is over, and if so begin the next."""
        now_s = time.monotonic()
        if now_s < self._due_s:
            return False
        self._due_s = now_s + self._period_s
        return True


class FramePacer:
    """A token bucket: calls `build` at once while time is left, and otherwise later.

    `build` runs with `lock` held, and so must the methods.
    """

    def __init__(self, build: Callable[[], None], lock: threading.RLock) -> None:
        self._build = build
        self._lock = lock
        self._due_s = 0.0
        self._timer: threading.Timer | None = None

    @property
    def is_waiting(self) -> bool:
        """Whether a frame has been put off."""
        return self._timer is not None

    def request(self) -> None:
        """Have a frame built; all requests during a delay share one."""
        if self.is_waiting:
            return
        delay_s = self._due_s - time.monotonic()
        if delay_s <= 0:
            self._build_and_charge()
            return
        self._timer = threading.Timer(delay_s, self._on_timer)
        self._timer.daemon = True
        self._timer.start()

    def cancel(self) -> None:
        """Drop the frame that was put off, if any."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _on_timer(self) -> None:
        with self._lock:
            if self._timer is threading.current_thread():
                self._timer = None
                self._build_and_charge()

    def _build_and_charge(self) -> None:
        began_s = time.thread_time()
        self._build()
        cost_s = time.thread_time() - began_s
        now_s = time.monotonic()
        due_s = max(self._due_s, now_s - BURST_S) + cost_s / FRAME_SHARE
        self._due_s = min(due_s, now_s + MAX_DELAY_S)
