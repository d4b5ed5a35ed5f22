"""Link-layer headers: find the network header for each link type.

A capture gives each packet's link type, a number assigned by tcpdump.org. The link
header is skipped, then any encapsulation before IP: VLAN tags, MPLS labels, PPPoE
sessions. Link bytes are counted separately for non-IP packets too, and unsupported link
types are at least named.

Source: the link types of tcpdump.org; RFC 1042 (LLC), 1661 (PPP), 2516 (PPPoE), 3032
(MPLS); IEEE 802.3, 802.1Q and 802.11; radiotap.org. Read next: ``headers.py``.
"""

from collections.abc import Callable

import numpy as np

from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Bytes, Ints, Mask

# EtherTypes of the network protocols that follow a link header.
IPV4 = 0x0800
IPV6 = 0x86DD

# Pseudo EtherTypes for a non-IP payload and for an unsupported link type.
NOT_IP = -1
UNKNOWN_LINK = -4

# EtherTypes of encapsulations between the link header and IP.
VLANS = (0x8100, 0x88A8, 0x9100)
MPLS = (0x8847, 0x8848)
PPP = 0x880B
PPPOE = 0x8864

# An EtherType of up to 1,500 is a length, and an LLC header follows.
LLC = 4
MAX_LENGTH = 1500

MAX_WRAPPERS = 16
"""Maximum number of tags and labels skipped; real stacks have at most four or five."""

Link = tuple[Ints, Ints]
"""The length of each link header, and the EtherType of what follows it."""


def read_links(frame: ByteSlices, kinds: Ints) -> Link:
    """Return each packet's link header length and the EtherType that follows.

    `frame`: the packets. `kinds`: their link types.
    """
    around = np.zeros(len(frame), np.int64)
    kinds_inside = kinds.copy()
    for kind, read_around in OUTER_HEADERS.items():
        mine = kinds == kind
        if mine.any():
            around[mine], kinds_inside[mine] = read_around(frame[mine])
    inside = frame.skip(around) if around.any() else frame
    size, follows = _skip_wrappers(inside, *_read_link_headers(inside, kinds_inside))
    return np.minimum(around + size, frame.length), follows


def unsupported_links(kinds: Ints) -> list[str]:
    """Return the names of the unsupported link types among `kinds`."""
    unread = set(np.unique(kinds).tolist()) - LINK_READERS.keys() - OUTER_HEADERS.keys()
    return [f"{NAMES.get(kind, 'no name')} ({kind})" for kind in sorted(unread)]


def _read_link_headers(frame: ByteSlices, kinds: Ints) -> Link:
    size = np.zeros(len(frame), np.int64)
    follows = _constant(frame, UNKNOWN_LINK)
    for kind in LINK_READERS.keys() & np.unique(kinds).tolist():
        mine = kinds == kind
        size[mine], follows[mine] = LINK_READERS[kind](frame[mine])
    return size, follows


# --- link headers ---


def _constant(frame: ByteSlices, value: int) -> Ints:
    return np.full(len(frame), value, np.int64)


def _fixed_header(size: int, type_at: int) -> Callable[[ByteSlices], Link]:
    """Return a reader for a fixed-length header with an EtherType field."""
    return lambda frame: (_constant(frame, size), frame.uint_be(type_at, 2))


def _constant_type(follows: int, size: int = 0) -> Callable[[ByteSlices], Link]:
    """Return a reader for a fixed-length header with a constant payload type."""
    return lambda frame: (_constant(frame, size), _constant(frame, follows))


def _read_raw_ip(frame: ByteSlices) -> Link:
    return np.zeros(len(frame), np.int64), _version_type(frame, 0)


def _version_type(frame: ByteSlices, offset: int | Ints) -> Ints:
    version = frame.byte(offset) >> 4
    return np.where(version == 4, IPV4, np.where(version == 6, IPV6, NOT_IP))


def _loopback(frame: ByteSlices, size: int = 4) -> Link:
    """Read a four-byte address family in the capturing host's byte order."""
    family = np.maximum(frame.byte(0), frame.byte(3))
    return _constant(frame, size), _family_type(family)


def _family_type(family: Bytes) -> Ints:
    """Map the address family numbers of several operating systems to EtherTypes."""
    is_6 = np.isin(family, (10, 23, 24, 26, 28, 30))
    return np.where(family == 2, IPV4, np.where(is_6, IPV6, NOT_IP))


def _pflog(frame: ByteSlices) -> Link:
    """Read a pflog header, whose length field is rounded up to whole words."""
    return (frame.byte(0).astype(np.int64) + 3) // 4 * 4, _family_type(frame.byte(1))


