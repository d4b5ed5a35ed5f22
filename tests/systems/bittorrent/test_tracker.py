"""A tracker, with the test acting as its clients."""

from typing import Any
from urllib.parse import quote_from_bytes

import pytest

from p2pkit.core import Address, FrameTooLarge, RemoteProtocolError
from p2pkit.core.libraries import bdecode, bencode
from p2pkit.systems.bittorrent.protocol import Tracker
from p2pkit.systems.bittorrent.protocol import udp_tracker as udp
from p2pkit.systems.bittorrent.protocol.extensions import unpack_peers
from p2pkit.systems.bittorrent.protocol.tracker import (
    Answer,
    Ask,
    HttpFraming,
    Tracking,
    read_reply,
)
from tests.systems.bittorrent.one_peer import Streams

INFOHASH = bytes(range(120, 140))
"""Includes bytes that are invalid UTF-8."""


def tracker(**settings: Any) -> tuple[Streams, Tracker]:
    ctx = Streams()
    ctx.codec = Tracker.codec
    node = Tracker(ctx, Tracker.Config.of(**settings))
    node.bootstrap([])
    assert ctx.events[0] == Tracking(
        "http://127.0.0.1:6881/announce", "udp://127.0.0.1:6881"
    )
    return ctx, node


def http_get(
    ctx: Streams, node: Tracker, host: str, path: str = "announce", **more: Any
) -> Any:
    params = {"port": 6881, "left": 0, **more}
    query = "&".join(f"{name}={value}" for name, value in params.items())
    target = f"/{path}?info_hash={quote_from_bytes(INFOHASH)}&{query}"
    stream = (host, 50_000)
    node.receive_stream(stream, Ask(target))
    to, answer = ctx.take(Answer)
    assert (to, answer.status) == (stream, 200)
    assert ctx.closed.pop() == stream
    return bdecode(answer.body)


def test_announce_returns_previously_announced_peers() -> None:
    ctx, node = tracker()

    first = http_get(ctx, node, "127.0.0.2")
    second = http_get(ctx, node, "127.0.0.3", left=9)
    third = http_get(ctx, node, "127.0.0.4", event="stopped")

    assert first[b"peers"] == b""
    assert unpack_peers(second[b"peers"]) == [("127.0.0.2", 6881)]
    assert (second[b"complete"], second[b"incomplete"]) == (1, 1)
    assert len(unpack_peers(third[b"peers"])) == 2
    assert http_get(ctx, node, "127.0.0.5", "scrape")[b"files"] == {
        INFOHASH: {b"complete": 1, b"downloaded": 0, b"incomplete": 1}
    }


@pytest.mark.parametrize("compact", [0, 1])
def test_returns_ipv4_and_ipv6_peers(compact: int) -> None:
    ctx, node = tracker()
    http_get(ctx, node, "127.0.0.2")
    http_get(ctx, node, "::1")

    answer = http_get(ctx, node, "127.0.0.3", compact=compact)

    peers, interval_s = read_reply(bencode(answer))[:2]
    assert (sorted(peers), interval_s) == ([("127.0.0.2", 6881), ("::1", 6881)], 60.0)


def test_parses_dictionary_peers_and_skips_invalid_entries() -> None:
    fit = {b"ip": b"127.0.0.2", b"peer id": bytes(20), b"port": 6881}
    odd = [{b"ip": b"a.example"}, {b"ip": 7}, {b"port": 0}, {b"port": b"x"}]
    peers = [7, {}, *(fit | one for one in odd), fit]

    assert read_reply(bencode({b"peers": peers})).peers == [("127.0.0.2", 6881)]
    assert read_reply(bencode({b"failure reason": b"no"})).failure == "no"
    with pytest.raises(RemoteProtocolError):
        read_reply(b"<html>")


def test_peer_expires_when_it_stops_announcing() -> None:
    ctx, node = tracker(interval_s=60)
    http_get(ctx, node, "127.0.0.2")

    ctx.advance(121)

    assert http_get(ctx, node, "127.0.0.3")[b"peers"] == b""


