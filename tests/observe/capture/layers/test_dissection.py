"""Packets are dissected on demand, with the protocol in the capture's metadata."""

import gc
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from p2pkit.core import CaptureError
from p2pkit.core.libraries import install_line
from p2pkit.observe.capture import Balance, Packets, pcapng
from p2pkit.observe.capture import packets as note
from p2pkit.protocols import Kademlia, Swim
from p2pkit.protocols.swim import messages
from tests.support import capture_files as files
from tests.support.krpc_datagrams import DATAGRAMS

pytest.importorskip("scapy", reason="scapy is not installed: pip install scapy")

from scapy.layers.inet import IP, UDP
from scapy.layers.l2 import Ether
from scapy.packet import Raw

from p2pkit.observe.capture.layers.binding import bind
from p2pkit.observe.capture.layers.krpc import KRPC

BEGAN_NS = 1_700_000_000_123_456_789
NAMES = {"n00": "127.1.0.1:6881", "n01": "127.1.1.1:6882"}


def write_capture(path: Path, protocol: type | None, datagrams: list[bytes]) -> Packets:
    """Return a capture of datagrams from one node to another, 1 ms apart."""
    blocks = [pcapng.section(), pcapng.interface("lo")]
    for number, payload in enumerate(datagrams):
        datagram = UDP(sport=6881, dport=6882) / payload
        data = bytes(Ether() / IP(src="127.1.0.1", dst="127.1.1.1") / datagram)
        at_ns = BEGAN_NS + number * 1_000_000
        blocks.append(pcapng.packet(at_ns, len(data), data, b""))
    path.write_bytes(b"".join(blocks))
    if protocol is not None:
        name = f"{protocol.__module__}.{protocol.__qualname__}"
        metadata = note.Note(
            source="tap",
            why="a test",
            balance=Balance(kept=len(datagrams)),
            names=NAMES,
            protocol=name,
        )
        note.write(path, metadata)
    return Packets.open(path)


@pytest.fixture
def packets(tmp_path: Path) -> Packets:
    return write_capture(tmp_path / "a.pcapng", Kademlia, DATAGRAMS)


def test_a_packet_has_its_layers_its_time_and_its_length(packets: Packets) -> None:
    packet = packets[1]

    assert packet[KRPC].q == b"find_node"
    assert packet[IP].dst == "127.1.1.1"
    assert int(packet.time * 10**9) == BEGAN_NS + 1_000_000
    assert packet.wirelen == len(packets.data(1))
    assert bytes(packet) == packets.data(1)


def test_indexing_accepts_negative_and_rejects_out_of_range(packets: Packets) -> None:
    assert bytes(packets[-1]) == packets.data(len(packets) - 1)
    with pytest.raises(IndexError, match="there is no packet 999"):
        packets[999]


def test_slice_returns_a_scapy_packet_list(packets: Packets) -> None:
    some = packets[2:4]

    assert [bytes(one) for one in some] == [packets.data(2), packets.data(3)]
    assert len(some.filter(lambda one: KRPC in one)) == 2


def test_packets_are_filtered_by_mask_and_capped_by_limit(packets: Packets) -> None:
    mask = [b"1:q4:ping" in packets.data(i) for i in range(len(packets))]

    assert [one[KRPC].q for one in packets.packets(mask)] == [b"ping"] * sum(mask)
    assert len(packets.packets(limit=3)) == 3


def test_rejects_mask_of_wrong_length(packets: Packets) -> None:
    with pytest.raises(CaptureError, match="the mask has 2 truths for 13 packets"):
        packets.packets([True, False])


def test_each_capture_is_dissected_by_its_own_protocol(tmp_path: Path) -> None:
    ping = Swim.codec.encode(messages.Ping(1, "n01"))
    dht = write_capture(tmp_path / "dht.pcapng", Kademlia, DATAGRAMS)
    swim = write_capture(tmp_path / "swim.pcapng", Swim, [ping])

    assert "memberlist ping n01" in swim[0].summary()
    assert KRPC in dht[0]
    assert "memberlist ping n01" in swim[0].summary()


def test_bindings_are_removed_when_capture_is_collected(tmp_path: Path) -> None:
    before = list(UDP.payload_guess)
    assert KRPC in write_capture(tmp_path / "a.pcapng", Kademlia, DATAGRAMS)[0]

    gc.collect()

    assert UDP.payload_guess == before


@pytest.mark.slow
def test_capture_without_metadata_has_layers_for_the_dht_only(tmp_path: Path) -> None:
    packets = write_capture(tmp_path / "a.pcapng", None, [DATAGRAMS[0], b"junk"])

    assert KRPC in packets[0]
    assert packets[1][UDP].payload == Raw(b"junk")


@pytest.mark.slow
@pytest.mark.parametrize("length", [1, 13])
def test_packet_shorter_than_its_link_header_stays_raw(
    tmp_path: Path, length: int
) -> None:
    path = tmp_path / "short.pcapng"
    data = bytes(length)
    block = pcapng.packet(BEGAN_NS, length, data, b"")
    path.write_bytes(pcapng.section() + pcapng.interface("lo") + block)

    packet = Packets.open(path)[0]

    assert type(packet) is Raw
    assert bytes(packet) == data


