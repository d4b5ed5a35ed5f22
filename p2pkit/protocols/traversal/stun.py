"""The wire format of STUN and TURN: a 20-byte header, then attributes.

What it shows: addresses travel masked by XOR, because some NATs rewrite whatever
looks like their own address; a signature covers everything that precedes it.
Source: RFC 8489, sections 5, 9.2.2 and 14; RFC 8656, sections 12.4 and 18.
Read next: ``discovery.py``.
"""

import hmac
import struct
from collections.abc import Mapping
from enum import IntEnum
from hashlib import md5
from ipaddress import ip_address
from typing import Self
from zlib import crc32

from p2pkit.core import Address, Framing, Message, RemoteProtocolError

COOKIE = bytes.fromhex("2112a442")
HEADER_BYTES = 20

# Message classes, as their two bits are placed in the message type field.
REQUEST = 0x000
INDICATION = 0x010
SUCCESS = 0x100
ERROR = 0x110

CHANNELS = range(0x4000, 0x8000)
"""Channel numbers: RFC 8656 ends at 0x4FFF, but RFC 5766 clients use them all."""


class Attribute(IntEnum):
    """STUN attribute types; those below 0x8000 are comprehension-required."""

    MAPPED_ADDRESS = 0x0001
    CHANGE_REQUEST = 0x0003
    SOURCE_ADDRESS = 0x0004
    CHANGED_ADDRESS = 0x0005
    USERNAME = 0x0006
    MESSAGE_INTEGRITY = 0x0008
    ERROR_CODE = 0x0009
    UNKNOWN_ATTRIBUTES = 0x000A
    CHANNEL_NUMBER = 0x000C
    LIFETIME = 0x000D
    XOR_PEER_ADDRESS = 0x0012
    DATA = 0x0013
    REALM = 0x0014
    NONCE = 0x0015
    XOR_RELAYED_ADDRESS = 0x0016
    REQUESTED_ADDRESS_FAMILY = 0x0017
    EVEN_PORT = 0x0018
    REQUESTED_TRANSPORT = 0x0019
    DONT_FRAGMENT = 0x001A
    MESSAGE_INTEGRITY_SHA256 = 0x001C
    XOR_MAPPED_ADDRESS = 0x0020
    RESERVATION_TOKEN = 0x0022
    PRIORITY = 0x0024
    USE_CANDIDATE = 0x0025
    PADDING = 0x0026
    RESPONSE_PORT = 0x0027
    SOFTWARE = 0x8022
    FINGERPRINT = 0x8028
    RESPONSE_ORIGIN = 0x802B
    OTHER_ADDRESS = 0x802C


KNOWN_ATTRIBUTES = frozenset(Attribute)
XOR_ATTRIBUTES = frozenset(
    attribute for attribute in Attribute if attribute.name.startswith("XOR_")
)
DIGESTS: dict[int, tuple[str, int]] = {
    Attribute.MESSAGE_INTEGRITY: ("sha1", 20),
    Attribute.MESSAGE_INTEGRITY_SHA256: ("sha256", 32),
}
REASONS = {
    400: "Bad Request", 401: "Unauthenticated", 403: "Forbidden",
    420: "Unknown Attribute", 437: "Allocation Mismatch", 438: "Stale Nonce",
    440: "Address Family not Supported", 442: "Unsupported Transport Protocol",
    443: "Peer Address Family Mismatch", 508: "Insufficient Capacity",
}  # fmt: skip

Values = Mapping[Attribute, bytes | int | Address]
"""Attributes to send; an integer is encoded in four bytes."""


