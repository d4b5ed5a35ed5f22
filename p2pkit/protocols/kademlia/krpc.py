"""KRPC: the messages of the DHT as bencoded dictionaries, one datagram each.

A query has ``y`` = ``q``, its method in ``q`` and its arguments in ``a``; a reply has
``y`` = ``r`` and its values in ``r``; an error ``y`` = ``e``, a code and a text.

All incoming data is validated here, once: lengths, ranges and types; unknown fields are
ignored. An invalid query becomes `Unanswerable`, because its sender should
get an error; other malformed data raises `RemoteProtocolError`, with a reason that
drivers count.
Source: BEP 5 "KRPC Protocol" and "Contact Encoding", and the BEPs named in
``messages.py``.
"""

import struct
from collections.abc import Callable
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

from p2pkit.core import (
    Address,
    Contact,
    LocalProtocolError,
    Message,
    RemoteProtocolError,
)
from p2pkit.core.libraries import Bencodable, bdecode, bencode
from p2pkit.protocols.kademlia import messages as m
from p2pkit.protocols.kademlia.messages import MAX_SALT_BYTES, MAX_VALUE_BYTES, Item

MAX_BYTES = 4096
"""Maximum datagram size; twice the valid size, so an oversized put gets an error."""

MAX_TID_BYTES = 32
"""Maximum transaction id length; most implementations use 2 or 4 bytes."""

Fields = dict[bytes, Any]


def write(message: Message) -> bytes:
    """Encode a message; raises `LocalProtocolError` if it is not a DHT message."""
    if type(message) in _WRITERS:
        return _write_query(message)
    if isinstance(message, m.Reply):
        return _write_reply(message)
    if isinstance(message, m.Error):
        error: list[Bencodable] = [message.code, message.text.encode()]
        return bencode({b"t": message.tid, b"y": b"e", b"e": error})
    reason = f"{type(message).__name__} is not a message of the DHT"
    raise LocalProtocolError(reason)


def read(data: bytes) -> Message:
    """Decode a datagram.

    Raises `RemoteProtocolError` if it is too long, not bencoded, or not KRPC.
    """
    if len(data) > MAX_BYTES:
        raise InvalidField("datagram too long")
    whole = bdecode(data)
    if type(whole) is not dict:
        raise InvalidField("not a dictionary")
    tid = whole.get(b"t")
    kind = whole.get(b"y")
    if type(tid) is not bytes or len(tid) > MAX_TID_BYTES:
        raise InvalidField("no transaction id")
    if kind == b"q":
        return _read_query(tid, whole)
    if kind == b"r":
        return _read_reply(tid, whole)
    if kind == b"e":
        return _read_error(tid, whole.get(b"e"))
    raise InvalidField("neither query, reply nor error")


class KrpcCodec:
    """The codec between DHT messages and KRPC datagrams."""

    max_bytes = MAX_BYTES
    encode = staticmethod(write)
    decode = staticmethod(read)


class InvalidField(RemoteProtocolError):
    """An invalid field; `code` is the KRPC error code for its sender."""

    def __init__(self, reason: str, code: int = m.PROTOCOL) -> None:
        super().__init__(reason)
        self.code = code


# Queries: encoding and decoding the arguments of each.


def _write_query(message: Any) -> bytes:
    method, arguments_of = _WRITERS[type(message)]
    arguments = arguments_of(message)
    arguments[b"id"] = message.sender_id.to_bytes(20)
    whole = {b"t": message.tid, b"y": b"q", b"q": method, b"a": arguments}
    if message.read_only:
        whole[b"ro"] = 1
    return bencode(whole)


def _read_query(tid: bytes, whole: Fields) -> Message:
    method = whole.get(b"q")
    try:
        if type(method) is not bytes:
            raise InvalidField("no method")
        if method not in _METHODS:
            raise InvalidField("unknown method", m.UNKNOWN_METHOD)
        a = _read_dictionary(whole, b"a")
        read_only = whole.get(b"ro") == 1
        return _read_arguments(method, (tid, _read_id(a, b"id"), read_only), a)
    except InvalidField as refused:
        return m.Unanswerable(tid, 0, True, refused.code, refused.reason)


