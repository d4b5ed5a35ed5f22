"""Live streaming in virtual time: load on the source, and fault tolerance."""

from statistics import mean

import pytest
from msgspec.structs import replace

from p2pkit.classroom.experiments.crowd import UploadNetwork
from p2pkit.core import LabError, LocalProtocolError
from p2pkit.core.libraries import public_key
from p2pkit.faults import Constant, Link, Partition
from p2pkit.harness.zoo import WHOLE, without
from p2pkit.protocols import Stream, StreamConfig
from p2pkit.systems.bittorrent.on_demand import piece_times
from p2pkit.systems.streaming.experiments import near_bound, show
from p2pkit.systems.streaming.protocol import Buffered, ChunkRefused, Skipped
from p2pkit.systems.streaming.protocol.messages import Announce, Chunk, Pull
from tests.support.sizes import large, thorough

both_modes = pytest.mark.parametrize("way", ["mesh", "trees"])


def audience(count=4, **settings):
    """Return a swarm, its source, and the segments that its last viewer plays."""
    crowd = UploadNetwork(
        Stream, [StreamConfig(**settings)] * count, [1e7] * count, seed=7
    )
    played = []
    playback = crowd.nodes[-1].protocol.spreading.playback
    playback.on_segment = lambda one: played.append(b"".join(one.chunks))
    return crowd, crowd.nodes[0].protocol, played


def send(crowd, source, count, text=b"frame"):
    segments = [text * (40 + i) for i in range(count)]
    for one in segments:
        source.publish(one)
        crowd.advance(1)
    crowd.advance(3)
    return segments


def tamper(node, change):
    relay, links = node.protocol.spreading, node.protocol.links
    relay.send = lambda to, message: links.send(to, change(message))


@pytest.mark.slow
@both_modes
@pytest.mark.timeout(120)
@pytest.mark.parametrize(("viewers", "most"), [(8, 1.5), large(100, 3)])
def test_every_viewer_relays_and_the_source_sends_few_copies(way, viewers, most):
    found = show(viewers, seconds=4, way=way)

    assert (found.played, found.leaves) == (1, 0)
    assert 1 <= found.copies <= most


@thorough
@pytest.mark.timeout(120)
@pytest.mark.parametrize(("source", "upload"), [(25e4, 5e5), (8e5, 2e5)])
def test_mesh_streams_just_below_the_capacity_bound_but_not_above(source, upload):
    assert near_bound(0.9, source, [upload] * 8).played == 1
    assert near_bound(1.1, source, [upload] * 8).played < 0.95


@thorough
@pytest.mark.timeout(240)
def test_trees_have_lower_delay_but_more_stalls_than_a_mesh():
    mesh, trees = (
        [show(20, seconds=6, failure="pause", way=way, seed=i) for i in range(10)]
        for way in ("mesh", "trees")
    )

    assert mean(x.delay_s for x in mesh) > 1.1 * mean(x.delay_s for x in trees)
    assert sum(x.stalled for x in trees) > 2 * sum(x.stalled for x in mesh)


@both_modes
@pytest.mark.parametrize(
    "lie",
    [
        lambda x: replace(x, data=b"advert") if isinstance(x, Chunk) else x,
        lambda x: (
            replace(x, header=replace(x.header, number=999))
            if isinstance(x, Announce)
            else x
        ),
    ],
    ids=["chunk", "header"],
)
def test_tampering_peer_is_reported_and_playback_is_intact(way, lie):
    crowd, source, played = audience(way=way)
    tamper(crowd.nodes[1], lie)

    sent = send(crowd, source, 4)

    assert played == sent
    named = {event.sender for *_, event in crowd.events(ChunkRefused)}
    assert named == {crowd.nodes[1].me.address}


@both_modes
@pytest.mark.essential
def test_free_rider_does_not_stall_playback(way):
    crowd, source, played = audience(way=way)
    crowd.nodes[1].protocol.spreading.uplink.send = lambda *_: None

    sent = send(crowd, source, 8)
    crowd.advance(3)

    assert played == sent


@both_modes
def test_clock_skew_does_not_affect_playback(way):
    crowd, source, played = audience(way=way)
    crowd.nodes[0].ahead_s, crowd.nodes[1].ahead_s = 86_400, 3_600
    crowd.nodes[3].set_pace(1.2)
    crowd.advance(2)

    assert send(crowd, source, 4) == played


