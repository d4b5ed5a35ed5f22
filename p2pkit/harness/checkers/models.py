"""Sequential models: what a single copy of an object would do.

References
----------
P. Gibbons and E. Korach, "Testing shared memories", SIAM J. Comput. 1997 (registers
with unique values). D. Terry et al., "Session guarantees for weakly consistent
replicated data", PDIS 1994.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count, islice, pairwise
from math import inf
from operator import attrgetter
from sys import maxsize
from types import SimpleNamespace
from typing import Any, NamedTuple, Protocol

from msgspec.structs import asdict, replace

from p2pkit.harness.checkers.counterexamples import (
    SHRINKING_EFFORT,
    fewest,
    shrunk,
)
from p2pkit.harness.checkers.linearize import (
    Action,
    Impasse,
    Interval,
    Undecided,
    intervals,
    search,
)
from p2pkit.observe.calls import Call, shown
from p2pkit.observe.values import copied, frozen

Key = Callable[[Call], Hashable]
"""Maps a call to its key, or to its client."""

MAX_GUESSES = 8
"""Maximum results of other calls that are tried for a call with an unknown outcome."""

_MAX_ORDERED_STATES = 5_000
"""Maximum states in which a violation is checked against the order of dictionaries."""

_RESULT_ERRORS = TypeError, AttributeError, LookupError, ValueError, AssertionError
"""What a step function raises for a result that its method never returns."""

_begin_of, _end_of = attrgetter("begin"), attrgetter("end")


class Single(Protocol):
    """A sequential specification: a `Register`, a `Model`, or a class of your own."""

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Return a counterexample to linearizability; empty if there is none."""
        ...


class _Wildcard:
    """A value that was not observed, and so equals every value.

    `order` is the result of comparing it with ``<``, ``>``, ``<=`` or ``>=``.
    """

    def __init__(self, order: bool = True) -> None:
        self.compared: list[object] = []
        self.order = order
        self.is_copied = False
        self.is_hashed = False

    def __lt__(self, other: object) -> bool:
        return self.order

    __le__ = __gt__ = __ge__ = __lt__

    def __eq__(self, other: object) -> bool:
        self.compared.append(other)
        return True

    def __reduce__(self) -> tuple[Any, ...]:
        self.is_copied = True  # which shows that a state contains it, at any depth
        return _Wildcard, ()

    def __hash__(self) -> int:
        self.is_hashed = True
        return id(_Wildcard)  # or the search would take it for a state it has seen

    def __getitem__(self, key: object) -> _Wildcard:
        return self

    __iter__ = None  # or Python would iterate by index, forever


class _Choice(_Wildcard):
    """An unobserved value that differs from the first `skips` values that it meets.

    It becomes the next one. Each of its items is a choice of its own.
    """

    def __init__(self, skips: int, root: _Choice | None = None) -> None:
        super().__init__()
        self.skips = skips
        self._root = self if root is None else root
        self._value: list[object] = []
        self._items: dict[str, _Choice] = {}

    def __eq__(self, other: object) -> bool:
        if not (self._value or other in self.compared):
            self._root.skips -= 1
            (self._value if self._root.skips < 0 else self.compared).append(other)
        return other in self._value

    __hash__ = _Wildcard.__hash__

    def __reduce__(self) -> tuple[Any, ...]:
        return _Wildcard.__reduce__(self._root)

    def __getitem__(self, key: object) -> _Choice:
        return self._items.setdefault(repr(key), _Choice(0, self._root))


_ANY_STATE = object()

_NextState = tuple[Any, Hashable]
"""The state of a model after a call, and its hashable form."""


