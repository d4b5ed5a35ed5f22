"""A trial finds a seeded bug, shrinks it to a few steps, and passes correct code."""

import re
import time
from itertools import pairwise

import pytest

from benchmarks import seeds
from p2pkit import Cluster
from p2pkit.core import LabError, P2PError
from p2pkit.harness import (
    Act,
    Call,
    Chaos,
    Cut,
    Fate,
    Register,
    Scenario,
    Step,
    Trial,
    linearizable,
    play,
)
from p2pkit.harness.reports import evidence
from p2pkit.harness.trials.trial import Both
from p2pkit.observe.verdict import Verdict
from p2pkit.protocols import Kademlia
from tests.harness.quorum import NoWriteBack, Quorum, ReusesRequestIds
from tests.support.sizes import large

CALLS = {"read": None, "write": lambda rng: 1 + rng.getrandbits(30)}
CLAIMS = [linearizable(Register(0))]


def trial(protocol, claims=CLAIMS, **options):
    chaos = Chaos(kill=3, cut=1, reordering=1)
    return Trial(protocol, CALLS, claims, **{"chaos": chaos} | options)


def test_correct_protocol_passes_every_seed():
    assert trial(Quorum).seeds(range(90, 110), processes=1).failed == []


@pytest.mark.slow
def test_every_seed_is_run_with_multiple_processes(monkeypatch):
    monkeypatch.setattr("p2pkit.harness.trials.trial.MIN_PARALLEL_S", 0.0)

    found = trial(Quorum).seeds(range(90, 95), processes=2)

    assert sorted(found.tried) == list(range(90, 95))


@pytest.mark.thorough
@pytest.mark.timeout(120)
def test_correct_protocol_passes_a_thousand_seeds():
    assert trial(Quorum).seeds(1000).failed == []


@pytest.mark.slow
@pytest.mark.parametrize("wrong", [large(ReusesRequestIds), NoWriteBack])
def test_seeded_bug_is_found_shrunk_and_replayed(wrong, tmp_path):
    one, page = trial(wrong), tmp_path / "page.html"

    with pytest.raises(AssertionError, match="To replay this run") as caught:
        one.check(seeds=range(90, 200))

    played = caught.value.played
    evidence.save(one, played, page, "again")
    assert len(played.case.steps) + len(played.case.odd) <= 8
    assert one.play(evidence.read(page)).wrong == played.wrong


def refuse(run):
    raise AssertionError


@pytest.mark.parametrize("says", [lambda _: False, lambda _: Verdict("", 0, 1), refuse])
def test_property_can_fail_by_false_verdict_or_assertion(says):
    assert not trial(Quorum, [says], lasts_s=0.1).play(0).holds


def test_same_seed_gives_the_same_run():
    one = trial(NoWriteBack)

    first, again = one.play(7), one.play(7)

    assert first.history == again.history
    assert first.trace.digest() == again.trace.digest()


def test_messages_in_flight_are_delivered_before_the_run_ends():
    counted = [trial(Quorum, chaos=None, lasts_s=1).play(s).counters for s in range(6)]

    assert [one for one in counted if one.sent != one.received] == []


@pytest.mark.slow
def test_nondeterminism_is_reported_with_its_cause():
    class Hurried(Quorum):
        def keep(self, *what):
            self.ctx.after(time.time() % 0.1, lambda: Quorum.keep(self, *what))

    told = repr(evidence.check_determinism(trial(Hurried, lasts_s=1.0), 7))

    assert evidence.check_determinism(trial(Quorum, lasts_s=1.0), 7)
    assert re.search("first in this: n0. .*, line [0-9]+, asks time.time, not", told)


def test_crash_fails_a_trial_without_properties():
    class Broken(Quorum):
        def receive(self, sender, message):
            raise KeyError("mine")

    played = Trial(Broken, CALLS, [], nodes=2, lasts_s=1).play(1)

    assert not played.holds
    assert "KeyError: 'mine', in receive at line" in repr(played)


