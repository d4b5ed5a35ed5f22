"""In virtual time a long loop of calls gets few frames, and readers miss no change."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from p2pkit import Cluster
from p2pkit.cluster.backends import virtual
from p2pkit.cluster.telemetry.frames import Feed
from p2pkit.observe.frames import Scene
from p2pkit.protocols import Kademlia
from tests.cluster.viewer import sent
from tests.support.pinger import Pinger

CALLS = 60


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    """A cluster whose loops never pause, and in which no frame falls due."""
    monkeypatch.setattr("p2pkit.cluster.control.operations.PAUSE_S", 3600)
    monkeypatch.setattr(virtual, "MAX_DELAY_S", 3600)
    monkeypatch.setattr(virtual, "_LOOP_SHARE", 1e-12)
    with Cluster(Pinger, 4, seed=7, carrier="virtual") as started:
        yield started


def ping(cluster: Cluster, calls: int) -> None:
    for _ in range(calls):
        cluster[0].ping(cluster[1].address)


def shown_as_sent(feed: Feed) -> float:
    scene = Scene()
    for frame in feed.take(0):
        scene.apply(frame)
    return sum(node.quantities["sent"] for node in scene.nodes.values())


def test_a_short_loop_has_a_mark_for_every_message(cluster: Cluster) -> None:
    with cluster.frames() as feed:
        ping(cluster, 12)

        assert sum(len(frame.marks) for frame in feed.take(0)) == 24


def test_a_long_loop_gets_few_frames_that_count_every_message(cluster: Cluster) -> None:
    with cluster.frames() as feed:
        ping(cluster, CALLS)
        frames = feed.take(0)

    assert frames[-1].number < CALLS / 2
    assert sum(len(frame.marks) + frame.let_go for frame in frames) == 2 * CALLS


def test_every_reader_sees_the_end_of_a_long_loop(cluster: Cluster) -> None:
    with cluster.frames() as open_feed:
        with cluster.frames() as closed_feed:
            ping(cluster, CALLS)
        assert shown_as_sent(closed_feed) == sent(cluster)
        ping(cluster, CALLS)
        with cluster.frames() as new_feed:
            assert shown_as_sent(new_feed) == sent(cluster)
        ping(cluster, CALLS)
        assert shown_as_sent(open_feed) == sent(cluster)


def test_a_window_has_the_messages_of_a_long_loop_so_far(cluster: Cluster) -> None:
    with cluster.messages() as window:
        ping(cluster, CALLS)

        assert len(window.flights) == 2 * CALLS


def test_a_window_inside_another_has_only_its_own_messages(cluster: Cluster) -> None:
    with cluster.messages():
        ping(cluster, CALLS)
        with cluster.messages() as inner:
            ping(cluster, 1)

    assert len(inner.flights) == 2


def test_work_after_a_long_loop_is_drawn_at_once(cluster: Cluster) -> None:
    with cluster.frames():
        ping(cluster, CALLS)
        cluster.pause(3)
        ping(cluster, 1)

        assert cluster.run.frame_builder.scene.at_s == cluster.now()


def test_another_thread_gets_the_last_frame_once_it_is_due(cluster: Cluster) -> None:
    with cluster.frames() as feed, ThreadPoolExecutor(1) as pool:
        ping(cluster, CALLS)
        assert pool.submit(feed.take, 0).result()[-1].at_s < cluster.now()

        cluster.run.carrier._frame_due_s = 0.0

        assert pool.submit(feed.take, 0).result()[-1].at_s == cluster.now()


def test_a_followed_call_after_a_long_loop_is_drawn_at_once(cluster: Cluster) -> None:
    with cluster.frames():
        ping(cluster, CALLS)
        cluster.run.watching.operations.loops.reset()  # as a pause does
        ping(cluster, 1)

        assert cluster.run.frame_builder.scene.at_s == cluster.now()


def test_a_long_loop_has_the_same_digest_when_it_is_watched() -> None:
    def digests(is_watched: bool) -> tuple[str, tuple[float, int]]:
        with Cluster(Kademlia, 20, seed=5, carrier="virtual") as cluster:
            feed = cluster.frames() if is_watched else None
            key = cluster[3].put(b"hello")
            for number in range(CALLS):
                cluster[number % 20].get(key)
                if feed is not None and number % 7 == 0:
                    feed.take(0)
            return cluster.trace.digest(), cluster.run.carrier.state()

    assert digests(is_watched=True) == digests(is_watched=False)
