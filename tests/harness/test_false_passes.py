"""A pass means something: no fault hides a bug, and a hang or a gap is reported."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from copy import copy
from types import SimpleNamespace

import pytest

from p2pkit.aio import AsyncioNode
from p2pkit.core import (
    ClusterError,
    Joined,
    LabError,
    LocalProtocolError,
    MsgpackCodec,
    Operation,
    P2PError,
)
from p2pkit.harness import (
    Aim,
    Broken,
    Call,
    Case,
    Chaos,
    Model,
    Nemesis,
    Register,
    Step,
    Trial,
    converges,
    eventually,
    judging,
    linearizable,
    recovery,
)
from p2pkit.harness.checkers import linearize
from p2pkit.harness.results import Both
from p2pkit.harness.survey import FaultMix, ProtocolProfile
from p2pkit.harness.zoo import BUGS as SAFEGUARDS
from p2pkit.harness.zoo import without
from p2pkit.observe import Trace
from tests.harness import paxos, planted, raft, shared_log
from tests.harness.test_search import BUGS, GrowingSet, growing
from tests.harness.test_verdicts import CALLS, Local
from tests.repository import tree


def surveyed(trial, lasts_s=2.0):
    """Skip the survey, and give the runs of a Nemesis this duration."""
    trial._survey = ProtocolProfile(FaultMix(lasts_s, lasts_s, 5), 0.1, 0.01, {}, False)
    return trial


class Forgets(Local):
    """Shows a violation from its first write until 5 s later."""

    def write(self, value):
        if self.ctx.now() < 1:
            self.value = value
            self.ctx.after(5, lambda: setattr(self, "value", 0))


def forgetful(*claims):
    plan = [Step(0.0, "call", (0, "write", 1))]
    return Trial(Forgets, CALLS, claims, chaos=Nemesis(kill=False), plan=plan)


def nothing_written(cluster):
    return not any(node.read() for node in cluster.alive)


@pytest.mark.parametrize("lasts_s", [2.0, 10.0])
def test_more_time_does_not_erase_a_safety_violation(lasts_s):
    trial = forgetful(nothing_written)

    played = surveyed(trial, lasts_s).play(0)

    assert [one.claim for one in played.wrong] == ["nothing written"]
    assert trial.play(Case.read(played.case.text())).wrong


def test_an_eventual_property_gets_more_time_which_the_summary_counts():
    def seeds(*claims):
        return surveyed(forgetful(*claims)).seeds(1, 1)

    found = seeds(eventually(nothing_written))

    assert found.outcome == "holds"
    assert "In 1 of 1 seeds, the run needed more time" in repr(found)
    assert seeds(eventually(nothing_written), nothing_written).outcome == "fails"


class Locked(Local):
    """Refuses writes after a restart, for `locked_s`."""

    locked_s, until_s = 1e9, 0.0

    def write(self, value):
        if self.ctx.now() < self.until_s:
            reason = "the lock file exists"
            raise LocalProtocolError(reason)

    def save(self):
        return b"lock"

    def restore(self, saved):
        self.until_s = self.ctx.now() + self.locked_s


class Unanswered(Locked):
    def write(self, value):
        return Operation("write") if self.until_s else None


class Unlocks(Locked):
    locked_s = 60.0


def client(rng):
    while True:
        yield "write", 1
        yield "read"


RESTART = [Step(1.0, "kill", (0,), lasts_s=0.1)]


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("calls", [CALLS, client])
@pytest.mark.parametrize("protocol", [Locked, Unanswered])
def test_a_node_that_never_recovers_fails(protocol, calls, nodes):
    trial = Trial(protocol, calls, [], nodes=nodes, plan=RESTART)

    played = trial.play(0)

    assert [one.claim for one in played.wrong] == [recovery.CLAIM]
    assert trial.play(Case.read(played.case.text())).wrong
    assert trial.of(Unlocks).play(0).holds


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"plan": RESTART, "recovers": False}, "it is off"),
        ({"plan": [Step(1.0, "cut", (0,))]}, "a node or link was still down"),
    ],
)
def test_a_pass_says_when_recovery_was_not_checked(options, said):
    found = Trial(Locked, CALLS, [], **options).seeds(1, 1)

    assert found.outcome == "holds"
    assert f"recovery was not checked, as {said}" in repr(found)


@pytest.mark.slow
def test_recovery_of_a_rarely_called_method_is_checked_on_each_node():
    plan = [Step(0.0, "call", (1, "write", 1)), *RESTART]

    played = Trial(Locked, CALLS, [], plan=plan, rate_hz=1).play(0)

    assert "calls of write on n00" in played.wrong[0].detail


@pytest.mark.slow
@pytest.mark.parametrize(("node", "outcome"), [(0, "holds"), (1, "fails")])
def test_only_a_node_that_serves_without_faults_must_recover(node, outcome):
    class Witness(Locked):
        def write(self, value):
            if all(self.ctx.me.address < one for one in self.contacts):
                reason = "a witness stores nothing"
                raise LocalProtocolError(reason)
            super().write(value)

    plan = [Step(1.0, "kill", (node,), lasts_s=0.1)]

    assert Trial(Witness, CALLS, [], nodes=12, plan=plan).play(0).outcome == outcome


def test_a_former_leader_does_not_count_as_a_server():
    outcomes = [(0, "ok"), (1, "failed"), (1, "ok"), (0, "failed")]
    calls = [Call(n, "write", (), at, at, x) for at, (n, x) in enumerate(outcomes)]

    assert recovery.services(calls) == {"write": ({1}, {0})}


@pytest.mark.slow
@pytest.mark.parametrize("calls", [2, 10])
def test_clients_that_end_are_restarted_to_check_recovery(calls):
    def finite(rng):
        for _ in range(calls):
            yield "write", 1

    trial = Trial(Locked, finite, [], plan=RESTART, rate_hz=100)

    assert [one.claim for one in trial.play(0).wrong] == [recovery.CLAIM]
    assert trial.of(Unlocks).play(0).holds


@pytest.mark.slow
def test_a_pass_names_the_error_of_a_client_that_probes_recovery():
    def fragile(rng):
        call = yield "write", 1
        if call.outcome != "ok":
            raise KeyError(7)

    found = Trial(Locked, fragile, [], plan=RESTART, rate_hz=100).seeds(1, 1)

    assert "a client raised KeyError(7)" in found.limits
    assert "recovery was not checked for write, as clients stopped" in found.limits


@pytest.mark.slow
def test_a_pass_names_an_invariant_that_the_recovery_check_violated():
    def early(cluster):
        return cluster.now() < 30

    found = Trial(Unlocks, CALLS, [], plan=RESTART, always=[early]).seeds(1, 1)

    assert "the recovery check violated 'early'" in found.limits


def test_a_pass_ends_with_what_it_did_not_exercise(capsys):
    plan = [Step(0.5, "kill", (1,)), Step(1.25, "restart", (1,))]

    Trial(Local, CALLS, [], plan=plan).check(2)

    last = capsys.readouterr().out.splitlines()[-1]
    assert last.startswith("Not exercised: a crash of n00, n02; an outage of more than")
    assert " 0.75 s; 2 nodes down at once. " in last
    assert last.endswith("% of calls succeeded.")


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


class Log:
    entries = []  # noqa: RUF012  # the bug


class SharesHelper(Local):
    def write(self, value):
        Log().entries.append(value)


class SharesImported(Local):
    def write(self, value):
        shared_log.Log.entries.append(value)


class SharesDict(Local):
    data = {}  # noqa: RUF012  # the bug

    def write(self, value):
        self.data["x"] = value


class Rebinds(Local):
    def write(self, value):
        type(self).value = value


@pytest.mark.parametrize(
    ("protocol", "name"),
    [
        (SharesHelper, "Log.entries"),
        (SharesDict, ".data"),
        (Rebinds, ".value"),
        (SharesImported, "Log.entries"),
    ],
)
def test_state_in_a_class_attribute_is_inconclusive_also_in_a_replay(protocol, name):
    for _ in range(2):
        [verdict] = Trial(protocol, CALLS, []).play(0).undecided

        assert f"{name} changed" in verdict.detail


@pytest.mark.parametrize(
    ("error", "expected", "outcome"),
    [
        (FileNotFoundError, OSError, "inconclusive"),
        (ConnectionRefusedError, OSError, "inconclusive"),
        (FileNotFoundError, FileNotFoundError, "holds"),
        (TimeoutError, OSError, "holds"),
    ],
)
@pytest.mark.parametrize("plan", [[], RESTART])
def test_a_task_that_died_on_every_node_is_named(error, expected, outcome, plan):
    class Replica(AsyncioNode):
        expected_errors = (expected,)

        async def start(self, peers):
            self.task = asyncio.create_task(self._replicate())

        async def _replicate(self):
            raise error

        async def read(self):
            return 0

    found = Trial(Replica, {"read": None}, [], plan=plan).seeds(1, 1)

    assert found.outcome == outcome
    assert error.__name__ in repr(found)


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


class SpinsWithoutSelf(Local):
    def write(node, value):
        while value: pass  # fmt: skip  # noqa: E701


class Spins(Local):
    def write(self, value):
        while value: pass  # fmt: skip  # noqa: E701


class Blocks(Local):
    def write(self, value):
        threading.Event().wait()


class SpinsInTask(AsyncioNode):
    async def start(self, peers):
        pass

    async def write(self, value):
        while value: pass  # fmt: skip  # noqa: E701


def stuck(protocol):
    plan = [Step(0.0, "call", (1, "write", 1))]
    calls = {"write": lambda _: 1}
    return Trial(protocol, calls, [], plan=plan, max_handler_s=0.3, rate_hz=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", [Spins, SpinsWithoutSelf, Blocks, SpinsInTask])
def test_a_stuck_handler_fails_with_its_seed_node_and_line(protocol):
    said = r"In seed 3, n01 is stuck at test_false_passes.py, line \d+, in write: "

    with pytest.raises(Broken, match=said):
        stuck(protocol).check([3, 4])

    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL


class CatchesEverything(Local):
    def write(self, value):
        with suppress(BaseException):
            threading.Event().wait()


@pytest.mark.slow
def test_a_stuck_handler_ends_the_run_even_if_it_catches_the_interrupt():
    trial = Trial(CatchesEverything, {"write": lambda _: 1}, [], max_handler_s=0.3)

    played = trial.play(0)

    assert [one.claim for one in played.wrong] == [judging.NOT_STUCK_CLAIM]
    assert len(played.history) == 1


@pytest.mark.slow
def test_all_nodes_are_released_if_their_tasks_spin_when_cancelled():
    folders = []

    class Retries(SpinsInTask):
        async def start(self, peers):
            folders.append(self.folder)
            self.task = asyncio.create_task(self._retry(asyncio.Future()))

        async def _retry(self, future):
            while True:
                with suppress(asyncio.CancelledError):
                    await future

    trial = Trial(Retries, {"write": lambda _: 0}, [], nodes=2, max_handler_s=0.3)

    assert [one.claim for one in trial.play(0).wrong] == [judging.NOT_STUCK_CLAIM]
    assert [one.exists() for one in folders] == [False, False]


@pytest.mark.slow
def test_a_stuck_handler_is_found_in_another_thread():
    with ThreadPoolExecutor() as pool:
        assert pool.submit(stuck(Spins).seeds, 5, 1).result().tried == {0: False}


SCRIPT = """
import os, sys
from p2pkit.harness import Trial, trial as module
from tests.harness.test_verdicts import Local

