"""Each consistency checker agrees with its definition, evaluated by brute force.

A real `History` records the operations, on a clock that rarely advances and with values
that are mutated after the call. The definitions use separate event numbers.
"""

from collections import Counter
from concurrent.futures import Future
from copy import deepcopy
from dataclasses import dataclass
from math import inf
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest

from p2pkit.core import LocalProtocolError, RequestTimeout
from p2pkit.harness.checkers.history import (
    History,
    Model,
    Register,
    last_write,
    linearizable,
    monotonic_reads,
    read_your_writes,
)

SHAPES = [
    lambda n: n,
    lambda n: [n, [n]],
    lambda n: {"value": {n}},
    lambda n: "x" * 300 + str(n),
]


@dataclass(eq=False)
class Op:
    node: int
    verb: str
    key: str
    values: tuple
    begin: int
    end: float = inf
    outcome: str = "unknown"
    result: Any = None


def clear_in_place(value):
    if isinstance(value, (list, dict)):
        value.clear()


def random_history(rng):
    """Return the initial value, the ground-truth operations, and their `History`."""
    shape, now_s = rng.choice(SHAPES), 0.0
    verbs = ["read", "read", "write", *rng.choice([[], ["write"], ["cas"]])]
    keys, is_unique = rng.choice(["a", "a", "ab"]), rng.random() < 0.5
    history, ops, pending = History(lambda: now_s), [], []
    size, written = rng.randint(2, 8), [0]
    for event in range(3 * size):
        now_s += rng.random() < 0.25
        if len(ops) < size and (not pending or rng.random() < 0.4):
            verb = rng.choice(verbs)
            old, new = (
                rng.choice(written),
                len(written) if is_unique else rng.randrange(3),
            )
            numbers = {"read": (), "write": (new,), "cas": (old, new)}[verb]
            written += numbers[-1:]
            op = Op(
                rng.randrange(2), verb, rng.choice(keys), (*map(shape, numbers),), event
            )
            args, answer = deepcopy(op.values), Future()
            history.begin(op.node, verb, (op.key, *args), answer, now_s)
            for one in args:
                clear_in_place(one)
            ops.append(op)
            if rng.random() < 0.92:  # the others never complete
                pending.append((op, answer))
        elif pending:
            op, answer = pending.pop(rng.randrange(len(pending)))
            fate = rng.random()
            if fate < 0.08:
                answer.set_exception(RequestTimeout("no reply"))
            elif fate < 0.16:
                op.outcome = "failed"
                answer.set_exception(LocalProtocolError("refused"))
            else:
                seen = rng.choice([*written[-2:], *written, len(written)])
                results = {"read": shape(seen), "cas": rng.choice([True, False, None])}
                op.outcome, op.end, op.result = "ok", event, results.get(op.verb)
                answer.set_result(result := deepcopy(op.result))
                clear_in_place(result)
    return shape(0), [one for one in ops if one.outcome != "failed"], history


def has_order(value, ops):
    """Try every order that respects real time; unknown operations may be left out."""
    if all(one.outcome == "unknown" for one in ops):
        return True
    for op in ops:
        if any(other.end < op.begin for other in ops):
            continue
        after, fits = value, True
        if op.verb == "read":
            fits = op.outcome == "unknown" or op.result == value
        elif op.verb == "write":
            after = op.values[0]
        else:
            after = op.values[1] if value == op.values[0] else value
            fits = op.result in (None, value == op.values[0])
        if fits and has_order(after, [one for one in ops if one is not op]):
            return True
    return False


def linearizability(first, ops):
    """Return whether the property is violated, and whether it could have been."""
    observed = any(one.outcome == "ok" and one.result is not None for one in ops)
    return not has_order(first, ops), observed


def session(by_reading, same_client):
    """Return the brute-force definition of a no-stale-reads guarantee."""

    def definition(first, ops):
        start = Op(0, "write", "", (first,), -1, -1, "ok")
        writes = [
            start,
            *(x for x in ops if x.verb != "read" and x.result is not False),
        ]
        reads = [one for one in ops if (one.verb, one.outcome) == ("read", "ok")]

        def sources(read):
            return [
                x for x in writes if x.values[-1] == read.result and x.begin < read.end
            ]

        if by_reading:
            lessons = [
                (x, min(w.begin for w in sources(x))) for x in reads if sources(x)
            ]
        else:
            acknowledged = [x for x in writes[1:] if x.verb == "write" or x.result]
            lessons = [(one, one.begin) for one in acknowledged]
        stale = [
            all(one.end < known for one in sources(read))
            for read in reads
            for lesson, known in lessons
            if lesson.end < read.begin and (not same_client or lesson.node == read.node)
        ]
        return any(stale), bool(stale)

    return definition


def step_in_place(box, call):
    """A register as a user might model it: with a state that is changed in place."""
    if call.verb == "read":
        return call.result == box[0], box
    matches = call.verb == "write" or box[0] == call.args[1]
    if matches:
        box[0] = call.args[-1]
    return call.result is None or call.result == matches, box


def key(call):
    return call.args[0]


CHECKERS = {
    "linearizable": (linearizable, linearizability),
    "last_write": (last_write, session(by_reading=False, same_client=False)),
    "read_your_writes": (read_your_writes, session(by_reading=False, same_client=True)),
    "monotonic_reads": (monotonic_reads, session(by_reading=True, same_client=True)),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "size", [1000, pytest.param(10_000, marks=pytest.mark.thorough)]
)
@pytest.mark.timeout(300)
def test_checkers_agree_with_brute_force(size):
    outcomes = Counter()
    for seed in range(size):
        first, ops, history = random_history(Random(seed))
        parts = [[one for one in ops if one.key == name] for name in "ab"]
        run = SimpleNamespace(history=history)
        for name, (checker, definition) in CHECKERS.items():
            violated, tested = zip(*(definition(first, x) for x in parts), strict=True)
            expected = "holds" if any(tested) else "inconclusive"
            expected = "fails" if any(violated) else expected
            found = checker(Register(first), key)(run)
            assert found.outcome == expected, (name, seed, history, found)
            outcomes[name, expected] += 1
        is_linearizable = all(has_order(first, one) for one in parts)
        for looks in (), ["read"]:
            found = linearizable(Model([first], step_in_place, looks), key)(run)
            assert (found.outcome != "fails") == is_linearizable, (seed, history, found)

    # The generator reaches all three outcomes of every checker.
    assert len(outcomes) == 3 * len(CHECKERS)
    assert min(outcomes.values()) >= size // 100, outcomes