class Stun(Message, frozen=True):
    """A STUN message; its Python subclass gives the STUN method."""

    kind: int  # REQUEST, INDICATION, SUCCESS or ERROR
    tid: bytes  # 16 bytes: the cookie, which RFC 3489 lacks, and the transaction id
    attributes: tuple[tuple[int, bytes], ...] = ()
    key: bytes = b""  # the key to sign it with when sending
    integrity: int = Attribute.MESSAGE_INTEGRITY  # the signature's attribute type
    signed: bytes = b""  # if received: the bytes that its signature covers

    @classmethod
    def of(cls, kind: int, tid: bytes, values: Values, key: bytes = b"") -> Self:
        return cls(kind, tid, _pack(values, tid), key)

    def answer(self, values: Values, key: bytes = b"", error: int = 0) -> Self:
        """Return the response to this request."""
        if error:
            code = struct.pack("!2xBB", *divmod(error, 100)) + REASONS[error].encode()
            values = {Attribute.ERROR_CODE: code, **values}
        kind = ERROR if error else SUCCESS
        return type(self)(kind, self.tid, _pack(values, self.tid), key, self.integrity)

    def get(self, name: int) -> bytes | None:
        return next((value for kind, value in self.attributes if kind == name), None)

    def number(self, name: Attribute, default: int = 0) -> int:
        value = self.get(name)
        if value is not None and len(value) != 4:
            raise RemoteProtocolError("malformed STUN attribute")
        return default if value is None else int.from_bytes(value)

    def addresses(self, name: Attribute) -> list[Address]:
        """Return the addresses in attributes of this type; raise if there are none."""
        values = [value for kind, value in self.attributes if kind == name]
        shapes = {(value[1:2], len(value)) for value in values}
        if not shapes or shapes - {(b"\1", 8), (b"\2", 20)}:
            raise RemoteProtocolError("malformed STUN attribute")
        plain = [_xor_mask(name, value[2:], self.tid) for value in values]
        return [
            (str(ip_address(value[2:])), int.from_bytes(value[:2])) for value in plain
        ]

    def address(self, name: Attribute) -> Address:
        return self.addresses(name)[0]

    @property
    def error(self) -> int:
        """The code of an error response; 0 for any other message."""
        code = self.get(Attribute.ERROR_CODE) or b""
        if self.kind != ERROR:
            return 0
        return max(300, (code[2] & 7) * 100 + code[3]) if len(code) >= 4 else 400

    @property
    def unknown(self) -> bytes:
        """The unknown comprehension-required types, encoded for error 420."""
        required = (kind for kind, _ in self.attributes if kind < 0x8000)
        return b"".join(
            kind.to_bytes(2) for kind in required if kind not in KNOWN_ATTRIBUTES
        )

    def is_signed_with(self, key: bytes) -> bool:
        expected = hmac.digest(key, self.signed, DIGESTS[self.integrity][0])
        return hmac.compare_digest(self.get(self.integrity) or b"", expected)


class Binding(Stun, frozen=True):
    """The Binding method: asks for the client's address as the server sees it."""


class Allocate(Stun, frozen=True):
    """The Allocate method: asks for a relayed address."""


class Refresh(Stun, frozen=True):
    """The Refresh method: extends an allocation, or deletes it with lifetime 0."""


class SendIndication(Stun, frozen=True):
    """A Send indication: data for the relay to forward to a peer."""


class DataIndication(Stun, frozen=True):
    """A Data indication: data that the relay received from a peer."""


class CreatePermission(Stun, frozen=True):
    """The CreatePermission method: allows hosts to send to the relayed address."""


class ChannelBind(Stun, frozen=True):
    """The ChannelBind method: assigns a channel number to a peer."""


class ChannelData(Message, frozen=True):
    """Data to or from a peer on a channel: a header of 4 bytes instead of 36."""

    channel: int
    data: bytes


METHODS: dict[int, type[Stun]] = {
    1: Binding, 3: Allocate, 4: Refresh, 6: SendIndication, 7: DataIndication,
    8: CreatePermission, 9: ChannelBind,
}  # fmt: skip
METHOD_NUMBERS = {method: number for number, method in METHODS.items()}


def long_term_key(user: str, realm: str, password: str) -> bytes:
    return md5(f"{user}:{realm}:{password}".encode()).digest()


def is_stun(data: bytes) -> bool:
    """Return whether a datagram is STUN rather than another protocol."""
    return data[4:8] == COOKIE and int.from_bytes(data[2:4]) + HEADER_BYTES == len(data)