@pytest.mark.slow
def test_real_and_virtual_runs_send_the_same_messages():
    both = trial(Quorum, chaos=None, lasts_s=0.5).compare(3)

    assert both.real.holds, both.real
    told = repr(both)
    assert [
        line for line in told.splitlines() if "sent" in line and "differs" in line
    ] == []
    assert "read: median ms" in told


def test_closed_loop_clients_call_sequentially_and_can_be_replayed():
    def client(rng):
        answer = yield "read"
        while True:
            answer = yield "write", 1 + (answer.result or 0)

    one = Trial(Quorum, client, CLAIMS, patience_s=0.2, chaos=Chaos(loss=1))

    played = one.play(3)

    asked = [call for call in played.history if call.node == 1]
    assert len(asked) > 5
    assert all(a.ended_s < b.began_s or a.ended_s == INF for a, b in pairwise(asked))
    assert one.play(played.case).history == played.history


def test_probabilistic_property_must_hold_at_the_required_rate():
    lucky = trial(Quorum, [lambda run: run.seed % 10 > 0], lasts_s=0.1)

    assert lucky.check_often(0.7).is_enough
    with pytest.raises(AssertionError, match="but 95% is required"):
        lucky.check_often(0.95)


def test_a_trial_without_calls_is_refused():
    with pytest.raises(LabError, match="a trial needs calls"):
        Trial(Quorum, {}, CLAIMS)


def call(node, verb, begin, end, *args, result=None, outcome="ok"):
    return Call(node, verb, args, begin, end, outcome, result)


INF = float("inf")
HISTORIES = {
    "one after the other": (
        [call(0, "write", 0, 1, 5), call(1, "read", 2, 3, result=5)], True,
    ),
    "old value after a newer one was read": (
        [call(0, "write", 0, 9, 5), call(1, "read", 1, 2, result=5),
         call(2, "read", 3, 4, result=0)], False,
    ),
    "either value while it is written": (
        [call(0, "write", 0, 9, 5), call(1, "read", 1, 2, result=0),
         call(2, "read", 3, 4, result=5)], True,
    ),
    "a write of unknown end may come late": (
        [call(0, "write", 0, INF, 5, outcome="unknown"),
         call(1, "read", 1, 2, result=0), call(1, "read", 8, 9, result=5)], True,
    ),
    "and may not be taken back": (
        [call(0, "write", 0, INF, 5, outcome="unknown"),
         call(1, "read", 1, 2, result=5), call(1, "read", 8, 9, result=0)], False,
    ),
    "what surely failed wrote nothing": (
        [call(0, "write", 0, 1, 5, outcome="failed"),
         call(1, "read", 2, 3, result=5)], False,
    ),
}  # fmt: skip


@pytest.mark.parametrize("name", HISTORIES)
def test_linearizability_checker_classifies_known_histories(name):
    history, expected = HISTORIES[name]

    class Run:
        pass

    Run.history = history

    assert bool(linearizable(Register(0))(Run)) == expected


def test_checker_handles_a_thousand_calls_on_one_key():
    calls = [
        Call(
            0,
            *(("write", (i + 1,)) if i % 2 else ("read", ())),
            i,
            i + 5.5,
            "ok",
            0 if i < 2 else i - i % 2,
        )
        for i in range(1000)
    ]

    assert Register(0).unexplained(calls) == []


def test_invariant_catches_a_transient_violation():
    class Two(Quorum):
        def write(self, value):
            self.is_first = True
            self.ctx.after(0.1, lambda: setattr(self, "is_first", False))

        def inspect(self):
            return {"is_first": getattr(self, "is_first", False)}

    def one_is_first(run):
        return (
            sum(one.details["is_first"] for one in run.snapshot(details=True).alive) < 2
        )

    played = trial(Two, [one_is_first], always=[one_is_first], chaos=None).play(0)

    assert len(played.wrong) == 1
    assert re.match(
        r"FAILED: expected that one is first \(0 of 1\). At \d", repr(played)
    )
    slow = trial(Two, [], always=[one_is_first], rate_hz=1, recovers=False)
    assert slow.play(0).holds


def misspelled_client(rng):
    yield "wrte", 1


