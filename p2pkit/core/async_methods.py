"""What a class needs for ``async def`` methods; `Protocol` derives from it.

``tasks.py`` runs the methods, ``rpc.py`` matches their requests with replies, and
``waiting.py`` has what else they wait for.
"""

import sys
from collections.abc import Awaitable, Iterable
from functools import cached_property, partial
from inspect import CO_COROUTINE, iscoroutinefunction
from numbers import Real
from types import FunctionType
from typing import TYPE_CHECKING, Any, ClassVar

from p2pkit.core import waiting
from p2pkit.core.addresses import Address, Contact
from p2pkit.core.causes import share_timer, stated_of
from p2pkit.core.errors import validate
from p2pkit.core.message import Request
from p2pkit.core.operations import Operation
from p2pkit.core.rpc import Rpc
from p2pkit.core.task_methods import as_task
from p2pkit.core.tasks import AsyncCall, Tasks
from p2pkit.introspection.call_sites import AWAITED, DISCARDED, KEPT, STORED, site_of

if TYPE_CHECKING:
    from p2pkit.core.context import Context


DRIVER_HOOKS = (
    "choose_id", "on_closed", "on_connected", "on_ending", "on_lifecycle",
    "on_unreachable", "receive", "receive_stream", "restore", "start_converged", "stop",
)  # fmt: skip
"""Hooks that only drivers call; users stop and restart nodes through the cluster."""


SYNCHRONOUS_HOOKS = (*DRIVER_HOOKS, "inspect", "neighbors", "save")
"""Hooks that a driver does not wait for, so they cannot be ``async``."""

_HELPERS = ("ask", "first", "gather", "quorum", "sleep", "spawn", "timeout", "wait_for")


