"""The checkers of sets, counters, logs and transactions, and the services."""

from collections import Counter
from contextlib import suppress
from itertools import permutations
from math import inf
from random import Random
from types import SimpleNamespace

import pytest

from p2pkit.harness.checkers import eventual, history
from p2pkit.harness.checkers.logs import logs_are_consistent
from p2pkit.harness.checkers.transactions import isolated
from p2pkit.harness.maelstrom import Options, registers
from p2pkit.harness.maelstrom.services import SERVICES
from p2pkit.harness.maelstrom.workloads import Kafka
from p2pkit.observe.calls import Call

FINAL_S = 100.0


def call(at_s, verb, *args, result=None, node=0, outcome="ok", takes_s=0.5):
    ended_s = inf if outcome == "unknown" else at_s + takes_s
    return Call(node, verb, args, at_s, ended_s, outcome, result)


def final(node, result, outcome="ok"):
    return call(FINAL_S + node, "read", result=result, node=node, outcome=outcome)


@pytest.mark.parametrize(
    ("ids", "outcome"),
    [
        ([1, 1.0, True, "1", [1], [True], {"a": 1}, 2**70, 2**70 + 1], "holds"),
        ([{"a": 1, "b": 2}, 7, {"b": 2, "a": 1}], "fails"),
        ([1], "inconclusive"),
    ],
)
def test_unique_id_checker_accepts_any_json_value_as_an_id(ids, outcome):
    calls = [call(at, "generate", result=one) for at, one in enumerate(ids)]
    assert eventual.unique_results(calls, "generate").outcome == outcome


@pytest.mark.parametrize(
    ("reads", "outcome"),
    [
        ([call(5, "read", result=[]), final(0, [1]), final(1, [2, 1, 1])], "holds"),
        ([final(0, []), final(1, [1])], "fails"),  # not only the last read counts
        ([call(5, "read", result=[2]), final(0, [1])], "fails"),
        ([final(0, [1, 3])], "fails"),
        ([final(0, [1, [1]])], "fails"),
        ([final(0, [1]), final(1, None, "unknown")], "inconclusive"),
        ([call(5, "read", result=[1])], "inconclusive"),
    ],
)
def test_set_must_contain_all_acknowledged_or_read_elements(reads, outcome):
    adds = [call(0, "add", 1), call(1, "add", 2, outcome="unknown")]
    assert eventual.set_keeps_elements(adds + reads, "add", FINAL_S).outcome == outcome


@pytest.mark.parametrize(("read", "outcome"), [([1], "holds"), ([1, 2], "fails")])
def test_set_must_not_contain_a_refused_element(read, outcome):
    calls = [call(0, "add", 1), call(1, "add", 2, outcome="failed"), final(0, read)]
    assert eventual.set_keeps_elements(calls, "add", FINAL_S).outcome == outcome


def test_stable_latency_ends_at_last_read_missing_the_value():
    reads = {2: [1], 3: [], 5: [1, 2], 9: [1, 2]}
    calls = [call(0, "add", 1), call(4, "add", 2), call(6, "add", 3)]
    calls += [call(at_s, "read", result=one) for at_s, one in reads.items()]
    assert sorted(eventual.stable_latencies_s(calls, "add")) == [0.0, 2.5]


def test_counter_checker_allows_any_increments_with_unknown_outcome():
    adds = [call(0, "add", 10), call(1, "add", 100, outcome="failed")]
    adds += [call(2, "add", one, outcome="unknown") for one in (3, -5)]
    allowed = [
        one
        for one in range(120)
        if eventual.counter_adds_up([*adds, final(0, one)], FINAL_S)
    ]
    assert allowed == [5, 8, 10, 13]


def send(at_s, message, offset, **rest):
    return call(at_s, "send", "k", message, result=offset, **rest)


def poll(at_s, start, *pairs, **rest):
    return call(at_s, "poll", {"k": start}, result={"k": list(pairs)}, **rest)


SENT = [send(0, "a", 1), send(1, "b", 3), send(2, "c", 7)]
A, B, C = [1, "a"], [3, "b"], [7, "c"]
ALL = poll(FINAL_S, 0, A, B, C, node=9)
COMMIT = call(3, "commit_offsets", {"k": 1})


def listed(offset):
    return call(4, "list_committed_offsets", ["k"], result={"k": offset})