class Spins(Local):
    def write(self, parent):
        if (os.getpid() != parent) == (sys.argv[1] == "2"):
            from p2pkit.harness.watchdog import _BY_THREAD as watchdogs
            while parent: [x.stall and print(flush=True) for x in watchdogs.values()]

module.MIN_PARALLEL_S, parent = 0, os.getpid()
trial = Trial(Spins, {"write": lambda _: parent}, [], nodes=1, max_handler_s=1000)
trial.seeds(8, int(sys.argv[1]))
"""


@pytest.mark.slow
@pytest.mark.parametrize("processes", ["1", "2"])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupt_names_the_seed_node_and_line(number, processes):
    start = "import signal; signal.signal(2, signal.default_int_handler)"
    command = [sys.executable, "-c", start + SCRIPT, processes]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=tree.ROOT, text=True, **pipes) as child:
        child.stdout.readline()  # the watchdog has seen the stall
        child.send_signal(number)
        _, said = child.communicate()

    assert "Interrupted in seed" in said
    assert "n00 is at <string>, line 10" in said
    assert child.returncode == (-number if number == signal.SIGTERM else 0)


CAUGHT_SIGNAL = """
import signal, sys
from p2pkit.harness import Trial
from tests.harness.test_verdicts import Local

class Catches(Local):
    def read(self):
        try: signal.raise_signal(int(sys.argv[1]))
        except: pass

