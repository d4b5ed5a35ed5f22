"""A fragmented datagram is reassembled and counted as one message."""

import random
import struct
import tempfile
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from p2pkit.core import Counters, Tally
from p2pkit.observe.capture import Balance, Packets
from p2pkit.observe.capture.ledger import ledger
from p2pkit.observe.capture.messages import Messages, messages_table
from p2pkit.observe.capture.packets import Note
from p2pkit.protocols.swim.heartbeats import Heartbeat, Heartbeats
from tests.observe.capture.readings import read
from tests.support import capture_files as files

A, B = ("127.1.0.1", 6881), ("127.1.0.2", 6881)


def fragment_v4(datagram: bytes, number: int, size: int) -> list[bytes]:
    """Split an IPv4 datagram into fragments of `size` bytes, a multiple of 8."""
    head, body = datagram[:20], datagram[20:]
    found = []
    for start in range(0, len(body), size):
        part = body[start : start + size]
        more = 0x2000 if start + size < len(body) else 0
        fields = struct.pack("!HHH", 20 + len(part), number, more | start // 8)
        found.append(head[:2] + fields + head[8:] + part)
    return found


def messages(path: Path, packets: list[bytes]) -> Messages:
    file = path / "some.pcap"
    file.write_bytes(files.pcap(packets, link=101, snaplen=1 << 17))
    return Messages(read(file, Heartbeats))


def heartbeat(size: int) -> bytes:
    known = tuple((f"127.1.0.{i}", 6881) for i in range(size))
    return Heartbeats.codec.encode(Heartbeat(bytes(20), known))


@pytest.mark.slow
@given(st.integers(100, 400), st.integers(1, 180), st.randoms(use_true_random=False))
def test_fragments_are_reassembled_in_any_order(
    size: int, eighths: int, rng: random.Random
) -> None:
    payload = heartbeat(size)
    packets = fragment_v4(files.udp(payload, A, B), 7, eighths * 8)
    packets += fragment_v4(files.udp(payload, B, A), 7, 1480)
    rng.shuffle(packets)

    with tempfile.TemporaryDirectory() as folder:
        found = messages(Path(folder), packets)

    assert [found.data(i) for i in range(2)] == [payload] * 2
    assert {found.types.name(i) for i in range(2)} == {"Heartbeat"}
    assert set(messages_table(found).source) == {"127.1.0.1:6881", "127.1.0.2:6881"}
    assert ledger(found).residue_bytes == 0


def test_datagram_with_a_missing_fragment_yields_no_message(tmp_path: Path) -> None:
    packets = fragment_v4(files.udp(heartbeat(300), A, B), 7, 1480)
    packets += fragment_v4(files.udp(heartbeat(300), A, B), 8, 1480)

    found = messages(tmp_path, packets[1:])

    assert len(found) == 1
    bill = ledger(found)
    assert bill.residue_bytes == 0
    others = {line.what: line.count for line in bill.lines if line.group == "others"}
    assert others == {"fragment": len(packets) // 2 - 1}


def test_ledger_counts_one_message_and_one_ip_header_per_fragment(
    tmp_path: Path,
) -> None:
    payload = heartbeat(300)
    packets = fragment_v4(files.udp(payload, A, B), 7, 1480)
    sent = Counters(sent={"Heartbeat": Tally(1, len(payload))})
    told = Note(
        source="ring",
        why="",
        balance=Balance(sent=1, sent_bytes=len(payload)),
        names={"n00": "127.1.0.1:6881"},
        after={"n00": sent},
    )

    bill = ledger(messages(tmp_path, packets), told)

    lines = {line.what: (line.count, line.bytes) for line in bill.lines}
    assert lines == {
        "Heartbeat": (1, len(payload)),
        "UDP of what was cut": (1, 8),
        "IP": (len(packets), 20 * len(packets)),
        "link": (len(packets), 0),
    }
    assert bill.residue_bytes == 0
    assert len(packets) > 2


@pytest.mark.slow
def test_incomplete_fragments_are_discarded(tmp_path: Path) -> None:
    packets = [
        fragment_v4(files.udp(heartbeat(300), A, B), i, 1480)[0] for i in range(2_000)
    ]
    packets += fragment_v4(files.udp(heartbeat(300), B, A), 1, 1480)

    found = messages(tmp_path, packets)

    assert len(found) == 1
    assert ledger(found).residue_bytes == 0


PING = b"d1:ad2:id20:" + bytes(20) + b"1:x%d:%be1:q4:ping1:t2:aa1:y1:qe"
LONG = PING % (3_000, b"z" * 3_000)
V6 = ("2001:db8::1", 6881), ("2001:db8::2", 6881)


def fragment_v6(
    datagram: bytes, number: int, size: int, before: bytes = b""
) -> list[bytes]:
    """Split an IPv6 datagram into fragments; `before` adds an options header."""
    head, carried, body = datagram[:40], datagram[6], datagram[40:]
    if before:
        carried, body = 60, bytes([carried]) + before + body
    found = []
    for start in range(0, len(body), size):
        part = body[start : start + size]
        place = start | (start + size < len(body))
        front = struct.pack("!BxHI", carried, place, number)
        length = struct.pack("!H", 8 + len(part))
        found.append(head[:4] + length + bytes([44]) + head[7:] + front + part)
    return found


def opened(path: Path, packets: list[bytes]) -> Packets:
    file = path / "some.pcap"
    file.write_bytes(files.pcap(packets, link=101))
    return Packets.open(file)


@pytest.mark.parametrize("before", [b"", bytes(7)])
def test_ipv6_fragments_are_reassembled_automatically(
    tmp_path: Path, before: bytes
) -> None:
    packets = fragment_v6(files.udp(LONG, *V6), 7, 1_232, before)
    packets += fragment_v6(files.udp(LONG, *V6[::-1]), 7, 1_232, before)[::-1]

    found = opened(tmp_path, packets)

    rows, table = found.messages(), found.table()
    assert rows.payload_bytes.tolist() == [len(LONG)] * 2
    assert rows.type.tolist() == ["Ping"] * 2
    assert table.protocol.tolist() == ["fragment", "fragment", "krpc"] * 2
    assert set(table.source_address) == {"[2001:db8::1]:6881", "[2001:db8::2]:6881"}
    assert found.ledger().residue_bytes == 0


def test_atomic_fragment_is_a_complete_datagram(tmp_path: Path) -> None:
    found = opened(tmp_path, fragment_v6(files.udp(PING % (1, b"x"), *V6), 7, 1_232))

    assert found.table().protocol.tolist() == ["krpc"]
    assert found.table().network_bytes.tolist() == [48]


def test_fragmented_reply_is_matched_to_its_query(tmp_path: Path) -> None:
    answer = b"d1:rd2:id20:" + bytes(20) + b"5:token2000:" + b"t" * 2_000
    answer += b"e1:t2:aa1:y1:re"
    question = files.udp(PING % (1, b"x"), A, B)

    found = opened(
        tmp_path, [question, *fragment_v4(files.udp(answer, B, A), 7, 1_480)]
    )

    assert found.messages().type.tolist() == ["Ping", "Reply"]
    assert found.messages().answers.tolist()[1] == "Ping"


def test_duplicate_fragments_are_reassembled_once(tmp_path: Path) -> None:
    packets = [
        one for one in fragment_v4(files.udp(LONG, A, B), 7, 800) for _ in range(2)
    ]

    found = opened(tmp_path, packets)

    assert found.messages().payload_bytes.tolist() == [len(LONG)]
    assert found.ledger().residue_bytes == 0


def test_overlapping_fragments_are_discarded(tmp_path: Path) -> None:
    first, second, *rest = fragment_v4(files.udp(LONG, A, B), 7, 800)
    moved = second[:6] + struct.pack("!H", 0x2000 | 99) + second[8:]

    found = opened(tmp_path, [first, moved, *rest])

    assert len(found.messages()) == 0
    assert found.ledger().residue_bytes == 0


def test_fragmented_segment_is_assigned_to_its_stream(tmp_path: Path) -> None:
    data = b"GNUTELLA CONNECT/0.6\r\nX-Long: %b\r\n\r\n" % (b"x" * 3_000)
    packets = [
        files.tcp(flags=files.SYN, sequence=9),
        *fragment_v4(files.tcp(data, 10), 7, 1_480),
        files.tcp(b"GNUTELLA/0.6 200 OK\r\n\r\n", 10 + len(data)),
    ]

    found = opened(tmp_path, packets)
    found.protocol = "gnutella"

    assert found.messages().payload_bytes.tolist()[0] == len(data)
    assert found.streams().missing_bytes.tolist() == [0]
    assert found.ledger().residue_bytes == 0
