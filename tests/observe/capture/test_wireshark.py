"""Wireshark reads our captures and decodes them as scapy and our table do."""

from collections import Counter

import pytest

from p2pkit import Cluster
from p2pkit.core import Id
from p2pkit.observe.capture import Packets
from p2pkit.protocols import Gnutella, Kademlia
from tests.support.capturing import packet_socket
from tests.support.wireshark import complaints, fields, needs_tshark

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, TCP
from scapy.sessions import TCPSession

from p2pkit.observe.capture.layers.gnutella import Gnutella as GnutellaLayer
from p2pkit.observe.capture.layers.krpc import KRPC

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets,
    needs_tshark,
    pytest.mark.timeout(90),  # a cluster, and tshark's start
]

PORT = 6346
AS_GNUTELLA = ("-d", f"tcp.port=={PORT},gnutella")
METHODS = {
    b"ping": "Ping", b"find_node": "FindNode", b"get_peers": "GetPeers",
    b"announce_peer": "AnnouncePeer", b"get": "Get", b"put": "Put",
}  # fmt: skip


SOURCES = ["ring", "tap"]
"""Capture sources: the kernel's ring, or the nodes' own taps."""


@pytest.fixture(scope="module", params=SOURCES)
def dht(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Packets:
    """A capture of DHT nodes that use every request type."""
    if request.param == "ring":
        packet_socket().close()
    path = tmp_path_factory.mktemp("dht") / "dht.pcapng"
    torrent = Id.parse(bytes(range(20)))
    with Cluster(Kademlia, 8, 2, seed=7, progress="none") as cluster:
        cluster.wait_ready()
        with cluster.capture(path, request.param) as packets:
            assert cluster[5].get(cluster[1].put(b"hello")) == b"hello"
            cluster[2].announce(torrent, 6999)
            assert cluster[6].get_peers(torrent)
            cluster[3].lookup(torrent)
            cluster[4].ping(cluster[7].address)
    return packets


@pytest.fixture(scope="module", params=SOURCES)
def search(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Packets:
    """A capture of servents that shake hands, search and fetch."""
    if request.param == "ring":
        packet_socket().close()
    path = tmp_path_factory.mktemp("search") / "search.pcapng"
    with Cluster(Gnutella, 6, 2, seed=7, port=PORT, progress="none") as cluster:
        cluster.wait_ready()
        cluster[4].share("a small world.txt", b"abc" * 1000)
        with cluster.capture(path, request.param) as packets:
            cluster.kill(1)
            cluster.restart(1)
            cluster.wait_ready()
            peer = next(iter(cluster.graph()["n01"]))
            cluster[1].ping(cluster[int(peer[1:])].address)
            hits = cluster[2].search("small world")
            assert len(cluster[3].fetch(hits[0])) == 3000
    return packets


def krpc_kind(kind: bytes, method: bytes | None) -> str:
    """Return p2pkit's name for a KRPC message type."""
    if kind == b"q":
        return METHODS[method or b""]
    return "Reply" if kind == b"r" else "Error"


def tshark_kind(strings: list[str]) -> str:
    """Return the type of a message from its bencoded strings, in wire order."""
    kind = strings[-1].encode()
    method = strings[strings.index("q") + 1].encode() if kind == b"q" else None
    return krpc_kind(kind, method)


def test_tshark_recognizes_every_dht_packet(dht: Packets) -> None:
    assert len(dht) > 50
    assert complaints(dht.path, "udp && !bt-dht") == []


def test_tshark_scapy_and_our_table_agree_on_every_message_of_the_dht(
    dht: Packets,
) -> None:
    name = "bt-dht.bencoded.string"

    theirs = [tshark_kind(one[name]) for one in fields(dht.path, "bt-dht", name)]
    scapys = [krpc_kind(one[KRPC].y, one[KRPC].q) for one in dht[:]]

    assert theirs == scapys == list(dht.table()["type"])
    assert set(theirs) >= {"Ping", "FindNode", "GetPeers", "AnnouncePeer", "Put", "Get"}


def test_tshark_and_scapy_agree_on_every_transaction(dht: Packets) -> None:
    shown = fields(
        dht.path, "bt-dht", "bt-dht.bencoded.string", "udp.srcport", "ip.src"
    )

    for one, packet in zip(shown, dht[:], strict=True):
        strings = one["bt-dht.bencoded.string"]
        tid = bytes.fromhex(strings[strings.index("t") + 1])
        assert tid == packet[KRPC].t
        assert one["ip.src"] == [packet[IP].src]


def reassembled_messages(packets: Packets) -> list[GnutellaLayer]:
    """Return every message that scapy's session finds in a capture, in order.

    TCP retransmissions, caused by a slow peer, are skipped.
    """
    session, found, seen = TCPSession(), [], set()
    for packet in packets[:]:
        if TCP in packet and packet[TCP].payload:
            where = packet[IP].src, packet[TCP].sport, packet[IP].dst, packet[TCP].dport
            if (*where, packet[TCP].seq) in seen:
                continue
            seen.add((*where, packet[TCP].seq))
        whole = session.process(packet)
        if whole is not None and TCP in whole:
            layers = whole[TCP].payload.iterpayloads()
            found += [one for one in layers if isinstance(one, GnutellaLayer)]
    return found


def test_no_message_of_gnutella_is_malformed(search: Packets) -> None:
    assert complaints(search.path, "_ws.expert.group == 0x07000000", *AS_GNUTELLA) == []


def test_tshark_and_scapy_agree_on_every_message_of_gnutella(search: Packets) -> None:
    names = tuple(
        f"gnutella.header.{one}" for one in ("payload", "ttl", "hops", "size")
    )

    shown = fields(search.path, "gnutella.header.payload", *names, options=AS_GNUTELLA)
    theirs = Counter(
        tuple(int(value, 0) for value in message)
        for one in shown
        for message in zip(*(one[name] for name in names), strict=True)
    )
    scapys = Counter(
        (one.PayloadType, one.TTL, one.Hops, one.PayloadLength)
        for one in reassembled_messages(search)
    )

    assert theirs == scapys
    assert {kind for kind, *_ in theirs} >= {0x00, 0x01, 0x80, 0x81}
