"""A summary of the records that a trace lacks, and the error for a short answer."""

from collections.abc import Iterable
from functools import lru_cache
from math import inf
from typing import Any

import msgspec

from p2pkit.core.errors import LocalProtocolError
from p2pkit.core.events import Event, Heard, Record

MAX_ITEMS = 100_000
"""Maximum number of disseminated items whose dropped receipts are remembered."""


class IncompleteTrace(LocalProtocolError):
    """The answer to a query may need records that the trace has dropped."""


def receipt_of(event: Event) -> Heard | None:
    """Interpret an event as a `Heard`; return None if it does not report a receipt."""
    if isinstance(event, Heard):
        return event
    if not hasattr(event, "sender"):
        return None
    names = [name for name in event.__struct_fields__ if name != "sender"]
    values = [getattr(event, name) for name in names]
    ids = [value for value in values if isinstance(value, bytes)]
    what = (ids or values or [None])[0]
    return Heard(what, event.sender, getattr(event, "hops", 0))


RECEIPTS = "receipt of a message"
"""The kind of all events that `receipt_of` accepts."""


class Losses(msgspec.Struct):
    """What some dropped records were; a field that is None is unknown."""

    count: int = 0
    until_s: float = -inf  # the time of the latest
    # Names of their classes and bases: a class may be redefined, or not imported.
    kinds: set[str] | None = msgspec.field(default_factory=set)
    # Hashes of the items that they were receipts of; valid in this process only
    items: set[int] | None = msgspec.field(default_factory=set)

    def add(self, record: Record) -> None:
        """Note one dropped record."""
        self.count += 1
        self.until_s = max(self.until_s, record.at_s)
        if self.kinds is not None:
            self.kinds |= _kinds(type(record.event))
        if self.items is not None and (heard := receipt_of(record.event)):
            self.items.add(_hash(heard.what))
            if len(self.items) > MAX_ITEMS:
                self.items = None

    def merge(self, other: Losses) -> None:
        """Add the losses of another process."""
        self.count += other.count
        self.until_s = max(self.until_s, other.until_s)
        if self.kinds is not None:
            self.kinds = None if other.kinds is None else self.kinds | other.kinds
        if other.may_include([RECEIPTS]):
            self.items = None

    def may_include(self, kinds: Iterable[str]) -> bool:
        """Return whether an event of one of these kinds may have been dropped."""
        if self.kinds is None:
            return self.count > 0
        return not self.kinds.isdisjoint(kinds)

    def may_include_item(self, what: Any, origin_s: float) -> bool:
        """Return whether an item that began at `origin_s` may have lost a receipt."""
        if self.items is not None:
            return _hash(what) in self.items
        return self.may_include([RECEIPTS]) and origin_s <= self.until_s


@lru_cache(maxsize=1024)
def _kinds(event_class: type[Event]) -> frozenset[str]:
    names = frozenset(base.__name__ for base in event_class.__mro__)
    return names | {RECEIPTS} if hasattr(event_class, "sender") else names


def _hash(what: Any) -> int:
    try:
        return hash(what)
    except TypeError:  # all unhashable ids count as one
        return 0
