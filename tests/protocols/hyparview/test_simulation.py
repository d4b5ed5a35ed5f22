"""HyParView overlays are nearly random regular graphs that survive mass failures."""

import statistics

import networkx as nx
import pytest

from p2pkit.core import topologies
from p2pkit.faults import Partition
from p2pkit.observe import views
from p2pkit.protocols import HyParView
from p2pkit.protocols.hyparview.messages import Neighbor
from tests.support.membership import Network
from tests.support.sizes import large

SETTLE_S = 50  # five shuffles per node
SEEDS = (1, 2, 3)
SMALL_SIZE, LARGE_SIZE = 300, 600  # overlay sizes for the mass failure tests


@pytest.fixture(scope="module")
def thousand():
    network = Network(HyParView, 1000)
    network.sim.advance(SETTLE_S)
    return network


def survivors(nodes, share, seed, repair=True):
    """Kill a share of all nodes at once; return the network 3 s later."""
    network = Network(HyParView, nodes, seed=seed)
    network.sim.advance(SETTLE_S)
    for node in network.nodes:
        node.protocol.switch_repair(repair)
    network.kill(share)
    network.sim.advance(3)
    return network


def reach(network, broadcasts=5):
    """Return the mean share of survivors reached by broadcasts from survivors."""
    shares = []
    for node in network.rng.sample(network.alive(), broadcasts):
        number = node.protocol.broadcast(b"are you there")
        network.sim.advance(2)
        shares.append(network.share(number))
    return statistics.mean(shares)


def baseline_reach(nodes, share, seed):
    """Return the mean reach of a flood on a 5-regular graph after node failures."""
    graph = nx.Graph(topologies.regular(nodes, 5, seed))
    rng = nx.utils.create_py_random_state(seed)
    dead = rng.sample(range(nodes), round(share * nodes))
    graph.remove_nodes_from(dead)
    sizes = [len(part) for part in nx.connected_components(graph)]
    return sum(size**2 for size in sizes) / len(graph) ** 2


@pytest.mark.parametrize("n", [1, 2, 3, 6, 7])
def test_tiny_overlay_is_connected_and_has_no_self_loops(n):
    network = Network(HyParView, n)
    network.sim.advance(30)

    graph = views.view_graph(network.snapshot())
    assert len(graph) == n
    assert nx.is_weakly_connected(graph)
    assert not list(nx.selfloop_edges(graph))
    for node in network.nodes:
        assert node.me.address not in node.protocol.views.passive


@pytest.mark.slow
def test_active_views_are_symmetric_full_and_connected(thousand):
    assert views.symmetric(thousand)
    assert views.connected(thousand)
    assert views.filled(thousand, 5).share > 0.9
    assert views.filled(thousand, 30, "passive").share > 0.9


# Baseline: a random 5-regular graph of the same size. The paper reports 6.39 for
# 10,000 nodes. Published tolerance: 3 %.
@pytest.mark.slow
def test_path_length_is_within_3_percent_of_a_random_regular_graph(thousand):
    ideal = nx.Graph(topologies.regular(1000, 5, 7))

    path = views.shape(thousand.snapshot(), sources=100).path

    assert path == pytest.approx(views.path_length(ideal, 100), rel=0.03)


@pytest.mark.slow
def test_every_node_in_an_active_view_is_linked_by_a_stream(thousand):
    for node in thousand.nodes:
        assert set(node.protocol.views.active) <= set(node.protocol.links)
        assert len(node.protocol.views.active) <= 5
        assert len(node.protocol.views.passive) <= 30
        assert not set(node.protocol.views.active) & set(node.protocol.views.passive)


@pytest.mark.slow
def test_flood_cost_matches_the_formula(thousand):
    before = thousand.sent("Flooded")

    number = thousand.nodes[3].protocol.broadcast(b"news")
    thousand.sim.advance(2)

    cost = thousand.sent("Flooded") - before
    assert thousand.share(number) == 1.0
    assert cost == views.flood_cost(views.linked(thousand.snapshot()))
    assert views.delivered(thousand, number)


@pytest.mark.slow
def test_healthy_nodes_reject_no_messages(thousand):
    assert thousand.rejected() == {}


LONG_TIMEOUT = pytest.mark.timeout(90)  # builds three networks of 600 nodes each


# Published threshold: 0.99 of survivors after one reactive pass, up to 90 % failures.
@pytest.mark.slow
@LONG_TIMEOUT
@pytest.mark.parametrize(
    ("nodes", "share", "seeds"),
    [
        (SMALL_SIZE, 0.8, (1,)),
        *(large(LARGE_SIZE, share, SEEDS) for share in (0.3, 0.5, 0.7, 0.8, 0.9)),
    ],
)
def test_after_repair_broadcasts_reach_all_survivors(nodes, share, seeds):
    reached = [reach(survivors(nodes, share, seed)) for seed in seeds]

    assert statistics.mean(reached) >= 0.99, f"seeds {seeds}: {reached}"