def _read_arguments(method: bytes, head: tuple[bytes, int, bool], a: Fields) -> Message:
    """Return a known method's query; `head` holds the fields that all queries have."""
    match method:
        case b"find_node":
            return m.FindNode(*head, _read_id(a, b"target"), _read_want(a))
        case b"get":
            seq = _read_number(a, b"seq") if b"seq" in a else None
            omit_value = a.get(b"omit") == 1
            return m.Get(*head, _read_id(a, b"target"), seq, _read_want(a), omit_value)
        case b"get_peers":
            return m.GetPeers(*head, _read_id(a, b"info_hash"), _read_want(a))
        case b"sample_infohashes":
            return m.SampleInfohashes(*head, _read_id(a, b"target"), _read_want(a))
        case b"announce_peer":
            implied = bool(_read_number(a, b"implied_port", 0))
            port = _read_number(a, b"port", 0 if implied else -1)
            if not implied and not 0 < port <= 0xFFFF:
                raise InvalidField("port out of range")
            infohash = _read_id(a, b"info_hash")
            token = _read_bytes(a, b"token")
            return m.AnnouncePeer(*head, infohash, port, token, implied)
        case b"put":
            cas = _read_number(a, b"cas") if b"cas" in a else None
            age = max(0, _read_number(a, b"age", 0))
            if b"v" not in a:
                raise InvalidField("no value")
            token = _read_bytes(a, b"token")
            return m.Put(*head, _read_item(a), token, cas, age)
    return m.Ping(*head)


def _write_target(query: m.FindNode | m.Get | m.SampleInfohashes) -> Fields:
    fields: Fields = {b"target": query.target.to_bytes(20)}
    return fields | {b"want": list(query.want)} if query.want else fields


def _write_get_peers(query: m.GetPeers) -> Fields:
    fields: Fields = {b"info_hash": query.infohash.to_bytes(20)}
    return fields | {b"want": list(query.want)} if query.want else fields


def _write_announce_peer(query: m.AnnouncePeer) -> Fields:
    return {
        b"info_hash": query.infohash.to_bytes(20),
        b"port": query.port,
        b"token": query.token,
        b"implied_port": int(query.implied_port),
    }


def _write_get(query: m.Get) -> Fields:
    fields = _write_target(query)
    if query.omit_value:
        fields[b"omit"] = 1
    return fields if query.seq is None else fields | {b"seq": query.seq}


def _write_put(query: m.Put) -> Fields:
    fields = _write_item(query.item) | {b"token": query.token}
    if query.item.salt:
        fields[b"salt"] = query.item.salt
    if query.cas is not None:
        fields[b"cas"] = query.cas
    if query.age_s:
        fields[b"age"] = query.age_s
    return fields


_WRITERS: dict[type, tuple[bytes, Callable[[Any], Fields]]] = {
    m.Ping: (b"ping", lambda _: {}),
    m.FindNode: (b"find_node", _write_target),
    m.GetPeers: (b"get_peers", _write_get_peers),
    m.AnnouncePeer: (b"announce_peer", _write_announce_peer),
    m.Get: (b"get", _write_get),
    m.Put: (b"put", _write_put),
    m.SampleInfohashes: (b"sample_infohashes", _write_target),
}

_METHODS = {method for method, _ in _WRITERS.values()}


# Responses and errors.


