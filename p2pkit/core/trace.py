"""Traces: a bounded, ordered log of a run's events, comparable byte for byte."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from copy import deepcopy
from functools import partial
from hashlib import sha256
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, Any, cast, get_args, overload

from msgspec.structs import astuple

from p2pkit.core.canonical import canonical
from p2pkit.core.errors import LocalProtocolError
from p2pkit.core.events import Event, Finished, Record
from p2pkit.core.libraries import load
from p2pkit.core.trace_losses import IncompleteTrace, Losses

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
        counts them, and ``len``, indexes and `digest` still cover them. A query or a
        loop whose answer may lack one of them raises `LocalProtocolError`. Recent
        records can always be read from the end, as in ``trace[-10:]`` and
        ``trace.of(Finished)[-1]``.

    Examples
    --------
    >>> from p2pkit.core import Joined
    >>> trace = Trace(limit=2)
    >>> for second in range(3):
    ...     trace.append(Record(second, "n00", Joined(neighbors=second)))
    >>> trace
    <Trace: 3 records, the oldest 1 dropped>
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
        records = kept(self)
        matching = {
            kind
            for kind in {type(record.event) for record in records}
            if issubclass(kind, types)
            or any(redefines(wanted, base) for wanted in types for base in kind.__mro__)
        }
        found = [record for record in records if type(record.event) in matching]
        if lost := _lost_kinds(self, [kind.__name__ for kind in flatten_types(types)]):
            if self._gap_at >= self.let_go:  # records are missing in the middle
                raise self._error(lost)
            return cast("list[Record]", _Tail(found, partial(self._error, lost)))
        return found

    def since(self, count: int) -> list[Record]:
        """Return the records that came after the trace had the length `count`."""
        if self.let_go and count > self._count():
            reason = f"the trace has had fewer than {count:,} records: pass len(trace)"
            raise LocalProtocolError(reason)
        if count < self.let_go or count <= self._gap_at:
            raise self._error()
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

    def to_pandas(self) -> "pd.DataFrame":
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
            raise self._error()
        return iter(kept(self))

    def __reversed__(self) -> Iterator[Record]:
        yield from reversed(kept(self))
        if self._losses.count:  # a search that ends sooner has missed nothing
            raise self._error()

    def __len__(self) -> int:
        return self._count()

    def _count(self) -> int:
        """Return the length, also of an old stored trace whose ``len`` raises."""
        return self.let_go + len(self._records)

    def __bool__(self) -> bool:
        return bool(self._records)

    @overload
    def __getitem__(self, index: int) -> Record: ...
    @overload
    def __getitem__(self, index: slice) -> list[Record]: ...
    def __getitem__(self, index: int | slice) -> Record | list[Record]:
        positions = range(self._count())
        if not isinstance(index, slice):
            if positions[index] < self.let_go:
                raise self._error()
            return self._records[index if index < 0 else index - self.let_go]
        wanted = positions[index]
        if wanted and min(wanted[0], wanted[-1]) < max(self.let_go, self._gap_at):
            raise self._error()
        records = kept(self)
        return [records[position - self.let_go] for position in wanted]

    def __repr__(self) -> str:
        gone = f", the oldest {self.let_go:,} dropped" if self.let_go else ""
        return f"<Trace: {self._count():,} records{gone}>"

    def _note_gap(self, losses: Losses) -> None:
        """Note records that a host process dropped, before the rest of their batch."""
        self._losses.merge(losses)
        self._gap_at = len(self)

    def _error(self, what: str = "records") -> IncompleteTrace:
        remedy = f"pass Cluster a trace_limit= above {self.limit:,}"
        if self._gap_at >= 0 and not self.let_go:
            remedy = "its hosts could not send them, so repeat the run"
        return IncompleteTrace(
            f"the trace has dropped {what}, which this answer needs: {remedy}; or read "
            "only recent records, as in trace[-100:]"
        )


class _Tail(Sequence[Record]):
    """The records of a query that lacks older ones; readable only from the end."""

    def __init__(
        self, records: list[Record], error: Callable[[], IncompleteTrace]
    ) -> None:
        self._records = records
        self._error = error

    def __getitem__(self, index: Any) -> Any:
        if not _is_recent(index, len(self._records)):
            raise self._error()
        return self._records[index]

    def __reversed__(self) -> Iterator[Record]:
        yield from reversed(self._records)
        raise self._error()

    def __bool__(self) -> bool:
        return bool(self._records or len(self))

    def __len__(self) -> int:
        raise self._error()

    def __eq__(self, other: object) -> bool:
        raise self._error()

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"<The last {len(self._records):,} records; {self._error()}>"


def _is_recent(index: int | slice, count: int) -> bool:
    """Return whether an index or a slice reaches only the last `count` items."""
    if not isinstance(index, slice):
        return -count <= index < 0
    is_forward = index.step is None or index.step > 0
    oldest, newest = (index.start, index.stop)[:: 1 if is_forward else -1]
    return oldest is not None and -count <= oldest < 0 and (newest or 0) <= 0


# For the kit's own readers, which take a trace or any other records. Each raises only
# for the losses that matter to it.


def _digested(record: Record) -> bytes:
    """Return what a digest covers: not the fields that later versions have added."""
    if type(event := record.event) is not Finished:
        return canonical(record)
    *head, steps, error, _ = astuple(event)
    requests = [["Step", *astuple(step)[:6]] for step in steps]
    fields = [*head, requests, error]
    return canonical(["Record", record.at_s, record.node, ["Finished", *fields]])


def kept(records: Iterable[Record]) -> list[Record]:
    """Return the records, also of a trace that has dropped others."""
    # A copy: the cluster's control thread may append while a cell reads.
    return list(records._records if isinstance(records, Trace) else records)


def dropped_count(trace: Trace) -> int:
    """Return how many records a trace lacks."""
    return trace._losses.count


def check_kinds(records: Iterable[Record], kinds: Iterable[str]) -> None:
    """Raise if a trace may have dropped events of the classes with these names."""
    if isinstance(records, Trace) and (lost := _lost_kinds(records, kinds)):
        raise records._error(lost)


def _lost_kinds(trace: Trace, kinds: Iterable[str]) -> str:
    lost = [kind for kind in sorted(kinds) if trace._losses.may_include([kind])]
    return f"events ({', '.join(lost)})" if lost else ""


def check_item(records: Iterable[Record], what: Any, origin_s: float) -> None:
    """Raise if a trace may lack receipts of an item that began at `origin_s`."""
    if isinstance(records, Trace) and records._losses.may_include_item(what, origin_s):
        what = "receipts of this message"
        raise records._error(what)


def select(
    records: Iterable[Record], *types: type[Event], since_s: float = -inf
) -> list[Record]:
    """Return the records of these classes; raise for losses from `since_s` on."""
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
