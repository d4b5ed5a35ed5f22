"""Findings whose evidence is taken from the run, and not written by hand.

Values go only into a finding's `measured` and `expected`, which the report on a hidden
case leaves out. Its claim and its rule are passed on unchanged.
"""

import operator
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from copy import copy
from typing import Any, NamedTuple

from msgspec.structs import asdict

from p2pkit.core import Address
from p2pkit.core.value_text import counted
from p2pkit.harness.scenarios.findings import Finding, Witnessed, ask
from p2pkit.harness.scenarios.message_journal import shown
from p2pkit.harness.scenarios.mock_log import inputs_text
from p2pkit.harness.scenarios.mock_neighbors import OneNode, Sent
from p2pkit.harness.scenarios.runner import Run
from p2pkit.harness.scenarios.student_calls import CALL_MONITOR, Endless
from p2pkit.harness.scenarios.student_code import Subject
from p2pkit.harness.scenarios.student_errors import StudentError

MAX_VALUE_CHARS = 120
MAX_LISTED_MESSAGES = 4

EXCERPT_BYTES = 16
"""How much of a long byte string is shown, from its first difference."""

Same = Callable[[Any, Any], object]
"""Takes a result and the expected value; returns whether the result is right."""


def seen_in(source: OneNode | Run, finding: Finding) -> Finding:
    """Attach to a failed finding what has happened so far in its run."""
    if finding.holds or isinstance(finding, Witnessed):
        return finding
    events = source.last_events()
    seed = None
    if isinstance(source, Run):
        seed = source.scenario.seed
        source._quoted.append(events)
    return Witnessed(**asdict(finding), events=events, seed=seed)


