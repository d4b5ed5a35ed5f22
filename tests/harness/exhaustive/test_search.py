"""The exhaustive search finds planted bugs, and is complete only when it is."""

import os
import random
import sys
from collections import Counter
from functools import partial
from itertools import count

import numpy as np
import pytest

from p2pkit import Cluster
from p2pkit.core import Contact, LabError, RemoteProtocolError
from p2pkit.harness import Chaos, Register, Trial, budget, last_write
from p2pkit.harness.exhaustive import limits, search
from p2pkit.protocols import Swim
from tests.harness import paxos, raft
from tests.harness.exhaustive import original_chord as chord
from tests.harness.exhaustive import planted
from tests.harness.exhaustive.planted import Put, Replica, converging
from tests.harness.planted import FileLog
from tests.support.sizes import large


def explore(trial, **bounds):
    """Search without a limit that a busy machine could reach."""
    return trial.explore(**{"within_s": 1000} | bounds)


def violation(trial, **bounds):
    result = explore(trial, **bounds)
    assert (result.outcome, result.is_cut_off) == ("violated", False), result
    assert not result
    return result.counterexample


@pytest.mark.slow
def test_finds_that_raft_forgets_its_vote():
    found = violation(raft.forgets_vote, calls=0)

    assert found.verdict.claim == "one leader per term"
    assert len(found.steps) == 7  # two elections of three steps, and the restart
    assert sum("restarts" in step for step in found.steps) == 1
    assert found.replay().outcome == "fails"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("invariant", "changes", "steps"),
    [
        (chord.every_member_has_a_live_successor, 1, 4),
        (chord.there_is_a_ring, 1, 11),
        large(chord.there_is_at_most_one_ring, 2, 27),
    ],
)
def test_finds_zaves_flaws_in_the_original_chord(invariant, changes, steps):
    bounds = {"calls": 0, "timers": 4, "late": 0, "warm_up_s": 32}

    found = violation(chord.trial(invariant), joins=changes, crashes=changes, **bounds)

    assert len(found.steps) == steps


@pytest.mark.slow
def test_an_assumption_leaves_out_the_runs_that_break_it():
    bounds = {"calls": 0, "timers": 0, "late": 0, "warm_up_s": 32, "crashes": 2}
    trial = chord.trial(chord.there_is_a_ring)

    assumed = explore(trial, assume=chord.every_member_has_a_live_successor, **bounds)

    assert len(violation(trial, **bounds).steps) == 2
    assert assumed
    assert "assumption every_member_has_a_live_successor" in repr(assumed)


def test_an_assumption_that_leaves_no_run_makes_it_inconclusive():
    result = explore(alone(Replica), assume=lambda cluster: False, calls=1)

    assert (result.outcome, result.completed) == ("inconclusive", ())
    assert "false in the first state" in result.reason


def test_no_walk_begins_in_a_state_that_breaks_an_assumption():
    def is_written(cluster):
        return cluster[0].read() != 0

    trial = alone(Replica, [lambda cluster: not is_written(cluster)])

    assert "false in the first state" in explore(trial, assume=is_written).reason


@pytest.mark.parametrize(
    ("assumption", "reason"),
    [
        (lambda cluster: cluster.advance(1), "cluster.advance"),
        (lambda cluster: not cluster[0].read() or cluster[0].raed(), "raed"),
        (lambda cluster: cluster[0].read() >= 0, "n00 is dead"),
    ],
)
def test_an_error_in_an_assumption_leaves_out_no_runs(assumption, reason):
    with pytest.raises(LabError, match=f"an assumption must be.*{reason}"):
        explore(planted.correct, assume=assumption, calls=1, crashes=1)


def test_an_assumption_may_only_assert():
    def nobody_writes(cluster):
        assert not any(node.read() for node in cluster)

    trial = converging(planted.LastArrivalWins, {"write": lambda rng: 1, "read": None})

    assert explore(trial, assume=nobody_writes, calls=2)


def test_a_counterexample_names_the_peer_that_did_not_reply():
    def no_call_fails(cluster):
        return not any(isinstance(call.result, str) for call in cluster.history)

    class Asks(planted.AsyncRegister):
        async def read(self):
            await self.ask(self.contacts[0], planted.Get())

    trial = Trial(Asks, {"read": None}, [], always=[no_call_fails], nodes=2)

    assert "n01 did not reply" in violation(trial, calls=[(0, "read")]).steps[-1]


