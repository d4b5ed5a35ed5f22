"""A trial's `warm_up_s` passes before the workload: in runs, replays and searches."""

from math import inf, nan

import pytest

from p2pkit.core import Event, LabError, Message, MsgpackCodec, Protocol
from p2pkit.harness import Case, Chaos, Nemesis, Step, Trial, budget
from tests.harness.registers import Local

SETTLES_S = 5.0


class Settling(Local):
    """Knows that it has settled from a timer, and is wrong about 7 from then on."""

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.is_settled = False
        ctx.after(SETTLES_S, self._settle)

    def _settle(self):
        self.is_settled = True

    def double(self, number):
        if not self.is_settled:
            return None
        return 0 if number == 7 else 2 * number


def doubles(cluster):
    done = [call for call in cluster.history if call.outcome == "ok"]
    return all(call.result == 2 * call.args[0] for call in done)


def trial_of(numbers, **options):
    calls = {"double": lambda rng: rng.randrange(numbers)}
    return Trial(Settling, calls, [doubles], **options)


@pytest.mark.parametrize(("warm_up_s", "outcome"), [(4.0, "fails"), (5.1, "holds")])
def test_the_workload_begins_after_the_warm_up(warm_up_s, outcome):
    played = trial_of(7, warm_up_s=warm_up_s).play(0)

    assert played.outcome == outcome
    assert played.began_s == pytest.approx(warm_up_s)


def test_plans_and_invariants_begin_after_the_warm_up():
    def is_settled(cluster):
        return all(node.inspect()["is_settled"] for node in cluster)

    plan = [Step(0.5, "call", (0, "double", 100))]
    played = trial_of(7, warm_up_s=6, plan=plan, always=[is_settled]).play(0)

    [planned] = [call for call in played.history if call.args == (100,)]
    assert played.holds
    assert planned.began_s == pytest.approx(0.5)


@pytest.mark.parametrize(
    "chaos", [Chaos(cut=1), pytest.param(Nemesis(), marks=pytest.mark.slow)]
)
def test_a_failure_shrinks_and_replays_with_the_warm_up(chaos):
    trial = trial_of(8, warm_up_s=6, chaos=chaos)
    plain = trial_of(8, warm_up_s=6, chaos=Chaos(cut=1)).play(0)

    small = trial.shrink(trial.play(plain.case))
    again = trial.play(Case.read(small.case.text()))

    assert [(call.args, call.result) for call in again.history] == [((7,), 0)]
    assert again.outcome == "fails"


def test_a_search_warms_up_as_its_trial_does_unless_told_otherwise():
    trial = trial_of(7, warm_up_s=6, nodes=1)

    assert trial.explore(calls=1, timers=0).outcome == "complete"
    assert trial.explore(calls=1, timers=0, warm_up_s=0).outcome == "violated"


@pytest.mark.parametrize("warm_up_s", [-1, inf, nan, "5", None])
def test_rejects_a_warm_up_that_is_no_duration(warm_up_s):
    with pytest.raises(LabError, match="warm_up_s must be seconds"):
        trial_of(7, warm_up_s=warm_up_s)


class Hello(Message, frozen=True):
    pass


class Gossip(Message, frozen=True):
    pass


class Ping(Message, frozen=True):
    pass


class Settled(Event, frozen=True):
    pass


class Chatty(Protocol):
    """Sends 50 messages to join, 50 more soon after, and one for each call."""

    codec = MsgpackCodec(Hello, Gossip, Ping)

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self._send(Hello(), 50)
        ctx.after(1.0, self._settle)

    def _send(self, message, copies):
        for _ in range(copies):
            self.ctx.send(self.ctx.me.address, message)

    def _settle(self):
        self._send(Gossip(), 50)
        self.ctx.emit(Settled())

    def ping(self):
        self._send(Ping(), 1)

    def receive(self, sender, message):
        pass


def chatty(claims, **options):
    options = {"warm_up_s": 2, "lasts_s": 0.4, "nodes": 2} | options
    return Trial(Chatty, {"ping": None}, claims, **options)


@pytest.mark.parametrize(
    ("carrier", "warm_up_s"),
    [
        ("virtual", 0),
        ("virtual", 2),
        pytest.param("real", 2, marks=[pytest.mark.sockets, pytest.mark.slow]),
    ],
)
def test_a_budget_counts_neither_joining_nor_the_warm_up(carrier, warm_up_s):
    size_bytes = len(Chatty.codec.encode(Ping()))
    exact = budget(messages=1, payload_bytes=size_bytes)
    trial = chatty([exact, budget(messages=0.5)], warm_up_s=warm_up_s)

    [verdict] = trial.play(0, carrier).wrong

    assert verdict.detail == "1.0 messages per call, but the limit is 0.5."


def test_the_counters_of_a_run_omit_the_warm_up():
    def sees_the_warm_up(cluster):
        assert cluster.counters.sent["Gossip"].messages == 100
        assert len(cluster.trace.of(Settled)) == 2

    played = chatty([sees_the_warm_up]).play(0)

    sent = {kind: tally.messages for kind, tally in played.counters.sent.items()}
    assert played.holds
    assert sent == {"Hello": 100, "Ping": len(played.history)}
    assert "Gossip" not in played.counters.received


@pytest.mark.parametrize(("warm_up_s", "seeds"), [(2, 0), (0.9, 1)])
def test_coverage_omits_what_only_the_warm_up_reached(warm_up_s, seeds):
    trial = chatty([budget(call_s=1)], warm_up_s=warm_up_s)

    reached = trial.seeds(1, 1).reached

    assert reached["messages"] == {"Gossip": seeds, "Hello": 1, "Ping": 1}
    assert reached["events"]["Settled"] == seeds


def test_a_search_does_not_count_the_warm_up_as_reached():
    found = chatty([lambda _: True], nodes=1).explore(calls=1, timers=0)

    assert set(found.never_reached) == {"Gossip", "Settled"}


def test_a_search_that_is_cut_off_does_not_count_it_either():
    def presses_stop(run):
        if len(run.history) > 2:
            raise KeyboardInterrupt

    found = chatty([presses_stop], nodes=1).explore(calls=5, timers=0)

    assert found.is_cut_off
    assert set(found.never_reached) == {"Gossip", "Settled"}
