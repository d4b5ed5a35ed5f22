"""Checkers of eventually consistent objects: sets, counters and generated ids.

Each takes the calls of a history. Reads may lag while faults last; the *final* reads,
which begin at `settled_s` or later, must show every acknowledged update.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from math import inf
from operator import attrgetter
from typing import Any

import msgspec

from p2pkit.core import brief
from p2pkit.harness.checkers.counterexamples import in_time_order, listing
from p2pkit.observe.calls import Call
from p2pkit.observe.values import frozen
from p2pkit.observe.verdict import Verdict


def violation(
    claim: str,
    right: int,
    total: int,
    what: str,
    *calls: Call,
    sources: Iterable[Call] = (),
    labels: Mapping[int, str] = {},
) -> Verdict:
    """Return a failed verdict whose counterexample is `calls`, with what they saw."""
    ends_s = (call.ended_s if call.ended_s < inf else call.began_s for call in calls)
    cause_s = min(max(0.0, call.began_s) for call in calls)
    every = in_time_order([*sources, *calls])
    evidence = {"calls": every, "at_s": max(ends_s), "cause_s": cause_s}
    return Verdict(claim, right, total, listing(what, every, labels), evidence)


def successful_calls(calls: Iterable[Call], verb: str) -> list[Call]:
    """Return the successful calls of one method."""
    return [call for call in calls if call.verb == verb and call.outcome == "ok"]


def canonical_json(value: Any) -> bytes:
    """Return a key that is equal for equal JSON values; 1, 1.0 and true all differ."""
    return msgspec.json.encode(value, order="sorted")


def unique_results(calls: Sequence[Call], verb: str) -> Verdict:
    """Check that no two calls of `verb` returned the same JSON value."""
    claim = "every id is unique"
    done = successful_calls(calls, verb)
    by_result: dict[Hashable, list[Call]] = {}
    for call in done:
        by_result.setdefault(canonical_json(call.result), []).append(call)
    for same in by_result.values():
        if len(same) > 1:
            what = f"The id {brief(same[0].result)} was returned {len(same):,} times:"
            return violation(claim, len(by_result), len(done), what, *same[:2])
    if len(done) < 2:
        return Verdict(claim, 0, 0, "Fewer than two ids were generated.")
    return Verdict(claim, len(done), len(done))


def set_keeps_elements(calls: Sequence[Call], add: str, settled_s: float) -> Verdict:
    """Check a grow-only set: ``add(element)`` with unique elements, and ``read()``.

    Every final read must contain each element that was acknowledged or read before
    `settled_s`, and no read may contain an element that was refused or never added.
    """
    claim = "every acknowledged value reaches every node"
    adds = {frozen(call.args[0]): call for call in calls if call.verb == add}
    known = _first_observed(calls, add)
    for element, read in known.items():
        if element not in adds:
            what = f"A read returned {brief(element)}, which no client added:"
            return violation(claim, 0, 1, what, read)
        if adds[element].outcome == "failed":
            what = f"A read returned {brief(element)}, whose {add} definitely failed:"
            return violation(claim, 0, 1, what, adds[element], read)
    due = {
        element: observation
        for element, observation in known.items()
        if observation.began_s < settled_s
    }
    lost: dict[Hashable, Call] = {}
    for read in _final_reads(calls, settled_s):
        lost = dict.fromkeys(due.keys() - _elements(read), read) | lost
    if lost:
        missing = [element for element in adds if element in lost]
        first = missing[0]
        what = (
            f"{len(missing):,} values are missing from a final read: "
            f"{brief(missing)}. The first is {brief(first)}:"
        )
        proof = adds[first], due[first], lost[first]
        return violation(claim, len(due) - len(lost), len(due), what, *proof)
    if gap := _missing_final_read(calls, settled_s):
        return Verdict(claim, 0, 0, gap)
    return Verdict(claim, len(due), len(due), "" if due else "No value was added.")


def stable_latencies_s(calls: Sequence[Call], add: str) -> list[float]:
    """Return how long each element of a set took to appear in all later reads.

    That is from its acknowledgment, or first read, to the invocation of the last read
    that misses it: Jepsen's *stable latency*. Lost elements are left out.
    """
    known = _first_observed(calls, add)
    reads = successful_calls(calls, "read")
    reads.sort(key=attrgetter("began_s"), reverse=True)
    present = known.keys() & _elements(reads[0]) if reads else set()
    latencies_s = []
    for read in reads:
        missing = present - _elements(read)
        latencies_s += [
            max(0.0, read.began_s - known[element].ended_s) for element in missing
        ]
        present -= missing
    return latencies_s + [0.0] * len(present)


def counter_adds_up(calls: Sequence[Call], settled_s: float) -> Verdict:
    """Check a counter: ``add(delta)`` and ``read()``.

    Every final read must be the sum of all acknowledged deltas, and of any of those
    whose outcome is unknown.
    """
    claim = "final reads equal the sum of the acknowledged deltas"
    deltas = [call.args[0] for call in successful_calls(calls, "add")]
    unknown = [
        call.args[0]
        for call in calls
        if (call.verb, call.outcome) == ("add", "unknown")
    ]
    possible = {sum(deltas)}
    for delta in unknown:
        possible |= {total + delta for total in possible}
    reads = _final_reads(calls, settled_s)
    if wrong := [read for read in reads if read.result not in possible]:
        allowed = f", and the unknown ones allow {brief(sorted(possible))}"
        what = (
            f"The acknowledged deltas add up to {sum(deltas)}"
            f"{allowed if len(possible) > 1 else ''}, but the final reads are "
            f"{brief([read.result for read in reads])}:"
        )
        adds = (x for x in calls if x.verb == "add" and x.outcome != "failed")
        right = len(reads) - len(wrong)
        return violation(claim, right, len(reads), what, wrong[0], sources=adds)
    if gap := _missing_final_read(calls, settled_s):
        return Verdict(claim, 0, 0, gap)
    if not any(deltas):
        return Verdict(claim, 0, 0, "No change of the counter was acknowledged.")
    return Verdict(claim, len(reads), len(reads))


def _elements(read: Call) -> set[Any]:
    try:
        return set(read.result)
    except TypeError:
        return set(map(frozen, read.result))


def _first_observed(calls: Sequence[Call], add: str) -> dict[Hashable, Call]:
    """Return for each element the first call that showed it to be in the set."""
    known: dict[Hashable, Call] = {}
    done = successful_calls(calls, add) + successful_calls(calls, "read")
    for call in sorted(done, key=attrgetter("ended_s")):
        shown = {frozen(call.args[0])} if call.verb == add else _elements(call)
        known |= dict.fromkeys(shown.difference(known), call)
    return known


def _final_reads(calls: Sequence[Call], settled_s: float) -> list[Call]:
    return [
        call for call in successful_calls(calls, "read") if call.began_s >= settled_s
    ]


def _missing_final_read(calls: Sequence[Call], settled_s: float) -> str:
    """Describe a node that answered none of its final reads; "" if all did."""
    answered = {call.node for call in _final_reads(calls, settled_s)}
    for call in calls:
        if call.began_s >= settled_s and call.node not in answered:
            return f"A node did not answer its final read: {call}"
    return "" if answered else "There was no final read."
