"""Tasks: a protocol's ``async def`` methods, run without an event loop.

Calling such a method starts an `AsyncTask`, which is an `Operation`. The task runs
until it awaits an operation that has not ended, and continues when a reply or a timer
ends that one. All its code therefore runs inside the driver's ordinary calls, which
keeps it deterministic, and makes it wait while its node is paused. A method never
continues in the middle of a handler or of another task.

A call keeps its exception until it is awaited. A caller may leave a `P2PError` unread,
as when it has its answer from another peer. Any other exception that stays unread is a
bug, and is raised to the driver, which crashes the node. So is every exception of a
background task that nothing can wait for.
"""

import sys
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterator
from functools import partial
from inspect import getcoroutinelocals
from types import CoroutineType, FrameType
from typing import Any, NoReturn, Self, cast

from p2pkit.core._kept_calls import global_calls, holds_any
from p2pkit.core.addresses import Id
from p2pkit.core.causes import as_maintenance, is_maintenance, node_of, stated_of
from p2pkit.core.driver import VIA_TIMER, monotonic_of
from p2pkit.core.error_reports import NOT_ASYNCIO, USE_AWAIT, user_line
from p2pkit.core.errors import LocalProtocolError, P2PError, RemoteProtocolError, brief
from p2pkit.core.events import Dropped
from p2pkit.core.hops import CALL, RequestLog
from p2pkit.core.operations import Operation
from p2pkit.introspection.call_sites import (
    AWAITED,
    DISCARDED,
    INSPECTED,
    KEPT,
    RETURNED,
    STORED,
    CallSite,
    site_of,
)

MAX_UNREAD_S = 10.0
"""Time after which an unread exception counts as a bug although its caller still runs;
five times the default timeout of a request."""


class Canceled(P2PError):
    """The error of a canceled call, for those who do not ``await`` it."""

    definite = False


def cancelled_error() -> type[BaseException]:
    """Return asyncio's ``CancelledError``; asyncio is slow to import."""
    from asyncio import CancelledError

    return CancelledError


class AsyncCall[T](Operation[T]):
    """An operation that can be canceled: a request, a wait, or an `AsyncTask`."""

    site: CallSite | None = None
    parent: AsyncTask[Any] | None = None  # the task that made the call
    on_cancel: Callable[[AsyncCall[Any]], object] | None = None
    is_spawned = False
    is_claimed = False  # whether anything has asked for its result
    is_awaited = False  # whether a task has; only those can take any exception
    is_watched = False  # whether it was canceled, or asked how it ends
    is_tested = False  # for its truth, as by ``all(calls)``

    def __init__(self, tasks: Tasks, verb: str) -> None:
        Operation.__init__(self, verb)
        self.tasks = tasks

    @property
    def result(self) -> T:
        """The result; raises the call's error if it failed."""
        if not self.done:
            raise TypeError(self._misuse("has not ended yet"))
        self.is_claimed = True
        if self.error is not None:
            self.tasks.unread.pop(self, None)
            raise self.error
        return self._result  # type: ignore[return-value]

    def then(self, call: Callable[[Operation[T]], object]) -> None:
        """Call `call` with this operation once it is done; immediately if it is."""
        self.is_claimed = True
        if self.tasks.current is not None:
            self.is_awaited = True
        Operation.then(self, call)

    def cancel(self) -> bool:
        """Stop waiting, as in asyncio; return False if the call has ended already."""
        self.is_watched = True
        if self.done:
            return False
        self.tasks.hold()
        if self.on_cancel is not None:
            self.on_cancel(self)
        self._end_canceled()
        return True

    def cancelled(self) -> bool:
        """Return whether the call was canceled; the spelling is asyncio's."""
        return isinstance(self.error, Canceled)

    def throw(self, error: Exception) -> None:
        """Fail with any exception; one that may be the class's fault must be read."""
        may_be_bug = isinstance(error, LocalProtocolError) or not isinstance(
            error, P2PError
        )
        if may_be_bug and not self.done:
            self.tasks.require_read(self)
        self.fail(error)  # type: ignore[arg-type]

    def exception(self) -> Exception | None:
        """Return the error of a call that has ended, as in asyncio."""
        self.is_watched = True
        self.tasks.unread.pop(self, None)
        return self.error

    def add_done_callback(self, call: Callable[[Operation[T]], object]) -> None:
        """Call `call` at the end, as in asyncio; an error still needs a reader."""
        self.is_watched = True
        Operation.then(self, call)

    def advice(self, attribute: str = "") -> str:
        """Return what to write, if this call is mistaken for its result."""
        place = f" ({self.site})" if self.site else ""
        advice = f"that is the call of {self.verb}{place}, not its result; {USE_AWAIT}"
        if attribute and self.site and self.site.use == INSPECTED:
            example = f"(await self.{self.verb}(...)).{attribute}"
            return f"{advice}. To read an attribute, await needs parentheses: {example}"
        return advice

    def _end_canceled(self) -> None:
        self.fail(Canceled(f"{self.verb} was canceled"))

    def _misuse(self, problem: str) -> str:
        place = f" ({self.site})" if self.site else ""
        return f"the call of {self.verb} {problem}: {USE_AWAIT}{place}"

    def __await__(self) -> Generator[Self, None, T]:
        self.is_claimed = self.is_awaited = True
        if not self.done:
            if self.tasks.current is None:
                self.tasks.refuse_asyncio()
            yield self  # to `AsyncTask`, which continues once this has ended
        if self.error is None:
            return self._result  # type: ignore[return-value]
        if isinstance(self.error, Canceled):
            raise cancelled_error()
        return self.result

    def __bool__(self) -> bool:
        self.is_tested = True
        return True

    def __getitem__(self, _: object) -> NoReturn:  # also for loops and unpacking
        raise TypeError(self._misuse("is not its result"))

    def __reduce__(self) -> NoReturn:
        raise TypeError(self._misuse("is not its result"))


