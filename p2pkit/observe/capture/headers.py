"""Split each packet into link, network and transport headers, and payload.

All packets are parsed at once, with arrays over the mapped file. Length fields are
checked against the packet's size; an inconsistent packet is `MALFORMED`.

Source: RFC 791, 8200, 768, 9293. Checksums are ignored, because loopback does not fill
them in. Read first: ``byte_slices.py``, ``links.py``. Read next: ``reading.py``.
"""

import socket
import struct
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple

import numpy as np

from p2pkit.core import Address, format_address
from p2pkit.core.libraries import CAPTURES, load
from p2pkit.observe.capture.byte_slices import ByteSlices, joined
from p2pkit.observe.capture.files import Ints, Mask, Records, chunks, ints
from p2pkit.observe.capture.links import IPV4, IPV6, NOT_IP, UNKNOWN_LINK, read_links

ICMP = 1
TCP = 6
UDP = 17
ICMP6 = 58

# Special values of `Headers.carried`, like `NOT_IP` and `UNKNOWN_LINK`.
FRAGMENT = -2
MALFORMED = -3

FIN = 1
SYN = 2
RST = 4
ACK = 16

# IPv6 extension headers with a different length encoding than `EXTENSIONS`.
FRAGMENT_HEADER = 44
AUTHENTICATION = 51

MAX_EXTENSIONS = 8


@dataclass(frozen=True)
class Headers:
    """The headers of every packet, in columns.

    `link_bytes`, `network_bytes`, `transport_bytes` and `payload_bytes` add up to the
    packet's bytes on the wire, even if the capture truncated it; Ethernet padding of a
    short frame counts as link bytes.
    """

    records: Records  # the packets
    # Bytes on the wire
    link_bytes: Ints
    network_bytes: Ints
    transport_bytes: Ints
    payload_bytes: Ints
    # Each packet from its network header on, as far as the file holds it
    network: ByteSlices
    payload: ByteSlices  # each packet's payload, as far as the file holds it
    is_ipv6: Mask  # whether the network is IPv6
    # The IP protocol number, such as `UDP`; or `NOT_IP`, `FRAGMENT`, `MALFORMED` or
    # `UNKNOWN_LINK`
    carried: Ints
    # Ports; 0 if there are none. All fragments of a reassembled datagram get its ports.
    source_port: Ints
    destination_port: Ints
    # TCP fields; 0 for other packets
    sequence: Ints
    acknowledged: Ints
    flags: Ints
    # Datagrams reassembled from fragments
    wholes: list[ReassembledPacket] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.records)

    @property
    def is_truncated(self) -> Mask:
        """Whether the capture truncated each packet."""
        return np.asarray(self.records.stored < self.records.wire)


SLICE_FIELDS = ("network", "payload")
OTHER_FIELDS = ("records", "wholes", *SLICE_FIELDS)
ARRAY_FIELDS = [
    field.name for field in fields(Headers) if field.name not in OTHER_FIELDS
]


def read_headers(records: Records) -> Headers:
    """Return the headers of every packet."""
    parts = [_read(records[some]) for some in chunks(len(records))]
    columns: dict[str, Any] = {
        name: np.concatenate([getattr(part, name) for part in parts])
        for name in ARRAY_FIELDS
    }
    for name in SLICE_FIELDS:
        columns[name] = joined([getattr(part, name) for part in parts])
    headers = Headers(records, **columns)
    _join_fragments(headers)
    return headers


def _join_fragments(headers: Headers) -> None:
    """Reassemble fragmented datagrams, and copy their ports to each fragment."""
    some = np.flatnonzero(headers.carried == FRAGMENT)
    if not len(some):
        return
    begin = headers.network[some]
    fronts = ByteSlices(begin.data, begin.start, headers.network_bytes[some])
    payload = headers.payload[some]
    sizes = headers.payload_bytes[some]
    headers.wholes.extend(reassemble(some, fronts, payload, sizes))
    for whole in headers.wholes:
        packets = list(whole.packets)
        headers.source_port[packets], headers.destination_port[packets] = whole.ports


