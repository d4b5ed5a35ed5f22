"""A capture is replayed like a live cluster, and each edge lists its packets."""

from pathlib import Path

import pytest

from p2pkit.core import ClusterError, Tally
from p2pkit.observe.capture import Packets
from p2pkit.observe.frames import Scene
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia import messages as krpc
from p2pkit.view import space_time, still
from p2pkit.view.player import Replay, replay
from p2pkit.view.sessions import commands
from p2pkit.view.sessions.messages import Settings
from p2pkit.view.sessions.session import Session
from tests.support import capture_files as files

A, B, C = (("127.1.0.1", 1), ("127.1.0.2", 1), ("127.1.0.3", 1))
PING = Kademlia.codec.encode(krpc.Ping(b"aa", 1, False))
REPLY = Kademlia.codec.encode(krpc.Reply(b"aa", 2))
ONE, TWO, THREE = (f"127.1.0.{i}:1" for i in (1, 2, 3))


@pytest.fixture
def packets(tmp_path: Path) -> Packets:
    """A query, its reply and another query, one per second."""
    file = tmp_path / "some.pcap"
    sent = [files.udp(PING, A, B), files.udp(REPLY, B, A), files.udp(PING, A, C)]
    file.write_bytes(files.pcap(sent, link=101))
    found = Packets(file)
    found.protocol = Kademlia
    return found


def test_capture_replay_shows_the_links_used_up_to_each_time(packets):
    film = packets.film()

    assert film.span() == pytest.approx((0, 2), abs=1e-4)
    assert list(film.scene(0.5).edges) == [(ONE, TWO, "talked")]
    assert len(film.scene().edges) == 3
    assert film.scene().nodes[ONE].quantities == {
        "sent": 2, "received": 1, "sent_bytes": 2 * len(PING),
        "received_bytes": len(REPLY),
    }  # fmt: skip
    assert set(film.scene().nodes) == {ONE, TWO, THREE}
    assert "circle" in still(film.scene()).svg()


def test_a_space_time_diagram_draws_every_message_of_a_capture(packets):
    diagram = space_time(packets)

    assert [arrow.kind for arrow in diagram.diagram.arrows] == ["Ping", "Reply", "Ping"]
    assert "sender_id = 1" in diagram.text(1)
    assert diagram.diagram.lanes == [ONE, TWO, THREE]


def test_replay_yields_frames_in_order_and_then_idles(packets):
    played = Replay(packets, speed=20)
    scene, marks = Scene(), []

    with played.frames() as feed:
        for _ in range(4):
            for frame in feed.take():
                scene.apply(frame)
                marks += frame.marks
        assert feed.take(0.001) == []

    assert [mark.label for mark in marks] == ["Ping", "Reply", "Ping"]
    assert played.now() == pytest.approx(2, abs=1e-4)
    assert len(scene.edges) == 3
    with pytest.raises(ClusterError, match="played no more"):
        feed.take()


def test_replay_edge_lists_its_messages_and_packets(packets):
    session = Session(Replay(packets), None, Settings())

    traffic, packet_panel = session.run_command("traffic", {"a": ONE, "b": TWO})[
        "value"
    ]

    assert [row["cells"] for row in traffic["rows"]] == [
        ["Ping", "1", f"{len(PING)}"], ["Reply", "1", f"{len(REPLY)}"],
    ]  # fmt: skip
    text = packet_panel["text"]
    assert text.index("Reply") < text.index("Ping")
    assert "sender_id = 1" in text
    assert Replay(packets).traffic(0, 2) == {"Ping": Tally(1, len(PING))}


def test_replay_offers_no_commands_that_change_nodes(packets):
    session = Session(Replay(packets), None, Settings())

    read_only = {"message", "traffic", "tidy", "recording"}
    assert set(commands.supported_commands(session)) == read_only
    assert "<html" in commands.Recording().execute(session)["value"]


def test_a_capture_is_watched_like_a_cluster(packets):
    view = replay(packets, where="browser", show=False)

    try:
        assert "3 overlay nodes" in repr(view)
    finally:
        view.close()


def test_a_still_of_a_replay_shows_and_saves_the_whole_capture(packets, tmp_path):
    with replay(packets, where="still", show=False) as view:
        edges = view.to_pyvis().edges
        page = view.save(tmp_path / "run.html").read_text("utf-8")

    links = {(edge["from"], edge["to"]) for edge in edges}
    assert links == {(ONE, TWO), (TWO, ONE), (ONE, THREE)}
    assert f'["{ONE}","{THREE}","talked"]' in page
