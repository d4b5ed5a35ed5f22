"""Oracles judge a stored run as they judged the live one, or refuse."""

import msgspec
import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError
from p2pkit.observe import Kept, check, ring
from p2pkit.protocols import Chord, Kademlia


def test_kademlia_oracles_find_the_bucket_size_of_a_stored_run(tmp_path):
    with Cluster(Kademlia, 12, carrier="virtual", run_folder=tmp_path, k=3) as cluster:
        live = check.converged(cluster.wait_ready()), check.table_size(cluster)

    assert (check.converged(Kept(tmp_path)), check.table_size(Kept(tmp_path))) == live


def test_a_ring_is_not_judged_if_the_state_of_a_node_was_not_stored(tmp_path):
    with Cluster(Chord, 5, carrier="virtual", run_folder=tmp_path) as cluster:
        cluster.wait_ready()
    kept = Kept(tmp_path)
    assert ring.ring(kept).outcome == "holds"

    first, *others = kept.snapshot().nodes
    nodes = (msgspec.structs.replace(first, details=None), *others)
    kept._snapshot = msgspec.structs.replace(kept.snapshot(), nodes=nodes)

    with pytest.raises(ClusterError, match="the state of n00 is missing"):
        ring.ring(kept)
