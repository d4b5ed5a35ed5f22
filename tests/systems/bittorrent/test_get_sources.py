"""`p2pkit get` with nonconforming, refusing or corrupt trackers and web seeds."""

import gzip
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

import pytest

from p2pkit.core.libraries import bdecode, bencode
from p2pkit.systems.bittorrent.protocol.pieces import describe_bytes

CONTENT = b"lecture" * 5_000
INFO = bdecode(describe_bytes("notes", CONTENT).info)
REFUSAL = b"d14:failure reason20:unregistered torrente"


@pytest.fixture
def server():
    """A web server: `replies` maps paths to status and body; `asked` logs requests."""

    announced = threading.Event()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            path, _, query = self.path.partition("?")
            web.asked.append((path, dict(parse_qsl(query, encoding="latin-1"))))
            if path == "/first":
                announced.set()
            elif path == "/notes":  # so that the download ends after the announce
                announced.wait(30)
            status, body = web.replies.get(path, (404, b"no"))
            self.wfile.write(b"HTTP/1.0 %d X\r\n\r\n%s" % (status, body))

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as web:
        web.replies, web.asked, web.url = {}, [], f"http://127.0.0.1:{web.server_port}"
        threading.Thread(target=web.serve_forever, args=(0.02,)).start()
        yield web
        web.shutdown()


def get(p2pkit, folder, trackers=(), seeds=(), info=INFO):
    whole = {
        b"info": info,
        b"announce-list": [[one.encode()] for one in trackers],
        b"url-list": [one.encode() for one in seeds],
    }
    (folder / "t.torrent").write_bytes(bencode(whole))
    return p2pkit("get", str(folder / "t.torrent"), "--into", str(folder), timeout_s=50)


@pytest.mark.slow
def test_download_error_lists_why_each_source_failed(p2pkit, server, tmp_path):
    server.replies = {f"/{n}": (200 + 203 * (n % 2), REFUSAL) for n in range(7)}
    server.replies["/wrong"] = 200, bytes(len(CONTENT))
    trackers = [f"{server.url}/{n}" for n in range(7)] + ["wss://127.0.0.1:1"]

    done = get(p2pkit, tmp_path, trackers, [f"{server.url}/x", f"{server.url}/wrong"])

    assert done.returncode == 1
    assert done.stderr.count("refused: 'unregistered torrent'") == 7
    for cause in (
        "not a valid http",
        "HTTP 404",
        "does not match",
        "no source is left",
    ):
        assert cause in done.stderr


@pytest.mark.slow
def test_a_private_torrent_uses_one_tracker_and_reports_its_progress(
    p2pkit, server, tmp_path
):
    server.replies = {
        "/dead": (200, REFUSAL),
        "/first": (200, gzip.compress(b"d5:peers0:8:intervali60e10:tracker id1:7e\n")),
        "/spare": (200, b"d5:peers0:e"),
        "/notes": (200, CONTENT),
    }
    trackers = [f"{server.url}/{name}" for name in ("dead", "first", "spare")]

    done = get(p2pkit, tmp_path, trackers, [f"{server.url}/"], INFO | {b"private": 1})

    assert done.returncode == 0, done.stderr
    assert "/spare" not in dict(server.asked)
    first = [fields for path, fields in server.asked if path == "/first"]
    assert [(x["event"], x["left"], x["downloaded"]) for x in first] == [
        ("started", "35000", "0"), ("completed", "0", "35000"),
        ("stopped", "0", "35000"),
    ]  # fmt: skip
    assert first[-1]["trackerid"] == "7"
