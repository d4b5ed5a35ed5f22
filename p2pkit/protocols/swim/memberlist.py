"""Encoding of memberlist's messages: a type byte, then a body with bounded fields.

Read first: ``bodies.py``. Read next: ``wire.py``, for the envelopes around them.
"""

from collections.abc import Callable
from functools import singledispatch
from typing import Final

import msgspec

from p2pkit.core import Address, Message, RemoteProtocolError
from p2pkit.protocols.swim import bodies as b
from p2pkit.protocols.swim import messages as m
from p2pkit.protocols.swim.bodies import decode_text, from_raw, to_raw

PING, INDIRECT, ACK, SUSPECT, ALIVE, DEAD, PUSH_PULL = range(7)

COMPOUND, USER, COMPRESS, ENCRYPT, NACK, CRC, FAILURE = range(7, 14)

MAX_ENTRIES: Final = 16_384
"""Maximum members in one push/pull."""


def decoder_for[T](kind: type[T]) -> Callable[[bytes], T]:
    """Return a decoder for bodies of type `kind`."""
    decode = msgspec.msgpack.Decoder(kind).decode

    def from_bytes(data: bytes) -> T:
        try:
            return decode(data)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            raise RemoteProtocolError("malformed body") from error

    return from_bytes


_decode_ping = decoder_for(b.PingBody)
_decode_indirect = decoder_for(b.IndirectBody)

_decode_ack = decoder_for(b.AckBody)
_decode_failure = decoder_for(b.FailureBody)
_decode_suspect = decoder_for(b.SuspectBody)
_decode_alive = decoder_for(b.AliveBody)
_decode_header = decoder_for(b.HeaderBody)
_decode_entries = decoder_for(list[b.EntryBody])

compressed = decoder_for(b.CompressBody)
decode_user_header = decoder_for(b.UserBody)


def read_ping(data: bytes) -> m.Ping:
    """Decode a ping; very old versions do not name the target node."""
    body = _decode_ping(data)
    name = decode_text(body.node, b.MAX_NAME_BYTES)
    by = decode_text(body.source_node, b.MAX_NAME_BYTES)
    return m.Ping(body.seq_no, name, b.source_of(body), by)


def read_indirect(data: bytes) -> m.IndirectPing:
    body = _decode_indirect(data)
    target = (b.decode_host(body.target), body.port)
    by = decode_text(body.source_node, b.MAX_NAME_BYTES)
    name = b.decode_name(body.node)
    source = b.source_of(body)
    return m.IndirectPing(body.seq_no, name, target, body.nack, source, by)


def read_ack(data: bytes) -> m.Ack:
    body = _decode_ack(data)
    return m.Ack(body.seq_no, from_raw(body.payload, b.MAX_PAYLOAD_BYTES))


def read_suspect(data: bytes) -> m.Suspect:
    body = _decode_suspect(data)
    by = decode_text(body.by, b.MAX_NAME_BYTES)
    return m.Suspect(body.incarnation, b.decode_name(body.node), by)


def read_dead(data: bytes) -> m.Dead:
    suspect = read_suspect(data)
    return m.Dead(suspect.incarnation, suspect.node, suspect.by)


def read_alive(data: bytes) -> m.Alive:
    body = _decode_alive(data)
    name = b.decode_name(body.node)
    address = (b.decode_host(body.addr), body.port)
    meta = from_raw(body.meta, b.MAX_META_BYTES)
    vsn = from_raw(body.vsn, 6)
    return m.Alive(body.incarnation, name, address, meta, vsn)


def read_push_pull(data: bytes) -> m.PushPull:
    """Decode a push/pull: a header, the member entries, and the user state."""
    start = b.value_end(data)
    if start == b.INCOMPLETE:
        raise RemoteProtocolError("malformed body")
    header = read_header(data[:start])
    end = len(data) - header.user_state_len
    if end < start:
        raise RemoteProtocolError("malformed body")
    # Prepend an array header, so that all entries are decoded in one call.
    array_header = b"\xdd" + header.nodes.to_bytes(4, "big")
    entries = _decode_entries(array_header + data[start:end])
    return m.PushPull(header.join, tuple(map(b.entry_of, entries)), data[end:])


