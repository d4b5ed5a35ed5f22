"""Register transactions are decided at every level, or the verdict is inconclusive."""

from itertools import permutations
from random import Random

import pytest

from p2pkit.harness.checkers import transactions, version_orders
from p2pkit.harness.checkers.transactions import isolated
from p2pkit.observe.calls import Call

STRONG = "snapshot-isolation", "serializable", "strict-serializable"


def txn(*steps, at_s=0.0):
    steps = [list(step) for step in steps]
    return Call(0, "txn", (steps,), at_s, at_s + 0.5, "ok", steps)


def writes(steps):
    return {key: value for kind, key, value in steps if kind == "w"}


def fits(steps, state):
    state = dict(state)
    for kind, key, value in steps:
        if kind == "w":
            state[key] = value
        elif state.get(key) != value:
            return False
    return True


def has_execution(history, allows_snapshots):
    """The oracle: try every commit order, and every snapshot that the model allows."""
    for order in permutations(history):
        states = [{}]
        for place, steps in enumerate(order):
            first = place
            while allows_snapshots and first:
                if writes(order[first - 1]).keys() & writes(steps).keys():
                    break
                first -= 1
            if not any(fits(steps, state) for state in states[first:]):
                break
            states.append(states[-1] | writes(steps))
        else:
            return True
    return False


def stale_history(rng, size, keys, max_lag, may_lag):
    """Run random transactions, each on an older state if `may_lag` allows it."""
    states = [{}]
    history = []
    for number in range(size):
        plan = [
            (rng.choice("rw"), rng.randrange(keys) + number // 40 * 3)
            for _ in range(rng.randint(1, 4))
        ]
        lag = rng.randint(0, min(max_lag, number))
        old = states[-1 - lag]
        state = dict(old if may_lag(plan, old, states[-1]) else states[-1])
        steps = []
        for index, (kind, key) in enumerate(plan):
            if kind == "w":
                state[key] = 10 * number + index + 1
            steps.append((kind, key, state.get(key)))
        history.append(steps)
        states.append(states[-1] | writes(steps))
    return history


def as_calls(history):
    return [txn(*steps, at_s=float(at)) for at, steps in enumerate(history)]


def is_read_only(plan, old, new):
    return all(kind == "r" for kind, _ in plan)


def has_no_conflict(plan, old, new):
    return all(old.get(key) == new.get(key) for kind, key in plan if kind == "w")


@pytest.mark.parametrize("model", STRONG[:2])
def test_agrees_with_trying_every_execution(model):
    outcomes = []
    for seed in range(600):
        rng = Random(seed)
        history = stale_history(rng, 5, 3, 4, lambda *_: True)
        rng.shuffle(history)
        outcome = isolated(as_calls(history), model).outcome
        is_right = has_execution(history, model == "snapshot-isolation")
        assert (outcome != "fails") == is_right, history
        outcomes.append(outcome)
    assert min(outcomes.count("holds"), outcomes.count("fails")) > 30


@pytest.mark.parametrize(
    ("model", "may_lag"),
    [("serializable", is_read_only), ("snapshot-isolation", has_no_conflict)],
)
def test_a_right_store_with_stale_snapshots_holds(model, may_lag):
    calls = as_calls(stale_history(Random(1), 300, 5, 10, may_lag))

    assert isolated(calls, model).outcome == "holds"
    assert isolated(calls, "strict-serializable").outcome == "fails"


@pytest.mark.parametrize("model", STRONG)
def test_a_fractured_read_fails_in_a_history_too_long_to_search(model, monkeypatch):
    monkeypatch.setattr(transactions, "MAX_SEARCH_TRANSACTIONS", 2)
    both = [txn(("w", 1, n), ("w", 2, n)) for n in (1, 2)]

    fractured = isolated([*both, txn(("r", 1, 1), ("r", 2, 2))], model)
    whole = isolated([*both, txn(("r", 1, 2), ("r", 2, 2))], model)

    assert fractured.outcome == "fails"
    assert fractured.detail.startswith("Fractured read")
    assert whole.outcome == "inconclusive"


def test_a_search_that_gives_up_is_inconclusive(monkeypatch):
    monkeypatch.setattr(version_orders, "MAX_WORK", 1)
    calls = [txn(("w", 1, 1)), txn(("r", 1, 1))]

    assert isolated(calls, "serializable").outcome == "inconclusive"
