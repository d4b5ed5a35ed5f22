"""Tasks: a protocol's ``async def`` methods, run without an event loop.

Calling such a method starts a `Task` and returns an `Operation`. The task runs until it
awaits an operation that has not ended, and continues when a reply or a timer ends that
one. All its code therefore runs inside the driver's ordinary calls, which keeps it
deterministic, and makes it wait while its node is paused.

An exception goes to the task that is suspended on the failed one. A `P2PError` may also
wait for a later ``await``, or go to a caller outside the node. Any other is raised to
the driver, which crashes the node.
"""

from __future__ import annotations

import inspect
import linecache
import sys
import traceback
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from functools import partial, wraps
from itertools import count
from types import CoroutineType, FunctionType
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn, TypeVar

from p2pkit.core.addresses import Id
from p2pkit.core.driver import monotonic_of
from p2pkit.core.errors import P2PError, brief
from p2pkit.core.events import Step
from p2pkit.core.operations import Operation

if TYPE_CHECKING:
    from p2pkit.core.async_methods import AsyncMethods

T = TypeVar("T")

MAX_STEPS = 1000
"""Maximum requests that the `Finished` event of one call lists."""

_USE_AWAIT = "put await before the call, in an async def method"
_NOT_ASYNCIO = (
    "a protocol does not run on asyncio: await self.sleep(seconds), self.ask(...), "
    "self.first(...), self.gather(...) or an Operation, and start a task with "
    "self.spawn(...)"
)
_NO_CANCEL = (
    "a task cannot be canceled: let it return when an attribute has changed, or use a "
    "timer, self.ctx.after(seconds, function), which has cancel()"
)


class CallSite(NamedTuple):
    """The line of a protocol that called an ``async`` method."""

    file: str
    line: int
    method: str

    def __str__(self) -> str:
        source = linecache.getline(self.file, self.line).strip()
        return f"{self.method} in line {self.line}" + (f": {source}" if source else "")


class AsyncCall(Operation[T]):
    """The operation that a call of an ``async`` method returns.

    Its task holds it weakly until something waits for it. So a call that the caller
    drops, by forgetting an ``await``, is noticed at once.
    """

    def __init__(self, task: Task, verb: str) -> None:
        super().__init__(verb)
        self.task = task

    @property
    def result(self) -> T:
        """The result; raises the call's error if it failed."""
        if not self.done:
            raise TypeError(self._misuse("has not ended yet"))
        self.task.claim(self)
        return super().result

    def then(self, call: Callable[[Operation[T]], object]) -> None:
        """Call `call` with this operation once it is done; immediately if it is."""
        self.task.claim(self)
        super().then(call)

    if not TYPE_CHECKING:  # or type checkers would accept any attribute

        def __getattr__(self, name: str) -> Any:
            if name == "cancel":
                raise AttributeError(_NO_CANCEL)
            raise AttributeError(self._misuse(f"has no {name!r}"))

    def __bool__(self) -> bool:
        # A handler's `if self.is_leader():` would always hold. A task's is reported
        # with the other calls that it drops.
        if self.task.parent is None and not self.task.is_claimed:
            raise TypeError(self._misuse("is neither true nor false"))
        return True

    def __reduce__(self) -> NoReturn:
        raise TypeError(self._misuse("is not its result"))

    def _misuse(self, problem: str) -> str:
        return f"the call of {self.verb} {problem}: {_USE_AWAIT}"

    def __del__(self) -> None:
        self.task.on_call_dropped()