class Text(str):
    """Words in place of a value, which are shown without quotes."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def _whole(value: object) -> str:
    try:
        return repr(value)
    except ValueError:  # Python refuses to print an integer of thousands of digits
        return "a value with a huge integer"


def abridged(value: object) -> str:
    """Return the beginning of a value as text, with its size if it is cut."""
    text = _whole(value)
    if len(text) <= MAX_VALUE_CHARS or isinstance(value, Text):
        return text
    size = f" ({_size(value)})" if isinstance(value, bytes | list | tuple) else ""
    start = text[:MAX_VALUE_CHARS]
    if isinstance(value, list | tuple) and ", " in start[MAX_VALUE_CHARS // 2 :]:
        start = start.rpartition(", ")[0] + ", "  # half of a number is another number
    return f"{start}...{size}"


def _size(value: Sequence[Any]) -> str:
    return counted(len(value), "byte" if isinstance(value, bytes) else "item")


def contrast(actual: Any, expected: Any) -> tuple[str, str]:
    """Return two values as text; long ones are cut around their first difference.

    Examples
    --------
    >>> contrast(None, False)
    ('None', 'False')
    >>> contrast([*range(99), 5], [*range(100)])
    ('100 items, where [99] is 5', '100 items, where [99] is 99')
    """
    first = _whole(actual)
    second = _whole(expected)
    if max(len(first), len(second)) <= MAX_VALUE_CHARS:
        return first, second
    if actual != expected:
        if isinstance(actual, dict) and isinstance(expected, dict):
            return _contrast_dicts(actual, expected)
        for kind in bytes, (list, tuple):
            if isinstance(actual, kind) and isinstance(expected, kind):
                return _contrast_sequences(actual, expected)
    start = _first_difference(first, second) - MAX_VALUE_CHARS // 2
    if start <= 0:
        return abridged(actual), abridged(expected)
    return _excerpt(first, start), _excerpt(second, start)


def mismatch(actual: Iterable[object], expected: Iterable[object]) -> str:
    """Return how two collections differ apart from their order; "" if they do not.

    Examples
    --------
    >>> mismatch([3, 1, 1], [1, 2, 3])
    'missing: [2]; not expected: [1]'
    """
    missing = list(expected)
    surplus = []
    for item in actual:  # which may not be hashable
        if item in missing:
            missing.remove(item)
        else:
            surplus.append(item)
    parts = {"missing": missing, "not expected": surplus}
    return "; ".join(f"{name}: {abridged(x)}" for name, x in parts.items() if x)


def _first_difference(first: Sequence[Any], second: Sequence[Any]) -> int:
    pairs = enumerate(zip(first, second, strict=False))
    return next((i for i, (a, b) in pairs if a != b), min(len(first), len(second)))


def _excerpt(text: str, start: int) -> str:
    end = start + MAX_VALUE_CHARS
    return f"...{text[start:end]}{'...' if len(text) > end else ''}"


def _contrast_dicts(
    actual: dict[Any, Any], expected: dict[Any, Any]
) -> tuple[str, str]:
    missing = Text("missing")
    key = next(
        key
        for key in (*expected, *actual)
        if actual.get(key, missing) != expected.get(key, missing)
    )
    first, second = contrast(actual.get(key, missing), expected.get(key, missing))
    place = f"a dict where [{abridged(key)}] is"
    return f"{place} {first}", f"{place} {second}"


def _contrast_sequences(actual: Any, expected: Any) -> tuple[str, str]:
    index = _first_difference(actual, expected)
    if isinstance(actual, bytes):
        part = slice(index, index + EXCERPT_BYTES)
        place = f"[{part.start}:{part.stop}]"
        first, second = repr(actual[part]), repr(expected[part])
    else:
        place = f"[{index}]"
        first, second = contrast(
            *(
                x[index] if index < len(x) else Text("missing")
                for x in (actual, expected)
            )
        )
    return (
        f"{_size(actual)}, where {place} is {first}",
        f"{_size(expected)}, where {place} is {second}",
    )


def compare(
    claim: str,
    what: str,
    actual: object,
    expected: object,
    rule: str = "",
    weight: float = 1.0,
    *,
    holds: bool | None = None,
) -> Finding:
    """Require that two values are equal, or else that `holds` is true.

    `what` stands before the actual value, and says where it comes from.

    Examples
    --------
    >>> finding = compare("it sorts", "the bucket is", [2, 1], [1, 2])
    >>> finding.measured, finding.expected
    ('the bucket is [2, 1]', '[1, 2]')
    """
    if actual == expected if holds is None else holds:
        return Finding(claim, 1.0, weight=weight)
    measured, wanted = contrast(actual, expected)
    return Finding(claim, 0.0, wanted, f"{what} {measured}", rule, weight)


class Call(NamedTuple):
    """A call of a student's function, with its result and the expected one."""

    name: str
    args: tuple[Any, ...]
    result: Any
    expected: Any


def call_text(name: str, args: Iterable[object]) -> str:
    """Return a call as it would be typed, with long arguments cut."""
    return f"{name}({', '.join(map(abridged, args))})"


def result_of(subject: Subject, name: str, *args: Any, call: str = "") -> Any:
    """Call a function, so that an error in it names the call, as `call` if given."""
    given = tuple(map(copy, args))  # the function may change them
    try:
        return subject.call(name, *args)
    except StudentError as error:
        name_call(error, call or call_text(name, given))
        raise


def name_call(error: StudentError, call: str) -> None:
    """Add to an error the call that caused it; a stub fails whatever it is given."""
    if type(error) is StudentError:
        error.args = (f"{error}; the call was {call}",)
    elif isinstance(error.__cause__, Endless):
        error.args = (f"{error} The call was {call}",)
        CALL_MONITOR.ended = str(error), error.own_lines  # later calls repeat it


def calls_of(subject: Subject, name: str, cases: Iterable[Sequence[Any]]) -> list[Call]:
    """Call a function for each case: its arguments, and last the expected result."""
    calls = []
    for *args, expected in cases:
        given = tuple(map(copy, args))  # the function may change them
        try:
            calls.append(Call(name, given, subject.call(name, *args), expected))
        except StudentError as error:
            name_call(error, call_text(name, given))
            raise
    return calls


