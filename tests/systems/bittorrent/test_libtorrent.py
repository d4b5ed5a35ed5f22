"""libtorrent and our BitTorrent node exchange files in both directions."""

import asyncio
import random
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from p2pkit.core import format_address
from p2pkit.net import Network
from p2pkit.protocols import BitTorrent, Kademlia
from p2pkit.systems.bittorrent.protocol import Magnet, Metainfo, Tracker
from p2pkit.systems.bittorrent.protocol import messages as m
from p2pkit.systems.bittorrent.protocol.messages import Version
from p2pkit.systems.bittorrent.protocol.pieces import BLOCK_BYTES, blocks
from p2pkit.systems.bittorrent.service.torrents import (
    describe_path,
    finalize,
    open_store,
)
from p2pkit.systems.bittorrent.service.trackers import Announcer, join_dht
from tests.support.libtorrent_client import Client, require_libtorrent
from tests.support.sizes import large

pytestmark = pytest.mark.sockets

TIMEOUT_S = 20.0
OUR_ADDRESS, CLIENT_HOST = ("127.0.0.5", 0), "127.0.0.6"

type StartClient = Callable[..., Client]


def quiet(size: int) -> None:
    """Ignore progress updates."""


@pytest.fixture
def client() -> Iterator[StartClient]:
    """Start sessions that find peers only through the test or their DHT."""
    require_libtorrent()
    defaults = {
        "listen_interfaces": f"{CLIENT_HOST}:0",
        "enable_dht": False,
        "enable_outgoing_utp": False,  # it would try that first, and wait for 3 s
    }
    with ExitStack() as clients:

        def start(bootstrap: str = "", **settings: Any) -> Client:
            return clients.enter_context(Client(bootstrap, **defaults | settings))

        yield start


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A folder with two files, 5 MB in total, whose boundary is inside a piece."""
    rng, found = random.Random(7), tmp_path / "from" / "course"
    found.mkdir(parents=True)
    (found / "a").write_bytes(rng.randbytes(3_000_001))
    (found / "b").write_bytes(rng.randbytes(2_000_003))
    return found


def have_same_files(one: Path, other: Path) -> bool:
    return all((one / x).read_bytes() == (other / x).read_bytes() for x in "ab")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("by", "version"),
    [("torrent", "v1"), ("magnet", "v1"), large("torrent", "v2"), ("magnet", "v2"),
     large("torrent", "hybrid"), ("magnet", "hybrid")],
)  # fmt: skip
def test_transfers_with_libtorrent_in_both_directions(
    client: StartClient, folder: Path, tmp_path: Path, by: str, version: Version
) -> None:
    def second(magnet: str) -> str:
        """Keep only a hybrid link's v2 hash, which is the harder case."""
        return magnet.replace("xt=urn:btih:", "x=") if version == "hybrid" else magnet

    async def theirs_from_us(metainfo: Metainfo, source: Any, remote: Client) -> None:
        async with Network(seed=7) as network:
            node = network.add("n00", BitTorrent, OUR_ADDRESS)
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            link = metainfo.magnet([node.me.address]) if by == "magnet" else ""
            link = second(link)
            remote.add_torrent(link or metainfo.torrent(), tmp_path)
            if not link:
                remote.connect_peer(node.me.address)
            await remote.wait_until_written()
            assert node.counters.received["Request"].messages >= 306

    async def ours_from_them(metainfo: Metainfo, remote: Client) -> Path:
        async with Network(seed=8) as network:
            node = network.add("n00", BitTorrent, OUR_ADDRESS)
            node.protocol.meet([(CLIENT_HOST, remote.listen_port())])
            if by == "magnet":
                link = Magnet.read(second(metainfo.magnet()))
                metainfo = await network.run(node.protocol.learn(link), TIMEOUT_S)
            with open_store(metainfo, tmp_path / "ours") as store:
                await network.run(node.protocol.take_part(metainfo, store), TIMEOUT_S)
                assert node.counters.rejected == {}
                return finalize(metainfo, store)

    async def both() -> None:
        metainfo, source = describe_path(folder, quiet, version)
        remote = client()
        with source:
            await theirs_from_us(metainfo, source, remote)
        assert have_same_files(folder, tmp_path / "course")
        assert have_same_files(folder, await ours_from_them(metainfo, remote))

    asyncio.run(both())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "host"),
    [("http", "127.0.0.1"), ("udp", "127.0.0.1"), ("http", "::1"), large("udp", "::1")],
)
def test_libtorrent_finds_our_seeder_through_our_tracker(
    client: StartClient, folder: Path, tmp_path: Path, scheme: str, host: str
) -> None:
    six = ":" in host
    theirs = host if six else CLIENT_HOST

    async def meet() -> None:
        metainfo, source = describe_path(folder, quiet)
        async with Network(seed=7) as network:
            tracker = network.add("n00", Tracker, (host, 0))
            url = f"{scheme}://{format_address(tracker.me.address)}/announce"
            node = network.add("n01", BitTorrent, (host, 0) if six else OUR_ADDRESS)
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            network.start(Announcer(url, node, print).run(asyncio.Lock()), "announces")
            assert await network.run_until(
                lambda: metainfo.infohash in tracker.protocol.torrents, TIMEOUT_S
            )
            remote = client(listen_interfaces=format_address((theirs, 0)))
            named = replace(metainfo, announce=url)
            remote.add_torrent(named.torrent(), tmp_path)
            await remote.wait_until_written()

            def is_listed_as_seeder() -> bool:
                peers = tracker.protocol.torrents[metainfo.infohash].items()
                return any(at == theirs and not x[1] for (at, _), x in peers)

            assert await network.run_until(is_listed_as_seeder, TIMEOUT_S)
        source.close()

    asyncio.run(meet())

    assert have_same_files(folder, tmp_path / "course")


