"""`Wire`: the codec, framing and bulk classifier of a protocol's wire format.

A protocol may declare a classifier, `look`, which labels a million messages at once;
those that it does not recognize go to the codec. Without one, the codec handles all.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from p2pkit.core import Codec, Framing, LengthPrefix, MsgpackCodec, RemoteProtocolError
from p2pkit.core.driver import framing_of
from p2pkit.observe.capture.byte_slices import ByteSlices
from p2pkit.observe.capture.files import Ints, Mask
from p2pkit.observe.capture.wires import types
from p2pkit.observe.capture.wires.types import Types
from p2pkit.protocols.registry import codec_declaration, named

# Type labels for an undecodable message, and for one that the capture truncated.
MALFORMED = "malformed"
TRUNCATED = "cut short"

UNKNOWN_PROTOCOL = "unknown protocol"
"""Type of a message that cannot be decoded because its codec is not known here."""

UNDECODED = (MALFORMED, TRUNCATED, UNKNOWN_PROTOCOL)

Classifier = Callable[[ByteSlices], Types]
Detector = Callable[[ByteSlices], Mask]


@dataclass(frozen=True)
class Wire:
    """How to recognize, split and decode a protocol's messages in a capture."""

    name: str  # its name in tables, such as ``krpc``
    # The protocol's codec; None if only the classifier is available
    codec: Codec | None = None
    framing: Framing | None = None  # splits its streams; None if it has none
    look: Classifier | None = None  # classifies many messages without decoding them
    # Detects messages that can only be of this format; None if there is no signature
    mark: Detector | None = None
    # The valid first bytes of a datagram; empty if any byte is valid
    begins: bytes = b""
    # The bytes assumed to have started a stream that is captured from its middle
    opening: bytes = b""
    # Whether the format is used in datagrams, and not only on streams
    has_datagrams: bool = True

    def may_be(self, payload: ByteSlices) -> Mask:
        """Return a mask of the datagrams that have a valid first byte."""
        if not self.begins:
            return np.ones(len(payload), np.bool_)
        return np.isin(payload.byte(0), list(self.begins))

    def types(self, payload: ByteSlices) -> Types:
        """Return the type of each message, or `MALFORMED`."""
        message_types = self.look(payload) if self.look else Types.unknown(len(payload))
        for index in np.flatnonzero(message_types.is_unknown):
            message_types.codes[index] = message_types.code(
                self.decoded(payload.piece(int(index)))
            )
        return message_types

    def is_message(self, data: bytes) -> bool:
        """Return whether `data` decodes as one complete message."""
        if self.codec is None:
            return self.types(ByteSlices.of([data])).name(0) != UNKNOWN_PROTOCOL
        return self.decoded(data) != MALFORMED

    def decoded(self, data: bytes) -> str:
        """Decode one message with the protocol's codec, and return its type name."""
        if self.codec is None:
            return UNKNOWN_PROTOCOL
        try:
            return type(self.codec.decode(data)).__name__
        except RemoteProtocolError:
            return MALFORMED


MSGPACK = Wire("p2pkit", look=types.types, mark=types.detect, begins=types.FIRST_BYTES)
"""The wire format of every protocol whose codec is a `MsgpackCodec`."""


def wire_of(protocol: type[Any] | str) -> Wire:
    """Return the wire format of a protocol, given as its class or its name.

    A name is a registered one, such as ``kademlia``, or that of a class. For an unknown
    name there is no codec: messages in the kit's msgpack format still show their type,
    and all others have the type `UNKNOWN_PROTOCOL`.
    """
    kind = named(protocol) if isinstance(protocol, str) else protocol
    if kind is None:
        return replace(MSGPACK, framing=LengthPrefix())
    usual = MSGPACK if type(kind.codec) is MsgpackCodec else Wire(kind.__name__.lower())
    wire: Wire = codec_declaration(kind, "wire") or usual
    framing = None if kind.carrier == "datagram" else wire.framing or framing_of(kind)
    has_datagrams = kind.carrier != "stream"
    return replace(wire, codec=kind.codec, framing=framing, has_datagrams=has_datagrams)


def guess(payload: ByteSlices) -> list[tuple[Wire, Ints]]:
    """Return each wire format detected in `payload`, with its datagrams' indices."""
    detected = []
    left = np.arange(len(payload))
    for wire in (wire_of("kademlia"), wire_of("")):  # recognizable in any capture
        assert wire.mark is not None
        is_mine = wire.mark(payload[left])
        detected.append((wire, left[is_mine]))
        left = left[~is_mine]
    return detected
