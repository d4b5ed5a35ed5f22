"""Histories: who called what, when, and what came back; and whether that can be right.

What it shows: many clients at once see one register as if calls were made one after the
other, each at some moment between its beginning and its end. If there is no such
order, the store is wrong, however plausible each single answer looks. Weaker promises
(`last_write`, `read_your_writes`, `monotonic_reads`) are judged by what surely was
overwritten before.
Source: M. Herlihy and J. Wing, "Linearizability", TOPLAS 1990; for the search G. Lowe,
"Testing for linearizability", 2017; for spans P. Gibbons and E. Korach, "Testing shared
memories", SIAM J. Comput. 1997; for sessions D. Terry et al., "Session guarantees for
weakly consistent replicated data", PDIS 1994.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from itertools import pairwise
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple, Protocol

from p2pkit.observe.calls import Call as Call
from p2pkit.observe.calls import History as History
from p2pkit.observe.calls import brief as brief
from p2pkit.observe.verdict import Verdict

MOST_STATES = 200_000
"""States that a search looks at before it gives up: some seconds' work."""


class Undecided(Exception):  # it is no error of anybody's
    """A search saw too many states to go on."""


class Single(Protocol):
    """What a single copy would do: a `Register`, or a `Model` of one's own."""

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Return calls that no order explains, as few as show it; none if all fit."""
        ...


class Model(NamedTuple):
    """A single copy, as a state and what a call does to it.

    Parameters
    ----------
    first : object
        Its state before any call; states are hashable.
    step : callable
        Takes a state and a call; returns whether the call may have its result there,
        and the state after it.
    looks : sequence of str
        Verbs that never change the state. Who names them is answered faster.
    """

    first: Hashable
    step: Callable[[Any, Call], tuple[bool, Hashable]]
    looks: Sequence[str] = ()

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Look for an order of the calls; return those around the one that never fits.

        The next in order can be any that began before all that are left have ended.
        One of unknown end may come anywhere later, or never. What was seen once (which
        calls are done, and the state then) is not tried again.

        Raises
        ------
        Undecided
            If there are too many orders to try.
        """
        todo = sorted(calls, key=lambda one: one.began_s)
        must = sum(1 << at for at, one in enumerate(todo) if one.outcome == "ok")
        seen, furthest = {(0, self.first)}, 0
        twins = _twins(todo)
        tried = [(self.first, 0, _next_ones(todo, twins, 0))]
        while tried:
            state, done, rest = tried[-1]
            if done & must == must:
                return []
            at = next(rest, None)
            if at is None:
                tried.pop()
                continue
            fits, after = self.step(state, todo[at])
            if not fits:
                furthest = max(furthest, at)
            elif after == state and not must >> at & 1:
                continue  # as if it had never been done, which it may be
            elif (now := (done | 1 << at, after)) not in seen:
                if todo[at].verb in self.looks:  # it can never come better
                    tried.pop()
                seen.add(now)
                tried.append((after, now[0], _next_ones(todo, twins, now[0])))
                if len(seen) > MOST_STATES:
                    raise Undecided
        stuck = todo[furthest]
        around = [one for one in todo if one.began_s <= stuck.ended_s]
        return [*(one for one in around if one is not stuck), stuck][-9:]


def _twins(todo: list[Call]) -> list[int]:
    """Return for each call the one before it that is alike, as a bit.

    Of calls with unknown ends, which ask for the same, the first may well be the first.
    """
    seen: dict[Hashable, int] = {}
    found = []
    for at, one in enumerate(todo):
        key = (one.verb, repr(one.args)) if one.outcome == "unknown" else at
        found.append(seen.get(key, 0))
        seen[key] = 1 << at
    return found


def _next_ones(todo: list[Call], twins: list[int], done: int) -> Iterator[int]:
    """Yield what can be next: what began before all that are left have ended."""
    ends_s, low = inf, (~done & done + 1).bit_length() - 1
    for at in range(low, len(todo)):
        if todo[at].began_s > ends_s:
            return
        if not done >> at & 1:
            ends_s = min(ends_s, todo[at].ended_s)
            if not twins[at] & ~done:
                yield at


class _Span(NamedTuple):
    """When a register surely held a value.

    From the first end of a call about it to the last beginning of one; where all of
    them overlap that is no time at all.
    """

    first_end: Call
    last_begin: Call

    @property
    def from_s(self) -> float:
        return self.first_end.ended_s

    @property
    def to_s(self) -> float:
        return self.last_begin.began_s


_begin_of, _end_of = attrgetter("began_s"), attrgetter("ended_s")


