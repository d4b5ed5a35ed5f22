"""The messages that servents exchange over a link.

All but the handshake start with the same 23-byte header: id, type, time to live, hop
count and payload length.
Source: "The Gnutella Protocol Specification v0.4" (Clip2, 2001), and "RFC-Gnutella
0.6" (Klingberg and Manfredi, 2002), section 2. How each looks in bytes: ``wire.py``.
Read next: ``links.py``, then ``servent.py``.
"""

from __future__ import annotations

import zlib
from base64 import b32decode, b32encode
from binascii import Error
from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha1
from typing import NamedTuple, TypeVar

import msgspec

from p2pkit.core import (
    Address,
    LocalProtocolError,
    Message,
    RemoteProtocolError,
    Rng,
    brief,
    format_address,
)
from p2pkit.protocols.gnutella.query_table import BITS, INFINITY

# Extensions of messages: GGEP, which names them, and HUGE, which names contents.
#
# A block of GGEP is a magic byte and then, for each extension, flags, a name, a length
# and data. Who does not know an extension passes it on. Data may be packed twice over:
# deflated, and with zeros taken out (COBS), for a zero ends texts. What others send is
# read as far as it can be; a bomb is refused.
# Source: J. Thomas, "Gnutella Generic Extension Protocol (GGEP)", 2002.

MAGIC = 0xC3

MAX_EXTENSIONS = 64
"""Extensions read of one block; real servents send less than ten."""

MAX_INFLATED_BYTES = 65_536
"""What all deflated extensions of one block may come to."""

MAX_DATA_BYTES = (1 << 18) - 1

_LAST, _COBS, _DEFLATE, _NAME = 0x80, 0x40, 0x20, 0x0F

_END, _MORE, _SIX = 0x40, 0x80, 0x3F


def write_ggep(extensions: Mapping[str, bytes]) -> bytes:
    """Return a block of extensions without a zero in it; nothing if there are none.

    Raises `LocalProtocolError` if a name has not 1 to 15 ASCII characters, or data are
    too long.

    Examples
    --------
    >>> write_ggep({"VC": b"P2PK5"}).hex(" ")
    'c3 82 56 43 45 50 32 50 4b 35'
    """
    block = bytearray([MAGIC])
    for number, (name, data) in enumerate(extensions.items(), 1):
        is_packed = 0 in data
        packed = pack_cobs(data) if is_packed else data
        flags = _LAST * (number == len(extensions)) | _COBS * is_packed | len(name)
        if not (name.isascii() and 1 <= len(name) <= _NAME and "\0" not in name):
            reason = f"{brief(name)} names no extension: give 1 to 15 ASCII characters"
            raise LocalProtocolError(reason)
        block += bytes([flags]) + name.encode() + _length(len(packed)) + packed
    return bytes(block) if extensions else b""


def read_ggep(data: bytes) -> tuple[dict[str, bytes], bytes]:
    """Return the extensions of the block that `data` begins with, and what follows it.

    A block that breaks off, or lies about a length, gives what came before that.

    Raises `RemoteProtocolError` if it has too many extensions, or they inflate to too
    much.
    """
    found: dict[str, bytes] = {}
    if not data or data[0] != MAGIC:
        return found, data
    at, room_bytes, flags = 1, MAX_INFLATED_BYTES, 0
    try:
        while not flags & _LAST:
            if len(found) >= MAX_EXTENSIONS:
                raise RemoteProtocolError("ggep bomb")
            flags = data[at]
            name_end = at + 1 + (flags & _NAME)
            name = data[at + 1 : name_end].decode("ascii")
            start, length = _read_length(data, name_end)
            at = start + length
            if at > len(data):
                return found, b""
            value = data[start:at]
            if flags & _COBS:
                value = unpack_cobs(value)
            if flags & _DEFLATE:
                value = _inflate(value, room_bytes)
                room_bytes -= len(value)
            found[name] = value
    except (IndexError, ValueError, zlib.error):
        return found, b""
    return found, data[at:]


def _inflate(data: bytes, most_bytes: int) -> bytes:
    inflater = zlib.decompressobj()
    inflated = inflater.decompress(data, most_bytes + 1)
    if len(inflated) > most_bytes:
        raise RemoteProtocolError("ggep bomb")
    return inflated


def _length(length: int) -> bytes:
    if length > MAX_DATA_BYTES:
        reason = f"an extension has at most {MAX_DATA_BYTES:,} bytes, not {length:,}"
        raise LocalProtocolError(reason)
    sixes = [length & _SIX | _END]
    while length := length >> 6:
        sixes.insert(0, length & _SIX | _MORE)
    return bytes(sixes)


