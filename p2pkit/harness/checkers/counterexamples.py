"""Counterexamples: the few calls that show a violation, and how a report lists them.

Shrinking never removes a call that could explain one of the others. Otherwise any read
would be a "violation" as soon as its write is left out.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter

from p2pkit.harness.checkers.linearize import Impasse
from p2pkit.observe.calls import Call

MAX_LISTED_CALLS = 16
"""Maximum number of calls in the text of a counterexample; the evidence has all."""

MAX_SHRUNK_CALLS = 100
"""Maximum size of a history that is checked again to shrink a counterexample."""

SHRINKING_EFFORT = 0.005
"""The fraction of a search's limits that each such check may use."""

RECENT_CALLS = (0, 4, 16)
"""How many of the calls just before a violation are tried as its cause, in turn."""

Sources = Callable[[Call], Iterable[Call]]
"""Returns the calls on which the result of a call may depend."""


def fewest[T](items: Sequence[T], still_fails: Callable[[list[T]], object]) -> list[T]:
    """Remove items, the last first, unless the failure needs them.

    Examples
    --------
    >>> fewest([1, 2, 3, 4], lambda numbers: sum(numbers) >= 6)
    [1, 2, 3]
    """
    kept = list(items)
    for index in reversed(range(len(items))):
        if still_fails(others := kept[:index] + kept[index + 1 :]):
            kept = others
    return kept


def shrunk(
    impasse: Impasse,
    history: Sequence[Call],
    sources: Sources,
    is_violation: Callable[[list[Call]], object],
) -> list[Call]:
    """Return the call at which a search is stuck, with the calls that rule it out."""

    def with_sources(calls: list[Call]) -> list[Call]:
        kept = {id(call): call for call in (impasse.stuck, *calls)}
        queue = list(kept.values())
        for call in queue:
            new = {id(x): x for x in sources(call) if id(x) not in kept}
            kept |= new
            queue += new.values()
            if len(kept) > MAX_SHRUNK_CALLS:
                return []
        return in_time_order(queue, history)

    def still_fails(calls: list[Call]) -> object:
        closed = with_sources(calls)
        return closed and is_violation(closed)

    if needed := {id(call) for call in with_sources([])}:
        others = [call for call in impasse.before[::-1] if id(call) not in needed]
        for size in sorted({min(size, len(others)) for size in RECENT_CALLS}):
            if still_fails(recent := others[:size]):
                return with_sources(fewest(recent, still_fails))
    every = *impasse.before, *impasse.updates, *sources(impasse.stuck), impasse.stuck
    return in_time_order(every, history)


def in_time_order(calls: Iterable[Call], history: Iterable[Call] = ()) -> list[Call]:
    """Return calls in order of invocation, each once; `history` breaks ties."""
    distinct = {id(call): call for call in calls}
    listed = {id(call): call for call in history if id(call) in distinct} | distinct
    return sorted(listed.values(), key=attrgetter("began_s", "began_seq"))


def listing(title: str, calls: Sequence[Call], labels: Mapping[int, str] = {}) -> str:
    """Return a title and one call a line; `labels` name some calls, by their ``id``.

    A long list keeps its labeled calls and its latest ones, and says what it omits.
    """
    width = max((len(label) + 2 for label in labels.values()), default=0)
    first = max(0, len(calls) - MAX_LISTED_CALLS)
    listed = [x for n, x in enumerate(calls) if n >= first or id(x) in labels]
    if len(listed) < len(calls):
        title += (
            f"\n  ({len(listed)} of its {len(calls):,} calls; earlier ones are cut)"
        )
    lines = (f"{labels.get(id(call), ''):<{width}}{call}" for call in listed)
    return "\n  ".join([title, *lines])
