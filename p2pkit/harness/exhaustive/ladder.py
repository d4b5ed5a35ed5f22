"""The bounds that a search chooses by itself, from the cheapest upward.

Most bugs need few calls, few late messages and few faults. Bounds that allow only those
take a small part of the time of the default ones.

Source: M. Musuvathi and S. Qadeer, "Iterative Context Bounding for Systematic Testing
of Multithreaded Programs", PLDI 2007.
"""

from collections.abc import Iterable, Mapping
from math import inf
from typing import Any

from p2pkit.harness.exhaustive.bounds import Bounds
from p2pkit.harness.faults.chaos import Chaos

ANY = None
"""In place of a number of late messages: any order, and duplicates."""

RUNGS = (  # calls, late messages, timers, restarts
    (2, 0, 0, 0),
    (1, 1, 2, 1),
    (2, 1, 0, 0),
    (2, 0, 2, 1),
    (3, 0, 0, 0),
    (1, ANY, 1, 1),
    (2, 2, 0, 0),
    (2, 1, 1, 1),
    (3, 1, 0, 0),
    (2, ANY, 0, 0),
    (2, 2, 2, 0),
    (1, 1, 4, 1),
    (3, 0, 2, 1),
    (2, 2, 1, 1),
    (2, ANY, 0, 1),
    (3, 2, 0, 0),
    (4, 1, 0, 0),
    (3, 1, 1, 1),
    (3, ANY, 0, 0),
    (3, ANY, 3, 1),
)

WALKS = 8, ANY, 6, 3
"""The bounds of the random walks that run beside the rungs."""


def is_open(given: Mapping[str, Any]) -> bool:
    """Return whether the user lets a search try longer runs than the default ones."""
    return "calls" not in given and "timers" not in given


def rungs(goal: Bounds, given: Mapping[str, Any]) -> list[Bounds]:
    """Return the bounds to search besides `goal`; each keeps the `given` ones."""
    distinct = list[Bounds]()
    for rung in RUNGS:
        bounds = _bounds_of(rung, goal, given)
        if bounds != goal and bounds not in distinct:
            distinct.append(bounds)
    return distinct


def widest(goal: Bounds, given: Mapping[str, Any], chaos: Any = None) -> Bounds:
    """Return the bounds of the random walks.

    Restarts are limited to the number of kills in the trial's `Chaos`, since the
    protocol need not survive more.
    """
    calls, late, timers, restarts = WALKS
    if isinstance(chaos, Chaos):
        restarts = min(restarts, chaos.kill)
    return _bounds_of((calls, late, timers, restarts), goal, given)


def _bounds_of(
    rung: tuple[int, int | None, int, int], goal: Bounds, given: Mapping[str, Any]
) -> Bounds:
    calls, late, timers, restarts = rung
    counts = {"calls": calls, "timers": timers, "restarts": restarts}
    if goal.until_s is not None:
        del counts["timers"]
    if not goal.restarts:
        del counts["restarts"]
    chosen: dict[str, Any] = {
        name: count if is_open(given) else min(count, getattr(goal, name))
        for name, count in counts.items()
        if name not in given
    }
    if late is not ANY and "late" not in given and not given.get("duplicates"):
        chosen |= {"late": late, "duplicates": False}
    return goal._replace(**chosen)


def covers(wider: Bounds, narrower: Bounds) -> bool:
    """Return whether one rung has all the runs of another."""
    return all(a >= b for a, b in zip(_sizes(wider), _sizes(narrower), strict=True))


def _sizes(bounds: Bounds) -> tuple[float, ...]:
    calls = bounds.calls if isinstance(bounds.calls, int) else len(bounds.calls)
    late = inf if bounds.late is None else bounds.late
    return calls, late, bounds.duplicates, bounds.timers, bounds.restarts


def highest(completed: Iterable[Bounds]) -> tuple[Bounds, ...]:
    """Return the rungs that no other one covers."""
    candidates = list(completed)
    return tuple(
        bounds
        for bounds in candidates
        if not any(other != bounds and covers(other, bounds) for other in candidates)
    )
