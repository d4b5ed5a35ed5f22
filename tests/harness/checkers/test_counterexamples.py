"""The calls that a failed check lists are a violation, in time order, one a line.

The oracles try every order, and use nothing of the checkers.
"""

from itertools import permutations
from math import inf
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from p2pkit.harness import Call, Model, Register, checkers
from p2pkit.harness.checkers import counterexamples
from p2pkit.harness.checkers.eventual import counter_adds_up, set_keeps_elements
from p2pkit.harness.checkers.logs import logs_are_consistent
from p2pkit.harness.checkers.transactions import isolated


def register(value, call):
    if call.verb == "read":
        return call.result == value, value
    swaps = call.verb == "write" or value == call.args[0]
    return call.result in (None, swaps), call.args[-1] if swaps else value


def has_order(calls, state=0, step=register):
    if all(call.outcome != "ok" for call in calls):
        return True
    for call in calls:
        if not any(other.ended_s < call.began_s for other in calls):
            fits, after = step(state, call)
            if fits and has_order([x for x in calls if x is not call], after, step):
                return True
    return False


def faulty_history(rng, is_unique, verbs):
    """Return 30 calls of a single copy, whose reads sometimes return another value."""
    history, values = [], [0]
    for number in range(1, 31):
        verb = rng.choice(verbs)
        new = number if is_unique else rng.randrange(4)
        old = rng.choice(values[-2:])
        args = {"read": (), "write": (new,), "cas": (old, new)}[verb]
        result = {"read": values[-1], "write": None, "cas": old == values[-1]}[verb]
        if verb == "write" or result is True:
            values.append(new)
        if verb == "read" and rng.random() < 0.25:
            result = rng.choice(values[-3:])
        span_s = number - rng.uniform(0, 2), number + rng.uniform(0, 2)
        call = Call(number % 2, verb, args, *span_s, "ok", result)
        if verb != "read" and rng.random() < 0.05:
            call = replace(call, ended_s=inf, outcome="unknown", result=None)
        history.append(call)
    return history


def listed(verdict, history):
    """Return the calls that a verdict's text lists, after checking their order."""
    lines = [line for line in verdict.detail.splitlines()[1:] if " to " in line]
    calls = [next(x for x in history if line.endswith(f" {x}")) for line in lines]
    times_s = [call.began_s for call in calls]
    assert times_s == sorted(set(times_s))
    assert calls == [x for x in verdict.evidence["calls"] if x.began_s > -inf]
    return calls


def assert_has_each_write(calls):
    written = {0, *(call.args[-1] for call in calls if call.args)}
    assert {call.result for call in calls if call.verb == "read"} <= written


