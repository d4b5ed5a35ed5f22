"""Traces: a bounded, ordered log of a run's events, comparable byte for byte."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from copy import deepcopy
from hashlib import sha256
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, Any, get_args

from p2pkit.core.canonical import canonical
from p2pkit.core.events import Event, Finished, Record
from p2pkit.core.libraries import load
from p2pkit.core.trace_losses import Losses, warn_at_caller

if TYPE_CHECKING:
    import pandas as pd

DEFAULT_LIMIT = 200_000
"""Records that a trace keeps, unless `Cluster` is given another ``trace_limit``."""


class Trace:
    """The records of one run, oldest first.

    Parameters
    ----------
    limit : int
        Maximum number of records kept, at least 1. Older ones are dropped; `let_go`
        counts them, and `digest` still covers them. A query or a loop whose answer may
        lack one of them gives a warning.

    Examples
    --------
    >>> from p2pkit.core import Joined
    >>> trace = Trace(limit=2)
    >>> for second in range(3):
    ...     trace.append(Record(second, "n00", Joined(neighbors=second)))
    >>> trace
    <Trace: 2 records, 1 older discarded>
    >>> [record.event.neighbors for record in trace.since(1)]
    [1, 2]
    """

    def __init__(self, limit: int = DEFAULT_LIMIT) -> None:
        if limit < 1:
            reason = f"a trace keeps at least 1 record, not {limit}"
            raise ValueError(reason)
        self.limit = limit
        self.let_go = 0
        self._records: deque[Record] = deque()
        self._dropped_hash = sha256()
        self._losses = Losses()
        self._gap_at = -1  # records appended before the latest that never arrived

    def append(self, record: Record) -> None:
        """Add one record."""
        if len(self._records) >= self.limit:
            oldest = self._records.popleft()
            self._dropped_hash.update(_digested(oldest))
            self._losses.add(oldest)
            self.let_go += 1
        self._records.append(record)

    def of(self, *types: type[Event]) -> list[Record]:
        """Return the records whose event is an instance of one of these classes.

        A class also matches its earlier definitions, so the events are still found
        after its cell has run again or its module was reloaded.
        """
        check_kinds(self, [kind.__name__ for kind in flatten_types(types)])
        records = kept(self)
        matching = {
            kind
            for kind in {type(record.event) for record in records}
            if issubclass(kind, types)
            or any(redefines(wanted, base) for wanted in types for base in kind.__mro__)
        }
        return [record for record in records if type(record.event) in matching]

    def since(self, count: int) -> list[Record]:
        """Return the kept records that came after the first `count` ever appended."""
        if count < self.let_go or count <= self._gap_at:
            self._warn("records")
        return list(self._records)[max(0, count - self.let_go) :]

    def digest(self) -> str:
        """Return the SHA-256 over every record appended so far, in hexadecimal.

        Two runs that saw the same events at the same times in the same order have
        the same digest, whatever their `limit`. Costs about 10 us an event.
        """
        digest = self._dropped_hash.copy()
        for record in kept(self):
            digest.update(_digested(record))
        return digest.hexdigest()

    def to_pandas(self) -> pd.DataFrame:
        """Return a table with one row per record: time, node, event and its fields.

        Steps are given as their number; `p2pkit.observe.paths.steps` tabulates them.

        Raises
        ------
        ModuleNotFoundError
            If pandas is missing; the message names the extra that brings it.
        """
        pandas = load("pandas", "view")
        rows = [row(record) for record in self]
        columns = dict.fromkeys(chain(["at_s", "node", "event"], *rows))
        table: pd.DataFrame = pandas.DataFrame(rows, columns=list(columns))
        return table

    def __iter__(self) -> Iterator[Record]:
        if self._losses.count:
            self._warn("records")
        return iter(kept(self))

    def __reversed__(self) -> Iterator[Record]:
        yield from reversed(kept(self))
        if self._losses.count:  # a search that ends sooner has missed nothing
            self._warn("records")

    def __len__(self) -> int:
        return len(self._records)

    def __getitem__(self, index: int) -> Record:
        if self.let_go and index >= 0:
            self._warn("records")
        return self._records[index]

    def __repr__(self) -> str:
        gone = f", {self.let_go:,} older discarded" if self.let_go else ""
        return f"<Trace: {len(self):,} records{gone}>"

    def _note_gap(self, losses: Losses) -> None:
        """Note records that a host process dropped, before the rest of their batch."""
        self._losses.merge(losses)
        self._gap_at = self.let_go + len(self)

    def _warn(self, what: str) -> None:
        # No count: Python shows a repeated warning once only if its text is the same.
        remedies = []
        if self.let_go:
            remedies.append(f"pass Cluster a trace_limit= above {self.limit:,}")
        if self._gap_at >= 0:
            remedies.append(
                "emit fewer events at once, so that hosts can send them all"
            )
        remedy = ", and ".join(remedies) or "repeat the run"
        warn_at_caller(
            f"this result may be incomplete: the trace has dropped {what}; {remedy}"
        )


# For the kit's own readers, which take a trace or any other records. Each warns only of
# the losses that matter to it.


def _digested(record: Record) -> bytes:
    """Return what a digest covers; it is the same in versions without `is_empty`."""
    if type(event := record.event) is not Finished:
        return canonical(record)
    fields = [getattr(event, name) for name in event.__struct_fields__[:-1]]
    return canonical(["Record", record.at_s, record.node, ["Finished", *fields]])


def kept(records: Iterable[Record]) -> list[Record]:
    """Return the records, without a warning about those that a trace has dropped."""
    # A copy: the cluster's control thread may append while a cell reads.
    return list(records._records if isinstance(records, Trace) else records)


def dropped_count(trace: Trace) -> int:
    """Return how many records a trace lacks."""
    return trace._losses.count


def check_kinds(records: Iterable[Record], kinds: Iterable[str]) -> None:
    """Warn if a trace may have dropped events of the classes with these names."""
    if isinstance(records, Trace):
        lost = [kind for kind in sorted(kinds) if records._losses.may_include([kind])]
        if lost:
            records._warn(f"events ({', '.join(lost)})")


def may_lack_item(records: Iterable[Record], what: Any, origin_s: float = -inf) -> bool:
    """Return whether a trace may have dropped receipts of an item."""
    return isinstance(records, Trace) and records._losses.may_include_item(
        what, origin_s
    )


def check_item(records: Iterable[Record], what: Any, origin_s: float) -> None:
    """Warn if a trace may have dropped receipts of an item that began at `origin_s`."""
    if isinstance(records, Trace) and may_lack_item(records, what, origin_s):
        records._warn("receipts of this message")


def select(
    records: Iterable[Record], *types: type[Event], since_s: float = -inf
) -> list[Record]:
    """Return the records of these classes; warn of losses from `since_s` on."""
    if isinstance(records, Trace) and since_s <= records._losses.until_s:
        check_kinds(records, [kind.__name__ for kind in types])
    return [record for record in kept(records) if isinstance(record.event, types)]


def flatten_types(types: Any) -> list[type]:
    """Return the classes in tuples and unions, as `issubclass` accepts them."""
    if isinstance(types, type):
        return [types]
    parts = types if isinstance(types, tuple) else get_args(types)
    return [kind for part in parts for kind in flatten_types(part)]


def redefines(new: object, old: type) -> bool:
    """Return whether two classes are definitions of one global name."""
    return (
        isinstance(new, type)
        and (new.__module__, new.__qualname__) == (old.__module__, old.__qualname__)
        and "<locals>" not in old.__qualname__
    )


def row(record: Record) -> dict[str, Any]:
    """Return a copy of a record as a table row; ``steps`` becomes its length."""
    fields = {"at_s": record.at_s, "node": record.node}
    fields["event"] = type(record.event).__name__
    for name in record.event.__struct_fields__:
        value = getattr(record.event, name)
        fields[name] = len(value) if name == "steps" else _copy(value)
    return fields


def _copy(value: Any) -> Any:
    """Return a deep copy of mutable data, and any other value as it is."""
    with suppress(TypeError):
        hash(value)  # immutable, or an object that equals only itself
        return value
    with suppress(TypeError):  # a read-only view, such as a dict's keys, has no copy
        return deepcopy(value)
    return value
