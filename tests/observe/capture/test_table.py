"""The packet table has one row per packet, with node names and message types."""

from pathlib import Path

import pandas as pd
import pytest

from p2pkit.observe.capture.reading import table
from p2pkit.protocols import PROTOCOLS, Gnutella, Kademlia, Swim
from p2pkit.protocols.gnutella import messages as gnutella
from p2pkit.protocols.kademlia import messages as krpc
from p2pkit.protocols.swim import messages as swim
from tests.observe.capture.readings import read
from tests.support import capture_files as files

COLUMNS = (
    "at_s", "source", "destination", "source_address", "destination_address",
    "protocol", "type", "answers", "link_bytes", "network_bytes", "transport_bytes",
    "payload_bytes", "wire_bytes", "truncated", "offset",
)  # fmt: skip

A, B, C = ("127.1.0.1", 6881), ("127.1.0.2", 6881), ("127.1.0.3", 6881)
NAMES = {"127.1.0.1:6881": "n00", "127.1.0.2:6881": "n01"}
PING = Kademlia.codec.encode(krpc.Ping(b"aa", 1, False))
FIND = Kademlia.codec.encode(krpc.FindNode(b"aa", 1, False, 5))
REPLY = Kademlia.codec.encode(krpc.Reply(b"aa", 2))
ERROR = Kademlia.codec.encode(krpc.Error(b"aa", 203, "no"))


def table_of(path: Path, packets: list[bytes], **options: object) -> pd.DataFrame:
    file = path / "some.pcap"
    file.write_bytes(files.pcap(packets, link=101, snaplen=options.pop("snaplen", 999)))  # type: ignore[arg-type]
    return table(read(file, **options))  # type: ignore[arg-type]


def test_row_has_endpoints_message_type_and_sizes(tmp_path: Path) -> None:
    rows = table_of(tmp_path, [files.udp(FIND, A, B)], protocol="kademlia", names=NAMES)

    row = rows.iloc[0]
    assert tuple(rows.columns) == COLUMNS
    assert (row.source, row.destination) == ("n00", "n01")
    assert row.destination_address == "127.1.0.2:6881"
    assert (row.protocol, row.type) == ("krpc", "FindNode")
    assert (row.network_bytes, row.transport_bytes) == (20, 8)
    assert row.payload_bytes == len(FIND)
    assert row.wire_bytes == 28 + len(FIND)


def test_sizes_do_not_overflow_in_arithmetic(tmp_path: Path) -> None:
    rows = table_of(tmp_path, [files.udp(FIND, A, B)])

    assert list(rows.transport_bytes * 64) == [512]
    assert set(map(str, rows.filter(like="_bytes").dtypes)) == {"int64"}


def test_reply_is_labeled_with_its_request_type(tmp_path: Path) -> None:
    packets = [
        files.udp(FIND, A, B),
        files.udp(PING, A, C),
        files.udp(PING, B, A),
        files.udp(REPLY, C, A),
        files.udp(REPLY, B, A),
        files.udp(ERROR, A, B),
        files.udp(PING, A, B),
        files.udp(REPLY, B, A),
        files.udp(REPLY, C, B),
    ]

    rows = table_of(tmp_path, packets)

    answers = rows.answers.astype(object).where(rows.answers.notna(), "")
    assert answers.tolist() == ["", "", "", "Ping", "FindNode", "Ping", "", "Ping", ""]


def test_ephemeral_port_is_named_by_its_host_if_unambiguous(
    tmp_path: Path,
) -> None:
    packets = [files.tcp(b"x", source=("127.1.0.1", 51_000), to=B)]
    shared = {"127.1.0.1:6881": "n00", "127.1.0.1:6882": "n01"}

    own = table_of(tmp_path, packets, names=NAMES)
    same_host = table_of(tmp_path, packets, names=shared)

    assert own.source.tolist() == ["n00"]
    assert same_host.source.tolist() == ["127.1.0.1:51000"]


