"""Joins the ``async def`` sequences of a protocol to its parts that use callbacks.

A task for each query would make lookups much slower, so the DHTs keep callbacks there.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from p2pkit.core import Context, Operation, P2PError
from p2pkit.core.tasks import Tasks


def result_of[T](start: Callable[[Callable[[T], None]], object]) -> Operation[T]:
    """Call a function that passes its result to a callback; return what to await."""
    operation: Operation[T] = Operation("result")
    start(operation.finish)
    return operation


def end_of(start: Callable[[Callable[[], None]], object]) -> Operation[None]:
    """Call a function that reports its end to a callback; return what to await."""
    operation: Operation[None] = Operation("end")
    start(partial(operation.finish, None))
    return operation


def delay(ctx: Context, delay_s: float) -> Operation[None]:
    """Return an operation that ends after this time."""
    return end_of(partial(ctx.after, delay_s))


def run_as[T](
    operation: Operation[T], tasks: Tasks, work: Awaitable[T]
) -> Operation[T]:
    """Start a sequence whose result or `P2PError` ends an operation; return that."""

    async def run() -> None:
        try:
            result = await work
        except P2PError as error:
            tasks.outside(operation.fail, error)
        else:
            tasks.outside(operation.finish, result)

    tasks.spawn(run())
    return operation
