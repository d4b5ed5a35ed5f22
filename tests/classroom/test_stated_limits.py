"""Results stop holding where the lectures and the attack reference say that they do."""

from statistics import fmean

import pytest

from p2pkit.attacks import Eclipse
from p2pkit.classroom.matrix import dht
from p2pkit.classroom.matrix.model import AttackNetwork, join_all
from p2pkit.core.libraries import public_key
from p2pkit.protocols import Dandelion
from p2pkit.systems.bitcoin.experiments import fork_rate
from p2pkit.systems.bitcoin.experiments.runs import (
    SETTLE_S,
    Regtest,
    double_spend,
    eclipse,
)
from p2pkit.systems.bitcoin.protocol import Bitcoin
from p2pkit.systems.boinc.attack_matrix import measure_cheating
from p2pkit.systems.boinc.experiments import vote
from p2pkit.systems.privacy.experiments import first_spy, lookups
from p2pkit.systems.streaming.attacks import StreamPolluter
from p2pkit.systems.streaming.protocol import Stream
from p2pkit.systems.updates.protocol import Updates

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


def test_eclipse_from_many_subnets_beats_all_defenses_in_a_small_network(monkeypatch):
    monkeypatch.setattr(dht, "NODES", 12)

    runs = [
        dht.bad_reads(x, True, Eclipse, 16, 16, **dht.DEFENSES) for x in range(7, 13)
    ]

    assert fmean(one.harm for one in runs) == pytest.approx(5 / 6)


def test_eclipse_from_many_subnets_hides_a_value_from_some_newcomers():
    item = dht.m.Item(dht.m.encode_value(dht.seeded(7, "publisher").randbytes(32)))
    with dht._network(7, **dht.DEFENSES) as cluster:
        dht._add_attackers(cluster, Eclipse, 16, machines=16, target=item.target)
        cluster[0].put_item(item)

        missed = fmean(one.get(item.target) != item.value for one in cluster.add(16))

    assert missed == pytest.approx(0.31, abs=0.15)


def test_new_machine_installs_an_old_release_if_it_is_offered_no_other():
    arena, secret = AttackNetwork(7), bytes(32)
    publisher, stale, new = (
        arena.add(Updates, key=public_key(secret).hex(), follow=True) for _ in range(3)
    )
    join_all(arena, [publisher, stale], 7)
    for patch in b"old", b"new":
        publisher.share("patch", patch)
        publisher.release(secret)
        arena.sim.advance(3)
        stale.spreading.trust.is_newer = lambda _: False
    arena.honest[0].kill()

    new.bootstrap([stale.ctx.me.address])
    arena.sim.advance(10)

    assert new.read("patch") == b"old"


def test_six_confirmations_often_lose_to_a_lead_of_four_blocks(monkeypatch):
    mine = Bitcoin.mine

    def mine_a_lead(node):
        is_secret = node.ctx.me.address[0] == "127.1.0.4"
        return mine(node, 4 if is_secret and node.tip().height == 1 else 1)

    monkeypatch.setattr(Bitcoin, "mine", mine_a_lead)
    sales = [double_spend(0.2, 6, seed=seed) for seed in range(7, 79)]

    assert fmean(x.kept < x.seen for x in sales) == pytest.approx(0.29, abs=0.05)


def test_honest_peer_that_connects_an_hour_late_misses_some_sales(monkeypatch):
    link = Regtest.link

    def link_late(net, node, *peers):
        if net.sim.now() == 2 * SETTLE_S:  # right after the payment
            node.ctx.after(3600, lambda: link(net, node, *peers))
        else:
            link(net, node, *peers)

    monkeypatch.setattr(Regtest, "link", link_late)
    sales = [eclipse(z=1, honest_link=True, seed=seed) for seed in range(7, 79)]

    assert fmean(x.kept < x.seen for x in sales) == pytest.approx(0.33, abs=0.05)


@pytest.mark.parametrize(("quorum", "harm"), [(1, 0.64), (3, 0.03)])
def test_lowest_claim_depends_on_the_quorum(quorum, harm):
    outcome = measure_cheating(7, True, "greedy", credit="least", quorum=quorum)

    assert outcome.harm == pytest.approx(harm, abs=0.02)


def test_onion_routing_can_expose_a_third_of_the_lookups_in_a_small_network():
    runs = [lookups(seed, 0.2, onion=True, nodes=15) for seed in (7, 8, 9)]

    assert fmean(one.exposed for one in runs) == pytest.approx(0.32, abs=0.05)


def polluted_stream(seed):
    """Return the source and the 8 viewers of 6 segments, among 30 polluters."""
    arena = AttackNetwork(seed)
    honest = [arena.add(Stream) for _ in range(9)]
    polluters = [arena.add(StreamPolluter, attacks=True) for _ in range(30)]
    join_all(arena, honest + polluters, seed)
    for _ in range(6):
        honest[0].publish(b"x" * 16_000)
        arena.sim.advance(1)
    arena.sim.advance(5)
    return honest


def test_banned_polluters_do_not_become_neighbors_again():
    _, *viewers = polluted_stream(7)

    assert any(one.spreading.banned for one in viewers)
    assert not [
        x for it in viewers for x in it.views.active if x in it.spreading.banned
    ]


def test_signed_hashes_do_not_help_if_polluters_surround_the_source():
    source, *viewers = polluted_stream(8)

    assert not source.spreading.banned
    assert not any(one.ctx.me.address in source.views.active for one in viewers)
    assert not any(
        all(x.chunks) for it in viewers for x in it.spreading.buffer.values()
    )