def test_time_is_relative_to_start_of_run_or_file(tmp_path: Path) -> None:
    packets = [files.udp(PING)] * 2

    assert table_of(tmp_path, packets).at_s.tolist() == [0.0, 1.000001]
    late = table_of(tmp_path, packets, began_ns=-500_000_000)
    assert late.at_s.tolist() == [0.5, 1.500001]


def test_detects_recognizable_messages_without_a_protocol(
    tmp_path: Path,
) -> None:
    tell = b"\x81\xa4type\xa4Tell"
    packets = [files.udp(one) for one in (PING, tell, b"something else", b"")]

    rows = table_of(tmp_path, packets)

    assert rows.protocol.tolist() == ["krpc", "p2pkit", "udp", "udp"]
    assert rows.type.tolist() == ["Ping", "Tell", "", ""]


def test_truncated_message_has_no_type(tmp_path: Path) -> None:
    rows = table_of(tmp_path, [files.udp(FIND)], protocol="kademlia", snaplen=60)

    assert rows.type.tolist() == ["cut short"]
    assert rows.truncated.tolist() == [True]


def test_empty_capture_gives_empty_table(tmp_path: Path) -> None:
    rows = table_of(tmp_path, [])

    assert len(rows) == 0
    assert tuple(rows.columns) == COLUMNS


DNS = bytes.fromhex("080001000001000000000000") + b"\7example\3org\0\0\1\0\1"
SSDP = b"M-SEARCH * HTTP/1.1\r\nHOST: 239.255.255.250:1900\r\n\r\n"
SSDP_REPLY = b"HTTP/1.1 200 OK\r\nST: upnp:rootdevice\r\n\r\n"
DHCP = b"\1\1\6" + bytes(237) + b"\x63\x82\x53\x63\x35\1\1\xff"
CLIENT = ("192.0.2.1", 40_000)
UNRELATED = [
    files.udp(DNS, CLIENT, ("192.0.2.53", 53)),
    files.udp(DNS, ("192.0.2.1", 5353), ("224.0.0.251", 5353)),
    files.udp(SSDP, CLIENT, ("239.255.255.250", 1900)),
    files.udp(SSDP_REPLY, ("192.0.2.9", 50_000), CLIENT),
    files.udp(DHCP, ("0.0.0.0", 68), ("255.255.255.255", 67)),
    files.udp(b"\x21\0" + bytes(18), A, ("192.0.2.7", 6881)),  # uTP
]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_given_protocol_is_not_applied_to_unrelated_datagrams(
    tmp_path: Path, protocol: str
) -> None:
    rows = table_of(tmp_path, [*UNRELATED, files.udp(PING, A, B)], protocol=protocol)

    assert rows.protocol.tolist() == ["udp"] * len(UNRELATED) + ["krpc"]
    assert set(rows.type) == {"", "Ping"}


@pytest.mark.parametrize(
    ("protocol", "message", "name"),
    [
        ("kademlia", PING, "krpc"),
        ("swim", Swim.codec.encode(swim.Ping(1, "n1")), "memberlist"),
        ("gnutella", Gnutella.codec.encode(gnutella.Ping(guid=bytes(16))), "gnutella"),
    ],
)
def test_damaged_datagram_between_detected_nodes_keeps_the_protocol(
    tmp_path: Path, protocol: str, message: bytes, name: str
) -> None:
    damaged = message[:-3] + bytes(2)
    packets = [*UNRELATED[:5], files.udp(damaged, B, A), files.udp(message, A, B)]

    rows = table_of(tmp_path, packets, protocol=protocol)

    assert rows.protocol.tolist() == ["udp"] * 5 + [name] * 2
    assert rows.type.tolist()[:5] == [""] * 5
    assert rows.type.tolist()[6] == "Ping"


def test_any_datagram_between_known_nodes_belongs_to_the_protocol(
    tmp_path: Path,
) -> None:
    packets = [files.udp(b"damaged", A, B), files.udp(b"damaged", CLIENT, CLIENT)]

    rows = table_of(tmp_path, packets, protocol="kademlia", names=NAMES)

    assert rows.protocol.tolist() == ["krpc", "udp"]
    assert rows.type.tolist() == ["malformed", ""]
