"""`p2pkit play`: a player can seek in a file that is still downloading."""

import json
import random
import subprocess
from contextlib import contextmanager
from urllib.request import ProxyHandler, Request, build_opener

import pytest

from tests.support.command_line import COMMAND
from tests.support.services import ffmpeg_source, needs
from tests.support.sizes import thorough

pytestmark = pytest.mark.timeout(120)


@contextmanager
def playing(start_node, path, into, upload):
    options = "--share", str(path), "--set", f"max_upload={upload}"
    magnet = start_node(*options, protocol="bittorrent").wait_for("sharing")["magnet"]
    command = [*COMMAND, "play", magnet, "--into", str(into)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as child:
        try:
            yield child, json.loads(child.stdout.readline())["url"]
        finally:
            child.terminate()


def read(url, span):
    request = Request(url, headers={"Range": f"bytes={span}"})
    with build_opener(ProxyHandler({})).open(request) as answer:
        return answer.read()


@pytest.mark.sockets
@pytest.mark.slow
def test_range_request_is_served_before_the_download_completes(start_node, tmp_path):
    film, folder = random.Random(7).randbytes(20_000_000), tmp_path / "films"
    folder.mkdir()
    (folder / "a.txt").write_text("comes first")
    (folder / "día 1#.mp4").write_bytes(film)

    with playing(start_node, folder, tmp_path / "into", 100_000) as (_, url):
        assert read(url, "15000000-15099999") == film[15_000_000:15_100_000]

    assert not (tmp_path / "into/films").exists()


@thorough
def test_keeps_serving_after_completion_and_after_a_restart(start_node, tmp_path):
    (tmp_path / "a.mp4").write_bytes(film := random.Random(7).randbytes(100_000))

    for fetched in len(film), 0:
        with playing(start_node, tmp_path / "a.mp4", tmp_path / "b", 1e7) as (
            child,
            url,
        ):
            assert json.loads(child.stdout.readline())["fetched"] == fetched
            assert read(url, "0-") == film
        assert child.returncode == 0


@thorough
@needs("ffmpeg")
def test_ffmpeg_seeks_to_the_right_frame(start_node, tmp_path):
    def frame(where):
        options = "-ss", "50", "-i", where, "-an", "-frames:v", "1", "-f", "md5", "-"
        return subprocess.check_output(["ffmpeg", "-nostdin", "-v", "error", *options])

    subprocess.run(
        [*ffmpeg_source(), "-t", "60", film := tmp_path / "a.mp4"], check=True
    )

    with playing(start_node, film, tmp_path / "into", 100_000) as (_, url):
        assert frame(url) == frame(film)

    assert not (tmp_path / "into/a.mp4").exists()