def _ppp(frame: ByteSlices, offset: int = 0) -> Link:
    """Read PPP with optional address and control fields, or Cisco HDLC."""
    is_cisco = (frame.byte(offset) | 0x80) == 0x8F
    is_cisco &= frame.byte(offset + 1) == 0
    size = np.where(is_cisco, 4, np.where(frame.has(offset, b"\xff\x03"), 2, 0))
    return offset + size, np.where(is_cisco, frame.uint_be(offset + 2, 2), PPP)


# The NFLOG TLV type that holds the packet, and the maximum TLVs examined.
PACKET_TLV = 9
MAX_TLVS = 32


def _nflog(frame: ByteSlices) -> Link:
    """Read an NFLOG header: a list of TLVs, one of which holds the packet."""
    is_big = (frame.byte(4) == 0) & (frame.byte(5) > 0)  # the logging host's order
    offset = _constant(frame, 4)
    has_packet = np.zeros(len(frame), np.bool_)
    for _ in range(MAX_TLVS):
        length, kind = (
            np.where(is_big, frame.uint_be(offset + i, 2), frame.uint_le(offset + i, 2))
            for i in (0, 2)
        )
        has_packet |= (kind & 0x7FFF == PACKET_TLV) & (length >= 4)
        left = ~has_packet & (length >= 4) & (offset < frame.length)
        if not left.any():
            break
        offset = np.where(left, offset + (length + 3) // 4 * 4, offset)
    return offset + 4, np.where(has_packet, _family_type(frame.byte(0)), NOT_IP)


# --- Wi-Fi ---------------------------------------------------------------------------


def _wifi(frame: ByteSlices) -> Link:
    """Read an 802.11 header; only unencrypted data frames have a payload to parse."""
    kind = frame.byte(0)
    flags = frame.byte(1)
    has_qos = kind & 0x80 != 0
    size = 24 + 6 * (flags & 3 == 3) + 2 * has_qos.astype(np.int64)
    is_amsdu = has_qos & (frame.byte(size - 2) & 0x80 != 0)  # an A-MSDU aggregate
    size = size + 4 * (has_qos & (flags & 0x80 != 0)) + 14 * is_amsdu
    is_open = (kind & 0x4C == 0x08) & (flags & 0x40 == 0)
    return size, np.where(is_open, LLC, NOT_IP)


def _radiotap(frame: ByteSlices) -> Link:
    """Read an 802.11 header after radiotap, which may pad it to whole words."""
    around = frame.uint_le(2, 2)
    size, follows = _wifi(frame.skip(around))
    is_padded = _radio_flags(frame) & 0x20 != 0
    return around + np.where(is_padded, (size + 3) // 4 * 4, size), follows


def _radio_flags(frame: ByteSlices) -> Ints:
    """Return radiotap's Flags field, located through the presence bitmaps."""
    present = frame.uint_le(4, 4)
    offset = _constant(frame, 8)
    more = present >> 31 != 0
    for _ in range(MAX_WRAPPERS):
        if not more.any():
            break
        more, offset = (
            more & (frame.uint_le(offset, 4) >> 31 != 0),
            np.where(more, offset + 4, offset),
        )
    has_time = present & 1 != 0
    offset = np.where(has_time, (offset + 7) // 8 * 8 + 8, offset)
    return np.where(present & 2 != 0, frame.byte(offset), 0)


def _prism(frame: ByteSlices) -> Link:
    """Read 802.11 after a Prism or AVS header, whose length has either byte order."""
    around = np.where(frame.byte(4) == 0, frame.uint_be(4, 4), frame.uint_le(4, 4))
    size, follows = _wifi(frame.skip(around))
    return around + size, follows


LINK_READERS: dict[int, Callable[[ByteSlices], Link]] = {
    **dict.fromkeys((0, 108), _loopback),
    **dict.fromkeys((9, 50), _ppp),
    **dict.fromkeys((12, 14, 101, 228, 229), _read_raw_ip),
    **dict.fromkeys((104, 112), _fixed_header(4, 2)),  # Cisco's HDLC
    **dict.fromkeys((119, 163), _prism),
    1: _fixed_header(14, 12),  # Ethernet
    51: _constant_type(PPPOE),
    100: _constant_type(LLC),  # over ATM
    105: _wifi,
    109: lambda frame: _loopback(frame, 12),  # IPsec on OpenBSD
    113: _fixed_header(16, 14),  # Linux cooked
    117: _pflog,
    127: _radiotap,
    138: _fixed_header(18, 16),  # FireWire
    166: _constant_type(PPP, 2),
    204: lambda frame: _ppp(frame, 1),  # after a direction byte
    205: _fixed_header(5, 3),
    219: _constant_type(MPLS[0]),
    239: _nflog,
    276: _fixed_header(20, 0),  # Linux cooked, second version
}
"""Readers by link type."""


# --- headers that wrap another link type ---


OUTER_HEADERS: dict[int, Callable[[ByteSlices], Link]] = {
    192: lambda frame: (frame.uint_le(2, 2), frame.uint_le(4, 4)),  # PPI
    258: lambda frame: (frame.uint_le(0, 4), frame.uint_le(8, 4)),  # PKTAP
}
"""Readers of a wrapper's length and inner link type, by link type."""


# --- between a link and IP -----------------------------------------------------------


def _skip_wrappers(frame: ByteSlices, size: Ints, follows: Ints) -> Link:
    """Skip all VLAN tags, MPLS labels, and PPP and LLC headers."""
    for _ in range(MAX_WRAPPERS):
        wrapped = (follows >= 0) & (follows != IPV4) & (follows != IPV6)
        if wrapped.any():
            wrapped &= (follows <= MAX_LENGTH) | np.isin(follows, WRAPPER_TYPES)
        if not wrapped.any():
            break
        size = size.copy()
        follows = follows.copy()
        for is_mine, step in WRAPPERS:
            mine = np.flatnonzero(wrapped & is_mine(follows))
            if len(mine):
                more, inside = step(frame[mine].skip(size[mine]))
                size[mine] += more
                follows[mine] = inside
                wrapped[mine] = False
    return size, follows


def _llc(inside: ByteSlices) -> Link:
    is_named = inside.has(0, b"\xaa\xaa\x03\0\0") & np.isin(inside.byte(5), (0, 0xF8))
    follows = np.where(is_named, inside.uint_be(6, 2), NOT_IP)
    return np.where(is_named, 8, 0), follows


def _mpls_label(inside: ByteSlices) -> Link:
    """Skip an MPLS label; after the last one, infer the payload type from its bytes."""
    is_last = inside.byte(2) & 1 != 0
    follows = np.where(is_last, _version_type(inside, 4), MPLS[0])
    size = _constant(inside, 4)
    for before in (4, 0):  # an Ethernet frame, usually after a zero control word
        kind = inside.uint_be(before + 16, 2)
        is_frame = is_last & (follows == NOT_IP) & np.isin(kind, (IPV4, IPV6, *VLANS))
        follows = np.where(is_frame, kind, follows)
        size = np.where(is_frame, before + 18, size)
    return size, follows


def _ppp_payload(inside: ByteSlices) -> Link:
    is_short = inside.byte(0) & 1 != 0
    number = np.where(is_short, inside.byte(0), inside.uint_be(0, 2))
    follows = _constant(inside, NOT_IP)
    for code, kind in ((0x21, IPV4), (0x57, IPV6), (0x281, MPLS[0]), (0x283, MPLS[1])):
        follows[number == code] = kind
    return np.where(is_short, 1, 2), follows


WRAPPERS: tuple[tuple[Callable[[Ints], Mask], Callable[[ByteSlices], Link]], ...] = (
    (lambda follows: np.isin(follows, VLANS), _fixed_header(4, 2)),
    (lambda follows: np.isin(follows, MPLS), _mpls_label),
    (lambda follows: follows == PPPOE, _constant_type(PPP, 6)),
    (lambda follows: follows == PPP, _ppp_payload),
    (lambda follows: follows <= MAX_LENGTH, _llc),
)
"""For each encapsulation, a test of the EtherType and the function that skips it."""

WRAPPER_TYPES = (*VLANS, *MPLS, PPPOE, PPP)

NAMES = {
    6: "token ring", 7: "ARCNET", 8: "SLIP", 10: "FDDI", 107: "Frame Relay",
    120: "Wi-Fi with Aironet", 122: "IP over Fibre Channel", 128: "TZSP",
    129: "ARCNET", 143: "DOCSIS", 144: "IrDA", 147: "private use", 186: "USB",
    187: "Bluetooth HCI", 189: "USB", 190: "CAN", 195: "IEEE 802.15.4", 197: "ERF",
    201: "Bluetooth HCI", 215: "IEEE 802.15.4", 220: "USB", 224: "Fibre Channel",
    226: "Solaris ipnet", 227: "CAN", 230: "IEEE 802.15.4", 231: "D-Bus",
    240: "netANALYZER", 242: "IP over InfiniBand", 243: "MPEG-2", 245: "NFC",
    246: "pfsync", 247: "InfiniBand",
    248: "SCTP", 249: "USB", 251: "Bluetooth LE", 252: "Wireshark upper PDU",
    253: "netlink", 254: "Bluetooth monitor", 256: "Bluetooth LE", 265: "RDS",
    266: "USB", 271: "vsock", 272: "Nordic BLE",
} | dict.fromkeys(range(147, 163), "private use")  # fmt: skip
"""Names of unsupported link types."""
