"""Shrinking keeps what a failure needs, and stops at its time limit."""

from itertools import count

import pytest

from p2pkit.core import P2PError
from p2pkit.harness import Nemesis, Step, Trial
from p2pkit.harness.trials.trial import Broken
from tests.harness.registers import CALLS, Local, nothing_written, surveyed
from tests.support.sizes import slow


def test_shrinking_on_real_sockets_counts_the_time_spent_waiting(monkeypatch):
    played, runs = Trial(Local, CALLS, [nothing_written]).play(1), []
    trial = Trial(Local, CALLS, [nothing_written], carrier="real")

    def play(case, watched=False):
        runs.append(case)
        return played

    monkeypatch.setattr(trial, "play", play)
    monkeypatch.setattr(
        "p2pkit.harness.trials.shrinking.monotonic", lambda: 50.0 * len(runs)
    )
    trial.shrink(played, within_s=40)

    assert len(runs) <= 2  # one candidate, and the replay of the result


def test_a_failing_seed_is_printed_before_shrinking(capsys, monkeypatch):
    trial = Trial(Local, CALLS, [nothing_written])
    monkeypatch.setattr(trial, "shrink", lambda *_: capsys.readouterr().out)

    assert "Seed 7 fails" in trial.example(trial.seeds([7]))


@pytest.mark.parametrize("chaos", [None, Nemesis()])
def test_shrinking_stops_at_its_time_limit(chaos):
    trial = surveyed(Trial(Local, CALLS, [nothing_written], chaos=chaos))
    played = trial.play(1)

    assert trial.shrink(played, within_s=0).case == played.case


def ends_agree(cluster):
    assert cluster[0].read() == cluster[2].read()


def all_have_the_last_value(cluster):
    last = [one.args[0] for one in cluster.history if one.verb == "write"][-1]
    assert all(node.read() == last for node in cluster)


def called_and_agreed(cluster):
    assert len(cluster.history)
    assert len({node.read() for node in cluster}) == 1


@pytest.mark.parametrize("chaos", [slow(None), Nemesis(kill=False)])
@pytest.mark.parametrize(
    "claims",
    [
        [ends_agree],
        [all_have_the_last_value],
        [called_and_agreed],
        [lambda cluster: len(cluster.history), lambda x: nothing_written(x) is True],
    ],
)
def test_shrinking_keeps_the_nodes_and_calls_that_a_property_needs(claims, chaos):
    trial = surveyed(Trial(Local, CALLS, claims, chaos=chaos))

    shrunk = trial.shrink(trial.play(1))

    assert shrunk.wrong
    assert [one.args[1] for one in shrunk.case.steps] == ["write"]


class Tokens(Local):
    token = None

    def login(self):
        self.token = "fresh"
        return self.token

    def use(self, token):
        if token != self.token:
            raise P2PError(token)


@pytest.mark.slow
def test_a_failure_that_needs_a_clients_state_survives_shrinking(capsys):
    def client(rng):
        token = (yield "login").result
        while True:
            yield "use", token

    trial = Trial(Tokens, client, [], plan=[Step(2.0, "kill", (0,), 0.5)], lasts_s=4)

    assert "recovers" in trial.shrink(trial.play(1), 0.0).wrong[0].claim
    assert "trial.play(1)" in capsys.readouterr().out


def few_writes(cluster):
    return sum(call.verb == "write" for call in cluster.history) < 3


@pytest.fixture
def slow_runs(monkeypatch):
    """Make each look at the clock take 20 s, so that shrinking runs out of time."""
    clock = count(step=20.0)
    monkeypatch.setattr("p2pkit.harness.trials.shrinking.process_time", clock.__next__)


@pytest.mark.usefixtures("slow_runs")
@pytest.mark.parametrize("chaos", [None, Nemesis(kill=False)])
def test_a_run_that_is_partly_shrunk_ends_at_its_violation(chaos, capsys):
    trial = surveyed(Trial(Local, CALLS, [], always=[few_writes], chaos=chaos))
    played = trial.play(1)
    broke_s = played.broke_s - played.began_s
    assert played.case.steps[-1].at_s > broke_s

    partly = trial.shrink(played, within_s=10)

    assert partly.is_partly_shrunk
    assert partly.case.steps == tuple(x for x in played.case.steps if x.at_s <= broke_s)
    assert "stopped at its time limit of 10 s" in capsys.readouterr().out

    shrunk = trial.shrink(partly, within_s=float("inf"))

    assert not shrunk.is_partly_shrunk
    assert len(shrunk.case.steps) == 3
    assert not capsys.readouterr().out


@pytest.mark.usefixtures("slow_runs")
def test_a_failed_check_says_how_to_continue_shrinking():
    with pytest.raises(Broken, match=r"To continue: trial.shrink\(played, within_s="):
        Trial(Local, CALLS, [], always=[few_writes]).check(1)
