"""The messages between peers and their index, and their wire format.

Each has length and kind, two bytes each, little-endian, and a line of text. In a line
texts stand in quotes and numbers do not; the address of a host is the number that its
four bytes make, the first one lowest.
Source: the OpenNap project's description of Napster's protocol (drscholl, 2000). The
numbers and the order of fields are Napster's; left out are passwords, chat, bit rates
and checksums. `Redirect`, `Get` and `Piece` are our own: Napster had another server for
the first, and another stream without frames for files.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal, Self

from msgspec import Meta

from p2pkit.core import Address, Event, Message, RemoteProtocolError, Settings

# Settings of an index and its peers, and what they report to whoever watches.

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
    retry_s : float
        Time between attempts to reconnect to the index, with 50 % jitter.
    link_kbit : int
        The link speed that a peer advertises.
    """

    role: Literal["auto", "index", "peer"] = "auto"
    max_peers: Annotated[int, Meta(ge=1, le=1000)] = 1000
    max_files: Annotated[int, Meta(ge=1, le=100_000)] = 1000
    max_hits: Annotated[int, Meta(ge=1, le=1000)] = 100
    keep_alive_s: Seconds = 10.0
    search_s: Seconds = 3.0
    retry_s: Seconds = 2.0
    link_kbit: Annotated[int, Meta(ge=0, le=65_535)] = 1000


class Registered(Event, frozen=True):
    """An index has listed a peer; with it there are `peers`."""

    peer: Address
    peers: int


class Expired(Event, frozen=True):
    """An index has taken a peer and its `files` files off the list, and why."""

    peer: Address
    files: int
    reason: str


class IndexGone(Event, frozen=True):
    """A peer has lost its index."""

    index: Address


class Refusal(Message, frozen=True, gc=False):
    """No, and why."""

    reason: str


class Login(Message, frozen=True, gc=False):
    """A peer wants to be listed; it listens at `port` of the host it comes from."""

    nick: str
    port: int
    link_kbit: int


class Welcome(Message, frozen=True, gc=False):
    """It is listed."""


class Redirect(Message, frozen=True, gc=False):
    """We are no index; there is one at `address`."""

    address: Address


class Offer(Message, frozen=True, gc=False):
    """The peer has a file."""

    name: str
    size_bytes: int


class Withdraw(Message, frozen=True, gc=False):
    """It has it no more."""

    name: str


class Find(Message, frozen=True, gc=False):
    """A question: who has files whose names have all these words."""

    text: str
    most: int


class Found(Message, frozen=True, gc=False):
    """One file of one peer, in answer to the oldest open `Find` of this stream."""

    name: str
    size_bytes: int
    nick: str
    address: Address
    link_kbit: int


class FoundAll(Message, frozen=True, gc=False):
    """That was all."""


class Ping(Message, frozen=True, gc=False):
    """A sign of life; a peer answers with the same."""


class Get(Message, frozen=True, gc=False):
    """From peer to peer: send the file of this name."""

    name: str


class Piece(Message, frozen=True, gc=False):
    """A part of the file; the last one is shorter than `wire.PIECE_BYTES`."""

    data: bytes


PIECE_BYTES = 32_768
"""Bytes of a file in one message."""

MAX_BODY_BYTES = 0xFFFF

_FIELD = re.compile(r'"([^"]*)"|(\S+)')


class NapsterCodec:
    """Turns messages into kind and body, and back."""

    max_bytes = 2 + MAX_BODY_BYTES

    def encode(self, message: Any) -> bytes:
        kind, write = WRITERS[type(message)]
        return struct.pack("<H", kind) + write(message)

    def decode(self, data: bytes) -> Message:
        """Return the message in `data`.

        Raises `RemoteProtocolError` if its kind is unknown, or its fields are too few
        or of another type.
        """
        kind = int.from_bytes(data[:2], "little")
        if len(data) < 2 or kind not in READERS:
            raise RemoteProtocolError("unknown kind")
        try:
            return READERS[kind](data[2:])
        except (ValueError, IndexError, UnicodeDecodeError) as error:
            raise RemoteProtocolError("malformed fields") from error


