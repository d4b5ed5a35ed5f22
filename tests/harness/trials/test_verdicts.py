"""A run passes, fails or is inconclusive, and a broken protocol never passes."""

import threading
from collections import deque
from functools import partial
from types import SimpleNamespace

import pytest

from p2pkit import Cluster
from p2pkit.core import (
    ClusterError,
    Joined,
    LabError,
    LocalProtocolError,
    Operation,
    P2PError,
    Protocol,
)
from p2pkit.harness import (
    Act,
    Broken,
    Call,
    Chaos,
    Finding,
    Inconclusive,
    Model,
    Register,
    Scenario,
    Step,
    Trial,
    budget,
    converges,
    last_write,
    linearizable,
    play,
    read_your_writes,
    zipf,
)
from p2pkit.harness.reports import evidence
from p2pkit.harness.trials.results import Both
from p2pkit.observe import Kept
from p2pkit.observe.verdict import Verdict
from tests.harness.registers import CALLS, Local, Note, trial
from tests.support.sizes import slow

BACKENDS = pytest.mark.parametrize("carrier", ["virtual", "real"])


def run_of(*calls):
    return SimpleNamespace(history=calls)


@pytest.mark.slow
@BACKENDS
def test_a_read_after_a_returned_write_must_see_it(carrier, tmp_path):
    with Cluster(Local, 2, 1, carrier=carrier, run_folder=tmp_path) as cluster:
        cluster[0].write(5)
        cluster[1].read()

    for run in cluster, Kept(tmp_path):
        assert linearizable(Register(0))(run).outcome == "fails"
        assert read_your_writes(Register(0), client=lambda _: 0)(run).outcome == "fails"
    assert last_write(Register(0))(Kept(tmp_path)).outcome == "fails"


def test_read_unblocked_by_a_write_is_concurrent_with_it():
    class Waits(Local):
        def read(self):
            self.waiting = Operation("read")
            return self.waiting

        def write(self, value):
            self.waiting.finish(value)

    plan = [Step(0.1, "call", (0, "read")), Step(0.2, "call", (0, "write", 5))]
    one = trial(Waits, [linearizable(Register(0))], plan=plan, rate_hz=1e-6)

    assert one.play(0).holds


class MutableRegister(Local):
    def append_later(self, item):
        done = Operation("append")
        self.value.append(item)
        self.ctx.after(0.01, lambda: done.finish(self.value))
        return done

    def inspect(self):
        return {"value": self.value}

    def lock(self):
        return threading.Lock()


@pytest.mark.slow
@BACKENDS
def test_arguments_and_results_pass_by_value(carrier):
    with Cluster(MutableRegister, 1, carrier=carrier) as cluster:
        node, mine = cluster[0], [1]
        node.write(mine)
        mine.append("changed by the caller")
        node.read().append("changed by the caller")
        before, returned = cluster.details(0), node.append_later(2)
        node.append_later(3)

        assert (before, returned) == ({"value": [1]}, [1, 2])
        assert [(one.args, one.result) for one in cluster.history] == [
            (([1],), None), ((), [1]), ((2,), [1, 2]), ((3,), [1, 2, 3]),
        ]  # fmt: skip
        with pytest.raises(ClusterError):
            node.lock()


def test_the_results_of_a_scenario_pass_by_value():
    mine = [1]
    acts = (
        Act(0.1, 0, "write", (mine,)),
        Act(0.2, 0, "read"),
        Act(0.3, 0, "append_later", (2,)),
        Act(0.4, 0, "append_later", (3,)),
    )

    results = play(
        MutableRegister, Scenario(1, 1, MutableRegister.Config(), acts=acts)
    ).results

    assert (mine, results[1], results[2]) == ([1], [1], [1, 2])


class Mute(Local):
    def read(self):
        return Operation("read")

    def write(self, value):
        return Operation("write")


class Refuses(Local):
    def read(self):
        reason = "not the leader"
        raise LocalProtocolError(reason)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [Mute, Refuses])
