"""The messages that servents exchange over a link.

All but the handshake start with the same 23-byte header: id, type, time to live, hop
count and payload length.
Source: "The Gnutella Protocol Specification v0.4" (Clip2, 2001), and "RFC-Gnutella
0.6" (Klingberg and Manfredi, 2002), section 2. For their encoding, see ``wire.py``.
Read next: ``links.py``, then ``servent.py``.
"""

import zlib
from base64 import b32decode, b32encode
from collections.abc import Mapping
from functools import lru_cache
from hashlib import sha1
from typing import NamedTuple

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

# Message extensions: GGEP for named extensions, and HUGE for content hashes.
#
# A GGEP block is a magic byte followed by the flags, name, length and data of each
# extension. Unknown extensions are forwarded unchanged. Data may be deflated, and also
# COBS-encoded because a zero byte ends a string. Received blocks are parsed as far as
# possible; decompression bombs are rejected.
# Source: J. Thomas, "Gnutella Generic Extension Protocol (GGEP)", 2002.

GGEP_MAGIC = 0xC3

MAX_EXTENSIONS = 64
"""Maximum extensions per block; real servents send fewer than ten."""

MAX_INFLATED_BYTES = 65_536
"""Maximum total size of the inflated extensions of one block."""

MAX_DATA_BYTES = (1 << 18) - 1

_LAST = 0x80
_COBS = 0x40
_DEFLATE = 0x20
_NAME = 0x0F

_END = 0x40
_MORE = 0x80
_SIX_BITS = 0x3F


def write_ggep(extensions: Mapping[str, bytes]) -> bytes:
    """Encode extensions as a GGEP block without zero bytes; empty if there are none.

    Raises `LocalProtocolError` if a name is not 1 to 15 ASCII characters, or the data
    is too long.

    Examples
    --------
    >>> write_ggep({"VC": b"P2PK5"}).hex(" ")
    'c3 82 56 43 45 50 32 50 4b 35'
    """
    block = bytearray([GGEP_MAGIC])
    for number, (name, data) in enumerate(extensions.items(), 1):
        is_packed = 0 in data
        packed = pack_cobs(data) if is_packed else data
        flags = _LAST * (number == len(extensions)) | _COBS * is_packed | len(name)
        if not (name.isascii() and 1 <= len(name) <= _NAME and "\0" not in name):
            reason = f"{brief(name)} names no extension: give 1 to 15 ASCII characters"
            raise LocalProtocolError(reason)
        block += bytes([flags]) + name.encode() + _write_length(len(packed)) + packed
    return bytes(block) if extensions else b""


def read_ggep(data: bytes) -> tuple[dict[str, bytes], bytes]:
    """Parse the GGEP block at the start of `data`; return it and the remainder.

    A truncated or malformed block yields the extensions before the error. Raises
    `RemoteProtocolError` if there are too many or they inflate beyond the limit.
    """
    extensions: dict[str, bytes] = {}
    if not data or data[0] != GGEP_MAGIC:
        return extensions, data
    offset = 1
    left_bytes = MAX_INFLATED_BYTES
    flags = 0
    try:
        while not flags & _LAST:
            if len(extensions) >= MAX_EXTENSIONS:
                raise RemoteProtocolError("ggep bomb")
            flags = data[offset]
            name_end = offset + 1 + (flags & _NAME)
            name = data[offset + 1 : name_end].decode("ascii")
            start, length = _read_length(data, name_end)
            offset = start + length
            if offset > len(data):
                return extensions, b""
            value = data[start:offset]
            if flags & _COBS:
                value = unpack_cobs(value)
            if flags & _DEFLATE:
                value = _inflate(value, left_bytes)
                left_bytes -= len(value)
            extensions[name] = value
    except IndexError, ValueError, zlib.error:
        return extensions, b""
    return extensions, data[offset:]


def _inflate(data: bytes, max_bytes: int) -> bytes:
    inflater = zlib.decompressobj()
    inflated = inflater.decompress(data, max_bytes + 1)
    if len(inflated) > max_bytes:
        raise RemoteProtocolError("ggep bomb")
    return inflated


def _write_length(length: int) -> bytes:
    if length > MAX_DATA_BYTES:
        reason = f"an extension has at most {MAX_DATA_BYTES:,} bytes, not {length:,}"
        raise LocalProtocolError(reason)
    sixes = [length & _SIX_BITS | _END]
    while length := length >> 6:
        sixes.insert(0, length & _SIX_BITS | _MORE)
    return bytes(sixes)


def _read_length(data: bytes, offset: int) -> tuple[int, int]:
    length = 0
    for end in range(offset, offset + 3):
        length = length << 6 | data[end] & _SIX_BITS
        if data[end] & _END:
            return end + 1, length
    message = "no end of a length"
    raise ValueError(message)