@pytest.mark.parametrize(
    ("calls", "anomaly"),
    [
        ([poll(3, 0, A), poll(4, 2), poll(5, 2, B, C), ALL], None),
        ([poll(3, 0, A, B), poll(4, 1, A), ALL], None),  # reassigned
        ([COMMIT, listed(2), ALL], None),
        ([call(3, "poll", {"k": 8}, result={"k": None}), ALL], None),
        ([send(3, "d", None, outcome="unknown"), poll(4, 8, [8, "d"]), ALL], None),
        ([COMMIT, listed(7), ALL], "listed as committed"),
        ([poll(3, 0, A, C), ALL], "Poll skip"),
        ([poll(3, 0, A), poll(4, 2, C), ALL], "Poll skip"),
        ([poll(3, 0, B, A), ALL], "Nonmonotonic poll"),
        ([poll(3, 0, A), poll(4, 2, A, B), ALL], "Nonmonotonic poll"),
        ([send(3, "d", 0), ALL], "Nonmonotonic send"),
        ([send(3, "d", 7, node=1), ALL], "Inconsistent offsets"),
        ([poll(3, 8, [8, "c"]), ALL], "Duplicate"),
        ([poll(3, 8, [8, "z"]), ALL], "No client sent"),
        ([send(3, "d", None, outcome="failed"), poll(4, 8, [8, "d"])], "Aborted read"),
        ([poll(3, 2, C), ALL], "from offset 2 begins at 7, but 3"),
        ([poll(FINAL_S, 0, B, C)], "Poll skip"),
        ([poll(3, 0, A, B, C), poll(FINAL_S, 0)], "Lost write"),  # seen, then lost
        ([poll(FINAL_S, 0, A, B), poll(FINAL_S + 1, 4)], "Lost write"),
        ([poll(FINAL_S, 0, A, B)], "did not get to"),
    ],
)
def test_log_checker_reports_each_anomaly_by_name(calls, anomaly):
    verdict = logs_are_consistent(SENT + calls, lambda one: one.node, FINAL_S)
    assert bool(verdict) == (anomaly is None), verdict
    assert (anomaly or "") in verdict.detail


def listed_finally(offsets, node=0):
    return call(FINAL_S + 9, "list_committed_offsets", ["k"], result=offsets, node=node)


AHEAD = call(4, "commit_offsets", {"k": 7})


@pytest.mark.parametrize(
    ("calls", "outcome", "said"),
    [
        ([poll(3, 0), poll(FINAL_S, 0), poll(FINAL_S + 1, 0, A, B, C)], "holds", ""),
        ([poll(FINAL_S, 0)], "inconclusive", "3 of 3 messages are missing on some"),
        ([poll(FINAL_S, 0, A), poll(FINAL_S + 1, 2)], "inconclusive", "2 of 3"),
        ([poll(FINAL_S, 0, outcome="unknown")], "inconclusive", "did not get to"),
        ([COMMIT, AHEAD, listed(0), listed_finally({"k": 7})], "holds", ""),
        ([COMMIT, AHEAD, listed_finally({"k": 1})], "holds", "1 of 1 listed offsets"),
        ([COMMIT, listed_finally({"k": 1}), listed_finally({}, 1)], "holds", "1 of 2"),
        ([COMMIT, listed_finally({})], "inconclusive", "No node ever listed"),
        ([COMMIT, listed_finally({"k": 0})], "inconclusive", "No node ever listed"),
    ],
)
def test_reports_data_finally_missing_on_a_replica(calls, outcome, said):
    verdict = logs_are_consistent([*SENT, ALL, *calls], lambda one: one.node, FINAL_S)
    assert verdict.outcome == outcome, verdict
    assert said in verdict.detail if said else not verdict.detail


@pytest.mark.parametrize(("max_keys", "outcome"), [(2, "holds"), (0, "inconclusive")])
def test_final_polls_shrink_for_a_slow_node_and_terminate(max_keys, outcome):
    workload = Kafka(Options(command=("node",)), Random(0))
    workload._ends = {str(key): 0 for key in range(60)}
    calls = [call(0, "send", key, "a", result=0) for key in workload._ends]
    script, last = workload.final(), None
    with suppress(StopIteration):
        for at_s in range(100, 600, 5):
            offsets = script.send(last).fields["offsets"]
            end = "ok" if len(offsets) <= max_keys else "unknown"
            messages = {key: [[0, "a"]] for key in offsets}
            calls.append(
                last := call(at_s, "poll", offsets, result=messages, outcome=end)
            )
        pytest.fail("the final polls do not end")
    assert logs_are_consistent(calls, lambda one: one.node, FINAL_S).outcome == outcome


def txn(*steps, at_s=0.0, **rest):
    asked = [[f, key, None if f == "r" else value] for f, key, value in steps]
    return call(at_s, "txn", asked, result=[list(one) for one in steps], **rest)


