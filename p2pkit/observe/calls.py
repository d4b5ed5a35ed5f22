"""The operation history: which node was called, when, and with what result."""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from itertools import count
from math import inf
from threading import get_ident
from typing import Any, Literal, NamedTuple
from zlib import crc32

import msgspec
from msgspec.structs import replace

from p2pkit.core import Id, LocalProtocolError, Recent
from p2pkit.observe.values import copied

MAX_VALUE_LENGTH = 256
"""Maximum length of a string or bytes value that a report prints in full."""

MAX_LONG_BYTES = 128 * 2**20
"""Maximum total size of the longer values that one history stores in full."""


class Call(msgspec.Struct, frozen=True):
    """One operation: a call of a node's method, as its client saw it.

    Parameters
    ----------
    node : int
        Index of the node that was called.
    verb, args : str, tuple
        Name of the method, and its arguments.
    began_s, ended_s : float
        Invocation and completion, in seconds of the run; `ended_s` is infinite while
        the outcome is unknown.
    outcome : {"ok", "failed", "unknown"}
        A failed operation had no effect. An unknown one may take effect at any time
        after its invocation, or never.
    result : object
        The return value, or the error message.
    began_seq, ended_seq : int
        Sequence numbers of invocation and completion, which order events with equal
        timestamps; 0 if they were not recorded.
    """

    node: int
    verb: str
    args: tuple[Any, ...]
    began_s: float
    ended_s: float = inf
    outcome: Literal["ok", "failed", "unknown"] = "unknown"
    result: Any = None
    began_seq: int = 0
    ended_seq: int = 0

    def ended(self, at_s: float, answer: Future[Any]) -> Call:
        """Return this call, completed at `at_s` with the outcome of `answer`."""
        error = answer.exception()
        if error is None:
            return self._with_outcome(at_s, "ok", answer.result(), 0)
        return self._with_error(at_s, error, 0)

    def _with_outcome(self, at_s: float, outcome: Any, result: Any, seq: int) -> Call:
        return replace(
            self, ended_s=at_s, outcome=outcome, result=result, ended_seq=seq
        )

    def _with_error(self, at_s: float, error: BaseException, seq: int) -> Call:
        if isinstance(error, LocalProtocolError):
            return self._with_outcome(at_s, "failed", str(error), seq)
        # A node that timed out or was killed may still have applied the operation.
        return self._with_outcome(inf, "unknown", str(error), 0)

    def said(self) -> str:
        """Return the call and its result as text, without the times."""
        asked = f"n{self.node:02}.{self.verb}({', '.join(map(shown, self.args))})"
        answer = f"-> {shown(self.result)}" if self.outcome == "ok" else self.outcome
        return f"{asked} {answer}"

    def __str__(self) -> str:
        if self.began_s == -inf:
            return f"initial value {shown(self.args[-1])}"
        until = "..." if self.ended_s == inf else f"{self.ended_s:.3f}"
        return f"{self.began_s:.3f} to {until}  {self.said()}"


def brief(value: Any) -> Any:
    """Abbreviate long strings and bytes to a prefix, their length and a checksum.

    Examples
    --------
    >>> brief(b"short"), brief(b"long " * 1000)
    (b'short', "b'long long long l'... 5,000 long, df905fff")
    """
    if not isinstance(value, (bytes, str)) or len(value) <= MAX_VALUE_LENGTH:
        return value
    data = value.encode(errors="replace") if isinstance(value, str) else value
    return f"{value[:16]!r}... {len(value):,} long, {crc32(data):x}"


def shown(value: Any) -> str:
    """Return the ``repr`` of a value for a report, abbreviated if it is long."""
    short = brief(value)
    try:
        return repr(value) if short is value else str(short)
    except ValueError:  # Python refuses to print an integer of thousands of digits
        return f"<{type(value).__name__} too large to show>"


class Operations(NamedTuple):
    """Counts of operations by outcome.

    Examples
    --------
    >>> print(Operations.of([Call(0, "read", (), 0.0)]))
    0 ok, 0 failed, 1 unknown
    """

    ok: int = 0
    failed: int = 0
    unknown: int = 0

    @classmethod
    def of(cls, calls: Iterable[Call]) -> Operations:
        """Count the outcomes of some calls."""
        outcomes: list[str] = [call.outcome for call in calls]
        return cls(*map(outcomes.count, cls._fields))

    def __str__(self) -> str:
        return f"{self.ok:,} ok, {self.failed:,} failed, {self.unknown:,} unknown"