# Published for 10,000 nodes: .998, .956, .416, .002. Here the baseline is the same
# failure on random regular graphs of equal size, where the threshold is less sharp.
@pytest.mark.slow
@LONG_TIMEOUT
@pytest.mark.parametrize(
    ("nodes", "share", "margin", "seeds"),
    [
        (SMALL_SIZE, 0.3, 0.02, (1,)),
        large(LARGE_SIZE, 0.3, 0.02, SEEDS),
        large(LARGE_SIZE, 0.5, 0.06, SEEDS),
        large(LARGE_SIZE, 0.8, 0.06, SEEDS),
    ],
)
def test_reach_without_repair_matches_a_damaged_regular_graph(
    nodes, share, margin, seeds
):
    reached = [reach(survivors(nodes, share, seed, repair=False), 20) for seed in seeds]
    ideal = statistics.mean(baseline_reach(nodes, share, seed) for seed in range(10))

    assert statistics.mean(reached) == pytest.approx(ideal, abs=margin)


# Pitfall: when nine nodes with active views of three join through one contact at once,
# the overlay splits permanently.
@pytest.mark.parametrize("seed", range(10))
def test_concurrent_joins_through_one_contact_stay_connected(
    seed,
):
    links = [(0, number) for number in range(1, 10)]
    network = Network(HyParView, 10, seed=seed, links=links, active=3)

    network.sim.advance(60)

    assert views.connected(network), f"seed {seed}"


def test_restarted_node_rejoins():
    network = Network(HyParView, 20)
    network.sim.advance(20)
    saved = network.nodes[5].protocol.save()
    network.nodes[5].kill()
    network.sim.advance(5)

    node = network.sim.add(
        "n00005", HyParView, network.nodes[5].me.address, saved=saved
    )
    network.nodes[5] = node
    network.sim.run(node.protocol.bootstrap([]), 60)
    network.sim.advance(20)

    assert views.connected(network)
    assert views.symmetric(network)


def test_stopped_node_is_removed_from_all_active_views():
    network = Network(HyParView, 20)
    network.sim.advance(20)

    network.nodes[5].stop()
    network.sim.advance(1)

    gone = network.nodes[5].me.address
    assert all(gone not in node.protocol.views.active for node in network.alive())
    assert views.connected(network)


def partitioned_and_healed(seed, **settings):
    """Partition 60 nodes for 90 s; return the network a minute after healing."""
    network = Network(HyParView, 60, seed=seed, **settings)
    network.sim.advance(SETTLE_S)
    places = [node.me.address for node in network.nodes]
    cut = network.faults.add(Partition([places[:30], places[30:]]))
    network.sim.advance(90)  # streams stall for 25 s before they break
    assert views.connected(network).evidence["parts"] == 2
    network.faults.remove(cut)
    network.sim.advance(60)
    return network


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, large(2), large(3)])
def test_a_partition_heals(seed):
    network = partitioned_and_healed(seed)

    assert views.connected(network), f"seed {seed}"
    assert views.symmetric(network)
    number = network.nodes[0].protocol.broadcast(b"here we are")
    network.sim.advance(2)
    assert network.share(number) == 1.0


@pytest.mark.slow
def test_partition_persists_unless_lost_peers_are_redialed():
    # Several seeds: a node sometimes has a free slot and a passive peer on the other
    # side.
    assert [
        views.connected(partitioned_and_healed(seed, max_lost=0)).share
        for seed in SEEDS
    ].count(0.5) >= 2, f"seeds {SEEDS}"


def islands(size, seed, **settings):
    """Return two full overlays; each node has one passive peer in the other one."""
    network = Network(HyParView, 2 * size, seed=seed, links=[], active=3, **settings)
    places = [node.me.address for node in network.nodes]
    for a, b in topologies.regular(size, 3, seed):
        for first in (0, size):
            repair = network.nodes[first + a].protocol.repair
            repair.ask(places[first + b], Neighbor(urgent=True))
    network.sim.advance(1)
    for number, node in enumerate(network.nodes):
        node.protocol.views.add_passive(places[number - size])
    return network


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("size", "rounds"), [(4, 6), (6, 17)])
def test_saturated_components_merge_without_any_lost_peer(size, rounds, seed):
    ours, papers = islands(size, seed), islands(size, seed, max_lost=0)

    for network in (ours, papers):
        network.sim.advance(10 * rounds)

    assert views.connected(ours)
    assert views.connected(papers).evidence["parts"] == 2


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [6, 8, 13])
def test_small_connected_overlay_is_not_mistaken_for_a_partition(nodes):
    network = Network(HyParView, nodes, active=3)
    network.sim.advance(SETTLE_S)
    before = network.sent("Disconnect")

    network.sim.advance(1000)

    assert network.sent("Disconnect") == before


@pytest.mark.slow
def test_run_is_determined_by_the_seed():
    digests = []
    for seed in (7, 7, 8):
        network = Network(HyParView, 60, seed=seed)
        network.sim.advance(30)
        digests.append(network.sim.wire_digest)

    assert digests[0] == digests[1] != digests[2]


@pytest.mark.parametrize("seed", SEEDS)
def test_node_whose_first_join_failed_gets_several_neighbors_at_its_retry(seed):
    network = Network(HyParView, 30, seed=seed)
    contact, late = network.nodes[0].protocol, network.add().protocol
    contact.shuffling.stop()  # which would reset the count
    contact.joining.join_count = contact.config.max_joins
    late.bootstrap([contact.ctx.me.address])
    network.sim.advance(late.config.answer_s)
    assert not late.views.active

    contact.joining.join_count = 0
    network.sim.advance(3)

    assert late.healing.round == 0  # no shuffle has helped
    assert len(late.views.active) >= 3
