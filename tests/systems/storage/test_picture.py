"""The picture of a read names the nodes whose fragments gave the value."""

import pytest

from p2pkit.systems.storage.protocol.node import Storage
from tests.calls.summaries import final_report, watched


@pytest.mark.parametrize("value", [b"hello", b"a value whose pieces are legible"])
def test_a_value_comes_from_all_the_fragments_that_rebuild_it(value):
    with watched(Storage, 10, k=4, n=8, w=8) as cluster:
        key = cluster[0].put(value)
        holders = [node for node in cluster if node.inspect()["fragments"]]
        cluster.kill(node.name for node in holders[:4])
        reader, *others = holders[4:]

        assert reader.get(key) == value

        finders = final_report(cluster).summary.finders
    assert sorted(finders) == [node.name for node in others]
