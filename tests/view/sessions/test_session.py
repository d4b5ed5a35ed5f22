"""A session sends all clients the same updates, and late ones the full state."""

import asyncio
import json
import threading

import networkx as nx
import pytest

from p2pkit import Cluster
from p2pkit.core import Finished
from p2pkit.protocols import Kademlia, Plumtree
from p2pkit.view import still
from p2pkit.view.model.picture import KEY_MARKER
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import ENDED_TEXT, Session


class FakeClient:
    """A fake client that records the messages it receives."""

    def __init__(self):
        self.received, self._arrived = [], threading.Condition()

    def send(self, text):
        with self._arrived:
            self.received.append(json.loads(text))
            self._arrived.notify_all()

    def wait_for(self, claim):
        with self._arrived:
            assert self._arrived.wait_for(lambda: any(map(claim, self.received)), 10)

    def of(self, kind):
        return [one for one in self.received if one["type"] == kind]


@pytest.fixture
def cluster():
    with Cluster(Kademlia, nodes=6, carrier="virtual", seed=7) as cluster:
        yield cluster.wait_ready()


@pytest.fixture
def session(cluster):
    session = Session(cluster, "circle", Settings())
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


def test_early_and_late_clients_both_reach_the_clusters_state(session, cluster):
    early, late = FakeClient(), FakeClient()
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
    assert fold(early.received) == fold(late.received) == (states, edges)


def test_frames_follow_each_other_without_a_gap(session, cluster):
    client = FakeClient()
    session.join(client)
    for _ in range(5):
        cluster[1].lookup(cluster[4].id)
    session.catch_up()

    number = client.of("hello")[0]["film"][-1]["number"]
    for message in client.of("frames"):
        assert message["after"] == number
        number = message["frames"][-1]["number"]


def test_every_node_gets_a_stable_position(session, cluster):
    client = FakeClient()
    session.join(client)
    before = dict(client.of("hello")[0]["places"])

    cluster.add(3)
    session.catch_up()

    after = before | {
        name: place
        for message in client.of("frames")
        for name, place in message["places"].items()
    }
    assert len(after) == 9
    assert {name: after[name] for name in before} == before


def test_new_layout_reaches_every_client(session, cluster):
    clients = FakeClient(), FakeClient()
    for client in clients:
        session.join(client)

    session.relayout("force")

    positions = [client.of("places")[0]["places"] for client in clients]
    assert positions[0] == positions[1]
    assert sorted(positions[0]) == [node.name for node in cluster]
    later = FakeClient()
    session.join(later)
    assert later.of("hello")[0]["places"] == positions[0]


def test_only_valid_settings_are_sent_to_clients(session):
    client = FakeClient()
    session.join(client)

    session.handle_message(
        {"type": "set", "from": "me", "changes": {"color_by": "load"}}, print
    )
    session.handle_message({"type": "set", "changes": {"color_by": "mood"}}, print)
    session.handle_message({"type": "set", "changes": 7}, print)

    assert session.settings["color_by"] == "load"
    assert client.of("set") == [
        {"type": "set", "from": "me", "changes": {"color_by": "load"}}
    ]


def test_late_client_receives_the_current_path(session, cluster):
    cluster[1].lookup(cluster[4].id)

    count = session.play(cluster.trace.of(Finished)[-1], 0.5)

    client = FakeClient()
    session.join(client)
    played = client.of("hello")[0]["play"]
    assert len(played["hops"]) == count > 0
    assert played["speed"] == 0.5


def test_key_marker_matches_static_picture_until_cleared(session, cluster):
    cluster[1].lookup(cluster[4].id + 1)
    client, lookup = FakeClient(), cluster.trace.of(Finished)[-1]
    session.join(client)
    session.catch_up()
    session.play(lookup, None)

    place = session.hello()["places"][KEY_MARKER]
    assert place == pytest.approx(still(cluster, lookup, "circle").picture.target)

    session.handle_message({"type": "clear"}, print)
    assert client.of("play")[-1]["hops"] == []
    assert KEY_MARKER not in session.hello()["places"]