class Model(NamedTuple):
    """A sequential specification, as an initial state and a step function.

    A failed assertion in `step` means that the result is not possible in that state. If
    the order of a dictionary matters, as in an LRU cache, use a list of pairs.

    Parameters
    ----------
    first : object
        The state before any call.
    step : callable
        Takes a state and a `Call`. Returns whether the call can have its result in
        that state, and the state after it. A call with an unknown outcome is tried
        with None, True, False, results of other calls of its method, and a result
        that equals every value.
    looks : sequence of str
        Methods that never change the state. Naming them speeds up the search.

    Examples
    --------
    >>> def step(count, call):
    ...     if call.verb == "add":
    ...         return True, count + 1
    ...     return call.result == count, count
    >>> calls = [Call(0, "add", (), 0, 1, "ok"), Call(1, "read", (), 2, 3, "ok", 0)]
    >>> print(Model(0, step, ["read"]).unexplained(calls)[-1])
    2.000 to 3.000  n01.read() -> 0
    """

    first: Any
    step: Callable[[Any, Call], tuple[bool, Any]]
    looks: Sequence[str] = ()

    @property
    def reads(self) -> frozenset[str]:
        """The names of the methods that never change the model's state."""
        return frozenset([self.looks] if isinstance(self.looks, str) else self.looks)

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Return a counterexample to linearizability; empty if there is none.

        It has the calls that change the state up to the violation, and the reads that
        the violation needs. Raises `Undecided` if there are too many orders to try.
        """
        impasse = self._impasse(calls, 1.0)
        if impasse is None:
            return []

        def sources(call: Call) -> list[Call]:
            return impasse.updates if call is impasse.stuck else []

        def is_violation(some: list[Call]) -> bool:
            # With fewer reads, `step` may meet a state that it was not written for.
            with suppress(Exception):
                return self._impasse(some, SHRINKING_EFFORT) is not None
            return False

        return shrunk(impasse, calls, sources, is_violation)

    def _impasse(self, calls: list[Call], effort: float) -> Impasse | None:
        unobserved: list[Call] = []
        impasse = self._search(calls, unobserved, effort)
        if not (impasse and unobserved):
            return impasse
        # A state that equals every value explains too much, so it can only convict.
        with suppress(*_RESULT_ERRORS):
            if impasse := self._search(calls, None, effort):
                return impasse
        reason = (
            f"The Model needs the result of {unobserved[0].said()}, and no result "
            'that was tried fits: handle call.outcome == "unknown" in `step`.'
        )
        raise Undecided(reason)

    def _search(
        self, calls: list[Call], unobserved: list[Call] | None, effort: float
    ) -> Impasse | None:
        """Search for a counterexample; see `_guess` for `unobserved`."""
        actions = []
        reads = self.reads
        observed = {
            frozen(call.result): call.result for call in calls if call.outcome == "ok"
        }
        results: dict[str, dict[Hashable, Any]] = {call.verb: {} for call in calls}
        for call in calls:
            if call.outcome == "ok" and call.verb not in reads:
                results[call.verb][frozen(call.result)] = call.result
        for interval in intervals(calls):
            call = interval.call
            kind = call.node, call.verb, frozen(call.args)
            action = Action(
                interval, partial(self._apply, call), call.verb in reads, kind
            )
            if call.outcome != "ok":
                known_results = islice(results[call.verb].values(), MAX_GUESSES)
                guesses = [
                    replace(call, result=result)
                    for result in (*known_results, None, True, False)
                ]
                guess = partial(self._guess, guesses, observed.values(), unobserved)
                cost = len(guesses) + 2
                action = action._replace(apply=lambda _: None, guess=guess, cost=cost)
            actions.append(action)
        impasse = search(actions, self.first, self._key(self.first), effort)
        # Equal dicts may differ in their order, on which a cache's eviction depends.
        # Telling them apart multiplies the states, so it only confirms a violation.
        if impasse and not isinstance(self, _OrderedModel) and _key_orders(self.first):
            ordered = _OrderedModel(*self)
            ordered.states_left = _MAX_ORDERED_STATES
            with suppress(Undecided):
                return ordered._search(calls, unobserved, effort)
        return impasse

    def _key(self, state: Any) -> Hashable:
        return frozen(state)

    def _apply(self, call: Call, state: Any) -> _NextState | None:
        if state is _ANY_STATE:
            return state, state
        # The search returns to this state, and `step` may change it in place.
        try:
            returned: Any = self.step(copied(state), call)
        except AssertionError:
            if call.outcome != "ok":
                raise  # for `_guess`
            return None  # it rules out this order, not the history
        is_pair = isinstance(returned, (tuple, list)) and len(returned) == 2
        # A state in the first place would pass for True, whatever the result.
        is_swapped = is_pair and type(returned[1]) is bool and returned[0]
        if not is_pair or (is_swapped and bool not in (type(returned[0]), type(state))):
            reason = (
                f"The step function of a Model returned {shown(returned)} for "
                f"{call.said()}: return (whether the result is possible, next state)."
            )
            raise Undecided(reason)
        fits, after = returned
        return (after, self._key(after)) if fits else None

    def _needs_result(self, call: Call, state: Any) -> bool:
        """Return whether `step` reads the result of a call in this state."""
        blind: Any = SimpleNamespace(**asdict(call))
        del blind.result
        with suppress(AttributeError):
            self.step(copied(state), blind)
            return False
        return True

    def _guess(
        self,
        calls: list[Call],
        observed: Iterable[Any],
        unobserved: list[Call] | None,
        state: Any,
    ) -> Iterator[_NextState]:
        """Yield the state after each result that an unknown call may have had.

        A state may contain the wildcard only if `unobserved` is None. Otherwise the
        values that `step` compared it with take its place. If none fits, the `observed`
        results do, and the call is added to `unobserved`. The call is also added if
        `step` cannot use the wildcard; without `unobserved`, any state may then follow.
        """
        call = calls[0]
        guesser = _Guesser(self, call, state, observed, unobserved)
        guessed = list(guesser.try_results(guess.result for guess in calls))
        yield from guessed

        wildcard = _Wildcard()
        known_errors = len(guesser.errors)
        wildcard_states = list(guesser.try_results([wildcard]))
        if len(guesser.errors) > len(calls):
            reason = (
                f"The step function of a Model raised {guesser.errors[0]!r} for "
                f"{call.said()}, whatever its result: handle call.outcome == "
                '"unknown" there.'
            )
            raise Undecided(reason)
        wildcard.is_copied = False
        is_stored = _is_stored(wildcard, wildcard_states)
        is_rejected = len(guesser.errors) > known_errors
        # A lookup in a set or a dict does not ask the wildcard for equality.
        is_unusable = is_rejected or (wildcard.is_hashed and not is_stored)
        is_covered = guessed and all(
            isinstance(guess.result, bool | None) for guess in calls
        )
        if not (is_unusable or is_covered or wildcard_states or wildcard.compared):
            is_unusable = self._needs_result(call, state)

        if is_unusable:
            yield from guesser.fall_back()
            yield from wildcard_states
        elif is_stored and unobserved is None:
            yield from wildcard_states
        elif is_stored:
            yield from guesser.try_compared_values(wildcard) or guesser.fall_back()
        elif wildcard.compared:
            yield from guesser.try_each_choice()
        else:  # `step` may have asked which of two values is greater
            yield from [
                *wildcard_states,
                *guesser.try_results([_Wildcard(order=False)]),
            ]


@dataclass
class _Guesser:
    """Tries results for a call with an unknown outcome, in one state of a model.

    `observed` and `unobserved` are those of `Model._guess`.
    """

    model: Model
    call: Call
    state: Any
    observed: Iterable[Any]
    unobserved: list[Call] | None
    errors: list[Exception] = field(default_factory=list)

    def try_results(self, results: Iterable[Any]) -> Iterator[_NextState]:
        """Yield the state after each result that fits, and collect the `errors`."""
        for result in results:
            call = replace(self.call, result=result)
            try:
                if after := self.model._apply(call, self.state):
                    yield after
            except _RESULT_ERRORS as error:
                self.errors.append(error)

    def try_each_choice(self) -> list[_NextState]:
        """Try each value that `step` compares the result with, one at a time.

        A wildcard would equal them all, but no result equals two different values.
        """
        states: list[_NextState] = []
        for skips in count():
            choice = _Choice(skips)
            chosen = list(self.try_results([choice]))
            if choice.skips > 0:  # it has skipped all values
                break
            if _is_stored(choice, chosen) and self.unobserved is not None:
                chosen = list(self.fall_back())
            states += chosen
        return states

    def try_compared_values(self, wildcard: _Wildcard) -> list[_NextState]:
        """Try the values that `step` compared a wildcard with, in its place."""
        probe = _Choice(maxsize)  # equals nothing, since `in` stops at the first match
        list(self.try_results([probe]))
        compared = *wildcard.compared, *probe.compared
        values = [value for value in compared if not isinstance(value, _Wildcard)]
        return list(self.try_results(values))

    def fall_back(self) -> Iterable[_NextState]:
        """Record the call and try the observed results; or else allow any state."""
        if self.unobserved is None:
            return [(_ANY_STATE, _ANY_STATE)]
        self.unobserved[:] = [self.call]
        return self.try_results(self.observed)


def _is_stored(wildcard: _Wildcard, states: list[_NextState]) -> bool:
    """Return whether one of the states contains a wildcard, at any depth."""
    copied([state for state, _ in states])  # sets `is_copied` if it meets the wildcard
    return wildcard.is_copied


class _OrderedModel(Model):
    """A model whose states also differ by the order of their dictionaries."""

    states_left: int

    def _key(self, state: Any) -> Hashable:
        self.states_left -= 1
        if self.states_left < 0:
            raise Undecided
        return frozen([state, _key_orders(state)])


def _key_orders(state: Any) -> list[list[Any]]:
    """Return the keys of each dictionary in a state or its attributes, in order."""
    parts: list[Any] = [state, *getattr(state, "__dict__", {}).values()]
    for part in parts:
        if isinstance(part, dict | list | tuple):
            parts += part.values() if isinstance(part, dict) else part
    return [list(part) for part in parts if isinstance(part, dict)]


class _Access(Interval, frozen=True):
    """One call of a register, with the value read or written in hashable form."""

    kind: str  # "read", "write", "cas", or "other" for a method that is not modeled
    value: Hashable  # what it read or wrote


class Register(NamedTuple):
    """A read/write register with compare-and-set. Values may be of any type.

    ``read()`` returns the value and ``write(value)`` replaces it. ``cas(old, new)``
    writes `new` if the value equals `old`, and returns whether it did, or None. Further
    arguments, such as a key, come first.

    Parameters
    ----------
    first : object
        The initial value.
    read, write, cas : str
        The names of these methods in the protocol.
    ignore : sequence of str
        Other methods that do not change the value. A violation that a call of any
        further method could explain is inconclusive.
    """

    first: Any = None
    read: str = "read"
    write: str = "write"
    cas: str = "cas"
    ignore: Sequence[str] = ()

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Return a counterexample to linearizability; empty if there is none.

        Takes O(n log n) if no value is written twice and there is no compare-and-set;
        otherwise it searches, and may raise `Undecided`.
        """
        known, others = self._accesses(calls)
        written = [access.value for access in known if access.kind != "read"]
        is_unique = len(set(written)) == len(written)
        has_zones = is_unique and all(access.kind != "cas" for access in known)
        failure = _overlapping_zones(known) if has_zones else _search(known)
        if not failure:
            return []
        if others and not _search(known + others):
            raise _unmodeled_error(others)
        if isinstance(failure, Impasse):
            return _shrunk_impasse(failure, known)
        return _shrunk_zones(failure)

    def stale(self, calls: list[Call], client: Key, teacher: str) -> list[Call]:
        """Return a stale read, after the calls that prove it; empty if there is none.

        See `stale_reads` for the parameters.
        """
        return self.stale_reads(calls, client, teacher)[0]

    def stale_reads(
        self, calls: list[Call], client: Key, teacher: str
    ) -> tuple[list[Call], bool]:
        """Return the first stale read with its proof, and whether any could be stale.

        A read is stale if its client knew of a write before, and every write that can
        have produced the result had completed before that write began.

        Parameters
        ----------
        calls : list of Call
            The history of one register.
        client : callable
            Maps a call to its client.
        teacher : str
            How a client knows of a write: by making it (the name of the write method)
            or by reading its value (the name of the read method).
        """
        known, others = self._accesses(calls)
        by_reading = teacher == self.read
        witness, is_tested = _stale_read(known, client, by_reading)
        is_doubtful = witness and others
        if is_doubtful and not _stale_read(known + others, client, by_reading)[0]:
            raise _unmodeled_error(others)
        return witness, is_tested

    def _accesses(self, calls: list[Call]) -> tuple[list[_Access], list[_Access]]:
        """Return register accesses, led by an initial write, and unmodeled calls."""
        start = Call(0, self.write, (self.first,), -inf, -inf, "ok")
        known = [_Access((-inf, 0), (-inf, 0), start, "write", frozen(self.first))]
        others = []
        ignored = [self.ignore] if isinstance(self.ignore, str) else self.ignore
        read = self.read
        write = self.write
        cas = self.cas
        for interval in intervals(calls):
            call = interval.call
            verb = interval.call.verb
            if verb == read:
                if call.outcome != "ok":
                    continue
                kind = "read"
                value = call.result
            elif verb == write and call.args:
                kind = "write"
                value = call.args[-1]
            elif verb == cas and len(call.args) > 1 and _cas_result(call) != "?":
                kind = "cas"
                value = call.args[-1]
            elif verb in (write, cas):
                reason = (
                    f"A Register cannot interpret {call.said()}: it expects "
                    "write(value), and cas(old, new) that returns True, False or None. "
                    "Write a Model instead."
                )
                raise Undecided(reason)
            else:
                if verb not in ignored:
                    other = _Access(
                        interval.begin, interval.end, call, "other", _ANY_STATE
                    )
                    others.append(other)
                continue
            key = value if type(value) is int else frozen(value)
            known.append(_Access(interval.begin, interval.end, call, kind, key))
        return known, others