class Task:
    """One coroutine, which runs from each ``await`` to the next.

    Its `parent` is the task that called it, which must await it. A background task has
    none.
    """

    def __init__(
        self, tasks: Tasks, coroutine: Coroutine[Any, Any, Any], site: CallSite
    ) -> None:
        self.tasks = tasks
        self.coroutine = coroutine
        self.site = site
        self.name = site.method
        self.parent = tasks.current
        self.is_background = self.parent is None
        self.is_awaited = False  # whether another task is suspended on it right now
        self.is_claimed = False  # whether anything has asked for its result
        self.has_ended = False
        # The requests of the public call that it is a part of
        self.steps: list[Step] | None = self.parent.steps if self.parent else None
        self._report: Operation[Any] | None = None
        self._call: Callable[[], AsyncCall[Any] | None] = lambda: None
        self._call_sites: set[CallSite] = set()
        self._awaited_sites: set[CallSite] = set()
        self._dropped: dict[CallSite, None] = {}

    def start(self) -> AsyncCall[Any]:
        """Run until the first suspension, and return the operation for the caller."""
        call: AsyncCall[Any] = AsyncCall(self, self.name)
        self._call = weakref.ref(call)
        self.tasks.running[self] = None
        if self.parent is not None:
            self.parent._call_sites.add(self.site)
        self.step(is_first=True)
        return call

    def report_as(self, operation: Operation[Any]) -> None:
        """Make this a public call, which ends with the `Finished` of `operation`."""
        self._report = operation
        self.steps = []
        self.is_background = False

    def claim(self, call: AsyncCall[Any]) -> None:
        """Note that something waits for the result."""
        self.is_claimed = True
        if not self.has_ended:
            self._call = lambda: call
        if self.parent is not None:
            self.parent._awaited_sites.add(self.site)
            if call.error is not None:
                self.parent._excuse_calls()

    def _excuse_calls(self) -> None:
        """Count all calls so far as awaited, since an exception may skip an await."""
        self._awaited_sites |= self._call_sites

    def detach(self, call: AsyncCall[Any]) -> None:
        """Go on in the background; raise the error if the task has failed already."""
        self.claim(call)
        self.parent = None
        self.steps = None
        self.is_background = True
        if call.error is not None:
            raise call.error

    def on_call_dropped(self) -> None:
        """Note that the caller has let go of this task's operation."""
        parent = self.parent
        if parent is not None and self.site not in parent._awaited_sites:
            parent._dropped[self.site] = None

    def require_awaited(self) -> None:
        """Raise `TypeError` if this task has forgotten an ``await``.

        A line counts as awaited if any of its calls was, so a loop over a list of
        requests may stop at the first good reply.
        """
        for site in self._dropped:
            if site not in self._awaited_sites:
                raise _never_awaited(self.name, site)
        self._dropped.clear()

    def step(self, *, is_first: bool = False) -> None:
        """Run the coroutine until it waits or ends."""
        if self.tasks.is_closed:
            self.coroutine.close()
            return
        try:
            has_returned, value = self._advance()
        except Exception as error:  # noqa: BLE001  # `_fail` delivers or raises it
            self._fail(error, is_first=is_first)
            return
        if self not in self.tasks.running:  # the node was killed during this step
            self.coroutine.close()
            return
        self.require_awaited()
        if not has_returned:
            self._suspend(value)
        elif isinstance(value, AsyncCall) and value.task.parent is self:
            raise _never_awaited(self.name, value.task.site)
        else:
            self._finish(value)

    def _advance(self) -> tuple[bool, Any]:
        """Return whether the coroutine returned, and its result or what it awaits."""
        outer = self.tasks.current
        self.tasks.current = self
        # Sockets and Jupyter have a running loop, on which `asyncio.create_task` or
        # `asyncio.timeout` would act outside the node. Without it, they raise.
        loop = _swap_running_loop(None)
        try:
            return False, self.coroutine.send(None)
        except StopIteration as stop:
            return True, stop.value
        except (AttributeError, RuntimeError, TypeError) as error:
            _add_remedy(error)
            raise
        finally:
            self.tasks.current = outer
            _swap_running_loop(loop)

    def _suspend(self, awaited: object) -> None:
        if not isinstance(awaited, Operation):
            self.coroutine.throw(TypeError(_NOT_ASYNCIO))  # shows the user's line
            raise TypeError(_NOT_ASYNCIO)  # even if the coroutine has caught that
        if isinstance(awaited, AsyncCall):
            awaited.task.is_awaited = True
        awaited.then(lambda _: self.tasks.resume(self))

    def _finish(self, result: Any) -> None:
        if self._report is not None:
            self._report.finish(result)
            if isinstance(result, Id):  # `put` learns its key on the way
                self._report.target = self._report.target or int(result)
        if (call := self._end()) is not None:
            call.finish(result)

    def _fail(self, error: Exception, *, is_first: bool) -> None:
        if self._report is not None and isinstance(error, P2PError):
            self._report.fail(error)
        self._excuse_calls()
        call = self._end()
        if not self._has_receiver(error, call, is_first=is_first):
            raise error
        if call is not None:
            call.fail(error)  # type: ignore[arg-type]  # only a task gets other errors

    def _has_receiver(
        self, error: Exception, call: AsyncCall[Any] | None, *, is_first: bool
    ) -> bool:
        """Return whether the operation may take an error without it being lost."""
        if self.is_awaited:
            return True
        if not isinstance(error, P2PError):
            return False
        if self.parent is not None:  # it awaits the call later, or no longer needs it
            return not self.parent.has_ended or self.site in self.parent._awaited_sites
        if call is None or is_first:
            return False
        return bool(call._callbacks) or not self.is_background

    def _end(self) -> AsyncCall[Any] | None:
        """Emit a public call's event; return the operation, unless it was dropped."""
        call = self._call()
        self._call = lambda: None
        self.has_ended = True
        self.tasks.running.pop(self, None)
        if self._report is not None and self._report.done:
            self._report.steps = tuple(self.steps or ())
            self.tasks.protocol.ctx.emit(self._report.event())
        return call


