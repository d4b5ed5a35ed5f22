"""The bounds of a search, which make its states finite."""

from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from typing import Any, NamedTuple, Self

from p2pkit.core import LabError
from p2pkit.harness.support.validation import (
    is_integer,
    is_number,
    require,
    require_positive,
)

MAX_NODES = 5
"""Maximum nodes; the states grow exponentially with their number."""

DEFAULT_TICKS = 4
"""Number of ticks of the shared clock, unless ``tick_s`` is given."""


class Bounds(NamedTuple):
    """What may happen in one run; `Trial.explore` describes the fields."""

    nodes: int = 3
    calls: int | Sequence[Sequence[Any]] = 2
    timers: int = 2
    restarts: int = 0
    crashes: int = 0
    joins: int = 0
    duplicates: bool = True
    late: int | None = None
    until_s: float | None = None
    tick_s: float | None = None
    warm_up_s: float = 0.0
    seed: int = 0

    def updated(self, given: Mapping[str, Any]) -> Self:
        """Return these bounds with a user's changes, or raise `LabError`."""
        for name in given:
            if name not in self._fields:
                names = get_close_matches(name, self._fields) or self._fields
                reason = f"unknown search bound {name!r}: use {', '.join(names)}"
                raise LabError(reason)
        bounds = self._replace(**given)
        bounds._validate()
        if bounds.late is not None:
            wanted = "with late=, no message is duplicated: duplicates must be False"
            require(not given.get("duplicates"), wanted, True)
            bounds = bounds._replace(duplicates=False)
        if bounds.until_s is None:
            wanted = "without until_s= there is no shared clock: tick_s must be None"
            require(bounds.tick_s is None, wanted, bounds.tick_s)
            return bounds
        if "timers" in given:
            reason = "with until_s=, every timer fires when it is due: omit timers="
            raise LabError(reason)
        return bounds._replace(tick_s=bounds.tick_s or bounds.until_s / DEFAULT_TICKS)

    def _validate(self) -> None:
        counts = {
            name: getattr(self, name)
            for name in ("timers", "restarts", "crashes", "joins", "seed")
        }
        if self.late is not None:
            counts["late"] = self.late
        if not isinstance(self.calls, list | tuple):
            counts["calls"] = self.calls
        for name, count in counts.items():
            wanted = f"{name} must be an integer of at least 0"
            require(is_integer(count) and count >= 0, wanted, count)
        is_small = is_integer(self.nodes) and 1 <= self.nodes <= MAX_NODES
        wanted = f"a search takes at most {MAX_NODES} nodes: nodes must be 1 to 5"
        require(is_small, wanted, self.nodes)
        wanted = (
            f"one of the {self.nodes} nodes must be there first: joins must be less"
        )
        require(self.joins < self.nodes, wanted, self.joins)
        wanted = "duplicates must be True or False"
        require(isinstance(self.duplicates, bool), wanted, self.duplicates)
        require(is_number(self.warm_up_s), "warm_up_s must be seconds", self.warm_up_s)
        times = {"until_s": self.until_s, "tick_s": self.tick_s}
        times["warm_up_s"] = self.warm_up_s or None
        require_positive(**{name: x for name, x in times.items() if x is not None})

    def in_effect(self) -> dict[str, Any]:
        """Return the bounds that apply, as keywords that give the same search."""
        unused = "timers" if self.until_s else ""
        items = self._asdict().items()
        return {name: x for name, x in items if x is not None and name != unused}

    def __str__(self) -> str:
        return ", ".join(f"{name}={x!r}" for name, x in self.in_effect().items())

    def rung(self) -> str:
        """Return the bounds that a search varies by itself, as keywords."""
        network = "duplicates" if self.late is None else "late"
        varied = "calls", "timers", "restarts", network
        items = self.in_effect().items()
        return ", ".join(f"{name}={x!r}" for name, x in items if name in varied)

    def not_modeled(self) -> Iterator[str]:
        """Yield the kinds of runs that no search with these bounds has."""
        yield from ("pauses", "power failures", "lost disks", "corrupted messages")
        if not self.duplicates:
            yield "duplicated messages"
        if self.late is not None:
            yield "any other step while a prompt message is in flight"
        if self.until_s is not None:
            yield from (
                "clock drift",
                "steps between two ticks",
                "downtime of a restart",
            )