def test_a_view_that_has_failed_does_not_say_that_its_cluster_is_closed(
    session, monkeypatch, caplog
):
    def fail():
        raise KeyError("ada")

    client, late = FakeClient(), FakeClient()
    session.join(client)

    monkeypatch.setattr(session, "refresh", fail)

    client.wait_for(lambda one: one["type"] == "ended")
    session.join(late)
    for one in client, late:
        assert "stopped after an error (KeyError)" in one.of("ended")[0]["text"]
    assert "the live view has stopped" in caplog.text


def test_closing_the_cluster_ends_the_view_with_a_message(session, cluster):
    client, late = FakeClient(), FakeClient()
    session.join(client)

    cluster.close()

    client.wait_for(lambda one: one["type"] == "ended")
    assert client.received[-1]["text"] == ENDED_TEXT
    session.join(late)
    assert late.of("hello")[0]["about"]["can"] == []


def test_model_has_the_overlays_nodes_and_edges(session, cluster):
    model = session.hello()["model"]

    pairs = nx.Graph(cluster.graph()).number_of_edges()
    assert len(model["nodes"]) == 6
    assert len({edge["id"] for edge in model["edges"]}) == len(model["edges"]) == pairs
    assert model["options"]["physics"]["enabled"] is False


@pytest.mark.slow
def test_rewind_from_python_truncates_the_views_recording(session, cluster):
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

    client = FakeClient()
    session.join(client)
    states, edges = fold(client.received)
    assert states == {node.name: node.state for node in cluster}
    assert {edge[:2] for edge in edges} == set(cluster.graph().edges)
    notes = session.frame_store.film.scene().notes.values()
    assert [one.text for one in notes] == ["n02 killed", "n05 killed"]
    assert session.frame_store.film.scene(at_s - 1.5).nodes["n02"].state == "alive"


@pytest.mark.slow
def test_a_broadcast_tree_decides_the_layout_once_it_has_formed():
    def layers():
        session.catch_up()
        return len({y for _, y in session.frame_store.places.values()})

    with Cluster(Plumtree, nodes=24, carrier="virtual", seed=7) as cluster:
        cluster.wait_ready()[0].broadcast(b"first")
        session = Session(cluster, None, Settings())
        session.start()
        assert layers() == 24

        cluster.advance(2)
        assert 2 < layers() < 9


def test_closing_the_cluster_stops_the_view_threads(cluster):
    before = set(threading.enumerate())
    Session(cluster, None, Settings()).start()
    threads = set(threading.enumerate()) - before

    cluster.close()

    for one in threads:
        one.join(30)
    assert threads
    assert not any(one.is_alive() for one in threads)


@pytest.mark.slow
@pytest.mark.parametrize("error", [ValueError, asyncio.CancelledError])
def test_play_works_again_after_an_error_stopped_the_clock(session, cluster, error):
    def fail():
        raise error

    def wait_until(claim):
        client.wait_for(lambda one: one["type"] == "about" and claim(one["changes"]))

    client = FakeClient()
    session.join(client)
    cluster.run.carrier.call_at(cluster.now() + 0.01, fail)
    session.run_command("run", {"on": True})
    wait_until(lambda changes: error.__name__ in changes.get("error", ""))
    assert not session.is_clock_running
    stopped_s = cluster.now()

    session.run_command("run", {"on": True})

    wait_until(lambda changes: changes.get("now_s", 0) > stopped_s)


def test_a_session_without_threads_ends_with_its_cluster(cluster):
    session = Session(cluster, None, Settings())
    cluster.kill(2)
    session.catch_up()
    assert session.frame_store.film.scene().nodes["n02"].state == "dead"

    cluster.close()
    session.pump()

    assert session.has_ended


@pytest.mark.parametrize("closed", ["cluster", "session"])
def test_a_recording_has_what_happened_during_its_last_pump(cluster, closed):
    session = Session(cluster, None, Settings())
    ended_s = cluster.now() + 50

    class Closing:
        """Does what a cell may do while the view's thread sends a frame."""

        def send(self, text):
            session.unsubscribe(self)
            cluster.advance(30)
            cluster.kill(3)
            cluster.advance(20)
            {"cluster": cluster, "session": session}[closed].close()

    cluster.kill(2)
    session.subscribe(Closing())
    while not session.has_ended:
        session.pump()

    assert session.frame_store.film.scene().nodes["n03"].state == "dead"
    assert session.hello()["about"]["now_s"] == pytest.approx(ended_s)