def test_metadata_cannot_trigger_imports(tmp_path: Path) -> None:
    ping = Swim.codec.encode(messages.Ping(1, "n01"))
    packets = write_capture(tmp_path / "a.pcapng", Swim, [ping])
    told = packets.path.with_suffix(".json")
    told.write_text(told.read_text().replace(Swim.__module__, "antigravity"))

    assert Raw in Packets.open(packets.path)[0]
    assert "antigravity" not in sys.modules


NO_SCAPY_SCRIPT = """
import sys
sys.modules["scapy"] = None
from p2pkit.core import CaptureError
from p2pkit.observe.capture import Packets
packets = Packets.open(sys.argv[1])
assert packets.data(0)
try:
    packets[0]
except CaptureError as error:
    print(error)
"""


def test_without_scapy_bytes_are_readable_and_dissection_raises(
    packets: Packets,
) -> None:
    command = [sys.executable, "-c", NO_SCAPY_SCRIPT, str(packets.path)]

    done = subprocess.run(command, capture_output=True, text=True, check=True)

    assert f"is not installed: {install_line('capture')}" in done.stdout


def test_dissects_ip_inside_link_type_unknown_to_scapy(tmp_path: Path) -> None:
    label = struct.pack("!I", 7 << 12 | 1 << 8 | 64)
    datagram = files.udp(b"hello")
    path = tmp_path / "labels.pcap"
    path.write_bytes(files.pcap([label + datagram, b"\0"], link=219))

    packets = Packets.open(path)

    assert packets[0][UDP].payload.load == b"hello"
    assert bytes(packets[0]) == label + datagram
    assert bytes(packets[1]) == b"\0"


def test_bindings_of_one_capture_do_not_affect_another(
    tmp_path: Path,
) -> None:
    plain = write_capture(tmp_path / "a.pcapng", None, DATAGRAMS)
    before = plain[0].summary()

    held = write_capture(tmp_path / "b.pcapng", Kademlia, DATAGRAMS)

    assert KRPC in held[0]
    assert plain[0].summary() == before
    with bind([6881], Kademlia):
        assert KRPC in plain[0]


SUMMARY_SCRIPT = """
import sys
if sys.argv[2]:
    __import__(sys.argv[2])
from p2pkit.observe.capture import Packets
for packet in Packets.open(sys.argv[1]).packets():
    print(packet.summary())
"""


@pytest.mark.slow
def test_dissection_does_not_depend_on_other_imports(tmp_path: Path) -> None:
    query = bytes.fromhex("123401000001000000000000") + b"\7example\3org\0\0\1\0\1"
    path = tmp_path / "others.pcap"
    ends = [("10.0.0.1", "10.0.0.2", 6881), ("10.0.0.1", "10.0.0.2", 5353)]
    frames = [
        files.ethernet(files.udp(query, (source, 4_000), (to, port)))
        for source, to, port in [*ends, ("::1", "::2", 53)]
    ]
    path.write_bytes(files.pcap(frames))

    found = [
        subprocess.run(
            [sys.executable, "-c", SUMMARY_SCRIPT, str(path), module],
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for module in ("", "scapy.all")
    ]

    assert ["DNS Qry" in one for one in found[0].splitlines()] == [False, True, True]
    assert found[0] == found[1]


LAYERS_SCRIPT = """
import sys
from p2pkit.observe.capture import Packets
print(*(layer.__name__ for layer in Packets.open(sys.argv[1])[0].layers()))
"""

WIFI_HEADER = b"\x08" + bytes(23) + bytes.fromhex("aaaa030000000800")
PING = b"d1:ad2:id20:abcdefghij0123456789e1:q4:ping1:t2:aa1:y1:qe"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("link", "header", "payload", "layers"),
    [
        (105, WIFI_HEADER, PING, "Dot11 LLC SNAP IP UDP KRPC"),
        (9, b"\0\x21", b"hello", "PPP IP UDP Raw"),
    ],
    ids=["Wi-Fi", "PPP"],
)
def test_link_layers_are_dissected_in_a_fresh_process(
    tmp_path: Path, link: int, header: bytes, payload: bytes, layers: str
) -> None:
    datagram = files.udp(payload, ("10.0.0.1", 6881), ("10.0.0.2", 6882))
    path = tmp_path / "link.pcap"
    path.write_bytes(files.pcap([header + datagram], link=link))

    command = [sys.executable, "-c", LAYERS_SCRIPT, str(path)]

    assert subprocess.check_output(command, text=True).strip() == layers


LAZY_IMPORT_SCRIPT = """
import sys
from p2pkit.observe.capture import Packets
from p2pkit.observe.capture.layers.binding import SCAPY_PORTS, TCP, UDP
plain, ping = Packets.open(sys.argv[1])
assert plain.load == b"hello"
assert ping.lastlayer().name == "KRPC"
assert "scapy.layers.dns" not in sys.modules
import scapy.all, scapy.contrib.mpls
for ports, layer in UDP.payload_guess + TCP.payload_guess:
    assert SCAPY_PORTS & set(ports.values()), (ports, layer)
"""


@pytest.mark.slow
def test_extra_layers_are_not_imported_for_unassigned_ports(tmp_path: Path) -> None:
    ping = bytes(KRPC(y="q", q="ping", t="aa", a={"id": 7}))
    plain = write_capture(tmp_path / "peers.pcapng", None, [b"hello", ping])

    command = [sys.executable, "-c", LAZY_IMPORT_SCRIPT, str(plain.path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stderr
