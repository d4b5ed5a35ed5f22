"""A server's network namespace, and the interface on which its packets leave it.

The namespace has a loopback and one end of a veth pair::

    program -- eth0: 10.1.2.1 -- wire -- packet socket -- the node's `Context`

No route leads anywhere else. So every packet to another node passes the cluster's fault
rules, whichever process sent it and whichever source address it chose.

In a capture, each such packet is the payload of a UDP datagram.
"""

import socket
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Any

from p2pkit.cluster.processes.namespaces import (
    CURRENT_NAMESPACE,
    in_namespace,
    run_script,
)
from p2pkit.cluster.processes.private import CLONE_NEWNET, call_libc, switch_offload_off
from p2pkit.core import Address, ClusterError, Message, RemoteProtocolError
from p2pkit.core.driver import RECEIVE_BUFFER_BYTES
from p2pkit.net.node import open_socket

MTU = 1472
"""Maximum IP packet size, such that it fits a UDP datagram of the private network."""

MAX_BATCH_PACKETS = 64
"""Maximum packets that one node forwards before yielding to other nodes."""

ETH_P_IP = 0x0800  # <linux/if_ether.h>
MAC = "02:00:00:00:00:01"

# Without ARP, eth0 sends to its own hardware address. The other end has a different
# one, so its IP stack ignores these frames, and only the packet socket sees them.
SETUP_SCRIPT = f"""
link set lo up
link add eth0 address {MAC} mtu {MTU} type veth peer name wire mtu {MTU}
link set eth0 arp off up
link set wire arp off up
address add {{host}}/16 broadcast + dev eth0
route add 224.0.0.0/4 dev eth0
"""


class IP(Message, frozen=True):
    """An IPv4 packet, with its header."""

    packet: bytes


class TCP(IP, frozen=True):
    """An IPv4 packet that carries a TCP segment."""


class UDP(IP, frozen=True):
    """An IPv4 packet that carries a UDP datagram, or a fragment of one."""


class PacketCodec:
    """A codec that sends an IP packet unchanged as the payload of a datagram."""

    max_bytes = MTU

    def encode(self, message: IP) -> bytes:
        """Return the packet's bytes."""
        return message.packet

    def decode(self, data: bytes) -> IP:
        """Return the packet; the receiving kernel validates its checksums."""
        if len(data) < 20:
            reason = "not an IP packet"
            raise RemoteProtocolError(reason)
        kinds = {socket.IPPROTO_TCP: TCP, socket.IPPROTO_UDP: UDP}
        return kinds.get(data[9], IP)(data)


def host_of(node: Address) -> str:
    """Return the IP address of the server that a node runs.

    Examples
    --------
    >>> host_of(("127.1.2.1", 6881))
    '10.1.2.1'
    """
    return "10" + node[0].removeprefix("127")


def destination(message: IP, port: int) -> Address | None:
    """Return the node that a packet is for; None for broadcast and multicast."""
    first, *rest = message.packet[16:20]
    if first >= 224 or rest[1:] == [255, 255]:
        return None
    return ".".join(map(str, (127, *rest))), port


class Interface:
    """A new network namespace in which `host` is the address of ``eth0``.

    Raises `ClusterError` if this machine cannot build it.
    """

    def __init__(self, host: str) -> None:
        try:
            with in_namespace(CURRENT_NAMESPACE):
                call_libc("unshare", CLONE_NEWNET)
                run_script("ip", "-batch", SETUP_SCRIPT.format(host=host))
                with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
                    switch_offload_off(probe, b"eth0", checksums=True)
                self._socket = open_socket(socket.AF_PACKET, socket.SOCK_DGRAM)
                self._namespace = open(CURRENT_NAMESPACE, "rb")  # noqa: SIM115  # see `close`
        except (OSError, ClusterError) as error:
            reason = (
                f"cannot build the network namespace of a server ({error}): it needs "
                "the program ip, veth devices and packet sockets"
            )
            raise ClusterError(reason) from error
        self._socket.setsockopt(
            socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES
        )
        self._socket.bind(("wire", ETH_P_IP))
        self._socket.setblocking(False)
        self._eth0: Any = "wire", ETH_P_IP, 0, 0, bytes.fromhex(MAC.replace(":", ""))

    def fileno(self) -> int:
        """Return the descriptor that is readable when the server has sent a packet."""
        return self._socket.fileno()

    def entered(self) -> AbstractContextManager[None]:
        """Enter the namespace, for this thread's new sockets and programs."""
        return in_namespace(f"/proc/self/fd/{self._namespace.fileno()}")

    def outgoing(self) -> Iterator[bytes]:
        """Yield packets that the server has sent, up to a batch."""
        with suppress(BlockingIOError):
            for _ in range(MAX_BATCH_PACKETS):
                yield self._socket.recv(MTU)

    def deliver(self, packet: bytes) -> None:
        """Inject a packet into ``eth0``; a full queue drops it, as a switch does."""
        with suppress(BlockingIOError):
            self._socket.sendto(packet, self._eth0)

    def close(self) -> None:
        """Disconnect the namespace; it vanishes with its last process and socket."""
        self._socket.close()
        self._namespace.close()


def is_listening() -> bool:
    """Return whether this thread's namespace has a listening TCP or any UDP socket."""
    for name in ("tcp", "tcp6", "udp", "udp6"):
        with suppress(FileNotFoundError):  # a kernel without IPv6
            rows = Path("/proc/thread-self/net", name).read_text().splitlines()[1:]
            if any(name.startswith("udp") or x.split()[3] == "0A" for x in rows):
                return True
    return False
