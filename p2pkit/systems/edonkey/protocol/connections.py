"""Connections between peers: dialing, the hello exchange, and idle timeouts."""

from collections.abc import Iterator
from dataclasses import dataclass

from p2pkit.core import Address, RemoteProtocolError, StreamContext
from p2pkit.systems.edonkey.protocol import messages as m
from p2pkit.systems.edonkey.protocol.session import Session

MAX_CONNECTIONS = 500


@dataclass(eq=False)
class Connection:
    """A stream to another peer, which may carry one transfer in each direction."""

    stream: Address
    is_outgoing: bool
    active_s: float  # when a message last arrived
    user: bytes = b""  # empty until the hello exchange is over
    endpoint: m.Endpoint = m.NO_ENDPOINT  # as `identity` returns it
    port: int = 0  # the peer's listening port


def identity(endpoint: m.Endpoint) -> m.Endpoint:
    """Return the endpoint that identifies a peer; for a low id, without its port."""
    return endpoint._replace(port=0) if endpoint.is_low else endpoint


class Connections:
    """All of a peer's connections to other peers."""

    def __init__(self, ctx: StreamContext, session: Session) -> None:
        self.ctx = ctx
        self.session = session
        self.by_stream: dict[Address, Connection] = {}
        self.is_firewalled = session.config.firewalled

    def __iter__(self) -> Iterator[Connection]:
        return iter(
            [connection for connection in self.by_stream.values() if connection.user]
        )

    def reach(self, peer: m.Endpoint) -> None:
        """Connect to a peer, or ask the server for a callback if its id is low."""
        if peer.is_low:
            if not self.session.endpoint.is_low:
                self.session.send(m.CallbackRequest(peer.id))
            return
        address = peer.address
        taken = (self.session.stream, self.ctx.me.address, *self.session.servers[:1])
        is_new = address not in self.by_stream and address not in taken
        if is_new and peer.port and len(self.by_stream) < MAX_CONNECTIONS:
            if address in self.session.servers:  # a contact that turns out to be a peer
                self.session.servers.remove(address)
            self.by_stream[address] = Connection(address, True, self.ctx.now())
            self.ctx.connect(address)

    def on_connected(self, stream: Address) -> None:
        if stream in self.by_stream:
            self._send_hello(stream, m.Hello)
        elif self.is_firewalled or len(self.by_stream) >= MAX_CONNECTIONS:
            self.ctx.close(stream)
        else:
            self.by_stream[stream] = Connection(stream, False, self.ctx.now())

    def on_hello(self, peer: Connection, hello: m.Hello | m.HelloAnswer) -> None:
        if peer.user or peer.is_outgoing != isinstance(hello, m.HelloAnswer):
            raise RemoteProtocolError("unexpected hello")
        peer.user = hello.user
        peer.port = peer.stream[1] if peer.is_outgoing else hello.endpoint.port
        # A high id is taken from the connection, so a peer cannot claim another host.
        peer.endpoint = m.Endpoint.at((peer.stream[0], peer.port))
        if not peer.is_outgoing:
            if 0 < hello.endpoint.id < m.LOW_ID_LIMIT:
                peer.endpoint = identity(hello.endpoint)
            self._send_hello(peer.stream, m.HelloAnswer)

    def _send_hello(self, stream: Address, kind: type[m.Hello | m.HelloAnswer]) -> None:
        session = self.session
        server = m.Endpoint.at(session.servers[0]) if session.id else m.NO_ENDPOINT
        self.ctx.send(stream, kind(session.user, session.endpoint, server=server))

    def close_idle(self, busy: set[Connection | None]) -> None:
        """Close the connections that are idle and not in `busy`."""
        oldest_s = self.ctx.now() - self.session.config.timeout_s
        for peer in list(self.by_stream.values()):
            if peer.active_s < oldest_s and peer not in busy:
                self.ctx.close(peer.stream)