def _read(records: Records) -> Headers:
    frame = ByteSlices(records.data, records.start, records.stored)
    link, follows = read_links(frame, records.link)
    network = frame.skip(link)
    left = records.wire - link  # bytes on the wire after the link header
    size, whole, carried = _parse_network(network, follows, left)
    transport = network.skip(size)
    is_tcp = carried == TCP
    is_udp = carried == UDP
    head: Ints
    head = np.where(is_udp, 8, np.where(is_tcp, (transport.byte(12) >> 4) * 4, 0))
    head = np.where((carried == ICMP) | (carried == ICMP6), 8, head)
    impossible = (is_tcp & (head < 20)) | (size + head > whole)
    carried = np.where(impossible & (carried > 0), MALFORMED, carried)
    head = np.where(carried > 0, head, 0)
    payload = np.maximum(whole - size - head, 0)
    behind = transport.skip(head)
    has_ports = np.isin(carried, (TCP, UDP))
    has_ports |= _is_first_fragment(network, size, carried)
    ports, length = np.divmod(np.where(has_ports, transport.uint_be(0, 6), 0), 1 << 16)
    # Bytes beyond the UDP length are UDP options: RFC 9868.
    is_less = is_udp & (length >= 8) & (length - 8 < payload)
    if is_less.any():
        payload = np.where(is_less, length - 8, payload)
        head = np.where(is_less, whole - size - payload, head)
    numbers = np.zeros((3, len(transport)), np.int64)
    if len(some := np.flatnonzero(carried == TCP)):
        tcp = transport[some]
        numbers[:, some] = tcp.uint_be(4, 4), tcp.uint_be(8, 4), tcp.byte(13)
    sequence, acknowledged, flags = numbers
    return Headers(
        records,
        records.wire - size - head - payload,
        size,
        head,
        payload,
        network,
        ByteSlices(records.data, behind.start, np.minimum(behind.length, payload)),
        follows == IPV6,
        carried,
        ports >> 16,
        ports & 0xFFFF,
        sequence,
        acknowledged,
        flags,
    )


def _is_first_fragment(network: ByteSlices, size: Ints, carried: Ints) -> Mask:
    """Return a mask of the packets that are a first fragment of TCP or UDP."""
    is_first = carried == FRAGMENT
    if len(some := np.flatnonzero(is_first)):
        header = network[some]
        end = size[some]
        is_4 = header.byte(0) >> 4 == 4
        place_4 = (header.uint_be(6, 2) & 0x1FFF) * 8
        place = np.where(is_4, place_4, header.uint_be(end - 6, 2))
        inside = np.where(is_4, header.byte(9), header.byte(end - 8))
        is_first[some] = (place < 8) & np.isin(inside, (TCP, UDP))
    return np.asarray(is_first)


# --- networks ------------------------------------------------------------------------


def _parse_network(
    network: ByteSlices, follows: Ints, left: Ints
) -> tuple[Ints, Ints, Ints]:
    """Return the network header length, the total length and the IP protocol.

    `left` is each packet's length after its link header.
    """
    size = np.zeros(len(network), np.int64)
    whole = left.copy()
    carried = np.full(len(network), NOT_IP, np.int64)
    carried[follows == UNKNOWN_LINK] = UNKNOWN_LINK
    for kind, read in ((IPV4, _ipv4), (IPV6, _ipv6)):
        mine = follows == kind
        if mine.any():
            size[mine], whole[mine], carried[mine] = read(network[mine], left[mine])
    bad = (size > whole) | (whole > left) | (size > network.length)
    carried = np.where(bad, MALFORMED, carried)
    return np.where(bad, 0, size), np.where(bad, left, whole), carried


def _ipv4(network: ByteSlices, left: Ints) -> tuple[Ints, Ints, Ints]:
    size = (network.byte(0) & 15).astype(np.int64) * 4
    whole = network.uint_be(2, 2)
    # With segmentation offload, the total length field may be 0.
    whole = np.where(whole == 0, left, whole)
    carried = network.byte(9).astype(np.int64)
    carried[network.uint_be(6, 2) & 0x3FFF != 0] = FRAGMENT
    carried[(network.byte(0) >> 4 != 4) | (size < 20)] = MALFORMED
    return size, whole, carried


