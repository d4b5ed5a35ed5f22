"""The rules of Gnutella.

Source: T. Klingberg and R. Manfredi, "Gnutella 0.6", draft of 2002.
"""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from enum import IntEnum
from functools import partial

from p2pkit.core import (
    RequestTimeout,
    brief,
    format_address,
)
from p2pkit.harness.conformance.kademlia import OUR_ID
from p2pkit.harness.conformance.rules import (
    NotObserved,
    Rule,
    add_rule,
    expect,
    hash_id,
)
from p2pkit.harness.conformance.udp_client import STREAM_TIMEOUT_S, Line

GNUTELLA: list[Rule] = []
_servent_must = partial(add_rule, GNUTELLA)
_servent_may = partial(_servent_must, is_must=False)


# Gnutella: a text handshake, then messages with a 23-byte header. Forwarding can only
# be observed from a second connection.


class Kind(IntEnum):
    """The payload type of a Gnutella message."""

    PING = 0x00
    PONG = 0x01
    BYE = 0x02
    PUSH = 0x40
    QUERY = 0x80
    HIT = 0x81
    UNKNOWN = 0x77


GnutellaMessage = tuple[int, int, int, bytes]
"""A Gnutella message's type, TTL, hops and payload."""

HEADERS = b"User-Agent: conform\r\nX-Ultrapeer: True\r\nX-Query-Routing: 0.1\r\n\r\n"
GGEP = b"\xc3\x82BH\x40"
"""A GGEP extension block without a value."""


class ServentPeer:
    """A client of the Gnutella servent under test."""

    def __init__(self, line: Line) -> None:
        self.line = line

    @contextmanager
    def stream(self, place: int = 0) -> Iterator[socket.socket]:
        """Open a TCP connection from its own IP; some servents allow one per host."""
        to = self.line.address
        with socket.socket(self.line.socket.family) as stream:
            stream.settimeout(STREAM_TIMEOUT_S)
            with suppress(OSError):  # not every system has several loopback addresses
                stream.bind((f"127.0.0.{place + 1}", 0))
            try:
                stream.connect(to)
            except OSError as error:
                reason = f"{format_address(to)} refuses TCP: is a servent there?"
                raise RequestTimeout(reason) from error
            yield stream

    @contextmanager
    def neighbors(self, most: int) -> Iterator[list[Neighbor]]:
        """Open `most` connections to the servent and complete their handshakes."""
        with ExitStack() as streams:
            neighbors = []
            for place in range(most):
                stream = streams.enter_context(self.stream(place))
                status = _handshake(stream, b"GNUTELLA CONNECT/0.6\r\n" + HEADERS)
                if b" 200" not in status[:17]:
                    reason = f"connection {place + 1} was refused with {brief(status)}"
                    raise NotObserved(reason)
                stream.sendall(b"GNUTELLA/0.6 200 OK\r\n\r\n")
                neighbors.append(Neighbor(stream, self.line.numbers))
            yield neighbors


def _handshake(stream: socket.socket, offer: bytes) -> bytes:
    """Send a handshake and return the response's header lines."""
    stream.sendall(offer)
    lines = b""
    while not lines.endswith((b"\n\n", b"\n\r\n")):
        lines += _read(stream, 1)  # byte by byte: binary data follows
    return lines