def test_an_assumption_does_not_excuse_an_exception():
    assert violation(alone(Racing), assume=lambda cluster: len(cluster.alive), calls=1)


@pytest.mark.slow
def test_completes_paxos():
    calls = [(0, "write", 1), (1, "read")]

    result = explore(paxos.right, calls=calls, timers=0, restarts=0)

    assert result, result
    assert result.states > 1000


@pytest.mark.slow
def test_a_claim_may_fail_while_messages_are_in_flight():
    assert explore(planted.correct)


def test_finds_replicas_that_never_converge():
    found = violation(planted.broken)

    assert len(found.steps) == 2
    assert "The system settles" in repr(found)
    assert found.replay(planted.correct)


def test_a_duplicate_that_would_mend_a_claim_does_not_hide_its_violation():
    trial = converging(planted.RemovesOnlyWhatItHas, {"add": None, "remove": None})

    found = violation(trial)

    assert len(found.steps) == 3
    assert "n00.remove()" in found.steps[-1]


@pytest.mark.slow
def test_searches_async_methods():
    calls = [(0, "write", 1), (0, "read"), (1, "read")]
    bounds = {"timers": 0, "duplicates": False}

    found = violation(planted.register(planted.NoWriteBack), calls=calls, **bounds)

    assert "linearizable" in found.verdict.claim
    assert explore(planted.register(planted.AsyncRegister), calls=calls[::2], **bounds)


@pytest.mark.slow
def test_a_shared_clock_tells_a_right_lease_from_a_wrong_one():
    bounds = {"calls": 2, "until_s": 1.5, "tick_s": 0.5}

    found = violation(planted.lease(planted.CountsFromArrival), **bounds)

    assert "0.5 s pass" in found.steps
    assert explore(planted.lease(planted.Lease), duplicates=False, **bounds)


def test_says_that_time_is_not_modeled_without_a_shared_clock():
    result = explore(planted.lease(planted.CountsFromArrival), calls=2)

    assert result.outcome == "inconclusive"
    assert "until_s" in result.reason
    assert any("until_s" in one for one in result.not_modeled)


class TimerLease(planted.Lease):
    """It reads no clock: a grant lasts 1 s, and the holder stops after `holds_s`."""

    holds_s = 0.8
    is_free, is_asking, is_granted = True, False, False

    def holds(self):
        return self.is_asking and self.is_granted

    def acquire(self):
        if self._grants():
            self.is_asking, self.is_granted = True, False
            self.ctx.after(self.holds_s, partial(setattr, self, "is_asking", False))
            self.ctx.send(self.contacts[0], planted.Ask(0))

    def _grants(self):
        if was_free := self.is_free:
            self.is_free = False
            self.ctx.after(1, partial(setattr, self, "is_free", True))
        return was_free

    def receive(self, sender, message):
        if isinstance(message, planted.Grant):
            self.is_granted = True
        elif self._grants():
            self.ctx.send(sender, planted.Grant(0))


class HoldsTooLong(TimerLease):
    holds_s = 1.2


class ReadsAndTicks(planted.Lease):
    def acquire(self):
        self.ctx.after(0, super().acquire)

    def receive(self, sender, message):
        super().receive(sender, message)
        self.ctx.after(1, self.holds)


@pytest.mark.parametrize("protocol", [TimerLease, ReadsAndTicks])
def test_accuses_a_lease_only_if_told_that_clocks_are_independent(protocol):
    trial, bounds = planted.lease(protocol), {"calls": 2, "duplicates": False}

    result = explore(trial, **bounds)

    assert (result.outcome, result.counterexample) == ("inconclusive", None)
    assert "violated if clocks disagree" in result.reason
    assert "until_s" in result.reason
    violation(trial, timers=2, **bounds)


def test_reports_a_violation_whose_timers_are_punctual():
    violation(planted.lease(HoldsTooLong), duplicates=False)