def _ipv6(network: ByteSlices, left: Ints) -> tuple[Ints, Ints, Ints]:
    size = np.full(len(network), 40, np.int64)
    length = network.uint_be(4, 2)
    carried = network.byte(6).astype(np.int64)
    whole = np.where(length == 0, left, length + 40)
    for _ in range(MAX_EXTENSIONS):
        extended = np.isin(carried, (*EXTENSIONS, AUTHENTICATION, FRAGMENT_HEADER))
        if not extended.any():
            break
        size, carried = _skip_extension(network, size, carried, extended)
    carried[(network.byte(0) >> 4 != 6) | (network.length < 40)] = MALFORMED
    return size, whole, carried


def _skip_extension(
    network: ByteSlices, size: Ints, carried: Ints, extended: Mask
) -> tuple[Ints, Ints]:
    """Skip one IPv6 extension header in each packet that has one."""
    length = network.byte(size + 1).astype(np.int64)
    more = np.where(carried == AUTHENTICATION, (length + 2) * 4, (length + 1) * 8)
    is_cut = carried == FRAGMENT_HEADER
    more = np.where(is_cut, 8, more)
    # An atomic fragment is a complete packet: RFC 6946.
    is_cut &= network.uint_be(size + 2, 2) & 0xFFF9 != 0
    follows = np.where(is_cut, FRAGMENT, network.byte(size).astype(np.int64))
    return np.where(extended, size + more, size), np.where(extended, follows, carried)


# --- endpoints -----------------------------------------------------------------------

NO_PORT = 1 << 48
"""Flag in an endpoint's integer key: the endpoint has no port."""

IPV6_FLAG = 1 << 49
"""Flag in an endpoint's integer key: the host is an index into the IPv6 hosts."""

NO_ENDPOINT = "-"
"""The endpoint label of a non-IP packet."""


@dataclass(frozen=True)
class Endpoints:
    """Sources and destinations of packets."""

    # For each packet, an index into `addresses` and `texts`
    source: Ints
    destination: Ints
    addresses: list[Address]  # host and port of each; port 0 where there is none
    texts: list[str]  # ``HOST:PORT`` of each, or ``HOST``, or `NO_ENDPOINT`

    def named(self, names: Mapping[str, str]) -> list[str]:
        """Return a label for each endpoint: its name, or else its address.

        A name is looked up by ``HOST:PORT``, then by host, because a client connects
        from an ephemeral port. Nodes that share a host match by port only.
        """
        hosts: dict[str, set[str]] = {}
        for text, name in names.items():
            hosts.setdefault(host_of(text), set()).add(name)
        lone = {host: min(known) for host, known in hosts.items() if len(known) == 1}
        return [
            names.get(text) or lone.get(address[0]) or text
            for address, text in zip(self.addresses, self.texts, strict=True)
        ]

    def named_by_host(self, names: Mapping[str, str]) -> list[str]:
        """Return labels with the names of hosts, and ports where a name has several."""
        ported = (host for host, port in self.addresses if port)
        ports = Counter(names.get(host) for host in ported)
        labels = []
        for (host, port), text in zip(self.addresses, self.texts, strict=True):
            name = names.get(host)
            is_shared = name and port and ports[name] > 1
            labels.append(f"{name}:{port}" if is_shared else name or text)
        return labels


def read_endpoints(headers: Headers) -> Endpoints:
    """Return the source and destination of each packet."""
    hosts: dict[bytes, int] = {}
    numbers = [
        _endpoint_keys(headers, hosts, 12, 8, headers.source_port),
        _endpoint_keys(headers, hosts, 16, 24, headers.destination_port),
    ]
    codes, unique_keys = load("pandas", CAPTURES).factorize(np.concatenate(numbers))
    wide = list(hosts)
    ends = [_decode_endpoint(number, wide) for number in unique_keys.tolist()]
    addresses = [address for address, _ in ends]
    texts = [text for _, text in ends]
    codes = codes.astype(np.int64)
    return Endpoints(codes[: len(headers)], codes[len(headers) :], addresses, texts)