class AsyncTask[T](AsyncCall[T]):
    """One coroutine, which runs from each ``await`` to the next.

    A task without a `parent` runs in the background, unless it is a public call.
    A *sequence* is a part of a built-in protocol that stands for a chain of callbacks,
    and so continues at once.
    """

    is_public = False  # whether it ends with a `Finished` event
    is_kept = False  # in the background, where its caller may await it later
    is_sequence = False
    cancel_requests = 0
    path: RequestLog | None = None  # of the public call that it is part of
    has_steps = True  # else it was spawned, and its requests only count hops
    _trigger = CALL  # when it began to wait

    def __init__(self, tasks: Tasks, coroutine: Coroutine[Any, Any, T]) -> None:
        Operation.__init__(self, coroutine.__name__)  # type: ignore[attr-defined]
        self.tasks = tasks
        self.coroutine = coroutine
        self.cause = tasks.node.cause if tasks.node else 0  # see `Node.cause`
        self._awaited: Operation[Any] | None = None
        self._must_cancel = False
        self.new_calls: list[AsyncCall[Any]] = []  # made since its last ``await``
        self.calls_before_sleep: tuple[AsyncCall[Any], ...] = ()
        self.parent = parent = tasks.current
        if parent is not None:
            self.path = parent.path
            self.has_steps = parent.has_steps

    def cancel(self) -> bool:
        """Raise ``CancelledError`` where the task waits, as asyncio does."""
        self.is_watched = True
        if self.done:
            return False
        self.tasks.hold()
        self.cancel_requests += 1
        awaited = self._awaited
        if isinstance(awaited, AsyncCall) and awaited.cancel():
            return True  # its end will wake this task
        self._must_cancel = True
        if awaited is not None and not awaited.done:
            forget(awaited, self._wake)  # other tasks may wait for it too
            self._wake(awaited)
        return True

    def step(self, *, is_first: bool = False) -> None:
        """Run the coroutine until it waits or ends."""
        try:
            awaited = self._advance()
        except StopIteration as stop:
            result = stop.value
        except Exception as error:  # noqa: BLE001  # `_fail` delivers or raises it
            self.coroutine.close()  # at the recursion limit, it may not have begun
            self._fail(error, is_first=is_first)
            return
        except BaseException as error:
            if "asyncio" not in sys.modules or not isinstance(error, cancelled_error()):
                raise
            self._end_canceled()
            return
        else:
            self._suspend(awaited)
            return
        if self.is_public and isinstance(result, Id):  # `put` learns its key on the way
            self.target = self.target or int(result)
        if isinstance(result, AsyncCall) and not (
            result.is_claimed or result.is_spawned
        ):
            mistake = _never_awaited(self.verb, result.verb, result.site)
            self._fail(mistake, is_first=is_first)
            return
        if self.new_calls or self.calls_before_sleep:
            self._warn_of_unused_calls(result)
        self._result = result  # for its event
        if self._end(None):
            self.parent = None
            self.finish(result)

    def _warn_of_unused_calls(self, result: object) -> None:
        """Warn if a method has awaited, spawned, returned or kept no new call."""
        calls = self.new_calls or self.calls_before_sleep
        for call in calls:
            if call.is_claimed or call.is_spawned or call.is_watched:
                return
        is_tested = any(call.is_tested for call in calls)
        may_have_polled = not self.new_calls  # by ``call.done``, after its sleep
        if may_have_polled and not is_tested:
            return
        tasks = self.tasks
        site = calls[0].site
        if site in tasks.keeping_sites:
            return
        method = getattr(type(tasks.protocol), self.verb, None)
        variables = [dict(getcoroutinelocals(task.coroutine)) for task in tasks.running]
        holders = [result, tasks.protocol, method, global_calls(method), variables]
        is_kept = holds_any(holders, calls)
        if is_kept or (is_kept is None and not is_tested):
            tasks.keeping_sites.add(site)
            return
        what = f"the result of {calls[0].verb}, which {self.verb} never awaits ({site})"
        remedy = "await the call or self.gather(calls), or pass it to self.spawn(...)"
        tasks.protocol.ctx.emit(Dropped(what, remedy))

    def _advance(self) -> object:
        """Return what the coroutine awaits next."""
        tasks = self.tasks
        outer = tasks.current
        tasks.current = self
        loop = _hide_running_loop() if outer is None else None
        if loop is not None:
            tasks.hidden_loop = loop
        try:
            if self._must_cancel:
                self._must_cancel = False
                return self.coroutine.throw(cancelled_error()())
            return self.coroutine.send(None)
        finally:
            tasks.current = outer
            if loop is not None:
                tasks.show_loop()

    def _suspend(self, awaited: object) -> None:
        if getattr(awaited, "verb", None) != "sleep":
            self.calls_before_sleep = ()
        elif self.new_calls:
            self.calls_before_sleep = tuple(self.new_calls)
        self.new_calls.clear()
        if self.tasks.is_closed:  # the node was killed during this step
            self.coroutine.close()
        elif not isinstance(awaited, Operation):
            self.coroutine.throw(TypeError(NOT_ASYNCIO))  # shows the user's line
            raise TypeError(NOT_ASYNCIO)  # even if the coroutine has caught that
        elif self._must_cancel:  # it has canceled itself
            self._wake(awaited)
        else:
            self._awaited = awaited
            if self.path is not None:
                self._trigger = self.path.trigger
            Operation.then(awaited, self._wake)  # its ``__await__`` has claimed it

    def _wake(self, ended: Operation[Any]) -> None:
        self._awaited = None
        tasks = self.tasks
        if self.path is not None and ended.verb == "sleep":
            self.path.trigger = self._trigger
        if is_maintenance(self):
            self.cause = VIA_TIMER
        elif tasks.node is not None and not ended._is_turn:
            self.cause = tasks.node._cause_after_wait(self.cause)
        tasks.ready.append(self)
        if not (isinstance(ended, AsyncCall) or self.is_sequence):
            tasks.hold(is_same_step=True)
        if not tasks.is_resuming:
            tasks.run_ready()

    def _fail(self, error: Exception, *, is_first: bool) -> None:
        is_expected = isinstance(error, P2PError)
        can_wait = self.parent is not None or self.is_awaited
        if is_expected and not is_first:  # also a callback, or a caller outside
            can_wait |= self.is_claimed or self.is_kept
            can_wait |= self.is_public and not self.is_spawned
        if not self._end(error):
            return
        if not can_wait:
            raise error
        if is_expected and not self.is_claimed and self._is_held():
            self.tasks.require_read(self)
        self.throw(error)

    def _is_held(self) -> bool:
        """Return whether it is more than a spare call in its caller's variables."""
        return self.is_kept or bool(holds_any([self.tasks.protocol], [self]))

    def _end_canceled(self) -> None:
        error = Canceled(f"{self.verb} was canceled")
        if self._end(error):
            self.fail(error)

    def _end(self, error: Exception | None) -> bool:
        """Emit a public call's event; return whether the node still runs."""
        tasks = self.tasks
        tasks.running.pop(self, None)
        self.new_calls.clear()
        self.calls_before_sleep = ()
        if self.is_public and isinstance(error, P2PError | None):
            assert self.path is not None
            self.steps = tuple(self.path.steps)
            self._result_step = self.path.result_step(self._result)
            self.path.replies.clear()
            self.error = error
            tasks.protocol.ctx.emit(self.event())
        return not tasks.is_closed