@pytest.mark.parametrize("probability", [0.001, 0.999])
@pytest.mark.parametrize("wrong", [True, False])
def test_tries_both_outcomes_of_a_biased_coin(probability, wrong):
    class Tosses(Replica):
        def write(self, value):
            assert (self.ctx.rng.random() < probability) != wrong

    violation(Trial(Tosses, {"write": lambda rng: 1}, [], nodes=1))


def test_says_that_it_tries_only_extreme_fractions():
    class Rolls(Replica):
        def write(self, value):
            assert not 0.3 < self.ctx.rng.random() < 0.6

    def summary(protocol):
        return repr(explore(Trial(protocol, {"write": lambda rng: 1}, [], nodes=1)))

    assert "rng.random() that are not near 0 or 1" in summary(Rolls)
    assert "rng.random()" not in summary(Replica)


def test_saved_state_that_cannot_be_decoded_is_a_crash_as_in_a_trial():
    class Unreadable(Replica):
        def save(self):
            return b"?"

        def restore(self, saved):
            raise RemoteProtocolError(saved)

    trial = Trial(Unreadable, {"write": lambda rng: 1}, [], chaos=Chaos(kill=1))

    assert violation(trial).verdict.claim == trial.play(0).wrong[0].claim


def test_a_message_does_not_mend_a_claim_if_the_trial_loses_messages():
    reliable = planted.correct
    lossy = Trial(
        reliable.protocol, reliable.calls, reliable.claims, chaos=Chaos(loss=1)
    )

    found = violation(lossy)

    assert "The messages in flight are lost." in repr(found)
    assert found.replay(reliable)
    assert explore(lossy, calls=2, late=0)


def test_runs_generator_clients_and_duplicates_messages():
    found = violation(planted.lock, calls=6)

    assert any("again" in step for step in found.steps)
    assert explore(planted.lock, calls=6, duplicates=False)


def test_last_write_makes_its_final_reads():
    class Volatile(Replica):
        def receive(self, sender, message):
            pass

    trial = Trial(Volatile, {"write": lambda rng: 5}, [last_write(Register(0))])

    assert len(violation(trial, calls=1).steps) == 1


class Racing(Replica):
    """Sets a long timer in a call, and a short one when a message arrives."""

    def write(self, value):
        self.ctx.after(10, self._long)
        self.ctx.send(self.ctx.me.address, Put((0, ""), 0))

    def receive(self, sender, message):
        self.value = 1
        self.ctx.after(1, partial(setattr, self, "value", 0))

    def _long(self):
        assert self.value == 0


def alone(protocol, claims=(), **options):
    return Trial(protocol, {"write": lambda rng: 1}, claims, nodes=1, **options)


def test_a_long_timer_may_fire_before_a_short_one_that_was_set_later():
    found = violation(alone(Racing), calls=1, duplicates=False)

    assert found.verdict.claim == "no node crashes"
    assert "_long" in found.steps[-1]


def test_timers_of_one_handler_fire_in_order():
    class Ordered(Racing):
        def write(self, value):
            self.ctx.after(10, self._long)
            self.receive(None, None)

    assert explore(alone(Ordered), calls=1)


def test_tries_each_outcome_of_a_small_random_choice():
    class Unlucky(Replica):
        def write(self, value):
            assert (self.ctx.rng.randrange(4), self.ctx.rng.choice("ab")) != (2, "b")

    assert "[2, 1]" in violation(alone(Unlucky)).steps[0]


def test_states_that_differ_only_in_a_loops_position_are_not_merged():
    class Looping(Replica):
        def write(self, value):
            self.spawn(self._loop())

        async def _loop(self):
            for _ in [None] * 4:
                await self.sleep(0)
            raise ValueError

    assert violation(alone(Looping), calls=1).verdict.claim == "no node crashes"


@pytest.mark.essential
@pytest.mark.parametrize("wrap", [list, iter])
def test_names_the_remedy_only_for_a_loop_that_python_hides(wrap, monkeypatch):
    class Endless(Counting):
        def write(self, value):
            self.spawn(self._loop())
            super().write(value)

        async def _loop(self):
            for _ in wrap(self.contacts):
                await self.sleep(1)

    # The search is cut off after a number of steps, however busy the machine is.
    monkeypatch.setattr(limits, "monotonic", partial(next, count(0, 0.001)))

    result = explore(Trial(Endless, {"write": lambda rng: 1}, []), within_s=1)

    is_hidden = wrap is list and sys.version_info >= (3, 15)
    assert result.outcome == "inconclusive"
    assert ("`for x in iter(...)`" in str(result)) == is_hidden


