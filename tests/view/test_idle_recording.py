"""A still view records an idle loop of `advance` with few frames, and covers it."""

from itertools import count, pairwise
from types import SimpleNamespace

import pytest

from p2pkit import Cluster, watch
from p2pkit.cluster.backends import virtual
from p2pkit.protocols import Chord


@pytest.fixture
def cluster(monkeypatch):
    """A ring on a computer where each reading of the wall clock takes a millisecond."""
    readings = count()
    clock = SimpleNamespace(monotonic=lambda: next(readings) / 1000)
    monkeypatch.setattr(virtual, "time", clock)
    with Cluster(Chord, 8, carrier="virtual", seed=1).wait_ready() as cluster:
        yield cluster


def idle(cluster, seconds):
    for _ in range(seconds):
        cluster.advance(1)


def film_of(view):
    view._recorded.catch_up()
    return view._recorded.frame_store.film


def times_s(film, began_s, ended_s):
    return [frame.at_s for frame in film.between(began_s, ended_s)]


def test_an_idle_loop_is_covered_by_few_frames(cluster):
    with watch(cluster, where="still", show=False) as view:
        began_s = cluster.now()
        idle(cluster, 100)
        moments_s = [began_s, *times_s(film_of(view), began_s, cluster.now())]

    assert len(moments_s) < 200  # 20 a second are 2,000
    assert max(b - a for a, b in pairwise([*moments_s, cluster.now()])) < 12


def test_a_loop_in_which_no_frame_is_due_is_covered(cluster, monkeypatch):
    with watch(cluster, where="still", show=False) as view:
        monkeypatch.setattr(virtual.VirtualCarrier, "_publish_if_due", lambda _: None)
        began_s = cluster.now()
        idle(cluster, 100)
        moments_s = [began_s, *times_s(film_of(view), began_s, cluster.now())]

    assert max(b - a for a, b in pairwise([*moments_s, cluster.now()])) < 12


def test_the_recording_ends_with_the_state_of_the_closed_cluster(cluster):
    view = watch(cluster, where="still", show=False)
    cluster[3].kill()
    idle(cluster, 30)
    with cluster.frames() as feed:
        edges = set(feed.take()[0].linked)
    idle(cluster, 30)
    ended_s = cluster.now()
    cluster.close()

    scene = film_of(view).scene()
    view.close()

    assert set(scene.edges) == edges
    assert scene.at_s == pytest.approx(ended_s, abs=1)


def test_a_call_after_an_idle_loop_has_its_messages(cluster):
    with watch(cluster, where="still", show=False) as view:
        idle(cluster, 50)
        began_s = cluster.now()
        with cluster.messages() as window:
            cluster[1].put(b"value")
        frames = film_of(view).between(began_s - 1, cluster.now() + 1)

    marked_s = {mark.at_s for frame in frames for mark in frame.marks}
    arrived = [x for x in window.flights if x.sent_s and x.heard_s]
    assert arrived
    assert {flight.sent_s for flight in arrived} <= marked_s


def test_another_watcher_keeps_its_frame_rate(cluster):
    def frames_after_a_loop():
        idle(cluster, 20)
        feed.take(0.0)
        idle(cluster, 5)
        return len(feed.take(0.0))

    with watch(cluster, where="still", show=False), cluster.frames() as feed:
        assert frames_after_a_loop() > 15
