"""Swarm experiments in virtual time: how fast many peers can share one file.

A single server needs N F / u seconds to send a file of F bytes to N peers. A swarm has
only three lower bounds: the seeder must upload each byte once, the slowest link must
download the whole file, and the total upload capacity must cover all downloads.
"""

from collections.abc import Iterator, Sequence
from math import inf
from statistics import mean
from typing import Any

import msgspec

from p2pkit.core import validate
from p2pkit.core.driver import seeded
from p2pkit.faults import Bandwidth, Constant, Link, Only, Plan
from p2pkit.sim import SimNode, Simulation
from p2pkit.systems.bittorrent.protocol import BitTorrent, BitTorrentConfig, MemoryStore
from p2pkit.systems.bittorrent.protocol.messages import Choking, Picking
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes

SAMPLE_PERIOD_S = 5.0
"""Interval at which the peers' interest is sampled."""

LIMIT_S = 100_000.0
PORT = 6881

BLOCK_SHARE = 0.97
"""Share of the upload bandwidth used for blocks; the rest is for other messages."""


class SwarmResult(msgspec.Struct, frozen=True):
    """The results of one swarm run."""

    # The lower bound on the distribution time, see `swarm_bound_s`
    bound_s: float
    # Each leecher's completion time, or infinity; free riders are last
    times_s: tuple[float, ...]
    # Share of the time that a leecher has a piece that another lacks, measured once the
    # seeder has sent each piece
    interest: float


def server_bound_s(size: float, peers: int, server: float) -> float:
    """Return the distribution time of one server that uploads `server` bytes/s.

    Examples
    --------
    >>> server_bound_s(size=1e6, peers=30, server=1e5)
    300.0
    """
    return peers * size / server


def swarm_bound_s(
    size: float, server: float, uploads: Sequence[float], slowest: float = float("inf")
) -> float:
    """Return the lower bound on the distribution time of any swarm.

    `size`: bytes of the file. `server`: the seeder's upload rate, in bytes/s.
    `uploads`: the leechers' upload rates. `slowest`: the lowest download rate of
    any leecher.

    References
    ----------
    .. [1] J. Kurose, K. Ross, "Computer Networking", section 2.5.

    Examples
    --------
    >>> swarm_bound_s(size=1e6, server=1e5, uploads=[1e5] * 30)
    10.0
    """
    together = len(uploads) * size / (server + sum(uploads))
    return max(size / server, size / slowest, together)


def spread(
    leechers: int = 16,
    size: int = 4_000_000,
    upload: float = 100_000,
    server: float | None = None,
    picking: Picking = "rarest-first",
    choking: Choking = "tit-for-tat",
    free_riders: int = 0,
    leaves: float | None = None,
    seed: int = 7,
) -> SwarmResult:
    """Distribute a file from one seeder to all leechers; return the results.

    Parameters
    ----------
    leechers : int
        Number of leechers; all start at once.
    size : int
        File size in bytes.
    upload : float
        Upload rate of each leecher, in bytes/s; downloads are unlimited.
    server : float, optional
        Upload rate of the seeder; by default `upload`.
    picking, choking : str
        The strategies of all peers, see `BitTorrentConfig`.
    free_riders : int
        Number of leechers that upload nothing.
    leaves : float, optional
        When the seeder leaves, as a multiple of its time to upload the file once.
    seed : int
        The random seed.
    """
    validate(0 <= free_riders <= leechers, "free_riders is 0 to leechers", free_riders)
    server = server or upload
    line = Link(latency=Constant(0.02), bandwidth=Bandwidth(upload))
    wider = Link(latency=Constant(0.02), bandwidth=Bandwidth(server))
    rules = [Only(wider, sources=[("127.1.0.1", PORT)])]
    sim = Simulation(seed=seed, faults=Plan(rules, line))
    data = seeded(seed, "content").randbytes(size)
    metainfo = describe_bytes("content", data, piece_length=1 << 16)
    nodes = []
    for i in range(leechers + 1):
        rule = "free-rider" if i > leechers - free_riders else choking
        max_upload = BLOCK_SHARE * (upload if i else server)
        config = BitTorrentConfig(picking=picking, choking=rule, max_upload=max_upload)
        name = f"n{i:02}"
        listen = (f"127.1.0.{i + 1}", PORT)
        nodes.append(sim.add(name, BitTorrent, listen, config=config))
    peers = [node.protocol for node in nodes]
    done_s: dict[int, float] = {}
    peers[0].take_part(metainfo, MemoryStore(data), (1 << metainfo.count) - 1)
    for i, peer in enumerate(peers[1:]):
        ended = peer.take_part(metainfo, MemoryStore(size))
        ended.then(lambda _, i=i: done_s.setdefault(i, sim.now()))
        peer.meet([other.ctx.me.address for other in peers[: i + 1]])
    ratios: list[float] = []
    leaves_s = LIMIT_S if leaves is None else leaves * size / server
    while len(done_s) < leechers and sim.now() < LIMIT_S:
        if sim.now() >= leaves_s:
            nodes[0].stop()
            if len({leecher.exchange.content.pieces for leecher in peers[1:]}) == 1:
                break  # all have the same pieces; the rest are lost
        left_s = leaves_s - sim.now()
        sim.advance(left_s if 0 < left_s < SAMPLE_PERIOD_S else SAMPLE_PERIOD_S)
        if sim.now() > size / server:
            ratios += _interest_ratios([leecher.inspect() for leecher in peers[1:]])
    times_s = tuple(done_s.get(i, inf) for i in range(leechers))
    uploads = [upload] * (leechers - free_riders) + [0.0] * free_riders
    bound_s = swarm_bound_s(size, server, uploads)
    return SwarmResult(bound_s, times_s, mean(ratios) if ratios else 1.0)