def _cas_result(call: Call) -> Any:
    """Return what a compare-and-set reported: None if nothing, "?" if no Boolean."""
    if call.outcome != "ok" or call.result is None:
        return None
    return call.result if isinstance(call.result, bool) else "?"


def _unmodeled_error(others: list[_Access]) -> Undecided:
    verbs = sorted({access.call.verb for access in others})
    return Undecided(
        f"The reads are wrong unless {' or '.join(verbs)} changes the value: write a "
        f"Model if it does, else pass ignore={verbs} to Register."
    )


def _search(accesses: list[_Access], effort: float = 1.0) -> Impasse | None:
    start, *rest = sorted(accesses, key=_begin_of)
    kinds = {access.kind for access in rest}
    if kinds <= {"read", "write"}:  # an unknown write that no read saw can be left out
        read_values = {access.value for access in rest if access.kind == "read"}
        rest = [
            access
            for access in rest
            if access.call.outcome == "ok" or access.value in read_values
        ]
    actions = []
    for access in rest:
        old = frozen(access.call.args[-2]) if access.kind == "cas" else None
        is_refused = access.kind == "cas" and _cas_result(access.call) is False
        is_read = (access.kind == "read" or is_refused) and "other" not in kinds
        kind = access.kind, old, access.value
        actions.append(Action(access, partial(_apply, access, old), is_read, kind))
    return search(actions, start.value, start.value, effort)