def r(key, value):
    return "r", key, value


def a(key, value):
    return "append", key, value


def w(key, value):
    return "w", key, value


LEVELS = [
    "read-uncommitted", "read-committed", "snapshot-isolation", "serializable",
    "strict-serializable",
]  # fmt: skip
SEEN = [txn(w(9, 1)), txn(r(9, 1))]
SEEN_LIST = [txn(a(9, 1)), txn(r(9, [1]))]


@pytest.mark.parametrize(
    ("name", "weakest", "calls"),
    [
        ("G0", 0, [txn(a(1, 1), a(2, 1)), txn(a(1, 2), a(2, 2)),
                   txn(r(1, [1, 2]), r(2, [2, 1]))]),
        ("G0", 0, [txn(a(1, 1), a(2, 1)), txn(a(1, 2), a(2, 2)),
                   txn(r(1, [1]), r(2, [2]))]),
        ("A read of key 1 returned no list", 0, [txn(a(1, 1)), txn(r(1, 1))]),
        ("Duplicate", 0, [txn(a(1, 1)), txn(r(1, [1, 1]))]),
        ("No transaction wrote", 0, [txn(w(1, 1)), txn(r(1, 5))]),
        ("G1a", 1, [txn(w(1, 1), outcome="failed"), txn(r(1, 1))]),
        ("G1b", 1, [txn(w(1, 1), w(1, 2)), txn(r(1, 1))]),
        ("G1c", 1, [txn(w(1, 1), r(2, 1)), txn(w(2, 1), r(1, 1))]),
        ("Incompatible", 1, [txn(a(1, 1)), txn(a(1, 2)), txn(r(1, [1])),
                             txn(r(1, [2]))]),
        ("Internal", 2, [*SEEN_LIST, txn(a(1, 1), r(1, None))]),
        ("Lost update", 2, [*SEEN, txn(r(1, None), w(1, 1)), txn(r(1, None), w(1, 2))]),
        ("G-single", 2, [txn(a(1, 1), a(2, 1)), txn(r(1, [1]), r(2, []))]),
        ("G2", 3, [*SEEN, txn(r(1, 0), w(2, 1)), txn(r(2, None), w(1, 1))]),
        ("G-single-realtime", 4, [txn(w(1, 1)), txn(w(1, 2), at_s=1),
                                  txn(r(1, 1), at_s=2)]),
    ],
)  # fmt: skip
def test_each_anomaly_fails_at_its_isolation_level_and_above(name, weakest, calls):
    verdicts = [isolated(calls, one) for one in LEVELS]
    expected = ["holds"] * weakest + ["fails"] * (len(LEVELS) - weakest)
    assert [one.outcome for one in verdicts] == expected
    assert verdicts[weakest].detail.startswith(name)


@pytest.mark.parametrize("calls", [[txn(w(1, 1), r(1, 1))], [txn(r(1, []))]])
def test_history_without_cross_transaction_reads_is_inconclusive(calls):
    assert isolated(calls, "read-committed").outcome == "inconclusive"


def test_register_verdict_states_its_assumptions():
    details = [isolated([*SEEN, txn(r(1, 0))], one).detail for one in LEVELS]
    assert all("0 count as unwritten" in one for one in details)


def test_a_transaction_with_an_unknown_outcome_may_take_effect_late():
    calls = [txn(w(1, 1), outcome="unknown"), txn(w(1, 2), at_s=1)]
    assert isolated([*calls, txn(r(1, 1), at_s=2)], "strict-serializable")


def executed(steps, state):
    done = []
    for f, key, value in steps:
        if f != "r":
            state[key] = value if f == "w" else [*state.get(key, []), value]
        done.append([f, key, state.get(key) if f == "r" else value])
    return done


def has_serial_order(calls):
    """The oracle: try every order that respects real time."""
    for others in permutations(calls[:-1]):
        order, state = (*others, calls[-1]), {}
        is_timely = all(
            x.began_s <= y.ended_s for at, x in enumerate(order) for y in order[at:]
        )
        if is_timely and all(executed(x.args[0], state) == x.result for x in order):
            return True
    return False