def steady_interest(
    leechers: int = 8,
    size: int = 4_000_000,
    upload: float = 20_000,
    picking: Picking = "rarest-first",
    seed: int = 7,
) -> float:
    """Return the share of time that a leecher has a piece that another lacks.

    The swarm is in a steady state: peers arrive one by one, `leechers` of them per
    minimum download time, and leave when complete. One seeder with the same bandwidth
    stays. All select pieces, of 16 KiB, by the same rule.

    References
    ----------
    .. [1] A. Legout, G. Urvoy-Keller, P. Michiardi, "Rarest First and Choke Algorithms
       Are Enough", IMC 2006: 80 peers of 20 kB/s, each uploading to 4 at a time.
    """
    line = Link(latency=Constant(0.02), bandwidth=Bandwidth(upload))
    sim = Simulation(seed=seed, faults=Plan((), line))
    data = seeded(seed, "content").randbytes(size)
    metainfo = describe_bytes("content", data, piece_length=1 << 14)
    config = BitTorrentConfig(picking=picking, max_upload=BLOCK_SHARE * upload)
    gap_s = size / upload / leechers
    samples = max(1, round(gap_s / SAMPLE_PERIOD_S))
    present = list[SimNode]()  # the seeder is the first
    ratios = list[float]()
    for i in range(2 * leechers + 1):
        listen = (f"127.1.0.{i + 1}", PORT)
        known = [node.me.address for node in present]
        present.append(sim.add(f"n{i:03}", BitTorrent, listen, config=config))
        peer = present[-1].protocol
        if i:
            peer.take_part(metainfo, MemoryStore(size))
            peer.meet(known)
        else:
            peer.take_part(metainfo, MemoryStore(data), (1 << metainfo.count) - 1)
        for _ in range(samples):
            sim.advance(gap_s / samples)
            if i > leechers:
                ratios += _interest_ratios(
                    [node.protocol.inspect() for node in present[1:]]
                )
            for node in [node for node in present[1:] if node.protocol.complete.done]:
                node.stop()
                present.remove(node)
    validate(ratios, "no two downloads overlapped: use more leechers", leechers)
    return mean(ratios)


def _interest_ratios(states: Sequence[dict[str, Any]]) -> Iterator[float]:
    """Yield for each leecher the share of the others that have a piece it lacks."""
    for state in states:
        if state["leechers"] and state["pieces"] < state["count"]:
            yield state["interesting"] / state["leechers"]
