"""End-to-end tests of `p2pkit node bittorrent --share` and `p2pkit get`."""

import asyncio
import json
import random
import socket
import subprocess
import sys
import threading
import time
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from p2pkit.core.libraries import bencode
from p2pkit.systems.bittorrent.protocol.pieces import piece_indices
from p2pkit.systems.bittorrent.service.torrents import (
    describe_path,
    open_store,
    verify_pieces,
)
from tests.support.command_line import COMMAND

pytestmark = pytest.mark.sockets

CONTENT = random.Random(7).randbytes(30_000_000)


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    path = tmp_path / "from" / "lecture.mp4"
    path.parent.mkdir()
    path.write_bytes(CONTENT)
    return path


def get(p2pkit: Any, what: Any, into: Path, *more: str) -> Any:
    return p2pkit("get", str(what), "--into", str(into), *more, timeout_s=18)


@pytest.mark.slow
def test_downloads_a_shared_file_by_magnet_link_and_by_torrent(
    start_node: Any, p2pkit: Any, shared: Path, tmp_path: Path
) -> None:
    node = start_node("--share", str(shared), protocol="bittorrent")
    said = node.wait_for("sharing")

    by_link = get(p2pkit, said["magnet"], tmp_path / "a")
    by_file = get(p2pkit, said["torrent"], tmp_path / "b", "--peer", node.listen)

    assert (by_link.returncode, by_file.returncode) == (0, 0), by_link.stderr
    assert json.loads(by_link.stdout)["path"] == str(tmp_path / "a" / "lecture.mp4")
    assert (tmp_path / "a" / "lecture.mp4").read_bytes() == CONTENT
    assert (tmp_path / "b" / "lecture.mp4").read_bytes() == CONTENT
    assert node.end() == (0, "")


@pytest.mark.slow
@pytest.mark.parametrize("way", ["announce", "udp"])
def test_finds_peers_through_a_tracker(
    start_node: Any, p2pkit: Any, shared: Path, tmp_path: Path, way: str
) -> None:
    url = start_node(protocol="tracker").wait_for("tracking")[way]
    node = start_node(
        "--share", str(shared), "--set", f"announce={url}", protocol="bittorrent"
    )
    torrent = node.wait_for("sharing")["torrent"]

    done = get(p2pkit, torrent, tmp_path)

    assert done.returncode == 0, done.stderr
    assert (tmp_path / "lecture.mp4").read_bytes() == CONTENT


@pytest.mark.slow
def test_downloads_a_bare_magnet_link_through_the_dht(
    start_node: Any, p2pkit: Any, shared: Path, tmp_path: Path
) -> None:
    somebody = start_node(protocol="kademlia").listen
    node = start_node(
        "--share", str(shared), "--bootstrap", somebody, protocol="bittorrent"
    )
    link = node.wait_for("sharing")["magnet"].partition("&")[0]

    done = get(p2pkit, link, tmp_path, "--bootstrap", somebody)

    assert done.returncode == 0, done.stderr
    assert (tmp_path / "lecture.mp4").read_bytes() == CONTENT


@pytest.mark.slow
@pytest.mark.parametrize("name", ["lecture.mp4", "my course"])
def test_downloads_from_a_web_seed_alone(
    p2pkit: Any, shared: Path, tmp_path: Path, name: str
) -> None:
    folder = shared.parent / "my course"
    folder.mkdir()
    (folder / "a b").write_bytes(CONTENT[:70_000])
    (folder / "c").write_bytes(CONTENT[:90_000])
    asked: list[str] = []

    class Files(SimpleHTTPRequestHandler):
        def log_message(self, said: str, *more: Any) -> None:
            asked.append(said % more)

    serve = partial(Files, directory=str(shared.parent))
    with ThreadingHTTPServer(("127.0.0.1", 0), serve) as server:
        threading.Thread(target=server.serve_forever).start()
        metainfo, _ = describe_path(shared.parent / name, lambda size: None)
        seeds = (f"http://127.0.0.1:{server.server_port}/",)
        torrent = tmp_path / "x.torrent"
        torrent.write_bytes(replace(metainfo, web_seeds=seeds).torrent())

        done = get(p2pkit, torrent, tmp_path / "in")

        server.shutdown()
    assert done.returncode == 0, done.stderr
    there = [one for one in (tmp_path / "in").rglob("*") if one.is_file()]
    assert there
    for one in there:
        same = shared.parent / one.relative_to(tmp_path / "in")
        assert one.read_bytes() == same.read_bytes()
    assert len(asked) < 10  # one response covers consecutive pieces


