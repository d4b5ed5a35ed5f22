"""Decides which calls of a measured block may have caused more, and says why."""

from collections import defaultdict
from collections.abc import Iterable, Iterator

from p2pkit.calls.call_log import CallLog
from p2pkit.calls.measured_calls import Ending, MeasuredCall, held_back
from p2pkit.calls.summary_text import STORM, gap_notes, paused_text, uncounted_advice
from p2pkit.calls.uncounted import uncounted

_MAINTENANCE_S = 240.0
"""A timer this far ahead gets no note: it is taken for an expiry or a republication."""


class Caveats:
    """What speaks against the count of some calls.

    `lower_bounds` has the numbers of the calls that may have caused more.
    `unmeasured` calls began in the block, but were not followed.
    """

    def __init__(
        self,
        ending: Ending,
        calls: list[MeasuredCall],
        timeout_s: float,
        unmeasured: int,
    ) -> None:
        self.notes: list[str] = []
        self.lower_bounds = set[int]()
        call_logs = ending.call_logs
        gaps = _calls_by_gap(call_logs)
        if ending.is_timed_out:
            gaps["late"] |= {n for n, x in enumerate(call_logs) if not x.is_complete}
        titles, others = uncounted(ending.log, call_logs)
        if late := gaps.pop("late", None):
            self.add(
                f"Incomplete: it had not ended after timeout_s={timeout_s:g}.", late
            )
        self.lower_bounds.update(*gaps.values())
        # The note on timers says more than that on rounds.
        self.notes += gap_notes(gaps.keys() - {"rounds"} if titles else gaps.keys())
        if storms := [n for n, call in enumerate(calls) if call.summary.is_storm]:
            self.add(STORM, storms)
        silent = [n for n, call_log in enumerate(call_logs) if not call_log.parents]
        waiting = [n for n in silent if call_logs[n].may_send_later]
        if titles:
            has_events = any(call_log.broadcasts.kinds for call_log in call_logs)
            self.add(uncounted_advice(titles, others, has_events=has_events), silent)
        elif len(silent) == len(calls) and waiting and not self.lower_bounds:
            note = "Nothing was sent for these calls, unless maintenance does it."
            self.add(note, waiting)
        self._has_unmeasured = bool(unmeasured)
        if unmeasured:
            self.notes.append(
                f"Incomplete: calls from callbacks are not counted ({unmeasured:,}); "
                "make them in the block itself."
            )

    @property
    def is_lower_bound(self) -> bool:
        """Whether the block may have caused more."""
        return bool(self.lower_bounds) or self._has_unmeasured

    def add(self, note: str, calls: Iterable[int]) -> None:
        """Note why the calls with these numbers may have caused more."""
        self.notes.append(note)
        self.lower_bounds.update(calls)


def _calls_by_gap(call_logs: list[CallLog]) -> defaultdict[str, set[int]]:
    """Return the calls that have each gap; one call may have what another lacks."""
    known = {message for call_log in call_logs for message in call_log.parents}
    calls = defaultdict[str, set[int]](set)
    for number, call_log in enumerate(call_logs):
        for gap in call_log.gaps:
            if gap not in call_log.left_out or not known.issuperset(
                call_log.left_out[gap]
            ):
                calls[gap].add(number)
    return calls


def not_awaited(call_logs: list[CallLog], now_s: float) -> Iterator[str]:
    """Yield what the calls have left for later."""
    held = {
        wait.node: 0
        for call_log in call_logs
        for wait in call_log.waits
        if wait.node in call_log.paused
    }
    for call_log in call_logs:
        for node, count in call_log.held.items():
            held[node] += count
    if held:
        yield f"{paused_text(held)}; what follows a resume is not counted."
    yield from held_back(call_logs)
    in_time = (call_log for call_log in call_logs if "late" not in call_log.gaps)
    timers = filter(None, (call_log.deferred for call_log in in_time))
    timer = min(timers, key=lambda due: due.at_s, default=None)
    if timer and (left_s := timer.at_s - now_s) < _MAINTENANCE_S:
        yield (
            f"Not awaited: a timer at {timer.node} that is due in {left_s:.0f} s; "
            "raise timeout_s to count what it sends."
        )
