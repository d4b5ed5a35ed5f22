"""A cluster's feed reproduces its state and accounts for every message."""

import random
import threading
from collections.abc import Iterator

import pytest

from p2pkit import Cluster
from p2pkit.core import ClusterError, RequestTimeout, short
from p2pkit.faults import Constant, Link, Loss
from p2pkit.protocols import Kademlia
from tests.cluster.viewer import Viewer
from tests.support.pinger import Pinger
from tests.support.sizes import large, slow

pytestmark = pytest.mark.sockets


SHORT_TIMEOUT = Kademlia.Config(timeout_s=1.5)


@pytest.fixture(params=["virtual", slow("real")])
def carrier(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def cluster(carrier: str) -> Iterator[Cluster]:
    with Cluster(Pinger, nodes=6, processes=2, seed=7, carrier=carrier) as cluster:
        yield cluster


@pytest.mark.slow
def test_first_frame_holds_the_full_cluster_state(cluster: Cluster) -> None:
    viewer = Viewer(cluster)

    assert viewer.agrees(), viewer.difference()
    node = viewer.scene.nodes["n03"]
    assert (short(node.id), node.address) == (
        short(cluster[3].id), cluster[3].address,
    )  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, large(1), large(2)])
def test_feed_matches_the_cluster_after_random_operations(
    carrier: str, seed: int
) -> None:
    rng = random.Random(seed)
    with Cluster(
        Kademlia, 24, 4, seed=seed, carrier=carrier, config=SHORT_TIMEOUT, k=4
    ) as cluster:
        viewer = Viewer(cluster)
        for _ in range(6):
            index = rng.randrange(len(cluster))
            state = cluster[index].state
            do = {"alive": ["kill", "stop", "pause", "call"], "dead": ["restart"]}
            what = rng.choice(do.get(state, ["resume"]))
            if what == "call":
                cluster[index].lookup(rng.getrandbits(160))
            else:
                getattr(cluster, what)(index)
            viewer.update()
        cluster.add(1)

        cluster.wait_until(lambda _: viewer.agrees(), timeout_s=20)
        for name, node in viewer.scene.nodes.items():
            known = {b for a, b, _ in viewer.scene.edges if a == name}
            assert node.quantities["degree"] == len(known), (seed, name)


@pytest.mark.slow
def test_feed_tracks_pause_kill_and_restart_of_processes() -> None:
    with Cluster(Pinger, nodes=4, processes=4, seed=7) as cluster:
        viewer = Viewer(cluster)
        cluster.pause(1)
        late = Viewer(cluster)
        assert late.agrees(), late.difference()
        cluster.resume(1)
        cluster.kill(2)
        assert viewer.update().nodes["n02"].state == "dead"

        cluster.restart(2)

        cluster.wait_until(lambda _: viewer.agrees() and late.agrees())
        texts = [note.text for note in viewer.scene.notes.values()]
        assert texts == ["n01 paused", "n02 killed"]


def test_a_killed_node_is_dead_in_the_next_frame(cluster: Cluster) -> None:
    viewer = Viewer(cluster)
    viewer.update()

    cluster.kill(4)

    assert viewer.update().nodes["n04"].state == "dead"
    assert not [edge for edge in viewer.scene.edges if edge[0] == "n04"]


@pytest.mark.slow
@pytest.mark.parametrize("marks_hz", [0.0, 40.0, 1e6])
def test_shown_plus_dropped_message_markers_equal_the_message_count(
    cluster: Cluster, marks_hz: float
) -> None:
    viewer = Viewer(cluster, marks_hz=marks_hz)
    calls = [(i % 6, "ping", (cluster[(i + 1) % 6].address,)) for i in range(300)]

    cluster.call_many(calls)
    cluster.restart(2)  # its counters restart at zero, and it pings one node

    cluster.wait_until(lambda _: viewer.message_count() >= 602, timeout_s=10)
    cluster.advance(0.2)
    assert viewer.message_count() == 602


def test_two_feeds_agree_and_closing_the_last_stops_tracking(
    cluster: Cluster,
) -> None:
    one = Viewer(cluster)
    cluster[1].ping(cluster[5].address)
    two = Viewer(cluster)
    cluster[2].ping(cluster[4].address)
    cluster.wait_until(lambda _: one.agrees() and two.agrees())
    assert one.scene == two.scene

    one.feed.close()
    cluster[3].ping(cluster[1].address)
    cluster.wait_until(lambda _: two.agrees())
    assert cluster.traffic(3, 1)["Ping"].messages >= 1
    two.feed.close()

    with pytest.raises(ClusterError, match="open a feed with"):
        cluster.traffic(3, 1)


