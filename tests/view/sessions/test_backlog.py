"""A suspended session catches up to what a session that never stopped has recorded."""

import random
import threading

import pytest

from p2pkit import Cluster
from p2pkit.protocols import Chord
from p2pkit.view.sessions import history
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session
from tests.support.sizes import large, slow


@pytest.fixture
def cluster():
    with Cluster(Chord, 8, carrier="virtual", seed=7) as cluster:
        yield cluster.wait_ready()


@pytest.fixture
def open_session(cluster):
    sessions = []

    def open_session(*, is_suspended):
        sessions.append(session := Session(cluster, None, Settings()))
        if is_suspended:
            session.suspend()
        return session

    yield open_session
    for session in sessions:
        session.close()


def overlay(session, at_s=None):
    scene = session.frame_store.film.scene(at_s)
    states = {name: node.state for name, node in scene.nodes.items()}
    faults = {note.text for note in scene.notes.values() if note.until_s is None}
    return states, set(scene.edges), faults


def change(cluster, rng, moments):
    alive = [index for index, node in enumerate(cluster) if node.state == "alive"]
    match rng.choice(["add", "kill", "cut", "heal", "rewind"]):
        case "add":
            cluster.add(1)
        case "kill" if len(alive) > 4:
            cluster.kill(rng.choice(alive[1:]))
        case "cut":
            cluster.cut_link(*rng.sample(alive[1:], 2))
        case "heal":
            cluster.heal()
        case "rewind":
            del moments[rng.randrange(len(moments)) + 1 :]
            cluster.rewind(moments[-1])
    cluster.advance(2)
    moments.append(cluster.now())
    cluster.advance(1)


@pytest.mark.parametrize("seed", [slow(0), slow(1), *map(large, range(2, 30))])
def test_suspended_sessions_agree_with_a_live_one(cluster, open_session, seed):
    rng = random.Random(seed)
    live = open_session(is_suspended=False)
    others = [open_session(is_suspended=True) for _ in range(3)]
    cluster.advance(1)
    moments = [cluster.now()]
    cluster.advance(1)

    for _ in range(8):
        change(cluster, rng, moments)
        live.catch_up()
        live.catch_up()  # after a rewind, the first call only finds the new run
        session = rng.choice(others[1:])
        if session.is_suspended:
            session.resume()
        else:
            session.suspend()
        session.catch_up()
        assert overlay(session) == overlay(live)

    others[0].catch_up()
    assert overlay(others[0]) == overlay(live)
    times = [frame.at_s for frame in others[0].frame_store.last_frames()]
    assert times == sorted(times)


def test_a_suspended_session_has_the_moments_that_it_missed(cluster, open_session):
    session = open_session(is_suspended=True)
    cluster.advance(1)
    cluster.kill(2)
    killed_s = cluster.now()
    cluster.advance(1)
    cluster.restart(2)
    cluster.advance(1)
    cluster.close()

    session.catch_up()

    moments = killed_s - 0.5, killed_s + 0.5, None
    states = [overlay(session, at_s)[0]["n02"] for at_s in moments]
    assert states == ["alive", "dead", "alive"]
    assert session.has_ended


def test_a_session_catches_up_after_the_backlog_has_overflowed(
    cluster, open_session, monkeypatch
):
    monkeypatch.setattr(history, "MAX_HISTORY_ITEMS", 50)
    session = open_session(is_suspended=True)
    cluster.add(3)
    cluster.kill(2)
    cluster.advance(30)

    session.catch_up()

    assert overlay(session) == overlay(open_session(is_suspended=False))


def test_suspended_sessions_share_a_feed_until_the_last_closes(cluster, open_session):
    before = set(threading.enumerate())
    *others, last = [open_session(is_suspended=True) for _ in range(10)]
    assert len(set(threading.enumerate()) - before) == 1

    for session in others:
        assert len(cluster.run.frame_builder.feeds) == 1
        session.close()
    assert cluster.run.watching.is_active

    last.close()
    assert not cluster.run.watching.is_active