def _shrunk_impasse(impasse: Impasse, accesses: list[_Access]) -> list[Call]:
    """Return a small counterexample, in which each read has its possible writes."""
    access_of = {id(access.call): access for access in accesses}
    _, writes, acknowledged = _reads_and_writes(accesses)
    stuck = access_of[id(impasse.stuck)]
    known: dict[int, list[Call]] = {}

    def sources(call: Call) -> list[Call]:
        if id(call) not in known:
            access = access_of[id(call)]
            if call.outcome != "ok":  # a later effect explains nothing
                access = replace(access, end=stuck.end)
            known[id(call)] = _distinct_calls(*_sources(access, writes, acknowledged))
        return known[id(call)]

    def is_violation(calls: list[Call]) -> bool:
        some = [access_of[id(call)] for call in calls]
        with suppress(Undecided):
            return _search([accesses[0], *some], SHRINKING_EFFORT) is not None
        return False

    history = [access.call for access in accesses]
    return shrunk(impasse, history, sources, is_violation)


def _sources(
    access: _Access, writes: list[_Access], acknowledged: list[_Access]
) -> list[_Access]:
    """Return the writes that a read or a compare-and-set can have seen.

    If there is none, return the nearest write of that value, and what overwrote it.
    """
    if access.kind == "write":
        return []
    call = access.call
    if access.kind == "read":
        writes = [write for write in writes if write.value == access.value]
    elif call.outcome != "ok" or call.result:  # otherwise it may have met any value
        old = frozen(call.args[-2])
        writes = [write for write in writes if write.value == old]
    begun = [x for x in writes if x.begin < access.end and x.call is not call]
    if not begun:
        return writes[:1]
    ended = [write for write in acknowledged if write.end < access.begin]
    possible = [x for x in begun if not ended or x.end >= ended[-1].begin]
    return possible or [max(begun, key=_end_of), ended[-1]]