class Counting(Replica):
    """Has infinitely many states, as it counts duplicates."""

    def receive(self, sender, message):
        self.value += 1


@pytest.mark.parametrize("limit", [{"within_s": 0.3}, {"memory_bytes": 1e6}])
@pytest.mark.slow
def test_a_limit_cuts_the_search_off(limit, monkeypatch):
    assert limits._used_bytes() > 1e6
    # A process that has run other tests reuses their memory.
    monkeypatch.setattr(limits, "_used_bytes", partial(next, count(0, 900_000)))
    trial = Trial(Counting, {"write": lambda rng: 1}, [])

    result = explore(trial, **limit)

    assert (result.outcome, result.is_cut_off) == ("inconclusive", True)
    assert not result
    assert next(iter(limit)) in repr(result)


def test_random_walks_go_on_after_a_cut_off(monkeypatch):
    monkeypatch.setattr(search, "WALK_SHARE", 1.0)

    result = explore(planted.lock, calls=6)

    assert (result.outcome, result.is_cut_off) == ("violated", True)
    assert "a shorter run may exist" in repr(result)
    assert result.counterexample.replay().outcome == "fails"


def test_ctrl_c_gives_an_inconclusive_result():
    def interrupts(cluster):
        if cluster[0].read():
            raise KeyboardInterrupt

    result = explore(alone(Replica, [interrupts]))

    assert (result.outcome, result.is_interrupted) == ("inconclusive", True)


def remembering():
    seen = []

    def never_decreases(cluster):
        seen.append(cluster[0].read())
        return seen == sorted(seen)

    return never_decreases


@pytest.mark.parametrize(
    ("claim", "reason"),
    [
        (budget(messages=1), "cluster.counters"),
        (lambda cluster: cluster.advance(1), "cluster.advance"),
        (lambda cluster: cluster.now() >= 0, "until_s"),
        (remembering(), "remembers"),
        (last_write(Register(0, write="maintain")), "No state shows"),
    ],
)
def test_a_property_that_was_not_checked_makes_it_inconclusive(claim, reason):
    result = explore(alone(Replica, [claim]))

    assert result.outcome == "inconclusive"
    assert reason in result.reason


def test_reading_a_state_that_the_handle_hides_makes_it_inconclusive():
    class Leader(Replica):
        state = "leader"

    result = explore(alone(Leader, [lambda cluster: cluster[0].state != "leader"]))

    assert result.outcome == "inconclusive"
    assert "use node.inspect()['state']" in result.reason


SHARED = {}


def test_state_in_a_global_makes_it_inconclusive():
    class Cheating(Replica):
        def write(self, value):
            SHARED[len(SHARED)] = value

    result = explore(alone(Cheating))

    assert "share a global" in result.reason


def test_refuses_a_protocol_that_is_not_deterministic():
    class Unseeded(Replica):
        def write(self, value):
            self.value = os.urandom(8)

        def save(self):
            return b""

    with pytest.raises(LabError, match="did something else"):
        explore(alone(Unseeded), restarts=1)


@pytest.mark.parametrize("module", [random, np.random])
def test_refuses_a_protocol_that_draws_from_a_module(module):
    class Tosses(Replica):
        def write(self, value):
            self.value = module.random() < 2

    with pytest.raises(LabError, match=rf"module {module.__name__},.*self.ctx.rng"):
        explore(alone(Tosses))


@pytest.mark.slow
def test_reports_a_handler_that_never_returns():
    class Endless(Replica):
        def write(self, value):
            while True:
                pass

    with pytest.raises(LabError, match="is stuck at"):
        explore(alone(Endless, max_handler_s=0.5))


@pytest.mark.parametrize(
    ("protocol", "reason"), [(Swim, "streams"), (FileLog, "asyncio")]
)
def test_refuses_other_kinds_of_protocols(protocol, reason):
    with pytest.raises(LabError, match=reason):
        Trial(protocol, {"inspect": None}, []).explore()