class Tasks:
    """The tasks of one node. `current` is the one whose code is running."""

    def __init__(self, protocol: AsyncMethods) -> None:
        self.protocol = protocol
        self.current: Task | None = None
        self.running: dict[Task, None] = {}
        self.is_closed = False
        self._ready: deque[Task] = deque()
        self._is_resuming = False
        self._numbers = count(1)

    def start(
        self, coroutine: Coroutine[Any, Any, T], target: int | None = None
    ) -> AsyncCall[T]:
        """Start a task for the caller of the function that calls this.

        `target` is given for a public method: its key, or 0 if it takes none.
        """
        caller = sys._getframe(2)
        name: str = coroutine.__name__  # type: ignore[attr-defined]
        site = CallSite(caller.f_code.co_filename, caller.f_lineno, name)
        task = Task(self, coroutine, site)
        if task.parent is not None:
            try:
                task.parent.require_awaited()  # or `while True: self.sleep(1)` hangs
            except TypeError:
                coroutine.close()
                raise
        elif target is not None:
            now_s = self.protocol.ctx.now()
            task.report_as(Operation(task.name, target, next(self._numbers), now_s))
        try:
            return task.start()
        finally:
            self._run_ready()

    def operation_of(self, work: Awaitable[T]) -> Operation[T]:
        """Return an operation as it is, and start a task for a coroutine."""
        if isinstance(work, Operation):
            return work
        if isinstance(work, CoroutineType):
            return self.start(work)
        reason = (
            f"{brief(work)} cannot be awaited: pass the call of an async method, such "
            "as self.work(), with parentheses and without await"
        )
        raise TypeError(reason)

    def operations_of(
        self, calls: Iterable[Awaitable[T]], method: str
    ) -> list[Operation[T]]:
        """Return the operations of the calls that were passed to `method`."""
        if hasattr(calls, "__await__"):
            reason = f"{method} takes a list: write self.{method}([one, another])"
            raise TypeError(reason)
        return [self.operation_of(call) for call in calls]

    def spawn(self, work: Awaitable[T]) -> Operation[T]:
        """Return an operation that goes on in the background."""
        operation = self.operation_of(work)
        if isinstance(operation, AsyncCall):
            operation.task.detach(operation)
        else:
            operation.then(lambda ended: ended.result)  # raises its error
        return operation

    def outside(self, handler: Callable[..., T], *args: Any) -> T:
        """Call a handler as the driver would, so that it is not a part of any task."""
        task, self.current = self.current, None
        was_resuming, self._is_resuming = self._is_resuming, True
        try:
            return handler(*args)
        finally:
            self.current = task
            self._is_resuming = was_resuming

    def resume(self, task: Task) -> None:
        """Continue a task, but never in the middle of another task's code."""
        self._ready.append(task)
        self._run_ready()

    def _run_ready(self) -> None:
        if self.current is not None or self._is_resuming:
            return
        self._is_resuming = True
        try:
            while self._ready and not self.is_closed:
                self._ready.popleft().step()
        finally:
            self._is_resuming = False
            if self._ready:  # a `RemoteProtocolError` ends a step, but not the node
                self.protocol.ctx.after(0.0, self._run_ready)

    def close(self) -> None:
        """End all tasks; their ``finally`` blocks run, but reach nothing outside."""
        self.is_closed = True
        self.protocol.ctx = _EndedContext(self.protocol.ctx)  # type: ignore[assignment]
        self._ready.clear()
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

    def __getattr__(self, name: str) -> Callable[..., None]:
        return lambda *_args, **_kwargs: None


