"""Linearizability against a user's model: unknown results and concurrent calls."""

from types import SimpleNamespace

import pytest

from p2pkit.harness import Call, Model, linearizable
from p2pkit.harness.checkers import linearize


@pytest.mark.parametrize(
    ("committed", "is_committed"),
    [
        (True, bool),
        (True, lambda result: result is True),
        ("ok", lambda result: result == "ok"),
        ({"done": True}, lambda result: result["done"]),
        (1, lambda result: result > 0),
    ],
)
@pytest.mark.parametrize(
    ("read", "outcome"), [(5, "holds"), (12, "holds"), (7, "fails")]
)
def test_unknown_call_may_have_committed_or_not(committed, is_committed, read, outcome):
    def step(balance, call):
        if call.verb == "read":
            return call.result == balance, balance
        return True, balance + call.args[0] * bool(is_committed(call.result))

    history = [
        Call(0, "deposit", (5,), 0.0, 0.1, "ok", committed),
        Call(1, "deposit", (7,), 0.2),
        Call(0, "read", (), 1.0, 1.1, "ok", read),
    ]

    verdict = linearizable(Model(0, step))(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


@pytest.mark.parametrize(
    ("is_counter", "reads", "outcome"),
    [
        (True, [8, 8], "holds"),
        (True, [99, 99], "fails"),
        (False, [99, 99], "holds"),
        (False, [99, -5], "inconclusive"),
    ],
)
def test_a_stored_unknown_result_does_not_explain_every_read(
    is_counter, reads, outcome
):
    def step(state, call):
        if call.verb == "read":
            return call.result == state[0], state
        return not is_counter or call.result == state[0] + 1, [call.result]

    history = [Call(0, "next", (), 0.0)]
    history += [Call(1, "read", (), at, at, "ok", x) for at, x in enumerate(reads, 1)]

    verdict = linearizable(Model([7], step))(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


def increasing(state, call):
    if call.verb == "read":
        return call.result == state, state
    return call.result > state, call.result


def unpacking(state, call):
    if call.verb == "read":
        return call.result == state, state
    (value,) = call.result
    return True, value


def typed(state, call):
    if call.verb == "read":
        return call.result == [state], state
    if call.result is None:  # refused
        return True, state
    return isinstance(call.result, str) and call.result == str(state + 1), state + 1


def popping(state, call):
    if call.verb == "read":
        return call.result == len(state), state
    return call.result in state, state - {call.result}


@pytest.mark.parametrize(
    ("model", "first", "reads", "outcome"),
    [
        (Model(0, increasing), 5, (5, 9), "holds"),
        (Model(0, unpacking), [5], (5, 9), "inconclusive"),
        (Model(0, unpacking), [5], (4, 9), "fails"),
        (Model(0, typed), "1", ([1], [2]), "inconclusive"),
        (Model({5, 6, 7}, popping), 5, (2, 1), "inconclusive"),
        (Model({5, 6, 7}, popping), 5, (3, 1), "fails"),
    ],
)
def test_an_unknown_result_that_step_computes_with_is_no_violation(
    model, first, reads, outcome
):
    history = [
        Call(0, "take", (), 0.0, 0.1, "ok", first),
        Call(0, "read", (), 1.0, 1.1, "ok", reads[0]),
        Call(1, "take", (), 2.0),
        Call(0, "read", (), 3.0, 3.1, "ok", reads[1]),
    ]

    verdict = linearizable(model)(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


def counting(count, call):
    count += call.args[0] if call.verb == "add" else 0
    return call.result == count, count


@pytest.mark.parametrize(("extra", "outcome"), [(0, "holds"), (0.5, "inconclusive")])
@pytest.mark.slow
def test_the_search_is_bounded_after_a_long_outage(extra, outcome, monkeypatch):
    monkeypatch.setattr(linearize, "MAX_WORK", 20_000)
    history = [Call(n % 3, "add", (1 + n % 4,), float(n)) for n in range(60)]
    history += [Call(0, "add", (1,), 70.0, 71.0, "ok", 8)]
    history += [Call(0, "get", (), 72.0, 73.0, "ok", 13 + extra)]

    verdict = linearizable(Model(0, counting))(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


@pytest.mark.parametrize("job_of", [lambda x: x, lambda x: x["job"]])
@pytest.mark.parametrize(
    ("left", "outcome"),
    [("abc", "holds"), ("bc", "holds"), ("ab", "holds"), ("a", "fails"), ("", "fails")],
)
def test_an_unknown_result_is_any_one_of_the_values_it_meets(job_of, left, outcome):
    def step(jobs, call):
        if call.verb == "pending":
            return call.result == jobs, jobs
        job = job_of(call.result)
        return job in jobs, [one for one in jobs if one != job]

    history = [Call(0, "take", (), 0.0), Call(1, "pending", (), 1, 2, "ok", [*left])]

    verdict = linearizable(Model([*"abc"], step))(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


def evicts_oldest(cache, call):
    if call.verb == "put":
        return True, cache | {call.args[0]: 1}
    return call.result == next(iter(cache)), cache


def asserts_oldest(queue, call):
    assert call.verb == "put" or call.result == queue[0]
    return True, [*queue, *call.args]


@pytest.mark.parametrize(
    ("model", "outcomes"),
    [
        (Model({}, evicts_oldest), ["holds", "holds", "fails"]),
        (Model([], asserts_oldest), ["holds", "holds", "fails"]),
        (Model("a", lambda state, call: (state, True)), ["inconclusive"] * 3),
    ],
    ids=["dict order", "assert", "swapped pair"],
)
def test_a_model_is_judged_by_every_order_of_concurrent_calls(model, outcomes):
    puts = [Call(0, "put", ("a",), 0, 1, "ok"), Call(1, "put", ("b",), 0, 2, "ok")]
    histories = ([*puts, Call(0, "evict", (), 3, 4, "ok", key)] for key in "abc")

    found = [linearizable(model)(SimpleNamespace(history=x)) for x in histories]

    assert [one.outcome for one in found] == outcomes
