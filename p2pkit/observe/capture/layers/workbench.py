# SPDX-License-Identifier: GPL-2.0-only
"""Scapy tools for one cluster: connect to a node, query it, sniff, craft packets.

A bare message is sent as any peer would send it, over an unprivileged socket. Packets
with IP headers require the cluster's private network, and can reach only its nodes.
"""

import logging
import socket
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import islice
from typing import Any, Literal

from scapy.layers.inet import IP, TCP, UDP
from scapy.packet import Packet
from scapy.plist import PacketList
from scapy.supersocket import SimpleSocket, StreamSocket

from p2pkit.core import (
    Address,
    CaptureError,
    LocalProtocolError,
    PeerUnreachable,
    TransportError,
)
from p2pkit.core.addresses import Targets
from p2pkit.core.errors import close_on_error
from p2pkit.net.node import allow_long_datagrams
from p2pkit.observe.capture import ring
from p2pkit.observe.capture.layers._checksums import finish_checksum, has_wrong_checksum
from p2pkit.observe.capture.layers._sniff_options import compile_bpf, require_supported
from p2pkit.observe.capture.layers.binding import bind_for_owner, layers_of
from p2pkit.observe.capture.layers.ring_socket import RingSocket, Sniffer
from p2pkit.observe.capture.ring import CheckedSender, Follow, Outgoing

__all__ = ["Packet", "PacketList", "SimpleSocket", "Sniffer", "Workbench"]

OpenSocket = Callable[[int, int, int], socket.socket]

LOCAL_HOST = "127.0.0.1"
"""The source host of requests: a socket bound to it cannot leave the machine."""

HEADER_LAYERS = ("Ether", "IP", "IPv6", "UDP", "TCP")
"""Layers below a message, by name because not all of them are imported."""

MAX_CRAFTED = 1000
"""Maximum number of packets that one call sends."""

DIAL_TIMEOUT_S = 5.0
"""Timeout for a node to accept a stream."""

_USE_CAPTURE = (
    "write `with cluster.capture() as packets:`, which needs no privileges, and then "
    "packets.filter(...) or packets.summary()"
)