def test_peer_list_is_bounded() -> None:
    ctx, node = tracker(max_peers=10)

    for port in range(1, 100):
        http_get(ctx, node, "127.0.0.2", port=port)

    assert len(unpack_peers(http_get(ctx, node, "127.0.0.3")[b"peers"])) == 10


@pytest.mark.parametrize("port", ["", "0", "65536", "-1", "x", "9" * 5000])
def test_invalid_request_is_rejected_with_a_reason(port: str) -> None:
    ctx, node = tracker()

    assert b"failure reason" in http_get(ctx, node, "127.0.0.2", port=port)
    node.receive_stream(("127.0.0.2", 9), Ask("/secrets"))

    assert ctx.take(Answer)[1].status == 404


def connection(ctx: Streams, node: Tracker, at: Address) -> bytes:
    node.receive(at, udp.Connect(udp.PROTOCOL_ID, b"once"))
    to, answer = ctx.take(udp.Connected)
    assert (to, answer.tid) == (at, b"once")
    return bytes(answer.connection)


def announce(connection: bytes, left: int, event: int = 0) -> udp.Announce:
    them = bytes(20)
    return udp.Announce(
        connection, b"next", INFOHASH, them, 0, left, 0, event, 0, 0, -1, 6881
    )


def test_http_and_udp_announces_share_one_peer_list() -> None:
    ctx, node = tracker()
    http_get(ctx, node, "127.0.0.2")
    at = ("127.0.0.3", 50_000)
    known = connection(ctx, node, at)

    node.receive(at, announce(known, left=0, event=udp.EVENTS.index("completed")))
    node.receive(at, udp.Scrape(known, b"last", INFOHASH + bytes(20)))

    answer = ctx.take(udp.Announced)[1]
    assert unpack_peers(answer.peers) == [("127.0.0.2", 6881)]
    assert (answer.seeders, answer.leechers) == (2, 0)
    counts = udp.pack_counts([(2, 1, 0), (0, 0, 0)])
    assert ctx.take(udp.Scraped)[1] == udp.Scraped(b"last", counts)
    assert len(unpack_peers(http_get(ctx, node, "127.0.0.4")[b"peers"])) == 2


def test_connection_id_is_valid_for_any_port_of_its_host() -> None:
    ctx, node = tracker()
    known = connection(ctx, node, ("127.0.0.2", 50_000))

    node.receive(("127.0.0.2", 50_001), announce(known, left=0))

    assert ctx.take(udp.Announced)[1].seeders == 1


def test_rejects_spoofed_or_expired_connection_id() -> None:
    ctx, node = tracker()
    known = connection(ctx, node, ("127.0.0.2", 50_000))

    node.receive(("127.0.0.9", 50_000), announce(known, left=0))
    ctx.advance(181)
    node.receive(("127.0.0.2", 50_000), announce(known, left=0))

    assert ctx.take(udp.Refused)[1].reason == b"connect first"
    assert ctx.take(udp.Refused)[1].reason == b"connect first"
    assert INFOHASH not in node.torrents


@pytest.mark.parametrize("size", [0, 3, 15, 97])
def test_rejects_truncated_udp_request(size: int) -> None:
    whole = Tracker.codec.encode(announce(udp.PROTOCOL_ID, left=1))

    assert Tracker.codec.decode(whole) == announce(udp.PROTOCOL_ID, left=1)
    with pytest.raises(RemoteProtocolError):
        Tracker.codec.decode(whole[:size])


def test_rejects_oversized_http_request() -> None:
    framing, buffer = HttpFraming(), bytearray(b"GET /" + b"a" * 70_000)

    with pytest.raises(FrameTooLarge, match="headers have not ended"):
        framing.split(buffer)
    with pytest.raises(FrameTooLarge, match="bytes were announced"):
        framing.split(bytearray(b"GET / HTTP/1.0\r\nContent-Length: 99999999\r\n\r\n"))
