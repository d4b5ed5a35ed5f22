"""The messages between peers and their index, and their wire format.

A message is a length and a type, two little-endian bytes each, and a line of text.
Strings are quoted and numbers are not; an IPv4 address is written as the integer value
of its four bytes, little-endian.

Source: the OpenNap project's description of Napster's protocol (drscholl, 2000). Type
numbers and field order are Napster's; passwords, chat, bit rates and checksums are
omitted. `Redirect`, `Get` and `Piece` are our additions: Napster used a separate server
for redirection, and a separate unframed stream for files.
"""

import re
import struct
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal

from msgspec import Meta

from p2pkit.core import Address, Event, Framing, Message, RemoteProtocolError, Settings

# Settings of an index and its peers, and the events that they emit.

Seconds = Annotated[float, Meta(gt=0)]


class CentralIndexConfig(Settings, frozen=True, kw_only=True):
    """Settings of the index server and its peers.

    Parameters
    ----------
    role : str
        ``index``, ``peer``, or ``auto``: a node without contacts becomes the index.
    max_peers : int
        Maximum peers that the index registers.
    max_files : int
        Maximum files listed per peer; more are rejected and counted.
    max_hits : int
        Sources named in one answer (100 in Napster's clients).
    keep_alive_s : float
        Idle time before the index pings a peer; after twice that, the peer and its
        files are removed.
    search_s : float
        How long a peer waits for an answer of the index, or for a file.
    rejoin, retry_s : bool, float
        Whether a peer reconnects to a lost index, and the pause between attempts.
    link_kbit : int
        The link speed that a peer advertises.
    """

    role: Literal["auto", "index", "peer"] = "auto"
    max_peers: Annotated[int, Meta(ge=1, le=1000)] = 1000
    max_files: Annotated[int, Meta(ge=1, le=100_000)] = 1000
    max_hits: Annotated[int, Meta(ge=1, le=1000)] = 100
    keep_alive_s: Seconds = 10.0
    search_s: Seconds = 3.0
    rejoin: bool = True
    retry_s: Seconds = 2.0
    link_kbit: Annotated[int, Meta(ge=0, le=65_535)] = 1000


class Registered(Event, frozen=True):
    """The index registered a peer; `peers` is the new total."""

    peer: Address
    peers: int


class Expired(Event, frozen=True):
    """The index removed a peer and its `files` files, for the given `reason`."""

    peer: Address
    files: int
    reason: str


class IndexGone(Event, frozen=True):
    """A peer lost the connection to its index."""

    index: Address


class Refusal(Message, frozen=True, gc=False):
    """A rejection of a request, with the reason."""

    reason: str


class Login(Message, frozen=True, gc=False):
    """A registration request; the peer listens on `port` of the connecting host."""

    nick: str
    port: int
    link_kbit: int


class Welcome(Message, frozen=True, gc=False):
    """The acknowledgment of a successful login."""


class Redirect(Message, frozen=True, gc=False):
    """A reply from a node that is not an index, giving the index's `address`."""

    address: Address


class Offer(Message, frozen=True, gc=False):
    """An announcement that the peer shares a file."""

    name: str
    size_bytes: int


class Withdraw(Message, frozen=True, gc=False):
    """An announcement that the peer no longer shares a file."""

    name: str


class Find(Message, frozen=True, gc=False):
    """A search request for files whose names contain all words of `text`."""

    text: str
    most: int


class Found(Message, frozen=True, gc=False):
    """One search result, for the oldest pending `Find` on this stream."""

    name: str
    size_bytes: int
    nick: str
    address: Address
    link_kbit: int


class FoundAll(Message, frozen=True, gc=False):
    """The end of the results of a `Find`."""


class Ping(Message, frozen=True, gc=False):
    """A keep-alive probe; a peer echoes it."""


class Get(Message, frozen=True, gc=False):
    """A request from one peer to another for the named file."""

    name: str


class Piece(Message, frozen=True, gc=False):
    """A part of the file; the last one is shorter than `PIECE_BYTES`."""

    data: bytes


PIECE_BYTES = 32_768
"""Maximum bytes of file data per message."""

MAX_BODY_BYTES = 0xFFFF

_FIELD = re.compile(r'"([^"]*)"|(\S+)')


class NapsterCodec:
    """The codec between messages and their type number and body."""

    max_bytes = 2 + MAX_BODY_BYTES

    def encode(self, message: Any) -> bytes:
        kind, write = WRITERS[type(message)]
        return struct.pack("<H", kind) + write(message)

    def decode(self, data: bytes) -> Message:
        """Decode one message.

        Raises `RemoteProtocolError` if its type is unknown, or a field is missing or
        malformed.
        """
        kind = int.from_bytes(data[:2], "little")
        if len(data) < 2 or kind not in READERS:
            raise RemoteProtocolError("unknown message type")
        try:
            return READERS[kind](data[2:])
        except (ValueError, IndexError, OverflowError) as error:
            raise RemoteProtocolError("malformed fields") from error