@pytest.mark.slow
@pytest.mark.parametrize("is_unique", [True, False])
@pytest.mark.parametrize("verbs", ["read read write", "read read write cas"])
@pytest.mark.parametrize(
    ("claim", "usual_size"),
    [
        (checkers.linearizable(Register(0)), 5),
        (checkers.last_write(Register(0)), 3),
        (checkers.read_your_writes(Register(0)), 3),
        (checkers.monotonic_reads(Register(0)), 4),
        (checkers.linearizable(Model(0, register, ["read"])), 12),
        (checkers.linearizable(Model(0, register)), 12),
    ],
    ids=["linearizable", "last", "own", "monotonic", "model", "model without looks"],
)
def test_the_listed_calls_are_a_violation_with_each_write(
    claim, usual_size, verbs, is_unique, monkeypatch
):
    monkeypatch.setattr(counterexamples, "MAX_LISTED_CALLS", 31)
    sizes = []
    for seed in range(150):
        history = faulty_history(Random(seed), is_unique, verbs.split())
        verdict = claim(SimpleNamespace(history=history))
        if verdict.outcome == "fails":
            calls = listed(verdict, history)
            assert not has_order(calls), (seed, verdict)
            assert claim(SimpleNamespace(history=calls)).outcome == "fails"
            assert_has_each_write(calls)
            sizes.append(len(calls))

    assert len(sizes) >= 5
    assert sorted(sizes)[len(sizes) // 2] <= usual_size


@pytest.mark.parametrize("model", [Register(0), Model(0, register)])
@pytest.mark.parametrize("later", [1, 2])
def test_an_inversion_lists_the_write_in_progress_and_no_other_read(model, later):
    write = Call(0, "write", (1,), 1.0, 9.0, "ok")
    reads = [Call(1, "read", (), t, t + 0.5, "ok", int(t == 2)) for t in range(8)]
    history = [*reads[:0:-1], write, Call(0, "write", (later,), 10.0, 11.0, "ok")]

    verdict = checkers.linearizable(model)(SimpleNamespace(history=history))

    first, saw_new, saw_old = listed(verdict, history)
    assert (first, saw_new.result, saw_old.result) == (write, 1, 0)
    assert verdict.evidence["at_s"] >= saw_old.ended_s


def test_a_read_of_a_later_write_lists_that_write():
    history = [
        Call(0, "write", (1,), 0.0, 1.0, "ok"),
        Call(0, "read", (), 2.0, 3.0, "ok", 2),
        Call(0, "write", (2,), 4.0, 5.0, "ok"),
    ]

    for checker in checkers.linearizable, checkers.last_write:
        verdict = checker(Register(0))(SimpleNamespace(history=history))
        assert listed(verdict, history)[-2:] == history[1:]


def test_a_long_counterexample_says_that_it_is_cut():
    def counter(count, call):
        return call.verb == "add" or call.result == count, count + (call.verb == "add")

    history = [Call(0, "add", (), t, t + 0.5, "ok") for t in range(500)]
    history.append(Call(0, "read", (), 500, 501, "ok", 499))

    verdict = checkers.linearizable(Model(0, counter))(SimpleNamespace(history=history))

    assert verdict.evidence["calls"] == history
    assert "16 of its 501 calls" in verdict.detail
    assert verdict.detail.endswith(str(history[-1]))


def test_a_step_that_raises_on_a_shrunk_history_keeps_the_verdict():
    def step(items, call):
        if call.verb == "put":
            return True, [*items, *call.args]
        if call.verb == "first":
            return call.result == items[0], items
        return call.result == items[0], [*items[1:], 1 // (items[0] == "a")]

    history = [
        Call(0, "put", ("a",), 0.0, 1.0, "ok"),
        Call(1, "put", ("b",), 0.1, 1.0, "ok"),
        Call(0, "first", (), 2.0, 3.0, "ok", "a"),
        Call(0, "take", (), 4.0, 5.0, "ok", "b"),
    ]

    verdict = checkers.linearizable(Model([], step))(SimpleNamespace(history=history))

    assert listed(verdict, history) == history


def transaction(store, call):
    store = dict(store)
    for kind, key, value in call.result:
        if kind == "r" and store.get(key) != value:
            return False, store
        store[key] = [*(store.get(key) or ()), value] if kind == "append" else value
    return True, store


def stale_transactions(rng, write):
    """Return transactions that run on one of the last two snapshots of a store."""
    snapshots, history = [{}], []
    for number in range(1, 7):
        seen, store = dict(rng.choice(snapshots[-2:])), dict(snapshots[-1])
        steps = []
        for key in rng.sample((1, 2, 3), 2):
            if rng.random() < 0.5:
                steps.append(["r", key, seen.get(key)])
            else:
                steps.append([write, key, number])
                store[key] = number if write == "w" else [*store.get(key, ()), number]
        snapshots.append(store)
        span_s = number - rng.uniform(0, 1.5), number + rng.uniform(0, 1.5)
        history.append(Call(0, "txn", (steps,), *span_s, "ok", steps))
    return history


@pytest.mark.slow
@pytest.mark.parametrize("write", ["w", "append"])
@pytest.mark.parametrize("level", ["serializable", "strict-serializable"])
def test_transactions_are_listed_with_the_writers_that_they_read(write, level):
    failures = 0
    for seed in range(600):
        history = stale_transactions(Random(seed), write)
        verdict = isolated(history, level)
        if verdict.outcome != "fails":
            continue
        failures += 1
        calls = listed(verdict, history)
        timeless = [replace(call, began_s=-inf) for call in calls]
        assert not has_order(calls if "strict" in level else timeless, {}, transaction)
        lines = verdict.detail.splitlines()[1:]
        named = [x for x, line in zip(calls, lines, strict=True) if " T" in line]
        written = {(k, v) for x in calls for kind, k, v in x.result if kind == write}
        for kind, key, read in (step for call in named for step in call.result):
            if kind == "r" and read:
                assert (key, read if write == "w" else read[-1]) in written

    assert failures >= 10


@pytest.mark.parametrize("times_s", [*permutations([0.0, 1.0, 2.0])])
def test_the_names_in_a_cycle_are_those_of_the_lines(times_s):
    steps = [[["r", key, None], ["w", key % 3 + 1, 7]] for key in (1, 2, 3)]
    history = [
        Call(0, "txn", (txn,), began_s, 9.0, "ok", txn)
        for txn, began_s in zip(steps, times_s, strict=True)
    ]

    sentence, *lines = isolated(history, "serializable").detail.splitlines()

    assert [line.split()[0] for line in lines] == ["T1", "T2", "T3"]
    for key in 1, 2, 3:
        reader = next(x.split()[0] for x in lines if f"'r', {key}" in x)
        writer = next(x.split()[0] for x in lines if f"'w', {key}" in x)
        assert f"{reader} read key {key} before {writer} wrote it" in sentence


def test_a_counter_lists_its_deltas_and_a_set_its_add():
    adds = [Call(0, "add", (n,), n, n + 0.5, "ok") for n in (2, 1)]
    counter = [*adds, Call(1, "read", (), 5.0, 6.0, "ok", 0)]
    elements = [*adds, Call(1, "read", (), 5.0, 6.0, "ok", [2])]

    wrong_sum = counter_adds_up(counter, 4.0)
    lost = set_keeps_elements(elements, "add", 4.0)

    assert listed(wrong_sum, counter) == [adds[1], adds[0], counter[-1]]
    assert listed(lost, elements) == elements[1:]


def test_a_conflict_in_a_log_lists_the_send_of_each_message():
    history = [
        Call(0, "send", ("k", "b"), 0.0),
        Call(1, "send", ("k", "a"), 1.0, 2.0, "ok", 0),
        Call(0, "poll", ({"k": 0},), 3.0, 4.0, "ok", {"k": [[0, "b"]]}),
    ]

    verdict = logs_are_consistent(history, lambda call: call.node, 9.0)

    assert listed(verdict, history) == history