signal.signal(2, signal.default_int_handler)
found = Trial(Catches, {"read": None}, [lambda _: print("ran", flush=True)]).seeds(3, 1)
assert found.is_interrupted and not found.tried
assert signal.getsignal(2) is signal.default_int_handler
"""


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupt_ends_the_search_even_if_a_node_catches_it(number):
    command = [sys.executable, "-c", CAUGHT_SIGNAL, str(int(number))]
    child = subprocess.run(command, cwd=tree.ROOT, capture_output=True, check=False)

    assert child.stdout.split() == [b"ran"]
    assert child.returncode == (-number if number == signal.SIGTERM else 0)


class MismatchError(Exception):
    def __init__(self, got, wanted):
        super().__init__(f"{got} is not {wanted}")


def mismatch():
    raise MismatchError(1, 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("act", "kind", "said"),
    [
        (lambda: pytest.fail("lost"), RuntimeError, "lost\nRaised in a run of seed 0"),
        (mismatch, RuntimeError, "1 is not 2\nRaised in a run of seed 0"),
        (lambda: os._exit(0), LabError, "a worker crashed"),
    ],
    ids=["not picklable", "not loadable", "exit"],
)
def test_an_error_in_a_worker_names_its_cause(act, kind, said, monkeypatch):
    monkeypatch.setattr("p2pkit.harness.trial.MIN_PARALLEL_S", 0)
    parent = os.getpid()

    with pytest.raises(kind, match=said):
        Trial(Local, CALLS, [lambda _: os.getpid() == parent or act()]).seeds(2, 2)


@pytest.mark.slow
def test_a_patch_that_workers_lack_holds_for_all_seeds(monkeypatch, capsys):
    monkeypatch.setattr("p2pkit.harness.trial.monotonic", iter(range(999)).__next__)
    monkeypatch.setattr("p2pkit.harness.trial.MIN_PARALLEL_S", 15)  # after one seed
    monkeypatch.setattr(asyncio, "is_patched", True, raising=False)
    trial = Trial(Local, CALLS, [lambda _: not hasattr(asyncio, "is_patched")])

    assert list(trial.seeds(20, 2).failed) == list(range(20))
    assert "a worker gave a different result" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize("carrier", ["virtual", "real"])
def test_compare_uses_both_backends_whichever_the_trial_names(carrier):
    seen = []
    claims = [lambda cluster: seen.append(cluster.run.is_virtual)]

    Trial(Local, CALLS, claims, lasts_s=0.1, carrier=carrier).compare(0)

    assert seen == [True, True, False]


def test_shrinking_on_real_sockets_counts_the_time_spent_waiting(monkeypatch):
    played, runs = Trial(Local, CALLS, [nothing_written]).play(1), []
    trial = Trial(Local, CALLS, [nothing_written], carrier="real")

    def play(case, watched=False):
        runs.append(case)
        return played

    monkeypatch.setattr(trial, "play", play)
    monkeypatch.setattr("p2pkit.harness.shrinking.monotonic", lambda: 50.0 * len(runs))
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


PLANTED = BUGS | {
    f"{protocol} {name}": without(protocol, name)
    for protocol, names in SAFEGUARDS.items()
    for name in names
}


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", PLANTED)
def test_no_violation_found_without_faults_disappears_with_a_nemesis(name):
    calm, searched = (copy(PLANTED[name]) for _ in range(2))
    calm.chaos, searched.chaos = Chaos(), Nemesis()
    calm, searched = (one.of(one.protocol) for one in (calm, searched))

    if calm.seeds(10, 1, stops=True).failed:
        assert searched.seeds(100, 1, stops=True).failed


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "trial",
    [raft.right, paxos.right, growing(GrowingSet)],
    ids=["raft", "paxos", "set"],
)
def test_right_protocols_hold_300_seeds(trial):
    trial.check(300)


@pytest.mark.parametrize("holds", [True, False])
def test_a_result_is_true_only_if_it_holds(holds):
    trial = Trial(Local, CALLS, [lambda _: holds])
    played = trial.play(0)

    results = trial.seeds(1, 1), Both(played, played)

    assert [*map(bool, results)] == [holds] * 2
    assert played  # programs test a run that may be None with `if`


@pytest.mark.parametrize("collect", [list, tuple, iter, lambda x: dict(enumerate(x))])
def test_waiting_for_several_truth_values_does_not_pass(collect):
    def waits(cluster):
        return cluster.wait_until(lambda _: collect([True, False]), timeout_s=1)

    (verdict,) = Trial(Local, CALLS, [waits]).play(0).wrong

    assert "as all(...) does" in verdict.detail


class Exits(Local):
    def write(self, value):
        sys.exit()


def test_an_exit_in_a_node_is_an_error_with_its_seed_and_line():
    with pytest.raises(LabError, match=r"seed 0, \S+ exits .* in write: sys.exit"):
        Trial(Exits, CALLS, []).seeds(1, 1)


class LeaksPermits(Local):
    reads = 0

    def read(self):
        self.reads += 1
        return self.value if self.reads < 4 else Operation("read")


@pytest.mark.parametrize(
    ("options", "outcome"), [({}, "inconclusive"), ({"recovers": False}, "holds")]
)
def test_a_deadlock_without_faults_does_not_pass(options, outcome):
    played = Trial(LeaksPermits, CALLS, [], nodes=2, **options).play(0)

    assert played.outcome == outcome
    assert all(
        "served read, and then answered none" in x.detail for x in played.undecided
    )


class OneLeaksPermits(LeaksPermits):
    def read(self):
        is_last = self.ctx.me.address > max(self.contacts)
        return super().read() if is_last else self.value


@pytest.mark.parametrize("lasts_s", [0.1, 100])
@pytest.mark.parametrize("recovers", [True, False])
def test_a_fault_does_not_hide_a_deadlock_that_needs_none(lasts_s, recovers):
    plan = [Step(1.9, "cut", (0,), lasts_s)]

    played = Trial(OneLeaksPermits, CALLS, [], plan=plan, recovers=recovers).play(0)

    assert played.outcome == ("inconclusive" if recovers else "holds")
    assert all("In another run, n02 served read" in x.detail for x in played.undecided)


def nobody(_):
    return None


def agree(cluster):
    return nobody(cluster) and nobody(cluster) == 1


def true_if_agreed(cluster):  # noqa: RET503
    if nobody(cluster):
        return True


def true_if_alone(cluster):  # noqa: RET503
    if len(cluster.alive) == 1:
        return True
    nobody(cluster)


def agree_unless_alone(cluster):
    if len(cluster.alive) > 1:
        return None
    return nobody(cluster) and nobody(cluster) == 1


@pytest.mark.parametrize(
    ("claim", "outcome"),
    [
        (agree, "fails"),
        (eventually(agree), "fails"),
        (lambda cluster: cluster.alive and nobody(cluster) and True, "fails"),
        (true_if_agreed, "fails"),
        (true_if_alone, "holds"),
        (agree_unless_alone, "holds"),
        (lambda cluster: not cluster.alive or nobody(cluster), "holds"),
    ],
)
def test_none_from_a_conjunction_is_false(claim, outcome):
    assert Trial(Local, CALLS, [claim]).play(0).outcome == outcome


def test_no_trial_holds_while_python_skips_asserts(monkeypatch):
    monkeypatch.setattr(
        judging, "sys", SimpleNamespace(flags=SimpleNamespace(optimize=1))
    )

    assert Trial(Local, CALLS, []).play(0).outcome == "inconclusive"


class LockedByPeer(Local):
    """Refuses writes for good once a peer has announced its restart."""

    codec, is_locked = MsgpackCodec(planted.Beat), False

    def save(self):
        return b"restarted"

    def restore(self, saved):
        self.ctx.after(0.1, lambda: self.ctx.send(self.contacts[0], planted.Beat()))

    def receive(self, sender, message):
        self.is_locked = True

    def write(self, value):
        if self.is_locked:
            raise LocalProtocolError("locked")


def test_a_node_that_the_fault_of_a_peer_blocks_does_not_recover():
    played = Trial(LockedByPeer, CALLS, [], nodes=2, plan=RESTART, lasts_s=4).play(0)

    assert ["write on n01" in one.detail for one in played.wrong] == [True]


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


@pytest.mark.parametrize("error", [None, LocalProtocolError("rolled back")])
def test_a_node_that_catches_its_power_failure_gives_no_answer(error):
    class Catches(planted.Log):
        def add(self, item):
            try:
                super().add(item)
            except Exception:  # noqa: BLE001  # as a careless store does
                if error:
                    raise error from None

    steps = Step(0.1, "tear", (0,), lasts_s=1.0), Step(0.2, "call", (0, "add", 1))

    played = planted.stored(Catches).play(Case(0, 1, steps))

    assert played.history[0].outcome == "unknown"


def counting(count, call):
    count += call.args[0] if call.verb == "add" else 0
    return call.result == count, count


@pytest.mark.parametrize(("extra", "outcome"), [(0, "holds"), (0.5, "inconclusive")])
def test_the_search_is_bounded_after_a_long_outage(extra, outcome, monkeypatch):
    monkeypatch.setattr(linearize, "MAX_WORK", 20_000)
    history = [Call(n % 3, "add", (1 + n % 4,), float(n)) for n in range(60)]
    history += [Call(0, "add", (1,), 70.0, 71.0, "ok", 8)]
    history += [Call(0, "get", (), 72.0, 73.0, "ok", 13 + extra)]

    verdict = linearizable(Model(0, counting))(SimpleNamespace(history=history))

    assert verdict.outcome == outcome


class Stack(Local):
    """Its `pop` succeeds only after a `push`; a restart empties it."""

    size = 0

    def push(self):
        self.size += 1

    def pop(self):
        if not self.size:
            raise LocalProtocolError("empty")
        self.size -= 1


def test_a_method_that_needs_another_one_first_recovers():
    late = [Step(1.9, "kill", (0,), lasts_s=0.09)]
    trial = Trial(Stack, {"push": None, "pop": None}, [], plan=late, lasts_s=2.0)

    assert trial.seeds(3, 1).outcome == "holds"


class Mutex(Local):
    is_held = False

    def acquire(self):
        if self.is_held:
            raise LocalProtocolError("held")
        self.is_held = True

    def release(self):
        self.is_held = False


def test_a_client_that_holds_a_lock_at_the_end_goes_on_to_release_it():
    def locking(rng):
        while True:
            if (yield "acquire").outcome == "ok":
                for _ in range(5):
                    yield "read"
                yield "release"

    late = [Step(1.9, "pause", (0,), lasts_s=0.09)]
    found = Trial(Mutex, locking, [], plan=late, lasts_s=2.0).seeds(5, 1)

    assert found.outcome == "holds"
    assert "recovery was not checked" not in found.limits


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


@pytest.mark.parametrize("recovers", [True, False])
def test_an_invariant_fails_while_a_property_waits(recovers):
    def waits(cluster):
        return cluster.wait_until(nothing_written)

    def remembers(cluster):
        return cluster.now() < 1 or cluster.details(0)["value"] == 1

    trial = Trial(Forgets, CALLS, [waits], always=[remembers], recovers=recovers)

    played = trial.play(Case(0, 1, (Step(0.0, "call", (0, "write", 1)),)))

    assert [one.claim for one in played.wrong] == ["remembers"]


def test_an_invariant_that_held_for_part_of_the_history_is_inconclusive():
    verbs = "read", "increment", "read"
    steps = tuple(Step(at, "call", (0, verb)) for at, verb in enumerate(verbs))
    trial = Trial(Local, CALLS, [], always=[linearizable(Register(0))])

    assert trial.play(Case(0, 1, steps)).outcome == "inconclusive"


def test_a_task_that_fails_during_the_final_reads_fails_the_run():
    class Repairs(AsyncioNode):
        async def start(self, peers):
            pass

        async def read(self):
            self.task = asyncio.create_task(self._repair())

        async def _repair(self):
            raise KeyError

    trial = Trial(Repairs, {"read": None}, [converges(lambda node: node.read())])

    assert "KeyError" in trial.play(Case(0, 1, ())).wrong[0].detail


def test_a_step_after_the_end_is_not_counted_as_injected():
    plan = [Step(500.0, "wipe", (0,))]

    found = surveyed(Trial(Local, CALLS, [], chaos=Nemesis(), plan=plan)).seeds(1, 1)

    assert "wipe" not in found.reached["faults"]
    assert f"the run ended before '{plan[0]}'" in found.limits


@pytest.mark.parametrize(
    ("protocol", "outcome"),
    [(planted.Log, "holds"), (planted.LogWithoutSync, "inconclusive")],
)
def test_tears_that_never_strike_do_not_pass(protocol, outcome):
    found = planted.stored(protocol, chaos=Chaos(tear=2)).seeds(10, 1)

    assert found.outcome == outcome
    assert ("faults" in found.reached) == (outcome == "holds")


def ends_agree(cluster):
    assert cluster[0].read() == cluster[2].read()


def all_have_the_last_value(cluster):
    last = [one.args[0] for one in cluster.history if one.verb == "write"][-1]
    assert all(node.read() == last for node in cluster)


def called_and_agreed(cluster):
    assert len(cluster.history)
    assert len({node.read() for node in cluster}) == 1


@pytest.mark.parametrize("chaos", [None, Nemesis(kill=False)])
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


def asserting_client(_):
    assert (yield "read").result == -1


@pytest.mark.parametrize(
    ("calls", "claims"), [(asserting_client, []), (CALLS, [lambda cluster: cluster[9]])]
)
def test_an_error_of_a_client_or_a_property_names_its_seed(calls, claims):
    with pytest.raises((AssertionError, IndexError), match="in a run of seed 7"):
        Trial(Local, calls, claims).seeds([7], 1)


@pytest.mark.parametrize(
    ("claim", "said"),
    [
        (true_if_agreed, "It returned None"),
        (converges(lambda node: node.missing()), "that all nodes agree in the end"),
    ],
)
def test_a_failure_names_its_property_and_cause(claim, said):
    assert said in Trial(Local, CALLS, [claim]).play(0).wrong[0].line()


class Noisy(Local):
    def explode(self):
        self.ctx.after(0, lambda: 1 / 0)

    def chatter(self):
        for _ in range(200):
            self.ctx.emit(Joined(0))


@pytest.mark.parametrize(
    ("verb", "outcome"), [("explode", "fails"), ("read", "inconclusive")]
)
def test_events_that_the_trace_dropped_do_not_pass(monkeypatch, verb, outcome):
    monkeypatch.setattr(Trace.__init__, "__defaults__", (100,))
    plan = [Step(0.5, "call", (0, verb)), Step(1.0, "call", (1, "chatter"))]

    assert Trial(Noisy, CALLS, [], plan=plan).play(0).outcome == outcome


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


def test_a_trial_that_cannot_be_pickled_runs_in_one_process(monkeypatch, capsys):
    monkeypatch.setattr("p2pkit.harness.trial.MIN_PARALLEL_S", 0)
    lock = threading.Lock()

    assert Trial(Local, CALLS, [lambda _: not lock.locked()]).seeds(3, processes=2)
    assert capsys.readouterr().out.count("run in one process") == 1


def test_eventually_does_not_hide_an_uncalled_property_factory():
    with pytest.raises(LabError, match="converges makes a property"):
        Trial(Local, CALLS, [eventually(converges)])


@pytest.mark.slow
def test_an_error_in_an_aim_ends_a_run_on_real_sockets():
    plan = [Aim("kill", node=lambda state: state["role"])]

    with pytest.raises(ClusterError, match=r"step failed: KeyError..role"):
        Trial(Local, CALLS, [], plan=plan, processes=1).play(0, "real")


class Tokens(Local):
    token = None

    def login(self):
        self.token = "fresh"
        return self.token

    def use(self, token):
        if token != self.token:
            raise P2PError(token)


def test_a_failure_that_needs_a_clients_state_survives_shrinking(capsys):
    def client(rng):
        token = (yield "login").result
        while True:
            yield "use", token

    trial = Trial(Tokens, client, [], plan=[Step(2.0, "kill", (0,), 0.5)], lasts_s=4)

    assert "recovers" in trial.shrink(trial.play(1), 0.0).wrong[0].claim
    assert "trial.play(1)" in capsys.readouterr().out
