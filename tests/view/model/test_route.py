"""A call's route on the overlay, and how the cluster has changed since."""

import pytest

from p2pkit import Cluster, watch
from p2pkit.textbook import Chord, Flooding, Kademlia


def start(protocol, nodes=12):
    return Cluster(protocol, nodes, carrier="virtual", seed=7).wait_ready()


@pytest.mark.parametrize("layout", [None, "circle", "force", "id-ring", "id-tree"])
@pytest.mark.parametrize("protocol", [Chord, Kademlia])
def test_each_node_that_was_asked_has_an_arrow_in_any_layout(protocol, layout):
    cluster = start(protocol)
    with cluster, watch(cluster, layout=layout, where="still") as view:
        cluster[3].put(b"tea")
        picture = view.still()

    drawn = {line.target for line in picture.picture.path} - {"n03"}
    assert f"reached {len(drawn)} of 11 others" in repr(picture)
    assert {line.source for line in picture.picture.path} >= {"n03"}


@pytest.mark.parametrize("where", ["still", "browser"])
def test_a_picture_shows_the_sides_of_a_partition_until_it_heals(where):
    cluster = start(Flooding)
    with cluster, watch(cluster, where=where, show=False) as view:
        cluster.partition([range(4), range(4, 12)])
        split = view.still()
        cluster.heal()
        healed = view.still()

    colors = {dot.name: dot.side_color for dot in split.picture.dots}
    assert {name for name in colors if colors[name] == colors["n00"]} == {
        f"n0{index}" for index in range(4)
    }
    assert "partition: 8 nodes" in split.svg()
    assert "partition: 8 nodes" in split.to_pyvis().generate_html()
    assert "partition" not in healed.svg()


@pytest.mark.slow
@pytest.mark.parametrize("where", ["still", "browser"])
@pytest.mark.parametrize(
    ("change", "words"),
    [
        (lambda cluster: cluster.kill(5), "n05 went down"),
        (lambda cluster: cluster.kill(range(5, 10)), "5 nodes went down"),
        (lambda cluster: cluster.add(), "n12 joined"),
        (lambda cluster: cluster.partition([range(4), range(4, 12)]), "links were cut"),
    ],
)
def test_a_picture_shows_what_changed_since_its_call(where, change, words):
    cluster = start(Flooding)
    with cluster, watch(cluster, where=where, show=False) as view:
        cluster[3].search("song")
        before = view.still()
        change(cluster)
        after = view.still()

    assert "Since this call" not in repr(before)
    assert f"Since this call, {words}" in repr(after)
    assert after.svg() != before.svg()
    assert [line[:2] for line in after.picture.path] == [
        line[:2] for line in before.picture.path
    ]
