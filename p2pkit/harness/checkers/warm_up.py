"""What the nodes did before a trial's workload, so that its measurements can omit it.

The cluster's own counters and trace stay whole: a property may need to know who was
elected during the warm-up.
"""

from collections import Counter
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from p2pkit.cluster import Cluster
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import Counters, Record
from p2pkit.core.driver import Tally
from p2pkit.core.trace import Trace, kept

_BEFORE_WORKLOAD = WeakKeyDictionary[ClusterRun, Counters]()


class WarmUp(NamedTuple):
    """What was counted during a warm-up, and the positions of its trace records."""

    counters: Counters
    positions: range = range(0)

    def other_records(self, trace: Trace) -> list[Record]:
        """Return the records from before and after the warm-up."""
        records = enumerate(kept(trace), trace.let_go)
        return [record for n, record in records if n not in self.positions]


def warm_up(cluster: Cluster, seconds: float) -> WarmUp:
    """Let `seconds` pass after the nodes have joined; the workload begins then."""
    joined = _BEFORE_WORKLOAD[cluster.run] = cluster.counters
    if not seconds:
        return WarmUp(Counters())
    first = _next_position(cluster.trace)
    cluster.advance(seconds)
    warm = _BEFORE_WORKLOAD[cluster.run] = cluster.counters
    return WarmUp(subtract(warm, joined), range(first, _next_position(cluster.trace)))


def workload_counters(run: Any) -> Counters:
    """Return a run's counters; in a trial, those since its workload began."""
    before = _BEFORE_WORKLOAD.get(run.run) if isinstance(run, Cluster) else None
    return subtract(run.counters, before or Counters())


def subtract(whole: Counters, part: Counters) -> Counters:
    """Return `whole` without `part`, and without the names that have nothing left."""
    return Counters(
        sent=_subtract_tallies(whole.sent, part.sent),
        received=_subtract_tallies(whole.received, part.received),
        rejected=dict(Counter(whole.rejected) - Counter(part.rejected)),
        dropped=dict(Counter(whole.dropped) - Counter(part.dropped)),
        events=whole.events - part.events,
    )


def _subtract_tallies(
    whole: dict[str, Tally], part: dict[str, Tally]
) -> dict[str, Tally]:
    rest = {}
    for name, tally in whole.items():
        taken = part.get(name, Tally())
        if messages := tally.messages - taken.messages:
            rest[name] = Tally(messages, tally.payload_bytes - taken.payload_bytes)
    return rest


def _next_position(trace: Trace) -> int:
    return trace.let_go + len(kept(trace))
