"""The search for a linearization: a sequential order that explains a history.

References
----------
M. Herlihy and J. Wing, "Linearizability: a correctness condition for concurrent
objects", TOPLAS 1990. G. Lowe, "Testing for linearizability", 2017.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from heapq import heappop, heappush
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

import msgspec

from p2pkit.observe.calls import Call

MAX_STATES = 200_000
"""Maximum number of states that one search visits: a few seconds of work."""

MAX_WORK = 600_000
"""Maximum work that one search spends on unknown calls, in steps of a model."""

FEW_UNKNOWN = 4
"""Up to this many unknown calls, the exact search is fast."""

Instant = tuple[float, float]
"""A timestamp, and the sequence number that breaks ties."""

NEVER: Instant = inf, inf


class Undecided(Exception):  # not an error: the verdict is inconclusive
    """A checker can neither confirm nor refute its property; the message says why."""


class Interval(msgspec.Struct, frozen=True):
    """When a call may have taken effect; `a` precedes `b` if ``a.end < b.begin``."""

    begin: Instant
    end: Instant
    call: Call


def intervals(calls: Iterable[Call]) -> list[Interval]:
    """Return the intervals of the calls that did not fail, in order of invocation.

    Without sequence numbers, a call that took no time precedes the calls listed after
    it at that time; other calls that touch count as concurrent.
    """
    spans = []
    for position, call in enumerate(calls):
        if call.outcome == "failed":
            continue
        began_s = call.began_s
        ended_s = call.ended_s
        begin = began_s, call.began_seq or position
        if call.outcome != "ok":
            end = NEVER
        elif call.began_seq:
            end = ended_s, call.ended_seq or inf
        else:
            end = begin if ended_s == began_s else (ended_s, inf)
        spans.append(Interval(begin, end, call))
    return sorted(spans, key=attrgetter("begin"))


class Action(NamedTuple):
    """What a call does to the state of a model."""

    interval: Interval
    # Takes a state; returns the next one and its key, or None if the call does not fit
    apply: Callable[[Any], tuple[Any, Hashable] | None]
    is_read: bool  # whether it leaves every state unchanged
    kind: Hashable  # equal for unknown calls that are interchangeable
    # Takes a state; returns the further ones that an unknown call may lead to
    guess: Callable[[Any], Iterable[tuple[Any, Hashable]]] = lambda _: ()
    cost: int = 1  # of trying it as an unknown call, in steps of the model


class Impasse(NamedTuple):
    """The calls up to the first completion that no order gets past."""

    stuck: Call  # the call that completes there
    before: list[Call]  # those that completed earlier, in that order
    updates: list[Call]  # those that changed the state in some order, completed or not


def search(
    actions: Sequence[Action], first: Any, key: Hashable, effort: float = 1.0
) -> Impasse | None:
    """Search depth-first for a linearization that starts in the state `first`.

    Returns None if there is one. `actions` are in order of invocation; one with an
    unknown outcome may be placed anywhere after its invocation, or left out.

    Raises `Undecided` after the fraction `effort` of `MAX_STATES`, or of `MAX_WORK`.
    """
    max_states = MAX_STATES * effort
    max_work = MAX_WORK * effort
    order = _PartialOrder(actions)
    if len(order.unknown) > FEW_UNKNOWN and effort == 1:
        for penalty in (1, 0):
            if _finds_greedily(order, first, key, penalty):
                return None
    required = order.required
    order.work = 0
    # A state reached with fewer unknown calls subsumes one reached with more.
    seen: dict[tuple[int, Hashable], list[int]] = {(0, key): [0]}
    stack = [(0, key, order.successors(0, first))]
    updates = 0
    states = 0
    while stack:
        done, key, successors = stack[-1]
        if done & required == required:
            return None
        for after, state, state_key in successors:
            if state_key != key:
                updates |= after ^ done
            completed = after & required
            unknown = after & ~required
            known = seen.setdefault((completed, state_key), [])
            order.work += len(known) >> 7  # a comparison is much cheaper than a step
            if known and any(not earlier & ~unknown for earlier in known):
                continue
            known.append(unknown)
            stack.append((after, state_key, order.successors(after, state)))
            states += 1
            break
        else:
            stack.pop()
        if states > max_states or order.work > max_work:
            reason = (
                f"The search gave up after {min(states, MAX_STATES):,} states: make "
                "fewer concurrent calls, or split the history with key=. A call with "
                "an unknown outcome is concurrent with all later ones."
            )
            raise Undecided(reason)
    return _impasse(actions, (completed for completed, _ in seen), updates)


def _impasse(
    actions: Sequence[Action], reached: Iterable[int], updates: int
) -> Impasse:
    """Return where a search failed, given the sets of calls that its orders placed."""
    spans = [action.interval for action in actions]
    required = (index for index, span in enumerate(spans) if span.call.outcome == "ok")
    by_end = sorted(required, key=lambda index: spans[index].end)
    passed = 0
    due = 1 << by_end[0]
    for done in reached:
        while done & due == due:
            passed += 1
            due |= 1 << by_end[passed]
    return Impasse(
        spans[by_end[passed]].call,
        [spans[index].call for index in by_end[:passed]],
        [span.call for index, span in enumerate(spans) if updates >> index & 1],
    )


def _finds_greedily(
    order: _PartialOrder, first: Any, first_key: Hashable, penalty: int
) -> bool:
    """Return whether a best-first search finds a linearization; it may miss one.

    It extends the order with the most completed calls, less `penalty` for each unknown
    one. It treats a call that leaves the state unchanged as a read, and does not return
    to a state that it has reached with other unknown calls.
    """
    required = order.required
    seen = set[tuple[int, Hashable]]()
    heap = [(0, 0, 0, first, first_key)]
    order.work = 0
    while heap and len(seen) < MAX_STATES and order.work < MAX_WORK / 2:
        _, _, done, state, key = heappop(heap)
        if done & required == required:
            return True
        successors = []
        for successor in order.successors(done, state):
            successors.append(successor)
            if successor[2] == key and (successor[0] ^ done) & required:
                successors = [successor]
                break
        for after, state, key in successors:
            if (reached := (after & required, key)) not in seen:
                seen.add(reached)
                unknown = (after & ~required).bit_count()
                rank = penalty * unknown - reached[0].bit_count()
                heappush(heap, (rank, len(seen), after, state, key))
    return False


class _PartialOrder:
    """Decides which actions may come next; sets of actions are bit masks."""

    def __init__(self, actions: Sequence[Action]) -> None:
        self.actions = actions
        self.required = 0
        self.work = 0
        # Each unknown action, with the interchangeable one before it as a mask
        self.unknown: list[tuple[int, int]] = []
        latest: dict[Hashable, int] = {}
        for index, action in enumerate(actions):
            if action.interval.call.outcome == "ok":
                self.required |= 1 << index
            elif not action.is_read:
                self.unknown.append((index, latest.get(action.kind, 0)))
                latest[action.kind] = 1 << index

    def successors(self, done: int, state: Any) -> Iterator[tuple[int, Any, Hashable]]:
        """Yield (applied calls, model state, state key) for each possible next call."""
        actions = self.actions
        left = self.required & ~done
        deadline = NEVER
        ready = []
        while left:
            index = (left & -left).bit_length() - 1
            left &= left - 1
            interval, apply, is_read, _, _, _ = actions[index]
            if interval.begin > deadline:
                break
            deadline = min(deadline, interval.end)
            if not is_read:
                ready.append((interval.end, index))
            elif after := apply(state):  # a read that fits gains nothing by waiting
                yield done | 1 << index, *after
                return
        # Calls mostly take effect in the order in which they complete.
        candidates = [index for _, index in sorted(ready)] + [
            index
            for index, twin in self.unknown
            if actions[index].interval.begin <= deadline
            and not (done >> index & 1 or twin & ~done)
        ]
        for index in candidates:
            self.work += 0 if self.required >> index & 1 else actions[index].cost
            if after := actions[index].apply(state):
                yield done | 1 << index, *after
            for after in actions[index].guess(state):
                yield done | 1 << index, *after
