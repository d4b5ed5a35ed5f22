"""What tasks wait for besides replies: several calls, a deadline, and a lock."""

from collections import deque
from collections.abc import Callable
from operator import attrgetter
from types import TracebackType
from typing import Any

from p2pkit.core.errors import P2PError, RequestTimeout
from p2pkit.core.operations import Operation
from p2pkit.core.tasks import AsyncCall, Canceled, Tasks, cancelled_error, forget

_END_NUMBER = attrgetter("_end_number")


def first[T](race: AsyncCall[Operation[T]], calls: list[Operation[T]]) -> None:
    """End `race` with the first of the calls that ends."""
    if ended := [call for call in calls if call.done]:
        race.finish(min(ended, key=_END_NUMBER))

    def finish(call: Operation[T]) -> None:
        race.tasks.on_end(call)
        race.finish(call)

    def stop_listening(_: object) -> None:
        for call in calls:  # a loop may race against one signal forever
            if not call.done:
                forget(call, finish)

    for call in calls:
        call.then(finish)
    Operation.then(race, stop_listening)


class Gathering:
    """Ends `whole` with the results of all calls, in their order.

    It waits for all even if one fails with a `P2PError`, and fails at once with any
    other exception. Calls without an order, as from a set, take that of their ends.
    """

    def __init__(
        self,
        whole: AsyncCall[list[Any]],
        calls: list[Operation[Any]],
        returns: bool,
        *,
        is_ordered: bool,
    ) -> None:
        self._whole = whole
        self._calls = calls
        self._returns_exceptions = returns
        self._is_ordered = is_ordered
        self._left = len(calls)
        whole.on_cancel = self._cancel_calls
        if not calls:
            whole.finish([])
        for call in calls:
            call.then(self._on_end)

    def _cancel_calls(self, _: object) -> None:
        self._left = -1  # their ends do not end the whole
        _cancel_all(self._whole.tasks, self._calls)

    def _on_end(self, call: Operation[Any]) -> None:
        self._whole.tasks.on_end(call)
        self._left -= 1
        if self._returns_exceptions and self._left >= 0:
            _outcome_of(call)
        elif _is_unexpected(call.error):
            _pass_on(call, self._whole)
        if self._left or self._whole.done:
            return
        if not self._is_ordered:
            self._calls = sorted(self._calls, key=_END_NUMBER)
        outcomes = [_outcome_of(ended) for ended in self._calls]
        failed = [ended.error for ended in self._calls if ended.error is not None]
        if failed and not self._returns_exceptions:
            self._whole.throw(failed[0])
        else:
            self._whole.finish(outcomes)


class Quorum:
    """Ends `whole` with the first `size` results; fails once too few calls are left."""

    def __init__[T](
        self, whole: AsyncCall[list[T]], calls: list[Operation[T]], size: int
    ) -> None:
        self._whole: AsyncCall[list[Any]] = whole
        self._calls = calls
        self._size = size
        self._spare = len(calls) - size
        self._results: list[Any] = []
        self._is_canceled = False
        whole.on_cancel = self._cancel_calls
        if not size:
            whole.finish([])
        for call in sorted(calls, key=_END_NUMBER):
            call.then(self._on_end)

    def _on_end(self, call: Operation[Any]) -> None:
        self._whole.tasks.on_end(call)
        if _is_unexpected(call.error):
            _pass_on(call, self._whole)
            return
        outcome = _outcome_of(call)
        if self._whole.done or self._is_canceled:
            return
        if call.error is None:
            self._results.append(outcome)
            if len(self._results) == self._size:
                self._whole.finish(self._results)
        else:
            self._spare -= 1
            if self._spare < 0:
                self._whole.throw(call.error)

    def _cancel_calls(self, _: object) -> None:
        self._is_canceled = True  # their ends do not end the whole
        _cancel_all(self._whole.tasks, self._calls)


def _cancel_all(tasks: Tasks, calls: list[Operation[Any]]) -> None:
    """Cancel all calls before any continues, or one would pass a lock to the next."""

    def cancel() -> None:
        for call in calls:
            if isinstance(call, AsyncCall):
                call.cancel()

    tasks.outside(cancel)


def _is_unexpected(error: object) -> bool:
    return not isinstance(error, P2PError | None)


def _pass_on(failed: Operation[Any], whole: AsyncCall[Any]) -> None:
    """Fail `whole` with a call's exception; after such a failure, log further ones."""
    if not whole.done:
        whole.throw(_outcome_of(failed))
    elif _is_unexpected(whole.error):
        whole.tasks.note_failure(f"a further call of {whole.verb}", _outcome_of(failed))


def _outcome_of(call: Operation[Any]) -> Any:
    """Return a call's result or its exception, which then counts as read."""
    if isinstance(call.error, Canceled):
        return cancelled_error()()
    if call.error is None:
        return call.result
    return call.exception() if isinstance(call, AsyncCall) else call.error


class Timeout:
    """Cancels the block of an ``async with`` after a delay, and raises a timeout."""

    def __init__(self, tasks: Tasks, delay_s: float | None) -> None:
        self._tasks = tasks
        self._delay_s = delay_s
        self._cancel_timer: Callable[[], None] | None = None
        self._has_expired = False

    def expired(self) -> bool:
        """Return whether the time ran out."""
        return self._has_expired

    async def __aenter__(self) -> Timeout:
        task = self._tasks.current
        if task is None:
            self._tasks.refuse_asyncio()
        self._task = task
        self._earlier_requests = task.cancel_requests
        if self._delay_s is not None:
            timer = self._tasks.protocol.ctx.after(self._delay_s, self._expire)
            self._cancel_timer = timer.cancel
        return self

    def _expire(self) -> None:
        self._has_expired = True
        self._tasks.outside(self._task.cancel)  # it continues without another timer

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._cancel_timer is not None:
            self._cancel_timer()
        if not self._has_expired:
            return
        self._task.cancel_requests -= 1
        is_only_request = self._task.cancel_requests <= self._earlier_requests
        if is_only_request and isinstance(error, cancelled_error()):
            reason = f"the call did not end within {self._delay_s:g} s"
            raise RequestTimeout(reason) from None


async def wait_for[T](limit: Timeout, call: Operation[T]) -> T:
    """Return the result of a call, or cancel it when the time is up."""
    async with limit:
        return await call


class _Turn(Operation[None]):
    """A task's place in the queue of a lock."""

    _is_turn = True


class Lock:
    """A lock for the ``async`` methods of one node, with the methods of asyncio's.

    Use it as ``async with self.lock:``. Tasks get it in the order in which they ask.
    """

    def __init__(self) -> None:
        self._is_locked = False
        self._turns: deque[Operation[None]] = deque()

    def locked(self) -> bool:
        """Return whether a task holds the lock."""
        return self._is_locked

    async def acquire(self) -> bool:
        """Wait until the lock is free, and take it."""
        if not self._is_locked:
            self._is_locked = True
            return True
        turn = _Turn("acquire")
        self._turns.append(turn)
        try:
            await turn
        except BaseException:  # canceled, perhaps after its turn had come
            if turn.done:
                self.release()
            else:
                self._turns.remove(turn)
            raise
        return True

    def release(self) -> None:
        """Pass the lock to the next task that waits, or free it."""
        if not self._is_locked:
            reason = (
                "the lock is not held: await its acquire() first, or use async with"
            )
            raise RuntimeError(reason)
        if self._turns:
            self._turns.popleft().finish(None)
        else:
            self._is_locked = False

    async def __aenter__(self) -> None:
        await self.acquire()

    async def __aexit__(self, *_: object) -> None:
        self.release()
