"""A session sends all clients the same updates, and late ones the full state."""

import json
import threading

import networkx as nx
import pytest

from p2pkit import Cluster
from p2pkit.core import Finished
from p2pkit.protocols import Kademlia, Plumtree
from p2pkit.view import still
from p2pkit.view.messages import Settings
from p2pkit.view.picture import THE_KEY
from p2pkit.view.session import ENDED, Session


class Ear:
    """A fake client that records the messages it receives."""

    def __init__(self):
        self.heard, self._news = [], threading.Condition()

    def send(self, text):
        with self._news:
            self.heard.append(json.loads(text))
            self._news.notify_all()

    def wait_for(self, claim):
        with self._news:
            assert self._news.wait_for(lambda: any(map(claim, self.heard)), 10)

    def of(self, kind):
        return [one for one in self.heard if one["type"] == kind]


@pytest.fixture
def cluster():
    with Cluster(Kademlia, nodes=6, carrier="virtual", seed=7) as cluster:
        yield cluster.wait_ready()


@pytest.fixture
def session(cluster):
    session = Session(cluster, None, Settings())
    session.start()
    yield session
    session.close()


def fold(messages):
    """Return states and edges after a hello and the frames that follow."""
    states, edges = {}, set()
    hello = next(one for one in messages if one["type"] == "hello")
    frames = hello["film"] + [
        frame for one in messages if one["type"] == "frames" for frame in one["frames"]
    ]
    number = 0
    for frame in frames:
        if frame["number"] <= number:
            continue
        number = frame["number"]
        states |= {node["name"]: node["state"] for node in frame["nodes"]}
        edges -= {tuple(edge) for edge in frame["unlinked"]}
        edges |= {tuple(edge) for edge in frame["linked"]}
    return states, edges


def test_early_and_late_ports_fold_to_what_the_cluster_is(session, cluster):
    early, late = Ear(), Ear()
    session.join(early)
    cluster.kill(2)
    cluster.advance(30)
    cluster.add(2)
    session.catch_up()
    session.join(late)
    cluster.kill(4)
    session.catch_up()

    snapshot = cluster.snapshot()
    states = {node.name: node.state for node in snapshot.nodes}
    edges = {
        (a, b, kind)
        for a, b, kinds in cluster.graph().edges.data("kinds")
        for kind in kinds
    }
    assert fold(early.heard) == fold(late.heard) == (states, edges)


def test_frames_follow_each_other_without_a_gap(session, cluster):
    ear = Ear()
    session.join(ear)
    for _ in range(5):
        cluster[1].lookup(cluster[4].id)
    session.catch_up()

    number = ear.of("hello")[0]["film"][-1]["number"]
    for message in ear.of("frames"):
        assert message["after"] == number
        number = message["frames"][-1]["number"]


def test_every_node_has_a_place_and_keeps_it(session, cluster):
    ear = Ear()
    session.join(ear)
    before = dict(ear.of("hello")[0]["places"])

    cluster.add(3)
    session.catch_up()

    after = before | {
        name: place
        for message in ear.of("frames")
        for name, place in message["places"].items()
    }
    assert len(after) == 9
    assert {name: after[name] for name in before} == before


def test_a_new_layout_reaches_every_port(session, cluster):
    ears = Ear(), Ear()
    for ear in ears:
        session.join(ear)

    session.relayout("force")

    told = [ear.of("places")[0]["places"] for ear in ears]
    assert told[0] == told[1]
    assert sorted(told[0]) == [node.name for node in cluster]
    later = Ear()
    session.join(later)
    assert later.of("hello")[0]["places"] == told[0]


def test_settings_reach_every_port_and_wrong_ones_none(session):
    ear = Ear()
    session.join(ear)

    session.hear({"type": "set", "from": "me", "changes": {"color_by": "load"}}, print)
    session.hear({"type": "set", "changes": {"color_by": "mood"}}, print)
    session.hear({"type": "set", "changes": 7}, print)

    assert session.settings["color_by"] == "load"
    assert ear.of("set") == [
        {"type": "set", "from": "me", "changes": {"color_by": "load"}}
    ]


def test_a_path_is_played_by_those_who_come_later_too(session, cluster):
    cluster[1].lookup(cluster[4].id)

    count = session.play(cluster.trace.of(Finished)[-1], 0.5)

    ear = Ear()
    session.join(ear)
    played = ear.of("hello")[0]["play"]
    assert len(played["hops"]) == count > 0
    assert played["speed"] == 0.5


def test_the_key_of_a_path_stands_where_stills_have_it_until_it_is_cleared(
    session, cluster
):
    cluster[1].lookup(cluster[4].id + 1)
    ear, lookup = Ear(), cluster.trace.of(Finished)[-1]
    session.join(ear)
    session.catch_up()
    session.play(lookup, None)

    place = session.hello()["places"][THE_KEY]
    assert place == pytest.approx(still(cluster, path=lookup).picture.target)

    session.hear({"type": "clear"}, print)
    assert ear.of("play")[-1]["hops"] == []
    assert THE_KEY not in session.hello()["places"]


def test_a_closed_cluster_ends_the_view_with_a_sentence(session, cluster):
    ear, late = Ear(), Ear()
    session.join(ear)

    cluster.close()

    ear.wait_for(lambda one: one["type"] == "ended")
    assert ear.heard[-1]["text"] == ENDED
    session.join(late)
    assert late.of("hello")[0]["about"]["can"] == []


def test_the_model_is_what_pyvis_makes_of_the_overlay(session, cluster):
    model = session.hello()["model"]

    pairs = nx.Graph(cluster.graph()).number_of_edges()
    assert len(model["nodes"]) == 6
    assert len({edge["id"] for edge in model["edges"]}) == len(model["edges"]) == pairs
    assert model["options"]["physics"]["enabled"] is False


def test_a_rewind_in_python_cuts_the_film_of_every_view(session, cluster):
    cluster.advance(1)
    cluster.kill(2)
    cluster.advance(1)
    at_s = cluster.now()
    cluster.kill(4)
    cluster.add(2)
    cluster.partition([[0], [1, 3]])
    cluster.advance(30)
    session.catch_up()

    cluster.rewind(at_s)
    cluster.kill(5)
    session.catch_up()

    ear = Ear()
    session.join(ear)
    states, edges = fold(ear.heard)
    assert states == {node.name: node.state for node in cluster}
    assert {edge[:2] for edge in edges} == set(cluster.graph().edges)
    notes = session.reel.film.scene().notes.values()
    assert [one.text for one in notes] == ["n02 killed", "n05 killed"]
    assert session.reel.film.scene(at_s - 1.5).nodes["n02"].state == "alive"


def test_a_broadcast_tree_decides_the_layout_once_it_has_formed():
    def layers():
        session.catch_up()
        return len({y for _, y in session.reel.places.values()})

    with Cluster(Plumtree, nodes=24, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()[0].broadcast(b"first")
        session = Session(cluster, None, Settings())
        session.start()
        assert layers() == 24

        cluster.advance(2)
        assert 2 < layers() < 9


def test_a_closed_cluster_leaves_no_thread_of_its_view(cluster):
    before = set(threading.enumerate())
    Session(cluster, None, Settings()).start()
    threads = set(threading.enumerate()) - before

    cluster.close()

    for one in threads:
        one.join(30)
    assert threads
    assert not any(one.is_alive() for one in threads)
