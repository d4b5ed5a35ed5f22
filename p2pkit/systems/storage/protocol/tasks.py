"""Concurrent work of a store node, which its ``async`` functions share.

Nothing blocks: the node handles other messages while a function waits, so its state
may have changed after each ``await``.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from p2pkit.core import Operation, P2PError
from p2pkit.core.tasks import Tasks


def start[T](tasks: Tasks, work: Callable[[], Awaitable[T]], verb: str) -> Operation[T]:
    """Start work whose `P2PError` is its outcome, and does not crash the node."""
    operation: Operation[T] = Operation(verb)

    def on_end(ended: Operation[T]) -> None:
        try:
            result = ended.result
        except P2PError as error:
            operation.fail(error)
        else:
            operation.finish(result)

    try:
        started = tasks.operation_of(work())
    except P2PError as error:
        operation.fail(error)
    else:
        started.then(on_end)
    return operation


def gather(
    tasks: Tasks,
    calls: Iterable[Awaitable[Any]],
    until: Callable[[], bool] = lambda: False,
) -> Operation[None]:
    """Run calls concurrently, until all have ended, one fails or `until` is true.

    `until` is checked whenever a call ends. Unfinished calls keep running.
    """
    operation: Operation[None] = Operation("gather")
    running = [tasks.operation_of(call) for call in calls]
    left = len(running)

    def on_end(ended: Operation[Any]) -> None:
        nonlocal left
        left -= 1
        try:
            ended.result  # noqa: B018  # raises its error, which then counts as read
        except P2PError as error:
            operation.fail(error)
        else:
            if not left or until():
                operation.finish(None)

    for task in running:
        task.then(on_end)
    if not running:
        operation.finish(None)
    return operation


async def run_pooled[T](
    tasks: Tasks, run: Callable[[T], Awaitable[Any]], items: Iterable[T], at_once: int
) -> None:
    """Await `run` for each item, at most `at_once` at a time."""
    queue = iter(items)

    async def work() -> None:
        for item in queue:
            await run(item)

    await gather(tasks, (work() for _ in range(at_once)))