class Tasks:
    """The tasks of one node. `current` is the one whose code is running."""

    def __init__(self, protocol: Any) -> None:
        self.protocol = protocol
        self.node = node_of(getattr(protocol, "ctx", None))
        if self.node is not None:
            self.node._tasks += (self,)
        self.current: AsyncTask[Any] | None = None
        self.running: dict[AsyncTask[Any], None] = {}
        self.unread: dict[AsyncCall[Any], None] = {}  # failed calls
        self.keeping_sites: set[CallSite | None] = set()  # saves repeating a search
        self.is_closed = False
        self.hidden_loop: object = None  # asyncio's, while the code of a task runs
        self.ready: deque[AsyncTask[Any]] = deque()
        self.is_resuming = False
        self._step_timer: Any = None  # ends a `hold` within the same step
        self._public_calls = 0

    def check_site(self, caller: FrameType, verb: str) -> CallSite:
        """Return where a call is made; raise `TypeError` if it lacks its ``await``."""
        site = site_of(caller)
        if site.use == AWAITED:
            if self.current is not None and verb != "sleep":
                self.current.new_calls.clear()
            return site
        if site.callee != verb:  # as in `calls.extend(map(...))`
            return site._replace(use=KEPT)
        if site.lacks_await:
            raise _never_awaited(site.code.co_name, verb, site)
        return site

    def expect_use(
        self, call: AsyncCall[Any], *, replaces_others: bool = False
    ) -> None:
        """Note a call that the current task should await, spawn, return or keep."""
        if self.current is None or call.site is None:
            return
        if replaces_others:
            self.current.new_calls.clear()
        if call.site.use in (KEPT, RETURNED):
            self.current.new_calls.append(call)

    def start[T](
        self,
        coroutine: Coroutine[Any, Any, T],
        target: int | None = None,
        site: CallSite | None = None,
    ) -> AsyncTask[T]:
        """Start a task, and run it until it first waits.

        `target` is given for a public method: its key, or 0 if it takes none.
        """
        task = AsyncTask(self, coroutine)
        task.site = site
        if site is None:
            task.is_sequence = target is None
        elif site.use == DISCARDED:
            task.parent = None
        elif self.current is None:  # a timer's call of a method does not name it
            task.is_kept = site.use in (KEPT, STORED) and site.callee == task.verb
        if target is not None and self.current is None:
            self._public_calls += 1
            task.is_public = True
            task.target = target
            task.number = self._public_calls
            task.began_s = self.protocol.ctx.now()
            task.path = RequestLog()
        if self.is_closed:
            coroutine.close()
            return task
        self.running[task] = None
        try:
            task.step(is_first=True)
        finally:
            if self.ready or self.unread:
                self._run_ready_soon()
        return task

    def operation_of[T](self, work: Awaitable[T]) -> Operation[T]:
        """Return an operation as it is, and start a task for a coroutine."""
        if isinstance(work, Operation):
            return work
        if isinstance(work, CoroutineType):
            task: AsyncTask[T] = self.start(work)
            task.is_sequence = False
            return task
        reason = (
            f"{brief(work)} cannot be awaited: pass the call of an async method, such "
            "as self.work(), with parentheses and without await"
        )
        raise TypeError(reason)

    def spawn[T](self, work: Awaitable[T], *, is_kept: bool = False) -> Operation[T]:
        """Return an operation that goes on in the background.

        If the caller keeps it, that may still await its error. A coroutine is started
        as a sequence.
        """
        operation: Operation[T] = (
            work if isinstance(work, Operation) else self.start(cast("Any", work))
        )
        if not isinstance(operation, AsyncCall):
            operation.then(lambda ended: ended.result)  # raises its error
            return operation
        operation.is_spawned = True
        if isinstance(operation, AsyncTask):
            operation.has_steps = False
            operation.is_kept = is_kept
            if not is_kept:
                operation.parent = None
            if operation.error is not None and is_kept:
                self.require_read(operation)
            elif operation.error is not None:
                operation.result  # noqa: B018  # raises it
        return operation

    def outside[T](self, handler: Callable[..., T], *args: Any) -> T:
        """Call a handler as the driver would, so that it is not a part of any task."""
        task = self.current
        was_resuming = self.is_resuming
        self.current = None
        self.is_resuming = True
        was_hidden = self.hidden_loop is not None
        if was_hidden:
            self.show_loop()
        try:
            return handler(*args)
        finally:
            if was_hidden:
                self.hidden_loop = _hide_running_loop()
            self.current = task
            self.is_resuming = was_resuming
            if self.ready:
                self._run_ready_soon()

    def on_end(self, awaited: Operation[Any]) -> None:
        """Let the handler that has completed a plain operation return first."""
        if not isinstance(awaited, AsyncCall):
            self.hold(is_same_step=True)

    def _run_ready_soon(self) -> None:
        if self.current is None and not all(task.is_sequence for task in self.ready):
            self.hold(is_same_step=True)
        self.run_ready()

    def hold(self, *, is_same_step: bool = False) -> None:
        """Continue no task until the current handler has returned.

        A handler may cancel several calls, and the first must not pass a lock to the
        second in between. With `is_same_step`, no other message is handled first.
        """
        if self.current is None and not self.is_resuming:
            self.is_resuming = True
            timer = self.protocol.ctx.after(0.0, self._end_hold)
            if is_same_step:
                self._step_timer = timer
                if hasattr(timer, "_expedite"):  # other drivers call `end_step`
                    timer._expedite()

    def _end_hold(self) -> None:
        self._step_timer = None
        self.is_resuming = False
        self.run_ready()

    def show_loop(self) -> None:
        """Make `hidden_loop` the running loop of asyncio again."""
        sys.modules["asyncio"]._set_running_loop(self.hidden_loop)
        self.hidden_loop = None

    def run_ready(self) -> None:
        """Continue the woken tasks, but never in the middle of another task's code."""
        if self.current is not None or self.is_resuming:
            return
        self.is_resuming = True
        ready = self.ready
        node = self.node
        cause = node.cause if node else 0
        try:
            while ready and not self.is_closed:
                task = ready.popleft()
                if node is not None:
                    node.cause = task.cause
                task.step()
        finally:
            self.is_resuming = False
            if node is not None:
                node.cause = cause
            if ready:  # a `RemoteProtocolError` ends a step, but not the node
                self.protocol.ctx.after(0.0, self.run_ready)
        if self.unread:
            for call in [x for x in self.unread if x.parent not in self.running]:
                self._report_unread(call)

    def waiting_causes(self) -> Iterator[int]:
        """Yield the cause of each task that may go on at any time.

        A sleep or a request has a timer, which says when. A task's own call has its
        cause, and answers for both.
        """
        for task in self.running:
            if stated := stated_of(task):
                yield from (cause for cause, _ in stated())
                continue
            match task._awaited:
                case AsyncTask(parent=caller):
                    is_covered = caller is task
                case AsyncCall(verb=verb):
                    is_covered = verb in ("sleep", "ask")
                case _:
                    is_covered = False
            if not is_covered:
                yield task.cause

    def require_read(self, call: AsyncCall[Any]) -> None:
        """Report a call's error unless it is read soon, and before its caller ends."""
        self.unread[call] = None
        report = partial(self._report_unread, call)
        as_maintenance(self.protocol.ctx.after(MAX_UNREAD_S, report))

    def _report_unread(self, call: AsyncCall[Any]) -> None:
        if call not in self.unread or call.error is None:
            return
        del self.unread[call]
        if not isinstance(call.error, P2PError):
            raise call.error
        if call.is_claimed and not call.is_awaited:
            return  # a callback has received the error, as for a caller outside
        self.note_failure(f"an unused call of {call.verb}", call.error)
        if isinstance(call.error, RemoteProtocolError):  # the driver counts it
            self.protocol.ctx.after(0.0, partial(_raise, call.error))

    def note_failure(
        self,
        what: str,
        error: Exception,
        remedy: str = "catch that error if it is expected",
    ) -> Dropped:
        """Report, without a crash, an error that has no one to receive it."""
        failure = f"{what}, which failed with {type(error).__name__}"
        if place := user_line(error):
            remedy = f"{remedy}; it was raised {place}"
        drop = Dropped(failure, remedy)._with_error(error)
        self.protocol.ctx.emit(drop)
        return drop

    def refuse_asyncio(self) -> NoReturn:
        """Crash the node, as a task of asyncio awaits one of its operations."""
        error = TypeError(NOT_ASYNCIO)
        self.protocol.ctx.after(0.0, partial(_raise, error))  # asyncio would hide it
        raise error

    def close(self) -> None:
        """End all tasks; their ``finally`` blocks run, but reach nothing outside."""
        self.is_closed = True
        self.protocol.ctx = _EndedContext(self.protocol.ctx)
        self.ready.clear()
        self.unread.clear()
        for task in list(self.running):
            if not getattr(task.coroutine, "cr_running", False):
                try:
                    task.coroutine.close()
                except Exception:  # noqa: BLE001  # a dead node cannot crash
                    continue
        self.running.clear()


