"""The timers that p2pkit itself sets for a protocol, as a search needs them.

`Requests` serves all its deadlines with one timer, and compares them with the clock.
In a search that clock stands still between two timers, so requests from different steps
would always expire together. Here each step's requests get a timer of their own.
"""

from p2pkit.core import Requests
from p2pkit.core.tasks import Tasks
from p2pkit.harness.exhaustive.timers import Deadline, ModelTimer, Timers


def separate_deadlines(timers: Timers) -> None:
    """Replace the shared timers that a step has set, and cancel the idle ones."""
    for timer in list(timers.pending):
        owner = getattr(timer.call, "__self__", None)
        if isinstance(owner, Requests) and timer.call == owner._on_due:
            for due_s, tids in owner._take_due().items():
                delay_s = round(due_s - timers.now_s, 9)
                timers.add(delay_s, Deadline(owner, tuple(tids), due_s))
        elif _is_idle(timer):
            timer.cancel()


def _is_idle(timer: ModelTimer) -> bool:
    """Return whether a timer has outlived its purpose, and would only waste a step."""
    call = timer.call
    if isinstance(call, Deadline):
        return not call.unanswered()
    method = getattr(call, "func", None)  # of a partial
    if getattr(method, "__func__", None) is Tasks._report_unread:
        (failed,) = call.args  # type: ignore[union-attr]
        return failed not in failed.tasks.unread
    return False


def keep_shared_timers(timers: Timers) -> None:
    """Only cancel the shared timers that have outlived their last request."""
    for timer in timers.pending:
        owner = getattr(timer.call, "__self__", None)
        if type(owner) is Requests and not len(owner):
            owner.stop()
