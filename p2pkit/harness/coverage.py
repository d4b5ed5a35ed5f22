"""Coverage: which events, messages and faults the seeds of a trial ever reached."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from p2pkit.cluster import Cluster
from p2pkit.cluster.nemesis import Step
from p2pkit.core import Event, Protocol
from p2pkit.harness.aiming import Aim
from p2pkit.harness.signals import simulation_of

CoverageSet = frozenset[tuple[str, str]]
"""Pairs of a group, such as ``events``, and a name."""

GROUPS = "events", "messages", "faults", "aims"


def reached(cluster: Cluster, steps: Iterable[Step], hit: Iterable[Aim]) -> CoverageSet:
    """Return one run's coverage; `hit` lists the targeted faults that fired."""
    run = cluster.run
    names = (
        {type(one.event).__name__ for one in run.trace},
        simulation_of(run).kinds_sent() if run.is_virtual else cluster.counters.sent,
        {one.do for one in steps} - {"call"},
        map(str, hit),
    )
    return frozenset(
        (x, y) for x, some in zip(GROUPS, names, strict=True) for y in some
    )


def count(
    protocol: type[Any], aims: Iterable[Aim], runs: Sequence[CoverageSet]
) -> dict[str, dict[str, int]]:
    """Count the runs that reached each item, including items with a count of zero."""
    counts = Counter[tuple[str, str]]()
    for one, times in Counter(runs).items():
        counts.update(dict.fromkeys(one, times))
    messages = getattr(getattr(protocol, "codec", None), "types", ())
    counts.update({("events", name): 0 for name in _events_of(protocol)})
    counts.update({("messages", one.__name__): 0 for one in messages})
    counts.update({("aims", str(one)): 0 for one in aims})
    found = {
        group: {name: n for (its, name), n in sorted(counts.items()) if its == group}
        for group in GROUPS
    }
    return {group: some for group, some in found.items() if some}


def _events_of(protocol: type[Any]) -> set[str]:
    """Return the events that a protocol's module defines or its methods refer to."""
    found = set()
    for base in protocol.__mro__:
        for method in vars(base).values() if base is not Protocol else ():
            for name, one in getattr(method, "__globals__", {}).items():
                if isinstance(one, type) and issubclass(one, Event):
                    is_own = one.__module__ == base.__module__
                    is_used = is_own or name in method.__code__.co_names
                    if is_used and not one.__subclasses__():
                        found.add(one.__name__)
    return found


def describe_missed_aim(counts: Mapping[str, Mapping[str, int]]) -> str:
    """Describe a targeted fault that fired in no run; return "" if all fired."""
    for name, runs in counts.get("aims", {}).items():
        if not runs:
            return f"The aim '{name}' never hit: check its trigger, its node and at_s."
    return ""
