"""`run_in_executor` without threads: a function runs in one piece, on a free worker.

If it sleeps, its worker stays busy and its result comes later.

An executor does not run its initializer, and its shutdown does not wait for calls.
"""

import asyncio
import sys
from collections import deque
from contextvars import Context
from functools import partial
from typing import TYPE_CHECKING, Any

from p2pkit.aio.escapes import calling_line, refuse

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop

MAX_SLEEPS = 10_000
"""Maximum calls of `time.sleep` by one function in an executor."""

DEFAULT_WORKERS = 32
"""Workers of asyncio's default executor on a machine with many processors."""


class Executors:
    """The queues of a node's executors; None stands for the default one."""

    def __init__(self, loop: NodeLoop) -> None:
        self._loop = loop
        self._pools: dict[Any, tuple[deque[Any], set[Any]]] = {}  # queued, running
        self._sleeps: int | None = None  # of the function that is running
        self.slept_s = 0.0

    def submit(self, executor: Any, func: Any, args: tuple[Any, ...]) -> Any:
        """Queue a call, and return the future of its result."""
        inner = getattr(func, "args", None) or (func,)  # `to_thread` passes a partial
        inputs = (sys.stdin, getattr(sys.stdin, "buffer", sys.stdin))
        if any(getattr(inner[0], "__self__", self) is stream for stream in inputs):
            refuse("reading stdin", "pass the input to a method of the adapter")
        if getattr(executor, "_shutdown", False):
            reason = "cannot schedule new futures after shutdown"
            raise RuntimeError(reason)
        future = self._loop.create_future()
        future._aio_owner = asyncio.current_task(self._loop)
        queued, _ = self._pools.setdefault(executor, (deque(), set()))
        queued.append((future, partial(func, *args), calling_line()))
        self._loop.call_soon(self._start_next, executor)
        return future

    def _start_next(self, executor: Any) -> None:
        queued, busy = self._pools.get(executor, (deque(), set()))
        workers = getattr(executor, "_max_workers", DEFAULT_WORKERS)
        while queued and len(busy) < workers:
            future, call, line = queued.popleft()
            if not future.done():
                busy.add(future)
                self._execute(executor, future, call, line)
        if not busy:
            self._pools.pop(executor, None)

    def _execute(self, executor: Any, future: Any, call: Any, line: str) -> None:
        def finish(setter: Any, value: Any) -> None:
            self._pools[executor][1].remove(future)
            if not future.done():
                setter(value)
                loop.expect_retrieval(future)
            self._start_next(executor)

        loop = self._loop
        self._sleeps = 0
        before = loop.scheduled_at
        loop.scheduled_at = line
        asyncio._set_running_loop(None)  # a thread has no loop, and its own context
        try:
            outcome = future.set_result, Context().run(call)
        except Exception as error:  # noqa: BLE001  # belongs to the caller
            outcome = future.set_exception, error
        finally:
            asyncio._set_running_loop(loop)
            slept_s, self.slept_s = self.slept_s, 0.0
            self._sleeps = None
            loop.scheduled_at = before
        loop.call_later(slept_s, finish, *outcome)

    def sleep(self, seconds: float) -> None:
        """Simulate `time.sleep`, which only a function in an executor may call."""
        if self._sleeps is None:
            refuse("time.sleep", "it blocks the event loop; use await asyncio.sleep")
        if self._sleeps >= MAX_SLEEPS:
            refuse("a polling thread", "no task runs until it returns; use a task")
        if not seconds >= 0:
            reason = "sleep length must be non-negative"
            raise ValueError(reason)
        self._sleeps += 1
        self.slept_s += seconds + 1e-6  # never too short by rounding, as `LATE_S`