class History:
    """The operations of one run, in order of invocation.

    Arguments and results are copied when they are recorded.

    Parameters
    ----------
    now : callable
        The run's clock, in seconds.
    limit : int
        Maximum number of calls; the oldest are dropped beyond it.

    Attributes
    ----------
    incomplete : str
        What was dropped or abbreviated; empty if nothing was. Consistency checkers
        report an incomplete history as inconclusive.
    """

    def __init__(self, now: Callable[[], float], limit: int = 200_000) -> None:
        self._now = now
        self._numbers = count(1)
        self._calls: Recent[int, Call] = Recent(limit)
        self._long_bytes = 0
        self._temporary_thread: int | None = None  # see `_temporary_calls`
        self._temporary_seqs = list[int]()
        self.incomplete = ""

    def invoke(
        self, node: int, verb: str, args: tuple[Any, ...], began_s: float
    ) -> Call:
        """Return a new call with its sequence number, before the node executes it."""
        args = tuple(map(self._store_value, args)) if args else ()
        seq = next(self._numbers)
        if self._temporary_thread and self._temporary_thread == get_ident():
            self._temporary_seqs.append(seq)
        return Call(node, verb, args, began_s, inf, "unknown", None, seq)

    def record(self, call: Call, answer: Future[Any]) -> None:
        """Store an invoked call, and its outcome when `answer` completes."""
        if answer.done():
            self._put(self._complete_call(call, answer))
        else:
            self._put(call)
            answer.add_done_callback(partial(self._on_end, call))

    def begin(
        self,
        node: int,
        verb: str,
        args: tuple[Any, ...],
        answer: Future[Any],
        began_s: float,
    ) -> None:
        """Invoke and record a call in one step."""
        self.record(self.invoke(node, verb, args, began_s), answer)

    def refuse(self, node: int, verb: str, args: tuple[Any, ...], reason: str) -> None:
        """Store a call that failed because its node was not running."""
        call = self.invoke(node, verb, args, self._now())
        self._put(call._with_outcome(call.began_s, "failed", reason, call.began_seq))

    @contextmanager
    def _temporary_calls(self) -> Iterator[None]:
        """Keep the calls that this thread makes in the block only until its end.

        An invariant sees its own calls, but they are no operations of the workload.
        """
        self._temporary_thread = get_ident()
        try:
            yield
        finally:
            self._temporary_thread = None
            while self._temporary_seqs:
                self._calls.pop(self._temporary_seqs.pop(), None)

    def _put(self, call: Call) -> None:
        calls = self._calls
        calls[call.began_seq] = call
        if len(calls) > calls.limit:
            calls.popitem(last=False)
            self.incomplete = f"only its last {calls.limit:,} operations were kept"

    def _on_end(self, call: Call, answer: Future[Any]) -> None:
        if call.began_seq in self._calls:
            self._calls[call.began_seq] = self._complete_call(call, answer)

    def _complete_call(self, call: Call, answer: Future[Any]) -> Call:
        at_s = self._now()
        seq = next(self._numbers)
        error = answer.exception()
        if error is not None:
            return call._with_error(at_s, error, seq)
        result = answer.result()
        if result is not None and type(result) is not int:  # these need no copy
            result = self._store_value(result)
        return replace(call, ended_s=at_s, outcome="ok", result=result, ended_seq=seq)

    def _store_value(self, value: Any) -> Any:
        if type(value) in (int, Id):
            return value
        if isinstance(value, (bytes, str)) and len(value) > MAX_VALUE_LENGTH:
            if self._long_bytes + len(value) > MAX_LONG_BYTES:
                self.incomplete = f"its values exceed {MAX_LONG_BYTES >> 20} MiB"
                return brief(value)
            self._long_bytes += len(value)
        return copied(value)

    def __iter__(self) -> Iterator[Call]:
        return iter(list(self._calls.values()))  # other threads may add calls

    def __len__(self) -> int:
        return len(self._calls)

    def __repr__(self) -> str:
        return "\n".join(map(str, self)) or "no calls"