@pytest.mark.slow
def test_libtorrent_and_our_node_find_each_other_through_the_dht(
    client: StartClient, folder: Path, tmp_path: Path
) -> None:
    async def meet() -> Path:
        metainfo, source = describe_path(folder, quiet)
        bare = f"magnet:?xt=urn:btih:{metainfo.infohash.hex()}"
        async with Network(seed=7) as network:
            first = network.add("n00", Kademlia, ("127.0.0.1", 0))
            dht_address, storage = first.me.address, first.protocol.storage
            node = network.add("n01", BitTorrent, OUR_ADDRESS)
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            join_dht(node, [dht_address], print)
            assert await network.run_until(
                lambda: storage.infohashes(first.protocol.ctx.now()), TIMEOUT_S
            )
            remote = client(format_address(dht_address), enable_dht=True)
            # A torrent added before the DHT has bootstrapped is looked up minutes
            # later.
            await remote.wait_until_joined()
            remote.add_torrent(bare, tmp_path)
            await remote.wait_until_written()
            node.stop()
            source.close()

            late = network.add("n02", BitTorrent, ("127.0.0.7", 0))
            learned = late.protocol.learn(Magnet.read(bare))
            join_dht(late, [dht_address], print)
            metainfo = await network.run(learned, TIMEOUT_S)
            with open_store(metainfo, tmp_path / "ours") as store:
                await network.run(late.protocol.take_part(metainfo, store), TIMEOUT_S)
                return finalize(metainfo, store)

    path = asyncio.run(meet())

    assert have_same_files(folder, tmp_path / "course")
    assert have_same_files(folder, path)


@pytest.mark.slow
@pytest.mark.parametrize("level", ["pe_rc4", "pe_plaintext"])
def test_transfers_in_both_directions_with_forced_encryption(
    client: StartClient, folder: Path, tmp_path: Path, level: str
) -> None:
    insists = {
        "in_enc_policy": "pe_forced",
        "out_enc_policy": "pe_forced",
        "allowed_enc_level": level,
    }

    async def both() -> Path:
        metainfo, source = describe_path(folder, quiet)
        remote = client(**insists)
        async with Network(seed=7) as network:
            node = network.add("n00", BitTorrent, OUR_ADDRESS)
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            remote.add_torrent(metainfo.torrent(), tmp_path)
            remote.connect_peer(node.me.address)
            await remote.wait_until_written()
            node.stop()
            source.close()

            late = network.add("n01", BitTorrent, ("127.0.0.7", 0))
            late.protocol.meet([(CLIENT_HOST, remote.listen_port())])
            with open_store(metainfo, tmp_path / "ours") as store:
                await network.run(late.protocol.take_part(metainfo, store), TIMEOUT_S)
                return finalize(metainfo, store)

    path = asyncio.run(both())

    assert have_same_files(folder, tmp_path / "course")
    assert have_same_files(folder, path)


@pytest.mark.slow
def test_downloads_a_torrent_created_by_libtorrent(
    client: StartClient, folder: Path, tmp_path: Path
) -> None:
    remote = client()
    torrent = remote.create_torrent(folder)
    metainfo = Metainfo.read(torrent)

    async def get() -> Path:
        remote.add_torrent(torrent, folder.parent)
        async with Network(seed=8) as network:
            node = network.add("n00", BitTorrent, OUR_ADDRESS).protocol
            assert await network.run_until(remote.is_seeding, TIMEOUT_S)
            node.meet([(CLIENT_HOST, remote.listen_port())])
            with open_store(metainfo, tmp_path / "ours") as store:
                await network.run(node.take_part(metainfo, store), TIMEOUT_S)
                return finalize(metainfo, store)

    path = asyncio.run(get())

    assert any(one.is_padding for one in metainfo.files)
    assert sorted(one.name for one in path.iterdir()) == ["a", "b"]
    assert have_same_files(folder, path)


def test_serves_more_pipelined_requests_than_the_write_queue_holds(
    tmp_path: Path,
) -> None:
    count = 300  # blocks: more than fit in a stream's write queue
    path = tmp_path / "file"
    path.write_bytes(bytes(count * BLOCK_BYTES))

    async def ask() -> int:
        metainfo, source = describe_path(path, quiet)
        codec, framing = m.PeerCodec(), m.PeerFraming()
        greeting = [m.Handshake(metainfo.infohash, bytes(20)), m.Interested()]
        asked = [one for i in range(metainfo.count) for one in blocks(metainfo, i)]
        async with Network(seed=7) as network:
            node = network.add("n00", BitTorrent, OUR_ADDRESS)
            node.protocol.take_part(metainfo, source, (1 << metainfo.count) - 1)
            reader, writer = await asyncio.open_connection(*node.me.address)
            writer.write(b"".join(framing.wrap(codec.encode(one)) for one in greeting))
            buffer, found = bytearray(), 0
            while found < count and (data := await reader.read(1 << 16)):
                buffer += data
                received = [codec.decode(one) for one in framing.split(buffer)]
                if m.Unchoke() in received:
                    all_ = (framing.wrap(codec.encode(one)) for one in asked)
                    writer.write(b"".join(all_))
                found += sum(isinstance(one, m.Piece) for one in received)
            writer.close()
        source.close()
        return found

    assert asyncio.run(ask()) == count


def test_libtorrent_parses_our_torrent_files(client: StartClient, folder: Path) -> None:
    metainfo, _ = describe_path(folder, quiet)

    read = client().parse_torrent(metainfo.torrent())

    assert read.info_hash == metainfo.infohash
    assert (read.name, read.num_pieces) == ("course", metainfo.count)
    assert read.total_size == metainfo.length
