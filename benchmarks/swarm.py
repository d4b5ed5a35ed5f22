"""A swarm compared with the theoretical bound, and one peer with libtorrent.

First, many leechers download a file over bandwidth-limited links, and their time is
compared with the lower bound. Then one seeder sends to one leecher at loopback speed;
rounds alternate, so both systems see the same load. Each peer is a separate process and
verifies every hash. Only the ratios are meaningful.

Run it with ``python -m benchmarks.swarm [--leechers N] [--megabytes N] [--rounds N]``.
"""

import argparse
import asyncio
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from msgspec.structs import replace

from benchmarks.report import line, run_benchmark, timing
from p2pkit import Cluster
from p2pkit.cli.node import run_loop
from p2pkit.core import Address, Operation, parse_address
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

SEEDER = "127.0.0.2"
LIMIT_S = 600.0

UPLINK_RATE = 50_000.0
"""Upload rate of each peer in bytes per second; low enough that 32 peers do not
saturate two processors."""

SHARED_BYTES = 8_000_000
"""Size of the shared file. Ramp-up and distributing the last pieces take about 15 s,
which would be a larger part of the total with a file half this size."""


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
    """Run one p2pkit peer: seed and print "ready", or download until complete."""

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

    run_loop(run)


def libtorrent_peer(
    metainfo: Metainfo, at: Path, listen: Address, *, seeds: bool
) -> tuple[Any, Any]:
    """Return a libtorrent session, which runs while referenced, and its torrent."""
    import libtorrent as lt

    host, port = listen
    off = ("dht", "lsd", "upnp", "natpmp", "outgoing_utp", "incoming_utp")
    session = lt.session(
        {
            "listen_interfaces": f"{host}:{port}",
            "dht_bootstrap_nodes": "",
            **{f"enable_{one}": False for one in off},
        }
    )
    wanted = lt.add_torrent_params()
    wanted.ti = lt.torrent_info(lt.bdecode(metainfo.torrent()))
    wanted.save_path = str(at)
    if seeds:
        wanted.flags |= lt.torrent_flags.seed_mode  # skip the initial hash check
    return session, session.add_torrent(wanted)


def libtorrent(metainfo: Metainfo, at: Path, there: Address, *, seeds: bool) -> None:
    """Run one peer of libtorrent, as `run_p2pkit`."""
    listen = there if seeds else ("127.0.0.1", 0)
    _session, handle = libtorrent_peer(metainfo, at, listen, seeds=seeds)
    if seeds:
        print("ready", flush=True)
        signal.pause()
    handle.connect_peer(there)
    while not handle.status().is_seeding:
        time.sleep(0.01)


PEERS: dict[str, Callable[..., None]] = {"ours": run_p2pkit, "libtorrent": libtorrent}


def transfer(system: str, path: Path, metainfo: Metainfo) -> tuple[float, float]:
    """Transfer a file between two peers; return wall and CPU seconds."""
    with stream_socket((SEEDER, 0)) as sock:
        host, port = address_of(sock)
    command = [sys.executable, "-m", "benchmarks.swarm", "--peer", system]
    command += ["--torrent", f"{path}.torrent", "--there", f"{host}:{port}"]
    with TemporaryDirectory(dir=path.parent) as into:
        seeding = [*command, "--into", str(path.parent), "--seeds"]
        with subprocess.Popen(seeding, stdout=subprocess.PIPE) as seeder:
            assert seeder.stdout is not None
            assert seeder.stdout.readline() == b"ready\n"
            began, cpu = time.perf_counter(), os.times()
            subprocess.run([*command, "--into", into], check=True)
            took_s, after = time.perf_counter() - began, os.times()
            seeder.kill()
        got = next(Path(into).iterdir())
        assert got.stat().st_size == metainfo.length
    used = after.children_user + after.children_system
    return took_s, used - cpu.children_user - cpu.children_system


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
    """Run the comparison, or run as one of its peer processes."""
    parser = argparse.ArgumentParser(prog="benchmarks.swarm", description=__doc__)
    parser.add_argument("--leechers", type=int, default=32)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=3)
    for name in ("--peer", "--torrent", "--there", "--into"):
        parser.add_argument(name, help=argparse.SUPPRESS)
    parser.add_argument("--seeds", action="store_true", help=argparse.SUPPRESS)
    given: Any = parser.parse_args()
    if given.peer is None:
        share(given.leechers)
        compare(given.megabytes, given.rounds)
        return
    metainfo = Metainfo.read(Path(given.torrent).read_bytes())
    there = parse_address(given.there)
    PEERS[given.peer](metainfo, Path(given.into), there, seeds=given.seeds)


if __name__ == "__main__":
    run_benchmark(main)