# HUGE: identifying a file by its content hash.
#
# A file's URN is ``urn:sha1:`` and its SHA-1 in 32 base-32 characters. It is sent in
# the extensions of a hit or query, which are separated by 0x1c bytes; one of them may
# be a GGEP block, which can itself contain 0x1c.
# Source: G. Mohr, "Hash/URN Gnutella Extensions (HUGE) v0.93", 2002.

URN_PREFIX = b"urn:sha1:"

SHA1_BYTES = 20

MAX_PARTS = 32
"""Maximum extensions parsed from one field."""


def write_urn(sha1: bytes) -> bytes:
    """Return the URN of a SHA-1 digest.

    Examples
    --------
    >>> write_urn(bytes(20))
    b'urn:sha1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA'
    """
    return URN_PREFIX + b32encode(sha1)


def read_urn(text: bytes) -> bytes | None:
    """Return the SHA-1 in a URN, ignoring case; None if it is not a SHA-1 URN."""
    if text[: len(URN_PREFIX)].lower() != URN_PREFIX:
        return None
    try:
        sha1 = b32decode(text[len(URN_PREFIX) : len(URN_PREFIX) + 32].upper())
    except ValueError:
        return None
    return sha1 if len(sha1) == SHA1_BYTES else None


def read_extensions(field: bytes) -> tuple[list[bytes], dict[str, bytes]]:
    """Split an extension field into its text extensions and its GGEP extensions.

    Raises `RemoteProtocolError` if a GGEP block exceeds the limits.
    """
    texts: list[bytes] = []
    named: dict[str, bytes] = {}
    for _ in range(MAX_PARTS):
        field = field.lstrip(b"\x1c")
        if not field or field[0] == 0:
            break
        if field[0] == GGEP_MAGIC:
            extensions, field = read_ggep(field)
            named |= extensions
        else:
            text, _, field = field.partition(b"\x1c")
            texts.append(text)
    return texts, named


def sha1_of(field: bytes) -> bytes:
    """Return the SHA-1 in an extension field; empty if there is none."""
    if b"urn:" not in field.lower():
        return b""
    hashes = (read_urn(text) for text in read_extensions(field)[0])
    return next((sha1 for sha1 in hashes if sha1 is not None), b"")


# COBS: an encoding without zero bytes, for fields that a zero would terminate.
#
# Each run of nonzero bytes is prefixed with its length plus one; a run of 254 implies
# no zero after it. Source: S. Cheshire and M. Baker, "Consistent Overhead Byte
# Stuffing", SIGCOMM 1997.


