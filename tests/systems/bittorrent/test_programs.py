"""aria2, Transmission and qBittorrent exchange files with our nodes.

Each client runs with every feature that could reach beyond loopback disabled.
"""

import asyncio
import json
import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from p2pkit.core import Address
from p2pkit.net import Network
from p2pkit.net.node import address_of, stream_socket
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import Metainfo, Tracker
from p2pkit.systems.bittorrent.service.torrents import (
    describe_path,
    finalize,
    open_store,
)
from p2pkit.systems.bittorrent.service.trackers import Announcer, run_announcers
from tests.support.sizes import large, thorough

pytestmark = pytest.mark.sockets


TIMEOUT_S = 120.0
SIZES = [1_000_000, large(100_000_000)]


def needs(program: str, package: str) -> pytest.MarkDecorator:
    reason = f"{program} is missing: apt-get install {package}"
    return pytest.mark.skipif(shutil.which(program) is None, reason=reason)


@contextmanager
def running(*command: Any) -> Iterator[None]:
    child = subprocess.Popen([str(one) for one in command], stdout=subprocess.DEVNULL)
    try:
        yield
    finally:
        child.terminate()
        child.wait(40)


def free_address(host: str) -> Address:
    """Return an address whose port is free."""
    with stream_socket((host, 0)) as sock:
        return address_of(sock)


def write_shared_file(folder: Path, size: int) -> Path:
    path = folder / "from" / "lecture.mp4"
    path.parent.mkdir()
    path.write_bytes(random.Random(7).randbytes(size))
    return path


async def download(network: Network, node: Any, metainfo: Metainfo, into: Path) -> Path:
    with open_store(metainfo, into) as store:
        await network.run(node.protocol.take_part(metainfo, store), TIMEOUT_S)
        return finalize(metainfo, store)


@pytest.mark.slow
@needs("aria2c", "aria2")
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("is_secretive", [large(False), True])
def test_transfers_with_aria2_in_both_directions_via_our_udp_tracker(
    tmp_path: Path, size: int, is_secretive: bool
) -> None:
    path, theirs = write_shared_file(tmp_path, size), free_address("127.0.0.6")
    options = {
        "interface": theirs[0],
        "listen-port": theirs[1],
        "dir": tmp_path / "aria2",
        "seed-ratio": "0.0",
        "summary-interval": 0,
        "async-dns": "false",
        "bt-enable-lpd": "false",
        "disable-ipv6": "true",
        # aria2 uses UDP trackers only with its DHT on; it has no bootstrap nodes.
        "enable-dht": "true",
        "dht-listen-port": theirs[1],
        "dht-file-path": tmp_path / "dht",
        "bt-require-crypto": str(is_secretive).lower(),
        "bt-min-crypto-level": "arc4",
    }

    async def meet() -> Path:
        metainfo, source = describe_path(path, lambda size: None)
        async with Network(seed=7) as network:
            tracker = network.add("n00", Tracker, ("127.0.0.1", 0))
            url = f"udp://127.0.0.1:{tracker.me.address[1]}"
            node = network.add("n01", BitTorrent, ("127.0.0.5", 0))
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            network.start(Announcer(url, node, print).run(asyncio.Lock()), "announces")
            listed = tracker.protocol.torrents
            assert await network.run_until(
                lambda: metainfo.infohash in listed, TIMEOUT_S
            )
            torrent = tmp_path / "lecture.torrent"
            torrent.write_bytes(replace(metainfo, announce=url).torrent())
            flags = [f"--{name}={value}" for name, value in options.items()]
            with running("aria2c", *flags, torrent):
                has_all = tracker.protocol.downloads
                assert await network.run_until(
                    lambda: metainfo.infohash in has_all, TIMEOUT_S
                )
                node.stop()
                source.close()
                late = network.add("n02", BitTorrent, ("127.0.0.7", 0))
                late.protocol.meet([theirs])
                return await download(network, late, metainfo, tmp_path / "ours")

    ours = asyncio.run(meet())

    assert (tmp_path / "aria2" / path.name).read_bytes() == path.read_bytes()
    assert ours.read_bytes() == path.read_bytes()