class Workbench:
    """Scapy's access to the nodes of one cluster.

    `open_socket`: opens a socket in the nodes' network. `targets`: the nodes.
    `protocol_class`: their protocol. `taken`: a BPF filter that matches only the
    cluster's packets; not needed in a private network. `admit`: called with each bound
    socket that expects responses. `follow`: wraps `tell` and `send_crafted`.
    """

    def __init__(
        self,
        open_socket: OpenSocket,
        targets: Targets,
        protocol_class: Any,
        taken: ring.Program | None = None,
        admit: Callable[[socket.socket], None] = lambda _: None,
        follow: Follow = ring.send_unfollowed,
    ) -> None:
        self._admit = admit
        self._follow = follow
        self._open_socket = open_socket
        self._targets = targets
        self._filter = taken
        self._layers = layers_of(protocol_class)
        carrier = protocol_class.carrier
        self._mostly_streams = carrier == "stream" or (
            carrier == "both" and self._layers.mostly_streams
        )

    def bind(self, owner: object) -> None:
        """Bind the protocol's layers to the nodes' ports while `owner` lives."""
        bind_for_owner(owner, {port for _, port in self._targets}, self._layers)

    def dial(self, address: Address, stream: bool | None = None) -> SimpleSocket:
        """Return a scapy socket connected to a node as an ordinary peer.

        Raises `ForbiddenTarget` if no node of the cluster listens there. Raises
        `PeerUnreachable` if it does not accept a stream.
        """
        there = self._targets.require(address)
        is_stream = self._mostly_streams if stream is None else stream
        kind = socket.SOCK_STREAM if is_stream else socket.SOCK_DGRAM
        sock = self._reply_socket(kind)
        try:
            sock.settimeout(DIAL_TIMEOUT_S)
            sock.connect(there)
            sock.settimeout(None)
        except OSError as error:
            sock.close()
            reason = f"{there} does not answer ({error}): is its node alive?"
            raise PeerUnreachable(reason) from error
        if is_stream:
            return StreamSocket(sock, self._layers.stream)
        return SimpleSocket(sock, self._layers.datagram)

    def ask(
        self, message: Packet, address: Address, timeout_s: float, stream: bool | None
    ) -> Packet | None:
        """Send a message without IP headers; return the reply, or None on timeout."""
        with self.dial(address, stream) as peer:
            return peer.sr1(message, timeout=timeout_s, verbose=False, chainEX=True)

    def tell(
        self, messages: Packet | Iterable[Packet], address: Address, stream: bool | None
    ) -> int:
        """Send messages without IP headers over one socket; return how many."""
        with self.dial(address, stream) as peer:
            payloads = [bytes(message) for message in _expand(messages)]
            here = peer.ins.getsockname()
            carrier: Literal["stream", "datagram"] = (
                "stream" if isinstance(peer, StreamSocket) else "datagram"
            )
            outgoing = [Outgoing(here, address, data, carrier) for data in payloads]
            self._follow(outgoing, partial(_write_all, peer.ins, payloads))
            return sum(map(bool, payloads))

    def ask_crafted(
        self, packet: Packet, address: Address | None, timeout_s: float
    ) -> Packet | None:
        """Send a packet with its IP header; return the sniffed response.

        The source address defaults to that of a temporary local socket.
        """
        with ExitStack() as ends:
            own = ends.enter_context(self._reply_socket())
            outlet = ends.enter_context(closing(self._new_sender(own)))
            receiver = self._packet_socket(self._filter)
            sock = ends.enter_context(CraftedSocket(receiver, outlet))
            wanted = _with_addresses(packet, own.getsockname(), address)
            return sock.sr1(wanted, timeout=timeout_s, verbose=False, chainEX=True)

    def send_crafted(
        self, packets: Packet | Iterable[Packet], address: Address | None
    ) -> int:
        """Send packets with their IP headers, all or none; return how many."""
        with self._reply_socket() as own, closing(self._new_sender(own)) as outlet:
            here = own.getsockname()
            expanded = _expand(packets)
            finished = [
                _build(_with_addresses(packet, here, address)) for packet in expanded
            ]
            outgoing = outlet.require_all(finished)
            _warn_of_wrong_checksums(finished)
            self._follow(outgoing, partial(outlet.send_all, finished))
            return len(finished)

    def sniffer(self, **options: Any) -> Sniffer:
        """Return an unstarted sniffer for the nodes' traffic."""
        options = {name: value for name, value in options.items() if value is not None}
        require_supported(options)
        program = self._filter
        if expression := options.pop("filter", None):
            program = ring._intersect(program, compile_bpf(expression))
        return Sniffer(RingSocket(self._packet_socket(program)), **options)

    def sniff(self, timeout_s: float | None, **options: Any) -> PacketList:
        """Sniff until ``count`` packets, `timeout_s`, or Ctrl-C."""
        if timeout_s is not None and "timeout" in options:
            reason = "timeout= and timeout_s= mean the same: give one"
            raise CaptureError(reason)
        timeout_s = options.pop("timeout", timeout_s)
        # As in scapy, Ctrl-C stops it and returns the packets captured so far.
        caught = () if options.pop("chainCC", False) else (KeyboardInterrupt,)
        with self.sniffer(**options) as sniffer, suppress(*caught):
            sniffer.join(timeout_s)
        return sniffer.results or PacketList()

    def _reply_socket(self, kind: int = socket.SOCK_DGRAM) -> socket.socket:
        """Return a socket bound to an address that nodes may reply to."""
        sock = self._open_socket(socket.AF_INET, kind, 0)
        with close_on_error(sock):
            if kind == socket.SOCK_DGRAM:
                allow_long_datagrams(sock)
            sock.bind((LOCAL_HOST, 0))
            self._admit(sock)
        return sock

    def _new_sender(self, own: socket.socket) -> CheckedSender:
        raw = self._open_socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
        return CheckedSender(raw, self._targets, [own.getsockname()])

    def _packet_socket(self, program: ring.Program | None) -> socket.socket:
        family = getattr(socket, "AF_PACKET", None)
        if family is None:
            reason = (
                f"cannot sniff, since only Linux has packet sockets: {_USE_CAPTURE}"
            )
            raise TransportError(reason)
        try:
            sock = self._open_socket(family, socket.SOCK_RAW, 0)
        except TransportError as error:
            reason = f"cannot sniff ({error}): {_USE_CAPTURE}"
            raise TransportError(reason) from error.__cause__
        with close_on_error(sock):
            if program is not None:
                ring.attach(sock, program)
        return sock


