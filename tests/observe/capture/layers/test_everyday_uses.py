"""Scapy's everyday uses, a replay and a reflection, in each kind of network."""

import socket
from ctypes.util import find_library

import pytest

from p2pkit import Cluster
from p2pkit.cluster.processes.private import why_no_private_network
from p2pkit.core import CaptureError, ClusterError, TransportError
from p2pkit.observe.capture import Packets
from p2pkit.protocols import Kademlia

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, TCP, UDP, in4_pseudoheader
from scapy.sendrecv import sniff
from scapy.utils import checksum, rdpcap, wrpcap

from p2pkit.classroom.lectures.testbed import add_victim
from p2pkit.observe.capture.layers import KRPC, _sniff_options
from p2pkit.observe.capture.layers.workbench import build_all

pytestmark = pytest.mark.sockets

MODES = {
    "private": {"network": "private"},
    "host": {},
    "shared": {"addresses": "shared"},
}
PING = KRPC(q="ping", t="zz", a={"id": 7})
needs_libpcap = pytest.mark.skipif(not find_library("pcap"), reason="needs libpcap")


def started(mode, **settings):
    if mode == "private" and (why := why_no_private_network()):
        pytest.skip(f"needs a private network: {why}")
    options = {"seed": 3, "look_around_s": 900, **MODES[mode], **settings}
    return Cluster(Kademlia, 4, 1, **options).wait_ready()


@pytest.fixture(scope="module", params=MODES)
def cluster(request):
    with started(request.param) as running:
        yield running


def require_sniffing(cluster):
    try:
        cluster.sniff(timeout=0)
    except TransportError as error:
        pytest.skip(f"needs the right to open packet sockets: {error}")


def capture_forged(cluster, packet):
    """Forge a request; return the capture, and what was sent back to its source."""
    address = packet.dst, packet.dport
    peer = next(node for node in cluster if node.address != address)
    source = (
        "ring" if cluster.network == "private" else "tap"
    )  # as for an ordinary user
    with cluster.capture(source=source) as packets:
        cluster.forge(packet)
        peer.ping(address)  # is answered after the forged request
    ends = (*address, packet.src, packet.sport)
    return packets, packets.filter(
        lambda sent: (sent[IP].src, sent.sport, sent[IP].dst, sent.dport) == ends
    )


def test_a_capture_works_as_a_packet_list(tmp_path, capsys):
    packets = Packets.sample("forged")
    path = str(tmp_path / "copy.pcap")

    packets.summary()
    wrpcap(path, packets)

    assert len(capsys.readouterr().out.splitlines()) == len(packets[UDP]) == 8
    assert len(packets[TCP]) == 0
    assert len(packets + packets) == 16
    assert list(map(bytes, rdpcap(path))) == list(map(packets.data, range(8)))
    assert not hasattr(packets, "sumary")


@needs_libpcap
def test_a_filter_selects_packets(cluster):
    require_sniffing(cluster)
    host, port = cluster[1].address
    expression = f"src host {host} and src port {port} and net 127.0.0.0/8"
    with (
        cluster.sniffer(filter=expression) as some,
        cluster.sniffer(filter="tcp") as tcp,
    ):
        cluster[1].put(b"filtered")

    assert {(packet[IP].src, packet.sport) for packet in some.results} == {(host, port)}
    assert len(tcp.results) == 0


@pytest.mark.slow
@needs_libpcap
def test_a_filter_admits_no_traffic_of_other_programs(cluster):
    require_sniffing(cluster)
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        with cluster.sniffer(filter=f"udp port {other.getsockname()[1]}") as heard:
            other.sendto(b"unrelated", other.getsockname())

    assert len(heard.results) == 0


@pytest.mark.slow
def test_sniff_takes_a_timeout_and_a_started_callback(cluster):
    require_sniffing(cluster)
    found = cluster.sniff(
        count=2,
        timeout=20,
        lfilter=lambda packet: b"1:t2:zz" in bytes(packet),
        started_callback=lambda: cluster.sr1(PING, node=cluster[2]),
    )

    assert (found[1][IP].src, found[1].sport) == cluster[2].address


def test_options_that_cannot_apply_are_refused(cluster):
    refused = {"iface": "lo", "promisc": True, "cuont": 1, "filter": "udp and and"}
    for name, value in refused.items():
        with pytest.raises(CaptureError, match=f"{name}="):
            cluster.sniffer(**{name: value})


