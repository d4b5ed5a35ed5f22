"""Churn models: event order, mean durations, and determinism."""

import random
from itertools import pairwise
from math import exp
from typing import Any

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.core.driver import seeded
from p2pkit.faults import Always, Churn, HeavyTail, Memoryless, Turnover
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
        LocalProtocolError, match="has 2 nodes, but got 1: pass one node"
    ):
        list(trace.changes(random.Random(7), [4], 10.0))


@pytest.mark.parametrize(
    ("session", "survival"),
    [
        (Always(mean_s=2.0), lambda t: max(0.0, 1 - t / 2)),
        (Memoryless(mean_s=2.0), lambda t: exp(-t / 2)),
        (HeavyTail(mean_s=2.0, shape=0.5), lambda t: (1 + t**0.5) * exp(-(t**0.5))),
    ],
)
def test_turnover_starts_with_residual_sessions(session: Any, survival: Any) -> None:
    first: dict[int, float] = {}
    for one in Turnover(session=session).changes(seeded(1), range(4000), 8.0):
        first.setdefault(one.node, one.at_s)
    for at_s in 0.1, 0.5, 1.5, 4.0, 8.0:  # the margin is 3.8 standard deviations
        left = 1 - sum(one < at_s for one in first.values()) / 4000
        assert left == pytest.approx(survival(at_s), abs=0.03)


def test_turnover_has_its_long_run_rate_and_size_from_the_start() -> None:
    model = Turnover(session=HeavyTail(30.0, 0.4), downtime=HeavyTail(10.0, 0.6))
    changes = list(model.changes(seeded(1), range(10_000), 20.0))
    assert [one.at_s for one in changes] == sorted(one.at_s for one in changes)
    for at_s in 0.0, 4.0, 16.0:  # each margin is about 4 standard deviations
        down = sum(1 if x.what == "kill" else -1 for x in changes if x.at_s <= at_s)
        assert down == pytest.approx(2500, abs=175)
        kills = sum(x.what == "kill" and at_s < x.at_s <= at_s + 4 for x in changes)
        assert kills == pytest.approx(1000, abs=160)


@pytest.mark.parametrize("wrong", [60, None, Memoryless(mean_s=float("inf"))])
def test_turnover_rejects_what_is_not_a_distribution(wrong: Any) -> None:
    with pytest.raises(LocalProtocolError, match="Memoryless"):
        Turnover(session=wrong)
