"""The bodies of memberlist's messages: maps whose keys are the fields of Go structs.

What it shows: memberlist predates msgpack's types for binary data and for
short strings, so it knows neither 0xc4 (bin) nor 0xd9 (str 8): a name of 32 bytes or
more must be sent as 0xda (raw 16), and bytes look like invalid UTF-8 strings. So every
string is a `Raw` here, which `to_raw` writes, and `from_raw` and `decode_text` read
within a bound.
Source: memberlist's net.go; the msgpack specification of 2011, "raw bytes".
Read first: ``messages.py``. Read next: ``memberlist.py``.
"""

import hashlib
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv6Address, ip_address
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Raw

from p2pkit.core import Address, LocalProtocolError, RemoteProtocolError
from p2pkit.protocols.swim import messages as m

UInt = Annotated[int, Meta(ge=0, le=0xFFFF_FFFF)]
Port = Annotated[int, Meta(ge=0, le=0xFFFF)]
NIL: Final = Raw(b"\xc0")


class Body(msgspec.Struct, rename="pascal"):
    """The base of all bodies; unknown keys are ignored, as newer versions add some."""


class PingBody(Body):
    """Message type 0: ping; the source fields exist since memberlist 0.2.4."""

    seq_no: UInt
    node: Raw = NIL
    source_addr: Raw = NIL
    source_port: Port = 0
    source_node: Raw = NIL


class IndirectBody(Body):
    """Message type 1: indirect ping."""

    seq_no: UInt
    target: Raw
    port: Port
    node: Raw = NIL
    nack: bool = False
    source_addr: Raw = NIL
    source_port: Port = 0
    source_node: Raw = NIL


class AckBody(Body):
    """Message types 2 (ack) and 11 (nack, which has no payload)."""

    seq_no: UInt
    payload: Raw = NIL


class SuspectBody(Body):
    """Message types 3 (suspect) and 5 (dead)."""

    incarnation: UInt
    node: Raw
    by: Raw = msgspec.field(default=NIL, name="From")


class AliveBody(Body):
    """Message type 4: alive."""

    incarnation: UInt
    node: Raw
    addr: Raw
    port: Port
    meta: Raw = NIL
    vsn: Raw = NIL


class HeaderBody(Body):
    """Message type 6: the header that precedes the members of a push/pull."""

    nodes: UInt
    user_state_len: UInt = 0
    join: bool = False


class EntryBody(Body):
    """One member's state in a push/pull."""

    name: Raw
    addr: Raw
    port: Port
    meta: Raw = NIL
    incarnation: UInt = 0
    state: Annotated[int, Meta(ge=0, le=3)] = 0
    vsn: Raw = NIL


class UserBody(Body):
    """Message type 8: the header of a user message, on streams only."""

    user_msg_len: UInt


class CompressBody(Body):
    """Message type 9: a compressed message."""

    algo: UInt
    buf: Raw


class FailureBody(Body):
    """Message type 13: the reason why a stream was rejected."""

    error: Raw


# Fields: names, hosts and members.

MAX_NAME_BYTES: Final = 128

MAX_META_BYTES: Final = 512
"""memberlist's limit on a member's metadata."""

MAX_PAYLOAD_BYTES: Final = 1024


@lru_cache(maxsize=4096)
def encode_host(host: str) -> Raw:
    """Encode an IP address as four or sixteen bytes."""
    return to_raw(ip_address(host).packed)


def decode_host(raw: Raw) -> str:
    """Decode an IP address from four or sixteen bytes in network order."""
    data = from_raw(raw, 16)
    if len(data) == 4:
        return f"{data[0]}.{data[1]}.{data[2]}.{data[3]}"
    if len(data) != 16:
        raise RemoteProtocolError("address of the wrong length")
    wide = IPv6Address(data)
    return str(wide.ipv4_mapped or wide)


def decode_name(raw: Raw) -> str:
    """Return a member's name, which must not be empty."""
    name = decode_text(raw, MAX_NAME_BYTES)
    if not name:
        raise RemoteProtocolError("member without a name")
    return name


def id_of(name: str) -> int:
    """Return a member's id: its name if that is 40 hex digits, else its SHA-1."""
    if len(name) == 40 and not name.strip("0123456789abcdef"):
        return int(name, 16)
    return int.from_bytes(hashlib.sha1(name.encode()).digest(), "big")


def source_of(body: PingBody | IndirectBody) -> Address | None:
    """Return a probe's reported source address; older versions send none."""
    if not from_raw(body.source_addr, 16):
        return None
    return decode_host(body.source_addr), body.source_port


def entry_of(body: EntryBody) -> m.Entry:
    """Convert a push/pull body to a member entry."""
    name = decode_name(body.name)
    address = (decode_host(body.addr), body.port)
    meta = from_raw(body.meta, MAX_META_BYTES)
    vsn = from_raw(body.vsn, 6)
    return m.Entry(name, address, meta, body.incarnation, body.state, vsn)


