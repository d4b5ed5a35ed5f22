"""The journal: every call that changed a cluster, so that a run can be repeated.

A virtual run is determined by its seed and these calls. The passing of time is not an
entry: it is the gap between two of them. Each entry carries the state of the run before
and after it, so a replay that differs from the original is detected, never shown.
"""

import math
import threading
import warnings
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, nullcontext
from functools import lru_cache, wraps
from typing import Any, NamedTuple, Protocol, cast

from p2pkit.cluster.backends.carrier import require_outside_callback
from p2pkit.cluster.control.run import ClusterRun
from p2pkit.core import ClusterError, P2PError
from p2pkit.core.error_reports import fold_traceback
from p2pkit.sim import Simulation, interrupts

Owner = int | Callable[[Any], Any] | None
"""The object whose method is called: None for the cluster, an entry number for the
object that this entry returned, or a function that finds the object for a cluster."""

MAX_BYTES = 32_000_000
"""Maximum memory of a journal; beyond it the oldest entries are dropped."""

MAX_CHECKPOINTS = 20_000

NON_BLOCKING = frozenset({"begin", "at", "follow"})
"""The recorded calls that wait for no host."""

# Estimated memory of an entry, and of each item in its arguments.
ENTRY_BYTES = 800
ITEM_BYTES = 100

_NO_ITEMS: dict[Any, Any] = {}
"""Stands for every empty dictionary in the entries; a replay gets a copy."""


class State(NamedTuple):
    """A fingerprint of a run's state; on real sockets only the time."""

    at_s: float
    digest: int = 0  # of everything delivered


class NodeName(str):
    """A `Node` among the arguments; the handle itself would keep its cluster alive."""

    __slots__ = ()


class Entry(NamedTuple):
    """One recorded call."""

    number: int
    owner: Owner
    function: Callable[..., Any]
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    before: State
    after: State
    error: type[BaseException] | None
    size_bytes: int