class CraftedSocket(RingSocket):
    """Sends IP packets to the nodes of a cluster, and receives their traffic.

    `hears`: a raw packet socket; see `RingSocket`. `outlet`: validates each packet
    before sending it, and is closed with this socket. Raises `CaptureError`, after
    closing both, if the ring cannot be created.
    """

    desc = "crafted packets among the nodes of one cluster"

    def __init__(self, hears: socket.socket, outlet: CheckedSender) -> None:
        self._sender = outlet
        with close_on_error(outlet):
            super().__init__(hears)

    def send(self, x: Packet) -> int:
        """Send one packet; return its length in bytes.

        It is built once: a packet with a random field differs on every build.

        Raises `ForbiddenTarget` if it is not a plain packet between nodes.
        """
        data = _build(x)
        _warn_of_wrong_checksums([data])
        x.sent_time = time.time()
        return self._sender.send(data)

    def recv(self, x: int = 0, **options: Any) -> Packet | None:
        """Return the next packet, from its IP header on, as it was sent."""
        frame = super().recv(x, **options)
        return frame.payload if frame is not None else None

    def close(self) -> None:
        self._sender.close()
        super().close()


def has_headers(packets: Packet | Iterable[Packet]) -> bool:
    """Return whether any packet has a link, network or transport header."""
    if not isinstance(packets, Packet):
        return any(map(has_headers, packets))
    return any(packets.haslayer(name) for name in HEADER_LAYERS)


def build_all(packets: Iterable[Packet]) -> list[bytes]:
    """Expand packet templates, and build each resulting packet once."""
    return [_build(packet) for packet in _expand(packets)]


def _write_all(sock: socket.socket, payloads: list[bytes]) -> None:
    for data in payloads:
        sock.sendall(data)


def _build(packet: Packet) -> bytes:
    return finish_checksum(bytes(packet))


def _warn_of_wrong_checksums(packets: list[bytes]) -> None:
    if wrong := sum(map(has_wrong_checksum, packets)):
        logging.getLogger("p2pkit").warning(
            "the kernel will drop %d of %d packets for a wrong checksum: after editing "
            "a captured packet, write del packet[UDP].chksum (or TCP) to recompute it",
            wrong,
            len(packets),
        )


def datagram(protocol_class: Any, source: Address, to: Address, data: bytes) -> Packet:
    """Build the IP packet that would carry a message sent in virtual time."""
    headers = IP(src=source[0], dst=to[0]) / UDP(sport=source[1], dport=to[1])
    return headers / layers_of(protocol_class).datagram(data)


def _expand(packets: Packet | Iterable[Packet]) -> list[Packet]:
    """Expand packet templates, whose fields may hold a list or a subnet."""
    templates = [packets] if isinstance(packets, Packet) else packets
    expanded = list(
        islice(
            (packet for template in templates for packet in template), MAX_CRAFTED + 1
        )
    )
    if len(expanded) > MAX_CRAFTED:
        reason = (
            f"cannot send more than {MAX_CRAFTED:,} packets in one call: split them "
            "over several calls"
        )
        raise LocalProtocolError(reason)
    return expanded


def _with_addresses(packet: Packet, here: Address, there: Address | None) -> Packet:
    """Return a copy of the packet with its unset addresses and ports filled in."""
    whole = packet.copy()
    header = whole.getlayer(IP)
    ports = whole.getlayer(UDP) or whole.getlayer(TCP)
    if header is None or ports is None:
        return whole
    for layer, name, value in (
        (header, "src", here[0]),
        (ports, "sport", here[1]),
        (header, "dst", there[0] if there else None),
        (ports, "dport", there[1] if there else None),
    ):
        if name not in layer.fields and value is not None:
            layer.setfieldval(name, value)
    return whole
