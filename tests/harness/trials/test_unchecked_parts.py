"""A trial names what it did not check, and the options that had no effect."""

from functools import partial
from pathlib import Path

import pytest

from p2pkit.core import (
    LabError,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    Operation,
    Protocol,
)
from p2pkit.faults import Link
from p2pkit.harness import (
    Chaos,
    Nemesis,
    Register,
    Step,
    Trial,
    budget,
    converges,
    linearizable,
    monotonic_reads,
)
from p2pkit.harness.cli import commands
from p2pkit.harness.cli.trials import run_trials
from p2pkit.harness.trials import recovery
from p2pkit.observe.verdict import Verdict
from tests.harness import raft
from tests.harness.registers import CALLS, DropsWrites, Local, trial, workload
from tests.harness.trial_file import write_trial_file

pytest_plugins = ["pytester"]


class HangsOnOneKey(DropsWrites):
    def read(self, key):
        return Operation("read") if key == 1 else 0


class OftenRefuses(DropsWrites):
    def read(self, key):
        if self.ctx.rng.random() < 0.6:
            raise LocalProtocolError("busy")
        return 0


def keyed(protocol, keys):
    claim = linearizable(Register(0), lambda call: call.args[0])
    return Trial(protocol, workload(keys, 0), [claim], chaos=Nemesis()).seeds(12, 1)


@pytest.mark.slow
def test_a_key_whose_reads_always_hang_is_inconclusive():
    found = keyed(HangsOnOneKey, 2)
    assert found.outcome == "inconclusive"
    assert found.reason == "No read of the key 1 succeeded in 12 seeds."


@pytest.mark.parametrize("keys", [2, 50, 300])
@pytest.mark.slow
def test_a_key_may_go_unread_by_chance(keys):
    assert keyed(OftenRefuses, keys).outcome == "holds"


def forgets_return(node):
    node.read()


@pytest.mark.parametrize("look", [forgets_return, partial(forgets_return)])
def test_converges_needs_a_function_that_returns(look):
    [found] = Trial(Local, CALLS, [converges(look)]).play(0).undecided
    assert "add a return" in found.detail


class Remembers(Local):
    is_restarted = False

    def save(self):
        return b"saved"

    def restore(self, saved):
        self.is_restarted = True

    def _refuse(self):
        if self.is_restarted:
            raise LocalProtocolError("restarted")


class CannotRejoin(Remembers):
    def bootstrap(self, via):
        self._refuse()


class NeverRecovers(Remembers):
    def read(self):
        self._refuse()


def kill(at_s):
    return [Step(at_s, "kill", (0,), lasts_s=0.1)]


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (
            {"protocol": CannotRejoin, "plan": kill(1)},
            "bootstrap failed after a restart",
        ),
        ({"patience_s": 5}, "patience_s had no effect"),
        ({"chaos": Chaos(cut=1, pause=1)}, "Enabled but never injected: cut."),
    ],
)
def test_a_pass_names_its_caveat(options, said):
    found = trial(calls={"read": None}, **options).seeds(2, 1)
    assert found.outcome == "holds"
    assert said in found.limits
    assert said not in trial(plan=kill(1)).seeds(2, 1).limits


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"claims": converges(lambda x: x.read() or None), "nodes": 2}, "only None"),
        ({"claims": converges(lambda x: x.read())}, "only one node"),
        ({"claims": monotonic_reads(Register(0))}, "saw no write"),
    ],
)
def test_a_property_that_compared_nothing_is_inconclusive(options, said):
    blind = trial(calls={"read": None}, **options)

    assert blind.seeds(2, 1).outcome == blind.play(0).outcome == "inconclusive"
    assert said in blind.seeds(2, 1).reason
    assert not blind.play(0)


def test_a_run_that_never_read_a_written_key_is_false():
    class Store(Remembers):
        def read(self, key):
            return 0

        def write(self, key, value):
            pass

    calls = {"read": lambda rng: rng.random(), "write": lambda rng: (rng.random(), 1)}
    claim = linearizable(Register(0), key=lambda call: call.args[0])

    [verdict] = trial(Store, calls=calls, claims=claim).play(0).undecided

    assert "no key was both written and read" in verdict.detail


def test_other_seeds_make_up_for_one_that_compared_nothing():
    values = iter([None, None, 1, 1])
    found = trial(claims=converges(lambda _: next(values)), nodes=2).seeds(2, 1)

    assert found.outcome == "holds"
    assert "In 1 of 2 seeds, converges compared only None" in found.limits


