"""The threads that drive a session, so that no server or kernel loop has to wait.

Rerunning a cell leaves its earlier view open, so an idle view has no thread of its own.
"""

import atexit
import logging
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.view.sessions.commands import QUERY_COMMANDS
from p2pkit.view.sessions.controller import TICK_S
from p2pkit.view.sessions.messages import encode_reply

if TYPE_CHECKING:
    from p2pkit.view.sessions.session import Session

POLL_S = 0.1
"""Maximum wait for frames, so that closing is noticed."""

MAX_QUEUED_COMMANDS = 64
"""Maximum commands that wait for a thread; further ones are refused."""

TIMEOUT_S = 5.0
"""Maximum seconds to wait for a thread."""

QUEUE_FULL_TEXT = "too many commands are waiting: try again in a moment"

Reply = Callable[[str], object]


_pumped_together: dict[int, list[SessionThreads]] = {}  # by the id of their cluster
_pumps_lock = threading.Lock()


def _pump_all(key: int) -> None:
    """Pump the sessions of one cluster until the last has ended."""
    group = _pumped_together[key]
    while True:
        with _pumps_lock:
            group[:] = [threads for threads in group if not threads.done.is_set()]
            if not group:
                del _pumped_together[key]
                return
            *older, newest = group
        newest.pump(POLL_S)  # the others get their frames at the same time
        for threads in older:
            threads.pump(0.0)


class SessionThreads:
    """Calls a session's `pump` and `tick`, and holds its `workers`."""

    def __init__(self, session: Session) -> None:
        self.workers = Workers(session.reply_to)
        self.done = threading.Event()
        self._session = session
        self._stop = threading.Event()
        self._is_detached = False
        self._pumped = threading.Condition()
        self._pump_count = 0
        self._pump_thread: threading.Thread | None = None
        self._group: list[SessionThreads] = []
        self._ticks = _JobQueue("virtual time", 1)

    def start(self) -> None:
        """Have the session pumped, by the thread that its cluster's views share."""
        key = id(self._session.cluster)
        with _pumps_lock:
            if group := _pumped_together.setdefault(key, []):
                self._pump_thread = group[0]._pump_thread
            else:
                self._pump_thread = _start("view", partial(_pump_all, key))
            group.append(self)
            self._group = group

    def stop(self) -> None:
        """Signal the threads to end the session, without waiting for them."""
        self._stop.set()

    def detach(self) -> None:
        """Stop working for the session without ending it, and wait until that is so."""
        self._is_detached = True
        self.finish_commands()
        self.join()

    def resume_ticks(self) -> None:
        """Call `tick` for as long as the clock is running."""
        self._ticks.submit(self._tick)

    def finish_commands(self) -> None:
        """Stop, and wait for the commands that are running."""
        self.stop()
        self.workers.close()

    def join(self) -> None:
        """Wait until no thread works for the session."""
        self._ticks.close()
        if self._pump_thread is not threading.current_thread():
            self.done.wait(TIMEOUT_S)
        if all(threads.done.is_set() for threads in list(self._group)):
            _join(self._pump_thread)

    def wait_for_pump(self) -> None:
        """Wait until a call of `pump` has begun and ended, or the session has ended."""
        with self._pumped:
            wanted = self._pump_count + 2  # the current one may have begun earlier
            self._pumped.wait_for(
                lambda: self._pump_count >= wanted or self._session.has_ended, TIMEOUT_S
            )

    def pump(self, wait_s: float) -> None:
        """Pump the session once, and end it if it was stopped or has failed."""
        with self._stopping_on_error():
            if not self._stop.is_set():
                self._session.pump(wait_s)
        if self._stop.is_set() or self._session.has_ended:
            with self._stopping_on_error():
                if not self._is_detached:
                    self._session.end()
            self.finish_commands()
            self.done.set()
        self._count_pump()

    @contextmanager
    def _stopping_on_error(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the cluster's other views go on
            logging.getLogger("p2pkit").exception("the live view has stopped")
            self._session.note_failure(error)
            self.stop()

    def _count_pump(self) -> None:
        with self._pumped:
            self._pump_count += 1
            self._pumped.notify_all()

    def _tick(self) -> None:
        while self._session.is_clock_running and not self._stop.wait(TICK_S):
            with suppress(BaseException):  # the clock has stopped, and shows why
                self._session.tick()


class Workers:
    """Two queues that answer commands with `reply_to`, each in order of arrival.

    One runs the `QUERY_COMMANDS`, and the other all the rest.
    """

    def __init__(self, reply_to: Callable[[Mapping[str, Any]], str]) -> None:
        self._reply_to = reply_to
        self._queues = [_JobQueue("view", MAX_QUEUED_COMMANDS) for _ in range(2)]

    def close(self) -> None:
        """Wait for running commands to finish, and discard the queued ones."""
        for jobs in self._queues:
            jobs.close()

    def submit(self, message: Mapping[str, Any], reply: Reply) -> None:
        """Queue a command; `reply` is called with the answer, from another thread."""
        jobs = self._queues[str(message.get("name")) in QUERY_COMMANDS]
        if not jobs.submit(lambda: reply(self._reply_to(message))):
            reply(encode_reply(message, {"ok": False, "error": QUEUE_FULL_TEXT}))


class _JobQueue:
    """Runs jobs in order, in a thread that exists only while there are any."""

    def __init__(self, name: str, limit: int) -> None:
        self._name = name
        self._limit = limit
        self._jobs: deque[Callable[[], object]] = deque()
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None
        self._is_closed = False

    def submit(self, job: Callable[[], object]) -> bool:
        """Queue a job; return False if too many are waiting."""
        with self._lock:
            if len(self._jobs) >= self._limit:
                return False
            self._jobs.append(job)
            if self._thread is None and not self._is_closed:
                self._thread = _start(self._name, self._work)
            return True

    def close(self) -> None:
        """Wait for the running job, and run no more."""
        with self._lock:
            self._is_closed = True
        _join(self._thread)

    def _work(self) -> None:
        while True:
            with self._lock:
                if self._is_closed or not self._jobs:
                    self._thread = None
                    return
                job = self._jobs.popleft()
            job()


class _ViewThread(threading.Thread):
    """A daemon thread that `_end_threads` waits for."""


@atexit.register
def _end_threads() -> None:
    """End all sessions at exit, and wait for their threads.

    Python ends a daemon thread wherever it is, and inside numpy's C++ code, as during
    a layout, that aborts the process.
    """
    for group in list(_pumped_together.values()):
        for threads in list(group):
            threads.stop()
    for thread in threading.enumerate():
        if isinstance(thread, _ViewThread) and thread.is_alive():
            _join(thread)


def _start(name: str, target: Callable[[], None]) -> threading.Thread:
    thread = _ViewThread(target=target, name=name, daemon=True)
    thread.start()
    return thread


def _join(thread: threading.Thread | None) -> None:
    if thread is not None and thread is not threading.current_thread():
        thread.join(TIMEOUT_S)
