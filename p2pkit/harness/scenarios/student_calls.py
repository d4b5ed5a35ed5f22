"""Calls into a student's code: interrupt an endless one, and convert what one raises.

Looping code cannot monitor itself. So each call into the code under test gets a
number, and after each second of processor time a watchdog checks whether the same
call is still running. Time spent waiting for a core does not count.
"""

import ctypes
import threading
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic, process_time  # bound before the sandbox patches them

from p2pkit.harness.scenarios.student_errors import (
    NeverEnds,
    NotWritten,
    StudentError,
    cut,
    named,
    own_lines,
)


class Endless(BaseException):
    """Raised in a call that times out; ``except Exception`` does not catch it."""


MAX_STUCK_CHECKS = 2
"""Number of further watchdog checks after which a call counts as an infinite loop: it
has then had two to three seconds. A correct call takes milliseconds."""


class Turns:
    """The state of calls into code under test, as a watchdog sees it.

    `ended` is empty until a call fails to return; then it has the reason and the lines
    being run, and no more calls are made. `patience` is the timeout, see
    `MAX_STUCK_CHECKS`. `thread` is the thread of the last call. `is_watched` is true if
    a watchdog is already active, as where no thread can be started.
    """

    def __init__(self) -> None:
        self.ended: tuple[str, ...] = ()
        self.patience = MAX_STUCK_CHECKS
        self.thread = 0
        self.is_watched = False
        self._begun = self._current = self._seen = self._checks = 0

    def __enter__(self) -> None:
        if self.ended:
            raise NeverEnds(*self.ended)
        self.thread = threading.get_ident()
        self._begun += 1
        self._current = self._begun

    def __exit__(self, *_error: object) -> None:
        self._current = 0

    @property
    def is_in_call(self) -> bool:
        """Whether the current thread is running code under test."""
        return self._current != 0 and self.thread == threading.get_ident()

    def is_stuck(self) -> bool:
        """Record one watchdog check; return whether the current call has timed out."""
        same = self._current != 0 and self._current == self._seen
        self._checks = self._checks + 1 if same else 0
        self._seen = self._current
        return self._checks >= self.patience


CALL_MONITOR = Turns()

WATCHDOG_INTERVAL_S = 1.0
"""Processor time between two checks of a watchdog."""

MAX_WATCHDOG_WAIT_S = 30.0
"""Real time after which a check is due anyway, for a loop that mostly sleeps."""

WATCHDOG_POLL_S = 0.05
"""Real time between two readings of the processor time by a watchdog thread."""


@contextmanager
def watched(patience: int = MAX_STUCK_CHECKS) -> Iterator[None]:
    """Run a watchdog thread that interrupts calls that do not return.

    `Endless` can escape from here if a call returns just as it is interrupted.
    """
    if CALL_MONITOR.is_watched:
        yield
        return
    CALL_MONITOR.patience = patience
    is_over = threading.Event()

    def poll() -> None:
        cpu_s = process_time()
        real_s = monotonic()
        while not is_over.wait(WATCHDOG_POLL_S):
            has_computed = process_time() - cpu_s >= WATCHDOG_INTERVAL_S
            if not has_computed and monotonic() - real_s < MAX_WATCHDOG_WAIT_S:
                continue
            cpu_s = process_time()
            real_s = monotonic()
            if CALL_MONITOR.is_stuck():
                thread = ctypes.c_ulong(CALL_MONITOR.thread)
                error = ctypes.py_object(Endless)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, error)

    watcher = threading.Thread(target=poll, name="looks for loops", daemon=True)
    watcher.start()
    CALL_MONITOR.is_watched = True
    try:
        yield
    finally:
        CALL_MONITOR.is_watched = False
        is_over.set()
        watcher.join()
        CALL_MONITOR.ended = ()  # the code may be fixed before the next call


MODULE_HINTS = {
    "random": "chance comes from self.ctx.rng",
    "time": "self.ctx.now() is the time, and self.ctx.after waits",
}
"""Hints on what to use instead of modules that a protocol class cannot import."""


def student_error(error: BaseException, where: str) -> StudentError:
    """Return the error to show to the author of code that raised `error`.

    `where` names what was called, such as ``Push.receive``.
    """
    if isinstance(error, StudentError):
        error.own_lines = error.own_lines or own_lines(error)
        return error
    lines = own_lines(error)
    if isinstance(error, Endless):
        message = f"{where} does not come to an end: does a loop never stop?"
        CALL_MONITOR.ended = message, lines
        return NeverEnds(*CALL_MONITOR.ended)
    if isinstance(error, NotImplementedError):
        message = f"{_stub_of(error, where)} is not written yet"
        detail = cut(str(error))
        return NotWritten(f"{message}: {detail}" if detail else message, lines)
    instead = (
        MODULE_HINTS.get(error.name or "") if isinstance(error, NameError) else None
    )
    more = f"; {instead}" if instead and "." in where else ""
    owner, _, method = where.partition(".")
    is_own_method = method.isidentifier() and f"in {method}," in lines
    if owner.isidentifier() and not is_own_method:
        where = owner  # a timer or a reply has led to the method that `lines` name
    kinds = [kind for kind in type(error).__mro__ if kind.__module__ == "builtins"]
    raised = tuple(kind.__name__ for kind in kinds)
    return StudentError(f"{where} raised {named(error)}{more}", lines, raised=raised)


def _stub_of(error: NotImplementedError, where: str) -> str:
    """Return the name of the function that raised, as the student knows it."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if not frames:
        return where
    code = frames[-1].f_code
    if not frames[-1].f_globals.get("__name__", "").startswith("p2pkit."):
        return code.co_qualname.rpartition("<locals>.")[2]
    # A base class declares the method, and the student's class lacks it.
    kind, dot, _ = where.partition(".")
    return f"{kind}.{code.co_name}" if dot else where
