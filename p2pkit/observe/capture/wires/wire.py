"""Wires: the codec, the framing and the quick look of each protocol's messages.

A protocol may declare a *look*, which classifies a million messages at once; those that
it does not recognize go to the codec. A protocol without one needs only its codec.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from p2pkit.core import Codec, Framing, LengthPrefix, MsgpackCodec, RemoteProtocolError
from p2pkit.core.driver import framing_of
from p2pkit.observe.capture.files import Ints, Mask
from p2pkit.observe.capture.stretches import Stretches
from p2pkit.observe.capture.wires import types
from p2pkit.observe.capture.wires.types import Types
from p2pkit.protocols.registry import for_codec, named

MALFORMED, CUT = "malformed", "cut short"
"""Types of what does not decode, and of what the capture holds a part of."""

UNKNOWN_PROTOCOL = "unknown protocol"
"""Type of a message that cannot be decoded because its codec is not known here."""

UNREAD = (MALFORMED, CUT, UNKNOWN_PROTOCOL)

Look = Callable[[Stretches], Types]
Mark = Callable[[Stretches], Mask]


@dataclass(frozen=True)
class Wire:
    """How the messages of a protocol look."""

    name: str  # what tables call it, such as ``krpc``
    # The protocol's own; None where only the quick look is known
    codec: Codec | None = None
    framing: Framing | None = None  # what cuts its streams; None if it has none
    look: Look | None = None  # names the types of many messages without decoding them
    # Tells messages that cannot be anything else; None if there is no such mark
    mark: Mark | None = None
    # All that the first byte of a datagram may be; empty if it may be anything
    begins: bytes = b""
    # What a stream that is seen from its middle on is taken to have begun with
    opening: bytes = b""
    # Whether it is spoken in datagrams too, and not on streams alone
    has_datagrams: bool = True

    def may_be(self, payload: Stretches) -> Mask:
        """Tell which datagrams begin as a message does."""
        if not self.begins:
            return np.ones(len(payload), np.bool_)
        return np.isin(payload.byte(0), list(self.begins))

    def types(self, payload: Stretches) -> Types:
        """Return the type of each message, or `MALFORMED`."""
        found = self.look(payload) if self.look else Types.unknown(len(payload))
        for index in np.flatnonzero(found.is_unknown):
            found.codes[index] = found.code(self.decoded(payload.piece(int(index))))
        return found

    def is_message(self, data: bytes) -> bool:
        """Tell whether this is a whole message, as far as the codec can say."""
        if self.codec is None:
            return self.types(Stretches.of([data])).name(0) != UNKNOWN_PROTOCOL
        return self.decoded(data) != MALFORMED

    def decoded(self, data: bytes) -> str:
        """Return the type of one message as the protocol's codec says it."""
        if self.codec is None:
            return UNKNOWN_PROTOCOL
        try:
            return type(self.codec.decode(data)).__name__
        except RemoteProtocolError:
            return MALFORMED


MSGPACK = Wire("p2pkit", look=types.types, mark=types.looks_like, begins=types.BEGINS)
"""The wire of every protocol whose codec is a `MsgpackCodec`."""


def wire_of(protocol: type[Any] | str) -> Wire:
    """Return the wire of a protocol, given as its class or its name.

    A name is a registered one, such as ``kademlia``, or that of a class. For an unknown
    name there is no codec: messages in the kit's msgpack format still show their type,
    and all others have the type `UNKNOWN_PROTOCOL`.
    """
    kind = named(protocol) if isinstance(protocol, str) else protocol
    if kind is None:
        return replace(MSGPACK, framing=LengthPrefix())
    usual = MSGPACK if type(kind.codec) is MsgpackCodec else Wire(kind.__name__.lower())
    seen: Wire = for_codec(kind, "wire") or usual
    return replace(
        seen,
        codec=kind.codec,
        framing=None
        if kind.carrier == "datagram"
        else seen.framing or framing_of(kind),
        has_datagrams=kind.carrier != "stream",
    )


def guess(payload: Stretches) -> list[tuple[Wire, Ints]]:
    """Return the wires that datagrams of a foreign capture speak, and which do."""
    found, left = [], np.arange(len(payload))
    for wire in (wire_of("kademlia"), wire_of("")):  # recognizable in any capture
        assert wire.mark is not None
        is_mine = wire.mark(payload[left])
        found.append((wire, left[is_mine]))
        left = left[~is_mine]
    return found
