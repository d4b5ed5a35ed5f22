"""A single Gnutella servent; the test plays all its peers, through the real codec."""

from typing import Any

from p2pkit.core import Address, RemoteProtocolError
from p2pkit.protocols.gnutella import Gnutella, GnutellaConfig
from p2pkit.protocols.gnutella import messages as m
from p2pkit.protocols.gnutella.maintenance import _pong
from p2pkit.protocols.gnutella.wire import Greeting, Text
from tests.support.recorder import Recorder

CODEC = Gnutella.codec
HERE: Address = ("127.9.0.1", 6346)  # the lower address, so this side dials


HOME: Address = ("127.9.3.1", 6346)


def guid(number: int) -> bytes:
    return number.to_bytes(16, "big")


def query(number: int = 1, **fields: object) -> m.Query:
    return m.Query(guid=guid(number), **({"ttl": 7, "text": "small world"} | fields))


def hit(number: int = 1, **fields: object) -> m.QueryHit:
    found = {"address": HOME, "results": (m.Result(1, 3, "x"),), "servent": guid(99)}
    return m.QueryHit(guid=guid(number), **({"ttl": 3} | found | fields))


def stream(number: int, host: int = 0) -> Address:
    """Return the remote address of stream `number`; its host is unique by default."""
    return (f"127.9.1.{host or number}", 40_000 + number)


class StreamsRecorder(Recorder):
    """A recording context that also records dials, closes and stream messages."""

    def __init__(self) -> None:
        super().__init__(1, HERE, codec=CODEC)
        self.dialed: list[Address] = []
        self.closed: list[Address] = []
        self.stream_messages: list[tuple[Address, Any]] = []

    def connect(self, to: Address) -> None:
        self.dialed.append(to)

    def close(self, to: Address) -> None:
        self.closed.append(to)

    def send_stream(self, to: Address, message: Any) -> None:
        self.stream_messages.append((to, CODEC.decode(CODEC.encode(message))))


class OneServent:
    """A servent with a recording context, and helpers to act as its peers."""

    def __init__(self, **settings: Any) -> None:
        self.ctx = StreamsRecorder()
        self.node = Gnutella(self.ctx, GnutellaConfig.of(**settings))
        self.rejected: list[str] = []

    def guard(self, call: Any, *arguments: Any) -> None:
        """Call into the node as a driver does, recording protocol errors."""
        try:
            call(*arguments)
        except RemoteProtocolError as error:
            self.rejected.append(error.reason)

    def open(self, where: Address) -> None:
        """Notify the node that a stream has opened."""
        self.guard(self.node.on_connected, where)

    def disconnect(self, where: Address) -> None:
        """Notify the node that a stream has closed."""
        self.guard(self.node.on_closed, where)

    def deliver(self, where: Address, message: Any) -> None:
        """Deliver a message on a stream after a round trip through the codec."""
        data = message if isinstance(message, bytes) else CODEC.encode(message)
        try:
            decoded = CODEC.decode(data)
        except RemoteProtocolError as error:
            self.rejected.append(error.reason)
            return
        self.guard(self.node.receive_stream, where, decoded)

    def greet(self, where: Address, line: str, **headers: str) -> None:
        """Deliver one handshake message."""
        named = tuple((key.replace("_", "-"), text) for key, text in headers.items())
        self.deliver(where, Greeting(line, named))

    def link(self, number: int, host: int = 0, **headers: str) -> Address:
        """Complete the handshake of an inbound peer; return its stream."""
        where = stream(number, host)
        self.open(where)
        self.greet(where, "GNUTELLA CONNECT/0.6", **headers)
        assert self.taken(where)[0].line == "GNUTELLA/0.6 200 OK"
        self.greet(where, "GNUTELLA/0.6 200 OK")
        return where

    def taken(self, where: Address, kind: type = object) -> list[Any]:
        """Remove and return the messages sent on a stream, oldest first."""
        sent = self.ctx.stream_messages
        mine = [one for to, one in sent if to == where and isinstance(one, kind)]
        self.ctx.stream_messages = [
            (to, one) for to, one in sent if to != where or one not in mine
        ]
        return mine

    def answer_ping(self, where: Address) -> None:
        """Answer the last Ping sent on a stream."""
        ping = self.taken(where, m.Ping)[-1]
        self.deliver(where, _pong(ping, HOME, 0, 0, 0))

    def lines(self, where: Address) -> list[str]:
        """Remove the text messages sent on a stream; return their first lines."""
        return [one.line for one in self.taken(where, Text)]

    @property
    def links(self) -> list[Address]:
        """The peer addresses of the open links."""
        return [edge.to.address for edge in self.node.neighbors()]
