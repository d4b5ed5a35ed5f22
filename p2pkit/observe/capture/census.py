"""Packet counts by source and destination node.

Packets are classified by a few header bytes, and each flow is parsed only once, so a
million packets take seconds.
"""

import socket
import struct
from collections import Counter
from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

import msgspec

from p2pkit.core import Address, format_address
from p2pkit.observe.capture import pcapng
from p2pkit.observe.capture.synthesis import ACK, FIN, RST, SYN

IPV4 = b"\x08\x00"
UDP = 17
TCP = 6
_LATER_FRAGMENT = 0x1FFF
PLAIN_HEADER = 0x45
"""First byte of an IPv4 header without options."""
MAX_FLOWS = 100_000
"""Maximum flows cached; beyond it their counts are summed and the cache is cleared."""

_TCP = struct.Struct("!4xIIBB")  # after the ports: seq, ack, offset, flags
_SEQ_MASK = 0xFFFF_FFFF
_SEQ_HALF = 1 << 31


class PacketCounts(msgspec.Struct):
    """Packet counts, in total and per node."""

    packets: int = 0  # total
    # UDP datagrams by source and by destination node; a fragmented one counts once
    sent: dict[str, int] = {}
    received: dict[str, int] = {}
    # TCP stream bytes by source and by destination node; retransmissions count once.
    # Bytes that the kernel refused because the receiving socket was already closed do
    # not count as received.
    stream_sent: dict[str, int] = {}
    stream_received: dict[str, int] = {}


class Names(NamedTuple):
    """Node names by address."""

    nodes: Mapping[Address, str] = {}  # by listen address
    # By the local address of a stream that the node opened
    ends: Mapping[Address, str] = {}


class StreamNames:
    """Resolves a stream endpoint's address to a node name."""

    def __init__(self, names: Names) -> None:
        pairs = {(host, name) for (host, _), name in names.nodes.items()}
        hosts = Counter(host for host, _ in pairs)
        # A node with a unique host address opens streams from any port on it; 127.0.0.1
        # is shared by all.
        self._hosts = {
            host: name
            for (host, _), name in names.nodes.items()
            if hosts[host] == 1 and host != "127.0.0.1"
        }
        self._ports = {**names.ends, **names.nodes}

    def of(self, end: Address) -> str:
        """Return the node's name, or "" for an unknown address."""
        return self._ports.get(end) or self._hosts.get(end[0], "")


@dataclass(slots=True)
class Flow:
    """The packets that share a source, a destination and a transport protocol."""

    comment: bytes = b""
    source: str = ""
    target: str = ""
    stream: StreamBytes | None = None
    packets: int = 0


class StreamBytes:
    """Counts the bytes of one direction of a TCP stream by their sequence numbers.

    `bytes`, `refused`: bytes sent, and those of them that the receiver rejected.
    `reverse`: the other direction, once it has been seen.
    """

    __slots__ = ("acknowledged", "bytes", "next", "refused", "reverse")

    def __init__(self) -> None:
        self.bytes = self.refused = 0
        self.next: int | None = None  # the next new sequence number
        self.acknowledged: int | None = None  # the last ack number sent
        self.reverse: StreamBytes | None = None

    def add_segment(self, data: bytes) -> None:
        tcp = 14 + (data[14] & 15) * 4
        number, acknowledged, offset, flags = _TCP.unpack_from(data, tcp)
        if flags & RST:  # its sequence number is arbitrary
            if not flags & ACK and self.reverse is not None:
                self.reverse.count_refused(self.acknowledged)
            return
        if flags & ACK:
            self.acknowledged = acknowledged
        if flags & SYN:
            self.next = (number + 1) & _SEQ_MASK
            return
        if self.next is None:
            self.next = number
        (total,) = struct.unpack_from("!H", data, 16)
        end = number + total + 14 - tcp - (offset >> 4) * 4
        new = ((end - self.next + _SEQ_HALF) & _SEQ_MASK) - _SEQ_HALF  # modulo 2**32
        if new > 0:
            self.bytes += new
        if new >= 0:  # a FIN consumes one sequence number
            self.next = (end + (flags & FIN)) & _SEQ_MASK

    def count_refused(self, acknowledged: int | None) -> None:
        """Count the bytes beyond the receiver's last acknowledgment as refused.

        A kernel answers data for a closed socket with a RST without ACK: RFC 9293,
        3.5.2.
        """
        if self.next is not None and acknowledged is not None:
            left = (self.next - acknowledged) & _SEQ_MASK
            self.refused += left if left <= self.bytes - self.refused else 0