class Register(NamedTuple):
    """One value: ``read()`` returns it, ``write(value)`` replaces it.

    Parameters
    ----------
    first : object
        What it is before anybody writes.
    read, write : str
        What the verbs are called.
    """

    first: Hashable = None
    read: str = "read"
    write: str = "write"

    def unexplained(self, calls: list[Call]) -> list[Call]:
        """Return calls that no order explains; a few that show it.

        Where no value is written twice there is no need to search. From the first end
        to the last beginning of the calls about a value, the register held it: no two
        such spans can overlap, and no other value can have come and gone inside one.
        """
        written = [one.args[-1] for one in calls if one.verb == self.write]
        if len({self.first, *written}) <= len(written):
            searched = Model(self.first, self._step, [self.read])
            return searched.unexplained(self._that_matter(calls))
        parts: dict[Any, list[Call]] = {
            self.first: [Call(0, self.write, (self.first,), -inf, -inf, "ok")]
        }
        for one in self._that_matter(calls):
            value = one.args[-1] if one.verb == self.write else one.result
            parts.setdefault(value, []).append(one)
        held, brief = list[_Span](), list[_Span]()
        for part in parts.values():
            writes = [one for one in part if one.verb == self.write]
            began_s = writes[0].began_s if writes else inf
            early = [one for one in part if one.ended_s < began_s]
            if early:
                return [*writes, early[0]]
            span = _Span(min(part, key=_end_of), max(part, key=_begin_of))
            (held if span.from_s < span.to_s else brief).append(span)
        held.sort(key=lambda one: one.from_s)
        for span, other in pairwise(held):
            if other.from_s < span.to_s:
                return [*span, *other]
        for span in brief:
            for other in held:
                if other.from_s < span.to_s and span.from_s < other.to_s:
                    return [*other, *span]
        return []

    def stale(self, calls: list[Call], client: Key, teacher: str) -> list[Call]:
        """Return a read that is older than what its client knew, after what shows it.

        `client`: whose call it is. `teacher`: the verb from which clients learn; a read
        teaches what it returned. A value is older if its last write had ended before
        the one that the client knows began.
        """
        gone_s: dict[Any, float] = {}
        came: dict[Any, Call] = {}
        for call in sorted(calls, key=_begin_of):
            if call.verb == self.write:
                value = call.args[-1]
                gone_s[value] = max(call.ended_s, gone_s.get(value, -inf))
                came.setdefault(value, call)
        newest: dict[Hashable, tuple[Call, Call]] = {}
        answered = [one for one in calls if one.outcome == "ok"]
        lessons = deque(
            sorted((one for one in answered if one.verb == teacher), key=_end_of)
        )
        reads = (one for one in answered if one.verb == self.read)
        for read in sorted(reads, key=_begin_of):
            while lessons and lessons[0].ended_s < read.began_s:
                call = lessons.popleft()
                is_write = call.verb == self.write
                write = call if is_write else came.get(call.result)
                mine = newest.get(client(call))
                if write and (mine is None or mine[0].began_s < write.began_s):
                    newest[client(call)] = write, call
            known = newest.get(client(read))
            if known and gone_s.get(read.result, -inf) < known[0].began_s:
                older = came.get(read.result)
                return [*([older] if older else []), *dict.fromkeys(known), read]
        return []

    def _step(self, value: Any, call: Call) -> tuple[bool, Hashable]:
        if call.verb == self.write:
            return True, call.args[-1]
        return call.verb != self.read or value == call.result, value

    def _that_matter(self, calls: list[Call]) -> list[Call]:
        """Leave out other verbs, and what may never have been done."""
        seen = {one.result for one in calls if one.verb == self.read}
        return [
            one
            for one in calls
            if one.verb in (self.read, self.write)
            and (one.outcome == "ok" or (one.args and one.args[-1] in seen))
        ]


Claim = Callable[[Any], Verdict]
"""What judges a run: anything that has a `history`, such as a cluster."""

Key = Callable[[Call], Hashable]


def whole(call: Call) -> Hashable:
    """Return the same key for every call: there is one register."""
    return None


def linearizable(single: Single | None = None, key: Key = whole) -> Claim:
    """Return a claim: all calls of a run could have been made one after the other.

    Parameters
    ----------
    single : Register or Model, optional
        What a single copy would do; a `Register` if not given.
    key : callable
        What a call is about; each key is judged alone, which is much faster.

    Examples
    --------
    >>> write = Call(0, "write", (1,), 0.0, 1.0, "ok")
    >>> Register().unexplained([write, Call(1, "read", (), 0.5, 0.9, "ok", 1)])
    []
    >>> late = Call(1, "read", (), 2.0, 3.0, "ok", None)
    >>> print(Register().unexplained([write, late])[-1])
    0.000 to 1.000  n00.write(1) -> None
    """
    known = single or Register()
    return _each_key("the calls have an order", known.unexplained, key, known)


