"""A node's timers, and the orders in which they can fire.

A message may arrive at any time, so two timers that different handlers have set can
often fire in either order. A *zone* records which orders remain possible: for each two
timers, an upper bound on the difference of their due times.

Source: D. Dill, "Timing Assumptions and Verification of Finite-State Concurrent
Systems", 1989 (difference bound matrices).
"""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from p2pkit.core import Requests


@dataclass(frozen=True, slots=True)
class Deadline:
    """The callback for the requests that one step has sent with the same timeout."""

    requests: Requests
    tids: tuple[bytes, ...]
    due_s: float

    def __call__(self) -> None:
        """Retransmit the unanswered ones, or let them time out."""
        self.requests._run_due(self.tids, self.due_s)

    def unanswered(self) -> tuple[bytes, ...]:
        """Return the transaction ids of the requests that still wait."""
        return tuple(tid for tid in self.tids if tid in self.requests._pending)


@dataclass(eq=False)
class ModelTimer:
    """A scheduled callback that fires when the search chooses."""

    call: Callable[[], object] | None
    due_s: float
    delay_s: float
    serial: int  # tells it from its node's other timers; in no fingerprint
    is_expedited: bool = False

    def _expedite(self) -> None:
        self.is_expedited = True

    def cancel(self) -> None:
        """Cancel the callback; does nothing if it has run or was canceled."""
        self.call = None

    @property
    def name(self) -> str:
        """The name of its callback."""
        call = getattr(self.call, "func", self.call)  # of a partial
        name = getattr(call, "__qualname__", type(call).__name__)
        return _OWN_CALLBACKS.get(name, name.rpartition(".")[2])

    def keeps_order_with(self, newer: ModelTimer) -> bool:
        """Return whether it fires before a newer timer that is due at the same time.

        Rounding decides between sums of different delays. And a driver's one timer for
        all requests is set again and again, so it has no fixed place among the others.
        """
        is_alike = isinstance(self.call, Deadline) == isinstance(newer.call, Deadline)
        return is_alike and self.delay_s == newer.delay_s


_OWN_CALLBACKS = {
    "Deadline": "request timeout",
    "Requests._on_due": "request timeout",
    "Operation.finish": "sleep",
    "Timeout._expire": "timeout",
    "Tasks._end_hold": "canceled tasks continue",
    "Tasks._report_unread": "an error is still unread",
}


class Timers:
    """The clock of one node, and its pending timers in the order they were set."""

    def __init__(self, now_s: float = 0.0, serial: int = 0) -> None:
        self.now_s = now_s
        self.serial = serial  # of the latest timer
        self.pending: list[ModelTimer] = []
        # `_zone[a][b]` is the most that time a exceeds time b, in nanoseconds. Time 0
        # is the present, and time i + 1 is when timer i is due.
        self._zone = [[0]]

    def add(self, delay_s: float, call: Callable[[], object]) -> ModelTimer:
        """Set a timer."""
        delay_s = max(0.0, float(delay_s))
        self.serial += 1
        timer = ModelTimer(call, self.now_s + delay_s, delay_s, self.serial)
        if delay_s < inf:
            self.pending.append(timer)
            delay_ns = _nanoseconds(delay_s)
            for row in self._zone:
                row.append(row[0] - delay_ns)
            self._zone.append([bound + delay_ns for bound in self._zone[0]])
        return timer

    def take_expedited(self) -> Callable[[], object] | None:
        """Return a callback that belongs to the current step, if there is one."""
        for timer in self.pending:
            if timer.is_expedited and (call := timer.call):
                timer.cancel()
                return call
        return None

    def can_be_next(self, index: int) -> bool:
        """Return whether a timer can fire before all the others."""
        slack = self._slack(index)
        timer = self.pending[index]
        tied = (self.pending[earlier] for earlier in range(index) if not slack[earlier])
        return min(slack) >= 0 and not any(
            other.keeps_order_with(timer) for other in tied
        )

    def companions(self, index: int) -> tuple[int, ...]:
        """Return the newer deadlines that may expire at one moment with this timer."""
        first = self.pending[index].call
        if not isinstance(first, Deadline):
            return ()
        return tuple(
            later
            for later, timer in enumerate(self.pending)
            if later > index
            and isinstance(timer.call, Deadline)
            and timer.call.due_s == first.due_s
            and min(self._slack(later)) >= 0
        )

    def _slack(self, index: int) -> list[int]:
        """Return the most by which each timer can be due later than this one."""
        return [row[index + 1] for row in self._zone[1:]]

    def take(self, index: int) -> Callable[[], object]:
        """Advance the clock to a timer, and return its callback."""
        timer = self.pending[index]
        zone = self._zone
        fired = index + 1
        earliest = [min(column) for column in zip(*zone[1:], strict=True)]
        for row in zone:  # it is due no later than any other
            via = row[fired]
            row[:] = [min(old, via + x) for old, x in zip(row, earliest, strict=True)]
            row[0] = row[fired]
        zone[0] = list(zone[fired])
        self.now_s = max(self.now_s, timer.due_s)
        call, timer.call = timer.call, None
        assert call is not None
        return call

    def set_clock(self, now_s: float) -> None:
        """Advance the clock to a known time, which fixes the order of the timers."""
        self.now_s = max(self.now_s, now_s)
        left_s = (max(0.0, timer.due_s - self.now_s) for timer in self.pending)
        times = [0, *map(_nanoseconds, left_s)]
        self._zone = [[a - b for b in times] for a in times]

    def end_step(self) -> None:
        """Drop the timers that have ended, and let time pass until any one is due."""
        kept = [number for number, timer in enumerate(self.pending, 1) if timer.call]
        if len(kept) < len(self.pending):
            self.pending = [self.pending[number - 1] for number in kept]
            kept.insert(0, 0)
            self._zone = [[self._zone[a][b] for b in kept] for a in kept]
        if self.pending:
            self._zone[0] = [
                min(column) for column in zip(*self._zone[1:], strict=True)
            ]
            self._zone[0][0] = 0


def _nanoseconds(seconds: float) -> int:
    return round(seconds * 1e9)
