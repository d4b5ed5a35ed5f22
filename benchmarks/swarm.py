"""A swarm compared with the theoretical bound, and one peer with libtorrent.

First, many leechers download a file over bandwidth-limited links, and their time is
compared with the lower bound. Then one seeder sends to one leecher at loopback speed;
rounds alternate, so both systems see the same load. Each peer is a separate process and
verifies every hash. A leecher times itself, from after its imports until it has shut
down. Only the ratios are meaningful.

Run it with ``python -m benchmarks.swarm [--leechers N] [--megabytes N] [--rounds N]``.
"""

import argparse
import asyncio
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from msgspec.structs import replace

from benchmarks.dht_systems import LIBTORRENT_SCRIPT
from benchmarks.report import line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.cli.node import run_loop
from p2pkit.core import Address, Operation, format_address, parse_address
from p2pkit.faults import Bandwidth, Link
from p2pkit.net import Network
from p2pkit.net.node import address_of, stream_socket
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.experiments import BLOCK_SHARE, swarm_bound_s
from p2pkit.systems.bittorrent.protocol import Completed, Magnet, MemoryStore, Metainfo
from p2pkit.systems.bittorrent.service.torrents import (
    FileStore,
    describe_path,
    open_store,
)
from tests.support.libtorrent_process import LibtorrentProcess, find_libtorrent

SEEDER = "127.0.0.2"
LIMIT_S = 600.0

UPLINK_RATE = 50_000.0
"""Upload rate of each peer in bytes per second; low enough that 32 peers do not
saturate two processors."""

SHARED_BYTES = 8_000_000
"""Size of the shared file. Ramp-up and distributing the last pieces take about 15 s,
which would be a larger part of the total with a file half this size."""

Times = tuple[float, float]
"""The wall and CPU seconds of a leecher."""


class Downloader(BitTorrent):
    """A peer that reports a finished download without returning the content."""

    def get(self, link: str) -> Operation[int]:
        """Download a magnet link and return the size in bytes."""
        self.learn(Magnet.read(link)).then(self._begin_to_get)
        return self.complete

    def _begin_to_get(self, learned: Operation[Metainfo]) -> None:
        self.take_part(learned.result, MemoryStore(learned.result.length))


def share(leechers: int) -> None:
    """Distribute a file to many processes; report the time relative to the bound."""
    line_ = Link(bandwidth=Bandwidth(UPLINK_RATE))
    with Cluster(
        Downloader, 1 + leechers, processes=1 + leechers, seed=7, link=line_,
        max_upload=BLOCK_SHARE * UPLINK_RATE, progress="none",
    ) as cluster:  # fmt: skip
        link = cluster.wait_ready()[0].share("content", os.urandom(SHARED_BYTES))
        began_s = cluster.now()
        calls = [(i, "get", (link,)) for i in range(1, 1 + leechers)]
        cluster.call_many(calls, in_flight=leechers, timeout_s=LIMIT_S)
        times_s = [one.at_s - began_s for one in cluster.trace.of(Completed)]
    bound_s = swarm_bound_s(SHARED_BYTES, UPLINK_RATE, [UPLINK_RATE] * leechers)
    ratio = max(times_s) / bound_s
    line(
        {
            "leechers": leechers,
            "bound_s": bound_s,
            "first": min(times_s) / bound_s,
            "median": statistics.median(times_s) / bound_s,
            "last": ratio,
        }
    )
    name = f"{leechers} processes share a file, of the bound"
    timing(name, f"{ratio:.2f}")


def run_p2pkit(metainfo: Metainfo, at: Path, there: Address, *, seeds: bool) -> None:
    """Run one p2pkit peer: seed and print "ready", or download and print its times."""

    async def run() -> None:
        async with Network(seed=7 + seeds) as network:
            listen = there if seeds else ("127.0.0.1", 0)
            peer = network.add("n00", BitTorrent, listen).protocol
            if seeds:
                store = FileStore(metainfo.files, at / metainfo.name)
                peer.take_part(metainfo, store, (1 << metainfo.count) - 1)
                print("ready", flush=True)
                await asyncio.Event().wait()
            peer.meet([there])
            with open_store(metainfo, at) as store:
                await network.run(peer.take_part(metainfo, store), LIMIT_S)

    began_s, began_cpu_s = time.perf_counter(), time.process_time()
    run_loop(run)
    took_s, cpu_s = time.perf_counter() - began_s, time.process_time() - began_cpu_s
    print(json.dumps([took_s, cpu_s]))


