"""Targeted faults hit their targets, and `Nemesis` finds deep bugs untuned."""

import re
from copy import copy

import pytest

from p2pkit.core import (
    LabError,
    LocalProtocolError,
    Message,
    MsgpackCodec,
    P2PError,
    Protocol,
)
from p2pkit.harness import (
    Aim,
    Broken,
    Case,
    Chaos,
    Inconclusive,
    Nemesis,
    Register,
    Step,
    Trial,
    converges,
    eventually,
    last_write,
)
from p2pkit.harness.faults.mix import FaultMix, ProtocolProfile
from p2pkit.harness.faults.triggers import Signal
from p2pkit.harness.reports import evidence
from p2pkit.harness.zoo import BUGS as SAFEGUARDS
from p2pkit.harness.zoo import without
from tests.harness import paxos, raft
from tests.harness.raft import Elected, Raft, RaftConfig, Vote
from tests.repository import tree

CALLS = raft.right.calls


def aimed(*aims, **options):
    return Trial(Raft, CALLS, [], plan=aims, **{"lasts_s": 1.0} | options)


def faults(played):
    return [one for one in played.case.steps if one.do != "call"]


@pytest.mark.parametrize("after", [Elected, "Elected", {"role": "leader"}])
def test_targeted_fault_hits_each_new_leader_and_ends_the_previous_fault(after):
    played = aimed(Aim("cut", after, times=3)).play(1)

    steps, elections = faults(played), played.trace.of(Elected)[:3]

    assert [f"n{x.args[0]:02}" for x in steps] == [x.node for x in elections]
    assert [x.at_s for x in steps] == pytest.approx([x.at_s for x in elections], 1e-4)
    assert steps[0].ends_s == pytest.approx(steps[1].at_s, 1e-4)
    assert steps[2].lasts_s == float("inf")


@pytest.mark.parametrize("node", [{"role": "leader"}, lambda x: x["role"] == "leader"])
@pytest.mark.parametrize("at_s", [0.0, 0.7])
def test_targeted_fault_waits_for_a_node_in_the_given_state(node, at_s):
    played = aimed(Aim("kill", node=node, at_s=at_s)).play(2)

    [step] = faults(played)

    leader = [x for x in played.trace.of(Elected) if x.at_s < step.at_s][-1]
    assert f"n{step.args[0]:02}" == leader.node
    assert step.at_s == pytest.approx(max(at_s, leader.at_s), abs=0.011)


def test_a_fault_can_hit_the_receiver_of_a_message():
    played = aimed(Aim("pause", Vote, "peer")).play(1, watched=True)

    vote = next(one for one in played.flights if one.kind == "Vote")
    assert [f"n{one.args[0]:02}" for one in faults(played)] == [vote.target]


@pytest.mark.parametrize(("do", "copies"), [("delay", 0), ("repeat", 1)])
def test_message_in_flight_can_be_delayed_or_duplicated(do, copies):
    played = aimed(Aim(do, Vote, amount=0.4)).play(1, watched=True)

    first = next(one for one in played.flights if one.kind == "Vote")

    heard_s = [x.heard_s - first.sent_s for x in played.flights if x.data is first.data]
    assert len(heard_s) == 1 + copies
    assert max(heard_s) == pytest.approx(0.4, abs=1e-4)


@pytest.mark.parametrize(("do", "lost"), [("cut", ""), ("sever", "partition")])
def test_only_a_severing_partition_drops_in_flight_messages(do, lost):
    played = aimed(Aim(do, Vote)).play(1, watched=True)

    assert next(one for one in played.flights if one.kind == "Vote").lost == lost


def test_targeted_faults_in_the_docs_all_trigger():
    page = (tree.ROOT / "docs/testing_reference.md").read_text("utf-8")
    [code] = re.findall(
        r"```python\n(from p2pkit.harness import Aim.*?)```", page, re.S
    )
    names = vars(raft) | {"calls": CALLS, "properties": raft.right.claims}

    exec(code, names)

    assert list(names["trial"].seeds(1).reached["aims"].values()) == [1, 1, 1]