@pytest.mark.parametrize(
    ("given", "sentence"),
    [
        ({"calls": misspelled_client}, "no method 'wrte'"),
        ({"calls": ["read"]}, "a trial needs calls such as"),
        ({"calls": {"write": 5}}, "drawn by a function of rng, not 5"),
        ({"claims": [linearizable(Register(read="get"))]}, "no method 'get'"),
        ({"claims": [linearizable]}, "linearizable makes a property"),
        ({"chaos": {"kill": 1}}, "chaos must be a Chaos"),
        ({"rate_hz": "3"}, "rate_hz must be"),
        ({"plan": [(1, "kill", 2)]}, "plan must be a list of steps"),
    ],
)
def test_a_trial_that_would_test_nothing_is_refused(given, sentence):
    with pytest.raises(P2PError, match=sentence):
        Trial(Quorum, **{"calls": CALLS, "claims": CLAIMS} | given).play(0)


def test_refuses_a_step_after_the_end_of_the_run():
    with pytest.raises(P2PError, match="the run is over at 4 s"):
        trial(Quorum, plan=[Step(9, "kill", (2,))])


@pytest.mark.slow
def test_shrinking_drops_a_step_that_only_breaks_a_tie():
    one = seeds.TRIAL.of(seeds.BuggyRegister)

    steps = one.shrink(one.play(3)).case.steps

    assert [step.do for step in steps] == ["call", "kill", "call"]


def test_report_has_the_overlay_at_the_time_of_the_violation():
    plan = [Step(0.5, "kill", ("n01",), lasts_s=0.1)]
    always = [lambda run: len(run.alive) == len(run)]
    one = trial(Quorum, chaos=None, plan=plan, always=always, rate_hz=1)
    played = one.shrink(one.play(0))

    then = evidence.overlay_at_violation(one, played)

    assert then.at_s == 0.5
    assert len(then.alive) == len(played.overlay.alive) - 1


@pytest.mark.parametrize("verb", ["lookup", "put"])
def test_comparison_of_two_runs_reports_mean_hops(verb):
    arguments = {
        "lookup": lambda rng: rng.getrandbits(160),
        "put": lambda rng: rng.randbytes(8),
    }
    calls = {verb: arguments[verb]}
    few, many = (Trial(Kademlia, calls, [], nodes=n, k=2).play(0) for n in (2, 20))

    rows = {name: both for name, *both in Both(few, many).rows()}

    assert 1 == rows[f"{verb}: mean hops"][0] < rows[f"{verb}: mean hops"][1]


class RandomKeyNode(Quorum):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.key = ctx.rng.random()

    def draw(self):
        return self.key, self.ctx.rng.random()

    def crash_soon(self):
        self.ctx.after(0.1, lambda: 1 / 0)


def test_crash_during_a_property_check_fails_the_seed():
    def calls_once_more(cluster):
        cluster[0].crash_soon()
        cluster.advance(1)

    played = trial(RandomKeyNode, [calls_once_more]).play(0)

    assert [one.claim for one in played.wrong] == ["no node crashes"]


def test_a_restarted_node_keeps_its_key_and_repeats_no_nonce():
    drawn = []
    with Cluster(RandomKeyNode, 3, carrier="virtual", seed=1) as cluster:
        for _ in range(3):
            drawn.append(cluster[0].draw())
            cluster.restart(0)

    keys, nonces = map(set, zip(*drawn, strict=True))
    assert (len(keys), len(nonces)) == (1, 3)


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        ({"acts": (Act(1.0, 3, "read"),)}, "no node 3 for Act"),
        ({"acts": (Act(1.0, 0, "raed"),)}, "no method 'raed'; it has .*read"),
        ({"fates": (Fate(1.0, 7, "kill"),)}, "no node 7 for Fate"),
        ({"fates": (Fate(1.0, 0, "burn"),)}, "unknown fault 'burn'"),
        ({"cuts": (Cut(1.0, 2.0, ((0,), (4,))),)}, "no node 4 for Cut"),
        ({"links": [(0, 5)]}, "no node 5 for the link"),
    ],
)
def test_rejects_an_invalid_scenario(wrong, said):
    with pytest.raises(LabError, match=said):
        play(Quorum, Scenario(3, 1, Quorum.Config(), **wrong))