@pytest.mark.slow
def test_unread_feed_stays_bounded_during_a_flood(cluster: Cluster) -> None:
    feed = cluster.frames()
    calls = [(i % 6, "ping", (cluster[(i + 1) % 6].address,)) for i in range(3000)]

    cluster.call_many(calls, in_flight=64)

    frames = feed.take(0)
    assert sum(frame.items for frame in frames) < 10_000


@pytest.mark.slow
def test_live_feed_markers_show_delivered_and_lost_messages(carrier: str) -> None:
    link = Link(latency=Constant(0.02))
    with Cluster(Pinger, 3, 1, seed=7, carrier=carrier, link=link) as cluster:
        viewer = Viewer(cluster)
        cluster[0].ping(cluster[1].address)
        with cluster.faults(Loss(1.0)), pytest.raises(Exception, match="answer"):
            cluster[0].ping(cluster[2].address, wait_s=0.3)
        cluster.wait_until(lambda _: viewer.message_count() >= 3)

    marks = [m for f in viewer.frames for m in f.marks if m.kind == "message"]
    found = [(m.source, m.target, m.label, m.ok) for m in marks]
    assert found == [
        ("n00", "n01", "Ping", True),
        ("n01", "n00", "Pong", True),
        ("n00", "n02", "Ping", False),
    ]
    if carrier == "virtual":
        assert [round(m.took_s, 6) for m in marks] == [0.02, 0.02, 0.0]


def test_a_lookup_has_a_mark_for_each_of_its_requests(carrier: str) -> None:
    with Cluster(Kademlia, 8, 1, seed=7, carrier=carrier) as cluster:
        cluster.wait_ready()
        with cluster.frames(marks_hz=1e6) as feed:
            cluster[0].put(b"hello")
            cluster.run.frame_builder.flush()
            marks = [mark for frame in feed.take() for mark in frame.marks]
        names = {node.id: node.name for node in cluster}

    events = (record.event for record in cluster.trace)
    (put,) = (event for event in events if getattr(event, "verb", "") == "put")
    asked = [names[step.peer] for step in put.steps if step.outcome != "unanswered"]
    steps = [mark for mark in marks if (mark.kind, mark.label) == ("step", "put")]
    assert asked
    assert [(mark.source, mark.target) for mark in steps] == [("n00", x) for x in asked]


def test_active_faults_appear_as_notes_until_they_end(cluster: Cluster) -> None:
    viewer = Viewer(cluster)
    with cluster.faults(Loss(0.1)):
        late = Viewer(cluster)
        assert [n.text for n in late.update().notes.values()] == ["Loss"]
    cluster.partition([[0, 1], [2, 3]])
    cluster.heal()
    cluster.link(loss=0.25)

    notes = viewer.update().notes.values()

    assert [(n.text, n.until_s is None) for n in notes] == [
        ("Loss", False),
        ("Partition", False),
        ("link: loss 0.25", True),
    ]


def test_feed_raises_after_the_cluster_is_closed(cluster: Cluster) -> None:
    feed = cluster.frames()
    feed.take(0)

    cluster.close()

    while not feed.is_closed or feed._frames:
        feed.take(0)
    with pytest.raises(ClusterError, match="this cluster is closed: make a new one"):
        feed.take(1)
    with pytest.raises(ClusterError, match="this cluster is closed"):
        cluster.frames()


@pytest.mark.slow
def test_commands_from_another_thread_work_during_advance(carrier: str) -> None:
    with Cluster(Kademlia, 32, 2, seed=7, carrier=carrier) as cluster:
        done = threading.Event()

        def press() -> None:
            cluster.kill(5)
            cluster[7].lookup(1)
            cluster.restart(5)
            done.set()

        thread = threading.Thread(target=press)
        thread.start()
        while not done.is_set():
            cluster.advance(0.5)
        thread.join()

        assert cluster[5].state == "alive"


def test_step_delivers_one_message_in_virtual_time() -> None:
    with Cluster(Pinger, nodes=3, seed=7, carrier="virtual") as cluster:
        waiting = cluster.run.carrier.begin(
            0, "call", "n00", "ping", (cluster[1].address,), {}
        )
        received = sum(x.messages for x in cluster.counters.received.values())

        cluster.step()
        assert not waiting.done()
        cluster.step()

        after = sum(x.messages for x in cluster.counters.received.values())
        assert waiting.done()
        assert after - received == 2
        with pytest.raises(RequestTimeout, match="0 of 1 messages arrived within"):
            cluster.step()


def test_single_stepping_messages_is_rejected_on_real_sockets() -> None:
    with (
        Cluster(Pinger, nodes=2, seed=7) as cluster,
        pytest.raises(ClusterError, match="only virtual time goes message by message"),
    ):
        cluster.step()