class NapsterFraming:
    """Each message follows the length of its body, two bytes, little-endian."""

    def start(self) -> Self:
        """Return this framing: every stream is cut alike."""
        return self

    def wrap(self, payload: bytes) -> bytes:
        """Return length, kind and body; `payload` begins with the kind."""
        return struct.pack("<H", len(payload) - 2) + payload

    def split(self, buffer: bytearray) -> list[bytes]:
        """Take the complete messages off the front of `buffer`."""
        found, start = [], 0
        while len(buffer) - start >= 4:
            end = start + 4 + int.from_bytes(buffer[start : start + 2], "little")
            if end > len(buffer):
                break
            found.append(bytes(buffer[start + 2 : end]))
            start = end
        del buffer[:start]
        return found


def fields(body: bytes) -> list[str]:
    """Return the fields of a line, without their quotes.

    Examples
    --------
    >>> fields(b'"two words" 7 one')
    ['two words', '7', 'one']
    """
    return [quoted or plain for quoted, plain in _FIELD.findall(body.decode())]


def line(*values: str | int) -> bytes:
    """Return the line of some fields; texts are quoted, quotes in them are dropped."""
    shown = (
        f'"{one.replace(chr(34), "")}"' if isinstance(one, str) else str(one)
        for one in values
    )
    return " ".join(shown).encode()


def _host(number: str) -> str:
    return str(IPv4Address(int(number).to_bytes(4, "little")))


def _number(host: str) -> int:
    return int.from_bytes(IPv4Address(host).packed, "little")


def _whole(text: str, most: int = 0xFFFF_FFFF) -> int:
    if not (text.isascii() and text.isdigit() and int(text[:12]) <= most):
        message = "no number"
        raise ValueError(message)
    return int(text)


def _read_login(body: bytes) -> Login:
    nick, _, port, _, link = fields(body)[:5]
    return Login(nick, _whole(port, 0xFFFF), _whole(link))


def _write_login(one: Login) -> bytes:
    return line(one.nick, "", one.port, "p2pkit", one.link_kbit)


def _read_find(body: bytes) -> Find:
    found = fields(body)
    if found[:2] != ["FILENAME", "CONTAINS"] or found[3] != "MAX_RESULTS":
        message = "another question"
        raise ValueError(message)
    return Find(found[2], _whole(found[4]))


def _write_find(one: Find) -> bytes:
    return b"FILENAME CONTAINS %b MAX_RESULTS %d" % (line(one.text), one.most)


def _read_found(body: bytes) -> Found:
    name, size, nick, host, port, link = fields(body)[:6]
    address: Address = _host(host), _whole(port, 0xFFFF)
    return Found(name, _whole(size), nick, address, _whole(link))


def _write_found(one: Found) -> bytes:
    host, port = _number(one.address[0]), one.address[1]
    return line(one.name, one.size_bytes, one.nick, host, port, one.link_kbit)


def _read_redirect(body: bytes) -> Redirect:
    host, port = fields(body)[:2]
    return Redirect((_host(host), _whole(port, 0xFFFF)))


Kind = tuple[type, int, Callable[[Any], bytes], Callable[[bytes], Message]]

KINDS: tuple[Kind, ...] = (
    (Refusal, 0, lambda o: line(o.reason), lambda b: Refusal(fields(b)[0])),
    (Login, 2, _write_login, _read_login),
    (Welcome, 3, lambda o: b"", lambda b: Welcome()),
    (Offer, 100, lambda o: line(o.name, o.size_bytes),
     lambda b: Offer(fields(b)[0], _whole(fields(b)[1]))),
    (Withdraw, 102, lambda o: line(o.name), lambda b: Withdraw(fields(b)[0])),
    (Find, 200, _write_find, _read_find),
    (Found, 201, _write_found, _read_found),
    (FoundAll, 202, lambda o: b"", lambda b: FoundAll()),
    (Ping, 750, lambda o: b"", lambda b: Ping()),
    (Redirect, 20_001, lambda o: line(_number(o.address[0]), o.address[1]),
     _read_redirect),
    (Get, 20_002, lambda o: line(o.name), lambda b: Get(fields(b)[0])),
    (Piece, 20_003, lambda o: o.data, Piece),
)  # fmt: skip
"""Class, number, writer and reader of each message."""

WRITERS = {kind: (number, write) for kind, number, write, _ in KINDS}

READERS = {number: read for _, number, _, read in KINDS}
