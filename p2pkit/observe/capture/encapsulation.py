"""What one message costs on the wire: its layers, their sizes and their bytes.

The frames are those of a tap's capture, see ``synthesis.py``, except that a segment has
the timestamp option, as on Linux and macOS. Handshakes, acknowledgments and IP
fragments are not counted. Views use this module, so it loads neither numpy nor scapy.
"""

from contextlib import suppress
from math import ceil
from typing import Any, NamedTuple

import msgspec

from p2pkit.core import Address, Contact, Framing
from p2pkit.observe.capture import synthesis
from p2pkit.observe.capture.synthesis import HEADER_BYTES, SEGMENT_BYTES

PAYLOAD = "payload"
FRAMING = "framing"

TIMESTAMP_OPTION = bytes([1, 1, 8, 10]) + bytes(8)
"""Two no-operation bytes, and the option's kind, length and two clocks: RFC 7323."""

MIN_LOCATED_BYTES = 4
"""A shorter value is not searched for in a payload, since it may occur by chance."""

ID_BYTES = 20

Span = tuple[int, int]
"""The offset of a field in its payload, and its size in bytes."""


class WireCost(NamedTuple):
    """The number of packets of a message, and their bytes by layer, outermost first."""

    packets: int
    layers: dict[str, int]

    @property
    def wire_bytes(self) -> int:
        """The bytes of all layers."""
        return sum(self.layers.values())

    @property
    def header_bytes(self) -> int:
        """The bytes that are not the payload."""
        return self.wire_bytes - self.layers[PAYLOAD]


def wire_cost(payload: bytes, framing: Framing | None = None) -> WireCost:
    """Return the cost of a payload: over UDP, or over TCP if there is a `framing`.

    Examples
    --------
    >>> cost = wire_cost(bytes(94))
    >>> cost.layers
    {'Ethernet': 14, 'IPv4': 20, 'UDP': 8, 'payload': 94}
    >>> cost.wire_bytes, cost.header_bytes
    (136, 42)
    """
    if framing is None:
        headers = {name: HEADER_BYTES[name] for name in ("Ethernet", "IPv4", "UDP")}
        return WireCost(1, headers | {PAYLOAD: len(payload)})
    framed = _framed(payload, framing)
    packets = max(1, ceil(len(framed) / SEGMENT_BYTES))
    headers = {name: HEADER_BYTES[name] for name in ("Ethernet", "IPv4", "TCP")}
    headers["TCP"] += len(TIMESTAMP_OPTION)
    layers = {name: packets * size for name, size in headers.items()}
    if len(framed) > len(payload):
        layers[FRAMING] = len(framed) - len(payload)
    return WireCost(packets, layers | {PAYLOAD: len(payload)})


def first_frame(
    source: Address, target: Address, payload: bytes, framing: Framing | None = None
) -> bytes:
    """Return the Ethernet frame with a payload, or with the start of a long one."""
    if framing is None:
        return synthesis.datagram(source, target, payload, 0)
    segments = synthesis.data_segments(source, target, _framed(payload, framing))
    first = next(segments, synthesis.Segment(source, target, synthesis.ACK))
    return synthesis.Stream(is_begun=True).segment(first, 0, TIMESTAMP_OPTION)


def _framed(payload: bytes, framing: Framing) -> bytes:
    """Return what a new stream would carry; no framing makes a message shorter."""
    with suppress(Exception):  # a user's framing may refuse it as a first message
        return max(bytes(framing.start().wrap(payload)), payload, key=len)
    return payload


def field_spans(message: Any, payload: bytes) -> dict[str, Span]:
    """Return where the values of a decoded message are in its payload, by field.

    A MessagePack map is parsed. In any other format a value is searched for, and left
    out unless it occurs exactly once.

    Examples
    --------
    >>> from p2pkit.protocols.kademlia.messages import Ping
    >>> payload = b"d1:ad2:id20:" + bytes(range(1, 21)) + b"e1:q4:ping1:t4:abcd1:y1:qe"
    >>> field_spans(Ping(b"abcd", int.from_bytes(payload[12:32]), False), payload)
    {'tid': (47, 4), 'sender_id': (12, 20)}
    """
    with suppress(msgspec.MsgspecError, ValueError):
        return _msgpack_spans(payload)
    spans = {}
    for name in getattr(message, "__struct_fields__", ()):
        value = _plain_bytes(getattr(message, name))
        if len(value) >= MIN_LOCATED_BYTES and payload.count(value) == 1:
            spans[name] = payload.index(value), len(value)
    return spans


def _msgpack_spans(payload: bytes) -> dict[str, Span]:
    spans = {}
    end = 0
    for name, raw in msgspec.msgpack.decode(
        payload, type=dict[str, msgspec.Raw]
    ).items():
        entry = msgspec.msgpack.encode(name) + bytes(raw)
        end = payload.index(entry, end) + len(entry)
        spans[name] = end - len(raw), len(raw)
    return spans


def _plain_bytes(value: Any) -> bytes:
    """Return a value as binary formats write it; nothing for a number that is no id."""
    match value:
        case bytes():
            return value
        case str():
            return value.encode(errors="replace")
        case int() if 1 << 64 <= value < 1 << 8 * ID_BYTES:
            return value.to_bytes(ID_BYTES)
        case Contact():
            return value.id.to_bytes(32)[-ID_BYTES:] + _plain_bytes(value.address)
        case (str(host), int(port)):
            with suppress(ValueError, OverflowError):  # not an IPv4 address after all
                return bytes(map(int, host.split("."))) + port.to_bytes(2)
        case msgspec.Struct():
            return _plain_bytes(msgspec.structs.astuple(value))
        case tuple() | list():
            return b"".join(map(_plain_bytes, value))
    return b""