def test_missing_facilities_name_their_replacement(cluster, monkeypatch):
    def without_libpcap(*_, **__):
        raise ImportError

    monkeypatch.setattr(_sniff_options, "compile_filter", without_libpcap)
    monkeypatch.delattr(socket, "AF_PACKET", raising=False)

    with pytest.raises(CaptureError, match=r"install libpcap.*lfilter"):
        cluster.sniffer(filter="udp")
    with pytest.raises(TransportError, match=r"cluster\.capture"):
        cluster.sniffer()


def test_a_node_of_another_cluster_is_refused(cluster):
    other = Cluster(Kademlia, 2, carrier="virtual")
    with other, pytest.raises(ClusterError, match="another cluster"):
        cluster.sr1(PING, node=other[1])


@pytest.mark.parametrize("layer", [UDP, TCP])
def test_only_an_unfinished_checksum_is_changed(layer):
    right = bytes(
        IP(src="127.1.0.1", dst="127.1.1.1") / layer(sport=9, dport=9) / b"odd"
    )
    packet = IP(right)
    pseudo_header = in4_pseudoheader(packet.proto, packet, len(packet[layer]))

    packet[layer].chksum = checksum(pseudo_header) ^ 0xFFFF
    assert build_all([packet]) == [right]
    packet[layer].chksum = 0xBAD
    assert build_all([packet]) == [bytes(packet)]


@pytest.mark.slow
def test_a_replay_is_stored_until_the_sequence_number_has_grown(cluster, caplog):
    def answers():
        packets, returned = capture_forged(cluster, put)
        assert "1 datagram had a forged source" in str(packets.balance)
        assert "forged Put" in str(packets.ledger())
        return [sent[KRPC].y for sent in returned if sent[KRPC].t == put[KRPC].t]

    with cluster.capture() as recorded:
        cluster[1].put_mutable(bytes(32), b"old", seq=1)
    put = next(packet[IP] for packet in recorded if packet[KRPC].q == b"put")

    assert answers() == [b"r"]
    cluster[1].put_mutable(bytes(32), b"new", seq=2)
    assert answers() == [b"e"]
    assert "wrong checksum" not in caplog.text
    if cluster.network == "private":
        put[UDP].chksum = 0xBAD
        _, returned = capture_forged(cluster, put)
        assert put[KRPC].t not in [sent[KRPC].t for sent in returned]
        assert "wrong checksum" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize(("limit", "low", "high"), [(0, 8, 12), (1, 0, 1)])
def test_reflection_amplifies_only_without_the_defense(mode, limit, low, high):
    with started(mode, max_reply_factor=limit, check_sends=1) as cluster:
        key = cluster[0].put(b"x" * 900)
        victim = add_victim(cluster).address
        server = cluster[1].address
        headers = IP(src=victim[0], dst=server[0]) / UDP(
            sport=victim[1], dport=server[1]
        )
        request = headers / KRPC(q="get", t="aa", a={"id": 7, "target": int(key)})
        _, reflected = capture_forged(cluster, request)

    assert low < sum(len(packet[IP]) for packet in reflected) / len(request) < high


@pytest.mark.slow
@pytest.mark.parametrize("cluster", [m for m in MODES if m != "shared"], indirect=True)
def test_a_kernel_capture_says_when_it_cannot_see_a_forgery(cluster, capsys):
    require_sniffing(cluster)
    with cluster.capture(source="ring") as recorded:
        cluster[0].ping(cluster[1].address)
    with cluster.capture(source="ring"):
        cluster.forge(recorded[0][IP])

    assert ('source="tap"' in capsys.readouterr().out) is (cluster.network == "host")


def test_sr1_takes_the_keywords_of_scapy(cluster):
    ignored = KRPC(t="no", y="r", r={"id": 7})

    assert cluster.sr1(PING, node=2, timeout=20, verbose=0).answers(PING)
    assert cluster.sr1(ignored, node=2, timeout_s=3600, timeout=0.01) is None
    with pytest.raises(ClusterError, match="verbose="):
        cluster.sr1(PING, node=2, verbose=1)


def test_other_habits_are_told_what_to_write(cluster):
    packets = Packets.sample("forged")
    with pytest.raises(AttributeError, match=r"cluster\.send_packet\("):
        cluster.send(PING)
    with pytest.raises(AttributeError, match=r"cluster\.sr1\("):
        cluster.sr(PING)
    with pytest.raises(TypeError, match=r"count=.*\[packet\] \* 5"):
        cluster.send_packet(PING, node=2, count=5)
    with pytest.raises(AttributeError, match=r"offline=packets\.packets\(\)"):
        sniff(offline=packets)

    assert cluster.send_packet([PING] * 5, node=2) == 5
    assert len(sniff(offline=packets.packets())) == 8
