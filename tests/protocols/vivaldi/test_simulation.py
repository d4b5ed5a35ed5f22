"""Vivaldi on many nodes: serf's RTT matrices, and datagrams with real delays."""

from itertools import combinations
from statistics import fmean, median

import pytest

from p2pkit.classroom.published import vivaldi as tables
from p2pkit.core import LabError
from p2pkit.core.driver import seeded
from p2pkit.faults import Loss, Plan
from p2pkit.faults.link import Packet, Verdict
from p2pkit.protocols import Vivaldi, VivaldiConfig
from p2pkit.sim import Simulation
from tests.support.sizes import large


class TrueDelays:
    """A rule: each packet takes half of the round trip between its two nodes."""

    def __init__(self, places, truth):
        self.delays_s = {
            (places[i], places[j]): truth[i][j] / 2
            for i in range(len(places))
            for j in range(len(places))
        }

    def judge(self, packet: Packet, rng) -> Verdict:
        return Verdict((self.delays_s[packet.source, packet.to],))


def network(truth, seed, *rules, **settings):
    """Return a simulation in which every node knows all others, and its nodes."""
    places = [(f"127.3.0.{i + 1}", 7000) for i in range(len(truth))]
    sim = Simulation(seed=seed, faults=Plan([*rules, TrueDelays(places, truth)]))
    config = VivaldiConfig.of(**settings)
    nodes = [
        sim.add(f"n{i:02}", Vivaldi, place, config=config, node_id=i)
        for i, place in enumerate(places)
    ]
    for node in nodes:
        node.protocol.bootstrap(tuple(places))
    return sim, nodes


def errors(nodes, truth):
    return [
        abs(nodes[i].protocol.distance(nodes[j].me.address) / truth[i][j] - 1)
        for i, j in combinations(range(len(nodes)), 2)
        if nodes[j].me.address in nodes[i].protocol.measured
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "runs"), [("grid", 3), *(large(one, 10) for one in tables.VARIANTS)]
)
def test_vivaldi_median_error_is_near_the_thresholds_in_serfs_tests(variant, runs):
    rows = list(tables.rows(variant, runs=runs, seed=1))

    assert sum(one.ok is not None for one in rows) >= 1
    assert [one for one in rows if one.ok is False] == []


def test_one_dimensional_coordinates_have_a_large_error_on_a_grid():
    mean, _ = tables.rows("grid", dimensions=1, runs=3, cycles=200)

    assert mean.published is None
    assert mean.measured > 20 * tables.CASES["grid"].mean_limit


@pytest.mark.slow
def test_custom_parameters_are_measured_without_a_reference_value():
    rows = list(tables.rows("split", nodes=8, far_s=0.2, near_s=0.01, runs=3))

    assert [one.published for one in rows] == [None, None]
    assert all("8 nodes" in one.setting for one in rows)
    assert 0.0 < rows[0].measured < 0.05


@pytest.mark.parametrize(
    "asked", [{"variant": "torus"}, {"nodes": 1}, {"runs": 0}, {"far_s": -1.0}]
)
def test_rejects_invalid_benchmark_parameters(asked):
    with pytest.raises(LabError):
        list(tables.rows(**asked))


def test_rtt_matrices_are_symmetric_and_positive_off_the_diagonal():
    rng = seeded(7)
    for case in tables.CASES.values():
        matrix = case.make(9, case.far_s, case.near_s, rng)

        for i, j in combinations(range(9), 2):
            assert matrix[i][j] == matrix[j][i] > 0.0
        assert all(matrix[i][i] == 0.0 for i in range(9))


def test_two_site_rtt_matrix_splits_nodes_evenly_and_adds_lan_to_wan_delay():
    matrix = tables.split(25, 0.010, 0.001)

    assert matrix[0].count(0.001) == 12
    assert matrix[0].count(0.011) == 12


@pytest.mark.slow
def test_simulated_nodes_predict_rtts_within_the_error_limit():
    found = []
    for seed in range(3):
        truth = tables.line(10, 0.010)
        sim, nodes = network(truth, seed)
        sim.advance(1_000)
        found.append(fmean(errors(nodes, truth)))

    limit = 1.5 * tables.CASES["line"].mean_limit
    assert median(found) <= limit, f"seeds 0 to 2: {found}"


@pytest.mark.slow
def test_packet_loss_does_not_reduce_final_accuracy():
    truth = tables.grid(9, 0.020)

    sim, nodes = network(truth, 7, Loss(0.3))
    sim.advance(1_000)

    assert fmean(errors(nodes, truth)) < 0.02
    assert all(node.counters.rejected == {} for node in nodes)


def test_coordinates_depend_only_on_the_seed():
    truth = tables.line(5, 0.010)
    seen = []
    for seed in (7, 7, 8):
        sim, nodes = network(truth, seed)
        sim.advance(50)
        seen.append((sim.wire_digest, nodes[0].protocol.inspect()))

    assert seen[0] == seen[1]
    assert seen[0] != seen[2]
