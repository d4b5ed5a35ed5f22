"""A node's event loop: asyncio's own, with the node's clock and simulated sockets.

The loop never waits. The driver calls it when a datagram, a timer or a method call
arrives, and it runs until nothing is ready. Such a *turn* takes no virtual time.

The garbage collector is off during a turn, so a finalizer may run after the node's
folder is removed.
"""

# Overrides take any arguments, where typeshed ties them to the callback's.
# mypy: disable-error-code="override, assignment"

import asyncio
import ctypes
import errno
import gc
import selectors
import sys
import threading
import warnings
from asyncio import events, selector_events
from collections import deque
from collections.abc import Callable, Iterator
from contextvars import copy_context
from functools import cached_property, partial, partialmethod
from heapq import heapify, heappop, heappush
from itertools import count
from math import inf
from random import Random
from typing import Any, NoReturn

from p2pkit.aio.escapes import THREAD_REFUSAL, Halt, escape_error, refuse, running
from p2pkit.aio.executors import Executors
from p2pkit.aio.host import FIRST_FD, Host
from p2pkit.aio.sockets import SimSocket, os_error
from p2pkit.aio.standins import stable_hash
from p2pkit.core import Crashed, Event, P2PError, Timer
from p2pkit.core.causes import node_of, share_timer
from p2pkit.core.driver import VIA_TIMER

UPTIME_S = 100_000.0
"""The monotonic clock when a run begins. Programs take 0 to mean "long ago"."""

# After MAX_ROUNDS iterations of a busy loop, time advances by BUSY_S. A task that polls
# with ``sleep(0)`` thus sees timers and messages, as on a real loop.
MAX_ROUNDS = 100
BUSY_S = 0.001

# A loop that is busy for this many turns in a row gets fewer iterations in each, or an
# hour of polling would take as long to simulate.
MAX_BUSY_TURNS = 200
POLLING_ROUNDS = 4

# After this many reads in one turn, each read advances the node's clock. A loop that
# works until some time has passed thus ends, as on a real machine.
FREE_CLOCK_READS = 1000
CLOCK_READ_S = 20e-6

MAX_CLOCK_READS = 1_000_000
"""Maximum clock reads in one turn; more are treated as a busy wait."""

MAX_OWNER_WAIT_S = 130.0
"""Maximum extra time to await a failed task, while the task that created it still runs.
That one may first wait for a slow peer, and a TCP connect takes 127 s to time out."""

MAX_CANCELS = 20
"""Maximum attempts to cancel a dead node's tasks before abandoning them."""

MIN_SWEEP = 256
"""Minimum number of new timers between two removals of the cancelled ones."""

TOLERANCE_S = 1e-9
"""A timer may fire this much early, to absorb rounding errors in its delay."""

LATE_S = 1e-6
"""A timer's callback sees the clock this far past its deadline. On a real loop it is
always late; here, rounding would else make a measured sleep shorter than requested."""


class BackgroundError(Event, frozen=True):
    """A task or callback ended with an expected error that no code handled.

    Parameters
    ----------
    error : str
        The exception's class and message.
    where : str
        The line that raised it.
    """

    error: str
    where: str


class NodeFuture(asyncio.Future[Any]):
    """A future whose position in a set depends on the seed alone."""

    __hash__ = stable_hash


class NodeTask(asyncio.Task[Any]):
    """A task whose position in a set depends on the seed alone."""

    __hash__ = stable_hash


class NodeHandle(events.TimerHandle):
    """A scheduled callback, without the debugging support that asyncio's has."""

    __slots__ = ()
    __hash__ = object.__hash__
    __eq__ = object.__eq__
    _source_traceback = _repr = None
    _scheduled: bool  # as in asyncio: a timer that is not due yet

    def __repr__(self) -> str:
        return f"<Handle {self._callback!r}>"

    def __init__(self, when: float, callback: Any, args: Any, context: Any) -> None:
        self._when = when
        self._callback = callback
        self._args = args
        self._context = copy_context() if context is None else context
        self._cancelled = False

    def cancel(self) -> None:
        self._cancelled = True
        self._callback = self._args = None


_NO_SELECTOR = selectors.SelectSelector()


