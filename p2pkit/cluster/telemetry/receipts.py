"""Reads the events that report a broadcast: which one it is, and who knew it before.

A node reports a rumor once. If a restarted node publishes it again, the others report
nothing, and only the trace shows that they have it.
"""

import threading
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import takewhile

from msgspec.structs import asdict

from p2pkit.cluster.telemetry.causes import LogEntry
from p2pkit.core import Delivered, Event, Heard, Record
from p2pkit.core.events import PassedOn
from p2pkit.core.trace import Trace, kept
from p2pkit.core.trace_losses import receipt_of

Item = tuple[str, str]
"""A broadcast: the class of the events that report it, and its id as text."""


def item_of(entry: LogEntry, heard: Heard) -> Item:
    """Return the broadcast that an event reports; a user's may have any id."""
    is_relayed = isinstance(entry.what, PassedOn)
    return Delivered.__name__ if is_relayed else entry.kind, repr(heard.what)


def news_of(entry: LogEntry) -> Heard | None:
    """Return the receipt that an event reports, also at a node that only relays."""
    event = entry.what
    if isinstance(event, PassedOn):
        return Heard(event.what, event.peer, event.hops)
    return receipt_of(event)


def fields_of(entry: LogEntry) -> str:
    """Return what an event says about a broadcast, apart from how it arrived."""
    fields = asdict(entry.what)
    return repr([fields[name] for name in fields if name not in ("sender", "hops")])


class EarlierReceipts:
    """The receipts in a `trace` by broadcast, indexed only when they are asked for.

    `started_s` returns when a node last started, and infinity if it is dead.
    """

    def __init__(self, trace: Trace, started_s: Callable[[str], float]) -> None:
        self._trace = trace
        self._started_s = started_s
        self._by_item: dict[Item, list[Record]] = {}
        self._count = 0
        self._last: Record | None = None  # the latest that was read
        self._lock = threading.Lock()  # several views may show one cluster

    def of_holders(
        self,
        origins: Sequence[LogEntry],
        informed: Mapping[str, LogEntry],
        reached: Collection[str],
    ) -> dict[str, Record]:
        """Return the receipt of each node that had a call's broadcasts before the call.

        The call began them with the events `origins`, its messages arrived at the
        nodes `reached`, and those in `informed` have reported them since.
        """
        first, *rest = map(self._before, origins)
        holders = {x: first[x] for x in first if all(x in other for other in rest)}
        publishers = {origin.node for origin in origins}
        others = {x: record for x, record in holders.items() if x not in publishers}
        # An id that a holder reports again names something new, as a rewritten key.
        # A publisher may report all that it publishes, so then a receiver must decide.
        is_new = not others.keys().isdisjoint(informed)
        is_open = len(others) < len(holders) and others.keys().isdisjoint(reached)
        return {} if is_new or is_open else others

    def _before(self, origin: LogEntry) -> dict[str, Record]:
        """Return the earlier receipts of an event's item, from nodes' present lives."""
        if (item := _key_of(origin.what)) is None:
            return {}
        with self._lock:
            self._catch_up()
            return {
                record.node: record
                for record in self._by_item.get(item, ())
                if self._started_s(record.node) <= record.at_s < origin.at_s
            }

    def _catch_up(self) -> None:
        if not self._trace or self._trace[-1] is self._last:
            return
        if self._count > 2 * self._trace.limit:  # the trace has dropped most of them
            self._by_item.clear()
            self._count = 0
            self._last = None
        records = kept(self._trace)
        unread = list(takewhile(lambda x: x is not self._last, reversed(records)))
        for record in reversed(unread):
            if item := _key_of(record.event):
                self._by_item.setdefault(item, []).append(record)
                self._count += 1
        self._last = records[-1]


def _key_of(event: Event) -> Item | None:
    """Return an event's item; all subclasses of `Heard` give an item the same id."""
    if (heard := receipt_of(event)) is None:
        return None
    kind = Heard if isinstance(event, Heard) else type(event)
    return kind.__name__, repr(heard.what)