def transfer_with_p2pkit(path: Path, into: str, there: Address) -> Times:
    """Send a file from one of our peers to another."""
    command = [sys.executable, "-m", "benchmarks.swarm"]
    command += ["--torrent", f"{path}.torrent", "--there", format_address(there)]
    seeding = [*command, "--into", str(path.parent), "--seeds"]
    with subprocess.Popen(seeding, stdout=subprocess.PIPE) as seeder:
        try:
            assert seeder.stdout is not None
            assert seeder.stdout.readline() == b"ready\n"
            output = subprocess.check_output([*command, "--into", into])
        finally:
            seeder.kill()
    took_s, cpu_s = json.loads(output)
    return took_s, cpu_s


def libtorrent_peer() -> LibtorrentProcess:
    """Start a process for one peer of libtorrent."""
    python = find_libtorrent()
    return LibtorrentProcess(python, LIBTORRENT_SCRIPT, "Peer", timeout_s=LIMIT_S)


def transfer_with_libtorrent(path: Path, into: str, there: Address) -> Times:
    """Send a file from one peer of libtorrent to another."""
    torrent = f"{path}.torrent"
    with libtorrent_peer() as seeder, libtorrent_peer() as leecher:
        seeder.call("seed", torrent, str(path.parent), format_address(there))
        took_s, cpu_s = leecher.call("download", torrent, into, there)
    return took_s, cpu_s


PEERS: dict[str, Callable[[Path, str, Address], Times]] = {
    "ours": transfer_with_p2pkit,
    "libtorrent": transfer_with_libtorrent,
}


def transfer(system: str, path: Path, metainfo: Metainfo) -> Times:
    """Transfer a file between two peers, and check its size."""
    with stream_socket((SEEDER, 0)) as sock:
        there = address_of(sock)
    with TemporaryDirectory(dir=path.parent) as into:
        times = PEERS[system](path, into, there)
        got = next(Path(into).iterdir())
        assert got.stat().st_size == metainfo.length
    return times


def random_torrent(path: Path, megabytes: int, tracker: str = "") -> Metainfo:
    """Write a file of random bytes, and its torrent beside it."""
    with path.open("wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(1_000_000))
    metainfo, store = describe_path(path, lambda size: None)
    store.close()
    metainfo = replace(metainfo, announce=tracker)
    Path(f"{path}.torrent").write_bytes(metainfo.torrent())
    return metainfo


def compare(megabytes: int, rounds: int) -> None:
    """Measure both systems in turn, and report the ratio."""
    rates: dict[str, list[float]] = {name: [] for name in PEERS}
    with TemporaryDirectory() as folder:
        path = Path(folder) / "content"
        metainfo = random_torrent(path, megabytes)
        for _ in range(rounds):
            for name, found in rates.items():
                took_s, cpu_s = transfer(name, path, metainfo)
                found.append(megabytes / took_s)
                line({"peers": name, "mb_per_s": round(found[-1]), "cpu_s": cpu_s})
    ours_, theirs = (statistics.median(rates[name]) for name in PEERS)
    summary = f"{ours_ / theirs:.2f} ({ours_:.0f} of {theirs:.0f} MB/s)"
    timing("one to one, of libtorrent's rate", summary)


def main() -> None:
    """Run the comparison, or run as one of our peer processes."""
    parser = argparse.ArgumentParser(prog="benchmarks.swarm", description=__doc__)
    parser.add_argument("--leechers", type=int, default=32)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    for name in ("--torrent", "--there", "--into"):
        parser.add_argument(name, help=argparse.SUPPRESS)
    parser.add_argument("--seeds", action="store_true", help=argparse.SUPPRESS)
    given: Any = parser.parse_args()
    if given.torrent is None:
        find_libtorrent()  # fail before the swarm, which takes minutes
        share(given.leechers)
        compare(given.megabytes, given.rounds)
        return
    metainfo = Metainfo.read(Path(given.torrent).read_bytes())
    there = parse_address(given.there)
    run_p2pkit(metainfo, Path(given.into), there, seeds=given.seeds)


if __name__ == "__main__":
    run_benchmark(main)
