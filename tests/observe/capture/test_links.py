"""Datagrams are decoded on all common link types; unsupported types are named."""

import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from p2pkit.observe.capture import Packets
from tests.support import capture_files as files

V4 = files.udp(b"hello", ("192.0.2.1", 7), ("192.0.2.2", 8))
V6 = files.udp(b"hello", ("2001:db8::1", 7), ("2001:db8::2", 8))
Wrap = Callable[[bytes], bytes]


def ethertype(packet: bytes) -> bytes:
    """Return the EtherType of an IP packet."""
    return b"\x86\xdd" if packet[0] >> 4 == 6 else b"\x08\x00"


def snap(packet: bytes) -> bytes:
    return b"\xaa\xaa\x03\0\0\0" + ethertype(packet) + packet


def ppp(packet: bytes) -> bytes:
    return (b"\x00\x57" if packet[0] >> 4 == 6 else b"\x00\x21") + packet


def ethernet(number: int) -> Wrap:
    """Return a function that wraps data in an Ethernet frame with this EtherType."""
    return lambda inside: bytes(12) + struct.pack("!H", number) + inside


def mpls(*numbers: int) -> Wrap:
    """Return a function that prepends MPLS labels, the last marked bottom of stack."""
    last = len(numbers) - 1
    stack = b"".join(
        struct.pack("!I", number << 12 | (place == last) << 8 | 64)
        for place, number in enumerate(numbers)
    )
    return lambda packet: stack + packet


def wifi(
    ways: int = 1, *, quality: bool = False, control: bool = False, filled: bool = False
) -> Wrap:
    """Return a function that wraps a packet in an 802.11 data frame."""
    head = bytes([0x88 if quality else 0x08, ways | control << 7]) + bytes(22)
    head += bytes(6) * (ways == 3) + bytes(2) * quality + bytes(4) * control
    head += bytes(-len(head) % 4) * filled
    return lambda packet: head + snap(packet)


def radiotap(flags: int, words: int = 1, *, has_time: bool = False) -> bytes:
    """Return a radiotap header with flags and an optional timestamp."""
    first = 2 | has_time | (words > 1) << 31
    more = [(place < words - 2) << 31 for place in range(words - 1)]
    fields = struct.pack(f"<{words}I", first, *more)
    if has_time:
        fields += bytes(-(4 + len(fields)) % 8) + bytes(8)
    fields += bytes([flags])
    return struct.pack("<BBH", 0, 0, 4 + len(fields)) + fields


def nflog(order: str) -> Wrap:
    """Return a function that adds an NFLOG header in the given byte order."""

    def wrapped(packet: bytes) -> bytes:
        values = ((1, ethertype(packet) + bytes(2)), (10, b"prefix\0"), (9, packet))
        parts = [bytes([10 if packet[0] >> 4 == 6 else 2]) + bytes(3)]
        for number, value in values:
            parts.append(struct.pack(order + "HH", 4 + len(value), number) + value)
            parts.append(bytes(-len(value) % 4))
        return b"".join(parts)

    return wrapped


def family(order: str, number_6: int) -> Wrap:
    return lambda one: (
        struct.pack(order + "I", number_6 if one[0] >> 4 == 6 else 2) + one
    )


