"""End-to-end tests of `p2pkit node ipfs`, its gateway, and `p2pkit get`."""

import json
import subprocess
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from random import Random

import pytest
from typer.testing import CliRunner

from p2pkit.cli.app import app
from p2pkit.systems.ipfs.protocol import Blocks, Cid, ContentError, add, car, export_car
from p2pkit.systems.ipfs.protocol.bitswap import Bitswap, Want
from p2pkit.systems.ipfs.protocol.ledger import Ledger
from p2pkit.systems.ipfs.service import open_blocks
from tests.systems.ipfs.dags import BAD

pytestmark = pytest.mark.sockets


FILM = Random(7).randbytes(1_000_000)
TREE = {"film.mp4": FILM, "<a> ü": {"zeros": bytes(3 << 18)}}
ROOT = add(TREE, BLOCKS := Blocks())


@contextmanager
def running(*options):
    command = [sys.executable, "-m", "p2pkit", "node", "ipfs", *options]
    command += ["--listen", "127.0.0.1:0", "--gateway", "127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        try:
            status = {}
            while not {"neighbors", "gateway"} <= status.keys():
                status |= json.loads(child.stdout.readline())
            yield status
        finally:
            child.terminate()
            assert child.wait(30) == 0


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shared")
    (folder / "film.mp4").write_bytes(FILM)
    (folder / ".secret").write_bytes(b"stays here")
    (folder / "<a> ü").mkdir()
    (folder / "<a> ü" / "zeros").write_bytes(bytes(3 << 18))
    with running("--share", folder) as said:
        assert said["cid"] == str(ROOT)
        yield said


def ask(node, path: str, **headers: str) -> tuple[int, bytes]:
    with closing(HTTPConnection(node["gateway"].removeprefix("http://"))) as http:
        http.request("GET", f"/ipfs/{path}", headers=headers)
        response = http.getresponse()
        return response.status, response.read()


def get(what, into: Path, *peers: str):
    options = [f"--into={into}", *(f"--peer={one}" for one in peers)]
    return CliRunner().invoke(app, ["get", str(what), *options], catch_exceptions=False)


@pytest.mark.slow
@pytest.mark.essential
def test_get_fetches_once_and_overwrites_nothing(node, tmp_path) -> None:
    first, again = (get(ROOT, tmp_path, node["multiaddress"]) for _ in range(2))

    assert json.loads(first.stdout)["fetched"] == BLOCKS.size_bytes
    assert json.loads(again.stdout)["fetched"] == 0
    assert [one.name for one in tmp_path.iterdir()] == [str(ROOT)]
    assert (tmp_path / str(ROOT) / "film.mp4").read_bytes() == FILM

    (tmp_path / "film.mp4").write_bytes(b"mine")
    assert (
        "different content" in get(f"{ROOT}/film.mp4", tmp_path, node["listen"]).stderr
    )
    assert (tmp_path / "film.mp4").read_bytes() == b"mine"


def test_corrupt_block_on_disk_does_not_affect_other_blocks(tmp_path) -> None:
    path, ledger, bad = tmp_path / "blocks.car", Ledger(9), Cid.of(b"first")
    ledger.on_wants(Bitswap([Want(bad)]))
    with open_blocks(tmp_path, path.name) as blocks:
        add({"a": b"first", "b": 3 * FILM}, blocks, "cid-v1")
        others = set(blocks) - {bad}
        path.write_bytes(path.read_bytes().replace(b"first", b"worst"))
        assert ledger.answer(blocks) == Bitswap(has={bad: False})

    with open_blocks(tmp_path, path.name) as blocks:
        assert set(blocks) == others

    path.write_bytes(headless := path.read_bytes()[1:])
    with pytest.raises(ContentError, match="move it"), open_blocks(tmp_path, path.name):
        pass
    assert path.read_bytes() == headless


def test_get_resumes_after_an_interruption_mid_block(node, tmp_path) -> None:
    (tmp_path / f"{ROOT}.part").write_bytes(export_car(ROOT, BLOCKS)[:-1000])

    said = json.loads(get(ROOT, tmp_path, node["multiaddress"]).stdout)

    assert 0 < said["fetched"] < 1 << 18
    assert Path(said["path"], "film.mp4").read_bytes() == FILM


@pytest.mark.parametrize(
    ("what", "peers", "why"),
    [
        (ROOT, [], "add --peer"),
        (str(ROOT)[:-1], [], "is not a CID"),
        (ROOT, ["/ip4/127.0.0.1/udp/1/quic-v1"], "plain TCP address"),
    ],
)
def test_get_reports_invalid_arguments(tmp_path, what, peers, why) -> None:
    assert why in get(what, tmp_path, *peers).stderr


@pytest.mark.slow
@pytest.mark.parametrize("why", BAD)
def test_malicious_car_gives_a_one_line_error_and_writes_no_files(
    tmp_path, why: str
) -> None:
    root, archive = BAD[why](blocks := Blocks()), tmp_path / "bad.car"
    sections = b"".join(car.section(cid, blocks[cid]) for cid in blocks)
    archive.write_bytes(car.header(root) + sections)

    result = get(archive, tmp_path)

    assert (result.exit_code, result.stderr.count("\n")) == (1, 1)
    assert why in result.stderr
    assert list(tmp_path.iterdir()) == [archive]


def test_the_gateway_serves_blocks_cars_files_and_listings(node) -> None:
    as_v1 = Cid(1, ROOT.codec, ROOT.hash, ROOT.digest)
    archive = ask(node, ROOT, Accept="application/vnd.ipld.car; version=1")
    part = ask(node, f"{ROOT}/film.mp4", Range="bytes=262000-262999")

    assert ask(node, f"{as_v1}?format=raw") == (200, BLOCKS[ROOT])
    assert ask(node, "bafkqaaa?format=raw") == (200, b"")
    assert archive == (200, export_car(ROOT, BLOCKS))
    assert part == (206, FILM[262_000:263_000])
    assert "&lt;a&gt; ü" in ask(node, ROOT)[1].decode()


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("nonsense", 400),
        (f"{ROOT}?format=zip", 400),
        (f"{ROOT}?format=car&dag-scope=some", 400),
        (f"{ROOT}/film.mp4?format=car&entity-bytes=9:1", 400),
        (f"{ROOT}/.secret", 404),
        (f"{Cid.of(b'unknown')}?format=car", 404),
    ],
)
def test_gateway_rejects_bad_requests_with_the_specified_status(node, path, status):
    assert ask(node, path)[0] == status


