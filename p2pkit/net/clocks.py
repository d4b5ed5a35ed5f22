"""The offset between the wall clock and the clock of a run.

Traces and captures read `time.perf_counter`. All processes of a machine share it, and
it never steps. The wall clock steps when a laptop wakes.
"""

import math
import time
from collections.abc import Callable

READINGS = 3
"""A process is seldom preempted in one reading, and hardly ever in each of three."""

MIN_STEP_S = 0.02
"""A smaller change of the offset is taken for the noise of its reading."""


def wall_offset_s(clock: Callable[[], float]) -> float:
    """Return ``time.time() - clock()``, even on a busy machine.

    A stall between the two calls would shift a process's clock for its whole run. It
    can only make the difference smaller, so the largest reading is the best.
    """
    return max(time.time() - clock() for _ in range(READINGS))


class Epoch:
    """The Unix time at which a fine clock read zero; it follows the wall clock's steps.

    Protocols order writes by this time plus the clock's, so it must not jitter.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._epoch_s = -math.inf

    def read_s(self) -> float:
        """Return the epoch, which changes only after a step."""
        offset_s = wall_offset_s(self._clock)
        if abs(offset_s - self._epoch_s) > MIN_STEP_S:
            self._epoch_s = offset_s
        return self._epoch_s
