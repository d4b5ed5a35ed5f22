"""A memory-mapped packet ring that the kernel fills: Linux's TPACKET_V3.

The kernel writes packets into blocks of shared memory, and hands a block over when it
is full or `BLOCK_TIMEOUT_MS` old. So a packet needs no system call or extra copy, and
none is lost at rates where a plain packet socket loses most.

Source: the kernel's ``Documentation/networking/packet_mmap.rst`` and
``linux/if_packet.h``. Read next: ``recording.py``.
"""

import contextlib
import ctypes
import ipaddress
import mmap
import select
import socket
import struct
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from ipaddress import IPv4Address
from itertools import pairwise
from typing import Literal, NamedTuple

from p2pkit.core import Address, TransportError
from p2pkit.core.addresses import ForbiddenTarget, Targets

# Socket filters: small programs with which the kernel selects packets.
#
# Classic BPF, as in ``linux/filter.h``: each instruction is an opcode, two jump offsets
# and a constant. The filters are simple enough to write by hand, without libpcap.

SO_ATTACH_FILTER = 26

_JUMP = 0x05
_HAS_BITS = 0x45
_RETURN = 0x06

_ACCEPT = (_RETURN, 0, 0, 0x40000)
_REJECT = (_RETURN, 0, 0, 0)

Instruction = tuple[int, int, int, int]

Program = tuple[Instruction, ...]

REJECT_ALL: Program = (_REJECT,)
"""A filter that rejects every packet."""


def attach(sock: socket.socket, program: Program) -> None:
    """Attach a BPF filter to a socket."""
    code = b"".join(struct.pack("=HBBI", *instruction) for instruction in program)
    memory = ctypes.create_string_buffer(code, len(code))
    where = ctypes.addressof(memory)
    # struct sock_fprog: a count, and after some padding a pointer.
    sock.setsockopt(
        socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("@HP", len(program), where)
    )


def _intersect(first: Program | None, second: Program) -> Program:
    """Return a filter for the whole packets that both accept; None accepts all."""
    steps = list(first or ())
    for index, step in enumerate(steps):
        if step == _ACCEPT:
            steps[index] = (_JUMP, 0, 0, len(steps) - index - 1)
    for step in second:
        accepts = step[0] == _RETURN and step != _REJECT
        steps.append(_ACCEPT if accepts else step)
    return tuple(steps)


# from a fixed offset
_LOAD_WORD = 0x20
_LOAD_HALF = 0x28
_LOAD_BYTE = 0x30

_LOAD_HALF_AT_X = 0x48
_X_HEADER = 0xB1  # X becomes the length of the IP header

_AND = 0x54
_IS_EQUAL = 0x15
_IS_AT_LEAST = 0x35
_IS_GREATER = 0x25

_TYPE_AT = 12
_FRAGMENT_AT = 20
_PROTOCOL_AT = 23
_SOURCE_AT = 26
_TARGET_AT = 30

_IPV4 = 0x0800

MAX_RANGES = 400
"""Maximum port ranges in one filter, which is limited to 4,096 instructions."""


def network_filter(network: str) -> Program:
    """Return a filter for IPv4 packets from or to a network like ``127.5.0.0/16``."""
    subnet = ipaddress.IPv4Network(network)
    mask = int(subnet.netmask)
    number = int(subnet.network_address)
    return (
        (_LOAD_HALF, 0, 0, _TYPE_AT),
        (_IS_EQUAL, 0, 7, _IPV4),
        (_LOAD_WORD, 0, 0, _SOURCE_AT),
        (_AND, 0, 0, mask),
        (_IS_EQUAL, 3, 0, number),
        (_LOAD_WORD, 0, 0, _TARGET_AT),
        (_AND, 0, 0, mask),
        (_IS_EQUAL, 0, 1, number),
        _ACCEPT,
        _REJECT,
    )


