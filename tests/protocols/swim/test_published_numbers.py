"""SWIM's published numbers, in virtual time; ``p2pkit bench swim`` has larger runs."""

import math
import statistics

import pytest

from p2pkit.classroom.experiments import swim_experiments as experiments
from p2pkit.classroom.experiments.swim_experiments import Group
from p2pkit.protocols.swim import SwimConfig
from p2pkit.protocols.swim.dissemination import retransmit_limit
from p2pkit.protocols.swim.messages import ViewChanged
from p2pkit.protocols.swim.updates import min_timeout_s, timeout_s
from tests.support.sizes import large, thorough

LIFEGUARD = {"local_health": True, "confirmations": True, "buddy": True}
LIFEGUARD_PAPER = {"hearsay": True, "suspicion_mult": 5}
"""The settings of the Lifeguard paper: alpha is 5, and beta is 6."""
NO_LIFEGUARD = dict.fromkeys(LIFEGUARD, False)


@thorough  # 400 failures, as in the published figure; `bench swim` runs fewer
def test_first_detection_takes_about_1_58_periods():
    n, trials = 16, 400

    waited = experiments.first_detection(n, trials, seed=7)

    expected = 1 / (1 - (1 - 1 / (n - 1)) ** (n - 1))
    assert statistics.mean(waited) == pytest.approx(expected, rel=0.10), "seed 7"


@pytest.mark.slow
def test_round_robin_detects_a_failure_within_two_rounds():
    n = 8

    waited = experiments.first_detection(n, 100, seed=7, round_robin=True)

    assert max(waited) <= 2 * n - 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("loss", "helpers", "periods"),
    [(0.10, 0, 50), large(0.05, 0, 80), large(0.10, 1, 100)],
)
def test_false_alarm_rate_matches_the_formula(loss, helpers, periods):
    found = experiments.false_alarms(32, loss, helpers, periods, seed=7)

    expected = experiments.expected_false_alarms(loss, helpers)
    assert found == pytest.approx(expected, rel=0.20), "seed 7"


@pytest.mark.slow
def test_the_load_of_a_member_does_not_grow_with_the_cluster():
    sizes = (8, 16, 32, 64)

    loads = [experiments.load(n, 20, seed=7) for n in sizes]

    slope = statistics.linear_regression(sizes, loads).slope
    assert abs(slope) * (max(sizes) - min(sizes)) < 0.05 * statistics.mean(loads)
    assert 2.0 <= statistics.mean(loads) <= 3.0


@pytest.mark.slow
@pytest.mark.parametrize("n", [3, 10, 40])
def test_suspicion_timeout_matches_memberlist(n):
    found = experiments.death(n, seed=7, **experiments.PAPER_CONFIG)

    lasted_s = found["dead_s"] - found["suspected_s"]
    assert lasted_s == pytest.approx(4.0 * max(1.0, math.log10(n)), abs=0.01)
    assert found["share"] == 1.0


def test_presets_match_memberlist():
    lan, wan, local = SwimConfig.lan(), SwimConfig.wan(), SwimConfig.local()

    def row(one):
        return (
            one.probe_s, one.answer_s, one.helpers, one.gossip_s, one.gossip_nodes,
            one.push_pull_s, one.suspicion_mult, one.suspicion_max_mult,
            one.retransmit_mult, one.stream_s, one.datagram_bytes,
        )  # fmt: skip

    assert row(lan) == (1.0, 0.5, 3, 0.2, 3, 30.0, 4, 6, 4, 10.0, 1400)
    assert row(wan) == (5.0, 3.0, 3, 0.5, 4, 60.0, 6, 6, 4, 30.0, 1400)
    assert row(local) == (1.0, 0.2, 1, 0.1, 3, 15.0, 3, 6, 2, 1.0, 1400)


def test_formulas_match_memberlist():
    sizes = (1, 10, 100, 1000)

    assert [round(min_timeout_s(SwimConfig(), n), 9) for n in sizes] == [4, 4, 8, 12]
    assert [retransmit_limit(4, n) for n in (9, 10, 99, 100, 999)] == [4, 8, 8, 12, 12]
    for c in range(4):
        exact = 24.0 - 20.0 * math.log(c + 1) / math.log(4)
        assert timeout_s(c, 3, 4.0, 24.0) == pytest.approx(exact)


@pytest.mark.slow
def test_updates_reach_all_members_by_piggybacking_alone():
    shares = [
        experiments.death(
            40, seed, **(experiments.PAPER_CONFIG | {"gossip_s": 0.0, "hearsay": True})
        )["share"]
        for seed in range(3)
    ]

    assert shares == [1.0] * 3, "seeds 0 to 2"


@thorough
def test_lifeguard_reduces_false_positives_tenfold():
    def false(measures):
        return sum(
            experiments.slow_members(24, 4, seed, **LIFEGUARD_PAPER, **measures)[
                "false"
            ]
            for seed in range(4)
        )

    without, with_them = false(NO_LIFEGUARD), false(LIFEGUARD)

    assert without >= 10, "seeds 0 to 3: too few to compare"
    assert with_them * 10 < without, "seeds 0 to 3"


@pytest.mark.slow
def test_a_partition_heals():
    group = Group(16, seed=7, dead_probe_s=5.0)
    left, right = group.nodes[:8], group.nodes[8:]
    group.partition(left, right)
    group.advance(60.0)
    assert set(group.view_sizes()) == {7}

    group.partition()
    group.advance(60.0)

    assert set(group.view_sizes()) == {15}


@pytest.mark.slow
def test_without_probing_the_dead_a_partition_never_heals():
    group = Group(16, seed=7, dead_probe_s=1e6, push_pull_s=5.0)
    group.partition(group.nodes[:8], group.nodes[8:])
    group.advance(60.0)

    group.partition()
    group.advance(300.0)

    assert set(group.view_sizes()) == {7}


@pytest.mark.slow
def test_no_member_is_declared_dead_under_ten_percent_loss():
    group = Group(32, seed=7)
    group.set_loss(0.10)

    group.advance(120.0)

    states = [change.state for _, change in group.reports(ViewChanged)]
    assert "suspect" in states
    assert "dead" not in states


def test_a_restarted_member_is_alive_again_and_its_incarnation_higher():
    group = Group(8, seed=7)
    old = group.nodes[3]
    saved, address = old.protocol.save(), old.me.address
    old.kill()
    group.advance(30.0)
    assert set(group.view_sizes()) == {6}

    again = group.sim.add(
        old.name, type(old.protocol), address, node_id=old.me.id, saved=saved
    )
    group.nodes[3] = again
    group.sim.run(again.protocol.bootstrap([]), 10.0)
    group.advance(10.0)

    assert set(group.view_sizes()) == {7}
    assert again.protocol.own.incarnation > 1


def test_the_same_seed_gives_the_same_bytes():
    runs = [Group(12, seed) for seed in (7, 7, 8)]
    for group in runs:
        group.nodes[2].kill()
        group.advance(20.0)

    digests = [group.sim.wire_digest for group in runs]
    assert digests[0] == digests[1] != digests[2]
