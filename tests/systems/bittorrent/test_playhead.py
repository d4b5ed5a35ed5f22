"""Pieces near the playhead are fetched in order, and the others as usual."""

from p2pkit.core import Crashed
from p2pkit.protocols import BitTorrent, BitTorrentConfig
from p2pkit.sim import Simulation
from p2pkit.systems.bittorrent.protocol import MemoryStore, PieceVerified
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes

PIECE, COUNT = 1 << 18, 24


def swarm(*uploads):
    data, trace = bytes(PIECE * COUNT), []
    metainfo = describe_bytes("film", data, PIECE)
    sim = Simulation(seed=7, on_record=lambda one: trace.append(one.event))
    viewer = sim.add("viewer", BitTorrent, ("127.1.1.1", 6881)).protocol
    viewer.take_part(metainfo, MemoryStore(len(data)))
    for i, upload in enumerate(uploads, 1):
        config = BitTorrentConfig(max_upload=upload)
        node = sim.add(f"n{i}", BitTorrent, (f"127.1.0.{i}", 6881), config=config)
        node.protocol.take_part(metainfo, MemoryStore(data), (1 << COUNT) - 1)
        viewer.meet([node.me.address])
    return sim, viewer, trace


def verified(trace):
    assert not any(isinstance(one, Crashed) for one in trace)
    return [one.index for one in trace if isinstance(one, PieceVerified)]


def test_pieces_near_the_playhead_come_first_and_in_order():
    sim, viewer, trace = swarm(1e6)

    viewer.seek(10 * PIECE + 5)
    sim.run(viewer.complete, 60)

    order = verified(trace)
    assert order[:4] == [10, 11, 12, 13]
    assert order[4:] != sorted(order[4:])


def test_a_slow_peer_does_not_hold_up_the_playhead():
    sim, viewer, trace = swarm(200, 300_000)

    for _ in range(8):
        viewer.seek(10 * PIECE)
        sim.advance(1)

    assert 10 in verified(trace)