def _write_reply(reply: m.Reply) -> bytes:
    fields: Fields = {b"id": reply.sender_id.to_bytes(20)}
    if reply.nodes is not None:
        fields[b"nodes"] = b"".join(map(_pack_node, reply.nodes))
    if reply.nodes6 is not None:
        fields[b"nodes6"] = b"".join(map(_pack_node, reply.nodes6))
    if reply.token:
        fields[b"token"] = reply.token
    if reply.peers:
        fields[b"values"] = [pack_address(peer) for peer in reply.peers]
    if reply.item is not None:
        fields |= _write_item(reply.item)
    elif reply.seq is not None:
        fields[b"seq"] = reply.seq
    if reply.sample is not None:
        fields[b"interval"] = reply.sample.interval_s
        fields[b"num"] = reply.sample.num
        fields[b"samples"] = b"".join(x.to_bytes(20) for x in reply.sample.infohashes)
    whole = {b"r": fields, b"t": reply.tid, b"y": b"r"}
    if reply.observed is not None:
        whole[b"ip"] = pack_address(reply.observed)
    if reply.client:
        whole[b"v"] = reply.client
    return bencode(whole)


def _read_reply(tid: bytes, whole: Fields) -> Message:
    r = _read_dictionary(whole, b"r")
    ip = whole.get(b"ip")
    client = whole.get(b"v")
    item = _read_item(r) if b"v" in r else None
    return m.Reply(
        tid,
        _read_id(r, b"id"),
        _read_contacts(r, b"nodes", NODE_BYTES) if b"nodes" in r else None,
        _read_bytes(r, b"token") if b"token" in r else b"",
        _read_peers(r) if b"values" in r else (),
        item,
        _read_number(r, b"seq") if item is None and b"seq" in r else None,
        _read_sample(r) if b"samples" in r else None,
        unpack_address(ip) if type(ip) is bytes and len(ip) in (6, 18) else None,
        _read_contacts(r, b"nodes6", NODE6_BYTES) if b"nodes6" in r else None,
        client if type(client) is bytes else b"",
    )


def _read_error(tid: bytes, error: Any) -> Message:
    match error:
        case [int(code), bytes(text), *_]:
            return m.Error(tid, code, text[:200].decode(errors="replace"))
    # Even a malformed error is a refusal, so the request need not be resent.
    return m.Error(tid, m.GENERIC, "error without code and text")


# Fields: one reader for each kind of value; each raises `InvalidField`.


def _read_dictionary(whole: Fields, key: bytes) -> Fields:
    fields = whole.get(key)
    if type(fields) is not dict:
        raise InvalidField("no arguments")
    return fields


def _read_id(fields: Fields, key: bytes) -> int:
    raw = fields.get(key)
    if type(raw) is not bytes or len(raw) != 20:
        raise InvalidField("missing or invalid 20-byte id")
    return _from_bytes(raw)


def _read_bytes(fields: Fields, key: bytes, default: bytes | None = None) -> bytes:
    raw = fields.get(key, default)
    if type(raw) is not bytes:
        raise InvalidField("missing or non-string field")
    return raw


def _read_number(fields: Fields, key: bytes, default: int | None = None) -> int:
    """Return the integer under `key`, which must fit in a signed 64-bit value."""
    number = fields.get(key, default)
    if type(number) is not int or not -(1 << 63) <= number < 1 << 63:
        raise InvalidField("missing or non-integer field")
    return number


def _read_want(a: Fields) -> tuple[bytes, ...]:
    """Return which address families are wanted (BEP 32)."""
    want = a.get(b"want")
    if type(want) is not list:
        return ()
    return tuple([family for family in want[:4] if family in (b"n4", b"n6")])


def _read_contacts(r: Fields, key: bytes, size: int) -> tuple[Contact, ...]:
    """Parse compact node info, with `size` bytes per contact."""
    raw = _read_bytes(r, key, b"")
    if len(raw) % size:
        raise InvalidField("truncated contact")
    return tuple(map(_unpack_node, _splitter(size, len(raw))(raw)))


def _read_peers(r: Fields) -> tuple[Address, ...]:
    """Parse a list of compact peers, skipping entries of invalid length."""
    values = r[b"values"]
    if type(values) is not list:
        raise InvalidField("peers are not a list")
    sized = (raw for raw in values if type(raw) is bytes and len(raw) in (6, 18))
    return tuple(unpack_address(raw) for raw in sized)