def _endpoint_keys(
    headers: Headers, hosts: dict[bytes, int], offset_4: int, offset_6: int, ports: Ints
) -> Ints:
    """Encode each packet's host and port as an integer key; see `_decode_endpoint`."""
    has_port = np.isin(headers.carried, (TCP, UDP))
    has_port |= headers.source_port + headers.destination_port > 0
    numbers = (headers.network.uint_be(offset_4, 4) << 16) | ports
    numbers += np.where(has_port, 0, NO_PORT)
    is_ip = headers.network_bytes > 0
    if is_ip.all() and not headers.is_ipv6.any():
        return numbers
    numbers[~is_ip] = IPV6_FLAG * 2
    wide = np.flatnonzero(is_ip & headers.is_ipv6)
    network = headers.network[wide]
    rows = network.data[network.start[:, None] + offset_6 + np.arange(16)]
    unique_rows, places = np.unique(rows, axis=0, return_inverse=True)
    known = ints([hosts.setdefault(row.tobytes(), len(hosts)) for row in unique_rows])
    host = known[places.ravel()] << 16
    portless = np.where(has_port[wide], 0, NO_PORT)
    numbers[wide] = IPV6_FLAG + host + ports[wide] + portless
    return numbers


def _decode_endpoint(number: int, hosts: list[bytes]) -> tuple[Address, str]:
    if number == IPV6_FLAG * 2:
        return ("", 0), NO_ENDPOINT
    high = (number & (NO_PORT - 1)) >> 16
    port = number & 0xFFFF
    if number & IPV6_FLAG:
        host = socket.inet_ntop(socket.AF_INET6, hosts[high])
    else:
        host = socket.inet_ntoa(high.to_bytes(4, "big"))
    return (host, port), host if number & NO_PORT else format_address((host, port))


def host_of(text: str) -> str:
    """Return the host of ``HOST:PORT``, or of a host alone."""
    host, _, port = text.rpartition(":")
    if not host or not port.isdigit() or (host.count(":") and "[" not in host):
        return text
    return host.strip("[]")


def to_categorical(codes: Ints, values: Sequence[str]) -> Any:
    """Return a pandas Categorical of `values` indexed by `codes`, merging equals."""
    pandas = load("pandas", CAPTURES)
    places, unique = pandas.factorize(np.asarray(values, dtype=object))
    return pandas.Categorical.from_codes(places[codes], categories=unique)


# IP fragment reassembly.
#
# The sender's IP layer splits a datagram that exceeds the MTU. Each fragment carries
# its offset; only the first has the ports. Overlapping fragments are ambiguous, so they
# are discarded. Source: RFC 791, section 3.2; RFC 8200, section 4.5; RFC 5722.

MAX_INCOMPLETE = 1_024
"""Maximum incomplete datagrams; beyond it the oldest is dropped."""

MAX_DATAGRAM_BYTES = 65_535
"""Maximum datagram size, the limit of the IP length field."""

MORE_4 = 0x2000
OFFSET_4 = 0x1FFF
MORE_6 = 0x0001
OFFSET_6 = 0xFFF8

EXTENSIONS = (0, 43, 60, 135, 139, 140)
"""IPv6 extension headers that start with a next-header byte and a length byte."""

HEADER_BYTES = {socket.IPPROTO_UDP: 8, socket.IPPROTO_TCP: 20}
"""Minimum header length of each transport protocol that has ports."""

Key = tuple[bytes, int, int]
"""A datagram's addresses, identification field and, for IPv4, protocol."""


class Fragment(NamedTuple):
    """A fragment's datagram key, protocol, offset and more-fragments flag."""

    key: Key
    carried: int
    start: int
    has_more: bool


class ReassembledPacket(NamedTuple):
    """A datagram or segment reassembled from fragments."""

    # Indices of its fragments' packets, in order of offset
    packets: tuple[int, ...]
    last: int  # the packet that completed it
    carried: int  # its IP protocol number, such as 17 for UDP
    transport: bytes  # its bytes, starting with the transport header

    @property
    def header_bytes(self) -> int:
        """The transport header's length; 0 for a protocol without ports."""
        if self.carried == socket.IPPROTO_TCP:
            return (self.transport[12] >> 4) * 4
        return HEADER_BYTES.get(self.carried, 0)

    @property
    def data(self) -> bytes:
        """The transport payload."""
        return self.transport[self.header_bytes :]

    @property
    def ports(self) -> tuple[int, int]:
        """The source and destination ports; zeros for a protocol without ports."""
        if not self.header_bytes:
            return 0, 0
        source, to = struct.unpack_from("!HH", self.transport)
        return source, to