def read_header(data: bytes) -> b.HeaderBody:
    """Decode and validate the header of a push/pull."""
    header = _decode_header(data)
    if header.nodes > MAX_ENTRIES:
        raise RemoteProtocolError("table too large")
    return header


READERS: Final[dict[int, Callable[[bytes], Message]]] = {
    PING: read_ping,
    INDIRECT: read_indirect,
    ACK: read_ack,
    SUSPECT: read_suspect,
    ALIVE: read_alive,
    DEAD: read_dead,
    PUSH_PULL: read_push_pull,
    USER: m.User,
    NACK: lambda data: m.Nack(_decode_ack(data).seq_no),
    FAILURE: lambda data: m.Failure(
        decode_text(_decode_failure(data).error, b.MAX_PAYLOAD_BYTES)
    ),
}
"""The body decoder for each message type byte."""


# Writing memberlist's messages: a type byte, then a body in old msgpack.
#
# Read first: ``bodies.py``. Read next: ``wire.py``.

_pack = msgspec.msgpack.Encoder().encode

MAX_PARTS: Final = 255


def _with_type_byte(number: int, body: b.Body) -> bytes:
    return bytes((number,)) + _pack(body)


def _source(source: Address | None) -> tuple[msgspec.Raw, int]:
    return (b.NIL, 0) if source is None else (b.encode_host(source[0]), source[1])


@singledispatch
def write(message: object) -> bytes:
    """Encode a message, without any envelope."""
    reason = f"a {type(message).__name__} is not sent on its own"
    raise TypeError(reason)


@write.register
def _(message: m.Ping) -> bytes:
    host, port = _source(message.source)
    name = to_raw(message.node.encode())
    by = to_raw(message.source_node.encode())
    return _with_type_byte(PING, b.PingBody(message.seq, name, host, port, by))


@write.register
def _(message: m.IndirectPing) -> bytes:
    target = _source(message.target)
    host, port = _source(message.source)
    name = to_raw(message.node.encode())
    by = to_raw(message.source_node.encode())
    body = b.IndirectBody(message.seq, *target, name, message.nack, host, port, by)
    return _with_type_byte(INDIRECT, body)


@write.register
def _(message: m.Ack) -> bytes:
    return _with_type_byte(ACK, b.AckBody(message.seq, to_raw(message.payload)))


@write.register
def _(message: m.Nack) -> bytes:
    return bytes((NACK,)) + _pack({"SeqNo": message.seq})


@write.register
def _(message: m.Suspect) -> bytes:
    return _with_type_byte(SUSPECT, _suspect_body(message))


@write.register
def _(message: m.Dead) -> bytes:
    return _with_type_byte(DEAD, _suspect_body(message))


@write.register
def _(message: m.Alive) -> bytes:
    name = to_raw(message.node.encode())
    address = _source(message.address)
    meta = to_raw(message.meta)
    vsn = to_raw(message.vsn)
    body = b.AliveBody(message.incarnation, name, *address, meta, vsn)
    return _with_type_byte(ALIVE, body)


@write.register
def _(message: m.PushPull) -> bytes:
    header = b.HeaderBody(len(message.entries), len(message.user_state), message.join)
    entries = (_pack(b.body_of(entry)) for entry in message.entries)
    parts = (_with_type_byte(PUSH_PULL, header), *entries, message.user_state)
    return b"".join(parts)


@write.register
def _(message: m.User) -> bytes:
    return bytes((USER,)) + message.payload


@write.register
def _(message: m.Failure) -> bytes:
    return _with_type_byte(FAILURE, b.FailureBody(to_raw(message.text.encode())))


@write.register
def _(message: m.Compound) -> bytes:
    parts = [write(part) for part in message.parts]
    assert 0 < len(parts) <= MAX_PARTS, "whoever fills a datagram counts"
    lengths = b"".join(len(part).to_bytes(2, "big") for part in parts)
    return b"".join((bytes((COMPOUND, len(parts))), lengths, *parts))


def _suspect_body(message: m.Suspect | m.Dead) -> b.SuspectBody:
    name = to_raw(message.node.encode())
    by = to_raw(message.by.encode())
    return b.SuspectBody(message.incarnation, name, by)