def port_filter(ports: Iterable[int]) -> Program:
    """Return a filter for UDP and TCP packets from or to the given ports.

    Later fragments of a datagram have no ports and are rejected. Beyond `MAX_RANGES`
    ranges the closest are merged, which also admits the ports between them.
    """
    tests = []
    for low, high in port_ranges(ports):
        tests += [(_IS_AT_LEAST, 0, 2, low), (_IS_GREATER, 1, 0, high), _ACCEPT]
    head: Program = (
        (_LOAD_HALF, 0, 0, _TYPE_AT),
        (_IS_EQUAL, 1, 0, _IPV4),
        _REJECT,
        (_LOAD_BYTE, 0, 0, _PROTOCOL_AT),
        (_IS_EQUAL, 2, 0, socket.IPPROTO_UDP),
        (_IS_EQUAL, 1, 0, socket.IPPROTO_TCP),
        _REJECT,
        (_LOAD_HALF, 0, 0, _FRAGMENT_AT),
        (_HAS_BITS, 0, 1, 0x1FFF),
        _REJECT,
        (_X_HEADER, 0, 0, 14),
    )
    source: Program = ((_LOAD_HALF_AT_X, 0, 0, 14), *tests)
    target: Program = ((_LOAD_HALF_AT_X, 0, 0, 16), *tests)
    return (*head, *source, *target, _REJECT)


def port_ranges(ports: Iterable[int]) -> list[tuple[int, int]]:
    """Return ports as at most `MAX_RANGES` ranges, in order, both ends included.

    Examples
    --------
    >>> port_ranges([7, 5, 6, 9])
    [(5, 7), (9, 9)]
    """
    ranges: list[tuple[int, int]] = []
    for port in sorted(set(ports)):
        if ranges and port == ranges[-1][1] + 1:
            ranges[-1] = ranges[-1][0], port
        else:
            ranges.append((port, port))
    while len(ranges) > MAX_RANGES:
        gaps = [after[0] - before[1] for before, after in pairwise(ranges)]
        near = gaps.index(min(gaps))
        ranges[near : near + 2] = [(ranges[near][0], ranges[near + 1][1])]
    return ranges


BLOCK_BYTES = 1 << 20
"""Size of a ring block; it must exceed the largest loopback packet, 65,549 bytes."""

BLOCKS = 64
"""Blocks per ring: four seconds at 50,000 small datagrams per second."""

SOL_PACKET = 263

PACKET_RX_RING = 5
PACKET_STATISTICS = 6
PACKET_VERSION = 10

PACKET_IGNORE_OUTGOING = 23

TPACKET_V3 = 2

ETH_P_ALL = 3

BLOCK_TIMEOUT_MS = 50
"""Age at which the kernel hands over a block that is not full."""

FRAME_BYTES = 2048
"""Frame size; it only has to divide the block size, since V3 packs packets tightly."""

# Block header fields: packet count, offset of the first packet, and bytes in use.
BLOCK_HEAD_AT = 12
BLOCK_HEAD = struct.Struct("=III")

PACKET_HEAD = struct.Struct("=6IH")
"""Packet header: next offset, s, ns, stored and wire length, status, data offset."""

_STATUS_AT = 8
_STATUS = struct.Struct("=I")

_TO_USER = 1


class KernelCounts(NamedTuple):
    """The kernel's counters; `packets` passed the filter, and includes `dropped`."""

    packets: int = 0
    dropped: int = 0
    freezes: int = 0


def kernel_counts(sock: socket.socket) -> KernelCounts:
    """Read and reset the kernel's counters for a ring's socket."""
    packed = sock.getsockopt(SOL_PACKET, PACKET_STATISTICS, 12)
    return KernelCounts(*struct.unpack("=3I", packed))


class Ring:
    """A packet ring for one interface; it receives nothing before `begin`.

    `sock`: an unbound raw packet socket of protocol 0, possibly from another network
    namespace; the ring does not close it. `blocks`: the number of blocks; their memory
    cannot be swapped out. `block_bytes`: a power of two, at least a page. Raises
    `OSError` if the kernel lacks TPACKET_V3 or the memory.
    """

    def __init__(
        self, sock: socket.socket, blocks: int = BLOCKS, block_bytes: int = BLOCK_BYTES
    ) -> None:
        self._sock = sock
        self._blocks = blocks
        self._block_bytes = block_bytes
        size = blocks * block_bytes
        frames = size // FRAME_BYTES
        shape = block_bytes, blocks, FRAME_BYTES, frames, BLOCK_TIMEOUT_MS, 0, 0
        sock.setsockopt(SOL_PACKET, PACKET_VERSION, TPACKET_V3)
        # Loopback shows each packet twice, outgoing and incoming: keep one.
        sock.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
        sock.setsockopt(SOL_PACKET, PACKET_RX_RING, struct.pack("=7I", *shape))
        self._memory = mmap.mmap(sock.fileno(), size)
        self._next = 0
        self._poll = select.poll()
        self._poll.register(sock, select.POLLIN)

    def begin(self, interface: str) -> None:
        """Start receiving the packets of an interface.

        Raises `OSError` if there is no such interface, or it is down.
        """
        self._sock.bind((interface, ETH_P_ALL))

    def drain(self, take: Callable[[memoryview], None]) -> int:
        """Pass each ready block to `take`, then release it to the kernel.

        `take` receives a view of the block's used bytes, and must not keep it. Returns
        the number of packets in the blocks.
        """
        packets = 0
        with memoryview(self._memory) as memory:
            while True:
                base = self._next * self._block_bytes
                (status,) = _STATUS.unpack_from(memory, base + _STATUS_AT)
                if not status & _TO_USER:
                    return packets
                head_at = base + BLOCK_HEAD_AT
                count, first, used = BLOCK_HEAD.unpack_from(memory, head_at)
                with memory[base : base + max(used, first)] as block:
                    take(block)
                _STATUS.pack_into(memory, base + _STATUS_AT, 0)
                self._next = (self._next + 1) % self._blocks
                packets += count

    def wait(self, limit_s: float) -> None:
        """Wait up to `limit_s` for a block to become ready."""
        self._poll.poll(limit_s * 1000)

    def fileno(self) -> int:
        """Return the descriptor to poll for ready blocks."""
        return self._sock.fileno()

    def close(self) -> None:
        self._memory.close()