def test_targeted_fault_that_never_triggers_is_inconclusive():
    with pytest.raises(Inconclusive, match="'kill after Electd' never hit"):
        aimed(Aim("kill", "Electd")).check(2)


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (lambda: Aim("burn"), "one of kill, "),
        (lambda: Aim("kill", {"a": 1, "b": 2}), "after must be"),
        (lambda: Aim("kill", node="leader"), "node must be a state"),
        (lambda: Aim("kill", lasts_s=-1), "lasts_s must be"),
        (lambda: Aim("kill", amount=1), "takes amount=None"),
        (lambda: Aim("loss", amount=2), "a number from 0 to 1"),
        (lambda: aimed(Aim("kill", node=7)).play(0), "no node 7"),
        (lambda: Nemesis(kill=3), "must be True or False"),
        (lambda: aimed(chaos=Nemesis), "chaos must be"),
    ],
)
def test_rejects_invalid_targeted_faults(make, said):
    with pytest.raises(P2PError, match=said):
        make()


def test_multi_seed_run_reports_covered_and_uncovered_event_types():
    plan = [Step(0.9, "kill", (node,), 0.0) for node in range(3)]  # resets counters
    early = aimed(*plan, election_s=5.0).seeds(2, processes=1)
    usual = aimed(*plan, lasts_s=0.451).seeds(2, processes=1)

    assert early.reached["events"] == {"Applied": 0, "Elected": 0, "Joined": 2}
    assert "events: Joined 2; NEVER: Applied, Elected" in early.coverage()
    assert usual.reached["messages"]["Vote"] == usual.reached["faults"]["kill"] == 2


@pytest.mark.slow
@pytest.mark.parametrize("trial", [raft.right, paxos.right], ids=["raft", "paxos"])
def test_runs_of_a_nemesis_differ_and_each_replays_from_its_text(trial):
    kinds = set()
    for seed in range(8):
        played = trial.play(seed)

        again = trial.play(Case.read(played.case.text()))

        assert played.holds, played
        assert (again.history, again.counters) == (played.history, played.counters)
        kinds.add(frozenset(one.do for one in faults(played)))
    assert len(kinds) >= 5


@pytest.mark.slow
def test_nemesis_injects_only_enabled_faults():
    off = ["kill", "pause", "slow", "mute", "loss", "duplication", "reordering"]
    trial = Trial(Raft, CALLS, [], chaos=Nemesis(**dict.fromkeys(off, False)))

    used = {one.do for seed in range(200) for one in trial.mix(seed).aims}

    assert used == {"cut", "sever", "cut_link"}


class Quiet(Raft):
    """Answers every call at once, so only its messages reveal its timing."""

    def read(self):
        return None


@pytest.mark.slow
def test_run_length_scales_with_the_protocol_timeouts():
    trial = Trial(Quiet, {"read": None}, [], chaos=Nemesis())
    slow = trial.of(Quiet, election_s=20 * RaftConfig().election_s, heartbeat_s=1.0)

    assert 10 < slow.mix(0).lasts_s / trial.mix(0).lasts_s < 40
    assert Trial(Quiet, CALLS, [], chaos=Nemesis(), lasts_s=1).mix(0).lasts_s == 1


@pytest.mark.slow
def test_search_stops_at_its_time_limit():
    found = raft.right.seeds(1000, processes=1, within_s=0)

    assert (len(found.tried), found.outcome) == (1, "holds")
    with pytest.raises(LabError, match="within_s must be"):
        raft.right.seeds(1, within_s="1")


@pytest.mark.slow
def test_raft_figure_8_bug_is_found_and_shrunk(monkeypatch):
    monkeypatch.setattr("p2pkit.harness.trials.shrinking.NEMESIS_BUDGET", 25_000)
    found = raft.figure_8.seeds(300, processes=1, stops=True)
    played = raft.figure_8.play(found.failed[0])

    shrunk = raft.figure_8.shrink(played, within_s=240)  # the budget ends it

    assert len(shrunk.case.steps) < len(played.case.steps) / 2
    assert raft.figure_8.play(Case.read(shrunk.case.text())).wrong
    assert not raft.right.play(shrunk.case).wrong


class BadStart(Raft):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.term = self.match["term"]


class BadJoin(Raft):
    def bootstrap(self, contacts):
        return contacts[7]


