"""Checks 1.1 and 1.2: intervals on the ring, and key ownership."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable
from itertools import product

from p2pkit.classroom.labs._advice import advice_needs, true_or_false
from p2pkit.classroom.labs._runs import also_highest
from p2pkit.classroom.labs.check import Case, check, essential
from p2pkit.classroom.labs.lab3_chord import wire
from p2pkit.core import Rng
from p2pkit.core.driver import seeded
from p2pkit.core.value_text import counted
from p2pkit.harness import Finding, Overlay, Subject, Verdict, ask
from p2pkit.harness.scenarios.comparison import (
    Call,
    call_text,
    calls_of,
    compare_calls,
    mismatch,
)

RING_DEPS = ("Ring", "within")
FINGERED_DEPS = ("Fingered", *RING_DEPS)
LASTING_DEPS = ("Lasting", *FINGERED_DEPS)
"""The names that each class depends on: a bug in any of them can fail its checks."""


SMALL_BITS = 4
"""A ring small enough to test exhaustively: 16 ids, 4,096 (interval, id) pairs."""

KEYS = 200


def owner_of(key: int, ids: Iterable[int]) -> int:
    """Return the first id at or after a key, around the ring.

    Examples
    --------
    >>> [owner_of(key, [3, 8, 14]) for key in (3, 4, 14, 15)]
    [3, 8, 14, 3]
    """
    order = sorted(ids)
    return order[bisect_left(order, key) % len(order)]


def successors_of(ids: Iterable[int]) -> dict[int, int]:
    """Return a mapping from each id to its successor on the ring.

    Examples
    --------
    >>> successors_of([3, 14, 8])
    {3: 8, 8: 14, 14: 3}
    """
    order = sorted(ids)
    return dict(zip(order, [*order[1:], *order[:1]], strict=True))


def _is_within(place: int, after: int, upto: int, bits: int) -> bool:
    """Return whether an id is in the ring interval ``(after, upto]``.

    Examples
    --------
    >>> [key for key in range(16) if _is_within(key, 14, 1, 4)]
    [0, 1, 15]
    """
    size = 1 << bits
    return ((place - after) % size or size) <= ((upto - after) % size or size)


@check(
    "1.1", "within tests whether an id is in an interval of the ring", points=6,
    kind="one peer", names=("within",),
)  # fmt: skip
def tests_interval(subject: Subject, case: Case) -> Verdict:
    size = 1 << SMALL_BITS
    calls = defaultdict[str, list[Call]](list)
    for after, upto, place in product(range(size), repeat=3):
        call = _call_within(subject, place, after, upto, SMALL_BITS)
        calls[_interval_kind(place, after, upto)].append(call)
    large = _wrong_large_call(subject, case)
    claims = (
        (
            "within is right: where the interval does not cross zero",
            calls["plain"],
            1.0,
        ),
        ("within is right: where it goes around through zero", calls["around"], 2.0),
        (
            "within is right: `after` is left out and `upto` belongs to it",
            calls["ends"],
            1.0,
        ),
        ("within is right: equal ends mean the whole ring", calls["whole"], 1.0),
        (f"on rings of {case['bits']} and {wire.MAX_BITS} bits as well", large, 1.0),
    )
    rule = "it returns True for the ids clockwise from `after` to `upto`, or else False"
    findings = [
        true_or_false(claim, made, rule, weight) for claim, made, weight in claims
    ]
    return Verdict(essential(findings, 1), case.seed)


@check(
    "1.2", "a new node is handed the keys that are its own, and no others", points=4,
    kind="one peer", names=("handed_over", "within"),
)  # fmt: skip
@advice_needs(tests_interval)
@also_highest("with 24 bits", "lab3_chord")
def hands_over_keys(subject: Subject, case: Case) -> Verdict:
    bits = case["bits"]
    rng = seeded(case.seed, "keys")
    ids = sorted(rng.sample(range(1 << bits), case["nodes"]))
    findings: list[Finding] = []
    place = rng.randrange(1, case["nodes"] - 2)
    indexes = {  # of the new node among the ids
        "in the middle of the ring": place + 1,
        "where the new node is before zero, the owner after": -1,
        "where the new node is after zero": 0,
    }
    for claim, index in indexes.items():
        before = ids[index - 1]
        new = ids[index]
        owner = ids[index + 1]
        held = sorted({new, (new + 1) % (1 << bits), *_keys(before, owner, bits, rng)})
        right = [key for key in held if _is_within(key, before, new, bits)]
        cases = [(held, new, owner, before, bits, right)]
        [call] = calls_of(subject, "handed_over", cases)
        findings.append(_check_keys(f"the new node gets its keys {claim}", call))
    return Verdict(
        tuple(findings), case.seed, pictures=(_handover_overlay(ids, place),)
    )


def _check_keys(claim: str, call: Call) -> Finding:
    """Require the expected keys in any order; show the missing and the surplus ones."""
    rule = (
        "it returns a list of the keys after the new node's predecessor, up to and "
        "including its own id"
    )
    if not isinstance(call.result, list):
        return compare_calls(claim, [call], rule, same=lambda *_: False)
    if sorted(call.result) == call.expected:
        return ask(claim, True)
    _, new, _, before, _ = call.args
    return ask(
        claim,
        False,
        f"the {counted(len(call.expected), 'key')} in ({before}, {new}]",
        f"{call_text(call.name, call.args)} returned "
        f"{counted(len(call.result), 'key')}; {mismatch(call.result, call.expected)}",
        rule,
    )


def _interval_kind(place: int, after: int, upto: int) -> str:
    if after == upto:
        return "whole"
    if place in (after, upto):
        return "ends"
    return "plain" if after < upto else "around"


def _call_within(subject: Subject, *arguments: int) -> Call:
    return calls_of(subject, "within", [(*arguments, _is_within(*arguments))])[0]


def _wrong_large_call(subject: Subject, case: Case) -> list[Call]:
    """Call `within` on large rings; return the first wrong call, if there is one."""
    for bits in case["bits"], wire.MAX_BITS:
        rng = seeded(case.seed, "large")
        for _ in range(KEYS):
            place, after, upto = (rng.randrange(1 << bits) for _ in range(3))
            call = _call_within(subject, place, after, upto, bits)
            if call.result is not call.expected:
                return [call]
    return []


def _keys(before: int, owner: int, bits: int, rng: Rng) -> list[int]:
    """Return random keys in the ring interval ``(before, owner]``, with both ends."""
    size = 1 << bits
    steps = (owner - before) % (1 << bits)
    drawn = {rng.randrange(1, steps + 1) for _ in range(40)}
    return sorted({(before + step) % size for step in drawn | {1, steps}})


def _handover_overlay(ids: list[int], place: int) -> Overlay:
    groups = dict.fromkeys(map(str, ids), "member")
    groups |= {str(ids[place + 1]): "newcomer", str(ids[place + 2]): "owner so far"}
    links = tuple((str(a), str(b)) for a, b in successors_of(ids).items())
    title = "The ring, with the joining node and the previous owner of its keys"
    return Overlay(title, groups, links)
