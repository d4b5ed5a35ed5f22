"""Finds the timers and tasks that may send for a call without having its cause.

That is all of them, except those of which their class has stated what they serve.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from typing import Any, NamedTuple

from p2pkit.core import Node, NodeState
from p2pkit.core.causes import Stated, stated_of
from p2pkit.core.driver import VIA_TIMER, NodeTimer
from p2pkit.protocols.registry import find_description

_CORE = "p2pkit.core"
"""Its timers resend a request, or wake a task, which is listed in their place."""

_TIMER = "a timer", "the timer {}"
_TASK = "a background method", "the background method {}"
_CALL = "another call", "another call ({})"
"""What a sentence calls each kind of work, without its name and with it."""


class Standing(NamedTuple):
    """A timer or a task of a node; `title` is what a sentence calls it."""

    node: str
    cause: int
    title: str


class StandingWork:
    """Lists each timer and task of some nodes once."""

    def __init__(self) -> None:
        self._listed = set[Standing]()
        self._title_of: Callable[..., str] = cache(
            partial(_title, cache(_maintenance_of))
        )

    def new(self, nodes: Iterable[Node], timers: Iterable[NodeTimer]) -> list[Standing]:
        """Return those that no earlier call has returned."""
        present = dict.fromkeys([*self._of_timers(timers), *self._of_tasks(nodes)])
        new = [standing for standing in present if standing not in self._listed]
        self._listed.update(new)
        return new

    def _of_timers(self, timers: Iterable[NodeTimer]) -> Iterator[Standing]:
        for timer in timers:
            node = timer._node
            call: Any = timer._call
            if node is None or call is None or type(timer._serves) is Stated:
                continue
            while isinstance(call, partial):
                call = call.func
            module = getattr(call, "__module__", None) or ""
            name = getattr(call, "__qualname__", "")
            title = self._title_of(type(node.protocol), module, name, _TIMER)
            if title and not timer.is_canceled:
                waits = timer._serves() if timer._serves else [(timer._cause, 0.0)]
                for cause, _ in waits:
                    yield Standing(node.name, cause & ~VIA_TIMER, title)

    def _of_tasks(self, nodes: Iterable[Node]) -> Iterator[Standing]:
        for node in nodes:
            if node.state is NodeState.DEAD:
                continue
            for tasks in node._tasks:
                running = getattr(tasks, "running", ())  # a seat has none of its own
                for task in running:
                    frame = task.coroutine.cr_frame
                    if frame is None or task.parent in running or stated_of(task):
                        continue
                    is_call = task.is_public and not task.is_spawned
                    words = _CALL if is_call else _TASK
                    module = frame.f_globals.get("__name__", "")
                    name = task.coroutine.__qualname__
                    if title := self._title_of(
                        type(node.protocol), module, name, words
                    ):
                        yield Standing(node.name, task.cause & ~VIA_TIMER, title)


def _maintenance_of(kind: type) -> set[str]:
    """Return the modules and methods that a class and its bases call maintenance."""
    descriptions = (find_description(base)[1] for base in kind.__mro__)
    return {_CORE}.union(*(description._maintenance for description in descriptions))


def _title(
    maintenance_of: Callable[[type], set[str]],
    kind: type,
    module: str,
    name: str,
    words: tuple[str, str],
) -> str:
    """Return what to call a timer's or a task's function; nothing for maintenance."""
    method = name.rpartition(".")[2]
    for stated in maintenance_of(kind):
        if stated == method or f"{module}.".startswith(f"{stated}."):
            return ""
    unnamed, named = words
    is_users = method.isidentifier() and not module.startswith("p2pkit.")
    return named.format(method) if is_users else unnamed