@pytest.mark.parametrize(
    "claim",
    [linearizable(Register(0)), slow(last_write(Register(0))), slow(lambda run: True)],
)
def test_a_system_that_does_not_answer_is_inconclusive(protocol, claim):
    one = trial(protocol, [claim])

    assert one.play(0).outcome == "inconclusive"
    assert not one.play(0).holds
    with pytest.raises(Inconclusive, match=r"3 of 3 seeds are inconclusive \(operat"):
        one.check(3)
    with pytest.raises(Inconclusive):
        one.check_often(0.5)


def test_trial_is_inconclusive_if_a_method_never_succeeds_in_any_run():
    found = trial(Refuses, rate_hz=3).seeds(10, 1)

    assert found.unknown == list(range(10))
    assert "No call of read succeeded" in repr(found)


def test_one_inconclusive_seed_prevents_a_pass():
    one = trial(claims=[lambda run: Verdict("p", *[int(run.seed != 2)] * 2, "Why.")])

    message = r"Seed 2: INCONCLUSIVE: cannot tell whether p .* Why"
    with pytest.raises(Inconclusive, match=message) as caught:
        one.check(5)

    assert caught.value.played.case.seed == 2


def test_too_few_seeds_cannot_show_a_high_probability():
    one = trial(lasts_s=0.1)

    with pytest.raises(Inconclusive, match="pass seeds=73 or more"):
        one.check_often(0.95, seeds=30)
    assert one.check_often(0.95).trials == 73


async def coroutine(run):
    return False


@pytest.mark.parametrize("where", ["claims", "always"])
@pytest.mark.parametrize(
    "claim",
    [
        lambda run: [False, False],
        lambda run: (False, "why"),
        lambda run: (False for _ in run),
        lambda run: linearizable(),
        lambda run: "two leaders",
        lambda run: float("nan"),
        coroutine,
    ],
)
def test_a_property_that_returns_no_truth_value_is_an_error(where, claim):
    with pytest.raises(LabError, match="not True, False or a Verdict"):
        trial(**{where: [claim]}).play(0)


@pytest.mark.parametrize("where", ["claims", "always"])
@pytest.mark.parametrize(
    ("number", "holds"), [(3, True), (0, False), (0.5, True), (0.0, False), (-1, True)]
)
def test_property_returning_a_number_passes_unless_it_is_zero(where, number, holds):
    played = trial(**{where: [lambda run: len(run) and number]}).play(0)

    assert (played.holds, bool(played.wrong)) == (holds, not holds)


@pytest.mark.parametrize("empty", [[], set(), {}, ""])
def test_property_returning_an_empty_collection_fails(empty):
    assert trial(claims=[lambda run: empty and len(run)]).play(0).wrong


def test_property_may_return_a_check_result_or_a_wait_result():
    assert trial(claims=[lambda run: run.wait_until(lambda _: True)]).play(0).holds
    assert trial(claims=[lambda run: Finding("p", 0.0)]).play(0).wrong


@pytest.mark.sockets
@pytest.mark.slow
def test_invariants_are_sampled_on_real_sockets():
    def never_written(run):
        return run.details(0)["value"] == 0

    claims = [never_written, lambda run: True]
    plan = [Step(0.0, "call", (0, "write", 1))]
    played = trial(MutableRegister, always=claims, plan=plan, lasts_s=0.5).play(
        0, "real"
    )

    assert [one.claim for one in played.wrong] == ["never written"]
    assert "Sampled" in played.verdicts[2].detail


class Echoes(Local):
    def write(self, value):
        self.receive(None, Note(value))

    def receive(self, sender, message):
        for peer in self.contacts:
            self.ctx.send(peer, message)


class Spins(Local):
    def write(self, value):
        self.ctx.after(0, partial(self.write, value))


