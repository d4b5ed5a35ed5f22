"""The offset between the wall clock and the clock of a run.

Traces and captures read `time.perf_counter`. All processes of a machine share it, and
it never steps. The wall clock steps when a laptop wakes, and on Windows before Python
3.13 both it and `time.monotonic` advance only every 15.6 ms.
"""

import math
import time
from collections.abc import Callable

READINGS = 3
"""A process is seldom preempted in one reading, and hardly ever in each of three."""

MAX_TICK_S = 0.02
"""A little more than the longest tick of a wall clock, which is Windows' 15.6 ms."""

PRECISION_S = 1e-4
"""Longest gap between the readings around a tick; after a stall, the next serves."""

MAX_MEASURING_S = 0.5
"""How long to try for that precision: 32 ticks on Windows."""


def wall_offset_s(clock: Callable[[], float]) -> float:
    """Return ``time.time() - clock()``, even on a busy machine.

    A stall between the two calls would shift a process's clock for its whole run. It
    can only make the difference smaller, so the largest reading is the best.
    """
    return max(time.time() - clock() for _ in range(READINGS))


class Epoch:
    """The Unix time at which a fine clock read zero; it follows the wall clock's steps.

    Protocols order writes by this time plus the clock's, so processes must agree on it
    more closely than a coarse wall clock tells.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._epoch_s = -math.inf

    def read_s(self) -> float:
        """Return the epoch; measure it only at first, and after a step."""
        if abs(wall_offset_s(self._clock) - self._epoch_s) > MAX_TICK_S:
            self._epoch_s = self._measure_s()
        return self._epoch_s

    def _measure_s(self) -> float:
        """Read both clocks when the wall clock has just ticked, and so is exact."""
        before_s = self._clock()
        wall_s = time.time()
        deadline_s = before_s + MAX_MEASURING_S
        while before_s < deadline_s:
            began_s = self._clock()
            next_wall_s = time.time()
            after_s = self._clock()
            if next_wall_s != wall_s and after_s - before_s < PRECISION_S:
                return next_wall_s - after_s
            before_s = began_s
            wall_s = next_wall_s
        return wall_offset_s(self._clock)
