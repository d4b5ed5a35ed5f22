"""Our capture reader agrees with tshark on packet counts, sizes and timestamps."""

import shutil
import subprocess
from pathlib import Path

import pytest

from p2pkit.observe.capture import Packets
from p2pkit.protocols import Kademlia
from p2pkit.protocols.kademlia import messages

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.dot11 import Dot11, Dot11QoS, RadioTap
from scapy.layers.inet import ICMP, IP, TCP, UDP, fragment
from scapy.layers.inet6 import IPv6, IPv6ExtHdrFragment, fragment6
from scapy.layers.l2 import ARP, LLC, SNAP, Dot1Q, Ether
from scapy.layers.ppp import PPP, PPPoE
from scapy.packet import Packet
from scapy.utils import wrpcap

pytestmark = [
    pytest.mark.sockets,
    pytest.mark.skipif(
        not shutil.which("tshark"),
        reason="tshark is not installed: apt-get install tshark",
    ),
]

PING = Kademlia.codec.encode(messages.Ping(b"aa", 1, False))
LONG = b"d1:ad2:id20:" + bytes(20) + b"1:x3000:" + b"z" * 3_000 + PING[-24:]
HERE, THERE = {"src": "192.0.2.1", "dst": "192.0.2.2"}, {"src": "2001:db8::1"}
PORTS = {"sport": 6881, "dport": 6882}
V4 = IP(**HERE) / UDP(**PORTS) / PING
V6 = IPv6(**THERE, dst="2001:db8::2") / UDP(**PORTS) / PING
SEGMENT = IP(**HERE) / TCP(sport=1_000, dport=2_000) / b"hello"
FRAME = Ether(src="02:00:00:00:00:01", dst="02:00:00:00:00:02")
SNAPPED = LLC() / SNAP()
CAPTURES: dict[str, list[Packet]] = {
    "Ethernet": [
        *(FRAME / one for one in (V4, V6, SEGMENT, ARP(), IP(**HERE) / ICMP() / b"x")),
        FRAME / Dot1Q(vlan=5) / V4,
        FRAME / PPPoE(sessionid=1) / PPP() / V6,
    ],
    "Wi-Fi": [
        RadioTap() / Dot11(type=2, FCfield=ways, addr4="::") / SNAPPED / V4
        for ways in (0, 1, 2)
    ] + [RadioTap() / Dot11(type=2, subtype=8, FCfield=1) / Dot11QoS() / SNAPPED / V6],
    "PPP": [PPP() / V4, PPP() / V6],
    "raw": [V4, V6],
    "fragments": [
        FRAME / one
        for one in (
            *fragment(IP(**HERE, id=7) / UDP(**PORTS) / LONG, 800),
            *fragment6(
                IPv6(**THERE, dst="2001:db8::2")
                / IPv6ExtHdrFragment(id=7) / UDP(**PORTS) / LONG, 1_280,
            ),
        )
    ],
}  # fmt: skip
FIELDS = (
    "frame.len", "frame.time_relative", "ip.src", "ipv6.src", "udp.srcport",
    "tcp.srcport", "frame.protocols",
)  # fmt: skip


def by_tshark(path: Path) -> list[tuple[int, float, str, bool]]:
    """Return each packet's length, time and source, and whether it is KRPC."""
    named = [part for field in FIELDS for part in ("-e", field)]
    command = ["tshark", "-n", "-r", str(path), "-T", "fields", "-E", "occurrence=f"]
    done = subprocess.run(
        [*command, *named], capture_output=True, text=True, check=True
    )
    found = []
    for line in done.stdout.splitlines():
        length, at_s, host, host_6, *ports, layers = line.split("\t")
        port = "".join(ports)
        source = f"[{host_6}]:{port}" if host_6 and port else host_6 or host
        source += f":{port}" if host and port else ""
        found.append((int(length), float(at_s), source or "-", "bt-dht" in layers))
    return found


@pytest.mark.slow
@pytest.mark.parametrize("name", CAPTURES)
def test_packet_counts_sizes_and_times_match_tshark(tmp_path: Path, name: str) -> None:
    path = tmp_path / "some.pcap"
    for number, packet in enumerate(CAPTURES[name]):
        packet.time = 1_700_000_000 + number / 8
    wrpcap(str(path), CAPTURES[name])

    rows = Packets.open(path).table()

    found = zip(
        rows.wire_bytes,
        rows.at_s,
        rows.source_address,
        rows.protocol == "krpc",
        strict=True,
    )
    for ours, theirs in zip(found, by_tshark(path), strict=True):
        assert (ours[0], ours[1], ours[3]) == (theirs[0], theirs[1], theirs[3])
        # tshark shows the source port only on the last fragment.
        assert ours[2].startswith(theirs[2]) or ours[2][1:].startswith(theirs[2])