def transmission(home: Path, listen: Address, folder: Path) -> list[Any]:
    home.mkdir()
    off = ("dht", "lpd", "utp", "port-forwarding", "rpc", "blocklist")
    settings = {"bind-address-ipv4": listen[0], "bind-address-ipv6": "::1"}
    settings |= {f"{one}-enabled": False for one in off}
    (home / "settings.json").write_text(json.dumps(settings))
    return ["transmission-cli", "-g", home, "-p", listen[1], "-w", folder]


def qbittorrent(home: Path, listen: Address, folder: Path) -> list[Any]:
    session = {
        "DHTEnabled": "false", "LSDEnabled": "false", "PeXEnabled": "false",
        "Port": listen[1], "InterfaceAddress": listen[0], "DefaultSavePath": folder,
        "QueueingSystemEnabled": "false",
    }  # fmt: skip
    lines = [
        "[LegalNotice]",
        "Accepted=true",
        "[Network]",
        "PortForwardingEnabled=false",
        "[Preferences]",
        r"Connection\ResolvePeerCountries=false",
        r"WebUI\Address=127.0.0.1",
        rf"WebUI\Port={free_address('127.0.0.1')[1]}",
        r"WebUI\UseUPnP=false",
        "[BitTorrent]",
        *(rf"Session\{key}={value}" for key, value in session.items()),
    ]
    (home / "qBittorrent" / "config").mkdir(parents=True)
    (home / "qBittorrent" / "config" / "qBittorrent.conf").write_text("\n".join(lines))
    return ["qbittorrent-nox", f"--profile={home}"]


@pytest.mark.parametrize(
    ("client", "version"),
    [
        pytest.param(
            transmission, "v1", marks=needs("transmission-cli", "transmission-cli")
        ),
        pytest.param(
            qbittorrent, "v2", marks=needs("qbittorrent-nox", "qbittorrent-nox")
        ),
    ],
)
@thorough  # clients start slowly, and we announce every 10 s
@pytest.mark.timeout(180)
def test_client_downloads_a_folder_from_our_seeder(
    tmp_path: Path, client: Any, version: Any
) -> None:
    folder, into = tmp_path / "course", tmp_path / "got"
    folder.mkdir()
    into.mkdir()
    for size in (20_000, 5, 3_000_001):  # no file ends at a block's end
        (folder / str(size)).write_bytes(random.Random(size).randbytes(size))
    command = client(tmp_path / "home", free_address("127.0.0.6"), into)

    async def seed() -> None:
        metainfo, source = describe_path(folder, lambda size: None, version)
        async with Network(seed=7) as network:
            config = Tracker.Config(interval_s=10)
            tracker = network.add("n00", Tracker, ("127.0.0.1", 0), config=config)
            url = f"http://127.0.0.1:{tracker.me.address[1]}/announce"
            node = network.add("n01", BitTorrent, ("127.0.0.5", 0))
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            torrent = tmp_path / "course.torrent"
            torrent.write_bytes(replace(metainfo, announce=url).torrent())
            with source, running(*command, torrent):
                async with run_announcers(node, [url], print):
                    done = tracker.protocol.downloads
                    assert await network.run_until(lambda: bool(done), 120)

    asyncio.run(seed())

    for one in folder.iterdir():
        assert (into / "course" / one.name).read_bytes() == one.read_bytes()


@needs("transmission-cli", "transmission-cli")
@thorough  # it chooses which peers to unchoke every 10 s
@pytest.mark.timeout(180)
def test_downloads_from_transmission(tmp_path: Path) -> None:
    path, theirs = write_shared_file(tmp_path, 100_000_000), free_address("127.0.0.6")
    metainfo, source = describe_path(path, lambda size: None)
    source.close()
    torrent = tmp_path / "lecture.torrent"
    torrent.write_bytes(metainfo.torrent())

    async def get() -> Path:
        async with Network(seed=7) as network:
            node = network.add("n00", BitTorrent, ("127.0.0.5", 0))
            node.protocol.use(round_s=1.0)  # retry until it listens
            node.protocol.meet([theirs])
            return await download(network, node, metainfo, tmp_path / "ours")

    with running(*transmission(tmp_path / "home", theirs, path.parent), "-v", torrent):
        ours = asyncio.run(get())

    assert ours.read_bytes() == path.read_bytes()