class AsyncMethods:
    """Turns a subclass's ``async`` methods into tasks, and offers what they await."""

    ctx: Context
    __rpc: Rpc
    _uses_asyncio: ClassVar[bool] = False  # for its ``async`` methods, as an adapter

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        # In `class Node(Protocol, Mixin)`, our helpers must not hide the mixin's names.
        later_bases = cls.__mro__[cls.__mro__.index(AsyncMethods) + 1 :]
        for base in later_bases:
            for name in _HELPERS:
                is_ours = getattr(cls, name, None) is getattr(AsyncMethods, name)
                if is_ours and name in vars(base):
                    setattr(cls, name, vars(base)[name])
        wrap_async_methods(cls)

    def _take_replies(self: Any) -> None:
        """If the codec has a `Request`, pass all messages through `Rpc` first."""
        if getattr(getattr(self, "codec", None), "_has_requests", False):
            self.__rpc = Rpc(self, self.receive)
            self.receive = self.__rpc.receive

    def ask(
        self, peer: Address | Contact, request: Request, timeout_s: float = 2.0
    ) -> AsyncCall[Any]:
        """Send a request once; the result is the `Reply`, or `RequestTimeout`.

        The node may ask itself, which takes no message.
        """
        if not hasattr(self, "_AsyncMethods__rpc"):
            reason = (
                f"{type(self).__name__} cannot ask {type(request).__name__}: derive "
                "that from Request and its answer from Reply, and list both in the "
                "MsgpackCodec"
            )
            raise TypeError(reason)
        call: AsyncCall[Any] = self.__new_call("ask")
        self.__rpc.ask(call, peer, request, timeout_s)
        return call

    def sleep(self, delay_s: float) -> AsyncCall[None]:
        """Wait for a number of seconds, while the node goes on with other work."""
        if self._async_tasks.current is None:
            if sys._getframe(1).f_code.co_flags & CO_COROUTINE:
                self._async_tasks.refuse_asyncio()
            reason = (
                "only an async def method can await self.sleep(...); elsewhere, write "
                "self.ctx.after(seconds, function)"
            )
            raise TypeError(reason)
        call: AsyncCall[None] = self.__new_call("sleep")
        task = self._async_tasks.current
        cause = task.cause
        timer = self.ctx.after(delay_s, partial(call.finish, None))
        call.on_cancel = lambda _: timer.cancel()
        # A sleep that has lost its race in `first` wakes nothing.
        share_timer(
            timer,
            lambda: [(cause, 0.0)] if call._callbacks and not stated_of(task) else [],
        )
        return call

    def first(self, calls: Iterable[Awaitable[Any]]) -> AsyncCall[Operation[Any]]:
        """Wait until one of these calls has ended; the result is the first to end.

        Await it for its result or error. The others go on, and may be awaited later.
        """
        race: AsyncCall[Operation[Any]] = self.__new_call("first")
        operations = self.__operations_of(calls, race)
        validate(operations, "first needs at least one call", operations, ValueError)
        waiting.first(race, operations)
        return race

    def gather(
        self,
        calls: Iterable[Awaitable[Any]] | Awaitable[Any] = (),
        *more: Awaitable[Any],
        return_exceptions: bool = False,
    ) -> AsyncCall[list[Any]]:
        """Wait until all these calls have ended; the result is a list of theirs.

        It takes a list of calls, or each as an argument. If any has failed, it fails
        with the error of the first in the list; an exception that is not a `P2PError`
        ends it at once. With `return_exceptions`, errors take the place of results.
        """
        whole: AsyncCall[list[Any]] = self.__new_call("gather")
        awaitables: Any = (
            (calls, *more) if more or hasattr(calls, "__await__") else calls
        )
        operations = self.__operations_of(awaitables, whole)
        whole.parent = self._async_tasks.current
        is_ordered = not isinstance(awaitables, (set, frozenset))
        waiting.Gathering(whole, operations, return_exceptions, is_ordered=is_ordered)
        return whole

    def quorum[T](self, calls: Iterable[Awaitable[T]], size: int) -> AsyncCall[list[T]]:
        """Wait until `size` of these calls have succeeded; the result lists theirs.

        The results are in the order of their arrival, and the other calls go on. Once
        too many have failed with a `P2PError`, it fails with the last of those errors.
        Any other exception ends it at once.
        """
        whole: AsyncCall[list[T]] = self.__new_call("quorum")
        operations = self.__operations_of(calls, whole)
        is_possible = size in range(len(operations) + 1)
        wanted = (
            f"a quorum of {len(operations)} calls needs a size from 0 to that number"
        )
        validate(is_possible, wanted, size)
        whole.parent = self._async_tasks.current
        waiting.Quorum(whole, operations, size)
        return whole

    def timeout(self, delay: float | None) -> waiting.Timeout:
        """Limit the block of an ``async with`` to `delay` seconds; None is no limit.

        When the time is up, the call that the block awaits is canceled, and the block
        raises `RequestTimeout`, which is a `TimeoutError`.
        """
        if site_of(sys._getframe(1)).use == DISCARDED:
            reason = "a timeout limits a block: write async with self.timeout(seconds):"
            raise TypeError(reason)
        is_valid = isinstance(delay, Real | None)
        validate(is_valid, "a timeout is a number of seconds", delay, TypeError)
        return waiting.Timeout(self._async_tasks, delay)

    def wait_for[T](self, call: Awaitable[T], timeout: float | None) -> AsyncCall[T]:
        """Wait for a call; after `timeout` seconds, cancel it and time out."""
        tasks = self._async_tasks
        site = tasks.check_site(sys._getframe(1), "wait_for")
        limit = AsyncMethods.timeout(self, timeout)
        limited = waiting.wait_for(limit, tasks.operation_of(call))
        whole = tasks.start(limited, None, site)
        tasks.expect_use(whole, replaces_others=True)
        return whole

    def spawn[T](self, call: Awaitable[T]) -> AsyncCall[T]:
        """Let a call go on in the background; return it, to cancel or await it later.

        An exception that ends a method crashes the node, unless it is a `P2PError` and
        the call is kept: that is only logged. The timeout of a bare `ask` is ignored.
        """
        tasks = self._async_tasks
        use = site_of(sys._getframe(1)).use
        is_kept = use in (KEPT, STORED) or (
            use != DISCARDED and tasks.current is not None
        )
        return tasks.spawn(tasks.operation_of(call), is_kept=is_kept)  # type: ignore[return-value]

    def __new_call(self, verb: str) -> AsyncCall[Any]:
        """Return the operation of the helper that calls this."""
        tasks = self._async_tasks
        call: AsyncCall[Any] = AsyncCall(tasks, verb)
        call.site = site = tasks.check_site(sys._getframe(2), verb)
        if site.use != AWAITED:
            tasks.expect_use(call)
        return call

    def __operations_of[T](
        self, calls: Iterable[Awaitable[T]], whole: AsyncCall[Any]
    ) -> list[Operation[T]]:
        if hasattr(calls, "__await__"):
            verb = whole.verb
            reason = f"{verb} takes a list: write self.{verb}([one, another])"
            raise TypeError(reason)
        operations = list(map(whole.tasks.operation_of, calls))
        whole.tasks.expect_use(whole, replaces_others=True)
        return operations

    @cached_property
    def _async_tasks(self) -> Tasks:
        return Tasks(self)

    def _close_async_tasks(self) -> None:
        """End the node's tasks; drivers call this when it dies or the run is over."""
        if "_async_tasks" in vars(self):
            self._async_tasks.close()


def wrap_async_methods(kind: type) -> None:
    """Make each ``async`` method of a protocol and its bases start a task.

    A new cluster repeats this, since IPython's autoreload may have put an edited
    method's code in place of its wrapper's.
    """
    for base in kind.__mro__:
        if issubclass(base, AsyncMethods) and not base._uses_asyncio:
            for name, method in list(vars(base).items()):
                is_async = type(method) is FunctionType and iscoroutinefunction(method)
                if is_async and name not in SYNCHRONOUS_HOOKS:
                    setattr(base, name, as_task(method))
