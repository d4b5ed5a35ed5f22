"""The UDP tracker protocol: two round trips and no connection.

What it shows: a datagram's source address can be spoofed. So the first response is a
connection id that only the address's real owner receives, and requests without it are
ignored: a tracker cannot be made to list or flood a third party.
Source: BEP 15. Left out: what BEP 41 appends.
Read first: ``tracker.py``, which answers.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Any

from msgspec.structs import astuple

from p2pkit.core import Message, RemoteProtocolError

FIRST = bytes.fromhex("0000041727101980")
"""The connection of who has none yet."""

CONNECTION_S = 60.0
"""How long a connection is given out; it is good for two minutes at least."""

EVENTS = ("", "completed", "started", "stopped")
"""By their numbers here: what an announcement may be about."""

MOST_SCRAPED = 74
"""Torrents in one question: the answer fits a datagram that no link cuts."""


class Connect(Message, frozen=True):
    """Give me a connection; `tid` is what the answer repeats."""

    connection: bytes
    tid: bytes


class Announce(Message, frozen=True):
    """I take part in this torrent: name others."""

    connection: bytes
    tid: bytes
    infohash: bytes
    peer_id: bytes
    downloaded: int
    left: int
    uploaded: int
    event: int
    host: int  # asked to be listed at; trackers take the sender's
    key: int
    want: int  # how many peers; -1 for as many as is usual
    port: int


class Scrape(Message, frozen=True):
    """How many take part in these torrents? Twenty bytes each."""

    connection: bytes
    tid: bytes
    infohashes: bytes


class Connected(Message, frozen=True):
    """The connection to name from now on, for a minute."""

    tid: bytes
    connection: bytes


class Announced(Message, frozen=True):
    """Ask again after so many seconds; six bytes a peer, 18 where we talk by IPv6."""

    tid: bytes
    interval_s: int
    leechers: int
    seeders: int
    peers: bytes


class Scraped(Message, frozen=True):
    """Of each torrent three numbers: seeders, downloads so far, leechers."""

    tid: bytes
    counts: bytes


class Refused(Message, frozen=True):
    """No, and why."""

    tid: bytes
    reason: bytes


def packed_counts(counts: Sequence[tuple[int, int, int]]) -> bytes:
    """Return what `Scraped` says of some torrents."""
    return b"".join(struct.pack("!III", *one) for one in counts)


# The wire: fields one after the other, with the message's number before its `tid`.

QUESTIONS: tuple[type[Any], ...] = Connect, Announce, Scrape
ANSWERS: tuple[type[Any], ...] = Connected, Announced, Scraped, Refused
"""Each at the place that is its number."""

FORMATS: dict[type[Any], struct.Struct] = {
    Connect: struct.Struct("!8sI4s"),
    Announce: struct.Struct("!8sI4s20s20sQQQIIIiH"),
    Scrape: struct.Struct("!8sI4s"),
    Connected: struct.Struct("!I4s8s"),
    Announced: struct.Struct("!I4sIII"),
    Scraped: struct.Struct("!I4s"),
    Refused: struct.Struct("!I4s"),
}
"""Without the bytes of any length that some end in."""

TAILS: dict[type[Any], int] = {Scrape: 20, Announced: 6, Scraped: 12, Refused: 1}
"""Messages that end in any number of items, and the bytes of one."""


def encode(message: Any) -> bytes:
    """Return the datagram of a question or an answer."""
    kind, fields = type(message), list(astuple(message))
    tail = fields.pop() if kind in TAILS else b""
    is_question = kind in QUESTIONS
    number = (QUESTIONS if is_question else ANSWERS).index(kind)
    fields.insert(is_question, number)
    return FORMATS[kind].pack(*fields) + tail


def decode(data: bytes) -> Any:
    """Return the question or answer in a datagram.

    An answer begins with its number, and a question with a connection, which is larger
    than any number.
    """
    is_question = data[:4] > b"\0\0\0\3"
    number = int.from_bytes(data[8 * is_question :][:4], "big")
    kinds = QUESTIONS if is_question else ANSWERS
    kind = kinds[number] if number < len(kinds) else None
    if kind is None or not _is_whole(kind, data):
        raise RemoteProtocolError("no question to a tracker")
    fields = list(FORMATS[kind].unpack_from(data))
    del fields[is_question]
    if kind in TAILS:
        fields.append(data[FORMATS[kind].size :])
    return kind(*fields)


def _is_whole(kind: type[Any], data: bytes) -> bool:
    """Tell whether a datagram is as long as its kind, and opens as it has to."""
    more = len(data) - FORMATS[kind].size
    if kind is Connect and not data.startswith(FIRST):
        return False
    if kind is Announce:  # BEP 41 lets clients append what they like
        return more >= 0
    return more >= 0 and (more % TAILS[kind] if kind in TAILS else more) == 0