def compare_calls(
    claim: str,
    calls: Sequence[Call],
    rule: str = "",
    weight: float = 1.0,
    *,
    same: Same = operator.eq,
) -> Finding:
    """Require the expected result of each call; show the first that has another."""
    wrong = [call for call in calls if not same(call.result, call.expected)]
    if not wrong:
        return Finding(claim, 1.0, weight=weight)
    name, args, result, expected = wrong[0]
    what = f"{call_text(name, args)} returned"
    if len(calls) > 1:
        what = f"wrong in {len(wrong):,} of {len(calls):,} calls; {what}"
    return compare(claim, what, result, expected, rule, weight, holds=False)


def returns(
    claim: str,
    subject: Subject,
    name: str,
    cases: Iterable[Sequence[Any]],
    rule: str = "",
    weight: float = 1.0,
    *,
    same: Same = operator.eq,
) -> Finding:
    """Return a finding on a function, which shows its first wrong call.

    Parameters
    ----------
    claim : str
        The property, as a statement that is true of a correct solution.
    subject : Subject
        The code under test.
    name : str
        The function to call.
    cases : iterable of tuple
        The arguments of each call, followed by the expected result.
    rule : str
        The rule that is tested, shown after a failure.
    weight : float
        Its relative weight among the findings of a check.
    same : callable
        Takes a result and the expected one; returns whether the result is right.
    """
    return compare_calls(claim, calls_of(subject, name, cases), rule, weight, same=same)


def sends(
    claim: str,
    sent: Sent,
    expected: Sequence[tuple[Address | int, Any]] | str,
    rule: str = "",
    weight: float = 1.0,
    *,
    holds: bool | None = None,
) -> Finding:
    """Return a finding on a node, which shows what it was given and what it sent.

    Parameters
    ----------
    claim : str
        The property, as a statement that is true of a correct solution.
    sent : list of Said
        What `OneNode.hear`, `OneNode.wait` or `OneNode.take` returned, or their sum.
    expected : list of tuple, or str
        The recipient and the message of each, in order. A recipient is an address, or
        the index of a neighbor. With `holds`, it may be a description.
    rule : str
        The rule that is tested, shown after a failure.
    weight : float
        Its relative weight among the findings of a check.
    holds : bool, optional
        The outcome, if other messages than exactly those are right too.
    """
    node = sent.node
    actual = [(packet.to, packet.message) for packet in sent]
    wanted = [
        (node.neighbors[to] if isinstance(to, int) else to, message)
        for to, message in (() if isinstance(expected, str) else expected)
    ]
    if holds is None and isinstance(expected, str):
        reason = f"sends() cannot compare messages with {expected!r}: pass holds="
        raise TypeError(reason)
    if actual == wanted if holds is None else holds:
        return Finding(claim, 1.0, weight=weight)
    measured, right = _contrast_messages(node, actual, wanted)
    given = inputs_text(sent.log, node.name_of, node._ids)
    measured = f"{given and f'given {given}, '}it sent {measured}"
    right = expected if isinstance(expected, str) else right
    return seen_in(node, ask(claim, False, right, measured, rule, weight))


def _contrast_messages(
    node: OneNode,
    actual: list[tuple[Address, Any]],
    expected: list[tuple[Address, Any]],
) -> tuple[str, str]:
    """Return two lists of messages as text; of long ones, what the other lacks."""
    first, second = (
        [f"{shown(message, node._ids)} to {node.name_of(to)}" for to, message in pairs]
        for pairs in (actual, expected)
    )
    texts = _listed(first, second), _listed(second, first)
    if texts[0] != texts[1] or actual == expected:
        return texts
    # They differ in their order, or in what `shown` has cut.
    return contrast(
        *(
            [(message, Text(f"to {node.name_of(to)}")) for to, message in pairs]
            for pairs in (actual, expected)
        )
    )


def _listed(messages: list[str], others: list[str]) -> str:
    if len(messages) <= MAX_LISTED_MESSAGES:
        return "; ".join(messages) or "nothing"
    surplus = [*(Counter(messages) - Counter(others))][:MAX_LISTED_MESSAGES]
    return (
        f"{len(messages):,} messages, among them {'; '.join(surplus or messages[:1])}"
    )