class RingPacket(NamedTuple):
    """A packet as stored in a ring block."""

    at_ns: int
    wire_bytes: int
    data: bytes


def packets_of(block: bytes) -> Iterator[RingPacket]:
    """Yield the packets of one block, in order of arrival; times since 1970."""
    count, offset, _ = BLOCK_HEAD.unpack_from(block, BLOCK_HEAD_AT)
    for _ in range(count):
        step, at_s, ns, kept, wire, _, start = PACKET_HEAD.unpack_from(block, offset)
        start += offset
        yield RingPacket(at_s * 10**9 + ns, wire, block[start : start + kept])
        offset += step


# --- interfaces ----------------------------------------------------------------------

# <linux/sockios.h>
SIOCGIFMTU = 0x8921
SIOCETHTOOL = 0x8946

_OFFLOAD_QUERIES = (0x1E, 0x23, 0x2B)  # <linux/ethtool.h>: TSO, GSO, GRO


class Interface(NamedTuple):
    """An interface's MTU and offload setting."""

    mtu: int = 0  # maximum IP packet size in bytes; 0 if unknown
    # Whether segmentation offload is on, so that a capture shows fewer and longer TCP
    # segments than a physical link would carry; None if unknown
    offload: bool | None = None


def interface_at(sock: socket.socket, name: str) -> Interface:
    """Return the settings of an interface in a socket's network namespace."""
    if sys.platform != "linux":
        return Interface()
    import fcntl

    request = name.encode()[:15].ljust(16, b"\0")
    try:
        answer = fcntl.ioctl(sock, SIOCGIFMTU, request + bytes(24))
    except OSError:
        return Interface()
    (mtu,) = struct.unpack_from("=i", answer, 16)
    offloads = []
    for ask in _OFFLOAD_QUERIES:
        value = ctypes.create_string_buffer(struct.pack("=II", ask, 0), 8)
        where = struct.pack("@P", ctypes.addressof(value))
        with contextlib.suppress(OSError):
            fcntl.ioctl(sock, SIOCETHTOOL, request + where.ljust(24, b"\0"))
            offloads.append(struct.unpack("=II", value.raw)[1] != 0)
    return Interface(mtu, any(offloads) if offloads else None)


# Validation of crafted packets before they are sent.
#
# A handmade packet can hide its destination: with a list of addresses, a source routing
# option, a tunneled packet, or another link header. So the check ignores how the packet
# was described. It parses the final bytes as the kernel will, and allows them only if
# they are one plain packet between nodes of the cluster.

HEADER = struct.Struct("!BBHHHBBH4s4s")

UDP_HEADER = struct.Struct("!HHHH")
PORTS = struct.Struct("!HH")

PLAIN_IPV4 = 0x45
"""First byte of an IPv4 header without options: version 4, five words."""

FRAGMENT_BITS = 0xBFFF
"""The reserved, more-fragments and offset bits; all zero in an unfragmented packet."""

TCP = 6
UDP = 17


class ForbiddenPacket(ForbiddenTarget):
    """A crafted packet's route cannot be determined from its first header.

    `target`: a description of what is wrong with it.
    """

    def _format_message(self, target: object) -> str:
        return (
            f"{target}, so nothing was sent: crafted packets are whole IPv4 packets "
            "without options that carry UDP or TCP; build IP(...) / UDP(...) / ..., "
            "or take packet[IP] of a captured one"
        )