class NapsterFraming(Framing):
    """Framing that prefixes each message with its body length (2 bytes, LE)."""

    def wrap(self, payload: bytes) -> bytes:
        """Prefix `payload`, the type and body, with the length of the body."""
        return struct.pack("<H", len(payload) - 2) + payload

    def split(self, buffer: bytearray) -> list[bytes]:
        """Remove and return the complete messages at the front of `buffer`."""
        frames = []
        start = 0
        while len(buffer) - start >= 4:
            end = start + 4 + int.from_bytes(buffer[start : start + 2], "little")
            if end > len(buffer):
                break
            frames.append(bytes(buffer[start + 2 : end]))
            start = end
        del buffer[:start]
        return frames


def fields(body: bytes) -> list[str]:
    """Return the fields of a line, without their quotes.

    Examples
    --------
    >>> fields(b'"two words" 7 one')
    ['two words', '7', 'one']
    """
    return [quoted or plain for quoted, plain in _FIELD.findall(body.decode())]


def line(*values: str | int) -> bytes:
    """Join fields into a line, quoting strings and removing quotes inside them."""
    shown = (
        f'"{value.replace(chr(34), "")}"' if isinstance(value, str) else str(value)
        for value in values
    )
    return " ".join(shown).encode()


def _int_to_host(number: str) -> str:
    return str(IPv4Address(int(number).to_bytes(4, "little")))


def _host_to_int(host: str) -> int:
    return int.from_bytes(IPv4Address(host).packed, "little")


def _parse_uint(text: str, limit: int = 0xFFFF_FFFF) -> int:
    if not (text.isascii() and text.isdigit() and int(text[:12]) <= limit):
        message = "no number"
        raise ValueError(message)
    return int(text)


def _read_login(body: bytes) -> Login:
    nick, _, port, _, link = fields(body)[:5]
    return Login(nick, _parse_uint(port, 0xFFFF), _parse_uint(link))


def _write_login(login: Login) -> bytes:
    return line(login.nick, "", login.port, "p2pkit", login.link_kbit)


def _read_find(body: bytes) -> Find:
    parts = fields(body)
    if parts[:2] != ["FILENAME", "CONTAINS"] or parts[3] != "MAX_RESULTS":
        message = "another question"
        raise ValueError(message)
    return Find(parts[2], _parse_uint(parts[4]))


def _write_find(find: Find) -> bytes:
    return b"FILENAME CONTAINS %b MAX_RESULTS %d" % (line(find.text), find.most)


def _read_found(body: bytes) -> Found:
    name, size, nick, host, port, link = fields(body)[:6]
    address: Address = _int_to_host(host), _parse_uint(port, 0xFFFF)
    return Found(name, _parse_uint(size), nick, address, _parse_uint(link))


def _write_found(hit: Found) -> bytes:
    host, port = _host_to_int(hit.address[0]), hit.address[1]
    return line(hit.name, hit.size_bytes, hit.nick, host, port, hit.link_kbit)


def _read_redirect(body: bytes) -> Redirect:
    host, port = fields(body)[:2]
    return Redirect((_int_to_host(host), _parse_uint(port, 0xFFFF)))


MessageSpec = tuple[type, int, Callable[[Any], bytes], Callable[[bytes], Message]]

MESSAGE_SPECS: tuple[MessageSpec, ...] = (
    (Refusal, 0, lambda o: line(o.reason), lambda b: Refusal(fields(b)[0])),
    (Login, 2, _write_login, _read_login),
    (Welcome, 3, lambda o: b"", lambda b: Welcome()),
    (Offer, 100, lambda o: line(o.name, o.size_bytes),
     lambda b: Offer(fields(b)[0], _parse_uint(fields(b)[1]))),
    (Withdraw, 102, lambda o: line(o.name), lambda b: Withdraw(fields(b)[0])),
    (Find, 200, _write_find, _read_find),
    (Found, 201, _write_found, _read_found),
    (FoundAll, 202, lambda o: b"", lambda b: FoundAll()),
    (Ping, 750, lambda o: b"", lambda b: Ping()),
    (Redirect, 20_001, lambda o: line(_host_to_int(o.address[0]), o.address[1]),
     _read_redirect),
    (Get, 20_002, lambda o: line(o.name), lambda b: Get(fields(b)[0])),
    (Piece, 20_003, lambda o: o.data, Piece),
)  # fmt: skip
"""The class, type number, encoder and decoder of each message."""

WRITERS = {kind: (number, write) for kind, number, write, _ in MESSAGE_SPECS}

READERS = {number: read for _, number, _, read in MESSAGE_SPECS}
