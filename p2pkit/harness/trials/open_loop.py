"""Open-loop workloads: calls at random times, which do not wait for each other."""

from collections.abc import Callable, Hashable, Iterator, Mapping, Set
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.harness.support.workload_types import Arguments, draw_args
from p2pkit.observe.values import frozen

MAX_DRAWS = 10
"""Attempts to draw a value that has not been written yet."""

FAVORITE_WEIGHT = 4
"""Relative weight of the method that a seed picks to be called most often."""


class OpenLoopWorkload(NamedTuple):
    """Draws the calls of a dictionary workload."""

    calls: Mapping[str, Arguments]
    nodes: int
    writes: Set[str]  # the methods whose arguments must not repeat
    write_pause_s: tuple[float, float] = 0.0, 0.0  # from when until when none is called

    def draw_calls(
        self,
        rng: Rng,
        rate_hz: float,
        from_s: float,
        goes_on: Callable[[float], bool],
        favorite: str | None,
        written: set[Hashable],
    ) -> Iterator[Step]:
        """Yield calls from `from_s` on, for as long as `goes_on` accepts their time."""
        at_s = from_s + rng.expovariate(rate_hz)
        verbs = sorted(self.calls)
        verbs += [favorite] * (FAVORITE_WEIGHT - 1) if favorite else []
        nodes = range(self.nodes)
        pause_from_s, pause_until_s = self.write_pause_s
        while verbs and goes_on(at_s):
            verb = rng.choice(verbs)
            node = rng.choice(nodes)
            args = self.draw_arguments(rng, verb, written)
            step = Step(round(at_s, 6), "call", (node, verb, *args))
            if not (verb in self.writes and pause_from_s <= step.at_s < pause_until_s):
                yield step
            at_s += rng.expovariate(rate_hz)

    def draw_arguments(
        self, rng: Rng, verb: str, written: set[Hashable]
    ) -> tuple[Any, ...]:
        """Draw the arguments of a call; for one of `writes`, distinct ones.

        An outage leaves many calls concurrent, and the check of a register then gives
        up if a value is written twice.
        """
        first = draw_args(self.calls[verb], rng)
        if verb not in self.writes:
            return first
        others = (seeded(len(written), n, verb) for n in range(MAX_DRAWS))
        for args in chain([first], map(partial(draw_args, self.calls[verb]), others)):
            if (key := frozen(args)) not in written:
                written.add(key)
                return args
        return first
