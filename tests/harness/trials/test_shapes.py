"""Trials pass correct locks, leases, queues and transactions, and fail broken ones."""

import pytest

from p2pkit.harness.trials import recovery
from tests.harness import shapes
from tests.harness.shapes import SHAPES, trial_of

SLOW, THOROUGH = pytest.mark.slow, (pytest.mark.thorough, pytest.mark.timeout(600))


@pytest.mark.parametrize(
    ("is_aimed", "seeds"),
    [
        pytest.param(False, 4, id="chaos"),
        pytest.param(True, 3, id="nemesis", marks=SLOW),
        pytest.param(False, 300, id="chaos-300", marks=THOROUGH),
        pytest.param(True, 300, id="nemesis-300", marks=THOROUGH),
    ],
)
@pytest.mark.parametrize("has_invariant", [False, True], ids=["plain", "invariant"])
@pytest.mark.parametrize("shape", SHAPES)
def test_a_correct_protocol_holds(shape, has_invariant, is_aimed, seeds):
    trial = trial_of(shape, has_invariant=has_invariant, is_aimed=is_aimed)

    found = trial.seeds(seeds, processes=1)

    assert found.outcome == "holds", found


@pytest.mark.parametrize("seeds", [2, pytest.param(300, marks=THOROUGH)])
@pytest.mark.parametrize("shape", SHAPES)
def test_every_node_of_a_correct_protocol_serves_again(shape, seeds):
    trial = trial_of(shape, has_invariant=False, recovers="all")

    found = trial.seeds(seeds, processes=1)

    assert found.outcome == "holds", found


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["lease", "transactions"])
def test_many_nodes_that_refuse_each_other_all_serve_again(shape):
    trial = trial_of(shape, has_invariant=False, nodes=9, recovers="all")

    assert trial.play(0).holds


ONE_HOLDER, LINEARIZABLE = "at most one holder", "the history is linearizable"
BUGS = {  # the shape, whether it takes a Nemesis, and the property that fails
    shapes.LockExpiresVotes: ("lock", False, ONE_HOLDER),
    shapes.LockNeverQueries: ("lock", False, recovery.CLAIM),
    shapes.LeaseOnSteppingClock: ("lease", True, ONE_HOLDER),
    shapes.LeaseIgnoresDrift: ("lease", True, ONE_HOLDER),
    shapes.TransactionsForgetDecisions: ("transactions", False, recovery.CLAIM),
    shapes.TransactionsNeverQuery: ("transactions", False, recovery.CLAIM),
    shapes.QueueLosesItems: ("queue", False, LINEARIZABLE),
    shapes.QueueRepeatsCalls: ("queue", False, LINEARIZABLE),
}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", BUGS, ids=lambda protocol: protocol.__name__)
def test_a_broken_protocol_fails_where_the_correct_one_holds(protocol):
    shape, is_aimed, claim = BUGS[protocol]
    correct = trial_of(shape, is_aimed=is_aimed)
    broken = correct.of(protocol)

    [seed] = broken.seeds(100, processes=1, stops=True).failed

    assert [one.claim for one in broken.play(seed).wrong] == [claim]
    assert correct.play(seed).holds