@pytest.mark.parametrize("at_s", [0.0, 1.0])
@pytest.mark.parametrize("kind", ["claims", "always"])
def test_recovery_is_checked_after_an_inconclusive_property(kind, at_s):
    options = {kind: [lambda _: Verdict("open", 0, 0)], "plan": kill(at_s)}
    [wrong] = trial(NeverRecovers, **options).play(0).wrong
    assert wrong.claim == recovery.CLAIM
    right = trial(Remembers, **options).play(0)
    assert (right.outcome, right.exposure.notes) == ("inconclusive", ())


def test_one_node_is_singular():
    assert trial().play(0).told().startswith("Seed 0, 1 node. ")


def test_an_unknown_name_lists_the_trials(tmp_path, capsys):
    for file in write_trial_file(tmp_path, "pass"), type(tmp_path)("swim"):
        with pytest.raises(SystemExit):
            run_trials(file, 1, ["nope"])
        assert "no trial called nope: choose from trial" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"again": Path("page"), "seeds": 3}, "--again ignores"),
        ({"again": Path("page"), "twice": True}, "--again ignores"),
        ({"again": Path("page"), "stop": False}, "--again ignores"),
        ({"twice": True, "stop": True}, "--twice ignores"),
    ],
)
def test_ignored_options_get_a_warning(options, said, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(commands, "_fix_hash_seed", lambda: None)
    with pytest.raises(SystemExit):
        commands.try_seeds(tmp_path / "missing.py", **options)
    assert said in capsys.readouterr().err


@pytest.mark.slow
def test_pytest_goes_on_if_it_cannot_write_a_report(pytester):
    file = write_trial_file(pytester.path, "assert False")
    file.write_text(file.read_text() + "def test_a(): trial.check(1)\ndef test_b(): 0")
    result = pytester.runpytest_inprocess(file, f"--evidence={file}/pages")
    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(["cannot write the report*--evidence*"])


@pytest.mark.slow
def test_a_link_given_to_of_gives_the_same_run_as_the_trials_own():
    link = Link(loss=0.2)
    direct = raft.right.of(raft.right.protocol)
    direct.link = link
    expected, found = direct.play(0), raft.right.of(direct.protocol, link=link).play(0)
    assert found.history != raft.right.play(0).history
    assert found.history == expected.history


class Hello(Message, frozen=True):
    pass


class Greeter(Protocol):
    codec = MsgpackCodec(Hello)

    def greet(self, is_busy=False):
        if is_busy:
            raise LocalProtocolError("busy")
        for peer in self.contacts:
            self.ctx.send(peer, Hello())

    def is_well(self):
        return True

    def receive(self, sender, message):
        pass


def all_are_well(cluster):
    return all(node.is_well() for node in cluster.alive)


@pytest.mark.parametrize(
    "carrier",
    ["virtual", pytest.param("real", marks=[pytest.mark.sockets, pytest.mark.slow])],
)
def test_calls_of_an_invariant_do_not_dilute_a_budget(carrier):
    claims, always = [budget(messages=1)], [all_are_well]
    one = Trial(Greeter, {"greet": None}, claims, always=always, lasts_s=0.5)
    [found] = one.play(0, carrier).wrong
    assert found.detail == "2.0 messages per call, but the limit is 1."


@pytest.mark.slow
def test_calls_of_an_invariant_do_not_hide_that_few_calls_succeed():
    calls = {"greet": lambda rng: rng.random() > 0.02}
    make = partial(Trial, Greeter, calls, [], rate_hz=200)
    plain, checked = make().seeds(2, 1), make(always=[all_are_well]).seeds(2, 1)
    assert plain.reason.startswith("Only ")
    assert (checked.outcome, checked.reason) == ("inconclusive", plain.reason)


class CrashesWhenOld(Greeter):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        ctx.after(3.9, lambda: 1 / 0)


def test_restarts_do_not_hide_a_crash_in_the_run_without_faults():
    plan = [Step(0.5 + 0.2 * n, "kill", (n,), lasts_s=0.1) for n in range(3)]
    [wrong] = Trial(CrashesWhenOld, {"greet": None}, [], plan=plan).play(1).wrong
    assert "Seed 0 fails without faults" in wrong.detail
    assert "ZeroDivisionError" in wrong.detail


def test_of_says_where_faults_go():
    with pytest.raises(LabError, match="new Trial"):
        raft.right.of(raft.right.protocol, chaos=Chaos())


def test_a_pass_ends_with_what_it_did_not_exercise(capsys):
    plan = [Step(0.5, "kill", (1,)), Step(1.25, "restart", (1,))]

    Trial(Local, CALLS, [], plan=plan).check(2)

    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith("Not exercised: a crash of n00, n02; an outage of more than")
    assert " 0.75 s; 2 nodes down at once. " in last
    assert last.endswith("% of calls succeeded.")
