"""Reading captures of any byte order or time resolution, including damaged ones."""

import gzip
import re
import struct
from pathlib import Path

import pytest

from p2pkit.core import CaptureError
from p2pkit.observe.capture import contents
from p2pkit.observe.capture.files import Records, read_records
from tests.support import capture_files as files

FRAMES = [files.ethernet(files.udp(b"x" * size)) for size in (1, 2, 300)]


def read_from_bytes(path: Path, data: bytes) -> Records:
    file = path / "some.pcap"
    file.write_bytes(data)
    return read_records(file)


def gzipped(data: bytes) -> bytes:
    return gzip.compress(data, mtime=0)  # a fixed mtime keeps the test ids stable


def packets(records: Records) -> list[bytes]:
    return [records.packet(index) for index in range(len(records))]


@pytest.mark.parametrize("order", ["<", ">"])
@pytest.mark.parametrize("nanoseconds", [False, True])
def test_reads_classic_pcap_in_both_byte_orders_and_resolutions(
    tmp_path: Path, order: str, nanoseconds: bool
) -> None:
    records = read_from_bytes(tmp_path, files.pcap(FRAMES, order, nanoseconds))

    unit_ns = 1 if nanoseconds else 1000
    assert packets(records) == FRAMES
    assert records.at_ns.tolist() == [i * (1_000_000_000 + unit_ns) for i in range(3)]
    assert records.damage == ""


@pytest.mark.parametrize("order", ["<", ">"])
def test_applies_the_interface_timestamp_resolution(tmp_path: Path, order: str) -> None:
    clocks = {
        b"\x06": 5_000_001_000,
        b"\x09": 5_000_001,
        b"\x03": 5_000_001_000_000,
        b"\x0c": 5_000,
        b"\x94": 5_000_001 * 1_000_000_000 >> 20,
    }
    data = files.section(order)
    for resolution in clocks:
        data += files.interface(order, options=[(9, resolution)])
    for number in range(len(clocks)):
        data += files.packet(FRAMES[0], 5_000_001, order, number)

    records = read_from_bytes(tmp_path, data)

    assert records.at_ns.tolist() == list(clocks.values())


def test_applies_the_interface_timestamp_offset(tmp_path: Path) -> None:
    options = [(9, b"\x09"), (14, struct.pack("<q", 1_000))]
    data = files.section() + files.interface(options=options)

    records = read_from_bytes(tmp_path, data + files.packet(FRAMES[0], 5))

    assert records.at_ns.tolist() == [1_000_000_000_005]


def test_sections_of_both_byte_orders_are_read_in_one_file(tmp_path: Path) -> None:
    data = b""
    for order in "<><":
        data += files.section(order) + files.interface(order, link=101)
        data += files.interface(order, link=1)
        data += files.packet(FRAMES[1], 7, order, number=1)

    records = read_from_bytes(tmp_path, data)

    assert packets(records) == [FRAMES[1]] * 3
    assert records.link.tolist() == [1, 1, 1]


def test_unknown_blocks_are_skipped(tmp_path: Path) -> None:
    data = files.section() + files.block(5, b"statistics") + files.interface()
    data += files.packet(FRAMES[0], 1) + files.block(0xBAD, b"whatever")
    data += files.packet(FRAMES[2], 2)

    records = read_from_bytes(tmp_path, data)

    assert packets(records) == [FRAMES[0], FRAMES[2]]
    assert records.damage == ""


def test_a_packet_that_contains_a_block_is_one_packet(tmp_path: Path) -> None:
    inside = files.packet(FRAMES[0], 1) * 3
    data = files.section() + files.interface()
    data += files.packet(inside, 1) + files.packet(FRAMES[1], 2)
    data += files.packet(inside[:-4], 3) + files.packet(FRAMES[2], 4)

    records = read_from_bytes(tmp_path, data)

    assert packets(records) == [inside, FRAMES[1], inside[:-4], FRAMES[2]]
    assert records.damage == ""


def test_packet_without_a_timestamp_inherits_the_previous_one(tmp_path: Path) -> None:
    simple = files.block(3, struct.pack("<I", len(FRAMES[0])) + FRAMES[0])
    old = struct.pack("<HHIIII", 0, 0, 0, 9, len(FRAMES[1]), len(FRAMES[1]))
    data = files.section() + files.interface(options=[(9, b"\x09")])
    data += files.packet(FRAMES[2], 4) + simple + files.block(2, old + FRAMES[1])

    records = read_from_bytes(tmp_path, data)

    assert packets(records) == [FRAMES[2], FRAMES[0], FRAMES[1]]
    assert records.at_ns.tolist() == [4, 4, 9]


def test_reads_name_resolution_blocks(tmp_path: Path) -> None:
    names = {"127.1.0.1": "n00", "::1": "n01"}

    records = read_from_bytes(tmp_path, files.section() + files.name_block(names))

    assert records.names == names
    assert len(records) == 0


