"""Cyclon builds a random overlay in which all nodes have similar in-degrees."""

import statistics
from collections import Counter

import pytest

from p2pkit.observe import views
from p2pkit.protocols import Cyclon
from tests.support.membership import Network

N = 400


@pytest.fixture(scope="module")
def overlay():
    network = Network(Cyclon, N)
    network.sim.advance(200)  # twenty shuffles per node
    return network


@pytest.mark.parametrize("n", [1, 2, 3, 25])
def test_tiny_overlay_is_connected_and_has_no_self_links(n):
    network = Network(Cyclon, n)
    network.sim.advance(100)

    assert views.connected(network, "view")
    for node in network.nodes:
        assert node.me.address not in node.protocol.view.ages


# Shuffling preserves the number of entries, so the mean in-degree equals the view size,
# and no node's in-degree is very low or very high.
@pytest.mark.slow
def test_views_are_full_and_in_degrees_are_close_to_the_view_size(overlay):
    found = dict(views.view_graph(overlay.snapshot(), "view").in_degree).values()

    assert statistics.mean(found) == pytest.approx(20, rel=0.01)
    assert statistics.pstdev(found) < 20**0.5  # less than if chosen at random
    assert min(found) > 5
    assert max(found) < 40


@pytest.mark.slow
def test_paths_and_clustering_are_those_of_a_random_graph(overlay):
    shape = views.shape(overlay.snapshot(), "view", sources=50)

    assert shape.path < 2.2
    assert shape.clustering < 2 * shape.degree / N


@pytest.mark.slow
def test_random_walks_sample_nodes_almost_uniformly(overlay):
    found = Counter()
    for node in overlay.nodes[:50]:
        found.update(overlay.sim.run(node.protocol.sample(160), 10))

    counts = [found[node.me.address] for node in overlay.nodes]
    assert sum(counts) == 8000
    assert min(counts) > 0
    # Uniform sampling has variance equal to its mean; uneven in-degrees add some.
    assert statistics.pvariance(counts) < 3 * statistics.mean(counts)


@pytest.mark.slow
def test_dead_nodes_leave_all_views_and_the_overlay_stays_connected():
    network = Network(Cyclon, 200)
    network.sim.advance(50)
    network.kill(0.5)

    network.sim.advance(600)

    alive = {node.me.address for node in network.alive()}
    for node in network.alive():
        assert set(node.protocol.view.ages) <= alive
    assert views.connected(network, "view")


@pytest.mark.slow
def test_healthy_overlay_rejects_no_messages(overlay):
    assert overlay.rejected() == {}


def test_bootstrap_fails_when_all_contacts_are_dead():
    network = Network(Cyclon, 3)
    node = network.add()
    network.nodes[0].kill()

    operation = node.protocol.bootstrap([network.nodes[0].me.address])
    network.sim.run_until(lambda: operation.done, 60)

    assert operation.done
    assert "no node answers" in str(operation.error)


@pytest.mark.slow
def test_run_is_determined_by_the_seed():
    digests = []
    for seed in (7, 7, 8):
        network = Network(Cyclon, 50, seed=seed)
        network.sim.advance(60)
        digests.append(network.sim.wire_digest)

    assert digests[0] == digests[1] != digests[2]