def _apply(access: _Access, old: Any, state: Any) -> _NextState | None:
    after = access.value
    if access.kind == "read" and state is not _ANY_STATE and state != after:
        return None
    if access.kind == "cas":
        swapped = _cas_result(access.call)
        if state is _ANY_STATE:
            after = after if swapped else state
        elif swapped not in (None, state == old):
            return None
        elif state != old:
            after = state
    return after, after


def _overlapping_zones(accesses: list[_Access]) -> list[_Access]:
    """Check a register in which no value is written twice.

    From the first completion to the last invocation of the calls about a value, the
    register must have held it. No two such zones may overlap, and no other value can
    have come and gone inside one. Returns the writes and the bounds of two such zones.
    """
    by_value: dict[Hashable, list[_Access]] = {}
    for access in accesses:
        by_value.setdefault(access.value, []).append(access)
    forward: list[tuple[Any, Any, list[_Access]]] = []
    backward = forward.copy()
    for part in by_value.values():
        writes = [access for access in part if access.kind == "write"]
        first, last = min(part, key=_end_of), max(part, key=_begin_of)
        if not writes or first.end < writes[0].begin:
            return [*writes, first]
        zone = first.end, last.begin, [writes[0], first, last]
        (forward if first.end < last.begin else backward).append(zone)
    forward.sort(key=lambda zone: zone[0])
    for (_, until, calls), (since, _, later) in pairwise(forward):
        if since < until:
            return calls + later
    starts = [zone[0] for zone in forward]
    for end, begin, calls in backward:
        index = bisect_right(starts, begin)
        if index and end < forward[index - 1][1]:
            return forward[index - 1][2] + calls
    return []