def last_write(register: Register | None = None, key: Key = whole) -> Claim:
    """Return a claim: no read misses a write that was acknowledged before it.

    In the end every node that is alive is asked once more.
    """
    known = register or Register()
    judge = _each_key(
        "no acknowledged write is lost",
        lambda calls: known.stale(calls, whole, known.write),
        key,
        known,
    )

    def claim(run: Any) -> Verdict:
        about = dict.fromkeys(
            one.args[:-1] for one in run.history if one.verb == known.write
        )
        nodes = [number for number, one in enumerate(run) if one.state == "alive"]
        run.call_many(
            [(node, known.read, args) for args in about for node in nodes],
            return_errors=True,
        )
        return judge(run)

    return _about(known, claim)


def _client_of(call: Call) -> Hashable:
    return call.node


def read_your_writes(
    register: Register | None = None, key: Key = whole, client: Key = _client_of
) -> Claim:
    """Return a claim: no client reads what its own writes have replaced.

    `client`: whose call it is; each node has a client of its own if not given.
    """
    known = register or Register()
    return _each_key(
        "clients read their own writes",
        lambda calls: known.stale(calls, client, known.write),
        key,
        known,
    )


def monotonic_reads(
    register: Register | None = None, key: Key = whole, client: Key = _client_of
) -> Claim:
    """Return a claim: who has read a value never reads an older one.

    `client`: whose call it is; each node has a client of its own if not given.
    """
    known = register or Register()
    return _each_key(
        "no client reads backwards",
        lambda calls: known.stale(calls, client, known.read),
        key,
        known,
    )


def _each_key(
    name: str, unexplained: Callable[[list[Call]], list[Call]], key: Key, single: Single
) -> Claim:
    """Return a claim that holds if no key has calls which cannot be explained."""

    def claim(run: Any) -> Verdict:
        parts: dict[Hashable, list[Call]] = {}
        for call in run.history:
            if call.outcome != "failed":
                parts.setdefault(key(call), []).append(call)
        try:
            stuck = [one for part in parts.values() if (one := unexplained(part))]
        except Undecided:
            return Verdict(name, 0, 0, "Too many calls at once to try every order.")
        if not stuck:
            return Verdict(name, len(parts), len(parts))
        fewest = min(stuck, key=len)
        calls = "; ".join(dict.fromkeys(map(str, fewest)))
        detail = f"Nothing explains these together: {calls}"
        right = len(parts) - len(stuck)
        at_s = max((one.ended_s for one in fewest if one.outcome == "ok"), default=inf)
        return Verdict(name, right, len(parts), detail, {"calls": fewest, "at_s": at_s})

    return _about(single, claim)


def _about(single: Single, claim: Claim) -> Claim:
    """Note on a claim the `verbs` that a protocol must have for it."""
    if isinstance(single, Register):
        vars(claim)["verbs"] = single.read, single.write
    return claim


def converges(look: Callable[[Any], Any]) -> Claim:
    """Return a claim: in the end all nodes that are alive show the same.

    `look`: what to look at, such as ``lambda node: node.read()``.
    """

    def claim(run: Any) -> Verdict:
        seen = [(one.name, look(one)) for one in run.alive]
        name = "all nodes agree in the end"
        other = next((one for one in seen if one[1] != seen[0][1]), None)
        alike = sum(one[1] == seen[0][1] for one in seen)
        if other is None:
            return Verdict(name, alike, len(seen))
        detail = f"{seen[0][0]} has {seen[0][1]!r}, and {other[0]} has {other[1]!r}."
        return Verdict(name, alike, len(seen), detail, dict(seen))

    return claim


def budget(
    messages: float = inf, payload_bytes: float = inf, call_s: float = inf
) -> Claim:
    """Return a claim: calls cost no more than this.

    Parameters
    ----------
    messages, payload_bytes : float
        What all nodes send for a call, on average.
    call_s : float
        How long the slowest answer may take.
    """

    def claim(run: Any) -> Verdict:
        calls = [one for one in run.history if one.outcome == "ok"]
        name = "calls keep to their budget"
        if not calls:
            return Verdict(name, 0, 0)
        sent = run.counters.sent.values()
        slowest = max(calls, key=lambda one: one.ended_s - one.began_s)
        costs = {
            "messages a call": (sum(one.messages for one in sent), messages),
            "bytes a call": (sum(one.payload_bytes for one in sent), payload_bytes),
        }
        said = [
            f"{cost / len(calls):,.1f} {what}, and {most:,g} are allowed."
            for what, (cost, most) in costs.items()
            if cost > most * len(calls)
        ]
        if slowest.ended_s - slowest.began_s > call_s:
            said.append(f"This took more than {call_s:g} s: {slowest}")
        return Verdict(name, 3 - len(said), 3, " ".join(said))

    return claim


MAKERS: tuple[object, ...] = (
    linearizable, last_write, read_your_writes, monotonic_reads, converges, budget,
)  # fmt: skip
"""These return a claim, and are none themselves."""