class _EndedContext:
    """The context of a dead node, whose actions have no effect."""

    def __init__(self, ctx: Any) -> None:
        self.me = ctx.me
        self.rng = ctx.rng
        self.now = ctx.now
        self.monotonic = monotonic_of(ctx)

    def after(self, *_: object) -> Self:
        """Return a timer that never fires."""
        return self

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_args, **_kwargs: None


def end_step(protocol: object) -> None:
    """Continue the methods that a handler has woken, now that it has returned."""
    tasks = getattr(protocol, "__dict__", {}).get("_async_tasks")
    if tasks is not None and tasks._step_timer is not None:
        tasks._step_timer.cancel()
        tasks._end_hold()


def forget(operation: Operation[Any], call: Callable[..., object]) -> None:
    """Remove a callback that was passed to an operation's `then`."""
    operation._callbacks = tuple(
        [callback for callback in operation._callbacks if callback != call]
    )


def _hide_running_loop() -> object:
    """Unset this thread's running asyncio loop, and return it.

    Sockets and Jupyter have one, on which ``asyncio.create_task`` or
    ``asyncio.timeout`` would act outside the node. Without it, they raise.
    """
    asyncio = sys.modules.get("asyncio")  # no loop runs until it has been imported
    if asyncio is None or not hasattr(asyncio, "_set_running_loop"):
        return None
    loop: object = asyncio._get_running_loop()
    if loop is not None:
        asyncio._set_running_loop(None)
    return loop


def _never_awaited(caller: str, verb: str, site: CallSite | None) -> TypeError:
    place = f" in {site}" if site else ""
    return TypeError(
        f"{caller} never awaits its call of {verb}{place}. Put await before the call, "
        "in an async def method, or pass it to self.spawn(...) to run it in the "
        "background"
    )


def _raise(error: BaseException) -> NoReturn:
    raise error
