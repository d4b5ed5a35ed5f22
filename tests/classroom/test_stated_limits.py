"""Results stop holding where the lectures and the attack reference say that they do."""

from statistics import fmean

import pytest

from p2pkit.classroom.matrix import dht
from p2pkit.protocols import Dandelion
from p2pkit.systems.bitcoin.experiments import fork_rate
from p2pkit.systems.boinc.experiments import vote
from p2pkit.systems.privacy.experiments import first_spy

pytestmark = pytest.mark.slow


def test_spot_checks_miss_cheaters_that_return_few_results():
    outcome = vote(2000, 500, quorum=1, colluding=0.2, spot_probability=0.05)

    assert outcome.wrong == pytest.approx(0.17, abs=0.03)


def test_subnet_limits_leave_the_attacker_one_place(monkeypatch):
    monkeypatch.setattr(dht, "SEEDERS", 1)

    assert dht.false_peers(7, True, max_peers_per_net=1).harm == 1 / 2
    assert dht.sybil(7, True, k=3, max_per_net=1).harm == pytest.approx(1 / 3)


def test_subnet_limit_does_not_help_newcomers_that_join_through_sybils(monkeypatch):
    add = dht._add_attackers
    monkeypatch.setattr(
        dht, "_add_attackers", lambda net, kind, _, **plan: add(net, kind, 150, **plan)
    )

    assert dht.routing(7, True, max_per_net=1).harm == pytest.approx(0.5, abs=0.2)


@pytest.mark.parametrize(("fluff", "recall"), [(1.0, 0.21), (0.1, 0.12)])
def test_sparse_overlay_needs_a_stem_of_several_hops(fluff, recall):
    runs = [
        first_spy(seed, Dandelion, 0.1, 60, 3, fluff_probability=fluff)
        for seed in range(7, 17)
    ]

    assert fmean(one.recall for one in runs) == pytest.approx(recall, abs=0.03)


def test_forks_are_rarer_than_the_formula_when_the_delay_exceeds_the_interval():
    assert fork_rate(12, 4, blocks=400) == pytest.approx(0.75, abs=0.07)
