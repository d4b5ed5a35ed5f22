"""Lets code that serves several calls at once say for which one it works.

A timer or a task keeps the cause with which it began, see `Node.cause`. That is wrong
for a timer that many requests share, and for a queue. None of this changes a run.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from p2pkit.core.driver import Node, NodeTimer
from p2pkit.core.errors import validate
from p2pkit.core.operations import Operation


@dataclass(frozen=True, slots=True)
class Stated:
    """A class's statement of all the causes for which a timer or a task sends."""

    causes: Callable[[], Iterable[int]]

    def __call__(self) -> list[tuple[int, float]]:
        """Return them as `share_timer` takes them."""
        causes = list(self.causes())
        is_valid = all(isinstance(cause, int) for cause in causes)
        validate(
            is_valid, "each must be a number from current_cause", causes, TypeError
        )
        return [(cause, 0.0) for cause in causes]


def node_of(ctx: object) -> Node | None:
    """Return the node of a driver's context; None for a mock or a model."""
    node = getattr(ctx, "_node", None)
    return node if isinstance(node, Node) else None


def current_cause(ctx: object) -> int:
    """Return a number for the call or message that a node is handling now.

    Keep it beside the work that you queue, and pass it to `working_for` later.
    """
    node = node_of(ctx)
    return node.cause if node else 0


def share_timer(
    timer: object, serves: Callable[[], Iterable[tuple[int, float]]]
) -> None:
    """Say which causes wait for a timer, and how long after it each is due."""
    if type(timer) is NodeTimer:
        timer._serves = serves


def as_queue_worker[T](timer: T, causes: Callable[[], Iterable[int]]) -> T:
    """State that a timer works off a queue, so that calls wait for their part of it.

    Parameters
    ----------
    timer : Timer or Operation
        What ``ctx.after`` or `Protocol.spawn` has returned; it is returned again.
    causes : function
        Returns the `current_cause` of each item that is still in the queue.
    """
    wanted = "give what self.ctx.after(...) or self.spawn(...) returns"
    validate(not callable(timer), wanted, timer, TypeError)
    validate(callable(causes), "causes must be a function", causes, TypeError)
    if isinstance(timer, Operation):
        task: Any = timer
        task._stated = Stated(causes)
    else:
        share_timer(timer, Stated(causes))
    return timer


def as_maintenance[T](timer: T) -> T:
    """State that a timer sends nothing for any call, so that no cost mentions it.

    No call waits for it or counts its messages, though one may have started it.

    Parameters
    ----------
    timer : Timer or Operation
        What ``ctx.after`` or `Protocol.spawn` has returned; it is returned again.
    """
    as_queue_worker(timer, _no_causes)
    if isinstance(timer, NodeTimer):
        timer._cause = 0
    return timer


def _no_causes() -> Iterable[int]:
    return ()


def is_maintenance(task: Any) -> bool:
    """Return whether `as_maintenance` was given this task, or one that called it."""
    stated = stated_of(task)
    return stated is not None and stated.causes is _no_causes


def stated_of(task: Any) -> Stated | None:
    """Return what was stated of a task, or else of the task that has called it."""
    while task is not None:
        if (stated := getattr(task, "_stated", None)) is not None:
            return stated  # type: ignore[no-any-return]
        task = task.parent
    return None


@contextmanager
def working_for(ctx: object, cause: int) -> Iterator[None]:
    """Count what a ``with`` block sends for the call of an earlier `current_cause`.

    The block must not ``await``. Pass the timer that runs it to `as_queue_worker`, so
    that the call waits for it. A timer that sends for no call goes to `as_maintenance`.
    """
    if (node := node_of(ctx)) is None:
        yield
        return
    before = node.cause
    node.cause = node._cause_after_wait(cause, "stated")
    try:
        yield
    finally:
        node.cause = before
