"""A node that served calls must serve them again once the faults have ended."""

import pytest

from p2pkit.core import LabError, LocalProtocolError, MsgpackCodec, Operation
from p2pkit.harness import Call, Case, Step, Trial
from p2pkit.harness.trials import recovery
from tests.harness import planted
from tests.harness.registers import CALLS, RESTART, Local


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
def test_the_error_of_a_client_that_probes_recovery_is_no_pass():
    def fragile(rng):
        call = yield "write", 1
        if call.outcome != "ok":
            raise KeyError(7)

    found = Trial(Locked, fragile, [], plan=RESTART, rate_hz=100).seeds(1, 1)

    assert found.outcome == "inconclusive"
    assert "A client raised KeyError(7)" in found.reason


@pytest.mark.slow
def test_an_invariant_that_the_recovery_check_violates_fails():
    def early(cluster):
        return cluster.now() < 30

    found = Trial(Unlocks, CALLS, [], plan=RESTART, always=[early]).play(0)

    [verdict] = found.wrong
    assert not found
    assert verdict.claim == "early"
    assert "calls that check recovery" in verdict.detail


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


class OnlyFirstWrites(Local):
    def write(self, value):
        if self.ctx.me.address > min(self.contacts):
            raise LocalProtocolError("not the leader")


@pytest.mark.parametrize(
    ("recovers", "unserved"),
    [
        (True, None),
        ("any", None),
        ([0], None),
        ({"read": "all"}, None),
        ({"read": "all", "write": "any"}, None),
        ("all", "write on n01"),
        ({"write": [2]}, "write on n02"),
    ],
)
@pytest.mark.parametrize("calls", [CALLS, client])
def test_a_trial_states_who_must_serve(calls, recovers, unserved):
    played = Trial(OnlyFirstWrites, calls, [], plan=RESTART, recovers=recovers).play(0)

    assert played.outcome == ("fails" if unserved else "holds")
    assert all(unserved in one.detail for one in played.wrong)


@pytest.mark.slow
def test_shrinking_keeps_the_nodes_that_must_serve():
    trial = Trial(OnlyFirstWrites, CALLS, [], plan=RESTART, recovers=[2], rate_hz=2)

    shrunk = trial.shrink(trial.play(0))

    assert "write on n02" in shrunk.wrong[0].detail
    assert "of a run without faults" in shrunk.wrong[0].detail


def test_a_stated_method_that_no_client_calls_is_inconclusive():
    trial = Trial(Local, client, [], plan=RESTART, recovers={"increment": "any"})

    [undecided] = trial.play(0).undecided

    assert "stopped calling increment" in undecided.detail


@pytest.mark.parametrize(
    "recovers", ["leader", None, 1, [], [3], [True], {}, {"read": True}, {"pop": "all"}]
)
def test_rejects_servers_that_cannot_be_checked(recovers):
    with pytest.raises(LabError, match="recovers must be"):
        Trial(Local, CALLS, [], recovers=recovers)


def test_no_two_probes_begin_together():
    clusters = []

    def keep(cluster):
        clusters.append(cluster)

    played = Trial(Locked, CALLS, [keep], plan=RESTART).play(0)

    probes = list(clusters[0].history)[len(played.history) :]
    assert len({one.began_s for one in probes}) == len(probes) > 100


class StartsLate(Local):
    def write(self, value):
        if self.ctx.now() < 10:
            raise LocalProtocolError("not yet")


def test_a_method_that_only_probes_show_to_work_must_succeed_in_some_seed():
    trial = Trial(StartsLate, CALLS, [])

    found = trial.seeds(2, 1)

    assert not trial.play(0).undecided
    assert found.reason.startswith("No call of write succeeded")
    assert "write succeeded only in further calls" in found.limits