class Outgoing(NamedTuple):
    """A payload that is about to be sent to a node, by a program that is not a node."""

    source: Address
    to: Address
    payload: bytes
    # For ``raw``, the payload is a whole packet that has no complete UDP datagram.
    carrier: Literal["datagram", "stream", "raw"] = "datagram"


Follow = Callable[[list[Outgoing], Callable[[], None]], None]
"""Is told what is about to be sent, and must call the function that sends it."""


def send_unfollowed(_: list[Outgoing], send: Callable[[], None]) -> None:
    """Send packets without following them; the default `Follow`."""
    send()


def read_crafted(
    data: bytes, targets: Targets, own: Collection[Address] = ()
) -> Outgoing:
    """Return what a crafted packet carries; raise as `validate_crafted` does."""
    source, to = validate_crafted(data, targets, own)
    *_, carried, _, _, _ = HEADER.unpack_from(data)
    rest = data[HEADER.size :]
    is_udp = carried == UDP and len(rest) >= UDP_HEADER.size
    if not is_udp or UDP_HEADER.unpack_from(rest)[2] != len(rest):
        return Outgoing(source, to, data, "raw")
    return Outgoing(source, to, rest[UDP_HEADER.size :])


def validate_crafted(
    data: bytes, targets: Targets, own: Collection[Address] = ()
) -> tuple[Address, Address]:
    """Validate a crafted packet, and return its source and destination.

    `data`: the final packet, from its IP header on. `targets`: the nodes of the
    cluster. `own`: the sender's own addresses, where it receives responses. Raises
    `ForbiddenPacket` if it is anything but one plain packet. Raises `ForbiddenTarget`
    if its destination is not a node, or its source is neither a node nor in `own`.
    """
    if why := _rejection_reason(data):
        raise ForbiddenPacket(why)
    *_, source, target = HEADER.unpack_from(data)
    source_port, target_port = PORTS.unpack_from(data, HEADER.size)
    here: Address = str(IPv4Address(source)), source_port
    there: Address = str(IPv4Address(target)), target_port
    if here not in own:
        targets.require(here)
    return here, targets.require(there)


def _rejection_reason(data: bytes) -> str:
    """Return why a packet is not unfragmented, option-free IPv4 UDP or TCP, or ""."""
    if len(data) < HEADER.size + PORTS.size:
        return f"{len(data)} bytes are no packet"
    first, _, length, _, part, _, carried, *_ = HEADER.unpack_from(data)
    if first >> 4 != PLAIN_IPV4 >> 4:
        return "it does not begin with an IPv4 header"
    if first != PLAIN_IPV4:
        return "its IPv4 header has options, which may route it"
    if length != len(data):
        return f"its header says {length} bytes and it has {len(data)}"
    if part & FRAGMENT_BITS:
        return "it is a fragment"
    return "" if carried in (TCP, UDP) else f"it carries IP protocol {carried}"


class CheckedSender:
    """The only sender of crafted packets; it sends exactly the bytes it validated.

    `sock`: a raw socket of the protocol ``IPPROTO_RAW``. `targets`: the nodes of the
    cluster. `own`: the sender's own addresses.
    """

    def __init__(
        self, sock: socket.socket, targets: Targets, own: Collection[Address] = ()
    ) -> None:
        self._sock = sock
        self._targets = targets
        self._own = own

    def require_all(self, packets: Iterable[bytes]) -> list[Outgoing]:
        """Return what packets carry; raise `ForbiddenTarget` if any is not allowed."""
        return [read_crafted(data, self._targets, self._own) for data in packets]

    def send(self, data: bytes) -> int:
        """Validate and send one packet; return its length in bytes.

        Raises `ForbiddenTarget` if it is not allowed, and `TransportError` if the
        kernel rejects it, for example because it exceeds the network's MTU.
        """
        _, there = validate_crafted(data, self._targets, self._own)
        try:
            # The kernel routes to the address given here, whatever the packet says.
            return self._sock.sendto(data, there)
        except OSError as error:
            reason = f"a packet of {len(data):,} bytes was not sent: {error.strerror}"
            raise TransportError(reason) from error

    def send_all(self, packets: Iterable[bytes]) -> None:
        """Validate and send each packet, as `send` does."""
        for data in packets:
            self.send(data)

    def close(self) -> None:
        self._sock.close()
