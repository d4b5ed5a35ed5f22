"""Experiments with other arguments than the lectures pass."""

import pytest

from p2pkit.classroom.experiments import dht_comparison, epidemics, one_run
from p2pkit.classroom.experiments.chord_experiments import failures
from p2pkit.core import LabError
from p2pkit.core.topologies import grid
from p2pkit.protocols import Chord
from p2pkit.systems.bitcoin.experiments import probabilities


@pytest.mark.parametrize(
    "run",
    [
        lambda dead: one_run(1, nodes=4, lookups=1, dead=dead),
        lambda dead: dht_comparison.one_run(Chord, 1, 4, 1, dead, upkeep_s=0),
        lambda dead: failures([dead], 1, nodes=4, lookups=1),
    ],
    ids=["kademlia", "comparison", "chord"],
)
def test_a_crash_must_leave_a_node_alive(run):
    assert run(0.75)
    for dead in 0.9, 30, -0.5:
        with pytest.raises(ValueError, match=f"a share of {dead} of 4 nodes"):
            run(dead)


@pytest.mark.parametrize("round_s", [0.2, 1.0, 5.0])
def test_push_doubles_per_round_whatever_the_length_of_a_round(round_s):
    shares = epidemics.unaware(7, 100, 3, round_s=round_s)

    assert shares == pytest.approx([0.99, 0.98, 0.96, 0.92])


def test_gossip_rejects_links_to_missing_nodes():
    with pytest.raises(ValueError, match="more than 8 nodes"):
        epidemics.rumor(1, 8, grid(3, 3))


@pytest.mark.parametrize("name", ["selfish_rate", "selfish_revenue"])
def test_gamma_is_a_share(name):
    with pytest.raises(LabError, match="gamma=50"):
        getattr(probabilities, name)(0.3, 50)
