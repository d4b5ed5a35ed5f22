# SPDX-License-Identifier: GPL-2.0-only
# scapy.contrib.description = p2pkit's own messages: msgpack, and frames of them
# scapy.contrib.status = loads

"""Scapy layers for p2pkit's own messages: tagged msgpack with named fields.

A protocol with no custom wire format sends frozen structs as msgpack, so its layers are
generated from those: the rumor message `Tell` becomes a packet class `Tell` with the
same fields. On a stream each message has a length prefix, the `Frame` layer.
"""

from functools import lru_cache
from typing import Any, ClassVar

import msgspec
from scapy.fields import IntField
from scapy.packet import Packet, Padding

from p2pkit.core import Message
from p2pkit.observe.capture.layers.keyed import KeyedField, KeyedPacket, keyed

# Stream reassembly: the hooks that scapy uses to split a stream into messages.
#
# Scapy's `StreamSocket` wants one message at a time. Its ``TCPSession`` stacks all
# messages that a segment completes, and loses its position (2.8.0) if more than two are
# followed by a partial one. So it gets them already stacked, plus that remainder.

MAX_STACKED_LAYERS = 200
"""Maximum messages stacked in one packet, because scapy traverses them recursively."""


class StreamLayer(Packet):
    """Base of layers whose messages follow each other on a stream."""

    @classmethod
    def message_bytes(cls, data: bytes) -> int:
        """Return the length of the first message in `data`, or 0 if not yet known.

        The result may exceed the number of bytes received so far.
        """
        raise NotImplementedError

    @classmethod
    def tcp_reassemble(
        cls, data: bytes, metadata: dict[str, Any], session: dict[str, Any]
    ) -> Packet | None:
        """Return the first message of a stream, once it is complete."""
        whole = cls.message_bytes(data)
        if not 0 < whole <= len(data):
            if whole:
                metadata["tcp_min_len"] = whole
            return None
        packet = cls(data[:whole])
        rest = data[whole:]
        if "ident" in metadata:  # called by a ``TCPSession``
            rest = cls._stack(packet, rest)
        if rest:
            packet.add_payload(Padding(rest))
        return packet

    @classmethod
    def _stack(cls, packet: Packet, rest: bytes) -> bytes:
        for _ in range(MAX_STACKED_LAYERS):
            whole = cls.message_bytes(rest)
            if not 0 < whole <= len(rest):
                break
            packet.add_payload(cls(rest[:whole]))
            rest = rest[whole:]
        return rest


TAG = "type"

LENGTH_BYTES = 4

MAX_FRAME_BYTES = 1 << 24
"""Maximum frame size to reassemble, far above what any p2pkit protocol sends."""


class KitMessage(KeyedPacket):
    """A p2pkit message of an unknown class."""

    name = "p2pkit message"
    fields_desc = keyed(KeyedField(TAG))
    kinds: ClassVar[dict[str, type[KitMessage]]] = {}

    @classmethod
    def dispatch_hook(cls, _pkt: bytes = b"", *args: Any, **kargs: Any) -> type[Packet]:
        return cls.kinds.get(cls.unpack(_pkt)[0].get(TAG, ""), cls) if _pkt else cls

    @classmethod
    def unpack(cls, data: bytes) -> tuple[dict[str, Any], bytes]:
        """Decode `data` as a msgpack map.

        Raises `ValueError` or `msgspec.MsgspecError` unless it is a map with string
        keys.
        """
        return msgspec.msgpack.decode(data, type=dict[str, Any]), b""

    @classmethod
    def pack(cls, values: dict[str, Any]) -> bytes:
        """Encode a map as msgpack, with the tag first as p2pkit writes it."""
        return msgspec.msgpack.encode(values)

    def mysummary(self) -> str:
        return f"{self.name} {self.type}" if type(self) is KitMessage else self.name


class Frame(StreamLayer):
    """A message on a stream, with a four-byte length prefix."""

    name = "p2pkit frame"
    fields_desc = [IntField("length", None)]
    show_summary = False  # the payload's summary is enough
    message: ClassVar[type[Packet]] = KitMessage

    def default_payload_class(self, payload: bytes) -> type[Packet]:
        return self.message

    def extract_padding(self, s: bytes) -> tuple[bytes, bytes | None]:
        return s[: self.length], s[self.length :] or None

    def post_build(self, pkt: bytes, pay: bytes) -> bytes:
        """Fill in the frame's length prefix, unless it was set explicitly."""
        length = pkt if self.length is not None else len(pay).to_bytes(4, "big")
        return length + pay

    @classmethod
    def message_bytes(cls, data: bytes) -> int:
        """Return the frame's length, including its prefix.

        Raises `ValueError` if it exceeds the maximum frame size.
        """
        if len(data) < LENGTH_BYTES:
            return 0
        whole = LENGTH_BYTES + int.from_bytes(data[:LENGTH_BYTES], "big")
        if whole > MAX_FRAME_BYTES:
            reason = f"no protocol of the kit sends a frame of {whole:,} bytes"
            raise ValueError(reason)
        return whole


@lru_cache(maxsize=64)
def layers_for(protocol_name: str, *types: type[Message]) -> type[KitMessage]:
    """Return the cached scapy layer for a protocol's messages.

    `protocol_name`: the name used in summaries. `*types`: its message classes; each
    becomes a packet class of the same name.
    """
    kinds = {kind.__name__: _make_layer(protocol_name, kind) for kind in types}
    body: dict[str, Any] = {"kinds": kinds, "name": protocol_name}
    body |= {"__module__": __name__, "__doc__": f"A message of {protocol_name}."}
    # Scapy calls only a hook defined on the class itself, not an inherited one.
    body["dispatch_hook"] = KitMessage.__dict__["dispatch_hook"]
    return type(f"{protocol_name}Message", (KitMessage,), body)


@lru_cache(maxsize=64)
def frame_of(message: type[KitMessage]) -> type[Frame]:
    """Return the layer of frames that hold one protocol's messages."""
    body: dict[str, Any] = {"message": message, "__module__": __name__}
    body["__doc__"] = f"A frame of {message.__name__}."
    return type(f"{message.__name__}Frame", (Frame,), body)


def _make_layer(protocol_name: str, kind: type[Message]) -> type[KitMessage]:
    fields = [
        KeyedField(_safe_name(field.encode_name), key=field.encode_name)
        for field in msgspec.structs.fields(kind)
    ]
    body: dict[str, Any] = {
        "name": f"{protocol_name} {kind.__name__}",
        "fields_desc": keyed(KeyedField(TAG, kind.__name__), *fields),
        "__doc__": kind.__doc__,
        "__module__": __name__,
    }
    return type(kind.__name__, (KitMessage,), body)


def _safe_name(name: str) -> str:
    """Append an underscore to a name that `Packet` already uses, as in ``payload_``."""
    return f"{name}_" if hasattr(Packet, name) else name
