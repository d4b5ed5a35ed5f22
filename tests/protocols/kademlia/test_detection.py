"""The detector of censored keys, against brute force and the published rates."""

import random
from collections import Counter

import pytest

from p2pkit.core import LocalProtocolError
from p2pkit.protocols.kademlia import detection
from p2pkit.protocols.kademlia.distance import k_closest, prefix_length


def test_model_and_sampler_match_fully_generated_networks():
    rng, full, drawn = random.Random(1), Counter(), Counter()
    for _ in range(1500):
        ids = k_closest([rng.getrandbits(160) for _ in range(50)], 0, 8)
        full.update(prefix_length(0, one) for one in ids)
        ids = detection.honest_distances(50, 8, rng)
        drawn.update(prefix_length(0, one) for one in ids)

    # The standard error of a share is under 0.006.
    for length in range(12):
        expected = pytest.approx(detection.expected_share(length, 50, 8), abs=0.02)
        assert full[length] / 12_000 == expected
        assert drawn[length] / 12_000 == expected


@pytest.mark.parametrize(("nodes", "k"), [(8, 8), (64, 8), (10**7, 100)])
def test_expected_prefix_length_probabilities_sum_to_one(nodes, k):
    shares = [detection.expected_share(length, nodes, k) for length in range(161)]

    assert sum(shares) == pytest.approx(1)


@pytest.mark.parametrize("nodes", [200, 25_000])
@pytest.mark.parametrize(
    ("k", "threshold", "low", "high"),
    [(8, None, 0.002, 0.02), (8, 0.94, 0.06, 0.11), (20, None, 0.0, 0.012)],
)
def test_sybil_false_alarms_are_rare_only_with_a_threshold_tuned_to_k(
    nodes, k, threshold, low, high
):
    rate = detection.false_alarm_rate(nodes, k, random.Random(7), threshold, 1500)

    assert low <= rate <= high


def test_detects_sybils_that_are_half_of_the_k_closest():
    rng = random.Random(2)
    for _ in range(50):
        sybils = [rng.getrandbits(120) for _ in range(4)]
        honest = detection.honest_distances(1000, 4, rng)

        assert detection.is_censored(0, sybils + honest, 1000)


@pytest.mark.parametrize(
    ("ids", "nodes", "why"),
    [(range(5), 64, "no default threshold for 5 ids"), (range(8), 4, "of 4 nodes")],
)
def test_rejects_unsupported_sample_or_network_size(ids, nodes, why):
    with pytest.raises(LocalProtocolError, match=why):
        detection.is_censored(0, ids, nodes)
