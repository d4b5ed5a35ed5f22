"""Coverage: which events, messages and faults the seeds of a trial ever reached."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from p2pkit.cluster.injection.kinds import FAULTS
from p2pkit.cluster.injection.schedule import Step
from p2pkit.core import Counters, Event, Protocol, Record
from p2pkit.harness.faults.aims import Aim
from p2pkit.observe.calls import Operations

CoverageSet = frozenset[tuple[str, str]]
"""Pairs of a group, such as ``events``, and a name."""

GROUPS = "events", "messages", "faults", "aims"

MIN_KILL_SEEDS = 10
"""Number of seeds from which a search for crash bugs must have killed a node."""


class Exposure(NamedTuple):
    """How hard one run was."""

    killed: frozenset[int] = frozenset()
    outage_s: float = 0.0  # the longest time that a node was down or cut off
    max_down: int = 0  # the most nodes that were down at once
    notes: tuple[str, ...] = ()  # on coverage, each to follow "in 3 seeds, "
    gaps: tuple[str, ...] = ()  # likewise, what the trial asks for and the run lacks


def effective_faults(faults: Iterable[Step], nodes: int) -> list[Step]:
    """Drop the faults that had no effect, and shorten those that a later one ended."""
    effective = list[Step]()
    latest = dict[int, int]()  # each node's last outage in `effective`
    for step in faults:
        fault = FAULTS[step.do]
        if fault.nodes is None and len(set(step.nodes)) == nodes:
            continue  # no node is on the other side
        if fault.restarts_node or fault.takes_node_down:
            index = latest.get(step.args[0])
            if index is not None and (old := effective[index]).ends_s > step.at_s:
                if not fault.ends(FAULTS[old.do]):
                    continue
                effective[index] = replace(old, lasts_s=step.at_s - old.at_s)
            elif fault.restarts_node:
                continue  # the node is running
            if fault.takes_node_down:
                latest[step.args[0]] = len(effective)
        effective.append(step)
    return effective


def describe_idle(plan: Sequence[Step], due: list[Step], hit: list[Step]) -> list[str]:
    """Describe the planned faults in `due` that had no effect: those not in `hit`."""
    if not plan:
        return []
    planned = {(step.at_s, step.do) for step in plan}
    left = list(due)
    for fault in hit:  # its duration may have been shortened
        left.remove(
            next(step for step in left if replace(step, lasts_s=fault.lasts_s) == fault)
        )
    return [
        f"'{step}' had no effect" for step in left if (step.at_s, step.do) in planned
    ]


def aim_names(aims: Iterable[Aim]) -> list[str]:
    """Return a distinct name for each aim: those that read alike are numbered."""
    names = list(map(str, aims))
    return [x + f" (aim {n})" * (names.count(x) > 1) for n, x in enumerate(names, 1)]


def exposure(faults: Sequence[Step], ends_s: float) -> Exposure:
    """Measure the faults of a run that ended at `ends_s`."""
    down: dict[int, float] = {}  # until when each node is down
    outage_s = 0.0
    max_down = 0
    for fault in faults:
        until_s = min(fault.ends_s, ends_s)
        if FAULTS[fault.do].takes_node_down:
            down = {n: x for n, x in down.items() if x > fault.at_s}
            down[fault.args[0]] = until_s
            max_down = max(max_down, len(down))
        if FAULTS[fault.do].is_outage:
            outage_s = max(outage_s, until_s - fault.at_s)
    killed = frozenset(
        fault.args[0] for fault in faults if FAULTS[fault.do].crashes_node
    )
    return Exposure(killed, outage_s, max_down)


def describe_limits(runs: Sequence[Exposure], nodes: int, calls: Operations) -> str:
    """Say what some runs did not exercise."""
    spared = [n for n in range(nodes) if all(n not in run.killed for run in runs)]
    names = ", ".join(f"n{node:02}" for node in spared[:5])
    names += f" and {len(spared) - 5:,} more" if spared[5:] else ""
    who = "any node" if len(spared) == nodes else names
    parts = [f"a crash of {who}"] if spared else []
    outage_s = max(run.outage_s for run in runs)
    down = max(run.max_down for run in runs)
    parts += [f"an outage of more than {outage_s:.3g} s" if outage_s else "an outage"]
    parts += [f"{down + 1} nodes down at once"] if 0 < down < nodes else []
    share = calls.ok * 100 // max(1, sum(calls))
    notes = Counter(note for run in runs for note in (*run.gaps, *run.notes))
    lines = [f"In {n:,} of {len(runs):,} seeds, {note}." for note, n in notes.items()]
    last = f"Not exercised: {'; '.join(parts)}. {share}% of calls succeeded."
    return "\n".join([*lines, last])


def reached(
    records: Iterable[Record],
    counters: Counters,
    faults: Iterable[Step],
    hit: Iterable[str],
) -> CoverageSet:
    """Return one run's coverage; `hit` lists the targeted faults that fired."""
    covered = {("events", type(record.event).__name__) for record in records}
    covered |= {("messages", name) for name in counters.sent}
    covered |= {("faults", fault.do) for fault in faults}
    return frozenset(covered | {("aims", name) for name in hit})


def count(
    protocol: type[Any], aims: Iterable[Aim], runs: Sequence[CoverageSet]
) -> dict[str, dict[str, int]]:
    """Count the runs that reached each item, including items with a count of zero."""
    counts = Counter(item for run in runs for item in run)
    messages = getattr(getattr(protocol, "codec", None), "types", ())
    counts.update({("events", name): 0 for name in _events_of(protocol)})
    counts.update({("messages", message.__name__): 0 for message in messages})
    counts.update({("aims", name): 0 for name in aim_names(aims)})
    items = sorted(counts.items())
    by_group = {
        wanted: {name: n for (group, name), n in items if group == wanted}
        for wanted in GROUPS
    }
    return {group: some for group, some in by_group.items() if some}


def _events_of(protocol: type[Any]) -> set[str]:
    """Return the events that a protocol's module defines or its methods refer to."""
    events = set()
    for base in protocol.__mro__:
        if base is Protocol:
            continue
        for method in vars(base).values():
            for name, candidate in getattr(method, "__globals__", {}).items():
                if isinstance(candidate, type) and issubclass(candidate, Event):
                    is_own = candidate.__module__ == base.__module__
                    is_used = is_own or name in method.__code__.co_names
                    if is_used and not candidate.__subclasses__():
                        events.add(candidate.__name__)
    return events