class StunCodec:
    """The codec for STUN messages and TURN channel data."""

    max_bytes = 65_507

    def encode(self, message: Stun | ChannelData) -> bytes:
        if isinstance(message, ChannelData):
            return struct.pack("!HH", message.channel, len(message.data)) + message.data
        first = METHOD_NUMBERS[type(message)] | message.kind
        data = struct.pack("!H2x", first) + message.tid
        data += b"".join(_attribute(*attribute) for attribute in message.attributes)
        if message.key:
            digest, size = DIGESTS[message.integrity]
            signature = hmac.digest(message.key, _with_length(data, 4 + size), digest)
            data += _attribute(message.integrity, signature)
        if message.kind != INDICATION and message.tid.startswith(COOKIE):
            data += _attribute(Attribute.FINGERPRINT, _fingerprint(data))
        return _with_length(data, 0)

    def decode(self, data: bytes) -> Stun | ChannelData:
        first = int.from_bytes(data[:2])
        length = int.from_bytes(data[2:4])
        if first in CHANNELS and 0 <= len(data) - 4 - length < 4:
            return ChannelData(first, data[4 : 4 + length])
        method = METHODS.get(first & ~ERROR)
        if method is None or length % 4 or len(data) != HEADER_BYTES + length:
            raise RemoteProtocolError("not STUN")
        attributes = []
        signed = b""
        offset = HEADER_BYTES
        integrity: int = Attribute.MESSAGE_INTEGRITY
        while offset < len(data):
            name, size = struct.unpack_from("!HH", data, offset)
            value = data[offset + 4 : offset + 4 + size]
            end = offset + 4 + size + -size % 4
            if end > len(data):
                raise RemoteProtocolError("malformed STUN attribute")
            if name == Attribute.FINGERPRINT:
                if end < len(data) or value != _fingerprint(data[:offset]):
                    raise RemoteProtocolError("wrong fingerprint")
            elif not signed:  # attributes after the signature are unauthenticated
                attributes.append((name, value))
                if name in DIGESTS:
                    integrity = name
                    signed = _with_length(data[:offset], 4 + size)
            offset = end
        kind = first & ERROR
        tid = data[4:20]
        return method(kind, tid, tuple(attributes), b"", integrity, signed)


class StunFraming(Framing):
    """Stream framing: each message has a length field and is padded to four bytes."""

    def wrap(self, payload: bytes) -> bytes:
        return payload + bytes(-len(payload) % 4)

    def split(self, buffer: bytearray) -> list[bytes]:
        messages = []
        while len(buffer) >= 4:
            first, size = struct.unpack_from("!HH", buffer)
            if first >= CHANNELS.stop:
                raise RemoteProtocolError("not STUN")
            size += 4 if first in CHANNELS else HEADER_BYTES
            if len(buffer) < size + -size % 4:
                break
            messages.append(bytes(buffer[:size]))
            del buffer[: size + -size % 4]
        return messages


def _pack(values: Values, tid: bytes) -> tuple[tuple[int, bytes], ...]:
    packed = []
    for name, value in values.items():
        if isinstance(value, tuple):
            host = ip_address(value[0]).packed
            family = b"\0\1" if len(host) == 4 else b"\0\2"
            value = family + _xor_mask(name, value[1].to_bytes(2) + host, tid)
        packed.append((name, value.to_bytes(4) if isinstance(value, int) else value))
    return tuple(packed)


def _xor_mask(name: Attribute, port_and_host: bytes, tid: bytes) -> bytes:
    if name not in XOR_ATTRIBUTES:
        return port_and_host
    return bytes(a ^ b for a, b in zip(port_and_host, tid[:2] + tid, strict=False))


def _attribute(name: int, value: bytes) -> bytes:
    return struct.pack("!HH", name, len(value)) + value + bytes(-len(value) % 4)


def _with_length(data: bytes, more: int) -> bytes:
    """Set the header's length field, counting `more` bytes that are to follow."""
    return data[:2] + (len(data) - HEADER_BYTES + more).to_bytes(2) + data[4:]


def _fingerprint(data: bytes) -> bytes:
    return (crc32(_with_length(data, 8)) ^ 0x5354554E).to_bytes(4)