def _read_length(data: bytes, at: int) -> tuple[int, int]:
    length = 0
    for end in range(at, at + 3):
        length = length << 6 | data[end] & _SIX
        if data[end] & _END:
            return end + 1, length
    message = "no end of a length"
    raise ValueError(message)


# HUGE: what a file is, beside what it is called.
#
# A file's SHA-1 names its content whatever its name is, as ``urn:sha1:`` and 32 letters
# of base 32. It stands in the extensions of a hit or a question, which are parted by
# bytes of 1c; one of them may be a GGEP block, with bytes of 1c of its own.
# Source: G. Mohr, "Hash/URN Gnutella Extensions (HUGE) v0.93", 2002.

PREFIX = b"urn:sha1:"

SHA1_BYTES = 20

MAX_PARTS = 32
"""Extensions read of one field."""


def write_urn(sha1: bytes) -> bytes:
    """Return the name of a content.

    Examples
    --------
    >>> write_urn(bytes(20))
    b'urn:sha1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA'
    """
    return PREFIX + b32encode(sha1)


def read_urn(text: bytes) -> bytes | None:
    """Return the SHA-1 in a name, in letters of any case; None if it has none."""
    if text[: len(PREFIX)].lower() != PREFIX:
        return None
    try:
        sha1 = b32decode(text[len(PREFIX) : len(PREFIX) + 32].upper())
    except (Error, ValueError):
        return None
    return sha1 if len(sha1) == SHA1_BYTES else None


def read_parts(field: bytes) -> tuple[list[bytes], dict[str, bytes]]:
    """Return the extensions of a field: those that are text, and those of GGEP.

    Raises `RemoteProtocolError` if one is a bomb.
    """
    texts: list[bytes] = []
    named: dict[str, bytes] = {}
    for _ in range(MAX_PARTS):
        field = field.lstrip(b"\x1c")
        if not field or field[0] == 0:
            break
        if field[0] == MAGIC:
            found, field = read_ggep(field)
            named |= found
        else:
            text, _, field = field.partition(b"\x1c")
            texts.append(text)
    return texts, named


def sha1_of(field: bytes) -> bytes:
    """Return the SHA-1 that a field names; empty if it names none."""
    if b"urn:" not in field.lower():
        return b""
    found = (read_urn(text) for text in read_parts(field)[0])
    return next((sha1 for sha1 in found if sha1 is not None), b"")


# COBS: bytes without zeros, for where a zero ends a text.
#
# Each run of bytes without a zero follows its length plus one; a run of 254 says that
# no zero came after it. Source: S. Cheshire and M. Baker, "Consistent Overhead Byte
# Stuffing", SIGCOMM 1997.