def test_source_serves_viewers_that_cannot_reach_each_other():
    crowd, source, _ = audience(6)
    crowd.sim.faults.clear()
    crowd.sim.faults.add(Partition([one.me.address] for one in crowd.nodes[1:]))

    source.publish(bytes(200))
    crowd.advance(7)

    assert len(crowd.events(Buffered)) == len(source.views.active) >= 4


@both_modes
def test_a_viewer_far_from_its_only_neighbor_keeps_up(way):
    crowd, source, played = audience(2, way=way)
    crowd.sim.faults.clear()
    crowd.sim.faults.link = Link(latency=Constant(0.15))

    assert send(crowd, source, 10) == played


@pytest.mark.slow
@pytest.mark.parametrize(
    ("trial", "seed"), [large("stream", 149), ("stream-trees", 129)]
)
def test_playback_survives_consecutive_stalls(trial, seed):
    waiting = without("stream-trees", "pulls segments near their deadline").protocol

    whole = WHOLE[trial].of(WHOLE[trial].protocol, port=6881)  # where the seeds stall

    assert whole.play(seed).holds
    assert not whole.of(waiting).play(seed).holds


@both_modes
def test_late_chunk_is_requested_from_any_peer_that_has_it(way):
    crowd, source, played = audience(way=way)
    first = send(crowd, source, 1)
    relay = crowd.nodes[-1].protocol.spreading
    relay.strategy.candidates = lambda _: []  # disable regular requests
    relay.strategy.map_for = lambda _, ours: ours  # and never pick a parent

    second = send(crowd, source, 1, b"late")
    crowd.advance(2)

    assert played == first + second


def test_stalled_neighbor_is_served_on_its_first_message():
    crowd, source, _ = audience(2, way="trees")
    relay, viewer = source.spreading, crowd.nodes[1]
    viewer.protocol.spreading.send = lambda *_: None
    send(crowd, source, 1)
    assert not relay.peers

    relay.receive(viewer.me.address, Pull(0, 0))

    assert relay.uplink.sent_bytes > 0


def test_repeated_or_invalid_go_live_does_not_disturb_the_stream():
    crowd, source, played = audience(2)
    source.go_live(bytes(32))
    first = send(crowd, source, 1)

    with pytest.raises(LocalProtocolError, match="32 bytes"):
        source.go_live(b"short")
    source.go_live(bytes(32))

    assert first + send(crowd, source, 1, b"more") == played


def test_missing_segment_is_skipped():
    crowd, source, played = audience(2)
    source.publish(b"lost")
    del source.spreading.buffer[0], source.spreading.strategy.offers[0]

    assert send(crowd, source, 5) == played
    assert [event for *_, event in crowd.events(Skipped)] == [Skipped(0, 1)]


@pytest.mark.parametrize("is_pinned", [False, True])
def test_a_new_source_is_followed_unless_the_key_is_pinned(is_pinned):
    crowd, source, played = audience(key=public_key(bytes(32)).hex() * is_pinned)
    source.go_live(bytes(32))
    first = send(crowd, source, 2)
    crowd.nodes[0].kill()

    second = send(crowd, crowd.nodes[1].protocol, 2, b"other")

    assert played == first + second * (not is_pinned)


@both_modes
def test_buffer_is_bounded_and_late_viewers_start_near_the_live_edge(way):
    crowd, source, _ = audience(2, way=way)
    send(crowd, source, 20)

    late = crowd.sim.add("late", Stream, ("127.2.0.1", 7000))
    late.protocol.bootstrap([crowd.nodes[1].me.address])
    crowd.advance(3)

    got = [event.number for _, name, event in crowd.events(Buffered) if name == "late"]
    assert got == [17, 18, 19]
    assert [len(one.protocol.spreading.buffer) for one in crowd.nodes] == [16, 16]


def test_on_demand_a_lone_viewer_gets_pieces_in_order_at_the_seeders_rate():
    (arrivals_s,) = piece_times("in-order", viewers=1)

    assert arrivals_s == sorted(arrivals_s)
    assert 20 < arrivals_s[-1] < 25  # 40 pieces at two a second


@pytest.mark.parametrize("arguments", [("newest", 1), ("in-order", 0)])
def test_on_demand_rejects_unknown_selection_or_zero_viewers(arguments):
    with pytest.raises(LabError, match="at least one viewer"):
        piece_times(*arguments)
