"""Wireshark recognizes every KRPC packet that our nodes send; none is malformed."""

import asyncio
import os
import shutil
import socket
from pathlib import Path

import pytest

from p2pkit.core import Address, Id
from p2pkit.net import Network
from p2pkit.protocols import Kademlia
from tests.protocols.kademlia.krpc_client import KrpcClient, Signer
from tests.support.dumpcap import capture
from tests.support.wireshark import tshark

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets,
    pytest.mark.skipif(
        not (shutil.which("tshark") and shutil.which("dumpcap")),
        reason="tshark is not installed: apt-get install tshark",
    ),
]

TIMEOUT_S = 20.0
NODES = 16
SENTINEL = b"end of this capture!"
BAD_PACKET_FILTER = "_ws.malformed || (udp && !bt-dht)"
METHODS = {
    b"ping",
    b"find_node",
    b"get_peers",
    b"announce_peer",
    b"get",
    b"put",
    b"sample_infohashes",
}


async def traffic(path: Path) -> None:
    """Exercise every operation on a small overlay, then wait for the capture."""
    async with Network(seed=7) as network:
        nodes = [
            network.add(f"n{i:02}", Kademlia, (f"127.255.41.{i + 1}", 0))
            for i in range(NODES)
        ]
        for i, node in enumerate(nodes):
            known = [nodes[0].me.address] if i else []
            await network.run(node.protocol.bootstrap(known), TIMEOUT_S)
        one, other = nodes[3].protocol, nodes[11].protocol
        for value in (b"bytes", 7, [b"a", [1]], {b"k": {b"v": 2}}, b"x" * 996):
            key = await network.run(one.put(value), TIMEOUT_S)
            assert await network.run(other.get(key), TIMEOUT_S) == value
        secret = os.urandom(32)
        for salt in (b"", b"salt"):
            put = one.put_mutable(secret, b"signed", seq=1, salt=salt)
            await network.run(put, TIMEOUT_S)
        infohash = Id.parse(os.urandom(20))
        await network.run(one.announce(infohash, 6999), TIMEOUT_S)
        assert await network.run(other.get_peers(infohash), TIMEOUT_S)
        # tshark flags any empty string as malformed, including the one that BEP 51
        # requires from a node without torrents, so query only nodes that have one.
        holders = [n for n in nodes if infohash in n.protocol.inspect()["peers"]]
        for node in holders:
            if node.protocol is not one:
                await network.run(one.sample_infohashes(node.me), TIMEOUT_S)
        await asyncio.to_thread(trigger_errors, nodes[0].me.address)
        assert await network.run_until(lambda: SENTINEL in path.read_bytes(), TIMEOUT_S)


def trigger_errors(node: Address) -> None:
    """Trigger each KRPC error on a node, then send the end-of-capture sentinel."""
    asker, signer = KrpcClient(node, "127.255.41.209"), Signer()
    token = asker.ask(b"get", target=signer.target)[b"token"]
    fields = signer.signed(b"x", 3) | {"token": token}
    assert asker.refused(b"vote") == 204
    assert asker.refused(b"put", **(fields | {"token": b"wrong"})) == 203
    assert asker.refused(b"put", **(fields | {"v": b"x" * 997})) == 205
    assert asker.refused(b"put", **(fields | {"v": b"y"})) == 206
    asker.ask(b"put", **fields)
    assert asker.refused(b"put", cas=2, **fields) == 301
    older = signer.signed(b"w", 2) | {"token": token}
    assert asker.refused(b"put", **older) == 302
    asker.close()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as last:
        last.bind(("127.255.41.208", 0))
        last.connect(last.getsockname())
        last.send(b"d1:ad2:id20:" + SENTINEL + b"e1:q4:ping1:t2:zz1:y1:qe")


@pytest.fixture(scope="module")
def captured(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("tshark") / "overlay.pcap"
    with capture(path, "udp and net 127.255.41.0/24"):
        asyncio.run(traffic(path))
    return path


def test_every_packet_is_dissected_and_none_is_malformed(captured: Path) -> None:
    named = tshark(captured, "-Y", "bt-dht", "-T", "fields", "-e", "frame.number")

    assert tshark(captured, "-Y", BAD_PACKET_FILTER) == []
    assert len(named) > 20 * NODES


def test_capture_holds_every_query_and_error(captured: Path) -> None:
    raw = captured.read_bytes()

    for method in METHODS:
        assert b"1:q%d:%s" % (len(method), method) in raw
    for code in (203, 204, 205, 206, 301, 302):
        assert b"1:eli%de" % code in raw