def pack_cobs(data: bytes) -> bytes:
    r"""Return `data` without zeros, up to one byte longer for each 254.

    Examples
    --------
    >>> pack_cobs(bytes([1, 0, 0, 2]))
    b'\x02\x01\x01\x02\x02'
    """
    packed = bytearray()
    for part in data.split(b"\0"):
        for at in range(0, len(part) - 253, 254):
            packed += b"\xff" + part[at : at + 254]
        rest = part[len(part) // 254 * 254 :]
        packed += bytes([len(rest) + 1]) + rest
    return bytes(packed)


def unpack_cobs(packed: bytes) -> bytes:
    """Return what `pack_cobs` was given.

    Raises `ValueError` if a run is longer than what is left, or has no length.
    """
    data, at = bytearray(), 0
    while at < len(packed):
        run = packed[at]
        if run == 0 or at + run > len(packed):
            message = "no COBS"
            raise ValueError(message)
        data += packed[at + 1 : at + run]
        at += run
        if run < 0xFF and at < len(packed):
            data.append(0)
    return bytes(data)


MAX_TTL = 7
"""What TTL and hops may add up to; the network's horizon (0.6, section 2.2)."""


class Descriptor(Message, frozen=True, kw_only=True, gc=False):
    """What has the header of 23 bytes."""

    guid: bytes  # 16 bytes that name a question; its answers carry the same
    ttl: int = 1  # links it may still cross, this one included; 0 to 255
    hops: int = 0  # links it has crossed before this one; 0 to 255


class Ping(Descriptor, frozen=True, kw_only=True, gc=False):
    """A question: who is there. `ext` is a GGEP block, or nothing."""

    ext: bytes = b""


class Pong(Descriptor, frozen=True, kw_only=True, gc=False):
    """A servent listens at `address` and shares `files` files of `kbytes` kB."""

    address: Address
    files: int = 0
    kbytes: int = 0
    ext: bytes = b""


class Bye(Descriptor, frozen=True, kw_only=True, gc=False):
    """The last message on a link: a code as in HTTP, and a sentence."""

    code: int = 200
    reason: str = ""


class Push(Descriptor, frozen=True, kw_only=True, gc=False):
    """To a servent behind a firewall: connect to `address` and offer your file."""

    servent: bytes
    index: int
    address: Address
    ext: bytes = b""


class Query(Descriptor, frozen=True, kw_only=True, gc=False):
    """A question: who shares a file whose name has all of these words."""

    text: str  # the words
    # With bit 15 set, what the asker can do; once the least speed of an answer
    flags: int = 0x8000
    ext: bytes = b""  # HUGE and GGEP extensions, as they stand on the wire


class Result(msgspec.Struct, frozen=True, gc=False):
    """One file of a `QueryHit`: its number and length at its servent, its name."""

    index: int
    size_bytes: int
    name: str
    ext: bytes = b""


class QueryHit(Descriptor, frozen=True, kw_only=True, gc=False):
    """The files of one servent that match a query of the same `guid`."""

    address: Address  # where the files are fetched
    results: tuple[Result, ...]  # 1 to 255 files
    servent: bytes  # the servent's own id, which a `Push` names
    speed: int = 1000  # of its line in kbit/s, as it says
    # What stands between the results and the servent's id: vendor and flags
    trailer: bytes = b""


PLAIN_PATCH, DEFLATED = 0, 1


class RouteReset(Descriptor, frozen=True, kw_only=True, gc=False):
    """What follows is about a new table of `entries` slots, all of them empty."""

    entries: int = 1 << BITS
    infinity: int = INFINITY


class RoutePatch(Descriptor, frozen=True, kw_only=True, gc=False):
    """One piece of a patch."""

    # Which piece this is, from 1, and how many there are; 1 to 255
    number: int = 1
    pieces: int = 1
    packing: int = DEFLATED  # 0 for plain, 1 for deflated
    entry_bits: int = 4  # bits for each slot: 4 or 8
    data: bytes = b""  # the piece


class Vendor(Descriptor, frozen=True, kw_only=True, gc=False):
    """What one vendor's servents tell each other; others skip it."""

    vendor: bytes  # the vendor's four letters
    # Which of its messages this is; 0 to 65,535
    selector: int
    version: int = 1
    data: bytes = b""  # what it says
    # Whether all vendors have agreed on it (type 0x32, else 0x31)
    is_standard: bool = False


class Other(Descriptor, frozen=True, kw_only=True, gc=False):
    """A message of another type: a vendor's, or one of a later version."""

    kind: int
    payload: bytes = b""


class Hit(NamedTuple):
    """A file that was found, and how far away."""

    name: str  # what it is called there
    size_bytes: int  # its length
    number: int  # its number at its servent
    address: Address  # where it is fetched
    servent: bytes  # the servent's id, for a `Push`
    hops: int  # links between here and there, by the way that the question went
    # The SHA-1 of its content, as its servent says; empty if it does not
    sha1: bytes = b""


# Ids: 16 bytes that name a servent or a question.

GUID_BYTES = 16


def new_guid(rng: Rng) -> bytes:
    return _marked(rng.randbytes(GUID_BYTES))


@lru_cache(1 << 14)  # whoever looks at an overlay asks for the id of each neighbor
def servent_guid(address: Address) -> bytes:
    """Return the id of the servent at an address: who knows the one knows the other."""
    return _marked(sha1(format_address(address).encode()).digest()[:GUID_BYTES])


def _marked(guid: bytes) -> bytes:
    """Set byte 8 to ff and byte 15 to 0, as servents after version 0.4 do."""
    return guid[:8] + b"\xff" + guid[9:15] + b"\0"


VENDOR = b"P2PK"
"""The four letters of our servents."""


def say(guid: bytes, selector: int, data: bytes) -> Vendor:
    """Return a message that only servents of ours understand."""
    return Vendor(guid=guid, vendor=VENDOR, selector=selector, version=1, data=data)


# Travel: how far a message may go, and what a link does to its header.

MAX_CLAIMED_TTL = 15
"""A greater TTL is no mistake; a lesser one is cut to what is allowed."""

D = TypeVar("D", bound=Descriptor)


def travelled(message: D) -> D:
    """Return a message as it goes on: one link less to go, one more behind."""
    return msgspec.structs.replace(
        message, ttl=max(message.ttl - 1, 0), hops=message.hops + 1
    )


def within(message: D, most: int) -> D:
    """Return a message whose TTL and hops add up to no more than `most`.

    Raises `RemoteProtocolError` if it has come further than that, or claims a TTL that
    no servent gives.
    """
    left = most - message.hops
    if left < 1:
        raise RemoteProtocolError("too far from home")
    if message.ttl > max(most, MAX_CLAIMED_TTL):
        raise RemoteProtocolError("forged ttl")
    if message.ttl <= left:
        return message
    return msgspec.structs.replace(message, ttl=left)