LINKS: dict[str, tuple[int, Wrap]] = {
    "Darwin's loopback": (0, family("<", 30)),
    "FreeBSD's, big-endian": (0, family(">", 28)),
    "a VLAN in a VLAN": (1, lambda one: files.ethernet(one, 2)),
    "802.3 with a length": (1, lambda one: ethernet(len(snap(one)))(snap(one))),
    "one label": (1, lambda one: ethernet(0x8847)(mpls(7)(one))),
    "three labels": (1, lambda one: ethernet(0x8847)(mpls(7, 8, 9)(one))),
    "a frame behind a label": (
        1,
        lambda one: ethernet(0x8847)(mpls(7)(bytes(4) + files.ethernet(one))),
    ),
    "PPPoE": (1, lambda one: ethernet(0x8864)(b"\x11" + bytes(5) + ppp(one))),
    "PPP": (9, lambda one: b"\xff\x03" + ppp(one)),
    "PPP, all left out": (9, lambda one: ppp(one)[1:]),
    "Cisco's HDLC": (50, lambda one: b"\x0f\x00" + ethertype(one) + one),
    "PPPoE alone": (51, lambda one: b"\x11" + bytes(5) + ppp(one)),
    "Wi-Fi": (105, wifi()),
    "Wi-Fi between stations": (105, wifi(3, quality=True, control=True)),
    "OpenBSD's IPsec": (109, lambda one: family("<", 24)(one[:1])[:4] + bytes(8) + one),
    "Linux, a VLAN": (
        113,
        lambda one: bytes(14) + b"\x81\0\0\5" + ethertype(one) + one,
    ),
    "pf": (
        117,
        lambda one: bytes([61, 24 if one[0] >> 4 == 6 else 2]) + bytes(62) + one,
    ),
    "Prism": (119, lambda one: struct.pack("<II", 68, 144) + bytes(136) + wifi()(one)),
    "radiotap": (127, lambda one: radiotap(0x10) + wifi()(one) + bytes(4)),
    "radiotap, filled up": (
        127,
        lambda one: (
            radiotap(0x20, 3, has_time=True) + wifi(quality=True, filled=True)(one)
        ),
    ),
    "AVS": (
        163,
        lambda one: struct.pack(">II", 0x80211001, 64) + bytes(56) + wifi()(one),
    ),
    "PPI": (192, lambda one: struct.pack("<BBHI", 0, 0, 8, 105) + wifi()(one)),
    "labels alone": (219, mpls(7)),
    "netfilter": (239, nflog("<")),
    "netfilter, big-endian": (239, nflog(">")),
    "Apple's process headers": (
        258,
        lambda one: struct.pack("<III", 20, 1, 1) + bytes(8) + files.ethernet(one),
    ),
    "Linux, version 2": (276, lambda one: ethertype(one) + bytes(18) + one),
}


def opened(path: Path, frames: list[bytes], link: int) -> Packets:
    file = path / "some.pcap"
    file.write_bytes(files.pcap(frames, link=link))
    return Packets.open(file)


@pytest.mark.parametrize("name", LINKS)
def test_datagram_is_decoded_on_each_link_type(tmp_path: Path, name: str) -> None:
    link, wrap = LINKS[name]
    frames = [wrap(V4), wrap(V6)]

    packets = opened(tmp_path, frames, link)

    rows = packets.table()
    assert rows.source_address.tolist() == ["192.0.2.1:7", "[2001:db8::1]:7"]
    assert rows.payload_bytes.tolist() == [5, 5]
    assert rows.link_bytes.tolist() == [len(frames[0]) - 33, len(frames[1]) - 53]
    assert "through" not in repr(packets)


def test_unsupported_link_type_is_reported_by_name(tmp_path: Path) -> None:
    packets = opened(tmp_path, [bytes(64)], 220)

    assert "links that are not looked through: USB (220)" in repr(packets)
    assert packets.table().protocol.tolist() == ["unknown link"]


@pytest.mark.parametrize(
    "frame",
    [
        wifi()(V4).replace(b"\x08\x01", b"\x08\x41", 1),  # encrypted
        b"\x48\x01" + bytes(22),  # a null data frame
        b"\x80\x00" + bytes(60),  # a beacon
        b"\x08",
    ],
)
def test_wifi_frame_without_a_readable_packet_is_not_ip(
    tmp_path: Path, frame: bytes
) -> None:
    packets = opened(tmp_path, [frame], 105)

    assert packets.table().protocol.tolist() == ["other"]


def test_link_header_nesting_is_bounded(tmp_path: Path) -> None:
    nested = struct.pack("<BBHI", 0, 0, 8, 192) * 1_000 + wifi()(V4)
    other = struct.pack("<BBHI", 0, 0, 8, 258) + struct.pack("<III", 12, 1, 1) + V4
    tagged = bytes(12) + b"\x81\0\0\5" * 10_000 + b"\x08\0" + V4

    assert opened(tmp_path, [other], 192).table().protocol.tolist() == ["unknown link"]
    assert opened(tmp_path, [nested], 192).table().protocol.tolist() == ["unknown link"]
    assert opened(tmp_path, [tagged], 1).table().protocol.tolist() == ["other"]
