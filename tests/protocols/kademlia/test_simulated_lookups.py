"""Lookups find exactly the k nearest nodes in a few hops, even under packet loss."""

import statistics

import pytest

from p2pkit.faults import Constant, Link, Plan, Uniform
from tests.protocols.kademlia.networks import Overlay, fraction_correct
from tests.support.sizes import large, thorough

TIMEOUT_S = 60  # 1,000 nodes or 10,000 lookups take longer than the default 20 s


@pytest.fixture(scope="module")
def hundred():
    return Overlay(100)


# Pitfall: tiny networks fail at random, and nodes find themselves.
@pytest.mark.parametrize("n", [1, 2, 3, 9])
def test_in_a_tiny_network_every_node_finds_all_others_and_never_itself(n):
    overlay = Overlay(n)

    for node in overlay.nodes:
        for key in [node.me.id, *(other.me.id for other in overlay.nodes)]:
            found = overlay.run(node.protocol.lookup(key))
            ids = [contact.id for contact in found]
            assert ids == overlay.true_closest(key, without=node)
            assert node.me.id not in ids


@pytest.mark.slow
def test_among_100_nodes_every_lookup_is_exact(hundred):
    assert fraction_correct(hundred.lookups(500)) == 1.0


# Tolerances, from independent runs with ideal routing tables: hops +-15 % as a mean
# over networks, so +-20 % for one; 9.9 to 12.9 requests; k * (log2(n / k) + 0.9)
# contacts per table, +-10 %. One test, because building the network is the slow part.
@pytest.mark.slow
@pytest.mark.timeout(TIMEOUT_S)
@pytest.mark.parametrize(("n", "hops", "size"), [(256, 1.9, 47), large(1024, 2.2, 63)])
def test_lookups_are_exact_and_costs_match_the_baseline(n, hops, size):
    overlay = Overlay(n)
    overlay.maintain()

    looked = overlay.lookups(500)

    assert fraction_correct(looked) == 1.0
    assert statistics.mean(one.hops for one in looked) == pytest.approx(hops, rel=0.2)
    assert statistics.mean(one.requests for one in looked) <= 12.9
    assert statistics.mean(overlay.sizes()) == pytest.approx(size, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(("loss", "least"), [large(0.1, 0.99), (0.3, 0.95)])
def test_with_loss_almost_every_lookup_is_exact(loss, least):
    overlay = Overlay(100)
    overlay.faults.link = Link(latency=Constant(0.01), loss=loss)

    looked = overlay.lookups(400)

    assert fraction_correct(looked) >= least


@pytest.mark.slow
def test_lookups_are_exact_after_joining_under_packet_loss():
    overlay = Overlay(100, faults=Plan(link=Link(latency=Constant(0.01), loss=0.1)))
    overlay.maintain()

    assert fraction_correct(overlay.lookups(300)) >= 0.99


# Pitfall: rounds that wait for their slowest peer cost a timeout each. Pitfall:
# unresponsive peers are returned as the closest.
@pytest.mark.slow
def test_median_lookup_is_within_two_timeouts_with_a_third_of_nodes_dead():
    overlay = Overlay(150)
    for node in overlay.rng.sample(overlay.nodes, 50):
        node.kill()
    dead = {node.me.id for node in overlay.nodes if node.state == "dead"}

    looked = overlay.lookups(150)

    assert not any(c.id in dead for one in looked for c in one.found)
    assert statistics.median(one.took_s for one in looked) <= 2 * 5.0
    assert fraction_correct(looked) >= 0.9  # some tables are not repaired yet


@pytest.mark.slow
def test_two_repair_rounds_restore_exact_lookups_after_mass_failure():
    overlay = Overlay(90)
    for node in overlay.rng.sample(overlay.nodes, 30):
        node.kill()

    overlay.maintain()
    overlay.maintain()

    assert fraction_correct(overlay.lookups(150)) >= 0.99


@pytest.mark.slow
def test_lookup_returns_next_closest_nodes_after_the_k_closest_die():
    overlay = Overlay(60)
    key = overlay.rng.getrandbits(160)
    dead = overlay.true_closest(key)
    for node in overlay.nodes:
        if node.me.id in dead:
            node.kill()

    overlay.maintain()
    found = {
        node.name: [c.id for c in overlay.run(node.protocol.lookup(key))]
        for node in overlay.alive()
    }

    assert not any(node_id in dead for ids in found.values() for node_id in ids)
    right = [
        found[node.name] == overlay.true_closest(key, without=node)
        for node in overlay.alive()
    ]
    assert sum(right) >= 0.95 * len(right)


# Pitfall: one unresponsive peer blocks every lookup.
@pytest.mark.slow
def test_unresponsive_peer_delays_lookups_by_at_most_two_timeouts():
    overlay = Overlay(50)
    hole = overlay.nodes[7]
    hole.pause()

    looked = overlay.lookups(150)

    assert all(hole.me.id not in [c.id for c in one.found] for one in looked)
    assert fraction_correct(looked) == 1.0
    assert max(one.took_s for one in looked) <= 2 * 5.0


# Pitfall: a worker that ends the walk while others are in flight loses one key in
# a thousand. Ten thousand lookups, forty in flight, over links of random delay.
@thorough
@pytest.mark.timeout(TIMEOUT_S)
def test_with_random_delays_ten_thousand_lookups_are_exact(hundred):
    hundred.faults.link = Link(latency=Uniform(0.001, 0.4))
    wrong = 0

    for _ in range(250):
        batch = []
        for _ in range(40):
            node = hundred.rng.choice(hundred.nodes)
            key = hundred.rng.getrandbits(160)
            batch.append((node, key, node.protocol.lookup(key)))
        for node, key, operation in batch:
            ids = [contact.id for contact in hundred.run(operation)]
            wrong += ids != hundred.true_closest(key, without=node)

    assert wrong == 0


# Pitfall: the lookup ends when a round finds no closer node. Here the nearest node is
# queried first and knows only distant nodes, which know the rest of the k nearest.
def test_lookup_continues_when_a_reply_has_no_closer_node():
    overlay = Overlay(0)
    asker, *others = [overlay.add() for _ in range(17)]
    key = overlay.rng.getrandbits(160)
    ranked = sorted(others, key=lambda node: node.me.id ^ key)

    def knows(node, contacts):
        for contact in contacts:
            node.protocol.peers.table.on_response(contact.me, 0.0)

    knows(asker, ranked[:1])
    knows(ranked[0], ranked[8:])
    for node in ranked[8:]:
        knows(node, ranked[1:8])

    found = overlay.run(asker.protocol.lookup(key))

    assert [contact.id for contact in found] == [node.me.id for node in ranked[:8]]