@pytest.mark.slow
def test_a_gateway_fetches_from_its_neighbor_and_keeps_its_state(node, tmp_path):
    with running("--bootstrap", node["listen"], "--state", tmp_path) as second:
        assert ask(second, ROOT, **{"Cache-Control": "only-if-cached"})[0] == 412
        assert ask(second, f"{ROOT}/film.mp4") == (200, FILM)

    with running("--state", tmp_path) as alone:
        assert ask(alone, f"{ROOT}/film.mp4") == (200, FILM)


@pytest.mark.slow
def test_a_web_site_is_served_cached_and_open_to_local_pages_only(tmp_path):
    (tmp_path / "index.html").write_text("<h1>hi</h1>")
    with (
        running("--share", tmp_path) as said,
        closing(HTTPConnection(said["gateway"].removeprefix("http://"))) as http,
    ):

        def request(path, method="GET", **headers):
            http.request(method, f"/ipfs/{said['cid']}{path}", headers=headers)
            response = http.getresponse()
            return response.status, response.read(), response.headers

        assert request("")[2]["Location"] == f"/ipfs/{said['cid']}/"
        status, body, headers = request("/")
        assert (status, body) == (200, b"<h1>hi</h1>")
        assert request("/", **{"If-None-Match": headers["Etag"]})[:2] == (304, b"")
        for method in ("GET", "OPTIONS"):
            allowed = [
                request("/", method, Origin=one)[2]["Access-Control-Allow-Origin"]
                for one in ("http://localhost:8888", "http://127.0.0.1.invalid")
            ]
            assert allowed == ["http://localhost:8888", None]
