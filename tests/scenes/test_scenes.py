"""Every registered protocol's scene, actions and tables work."""

import json

import pytest

from p2pkit import Cluster
from p2pkit.protocols import PROTOCOLS, describe
from p2pkit.scenes.director import director
from p2pkit.scenes.start import start_scene
from tests.support.sizes import large

NODE = 3


def failures(directed):
    return [one.text for one in directed.outcomes if not one.ok]


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize("seed", [7, large(1), large(2), large(3)])
@pytest.mark.parametrize("name", PROTOCOLS)
def test_scene_starts_promptly_keeps_running_and_accepts_every_action(name, seed):
    with start_scene(name, seed=seed, carrier="virtual") as cluster:
        directed, about = director(cluster), director(cluster).about()
        cluster.advance(5)
        early = directed.counts["operations"]
        cluster.advance(10 if seed == 7 else 120)
        later = directed.counts["operations"]
        tables = directed.tables(0) + directed.tables(NODE)
        said = [directed.act(one["name"], NODE) for one in about["actions"]]
        sent = cluster.counters.sent

        assert failures(directed) == []
        assert 1 <= early < later
        assert directed.counts["crashed"] == 0
    assert said
    assert all(said)
    assert any(one["rows"] for one in tables)
    assert all(len(r["cells"]) == len(t["columns"]) for t in tables for r in t["rows"])
    assert about["summary"]
    assert 2 <= len(about["hints"]) <= 3
    assert about["colors"][0] in sent
    assert json.loads(json.dumps(about)) == about


@pytest.mark.parametrize("name", ["tracker", "turn"])
def test_server_protocols_have_tables_and_actions(name):
    with Cluster(PROTOCOLS[name], 4, carrier="virtual", seed=7) as cluster:
        directed = director(cluster.wait_ready())
        for action in directed.about()["actions"]:
            assert directed.act(action["name"], NODE)

        assert [one["rows"] for one in directed.tables(0)] == [[]]


@pytest.mark.parametrize("name", [large(one) for one in PROTOCOLS])
def test_scene_works_with_its_minimum_node_count(name):
    scene = describe(describe(PROTOCOLS[name]).scene.protocol or PROTOCOLS[name]).scene
    with start_scene(name, scene.min_nodes, carrier="virtual") as cluster:
        cluster.advance(40)

        assert failures(director(cluster)) == []
        assert director(cluster).counts["operations"]


@pytest.mark.sockets
@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    "name", [one if one == "bittorrent" else large(one) for one in PROTOCOLS]
)
def test_a_scene_works_on_real_sockets(name):
    with start_scene(name, 6) as cluster:
        directed = director(cluster)
        cluster.wait_until(lambda _: len(directed.outcomes) >= 2, timeout_s=120)

        assert failures(directed) == []
        assert directed.counts["crashed"] == 0
        assert directed.tables(NODE)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["kademlia", "swim", "turn", "vivaldi"])
def test_scene_is_deterministic_whether_or_not_tables_are_read(name):
    def digest(seed, *, reads):
        with start_scene(name, 8, seed=seed, carrier="virtual") as cluster:
            for _ in range(8):
                cluster.advance(1)
                if reads:
                    director(cluster).tables(NODE)
            return cluster.trace.digest(), list(director(cluster).outcomes)

    assert digest(1, reads=False) == digest(1, reads=True) != digest(2, reads=False)


def test_the_latency_of_a_scene_is_not_shown_as_a_fault():
    def faults():
        with cluster.frames() as feed:
            return [note.text for frame in feed.take(0) for note in frame.notes]

    with start_scene("chord", 4, carrier="virtual") as cluster:
        assert faults() == []
        cluster.advance(1)
        cluster.rewind(cluster.now() - 0.5)
        assert faults() == []
        cluster.link(cluster.run.link, loss=0.1)
        assert faults() == ["link: loss 0.1"]
        cluster.link(cluster.run.link, loss=0.0)
        assert faults() == []


def test_identical_chord_fingers_share_one_table_row():
    with start_scene("chord", 8, carrier="virtual") as cluster:
        _, fingers, _ = director(cluster).tables(NODE)

    nodes = [row["nodes"] for row in fingers["rows"]]
    assert fingers["rows"][0]["cells"][0].startswith("0 to ")
    assert len(nodes) == len({name for (name,) in nodes})


def test_a_node_behind_a_nat_shows_the_nat_table_and_a_public_one_does_not():
    with start_scene("turn") as cluster:
        cluster.advance(5)
        public, hidden = (director(cluster).tables(one) for one in (0, -1))

    assert hidden[-1]["title"].startswith("NAT table")
    assert ["n11", "n00"] in [row["nodes"] for row in hidden[-1]["rows"]]
    assert not any(one["title"].startswith("NAT") for one in public)


def test_a_partition_overrides_the_distances_of_the_vivaldi_scene():
    with start_scene("vivaldi", 8, carrier="virtual") as cluster:
        directed = director(cluster)
        with cluster.partition([[0], range(1, 8)]):
            cut = directed.begin("measure", 0, {"peer": "n03"})
            cluster.advance(15)

        assert not cut.result(0).ok
        assert "60 ms measured" in directed.act("measure", 0, peer="n03")