class _FragmentBuffer:
    """The fragments of one datagram received so far."""

    def __init__(self) -> None:
        self.by_offset: dict[int, tuple[int, bytes, int]] = {}  # packet, data, carried
        self.received_bytes = 0
        self.whole_bytes = MAX_DATAGRAM_BYTES + 1

    def conflicts(self, start: int, data: bytes) -> bool:
        """Return whether a fragment is from a later datagram that reuses the id."""
        return start in self.by_offset and self.by_offset[start][1] != data

    def add(self, packet: int, fragment: Fragment, data: bytes) -> None:
        if fragment.start not in self.by_offset:
            self.by_offset[fragment.start] = packet, data, fragment.carried
            self.received_bytes += len(data)
        if not fragment.has_more:
            self.whole_bytes = fragment.start + len(data)

    def joined(self, last: int) -> ReassembledPacket | None:
        """Return the datagram; None if fragments overlap or the header is bad."""
        places = sorted(self.by_offset.items())
        reached = 0
        for start, (_, data, _) in places:
            if start != reached:
                return None
            reached += len(data)
        packets, datas, protocols = zip(*(part for _, part in places), strict=True)
        carried, transport = _find_transport(protocols[0], b"".join(datas))
        datagram = ReassembledPacket(packets, last, carried, transport)
        min_bytes = HEADER_BYTES.get(datagram.carried, 0)
        if reached != self.whole_bytes or len(datagram.transport) < min_bytes:
            return None
        fits = min_bytes <= datagram.header_bytes <= len(datagram.transport)
        return datagram if fits else None


def reassemble(
    packets: Ints, headers: ByteSlices, payload: ByteSlices, sizes: Ints
) -> list[ReassembledPacket]:
    """Reassemble fragments, and return the complete datagrams in order.

    `packets`: the indices of the fragments. `headers`, `payload`: their network headers
    and captured payloads. `sizes`: their payload lengths on the wire.
    """
    datagrams: list[ReassembledPacket] = []
    waiting: dict[Key, _FragmentBuffer] = {}
    columns = zip(packets.tolist(), sizes.tolist(), strict=True)
    for index, (packet, size) in enumerate(columns):
        fragment = _fragment_of(headers.piece(index))
        data = payload.piece(index)
        if len(data) < size:  # truncated by the capture
            continue
        parts = waiting.get(fragment.key)
        if parts is None or parts.conflicts(fragment.start, data):
            waiting.pop(fragment.key, None)  # reinsert it as the newest
            parts = waiting[fragment.key] = _FragmentBuffer()
        parts.add(packet, fragment, data)
        if parts.received_bytes >= min(parts.whole_bytes, MAX_DATAGRAM_BYTES):
            del waiting[fragment.key]
            if (whole := parts.joined(packet)) is not None:
                datagrams.append(whole)
        elif len(waiting) > MAX_INCOMPLETE:
            del waiting[next(iter(waiting))]
    return datagrams


def _fragment_of(header: bytes) -> Fragment:
    """Parse a fragment's IP header; for IPv6 it ends with the Fragment header."""
    if header[0] >> 4 == 4:
        number, place = struct.unpack_from("!HH", header, 4)
        key = header[12:20], number, header[9]
        return Fragment(key, header[9], (place & OFFSET_4) * 8, bool(place & MORE_4))
    carried, place, number = struct.unpack_from("!BxHI", header, len(header) - 8)
    key = header[8:40], number, 0
    return Fragment(key, carried, place & OFFSET_6, bool(place & MORE_6))


def _find_transport(carried: int, data: bytes) -> tuple[int, bytes]:
    """Skip the IPv6 extension headers that precede the transport header."""
    while carried in EXTENSIONS and len(data) >= 8:
        carried = data[0]
        data = data[(data[1] + 1) * 8 :]
    return carried, data
