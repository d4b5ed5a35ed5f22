"""The offset between the wall clock and the clock of a run.

Traces and captures read `time.perf_counter`. All processes of a machine share it, and
it never steps. The wall clock steps when a laptop wakes, and on Windows before Python
3.13 both it and `time.monotonic` advance only every 15.6 ms.
"""

import time
from collections.abc import Callable

READINGS = 3
"""A process is seldom preempted in one reading, and hardly ever in each of three."""


def wall_offset_s(clock: Callable[[], float]) -> float:
    """Return ``time.time() - clock()``, even on a busy machine.

    A stall between the two calls would shift a process's clock for its whole run. It
    can only make the difference smaller, so the largest reading is the best.
    """
    return max(time.time() - clock() for _ in range(READINGS))
