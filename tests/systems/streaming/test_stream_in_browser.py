"""Chromium plays a peer-to-peer stream, and the live view shows stalled viewers."""

import json
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from p2pkit import Cluster, watch
from p2pkit.protocols import Stream
from tests.support.services import ffmpeg_source, needs
from tests.support.sizes import large

pytestmark = [pytest.mark.slow, pytest.mark.browser]


VIDEO = "document.querySelector('video')"
STATE = f"""() => {{
    const seen = {VIDEO}.getVideoPlaybackQuality();
    return [performance.now() / 1000, seen.totalVideoFrames, seen.droppedVideoFrames];
}}"""

# The camera stamps the stream's current second as eight black or white bits.
STAMP = ",".join(
    ["drawbox=0:0:128:16:black:fill"]
    + [
        f"drawbox={16 * bit}:0:16:16:white:fill:enable='mod(floor(t/{2**bit}),2)'"
        for bit in range(8)
    ]
)
SECOND = f"""() => {{
    const paper = new OffscreenCanvas(320, 180).getContext("2d");
    paper.drawImage({VIDEO}, 0, 0);
    const row = paper.getImageData(0, 8, 128, 1).data;
    return [...Array(8).keys()].reduce((n, i) => n | (row[64 * i + 32] > 128) << i, 0);
}}"""


@pytest.fixture
def start():
    with ExitStack() as stack:

        def start(*command):
            child = subprocess.Popen([*map(str, command)], stdout=subprocess.PIPE)
            stack.enter_context(child)
            stack.callback(child.kill)
            return child

        yield start


def line(child, event):
    return next(x for x in map(json.loads, child.stdout) if x["event"] == event)


@pytest.mark.alone  # the video plays in real time
@needs("ffmpeg")
@pytest.mark.parametrize(
    ("way", "viewers", "seconds"),
    [("mesh", 2, 6), large("mesh", 4, 30), large("trees", 4, 30), large("mesh", 8, 30)],
)
def test_playback_continues_when_a_peer_is_killed(
    visitor, start, tmp_path, way, viewers, seconds
):
    tab = visitor.tab
    if not tab.evaluate("new Audio().canPlayType('application/vnd.apple.mpegurl')"):
        pytest.skip("this Chromium plays no HLS")
    node = (sys.executable, "-m", "p2pkit", "node", "stream", "--listen", "127.0.0.1:0")
    source = start(*node, "--source", tmp_path, "--set", f"way={way}")
    join = "--bootstrap", line(source, "ready")["listen"], "--http", "127.0.0.1:0"
    peers = [start(*node, *join) for _ in range(viewers)]
    said = [line(one, "playing") for one in peers][-1]
    began_s = time.monotonic()
    start(*ffmpeg_source("-re"), "-vf", STAMP, "-hls_time", 1, tmp_path / "camera.m3u8")
    tab.goto(said["url"], wait_until="domcontentloaded")

    def play(for_s):
        until = tab.evaluate(f"{VIDEO}.currentTime") + for_s
        tab.wait_for_function(
            f"{VIDEO}.currentTime > {until}", timeout=60_000, polling=100
        )
        return tab.evaluate(STATE)

    before = play(0.2)
    play(seconds / 6)
    peers[0].kill()
    after = play(seconds * 5 / 6)

    latency_s = time.monotonic() - began_s - tab.evaluate(SECOND)
    took_s, frames, dropped = (b - a for a, b in zip(before, after, strict=True))
    assert [one.poll() for one in (source, *peers[1:])] == [None] * viewers
    source.terminate()
    *sent, last = (x for x in map(json.loads, source.stdout) if "sent_bytes" in x)
    copies = last["sent_bytes"] / sum(one["size_bytes"] for one in sent)
    shown = (frames - dropped) / (25 * took_s)
    sys.stdout.write(f"{shown=:.3f} {latency_s=:.1f} {copies=:.2f}\n")
    assert after[1] >= 0.95 * 25 * seconds
    assert visitor.hosts() == {"127.0.0.1"}
    if seconds >= 30:  # these depend on wall time and need an idle machine
        assert shown >= 0.95
        assert latency_s < 8
        assert copies <= 1.5


def test_live_view_shows_buffer_bars_and_stalled_viewers(visitor):
    with Cluster(Stream, 5, carrier="virtual", seed=7, progress="none") as cluster:
        cluster.wait_ready()[0].film()
        with watch(cluster, where="browser", show=False) as view:
            visitor.open(view.url)
            cluster.advance(3)
            visitor.until(
                "(view, name) => view.scene.bars.get(name)?.buffer > 0", "n03"
            )
            assert visitor.tab.locator("[data-doing=stalled]").count() == 0

            cluster.pause(0)
            cluster.advance(4)

            visitor.wait_for(".p2p-bars [data-doing=stalled]", "n03")
    assert visitor.errors == []