def _read_sample(r: Fields) -> m.Sample:
    raw = _read_bytes(r, b"samples")
    if len(raw) % 20:
        raise InvalidField("truncated infohash")
    infohashes = tuple(map(int.from_bytes, _splitter(20, len(raw))(raw)))
    interval_s = _read_number(r, b"interval", 0)
    num = _read_number(r, b"num", 0)
    return m.Sample(interval_s, num, infohashes)


def _write_item(item: Item) -> Fields:
    fields: Fields = {b"v": item.value}
    if item.public:
        fields |= {b"k": item.public, b"sig": item.signature, b"seq": item.seq}
    return fields


def _read_item(fields: Fields) -> Item:
    """Return the item in a put or in a reply; its signature is not checked here."""
    encoded = bencode(fields[b"v"])
    if len(encoded) > MAX_VALUE_BYTES:
        raise InvalidField("value too big", m.TOO_BIG)
    if b"k" not in fields:
        return Item(encoded)
    public = _read_bytes(fields, b"k")
    signature = _read_bytes(fields, b"sig")
    salt = _read_bytes(fields, b"salt", b"")
    if len(public) != 32 or len(signature) != 64:
        raise InvalidField("key or signature of wrong length")
    if len(salt) > MAX_SALT_BYTES:
        raise InvalidField("salt too big", m.SALT_TOO_BIG)
    return Item(encoded, public, signature, salt, _read_number(fields, b"seq"))


# Compact node info: a 20-byte id, the IP address and the port, in network order. The
# same contacts recur in many replies, so both directions are cached.

NODE_BYTES = 26
NODE6_BYTES = 38
MAX_CACHED = 1 << 18  # more than the largest cluster has nodes
_from_bytes = int.from_bytes  # the attribute lookup costs as much as the call
_PORT = struct.Struct("!H")


@lru_cache(maxsize=1 << 14)
def pack_address(address: Address) -> bytes:
    """Encode an IP address and port in compact form: 6 bytes, or 18 for IPv6."""
    return ip_address(address[0]).packed + _PORT.pack(address[1])


@lru_cache(maxsize=1 << 14)
def unpack_address(raw: bytes) -> Address:
    """Decode a compact IP address and port: 6 bytes, or 18 for IPv6."""
    make = IPv4Address if len(raw) == 6 else IPv6Address
    return str(make(raw[:-2])), _PORT.unpack(raw[-2:])[0]


class _EncodeCache(dict[Contact, bytes]):
    """A cache of the contacts that this process has encoded: 26 bytes, 38 on IPv6."""

    def __missing__(self, contact: Contact) -> bytes:
        if len(self) >= MAX_CACHED:
            self.clear()
            _DECODE_CACHE.clear()
        raw = contact.id.to_bytes(20) + pack_address(contact.address)
        shared = _DECODE_CACHE[raw] = _read_node(raw)
        self[shared] = raw  # tables hold this same object, so identity suffices
        return raw


class _DecodeCache(dict[bytes, Contact]):
    """A cache from compact node info to contact, filled only by `_EncodeCache`."""

    def __missing__(self, raw: bytes) -> Contact:
        return _read_node(raw)


_DECODE_CACHE = _DecodeCache()
_pack_node = _EncodeCache().__getitem__
_unpack_node = _DECODE_CACHE.__getitem__


@lru_cache(maxsize=1 << 14)
def _read_node(raw: bytes) -> Contact:
    return Contact(int.from_bytes(raw[:20], "big"), unpack_address(raw[20:]))


@lru_cache(maxsize=64)
def _splitter(size: int, length: int) -> Callable[[bytes], tuple[bytes, ...]]:
    """Return a function that splits `length` bytes into pieces of `size`."""
    return struct.Struct(f"{size}s" * (length // size)).unpack