@pytest.mark.slow
@pytest.mark.parametrize("chaos", [None, Nemesis()])
@pytest.mark.parametrize(
    ("protocol", "said"), [(BadStart, "self.match = {}"), (BadJoin, "contacts[7]")]
)
def test_a_crash_at_startup_fails_with_a_report(protocol, said, chaos, tmp_path):
    trial, page = Trial(protocol, CALLS, [], chaos=chaos), tmp_path / "report.html"

    with pytest.raises(Broken, match="no node crashes") as broken:
        trial.check(1)

    evidence.save(trial, broken.value.played, page, "again")
    assert said in page.read_text("utf-8")


class Items(Message, frozen=True):
    items: list[int]


class GrowingSet(Protocol):
    """Pushes each item at once, and repairs a loss only much later."""

    codec, repair_s = MsgpackCodec(Items), 20.0

    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.items = set()
        ctx.after(self.repair_s, self.repair)

    def add(self, item):
        self.items.add(item)
        for peer in self.contacts:
            self.ctx.send(peer, Items([item]))

    def read(self):
        return sorted(self.items)

    def repair(self):
        self.ctx.after(self.repair_s, self.repair)
        for peer in self.contacts:
            self.ctx.send(peer, Items(self.read()))

    def receive(self, sender, message):
        self.items.update(message.items)


class NeverRepairs(GrowingSet):
    def repair(self):
        pass


class RepairsOnlyOne(GrowingSet):
    def repair(self):
        self.ctx.after(self.repair_s, self.repair)
        for peer in self.contacts:
            self.ctx.send(peer, Items(self.read()[:1]))


def growing(protocol, **options):
    calls = {"add": lambda rng: rng.randrange(100)}
    claims = [converges(lambda node: node.read())]
    return Trial(protocol, calls, claims, chaos=Nemesis(), rate_hz=5, **options)


def case_losing(*items):
    adds = (Step(0.1 * item, "call", (0, "add", item)) for item in items)
    return Case(0, 3, (Step(0.0, "cut", (0,), 1.0), *adds), ends_s=3.0)


@pytest.mark.slow
def test_slow_convergence_fails_only_if_the_trial_has_a_fixed_duration():
    assert growing(GrowingSet).play(case_losing(1)).holds
    assert growing(GrowingSet).seeds(5, processes=1).outcome == "holds"
    assert growing(GrowingSet, lasts_s=2).play(case_losing(1)).wrong
    assert growing(NeverRepairs).play(case_losing(1)).case == case_losing(1)
    assert growing(NeverRepairs).play(case_losing(1)).wrong


def test_final_reads_wait_for_a_slow_repair_only_if_declared_eventual():
    class Largest(GrowingSet):
        def write(self, value):
            self.add(value)

        def value(self):
            return max(self.items, default=0)

    def play(claim):
        trial = Trial(Largest, {"add": lambda _: 1}, claim, chaos=Nemesis(), rate_hz=5)
        return trial.play(Case(0, 3, steps, ends_s=3.0))

    claim = last_write(Register(0, read="value"))
    steps = Step(0.0, "cut", (0,), 1.0), Step(0.1, "call", (0, "write", 7))

    assert play(claim).wrong
    assert play(eventually(claim)).holds


@pytest.mark.slow
def test_shrinking_does_not_end_at_a_run_that_is_only_slow(monkeypatch):
    monkeypatch.setattr("p2pkit.harness.trials.shrinking.TRIES", 0)
    trial = growing(RepairsOnlyOne)

    shrunk = trial.shrink(trial.play(case_losing(1, 2, 3)))

    assert shrunk.wrong
    assert [one.do for one in shrunk.case.steps] == ["cut", "call", "call"]


def test_workload_is_extended_if_a_method_has_not_succeeded():
    class Late(NeverRepairs):
        def add(self, item):
            if self.ctx.now() < 5:
                reason = "not ready"
                raise LocalProtocolError(reason)

    trial = Trial(Late, {"add": lambda _: 1}, [], chaos=Nemesis())
    trial._survey = ProtocolProfile(FaultMix(2.0, 2.0, 10.0), 0.1, 0.01, {}, False)

    assert trial.play(0).holds