class SpinsAtStart(Local):
    def bootstrap(self, contacts):
        self.ctx.after(1e-9, partial(self.bootstrap, contacts))
        return Operation("bootstrap")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "cause"),
    [(Echoes, "Note messages"), (Spins, "Spins.write"), (SpinsAtStart, "bootstrap")],
)
def test_message_storm_fails_and_reports_its_seed_and_cause(protocol, cause, tmp_path):
    one = trial(protocol, nodes=3, max_events_hz=3000)

    with pytest.raises(Broken, match=f"(?s)message storm.*{cause}.*Seed 0") as caught:
        one.check()

    assert len(caught.value.played.case.steps) <= 1
    assert one.seeds(100, 1).tried == {0: False}
    evidence.save(one, caught.value.played, tmp_path / "page.html", "again")
    assert "Violated property: no message" in (tmp_path / "page.html").read_text()


def test_failing_key_is_not_masked_by_an_inconclusive_one(monkeypatch):
    monkeypatch.setattr("p2pkit.harness.checkers.linearize.MAX_STATES", 100)

    def step(text, call):
        if call.verb == "append":
            return True, text + call.args[1]
        return call.result == text, text

    hard = [Call(0, "append", ("a", one), 0, 1, "ok") for one in "abcdefgh"]
    hard.append(Call(0, "get", ("a",), 2, 3, "ok", "hgfedcba"))
    claim = linearizable(Model("", step), key=lambda call: call.args[0])
    right, wrong = (Call(0, "get", ("b",), 2, 3, "ok", one) for one in ("", "x"))

    assert claim(run_of(*hard, right)).outcome == "inconclusive"
    assert claim(run_of(*hard, wrong)).outcome == "fails"


def test_call_with_unknown_outcome_may_have_had_any_result():
    def step(queue, call):
        return call.result == queue[0], queue[1:]

    lost, second = Call(0, "pop", (), 0), Call(0, "pop", (), 1, 2, "ok", "b")

    assert linearizable(Model(["a", "b"], step))(run_of(lost, second))
    assert not linearizable(Model(["a", "b"], step))(run_of(second))


@pytest.mark.parametrize("checker", [linearizable, last_write])
def test_a_method_that_a_register_does_not_model_raises_no_false_alarm(checker):
    calls = CALLS | {"increment": None}

    def outcome(register, **options):
        return trial(Local, [checker(register)], calls, **options).play(0).outcome

    assert outcome(Register(0)) == "inconclusive"
    assert outcome(Register(0, ignore=["increment"])) == "fails"


def test_an_incomplete_history_is_inconclusive(monkeypatch, tmp_path):
    monkeypatch.setattr("p2pkit.observe.calls.MAX_LONG_BYTES", 1500)
    with Cluster(Local, 1, carrier="virtual", run_folder=tmp_path) as cluster:
        cluster[0].write("x" * 1000)
        cluster[0].read()

    for run in cluster, Kept(tmp_path):
        assert "history is incomplete" in linearizable(Register(0))(run).detail


def test_malformed_model_result_is_inconclusive():
    played = trial(claims=linearizable(Model(0, lambda state, call: True))).play(0)

    assert "step function of a Model returned True" in played.undecided[0].detail


def test_error_in_the_key_function_is_inconclusive():
    played = trial(claims=linearizable(key=lambda call: call.args[0])).play(0)

    assert "key or client function raised IndexError" in played.undecided[0].detail


def test_convergence_fails_for_incomparable_values():
    claim = converges(lambda node: (one for one in [node.read()]))

    assert trial(claims=claim, nodes=2).play(0).wrong


class Boxed:
    def __init__(self, value):
        self.value = value


@pytest.mark.parametrize(
    "wrap", [lambda x: {0: x}.values(), lambda x: deque([Boxed(x)]), ValueError]
)
def test_views_deques_and_exceptions_are_compared_by_content(wrap):
    assert trial(claims=converges(lambda _: wrap(1)), nodes=2).play(0).holds
    assert trial(claims=converges(lambda node: wrap(node.name)), nodes=2).play(0).wrong


def test_a_cyclic_value_is_refused_with_the_reason():
    root = Boxed([])
    root.value.append(Boxed(root))

    (wrong,) = trial(claims=converges(lambda _: root), nodes=2).play(0).wrong
    assert "cannot compare a cyclic" in wrong.detail


