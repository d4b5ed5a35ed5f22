"""Churn models: event order, mean durations, and determinism."""

import random
from itertools import pairwise

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.faults import Always, Churn, HeavyTail, Memoryless
from p2pkit.observe.inputs.readers import read_trace


def test_kills_and_restarts_alternate_and_are_sorted_by_time():
    churn = Churn(session=Memoryless(mean_s=50), downtime=Memoryless(mean_s=10))

    changes = list(churn.changes(random.Random(7), range(20), until_s=500))

    assert all(one.at_s <= other.at_s for one, other in pairwise(changes))
    for node in range(20):
        words = [one.what for one in changes if one.node == node]
        assert words == (["kill", "restart"] * len(words))[: len(words)]


def test_observed_churn_rate_matches_the_reported_rate():
    churn = Churn(session=Memoryless(mean_s=90), downtime=Memoryless(mean_s=10))
    changes = churn.changes(random.Random(7), range(200), until_s=5000)

    kills = sum(one.what == "kill" for one in changes)

    assert kills / 5000 == pytest.approx(churn.changes_hz(200), rel=0.05)
    assert churn.alive == 0.9


@pytest.mark.parametrize("shape", [0.4, 1.0, 3.0])
def test_heavy_tailed_distributions_have_the_configured_mean(shape):
    rng, tail = random.Random(7), HeavyTail(mean_s=60, shape=shape)

    drawn = [tail.draw(rng) for _ in range(100_000)]

    assert sum(drawn) / len(drawn) == pytest.approx(60, rel=0.05)


def test_same_seed_gives_the_same_churn_events():
    churn = Churn(session=Memoryless(mean_s=5), downtime=Always(mean_s=1))
    one, other = (
        list(churn.changes(random.Random(seed), range(5), 100)) for seed in (7, 7)
    )

    assert one == other


@pytest.mark.parametrize("kind", [Always, Memoryless, HeavyTail])
def test_rejects_a_zero_mean(kind):
    with pytest.raises(LocalProtocolError, match="mean_s"):
        kind(mean_s=0)


def test_trace_replay_assumes_all_nodes_start_alive():
    trace = read_trace("ann 0 5\nbob 2 9\nann 7 12")

    assert [tuple(one) for one in trace.changes(random.Random(7), [4, 6], 10.0)] == [
        (0.0, 6, "kill"), (2.0, 6, "restart"), (5.0, 4, "kill"), (7.0, 4, "restart"),
        (9.0, 6, "kill"),
    ]  # fmt: skip
    with pytest.raises(
        LocalProtocolError, match="has 2 nodes: give as many, and not 1"
    ):
        list(trace.changes(random.Random(7), [4], 10.0))