@pytest.mark.slow
def test_killed_download_resumes_without_refetching(
    start_node: Any, p2pkit: Any, shared: Path, tmp_path: Path
) -> None:
    node = start_node("--share", str(shared), protocol="bittorrent")
    magnet = node.wait_for("sharing")["magnet"]
    metainfo, _ = describe_path(shared, lambda size: None)
    part = open_store(metainfo, tmp_path).root
    first = subprocess.Popen([*COMMAND, "get", magnet, "--into", str(tmp_path)])
    deadline_s = time.monotonic() + 15
    while not (part.exists() and part.stat().st_blocks) and first.poll() is None:
        assert time.monotonic() < deadline_s
    first.kill()
    first.wait(10)
    with open_store(metainfo, tmp_path) as store:
        pieces = asyncio.run(verify_pieces(metainfo, store, lambda size: None))

    done = get(p2pkit, magnet, tmp_path)

    assert done.returncode == 0, done.stderr
    there = sum(metainfo.piece_size(index) for index in piece_indices(pieces))
    assert json.loads(done.stdout)["fetched"] == len(CONTENT) - there
    assert (tmp_path / "lecture.mp4").read_bytes() == CONTENT
    assert not part.exists()


@pytest.mark.slow
def test_existing_file_with_different_content_is_not_overwritten(
    start_node: Any, p2pkit: Any, shared: Path, tmp_path: Path
) -> None:
    node = start_node("--share", str(shared), protocol="bittorrent")
    magnet = node.wait_for("sharing")["magnet"]
    (tmp_path / "lecture.mp4").write_bytes(b"my own")

    done = get(p2pkit, magnet, tmp_path)

    assert done.returncode == 1
    assert "exists with different content: move it" in done.stderr
    assert (tmp_path / "lecture.mp4").read_bytes() == b"my own"


@pytest.mark.slow
def test_path_traversal_in_a_name_is_sanitized_with_a_note(
    p2pkit: Any, tmp_path: Path
) -> None:
    info = {b"length": 5, b"name": b"../x", b"piece length": 1 << 14}
    torrent = tmp_path / "bad.torrent"
    whole = {b"info": {**info, b"pieces": bytes(20)}, b"announce": b"wss://127.0.0.1"}
    torrent.write_bytes(bencode(whole))

    done = get(p2pkit, torrent, tmp_path / "in")

    assert (done.returncode, done.stdout) == (1, "")
    assert "the name '../x' is saved as '..x'" in done.stderr
    assert sorted(tmp_path.rglob("*")) == [torrent, tmp_path / "in"]


@pytest.mark.slow
def test_stalled_download_reports_what_it_is_waiting_for(
    shared: Path, tmp_path: Path
) -> None:
    link = f"magnet:?xt=urn:btih:{'ab' * 20}&x.pe=127.0.0.1:9"
    child = subprocess.Popen(
        [*COMMAND, "get", link, "--into", str(tmp_path)],
        stderr=subprocess.PIPE,
        text=True,
    )
    assert child.stderr is not None
    with child.stderr as stderr:
        said = stderr.readline()
        child.kill()
        child.wait(10)

    assert said == "p2pkit: waits for a peer: none answers at 1 known addresses\n"


@pytest.mark.slow
def test_magnet_link_without_peers_fails_with_advice(
    p2pkit: Any, tmp_path: Path
) -> None:
    done = get(p2pkit, f"magnet:?xt=urn:btih:{'ab' * 20}", tmp_path)

    assert (done.returncode, done.stdout) == (1, "")
    assert "add --peer HOST:PORT" in done.stderr


@pytest.mark.skipif(sys.platform != "linux", reason="loopback has one address")
def test_local_client_is_dialed_from_a_different_loopback_address(tmp_path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as client:
        client.settimeout(30)
        link = f"magnet:?xt=urn:btih:{'ab' * 20}"
        peer = f"127.0.0.1:{client.getsockname()[1]}"
        command = [*COMMAND, "get", link, "--peer", peer, "--into", str(tmp_path)]
        with subprocess.Popen(command) as child:
            try:
                stream, (host, _) = client.accept()
                stream.close()
            finally:
                child.kill()

    assert host.startswith("127.")
    assert host != "127.0.0.1"