def yields_a_number(rng):
    yield 5


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda: trial().check_often(80), "probability .* not 80"),
        (lambda: trial().check_often(0.8, seeds=0), "seeds must be"),
        (lambda: trial().check("100"), "seeds must be"),
        (lambda: trial().seeds(2.5), "seeds must be"),
        (lambda: trial().seeds(2, processes=0), "processes must be"),
        (lambda: trial().play("1"), "a seed or a Case"),
        (lambda: trial().shrink(3), "shrink takes a run that fails"),
        (lambda: trial().shrink(trial().play(0)), "this one is 'holds'"),
        (lambda: trial().of(Protocol), "read"),
        (lambda: trial("Local"), "protocol must be a class"),
        (lambda: trial(nodes="3"), "nodes must be an integer"),
        (lambda: trial(seed=1), "seed=1 is not a setting"),
        (lambda: trial(link=0.1), "link must be"),
        (lambda: trial(chaos=Chaos), "chaos must be"),
        (lambda: trial(claims=[None]), "claims must be functions"),
        (lambda: trial(always=[lambda: True]), "always must be functions"),
        (lambda: trial(calls={"write": lambda: 1}), "a function of rng"),
        (lambda: trial(calls=lambda rng: "read").play(0), "a generator function"),
        (lambda: trial(calls=yields_a_number).play(0), "5"),
        (lambda: trial(plan=Step(1, "kill", (0,))), "plan must be a list"),
        (lambda: Chaos(kill=3, at_once=0), "at_once"),
        (lambda: Chaos(lasts_s="1"), "lasts_s"),
        (lambda: Chaos(kill=0.5), "kill"),
        (lambda: linearizable(0), "a model such as Register"),
        (lambda: linearizable(Register), "a model such as Register"),
        (lambda: linearizable(key=0), "must be functions"),
        (lambda: linearizable(Model(0, None)), "step must be a function"),
        (lambda: last_write(Model(0, max)), "takes a Register"),
        (lambda: converges("read"), "takes a function"),
        (lambda: budget(), "without limits"),
        (lambda: budget(messages=-1), "at least 0"),
        (lambda: zipf(0), "keys must be"),
    ],
)
def test_a_bad_argument_is_refused_with_a_message(mistake, message):
    with pytest.raises(P2PError, match=message):
        mistake()


def test_too_few_successful_calls_are_inconclusive():
    class Rarely(Local):
        def write(self, value):
            self.value += 1
            if self.value > 1:
                reason = "busy"
                raise LocalProtocolError(reason)

    found = Trial(Rarely, {"write": CALLS["write"]}, [], nodes=1).seeds(2, 1)

    assert found.outcome == "inconclusive"
    assert "Only 2 of" in found.reason


@pytest.mark.parametrize("holds", [True, False])
def test_a_result_is_true_only_if_it_holds(holds):
    trial = Trial(Local, CALLS, [lambda _: holds])
    played = trial.play(0)

    results = played, trial.seeds(1, 1), Both(played, played)

    assert [*map(bool, results)] == [holds] * 3


class Noisy(Local):
    def explode(self):
        self.ctx.after(0, lambda: 1 / 0)

    def chatter(self):
        for _ in range(200):
            self.ctx.emit(Joined(0))


@pytest.mark.parametrize(
    ("verb", "outcome"), [("explode", "fails"), ("read", "inconclusive")]
)
def test_events_that_the_trace_dropped_do_not_pass(verb, outcome):
    plan = [Step(0.5, "call", (0, verb)), Step(1.0, "call", (1, "chatter"))]
    trial = Trial(Noisy, CALLS, [], plan=plan, trace_limit=100)

    assert trial.play(0).outcome == outcome


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_compare_uses_both_backends_whichever_the_trial_names(carrier):
    seen = []
    claims = [lambda cluster: seen.append(cluster.run.is_virtual)]

    Trial(Local, CALLS, claims, lasts_s=0.1, carrier=carrier).compare(0)

    assert seen == [True, True, False]
