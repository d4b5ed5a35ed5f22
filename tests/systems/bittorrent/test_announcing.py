"""When a peer re-announces, and which tracker URLs it may not contact."""

import asyncio

import pytest

from p2pkit.net import Network
from p2pkit.protocols import BitTorrent
from p2pkit.systems.bittorrent.protocol import Magnet
from p2pkit.systems.bittorrent.protocol.tracker import TrackerReply
from p2pkit.systems.bittorrent.service.trackers import MIN_INTERVAL_S, Announcer
from p2pkit.systems.bittorrent.service.web_client import PermanentError, split_url


@pytest.mark.parametrize(
    ("body", "wait_s"),
    [
        (b"d8:intervali900ee", MIN_INTERVAL_S),
        (b"d8:intervali900e12:min intervali300ee", 300),
    ],
)
def test_node_without_peers_reannounces_at_the_minimum_interval(body, wait_s):
    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + body)
        writer.close()

    async def announce():
        server = await asyncio.start_server(answer, "127.0.0.1", 0)
        async with server, Network(seed=7) as network:
            node = network.add("n00", BitTorrent, ("127.0.0.1", 0))
            node.protocol.learn(Magnet(bytes(20)))
            url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
            return await Announcer(url, node, print)._announce("started")

    assert asyncio.run(announce()) == wait_s


def test_error_for_a_non_loopback_url_names_the_required_option():
    with pytest.raises(PermanentError, match="pass --allow-outside"):
        split_url("http://tracker.invalid/announce", ("http",), outside=False)


@pytest.mark.parametrize("turns", range(8))
def test_completed_event_is_sent_once_even_on_immediate_stop(turns, monkeypatch):
    events, progress = [], {"downloaded": 1}
    monkeypatch.setattr(
        "p2pkit.systems.bittorrent.service.trackers._progress", lambda _: progress
    )

    async def download_and_stop():
        async with Network(seed=7) as network:
            node = network.add("n00", BitTorrent, ("127.0.0.1", 0))
            node.protocol.learn(Magnet(bytes(20)))
            announcer = Announcer("http://127.0.0.1/", node, print)
            started = asyncio.Event()

            async def ask(name, event):
                events.append(event)
                started.set()
                await asyncio.sleep(0)
                return TrackerReply([], 60)

            announcer._request = ask
            running = asyncio.create_task(announcer.run(asyncio.Lock()))
            await started.wait()
            node.protocol.complete.finish(None)
            for _ in range(turns):  # event loop iterations
                await asyncio.sleep(0)
            await announcer.stop(running)

    asyncio.run(download_and_stop())
    assert events == ["started", "completed", "stopped"]