def as_task(method: Callable[..., Any]) -> Callable[..., Operation[Any]]:
    """Return a method that starts the ``async`` one, and returns its operation."""
    is_public = not method.__name__.startswith("_")
    parameters = list(_signature(method).parameters.values())[1:]
    keys = [one.name for one in parameters if one.annotation in (Id, "Id")]
    names = [one.name for one in parameters]

    @wraps(method)
    def start(self: AsyncMethods, /, *args: Any, **kwargs: Any) -> Operation[Any]:
        coroutine = method(self, *args, **kwargs)
        if not is_public:
            return self._async_tasks.start(coroutine)
        given = dict(zip(names, args, strict=False)) | kwargs
        key = given.get(keys[0]) if keys else None
        return self._async_tasks.start(
            coroutine, int(key) if isinstance(key, int) else 0
        )

    start.is_task = True  # type: ignore[attr-defined]
    return start


def _signature(method: Callable[..., Any]) -> inspect.Signature:
    """Return a signature, even if an annotation names a class that is defined later."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(method, annotation_format=Format.FORWARDREF)
    return inspect.signature(method)


def is_coroutine_function(method: object) -> bool:
    """Return whether a class attribute is a function defined with ``async def``."""
    return isinstance(method, FunctionType) and inspect.iscoroutinefunction(method)


async def first(operations: list[Operation[T]]) -> Operation[T]:
    """Return the first of these operations that ends."""
    race: Operation[Operation[T]] = Operation("first")
    for operation in operations:
        operation.then(race.finish)
    winner = await race
    for operation in operations:
        # A loop may race against one signal forever. A call keeps the callback, which
        # shows that its error was expected.
        if not isinstance(operation, AsyncCall):
            others = (one for one in operation._callbacks if one != race.finish)
            operation._callbacks = tuple(others)
    return winner


async def gather(operations: list[Operation[T]]) -> list[T]:
    """Return the results once all have ended, or raise the first one's error."""
    for ended in [_ending(operation) for operation in operations]:
        await ended
    return [operation.result for operation in operations]


def _ending(operation: Operation[Any]) -> Operation[Any]:
    """Return an operation that succeeds when this one ends in any way."""
    ended: Operation[Any] = Operation(operation.verb)
    operation.then(ended.finish)
    return ended


async def sleep(protocol: AsyncMethods, delay_s: float) -> None:
    """Wait for a timer."""
    timer: Operation[None] = Operation("sleep")
    protocol.ctx.after(delay_s, partial(timer.finish, None))
    await timer


def _swap_running_loop(loop: object) -> object:
    """Set this thread's running asyncio loop, and return the previous one."""
    # asyncio is slow to import, and no loop runs until it has been.
    asyncio = sys.modules.get("asyncio")
    if asyncio is None or not hasattr(asyncio, "_set_running_loop"):
        return None
    previous: object = asyncio._get_running_loop()
    asyncio._set_running_loop(loop)
    return previous


def _never_awaited(caller: str, site: CallSite) -> TypeError:
    return TypeError(
        f"{caller} never awaits its call of {site}. Put await before the call, or pass "
        "it to self.spawn(...) to run it in the background"
    )


def _add_remedy(error: Exception) -> None:
    """Say what to write, if an error comes from a missing ``await`` or from asyncio."""
    *_, (innermost, _) = traceback.walk_tb(error.__traceback__)
    if innermost.f_globals.get("__name__", "").startswith("asyncio."):
        remedy = _NOT_ASYNCIO
    elif AsyncCall.__name__ in str(error):
        remedy = _USE_AWAIT
    else:
        return
    if remedy not in str(error):  # it may pass through several tasks
        error.args = (f"{error}; {remedy}",)
