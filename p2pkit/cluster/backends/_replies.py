"""The future of a command that was sent to a host process."""

import logging
from collections.abc import Callable
from concurrent.futures import Future
from threading import Lock, get_ident
from typing import Any


class Reply(Future[Any]):
    """A future that gives other threads its outcome only once its callbacks have run.

    So a caller cannot begin its next call before the history has this one's result.
    It is cheaper than a real future, and only for the kit's own use: it cannot be
    canceled or passed to ``concurrent.futures.wait``. Users get a `CallFuture`.
    """

    def __init__(self) -> None:
        self._value: Any = None
        self._error: BaseException | None = None
        self._callbacks: list[Callable[[Future[Any]], object]] = []
        self._ending_thread: int | None = None
        self._is_settled = False  # it is done, and its callbacks have run
        self._lock = Lock()  # guards `_callbacks` and `_is_settled`
        self._gate = Lock()  # held until `_is_settled`
        self._gate.acquire()

    def __repr__(self) -> str:
        return f"<Future, {'finished' if self.done() else 'pending'}>"

    def done(self) -> bool:
        return self._ending_thread is not None

    def result(self, timeout: float | None = None) -> Any:
        if (error := self.exception(timeout)) is not None:
            raise error
        return self._value

    def exception(self, timeout: float | None = None) -> BaseException | None:
        if not self._is_settled and self._ending_thread != get_ident():
            if self._gate.acquire(timeout=-1 if timeout is None else max(timeout, 0)):
                self._gate.release()  # for the next thread that waits
            if not self._is_settled:
                raise TimeoutError
        return self._error

    def add_done_callback(self, fn: Callable[[Future[Any]], object]) -> None:
        with self._lock:
            if not self._is_settled:
                self._callbacks.append(fn)
                return
        fn(self)

    def set_result(self, result: Any) -> None:
        self._value = result
        self._end()

    def set_exception(self, exception: BaseException | None) -> None:
        self._error = exception
        self._end()

    def _end(self) -> None:
        self._ending_thread = get_ident()
        while not self._is_settled:
            while self._callbacks:
                contain(self._callbacks.pop(0), self)
            with self._lock:
                self._is_settled = not self._callbacks
        self._gate.release()


def contain(call: Callable[..., object], *args: Any) -> None:
    """Make a call in the control thread, and log its error in place of ending that."""
    try:
        call(*args)
    except BaseException:  # a future passes on a callback's `SystemExit`
        reason = "an error in the control thread is ignored, and the cluster goes on"
        logging.getLogger("p2pkit").exception(reason)
