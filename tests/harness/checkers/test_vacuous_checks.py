"""A check that had nothing to compare does not pass."""

import subprocess
import sys

import pytest

from p2pkit.harness import (
    Inconclusive,
    Model,
    Nemesis,
    Register,
    Step,
    Trial,
    converges,
    last_write,
    linearizable,
)
from tests.harness.registers import CALLS, DropsWrites, Local, workload


def step(value, call):
    if call.verb == "write":
        return True, call.args[1]
    return call.result == value, value


@pytest.mark.parametrize("chaos", [None, Nemesis()])
@pytest.mark.parametrize("model", [Register(0), Model(0, step, ["read"])])
@pytest.mark.parametrize(
    ("keys", "key"), [(10**9, lambda call: call.args[0]), (2, lambda call: call.args)]
)
def test_reading_only_unwritten_keys_is_inconclusive(keys, key, model, chaos):
    trial = Trial(DropsWrites, workload(keys), [linearizable(model, key)], chaos=chaos)
    with pytest.raises(Inconclusive, match="No key was both written and read"):
        trial.check(seeds=3)


def test_some_seeds_may_read_only_unwritten_keys():
    claim = linearizable(Register(0), lambda call: call.args[0])
    trial = Trial(DropsWrites, workload(500, value=0), [claim])
    assert {trial.seeds([n]).outcome for n in range(8)} == {"holds", "inconclusive"}
    assert trial.seeds(8, processes=1).outcome == "holds"


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_lone_survivor_does_not_show_convergence(fault):
    claims = [converges(lambda node: node.read())]
    assert Trial(Local, CALLS, claims, nodes=2).play(0).outcome == "fails"
    played = Trial(Local, CALLS, claims, nodes=2, plan=[Step(1, fault, (0,))]).play(0)
    assert [one.detail for one in played.undecided] == ["Only one node is alive."]


class Leader(Local):
    def __init__(self, ctx, config):
        super().__init__(ctx, config)
        self.state = "leader"


def nobody_leads(run):
    return all(node.state != "leader" for node in run.alive)


@pytest.mark.parametrize(
    ("protocol", "claim", "is_named"),
    [
        (Leader, lambda run: run[0].state == run[0].state == "alive", False),
        (Leader, converges(lambda node: node.state), True),
        (Leader, lambda run: run.alive[0].inspect()["state"] == "leader", False),
        (Leader, last_write(Register(0)), False),
        (Local, nobody_leads, False),
    ],
)
def test_reading_a_state_that_the_handle_hides_is_inconclusive(
    protocol, claim, is_named
):
    found = Trial(protocol, CALLS, [claim], nodes=1 + is_named).seeds(2, processes=1)
    assert found.outcome == ("inconclusive" if is_named else "holds")
    assert ("a property read node.state" in repr(found)) == is_named


def test_comparing_the_handles_state_with_a_role_is_inconclusive():
    found = Trial(Leader, CALLS, [nobody_leads], nodes=1).seeds(2, processes=1)
    assert found.outcome == "inconclusive"
    assert "node.inspect()['state']" in found.reason


SECOND_SEED_DIFFERS = """
import os
from p2pkit.core import Message, MsgpackCodec, Protocol
from p2pkit.harness import Trial

class Note(Message, frozen=True):
    data: bytes

class Sender(Protocol):
    codec = MsgpackCodec(Note)

    def tell(self, value):
        self.ctx.send(self.contacts[0], Note(b"" if value in SAFE else os.urandom(8)))

    def receive(self, sender, message):
        pass

trial = Trial(Sender, {"tell": lambda rng: rng.random()}, [])
SAFE = [step.args[2] for step in trial.case(0).steps]
"""


@pytest.mark.slow
def test_twice_checks_every_requested_seed(tmp_path):
    (tmp_path / "sender.py").write_text(SECOND_SEED_DIFFERS)
    command = [sys.executable, "-m", "p2pkit", "test", "sender.py", "--twice"]
    done = subprocess.run(
        [*command, "--seeds=2"], cwd=tmp_path, capture_output=True, check=False
    )
    assert done.returncode == 1
    assert done.stdout.startswith(b"yes: ")
    assert b"\nFAILED: expected that the same seed" in done.stdout