def _read(stream: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        data_in = stream.recv(size - len(data))
        expect(data_in, f"the node closed the connection after {brief(data)}")
        data += data_in
    return data


class Neighbor:
    """One connection to a servent, after the handshake."""

    def __init__(self, stream: socket.socket, numbers: Iterator[int]) -> None:
        self.stream = stream
        self.numbers = numbers

    def say(
        self, kind: Kind, data: bytes = b"", guid: bytes = b"", ttl: int = 3
    ) -> bytes:
        """Send a message that has made one hop; return its id."""
        guid = guid or hash_id(f"{self.stream} {next(self.numbers)}")[:16]
        head = guid + bytes([kind, ttl, 1]) + len(data).to_bytes(4, "little")
        self.stream.sendall(head + data)
        return guid

    def ask(self, words: str, guid: bytes = b"", ttl: int = 3) -> bytes:
        """Send a query; return its id."""
        return self.say(Kind.QUERY, b"\0\0" + words.encode() + b"\0", guid, ttl)

    def hear(self, kind: Kind, guid: bytes) -> list[tuple[bytes, GnutellaMessage]]:
        """Return the messages received up to the one with this type and id."""
        received = list[tuple[bytes, GnutellaMessage]]()
        while not received or (received[-1][0], received[-1][1][0]) != (guid, kind):
            head = _read(self.stream, 23)
            data = _read(self.stream, int.from_bytes(head[19:], "little"))
            received.append((head[:16], (head[16], head[17], head[18], data)))
        return received

    def last(self, kind: Kind, guid: bytes) -> GnutellaMessage:
        """Return the next message with this type and id."""
        return self.hear(kind, guid)[-1][1]

    def ping(self, data: bytes = b"") -> bytes:
        """Send a ping and return the payload of its pong."""
        return self.last(Kind.PONG, self.say(Kind.PING, data, ttl=1))[3]


def _forwarded_messages(
    sender: Neighbor, other: Neighbor, guid: bytes
) -> list[GnutellaMessage]:
    """Return the messages with this id that reach `other` before a final query."""
    received = _await_query(other, sender.ask("conform last"))
    return [message for its, message in received if its == guid]


def _await_query(other: Neighbor, guid: bytes) -> list[tuple[bytes, GnutellaMessage]]:
    try:
        return other.hear(Kind.QUERY, guid)
    except TimeoutError:
        reason = "the node forwards no query"
        raise NotObserved(reason) from None


@_servent_must("Gnutella 0.6, 2.1", "a 0.6 handshake gets a status line")
def _answers_handshake(peer: ServentPeer) -> None:
    with peer.stream() as stream:
        data_in = _handshake(stream, b"GNUTELLA CONNECT/0.6\r\n" + HEADERS)
    is_status = data_in.startswith(b"GNUTELLA/0.") and data_in[13:16].isdigit()
    expect(is_status, f"the response is {brief(data_in)}")


@_servent_must(
    "Gnutella 0.6, 2.2.4", "a pong carries the ping's id and the node's port"
)
def _answers_ping(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (neighbor,):
        port = int.from_bytes(neighbor.ping()[:2], "little")
    expect(port == peer.line.address[1], f"it carries port {port}")


@_servent_must(
    "Gnutella 0.6, 2.2.7.1", "a query is forwarded with TTL - 1 and hops + 1"
)
def _floods_query(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (sender, other):
        _, ttl, hops, _ = other.last(Kind.QUERY, sender.ask("conform"))
    expect((ttl, hops) == (2, 2), f"TTL 3 and hops 1 become {ttl} and {hops}")


@_servent_must("Gnutella 0.6, 2.2.7.1", "a query whose TTL has expired is dropped")
def _drops_expired(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (sender, other):
        forwarded = _forwarded_messages(sender, other, sender.ask("conform", ttl=1))
    expect(not forwarded, "it was forwarded")


@_servent_must("Gnutella 0.6, 2.2.7.1", "a duplicate query is dropped")
def _drops_duplicate(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (sender, other):
        guid = sender.ask("conform")
        sender.ask("conform", guid)
        times = len(_forwarded_messages(sender, other, guid))
    expect(times == 1, f"it was forwarded {times} times")


@_servent_must("Gnutella 0.6, 2.2.7.1", "a hit is routed back to the requester only")
def _routes_hit(peer: ServentPeer) -> None:
    with peer.neighbors(3) as (asks, has, other):
        forwarded = _forwarded_messages(asks, other, _query_hit(asks, has))
    expect(
        all(message[0] != Kind.HIT for message in forwarded),
        "another neighbor received it too",
    )


@_servent_must("Gnutella 0.6, 2.2.8", "a push is routed to the source of the hit")
def _routes_push(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (asks, has):
        _query_hit(asks, has)
        wanted = OUR_ID[:16] + b"\1\0\0\0" + b"\x7f\0\0\1" + b"\1\0"
        data_in = has.last(Kind.PUSH, asks.say(Kind.PUSH, wanted))[3]
    expect(data_in == wanted, f"it arrived as {data_in!r}")


def _query_hit(asks: Neighbor, has: Neighbor) -> bytes:
    """Send a query, answer it from another neighbor, and return its id."""
    file = b"\1\0\0\0" + b"\1\0\0\0" + b"conform\0\0"
    hit = b"\1" + b"\1\0" + b"\x7f\0\0\1" + b"\0\0\0\0" + file + OUR_ID[:16]
    guid = asks.ask("conform")
    _await_query(has, guid)
    has.say(Kind.HIT, hit, guid)
    asks.last(Kind.HIT, guid)
    return guid


@_servent_must("Gnutella 0.6, 2.2.1", "the node survives an unknown message type")
def _survives_unknown_type(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (neighbor,):
        neighbor.say(Kind.UNKNOWN, b"conform")
        neighbor.ping()


@_servent_may("Gnutella 0.6, 2.2.1", "a query is limited to 7 hops")
def _limits_hops(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (sender, other):
        forwarded = _forwarded_messages(sender, other, sender.ask("conform", ttl=9))
    expect(
        all(ttl + hops <= 7 for _, ttl, hops, _ in forwarded), f"forwarded: {forwarded}"
    )


@_servent_may("Gnutella 0.6, 2.2.7.1", "a hit without a matching query is dropped")
def _drops_orphan_hit(peer: ServentPeer) -> None:
    with peer.neighbors(2) as (sender, other):
        forwarded = _forwarded_messages(sender, other, sender.say(Kind.HIT, b"\0" * 27))
    expect(not forwarded, "it was forwarded")


@_servent_may("Gnutella 0.6, 2.2.9", "Bye closes the connection")
def _closes_on_bye(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (neighbor,):
        neighbor.say(Kind.BYE, b"\xc8\0conform\0", ttl=1)
        while neighbor.stream.recv(4096):
            pass


@_servent_may("Gnutella 0.6, 2.3", "a ping with an extension is answered")
def _accepts_extension(peer: ServentPeer) -> None:
    with peer.neighbors(1) as (neighbor,):
        neighbor.ping(GGEP)


@_servent_may("Gnutella 0.4", "a 0.4 handshake is accepted")
def _accepts_v04(peer: ServentPeer) -> None:
    with peer.stream() as stream:
        data_in = _handshake(stream, b"GNUTELLA CONNECT/0.4\n\n")
    expect(data_in.startswith(b"GNUTELLA OK"), f"the response is {brief(data_in)}")