def _shrunk_zones(bounds: list[_Access]) -> list[Call]:
    """Return the writes of two zones, and only those reads that make them overlap."""
    distinct = {id(access): access for access in bounds}.values()
    writes = [access for access in distinct if access.kind == "write"]
    reads = [access for access in distinct if access.kind == "read"]
    reads.sort(key=_end_of)  # to keep the earlier violation
    reads = fewest(reads, lambda some: _overlapping_zones(writes + some))
    return _distinct_calls(*sorted(writes + reads, key=_begin_of))


class _WriteIndex:
    """The calls that may have written each value."""

    def __init__(self, writes: list[_Access]) -> None:
        # By value: its writes in order, and for each the latest completion so far
        self._writes: dict[Hashable, tuple[list[_Access], list[Any]]] = {}
        for write in writes:
            same, ends = self._writes.setdefault(write.value, ([], []))
            same.append(write)
            ends.append(max(write.end, ends[-1]) if ends else write.end)
        self._unmodeled = (_ANY_STATE,) if _ANY_STATE in self._writes else ()

    def of(self, read: _Access) -> tuple[_Access | None, Any]:
        """Return a read's earliest candidate write, and when the last one ended."""
        first = None
        last_end = (-inf, -inf)
        for value in read.value, *self._unmodeled:
            known = self._writes.get(value)
            if known and (count := bisect_right(known[0], read.end, key=_begin_of)):
                earliest = known[0][0]
                last_end = max(last_end, known[1][count - 1])
                if first is None or earliest.begin < first.begin:
                    first = earliest
        return first, last_end


def _stale_read(
    accesses: list[_Access], client: Key, by_reading: bool
) -> tuple[list[Call], bool]:
    """Return the calls that show a stale read, and whether any read was tested."""
    reads, writes, acknowledged = _reads_and_writes(accesses)
    sources = _WriteIndex(writes)
    # No client made the first write, which stands for the initial value.
    observations = deque(sorted(reads if by_reading else acknowledged[1:], key=_end_of))
    # By client: the newest write that it knows of, and the call that showed it
    newest: dict[Hashable, tuple[_Access, _Access]] = {}
    is_tested = False
    for read in reads:
        while observations and observations[0].end < read.begin:
            observation = observations.popleft()
            write = sources.of(observation)[0] if by_reading else observation
            who = client(observation.call)
            if write and (who not in newest or newest[who][0].begin < write.begin):
                newest[who] = write, observation
        if known := newest.get(client(read.call)):
            is_tested = True
            newer, observation = known
            if newer.value == read.value and newer.begin < read.end:  # the usual case
                continue
            if sources.of(read)[1] < newer.begin:
                older = next(iter(_sources(read, writes, acknowledged)), None)
                return _distinct_calls(older, newer, observation, read), True
    return [], is_tested


def _reads_and_writes(
    accesses: list[_Access],
) -> tuple[list[_Access], list[_Access], list[_Access]]:
    """Return the reads, the possible writes and the acknowledged writes, by start."""
    reads = []
    writes = []
    acknowledged = []
    for access in sorted(accesses, key=_begin_of):
        if access.kind == "read":
            reads.append(access)
            continue
        swapped = _cas_result(access.call) if access.kind == "cas" else None
        if swapped is not False:
            writes.append(access)
        if swapped or (access.kind == "write" and access.call.outcome == "ok"):
            acknowledged.append(access)
    return reads, writes, acknowledged


def _distinct_calls(*accesses: _Access | None) -> list[Call]:
    calls = {id(access): access.call for access in accesses if access}
    return list(calls.values())