class FlowTable:
    """Classifies packets into flows, labels them with `names`, and counts them."""

    def __init__(self, names: Names) -> None:
        self._nodes = names.nodes
        self._streams = StreamNames(names)
        self._flows: dict[Hashable, Flow] = {}
        self._directions: dict[tuple[Address, Address], StreamBytes] = {}
        self._others = Flow()
        self._census = PacketCounts()

    def label_packet(self, data: bytes) -> bytes:
        """Count a packet; return a pcapng comment option naming both endpoints."""
        # The flow key: EtherType, protocol, fragment field, addresses and ports.
        key = data[12:15] + data[20:24] + data[26:38]
        flow = self._flows.get(key) or self._flow_for(key, data)
        flow.packets += 1
        if flow.stream is not None:
            flow.stream.add_segment(data)
        return flow.comment

    def census(self) -> PacketCounts:
        """Return the counts so far."""
        self._flush_counts()
        return self._census

    def _flow_for(self, key: bytes, data: bytes) -> Flow:
        ends = endpoints_of(data)
        if ends is None:
            return self._others
        # IP options push the ports beyond the bytes in the key.
        where: Hashable = key if data[14] == PLAIN_HEADER else ends
        if where not in self._flows:
            if len(self._flows) >= MAX_FLOWS:
                self._flush_counts()
            self._flows[where] = self._new_flow(*ends)
        return self._flows[where]

    def _new_flow(self, protocol: int, source: Address, target: Address) -> Flow:
        ends = source, target
        if protocol == UDP:
            names = [self._nodes.get(end, "") for end in ends]
        else:
            names = [self._streams.of(end) for end in ends]
        if not any(names):
            return Flow()
        labels = [
            name or format_address(end) for name, end in zip(names, ends, strict=True)
        ]
        stream = self._stream(source, target) if protocol == TCP else None
        return Flow(pcapng.comment(" > ".join(labels)), names[0], names[1], stream)

    def _stream(self, source: Address, target: Address) -> StreamBytes:
        stream = self._directions[source, target] = StreamBytes()
        stream.reverse = self._directions.get((target, source))
        if stream.reverse is not None:
            stream.reverse.reverse = stream
        return stream

    def _flush_counts(self) -> None:
        census = self._census
        for flow in (*self._flows.values(), self._others):
            census.packets += flow.packets
            if flow.stream is None:
                _add(census.sent, flow.source, flow.packets)
                _add(census.received, flow.target, flow.packets)
            else:
                _add(census.stream_sent, flow.source, flow.stream.bytes)
                taken = flow.stream.bytes - flow.stream.refused
                _add(census.stream_received, flow.target, taken)
        self._flows.clear()
        self._directions.clear()
        self._others = Flow()


def _add(counts: dict[str, int], name: str, number: int) -> None:
    if name:
        counts[name] = counts.get(name, 0) + number


def endpoints_of(data: bytes) -> tuple[int, Address, Address] | None:
    """Return protocol, source and target of a frame with UDP or TCP over IPv4.

    Returns None for any other frame, a later fragment, or a truncated frame.
    """
    if data[12:14] != IPV4 or len(data) < 38:
        return None
    (fragment,) = struct.unpack_from("!H", data, 20)
    ports_at = 14 + (data[14] & 15) * 4
    has_ports = data[23] in (UDP, TCP) and not fragment & _LATER_FRAGMENT
    if not has_ports or len(data) < ports_at + 4:
        return None
    source_port, target_port = struct.unpack_from("!HH", data, ports_at)
    source = socket.inet_ntoa(data[26:30]), source_port
    return data[23], source, (socket.inet_ntoa(data[30:34]), target_port)