def body_of(entry: m.Entry) -> EntryBody:
    """Convert a member entry to a push/pull body."""
    host, port = entry.address
    name = to_raw(entry.node.encode())
    addr = encode_host(host)
    meta = to_raw(entry.meta)
    vsn = to_raw(entry.vsn)
    return EntryBody(name, addr, port, meta, entry.incarnation, entry.state, vsn)


# Old msgpack: encoding byte strings, and finding the end of a value.

MAX_CONTAINERS: Final = 4
"""Maximum maps and arrays in one value; memberlist's have one."""

INCOMPLETE: Final = -1
_SIZES: Final = {
    0xCA: 4, 0xCB: 8, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD0: 1, 0xD1: 2, 0xD2: 4,
    0xD3: 8, 0xC0: 0, 0xC2: 0, 0xC3: 0,
}  # fmt: skip
_LENGTHS: Final = {0xD9: 1, 0xDA: 2, 0xDB: 4, 0xC4: 1, 0xC5: 2, 0xC6: 4}


def to_raw(data: bytes) -> Raw:
    r"""Encode bytes as an old-style msgpack raw value.

    Examples
    --------
    >>> bytes(to_raw(b"n1")), bytes(to_raw(b"n" * 32))[:3]
    (b'\xa2n1', b'\xda\x00 ')
    """
    length = len(data)
    if length < 32:
        return Raw(bytes((0xA0 | length,)) + data)
    if length > 0xFFFF:
        reason = f"a name or payload of {length:,} bytes does not fit in a message"
        raise LocalProtocolError(reason)
    return Raw(b"\xda" + length.to_bytes(2, "big") + data)


def from_raw(raw: Raw, max_bytes: int) -> bytes:
    r"""Decode the bytes of a msgpack value: old raw, str, bin or nil.

    Examples
    --------
    >>> from_raw(Raw(b"\xa2n1"), 10), from_raw(Raw(b"\xc0"), 10)
    (b'n1', b'')
    """
    data = bytes(raw)
    first = data[0] if data else 0xC0
    if first == 0xC0:
        return b""
    head = 1 + _LENGTHS.get(first, 0)
    if head == 1 and not 0xA0 <= first < 0xC0:
        raise RemoteProtocolError("field of the wrong type")
    if len(data) - head > max_bytes:
        raise RemoteProtocolError("field too long")
    return data[head:]


def decode_text(raw: Raw, max_bytes: int) -> str:
    """Decode a msgpack value as UTF-8 text."""
    try:
        return from_raw(raw, max_bytes).decode()
    except UnicodeDecodeError as error:
        raise RemoteProtocolError("name is not valid UTF-8") from error


def value_end(data: bytes | bytearray, offset: int = 0) -> int:
    r"""Return the end offset of the value at `offset`, or `INCOMPLETE`.

    Raises `RemoteProtocolError` if the value has more nested maps than any memberlist
    message.

    Examples
    --------
    >>> value_end(b"\x81\xa1x\x05\xff"), value_end(b"\x81\xa1x")
    (4, -1)
    """
    values = 1  # values left to skip
    tables = 0
    size = len(data)
    while values:
        if offset >= size:
            return INCOMPLETE
        first = data[offset]
        values = values - 1
        offset = offset + 1
        if 0xA0 <= first < 0xC0:
            offset += first & 0x1F
        elif first < 0x80 or first >= 0xE0:
            pass
        elif first < 0xA0:
            tables += 1
            values += (first & 0x0F) * (2 if first < 0x90 else 1)
        elif first in _LENGTHS:
            start = offset + _LENGTHS[first]
            offset = start + int.from_bytes(data[offset:start], "big")
        elif first in _SIZES:
            offset += _SIZES[first]
        else:
            raise RemoteProtocolError("malformed member table")
        if tables > MAX_CONTAINERS:
            raise RemoteProtocolError("malformed member table")
    return offset if offset <= size else INCOMPLETE


# Tags: a member's key-value metadata, as serf encodes it in `meta`.
#
# A byte 0xff, then a map from string to string. Other applications of memberlist put
# different data there, which is stored and forwarded unchanged.

MAGIC: Final = 0xFF

MAX_TAGS: Final = 15
"""Maximum tags: the number of pairs in a msgpack fixmap."""


def pack_tags(tags: Iterable[tuple[str, str]], max_bytes: int) -> bytes:
    r"""Encode tags as bytes; empty if there are none.

    Raises `LocalProtocolError` if they are too many or too long.

    Examples
    --------
    >>> pack_tags([("role", "p2pkit")], 512)
    b'\xff\x81\xa4role\xa6p2pkit'
    """
    pairs = dict(tags)
    parts = [bytes(to_raw(text.encode())) for pair in pairs.items() for text in pair]
    packed = b"".join((bytes((MAGIC, 0x80 | min(len(pairs), MAX_TAGS))), *parts))
    if len(pairs) > MAX_TAGS or len(packed) > max_bytes:
        reason = (
            f"{len(pairs)} tags of {len(packed)} bytes are too much: a member may say "
            f"{MAX_TAGS} things about itself, in {max_bytes} bytes"
        )
        raise LocalProtocolError(reason)
    return packed if pairs else b""
