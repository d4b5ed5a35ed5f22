"""The UDP tracker protocol: two round trips and no connection.

What it shows: a datagram's source address can be spoofed. So the first response is a
connection id that only the address's real owner receives, and requests without it are
ignored: a tracker cannot be made to list or flood a third party.
Source: BEP 15. Left out: what BEP 41 appends.
Read first: ``tracker.py``, which answers.
"""

import struct
from collections.abc import Sequence
from typing import Any

from msgspec.structs import astuple

from p2pkit.core import Message, RemoteProtocolError

PROTOCOL_ID = bytes.fromhex("0000041727101980")
"""The magic constant sent as the connection id of a `Connect` request."""

CONNECTION_TTL_S = 60.0
"""How long one connection id is issued; it stays valid for two minutes or more."""

EVENTS = ("", "completed", "started", "stopped")
"""The announce events, indexed by their number on the wire."""

MAX_SCRAPED = 74
"""Maximum torrents per scrape, so that the reply is never fragmented."""


class Connect(Message, frozen=True):
    """A request for a connection id; the reply echoes the transaction id `tid`."""

    connection: bytes
    tid: bytes


class Announce(Message, frozen=True):
    """A request to be listed for a torrent and to receive its other peers."""

    connection: bytes
    tid: bytes
    infohash: bytes
    peer_id: bytes
    downloaded: int
    left: int
    uploaded: int
    event: int
    host: int  # the IP address to list; trackers use the sender's instead
    key: int
    want: int  # number of peers wanted; -1 for the default
    port: int


class Scrape(Message, frozen=True):
    """A request for the peer counts of torrents, by their 20-byte infohashes."""

    connection: bytes
    tid: bytes
    infohashes: bytes


class Connected(Message, frozen=True):
    """The connection id to use in requests for the next minute."""

    tid: bytes
    connection: bytes


class Announced(Message, frozen=True):
    """The reply to an `Announce`; each peer takes 6 bytes, or 18 over IPv6."""

    tid: bytes
    interval_s: int
    leechers: int
    seeders: int
    peers: bytes


class Scraped(Message, frozen=True):
    """The reply to a `Scrape`: seeders, downloads and leechers of each torrent."""

    tid: bytes
    counts: bytes


class Refused(Message, frozen=True):
    """An error reply with its reason."""

    tid: bytes
    reason: bytes


def pack_counts(counts: Sequence[tuple[int, int, int]]) -> bytes:
    """Encode the counts of several torrents for a `Scraped` reply."""
    return b"".join(struct.pack("!III", *torrent_counts) for torrent_counts in counts)


# Wire format: the fields in order, with the action number before the `tid`.

REQUESTS: tuple[type[Any], ...] = Connect, Announce, Scrape
RESPONSES: tuple[type[Any], ...] = Connected, Announced, Scraped, Refused
"""The message types, indexed by their action number."""

FORMATS: dict[type[Any], struct.Struct] = {
    Connect: struct.Struct("!8sI4s"),
    Announce: struct.Struct("!8sI4s20s20sQQQIIIiH"),
    Scrape: struct.Struct("!8sI4s"),
    Connected: struct.Struct("!I4s8s"),
    Announced: struct.Struct("!I4sIII"),
    Scraped: struct.Struct("!I4s"),
    Refused: struct.Struct("!I4s"),
}
"""The fixed-size part of each message, without any variable-length tail."""

ITEM_BYTES: dict[type[Any], int] = {Scrape: 20, Announced: 6, Scraped: 12, Refused: 1}
"""The messages that end in a list of items, and the size of one item in bytes."""


def encode(message: Any) -> bytes:
    """Encode a request or a response as a datagram."""
    kind = type(message)
    fields = list(astuple(message))
    tail = fields.pop() if kind in ITEM_BYTES else b""
    is_request = kind in REQUESTS
    number = (REQUESTS if is_request else RESPONSES).index(kind)
    fields.insert(is_request, number)
    return FORMATS[kind].pack(*fields) + tail


def decode(data: bytes) -> Any:
    """Decode the request or response in a datagram.

    A response begins with its action number, and a request with a connection id, which
    is larger than any action number.
    """
    is_request = data[:4] > b"\0\0\0\3"
    number = int.from_bytes(data[8 * is_request :][:4], "big")
    kinds = REQUESTS if is_request else RESPONSES
    kind = kinds[number] if number < len(kinds) else None
    if kind is None or not _is_well_formed(kind, data):
        raise RemoteProtocolError("malformed UDP tracker request")
    fields = list(FORMATS[kind].unpack_from(data))
    del fields[is_request]
    if kind in ITEM_BYTES:
        fields.append(data[FORMATS[kind].size :])
    return kind(*fields)


def _is_well_formed(kind: type[Any], data: bytes) -> bool:
    """Return whether a datagram has the length and prefix that its type requires."""
    more = len(data) - FORMATS[kind].size
    if kind is Connect and not data.startswith(PROTOCOL_ID):
        return False
    if kind is Announce:  # BEP 41 lets clients append what they like
        return more >= 0
    return more >= 0 and (more % ITEM_BYTES[kind] if kind in ITEM_BYTES else more) == 0