class Journal:
    """The arguments that a cluster was made with, and the calls since.

    Attributes
    ----------
    arguments : dict
        Keyword arguments of `Cluster` that make the same cluster.
    entries : deque of Entry
        The latest calls, oldest first.
    count : int
        The total number of calls, including dropped ones.
    checkpoints : deque of State
        States between calls, for a replay to compare with.
    started_s : float
        When the first nodes had joined.
    rewinds : list of float
        The time that each rewind went back to.
    lock : RLock
        Held during each call in virtual time, so that calls do not interleave.
    """

    def __init__(self, arguments: dict[str, Any]) -> None:
        self.arguments = arguments
        self.entries: deque[Entry] = deque()
        self.checkpoints: deque[State] = deque(maxlen=MAX_CHECKPOINTS)
        self.started_s = 0.0
        self.rewinds: list[float] = []
        self.count = self._size_bytes = 0
        self.lock = threading.RLock()
        self.handles = weakref.WeakValueDictionary[Owner, Any]()
        self._callers: set[int] = set()  # threads that are inside a recorded call

    @property
    def is_complete(self) -> bool:
        """Whether no entry has been dropped."""
        return self.count == len(self.entries)

    def adopt(self, handle: Any, run: Any, owner: Owner) -> None:
        """Register `handle` so that calls of its methods are recorded too."""
        handle._origin = self, run, owner
        self.handles[owner] = handle

    def record(
        self,
        run: Any,
        owner: Owner,
        function: Callable[..., Any],
        first: Any,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Any:
        """Call `function`; record it unless called by a recorded call or a timer."""
        __tracebackhide__ = True
        me = threading.get_ident()
        call = function.__wrapped__  # type: ignore[attr-defined]
        if not run.is_virtual and call.__name__ not in NON_BLOCKING:
            require_outside_callback(run.carrier)  # before a part of it takes effect
        if me in self._callers or (run.is_virtual and run.carrier.is_in_event):
            return call(first, *args, **kwargs)
        args = tuple(map(_materialize, args))
        kwargs = {name: _materialize(value) for name, value in kwargs.items()}
        with self._undisturbed(run):
            before = fingerprint_of(run)
            result = None
            error = None
            changes = getattr(run.carrier, "changes", 0)
            self._callers.add(me)
            run.carrier.is_recorded = True
            try:
                result = call(first, *args, **kwargs)
            except BaseException as raised:
                error = type(raised)
                raise
            finally:
                self._callers.discard(me)
                run.carrier.is_recorded = False
                after = fingerprint_of(run)
                has_changed = run.is_virtual and (
                    after != before or run.carrier.changes != changes
                )
                if error is None or has_changed:
                    size = [ENTRY_BYTES]
                    entry = Entry(
                        self.count,
                        owner,
                        function,
                        _copy_argument(args, size),
                        _copy_argument(kwargs, size),
                        before,
                        after,
                        error,
                        size[0],
                    )
                    self._append(entry, run, result)
        return result

    def _undisturbed(self, run: Any) -> AbstractContextManager[None]:
        """Keep threads and Ctrl-C from separating a virtual change from its entry."""
        if run.is_virtual:
            return interrupts.deferred_with(self.lock, run.carrier.simulation)
        return nullcontext()

    def _append(self, entry: Entry, run: Any, result: Any) -> None:
        kind: Any = type(result)
        if _is_handle(kind):
            self.adopt(result, run, entry.number)
        self.entries.append(entry)
        self.count += 1
        self._size_bytes += entry.size_bytes
        while self._size_bytes > MAX_BYTES:
            self._size_bytes -= self.entries.popleft().size_bytes


class _Replayable(Protocol):
    """What a replay needs of a `Cluster`."""

    journal: Journal

    @property
    def run(self) -> ClusterRun: ...
    def now(self) -> float: ...
    def begin(self, *args: Any, **kwargs: Any) -> object: ...
    def __getitem__(self, name: str, /) -> object: ...


def record_calls[F: Callable[..., Any]](function: F) -> F:
    """Decorate a function to record its calls in the journal.

    Its first argument is a cluster, or an object that a recorded call returned.
    """

    @wraps(function)
    def wrapper(first: Any, /, *args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        attributes = vars(first)
        if "journal" in attributes:
            try:
                return first.journal.record(
                    first.run, None, wrapper, first, args, kwargs
                )
            except P2PError as error:
                fold_traceback(error)
                raise
        if "_origin" not in attributes:
            return function(first, *args, **kwargs)
        journal, run, owner = first._origin
        first = attributes.get("_replayed", first)
        return journal.record(run, owner, wrapper, first, args, kwargs)

    wrapper.is_recorded = True  # type: ignore[attr-defined]
    return cast("F", wrapper)


@lru_cache(maxsize=256)
def _is_handle(kind: type) -> bool:
    members = (member for base in kind.__mro__ for member in vars(base).values())
    return any(getattr(member, "is_recorded", None) is True for member in members)


def fingerprint_of(run: Any) -> State:
    """Return the current state of a run."""
    carrier = run.carrier
    return State(*carrier.state()) if run.is_virtual else State(carrier.now())


def _materialize(value: Any) -> Any:
    return list(value) if hasattr(type(value), "__next__") else value


def _copy_argument(value: Any, size: list[int]) -> Any:
    """Copy an argument for the journal, and add its memory to `size`."""
    kind = type(value)
    size[0] += ITEM_BYTES
    if kind in (bytes, str):
        size[0] += len(value)
    elif kind in (list, tuple):
        return kind([_copy_argument(element, size) for element in value])
    elif kind is dict:
        items = {name: _copy_argument(element, size) for name, element in value.items()}
        return items or _NO_ITEMS
    elif kind.__name__ == "Node" and hasattr(value, "_cluster"):
        return NodeName(value.name)
    return value


def _restore_argument(value: Any, cluster: _Replayable) -> Any:
    """Restore an argument for a replay: the inverse of `_copy_argument`."""
    kind = type(value)
    if kind in (list, tuple):
        return kind([_restore_argument(element, cluster) for element in value])
    if kind is dict:
        return {
            name: _restore_argument(element, cluster) for name, element in value.items()
        }
    return cluster[str(value)] if kind is NodeName else value


def decimal_steps(from_s: float, to_s: float) -> Iterator[float]:
    """Yield short decimal steps that lead from `from_s` exactly to `to_s`.

    Examples
    --------
    >>> list(decimal_steps(0.1, 0.1 + 0.2))
    [0.2]
    """
    while from_s < to_s:
        exact_s = to_s - from_s
        near = (exact_s, math.nextafter(exact_s, 0), math.nextafter(exact_s, math.inf))
        tried = (*(round(exact_s, digits) for digits in range(13)), *near)
        span_s = next(
            (step_s for step_s in tried if from_s + step_s == to_s), exact_s / 2
        )
        yield span_s
        from_s += span_s


def why_not_repeatable(cluster: _Replayable, until_s: float) -> str:
    """Return why the journal cannot replay up to `until_s`; empty if it can."""
    if not cluster.journal.is_complete:
        return (
            f"the run has made {cluster.journal.count:,} calls, and its journal keeps "
            f"only the latest {MAX_BYTES // 10**6} MB of them"
        )
    unrecorded_s = getattr(cluster.run.carrier, "unrecorded_s", math.inf)
    if unrecorded_s <= until_s:
        return (
            f"at {unrecorded_s:.3f} s the run was changed through cluster.run, which "
            "the journal does not record"
        )
    interrupted_s = _interrupted_s(cluster)
    if interrupted_s <= until_s:
        return (
            f"at {interrupted_s:.3f} s an interrupt ended a call, which a replay "
            "would run to its end; only the time before that can be repeated"
        )
    return ""


def _interrupted_s(cluster: _Replayable) -> float:
    """Return when Ctrl-C first cut short a recorded call or a node's code."""
    if not cluster.run.is_virtual:
        return math.inf
    entries = cluster.journal.entries
    times_s = [
        entry.after.at_s for entry in entries if entry.error is KeyboardInterrupt
    ]
    simulation: Simulation = cast("Any", cluster.run.carrier).simulation
    return min([simulation._cut_short_s, *times_s])


def replay(cluster: _Replayable, twin: _Replayable, at_s: float, keep: int) -> None:
    """Replay the journal of `cluster` on the new cluster `twin`, up to `at_s`.

    Calls made at that time or later are left out, except for the first `keep`. A
    protocol's method that was under way is started; for any other call that was, the
    replay ends where that call began.

    Raises
    ------
    ClusterError
        If the replay differs from the original.
    """
    handles: dict[Owner, Any] = {None: twin}
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # the original run has issued them
        if twin.now() > at_s:
            reason = (
                f"cannot rewind to {at_s:g} s: the nodes were joining until "
                f"{twin.now():g} s; choose a later time"
            )
            raise ClusterError(reason)
        for entry in list(cluster.journal.entries):
            if entry.before.at_s >= at_s and entry.number >= keep:
                break
            _advance(twin, entry.before.at_s)
            _require_same(twin, entry.before)
            if entry.after.at_s > at_s and entry.number >= keep:
                if entry.owner is None and entry.function.__name__ == "call":
                    args = _restore_argument(entry.args, twin)
                    _begin(twin, *args, **_restore_argument(entry.kwargs, twin))
                elif entry.function.__name__ != "step":
                    at_s = entry.before.at_s
                break
            try:
                repeat(entry, twin, handles)
            except Exception:
                if entry.error is None:
                    raise
            _require_same(twin, entry.after)
        passed = [
            checkpoint
            for checkpoint in cluster.journal.checkpoints
            if checkpoint.at_s <= at_s
        ]
        if passed and passed[-1].at_s > twin.now():
            _advance(twin, passed[-1].at_s)
            _require_same(twin, passed[-1])
        _advance(twin, at_s)
    twin.journal.checkpoints.extend(passed)
    twin.journal.lock = cluster.journal.lock
    twin.run.unreported_crashes.clear()
    twin.journal.rewinds = [*cluster.journal.rewinds, at_s]
    for owner, old in list(cluster.journal.handles.items()):
        if (new := owner(twin) if callable(owner) else handles.get(owner)) is not None:
            new._replayed = new
            old.__dict__ = new.__dict__
            twin.journal.handles[owner] = old


def repeat(entry: Entry, twin: _Replayable, handles: dict[Owner, Any]) -> Any:
    """Make a recorded call on another cluster; `handles` collects what calls return."""
    args = _restore_argument(entry.args, twin)
    kwargs = _restore_argument(entry.kwargs, twin)
    first = entry.owner(twin) if callable(entry.owner) else handles[entry.owner]
    handles[entry.number] = entry.function(first, *args, **kwargs)
    return handles[entry.number]


def pass_time(twin: _Replayable, from_s: float, to_s: float) -> None:
    """Let as much time pass as between two moments of the recorded run."""
    _advance(twin, to_s if twin.now() == from_s else twin.now() + (to_s - from_s))


def _begin(
    twin: _Replayable,
    index: int,
    verb: str,
    args: tuple[Any, ...] = (),
    kwargs: dict[str, Any] | None = None,
    timeout_s: float | None = None,
) -> None:
    twin.begin(index, verb, *args, **(kwargs or {}))


def _advance(twin: _Replayable, to_s: float) -> None:
    for span_s in decimal_steps(twin.now(), to_s):
        twin.run.carrier.advance(span_s)


def _require_same(twin: _Replayable, wanted: State) -> None:
    if fingerprint_of(twin.run) != wanted:
        reason = (
            "cannot rewind: a replay from the seed differs from this run at "
            f"{wanted.at_s:.3f} s. The protocol may use "
            "randomness or state outside its Context. The cluster is unchanged; "
            "choose an earlier time"
        )
        raise ClusterError(reason)