def pack_cobs(data: bytes) -> bytes:
    r"""COBS-encode `data`, adding up to one byte for every 254.

    Examples
    --------
    >>> pack_cobs(bytes([1, 0, 0, 2]))
    b'\x02\x01\x01\x02\x02'
    """
    packed = bytearray()
    for part in data.split(b"\0"):
        for start in range(0, len(part) - 253, 254):
            packed += b"\xff" + part[start : start + 254]
        rest = part[len(part) // 254 * 254 :]
        packed += bytes([len(rest) + 1]) + rest
    return bytes(packed)


def unpack_cobs(packed: bytes) -> bytes:
    """Decode COBS-encoded data.

    Raises `ValueError` if a run length is zero or exceeds the remaining data.
    """
    data = bytearray()
    offset = 0
    while offset < len(packed):
        run = packed[offset]
        if run == 0 or offset + run > len(packed):
            message = "no COBS"
            raise ValueError(message)
        data += packed[offset + 1 : offset + run]
        offset += run
        if run < 0xFF and offset < len(packed):
            data.append(0)
    return bytes(data)


MAX_TTL = 7
"""Maximum sum of TTL and hops: the network's horizon (0.6, section 2.2)."""


class Descriptor(Message, frozen=True, kw_only=True, gc=False):
    """The base class of messages with the 23-byte descriptor header."""

    guid: bytes  # 16-byte message id; responses repeat their request's
    ttl: int = 1  # links it may still cross, this one included; 0 to 255
    hops: int = 0  # links it has crossed before this one; 0 to 255


class Ping(Descriptor, frozen=True, kw_only=True, gc=False):
    """A probe that discovers servents; `ext` is a GGEP block, or empty."""

    ext: bytes = b""


class Pong(Descriptor, frozen=True, kw_only=True, gc=False):
    """The reply to a Ping: a servent's address, and its shared files' count and kB."""

    address: Address
    files: int = 0
    kbytes: int = 0
    ext: bytes = b""


class Bye(Descriptor, frozen=True, kw_only=True, gc=False):
    """The last message on a link: an HTTP-style code and a reason."""

    code: int = 200
    reason: str = ""


class Push(Descriptor, frozen=True, kw_only=True, gc=False):
    """A request that a firewalled servent connect to `address` to upload a file."""

    servent: bytes
    index: int
    address: Address
    ext: bytes = b""


class Query(Descriptor, frozen=True, kw_only=True, gc=False):
    """A search for files whose names contain all words of `text`."""

    text: str  # the search keywords
    # Capability flags if bit 15 is set; originally the minimum speed of a responder
    flags: int = 0x8000
    ext: bytes = b""  # raw HUGE and GGEP extensions


class Result(msgspec.Struct, frozen=True, gc=False):
    """One file in a `QueryHit`: its index at the servent, its size and its name."""

    index: int
    size_bytes: int
    name: str
    ext: bytes = b""


class QueryHit(Descriptor, frozen=True, kw_only=True, gc=False):
    """The files of one servent that match a query of the same `guid`."""

    address: Address  # where the files can be downloaded
    results: tuple[Result, ...]  # 1 to 255 files
    servent: bytes  # the servent's own id, which a `Push` names
    speed: int = 1000  # its advertised link speed in kbit/s
    # The bytes between the results and the servent id: vendor code and flags
    trailer: bytes = b""


PLAIN_PATCH = 0
DEFLATED = 1


class RouteReset(Descriptor, frozen=True, kw_only=True, gc=False):
    """The QRP reset message: starts a new, empty table of `entries` slots."""

    entries: int = 1 << BITS
    infinity: int = INFINITY


class RoutePatch(Descriptor, frozen=True, kw_only=True, gc=False):
    """The QRP patch message: one piece of a table update."""

    # This piece's sequence number, from 1, and the number of pieces; 1 to 255
    number: int = 1
    pieces: int = 1
    packing: int = DEFLATED  # 0 for plain, 1 for deflated
    entry_bits: int = 4  # bits for each slot: 4 or 8
    data: bytes = b""  # the piece


class Vendor(Descriptor, frozen=True, kw_only=True, gc=False):
    """A vendor-specific message, which other servents ignore."""

    vendor: bytes  # the four-letter vendor code
    # The vendor's message type; 0 to 65,535
    selector: int
    version: int = 1
    data: bytes = b""  # the payload
    # Whether it is a standardized vendor message (type 0x32, else 0x31)
    is_standard: bool = False


class Other(Descriptor, frozen=True, kw_only=True, gc=False):
    """A message of an unknown type, such as one from a later protocol version."""

    kind: int
    payload: bytes = b""


class Hit(NamedTuple):
    """A search result: a file, its servent, and the distance in hops."""

    name: str  # the file name at the servent
    size_bytes: int  # the file size
    number: int  # the file index at the servent
    address: Address  # where it can be downloaded
    servent: bytes  # the servent's id, for a `Push`
    hops: int  # the length of the query's path to the servent
    # The SHA-1 that the servent reported; empty if it reported none
    sha1: bytes = b""


# GUIDs: 16 bytes that identify a servent or a message.

GUID_BYTES = 16


def new_guid(rng: Rng) -> bytes:
    return _mark_guid(rng.randbytes(GUID_BYTES))


@lru_cache(1 << 14)  # observers of the overlay need each neighbor's id
def servent_guid(address: Address) -> bytes:
    """Return a servent's GUID, which is derived from its address."""
    return _mark_guid(sha1(format_address(address).encode()).digest()[:GUID_BYTES])


def _mark_guid(guid: bytes) -> bytes:
    """Set byte 8 to ff and byte 15 to 0, as servents after version 0.4 do."""
    return guid[:8] + b"\xff" + guid[9:15] + b"\0"


VENDOR = b"P2PK"
"""The vendor code of p2pkit servents."""


def vendor_message(guid: bytes, selector: int, data: bytes) -> Vendor:
    """Build a p2pkit vendor message."""
    return Vendor(guid=guid, vendor=VENDOR, selector=selector, version=1, data=data)


# TTL and hops: how far a message may travel, and how forwarding changes its header.

MAX_CLAIMED_TTL = 15
"""Maximum TTL in a received message; one with a higher TTL is rejected as forged."""


def next_hop_copy[D: Descriptor](message: D) -> D:
    """Return a message as forwarded: its TTL decremented and its hops incremented."""
    ttl = max(message.ttl - 1, 0)
    hops = message.hops + 1
    return msgspec.structs.replace(message, ttl=ttl, hops=hops)


def clamp_ttl[D: Descriptor](message: D, most: int) -> D:
    """Return a message with its TTL clamped so that TTL plus hops is at most `most`.

    Raises `RemoteProtocolError` if it is beyond that limit or its TTL is implausible.
    """
    left = most - message.hops
    if left < 1:
        raise RemoteProtocolError("hop limit exceeded")
    if message.ttl > max(most, MAX_CLAIMED_TTL):
        raise RemoteProtocolError("ttl above the limit")
    if message.ttl <= left:
        return message
    return msgspec.structs.replace(message, ttl=left)
