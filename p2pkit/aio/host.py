"""The network stack of one simulated host: its address, ports and outgoing packets."""

import errno
import socket
from functools import lru_cache
from ipaddress import IPv4Address
from itertools import count
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from p2pkit.aio.escapes import USE_ASYNCIO_HINT, escape_error, refuse
from p2pkit.aio.sockets import (
    ANY_HOST,
    LOCALHOST,
    SimSocket,
    UdpSocket,
    os_error,
    require_address,
)
from p2pkit.aio.tcp import TcpSocket
from p2pkit.aio.wire import Ack, Datagram, Reset, Segment, Syn, WireCodec
from p2pkit.core import Address, RemoteProtocolError

if TYPE_CHECKING:
    from p2pkit.aio.loop import NodeLoop

EPHEMERAL_PORTS = range(32_768, 61_000)
"""The ports that Linux assigns to a socket that binds to port 0."""

MAX_PEERS = 4096
"""Maximum number of validated IP addresses that a host remembers."""

FIRST_FD = 1 << 24
"""First simulated descriptor; above any real one, so system calls on it fail."""

# If nodes share 127.0.0.1, the program sees each at its own address in this /16.
SHARED_NET = "127.254."
SHARED_PORT = 6881


class Host:
    """The sockets of one node; routes packets between them and the node's driver."""

    def __init__(
        self, ctx: Any, loop: NodeLoop, codec: WireCodec, segment_bytes: int
    ) -> None:
        self._ctx = ctx
        self.loop = loop
        self.codec = codec
        self.segment_bytes = segment_bytes
        self._is_shared = ctx.me.address[0] == LOCALHOST
        self.ip, self.port = self.visible_address(ctx.me.address)
        self.names = {"localhost": LOCALHOST}
        self.sockets: dict[int, SimSocket] = {}  # by descriptor
        self.bound_ports: dict[tuple[int, int], Any] = {}  # by type and port
        self.connections: dict[int, TcpSocket] = {}  # by id
        self.unflushed: dict[TcpSocket, None] = {}
        self.blocking: dict[SimSocket, str] = {}  # with the line that created each
        self._peers: set[str] = set()  # IP addresses that passed validation
        self.descriptors = count(FIRST_FD)
        self.outbox: list[tuple[str, Any]] = []

    # Addresses

    def visible_address(self, node: Address) -> Address:
        """Return a node's address as the program sees it."""
        if not self._is_shared:
            return node
        return f"{SHARED_NET}{node[1] >> 8}.{node[1] & 255}", SHARED_PORT

    def node_at(self, ip: str) -> Address:
        """Return the address of the node that the program knows by this IP address."""
        if self._is_shared and ip.startswith(SHARED_NET):
            high, low = ip.removeprefix(SHARED_NET).split(".")
            return LOCALHOST, int(high) << 8 | int(low)
        return ip, self.port

    def resolve(self, name: str | bytes) -> str:
        """Return the IPv4 address of a name or address; raise `socket.gaierror`."""
        name = name.decode() if isinstance(name, bytes) else name
        ip = self.names.get(name) or self.names.get(name.lower(), name) or ANY_HOST
        if _parse_ipv4(ip) is None:
            reason = (
                f"cannot resolve {name!r} in a simulated node: use an IPv4 address, or "
                "add the name to the adapter's self.hosts"
            )
            raise socket.gaierror(socket.EAI_NONAME, reason)
        return ip

    def destination(self, address: Any) -> Address:
        """Resolve and validate the destination address of a packet."""
        ip, port = require_address(address)
        if ip in self._peers:
            return ip, port
        ip = self.resolve("255.255.255.255" if ip == "<broadcast>" else ip)
        if _parse_ipv4(ip) >= 224 << 24:  # type: ignore[operator]
            refuse("broadcast or multicast", "send to each of the node's peers")
        if ip == ANY_HOST:
            return LOCALHOST, port
        if len(self._peers) < MAX_PEERS:
            self._peers.add(ip)
        return ip, port

    def getaddrinfo(
        self, host: Any, port: Any, family: int = 0, type: int = 0, proto: int = 0,
        flags: int = 0,
    ) -> list[Any]:  # fmt: skip
        """Simulate `socket.getaddrinfo`."""
        if family not in (socket.AF_UNSPEC, socket.AF_INET):
            raise socket.gaierror(socket.EAI_FAMILY, "a simulated node has only IPv4")
        if flags & socket.AI_NUMERICHOST and host in self.names:
            raise socket.gaierror(socket.EAI_NONAME, f"{host!r} is not an IP address")
        default = ANY_HOST if flags & socket.AI_PASSIVE else LOCALHOST
        ip = self.resolve(host or default)
        if isinstance(port, str | bytes) and not port.isdigit():
            service = port if isinstance(port, str) else port.decode()
            port = socket.getservbyname(service)
        return [
            (socket.AF_INET, kind.type, kind.proto, "", (ip, int(port or 0)))
            for kind in (TcpSocket, UdpSocket)
            if type in (0, kind.type)
        ]

    def bind(self, sock: SimSocket, port: int) -> int:
        """Reserve a port, or any free one for port 0, and return it."""
        tries = len(EPHEMERAL_PORTS) if port == 0 else 0
        for _ in range(tries):
            port = EPHEMERAL_PORTS[next(self.loop.serials) % len(EPHEMERAL_PORTS)]
            if port != self.port and (sock.type, port) not in self.bound_ports:
                break
        if self.bound_ports.setdefault((sock.type, port), sock) is not sock:
            raise os_error(errno.EADDRINUSE, "a simulated node has one socket per port")
        return port

    # Packets

    def send(self, ip: str, message: Any) -> None:
        """Queue a packet until the loop is idle; loopback bypasses injected faults."""
        if ip == self.ip or ip == LOCALHOST:
            self.loop.call_soon(self._receive, ip, message)
        else:
            self.outbox.append((ip, message))

    def flush(self) -> None:
        """Pass the packets queued during this run of the event loop to the driver."""
        if self.blocking:
            line = next(iter(self.blocking.values()))
            self.loop.fail(escape_error("a blocking socket", USE_ASYNCIO_HINT, line))
        while self.unflushed:
            sockets, self.unflushed = self.unflushed, {}
            for sock in sockets:
                sock.flush()
        if outbox := self.outbox:
            self.outbox = []
            # Sort by peer, so that iterating a set of peers does not change the run.
            for ip, message in sorted(outbox, key=itemgetter(0)):
                self._ctx.send(self.node_at(ip), message)

    def receive(self, sender: Address, message: Any) -> None:
        """Pass a packet from another node to its socket."""
        if not self._receive(self.visible_address(sender)[0], message):
            raise RemoteProtocolError("no UDP socket at the port")  # noqa: EM101, TRY003

    def _receive(self, ip: str, message: Any) -> bool:
        if isinstance(message, Datagram):
            sock = self.bound_ports.get((socket.SOCK_DGRAM, message.port or self.port))
            if sock is not None:
                sock.receive((ip, message.source_port or self.port), message.data)
            return sock is not None
        if type(message) is Syn:
            listener = self.bound_ports.get((socket.SOCK_STREAM, message.port))
            if listener is not None and listener.is_listening:
                listener.on_syn(ip, message)
                return True
        elif (known := self.connections.get(message.id)) and known.matches(ip, message):
            known.receive(message)
            return True
        if type(message) not in (Reset, Ack):
            self.send(ip, _reset_for(message))
        return True

    def on_unreachable(self, node: Address, message: Datagram | Segment) -> None:
        """Respond for a dead node, as the kernel does after a process has exited."""
        ip = self.visible_address(node)[0]
        if isinstance(message, Datagram):
            port = message.source_port or self.port
            sock = self.bound_ports.get((socket.SOCK_DGRAM, port))
            if sock is not None and sock.peer == (ip, message.port or self.port):
                sock.set_error(errno.ECONNREFUSED)
        elif type(message) not in (Reset, Ack):
            self._receive(ip, _reset_for(message))

    def shut_down(self) -> None:
        """Close every connection, as the kernel does when a process is killed."""
        self.blocking.clear()
        for sock in list(self.connections.values()):
            sock.hang_up()
        self.flush()


def _reset_for(segment: Segment) -> Reset:
    return Reset(segment.port, segment.source_port, segment.id, segment.source_id)


@lru_cache(maxsize=4096)
def _parse_ipv4(ip: str) -> int | None:
    try:
        return int(IPv4Address(ip))
    except ValueError:
        return None
