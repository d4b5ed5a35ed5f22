"""Lets code that serves several calls at once say for which one it works.

A timer or a task keeps the cause with which it began, see `Node.cause`. That is wrong
for a timer that many requests share, and for a queue. None of this changes a run.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import TypeVar

from p2pkit.core.driver import Node, NodeTimer

T = TypeVar("T")


def node_of(ctx: object) -> Node | None:
    """Return the node of a driver's context; None for a mock or a model."""
    node = getattr(ctx, "_node", None)
    return node if isinstance(node, Node) else None


def present_cause(ctx: object) -> int:
    """Return the cause for which a node is working now."""
    node = node_of(ctx)
    return node.cause if node else 0


def share_timer(
    timer: object, serves: Callable[[], Iterable[tuple[int, float]]]
) -> None:
    """Say which causes wait for a timer, and how long after it each is due."""
    if type(timer) is NodeTimer:
        timer._serves = serves


def as_maintenance(timer: T) -> T:
    """Return a timer for which no call waits, though one may have started it."""
    share_timer(timer, tuple)
    return timer


@contextmanager
def working_for(ctx: object, cause: int) -> Iterator[None]:
    """Do the work of a block for an earlier cause, as a task does when it wakes."""
    if (node := node_of(ctx)) is None:
        yield
        return
    before = node.cause
    node.cause = node._cause_after_wait(cause, "stated")
    try:
        yield
    finally:
        node.cause = before
