"""What a class needs for ``async def`` methods; `Protocol` derives from it.

``tasks.py`` runs the methods, and ``rpc.py`` matches their requests with replies.
"""

from collections.abc import Awaitable, Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

from p2pkit.core import tasks
from p2pkit.core.addresses import Address, Contact
from p2pkit.core.errors import validate
from p2pkit.core.message import Request
from p2pkit.core.operations import Operation
from p2pkit.core.rpc import Rpc

if TYPE_CHECKING:
    from p2pkit.core.context import Context

T = TypeVar("T")

DRIVER_HOOKS = (
    "choose_id", "on_closed", "on_connected", "on_ending", "on_lifecycle",
    "on_unreachable", "receive", "receive_stream", "restore", "start_converged", "stop",
)  # fmt: skip
"""Hooks that only drivers call; users stop and restart nodes through the cluster."""


SYNCHRONOUS_HOOKS = (*DRIVER_HOOKS, "inspect", "neighbors", "save")
"""Hooks that a driver does not wait for, so they cannot be ``async``."""

_HELPERS = ("ask", "first", "gather", "sleep", "spawn")


class AsyncMethods:
    """Turns a subclass's ``async`` methods into tasks, and offers what they await."""

    ctx: "Context"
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
        if cls._uses_asyncio:
            return
        for name, method in list(vars(cls).items()):
            if tasks.is_coroutine_function(method) and name not in SYNCHRONOUS_HOOKS:
                setattr(cls, name, tasks.as_task(method))

    def _take_replies(self: Any) -> None:
        """If the codec has a `Request`, pass all messages through `Rpc` first."""
        if getattr(getattr(self, "codec", None), "_has_requests", False):
            self.__rpc = Rpc(self, self.receive)
            self.receive = self.__rpc.receive

    def ask(
        self, peer: Address | Contact, request: Request, timeout_s: float = 2.0
    ) -> Operation[Any]:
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
        return self._async_tasks.start(self.__rpc.ask(peer, request, timeout_s))

    def sleep(self, delay_s: float) -> Operation[None]:
        """Wait for a number of seconds, while the node goes on with other work."""
        if self._async_tasks.current is None:
            reason = (
                "only an async def method can await self.sleep(...); elsewhere, write "
                "self.ctx.after(seconds, function)"
            )
            raise TypeError(reason)
        return self._async_tasks.start(tasks.sleep(self, delay_s))

    def first(self, calls: Iterable[Awaitable[Any]]) -> Operation[Operation[Any]]:
        """Wait until one of these calls has ended; the result is that call.

        Await it for its result or error. The others go on, and may be awaited later.
        """
        operations = self._async_tasks.operations_of(calls, "first")
        validate(operations, "first needs at least one call", operations, ValueError)
        return self._async_tasks.start(tasks.first(operations))

    def gather(self, calls: Iterable[Awaitable[T]]) -> Operation[list[T]]:
        """Wait until all these calls have ended; the result is a list of theirs.

        If any has failed, this fails with the error of the first in the list.
        """
        operations = self._async_tasks.operations_of(calls, "gather")
        return self._async_tasks.start(tasks.gather(operations))

    def spawn(self, call: Awaitable[T]) -> Operation[T]:
        """Let a call go on in the background; an exception in it crashes the node."""
        return self._async_tasks.spawn(call)

    @cached_property
    def _async_tasks(self) -> tasks.Tasks:
        return tasks.Tasks(self)

    def _close_async_tasks(self) -> None:
        """End the node's tasks; drivers call this when it dies or the run is over."""
        if "_async_tasks" in vars(self):
            self._async_tasks.close()
