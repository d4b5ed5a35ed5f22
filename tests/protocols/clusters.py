"""Start clusters in virtual time, and read their warnings."""

import pytest

from p2pkit import Cluster
from p2pkit.core import Dropped


@pytest.fixture
def start():
    clusters = []

    def start(protocol, nodes, seed=1, **options):
        clusters.append(
            Cluster(protocol, nodes, carrier="virtual", seed=seed, **options)
        )
        clusters[-1].wait_ready()
        return clusters[-1]

    yield start
    for cluster in clusters:
        cluster.close()


def warnings(cluster):
    return [one.event.what for one in cluster.trace.of(Dropped)]