class NodeLoop(selector_events.BaseSelectorEventLoop):
    """The event loop of one node.

    `ctx`: the node's context, used only between turns, since on real sockets the driver
    reads the same clock that a turn replaces. `expected`: errors that are not bugs.
    `unretrieved_s`: how long a failed task may wait to be awaited.
    """

    host: Host
    disk: Any = None  # follows the node's files, if a trial has power failures
    _ready: deque[Any]
    _default_executor: Any

    def __init__(
        self, ctx: Any, expected: tuple[type[BaseException], ...], unretrieved_s: float
    ) -> None:
        super().__init__(_NO_SELECTOR)
        self._ctx = ctx
        self._unretrieved_s = unretrieved_s
        self.expected = *expected, asyncio.CancelledError
        self._debug = False
        self._transports = dict[int, Any]()
        self.rng: Random = ctx.rng
        self.now_s: float = UPTIME_S + ctx.now()
        self.driver_s = self.now_s  # which `now_s` may be slightly ahead of
        self.boot_s: float = ctx.epoch_s - UPTIME_S
        self.tasks: dict[asyncio.Future[Any], None] = {}
        self.woken: dict[SimSocket, None] = {}  # may be readable or writable
        self.after_turn: deque[Callable[[], object]] = deque()  # run when the turn ends
        self.scheduled_at = "an unknown line"
        self.is_dead = False
        self._thread = threading.get_ident()
        # Failed tasks that may still be awaited, and the latest time for that
        self._held_tasks: dict[Any, float] = {}
        self._timers: list[tuple[float, int, Any, int]] = []  # with their causes
        self._node = node_of(ctx)
        self._timer_seq = count()
        self._task_numbers = count(1)
        self._clock_reads = 0
        self._busy_turns = 0
        self._sweep_at = MIN_SWEEP
        self._alarm: Timer | None = None
        self._alarm_s = inf
        self._failure: BaseException | None = None
        self._failed_tasks: list[asyncio.Future[Any]] = []
        self.executors = Executors(self)
        self.reseed()

    def reseed(self) -> None:
        """Reseed the simulated OS entropy from the node's generator."""
        self._seed = self.rng.getrandbits(64)
        self.serials = count(self._seed >> 34)
        vars(self).pop("entropy", None)

    @cached_property
    def entropy(self) -> Random:
        """The source of `os.urandom`, which `random.seed` does not affect."""
        return Random(self._seed)

    # Turns

    def update_clock(self) -> None:
        """Update the time from the node's clock, before a turn."""
        self.driver_s = now_s = UPTIME_S + self._ctx.now()
        if now_s > self.now_s:
            self.now_s = now_s

    def enter(self, call: Callable[..., Any], *args: Any) -> Any:
        """Call a function with the node's loop, clocks and randomness installed."""
        outer = events._get_running_loop()
        outer_node = running.loop
        first_use, finalizer = sys.get_asyncgen_hooks()
        outer_task = outer and asyncio.current_task(outer)  # a cell in Jupyter
        if outer_task:
            asyncio._leave_task(outer, outer_task)  # type: ignore[arg-type]
        was_collecting = gc.isenabled()
        try:
            gc.disable()  # finalizers run at unseeded times and may draw random numbers
            events._set_running_loop(self)
            sys.set_asyncgen_hooks(None, self._finalize_generator)
            running.loop = self
            self._clock_reads = 0
            return call(*args)
        finally:
            running.loop = outer_node
            if was_collecting:
                gc.enable()
            sys.set_asyncgen_hooks(first_use, finalizer)
            events._set_running_loop(outer)
            if outer_task:
                asyncio._enter_task(outer, outer_task)  # type: ignore[arg-type]

    def turn(self) -> None:
        """Run ready callbacks, send their packets, and raise any unexpected error."""
        if self._ready or self.woken:
            self.enter(self._run)
        host = self.host
        if host.outbox or host.unflushed or host.blocking:
            host.flush()
        if (error := self._failure) is not None:
            # Drivers would treat a P2PError as a result, and not catch the others.
            if isinstance(error, P2PError | SystemExit | asyncio.CancelledError):
                wrapped = RuntimeError(f"unhandled {error!r}")
                raise wrapped.with_traceback(error.__traceback__) from error
            raise error
        self._set_alarm()
        while self.after_turn:
            self.after_turn.popleft()()

    def _run(self) -> None:
        ready = self._ready
        timers = self._timers
        is_polling = self._busy_turns > MAX_BUSY_TURNS and not self.is_dead
        self._busy_turns += 1
        for _ in range(POLLING_ROUNDS if is_polling else MAX_ROUNDS):
            if self.woken:
                self._poll_woken_sockets()
            if timers and timers[0][0] <= self.now_s + TOLERANCE_S:
                self._fire_timers()
            if not ready:
                self._busy_turns = 0
                break
            if not self._run_ready_callbacks():
                return
        while self._failed_tasks:
            self._check_retrieved(self._failed_tasks.pop(0))

    def _poll_woken_sockets(self) -> None:
        for sock in list(self.woken):
            if not sock.poll(self._ready):
                del self.woken[sock]

    def _run_ready_callbacks(self) -> bool:
        """Run the callbacks that are ready now; return whether the loop may go on."""
        ready = self._ready
        for _ in range(len(ready)):
            handle = ready.popleft()
            if handle._cancelled:
                continue
            try:
                handle._context.run(handle._callback, *handle._args)
            except Halt:
                if not self.is_dead:
                    return False
            except KeyboardInterrupt as error:  # a stuck task must not end cleanup
                if not (self.is_dead and hasattr(error, "is_watchdog")):
                    raise
            except (Exception, SystemExit, asyncio.CancelledError) as error:  # noqa: BLE001
                self._callback_failed(error, handle=handle)
        handle = None  # it may hold the last reference to a task, which may have failed
        return self._failure is None or self.is_dead

    def _fire_timers(self) -> None:
        timers = self._timers
        limit_s = self.now_s + TOLERANCE_S
        while timers and timers[0][0] <= limit_s:
            due_s, _, handle, _ = heappop(timers)
            handle._scheduled = False
            if not handle._cancelled:
                self.now_s = max(self.now_s, due_s + LATE_S)
                self._ready.append(handle)

    def _set_alarm(self) -> None:
        timers = self._timers
        if len(timers) > self._sweep_at:
            timers[:] = [timer for timer in timers if not timer[2]._cancelled]
            heapify(timers)
            self._sweep_at = 2 * len(timers) + MIN_SWEEP
        while timers and timers[0][2]._cancelled:
            heappop(timers)
        due_s = timers[0][0] if timers else inf
        if self._ready or self.woken or due_s <= self.now_s + TOLERANCE_S:
            due_s = max(self.driver_s + BUSY_S, self.now_s)
        if due_s < self._alarm_s:
            if self._alarm is not None:
                self._alarm.cancel()
            self._alarm_s = due_s
            self._alarm = self._ctx.after(due_s - self.driver_s, self._on_alarm)
            share_timer(self._alarm, self._causes)

    def _causes(self) -> Iterator[tuple[int, float]]:
        """Yield the cause of each timer, and how long after the alarm it is due."""
        if self._node and (self._ready or self.woken):
            yield self._node.cause, 0.0
        for due_s, _, handle, cause in self._timers:
            if not handle._cancelled:
                yield cause, due_s - self._alarm_s

    def _on_alarm(self) -> None:
        self._alarm = None
        self._alarm_s = inf
        self.update_clock()
        if self._node and self._timers and not (self._ready or self.woken):
            self._node.cause = self._timers[0][3] | VIA_TIMER
        self._fire_timers()
        self.turn()

    def dispose(self) -> None:
        """Unwind a dead node's tasks now, so that no finalizer runs in another node."""
        self.is_dead = True
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # about coroutines that never started
            self.enter(self._unwind)
        self._closed = True

    def _unwind(self) -> None:
        self._timers.clear()
        for _ in range(MAX_CANCELS):
            for task in list(self.tasks):
                task.cancel()
            for transport in list(self._transports.values()):
                transport.abort()
            self._run()
            if not (self.tasks or self._transports):
                break
        for task in self.tasks:  # closing it might loop forever, so it is never freed
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(task))
        self.after_turn.clear()
        self._ready.clear()
        self._timers.clear()

    # Errors

    def fail(self, error: BaseException) -> None:
        """Crash the node with this error when the current iteration ends."""
        if self._failure is None:
            self._failure = error

    def _report(self, error: BaseException) -> None:
        if self.is_dead:
            return
        if is_expected(error, self.expected):
            crash = Crashed.of(error)
            event = BackgroundError(crash.error, crash.where)
            self.after_turn.append(partial(self._ctx.emit, event))
        else:
            self.fail(error)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self.is_dead or running.loop is not self:  # from the garbage collector
            return
        error = context.get("exception")
        future = context.get("future")
        if (handler := self.get_exception_handler()) is not None:
            handler(self, context)
        # Libraries fail plain futures that nothing awaits, such as a close waiter.
        if error is not None and (future is None or isinstance(future, asyncio.Task)):
            self._report(error)

    def _callback_failed(self, error: BaseException, **more: Any) -> None:
        context = {"message": "Exception in callback", "exception": error}
        self.call_exception_handler(context | more)

    def _accept_connection2(
        self, factory: Any, sock: Any, *rest: Any, **kwargs: Any
    ) -> Any:
        def make_protocol() -> Any:
            try:
                return factory()
            except Exception as error:  # which asyncio logs only in debug mode
                sock.close()
                self._callback_failed(error)
                raise

        return super()._accept_connection2(make_protocol, sock, *rest, **kwargs)  # type: ignore[misc]

    def _on_task_done(self, task: Any) -> None:
        del self.tasks[task]
        self.expect_retrieval(task)
        if not task._log_traceback:
            task._aio_owner = None  # or each task would keep all its ancestors alive

    def expect_retrieval(self, task: Any) -> None:
        """Watch a finished task, `gather` or executor call for an unhandled error."""
        if task._log_traceback:  # it failed, and no code has asked for its result yet
            self._failed_tasks.append(task)

    def retrieval_wait_s(self) -> float:
        """Return how long it can take until a failed task crashes the node, or 0."""
        waits_s = [
            max(until_s - self.now_s, 0.0) + BUSY_S
            for task, until_s in self._held_tasks.items()
            if task._log_traceback and not is_expected(task._exception, self.expected)
        ]
        return 0.0 if self.is_dead else max(waits_s, default=0.0)

    def _check_retrieved(self, task: Any, *, is_last: bool = False) -> None:
        """Report a task's error; defer that if the program may still await it.

        A future's `_aio_owner` is the task or `gather` that should take its result.
        """
        until_s = self._held_tasks.pop(task, None)
        owner = getattr(task, "_aio_owner", None)
        is_owned = owner is not None and not owner.done()
        if not task._log_traceback or (is_owned and not hasattr(owner, "get_coro")):
            return  # `gather` takes every result, however long the others need
        unreferenced = object()
        if not is_last and sys.getrefcount(task) > sys.getrefcount(unreferenced):
            due_s = self.now_s + self._unretrieved_s
            until_s = until_s or due_s + MAX_OWNER_WAIT_S
            if is_owned and not is_expected(task._exception, self.expected):
                due_s = min(self.now_s + 1.0, until_s)  # to look at the owner again
            else:
                until_s = due_s
            self._held_tasks[task] = until_s
            check = partial(self._check_retrieved, task, is_last=due_s == until_s)
            self.call_at(due_s, check)
            return
        message = "Task exception was never retrieved"
        error = task.exception()
        handler = self.get_exception_handler()
        error.add_note(
            "No code awaited this result. If the error is harmless, add it to the "
            "adapter's expected_errors; if it is awaited late, raise unretrieved_s."
        )
        if handler is not None:
            handler(self, {"message": message, "exception": error, "future": task})
        self._report(error)

    # The event loop interface that asyncio calls

    def time(self) -> float:
        self._clock_reads += 1
        if self._clock_reads > FREE_CLOCK_READS and running.loop is self:
            self.now_s += CLOCK_READ_S
            if self._clock_reads > MAX_CLOCK_READS:
                self._clock_reads = 0
                refuse("a busy wait", "it blocks the event loop; use asyncio.sleep")
        return self.now_s + self.executors.slept_s

    def call_soon(self, callback: Any, *args: Any, context: Any = None) -> Any:
        if running.loop is not self and running.loop and not self.is_dead:
            refuse("waking another node", "keep locks, queues and events per node")
        handle = NodeHandle(0.0, callback, args, context)
        self._ready.append(handle)
        return handle

    def call_soon_threadsafe(self, callback: Any, *args: Any, **options: Any) -> Any:
        if running.loop is None and threading.get_ident() != self._thread:
            # A thread started outside the node
            self.fail(escape_error(*THREAD_REFUSAL))
        return self.call_soon(callback, *args, **options)

    def call_later(
        self, delay: float, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        return self.call_at(self.now_s + delay, callback, *args, context=context)

    def call_at(
        self, when: float, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        handle = NodeHandle(when + 0.0, callback, args, context)  # None is an error
        handle._scheduled = True
        cause = self._node.cause if self._node else 0
        order = next(self._timer_seq)  # FIFO for ties
        heappush(self._timers, (when, order, handle, cause))
        return handle

    get_debug = staticmethod(bool)  # a fast False: every future calls it

    def create_future(self) -> Any:
        return NodeFuture(loop=self)

    def create_task(self, coro: Any, *, name: Any = None, **options: Any) -> Any:
        name = f"Task-{next(self._task_numbers)}" if name is None else name
        factory: Any = self.get_task_factory()
        if factory is None:
            task = NodeTask(coro, loop=self, name=name, **options)
        else:
            task = factory(self, coro, **options)
            task.set_name(name)
        task._aio_owner = asyncio.current_task(self)  # type: ignore[attr-defined]
        self.tasks[task] = None  # else the garbage collector could end it at any time
        task.add_done_callback(self._on_task_done)
        return task

    def _finalize_generator(self, generator: Any) -> None:
        if not self.is_dead and running.loop is self:
            self.create_task(generator.aclose())

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:
        return self.executors.submit(executor or self._default_executor, func, args)

    # Sockets: in place of a selector, each socket holds its two callbacks.

    def socket_of(self, fd: Any) -> SimSocket:
        """Return the open socket that has this descriptor, or refuse a real one."""
        fd = fd if isinstance(fd, int) else fd.fileno()
        if 0 <= fd < FIRST_FD:
            refuse("a real file descriptor", "create the socket inside the node")
        if fd not in self.host.sockets:
            raise os_error(errno.EBADF)
        return self.host.sockets[fd]

    def _watch(
        self, direction: int, fd: Any, callback: Any, *args: Any, context: Any = None
    ) -> Any:
        sock = self.socket_of(fd)
        if (before := sock.handles[direction]) is not None:
            before.cancel()
        sock.handles[direction] = handle = NodeHandle(0.0, callback, args, context)
        if sock.is_ready(direction):
            self.woken[sock] = None
        return handle

    def _unwatch(self, direction: int, fd: Any) -> bool:
        sock = self.host.sockets.get(fd if isinstance(fd, int) else fd.fileno())
        if sock is None or (handle := sock.handles[direction]) is None:
            return False
        handle.cancel()
        sock.handles[direction] = None
        return True

    _add_reader = partialmethod(_watch, 0)
    _remove_reader = partialmethod(_unwatch, 0)
    _add_writer = partialmethod(_watch, 1)
    _remove_writer = partialmethod(_unwatch, 1)

    def release_transport(self, fd: int) -> None:
        """Release the transport of a socket that was closed."""
        self._transports.pop(fd, None)

    # Features that a simulated node does not support

    def is_running(self) -> bool:
        return not self.is_dead

    def _do_nothing(self, *_: Any) -> Any:
        """Ignore a call: no thread wakes this loop, and no signal reaches it."""

    _make_self_pipe = _write_to_self = __del__ = set_debug = _do_nothing
    add_signal_handler = remove_signal_handler = _do_nothing

    def _refuse_run(self, *_: Any) -> NoReturn:
        refuse("running or stopping the loop", "await the coroutine, or create a task")

    run_forever = run_until_complete = stop = close = _refuse_run

    async def _open_pipe(self, *_: Any, **__: Any) -> NoReturn:
        refuse("a pipe or Unix socket", "use TCP, or a method of the adapter")

    connect_read_pipe = connect_write_pipe = _open_pipe
    create_unix_connection = create_unix_server = _open_pipe

    async def _make_subprocess_transport(self, *_: Any, **__: Any) -> NoReturn:
        refuse("a subprocess", "replace it with a fake in the adapter")


def is_expected(error: BaseException, kinds: tuple[type[BaseException], ...]) -> bool:
    """Return whether an error, or every error of a group, is of one of these kinds."""
    if isinstance(error, BaseExceptionGroup) and not isinstance(error, kinds):
        return all(is_expected(exception, kinds) for exception in error.exceptions)
    return isinstance(error, kinds)
