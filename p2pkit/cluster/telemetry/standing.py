"""Finds the timers and tasks that may send for a call without having its cause.

That is all of them, except those of which their class has stated what they serve.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import cache, partial
from typing import Any, NamedTuple

from p2pkit.core import Node, NodeState
from p2pkit.core.causes import Stated, stated_of
from p2pkit.core.driver import VIA_TIMER, NodeTimer
from p2pkit.core.tasks import AsyncTask, Tasks
from p2pkit.protocols.registry import find_description

_CORE = "p2pkit.core"
"""Its timers resend a request, or wake a task, which is listed in their place."""

_SEAT = "p2pkit.cluster.room.seat"
"""Its timers are those of a guest, whose laptop says which of them count."""

_GUEST = "a guest's timer or method"
_UNNAMED = "a timer"  # a lambda; every task has a name
_TIMER = "the protocol's periodic rounds", "the timer {}"
_TASK = "a background method", "the background method {}"
_CALL = "another call", "another call ({})"
"""What a sentence calls each kind of work: p2pkit's own, and the user's."""

BUILT_IN_TITLES = frozenset(built_in for built_in, _ in (_TIMER, _TASK, _CALL))
"""The titles of work whose code the user cannot change."""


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

    def new(self, present: Iterable[Standing]) -> list[Standing]:
        """Return those that no earlier call has returned."""
        new = [work for work in dict.fromkeys(present) if work not in self._listed]
        self._listed.update(new)
        return new

    def waiting(
        self, nodes: Iterable[Node], timers: Iterable[NodeTimer]
    ) -> Iterator[Standing]:
        """Yield those among some timers, and among the tasks of some nodes."""
        yield from self._of_timers(timers)
        for node in nodes:
            if node.state is NodeState.DEAD:
                continue
            for tasks in node._tasks:
                if not isinstance(tasks, Tasks):  # a seat
                    for cause in tasks.standing_causes():
                        yield Standing(node.name, cause & ~VIA_TIMER, _GUEST)
                    continue
                for task in tasks.running:
                    if task.parent not in tasks.running:
                        yield from self._of_task(node, task)

    def acting(self, node: Node, fired: NodeTimer | None) -> Iterator[Standing]:
        """Yield the task that a node is running, and the timer that has just fired."""
        if fired is not None and fired._node is node:
            yield from self._of_timers([fired])
        for tasks in node._tasks:
            if isinstance(tasks, Tasks) and (task := tasks.current) is not None:
                while task.parent is not None and task.parent in tasks.running:
                    task = task.parent
                yield from self._of_task(node, task)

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

    def _of_task(self, node: Node, task: AsyncTask[Any]) -> Iterator[Standing]:
        coroutine: Any = task.coroutine
        frame = coroutine.cr_frame
        if frame is None or stated_of(task):
            return
        words = _CALL if task.is_public and not task.is_spawned else _TASK
        module = frame.f_globals.get("__name__", "")
        name = coroutine.__qualname__
        if title := self._title_of(type(node.protocol), module, name, words):
            yield Standing(node.name, task.cause & ~VIA_TIMER, title)


def _maintenance_of(kind: type) -> set[str]:
    """Return the modules and methods that a class and its bases call maintenance."""
    descriptions = (find_description(base)[1] for base in kind.__mro__)
    return {_CORE, _SEAT}.union(
        *(description._maintenance for description in descriptions)
    )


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
    built_in, named = words
    if module.startswith("p2pkit."):
        return built_in
    return named.format(method) if method.isidentifier() else _UNNAMED