@pytest.mark.parametrize("write", ["append", "w"])
def test_checker_agrees_with_brute_force(write):
    rng, found, wrong = Random(7), 0, 0
    for _ in range(150):
        states, calls = [{}], []
        for at in range(4):
            steps = [
                (rng.choice(["r", write]), rng.randrange(2), 10 * at + step)
                for step in range(rng.randint(1, 3))
            ]
            states.append(dict(rng.choice(states[-2:] + states[-1:])))  # maybe stale
            calls.append(txn(*executed(steps, states[-1]), at_s=at, takes_s=1.5))
        last = executed([r(0, None), r(1, None)], states[-1])  # reveals write order
        calls.append(txn(*last, at_s=9))
        fails = isolated(calls, "strict-serializable").outcome == "fails"
        is_right = has_serial_order(calls)
        assert not (fails and is_right), calls
        found, wrong = found + fails, wrong + (not is_right)
    assert wrong > 20
    assert found == wrong


def read(store, client):
    return store(client, {"type": "read", "key": "k"}).get("value", -1)


@pytest.mark.parametrize("name", ["lin-kv", "seq-kv"])
def test_reads_are_monotonic_and_only_seq_kv_lags(name):
    store, seen = SERVICES[name](Random(7)), []
    for value in range(200):
        store("n0", {"type": "write", "key": "k", "value": value})
        assert read(store, "n0") == value
        seen.append(read(store, "n1"))
    assert seen == sorted(seen)
    assert (seen == list(range(200))) == (name == "lin-kv")


def test_lww_kv_lags_and_then_converges_on_the_last_write():
    store = SERVICES["lww-kv"](Random(7))
    for value in range(5):
        store("n0", {"type": "write", "key": "k", "value": value})
    seen = [read(store, "n0") for _ in range(200)]
    assert set(seen[-50:]) == {4} != set(seen)


def test_compare_and_set_answers_with_the_protocols_codes():
    store = SERVICES["lin-kv"](Random(7))
    cas = {"type": "cas", "key": [1], "from": 1, "to": 2}
    requests = [cas, cas | {"create_if_not_exists": True}, cas, cas | {"from": 2}, {}]
    codes = [store("n0", one).get("code") for one in requests]
    assert codes == [20, None, 22, None, 10]


@pytest.mark.parametrize("name", ["lin-kv", "seq-kv"])
def test_a_store_compares_keys_and_values_as_json(name):
    store = SERVICES[name](Random(7))

    def ask(kind, key, **fields):
        return store("n0", {"type": kind, "key": key, **fields})

    for value in (0, False, {"a": 1, "b": [1]}):
        ask("write", 1, value=value)
        assert repr(ask("read", 1)["value"]) == repr(value)
    assert ask("read", True)["code"] == 20
    olds = {"a": 1, "b": [True]}, {"a": 1.0, "b": [1]}, {"b": [1], "a": 1}
    codes = [ask("cas", 1, to=2, **{"from": one}).get("code") for one in olds]
    assert codes == [22, 22, None]


@pytest.mark.parametrize(("last", "outcome"), [(1, "holds"), (3, "fails")])
def test_an_unknown_write_may_repeat_an_earlier_value(last, outcome):
    calls = [
        Call(0, "write", ("k", 1), 1, 1.5, "ok", began_seq=1),
        Call(0, "write", ("k", 1), 2, began_seq=2),
        Call(0, "cas", ("k", 4, 3), 3, began_seq=3),
        Call(0, "read", ("k",), 4, 4.5, "ok", 1, began_seq=4),
        Call(0, "write", ("k", 2), 5, 5.5, "ok", began_seq=5),
        Call(0, "read", ("k",), 6, 6.5, "ok", last, began_seq=6),
    ]

    assert registers.linearizable(calls).outcome == outcome


def test_resolving_unknown_calls_keeps_the_verdict_of_the_full_search():
    rng, outcomes = Random(7), Counter()
    for _ in range(400):
        value, calls = None, []
        for at in range(1, 9):
            old, is_unknown = rng.choice([value, at - 2]), rng.random() < 0.3
            verb, args, result = rng.choice(
                [
                    ("read", (), value if rng.random() < 0.8 else at - 1),
                    ("write", (at,), None),
                    ("cas", (old or 0, at), value == (old or 0)),
                ]
            )
            if (verb == "write" or result is True) and rng.random() > is_unknown / 2:
                value = at
            end = () if is_unknown else (at + rng.choice([0.5, 2.5]), "ok", result)
            calls.append(Call(0, verb, ("k", *args), at, *end, began_seq=at))
        full = history.linearizable()(SimpleNamespace(history=calls)).outcome
        found = registers.linearizable(calls)
        outcomes[full, found.outcome] += 1
        assert full != "fails" or not found or "Not checked" in found.detail
    assert not outcomes["holds", "fails"]
    assert outcomes["fails", "fails"] > max(30, 10 * outcomes["fails", "holds"])
