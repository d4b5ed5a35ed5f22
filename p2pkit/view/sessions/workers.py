"""The threads that drive a session, so that no server or kernel loop has to wait."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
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


class SessionThreads:
    """A thread for a session's `pump`, one for its `tick`, and its `workers`."""

    def __init__(self, session: Session) -> None:
        self.workers = Workers(session.reply_to)
        self._session = session
        self._stop = threading.Event()
        self._resume = threading.Event()
        self._pumped = threading.Condition()
        self._pump_count = 0
        self._threads = [
            threading.Thread(target=self._pump, name="view", daemon=True),
            threading.Thread(target=self._tick, name="virtual time", daemon=True),
        ]

    def start(self) -> None:
        """Start the threads."""
        self.workers.start()
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        """Signal the threads to end the session, without waiting for them."""
        self._stop.set()
        self._resume.set()

    def resume_ticks(self) -> None:
        """Wake the thread for `tick`, which sleeps while no clock is running."""
        self._resume.set()

    def finish_commands(self) -> None:
        """Stop, and wait for the commands that are running."""
        self.stop()
        self.workers.close()

    def join(self) -> None:
        """Wait for the threads to end."""
        for thread in self._threads:
            _join(thread)

    def wait_for_pump(self) -> None:
        """Wait until a call of `pump` has begun and ended, or the session has ended."""
        with self._pumped:
            wanted = self._pump_count + 2  # the current one may have begun earlier
            self._pumped.wait_for(
                lambda: self._pump_count >= wanted or self._session.has_ended, TIMEOUT_S
            )

    def _pump(self) -> None:
        try:
            while not (self._stop.is_set() or self._session.has_ended):
                self._session.pump(POLL_S)
                self._count_pump()
        finally:
            self._session.end()
            self._count_pump()
            self.finish_commands()

    def _count_pump(self) -> None:
        with self._pumped:
            self._pump_count += 1
            self._pumped.notify_all()

    def _tick(self) -> None:
        while not self._stop.wait(TICK_S):
            with suppress(BaseException):  # the clock has stopped, and shows why
                self._session.tick()
            if not self._session.is_clock_running:
                self._resume.wait()
                self._resume.clear()


class Workers:
    """Two threads that answer commands with `reply_to`, each in order of arrival.

    One runs the `QUERY_COMMANDS`, and the other all the rest.
    """

    def __init__(self, reply_to: Callable[[Mapping[str, Any]], str]) -> None:
        self._reply_to = reply_to
        self._is_closed = False
        self._queues = [queue.Queue[Any](MAX_QUEUED_COMMANDS) for _ in range(2)]
        self._threads = [
            threading.Thread(target=self._work, args=[one], name="view", daemon=True)
            for one in self._queues
        ]

    def start(self) -> None:
        """Start the threads."""
        for thread in self._threads:
            thread.start()

    def close(self) -> None:
        """Wait for running commands to finish, and discard the queued ones."""
        self._is_closed = True
        for jobs, thread in zip(self._queues, self._threads, strict=True):
            with suppress(queue.Full):  # its thread then sees `_is_closed`
                jobs.put_nowait(None)
            _join(thread)

    def submit(self, message: Mapping[str, Any], reply: Reply) -> None:
        """Queue a command; `reply` is called with the answer, from another thread."""
        jobs = self._queues[str(message.get("name")) in QUERY_COMMANDS]
        try:
            jobs.put_nowait((message, reply))
        except queue.Full:
            reply(encode_reply(message, {"ok": False, "error": QUEUE_FULL_TEXT}))

    def _work(self, jobs: queue.Queue[Any]) -> None:
        while not self._is_closed and (job := jobs.get()) is not None:
            message, reply = job
            reply(self._reply_to(message))


def _join(thread: threading.Thread) -> None:
    if thread.is_alive() and thread is not threading.current_thread():
        thread.join(TIMEOUT_S)
