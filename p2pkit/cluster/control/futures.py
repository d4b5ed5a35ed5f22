"""The futures that `Cluster.begin` returns, which are those of ``concurrent.futures``.

The kit keeps its own callbacks on another future, so nothing that a user does with this
one reaches them. In virtual time, waiting for one lets time pass.
"""

import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any

from p2pkit.cluster.backends.carrier import HostRunner, require_outside_callback
from p2pkit.cluster.control.explanations import ErrorExplainer
from p2pkit.core import ControlLost, RequestTimeout


class CallFutures:
    """The pending futures of one run."""

    def __init__(
        self,
        carrier: HostRunner,
        explainer: ErrorExplainer,
        show_output: Callable[[bool], None],
    ) -> None:
        self.carrier = carrier
        self.explainer = explainer
        self.show_output = show_output
        self._has_new_failure = False  # since a read last fetched the hosts' output
        self._pending: dict[CallFuture, bool] = {}
        self._wakeups: list[Future[None]] = []  # of the threads that let time pass

    def follow(
        self, reply: Future[Any], limit_s: float, run_due: Callable[[], None]
    ) -> Future[Any]:
        """Return a future that ends as `reply` does.

        `limit_s` bounds a wait without a timeout in virtual time. `run_due` runs the
        events that are due now, and records that in the journal.
        """
        future = CallFuture(self, limit_s, run_due)
        self._pending[future] = True
        reply.add_done_callback(partial(self._on_reply, future))
        return future

    def claim_fetch(self, error: BaseException | None) -> bool:
        """Return whether the reader of a future with this error must fetch the output.

        One fetch serves all calls that have failed so far.
        """
        shows_output = threading.current_thread() is threading.main_thread()
        must_fetch = error is not None and self._has_new_failure and shows_output
        if must_fetch:
            self._has_new_failure = False
        return must_fetch

    def close(self) -> None:
        """Fail the futures whose calls can no longer end."""
        for future in list(self._pending):
            reason = "the cluster was closed or rewound before this call ended"
            self._end(future, None, ControlLost(reason))

    def advance_until(self, is_over: Callable[[], bool], limit_s: float) -> None:
        """Let virtual time pass until an ending call makes `is_over` true."""
        deadline_s = self.carrier.now() + limit_s
        is_in_time = True
        while is_in_time:
            wakeup: Future[None] = Future()
            with self.carrier.lock:
                if is_over():
                    break
                self._wakeups.append(wakeup)
            is_in_time = self.carrier.wait([wakeup], deadline_s - self.carrier.now())
        self.carrier.advance(0.0)  # a replay cannot stop within a moment

    def _on_reply(self, future: CallFuture, reply: Future[Any]) -> None:
        error = reply.exception()
        self._end(future, reply.result() if error is None else None, error)

    def _end(
        self, future: CallFuture, result: Any, error: BaseException | None
    ) -> None:
        if not self._pending.pop(future, False):  # `close` and a reply may both come
            return
        while self._wakeups:
            self._wakeups.pop().set_result(None)
        threads = self.carrier.callback_threads
        threads.append(threading.get_ident())
        try:
            if error is None:
                future.set_result(result)
            else:
                self._has_new_failure = True
                future.set_exception(self.explainer.explain(error))
        finally:
            threads.remove(threading.get_ident())


class CallFuture(Future[Any]):
    """The future of a call. It is running from the start, so `cancel` returns False."""

    def __init__(
        self, owner: CallFutures, limit_s: float, run_due: Callable[[], None]
    ) -> None:
        super().__init__()
        self.set_running_or_notify_cancel()
        self._owner = owner
        self._limit_s = limit_s
        self._run_due = run_due
        self._waiters = _Waiters(weakref.ref(self))

    def result(self, timeout: float | None = None) -> Any:
        """Wait for the call, and return its result."""
        try:
            return super().result(self._wait(self.done, timeout))
        finally:
            self._owner.show_output(self._owner.claim_fetch(self._exception))

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Wait for the call, and return its error or None."""
        try:
            return super().exception(self._wait(self.done, timeout))
        finally:
            self._owner.show_output(self._owner.claim_fetch(self._exception))

    def _wait(
        self, is_over: Callable[[], bool], timeout_s: float | None
    ) -> float | None:
        """Wait in virtual time; return the real seconds that are left to wait."""
        carrier = self._owner.carrier
        if is_over() or (timeout_s is not None and not timeout_s > 0):
            return 0
        require_outside_callback(carrier)
        if carrier.epoch_s:
            return timeout_s
        self._run_due()
        limit_s = self._limit_s if timeout_s is None else timeout_s
        self._owner.advance_until(is_over, limit_s)
        if timeout_s is None and not is_over():
            reason = (
                f"a call has not ended after {limit_s:g} s of virtual time: pass a "
                "longer timeout, or check the trace for the peer it is waiting for"
            )
            raise self._owner.explainer.explain(RequestTimeout(reason))
        return 0


class _Waiters(list[Any]):
    """Where ``wait`` and ``as_completed`` register with a future before they block.

    They offer no public hook, and in virtual time they would block for ever.
    """

    def __init__(self, future: weakref.ref[CallFuture]) -> None:
        self._future = future  # a cycle would keep a large result alive

    def append(self, waiter: Any) -> None:
        if not isinstance(waiter.event, _WaiterEvent):
            waiter.event = _WaiterEvent()
        futures: list[Any] = waiter.event.futures
        futures.append(self._future())
        super().append(waiter)


class _WaiterEvent(threading.Event):
    """An event whose `wait` waits as the futures do that may set it."""

    def __init__(self) -> None:
        super().__init__()
        self.futures: list[CallFuture] = []
        self._waited_s = 0.0  # ``as_completed`` counts only real time
        self._has_timed_out = False

    def wait(self, timeout: float | None = None) -> bool:
        if self._has_timed_out:
            reason = "some calls have not ended within the timeout, in virtual time"
            raise TimeoutError(reason)
        while self.futures and not self.is_set():
            future = self.futures[-1]
            carrier = future._owner.carrier
            began_s = carrier.now()
            left_s = None if timeout is None else timeout - self._waited_s
            future._wait(partial(self._is_over, future), left_s)
            self._waited_s += carrier.now() - began_s
            if future.done() or carrier.epoch_s:  # a real call ends by itself
                self.futures.pop()
            elif not self.is_set():
                self._has_timed_out = True
                return False
        return super().wait(timeout)

    def _is_over(self, future: CallFuture) -> bool:
        return self.is_set() or future.done()