def test_some_faults_outlast_a_timer_that_is_much_longer_than_the_recovery():
    class Patient(GrowingSet):
        repair_s = 3.0

    trial = growing(Patient)

    mixes = [trial.mix(seed) for seed in range(200)]

    assert sum(max(one.aims[-1].lasts_s) > 3 for one in mixes) > 3
    assert sum(one.lasts_s == 2 for one in mixes) > 150


def test_nemesis_writes_distinct_values_until_they_run_out():
    def written(values):
        calls = {"write": lambda rng: rng.randrange(values)}
        trial = Trial(Raft, calls, raft.right.claims, chaos=Nemesis())
        trial._survey = ProtocolProfile(FaultMix(2.0, 2.0, 50.0), 0.1, 0.01, {}, False)
        return [one.args[2] for one in trial.case(0).steps]

    assert len(set(written(400))) == len(written(400)) > 80
    assert set(written(3)[-30:]) == {0, 1, 2}


def test_call_burst_follows_its_trigger_and_can_be_replayed():
    mix = FaultMix(1.0, 1.0, 0.001, burst=(Signal("emits", "Elected"), 1.0), hop_s=0.01)

    played = raft.right.improvise(1, mix)

    elected_s = played.trace.of(Elected)[0].at_s
    assert 0 < played.history[0].began_s - elected_s < 0.031
    assert raft.right.play(Case.read(played.case.text())).history == played.history


def test_link_fault_affects_each_message_of_a_broadcast():
    played = aimed(Aim("delay", "RequestVote", amount=0.01, times=2)).play(1)

    first, second = faults(played)

    assert first.at_s == pytest.approx(second.at_s, abs=1e-5)
    assert first.nodes[0] == second.nodes[0]
    assert first.nodes[1] != second.nodes[1]


def test_duplicates_of_a_nemesis_do_not_multiply_into_a_storm():
    class Echo(NeverRepairs):
        def receive(self, sender, message):
            self.ctx.send(sender, message)

    aim = Aim("repeat", Items, amount=0.001, times=None)
    trial = growing(Echo, plan=[Step(0.0, "call", (0, "add", 1)), aim], lasts_s=0.2)

    assert not trial.improvise(0, FaultMix(0.2, 0.2, 0.001), usual_s=0.01).is_storm


class Silent(raft.Figure8):
    """Hides its elections and its state from the fault search."""

    def __init__(self, ctx, config):
        super().__init__(Muted(ctx), config)

    def inspect(self):
        return {}


class Muted:
    def __init__(self, ctx):
        self.me, self.rng, self.send, self.after = ctx.me, ctx.rng, ctx.send, ctx.after
        self._emit = ctx.emit

    def emit(self, event):
        if not isinstance(event, Elected):
            self._emit(event)


BUGS = {
    "figure 8": raft.figure_8,
    "forgets its vote": raft.forgets_vote,
    "counts old votes": raft.counts_old_votes,
    "truncates": raft.truncates,
    "reads locally": raft.reads_locally,
    "figure 8, silent": raft.right.of(Silent),
    "figure 8, one entry a message": raft.right.of(raft.Figure8, batch=1),
    "figure 8, slow": raft.right.of(raft.Figure8, election_s=2.0, heartbeat_s=0.5),
    "vote, slow": raft.right.of(raft.ForgetsVote, election_s=2.0, heartbeat_s=0.5),
    "forgets its promise": paxos.forgets_promise,
    "accepts without a promise": paxos.accepts_without_promise,
}


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize("name", BUGS)
def test_every_planted_bug_is_found_and_shrunk(name):
    trial = BUGS[name]
    found = trial.seeds(5000, stops=True)

    # With a time limit, the result would depend on the speed of the machine.
    shrunk = trial.shrink(trial.play(found.failed[0]), within_s=float("inf"))

    assert shrunk.wrong
    assert len(shrunk.case.steps) <= 30


@pytest.mark.thorough
@pytest.mark.timeout(900)
@pytest.mark.parametrize("trial", [raft.right, paxos.right], ids=["raft", "paxos"])
def test_correct_protocols_pass_a_thousand_seeds(trial):
    trial.check(1000)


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