@pytest.mark.parametrize(
    ("bounds", "reason"),
    [
        ({"timer": 1}, "use timers"),
        ({"nodes": 6}, "at most 5"),
        ({"calls": -1}, "at least 0"),
        ({"calls": [(7, "read")]}, "from 0 to 2"),
        ({"joins": 3}, "must be there first"),
        ({"late": 1, "duplicates": True}, "must be False"),
        ({"until_s": 1, "timers": 2}, "omit timers"),
        ({"tick_s": 1}, "until_s"),
        ({"within_s": 0}, "above 0"),
    ],
)
def test_rejects_invalid_bounds(bounds, reason):
    with pytest.raises(LabError, match=reason):
        planted.correct.explore(**bounds)


# The oracle: every run from the start, on a context of its own and without any cache.


class PlainContext:
    def __init__(self, me, world):
        self.me, self.world = me, world

    def send(self, to, message):
        self.world.flights.append((self.me.address, to, message))

    def after(self, delay_s, call):
        self.world.timers[self.me.address].append(call)

    def emit(self, event):
        pass


class Echoing(Replica):
    """Also sends its value again, once, after each write."""

    def write(self, value):
        super().write(value)
        self.ctx.after(1, self._echo)

    def _echo(self):
        self.ctx.send(self.contacts[0], Put(self.stamp, self.value))


class PlainWorld:
    def __init__(self, contacts, calls, *, duplicates):
        self.contacts, self.calls, self.duplicates = contacts, list(calls), duplicates
        self.flights, self.timers = [], {me.address: [] for me in contacts}
        self.left = Counter(timer=1, restart=1)
        self.nodes = {me.address: self.start(me) for me in contacts}

    def start(self, me):
        self.timers[me.address] = []
        node = Echoing(PlainContext(me, self), None)
        node.bootstrap([one.address for one in self.contacts])
        return node

    def steps(self):
        yield from (("receive", at) for at in range(len(self.flights)))
        yield from (("call", at) for at in range(len(self.calls)))
        for at, me in enumerate(self.contacts):
            if self.left["timer"] and self.timers[me.address]:
                yield "timer", at
            if self.left["restart"]:
                yield "restart", at

    def take(self, kind, at):
        self.left[kind] -= 1
        if kind == "receive":
            sender, to, message = self.flights[at]
            del self.flights[at : at + (not self.duplicates)]
            self.nodes[to].receive(sender, message)
        elif kind == "call":
            index, _, value = self.calls.pop(at)
            self.nodes[self.contacts[index].address].write(value)
        elif kind == "timer":
            self.timers[self.contacts[at].address].pop(0)()
        else:
            self.nodes[self.contacts[at].address] = self.start(self.contacts[at])

    def view(self):
        return tuple((node.stamp, node.value) for node in self.nodes.values())

    def state(self):
        flights = set(self.flights) if self.duplicates else self.flights
        timers = tuple(map(len, self.timers.values()))
        used = self.left["timer"], self.left["restart"], tuple(self.calls)
        return self.view(), frozenset(Counter(flights).items()), timers, used


@pytest.mark.slow
@pytest.mark.parametrize("duplicates", [False, True])
def test_states_agree_with_a_plain_enumeration(duplicates):
    calls = [(0, "write", 1), (1, "write", 2)]
    plain, runs = {}, [()]
    with Cluster(Echoing, 2, carrier="virtual", seed=0) as cluster:
        contacts = [Contact(node.id, node.address) for node in cluster]
    for run in runs:
        world = PlainWorld(contacts, calls, duplicates=duplicates)
        for step in run:
            world.take(*step)
        # A timer moves its node's clock, which is a part of the search's states.
        state = world.state(), tuple(step for step in run if step[0] == "timer")
        if state not in plain or not duplicates:  # or the runs would have no end
            runs += [(*run, step) for step in world.steps()]
        plain.setdefault(state, len(run))

    trial = Trial(Echoing, {"read": None}, [], nodes=2)
    bounds = {"calls": calls, "timers": 1, "restarts": 1, "duplicates": duplicates}
    result = explore(trial, **bounds)

    assert (result.states, result.depth) == (len(plain), max(plain.values()))
    assert result
