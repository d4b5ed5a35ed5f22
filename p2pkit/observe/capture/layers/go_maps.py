# SPDX-License-Identifier: GPL-2.0-only

"""Memberlist's maps, in the 2011 msgpack format with one type for bytes and text.

Keys are the field names of Go structs. A value stays encoded until a field reads it,
because only the field knows whether its bytes are a name, an address or neither.
"""

from ipaddress import ip_address
from typing import Any

import msgspec
from msgspec import Raw as Msgpack

from p2pkit.observe.capture.layers.keyed import KeyedField, KeyedPacket, TextField
from p2pkit.protocols.swim.bodies import INCOMPLETE, from_raw, to_raw, value_end


class IncompleteMessage(ValueError):
    """The message continues beyond the bytes received so far."""


class Value(KeyedField):
    """A number, boolean or byte string in the 2011 msgpack format."""

    def from_wire(self, value: Msgpack) -> Any:
        data = bytes(value)
        is_string = 0xA0 <= data[0] < 0xC0 or data[0] in b"\xc4\xc5\xc6\xd9\xda\xdb"
        return from_raw(value, len(data)) if is_string else msgspec.msgpack.decode(data)

    def to_wire(self, value: Any) -> Msgpack:
        if isinstance(value, bytes):
            return to_raw(value)
        return Msgpack(msgspec.msgpack.encode(value))


class Text(Value, TextField):
    """A byte string that is mostly readable, such as a member's name."""


class Host(Value):
    """An IP address of 4 or 16 bytes, shown in text notation."""

    def from_wire(self, value: Msgpack) -> Any:
        """Return the address as text; bytes of another length as they are."""
        data = super().from_wire(value)
        return str(ip_address(data)) if data and len(data) in (4, 16) else data

    def to_wire(self, value: Any) -> Msgpack:
        """Return the address as four or sixteen bytes."""
        packed = ip_address(value).packed if isinstance(value, str) else value
        return super().to_wire(packed)


class GoMap(KeyedPacket):
    """Base of packets that hold one map."""

    @classmethod
    def unpack(cls, data: bytes) -> tuple[dict[str, Any], bytes]:
        """Return the map at the start of `data`, with its values still encoded.

        Raises `IncompleteMessage` if it is truncated, and `RemoteProtocolError` or
        `msgspec.MsgspecError` if it is not a memberlist map.
        """
        end = value_end(data)
        if end == INCOMPLETE:
            reason = "the map does not end here"
            raise IncompleteMessage(reason)
        return msgspec.msgpack.decode(data[:end], type=dict[str, Msgpack]), data[end:]

    @classmethod
    def pack(cls, values: dict[str, Any]) -> bytes:
        """Encode the map, with its keys in field order."""
        return msgspec.msgpack.encode(values)
