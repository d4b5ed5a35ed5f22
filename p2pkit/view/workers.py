"""Threads that run a view's commands, so that no server or kernel loop has to wait."""

import queue
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from p2pkit.view.messages import encode_json, error_message

QUERY_COMMANDS = frozenset({"details", "traffic", "message", "hop"})
"""Read-only commands, run in a separate thread; all others run in order of arrival."""

MAX_QUEUED_COMMANDS = 64
"""Maximum commands that wait for a thread; further ones are refused."""

JOIN_TIMEOUT_S = 5.0
"""Maximum seconds to wait for a thread to end."""

QUEUE_FULL_TEXT = "too many commands are waiting: try again in a moment"

Reply = Callable[[str], object]


class Workers:
    """Worker threads that run commands with ``do(name, arguments)`` and reply."""

    def __init__(self, do: Callable[[str, Any], dict[str, Any]]) -> None:
        self._do = do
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
            if thread.is_alive() and thread is not threading.current_thread():
                thread.join(JOIN_TIMEOUT_S)

    def submit(self, message: Mapping[str, Any], reply: Reply) -> None:
        """Queue a command; `reply` is called with the answer, from another thread."""
        jobs = self._queues[str(message.get("name")) in QUERY_COMMANDS]
        try:
            jobs.put_nowait((message, reply))
        except queue.Full:
            reply(_reply(message, {"ok": False, "error": QUEUE_FULL_TEXT}))

    def _work(self, jobs: queue.Queue[Any]) -> None:
        while not self._is_closed and (job := jobs.get()) is not None:
            message, reply = job
            try:
                done = self._do(str(message.get("name")), message.get("args"))
                answer = {"ok": True, **done}
            except Exception as error:  # noqa: BLE001  # shown in the view that asked
                answer = {"ok": False, "error": error_message(error)}
            reply(_reply(message, answer))


def _reply(message: Mapping[str, Any], answer: dict[str, Any]) -> str:
    to = message.get("from")
    call = message.get("call")
    return encode_json({"type": "reply", "to": to, "call": call, **answer})
