"""Random schedules of faults for a trial; `cluster.nemesis` injects them."""

from collections.abc import Iterator, Sequence
from math import inf
from numbers import Integral, Real
from typing import Any

import msgspec

from p2pkit.cluster.injection.kinds import FAULTS, Fault
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import ClusterError, Rng, validate

MIN_DURATION_RATIO = 0.01
"""The shortest fault as a fraction of the longest; durations are log-uniform."""


class Chaos(msgspec.Struct, frozen=True, kw_only=True):
    """Random fault injection: how many faults of each kind in `FAULTS` a run gets.

    The faults end within 90% of the trial's `lasts_s`. Overlapping ones combine: two
    packet losses of 50% let a quarter through, and delays add up. A ``clock`` fault
    sets a rate of 0.3 to 3, and the latest one in effect counts. `at_once` does not
    cover the trial's plan.

    Parameters
    ----------
    lasts_s : float
        Maximum duration of a fault. Durations are log-uniform down to a hundredth of
        this, because faults that peers never detect find other bugs than long ones.
    at_once : int
        Maximum number of nodes that are down or paused at the same time. A fault that
        would exceed it is skipped.

    Examples
    --------
    >>> from p2pkit.core.driver import seeded
    >>> chaos = Chaos(kill=2, cut=1, at_once=1)
    >>> for step in chaos.steps(seeded(3), nodes=5, until_s=10.0):
    ...     print(step)
    6.074 s: kill n01, for 0.0681 s
    0.246 s: kill n03, for 0.274 s
    6.574 s: cut n00 off, for 0.0459 s
    """

    kill: int = 0
    wipe: int = 0
    power: int = 0
    tear: int = 0
    pause: int = 0
    slow: int = 0
    clock: int = 0
    clock_step: int = 0
    cut: int = 0
    mute: int = 0
    cut_link: int = 0
    mute_link: int = 0
    flap: int = 0
    loss: int = 0
    latency: int = 0
    duplication: int = 0
    reordering: int = 0
    corruption: int = 0
    lasts_s: float = 1.0
    at_once: int = 1

    def __post_init__(self) -> None:
        for name, value in msgspec.structs.asdict(self).items():
            if name == "lasts_s":
                wanted = "a finite number above 0"
                is_right = isinstance(value, Real) and 0 < float(value) < inf
            else:
                wanted = "an integer of at least 0"
                is_right = isinstance(value, Integral) and int(value) >= 0
            wanted = f"{name} of a Chaos must be {wanted}"
            validate(is_right, wanted, value, ClusterError)
        stops = [
            option
            for option, faults in _faults_by_option().items()
            if getattr(self, option, 0) and any(x.takes_node_down for x in faults)
        ]
        if stops and not self.at_once:
            reason = (
                f"with at_once=0 no node may be down, so {' and '.join(stops)} would "
                "never happen: pass at_once=1 or more"
            )
            raise ClusterError(reason)

    def steps(self, rng: Rng, nodes: int, until_s: float) -> Iterator[Step]:
        """Draw the faults of one run, all of which end before `until_s`."""
        down: list[tuple[float, float, int]] = []
        for option, faults in _faults_by_option().items():
            for _ in range(getattr(self, option, 0)):
                fault = rng.choice(faults) if len(faults) > 1 else faults[0]
                at_s = round(rng.uniform(0.0, until_s * 0.7), 6)
                most_s = until_s * 0.9 - at_s
                drawn_s = self.lasts_s * MIN_DURATION_RATIO ** rng.random()
                lasts_s = round(min(drawn_s, most_s), 6)
                meanwhile = {
                    node for a, b, node in down if a <= at_s + lasts_s and at_s <= b
                }
                free = [node for node in range(nodes) if node not in meanwhile]
                if fault.takes_node_down and (
                    len(meanwhile) >= self.at_once or not free
                ):
                    continue
                args = _draw(
                    fault, rng, free if fault.takes_node_down else range(nodes)
                )
                if fault.takes_node_down:
                    down.append((at_s, at_s + lasts_s, args[0]))
                yield Step(at_s, fault.name, args, lasts_s)


def _faults_by_option() -> dict[str, list[Fault]]:
    """Return the kinds of fault that each parameter of a `Chaos` counts."""
    by_option: dict[str, list[Fault]] = {}
    for fault in FAULTS.values():
        by_option.setdefault(fault.chaos_option, []).append(fault)
    return by_option


def _draw(fault: Fault, rng: Rng, nodes: Sequence[int]) -> tuple[Any, ...]:
    """Draw the affected nodes from `nodes`, and the magnitude."""
    some = fault.nodes
    if some is None:  # a proper subset, so that others remain
        some = rng.randrange(1, max(2, len(nodes)))
    wanted = "a fault of one link needs 2 nodes or more"
    validate(some <= len(nodes), wanted, len(nodes), ClusterError)
    who = rng.sample(nodes, some)  # the order is the direction of a link
    if fault.nodes is None:
        who.sort()
    amount = [round(rng.uniform(*fault.magnitude[:2]), 2)] if fault.magnitude else []
    return *who, *amount
