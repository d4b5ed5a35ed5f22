"""Video on demand over BitTorrent: which piece selection lets a viewer start early."""

from typing import Literal, get_args

from p2pkit.core import LabError, Record
from p2pkit.core.driver import seeded
from p2pkit.faults import Bandwidth, Constant, Link, Plan
from p2pkit.sim import Simulation
from p2pkit.systems.bittorrent.protocol import BitTorrent, BitTorrentConfig, MemoryStore
from p2pkit.systems.bittorrent.protocol.download import PieceVerified
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes

Selection = Literal["rarest-first", "in-order"]

PIECES = 40
PIECE_BYTES = 1 << 15
UPLOAD_RATE = 2 * PIECE_BYTES
"""Bytes/s that each peer can send: twice the bit rate, at a piece per second."""

MAX_TIME_S = 1000.0


def piece_times(
    selection: Selection, viewers: int = 8, seed: int = 7
) -> list[list[float]]:
    """Return, for each viewer, the second at which each piece of a video arrived.

    All viewers start together, and one seeder has the video.
    """
    if selection not in get_args(Selection) or viewers < 1:
        reason = (
            f"cannot fetch {selection!r} with {viewers} viewers; pass one of "
            f"{get_args(Selection)} and at least one viewer"
        )
        raise LabError(reason)
    trace: list[Record] = []
    line = Link(latency=Constant(0.02), bandwidth=Bandwidth(UPLOAD_RATE))
    sim = Simulation(seed=seed, faults=Plan((), line), on_record=trace.append)
    video = seeded(seed, "video").randbytes(PIECES * PIECE_BYTES)
    metainfo = describe_bytes("video", video, piece_length=PIECE_BYTES)
    config = BitTorrentConfig(picking=selection, max_upload=0.97 * UPLOAD_RATE)
    addresses = [(f"127.1.{i // 250}.{i % 250 + 1}", 6881) for i in range(viewers + 1)]
    seeder, *peers = (
        sim.add(str(i), BitTorrent, address, config=config).protocol
        for i, address in enumerate(addresses)
    )
    seeder.take_part(metainfo, MemoryStore(video), (1 << PIECES) - 1)
    downloads = []
    for i, peer in enumerate(peers, 1):
        downloads.append(peer.take_part(metainfo, MemoryStore(len(video))))
        peer.meet(addresses[:i])
    for download in downloads:
        sim.run(download, MAX_TIME_S)
    arrived_s = {
        (int(record.node), record.event.index): record.at_s
        for record in trace
        if isinstance(record.event, PieceVerified)
    }
    return [[arrived_s[i, n] for n in range(PIECES)] for i in range(1, viewers + 1)]