@pytest.mark.parametrize("cut", [1, 15, 17, 40])
def test_truncated_pcap_keeps_the_complete_packets(tmp_path: Path, cut: int) -> None:
    records = read_from_bytes(tmp_path, files.pcap(FRAMES)[:-cut])

    assert packets(records) == FRAMES[:2]
    assert records.damage == (
        "some.pcap ends in the middle of packet 3: the 2 before it are kept"
    )


@pytest.mark.parametrize("cut", [4, 8, 100])
def test_truncated_pcapng_keeps_the_complete_blocks(tmp_path: Path, cut: int) -> None:
    data = files.section() + files.interface()
    data += b"".join(files.packet(frame, 1) for frame in FRAMES)

    records = read_from_bytes(tmp_path, data[:-cut])

    assert packets(records) == FRAMES[:2]
    assert "it ends in the middle of a block" in records.damage


def test_reading_stops_at_an_invalid_length(tmp_path: Path) -> None:
    classic = files.pcap(FRAMES[:1]) + struct.pack("<IIII", 1, 1, 1 << 30, 1)
    newer = files.section() + files.interface() + files.packet(FRAMES[0], 1)
    newer += struct.pack("<II", 6, 0) + bytes(40)

    for data in (classic, newer):
        records = read_from_bytes(tmp_path, data)

        assert packets(records) == FRAMES[:1]
        assert re.search("invalid (packet|block) length", records.damage)


def test_packet_longer_than_its_block_is_skipped_and_reported(tmp_path: Path) -> None:
    lying = bytearray(files.packet(FRAMES[0], 1))
    lying[20:24] = struct.pack("<I", 5_000)
    data = files.section() + files.interface() + bytes(lying)
    data += files.packet(FRAMES[1], 1) + files.packet(FRAMES[2], 1, number=9)

    records = read_from_bytes(tmp_path, data)

    assert packets(records) == [FRAMES[1]]
    assert "2 packets with an invalid interface or length" in records.damage


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"", "is empty: nothing was captured"),
        (b"PK\x03\x04 a zip", "is packed by zip: unpack it"),
        (b"snoop\0\0\0", "is no capture: it begins with 73 6e 6f 6f"),
        (b"\xd4\xc3\xb2\xa1\x02", "ends within its first 24 bytes"),
        (bytes.fromhex("0a0d0d0a") + bytes(40), "within the head of its first section"),
    ],
)
def test_rejects_files_that_are_not_captures(
    tmp_path: Path, data: bytes, said: str
) -> None:
    with pytest.raises(CaptureError, match=said):
        read_from_bytes(tmp_path, data)


def test_missing_file_raises_capture_error(tmp_path: Path) -> None:
    with pytest.raises(CaptureError, match="cannot be read: No such file"):
        read_records(tmp_path / "nothing.pcap")


def test_reads_gzipped_captures(tmp_path: Path) -> None:
    data = files.pcap(FRAMES)
    apart = gzip.compress(data[:50]) + gzip.compress(data[50:])

    for packed in (gzip.compress(data), apart):
        records = read_from_bytes(tmp_path, packed)

        assert packets(records) == FRAMES
        assert records.damage == ""


def test_truncated_gzip_keeps_the_recoverable_packets(tmp_path: Path) -> None:
    frames = [files.ethernet(files.udp(bytes([i]) * 900)) for i in range(200)]
    packed = gzip.compress(files.pcap(frames))

    records = read_from_bytes(tmp_path, packed[: len(packed) // 2])

    assert len(records) > 20
    assert packets(records) == frames[: len(records)]
    assert "some.pcap is packed, and only its first" in records.damage


def test_gzip_checksum_error_is_reported(tmp_path: Path) -> None:
    packed = gzip.compress(files.pcap(FRAMES))

    records = read_from_bytes(tmp_path, packed[:-8] + bytes(4) + packed[-4:])

    assert packets(records) == FRAMES
    assert "CRC check failed" in records.damage


@pytest.mark.parametrize(
    ("packed", "said"),
    [
        (gzipped(b""), "is packed, and nothing is in it"),
        (gzipped(bytes(1 << 20)), "is no capture: it begins with 00 00 00 00"),
        (gzipped(gzipped(b"x")), "is no capture: it begins with 1f 8b"),
        (bytes.fromhex("1f8b") + b"junk", "is packed, and nothing is in it"),
        (bytes.fromhex("28b52ffd") + bytes(9), "is packed by zstd: unpack it"),
    ],
)
def test_rejects_compressed_files_that_are_not_captures(
    tmp_path: Path, packed: bytes, said: str
) -> None:
    with pytest.raises(CaptureError, match=said):
        read_from_bytes(tmp_path, packed)


def test_decompression_ratio_is_limited(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(contents, "MIN_GZIP_LIMIT", 1 << 16)
    empty = struct.pack("<IIII", 1, 1, 0, 0)
    packed = gzip.compress(files.pcap([]) + empty * 1_000_000)

    records = read_from_bytes(tmp_path, packed)

    most = 100 * len(packed) + contents.UNPACK_BYTES
    assert 16 * len(records) < most < 16_000_000
    assert "unpack it yourself" in records.damage
