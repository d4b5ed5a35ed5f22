# SPDX-License-Identifier: GPL-2.0-only

"""Scapy packets whose wire format is a map; a field with no key in it is None.

Bencoded dictionaries, memberlist's msgpack and p2pkit's own messages are all maps, but
scapy's fields are sequential. Here the first field decodes and encodes the whole map,
and the others pick their values from it. So scapy's usual operations (`show`, `copy`,
comparison, changing a field and rebuilding) still work.
"""

import copy
from collections.abc import Callable
from typing import Any, ClassVar

from scapy.fields import ConditionalField, Field
from scapy.packet import Packet
from scapy.volatile import RandBin, RandNum

EXTRA = "extra"
"""The name of the field that collects unknown keys in a dictionary."""


class KeyedField(Field[Any, Any]):
    """One unconverted value of a map; None if the key is absent.

    `name`: the field name, and the default key. `default`: the value in a newly built
    packet. `key`: the key in the map. `auto`: computes the value from the packet at
    build time, if none was given.
    """

    __slots__ = ["auto", "key"]
    islist = 1  # a list is one value; scapy must not expand it into packets

    def __init__(
        self,
        name: str,
        default: Any = None,
        key: str | None = None,
        auto: Callable[[Any], Any] | None = None,
    ) -> None:
        self.key = name if key is None else key
        self.auto = auto
        super().__init__(name, default, "s")

    def from_wire(self, value: Any) -> Any:
        """Convert a map value to the field's internal value."""
        return value

    def to_wire(self, value: Any) -> Any:
        return value

    def i2repr(self, pkt: Packet | None, x: Any) -> str:
        """Return the value's ``repr``."""
        return repr(x)

    def do_copy(self, x: Any) -> Any:
        """Deep-copy a value, since lists may be nested."""
        return copy.deepcopy(x)

    def randval(self) -> Any:
        """Return random bytes, for ``fuzz``."""
        return RandBin(RandNum(0, 24))


class TextField(KeyedField):
    """A byte string that is mostly readable; text is taken as UTF-8."""

    def any2i(self, pkt: Packet | None, x: Any) -> Any:
        return x.encode() if isinstance(x, str) else x


class HexField(TextField):
    """A byte string shown in hex; an integer is converted to a 160-bit id."""

    def any2i(self, pkt: Packet | None, x: Any) -> Any:
        if isinstance(x, int):
            return x.to_bytes(20, "big")
        return super().any2i(pkt, x)

    def i2repr(self, pkt: Packet | None, x: Any) -> str:
        return x.hex() if isinstance(x, bytes) else repr(x)


class KeyedFieldAdapter(ConditionalField):
    """Wraps a keyed field for use in a packet's `fields_desc`."""

    fld: KeyedField

    def getfield(self, pkt: Any, s: bytes) -> tuple[bytes, Any]:
        """Pop this field's value from the map; the first field decodes the map."""
        field = self.fld
        if pkt.keyed[0] is self:
            pkt.unread, s = pkt.unpack(s)
        if field.name == EXTRA:
            return s, pkt.unread or None
        if field.key not in pkt.unread:
            return s, None
        return s, field.from_wire(pkt.unread.pop(field.key))

    def addfield(self, pkt: Any, s: bytes, val: Any) -> bytes:
        """Append the whole map if this is its first field."""
        return s + pkt.pack(pkt.values_by_key()) if pkt.keyed[0] is self else s


def keyed(*fields: KeyedField) -> list[Any]:
    """Return the `fields_desc` of a map, with an extra field for unknown keys."""
    every = (*fields, KeyedField(EXTRA))
    return [KeyedFieldAdapter(field, _is_present(field.name)) for field in every]


def _is_present(name: str) -> Callable[[Packet], bool]:
    return lambda packet: packet.getfieldval(name) is not None


class LastLayer:
    """Mixin for a layer that has no payload."""

    def extract_padding(self, s: bytes) -> tuple[bytes, bytes | None]:
        """Treat all remaining bytes as padding, for the next packet or list entry."""
        return b"", s


class KeyedPacket(LastLayer, Packet):
    """A packet whose fields, or some of them, are a map.

    `keyed`: its keyed fields in order. `unread`: while it is dissected, the part of the
    map that no field has taken yet.
    """

    __slots__ = ["unread"]
    keyed: ClassVar[list[KeyedFieldAdapter]] = []

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        cls.keyed = [
            field for field in cls.fields_desc if isinstance(field, KeyedFieldAdapter)
        ]

    @classmethod
    def unpack(cls, data: bytes) -> tuple[dict[str, Any], bytes]:
        """Return the map that `data` begins with, and what follows it."""
        raise NotImplementedError

    @classmethod
    def pack(cls, values: dict[str, Any]) -> bytes:
        raise NotImplementedError

    def values_by_key(self) -> dict[str, Any]:
        """Return the packet's field values by map key, ready to be encoded."""
        values: dict[str, Any] = {}
        for field in self.keyed[:-1]:
            value = self.getfieldval(field.name)
            if value is None and field.auto is not None:
                value = field.auto(self)
            if value is not None:
                values[field.key] = field.to_wire(value)
        return values | (self.getfieldval(EXTRA) or {})

    # Scapy detects changes only one level deep, but a contact in a list in a response
    # is three deep. Comparing the nested packets' bytes detects any change.
    def _raw_packet_cache_field_value(
        self, fld: Any, val: Any, copy: bool = False
    ) -> Any:
        if fld.holds_packets:
            return [bytes(packet) for packet in val] if fld.islist else bytes(val)
        if fld.islist or fld.ismutable:
            return fld.do_copy(val) if copy else val
        return None
